//! The bytes of a session token, as described in `docs/formats/session-token.md`.

use super::{ENTRIES_MAX, Entry, HOLDERS_MAX, Prefix, Quorum, SessionToken, Stamp, Tag};
use crate::{Epoch, RequestError, Token};
use bytes::{Buf, BufMut, Bytes, TryGetError};
use smallvec::SmallVec;

/// The maximum size of a token. No node or driver produces a larger one.
pub const TOKEN_BYTES_MAX: usize = 32 << 10;

/// The upper four bits of the first byte.
const VERSION: u8 = 1;
const IS_PARTIAL: u8 = 0x01;
const IS_FULL: u8 = 0x02;

// The first byte of an entry.
const HOLDER_COUNT: u8 = 0x07;
const CLUSTER_QUORUM: u8 = 0x08;
const DATACENTER_QUORUM: u8 = 0x10;
const HAS_PARTITION: u8 = 0x20;
const SAME_TARGET: u8 = 0x40;

/// Marks a tag that is written in full.
const NEW_TAG: u32 = 1 << 31;
/// The number of tags that a single byte can refer to.
const REFERENCES_MAX: usize = 128;

/// The reason why a session token cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The bytes are not a token.
    #[error("the session token is malformed: {0}")]
    Malformed(&'static str),
    /// The token is too long.
    #[error("the session token has {0} bytes, but at most {TOKEN_BYTES_MAX} are allowed")]
    Oversized(usize),
    /// Another cluster issued the token.
    #[error("the session token belongs to another cluster")]
    Foreign,
    /// The driver left out entries that the request needs. Drivers match on this text.
    #[error("the session token covers one partition, but the statement reads others")]
    Partial,
}

impl From<TryGetError> for TokenError {
    fn from(_: TryGetError) -> Self {
        Self::Malformed("it is truncated")
    }
}

impl From<TokenError> for RequestError {
    fn from(error: TokenError) -> Self {
        Self::Invalid(error.to_string())
    }
}

pub(super) fn checksum(bytes: &[u8]) -> [u8; 4] {
    (Token::of_key(bytes).value() as u32).to_be_bytes()
}

const fn flag(bit: u8, is_set: bool) -> u8 {
    if is_set { bit } else { 0 }
}

impl SessionToken {
    /// Encodes the token.
    pub fn encode(&self) -> Bytes {
        let mut encoder = Encoder {
            bytes: Vec::with_capacity(40 + 24 * self.entries.len()),
            tags: SmallVec::new(),
        };
        let flags = flag(IS_PARTIAL, self.only.is_some()) | flag(IS_FULL, self.is_full);
        encoder.bytes.push((VERSION << 4) | flags);
        encoder.tag(self.cluster);
        if let Some(only) = self.only {
            encoder.bytes.put_i32(only.0);
        }
        let mut previous = None;
        for entry in &self.entries {
            encoder.entry(entry, previous.replace(entry));
        }
        let checksum = checksum(&encoder.bytes);
        encoder.bytes.extend_from_slice(&checksum);
        encoder.bytes.into()
    }

    /// Decodes a token. No input causes a panic.
    pub fn decode(bytes: &[u8]) -> Result<Self, TokenError> {
        if bytes.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::Oversized(bytes.len()));
        }
        let (bytes, _) = bytes
            .split_last_chunk::<4>()
            .filter(|(body, stored)| checksum(body) == **stored)
            .ok_or(TokenError::Malformed("its checksum does not match"))?;
        let mut decoder = Decoder {
            bytes,
            tags: SmallVec::new(),
        };
        let first = decoder.bytes.try_get_u8()?;
        if first & !(IS_PARTIAL | IS_FULL) != VERSION << 4 {
            return Err(TokenError::Malformed("its version is unknown"));
        }
        let mut token = Self {
            cluster: decoder.tag()?,
            only: decoder.prefix_if(first & IS_PARTIAL != 0)?,
            is_full: first & IS_FULL != 0,
            // A typical entry has ten bytes, and the request adds one.
            entries: Vec::with_capacity(ENTRIES_MAX.min(decoder.bytes.len() / 10 + 1)),
        };
        while !decoder.bytes.is_empty() {
            if token.entries.len() == ENTRIES_MAX {
                return Err(TokenError::Malformed("it has too many entries"));
            }
            let entry = decoder.entry(token.entries.last())?;
            token.entries.push(entry);
        }
        Ok(token)
    }
}

