//! Record files outside the commit log, used for hints.
//!
//! A record file is append-only and uses the log's framing ([`crate::frame`]) without marks,
//! except for the key mark of an encrypted file.
//! Sending a hint twice is harmless and repair covers a lost one, so the reader tolerates a torn
//! tail, and reports and skips corrupt records.
//!
//! # Invariants
//!
//! * **L10** Only checksummed bytes are returned, and every unreadable range is reported once.

use crate::encryption::{self, KEY_MARK_END, decrypt};
use crate::frame::{
    self, HEADER_BYTES, HeaderFault, PAYLOAD_BYTES_MAX, RECORD_FILE_MAGIC, RECORD_OVERHEAD, Salt,
};
use bytes::Bytes;
use quorate_encryption::{KeyStream, NodeKey};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Appends are written to the operating system once this many bytes are buffered.
const BUFFER_BYTES_MAX: usize = 256 << 10;
/// Size of the reader's buffer.
const WINDOW_BYTES: usize = 256 << 10;
/// The unit in which unreadable parts of a file are skipped.
const SECTOR_BYTES: u64 = 4 << 10;

/// An error in writing or reading a record file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordFileError {
    /// The file could not be read, written or synced. A writer is poisoned by it, a reader ends.
    #[error("failed to {action} {path}: {source}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The file's header is unreadable or of another kind or version. Nothing was read.
    #[error("{path} is not a record file that this version can read: {reason}")]
    Header {
        /// The file.
        path: PathBuf,
        /// The defect in the header.
        reason: String,
    },
    /// A record is unreadable. The reader continues at `resumes_at`.
    #[error("{path} is corrupt from offset {offset} to offset {resumes_at}")]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// Where the unreadable record begins.
        offset: u64,
        /// Where the next readable one begins.
        resumes_at: u64,
    },
    /// The record is empty or too long. Nothing was written.
    #[error("the record is {bytes} bytes, but must be between 1 and {bytes_max} bytes")]
    RecordBytes {
        /// Bytes of the payload.
        bytes: usize,
        /// The maximum payload size.
        bytes_max: usize,
    },
    /// An earlier write or sync failed, so the state on disk is unknown.
    #[error("cannot append to {path}: an earlier write failed")]
    Poisoned {
        /// The file.
        path: PathBuf,
    },
}

/// Writes a new record file.
#[derive(Debug)]
pub struct RecordFileWriter {
    path: PathBuf,
    file: File,
    salt: Salt,
    stream: Option<KeyStream>,
    /// Appended bytes after `written`.
    buffer: Vec<u8>,
    written: u64,
    synced: u64,
    poisoned: bool,
}

impl RecordFileWriter {
    /// Creates a file; fails when it exists. `id` salts its checksums. The file and its name are
    /// durable.
    pub fn create(path: impl AsRef<Path>, id: u64) -> Result<Self, RecordFileError> {
        Self::create_with_key(path, id, None)
    }

