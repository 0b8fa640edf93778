//! Reads the sampled writes back from every replica. Watermarks and repair cannot detect a write that all replicas have
//! lost, or that a replica acknowledged without storing it.

use super::{Verification, Verifier};
use crate::World;
use crate::context::history::version_of;
use futures_util::future::join_all;
use quorate_cluster::{Level, Metadata, TableSchema};
use quorate_data::read::CellSelection;
use quorate_data::{ReadBudget, ReadCommand};
use quorate_types::{FailureReason, HostId, Token};
use quorate_verify::{Cause, Cells, Kind, Obstacle, RangeStatus, RowKey};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of rows that are read. Without a loss, that many partitions bound the affected share by 0.1%.
const ROWS_MAX: usize = 3_000;
const CONCURRENT_ROWS: usize = 16;
const LOST_EXAMPLES_MAX: usize = 10;

/// A row with sampled writes.
struct SampledRow {
    table: Arc<TableSchema>,
    key: RowKey,
    /// The indexes of its table and range in the verification.
    range: (usize, usize),
    /// Whether all pending writes of that range have been delivered.
    is_quiet: bool,
    /// The indexes of its writes among the samples.
    writes: Vec<usize>,
}

/// The rows that a read accepts.
#[derive(Clone, Copy)]
enum RowSize {
    /// For concurrent reads. A large row fails with `ReadSize`, and from format level 6 its cells stay on the replica.
    Small,
    /// For a read that runs alone.
    Any,
}

impl RowSize {
    fn limit(self, command: &mut ReadCommand, level: Level) {
        match self {
            Self::Small if level >= Level::LARGE_ROWS => {
                command.cells = Some(Arc::new(CellSelection::of_columns(Vec::new(), Vec::new())));
            }
            Self::Small => {}
            Self::Any => command.limits.reply_bytes = ReadBudget::MAX,
        }
    }
}

impl<W: World> Verifier<W> {
    /// Counts the lost writes, and withdraws the verdict on each range in which a replica cannot show a write.
    pub(super) async fn audit(&self, metadata: &Metadata, result: &mut Verification) {
        let rows = sampled_rows(result);
        let (mut partitions, mut timed_out) = (BTreeSet::new(), BTreeSet::new());
        result.lost_examples.clear();
        for chunk in rows.chunks(CONCURRENT_ROWS) {
            let reads = join_all(
                chunk
                    .iter()
                    .map(|row| self.read_copies(metadata, row, RowSize::Small, &timed_out)),
            );
            let replies = reads.await;
            for (mut copies, row) in replies.into_iter().zip(chunk) {
                if matches!(copies, Err((_, FailureReason::ReadSize))) {
                    copies = self
                        .read_copies(metadata, row, RowSize::Any, &timed_out)
                        .await;
                }
                let current = self.context.current_metadata();
                if current
                    .table_by_id(row.table.id)
                    .is_none_or(|table| version_of(table) != version_of(&row.table))
                {
                    continue;
                }
                match copies {
                    Ok(copies) => {
                        if compare(
                            row,
                            &copies,
                            self.history.purge_horizon_of(&row.table),
                            result,
                        ) {
                            partitions.insert((row.table.id, &row.key.partition));
                        }
                    }
                    Err((node, reason)) => {
                        timed_out.extend((reason == FailureReason::Timeout).then_some(node));
                        withdraw(result, row, Cause::ReadFailed, node);
                    }
                }
            }
        }
        result.partitions_read = partitions.len() as u64;
        result.lost_writes = result.lost_examples.len() as u64;
        result.lost_examples.truncate(LOST_EXAMPLES_MAX);
    }

