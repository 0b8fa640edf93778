//! Multi-partition point reads, which fetch the rows whose keys replicas have returned.

use crate::read::ReadOutput;
use crate::{DataReply, EntryKind, Position, ReadCommand, ReadTarget, Slice};
use bytes::Bytes;
use quorate_types::{Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of candidate keys in one reply.
const KEYS_MAX: u32 = 2_000;

/// The rows to read in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Point {
    /// The token of its key.
    pub token: Token,
    /// Its key.
    pub key: Bytes,
    /// The rows, in storage order. If empty, the command's slices apply.
    pub slices: Vec<Slice>,
}

impl ReadCommand {
    /// Changes a filtered read to return the keys of the lead's candidates instead of the matching rows.
    pub fn request_candidate_keys(&mut self) {
        let Some(choice) = &mut self.choice else {
            return;
        };
        let is_all_wanted = choice.tests.len() == 1;
        self.limits.rows = self.limits.rows.clamp(1, KEYS_MAX);
        if !is_all_wanted {
            self.limits.rows = KEYS_MAX;
        }
        (choice.wanted, choice.is_compared, choice.indexed) = (ReadOutput::Keys, false, 1);
        choice.tests.truncate(1);
    }

    /// Returns an unfiltered read of the candidates in all `replies` up to their earliest stop position, and that
    /// position.
    pub fn of_candidates(&self, replies: &[DataReply]) -> (Self, Option<Position>) {
        let stops = replies.iter().filter_map(|reply| reply.stopped_at.as_ref());
        let stop = stops.min().cloned();
        let mut keys = Vec::new();
        for partition in replies.iter().flat_map(|reply| &reply.partitions) {
            let place = (Token::of_key(&partition.key), &partition.key);
            let rows = partition.entries.iter().map(|entry| entry.suffix.clone());
            let whole = partition.entries.is_empty().then(Bytes::new);
            let known = rows.chain(whole).filter(|suffix| {
                let stop = stop.as_ref();
                stop.is_none_or(|stop| (place, suffix) <= ((stop.token, &stop.key), &stop.suffix))
            });
            keys.extend(known.map(|suffix| (partition.key.clone(), suffix)));
        }
        (self.of_points(self.target.tokens(), keys), stop)
    }

    /// Returns an unfiltered read of the rows with these partition keys and suffixes, which must lie in `range`. A
    /// suffix that is not a row's stands for all of the command's slices in that partition.
    #[must_use]
    pub fn of_points(
        &self,
        range: TokenRange,
        keys: impl IntoIterator<Item = (Bytes, Bytes)>,
    ) -> Self {
        let mut partitions = BTreeMap::<_, BTreeSet<Bytes>>::new();
        let mut count = 0_u32;
        for (key, suffix) in keys {
            let rows = partitions.entry((Token::of_key(&key), key)).or_default();
            if EntryKind::of_suffix(&suffix) == Some(EntryKind::Row) {
                count += u32::from(rows.insert(suffix.slice(1..)));
            }
        }
        let points = partitions.into_iter().map(|((token, key), rows)| {
            let slices = rows.iter().map(|row| Slice::point(row)).collect();
            Point { token, key, slices }
        });
        let mut command = self.clone();
        command.remove_filter();
        command.limits.rows = command.limits.rows.max(count + 1);
        command.target = ReadTarget::Points(range, points.collect());
        command
    }
}
