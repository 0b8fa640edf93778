//! Encodes and decodes headers, records and marks, and finds valid frames after corrupt bytes.
//!
//! These are pure functions over byte slices. All numbers are big endian. Every checksum but the
//! header's is salted with the file's id, so stale bytes in a recycled file never pass their
//! checksums.
//!
//! ```text
//! header  magic 8 | version u32 | id u64 | crc32(all before) u32                        24 bytes
//! record  length u32 | crc32(length) u32 | payload | crc32(payload) u32           12 + n bytes
//! synced  ffffffff   | crc32         u32 | own offset u32              | crc32 u32    16 bytes
//! closed  fffffffe   | crc32         u32 | own offset u32 | successor u64 | crc32     24 bytes
//! group   fffffffd   | crc32         u32 | own offset u32 | records u32   | crc32     20 bytes
//! key     fffffffc   | crc32         u32 | own offset u32 | stream header | crc32     48 bytes
//! end     eight zero bytes
//! ```

use crc32fast::Hasher;
use quorate_encryption::{STREAM_HEADER_BYTES, StreamHeader};
use std::ops::Range;

/// Bytes of a file's header.
pub(crate) const HEADER_BYTES: u32 = 24;
/// Bytes a record takes beyond its payload.
pub(crate) const RECORD_OVERHEAD: u32 = 12;
/// Size of a sync mark, which states that all preceding bytes were synced before it was written.
pub(crate) const SYNCED_BYTES: u32 = 16;
/// Bytes of the mark that ends a segment and names the next one.
pub(crate) const CLOSED_BYTES: u32 = 24;
/// Bytes of the mark that precedes a group: records that are replayed only together.
pub(crate) const GROUP_BYTES: u32 = 20;
/// Bytes of the mark that is the first frame of an encrypted file.
pub(crate) const KEY_BYTES: u32 = RECORD_OVERHEAD + 4 + STREAM_HEADER_BYTES as u32;
/// Follows the last record until the next one overwrites it.
pub(crate) const TERMINATOR: [u8; 8] = [0; 8];
/// The smallest segment.
pub(crate) const SEGMENT_BYTES_MIN: u32 = 256;
/// The largest segment.
pub(crate) const SEGMENT_BYTES_MAX: u32 = 1 << 30;
/// Longest payload in any file: half of the largest segment.
pub(crate) const PAYLOAD_BYTES_MAX: u32 = SEGMENT_BYTES_MAX / 2 - RECORD_OVERHEAD;

/// The version written into headers.
pub(crate) const FORMAT_VERSION: u32 = 1;
/// First bytes of a segment.
pub(crate) const SEGMENT_MAGIC: [u8; 8] = *b"QUORSEGM";
/// First bytes of a record file.
pub(crate) const RECORD_FILE_MAGIC: [u8; 8] = *b"QUORRECS";

const SYNCED: u32 = 0xffff_ffff;
const CLOSED: u32 = 0xffff_fffe;
const GROUP: u32 = 0xffff_fffd;
const KEY: u32 = 0xffff_fffc;

/// Space that a segment keeps free after its last record, for one mark of each kind.
pub(crate) const RESERVE_BYTES: u32 = SYNCED_BYTES + CLOSED_BYTES;

const _: () = assert!(
    PAYLOAD_BYTES_MAX < KEY,
    "a length is never taken for a mark"
);
const _: () = assert!(
    HEADER_BYTES + KEY_BYTES + RESERVE_BYTES <= SEGMENT_BYTES_MIN / 2,
    "half always fits"
);
const _: () = assert!(
    TERMINATOR.len() as u32 <= CLOSED_BYTES,
    "the end fits where a mark fits"
);

/// Computes checksums salted with a file's id.
#[derive(Debug, Clone)]
pub(crate) struct Salt(Hasher);

impl Salt {
    pub(crate) fn new(id: u64) -> Self {
        let mut hasher = Hasher::new();
        hasher.update(&id.to_be_bytes());
        Self(hasher)
    }

    fn of(&self, bytes: &[u8]) -> [u8; 4] {
        let mut hasher = self.0.clone();
        hasher.update(bytes);
        hasher.finalize().to_be_bytes()
    }
}

/// The reason why a header is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeaderFault {
    /// Too short, wrong magic or wrong checksum.
    Unreadable,
    /// Intact, but of this unsupported version.
    Version(u32),
}

