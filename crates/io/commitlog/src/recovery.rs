//! Recovery on opening a log directory. Scans and validates every segment before it changes
//! anything.
//!
//! A crash can leave only these states: a last segment that is torn after its last mark, prepared
//! but unwritten segments after it, and spares in any state. Everything else is corruption.
//!
//! # Invariants
//!
//! * **L4** The replayed records are a prefix of those appended, or the gap is reported as
//!   corruption.
//! * **L5** Opening never appends to a non-empty segment: unsynced bytes of the previous run may
//!   lie beyond its end, and they have the same salt.

use crate::disk::{Disk, DiskFile};
use crate::frame::{self, HEADER_BYTES, HeaderFault, Salt};
use crate::replay::{ReplaySegment, ReplaySummary, TornTail};
use crate::segment::{Content, FileName, PrepareError, PreparedSegment, SegmentEnd, prepare};
use crate::{
    CorruptionKind, CorruptionPolicy, LogConfig, LogCorruption, LogError, LogPosition, encryption,
};
use quorate_encryption::KeyStream;
use std::collections::{BTreeMap, VecDeque};
use std::io;

/// The size of a page of the operating system's cache.
const PAGE_BYTES: usize = 4 << 10;

/// The state of a directory after recovery.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) summary: ReplaySummary,
    pub(crate) replay: VecDeque<ReplaySegment>,
    pub(crate) closed: VecDeque<ClosedSegment>,
    pub(crate) active: PreparedSegment,
    pub(crate) prepared: Option<PreparedSegment>,
    pub(crate) spares: Vec<u64>,
    /// Greater than every id seen.
    pub(crate) next_id: u64,
}

/// A segment that takes no more records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClosedSegment {
    pub(crate) id: u64,
    pub(crate) bytes_used: u32,
    pub(crate) bytes_on_disk: u64,
}

/// A segment file and the result of scanning it.
#[derive(Debug)]
struct ScannedSegment {
    id: u64,
    file: Box<dyn DiskFile>,
    bytes_on_disk: u64,
    content: Content,
    /// The key stream of its records, if they are encrypted.
    stream: Option<KeyStream>,
}

/// The directory's files, classified before anything is changed.
#[derive(Debug)]
struct Inventory {
    written: Vec<ScannedSegment>,
    pristine: VecDeque<ScannedSegment>,
    blank: Vec<ScannedSegment>,
    spares: Vec<u64>,
    stale_spares: Vec<u64>,
    next_id: u64,
}

pub(crate) fn recover(disk: &dyn Disk, config: &LogConfig) -> Result<Recovered, LogError> {
    let Inventory {
        written,
        mut pristine,
        blank,
        mut spares,
        stale_spares,
        mut next_id,
    } = take_inventory(disk, config)?;
    let validation = validate(&written, pristine.front());
    if config.corruption_policy == CorruptionPolicy::Refuse
        && let Some(damage) = validation.damage.first()
    {
        return Err(LogError::Corrupt(damage.clone()));
    }
    report(&validation);

    let io = |action, name: String| {
        let path = config.directory.join(name);
        move |source| LogError::Io {
            action,
            path,
            source,
        }
    };
    sync_last(&written, config)?;
    let first_segment = written.first().or(pristine.front()).map(|found| found.id);
    let first_pristine = pristine.pop_front();
    let prepared = pristine.pop_front();
    let needless = blank.into_iter().chain(pristine);
    let needless = needless.map(|found| FileName::Segment(found.id));
    let needless: Vec<_> = needless
        .chain(stale_spares.into_iter().map(FileName::Spare))
        .collect();
    for name in needless.iter().map(|name| name.text()) {
        disk.remove(&name).map_err(io("remove", name))?;
    }
    // A killed process can leave names that are visible but not durable, such as those of the next
    // segment and of spares. Also, the files just removed must not reappear between segments that
    // hold records.
    disk.sync_directory().map_err(io("sync", String::new()))?;
    let active = if let Some(ScannedSegment { id, file, .. }) = first_pristine {
        PreparedSegment { id, file }
    } else {
        next_id += 1;
        prepare(disk, next_id - 1, config.preallocated_bytes(), spares.pop())
            .map_err(|error| prepare_failed(config, error))?
    };
    if let Some(last) = written.last()
        && !validation.last_is_corrupt
    {
        let name = FileName::Segment(last.id).text();
        close_last(last, active.id).map_err(io("close", name))?;
    }
    let prepared = prepared.map(|ScannedSegment { id, file, .. }| PreparedSegment { id, file });
    let mut recovered = assemble(
        config, written, validation, active, prepared, spares, next_id,
    );
    recovered.summary.first_segment = first_segment;
    Ok(recovered)
}

