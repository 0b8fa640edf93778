//! Holds the effects of changes until they are added to a reply.
//!
//! Effects are computed from the oldest, but a reversed read needs the newest first. Each can repeat a whole partition, so
//! only those that fill a reply are kept.

use super::history::bytes_of;
use bytes::Bytes;
use quorate_data::Entry;
use quorate_data::change::Change;
use std::collections::VecDeque;

/// What a change does to its partition after the earlier ones.
#[derive(Debug)]
pub struct Effect {
    /// The feed time of the change.
    pub time: u64,
    /// The partition key.
    pub key: Bytes,
    /// The result of [`super::WriteHistory::apply`].
    pub entries: Vec<Entry>,
    /// The size by which it exceeds the change.
    repeated_bytes: usize,
}

/// The newest effects, as many as repeat a given size of earlier data.
#[derive(Debug)]
pub struct PendingEffects {
    effects: VecDeque<Effect>,
    repeated_bytes: usize,
    bytes_max: usize,
    dropped_time: Option<u64>,
}

impl PendingEffects {
    /// Starts an empty list for a reply that ends at `bytes_max`.
    pub const fn new(bytes_max: usize) -> Self {
        Self {
            effects: VecDeque::new(),
            repeated_bytes: 0,
            bytes_max,
            dropped_time: None,
        }
    }

    /// Adds the effect of the next change, and drops the oldest ones while the others fill the reply.
    pub fn push(&mut self, time: u64, change: &Change, entries: Vec<Entry>) {
        let size = |entries: &[Entry]| entries.iter().map(bytes_of).sum::<usize>();
        let repeated_bytes = size(&entries).saturating_sub(size(&change.entries));
        self.repeated_bytes += repeated_bytes;
        while let Some(oldest) = self.effects.front()
            && self.repeated_bytes - oldest.repeated_bytes > self.bytes_max
        {
            self.repeated_bytes -= oldest.repeated_bytes;
            self.dropped_time = Some(oldest.time);
            self.effects.pop_front();
        }
        self.effects.push_back(Effect {
            time,
            key: change.key.clone(),
            entries,
            repeated_bytes,
        });
    }

    /// Removes the newest effect.
    pub fn pop(&mut self) -> Option<Effect> {
        let effect = self.effects.pop_back()?;
        self.repeated_bytes -= effect.repeated_bytes;
        Some(effect)
    }

    /// Returns the size by which the effects exceed their changes.
    pub const fn repeated_bytes(&self) -> usize {
        self.repeated_bytes
    }

    /// Returns the feed time of the newest effect that was dropped.
    pub const fn dropped_time(&self) -> Option<u64> {
        self.dropped_time
    }
}
