//! Failures of files, of RocksDB and of the commit log in the engine's words.

use quorate_commitlog::LogError;
use quorate_engine::EngineError;
use std::io::ErrorKind;

/// What an operation on files failed with.
pub(crate) fn io(action: &str, path: &std::path::Path, source: &std::io::Error) -> EngineError {
    of_file(
        format!("failed to {action} {}: {source}", path.display()),
        source,
    )
}

fn of_file(message: String, source: &std::io::Error) -> EngineError {
    if matches!(
        source.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    ) {
        EngineError::DiskFull(message)
    } else {
        EngineError::Io(message)
    }
}

/// What RocksDB failed with, when no table is to be named.
pub(crate) fn rocksdb(action: &str, source: &rocksdb::Error) -> EngineError {
    if is_disk_full(source) {
        EngineError::DiskFull(source.to_string())
    } else {
        EngineError::Io(format!("failed to {action}: {source}"))
    }
}

/// Why a record was not logged.
pub(crate) fn of_append(error: &LogError) -> EngineError {
    match error {
        LogError::Oversized { bytes, bytes_max } => EngineError::TooLarge {
            bytes: *bytes,
            bytes_max: *bytes_max,
        },
        LogError::NoSegment { source, .. } => of_file(error.to_string(), source),
        other => EngineError::Poisoned(other.to_string()),
    }
}

/// Whether RocksDB failed for want of space.
pub(crate) fn is_disk_full(error: &rocksdb::Error) -> bool {
    error.kind() == rocksdb::ErrorKind::IOError && error.as_ref().contains("No space left")
}
