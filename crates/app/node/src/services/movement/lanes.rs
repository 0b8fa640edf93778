//! Runs as many ranges of a step at once as the distance to their replicas requires. `quorate_repair::stream_window`
//! has the rules.

use super::MovementService;
use super::delivery::wait_for_earlier_writes;
use super::error::MovementError;
use crate::World;
use crate::services::repair::session::unseen::lower_in_regained_ranges;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_cluster::{Metadata, MovementStep, TableSchema};
use quorate_pace::PagePace;
use quorate_repair::stream_window::{
    DISTANT_ROUND_TRIP, LANES_MIN, RepairWindow, StreamWindow, lanes_max, pieces_of,
    short_lanes_max,
};
use quorate_types::sync::lock;
use quorate_types::{Epoch, HostId, TableId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;

/// The number of ranges for each lane above which it pays to stream the short ones first.
const MANY_RANGES_PER_LANE: usize = 4;

pub(super) type Part = (Arc<TableSchema>, TokenRange);
type RangeSet = BTreeSet<(TableId, TokenRange)>;

/// The state that the lanes of a streaming step share.
#[derive(Default)]
pub(super) struct Lanes {
    /// The window for each datacenter whose distance is known.
    pub(super) windows: Mutex<BTreeMap<Arc<str>, StreamWindow>>,
    /// The pace of each source, which takes over if a link is too slow even for the smallest window.
    pub(super) paces: Mutex<BTreeMap<HostId, PagePace>>,
    /// The number of lanes. It never rises while pages are in flight, so they never exceed the largest window.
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
        Box::pin(lower_in_regained_ranges(&self.comparer))
            .await
            .map_err(MovementError::Replica)?;
        let ranges = metadata
            .topology()
            .assigned_ranges(MovementStep::Copying, host);
        let round_trips = self.round_trips(metadata, &ranges, 1).await;
        let is_distant = round_trips.values().any(|time| *time >= DISTANT_ROUND_TRIP);
        let mut done = self.progress_tracker.streamed_ranges(movement);
        let was_split = ranges.iter().filter(|part| contains(&done, part)).count() < done.len();
        let mut parts = unfinished(&ranges, &done, is_distant || was_split);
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
            paces: Mutex::default(),
            count: AtomicUsize::new(count),
        };
        if is_distant && ranges.len() > MANY_RANGES_PER_LANE * count {
            self.stream_short_ranges(lanes, movement, &ranges, &mut done)
                .await?;
            parts = unfinished(&ranges, &done, true);
        }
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

    /// Streams the ranges that fit into one small page, and adds them to `done`. Far more of these can be in flight,
    /// because they need no open file meanwhile. A table is left out once one of its ranges has not fitted.
    async fn stream_short_ranges(
        &self,
        lanes: &Lanes,
        movement: Epoch,
        ranges: &[Part],
        done: &mut RangeSet,
    ) -> Result<(), MovementError> {
        let bytes_max = self.context.config.stream_bytes_max;
        let count = short_lanes_max(bytes_max);
        lanes.count.store(count, Ordering::Relaxed);
        let writers = &Semaphore::new(lanes_max(bytes_max));
        let mut large_tables = BTreeSet::new();
        let mut ranges = ranges.iter();
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < count
                && let Some(part) = ranges.next()
            {
                let (table, range) = part;
                if contains(done, part) || large_tables.contains(&table.id) {
                    continue;
                }
                running.push(async move {
                    let is_streamed = self
                        .stream_if_short(lanes, writers, movement, table, *range)
                        .await?;
                    if is_streamed {
                        self.progress_tracker
                            .record_streamed_range(movement, (table.id, *range))
                            .await?;
                    }
                    Ok::<_, MovementError>((table.id, *range, is_streamed))
                });
            }
            let Some((table, range, is_streamed)) = running.next().await.transpose()? else {
                return Ok(());
            };
            if is_streamed {
                done.insert((table, range));
            } else {
                large_tables.insert(table);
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
        let ranges = metadata
            .topology()
            .assigned_ranges(MovementStep::Settling, host);
        let round_trips = self.round_trips(metadata, &ranges, usize::MAX).await;
        let round_trip = round_trips.into_values().max().unwrap_or_default();
        let parts: Vec<_> = if round_trip >= DISTANT_ROUND_TRIP {
            split(&ranges, &RangeSet::new(), |table| {
                let stats = context.table_stats(table);
                Some(stats.bytes_on_disk + stats.memtable_bytes)
            })
        } else {
            ranges.into_iter().map(|part| (part, 0)).collect()
        };
        self.progress_tracker
            .begin_step(parts.iter().map(|((table, range), _)| (table.id, *range)));
        wait_for_earlier_writes(self, movement).await?;
        let window = &self.comparer.window;
        *lock(window) = RepairWindow::new(round_trip, context.config.stream_bytes_max);
        let mut parts = parts.into_iter().peekable();
        let mut running = FuturesUnordered::new();
        loop {
            while let Some(((table, range), bytes)) =
                parts.next_if(|(_, bytes)| lock(window).try_start(*bytes))
            {
                running.push(async move {
                    let repaired = self.repair_moved_range(movement, &table, range).await;
                    lock(window).finish(bytes);
                    repaired
                });
            }
            match running.next().await {
                Some(repaired) => repaired?,
                None => return Ok(()),
            }
        }
    }
}

fn contains(set: &RangeSet, (table, range): &Part) -> bool {
    set.contains(&(table.id, *range))
}

/// Returns the ranges, or their pieces, that remain to be streamed.
fn unfinished(ranges: &[Part], done: &RangeSet, in_pieces: bool) -> Vec<Part> {
    let mut parts: Vec<_> = if in_pieces {
        // The pieces must be the same after a restart, so they do not depend on sizes.
        let pieces = split(ranges, done, |_| None);
        pieces.into_iter().map(|(part, _)| part).collect()
    } else {
        ranges.to_vec()
    };
    parts.retain(|part| !contains(done, part));
    parts
}

/// Divides the parts that are not `done` into pieces, and estimates the size of each.
fn split(
    parts: &[Part],
    done: &RangeSet,
    bytes_of: impl Fn(&TableSchema) -> Option<u64>,
) -> Vec<(Part, u64)> {
    let mut totals: BTreeMap<TableId, (f64, Option<u64>)> = BTreeMap::new();
    for (table, range) in parts {
        let (fraction, _) = totals
            .entry(table.id)
            .or_insert_with(|| (0.0, bytes_of(table)));
        *fraction += range.fraction();
    }
    parts
        .iter()
        .filter(|part| !contains(done, part))
        .flat_map(|(table, range)| {
            let (fraction, bytes) = totals.get(&table.id).copied().unwrap_or((1.0, None));
            pieces_of(*range, range.fraction() / fraction, bytes).map(move |piece| {
                let piece_bytes = bytes.unwrap_or(0) as f64 * piece.fraction() / fraction;
                ((table.clone(), piece), piece_bytes as u64)
            })
        })
        .collect()
}
