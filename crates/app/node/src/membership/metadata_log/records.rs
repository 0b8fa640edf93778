//! The disk format of the metadata log: a file of records that is always rewritten whole.
//!
//! ```text
//! file   = silent until (8) · records: length (4) · record
//! entry  = cluster id (16) · id of this proposal (8) · hash of the preceding entries (8) · transformation
//! ```

use super::errors::{CorruptLog, InvalidEntry};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_cluster::Transformation;
use quorate_paxos::{Record, RecoverError, SlotLog};
use quorate_types::{ClusterId, Epoch};
use uuid::Uuid;

/// The number of entries that are kept when older ones are replaced by a snapshot, unless they are large.
pub(super) const ENTRIES_MAX: u64 = 256;
/// The number that is kept in any case, so that a proposer or peer that is slightly behind needs no snapshot.
const ENTRIES_MIN: u64 = 32;
/// The size to which large entries, such as functions, are trimmed. Every change writes the file three times.
const ENTRY_BYTES_KEPT: usize = 512 << 10;

/// The value of a slot: a transformation, with the ids of its cluster and its proposal.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Entry {
    pub(super) cluster: ClusterId,
    pub(super) id: u64,
    /// The hash of the history that the entry extends, or zero if there is none. Older builds wrote a random number.
    pub(super) parent: u64,
    pub(super) transformation: Transformation,
}

impl Entry {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_slice(self.cluster.0.as_bytes());
        out.put_u64(self.id);
        out.put_u64(self.parent);
        out.put_slice(&self.transformation.encode());
        out.freeze()
    }
}

/// The part of an entry that precedes its transformation. It is the same at every level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryHeader {
    pub(super) cluster: ClusterId,
    pub(super) id: u64,
    pub(super) parent: u64,
}

impl EntryHeader {
    /// Splits an encoded entry into its header and its encoded transformation.
    pub(super) fn split(mut bytes: &[u8]) -> Result<(Self, &[u8]), InvalidEntry> {
        let mut id = || {
            bytes
                .try_get_u128()
                .map(Uuid::from_u128)
                .map_err(|_| InvalidEntry::Truncated)
        };
        let cluster = ClusterId(id()?);
        let (id, parent) = id()?.as_u64_pair();
        Ok((
            Self {
                cluster,
                id,
                parent,
            },
            bytes,
        ))
    }
}

/// The records from which the log is recovered.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct LogFile {
    /// The last slot in which this node must not vote, because it may have lost a promise.
    pub(super) silent_until: Epoch,
    records: Vec<Record>,
}

impl LogFile {
    /// Returns the file of a node that has lost its log and adopts the state at `epoch`.
    pub(super) fn renewed(epoch: Epoch, silent_until: Epoch) -> Self {
        Self {
            silent_until,
            records: vec![Record::Floor { slot: epoch }],
        }
    }

    /// Returns the file of a node that votes in every slot.
    pub(super) const fn from_records(records: Vec<Record>) -> Self {
        Self {
            silent_until: Epoch::NONE,
            records,
        }
    }

    /// Returns the encoded entries that are decided.
    pub(super) fn entries(&self) -> impl DoubleEndedIterator<Item = &[u8]> {
        self.records.iter().filter_map(|record| match record {
            Record::Entry { value, .. } => Some(value.as_ref()),
            Record::Acceptor { .. } | Record::Floor { .. } => None,
        })
    }

    /// Returns the number of entries to keep when older ones are replaced by a snapshot.
    pub(super) fn entries_to_keep(&self) -> u64 {
        let mut bytes = 0;
        for (count, entry) in (0..ENTRIES_MAX).zip(self.entries().rev()) {
            bytes += entry.len();
            if bytes > ENTRY_BYTES_KEPT {
                return count.max(ENTRIES_MIN);
            }
        }
        ENTRIES_MAX
    }

    pub(super) fn log(&self) -> Result<SlotLog, RecoverError> {
        SlotLog::recover(self.records.iter().cloned())
    }

    /// Adds a record and removes those that it supersedes.
    pub(super) fn add(&mut self, record: Record) {
        let floor = match &record {
            Record::Floor { slot } => Some(*slot),
            Record::Acceptor { .. } | Record::Entry { .. } => None,
        };
        self.records.retain(|old| match old {
            Record::Acceptor { slot, .. } => match &record {
                Record::Acceptor { .. } | Record::Entry { .. } => false,
                Record::Floor { slot: floor } => slot > floor,
            },
            Record::Entry { slot, .. } => floor.is_none_or(|floor| *slot > floor),
            Record::Floor { .. } => floor.is_none(),
        });
        match record {
            floor @ Record::Floor { .. } => self.records.insert(0, floor),
            other => self.records.push(other),
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64(self.silent_until.0);
        for record in &self.records {
            let bytes = record.encode();
            out.put_u32(bytes.len() as u32);
            out.put_slice(&bytes);
        }
        out.freeze()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Result<Self, CorruptLog> {
        Ok(Self {
            silent_until: Epoch(bytes.try_get_u64().map_err(|_| CorruptLog::Truncated)?),
            records: decode_records(bytes)?,
        })
    }
}

/// Decodes records that are each preceded by their length.
pub(super) fn decode_records(mut bytes: Bytes) -> Result<Vec<Record>, CorruptLog> {
    let mut records = Vec::new();
    while !bytes.is_empty() {
        let length = bytes.try_get_u32().map_err(|_| CorruptLog::Truncated)? as usize;
        if length > bytes.len() {
            return Err(CorruptLog::Truncated);
        }
        records.push(Record::decode(bytes.split_to(length))?);
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_entries_are_kept_if_they_are_large() {
        for (entry_bytes, expected) in [(100, 256), (8 << 10, 64), (1 << 20, 32)] {
            let value = Bytes::from(vec![0; entry_bytes]);
            let records = (1..=600).map(|slot| Record::Entry {
                slot: Epoch(slot),
                value: value.clone(),
            });
            assert_eq!(
                LogFile::from_records(records.collect()).entries_to_keep(),
                expected
            );
        }
    }

    #[test]
    fn log_file_round_trips_and_a_truncated_one_is_rejected() {
        let mut file = LogFile::renewed(Epoch(3), Epoch(5));
        file.add(Record::Entry {
            slot: Epoch(4),
            value: Bytes::from_static(b"four"),
        });
        let bytes = file.encode();
        assert_eq!(LogFile::decode(bytes.clone()), Ok(file));
        let whole = LogFile::renewed(Epoch(3), Epoch(5)).encode();
        for cut in (0..8).chain(9..whole.len()) {
            assert!(LogFile::decode(whole.slice(..cut)).is_err(), "cut at {cut}");
        }
    }
}
