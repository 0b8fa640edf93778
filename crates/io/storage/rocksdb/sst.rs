//! Safe wrappers for `sst.cc`: custom properties of SST files, and the verification of one file.

use crate::encryption::Environment;
use std::ffi::{CStr, CString, c_char, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Computes a property of each SST file while RocksDB writes it. A panic in a method aborts the process.
pub trait Collector: Default + Send + 'static {
    /// The name of the collector and of its property.
    const NAME: &'static CStr;

    /// Receives a put or a merge operand, or a delete if `value` is `None`. Keys arrive in order.
    fn add(&mut self, key: &[u8], value: Option<&[u8]>);

    /// Returns the property.
    fn finish(&self) -> Vec<u8>;
}

type Output = unsafe extern "C" fn(*mut c_void, *const u8, usize);

#[repr(C)]
struct CollectorCallbacks {
    name: *const c_char,
    create: extern "C" fn() -> *mut c_void,
    add: unsafe extern "C" fn(*mut c_void, *const u8, usize, *const u8, usize, bool),
    finish: unsafe extern "C" fn(*mut c_void, Output, *mut c_void),
    destroy: unsafe extern "C" fn(*mut c_void),
}

unsafe extern "C" {
    fn quorate_register_collector(callbacks: CollectorCallbacks);
    fn quorate_read_property(
        path: *const c_char,
        environment: Option<Environment>,
        name: *const c_char,
        output: Output,
        buffer: *mut c_void,
    ) -> bool;
    fn quorate_verify_file(
        path: *const c_char,
        environment: Option<Environment>,
        output: Output,
        buffer: *mut c_void,
    ) -> bool;
}

/// Makes a collector available under its name in the option `table_properties_collectors`.
pub fn register<C: Collector>() {
    let callbacks = CollectorCallbacks {
        name: C::NAME.as_ptr(),
        create: create::<C>,
        add: add::<C>,
        finish: finish::<C>,
        destroy: destroy::<C>,
    };
    // SAFETY: the name is static, and all callbacks agree on the type of the state.
    unsafe { quorate_register_collector(callbacks) }
}

/// Returns a property of a file, which is empty if the file lacks it, or RocksDB's error message. An encrypted
/// file needs its environment.
pub fn read_property(
    path: &Path,
    environment: Option<Environment>,
    name: &CStr,
) -> Result<Vec<u8>, String> {
    // SAFETY: the strings outlive the call, and the buffer is the vector that `append` expects.
    call(path, |path, buffer| unsafe {
        quorate_read_property(path, environment, name.as_ptr(), append, buffer)
    })
}

/// Checks the checksums of all blocks of a file. Fails with RocksDB's error message.
pub fn verify(path: &Path, environment: Option<Environment>) -> Result<(), String> {
    // SAFETY: as in `read_property`.
    call(path, |path, buffer| unsafe {
        quorate_verify_file(path, environment, append, buffer)
    })
    .map(drop)
}

fn call(
    path: &Path,
    function: impl FnOnce(*const c_char, *mut c_void) -> bool,
) -> Result<Vec<u8>, String> {
    let path = CString::new(path.as_os_str().as_bytes()).map_err(|error| error.to_string())?;
    let mut buffer = Vec::<u8>::new();
    if function(path.as_ptr(), (&raw mut buffer).cast()) {
        Ok(buffer)
    } else {
        Err(String::from_utf8_lossy(&buffer).into_owned())
    }
}

unsafe extern "C" fn append(buffer: *mut c_void, bytes: *const u8, length: usize) {
    // SAFETY: `buffer` comes from `call`, and the bytes are those of a live C++ string.
    unsafe { (*buffer.cast::<Vec<u8>>()).extend_from_slice(slice(bytes, length)) }
}

extern "C" fn create<C: Collector>() -> *mut c_void {
    Box::into_raw(Box::<C>::default()).cast()
}

unsafe extern "C" fn add<C: Collector>(
    state: *mut c_void,
    key: *const u8,
    key_length: usize,
    value: *const u8,
    value_length: usize,
    is_delete: bool,
) {
    // SAFETY: `state` comes from `create`, RocksDB calls a collector sequentially, and its slices outlive the call.
    unsafe {
        let value = (!is_delete).then(|| slice(value, value_length));
        (*state.cast::<C>()).add(slice(key, key_length), value);
    }
}

unsafe extern "C" fn finish<C: Collector>(state: *mut c_void, output: Output, buffer: *mut c_void) {
    // SAFETY: `state` comes from `create`, and `output` copies the bytes.
    unsafe {
        let property = (*state.cast::<C>()).finish();
        output(buffer, property.as_ptr(), property.len());
    }
}

unsafe extern "C" fn destroy<C: Collector>(state: *mut c_void) {
    // SAFETY: `state` comes from `create`, and only the destructor of its owner calls this.
    drop(unsafe { Box::from_raw(state.cast::<C>()) });
}

/// Like [`std::slice::from_raw_parts`], but the pointer of an empty slice may be null.
unsafe fn slice<'a>(bytes: *const u8, length: usize) -> &'a [u8] {
    if length == 0 {
        return &[];
    }
    // SAFETY: the caller guarantees that the bytes are readable.
    unsafe { std::slice::from_raw_parts(bytes, length) }
}
