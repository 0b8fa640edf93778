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
/// The number of slow pings after which a peer in this datacenter, or in another, is distant.
const LOCAL_PINGS: u32 = 8;
const REMOTE_PINGS: u32 = 2;
/// The number of consecutive pings that must confirm the shortest one. The times of a peer that is merely busy vary.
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
        let mut shortest = PING_TIMEOUT;
        let mut confirmations = 0;
        for _ in 0..if is_local { LOCAL_PINGS } else { REMOTE_PINGS } {
            let to = context.cluster.destination_of(host)?;
            let sent_at = context.now();
            let call = context
                .world
                .call(to, context.message_header(), PING_TIMEOUT, ping());
            if call.await.is_err() {
                break;
            }
            let took = context.now().since(sent_at);
            if took < DISTANT_ROUND_TRIP {
                return Some(took);
            }
            confirmations = if took.abs_diff(shortest) < shortest / 20 {
                confirmations + 1
            } else {
                0
            };
            shortest = shortest.min(took);
            if confirmations == CONFIRMING_PINGS {
                break;
            }
        }
        if shortest == PING_TIMEOUT {
            return None;
        }
        lock(&self.distances.0).insert(datacenter, shortest);
        Some(shortest)
    }
}
