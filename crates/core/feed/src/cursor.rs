//! The position of a consumer, and its text form.

use crate::{FeedError, Place};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use quorate_data::Position;
use quorate_data::field::{ByteReader, DecodeError, Field, Trailing, fields};
use quorate_types::{Epoch, TableId, Token};

const VERSION: u8 = 1;
const VERSION_SEALED: u8 = 2;
/// The number of rescans from which a further one covers its whole stream, so that a cursor stays short.
const RESCANS_MAX: usize = 128;

/// The point at which a consumer begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// The end of the log.
    Now,
    /// The oldest change that is kept.
    Oldest,
    /// A feed time, in microseconds since 1970.
    Time(u64),
    /// All rows of the table, and then the changes since the scan began.
    InitialScan,
    /// The position of an earlier consumer.
    Cursor(Box<Cursor>),
}

/// The position of a consumer in some streams of a feed.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Cursor {
    /// The base table.
    pub table: TableId,
    /// The epoch at which the feed was enabled.
    pub feed: Epoch,
    /// The epoch up to which schema changes and lost replicas have been reported.
    pub epoch: Epoch,
    /// The epoch of the last TRUNCATE that the consumer has passed.
    pub truncated: Epoch,
    /// The streams in ascending order, each with its position.
    pub streams: Vec<(u8, Place)>,
    /// The progress of the initial scan, until it ends.
    pub scan: Option<Resume>,
    /// Set if only some of the current rows of a stream's next change have been delivered.
    pub lookup: Option<Resume>,
    /// The rows that are delivered again when all replicas answer, from format level 6.
    pub rescans: Trailing<Vec<Rescan>>,
    /// The highest repair watermark at which the rescans find all deletions. It must be zero if there are no rescans.
    pub watermark_max_secs: Trailing<u64>,
}

/// Rows that were read without a replica, which may have a write for which no further change will come.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Rescan {
    /// The stream.
    pub stream: u8,
    /// The token of one partition, or `None` for all those of the stream.
    pub token: Option<i64>,
    /// The last entry that need not be read again, if any.
    pub after: Option<Position>,
}

/// The progress of a read of the base table.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Resume {
    /// The stream.
    pub stream: u8,
    /// The last entry that was delivered, if any.
    pub after: Option<Position>,
}

fields! {
    Cursor { table, feed, epoch, truncated, streams, scan, lookup, rescans, watermark_max_secs }
    Rescan { stream, token, after }
    Resume { stream, after }
    SealedCursor { table, sealed }
}

/// An encrypted cursor, from format level 6.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SealedCursor {
    /// The base table.
    pub table: TableId,
    /// The encryption of [`Cursor::to_binary`].
    pub sealed: Bytes,
}

impl SealedCursor {
    /// Returns the text that clients store.
    pub fn encode(&self) -> String {
        let mut bytes = vec![VERSION_SEALED];
        self.put(&mut bytes);
        URL_SAFE_NO_PAD.encode(with_checksum(bytes))
    }

    /// Reads [`Self::encode`]. Returns `None` for any other text.
    pub fn decode(text: &str) -> Option<Self> {
        let bytes = Bytes::from(URL_SAFE_NO_PAD.decode(text).ok()?);
        Self::parse(&checked_fields(&bytes, VERSION_SEALED)?)
    }
}

fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    bytes
}

/// Returns the bytes between the version and the checksum, if both are right.
fn checked_fields(bytes: &Bytes, version: u8) -> Option<Bytes> {
    let (checked, crc) = bytes.split_last_chunk::<4>()?;
    let fields = checked.strip_prefix(&[version])?;
    (crc32fast::hash(checked).to_be_bytes() == *crc).then(|| bytes.slice_ref(fields))
}

impl Cursor {
    /// Returns the text that clients store, unless it must be [encrypted](SealedCursor).
    pub fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.to_binary())
    }

    /// Returns the binary form of [`Self::encode`].
    pub fn to_binary(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        self.put(&mut bytes);
        with_checksum(bytes)
    }

    /// Returns whether it contains a key or a token of the table.
    pub fn has_keys(&self) -> bool {
        let mut resumes = self.scan.iter().chain(&self.lookup);
        let mut rescans = self.rescans.0.iter();
        resumes.any(|resume| resume.after.is_some())
            || rescans.any(|rescan| rescan.token.is_some() || rescan.after.is_some())
    }

    /// Returns its approximate memory.
    pub fn bytes(&self) -> usize {
        let resumes = self.scan.iter().chain(&self.lookup);
        let positions: usize = resumes
            .map(|resume| &resume.after)
            .chain(self.rescans.0.iter().map(|rescan| &rescan.after))
            .flatten()
            .map(|position| position.key.len() + position.suffix.len())
            .sum();
        size_of_val(self.streams.as_slice()) + size_of_val(self.rescans.0.as_slice()) + positions
    }

    /// Reads [`Self::encode`].
    pub fn decode(text: &str) -> Result<Self, FeedError> {
        let bytes = URL_SAFE_NO_PAD
            .decode(text)
            .or(Err(FeedError::MalformedCursor))?;
        Self::from_binary(&Bytes::from(bytes))
    }

    /// Reads [`Self::to_binary`].
    pub fn from_binary(bytes: &Bytes) -> Result<Self, FeedError> {
        checked_fields(bytes, VERSION)
            .and_then(|fields| Self::parse(&fields))
            .filter(Self::is_consistent)
            .ok_or(FeedError::MalformedCursor)
    }

    fn is_consistent(&self) -> bool {
        !self.streams.is_empty()
            && self.streams.is_sorted_by(|a, b| a.0 < b.0)
            && self
                .scan
                .iter()
                .chain(&self.lookup)
                .all(|resume| self.place_of(resume.stream).is_some())
            && self
                .rescans
                .0
                .iter()
                .all(|rescan| self.place_of(rescan.stream).is_some())
    }

    /// Notes that the rest of the initial scan is read without some replica. That covers all later pages too.
    pub fn rescan_rest_of_scan(&mut self) {
        let Some(scan) = &self.scan else {
            return;
        };
        for &(stream, _) in self
            .streams
            .iter()
            .filter(|(stream, _)| *stream >= scan.stream)
        {
            let after = if stream == scan.stream {
                scan.after.clone()
            } else {
                None
            };
            self.rescans.0.push(Rescan {
                stream,
                token: None,
                after,
            });
        }
    }

    /// Notes that the current rows of a partition may lack one of its changes.
    pub fn rescan_partition(&mut self, stream: u8, token: Token) {
        let rescans = &mut self.rescans.0;
        let whole = Rescan {
            stream,
            token: None,
            after: None,
        };
        if rescans.contains(&whole) {
            return;
        }
        if rescans.len() >= RESCANS_MAX {
            rescans.retain(|rescan| rescan.stream != stream);
            rescans.push(whole);
        } else {
            let token = Some(token.value());
            // A rescan that has begun may have passed the rows.
            rescans.retain(|rescan| rescan.token != token);
            rescans.push(Rescan { token, ..whole });
        }
    }

    /// Returns the position in a stream.
    pub fn place_of(&self, stream: u8) -> Option<Place> {
        self.streams
            .iter()
            .find_map(|(other, place)| (*other == stream).then_some(*place))
    }
}
