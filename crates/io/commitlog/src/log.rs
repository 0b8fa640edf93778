//! The single-owner log: appends, syncs, rolls to the next segment and discards old ones.
//!
//! This module assigns record positions and orders the writes and syncs of files. Queueing and
//! acknowledgements are in [`crate::writer`].
//!
//! # Invariants
//!
//! * **L6** After a write or a sync failed nothing is written or synced again.
//! * **L12** The records of a group are replayed all or not at all.

use crate::disk::{Directory, Disk, DiskFile};
use crate::frame::{
    self, HEADER_BYTES, KEY_BYTES, RECORD_OVERHEAD, RESERVE_BYTES, Salt, TERMINATOR,
};
use crate::preallocator::{Preallocator, RETRY_DELAY};
use crate::recovery::{ClosedSegment, Recovered, prepare_failed, recover};
use crate::segment::{FileName, PreparedSegment, is_transient, zero};
use crate::{LogConfig, LogError, LogPosition, Replay, encryption};
use quorate_encryption::KeyStream;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Appends are written to the operating system once this many bytes are buffered, even without a
/// sync.
const BUFFER_BYTES_MAX: usize = 256 << 10;
/// A part of a payload of this size is written from its own memory. Copying it would cost more than the system call.
const UNBUFFERED_BYTES_MIN: usize = 64 << 10;
/// The step in which a segment grows if it was not preallocated.
const GROWTH_BYTES: u32 = 64 << 10;

/// The commit log. It has one owner at a time: the thread that holds the writer lock.
#[derive(Debug)]
pub struct CommitLog {
    config: LogConfig,
    disk: Arc<dyn Disk>,
    closed: VecDeque<ClosedSegment>,
    active: ActiveSegment,
    /// Appended bytes after `active.written`.
    buffer: Vec<u8>,
    preallocator: Preallocator,
    spares: Vec<u64>,
    next_id: u64,
    /// The error that poisoned the log, after which nothing is written.
    poison: Option<String>,
}

#[derive(Debug)]
struct ActiveSegment {
    id: u64,
    salt: Salt,
    /// In an encrypted log, the key stream once the segment has its key mark.
    stream: Option<KeyStream>,
    file: Box<dyn DiskFile>,
    /// Bytes handed to the operating system.
    written: u32,
    /// The end offset, including buffered bytes.
    end: u32,
    /// Bytes before this offset are durable; those from here to `end` need a sync.
    synced: u32,
    /// Bytes before this offset have their disk space.
    allocated: u32,
}

impl ActiveSegment {
    fn new(PreparedSegment { id, file }: PreparedSegment, config: &LogConfig) -> Self {
        let start = HEADER_BYTES;
        Self {
            id,
            salt: Salt::new(id),
            stream: None,
            file,
            written: start,
            end: start,
            synced: start,
            allocated: config.preallocated_bytes().max(start),
        }
    }
}

/// One segment of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentInfo {
    /// The segment's id.
    pub id: u64,
    /// Bytes from the file's start to the end of its last record or mark.
    pub bytes_used: u64,
    /// Size of its file.
    pub bytes_on_disk: u64,
    /// Whether it takes no more records.
    pub closed: bool,
}

impl CommitLog {
    /// Opens a directory and validates every segment. Returns the log, ready for appends, and the
    /// records to replay. All replayed records are made durable, even if they had not been synced.
    pub fn open(config: LogConfig) -> Result<(Self, Replay), LogError> {
        config.check()?;
        let disk = Arc::new(Directory::open(&config.directory)?);
        Self::open_on(disk, config, true, RETRY_DELAY)
    }

