//! The figures of `quorate admin staleness`.

use crate::layout::Layout;
use crate::replay::{Replay, stale_for};
use crate::{Durations, Levels, NEVER, Staleness, TableSamples};
use quorate_cluster::{Metadata, TableSchema};
use quorate_types::ConsistencyLevel::{LocalOne, LocalQuorum, One, Quorum};
use quorate_types::HostId;
use std::collections::{BTreeMap, BTreeSet};

/// The staleness of a table's successful writes, each at the level that it used.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Measurement {
    /// The time from the answer to the last acknowledgement.
    pub staleness: Durations,
    /// The time from the answer to the acknowledgement of each replica.
    pub replicas: BTreeMap<HostId, Durations>,
}

/// Measures how long the replicas of a table lacked writes that had been answered.
pub fn measure(metadata: &Metadata, table: &TableSchema, samples: &TableSamples) -> Measurement {
    let layout = Layout::current(metadata, table);
    let replay = Replay::new(metadata, &layout, samples);
    let mut measurement = Measurement::default();
    for write in replay.writes(&layout) {
        let sample = write.sample;
        let Some(answer) = write.answer(sample.level).filter(|answer| *answer != NEVER) else {
            continue;
        };
        let mut longest = 0;
        for (host, time) in &sample.replies {
            let stale = stale_for(*time, answer);
            measurement
                .replicas
                .entry(*host)
                .or_default()
                .add(stale, sample.weight);
            longest = stale.max(longest);
        }
        measurement.staleness.add(longest, sample.weight);
    }
    measurement
}

/// Returns the staleness at the levels that the table's requests use most, followed by the common alternatives.
pub fn compare_levels(
    metadata: &Metadata,
    table: &TableSchema,
    samples: &TableSamples,
) -> Vec<Staleness> {
    let layout = Layout::current(metadata, table);
    let replay = Replay::new(metadata, &layout, samples);
    let mut pairs = vec![(One, One), (Quorum, One), (One, Quorum), (Quorum, Quorum)];
    let datacenters: BTreeSet<_> = layout
        .all_replicas()
        .map(|replica| &replica.datacenter)
        .collect();
    if datacenters.len() > 1 {
        pairs.extend([(LocalQuorum, LocalOne), (LocalQuorum, LocalQuorum)]);
    }
    let used = Levels::most_used(samples);
    let others = pairs
        .into_iter()
        .map(|(write, read)| Levels { write, read });
    let mut listed = BTreeSet::new();
    std::iter::once(used)
        .chain(others)
        .filter(|levels| listed.insert(layout.effective(*levels)))
        .map(|levels| replay.staleness(&layout, levels))
        .collect()
}
