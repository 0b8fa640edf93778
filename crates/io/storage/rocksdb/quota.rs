//! The safe interface of `quota.cc`.

use std::ffi::{CStr, c_char};

unsafe extern "C" {
    fn quorate_register_quota_environment(name: *const c_char);
}

/// Registers an environment that reports an exceeded disk quota as a full disk. The option `env=NAME` selects it.
pub fn register_environment(name: &CStr) {
    // SAFETY: the function copies the name.
    unsafe { quorate_register_quota_environment(name.as_ptr()) }
}