    /// Like [`Self::create`], but encrypts the payloads if there is a key.
    pub fn create_with_key(
        path: impl AsRef<Path>,
        id: u64,
        key: Option<&NodeKey>,
    ) -> Result<Self, RecordFileError> {
        let path = path.as_ref().to_path_buf();
        let failed = |action| {
            let path = path.clone();
            move |source| RecordFileError::Io {
                action,
                path,
                source,
            }
        };
        let options = OpenOptions::new().write(true).create_new(true).clone();
        let file = options.open(&path).map_err(failed("create"))?;
        let salt = Salt::new(id);
        let mut header = frame::encode_header(RECORD_FILE_MAGIC, id);
        let stream = key.map(|key| encryption::begin(key, &salt, &mut header));
        file.write_all_at(&header, 0).map_err(failed("write"))?;
        file.sync_all().map_err(failed("sync"))?;
        let parent = match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            Some(_) | None => Path::new("."),
        };
        let named = File::open(parent).and_then(|parent| parent.sync_all());
        named.map_err(failed("sync directory of"))?;
        let start = header.len() as u64;
        let (written, synced) = (start, start);
        Ok(Self {
            path,
            file,
            salt,
            stream,
            buffer: Vec::new(),
            written,
            synced,
            poisoned: false,
        })
    }

    /// Appends a record; returns the offset after it. It is durable after [`RecordFileWriter::sync`].
    pub fn append(&mut self, payload: &[u8]) -> Result<u64, RecordFileError> {
        self.check_poison()?;
        let bytes_max = PAYLOAD_BYTES_MAX as usize;
        if !(1..=bytes_max).contains(&payload.len()) {
            return Err(RecordFileError::RecordBytes {
                bytes: payload.len(),
                bytes_max,
            });
        }
        if let Some(stream) = &self.stream {
            let mut hasher = frame::begin_record(&self.salt, payload.len(), &mut self.buffer);
            let start = self.buffer.len();
            self.buffer.extend_from_slice(payload);
            let (_, added) = self.buffer.split_at_mut(start);
            stream.apply(self.written + start as u64, added);
            hasher.update(added);
            frame::end_record(hasher, &mut self.buffer);
        } else {
            frame::encode_record(&self.salt, &[payload], &mut self.buffer);
        }
        let end = self.bytes();
        if self.buffer.len() >= BUFFER_BYTES_MAX {
            self.write_buffered()?;
        }
        Ok(end)
    }

    /// Writes buffered bytes to the operating system, so that readers see them.
    pub fn write_buffered(&mut self) -> Result<(), RecordFileError> {
        self.check_poison()?;
        if self.buffer.is_empty() {
            return Ok(());
        }
        let written = self.file.write_all_at(&self.buffer, self.written);
        self.poison_on(written, "write")?;
        self.written = self.bytes();
        self.buffer.clear();
        self.buffer.shrink_to(4 * BUFFER_BYTES_MAX);
        Ok(())
    }

    /// Writes buffered bytes and syncs them.
    pub fn sync(&mut self) -> Result<(), RecordFileError> {
        self.write_buffered()?;
        if self.written > self.synced {
            let synced = self.file.sync_data();
            self.poison_on(synced, "sync")?;
            self.synced = self.written;
        }
        Ok(())
    }

    /// Returns the file's size, including buffered bytes.
    pub fn bytes(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    /// Returns the file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn check_poison(&self) -> Result<(), RecordFileError> {
        if self.poisoned {
            return Err(RecordFileError::Poisoned {
                path: self.path.clone(),
            });
        }
        Ok(())
    }

    fn poison_on(
        &mut self,
        result: io::Result<()>,
        action: &'static str,
    ) -> Result<(), RecordFileError> {
        result.map_err(|source| {
            self.poisoned = true;
            RecordFileError::Io {
                action,
                path: self.path.clone(),
                source,
            }
        })
    }
}

/// Reads a record file: `(offset after the record, payload)`, oldest first.
///
/// [`RecordFileError::Corrupt`] does not end the iteration, any other error does. The file may grow
/// meanwhile: records that were not there when the end was reached are read by a later `next`.
#[derive(Debug)]
pub struct RecordFileReader {
    path: PathBuf,
    file: File,
    id: u64,
    salt: Salt,
    stream: Option<KeyStream>,
    at: u64,
    torn_tail: Option<u64>,
    failed: bool,
    window: Vec<u8>,
    window_start: u64,
}

