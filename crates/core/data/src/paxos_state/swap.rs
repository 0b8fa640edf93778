//! The compare-and-swap with which a node updates an internal table through Paxos.

use super::PaxosInstance;
use crate::field::{ByteReader, DecodeError, Field, fields};
use crate::{DataReply, Entry, ReadBudget, ReadCommand, ReadTarget, Slice};
use bytes::Bytes;
use quorate_types::{Epoch, NowInSeconds, ProtocolBug};

/// A write of encoded entries on the condition that one row is unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Swap {
    /// The row as it must be. An empty fragment requires that it does not exist.
    pub expected: Entry,
    /// The entries to write, in order and with their final timestamps.
    pub entries: Vec<Entry>,
}

fields! { Swap { expected, entries } }

impl Swap {
    /// Returns the read of the expected row.
    pub fn read(&self, instance: &PaxosInstance) -> ReadCommand {
        let target = ReadTarget::Partition(instance.key.clone());
        ReadCommand {
            slices: vec![Slice::point(
                self.expected.suffix.get(1..).unwrap_or_default(),
            )],
            purge_before_secs: 0,
            ..ReadCommand::all_of(
                (instance.table, Epoch::NONE),
                target,
                NowInSeconds(0),
                ReadBudget::MAX.get(),
            )
        }
    }

    /// Returns whether the condition holds for the reply to that read.
    pub fn holds(&self, reply: &DataReply) -> bool {
        let mut entries = reply
            .partitions
            .iter()
            .flat_map(|partition| &partition.entries);
        let stored = entries.find(|entry| entry.suffix == self.expected.suffix);
        stored.map_or(self.expected.fragment.is_empty(), |stored| {
            *stored == self.expected
        }) || ProtocolBug::UnconditionalAppend.is_injected()
    }
}
