//! Replays sampled requests under given consistency levels and a given layout.
//!
//! ```text
//!   start      A acknowledges     B acknowledges                  C acknowledges
//!     ├──────────────┼──────────────────┼───────────────────────────────┤
//!                               answer at QUORUM
//!                                       └───────── C is stale ──────────┘
//! ```
//!
//! A replica counts as stale from the answer until its acknowledgement reaches the coordinator. No round trip is
//! subtracted: a client can read from the replica directly, without crossing the link that delayed the write. The
//! result is therefore an upper bound, too large by the travel time of the acknowledgement.

use crate::layout::Layout;
use crate::levels::Levels;
use crate::reply_times::{Datacenters, Location, ReplyTimes, location};
use crate::sample::scramble;
use crate::{Durations, NEVER, Sample, TableSamples};
use quorate_cluster::{Metadata, Replica, ReplicaSet};
use quorate_coordinator::{BlockFor, Tally};
use quorate_types::{ConsistencyLevel, HostId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The time after a write's answer during which a read misses the write.
#[derive(Debug, Clone, PartialEq)]
pub struct Staleness {
    /// The levels of the write and the read, raised to the table's minimum levels.
    pub levels: Levels,
    /// The time for a read that contacts the slowest replicas that its level allows.
    pub worst_case: Durations,
    /// The time for a read that chooses replicas as the sampled reads did. The share above t is the probability
    /// that a read is stale if it starts t after the answer.
    pub expected: Durations,
    /// Whether the sizes of the two levels force a read and a write to share a replica.
    always_intersects: bool,
}

impl Staleness {
    /// Returns the probability of a stale read that could go unnoticed in the samples.
    pub fn detection_limit(&self) -> f64 {
        if self.always_intersects {
            0.0
        } else {
            self.expected.detection_limit()
        }
    }
}

/// A sampled write, with a reply time for each live replica of a layout.
pub(crate) struct ReplayedWrite<'a> {
    pub(crate) sample: &'a Sample,
    /// The replies, the earliest first.
    pub(crate) replies: Vec<(&'a Arc<Replica>, u32)>,
    /// Whether a reply time was drawn from other writes, or the coordinator is down.
    pub(crate) is_assumed: bool,
    layout: &'a Layout,
    replicas: &'a ReplicaSet,
    datacenter: &'a Arc<str>,
}

impl ReplayedWrite<'_> {
    /// Returns the time of the answer at `level`. It is [`NEVER`] if the write fails, and `None` if too few replicas
    /// are up to attempt it.
    pub(crate) fn answer(&self, level: ConsistencyLevel) -> Option<u32> {
        let requirement = self
            .layout
            .write_requirement(level, self.replicas, self.datacenter)?;
        satisfied_at(&requirement, self.replies.iter().copied())
    }

    /// Returns whether a write at `level` and a read together need more replicas than they can choose from.
    fn must_intersect(&self, level: ConsistencyLevel, read: &BlockFor) -> bool {
        let write = self
            .layout
            .write_requirement(level, self.replicas, self.datacenter);
        write.is_some_and(|write| {
            let eligible = self
                .replicas
                .natural
                .iter()
                .filter(|replica| write.counts(replica) || read.counts(replica));
            write.level() != ConsistencyLevel::Any
                && (write.total() + read.total()) as usize > eligible.count()
        })
    }
}

/// Counts replies in the given order, and returns the time of the one that satisfies the requirement.
fn satisfied_at<'a>(
    requirement: &BlockFor,
    mut replies: impl Iterator<Item = (&'a Arc<Replica>, u32)>,
) -> Option<u32> {
    let mut tally = Tally::new(requirement);
    replies.find_map(|(replica, time)| {
        tally.count(replica);
        tally.is_satisfied().then_some(time)
    })
}

/// Returns how long after the answer a replica acknowledged. A replica that got a hint is stale indefinitely.
pub(crate) const fn stale_for(acknowledged: u32, answer: u32) -> u32 {
    if acknowledged == NEVER {
        NEVER
    } else {
        acknowledged.saturating_sub(answer)
    }
}

