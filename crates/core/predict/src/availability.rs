//! Computes from the ring which token ranges can satisfy a consistency level, now and after further failures.

use crate::formulas::exactly_down;
use crate::layout::Layout;
use quorate_cluster::{Replica, ReplicaSet};
use quorate_coordinator::BlockFor;
use quorate_types::ConsistencyLevel;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The assumed probability that a node is down at any moment.
pub const NODE_DOWN_PROBABILITY: f64 = 0.01;
/// Combinations of failures that are less probable than this are counted as outages, which bounds the work.
const NEGLIGIBLE: f64 = 1e-14;

/// The availability of a table for reads or for writes.
#[derive(Debug, Clone, PartialEq)]
pub struct Availability {
    /// The number of replies that a request needs.
    pub required: u32,
    /// The number of token ranges with too few live replicas.
    pub unavailable_ranges: u64,
    /// The number of further node failures that every range survives, or `None` if a range is unavailable.
    pub failures_tolerated: Option<u32>,
    /// The probability that a request finds enough replicas, if each live node fails independently with
    /// [`NODE_DOWN_PROBABILITY`].
    pub probability: f64,
    /// The number of unavailable ranges after the loss of each rack, by `DATACENTER/RACK`.
    pub rack_losses: BTreeMap<String, u64>,
}

impl Availability {
    /// Returns `None` if a range has no requirement, because the level is invalid.
    pub(crate) fn new(
        layout: &Layout,
        requirement_of: impl Fn(&ReplicaSet) -> Option<BlockFor>,
    ) -> Option<Self> {
        let mut required = 0;
        let mut racks: BTreeMap<_, u64> = layout
            .all_replicas()
            .map(|replica| (rack_of(replica), 0))
            .collect();
        let (mut unavailable_ranges, mut probability, mut failures_tolerated) =
            (0, 0.0_f64, Some(u32::MAX));
        // Ranges with the same number of live replicas in each datacenter have the same probability.
        let mut probabilities = BTreeMap::new();
        for (range, replicas) in &layout.ranges {
            let requirement = &requirement_of(replicas)?;
            required = requirement.total();
            let mut live: Vec<&Replica> =
                layout.live(replicas).into_iter().map(Arc::as_ref).collect();
            live.sort_by(|left, right| left.datacenter.cmp(&right.datacenter));
            for (rack, unavailable) in &mut racks {
                let others = live
                    .iter()
                    .copied()
                    .filter(|replica| rack_of(replica) != *rack);
                *unavailable += u64::from(!is_available(requirement, others));
            }
            let tolerated = tolerated_failures(requirement, &live);
            unavailable_ranges += u64::from(tolerated.is_none());
            failures_tolerated = failures_tolerated.min(tolerated);
            let datacenters: Vec<_> = live
                .iter()
                .map(|replica| Arc::clone(&replica.datacenter))
                .collect();
            let of_range = probabilities
                .entry(datacenters)
                .or_insert_with(|| survival(requirement, &[], &live, 1.0));
            probability += range.fraction() * *of_range;
        }
        Some(Self {
            required,
            unavailable_ranges,
            failures_tolerated,
            probability: probability.min(1.0),
            rack_losses: racks
                .into_iter()
                .map(|((datacenter, rack), ranges)| (format!("{datacenter}/{rack}"), ranges))
                .collect(),
        })
    }
}

fn rack_of(replica: &Replica) -> (&str, &str) {
    (&replica.datacenter, &replica.rack)
}

fn is_available<'a>(requirement: &BlockFor, live: impl Iterator<Item = &'a Replica>) -> bool {
    requirement.level() == ConsistencyLevel::Any || requirement.check_available(live).is_ok()
}

/// Returns the number of failures that a range survives wherever they occur, or `None` if it is unavailable.
///
/// A requirement counts replicas in single datacenters or in all of them, so the worst failures start in one datacenter.
fn tolerated_failures(requirement: &BlockFor, live: &[&Replica]) -> Option<u32> {
    let mut fewest_fatal = live.len() + 1;
    for first in live {
        let mut order = live.to_vec();
        order.sort_by_key(|replica| replica.datacenter != first.datacenter);
        let is_fatal =
            |failed: &usize| !is_available(requirement, order.iter().copied().skip(*failed));
        fewest_fatal = (1..fewest_fatal).find(is_fatal).unwrap_or(fewest_fatal);
    }
    is_available(requirement, live.iter().copied()).then(|| fewest_fatal as u32 - 1)
}

/// Sums the probabilities of the combinations of failures that leave enough replicas, one datacenter at a time.
///
/// `up` holds the survivors of the datacenters so far, an outcome that has the given `probability`. `remaining` holds
/// the other replicas, sorted by datacenter.
fn survival(
    requirement: &BlockFor,
    up: &[&Replica],
    remaining: &[&Replica],
    probability: f64,
) -> f64 {
    if is_available(requirement, up.iter().copied()) {
        return probability;
    }
    let is_possible =
        probability >= NEGLIGIBLE && is_available(requirement, up.iter().chain(remaining).copied());
    let Some(first) = remaining.first().filter(|_| is_possible) else {
        return 0.0;
    };
    let count = remaining.partition_point(|replica| replica.datacenter == first.datacenter);
    let (datacenter, rest) = remaining.split_at(count);
    let with_failures = |failed: usize| {
        let up: Vec<_> = up
            .iter()
            .chain(datacenter.iter().skip(failed))
            .copied()
            .collect();
        let chance = exactly_down(count as u32, failed as u32, NODE_DOWN_PROBABILITY);
        survival(requirement, &up, rest, probability * chance)
    };
    (0..=count).map(with_failures).sum()
}
