//! The rows in which a feed's log table stores its named consumers (`docs/formats/feed.md`).
//!
//! Each consumer has a numbered *slot*, which changes only by compare-and-swap. The row of a dropped consumer stays as an
//! empty slot, because a swap cannot tell a tombstone from a purged one. Slot 0 is always empty. Every creation swaps on
//! it, so that two concurrent ones cannot take the same name or slot.

use crate::Group;
use crate::log::RowName;
use bytes::Bytes;
use quorate_data::field::{ByteReader, DecodeError, Field, fields};
use quorate_data::paxos_state::Swap;
use quorate_data::{Entry, Slice};
use quorate_types::RequestError;

const CONSUMERS_MAX: u8 = 32;
const VERSION: u8 = 1;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Slot {
    version: u8,
    number: u8,
    /// The timestamp of the row, or 0 if it does not exist.
    revision: u64,
    group: Option<Group>,
}

fields! { Slot { version, number, revision, group } }

impl Slot {
    fn entry(&self) -> Entry {
        let mut entry = RowName::Consumer(self.number).entry(self.to_bytes(), self.revision, None);
        if self.revision == 0 {
            entry.fragment.clear();
        }
        entry
    }

    /// Returns the row that supersedes this one.
    fn successor(&self, group: Option<Group>, now_micros: u64) -> Entry {
        let next = Self {
            version: VERSION,
            number: self.number,
            revision: now_micros.max(self.revision + 1),
            group,
        };
        next.entry()
    }
}

/// The named consumers of one feed, as they were read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Registry {
    slots: Vec<Slot>,
}

impl Registry {
    /// The number that takes the place of a stream in the key of the consumers' partition.
    pub const PARTITION: u8 = u8::MAX;

    /// Returns the slice of all slots.
    pub fn slice() -> Slice {
        RowName::Consumer(0).through(RowName::Consumer(CONSUMERS_MAX))
    }

    /// Reads the values of that slice. Returns `None` if one is corrupt.
    pub fn parse(values: &[Bytes]) -> Option<Self> {
        let slots: Option<Vec<Slot>> = values
            .iter()
            .map(|value| Slot::parse(value).filter(|slot| slot.version == VERSION))
            .collect();
        Some(Self { slots: slots? })
    }

    /// Returns the consumers.
    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        self.slots.iter().filter_map(|slot| slot.group.as_ref())
    }

    /// Returns the consumer with a name.
    pub fn get(&self, name: &str) -> Option<&Group> {
        self.groups().find(|group| group.name == name)
    }

    fn slot(&self, number: u8) -> Slot {
        let stored = self.slots.iter().find(|slot| slot.number == number);
        stored.cloned().unwrap_or(Slot {
            version: VERSION,
            number,
            revision: 0,
            group: None,
        })
    }

    /// Returns the swap that creates, replaces or drops the consumer with a name, or `None` if nothing changes.
    pub fn put(
        &self,
        name: &str,
        group: Option<Group>,
        now_micros: u64,
    ) -> Result<Option<Swap>, RequestError> {
        if self.get(name) == group.as_ref() {
            return Ok(None);
        }
        let is_named = |slot: &&Slot| slot.group.as_ref().is_some_and(|other| other.name == name);
        if let Some(slot) = self.slots.iter().find(is_named) {
            return Ok(Some(Swap {
                expected: slot.entry(),
                entries: vec![slot.successor(group, now_micros)],
            }));
        }
        let free = (1..=CONSUMERS_MAX)
            .map(|number| self.slot(number))
            .find(|slot| slot.group.is_none())
            .ok_or_else(|| {
                RequestError::Invalid(format!(
                    "the change feed already has {CONSUMERS_MAX} named consumers, which is the limit; drop one with `quorate admin consumers drop`"
                ))
            })?;
        let guard = self.slot(0);
        Ok(Some(Swap {
            expected: guard.entry(),
            entries: vec![
                guard.successor(None, now_micros),
                free.successor(group, now_micros),
            ],
        }))
    }
}