pub(crate) fn encode_header(magic: [u8; 8], id: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES as usize);
    bytes.extend_from_slice(&magic);
    bytes.extend_from_slice(&FORMAT_VERSION.to_be_bytes());
    bytes.extend_from_slice(&id.to_be_bytes());
    let crc = crc32fast::hash(&bytes);
    bytes.extend_from_slice(&crc.to_be_bytes());
    bytes
}

/// Validates a header and returns the file's id.
pub(crate) fn decode_header(magic: [u8; 8], bytes: &[u8]) -> Result<u64, HeaderFault> {
    let fields = bytes.get(..20).ok_or(HeaderFault::Unreadable)?;
    let crc = u32_at(bytes, 20).ok_or(HeaderFault::Unreadable)?;
    if !fields.starts_with(&magic) || crc32fast::hash(fields) != crc {
        return Err(HeaderFault::Unreadable);
    }
    match u32_at(bytes, 8) {
        Some(FORMAT_VERSION) => u64_at(bytes, 12).ok_or(HeaderFault::Unreadable),
        Some(version) => Err(HeaderFault::Version(version)),
        None => Err(HeaderFault::Unreadable),
    }
}

/// Returns the length of the payload that is the concatenation of `parts`.
pub(crate) fn payload_bytes(parts: &[impl AsRef<[u8]>]) -> usize {
    parts.iter().map(|part| part.as_ref().len()).sum()
}

pub(crate) fn encode_record(salt: &Salt, parts: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    let mut hasher = begin_record(salt, payload_bytes(parts), out);
    for part in parts {
        hasher.update(part.as_ref());
        out.extend_from_slice(part.as_ref());
    }
    end_record(hasher, out);
}

/// Appends the fields that precede a payload of `bytes`. The payload must be fed to the returned hasher.
#[inline]
pub(crate) fn begin_record(salt: &Salt, bytes: usize, out: &mut Vec<u8>) -> Hasher {
    let length = u32::try_from(bytes)
        .expect("callers refuse longer payloads")
        .to_be_bytes();
    out.extend_from_slice(&length);
    out.extend_from_slice(&salt.of(&length));
    salt.0.clone()
}

/// Appends the checksum that follows a payload.
#[inline]
pub(crate) fn end_record(hasher: Hasher, out: &mut Vec<u8>) {
    out.extend_from_slice(&hasher.finalize().to_be_bytes());
}

pub(crate) fn encode_synced(salt: &Salt, offset: u32, out: &mut Vec<u8>) {
    encode_mark(salt, SYNCED, &offset.to_be_bytes(), out);
}

pub(crate) fn encode_closed(salt: &Salt, offset: u32, successor: u64, out: &mut Vec<u8>) {
    let mut body = [0; 12];
    let (own, next) = body.split_at_mut(4);
    own.copy_from_slice(&offset.to_be_bytes());
    next.copy_from_slice(&successor.to_be_bytes());
    encode_mark(salt, CLOSED, &body, out);
}

pub(crate) fn encode_group(salt: &Salt, offset: u32, records: u32, out: &mut Vec<u8>) {
    let body = (u64::from(offset) << 32) | u64::from(records);
    encode_mark(salt, GROUP, &body.to_be_bytes(), out);
}

pub(crate) fn encode_key(salt: &Salt, header: &StreamHeader, out: &mut Vec<u8>) {
    let mut body = HEADER_BYTES.to_be_bytes().to_vec();
    body.extend_from_slice(header);
    encode_mark(salt, KEY, &body, out);
}

/// Returns the size of a group with these payloads, including its mark.
pub(crate) fn group_bytes(payloads: &[&[u8]]) -> usize {
    let frame_bytes = |payload: &&[u8]| payload.len() + RECORD_OVERHEAD as usize;
    GROUP_BYTES as usize + payloads.iter().map(frame_bytes).sum::<usize>()
}

/// Returns whether this many intact records follow each other from `offset` on.
pub(crate) fn has_records(bytes: &[u8], offset: usize, records: u32, salt: &Salt) -> bool {
    let end = (0..records).try_fold(offset, |at, _| match frame_at(bytes, at, salt) {
        Frame::Record { next, .. } => Some(next),
        _ => None,
    });
    end.is_some()
}

fn encode_mark(salt: &Salt, kind: u32, body: &[u8], out: &mut Vec<u8>) {
    let kind = kind.to_be_bytes();
    out.extend_from_slice(&kind);
    out.extend_from_slice(&salt.of(&kind));
    out.extend_from_slice(body);
    out.extend_from_slice(&salt.of(body));
}

