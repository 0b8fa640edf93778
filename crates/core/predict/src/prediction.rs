//! The figures of `quorate admin whatif`.

use crate::formulas::{losses_per_year, mean_wait, quorums_miss};
use crate::layout::Layout;
use crate::replay::Replay;
use crate::{Availability, Change, Durations, InvalidChange, Levels, Staleness, TableSamples};
use quorate_cluster::{Metadata, ReplicaSet, TableSchema};
use quorate_coordinator::BlockFor;
use quorate_types::{ConsistencyLevel, HostId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The assumed rate at which a node loses its data.
pub const NODE_LOSSES_PER_YEAR: f64 = 0.04;
/// The assumed time to replace such a node.
pub const REBUILD_HOURS: f64 = 24.0;

/// The behaviour of a table before and after a change.
#[derive(Debug, Clone, PartialEq)]
pub struct Prediction {
    /// The current behaviour, at the levels that the table's requests use most.
    pub before: Forecast,
    /// The behaviour after the change.
    pub after: Forecast,
    /// The number of token ranges.
    pub ranges: u64,
    /// The rack of each node that the cluster lacks for the new replication factor.
    pub nodes_added: Vec<String>,
    /// The datacenter in which the availability of local levels was computed.
    pub datacenter: Arc<str>,
}

/// The behaviour of a table under one layout and one pair of levels.
#[derive(Debug, Clone, PartialEq)]
pub struct Forecast {
    /// The number of replicas of a partition, in all datacenters.
    pub replicas: u32,
    /// The nodes that are down.
    pub down: BTreeSet<HostId>,
    /// The availability of reads.
    pub reads: Availability,
    /// The availability of writes.
    pub writes: Availability,
    /// The number of ranges whose live replicas cannot prove a staleness bound.
    pub unprovable_ranges: u64,
    /// The time until a read has its replies.
    pub read_latency: Durations,
    /// The time until a write has its acknowledgements.
    pub write_latency: Durations,
    /// The levels and their staleness.
    pub staleness: Staleness,
    /// The probabilities that a random read quorum misses the quorum of the last write, and those of the last two.
    /// `None` unless both levels choose freely among the same replicas.
    pub random_miss: Option<[f64; 2]>,
    /// The mean wait for a write quorum relative to the wait for one replica, with exponential reply times.
    pub relative_write_wait: Option<f64>,
    /// The rate at which a replica set loses all its copies, given [`NODE_LOSSES_PER_YEAR`] and [`REBUILD_HOURS`].
    pub losses_per_year: f64,
}

/// Predicts the effect of a change on a table. The nodes in `down` are down already. The availability of a local
/// level is that in `datacenter`, or in another one if it has no live replica after the change.
pub fn predict(
    metadata: &Metadata,
    table: &TableSchema,
    samples: &TableSamples,
    datacenter: &Arc<str>,
    down: BTreeSet<HostId>,
    change: &Change,
) -> Result<Prediction, InvalidChange> {
    let current = Layout {
        down,
        ..Layout::current(metadata, table)
    };
    let changed = change.apply(metadata, table, &current)?;
    let datacenter = changed
        .all_replicas()
        .filter(|replica| !changed.down.contains(&replica.host_id))
        .map(|replica| &replica.datacenter)
        .min_by_key(|name| (*name != datacenter, *name))
        .unwrap_or(datacenter);
    let used = Levels::most_used(samples);
    let levels = Levels {
        write: change.write.unwrap_or(used.write),
        read: change.read.unwrap_or(used.read),
    };
    let replay = Replay::new(metadata, &current, samples);
    Ok(Prediction {
        after: forecast(&replay, &changed, levels, datacenter)?,
        before: forecast(&replay, &current, used, datacenter)?,
        ranges: current.ranges.len() as u64,
        nodes_added: changed
            .imaginary_nodes(metadata)
            .map(|node| format!("{}/{}", node.datacenter, node.rack))
            .collect(),
        datacenter: Arc::clone(datacenter),
    })
}

fn forecast(
    replay: &Replay<'_>,
    layout: &Layout,
    levels: Levels,
    datacenter: &Arc<str>,
) -> Result<Forecast, InvalidChange> {
    // Without a movement, all ranges need the same numbers of replies.
    let first = layout
        .ranges
        .first()
        .filter(|(_, replicas)| !replicas.natural.is_empty());
    let (_, replicas) = first.ok_or(InvalidChange::NoReplicas)?;
    let read = layout
        .read_requirement(levels.read, replicas, datacenter)
        .ok_or(InvalidChange::ReadLevel(levels.read))?;
    let write = layout
        .write_requirement(levels.write, replicas, datacenter)
        .ok_or(InvalidChange::WriteLevel(levels.write))?;
    let mut write_latency = Durations::default();
    for write in replay.writes(layout) {
        if let Some(answer) = write.answer(levels.write) {
            write_latency.add(answer, write.sample.weight);
            write_latency.mark_assumed(write.is_assumed);
        }
    }
    let writable = candidates(layout, replicas, &write);
    let shared = writable.filter(|_| writable == candidates(layout, replicas, &read));
    let count = replicas.natural.len() as u32;
    // Every lag grows while a node is down, so the replies themselves must cover all writes.
    let unprovable = layout.ranges.iter().filter(|(_, replicas)| {
        !layout.down.is_empty()
            && !replicas.intersects_allowed_writes(|host| !layout.down.contains(&host))
    });
    Ok(Forecast {
        replicas: count,
        down: layout.down.clone(),
        reads: Availability::new(layout, |set| {
            layout.read_requirement(levels.read, set, datacenter)
        })
        .ok_or(InvalidChange::ReadLevel(levels.read))?,
        writes: Availability::new(layout, |set| {
            layout.write_requirement(levels.write, set, datacenter)
        })
        .ok_or(InvalidChange::WriteLevel(levels.write))?,
        unprovable_ranges: unprovable.count() as u64,
        read_latency: replay.read_latency(layout, levels.read),
        write_latency,
        staleness: replay.staleness(layout, levels),
        random_miss: shared.map(|count| {
            [1, 2].map(|writes| quorums_miss(count, read.total(), write.total(), writes))
        }),
        relative_write_wait: writable.map(|count| mean_wait(count, write.total())),
        losses_per_year: losses_per_year(count, NODE_LOSSES_PER_YEAR, REBUILD_HOURS),
    })
}

/// Returns n if the requirement has the form "any k of n replicas", which the formulas assume.
fn candidates(layout: &Layout, replicas: &ReplicaSet, requirement: &BlockFor) -> Option<u32> {
    let count = replicas
        .natural
        .iter()
        .filter(|replica| requirement.counts(replica))
        .count() as u32;
    let is_per_datacenter =
        requirement.level() == ConsistencyLevel::EachQuorum && layout.strategy.factors().len() > 1;
    (!is_per_datacenter && requirement.total() <= count).then_some(count)
}
