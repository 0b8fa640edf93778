//! The safe interface of `file_keys.cc`.

use crate::encryption::Environment;
use std::ffi::c_void;
use std::path::Path;
use std::ptr::NonNull;
use std::slice;

type Handle = NonNull<c_void>;

unsafe extern "C" {
    fn quorate_file_keys_open(
        path: *const u8,
        length: usize,
        environment: Option<Environment>,
    ) -> Option<Handle>;
    fn quorate_file_keys_close(file: Handle);
    fn quorate_file_keys_has_range_deletions(file: Handle) -> bool;
    fn quorate_file_keys_failed(file: Handle) -> bool;
    fn quorate_file_keys_seek(file: Handle, key: *const u8, length: usize);
    fn quorate_file_keys_next(file: Handle, key: &mut usize, value: &mut usize) -> *const u8;
}

/// A cursor over the keys that one SST file puts, merges or deletes. It bypasses the block cache.
pub struct FileKeys(Handle);

impl FileKeys {
    /// Returns `None` if the file's footer, properties or index cannot be read. An encrypted file needs its environment.
    pub fn open(path: &Path, environment: Option<Environment>) -> Option<Self> {
        let path = path.as_os_str().as_encoded_bytes();
        // SAFETY: the function copies the path.
        unsafe { quorate_file_keys_open(path.as_ptr(), path.len(), environment) }.map(Self)
    }

    /// Returns whether the file has range deletions, which the cursor does not list.
    pub fn has_range_deletions(&self) -> bool {
        // SAFETY: the handle is open until `drop`.
        unsafe { quorate_file_keys_has_range_deletions(self.0) }
    }

    /// Returns whether the cursor has stopped at an unreadable block.
    pub fn has_failed(&self) -> bool {
        // SAFETY: the handle is open until `drop`.
        unsafe { quorate_file_keys_failed(self.0) }
    }

    /// Continues with the first key that is not before `key`.
    pub fn seek(&mut self, key: &[u8]) {
        // SAFETY: the handle is open until `drop`, and the function copies the key.
        unsafe { quorate_file_keys_seek(self.0, key.as_ptr(), key.len()) }
    }

    /// Returns the next key and the size of its value, or `None` at the end or after a failure.
    pub fn next_key(&mut self) -> Option<(&[u8], usize)> {
        let (mut key_bytes, mut value_bytes) = (0, 0);
        // SAFETY: the key is valid until the cursor moves, which the borrow prevents.
        unsafe {
            let key = quorate_file_keys_next(self.0, &mut key_bytes, &mut value_bytes);
            (!key.is_null()).then(|| (slice::from_raw_parts(key, key_bytes), value_bytes))
        }
    }
}

impl Drop for FileKeys {
    fn drop(&mut self) {
        // SAFETY: the handle is not used again.
        unsafe { quorate_file_keys_close(self.0) }
    }
}
