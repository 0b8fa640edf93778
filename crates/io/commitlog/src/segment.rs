//! Segment files: their names, their preparation, and the scan of their contents.
//!
//! ```text
//!            prepare                 roll                discard_before
//!   spare ───────────▶ prepared ───────────▶ active … closed ───────────▶ spare
//!     ▲                (header, id and                                    (renamed,
//!     └── created,      name are durable)                                  bytes kept)
//!         zero-written
//! ```
//!
//! # Invariants
//!
//! * **L1** A file gets a segment name only after a header with the same id is durable in it.
//! * **L2** A record is written into a segment only after its predecessor's closing mark, which
//!   names it, is durable; and a mark only after everything before it is.
//! * **L3** An id is never reused: a recycled file gets a new one.

use crate::disk::{Disk, DiskFile};
use crate::frame::{self, Frame, HEADER_BYTES, HeaderFault, Salt};
use std::io;
use std::ops::Range;

/// The name of a file in the log directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileName {
    /// A segment of the log.
    Segment(u64),
    /// A file to be overwritten; the number was its last id, or will be its first.
    Spare(u64),
}

impl FileName {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (kind, rest) = name.split_once('-')?;
        let digits = rest.strip_suffix(".log")?;
        if digits.len() != 20 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let id = digits.parse().ok()?;
        match kind {
            "segment" => Some(Self::Segment(id)),
            "spare" => Some(Self::Spare(id)),
            _ => None,
        }
    }

    pub(crate) fn text(self) -> String {
        match self {
            Self::Segment(id) => format!("segment-{id:020}.log"),
            Self::Spare(id) => format!("spare-{id:020}.log"),
        }
    }
}

/// A segment that is ready to take its first record.
#[derive(Debug)]
pub(crate) struct PreparedSegment {
    pub(crate) id: u64,
    pub(crate) file: Box<dyn DiskFile>,
}

/// A step of [`prepare`] that failed.
#[derive(Debug)]
pub(crate) struct PrepareError {
    pub(crate) id: u64,
    pub(crate) action: &'static str,
    pub(crate) name: String,
    pub(crate) source: io::Error,
    /// Whether a retry may succeed. The failed attempt leaves nothing behind.
    pub(crate) is_transient: bool,
    /// The spare that was to be reused, if it is still untouched.
    pub(crate) spare_left: Option<u64>,
}

impl PrepareError {
    /// Copies the error, for callers that ask before the next retry.
    pub(crate) fn again(&self) -> Self {
        let code = self.source.raw_os_error();
        Self {
            source: code.map_or_else(|| self.source.kind().into(), io::Error::from_raw_os_error),
            name: self.name.clone(),
            ..*self
        }
    }
}

/// Returns whether `error` is transient, such as a shortage of disk space, file descriptors or
/// memory.
pub(crate) fn is_transient(error: &io::Error) -> bool {
    let out_of_files = [libc::EMFILE, libc::ENFILE].map(Some);
    out_of_files.contains(&error.raw_os_error())
        || matches!(
            error.kind(),
            io::ErrorKind::StorageFull
                | io::ErrorKind::QuotaExceeded
                | io::ErrorKind::OutOfMemory
                | io::ErrorKind::Interrupted
                | io::ErrorKind::WouldBlock
        )
}

/// Creates segment `id` from `spare`, or from a new file.
pub(crate) fn prepare(
    disk: &dyn Disk,
    id: u64,
    preallocated_bytes: u32,
    spare: Option<u64>,
) -> Result<PreparedSegment, PrepareError> {
    let name = FileName::Spare(spare.unwrap_or(id)).text();
    let failed = |action| {
        let name = name.clone();
        move |source| PrepareError {
            id,
            action,
            name,
            is_transient: is_transient(&source),
            source,
            spare_left: None,
        }
    };
    let file = match spare {
        Some(_) => disk.open(&name).map_err(|source| PrepareError {
            spare_left: spare,
            ..failed("open")(source)
        })?,
        None => disk.create(&name).map_err(failed("create"))?,
    };
    let made = (|| {
        if spare.is_none() {
            zero(file.as_ref(), 0..preallocated_bytes).map_err(failed("write"))?;
        }
        let mut start = frame::encode_header(frame::SEGMENT_MAGIC, id);
        start.extend_from_slice(&frame::TERMINATOR);
        file.write_at(&start, 0).map_err(failed("write"))?;
        file.sync().map_err(failed("sync"))?;
        disk.rename(&name, &FileName::Segment(id).text())
            .map_err(failed("rename"))
    })();
    if let Err(error) = made {
        // Remove the incomplete, possibly unsynced file. If that fails too, recovery finds a spare,
        // whose content does not matter.
        let _ = disk.remove(&name);
        return Err(error);
    }
    // The file is renamed, but the new name may not be durable, so this failure is permanent.
    disk.sync_directory().map_err(|source| PrepareError {
        is_transient: false,
        ..failed("sync directory of")(source)
    })?;
    Ok(PreparedSegment { id, file })
}

