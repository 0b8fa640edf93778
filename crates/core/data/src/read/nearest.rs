//! Collects the top-k rows of a nearest-neighbour search. A replica collects only keys. The coordinator collects whole
//! rows, which it filters and scores after reading them at the query's consistency level.

use super::Nearest;
use crate::vector::{Probe, SimilarityScore};
use crate::{DataReply, Entry, EntryKind, PartitionData};
use bytes::Bytes;
use quorate_types::{NowInSeconds, RequestError};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum total size of the collected rows.
const FOUND_BYTES_MAX: usize = 64 << 20;

/// The sort key of a row: its score, partition key and suffix. The nearest row sorts first.
pub type Ranked = (Reverse<SimilarityScore>, Bytes, Bytes);

/// The nearest of the rows that were offered.
#[derive(Debug)]
pub struct NearestRows {
    wanted: Nearest,
    pub(crate) probe: Probe,
    count: usize,
    rows: BTreeMap<Ranked, Vec<Entry>>,
    bytes: usize,
    /// Whether the size limit reduced the number of rows below the requested count.
    pub(crate) is_cut: bool,
}

fn bytes_of(((_, key, suffix), entries): &(Ranked, Vec<Entry>)) -> usize {
    let fragments = entries.iter().map(|entry| entry.fragment.len());
    key.len() + suffix.len() + fragments.sum::<usize>()
}

impl NearestRows {
    /// Creates an empty collection.
    pub fn new(wanted: &Nearest) -> Self {
        Self {
            wanted: wanted.clone(),
            probe: Probe::new(&wanted.vector, wanted.similarity),
            count: wanted.count.max(1) as usize,
            rows: BTreeMap::new(),
            bytes: 0,
            is_cut: false,
        }
    }

    /// Returns the score of the farthest row, or `None` until the requested number of rows is collected.
    pub fn farthest(&self) -> Option<SimilarityScore> {
        let ((Reverse(score), ..), _) = self.rows.last_key_value()?;
        (self.rows.len() >= self.count).then_some(*score)
    }

    /// Adds a row if it is among the nearest.
    pub(crate) fn offer(
        &mut self,
        score: SimilarityScore,
        (key, suffix): (&[u8], &[u8]),
        entries: impl FnOnce() -> Vec<Entry>,
    ) {
        if self.farthest().is_some_and(|farthest| score < farthest) {
            return;
        }
        let [key, suffix] = [key, suffix].map(Bytes::copy_from_slice);
        let row = ((Reverse(score), key, suffix), entries());
        if !self.rows.contains_key(&row.0) {
            self.bytes += bytes_of(&row);
            self.rows.insert(row.0, row.1);
        }
        if self.rows.len() > self.count {
            self.drop_farthest();
        }
    }

    fn drop_farthest(&mut self) {
        self.bytes -= self.rows.pop_last().as_ref().map_or(0, bytes_of);
    }

    /// Drops the farthest rows, and lowers the requested count, until the rest fit into `bytes_max`. Keeps at least one
    /// row.
    pub(crate) fn keep_within(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max && self.rows.len() > 1 {
            self.drop_farthest();
            (self.count, self.is_cut) = (self.rows.len(), true);
        }
    }

    /// Offers the rows of a reply, except those whose suffixes `failing` returns for their partition.
    ///
    /// # Errors
    /// Fails if a row is corrupt, if the collected rows exceed the size limit, or if `failing` fails.
    pub fn take(
        &mut self,
        reply: &DataReply,
        now: NowInSeconds,
        failing: impl Fn(&PartitionData) -> Result<BTreeSet<Bytes>, RequestError>,
    ) -> Result<(), RequestError> {
        let corrupt =
            |error| RequestError::Server(format!("a replica sent a corrupt row: {error}"));
        // Copy the bytes, because otherwise a few rows would keep many replies in memory.
        let copy = |entry: &Entry| Entry {
            suffix: Bytes::copy_from_slice(&entry.suffix),
            fragment: Bytes::copy_from_slice(&entry.fragment),
        };
        for partition in &reply.partitions {
            let PartitionData { key, entries } = partition;
            let failing = failing(partition)?;
            let of_kind = |kind| {
                let entries = entries.iter();
                entries.filter(move |entry| EntryKind::of_suffix(&entry.suffix) == Some(kind))
            };
            let statics = of_kind(EntryKind::Static).next().map(copy);
            for row in of_kind(EntryKind::Row).filter(|row| !failing.contains(&row.suffix)) {
                let Some(vector) = self.wanted.vector_in(&row.fragment, now).map_err(corrupt)?
                else {
                    continue;
                };
                let entries = || statics.iter().cloned().chain([copy(row)]).collect();
                self.offer(self.probe.score(vector), (key, &row.suffix), entries);
                if self.bytes > FOUND_BYTES_MAX {
                    return Err(RequestError::Invalid(format!(
                        "The result of the ANN query exceeds {FOUND_BYTES_MAX} bytes: use a smaller LIMIT"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Removes all rows.
    pub fn clear(&mut self) {
        self.rows.clear();
        self.bytes = 0;
    }

    /// Returns the total size of the rows, in bytes.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the rows, nearest first, each as a separate partition.
    pub fn into_rows(self) -> Vec<PartitionData> {
        let rows = self.rows.into_iter();
        rows.map(|((_, key, _), entries)| PartitionData { key, entries })
            .collect()
    }

    /// Like `into_rows`, but with each row's score in place of its fragment.
    pub(crate) fn into_keys(self) -> Vec<PartitionData> {
        let key = |(Reverse(score), key, suffix): Ranked| {
            let fragment = Bytes::copy_from_slice(&score.0.to_be_bytes());
            let entries = vec![Entry { suffix, fragment }];
            PartitionData { key, entries }
        };
        self.rows.into_keys().map(key).collect()
    }

    /// Reads the keys that a replica sent.
    pub fn keys_of(reply: &DataReply) -> impl Iterator<Item = Ranked> {
        reply.partitions.iter().filter_map(|partition| {
            let Entry { suffix, fragment } = partition.entries.first()?;
            let score = SimilarityScore(u64::from_be_bytes(*fragment.first_chunk()?));
            Some((Reverse(score), partition.key.clone(), suffix.clone()))
        })
    }
}
