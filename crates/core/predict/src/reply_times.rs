//! Pools of observed reply times, from which a replay draws the times that a sample lacks.

use crate::Sample;
use quorate_cluster::Replica;
use quorate_types::HostId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The datacenter of each node.
pub(crate) type Datacenters = BTreeMap<HostId, Arc<str>>;

/// A node and its datacenter.
pub(crate) type Location<'a> = (HostId, &'a Arc<str>);

pub(crate) fn location(replica: &Replica) -> Location<'_> {
    (replica.host_id, &replica.datacenter)
}

/// A class of replies that are expected to take similar times.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Pool {
    /// Replies to one coordinator from one replica.
    Link(HostId, HostId),
    /// Replies of any node to itself.
    Local,
    /// Replies to other nodes of a datacenter from one replica.
    Replica(Arc<str>, HostId),
    /// Replies to the first datacenter from the second.
    Datacenters(Arc<str>, Arc<str>),
}

/// Returns the pools of a coordinator and a replica, the most specific first.
fn pools(coordinator: Location<'_>, replica: Location<'_>) -> Vec<Pool> {
    let link = Pool::Link(coordinator.0, replica.0);
    if coordinator.0 == replica.0 {
        return vec![link, Pool::Local];
    }
    vec![
        link,
        Pool::Replica(Arc::clone(coordinator.1), replica.0),
        Pool::Datacenters(Arc::clone(coordinator.1), Arc::clone(replica.1)),
    ]
}

/// The sorted reply times of reads or of writes.
#[derive(Debug)]
pub(crate) struct ReplyTimes(BTreeMap<Pool, Vec<u32>>);

impl ReplyTimes {
    pub(crate) fn new(samples: &[Sample], datacenters: &Datacenters) -> Self {
        let locate = |host| Some((host, datacenters.get(&host)?));
        let mut times = BTreeMap::<Pool, Vec<u32>>::new();
        for sample in samples {
            for (host, time) in sample.received() {
                if let (Some(coordinator), Some(replica)) =
                    (locate(sample.coordinator), locate(host))
                {
                    for pool in pools(coordinator, replica) {
                        times.entry(pool).or_default().push(time);
                    }
                }
            }
        }
        for pool in times.values_mut() {
            pool.sort_unstable();
        }
        Self(times)
    }

    fn closest(&self, coordinator: Location<'_>, replica: Location<'_>) -> Option<&Vec<u32>> {
        pools(coordinator, replica)
            .iter()
            .find_map(|pool| self.0.get(pool))
    }

    /// Returns whether this very replica has replied to this coordinator.
    pub(crate) fn has_link(&self, coordinator: HostId, replica: HostId) -> bool {
        self.0.contains_key(&Pool::Link(coordinator, replica))
    }

    pub(crate) fn median(&self, coordinator: Location<'_>, replica: Location<'_>) -> Option<u32> {
        let pool = self.closest(coordinator, replica)?;
        pool.get(pool.len() / 2).copied()
    }

    pub(crate) fn draw(
        &self,
        coordinator: Location<'_>,
        replica: Location<'_>,
        random: u32,
    ) -> Option<u32> {
        let pool = self.closest(coordinator, replica)?;
        pool.get(random as usize % pool.len()).copied()
    }
}
