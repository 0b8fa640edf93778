//! Tracks the progress of streaming and post-streaming repair.
//!
//! The progress is gossiped, so that any node can report it. The streamed ranges are persisted, so that streaming
//! resumes after a restart. The total size is not known in advance. Keys are spread evenly over the ring, so it is
//! extrapolated from the part of each table that has been streamed.

use crate::World;
use crate::context::{NodeContext, state_files};
use crate::replica::storage_error::StorageError;
use bytes::Bytes;
use quorate_data::Position;
use quorate_gossip::ApplicationState;
use quorate_types::sync::lock;
use quorate_types::{Epoch, Monotonic, TableId, Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use uuid::Uuid;

/// The interval at which progress is gossiped and persisted.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum length of a gossiped failure message.
const OBSTACLE_CHARS_MAX: usize = 300;

/// The progress of a node in streaming or in post-streaming repair.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CopyProgress {
    /// The bytes processed so far.
    pub bytes: u64,
    /// The estimated total in bytes.
    pub bytes_total: u64,
    /// The average rate since the step began.
    pub bytes_per_second: u64,
    /// A recent failure that is being retried, or an empty string.
    pub obstacle: String,
}

/// The progress of each table in the current step.
#[derive(Debug, Default)]
struct StepProgress {
    begun: Monotonic,
    gossiped_at: Monotonic,
    persisted_at: Monotonic,
    done: BTreeSet<(TableId, TokenRange)>,
    tables: BTreeMap<TableId, TableProgress>,
}

/// The fractions of the ring that are wanted and done, and the bytes processed.
#[derive(Debug, Default)]
struct TableProgress {
    wanted: f64,
    done: f64,
    bytes: u64,
}

impl StepProgress {
    fn progress(&self, now: Monotonic) -> CopyProgress {
        let begun = self.tables.values().filter(|table| table.done > 0.0);
        let total = begun.map(|table| table.bytes as f64 * (table.wanted / table.done).max(1.0));
        let bytes = self.tables.values().map(|table| table.bytes).sum();
        CopyProgress {
            bytes,
            bytes_total: total.sum::<f64>() as u64,
            bytes_per_second: (bytes as f64 / now.since(self.begun).as_secs_f64().max(1.0)) as u64,
            obstacle: String::new(),
        }
    }
}

impl CopyProgress {
    fn to_text(&self) -> String {
        let Self {
            bytes,
            bytes_total,
            bytes_per_second,
            obstacle,
        } = self;
        format!("{bytes} {bytes_total} {bytes_per_second} {obstacle}")
    }

    /// Parses the progress that a node has gossiped. Returns `None` if the text is empty or malformed.
    pub fn of_text(text: &str) -> Option<Self> {
        let mut parts = text.splitn(4, ' ');
        Some(Self {
            bytes: parts.next()?.parse().ok()?,
            bytes_total: parts.next()?.parse().ok()?,
            bytes_per_second: parts.next()?.parse().ok()?,
            obstacle: parts.next()?.to_owned(),
        })
    }
}

/// Tracks, gossips and persists the progress of a range movement on this node.
pub(crate) struct ProgressTracker<W: World> {
    context: Arc<NodeContext<W>>,
    step: Mutex<StepProgress>,
}

