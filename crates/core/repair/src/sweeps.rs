//! Schedules tombstone GC.
//!
//! In each round, a [`GarbageMap`] locates a table's garbage, and the [`CollectionPlanner`] chooses the spans that are
//! worth rewriting. The [`SweepSchedule`] spreads a *full pass* over a much longer period. That pass verifies every
//! file, and sweeps the garbage that is too sparse for a collection.

mod collection;
mod map;
#[cfg(test)]
mod tests;

pub use collection::{Collection, CollectionPlanner};
pub use map::{GarbageMap, SweepRange};

use bytes::{Buf, BufMut};
use quorate_engine::LargePartition;
use quorate_types::{NowInSeconds, TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::time::Duration;
use uuid::Uuid;

const VERSION: u8 = 1;
/// The time for which an overdue round waits after a start, so that the node can first confirm its clock.
const START_DELAY: Duration = Duration::from_mins(1);
/// Partitions that slow down reads are swept in one round of this many.
const PARTITION_ROUNDS: u32 = 24;
/// The number of tombstones from which a partition may slow down reads.
const PARTITION_TOMBSTONES_MIN: u64 = 1_000;

/// The progress of a table's full pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Pass {
    /// The token after which the pass continues.
    position: i64,
    /// The time at which the pass was due to reach the position.
    due_millis: u64,
}

/// The next part of a table's full pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PassStep {
    /// The tokens to verify and sweep.
    pub tokens: TokenRange,
    due_millis: u64,
}

/// The part of the schedule that survives a restart.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SweepSchedule {
    last_round_secs: u32,
    rounds: u32,
    passes: BTreeMap<TableId, Pass>,
}

impl SweepSchedule {
    /// Returns the schedule of a node that has none stored.
    pub fn new(now: NowInSeconds) -> Self {
        Self {
            last_round_secs: now.0,
            ..Self::default()
        }
    }

    /// Returns the time from the start of the node to its first round.
    pub fn first_delay(&self, interval: Duration, now: NowInSeconds) -> Duration {
        let elapsed = Duration::from_secs(now.0.saturating_sub(self.last_round_secs).into());
        interval
            .saturating_sub(elapsed)
            .max(interval.min(START_DELAY))
    }

    /// Records the start of a round, and removes the state of dropped tables.
    pub fn begin_round(&mut self, now: NowInSeconds, exists: impl Fn(TableId) -> bool) {
        self.last_round_secs = now.0;
        self.rounds = self.rounds.wrapping_add(1);
        self.passes.retain(|table, _| exists(*table));
    }

    /// Returns the partitions to sweep in this round because reads step over many tombstones in them, however small
    /// their share of the table.
    pub fn due_partitions(&self, measured: impl FnOnce() -> Vec<LargePartition>) -> Vec<Token> {
        if !self.rounds.is_multiple_of(PARTITION_ROUNDS) {
            return Vec::new();
        }
        measured()
            .iter()
            .filter(|partition| {
                partition.tombstones >= PARTITION_TOMBSTONES_MIN.max(partition.rows)
            })
            .map(|partition| partition.token)
            .collect()
    }

    /// Returns the next step of a table's full pass if it is due. Each span has an equal part of `period`.
    pub fn due_step(
        &mut self,
        table: TableId,
        map: &GarbageMap,
        period: Duration,
        now: NowInSeconds,
    ) -> Option<PassStep> {
        let now_millis = u64::from(now.0) * 1_000;
        let period_millis = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
        let pass = self.passes.entry(table).or_insert(Pass {
            position: i64::MIN,
            due_millis: now_millis,
        });
        // After an outage or a clock jump, at most one pass is made up for, and none is postponed.
        pass.due_millis = pass
            .due_millis
            .clamp(now_millis.saturating_sub(period_millis), now_millis);
        let span = map
            .spans
            .iter()
            .find(|span| span.tokens.end().value() > pass.position)?;
        let tokens = TokenRange::new(pass.position, span.tokens.end())?;
        let share = tokens.fraction() / span.tokens.fraction() / map.spans.len() as f64;
        let due_millis = pass
            .due_millis
            .saturating_add((period_millis as f64 * share).ceil() as u64);
        (due_millis <= now_millis).then_some(PassStep { tokens, due_millis })
    }

    /// Records that a step has been carried out.
    pub fn finish_step(&mut self, table: TableId, step: PassStep) {
        let end = step.tokens.end();
        let position = if end == Token::MAX {
            i64::MIN
        } else {
            end.value()
        };
        self.passes.insert(
            table,
            Pass {
                position,
                due_millis: step.due_millis,
            },
        );
    }

    /// Returns the stored form, which `docs/formats/garbage-summary.md` describes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.put_u32(self.last_round_secs);
        out.put_u32(self.rounds);
        for (table, pass) in &self.passes {
            out.put_u128(table.0.as_u128());
            out.put_i64(pass.position);
            out.put_u64(pass.due_millis);
        }
        out
    }

    /// Decodes the result of [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut input = bytes.strip_prefix(&[VERSION])?;
        let mut schedule = Self {
            last_round_secs: input.try_get_u32().ok()?,
            rounds: input.try_get_u32().ok()?,
            passes: BTreeMap::new(),
        };
        while !input.is_empty() {
            let table = TableId(Uuid::from_u128(input.try_get_u128().ok()?));
            let pass = Pass {
                position: input.try_get_i64().ok()?,
                due_millis: input.try_get_u64().ok()?,
            };
            schedule.passes.insert(table, pass);
        }
        Some(schedule)
    }
}
