//! Encodes the paging state, which tells the next request where a page ended. It is valid on any coordinator,
//! after any restart and for any page size.
//!
//! ```text
//!   version 1 · fingerprint 8 · index 4 · rows left 8 · taken 8 · [carried: length 4, …] · position … · crc32 4
//! ```
//!
//! Numbers are big endian. Version 2 has carried values and version 1 does not. They are the partial
//! results of aggregates, or the sort key of the last row of a sorted result. Version 3 is followed by a whole state of
//! either version, [encrypted](crate::seal).
//!
//! The fingerprint covers the table, the statement and its values. Partial aggregates are valid only
//! for the same fingerprint; a position is valid for any query of the table. Release 0.3.0 refuses
//! every state with another fingerprint, so the way it is computed must not change.

use crate::seal::{Purpose, Sealer, UnsealError, unseal};
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::Position;
use quorate_types::{RequestError, TableId};

const VERSION: u8 = 1;
const VERSION_WITH_VALUES: u8 = 2;
const VERSION_SEALED: u8 = 3;
/// The size of the fixed fields at the start.
const HEAD_BYTES: usize = 1 + 8 + 4 + 8 + 8;
const CRC_BYTES: usize = 4;

/// The decoded paging state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PagingState {
    /// The fingerprint of the query.
    pub(super) fingerprint: u64,
    /// The index of the partition in the IN list; 0 in a scan.
    pub(super) index: u32,
    /// The remainder of LIMIT; `u64::MAX` if there is no limit.
    pub(super) rows_left: u64,
    /// The rows or groups already returned from the position's partition, for PER PARTITION LIMIT.
    pub(super) taken: u64,
    /// The position of the last entry that was examined.
    pub(super) position: Position,
    /// The partial aggregates, or the sort key of the last row of a sorted result.
    pub(super) carried: Option<Vec<Option<Bytes>>>,
}

/// Encodes nullable values, each prefixed by its length.
fn put_values(values: &[Option<Bytes>]) -> Vec<u8> {
    let mut out = Vec::new();
    for value in values {
        let length = value.as_ref().map_or(-1, |value| value.len() as i32);
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(value.as_deref().unwrap_or_default());
    }
    out
}

/// Decodes the carried values, and returns them with the remaining bytes.
fn read_carried(bytes: &[u8]) -> Option<(Vec<Option<Bytes>>, &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (mut carried, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    let mut values = Vec::new();
    while !carried.is_empty() {
        let (length, after) = carried.split_first_chunk()?;
        carried = after;
        let Ok(length) = usize::try_from(i32::from_be_bytes(*length)) else {
            values.push(None);
            continue;
        };
        let (value, after) = carried.split_at_checked(length)?;
        carried = after;
        values.push(Some(Bytes::copy_from_slice(value)));
    }
    Some((values, rest))
}

pub(super) fn refused() -> RequestError {
    RequestError::Protocol("Invalid value for the paging state".to_owned())
}

impl PagingState {
    /// Returns the bytes that a client gets.
    pub(super) fn encode(&self, sealer: Option<&Sealer>) -> Bytes {
        let mut out = self.encode_plain();
        if let Some(sealer) = sealer {
            out = sealer.seal(Purpose::PagingState, &out);
            out.insert(0, VERSION_SEALED);
        }
        Bytes::from(out)
    }

    /// Decodes the result of [`Self::encode`] for a query of `table`.
    pub(super) fn decode(
        metadata: &Metadata,
        table: TableId,
        bytes: &[u8],
    ) -> Result<Self, RequestError> {
        match bytes {
            [VERSION_SEALED, sealed @ ..] => {
                match unseal(metadata, table, Purpose::PagingState, sealed) {
                    Ok(plain) => Self::decode_plain(&plain),
                    Err(UnsealError::Foreign) => Err(refused()),
                    Err(UnsealError::Behind(epoch)) => Err(RequestError::Overloaded(format!(
                        "this node does not have metadata epoch {epoch} yet, which the paging state needs; retry, or use another node"
                    ))),
                }
            }
            // A forged position would be a condition on the masked column.
            _ if metadata.protection.is_always_sealed(table) => Err(refused()),
            _ => Self::decode_plain(bytes),
        }
    }

    fn encode_plain(&self) -> Vec<u8> {
        let mut out = vec![if self.carried.is_some() {
            VERSION_WITH_VALUES
        } else {
            VERSION
        }];
        out.extend_from_slice(&self.fingerprint.to_be_bytes());
        out.extend_from_slice(&self.index.to_be_bytes());
        out.extend_from_slice(&self.rows_left.to_be_bytes());
        out.extend_from_slice(&self.taken.to_be_bytes());
        if let Some(carried) = &self.carried {
            let carried = put_values(carried);
            out.extend_from_slice(&(carried.len() as u32).to_be_bytes());
            out.extend_from_slice(&carried);
        }
        out.extend_from_slice(&self.position.encode());
        let crc = crc32fast::hash(&out);
        out.extend_from_slice(&crc.to_be_bytes());
        out
    }

    fn decode_plain(bytes: &[u8]) -> Result<Self, RequestError> {
        let end = bytes.len().checked_sub(CRC_BYTES).ok_or_else(refused)?;
        let (content, crc) = bytes.split_at(end);
        if crc32fast::hash(content).to_be_bytes() != crc {
            return Err(refused());
        }
        let (head, position) = content.split_at_checked(HEAD_BYTES).ok_or_else(refused)?;
        let mut head = Head(head);
        let (carried, position) = match head.take() {
            Some([VERSION]) => (None, position),
            Some([VERSION_WITH_VALUES]) => {
                let (carried, position) = read_carried(position).ok_or_else(refused)?;
                (Some(carried), position)
            }
            _ => return Err(refused()),
        };
        let state = Self {
            fingerprint: u64::from_be_bytes(head.take().ok_or_else(refused)?),
            index: u32::from_be_bytes(head.take().ok_or_else(refused)?),
            rows_left: u64::from_be_bytes(head.take().ok_or_else(refused)?),
            taken: u64::from_be_bytes(head.take().ok_or_else(refused)?),
            position: Position::decode(Bytes::copy_from_slice(position)).map_err(|_| refused())?,
            carried,
        };
        if state.rows_left > 0 {
            Ok(state)
        } else {
            Err(refused())
        }
    }
}

struct Head<'a>(&'a [u8]);

impl Head<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }
}
