//! Commit log configuration: sync mode, corruption policy and segment sizes.

use crate::{LogError, frame};
use quorate_encryption::NodeKey;
use std::path::PathBuf;
use std::time::Duration;

/// Determines when a write may be acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncMode {
    /// After the sync that covers the write. One sync runs at a time, and the next covers all
    /// writes that queued meanwhile.
    Group,
    /// After the append; the log is synced every `interval`. A power cut on every replica at once
    /// loses up to one and a half intervals of acknowledged writes.
    Periodic {
        /// Time from one sync to the next.
        interval: Duration,
    },
    /// After the write's own sync: one sync per write.
    Batch,
}

/// The action to take when opening finds corruption that a crash cannot explain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CorruptionPolicy {
    /// Opening fails with the segment and offset, and leaves the directory unchanged.
    #[default]
    Refuse,
    /// The rest of the corrupt segment is left out of the replay and reported in the summary. The
    /// segment's bytes stay unchanged until it is discarded.
    Skip,
}

/// The location and behaviour of a commit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogConfig {
    /// The log's directory, created if absent. Nothing else may write to it.
    pub directory: PathBuf,
    /// Size of a segment's file. A record may take half of it.
    pub segment_bytes: u32,
    /// Whether a new segment is filled with zeros. Otherwise its file grows with the records, which
    /// makes syncs slower and lets a full disk stop the log.
    pub preallocates: bool,
    /// Determines when a write may be acknowledged. Applied by the writer;
    /// [`CommitLog`](crate::CommitLog) itself syncs only on request.
    pub sync_mode: SyncMode,
    /// The action to take on corruption.
    pub corruption_policy: CorruptionPolicy,
    /// Maximum number of discarded segments kept for reuse. Further ones are deleted.
    pub spare_segments_max: usize,
    /// The key that encrypts the payloads. It must be the same whenever the directory is opened.
    pub key: Option<NodeKey>,
}

impl LogConfig {
    /// Returns the defaults: segments of 32 MiB, group commit, refusal to start on corruption, and
    /// up to four spare segments.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self {
            directory: directory.into(),
            segment_bytes: 32 << 20,
            preallocates: true,
            sync_mode: SyncMode::Group,
            corruption_policy: CorruptionPolicy::Refuse,
            spare_segments_max: 4,
            key: None,
        }
    }

    /// Returns the number of zeros that are written to a new segment.
    pub(crate) const fn preallocated_bytes(&self) -> u32 {
        if self.preallocates {
            self.segment_bytes
        } else {
            0
        }
    }

    /// Returns the maximum size of a record's payload.
    pub fn record_bytes_max(&self) -> u32 {
        (self.segment_bytes / 2).saturating_sub(frame::RECORD_OVERHEAD)
    }

    pub(crate) fn check(&self) -> Result<(), LogError> {
        if !(frame::SEGMENT_BYTES_MIN..=frame::SEGMENT_BYTES_MAX).contains(&self.segment_bytes) {
            return Err(LogError::SegmentBytes {
                bytes: self.segment_bytes,
                bytes_min: frame::SEGMENT_BYTES_MIN,
                bytes_max: frame::SEGMENT_BYTES_MAX,
            });
        }
        Ok(())
    }
}
