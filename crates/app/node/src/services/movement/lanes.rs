//! Measures the distance to the replicas of a step, and runs as many of its ranges at once as that requires.
//! `quorate_repair::stream_window` has the rules.

use super::MovementService;
use super::error::MovementError;
use crate::World;
use crate::context::peer_calls::ping;
use futures_util::StreamExt;
use futures_util::future::{Either, join_all, select};
use futures_util::stream::FuturesUnordered;
use quorate_cluster::{Metadata, MovementStep, TableSchema};
use quorate_repair::stream_window::{
    DISTANT_ROUND_TRIP, LANES_MIN, StreamWindow, lanes_max, next_lanes, pieces_of,
};
use quorate_types::{Epoch, HostId, TableId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of slow pings after which a peer in this datacenter, or in another, is distant.
const LOCAL_PINGS: u32 = 8;
const REMOTE_PINGS: u32 = 2;
/// The round trip to another datacenter that does not reply at the start of a step.
const ASSUMED_ROUND_TRIP: Duration = Duration::from_millis(100);
/// The round trips of a repair besides those for its pages.
const REQUESTS_PER_REPAIR: u64 = 3;
/// The interval, in round trips, at which the number of lanes is adjusted.
const ADJUSTMENT_ROUND_TRIPS: u32 = 6;

type Part = (Arc<TableSchema>, TokenRange);

/// The state that the lanes of a streaming step share.
#[derive(Default)]
pub(super) struct Lanes {
    /// The window for each datacenter whose distance is known.
    pub(super) windows: Mutex<BTreeMap<Arc<str>, StreamWindow>>,
    /// The number of lanes. It never rises, so their pages together never exceed the largest window.
    pub(super) count: AtomicUsize,
}

impl<W: World> MovementService<W> {
    /// Streams the ranges that `host` gains, except for those that an earlier attempt has finished.
    pub(super) async fn stream_ranges(
        &self,
        metadata: &Metadata,
        movement: Epoch,
        host: HostId,
    ) -> Result<(), MovementError> {
        let mut parts = metadata.assigned_ranges(MovementStep::Copying, host);
        let round_trips = self.round_trips(metadata, &parts, 1).await;
        let is_distant = round_trips.values().any(|time| *time >= DISTANT_ROUND_TRIP);
        let done = self.progress_tracker.streamed_ranges(movement);
        let is_done = |(table, range): &Part| done.contains(&(table.id, *range));
        let was_split = parts.iter().filter(|part| is_done(part)).count() < done.len();
        if is_distant || was_split {
            // The pieces must be the same after a restart, so they do not depend on sizes.
            parts = split(&parts, &done, |_| 0);
        }
        parts.retain(|part| !is_done(part));
        self.progress_tracker
            .begin_step(parts.iter().map(|(table, range)| (table.id, *range)));
        let bytes_max = self.context.config.stream_bytes_max;
        let count = if is_distant {
            lanes_max(bytes_max)
        } else {
            LANES_MIN
        };
        let windows = round_trips
            .into_iter()
            .map(|(datacenter, time)| (datacenter, StreamWindow::new(time, bytes_max)))
            .collect();
        let lanes = &Lanes {
            windows: Mutex::new(windows),
            count: AtomicUsize::new(count),
        };
        let mut parts = parts.into_iter();
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < count
                && let Some((table, range)) = parts.next()
            {
                running.push(async move {
                    self.stream_range(lanes, movement, &table, range).await?;
                    self.progress_tracker
                        .record_streamed_range(movement, (table.id, range))
                        .await
                        .map_err(MovementError::Storage)
                });
            }
            lanes.count.store(running.len(), Ordering::Relaxed);
            match running.next().await {
                Some(streamed) => streamed?,
                None => return Ok(()),
            }
        }
    }

    /// Repairs the moving ranges that are assigned to `host`.
    pub(super) async fn repair_moved_ranges(
        &self,
        metadata: &Metadata,
        movement: Epoch,
        host: HostId,
    ) -> Result<(), MovementError> {
        let context = &self.context;
        let mut parts = metadata.assigned_ranges(MovementStep::Settling, host);
        let round_trips = self.round_trips(metadata, &parts, usize::MAX).await;
        let round_trip = round_trips.into_values().max().unwrap_or_default();
        let mut count_max = LANES_MIN;
        let mut interval = Duration::from_hours(1);
        if round_trip >= DISTANT_ROUND_TRIP {
            parts = split(&parts, &BTreeSet::new(), |table| {
                context.table_stats(table).bytes_on_disk
            });
            // A page of repair between datacenters is twice the size that a lane is counted for.
            count_max = lanes_max(context.config.stream_bytes_max / 2);
            interval = round_trip * ADJUSTMENT_ROUND_TRIPS;
        }
        self.progress_tracker
            .begin_step(parts.iter().map(|(table, range)| (table.id, *range)));
        let mut parts = parts.into_iter();
        let mut running = FuturesUnordered::new();
        let mut count = LANES_MIN;
        loop {
            let started_at = context.now();
            let mut requests = 0;
            let mut adjustment = pin!(context.world.sleep(interval));
            loop {
                while running.len() < count
                    && let Some((table, range)) = parts.next()
                {
                    running.push(
                        async move { self.repair_moved_range(movement, &table, range).await },
                    );
                }
                match select(running.next(), adjustment.as_mut()).await {
                    Either::Left((Some(repaired), _)) => repaired?,
                    Either::Left((None, _)) => return Ok(()),
                    Either::Right(_) => break,
                }
                requests += REQUESTS_PER_REPAIR;
            }
            requests += self.progress_tracker.take_page_count();
            count = next_lanes(count, requests, context.now().since(started_at), round_trip)
                .min(count_max);
        }
    }

    /// Returns the round trip to each datacenter that has one of the `nearest` replicas of a part.
    async fn round_trips(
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
            .values()
            .map(|host| self.round_trip_to(*host))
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
    async fn round_trip_to(&self, host: HostId) -> Option<Duration> {
        let context = &self.context;
        let mut shortest = PING_TIMEOUT;
        let is_local = context
            .current_metadata()
            .nodes
            .get(&host)
            .is_some_and(|node| *node.datacenter == *context.identity().datacenter);
        for _ in 0..if is_local { LOCAL_PINGS } else { REMOTE_PINGS } {
            if shortest >= DISTANT_ROUND_TRIP
                && let Some(to) = context.cluster.destination_of(host)
            {
                let sent_at = context.now();
                let call = context
                    .world
                    .call(to, context.message_header(), PING_TIMEOUT, ping());
                if call.await.is_err() {
                    break;
                }
                shortest = shortest.min(context.now().since(sent_at));
            }
        }
        (shortest < PING_TIMEOUT).then_some(shortest)
    }
}

/// Divides the parts that are not `done` into pieces.
fn split(
    parts: &[Part],
    done: &BTreeSet<(TableId, TokenRange)>,
    bytes_of: impl Fn(&TableSchema) -> u64,
) -> Vec<Part> {
    let mut totals: BTreeMap<TableId, (f64, u64)> = BTreeMap::new();
    for (table, range) in parts {
        let (fraction, _) = totals
            .entry(table.id)
            .or_insert_with(|| (0.0, bytes_of(table)));
        *fraction += range.fraction();
    }
    parts
        .iter()
        .filter(|(table, range)| !done.contains(&(table.id, *range)))
        .flat_map(|(table, range)| {
            let (fraction, bytes) = totals.get(&table.id).copied().unwrap_or((1.0, 0));
            pieces_of(*range, range.fraction() / fraction, bytes)
                .map(move |piece| (table.clone(), piece))
        })
        .collect()
}