impl RecordFileReader {
    /// Opens a file, positioned before its first record.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, RecordFileError> {
        Self::open_with_key(path, None)
    }

    /// Like [`Self::open`], for a file that was created with `key`.
    pub fn open_with_key(
        path: impl AsRef<Path>,
        key: Option<&NodeKey>,
    ) -> Result<Self, RecordFileError> {
        let path = path.as_ref().to_path_buf();
        let failed = |action| {
            let path = path.clone();
            move |source| RecordFileError::Io {
                action,
                path,
                source,
            }
        };
        let file = File::open(&path).map_err(failed("open"))?;
        let mut header = [0; KEY_MARK_END as usize];
        let read = read_around_bad_sectors(&file, &path, &mut header, 0).map_err(failed("read"))?;
        let header = header.get(..read).unwrap_or_default();
        let id = frame::decode_header(RECORD_FILE_MAGIC, header).map_err(|fault| {
            let reason = match fault {
                HeaderFault::Unreadable => "unreadable header".to_owned(),
                HeaderFault::Version(found) => {
                    format!("format version {found}, expected {}", frame::FORMAT_VERSION)
                }
            };
            RecordFileError::Header {
                path: path.clone(),
                reason,
            }
        })?;
        let salt = Salt::new(id);
        let stream = encryption::open(key, &salt, header).map_err(|_| RecordFileError::Header {
            path: path.clone(),
            reason: "its key mark is unreadable, or does not match this node's key".to_owned(),
        })?;
        Ok(Self {
            path,
            file,
            id,
            salt,
            at: first_record(stream.as_ref()),
            stream,
            torn_tail: None,
            failed: false,
            window: Vec::new(),
            window_start: 0,
        })
    }

    /// Seeks to an offset that any reader of this file returned earlier. Any other offset is
    /// reported as corruption up to the next record.
    pub fn seek(&mut self, offset: u64) {
        self.at = offset.max(first_record(self.stream.as_ref()));
        self.torn_tail = None;
    }

    /// Returns the id that the file was created with.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the offset of the next record, for use with [`seek`](RecordFileReader::seek).
    pub fn offset(&self) -> u64 {
        self.at
    }

    /// Returns the offset of an incomplete last record, once the reader has reached the end.
    pub fn torn_tail(&self) -> Option<u64> {
        self.torn_tail
    }

    fn read_next(&mut self) -> io::Result<Option<Result<(u64, Bytes), RecordFileError>>> {
        self.torn_tail = None;
        if let Some((next, payload)) = self.record_at(self.at)? {
            let payload = decrypt(self.stream.as_ref(), self.at + 8, payload);
            self.at = next;
            return Ok(Some(Ok((next, payload))));
        }
        let file_bytes = self.file.metadata()?.len();
        let offset = self.at;
        for candidate in offset + 1..file_bytes {
            if self.record_at(candidate)?.is_some() {
                self.at = candidate;
                let corruption = RecordFileError::Corrupt {
                    path: self.path.clone(),
                    offset,
                    resumes_at: candidate,
                };
                return Ok(Some(Err(corruption)));
            }
        }
        self.torn_tail = (offset < file_bytes).then_some(offset);
        Ok(None)
    }

    /// Returns the offset after the record at `offset`, and its payload, if the record is intact.
    fn record_at(&mut self, offset: u64) -> io::Result<Option<(u64, Bytes)>> {
        let Some(head) = self
            .peek(offset, 8)?
            .and_then(|bytes| bytes.first_chunk().copied())
        else {
            return Ok(None);
        };
        let salt = self.salt.clone();
        let Some(body_bytes) = frame::record_bytes(head, &salt) else {
            return Ok(None);
        };
        let frame_bytes = (body_bytes + RECORD_OVERHEAD) as usize;
        let Some(frame) = self.peek(offset, frame_bytes)? else {
            return Ok(None);
        };
        let body = frame.get(8..8 + body_bytes as usize).unwrap_or_default();
        let checks = frame
            .last_chunk()
            .is_some_and(|crc| frame::body_is_valid(body, *crc, &salt));
        Ok(checks.then(|| (offset + frame_bytes as u64, Bytes::copy_from_slice(body))))
    }

    /// Returns `bytes` bytes at `offset`, or `None` if the file is too short.
    fn peek(&mut self, offset: u64, bytes: usize) -> io::Result<Option<&[u8]>> {
        let held = |window: &[u8], start: u64| {
            let from = usize::try_from(offset.checked_sub(start)?).ok()?;
            (from.checked_add(bytes)? <= window.len()).then_some(from)
        };
        let from = if let Some(from) = held(&self.window, self.window_start) {
            from
        } else {
            if self.file.metadata()?.len() < offset.saturating_add(bytes as u64) {
                return Ok(None);
            }
            self.window.resize(bytes.max(WINDOW_BYTES), 0);
            let read = read_around_bad_sectors(&self.file, &self.path, &mut self.window, offset)?;
            self.window.truncate(read);
            self.window_start = offset;
            0
        };
        Ok(self.window.get(from..from + bytes))
    }
}

impl Iterator for RecordFileReader {
    type Item = Result<(u64, Bytes), RecordFileError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        self.read_next().unwrap_or_else(|source| {
            self.failed = true;
            Some(Err(RecordFileError::Io {
                action: "read",
                path: self.path.clone(),
                source,
            }))
        })
    }
}

/// Returns the offset of a file's first record.
fn first_record(stream: Option<&KeyStream>) -> u64 {
    u64::from(stream.map_or(HEADER_BYTES, |_| KEY_MARK_END))
}

/// Like [`read_up_to`], but returns zeros for unreadable sectors, so that only their records count as corrupt.
fn read_around_bad_sectors(
    file: &File,
    path: &Path,
    buffer: &mut [u8],
    offset: u64,
) -> io::Result<usize> {
    let is_bad_sector = |error: &io::Error| error.raw_os_error() == Some(libc::EIO);
    match read_up_to(file, buffer, offset) {
        Err(error) if is_bad_sector(&error) => {}
        other => return other,
    }
    let end = file.metadata()?.len().min(offset + buffer.len() as u64);
    let mut at = offset;
    while at < end {
        let next = (at + 1).next_multiple_of(SECTOR_BYTES).min(end);
        let sector = buffer
            .get_mut((at - offset) as usize..(next - offset) as usize)
            .unwrap_or_default();
        match file.read_exact_at(sector, at) {
            Err(error) if is_bad_sector(&error) => {
                tracing::error!(path = %path.display(), offset = at, %error, "skipping an unreadable sector; check the disk");
                sector.fill(0);
            }
            other => other?,
        }
        at = next;
    }
    Ok((at - offset) as usize)
}

/// Fills `buffer` as far as the file goes.
fn read_up_to(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut read = 0;
    while let Some(rest) = buffer.get_mut(read..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset + read as u64) {
            Ok(0) => break,
            Ok(bytes) => read += bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(read)
}

#[cfg(test)]
mod tests;