    /// Returns each replica's version of a row, without read repair. A node that has timed out is not asked again.
    async fn read_copies(
        &self,
        metadata: &Metadata,
        row: &SampledRow,
        size: RowSize,
        timed_out: &BTreeSet<HostId>,
    ) -> Result<Vec<(HostId, Cells)>, (HostId, FailureReason)> {
        let set = metadata.replicas_in(row.table.id, Token::of_key(&row.key.partition));
        let set = set.ok_or_else(|| (self.context.me(), FailureReason::Unknown))?;
        let mut command = row.key.read(
            (row.table.id, metadata.epoch),
            self.context.clock.now_in_seconds(),
        );
        size.limit(&mut command, metadata.level);
        let mut copies = Vec::new();
        for replica in &*set.natural {
            let host = replica.host_id;
            if timed_out.contains(&host) {
                return Err((host, FailureReason::Timeout));
            }
            let reply = self
                .replica
                .read_from(host, &command, self.call_deadline())
                .await;
            let reply = reply.map_err(|failure| (host, failure.reason))?;
            // The omitted cells would look like lost writes.
            if reply.is_partial {
                return Err((host, FailureReason::ReadSize));
            }
            let cells = Cells::of_reply(&reply, &row.key.suffix);
            copies.push((host, cells.ok_or((host, FailureReason::Unknown))?));
        }
        Ok(copies)
    }
}

/// Selects rows by their hash, from the ranges to which no more writes are on their way. The limit applies first, so
/// that the survey after a repair reads the same rows again.
fn sampled_rows(result: &Verification) -> Vec<SampledRow> {
    let tables: BTreeMap<_, _> = result
        .tables
        .iter()
        .enumerate()
        .map(|(index, it)| (it.table.id, (index, it)))
        .collect();
    let mut rows = BTreeMap::new();
    for (index, (id, sample)) in result.samples.iter().enumerate() {
        let (Some(record), Some(&(table_index, verdicts))) =
            (&sample.operation.history, tables.get(id))
        else {
            continue;
        };
        if record.kind != Kind::Write || sample.operation.has_flag("superseded") {
            continue;
        }
        let key = sample.row();
        let token = Token::of_key(&key.partition);
        let range_index = verdicts
            .ranges
            .partition_point(|(range, _)| range.end() < token);
        let is_quiet = verdicts
            .ranges
            .get(range_index)
            .is_some_and(|(_, status)| status.is_verified() || status.needs_repair());
        if record.row == key.fingerprint(*id, version_of(&verdicts.table)) {
            let row = rows.entry(record.row).or_insert_with(|| SampledRow {
                table: Arc::clone(&verdicts.table),
                key,
                range: (table_index, range_index),
                is_quiet,
                writes: Vec::new(),
            });
            row.writes.push(index);
        }
    }
    rows.into_values()
        .take(ROWS_MAX)
        .filter(|row| row.is_quiet)
        .collect()
}

/// Compares the writes of a row with its copies. Returns whether any write could be judged.
fn compare(
    row: &SampledRow,
    copies: &[(HostId, Cells)],
    purge_horizon: i64,
    result: &mut Verification,
) -> bool {
    let all: Vec<_> = copies.iter().map(|(_, cells)| cells).collect();
    let (mut is_judged, mut worst) = (false, None);
    for &index in &row.writes {
        let Some(write) = result
            .samples
            .get(index)
            .and_then(|(_, sample)| sample.operation.history.as_ref())
        else {
            continue;
        };
        // Counting only the survivors among writes whose loss cannot be proven would bias the result.
        if write.is_included_in(&[], purge_horizon).is_none() {
            continue;
        }
        is_judged = true;
        let is_missing =
            |versions: &[&Cells]| write.is_included_in(versions, purge_horizon) == Some(false);
        let Some((node, _)) = copies.iter().find(|(_, cells)| is_missing(&[cells])) else {
            continue;
        };
        let cause = if is_missing(&all) {
            result.lost_examples.push(index);
            Cause::WriteLost
        } else {
            Cause::WriteMissing
        };
        worst = worst.max(Some((cause, *node)));
    }
    if let Some((cause, node)) = worst {
        withdraw(result, row, cause, node);
    }
    is_judged
}

/// Marks the range of a row as unverified. An obstacle that a repair can remove takes precedence.
fn withdraw(result: &mut Verification, row: &SampledRow, cause: Cause, node: HostId) {
    let table = result.tables.get_mut(row.range.0);
    if let Some((_, status)) = table.and_then(|table| table.ranges.get_mut(row.range.1))
        && !status.needs_repair()
    {
        *status = RangeStatus::Unverified(Obstacle { cause, node });
    }
}
