//! Converts I/O, RocksDB and commit log errors into `EngineError`.

use nix::errno::Errno;
use quorate_commitlog::LogError;
use quorate_engine::EngineError;
use std::io::ErrorKind;
use std::path::PathBuf;

/// The texts of EIO in glibc and musl. RocksDB reports the operating system's error only as text.
const EIO_TEXTS: [&str; 2] = ["Input/output error", "I/O error"];

/// The cause of the I/O error for a small file that fails its check.
#[derive(Debug, thiserror::Error)]
#[error("{} is corrupt: its checksum does not match", .0.display())]
pub(crate) struct ChecksumMismatch(pub(crate) PathBuf);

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
    } else if is_disk_fault(source) {
        EngineError::DiskFault(message)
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
    } else if EIO_TEXTS.iter().any(|text| source.as_ref().contains(text)) {
        EngineError::DiskFault(format!("failed to {action}: {source}"))
    } else {
        EngineError::Io(format!("failed to {action}: {source}"))
    }
}

/// Converts RocksDB's failure to read an export. The result is `Io` only if the files may be intact.
pub(crate) fn of_export(message: String, source: &rocksdb::Error) -> EngineError {
    let text = source.as_ref();
    if EIO_TEXTS.iter().any(|eio| text.contains(eio)) {
        EngineError::DiskFault(message)
    } else if source.kind() == rocksdb::ErrorKind::IOError && !text.contains("No such file") {
        EngineError::Io(message)
    } else {
        EngineError::CorruptStore(message)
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

/// Returns whether a file operation failed because the disk reported an I/O error, or returned a small file whose
/// checksum does not match.
pub fn is_disk_fault(error: &std::io::Error) -> bool {
    error.raw_os_error() == Some(Errno::EIO as i32)
        || matches!(error.get_ref(), Some(cause) if cause.is::<ChecksumMismatch>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Error;
    use std::path::Path;

    #[test]
    fn disk_fault_is_recognized_by_its_cause_and_not_by_its_text() {
        let path = Path::new("I/O error");
        let mismatch = ChecksumMismatch(path.to_owned());
        for (source, is_fault) in [
            (Error::from_raw_os_error(Errno::EIO as i32), true),
            (Error::new(ErrorKind::InvalidData, mismatch), true),
            (Error::from_raw_os_error(Errno::EACCES as i32), false),
            (Error::new(ErrorKind::InvalidData, "I/O error"), false),
        ] {
            let error = io("read", path, &source);
            assert_eq!(error.is_disk_fault(), is_fault, "{error}");
        }
    }
}