/// The result of parsing the bytes at an offset of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Frame {
    /// A whole record.
    Record { payload: Range<usize>, next: usize },
    /// A sync mark: all preceding bytes were synced before it was written.
    Synced { next: usize },
    /// A closing mark: the log continues in segment `successor`.
    Closed { successor: u64 },
    /// A group mark: this many following records count only if all of them are intact.
    Group { records: u32, next: usize },
    /// A key mark: the payloads of the file are encrypted with the key stream of this header.
    Key { header: StreamHeader, next: usize },
    /// The end of the written data.
    End,
    /// Bytes that are not a valid frame.
    Bad,
}

/// Returns the length of a frame's body, if the frame's first eight bytes are valid.
pub(crate) fn body_bytes(head: [u8; 8], salt: &Salt) -> Option<u32> {
    let [a, b, c, d, crc @ ..] = head;
    let length = u32::from_be_bytes([a, b, c, d]);
    // Check the range before the checksum: a scan for frames calls this at every offset.
    let body = match length {
        SYNCED => SYNCED_BYTES - RECORD_OVERHEAD,
        CLOSED => CLOSED_BYTES - RECORD_OVERHEAD,
        GROUP => GROUP_BYTES - RECORD_OVERHEAD,
        KEY => KEY_BYTES - RECORD_OVERHEAD,
        1..=PAYLOAD_BYTES_MAX => length,
        _ => return None,
    };
    (salt.of(&[a, b, c, d]) == crc).then_some(body)
}

/// Like `body_bytes`, but accepts only records, for files without marks.
pub(crate) fn record_bytes(head: [u8; 8], salt: &Salt) -> Option<u32> {
    let [a, b, c, d, ..] = head;
    let length = u32::from_be_bytes([a, b, c, d]);
    if length <= PAYLOAD_BYTES_MAX {
        body_bytes(head, salt)
    } else {
        None
    }
}

/// Returns whether a frame's body matches its checksum.
pub(crate) fn body_is_valid(body: &[u8], crc: [u8; 4], salt: &Salt) -> bool {
    salt.of(body) == crc
}

/// Parses the frame at `offset`.
pub(crate) fn frame_at(bytes: &[u8], offset: usize, salt: &Salt) -> Frame {
    first_frame(bytes.get(offset..).unwrap_or_default(), offset, salt)
}

/// Parses the frame at the start of `rest`, which holds a file's bytes from `offset` on.
pub(crate) fn first_frame(rest: &[u8], offset: usize, salt: &Salt) -> Frame {
    let Some(head) = rest.first_chunk::<8>() else {
        return if rest.iter().all(|byte| *byte == 0) {
            Frame::End
        } else {
            Frame::Bad
        };
    };
    if *head == TERMINATOR {
        return Frame::End;
    }
    whole_frame(rest, *head, offset, salt).unwrap_or(Frame::Bad)
}

fn whole_frame(rest: &[u8], head: [u8; 8], offset: usize, salt: &Salt) -> Option<Frame> {
    let length = body_bytes(head, salt)? as usize;
    let body = rest.get(8..8 + length)?;
    let crc = rest.get(8 + length..)?.first_chunk::<4>()?;
    if !body_is_valid(body, *crc, salt) {
        return None;
    }
    let next = offset + 12 + length;
    let kind = u32_at(rest, 0)?;
    if kind <= PAYLOAD_BYTES_MAX {
        return Some(Frame::Record {
            payload: offset + 8..offset + 8 + length,
            next,
        });
    }
    // A mark contains its own offset, so a copy of one inside a payload is not valid.
    if u32_at(body, 0)? as usize != offset {
        return None;
    }
    match kind {
        SYNCED => Some(Frame::Synced { next }),
        GROUP => Some(Frame::Group {
            records: u32_at(body, 4)?,
            next,
        }),
        KEY => Some(Frame::Key {
            header: *body.last_chunk()?,
            next,
        }),
        _ => Some(Frame::Closed {
            successor: u64_at(body, 4)?,
        }),
    }
}

/// The valid frames found after an unreadable one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ScanResult {
    /// Number of intact records.
    pub(crate) records: u64,
    /// Whether a mark proves that the unreadable bytes had been synced.
    pub(crate) synced: bool,
}

/// Used to skip runs of zeros, which make up most of a segment. A length begins with at most three
/// zero bytes.
const ZEROS: [u8; 128] = [0; 128];