fn assemble(
    config: &LogConfig,
    written: Vec<ScannedSegment>,
    validation: Validation,
    active: PreparedSegment,
    prepared: Option<PreparedSegment>,
    spares: Vec<u64>,
    next_id: u64,
) -> Recovered {
    let summary = ReplaySummary {
        segments: written.len(),
        first_segment: None,
        records: written.iter().map(|found| found.content.records).sum(),
        bytes: written
            .iter()
            .map(|found| found.content.payload_bytes)
            .sum(),
        torn_tail: validation.torn_tail,
        damage: validation.damage,
    };
    let closed = written
        .iter()
        .map(
            |ScannedSegment {
                 id,
                 bytes_on_disk,
                 content,
                 ..
             }| ClosedSegment {
                id: *id,
                bytes_used: content.end,
                bytes_on_disk: *bytes_on_disk,
            },
        )
        .collect();
    let replay = written
        .into_iter()
        .filter(|found| found.content.records > 0)
        .map(
            |ScannedSegment {
                 id,
                 file,
                 content,
                 stream,
                 ..
             }| ReplaySegment {
                id,
                path: config.directory.join(FileName::Segment(id).text()),
                file,
                end: content.end,
                stream,
            },
        )
        .collect();
    Recovered {
        summary,
        replay,
        closed,
        active,
        prepared,
        spares,
        next_id,
    }
}

/// Converts a failure to prepare a segment. A transient one becomes `LogError::NoSegment`, which
/// does not poison the log.
pub(crate) fn prepare_failed(config: &LogConfig, error: PrepareError) -> LogError {
    if error.is_transient {
        return LogError::NoSegment {
            segment: error.id,
            source: error.source,
        };
    }
    let PrepareError {
        action,
        name,
        source,
        ..
    } = error;
    LogError::Io {
        action,
        path: config.directory.join(name),
        source,
    }
}

fn take_inventory(disk: &dyn Disk, config: &LogConfig) -> Result<Inventory, LogError> {
    let io = |action, path| {
        move |source| LogError::Io {
            action,
            path,
            source,
        }
    };
    let files = disk.list().map_err(io("list", config.directory.clone()))?;
    let mut segments = BTreeMap::new();
    let (mut spares, mut stale_spares) = (Vec::new(), Vec::new());
    let mut last_id = 0;
    for (name, bytes_on_disk) in files {
        match FileName::parse(&name) {
            Some(FileName::Segment(id)) => {
                last_id = last_id.max(id);
                segments.insert(id, bytes_on_disk);
            }
            Some(FileName::Spare(id)) => {
                last_id = last_id.max(id);
                let whole = bytes_on_disk == u64::from(config.segment_bytes);
                if whole {
                    &mut spares
                } else {
                    &mut stale_spares
                }
                .push(id);
            }
            None => {
                tracing::warn!(directory = %config.directory.display(), name, "ignoring an unknown file in the commit log directory");
            }
        }
    }
    let mut written = Vec::new();
    for (id, bytes_on_disk) in segments {
        let path = config.directory.join(FileName::Segment(id).text());
        let file = disk
            .open(&FileName::Segment(id).text())
            .map_err(io("open", path.clone()))?;
        let bytes = file.read().map_err(io("read", path.clone()))?;
        let content = Content::of(&bytes, id);
        if let Err(HeaderFault::Version(found)) = content.header {
            return Err(LogError::FormatVersion {
                path,
                found,
                expected: frame::FORMAT_VERSION,
            });
        }
        // Records that decrypt to garbage would count as corrupt, and the node would discard them.
        let stream = if content.records > 0 {
            encryption::open(config.key.as_ref(), &Salt::new(id), &bytes)
                .map_err(|_| LogError::OtherKey { path })?
        } else {
            None
        };
        if let SegmentEnd::Closed { successor } = content.ending {
            last_id = last_id.max(successor);
        }
        written.push(ScannedSegment {
            id,
            file,
            bytes_on_disk,
            content,
            stream,
        });
    }
    let (written, pristine, blank) = split_off_empty(written, config);
    Ok(Inventory {
        written,
        pristine,
        blank,
        spares,
        stale_spares,
        next_id: last_id + 1,
    })
}

/// Splits off the empty segments at the end. Returns the written segments, the empty ones that can
/// take records, and the empty ones that cannot (wrong size or unreadable header).
fn split_off_empty(
    mut written: Vec<ScannedSegment>,
    config: &LogConfig,
) -> (
    Vec<ScannedSegment>,
    VecDeque<ScannedSegment>,
    Vec<ScannedSegment>,
) {
    let usable = |found: &ScannedSegment| {
        found.content.is_pristine()
            && (!config.preallocates || found.bytes_on_disk == u64::from(config.segment_bytes))
    };
    let count = written
        .iter()
        .rposition(|found| !found.content.is_blank())
        .map_or(0, |i| i + 1);
    let mut empty: VecDeque<ScannedSegment> = written.split_off(count).into();
    if let Some(first) = empty.front()
        && !usable(first)
    {
        // Keep the segment in which the log continued: it marks the end of the log.
        let is_the_end = match written.last().map(|last| last.content.ending) {
            Some(SegmentEnd::Closed { successor }) => successor == first.id,
            Some(SegmentEnd::Clean | SegmentEnd::Torn { .. }) => false,
            Some(SegmentEnd::Corrupt { .. }) | None => true,
        };
        if is_the_end {
            written.extend(empty.pop_front());
        }
    }
    let (pristine, blank): (Vec<_>, Vec<_>) = empty.into_iter().partition(usable);
    (written, pristine.into(), blank)
}