    pub(crate) fn open_on(
        disk: Arc<dyn Disk>,
        config: LogConfig,
        own_thread: bool,
        retry_delay: Duration,
    ) -> Result<(Self, Replay), LogError> {
        config.check()?;
        let recovered = recover(disk.as_ref(), &config)?;
        let Recovered {
            summary,
            replay,
            closed,
            active,
            prepared,
            spares,
            next_id,
        } = recovered;
        let preallocator = Preallocator::new(
            Arc::clone(&disk),
            config.preallocated_bytes(),
            own_thread,
            retry_delay,
            prepared,
        );
        let active = ActiveSegment::new(active, &config);
        let log = Self {
            config,
            disk,
            closed,
            active,
            buffer: Vec::new(),
            preallocator,
            spares,
            next_id,
            poison: None,
        };
        Ok((log, Replay::new(summary, replay)))
    }

    /// Returns the log's configuration.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Appends one record; it is in memory or in the page cache until the next sync. Returns its
    /// position.
    pub fn append(&mut self, payload: &[u8]) -> Result<LogPosition, LogError> {
        self.append_parts(&[payload])
    }

    /// Appends one record whose payload is the concatenation of `parts`.
    pub fn append_parts(&mut self, parts: &[&[u8]]) -> Result<LogPosition, LogError> {
        self.append_record(parts)
    }

    /// Like [`Self::append_parts`], for parts of any type.
    pub(crate) fn append_record(
        &mut self,
        parts: &[impl AsRef<[u8]>],
    ) -> Result<LogPosition, LogError> {
        self.check_poison()?;
        let bytes = frame::payload_bytes(parts);
        let bytes_max = self.config.record_bytes_max() as usize;
        if bytes == 0 {
            return Err(LogError::EmptyRecord);
        }
        if bytes > bytes_max {
            return Err(LogError::Oversized { bytes, bytes_max });
        }
        let frame_bytes = bytes as u32 + RECORD_OVERHEAD;
        if self.active.end + frame_bytes + RESERVE_BYTES > self.active.allocated {
            self.allocate(frame_bytes + RESERVE_BYTES)?;
        }
        if self.needs_key_mark() {
            self.append_key_mark(frame_bytes)?;
        }
        let position = self.end();
        if self.active.stream.is_some() {
            self.append_encrypted(parts, bytes)?;
        } else if bytes < UNBUFFERED_BYTES_MIN {
            frame::encode_record(&self.active.salt, parts, &mut self.buffer);
            self.active.end += frame_bytes;
        } else {
            self.append_large(parts, bytes)?;
        }
        if self.buffer.len() >= BUFFER_BYTES_MAX {
            self.write_buffered()?;
        }
        if self.active.end > self.config.segment_bytes / 4 {
            self.preallocator
                .request(&mut self.next_id, &mut self.spares);
        }
        Ok(position)
    }

    /// Appends a record whose large parts bypass the buffer. Until its checksum has been written too, recovery sees a
    /// torn write.
    #[inline(never)]
    fn append_large(&mut self, parts: &[impl AsRef<[u8]>], bytes: usize) -> Result<(), LogError> {
        let mut hasher = frame::begin_record(&self.active.salt, bytes, &mut self.buffer);
        for part in parts {
            let part = part.as_ref();
            hasher.update(part);
            if part.len() < UNBUFFERED_BYTES_MIN {
                self.buffer.extend_from_slice(part);
                continue;
            }
            self.active.end = self.active.written + self.buffer.len() as u32;
            self.write_buffered()?;
            let written = self
                .active
                .file
                .write_at(part, u64::from(self.active.written));
            self.poison_on(written, "write", self.active.id)?;
            self.active.written += part.len() as u32;
        }
        frame::end_record(hasher, &mut self.buffer);
        self.active.end = self.active.written + self.buffer.len() as u32;
        Ok(())
    }

    fn needs_key_mark(&self) -> bool {
        self.config.key.is_some() && self.active.stream.is_none()
    }

