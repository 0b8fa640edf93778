//! Commit log errors. Each variant documents the state that it leaves behind.

use crate::LogPosition;
use std::path::PathBuf;
use std::{fmt, io};

/// An error from a commit log operation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// The record is larger than half a segment. Nothing was appended, and the log remains usable.
    #[error("the record is {bytes} bytes, which exceeds the limit of {bytes_max} bytes")]
    Oversized {
        /// Bytes of the payload.
        bytes: usize,
        /// The maximum payload size.
        bytes_max: usize,
    },
    /// A record must have at least one byte. Nothing was appended, and the log remains usable.
    #[error("the record is empty")]
    EmptyRecord,
    /// A segment cannot be created or extended for now: the disk is full, or the process is out of file
    /// descriptors or memory. Nothing was appended; the log remains usable, and a later append
    /// tries again.
    #[error("cannot create commit log segment {segment}: {source}")]
    NoSegment {
        /// The id of the segment.
        segment: u64,
        /// The operating system's error.
        source: io::Error,
    },
    /// An earlier write or sync failed, so what is on disk is unknown. Every later append and sync
    /// fails like this one; only opening the directory again helps.
    #[error("the commit log stopped after an error: {reason}")]
    Poisoned {
        /// The failure that poisoned the log.
        reason: String,
    },
    /// A file could not be read, written or synced. When it happened to an open log, the log is
    /// poisoned.
    #[error("failed to {action} {path}: {source}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The log has corruption that a crash cannot explain. Nothing was changed.
    #[error("the commit log is corrupt at {0}")]
    Corrupt(LogCorruption),
    /// A file is of another format version. Nothing was changed.
    #[error("{path} has format version {found}, this program reads version {expected}")]
    FormatVersion {
        /// The file.
        path: PathBuf,
        /// The version in the file.
        found: u32,
        /// The supported version.
        expected: u32,
    },
    /// A segment is intact, but is not encrypted as [`LogConfig::key`](crate::LogConfig::key) requires. Nothing was
    /// changed.
    #[error(
        "{path} belongs to another data directory, because its encryption does not match this node's"
    )]
    OtherKey {
        /// The file.
        path: PathBuf,
    },
    /// Another process (or another log in this one) has the directory open. Nothing was changed.
    #[error("{path} is in use by another process")]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The configured segment size is out of bounds. Nothing was touched.
    #[error(
        "the commit log segment size is {bytes} bytes, but must be between {bytes_min} and {bytes_max} bytes"
    )]
    SegmentBytes {
        /// The configured size.
        bytes: u32,
        /// The minimum size.
        bytes_min: u32,
        /// The maximum size.
        bytes_max: u32,
    },
}

/// Corruption in the log that a crash cannot explain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogCorruption {
    /// The position of the first unreadable record.
    pub position: LogPosition,
    /// The kind of corruption.
    pub kind: CorruptionKind,
    /// Number of readable records after it in the same segment, which are skipped with it.
    pub records_after: u64,
}

/// The kinds of [`LogCorruption`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CorruptionKind {
    /// The segment's header is unreadable or names another segment.
    Header,
    /// A record that had been synced is unreadable.
    Record,
    /// The segment stops before its closing mark although a later segment holds records.
    Unclosed,
    /// The segment is missing: the one before names it as its successor.
    Missing,
}

impl fmt::Display for LogCorruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LogPosition { segment, offset } = self.position;
        let what = match self.kind {
            CorruptionKind::Header => "unreadable header",
            CorruptionKind::Record => "unreadable record",
            CorruptionKind::Unclosed => "the segment ends too early",
            CorruptionKind::Missing => "the segment is missing",
        };
        write!(
            f,
            "segment {segment} offset {offset}: {what}, {} readable records after it",
            self.records_after
        )
    }
}