/// Returns a pseudo-random number for a replica in a sample. Both sides of a comparison get the same number, so
/// that a figure which a change does not affect stays equal.
fn random(sample: usize, replica: &Replica) -> u32 {
    scramble(((sample as u64) << 32) ^ replica.host_id.0.as_u64_pair().1)
}

/// The samples of a table, prepared for replay.
pub(crate) struct Replay<'a> {
    samples: &'a TableSamples,
    /// The layout under which the samples were taken.
    current: &'a Layout,
    datacenters: Datacenters,
    write_times: ReplyTimes,
    read_times: ReplyTimes,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(metadata: &Metadata, current: &'a Layout, samples: &'a TableSamples) -> Self {
        let nodes = metadata.nodes.values();
        let datacenters: Datacenters = nodes
            .map(|node| (node.host_id, node.datacenter.as_str().into()))
            .collect();
        Self {
            samples,
            current,
            write_times: ReplyTimes::new(&samples.writes, &datacenters),
            read_times: ReplyTimes::new(&samples.reads, &datacenters),
            datacenters,
        }
    }

    fn locate(&self, host: HostId) -> Option<Location<'_>> {
        Some((host, self.datacenters.get(&host)?))
    }

    /// Returns whether `replica` holds the sample's partition only after the change.
    fn is_added(&self, sample: &Sample, replica: &Replica) -> bool {
        let current = self.current.replicas(sample.token);
        !current.is_some_and(|replicas| replicas.is_natural(replica.host_id))
    }

    /// Returns the key by which a coordinator sorts replicas: its own datacenter first, and then by speed.
    fn distance(&self, coordinator: Location<'_>, replica: &Replica) -> (bool, u32) {
        let replica = location(replica);
        let time = self
            .write_times
            .median(coordinator, replica)
            .or_else(|| self.read_times.median(coordinator, replica));
        (coordinator.1 != replica.1, time.unwrap_or(NEVER))
    }

    /// Replays the writes under a layout.
    pub(crate) fn writes<'b>(&'b self, layout: &'b Layout) -> Vec<ReplayedWrite<'b>> {
        let samples = of_live_coordinators(&self.samples.writes, layout);
        samples
            .filter_map(|(index, sample)| self.write(layout, index, sample))
            .collect()
    }

    fn write<'b>(
        &'b self,
        layout: &'b Layout,
        index: usize,
        sample: &'b Sample,
    ) -> Option<ReplayedWrite<'b>> {
        let coordinator = self.locate(sample.coordinator)?;
        let replicas = layout.replicas(sample.token)?;
        let mut is_assumed = layout.down.contains(&sample.coordinator);
        let mut replies = Vec::new();
        for replica in layout.live(replicas) {
            let observed = sample
                .replies
                .iter()
                .find(|(host, _)| *host == replica.host_id);
            is_assumed |= observed.is_none();
            let time = observed
                .map(|(_, time)| *time)
                .or_else(|| {
                    self.write_times
                        .draw(coordinator, location(replica), random(index, replica))
                })
                .or_else(|| sample.received().map(|(_, time)| time).max());
            replies.push((replica, time.unwrap_or(NEVER)));
        }
        replies.sort_by_key(|(_, time)| *time);
        Some(ReplayedWrite {
            sample,
            replies,
            is_assumed,
            layout,
            replicas,
            datacenter: coordinator.1,
        })
    }

    /// Returns the staleness of the writes that succeed.
    pub(crate) fn staleness(&self, layout: &Layout, levels: Levels) -> Staleness {
        let reads_served = self.reads_served(layout, levels.read);
        let readers = self.reader_datacenters(layout);
        let (mut worst_case, mut expected) = (Durations::default(), Durations::default());
        let mut always_intersects = true;
        for write in &self.writes(layout) {
            let Some(answer) = write.answer(levels.write).filter(|answer| *answer != NEVER) else {
                continue;
            };
            let (mut longest, mut alternatives) = (None, Vec::new());
            for (datacenter, share) in &readers {
                if let Some(read) = layout.read_requirement(levels.read, write.replicas, datacenter)
                    && let Some(slowest) = satisfied_at(&read, write.replies.iter().rev().copied())
                {
                    always_intersects &= write.must_intersect(levels.write, &read);
                    longest = longest.max(Some(stale_for(slowest, answer)));
                    let (choices, is_uniform) = self.first_choices(write, &read, &reads_served);
                    let total: f64 = choices.iter().map(|(_, frequency)| frequency).sum();
                    for (first, frequency) in choices {
                        let stale = stale_for(self.visible_at(write, &read, first), answer);
                        alternatives.push((stale, share * frequency / total));
                    }
                    // If no choice of replicas is stale, the result does not depend on the choice.
                    expected.mark_assumed(write.is_assumed || (is_uniform && slowest > answer));
                }
            }
            if let Some(longest) = longest {
                worst_case.add(longest, write.sample.weight);
                worst_case.mark_assumed(write.is_assumed);
                expected.add_alternatives(&alternatives, write.sample.weight);
            }
        }
        Staleness {
            always_intersects: always_intersects && expected.samples() > 0,
            levels: layout.effective(levels).unwrap_or(levels),
            worst_case,
            expected,
        }
    }

    /// Returns the relative number of reads that each datacenter coordinates. Without samples, all are equal.
    fn reader_datacenters(&self, layout: &Layout) -> BTreeMap<Arc<str>, f64> {
        let mut readers = BTreeMap::<Arc<str>, f64>::new();
        for (_, read) in of_live_coordinators(&self.samples.reads, layout) {
            if let Some(datacenter) = self.datacenters.get(&read.coordinator) {
                *readers.entry(Arc::clone(datacenter)).or_default() += read.weight;
            }
        }
        if readers.is_empty() {
            readers.extend(
                layout
                    .all_replicas()
                    .map(|replica| (Arc::clone(&replica.datacenter), 1.0)),
            );
        }
        readers
    }

    /// Returns the number of reads for which each node is the first choice.
    fn reads_served(&self, layout: &Layout, level: ConsistencyLevel) -> BTreeMap<HostId, f64> {
        let mut served = BTreeMap::<HostId, f64>::new();
        for (_, read) in of_live_coordinators(&self.samples.reads, layout) {
            let contacts = self.read_contacts(layout, level, read).unwrap_or_default();
            if let Some(first) = contacts.first() {
                *served.entry(first.host_id).or_default() += read.weight;
            }
        }
        served
    }

    /// Returns the replicas that a read of this write may contact first, with their relative frequencies, and
    /// whether these are assumed to be equal because no sampled read chose any of them.
    fn first_choices<'b>(
        &self,
        write: &ReplayedWrite<'b>,
        read: &BlockFor,
        reads_served: &BTreeMap<HostId, f64>,
    ) -> (Vec<(&'b Arc<Replica>, f64)>, bool) {
        let replicas = write.replies.iter().map(|(replica, _)| *replica);
        let eligible: Vec<_> = replicas.filter(|replica| read.counts(replica)).collect();
        let observed = |replica: &Replica| reads_served.get(&replica.host_id).copied();
        let known: Vec<f64> = eligible
            .iter()
            .filter_map(|replica| observed(replica))
            .collect();
        let mut choices = Vec::new();
        for replica in eligible {
            if known.is_empty() {
                choices.push((replica, 1.0));
            } else if let Some(frequency) = observed(replica) {
                choices.push((replica, frequency));
            } else if self.is_added(write.sample, replica) {
                choices.push((replica, known.iter().sum::<f64>() / known.len() as f64));
            }
        }
        (choices, known.is_empty())
    }

    /// Returns when a write becomes visible to a read that contacts `first` and the replicas nearest to it.
    fn visible_at(&self, write: &ReplayedWrite<'_>, read: &BlockFor, first: &Replica) -> u32 {
        let mut replies = write.replies.clone();
        // The host id breaks ties, so that the order does not depend on the times of this write.
        replies.sort_by_cached_key(|(replica, _)| {
            (
                replica.host_id != first.host_id,
                self.distance(location(first), replica),
                replica.host_id,
            )
        });
        let (contacts, _) = read.choose(
            replies
                .iter()
                .map(|(replica, _)| Arc::clone(replica))
                .collect(),
        );
        let contacted = replies
            .iter()
            .filter(|(replica, _)| contacts.contains(replica));
        contacted.map(|(_, time)| *time).min().unwrap_or(NEVER)
    }

    /// Returns the latency of the reads for which enough replicas are up.
    pub(crate) fn read_latency(&self, layout: &Layout, level: ConsistencyLevel) -> Durations {
        let mut latency = Durations::default();
        for (index, sample) in of_live_coordinators(&self.samples.reads, layout) {
            let Some(contacts) = self.read_contacts(layout, level, sample) else {
                continue;
            };
            let mut slowest = 0;
            for replica in contacts {
                let observed = sample.received().find(|(host, _)| *host == replica.host_id);
                latency
                    .mark_assumed(observed.is_none() || layout.down.contains(&sample.coordinator));
                let time = observed
                    .map(|(_, time)| time)
                    .or_else(|| self.estimate_read(index, sample, &replica));
                slowest = time.unwrap_or(NEVER).max(slowest);
            }
            latency.add(slowest, sample.weight);
        }
        latency
    }

    /// Returns the replicas that a sampled read contacts at `level`: those that it used, and then the nearest. A
    /// coordinator that becomes a replica reads from itself.
    fn read_contacts(
        &self,
        layout: &Layout,
        level: ConsistencyLevel,
        sample: &Sample,
    ) -> Option<Vec<Arc<Replica>>> {
        let coordinator = self.locate(sample.coordinator)?;
        let replicas = layout.replicas(sample.token)?;
        let requirement = layout.read_requirement(level, replicas, coordinator.1)?;
        let mut live = layout.live(replicas);
        requirement
            .check_available(live.iter().copied().map(Arc::as_ref))
            .ok()?;
        live.sort_by_cached_key(|replica| {
            let becomes_local =
                replica.host_id == sample.coordinator && self.is_added(sample, replica);
            let position = sample
                .received()
                .position(|(host, _)| host == replica.host_id);
            (
                !becomes_local,
                position.unwrap_or(usize::MAX),
                self.distance(coordinator, replica),
            )
        });
        Some(
            requirement
                .choose(live.into_iter().cloned().collect())
                .0
                .into_vec(),
        )
    }

    /// Estimates the reply time of a replica that a sampled read did not use.
    ///
    /// Reads avoid slow replicas, so there may be no read to draw from. Writes reach every replica, and show how much
    /// slower this one is than the replica that was used.
    fn estimate_read(&self, index: usize, sample: &Sample, replica: &Replica) -> Option<u32> {
        let coordinator = self.locate(sample.coordinator)?;
        let (used, time) = sample.received().next()?;
        let from_reads =
            self.read_times
                .draw(coordinator, location(replica), random(index, replica));
        if self
            .read_times
            .has_link(sample.coordinator, replica.host_id)
        {
            return from_reads;
        }
        let from_writes = || {
            let wanted = self.write_times.median(coordinator, location(replica))?;
            let used = self.write_times.median(coordinator, self.locate(used)?)?;
            Some(time.saturating_add(wanted.checked_sub(used)?))
        };
        from_writes().or(from_reads).or(Some(time))
    }
}

/// Returns the numbered samples of the coordinators that are up, to which the clients of the others would move. If
/// there are none, returns all samples.
fn of_live_coordinators<'a>(
    samples: &'a [Sample],
    layout: &'a Layout,
) -> impl Iterator<Item = (usize, &'a Sample)> {
    let is_down = move |sample: &Sample| layout.down.contains(&sample.coordinator);
    let are_all_down = samples.iter().all(is_down);
    samples
        .iter()
        .enumerate()
        .filter(move |(_, sample)| are_all_down || !is_down(sample))
}
