//! Converts I/O, RocksDB and commit log errors into `EngineError`.

use quorate_commitlog::LogError;
use quorate_engine::EngineError;
use std::io::ErrorKind;

/// Converts the error of a file operation.
pub(crate) fn io(action: &str, path: &std::path::Path, source: &std::io::Error) -> EngineError {
    of_file(
        format!("failed to {action} {}: {source}", path.display()),
        source,
    )
}

fn of_file(message: String, source: &std::io::Error) -> EngineError {
    if lacks_space(source) {
        EngineError::DiskFull(message)
    } else {
        EngineError::Io(message)
    }
}

/// Converts a RocksDB error that is not specific to a table.
pub(crate) fn rocksdb(action: &str, source: &rocksdb::Error) -> EngineError {
    if is_disk_full(source) {
        EngineError::DiskFull(source.to_string())
    } else if source.as_ref().contains("Corruption") {
        // The kind would miss corruption that RocksDB reports within another error.
        EngineError::CorruptStore(format!("failed to {action}: {source}"))
    } else {
        EngineError::Io(format!("failed to {action}: {source}"))
    }
}

/// Converts the error of a commit log append.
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

/// Returns whether RocksDB failed because the disk is full. Its environment gives an exceeded quota the same status.
pub(crate) fn is_disk_full(error: &rocksdb::Error) -> bool {
    error.kind() == rocksdb::ErrorKind::IOError && error.as_ref().contains("No space left")
}

/// Returns whether a file operation failed because the disk is full or the user's quota is used up.
pub(crate) fn lacks_space(error: &std::io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}
