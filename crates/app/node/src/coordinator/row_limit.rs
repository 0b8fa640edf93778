//! Enforces `row_bytes_max`: measures the rows that `RowWatch` selects, before their write is sent to any replica.
//!
//! Only the writes of clients are checked. Replicas accept whatever they are sent, so they always converge.

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::replica::LocalReplica;
use futures_util::future::{Either, join_all, select, select_ok};
use quorate_cluster::{Level, Metadata, TableSchema};
use quorate_coordinator::row_limit::{
    DueRow, RowVerdict, RowWatch, Sampling, dropped_column_deletion,
};
use quorate_data::growth::{RowGrowth, is_row};
use quorate_data::{Entry, Mutation, ReadCommand, ReadTarget, Row, Tombstone};
use quorate_types::{Deadline, FailureReason, HostId, RequestError, TableId};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The time that a replica gets to remove the deleted cells of a row, before it is asked again.
const SWEEP_PAUSE: Duration = Duration::from_millis(250);

/// The limit on the size of a row.
pub(crate) struct RowLimit<W: World> {
    context: Arc<NodeContext<W>>,
    replica: Arc<LocalReplica<W>>,
    watch: RowWatch,
}

/// The rows of one mutation that are being measured.
struct Check<'a> {
    metadata: &'a Metadata,
    mutation: &'a Mutation,
    rows: Vec<DueRow<'a>>,
    deadline: Deadline,
}

