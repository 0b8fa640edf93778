//! Declarations of RocksDB's C interface. `build.rs` generates them and links the library.

#![allow(clippy::all, nonstandard_style, reason = "generated code")]

pub mod encryption;
pub mod file_keys;
pub mod quota;
pub mod sst;
pub mod token_memtable;

// Only RocksDB calls these libraries, and rustc does not link a crate that no code names.
use lz4_sys as _;
use zstd_sys as _;

include!(concat!(env!("OUT_DIR"), "/bindings.rs"));
