//! The commit log: segmented, checksummed and group-committed.
//!
//! Records are appended to preallocated, recycled segments. The writer commits them in batches: it
//! appends a batch, syncs once, and then applies it. Replay distinguishes a torn tail, which is
//! normal after a crash, from corruption, which never is. The crate also provides the file format
//! of hints ([`RecordFileWriter`]). Payloads are opaque: it knows nothing of tables or RocksDB.
//!
//! Start reading at [`CommitLog`], then [`spawn_writer`]. The format is described in
//! `docs/formats/commitlog.md`.

mod config;
mod disk;
mod encryption;
mod error;
#[cfg(test)]
mod format_tests;
mod frame;
mod log;
mod position;
mod preallocator;
mod record_file;
mod recovery;
mod replay;
mod segment;
mod tail;
mod writer;

pub use config::{CorruptionPolicy, LogConfig, SyncMode};
pub use error::{CorruptionKind, LogCorruption, LogError};
pub use log::{CommitLog, SegmentInfo};
pub use position::LogPosition;
pub use record_file::{RecordFileError, RecordFileReader, RecordFileWriter};
pub use replay::{Replay, ReplayRecord, ReplaySummary, TornTail};
pub use tail::{Tail, TailPage};
pub use writer::{Applied, LogObserver, LogWriter, Sink, WriterConfig, spawn_writer};