/// Scans all bytes after `offset` for valid frames of this file.
pub(crate) fn scan(bytes: &[u8], offset: usize, salt: &Salt) -> ScanResult {
    let mut found = ScanResult::default();
    let mut at = offset + 1;
    while let Some(head) = bytes.get(at..).and_then(<[u8]>::first_chunk::<8>) {
        at += match u64::from_be_bytes(*head) {
            0 if bytes.get(at..).is_some_and(|rest| rest.starts_with(&ZEROS)) => ZEROS.len() - 3,
            0 => 5,
            _ => match frame_at(bytes, at, salt) {
                Frame::Record { next, .. } => {
                    found.records += 1;
                    next - at
                }
                Frame::Synced { next } => {
                    found.synced = true;
                    next - at
                }
                Frame::Closed { .. } => {
                    found.synced = true;
                    CLOSED_BYTES as usize
                }
                Frame::Group { next, .. } | Frame::Key { next, .. } => next - at,
                Frame::End | Frame::Bad => 1,
            },
        };
    }
    found
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    bytes
        .get(offset..)?
        .first_chunk()
        .map(|chunk| u32::from_be_bytes(*chunk))
}

fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    bytes
        .get(offset..)?
        .first_chunk()
        .map(|chunk| u64::from_be_bytes(*chunk))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn record(id: u64, payload: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        encode_record(&Salt::new(id), &[payload], &mut out);
        out
    }

    #[test]
    fn a_record_is_read_back_whole() {
        let bytes = record(7, b"hello");
        assert_eq!(
            frame_at(&bytes, 0, &Salt::new(7)),
            Frame::Record {
                payload: 8..13,
                next: 17
            }
        );
    }

    #[test]
    fn record_of_another_segment_fails_its_checksum() {
        let bytes = record(7, b"hello");
        for other in (0..5000).filter(|id| *id != 7) {
            assert_eq!(frame_at(&bytes, 0, &Salt::new(other)), Frame::Bad);
        }
    }

    #[test]
    fn mark_at_wrong_offset_is_invalid() {
        let salt = Salt::new(3);
        let mut bytes = vec![0; 10];
        encode_synced(&salt, 10, &mut bytes);
        assert_eq!(frame_at(&bytes, 10, &salt), Frame::Synced { next: 26 });
        bytes.insert(0, 0);
        assert_eq!(frame_at(&bytes, 11, &salt), Frame::Bad);
    }

    #[test]
    fn every_flipped_bit_of_a_header_is_seen() {
        let header = encode_header(SEGMENT_MAGIC, 9);
        assert_eq!(header.len(), HEADER_BYTES as usize);
        assert_eq!(decode_header(SEGMENT_MAGIC, &header), Ok(9));
        for bit in 0..header.len() * 8 {
            let mut flipped = header.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                decode_header(SEGMENT_MAGIC, &flipped),
                Err(HeaderFault::Unreadable)
            );
        }
    }

    #[test]
    fn header_of_another_version_reports_that_version() {
        let mut header = encode_header(SEGMENT_MAGIC, 9);
        header[11] = 2;
        let crc = crc32fast::hash(&header[..20]);
        header[20..].copy_from_slice(&crc.to_be_bytes());
        assert_eq!(
            decode_header(SEGMENT_MAGIC, &header),
            Err(HeaderFault::Version(2))
        );
    }

    proptest! {
        #[test]
        fn garbage_is_never_a_frame_and_never_a_panic(
            bytes in proptest::collection::vec(prop_oneof![3 => Just(0u8), 1 => Just(255u8), 2 => any::<u8>()], 0..400),
            offset in 0usize..420,
        ) {
            let frame = frame_at(&bytes, offset, &Salt::new(1));
            prop_assert!(matches!(frame, Frame::End | Frame::Bad));
            prop_assert_eq!(scan(&bytes, offset, &Salt::new(1)), ScanResult::default());
        }

        #[test]
        fn scan_finds_records_at_any_offset(
            gaps in proptest::collection::vec(0usize..40, 1..6),
            payload in proptest::collection::vec(any::<u8>(), 1..60),
        ) {
            let mut bytes = vec![1u8];
            for gap in &gaps {
                bytes.extend(std::iter::repeat_n(0, *gap));
                bytes.extend(record(5, &payload));
            }
            let found = scan(&bytes, 0, &Salt::new(5));
            prop_assert_eq!(found, ScanResult { records: gaps.len() as u64, synced: false });
        }
    }
}