struct Encoder {
    bytes: Vec<u8>,
    /// The tags that have been written in full.
    tags: SmallVec<Tag, 16>,
}

impl Encoder {
    fn entry(&mut self, entry: &Entry, previous: Option<&Entry>) {
        let is_same =
            previous.is_some_and(|it| it.has_same_target(entry) && it.epoch == entry.epoch);
        let quorum = match entry.quorum {
            Quorum::Unknown => 0,
            Quorum::Cluster => CLUSTER_QUORUM,
            Quorum::Datacenter(_) => DATACENTER_QUORUM,
        };
        let holders = entry.holders.iter().take(HOLDERS_MAX);
        let flags =
            quorum | flag(HAS_PARTITION, entry.partition.is_some()) | flag(SAME_TARGET, is_same);
        self.bytes.push(flags | holders.len() as u8);
        if !is_same {
            if let Some(partition) = entry.partition {
                self.bytes.put_i32(partition.0);
            }
            self.tag(entry.table);
            self.varint(entry.epoch.0);
        }
        if let Quorum::Datacenter(name) = entry.quorum {
            self.tag(name);
        }
        for holder in holders {
            self.tag(*holder);
        }
        self.tag(entry.stamp.clock);
        self.varint(entry.stamp.millis);
    }

    fn tag(&mut self, tag: Tag) {
        let mut known = self.tags.iter().take(REFERENCES_MAX);
        if let Some(index) = known.position(|known| *known == tag) {
            self.bytes.push(index as u8);
        } else {
            self.bytes.put_u32(NEW_TAG | tag.0);
            self.tags.push(tag);
        }
    }

    fn varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.bytes.push(number as u8);
    }
}

struct Decoder<'a> {
    bytes: &'a [u8],
    /// The tags that have been read in full.
    tags: SmallVec<Tag, 16>,
}

impl Decoder<'_> {
    fn entry(&mut self, previous: Option<&Entry>) -> Result<Entry, TokenError> {
        let invalid = TokenError::Malformed("an entry has invalid flags");
        let flags = self.bytes.try_get_u8()?;
        let (partition, table, epoch) = if flags & SAME_TARGET == 0 {
            let partition = self.prefix_if(flags & HAS_PARTITION != 0)?;
            (partition, self.tag()?, Epoch(self.varint()?))
        } else {
            let previous = previous.ok_or(invalid)?;
            (previous.partition, previous.table, previous.epoch)
        };
        let quorum = match flags & !(HOLDER_COUNT | HAS_PARTITION | SAME_TARGET) {
            0 => Quorum::Unknown,
            CLUSTER_QUORUM => Quorum::Cluster,
            DATACENTER_QUORUM => Quorum::Datacenter(self.tag()?),
            _ => return Err(invalid),
        };
        let holders = (0..flags & HOLDER_COUNT).map(|_| self.tag());
        Ok(Entry {
            partition,
            table,
            epoch,
            quorum,
            holders: holders.collect::<Result<_, _>>()?,
            stamp: Stamp {
                clock: self.tag()?,
                millis: self.varint()?,
            },
        })
    }

    fn prefix_if(&mut self, is_present: bool) -> Result<Option<Prefix>, TryGetError> {
        let prefix = is_present.then(|| self.bytes.try_get_i32().map(Prefix));
        prefix.transpose()
    }

    fn tag(&mut self) -> Result<Tag, TokenError> {
        if self.bytes.first().is_some_and(|first| *first < 0x80) {
            let known = self.tags.get(usize::from(self.bytes.get_u8())).copied();
            return known.ok_or(TokenError::Malformed("it refers to an unknown tag"));
        }
        let tag = Tag(self.bytes.try_get_u32()? & !NEW_TAG);
        self.tags.push(tag);
        Ok(tag)
    }

    fn varint(&mut self) -> Result<u64, TokenError> {
        let mut number = 0;
        for index in 0..8 {
            let byte = self.bytes.try_get_u8()?;
            number |= u64::from(byte & 0x7F) << (7 * index);
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(TokenError::Malformed("a number is too large"))
    }
}
