//! The position of a consumer, and its text form.

use crate::{FeedError, Place};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use quorate_data::Position;
use quorate_data::field::{ByteReader, DecodeError, Field, fields};
use quorate_types::{Epoch, TableId};

const VERSION: u8 = 1;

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
    Cursor { table, feed, epoch, truncated, streams, scan, lookup }
    Resume { stream, after }
}

impl Cursor {
    /// Returns the text that clients store.
    pub fn encode(&self) -> String {
        let mut bytes = vec![VERSION];
        self.put(&mut bytes);
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Reads [`Self::encode`].
    pub fn decode(text: &str) -> Result<Self, FeedError> {
        let bytes = Bytes::from(
            URL_SAFE_NO_PAD
                .decode(text)
                .or(Err(FeedError::MalformedCursor))?,
        );
        let cursor = match bytes.split_last_chunk() {
            Some((checked @ [VERSION, fields @ ..], crc))
                if crc32fast::hash(checked).to_be_bytes() == *crc =>
            {
                Self::parse(&bytes.slice_ref(fields))
            }
            _ => None,
        };
        cursor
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
    }

    /// Returns the position in a stream.
    pub fn place_of(&self, stream: u8) -> Option<Place> {
        self.streams
            .iter()
            .find_map(|(other, place)| (*other == stream).then_some(*place))
    }
}