    /// Begins an empty segment with its key mark, and claims the space for `frame_bytes` after it.
    ///
    /// The salt is drawn here and not when the segment is prepared. A prepared segment outlives a crash and is part of
    /// every copy of the disk, so several runs may write their first records into it (**EN1**).
    #[cold]
    fn append_key_mark(&mut self, frame_bytes: u32) -> Result<(), LogError> {
        // The frames take at most half of the segment, so this does not roll.
        self.allocate(KEY_BYTES + frame_bytes + RESERVE_BYTES)?;
        assert_eq!(
            self.active.end, HEADER_BYTES,
            "EN1: a key mark is the first frame"
        );
        if let Some(key) = &self.config.key {
            self.active.stream = Some(encryption::begin(key, &self.active.salt, &mut self.buffer));
            self.active.end += KEY_BYTES;
        }
        Ok(())
    }

    /// Appends a record whose payload is encrypted in the buffer. A large one passes through it in pieces.
    #[inline(never)]
    fn append_encrypted(
        &mut self,
        parts: &[impl AsRef<[u8]>],
        bytes: usize,
    ) -> Result<(), LogError> {
        let mut hasher = frame::begin_record(&self.active.salt, bytes, &mut self.buffer);
        for piece in parts
            .iter()
            .flat_map(|part| part.as_ref().chunks(BUFFER_BYTES_MAX))
        {
            if self.buffer.len() >= BUFFER_BYTES_MAX {
                self.active.end = self.active.written + self.buffer.len() as u32;
                self.write_buffered()?;
            }
            let start = self.buffer.len();
            self.buffer.extend_from_slice(piece);
            let (_, added) = self.buffer.split_at_mut(start);
            let stream = self
                .active
                .stream
                .as_ref()
                .expect("the caller has checked it");
            stream.apply(u64::from(self.active.written) + start as u64, added);
            hasher.update(added);
        }
        frame::end_record(hasher, &mut self.buffer);
        self.active.end = self.active.written + self.buffer.len() as u32;
        Ok(())
    }

    /// Appends records of which a crash leaves all or none (**L12**). Returns the position of the first, from which
    /// [`LogPosition::next_in_group`] gives the others. The whole group has the size limit of one record.
    pub fn append_group(&mut self, payloads: &[&[u8]]) -> Result<LogPosition, LogError> {
        self.check_poison()?;
        let bytes = frame::group_bytes(payloads);
        let bytes_max = self.config.record_bytes_max() as usize;
        if payloads.is_empty() || payloads.iter().any(|payload| payload.is_empty()) {
            return Err(LogError::EmptyRecord);
        }
        if bytes > bytes_max {
            return Err(LogError::Oversized { bytes, bytes_max });
        }
        // With this space, no record of the group starts a new segment or fails without poisoning the log.
        if self.active.end + bytes as u32 + RESERVE_BYTES > self.active.allocated {
            self.allocate(bytes as u32 + RESERVE_BYTES)?;
        }
        if self.needs_key_mark() {
            self.append_key_mark(bytes as u32)?;
        }
        let (offset, records) = (self.active.end, payloads.len() as u32);
        frame::encode_group(&self.active.salt, offset, records, &mut self.buffer);
        self.active.end += frame::GROUP_BYTES;
        let first = self.end();
        for payload in payloads {
            self.append(payload)?;
        }
        Ok(first)
    }

    /// Claims disk space for `bytes` more, in the next segment if necessary. A full disk must fail the append here,
    /// because a failure to write a record that already has its position stops the log (L6).
    #[cold]
    fn allocate(&mut self, bytes: u32) -> Result<(), LogError> {
        if self.active.end + bytes > self.config.segment_bytes {
            self.roll()?;
        }
        let active = &mut self.active;
        if active.end + bytes <= active.allocated {
            return Ok(());
        }
        let segment = active.id;
        let size = (active.end + bytes)
            .next_multiple_of(GROWTH_BYTES)
            .min(self.config.segment_bytes);
        match zero(active.file.as_ref(), active.allocated..size) {
            Ok(()) => {
                active.allocated = size;
                Ok(())
            }
            Err(source) if is_transient(&source) => Err(LogError::NoSegment { segment, source }),
            Err(source) => self.poison_on(Err(source), "extend", segment),
        }
    }

