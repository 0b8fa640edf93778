//! The safe interface of `encryption.cc`.

use std::ffi::{CStr, c_char, c_void};
use std::ptr::{self, NonNull};
use std::slice;

/// The number of bytes before the contents of each file that is not empty.
pub const HEADER_BYTES: usize = 32;

/// The bytes from which a [`Cipher`] derives the key stream of a file.
pub type Header = [u8; HEADER_BYTES];

/// Encrypts the files of an environment. A panic in a method aborts the process.
pub trait Cipher: Send + Sync + 'static {
    /// The key stream of one file.
    type Stream: Send + Sync;

    /// Returns the header and the key stream of a new file.
    fn create(&self) -> (Header, Self::Stream);

    /// Returns the key stream of an existing file, or `None` if its header is invalid.
    fn open(&self, header: &Header) -> Option<Self::Stream>;

    /// Encrypts or decrypts the contents at an offset.
    fn apply(stream: &Self::Stream, offset: u64, bytes: &mut [u8]);
}

/// A registered environment, which lasts until the process ends.
#[derive(Debug, Clone, Copy)]
#[repr(transparent)]
pub struct Environment(NonNull<c_void>);

// SAFETY: the methods of a RocksDB environment may be called from any thread, and so may those of its cipher.
unsafe impl Send for Environment {}
// SAFETY: as above.
unsafe impl Sync for Environment {}

#[repr(C)]
struct CipherCallbacks {
    cipher: *const c_void,
    create: unsafe extern "C" fn(*const c_void, *mut Header) -> *mut c_void,
    open: unsafe extern "C" fn(*const c_void, *const Header) -> *mut c_void,
    apply: unsafe extern "C" fn(*const c_void, u64, *mut u8, usize),
    destroy: unsafe extern "C" fn(*mut c_void),
}

unsafe extern "C" {
    fn quorate_register_encrypted_environment(
        name: *const c_char,
        callbacks: CipherCallbacks,
    ) -> Environment;
}

/// Registers an environment that encrypts its files, and treats an exceeded disk quota as [`crate::quota`] does. The
/// option `env=NAME` selects it. The cipher is never dropped.
pub fn register<C: Cipher>(name: &CStr, cipher: C) -> Environment {
    let callbacks = CipherCallbacks {
        cipher: Box::into_raw(Box::new(cipher)).cast_const().cast(),
        create: create::<C>,
        open: open::<C>,
        apply: apply::<C>,
        destroy: destroy::<C>,
    };
    // SAFETY: the function copies the name, and all callbacks agree on the types of the cipher and its streams.
    unsafe { quorate_register_encrypted_environment(name.as_ptr(), callbacks) }
}

unsafe extern "C" fn create<C: Cipher>(cipher: *const c_void, header: *mut Header) -> *mut c_void {
    // SAFETY: `cipher` comes from `register`, and `header` points to that many writable bytes.
    unsafe {
        let (bytes, stream) = (*cipher.cast::<C>()).create();
        header.write(bytes);
        Box::into_raw(Box::new(stream)).cast()
    }
}

unsafe extern "C" fn open<C: Cipher>(cipher: *const c_void, header: *const Header) -> *mut c_void {
    // SAFETY: `cipher` comes from `register`, and the caller has read a whole header.
    match unsafe { (*cipher.cast::<C>()).open(&*header) } {
        Some(stream) => Box::into_raw(Box::new(stream)).cast(),
        None => ptr::null_mut(),
    }
}

unsafe extern "C" fn apply<C: Cipher>(
    stream: *const c_void,
    offset: u64,
    bytes: *mut u8,
    length: usize,
) {
    // SAFETY: `stream` comes from `create` or `open`. The bytes are initialized, not empty, and the caller's alone.
    unsafe {
        C::apply(
            &*stream.cast::<C::Stream>(),
            offset,
            slice::from_raw_parts_mut(bytes, length),
        )
    }
}

unsafe extern "C" fn destroy<C: Cipher>(stream: *mut c_void) {
    // SAFETY: `stream` comes from `create` or `open`, and only the destructor of its owner calls this.
    drop(unsafe { Box::from_raw(stream.cast::<C::Stream>()) });
}
