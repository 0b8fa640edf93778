//! The safe interface of `token_memtable.cc`.

use std::ffi::{CStr, c_char};

unsafe extern "C" {
    fn quorate_register_token_memtable(name: *const c_char);
}

/// Registers a memtable for keys that begin with a token. The option `memtable_factory=NAME` selects it. The column
/// family must have the default comparator, and the database must not allow concurrent memtable writes.
pub fn register(name: &'static CStr) {
    // SAFETY: the name is static.
    unsafe { quorate_register_token_memtable(name.as_ptr()) }
}
