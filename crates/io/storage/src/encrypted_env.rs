//! Gives RocksDB the environment that encrypts its files with the node key.
//!
//! Every database, file writer and file reader needs it. One that lacked it would write plain files, or would report
//! intact ones as corrupt.

use quorate_encryption::{KeyStream, NodeKey};
use quorate_types::sync::lock;
use rocksdb::Options;
use rust_librocksdb_sys::encryption::{self, Cipher, Environment, HEADER_BYTES, Header};
use std::cell::Cell;
use std::ffi::CString;
use std::sync::Mutex;

/// The environments of this process. Only tests have more than one.
static REGISTERED: Mutex<Vec<Registration>> = Mutex::new(Vec::new());

thread_local! {
    /// The bytes that RocksDB has encrypted or decrypted on this thread.
    static THREAD_BYTES: Cell<u64> = const { Cell::new(0) };
}

#[derive(Clone)]
struct Registration {
    key: NodeKey,
    name: String,
    environment: Environment,
}

struct FileCipher(NodeKey);

impl Cipher for FileCipher {
    type Stream = KeyStream;

    fn create(&self) -> (Header, KeyStream) {
        self.0.create_stream()
    }

    fn open(&self, header: &Header) -> Option<KeyStream> {
        self.0.open_stream(header)
    }

    fn apply(stream: &KeyStream, offset: u64, bytes: &mut [u8]) {
        THREAD_BYTES.set(THREAD_BYTES.get() + bytes.len() as u64);
        stream.apply(offset, bytes);
    }
}

fn registration_of(key: &NodeKey) -> Registration {
    let mut registered = lock(&REGISTERED);
    if let Some(registration) = registered.iter().find(|other| other.key == *key) {
        return registration.clone();
    }
    let name = format!("EncryptedEnv{}", registered.len());
    let c_name = CString::new(name.as_str()).expect("the name has no NUL");
    let registration = Registration {
        key: key.clone(),
        name,
        environment: encryption::register(&c_name, FileCipher(key.clone())),
    };
    registered.push(registration.clone());
    registration
}

/// Returns the environment in which a single file must be read.
pub(crate) fn of(key: Option<&NodeKey>) -> Option<Environment> {
    key.map(|key| registration_of(key).environment)
}

/// Selects the environment in new options. The result does not keep Rust objects alive, so set those afterwards.
pub(crate) fn select(mut options: Options, key: Option<&NodeKey>) -> Options {
    let Some(key) = key else {
        return options;
    };
    let setting = format!("env={}", registration_of(key).name);
    // Continuing with the given options would write plain files.
    options
        .get_options_from_string(setting)
        .expect("the environment has been registered")
}

/// Returns the number of bytes that RocksDB has read from or written to encrypted files on this thread.
pub(crate) fn thread_bytes() -> u64 {
    THREAD_BYTES.get()
}

/// Returns the size that RocksDB reports for a file with `bytes` on the disk.
pub(crate) fn content_bytes(bytes: u64, key: Option<&NodeKey>) -> u64 {
    key.map_or(bytes, |_| bytes.saturating_sub(HEADER_BYTES as u64))
}