/// Writes zeros once, so that later syncs overwrite blocks instead of growing the file.
pub(crate) fn zero(file: &dyn DiskFile, range: Range<u32>) -> io::Result<()> {
    let chunk = vec![0; (1 << 20).min(range.len())];
    let mut at = range.start;
    while at < range.end {
        let bytes = (range.end - at).min(chunk.len() as u32);
        file.write_at(chunk.get(..bytes as usize).unwrap_or(&chunk), u64::from(at))?;
        at += bytes;
    }
    Ok(())
}

/// The way in which a segment ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SegmentEnd {
    /// With its closing mark.
    Closed { successor: u64 },
    /// With no data after its last record.
    Clean,
    /// In the middle of a write that had not been synced.
    Torn { records_after: u64 },
    /// With unreadable bytes that had been synced.
    Corrupt { records_after: u64 },
}

/// The result of scanning a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Content {
    /// Whether the header is whole and names this segment.
    pub(crate) header: Result<(), HeaderFault>,
    pub(crate) records: u64,
    pub(crate) payload_bytes: u64,
    /// End of the last readable record or mark before the ending.
    pub(crate) end: u32,
    pub(crate) ending: SegmentEnd,
}

impl Content {
    /// Returns whether the segment has a valid header and has not been written since it was
    /// prepared.
    pub(crate) fn is_pristine(&self) -> bool {
        self.header.is_ok() && self.end == HEADER_BYTES && self.ending == SegmentEnd::Clean
    }

    /// Returns whether the segment has no readable frames. Removing it loses nothing, unless its
    /// predecessor names it.
    pub(crate) fn is_blank(&self) -> bool {
        self.end <= HEADER_BYTES
            && matches!(
                self.ending,
                SegmentEnd::Clean | SegmentEnd::Torn { records_after: 0 }
            )
    }

    /// Scans the bytes of segment `id`.
    pub(crate) fn of(bytes: &[u8], id: u64) -> Self {
        let header = match frame::decode_header(frame::SEGMENT_MAGIC, bytes) {
            Ok(found) if found == id => Ok(()),
            Ok(_) => Err(HeaderFault::Unreadable),
            Err(fault) => Err(fault),
        };
        let salt = Salt::new(id);
        let mut content = Self {
            header,
            records: 0,
            payload_bytes: 0,
            end: 0,
            ending: SegmentEnd::Clean,
        };
        if header.is_err() {
            // The header was durable before the first record, so records after a bad header mean
            // corruption.
            content.ending = match ending_at(bytes, 0, true, &salt) {
                SegmentEnd::Torn { records_after } if records_after > 0 => {
                    SegmentEnd::Corrupt { records_after }
                }
                other => other,
            };
            return content;
        }
        let mut at = HEADER_BYTES as usize;
        let bad = loop {
            match frame::frame_at(bytes, at, &salt) {
                Frame::Record { payload, next } => {
                    content.records += 1;
                    content.payload_bytes += payload.len() as u64;
                    at = next;
                }
                // The segment ends before an incomplete group, whose mark the closing mark will overwrite (L12).
                Frame::Group { records, next }
                    if !frame::has_records(bytes, next, records, &salt) =>
                {
                    break true;
                }
                Frame::Synced { next } | Frame::Group { next, .. } | Frame::Key { next, .. } => {
                    at = next;
                }
                Frame::Closed { successor } => {
                    content.end = at as u32;
                    content.ending = SegmentEnd::Closed { successor };
                    return content;
                }
                Frame::End => break false,
                Frame::Bad => break true,
            }
        };
        content.end = at as u32;
        content.ending = ending_at(bytes, at, bad, &salt);
        content
    }
}

/// Distinguishes a torn write from corruption: only synced bytes have a mark after them (L2).
fn ending_at(bytes: &[u8], at: usize, bad: bool, salt: &Salt) -> SegmentEnd {
    let behind = frame::scan(bytes, at, salt);
    let records_after = behind.records;
    match (behind.synced, bad || records_after > 0) {
        (true, _) => SegmentEnd::Corrupt { records_after },
        (false, true) => SegmentEnd::Torn { records_after },
        (false, false) => SegmentEnd::Clean,
    }
}
