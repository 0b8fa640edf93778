//! Chooses the spans whose garbage is worth a *collection*: a sweep, followed by a compaction.

use super::map::{GarbageMap, Span};
use quorate_engine::extend_span;
use quorate_types::{Monotonic, TableId, TokenRange};
use std::collections::BTreeMap;
use std::time::Duration;

/// The estimated share of garbage at which a span is collected. Estimates are slightly low, so this is about a fifth,
/// and a collection rewrites about four bytes for each one that it frees.
const SHARE_MIN: f64 = 0.18;
/// The same while the disk is nearly full.
const SHARE_MIN_ON_FULL_DISK: f64 = 0.02;
/// The share at which a span is collected with its neighbor. Scattered collections would each rewrite the upper levels.
const NEIGHBOR_SHARE_MIN: f64 = 0.16;
/// The number of spans after which other tables have their turn.
const SPANS_MAX: usize = 16;
/// A span that yields much less than its estimate waits for up to this many rounds. So does one without statistics.
const BACKOFF_ROUNDS_MAX: u32 = 24;

/// A part of a table to sweep and compact.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Collection {
    /// The tokens that have the garbage.
    pub tokens: TokenRange,
    /// The estimated size of the garbage, or `None` for files without statistics.
    pub garbage_bytes: Option<u64>,
}

impl Collection {
    /// Returns whether to compact after the sweep. Files are never rewritten only to get statistics, because a
    /// snapshot from before an upgrade would then double the disk usage.
    pub const fn needs_compaction(self, bytes_purged: u64) -> bool {
        self.garbage_bytes.is_some() || bytes_purged > 0
    }
}

#[derive(Debug)]
struct Backoff {
    tokens: TokenRange,
    rounds: u32,
    until: Monotonic,
}

/// Chooses collections, and keeps those that achieve nothing from running in every round.
#[derive(Debug)]
pub struct CollectionPlanner {
    interval: Duration,
    backoffs: BTreeMap<TableId, Vec<Backoff>>,
    /// The recent sweeps of files without statistics.
    blind_sweeps: BTreeMap<TableId, Vec<Backoff>>,
}

impl CollectionPlanner {
    /// Creates a planner for rounds at this interval.
    pub const fn new(interval: Duration) -> Self {
        Self {
            interval,
            backoffs: BTreeMap::new(),
            blind_sweeps: BTreeMap::new(),
        }
    }

    /// Returns the collection with the largest share of garbage if any is due, or else one of files without statistics.
    pub fn choose(
        &mut self,
        table: TableId,
        map: &GarbageMap,
        is_disk_full: bool,
        now: Monotonic,
    ) -> Option<Collection> {
        self.choose_by_share(table, map, is_disk_full, now)
            .or_else(|| self.choose_without_statistics(table, map, now))
    }

    fn choose_without_statistics(
        &mut self,
        table: TableId,
        map: &GarbageMap,
        now: Monotonic,
    ) -> Option<Collection> {
        let recent = self.blind_sweeps.entry(table).or_default();
        let is_due = |span: &&Span| {
            span.lacks_statistics
                && !recent
                    .iter()
                    .any(|sweep| now < sweep.until && sweep.applies_to(span))
        };
        // Continue after the last sweep, or a table that takes more than a day would never be finished.
        let position = recent.last().map(|sweep| sweep.tokens.end());
        let (earlier, later) = map.spans.split_at(
            map.spans
                .partition_point(|span| Some(span.tokens.end()) <= position),
        );
        let spans = if later.iter().any(|span| is_due(&span)) {
            later
        } else {
            earlier
        };
        let mut tokens = None;
        for span in spans
            .iter()
            .skip_while(|span| !is_due(span))
            .take_while(is_due)
            .take(SPANS_MAX)
        {
            extend_span(&mut tokens, span.garbage_tokens?);
        }
        Some(Collection {
            tokens: tokens?,
            garbage_bytes: None,
        })
    }

    fn choose_by_share(
        &mut self,
        table: TableId,
        map: &GarbageMap,
        is_disk_full: bool,
        now: Monotonic,
    ) -> Option<Collection> {
        let share_min = if is_disk_full {
            SHARE_MIN_ON_FULL_DISK
        } else {
            SHARE_MIN
        };
        let backoffs = self.backoffs.entry(table).or_default();
        backoffs.retain(|backoff| {
            map.spans
                .iter()
                .any(|span| share(span) >= share_min && backoff.applies_to(span))
        });
        let is_due = |span: &Span, share_min: f64| {
            share(span) >= share_min
                && !backoffs
                    .iter()
                    .any(|backoff| now < backoff.until && backoff.applies_to(span))
        };
        let (index, best) = map
            .spans
            .iter()
            .enumerate()
            .filter(|(_, span)| is_due(span, share_min))
            .max_by(|(_, first), (_, second)| share(first).total_cmp(&share(second)))?;
        let joins = |span: &&Span| !is_disk_full && is_due(span, NEIGHBOR_SHARE_MIN);
        let later = map.spans.iter().skip(index + 1).take_while(joins);
        let earlier = map.spans.iter().take(index).rev().take_while(joins);
        let mut tokens = None;
        let mut garbage_bytes = 0.0;
        for span in std::iter::once(best)
            .chain(later)
            .chain(earlier)
            .take(SPANS_MAX)
        {
            extend_span(&mut tokens, span.garbage_tokens?);
            garbage_bytes += span.garbage_bytes;
        }
        Some(Collection {
            tokens: tokens?,
            garbage_bytes: Some(garbage_bytes as u64),
        })
    }

    /// Records the bytes that a collection has purged, which are 0 if it failed.
    pub fn finish(
        &mut self,
        table: TableId,
        collection: Collection,
        bytes_purged: u64,
        now: Monotonic,
    ) {
        let Some(garbage_bytes) = collection.garbage_bytes else {
            let recent = self.blind_sweeps.entry(table).or_default();
            recent.retain(|sweep| now < sweep.until);
            recent.push(Backoff {
                tokens: collection.tokens,
                rounds: BACKOFF_ROUNDS_MAX,
                until: now.after(self.interval.saturating_mul(BACKOFF_ROUNDS_MAX)),
            });
            return;
        };
        let backoffs = self.backoffs.entry(table).or_default();
        let overlaps = |backoff: &Backoff| backoff.tokens.intersection(collection.tokens).is_some();
        let previous = backoffs
            .iter()
            .filter(|backoff| overlaps(backoff))
            .map(|backoff| backoff.rounds)
            .max();
        backoffs.retain(|backoff| !overlaps(backoff));
        let rounds = match previous {
            Some(rounds) if bytes_purged <= garbage_bytes / 4 => {
                (rounds * 2).min(BACKOFF_ROUNDS_MAX)
            }
            _ => 1,
        };
        backoffs.push(Backoff {
            tokens: collection.tokens,
            rounds,
            // Half a round early, so that the round that is meant does not just miss it.
            until: now.after(self.interval.saturating_mul(2 * rounds - 1) / 2),
        });
    }

    /// Removes the state of dropped tables.
    pub fn retain(&mut self, exists: impl Fn(TableId) -> bool) {
        self.backoffs.retain(|table, _| exists(*table));
        self.blind_sweeps.retain(|table, _| exists(*table));
    }
}

impl Backoff {
    fn applies_to(&self, span: &Span) -> bool {
        span.garbage_tokens
            .is_some_and(|tokens| tokens.intersection(self.tokens).is_some())
    }
}

fn share(span: &Span) -> f64 {
    span.garbage_bytes / span.bytes.max(1.0)
}