    /// Writes buffered bytes to the operating system, without a sync.
    pub fn write_buffered(&mut self) -> Result<(), LogError> {
        self.check_poison()?;
        if self.buffer.is_empty() {
            return Ok(());
        }
        assert_eq!(
            self.active.written as usize + self.buffer.len(),
            self.active.end as usize,
            "each record is where its position says"
        );
        self.buffer.extend_from_slice(&TERMINATOR);
        let written = self
            .active
            .file
            .write_at(&self.buffer, u64::from(self.active.written));
        self.poison_on(written, "write", self.active.id)?;
        self.active.written = self.active.end;
        self.buffer.clear();
        self.buffer.shrink_to(4 * BUFFER_BYTES_MAX);
        Ok(())
    }

    /// Writes buffered bytes and syncs them. Does not sync if nothing was appended since the last
    /// sync.
    pub fn sync(&mut self) -> Result<(), LogError> {
        self.sync_and_mark_later()?;
        self.write_buffered()
    }

    /// Like [`Self::sync`], but leaves the sync mark in the buffer for the next write.
    pub(crate) fn sync_and_mark_later(&mut self) -> Result<(), LogError> {
        self.check_poison()?;
        if !self.has_unsynced() {
            return Ok(());
        }
        self.write_buffered()?;
        let synced = self.active.file.sync();
        self.poison_on(synced, "sync", self.active.id)?;
        // The mark lets recovery distinguish corruption before it from a torn write (L2). It needs
        // no sync of its own: if it is lost, only the last sync cannot be proven.
        frame::encode_synced(&self.active.salt, self.active.end, &mut self.buffer);
        self.active.end += frame::SYNCED_BYTES;
        self.active.synced = self.active.end;
        Ok(())
    }

    pub(crate) fn has_unsynced(&self) -> bool {
        self.active.end > self.active.synced
    }

