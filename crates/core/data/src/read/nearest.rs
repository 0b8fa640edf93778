//! The nearest rows so far: on a replica their keys, at the coordinator the rows, tested and measured as the level read them.

use super::Nearest;
use crate::DataReply;
use crate::Entry;
use crate::EntryKind;
use crate::PartitionData;
use crate::vector::Closeness;
use crate::vector::Probe;
use bytes::Bytes;
use quorate_types::NowInSeconds;
use quorate_types::RequestError;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::BTreeSet;

/// What the rows that were found may take.
const FOUND_BYTES_MAX: usize = 64 << 20;

/// A row by how near it is, then by its partition key and suffix: the nearest sorts first.
pub type Ranked = (Reverse<Closeness>, Bytes, Bytes);

/// The nearest of the rows that were offered.
#[derive(Debug)]
pub struct NearestRows {
    wanted: Nearest,
    pub(crate) probe: Probe,
    count: usize,
    rows: BTreeMap<Ranked, Vec<Entry>>,
    bytes: usize,
    /// Whether fewer are kept than were wanted, for their bytes.
    pub(crate) is_cut: bool,
}

fn bytes_of(((_, key, suffix), entries): &(Ranked, Vec<Entry>)) -> usize {
    let fragments = entries.iter().map(|entry| entry.fragment.len());
    key.len() + suffix.len() + fragments.sum::<usize>()
}

impl NearestRows {
    /// None so far.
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

    /// How near the farthest of them is, once there are as many as are wanted.
    pub fn farthest(&self) -> Option<Closeness> {
        let ((Reverse(closeness), ..), _) = self.rows.last_key_value()?;
        (self.rows.len() >= self.count).then_some(*closeness)
    }

    /// Takes a row in, if it is among the nearest.
    pub(crate) fn offer(
        &mut self,
        closeness: Closeness,
        (key, suffix): (&[u8], &[u8]),
        entries: impl FnOnce() -> Vec<Entry>,
    ) {
        if self.farthest().is_some_and(|farthest| closeness < farthest) {
            return;
        }
        let [key, suffix] = [key, suffix].map(Bytes::copy_from_slice);
        let row = ((Reverse(closeness), key, suffix), entries());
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

    /// Wants no more of them than fit into so many bytes, and one.
    pub(crate) fn keep_within(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max && self.rows.len() > 1 {
            self.drop_farthest();
            (self.count, self.is_cut) = (self.rows.len(), true);
        }
    }

    /// Takes in those rows of a reply that are not `failing`, which names those of a partition by suffix.
    ///
    /// # Errors
    /// A row is damaged, or the nearest take too much memory.
    pub fn take(
        &mut self,
        reply: &DataReply,
        now: NowInSeconds,
        failing: impl Fn(&PartitionData) -> Result<BTreeSet<Bytes>, RequestError>,
    ) -> Result<(), RequestError> {
        let damaged =
            |damage| RequestError::Server(format!("a replica sent a corrupt row: {damage}"));
        // Of their own, or a few rows would keep many replies in memory.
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
                let Some(vector) = self.wanted.vector_in(&row.fragment, now).map_err(damaged)?
                else {
                    continue;
                };
                let entries = || statics.iter().cloned().chain([copy(row)]).collect();
                self.offer(self.probe.closeness(vector), (key, &row.suffix), entries);
                if self.bytes > FOUND_BYTES_MAX {
                    return Err(RequestError::Invalid(format!(
                        "The result of the ANN query exceeds {FOUND_BYTES_MAX} bytes: use a smaller LIMIT"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Forgets them.
    pub fn clear(&mut self) {
        self.rows.clear();
        self.bytes = 0;
    }

    /// What they take in memory.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The rows, the nearest first, each as a partition of its own.
    pub fn into_rows(self) -> Vec<PartitionData> {
        let rows = self.rows.into_iter();
        rows.map(|((_, key, _), entries)| PartitionData { key, entries })
            .collect()
    }

    /// The same, with their closeness in the place of what they hold.
    pub(crate) fn into_keys(self) -> Vec<PartitionData> {
        let key = |(Reverse(closeness), key, suffix): Ranked| {
            let fragment = Bytes::copy_from_slice(&closeness.0.to_be_bytes());
            let entries = vec![Entry { suffix, fragment }];
            PartitionData { key, entries }
        };
        self.rows.into_keys().map(key).collect()
    }

    /// Reads the keys that a replica sent.
    pub fn keys_of(reply: &DataReply) -> impl Iterator<Item = Ranked> {
        reply.partitions.iter().filter_map(|partition| {
            let Entry { suffix, fragment } = partition.entries.first()?;
            let closeness = Closeness(u64::from_be_bytes(*fragment.first_chunk()?));
            Some((Reverse(closeness), partition.key.clone(), suffix.clone()))
        })
    }
}
