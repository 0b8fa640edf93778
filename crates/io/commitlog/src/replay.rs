//! Iterates over the records to replay, from segments that recovery has validated.
//!
//! Corruption is classified by [`crate::recovery`]. The iterator reads one segment at a time and
//! verifies every checksum again, so bytes that changed since opening yield an error, never a
//! payload.

use crate::disk::DiskFile;
use crate::encryption::decrypt;
use crate::frame::{self, Frame, HEADER_BYTES, Salt};
use crate::{CorruptionKind, LogCorruption, LogError, LogPosition};
use bytes::Bytes;
use quorate_encryption::KeyStream;
use std::collections::VecDeque;
use std::path::PathBuf;

/// Every record of the log in order, as it stood when the log was opened.
///
/// The iterator holds the files open, so segments may be discarded meanwhile. If a discarded
/// segment is also reused, the rest of the replay is an error.
#[derive(Debug)]
pub struct Replay {
    summary: ReplaySummary,
    segments: VecDeque<ReplaySegment>,
    current: Option<Current>,
}

/// One record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplayRecord {
    /// The position of the record's start.
    pub position: LogPosition,
    /// The payload. Unless the log is encrypted, it is a slice of the segment's bytes, and keeps the whole segment in
    /// memory.
    pub payload: Bytes,
}

/// A summary of the log's state when it was opened.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplaySummary {
    /// Segments on disk, without prepared ones.
    pub segments: usize,
    /// The id of the oldest segment on disk, or `None` if there was none.
    pub first_segment: Option<u64>,
    /// Records to replay.
    pub records: u64,
    /// Bytes of their payloads.
    pub bytes: u64,
    /// The incomplete write at the end of the last segment, if any. Normal after a crash.
    pub torn_tail: Option<TornTail>,
    /// The corruption that was skipped under [`CorruptionPolicy::Skip`](crate::CorruptionPolicy::Skip).
    pub damage: Vec<LogCorruption>,
}

/// The end of a log whose last, never synced write is incomplete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TornTail {
    /// Where the incomplete write begins.
    pub position: LogPosition,
    /// Number of readable records of the same write after the gap. They were never synced and are
    /// skipped, so that the replayed records are a prefix of those appended.
    pub records_after: u64,
}

/// A segment to replay, up to the end that recovery validated.
#[derive(Debug)]
pub(crate) struct ReplaySegment {
    pub(crate) id: u64,
    pub(crate) path: PathBuf,
    pub(crate) file: Box<dyn DiskFile>,
    pub(crate) end: u32,
    pub(crate) stream: Option<KeyStream>,
}

#[derive(Debug)]
struct Current {
    id: u64,
    salt: Salt,
    stream: Option<KeyStream>,
    bytes: Bytes,
    at: usize,
}

impl Replay {
    pub(crate) fn new(summary: ReplaySummary, segments: VecDeque<ReplaySegment>) -> Self {
        Self {
            summary,
            segments,
            current: None,
        }
    }

    /// Returns the summary, which is complete before the first record is read.
    pub fn summary(&self) -> &ReplaySummary {
        &self.summary
    }

    fn next_segment(&mut self) -> Option<Result<(), LogError>> {
        let ReplaySegment {
            id,
            path,
            file,
            end,
            stream,
        } = self.segments.pop_front()?;
        Some(match file.read() {
            Ok(mut bytes) => {
                bytes.truncate(end as usize);
                self.current = Some(Current {
                    id,
                    salt: Salt::new(id),
                    stream,
                    bytes: Bytes::from(bytes),
                    at: HEADER_BYTES as usize,
                });
                Ok(())
            }
            Err(source) => Err(LogError::Io {
                action: "read",
                path,
                source,
            }),
        })
    }

    fn stop(&mut self) {
        self.segments.clear();
        self.current = None;
    }
}

impl Current {
    fn next_record(&mut self) -> Option<Result<ReplayRecord, LogError>> {
        loop {
            let position = LogPosition {
                segment: self.id,
                offset: self.at as u32,
            };
            if self.at >= self.bytes.len() {
                return None;
            }
            match frame::frame_at(&self.bytes, self.at, &self.salt) {
                Frame::Record { payload, next } => {
                    self.at = next;
                    let offset = payload.start as u64;
                    let payload = decrypt(self.stream.as_ref(), offset, self.bytes.slice(payload));
                    return Some(Ok(ReplayRecord { position, payload }));
                }
                Frame::Synced { next } | Frame::Group { next, .. } | Frame::Key { next, .. } => {
                    self.at = next;
                }
                Frame::Closed { .. } | Frame::End | Frame::Bad => {
                    let kind = CorruptionKind::Record;
                    let damage = LogCorruption {
                        position,
                        kind,
                        records_after: 0,
                    };
                    return Some(Err(LogError::Corrupt(damage)));
                }
            }
        }
    }
}

impl Iterator for Replay {
    type Item = Result<ReplayRecord, LogError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.current.as_mut().and_then(Current::next_record) {
                Some(Ok(record)) => return Some(Ok(record)),
                Some(Err(error)) => {
                    self.stop();
                    return Some(Err(error));
                }
                None => self.current = None,
            }
            if let Err(error) = self.next_segment()? {
                self.stop();
                return Some(Err(error));
            }
        }
    }
}