impl<W: World> ProgressTracker<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            step: Mutex::default(),
        })
    }

    /// Starts tracking a step that streams or repairs these ranges.
    pub(super) fn begin_step(&self, ranges: impl Iterator<Item = (TableId, TokenRange)>) {
        let mut step = lock(&self.step);
        *step = StepProgress {
            begun: self.context.now(),
            gossiped_at: self.context.now(),
            persisted_at: self.context.now(),
            done: std::mem::take(&mut step.done),
            tables: BTreeMap::new(),
        };
        for (table, range) in ranges {
            step.tables.entry(table).or_default().wanted += range.fraction();
        }
    }

    /// Gossips a failure. It is shown until the next progress report.
    pub(super) fn report_obstacle(&self, obstacle: &str) {
        let progress = {
            let mut step = lock(&self.step);
            step.gossiped_at = self.context.now();
            CopyProgress {
                obstacle: obstacle.chars().take(OBSTACLE_CHARS_MAX).collect(),
                ..step.progress(self.context.now())
            }
        };
        self.context
            .gossip()
            .set(ApplicationState::Copying, progress.to_text());
    }

    /// Records a finished page between two positions. `None` stands for the start or the end of the range.
    pub(crate) fn record_page(
        &self,
        table: TableId,
        range: TokenRange,
        [from, to]: [&Option<Position>; 2],
        bytes: usize,
    ) {
        let from = from
            .as_ref()
            .map_or(range.start(), |from| from.token.value());
        let part = TokenRange::new(from, to.as_ref().map_or(range.end(), |to| to.token));
        let now = self.context.now();
        let due = {
            let mut step = lock(&self.step);
            let one = step.tables.entry(table).or_default();
            one.done += part.map_or(0.0, TokenRange::fraction);
            one.bytes += bytes as u64;
            let is_due = now.since(step.gossiped_at) >= REPORT_INTERVAL;
            is_due.then(|| {
                step.gossiped_at = now;
                step.progress(now)
            })
        };
        if let Some(progress) = due {
            self.context
                .gossip()
                .set(ApplicationState::Copying, progress.to_text());
        }
    }

    /// Returns the ranges that an earlier run or attempt has streamed for a movement. Their rows are durable
    /// in the commit log.
    pub(super) fn streamed_ranges(&self, movement: Epoch) -> BTreeSet<(TableId, TokenRange)> {
        let stored =
            state_files::COPIED.load(&self.context.world, |bytes| decode(movement, &bytes));
        let done = stored.ok().flatten().unwrap_or_default();
        lock(&self.step).done.clone_from(&done);
        done
    }

    /// Records that a range has been streamed completely.
    pub(super) async fn record_streamed_range(
        &self,
        movement: Epoch,
        range: (TableId, TokenRange),
    ) -> Result<(), StorageError> {
        let now = self.context.now();
        let bytes = {
            let mut step = lock(&self.step);
            step.done.insert(range);
            if now.since(step.persisted_at) < REPORT_INTERVAL {
                return Ok(());
            }
            step.persisted_at = now;
            encode(movement, &step.done)
        };
        Ok(self
            .context
            .world
            .persist_blob(state_files::COPIED.name, bytes)
            .await?)
    }

    /// Stops tracking a step that has finished or was abandoned.
    pub(super) fn end_step(&self) {
        self.context
            .gossip()
            .set(ApplicationState::Copying, String::new());
    }
}

/// The movement's id, then each range: the table's id and its first and last token.
fn encode(movement: Epoch, done: &BTreeSet<(TableId, TokenRange)>) -> Bytes {
    let mut bytes = movement.0.to_be_bytes().to_vec();
    for (table, range) in done {
        bytes.extend_from_slice(table.0.as_bytes());
        bytes.extend(range.start().to_be_bytes());
        bytes.extend(range.end().value().to_be_bytes());
    }
    bytes.into()
}

/// Decodes the ranges. There are none if the file is empty or belongs to another movement.
fn decode(movement: Epoch, bytes: &[u8]) -> Option<BTreeSet<(TableId, TokenRange)>> {
    if bytes.is_empty() {
        return Some(BTreeSet::new());
    }
    let (id, ranges) = bytes.split_first_chunk()?;
    if u64::from_be_bytes(*id) != movement.0 {
        return Some(BTreeSet::new());
    }
    let ranges = ranges.chunks(32).map(|range| {
        let (table, tokens) = range.split_first_chunk::<16>()?;
        let (start, end) = tokens.split_first_chunk::<8>()?;
        let end = Token::new(i64::from_be_bytes(*end.first_chunk()?));
        let range = TokenRange::new(i64::from_be_bytes(*start), end)?;
        Some((TableId(Uuid::from_bytes(*table)), range))
    });
    ranges.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_progress_applies_only_to_its_own_movement() {
        let range = |start, end| TokenRange::new(start, Token::new(end)).unwrap();
        let table = TableId(Uuid::from_u128(7));
        let done = BTreeSet::from([(table, range(i64::MIN, -3)), (table, range(5, i64::MAX))]);
        let bytes = encode(Epoch(9), &done);
        assert_eq!(decode(Epoch(9), &bytes), Some(done));
        assert_eq!(decode(Epoch(8), &bytes), Some(BTreeSet::new()));
        assert_eq!(decode(Epoch(9), b"short"), None);
    }

    #[test]
    fn remaining_bytes_are_estimated_from_copied_bytes() {
        let copy = |wanted, done, bytes| TableProgress {
            wanted,
            done,
            bytes,
        };
        let tables = [
            copy(0.5, 0.25, 1_000),
            copy(0.5, 0.5, 70),
            copy(0.5, 0.0, 0),
        ];
        let tables = (1..).map(|id| TableId(Uuid::from_u128(id))).zip(tables);
        let tables = StepProgress {
            tables: tables.collect(),
            ..StepProgress::default()
        };
        let progress = tables.progress(Monotonic::default().after(Duration::from_secs(10)));
        let expected = CopyProgress {
            bytes: 1_070,
            bytes_total: 2_070,
            bytes_per_second: 107,
            obstacle: String::new(),
        };
        assert_eq!(progress, expected);
        assert_eq!(CopyProgress::of_text(&progress.to_text()), Some(expected));
        assert_eq!(CopyProgress::of_text(""), None);
    }
}
