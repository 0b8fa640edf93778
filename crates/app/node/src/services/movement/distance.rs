//! Measures the round trip to the replicas of a step.

use super::MovementService;
use super::lanes::Part;
use crate::World;
use crate::context::peer_calls::ping;
use futures_util::future::join_all;
use quorate_cluster::Metadata;
use quorate_repair::stream_window::DISTANT_ROUND_TRIP;
use quorate_types::HostId;
use quorate_types::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of pings to a peer in this datacenter, and in another.
const LOCAL_PINGS: u32 = 8;
const REMOTE_PINGS: u32 = 2;
/// The number of consecutive pings that must confirm a slow one in this datacenter. The times of a busy peer vary.
const CONFIRMING_PINGS: u32 = 2;
/// The round trip to another datacenter that does not reply at the start of a step.
const ASSUMED_ROUND_TRIP: Duration = Duration::from_millis(100);

/// The round trips to the datacenters that the current movement has found to be distant.
#[derive(Default)]
pub(super) struct Distances(Mutex<BTreeMap<Arc<str>, Duration>>);

impl Distances {
    pub(super) fn clear(&self) {
        lock(&self.0).clear();
    }
}

impl<W: World> MovementService<W> {
    /// Returns the round trip to each datacenter that has one of the `nearest` replicas of a part.
    pub(super) async fn round_trips(
        &self,
        metadata: &Metadata,
        parts: &[Part],
        nearest: usize,
    ) -> BTreeMap<Arc<str>, Duration> {
        let mut hosts = BTreeMap::new();
        let mut remote = BTreeSet::new();
        for (table, range) in parts {
            let Some(set) = metadata.replicas_in(table.id, range.end()) else {
                continue;
            };
            for source in self
                .ranked_sources(&set.natural, table.id, *range)
                .into_iter()
                .take(nearest)
            {
                if source.datacenter != self.context.identity().datacenter {
                    remote.insert(source.datacenter.clone());
                }
                if source.host_id != self.context.me() && self.context.is_peer_up(source.host_id) {
                    hosts
                        .entry(source.datacenter.clone())
                        .or_insert(source.host_id);
                }
            }
        }
        let pings: Vec<_> = hosts
            .iter()
            .map(|(datacenter, host)| self.round_trip_to(datacenter.clone(), *host))
            .collect();
        let times = join_all(pings).await;
        let mut round_trips: BTreeMap<_, _> = hosts
            .into_keys()
            .zip(times)
            .filter_map(|(datacenter, time)| Some((datacenter, time?)))
            .collect();
        for datacenter in remote {
            round_trips.entry(datacenter).or_insert(ASSUMED_ROUND_TRIP);
        }
        round_trips
    }

    /// Returns the shortest of several round trips, because a ping may open a connection or meet a busy peer.
    async fn round_trip_to(&self, datacenter: Arc<str>, host: HostId) -> Option<Duration> {
        let earlier = lock(&self.distances.0).get(&datacenter).copied();
        if earlier.is_some() {
            return earlier;
        }
        let context = &self.context;
        let is_local = datacenter == context.identity().datacenter;
        let mut pings = Pings::new(is_local);
        while pings.needs_more() {
            let to = context.cluster.destination_of(host)?;
            let sent_at = context.now();
            let call = context
                .world
                .call(to, context.calls.message_header(), PING_TIMEOUT, ping());
            if call.await.is_err() {
                break;
            }
            pings.record(context.now().since(sent_at));
        }
        let round_trip = pings.round_trip()?;
        if round_trip >= DISTANT_ROUND_TRIP {
            lock(&self.distances.0).insert(datacenter, round_trip);
        }
        Some(round_trip)
    }
}

/// The pings of one peer, which decide whether it is distant.
struct Pings {
    is_local: bool,
    count: u32,
    shortest: Duration,
    confirmations: u32,
}

impl Pings {
    const fn new(is_local: bool) -> Self {
        Self {
            is_local,
            count: 0,
            shortest: PING_TIMEOUT,
            confirmations: 0,
        }
    }

    fn record(&mut self, took: Duration) {
        if took.abs_diff(self.shortest) < self.shortest / 20 {
            self.confirmations += 1;
        } else {
            self.confirmations = 0;
        }
        self.shortest = self.shortest.min(took);
        self.count += 1;
    }

    fn is_conclusive(&self) -> bool {
        self.shortest < DISTANT_ROUND_TRIP || self.confirmations == CONFIRMING_PINGS
    }

    fn needs_more(&self) -> bool {
        let count_max = if self.is_local {
            LOCAL_PINGS
        } else {
            REMOTE_PINGS
        };
        self.count < count_max && !self.is_conclusive()
    }

    /// Returns the shortest ping, or `None` if the distance is unknown.
    fn round_trip(&self) -> Option<Duration> {
        // A distant peer gets up to eight times as much work at once, which would overload one that is only busy.
        let is_credible = !self.is_local || self.is_conclusive();
        (is_credible && self.shortest < PING_TIMEOUT).then_some(self.shortest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the round trip in milliseconds, and the number of pings. A ping beyond `millis` fails.
    fn measure(is_local: bool, millis: &[u64]) -> (Option<u128>, u32) {
        let mut pings = Pings::new(is_local);
        for took in millis {
            if pings.needs_more() {
                pings.record(Duration::from_millis(*took));
            }
        }
        (pings.round_trip().map(|time| time.as_millis()), pings.count)
    }

    #[test]
    fn busy_peer_in_the_local_datacenter_is_not_distant() {
        assert_eq!(measure(true, &[31, 9, 54, 17, 6, 120, 12, 8, 1]), (None, 8));
        assert_eq!(measure(true, &[31, 9]), (None, 2));
        assert_eq!(measure(true, &[31, 9, 1, 40]), (Some(1), 3));
    }

    #[test]
    fn steady_pings_make_a_local_peer_distant() {
        assert_eq!(measure(true, &[160, 80, 81, 80, 80]), (Some(80), 4));
    }

    #[test]
    fn remote_peer_needs_no_confirmation() {
        assert_eq!(measure(false, &[160, 80, 70]), (Some(80), 2));
        assert_eq!(measure(false, &[]), (None, 0));
    }
}
