//! Reads the records of a log that is still being written.

use crate::encryption::{self, KEY_MARK_END, decrypt};
use crate::frame::{self, Frame, HEADER_BYTES, RECORD_OVERHEAD, Salt};
use crate::segment::FileName;
use crate::{CommitLog, LogError, LogPosition, SegmentInfo};
use bytes::Bytes;
use quorate_encryption::{KeyStream, NodeKey};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// The part of a log that was durable at one moment. It can be read without the writer lock.
#[derive(Debug)]
pub struct Tail {
    directory: PathBuf,
    segments: Vec<SegmentInfo>,
    key: Option<NodeKey>,
}

/// Consecutive records of a [`Tail`].
#[derive(Debug, Default)]
pub struct TailPage {
    /// The decrypted payloads, each with the position after its record.
    pub records: Vec<(Bytes, LogPosition)>,
    /// Whether the page reaches the end of the tail.
    pub is_last: bool,
}

impl CommitLog {
    /// Syncs the log, and returns its current extent.
    pub fn tail(&mut self) -> Result<Tail, LogError> {
        self.sync()?;
        Ok(Tail {
            directory: self.config().directory.clone(),
            segments: self.segments(),
            key: self.config().key.clone(),
        })
    }
}

impl Tail {
    /// Reads about `bytes_max` of records, but at least one if there is any.
    ///
    /// # Errors
    /// `NotFound` if the position is no longer in the log, and `InvalidData` if a checksum fails.
    pub fn read(&self, from: LogPosition, bytes_max: usize) -> io::Result<TailPage> {
        let first = self.segments.iter().position(|segment| {
            segment.id == from.segment && u64::from(from.offset) <= segment.bytes_used
        });
        let (mut page, mut offset) = (TailPage::default(), from.offset as usize);
        let mut left = bytes_max;
        for segment in self
            .segments
            .iter()
            .skip(first.ok_or(io::ErrorKind::NotFound)?)
        {
            let file = File::open(self.directory.join(FileName::Segment(segment.id).text()))?;
            let (salt, end) = (Salt::new(segment.id), segment.bytes_used as usize);
            let stream = match &self.key {
                // A segment without frames has no key mark either.
                Some(key) if offset < end => read_key_stream(&file, &salt, key)?,
                _ => None,
            };
            while offset < end {
                if left == 0 && !page.records.is_empty() {
                    return Ok(page);
                }
                let (start, bytes) = (offset, read_frames(&file, &salt, offset, left, end)?);
                left = left.saturating_sub(bytes.len());
                loop {
                    offset = match frame::first_frame(
                        bytes.get(offset - start..).unwrap_or_default(),
                        offset,
                        &salt,
                    ) {
                        Frame::Record { payload, next } => {
                            let after = LogPosition {
                                segment: segment.id,
                                offset: next as u32,
                            };
                            let stored = bytes.slice(payload.start - start..payload.end - start);
                            let plain = decrypt(stream.as_ref(), payload.start as u64, stored);
                            page.records.push((plain, after));
                            next
                        }
                        Frame::Synced { next }
                        | Frame::Group { next, .. }
                        | Frame::Key { next, .. } => next,
                        _ if offset == start => return Err(io::ErrorKind::InvalidData.into()),
                        // The buffer may end within this frame.
                        _ => break,
                    };
                }
            }
            offset = HEADER_BYTES as usize;
        }
        page.is_last = true;
        Ok(page)
    }
}

fn read_key_stream(file: &File, salt: &Salt, key: &NodeKey) -> io::Result<Option<KeyStream>> {
    let mut start = [0; KEY_MARK_END as usize];
    file.read_exact_at(&mut start, 0)?;
    encryption::open(Some(key), salt, &start).map_err(|_| io::ErrorKind::InvalidData.into())
}

/// Reads `wanted` bytes or the whole frame at `offset`, whichever is more, but nothing beyond `end`.
fn read_frames(
    file: &File,
    salt: &Salt,
    offset: usize,
    wanted: usize,
    end: usize,
) -> io::Result<Bytes> {
    let mut head = [0; 8];
    file.read_exact_at(&mut head, offset as u64)?;
    let frame = frame::body_bytes(head, salt).ok_or(io::ErrorKind::InvalidData)? + RECORD_OVERHEAD;
    let mut bytes = vec![0; wanted.max(frame as usize).min(end - offset)];
    file.read_exact_at(&mut bytes, offset as u64)?;
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogConfig;

    #[test]
    fn pages_of_any_size_return_each_record_once_until_it_is_discarded() {
        check_pages(None);
    }

    #[test]
    fn pages_of_an_encrypted_log_have_the_plain_payloads() {
        check_pages(Some(NodeKey::generate()));
    }

    fn check_pages(key: Option<NodeKey>) {
        let directory = tempfile::tempdir().unwrap();
        let mut config = LogConfig::new(directory.path());
        config.segment_bytes = 512;
        config.key = key;
        let (mut log, _) = CommitLog::open(config.clone()).unwrap();
        let start = log.end();
        let written: Vec<Vec<u8>> = (1..60)
            .map(|number| vec![number; 3 * usize::from(number)])
            .collect();
        for (index, payload) in written.iter().enumerate() {
            log.append(payload).unwrap();
            if index % 3 == 0 {
                log.sync().unwrap();
            } else if index % 20 == 0 {
                log.close().unwrap();
                log = CommitLog::open(config.clone()).unwrap().0;
            }
        }
        let tail = log.tail().unwrap();
        for bytes_max in [1, 50, 700, 1 << 20] {
            let (mut read, mut from, mut is_last) = (Vec::new(), start, false);
            while !is_last {
                let page = tail.read(from, bytes_max).unwrap();
                is_last = page.is_last;
                for (payload, after) in page.records {
                    read.push(payload);
                    from = after;
                }
            }
            assert_eq!(read, written);
        }
        let misaligned = LogPosition {
            offset: start.offset + 1,
            ..start
        };
        assert_eq!(
            tail.read(misaligned, 1).unwrap_err().kind(),
            io::ErrorKind::InvalidData
        );
        log.discard_before(log.end()).unwrap();
        assert_eq!(
            tail.read(start, 1).unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
    }
}