impl<W: World> RowLimit<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>, replica: &Arc<LocalReplica<W>>) -> Self {
        Self {
            context: context.clone(),
            replica: replica.clone(),
            watch: RowWatch::new(context.config.row_bytes_max),
        }
    }

    /// Counts the mutations of a request. Returns the argument for [`Self::check`], or `None` if they need no check.
    #[inline]
    pub(crate) fn sample(&self, mutations: &[Mutation]) -> Option<Sampling> {
        let entries = mutations.iter().flat_map(|mutation| &mutation.entries);
        let bytes = entries.map(|entry| entry.fragment.len()).sum();
        let offset = self.watch.count(bytes);
        let is_due = self.watch.is_sampled(offset, bytes)
            || mutations.iter().any(|one| self.watch.watches(one.table));
        is_due.then_some(Sampling::From(offset))
    }

    /// Like [`Self::sample`], for a request of about `bytes` whose mutations are not known yet.
    #[inline]
    pub(crate) fn sample_request(
        &self,
        bytes: usize,
        mut tables: impl Iterator<Item = TableId>,
    ) -> Option<Sampling> {
        let offset = self.watch.count(bytes);
        if self.watch.is_sampled(offset, bytes) {
            return Some(Sampling::All);
        }
        let is_watched = tables.any(|table| self.watch.watches(table));
        is_watched.then_some(Sampling::From(offset))
    }

    /// Fails with `Invalid` if a mutation would grow a row beyond the limit, and with `Overloaded` if it has to wait.
    pub(crate) async fn check(
        &self,
        metadata: &Metadata,
        mutations: &[Mutation],
        mut sampling: Sampling,
        deadline: Deadline,
    ) -> Result<(), RequestError> {
        let mutation_bytes_max = self.context.config.mutation_bytes_max;
        for mutation in mutations {
            let rows = self.watch.due_rows(mutation, &mut sampling);
            if !rows.is_empty()
                && let Some(table) = metadata.table_by_id(mutation.table)
                && self.watch.can_be_exceeded(table, mutation_bytes_max)
            {
                let check = Check {
                    metadata,
                    mutation,
                    rows,
                    deadline,
                };
                self.check_rows(table, check).await?;
            }
        }
        Ok(())
    }

    async fn check_rows(
        &self,
        table: &TableSchema,
        mut check: Check<'_>,
    ) -> Result<(), RequestError> {
        let started = self.context.now();
        let time_left = check.deadline.0.since(started);
        let is_required = check.rows.iter().any(|row| row.is_required);
        if !is_required {
            check.deadline = Deadline(started.after(time_left / 4));
        }
        loop {
            match self.judge(table, &check).await {
                Err(failure) if is_required && failure.reason == FailureReason::Timeout => {
                    // Reports show the messages of overloads, so these two omit the token.
                    return Err(RequestError::Overloaded(format!(
                        "No replica has measured a row of {} for row_bytes_max in time; retry later",
                        table.full_name()
                    )));
                }
                // The write itself reports any other failure, if that affects its consistency level.
                Ok(RowVerdict::Fits) | Err(_) => return Ok(()),
                Ok(RowVerdict::Full) => {
                    return Err(RequestError::Invalid(format!(
                        "The write would grow a row of {} at token {} beyond {} bytes, the limit row_bytes_max. The keys of deleted and expired elements count until gc_grace_seconds have passed and a repair has run. To discard them at once, assign the whole collection or delete it. Otherwise, spread the data over several rows",
                        table.full_name(),
                        check.mutation.token(),
                        self.context.config.row_bytes_max
                    )));
                }
                Ok(RowVerdict::Shadowed) if self.context.now().since(started) > time_left / 2 => {
                    return Err(RequestError::Overloaded(format!(
                        "The deleted data of a row of {} is still being removed, and counts against row_bytes_max; retry later",
                        table.full_name()
                    )));
                }
                Ok(RowVerdict::Shadowed) => self.context.world.sleep(SWEEP_PAUSE).await,
            }
        }
    }

    /// Measures the rows, and returns the worst verdict.
    async fn judge(
        &self,
        table: &TableSchema,
        check: &Check<'_>,
    ) -> Result<RowVerdict, PeerFailure> {
        // The stored sizes usually decide, so the written cells are not sent at first. Every replica is asked, because
        // the question also makes it remove deleted cells.
        let empty = Row::default().encode();
        let mut entries = Vec::with_capacity(check.rows.len());
        for row in &check.rows {
            entries.push(Entry {
                suffix: row.entry.suffix.clone(),
                fragment: empty.clone(),
            });
        }
        let hosts = self.live_replicas(check);
        let (host, mut sizes) = self.measure(check, &hosts, entries).await?;
        for (growth, row) in sizes.iter_mut().zip(&check.rows) {
            growth.after += row.added_bytes;
        }
        let only_deletes = check.mutation.only_deletes();
        let mut verdict = self.worst(&sizes, only_deletes);
        if verdict != RowVerdict::Fits {
            let entries = written_entries(check);
            (_, sizes) = self.measure(check, &[host], entries).await?;
            verdict = self.worst(&sizes, only_deletes);
        }
        if verdict == RowVerdict::Full
            && !table.dropped_columns.is_empty()
            && self.delete_dropped_cells(table, check, host).await?
        {
            verdict = RowVerdict::Shadowed;
        }
        for (growth, row) in sizes.iter().zip(&check.rows) {
            let visible = match verdict {
                RowVerdict::Fits => growth.after,
                RowVerdict::Shadowed | RowVerdict::Full => growth.before,
            };
            let bytes = visible + growth.shadowed;
            let nodes = check.metadata.nodes.len();
            self.watch
                .on_measured(check.mutation, row.entry, bytes, nodes);
        }
        Ok(verdict)
    }

    /// Deletes the cells of dropped columns from those rows that have some on `host`. Returns whether there were any.
    ///
    /// A replica that removed the cells by itself would get them back through repair, so they get a tombstone. No client
    /// can see that change, so it travels as a read repair does: without Paxos, and without an entry in a feed.
    async fn delete_dropped_cells(
        &self,
        table: &TableSchema,
        check: &Check<'_>,
        host: HostId,
    ) -> Result<bool, PeerFailure> {
        let now = self.context.clock.now_in_seconds();
        let tombstone = Tombstone {
            deleted_at: self.context.clock.next_timestamp().micros(),
            local_deletion_secs: now.0,
        };
        let fragment = dropped_column_deletion(table, tombstone).encode();
        let key = &check.mutation.key;
        let mut deletion = Mutation::new(table.id, check.metadata.epoch, key.clone());
        // One row at a time, because a table can have thousands of dropped columns.
        for row in &check.rows {
            let entry = Entry {
                suffix: row.entry.suffix.clone(),
                fragment: fragment.clone(),
            };
            let (_, sizes) = self.measure(check, &[host], vec![entry.clone()]).await?;
            if sizes.iter().any(|growth| growth.after < growth.before) {
                deletion.entries.push(entry);
            }
        }
        if deletion.entries.is_empty() {
            return Ok(false);
        }
        let mut repairs = Vec::new();
        for replica in self.live_replicas(check) {
            let deletion = deletion.clone();
            repairs.push(
                self.replica
                    .send_repair(replica, deletion, now, check.deadline),
            );
        }
        // The rows are measured again, so neither a failure nor a slow replica needs to be awaited or reported.
        let time_left = check.deadline.0.since(self.context.now());
        let timeout = pin!(self.context.world.sleep(time_left / 4));
        select(pin!(join_all(repairs)), timeout).await;
        Ok(true)
    }

    fn worst(&self, sizes: &[RowGrowth], only_deletes: bool) -> RowVerdict {
        sizes
            .iter()
            .map(|growth| self.watch.verdict(*growth, only_deletes))
            .max()
            .unwrap_or(RowVerdict::Fits)
    }

    /// Returns the replicas that can measure the rows. This node comes last, because it may answer before the others
    /// have been asked.
    fn live_replicas(&self, check: &Check<'_>) -> Vec<HostId> {
        let table = check.mutation.table;
        let Some(replicas) = check.metadata.replicas_in(table, check.mutation.token()) else {
            return Vec::new();
        };
        let me = self.context.me();
        let is_up = self.context.liveness_for(table);
        let asks_peers = check.metadata.level >= Level::LARGE_ROWS;
        let mut hosts: Vec<HostId> = replicas.natural.iter().map(|one| one.host_id).collect();
        hosts.retain(|host| (asks_peers || *host == me) && is_up(*host));
        hosts.sort_by_key(|host| *host == me);
        hosts
    }

    /// Returns the first replica that answers, and its sizes of the rows.
    async fn measure(
        &self,
        check: &Check<'_>,
        hosts: &[HostId],
        entries: Vec<Entry>,
    ) -> Result<(HostId, Vec<RowGrowth>), PeerFailure> {
        if hosts.is_empty() {
            let message = "no replica can measure the row";
            return Err(PeerFailure::new(FailureReason::NodeDown, message));
        }
        let command = &ReadCommand::all_of(
            (check.mutation.table, check.metadata.epoch),
            ReadTarget::Growth(check.mutation.key.clone(), entries),
            self.context.clock.expiry_time(),
            0,
        )
        .for_client(u32::MAX);
        let deadline = check.deadline;
        let mut reads = Vec::with_capacity(hosts.len());
        for &host in hosts {
            reads.push(Box::pin(async move {
                let reply = self.replica.read_from(host, command, deadline).await?;
                let sizes: Vec<RowGrowth> = RowGrowth::all_in(&reply).collect();
                Ok::<_, PeerFailure>((host, sizes))
            }));
        }
        // A local read has no deadline of its own.
        let time_left = deadline.0.since(self.context.now());
        let timeout = pin!(self.context.world.sleep(time_left));
        match select(select_ok(reads), timeout).await {
            Either::Left((answered, _)) => answered.map(|(first, _)| first),
            Either::Right(_) => Err(PeerFailure::new(
                FailureReason::Timeout,
                "no replica has measured the row in time",
            )),
        }
    }
}

/// Returns the measured rows as they are written, and the partition and range tombstones of their mutation.
fn written_entries(check: &Check<'_>) -> Vec<Entry> {
    let stored = check.mutation.stored_entries();
    let deletions = stored.filter(|entry| !is_row(entry));
    let rows = check.rows.iter().map(|row| row.entry);
    deletions.chain(rows).cloned().collect()
}