#[derive(Debug, Default)]
struct Validation {
    damage: Vec<LogCorruption>,
    torn_tail: Option<TornTail>,
    last_is_corrupt: bool,
}

/// Classifies each segment's ending as normal, a torn tail or corruption.
fn validate(written: &[ScannedSegment], first_pristine: Option<&ScannedSegment>) -> Validation {
    let mut validation = Validation::default();
    for (index, found) in written.iter().enumerate() {
        let position = LogPosition {
            segment: found.id,
            offset: found.content.end,
        };
        let next_written = written.get(index + 1);
        let next = next_written.or(first_pristine).map(|next| next.id);
        let is_last = next_written.is_none();
        let whole = if found.content.header.is_ok() {
            CorruptionKind::Record
        } else {
            CorruptionKind::Header
        };
        let damage = match found.content.ending {
            SegmentEnd::Closed { successor } if Some(successor) == next => None,
            SegmentEnd::Closed { successor } => {
                let position = LogPosition {
                    segment: successor,
                    offset: 0,
                };
                Some(LogCorruption {
                    position,
                    kind: CorruptionKind::Missing,
                    records_after: 0,
                })
            }
            SegmentEnd::Torn { records_after } if is_last => {
                validation.torn_tail = Some(TornTail {
                    position,
                    records_after,
                });
                None
            }
            SegmentEnd::Torn { records_after } | SegmentEnd::Corrupt { records_after } => {
                Some(LogCorruption {
                    position,
                    kind: whole,
                    records_after,
                })
            }
            SegmentEnd::Clean if is_last => None,
            SegmentEnd::Clean => Some(LogCorruption {
                position,
                kind: CorruptionKind::Unclosed,
                records_after: 0,
            }),
        };
        validation.last_is_corrupt = damage.is_some();
        validation.damage.extend(damage);
    }
    validation
}

fn report(validation: &Validation) {
    for damage in &validation.damage {
        tracing::error!(%damage, "the commit log is corrupt; skipping the rest of the segment");
    }
    if let Some(TornTail {
        position,
        records_after,
    }) = validation.torn_tail
    {
        tracing::info!(%position, records_after, "commit log ends in an incomplete write");
    }
}

/// Syncs the data that a killed process left in the page cache: it is about to be replayed, and the
/// next segment relies on the closing marks before it (L2). Segments before one that has a record
/// or a mark are already durable.
///
/// After a failed fsync, Linux keeps the pages in its cache but marks them clean, so another fsync would
/// not write them. The content is therefore written again first.
fn sync_last(written: &[ScannedSegment], config: &LogConfig) -> Result<(), LogError> {
    for found in written.iter().rev() {
        rewrite(found)
            .and_then(|()| found.file.sync())
            .map_err(|source| {
                let path = config.directory.join(FileName::Segment(found.id).text());
                LogError::Io {
                    action: "sync",
                    path,
                    source,
                }
            })?;
        if !found.content.is_blank() {
            break;
        }
    }
    Ok(())
}

/// Rewrites the used part of a segment with the same bytes, so that the next sync writes them to disk.
fn rewrite(found: &ScannedSegment) -> io::Result<()> {
    let bytes = found.file.read()?;
    let is_used = |page: &[u8]| page.iter().any(|byte| *byte != 0);
    let Some(last) = bytes.chunks(PAGE_BYTES).rposition(is_used) else {
        return Ok(());
    };
    let (used, _) = bytes.split_at(bytes.len().min((last + 1) * PAGE_BYTES));
    match found.file.write_at(used, 0) {
        // A copy-on-write file system needs free space for this, and a full node must still start.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
            ) =>
        {
            Ok(())
        }
        written => written,
    }
}

/// Gives the last written segment its closing mark (L2).
fn close_last(last: &ScannedSegment, successor: u64) -> io::Result<()> {
    if matches!(last.content.ending, SegmentEnd::Closed { .. }) {
        return Ok(());
    }
    let mut end = last.content.end;
    if last.content.header.is_err() {
        last.file
            .write_at(&frame::encode_header(frame::SEGMENT_MAGIC, last.id), 0)?;
        last.file.sync()?;
        end = HEADER_BYTES;
    }
    let mut mark = Vec::new();
    frame::encode_closed(&Salt::new(last.id), end, successor, &mut mark);
    last.file.write_at(&mark, u64::from(end))?;
    last.file.sync()
}