    /// Returns whether bytes are buffered, which is usually just a sync mark.
    pub(crate) const fn has_unwritten(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Returns whether `bytes` of frames fit in the active segment.
    pub(crate) fn has_capacity(&self, bytes: usize) -> bool {
        let key_bytes = if self.needs_key_mark() { KEY_BYTES } else { 0 };
        let end = (self.active.end + key_bytes + RESERVE_BYTES) as usize + bytes;
        end <= self.config.segment_bytes as usize
    }

    /// Returns the position of the next record, provided that it fits in the active segment.
    /// Otherwise it gets a later one.
    pub fn end(&self) -> LogPosition {
        LogPosition {
            segment: self.active.id,
            offset: self.active.end,
        }
    }

    /// Ensures that later records get positions at or after `known`. For callers that remember
    /// positions of a log that was lost, or whose end never reached the disk.
    pub fn advance_past(&mut self, known: LogPosition) -> Result<(), LogError> {
        self.check_poison()?;
        self.next_id = self.next_id.max(known.segment.saturating_add(1));
        // Rolls more than once if segments with smaller ids are already prepared.
        while self.end() < known {
            self.roll()?;
        }
        Ok(())
    }

    /// Returns the closed segments, oldest first, and then the active one.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        let closed = self.closed.iter().map(|segment| SegmentInfo {
            id: segment.id,
            bytes_used: u64::from(segment.bytes_used),
            bytes_on_disk: segment.bytes_on_disk,
            closed: true,
        });
        let active = SegmentInfo {
            id: self.active.id,
            bytes_used: u64::from(self.active.end),
            bytes_on_disk: u64::from(self.active.allocated),
            closed: false,
        };
        closed.chain([active]).collect()
    }

    /// Returns whether an earlier failure has stopped the log.
    pub fn is_poisoned(&self) -> bool {
        self.poison.is_some()
    }

    pub(crate) fn poison_reason(&self) -> Option<&str> {
        self.poison.as_deref()
    }

    /// Discards the closed segments that lie wholly before `position`, oldest first, and returns
    /// their number. They are kept for reuse or deleted.
    pub fn discard_before(&mut self, position: LogPosition) -> Result<usize, LogError> {
        self.check_poison()?;
        let mut count = 0;
        while let Some(oldest) = self.closed.front().copied() {
            let end = LogPosition {
                segment: oldest.id,
                offset: oldest.bytes_used,
            };
            if end > position {
                break;
            }
            self.discard(oldest)?;
            self.closed.pop_front();
            count += 1;
        }
        Ok(count)
    }

    /// Syncs the log and releases the directory.
    pub fn close(mut self) -> Result<(), LogError> {
        self.sync()
    }

    fn discard(&mut self, segment: ClosedSegment) -> Result<(), LogError> {
        let name = FileName::Segment(segment.id).text();
        let reusable = segment.bytes_on_disk == u64::from(self.config.segment_bytes);
        let spare = reusable && self.spares.len() < self.config.spare_segments_max;
        let gone = if spare {
            self.disk.rename(&name, &FileName::Spare(segment.id).text())
        } else {
            self.disk.remove(&name)
        };
        self.poison_on(gone, "discard", segment.id)?;
        // Sync before the next discard: a gap between two remaining segments would count as
        // corruption.
        let synced = self.disk.sync_directory();
        self.poison_on(synced, "sync directory of", segment.id)?;
        if spare {
            self.spares.push(segment.id);
        }
        Ok(())
    }

    /// Closes the active segment and continues in the next (L2).
    fn roll(&mut self) -> Result<(), LogError> {
        let next = match self.preallocator.take(&mut self.next_id, &mut self.spares) {
            Ok(next) => next,
            Err(error) => {
                let error = prepare_failed(&self.config, error);
                return Err(match error {
                    LogError::NoSegment { .. } => error,
                    _ => self.poison_with(error),
                });
            }
        };
        self.write_buffered()?;
        let id = self.active.id;
        // Sync even if only the last sync mark is unsynced: if it were lost and the closing mark
        // kept, the gap would count as corruption.
        let synced = self.active.file.sync();
        self.poison_on(synced, "sync", id)?;
        debug_assert_eq!(
            self.active.written, self.active.end,
            "L2: segment {id} is closed before all of it is written"
        );
        debug_assert!(next.id > id, "L3: segment {} follows {id}", next.id);
        let mut mark = Vec::new();
        frame::encode_closed(&self.active.salt, self.active.end, next.id, &mut mark);
        let marked = self
            .active
            .file
            .write_at(&mark, u64::from(self.active.end))
            .and_then(|()| self.active.file.sync());
        self.poison_on(marked, "close", id)?;
        self.closed.push_back(ClosedSegment {
            id,
            bytes_used: self.active.end,
            bytes_on_disk: u64::from(self.config.segment_bytes),
        });
        self.active = ActiveSegment::new(next, &self.config);
        Ok(())
    }

    fn check_poison(&self) -> Result<(), LogError> {
        match &self.poison {
            Some(reason) => Err(LogError::Poisoned {
                reason: reason.clone(),
            }),
            None => Ok(()),
        }
    }

    /// Poisons the log if a write or sync has failed (L6).
    fn poison_on(
        &mut self,
        result: io::Result<()>,
        action: &'static str,
        segment: u64,
    ) -> Result<(), LogError> {
        result.map_err(|source| {
            let path = self
                .config
                .directory
                .join(FileName::Segment(segment).text());
            self.poison_with(LogError::Io {
                action,
                path,
                source,
            })
        })
    }

    fn poison_with(&mut self, error: LogError) -> LogError {
        tracing::error!(%error, "the commit log failed; this node rejects writes until it is restarted");
        self.poison = Some(error.to_string());
        error
    }
}

#[cfg(test)]
mod tests;
