//! Logged batches: all mutations of a batch are eventually applied, even if the coordinator dies.
//!
//! The whole batch is first written to the batch log of up to two other nodes, or to the coordinator's if no other node
//! answers. Its mutations are sent only when that is durable. A node replays any batch that remains in its log for too
//! long. As with hints, timestamps are preserved, and each replica checks whether a mutation is too old.
//!
//! # Invariants
//!
//! * **BL1** A rejected batch is in no log: all checks that can reject it run before it is logged.
//! * **BL2** A batch is removed only when each of its mutations is settled (**CW4** of the coordinator's writes) or
//!   older than its table's `gc_grace_seconds`. View entries have no such limit.
//! * **BL3** A mutation is sent with the plan under which its batch was logged, so a `TRUNCATE` invalidates the logged
//!   and the sent copy alike.
//! * **BL4** A node logs no batch that writes to a table that it knows to be transactional.
//! * **BL5** A batch bypasses the log only if that would be on the only replica of all its mutations. The commit log
//!   then keeps all of them or none.
//! * **BL6** Such a batch is applied before its replica joins a repair under later metadata. No range movement can
//!   therefore give a new replica only a part of it.

mod local;
mod rebuild;

use crate::World;
use crate::context::NodeContext;
use crate::context::in_progress::{AttemptError, wait_for_writes};
use crate::context::peer_calls::{FailureKind, PeerFailure};
use crate::coordinator::replica_faults::ReplicaFaults;
use crate::coordinator::view_entries::is_view_entry;
use crate::coordinator::write_path::{PlannedWrite, WriteRequest, Writer, combine_outcomes};
use crate::replica::batch_record::{
    batch_record, batch_removal, batch_tombstone, has_write, read_batch,
};
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use local::LocalBatch;
use quorate_cluster::{BehindReason, Metadata, NodeState, batches_table_id};
use quorate_coordinator::{Receipt, batch_log_replicas};
use quorate_data::read::live_rows;
use quorate_data::{
    CorruptFragment, EncodedMutation, Limits, Mutation, ReadBudget, ReadCommand, ReadPurpose,
    ReadTarget, Row, Slice,
};
use quorate_engine::prelude::*;
use quorate_engine::{BECAME_TRANSACTIONAL, EngineError};
use quorate_feed::change_entries;
use quorate_internode::PeerRequest;
use quorate_types::{
    ConsistencyLevel, Deadline, Epoch, HostId, NowInSeconds, RequestError, TableId, TokenRange,
    WriteType,
};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;

/// The interval at which a node looks for batches whose coordinator did not finish.
const REPLAY_INTERVAL: Duration = Duration::from_secs(10);
/// The number of batches read per page.
const PAGE_COUNT_MAX: u32 = 128;

/// Replays the logged batches that their coordinators did not finish.
pub(crate) struct BatchReplayer<W: World> {
    context: Arc<NodeContext<W>>,
    writer: Arc<Writer<W>>,
    search: tokio::sync::Mutex<Search>,
    /// See [`Self::finished_before_millis`].
    finished_before: AtomicU64,
}

/// The progress of [`BatchReplayer::has_replayed`].
#[derive(Default)]
struct Search {
    subject: Option<(TableId, Epoch)>,
    /// The next page, or `None` after the last.
    scan: Option<ReadCommand>,
}

impl<W: World> BatchReplayer<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>, writer: &Arc<Writer<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            writer: writer.clone(),
            search: tokio::sync::Mutex::default(),
            finished_before: AtomicU64::new(0),
        })
    }
}

impl<W: World> Writer<W> {
    /// Writes a logged batch of several mutations.
    pub(crate) async fn write_logged(
        self: &Arc<Self>,
        request: &WriteRequest,
        mutations: Vec<Mutation>,
    ) -> Result<Option<Box<Receipt>>, RequestError> {
        let planned = self.plan_writes(request, mutations)?; // BL1
        let retry = || {
            AttemptError::Failed(RequestError::Overloaded(format!(
                "{BECAME_TRANSACTIONAL}; retry"
            )))
        };
        let mut written = self
            .write_logged_as_planned(request, planned.clone(), retry)
            .await;
        let (first, mut request) = (&request.metadata, request.clone());
        loop {
            let (host, too_late) = match written {
                Ok(receipt) => return Ok(receipt),
                Err(AttemptError::Failed(error)) => {
                    if !self.has_lost_view(&request.metadata, &error).await {
                        return Err(error);
                    }
                    (self.context.me(), error)
                }
                Err(AttemptError::StalePlan(host, too_late)) => (host, too_late),
            };
            if !self.replan(&mut request, host).await {
                return Err(too_late);
            }
            // BL3
            let mutations = planned.iter().map(|one| Mutation::clone(&one.mutation));
            // Derive the view entries again, because views may have been created or dropped.
            let mut mutations: Vec<_> =
                mutations.filter(|one| !is_view_entry(first, one)).collect();
            change_entries::replan(&request.metadata, &mut mutations);
            if self
                .add_view_entries(&request.metadata, &mut mutations)
                .is_err()
            {
                return Err(too_late);
            }
            let is_transactional = mutations.iter().any(|mutation| {
                let table = request.metadata.table_by_id(mutation.table);
                table.is_some_and(|table| table.is_transactional()) && !mutation.has_paxos_state()
            });
            let planned = match self.plan_writes_again(&request, mutations) {
                Ok(planned) => planned,
                Err(gone @ RequestError::Invalid(_)) => return Err(gone),
                // Mutations were already sent, so the error must not claim that nothing was written.
                Err(_) => return Err(too_late),
            };
            if is_transactional {
                // No log takes the batch now (BL4), but its first copy stays logged until it has been replayed.
                return Box::pin(self.write_all(&request, planned)).await;
            }
            // If the logs refuse this copy because of a new mode, this node has fetched it, and can plan again.
            let stale = || AttemptError::StalePlan(self.context.me(), too_late.clone());
            written = match self.write_logged_as_planned(&request, planned, stale).await {
                Err(AttemptError::Failed(RequestError::Unavailable { .. })) => {
                    return Err(too_late);
                }
                written => written,
            };
        }
    }

    /// Logs and writes a batch. Fails with `refusal` if the logs know one of its tables to be transactional.
    async fn write_logged_as_planned(
        self: &Arc<Self>,
        request: &WriteRequest,
        planned: Vec<PlannedWrite>,
        refusal: impl FnOnce() -> AttemptError + Send,
    ) -> Result<Option<Box<Receipt>>, AttemptError> {
        let replicas = self.batch_log_replicas(request, &[])?;
        if let Some(local) = LocalBatch::of(self, request, &planned, &replicas)
            && let Some(superseded) = local.apply(&planned).await?
        {
            return local.report(planned, superseded).await;
        }
        let key = Bytes::copy_from_slice(&self.context.world.random().to_be_bytes());
        let timestamp = request.timestamp.micros();
        let encoded = planned.iter().map(|planned| planned.hint.mutation.joined());
        let stored = batch_record(&key, self.context.clock.write_millis(), timestamp, encoded);
        let contacted = self.store_batch(request, replicas, stored.into()).await?;
        let contacted = contacted.ok_or_else(refusal)?;
        let writes = planned
            .into_iter()
            .map(|planned| self.write_as_planned(request, planned));
        let (outcomes, writes): (Vec<_>, Vec<_>) = join_all(writes).await.into_iter().unzip();
        let outcomes = outcomes.into_iter().map(|outcome| match outcome {
            Ok(receipt) => Ok(Ok(receipt)),
            Err(AttemptError::Failed(error)) => Ok(Err(error)),
            // The batch stays in the logs, whatever the outcome of the next plan.
            Err(outdated) => Err(outdated),
        });
        let outcomes: Vec<_> = outcomes.collect::<Result<_, _>>()?;
        let service = self.clone();
        let tombstone = batch_removal(&key, timestamp, self.context.clock.now_in_seconds().0);
        self.context.world.spawn(async move {
            let settled = join_all(writes.iter().map(|write| write.settled())).await;
            if !settled.contains(&false) {
                service.remove_batch(contacted, tombstone).await; // BL2
            }
        });
        Ok(combine_outcomes(request, outcomes)?)
    }

    fn batch_log_replicas(
        &self,
        request: &WriteRequest,
        failed: &[HostId],
    ) -> Result<Vec<HostId>, RequestError> {
        let context = &self.context;
        let metadata = &request.metadata;
        let me = metadata.nodes.get(&context.me());
        let me = me.ok_or_else(|| {
            RequestError::Server("this node is not a member of the cluster".to_owned())
        })?;
        let others = metadata
            .present_nodes()
            // A joining or leaving node may be gone when the batch must be replayed.
            .filter(|node| node.host_id != me.host_id && node.state == NodeState::Normal);
        let is_up = |host| {
            context.is_peer_up(host) && !context.health.is_impaired(host) && !failed.contains(&host)
        };
        let is_silent = |host| context.silence.contains(host);
        let random = || context.world.random();
        Ok(batch_log_replicas(me, others, is_up, is_silent, random))
    }

    /// Stores a batch on its batch log replicas, and returns all nodes that may now hold it.
    ///
    /// A replica can fail before gossip reports it as down, for example while it stops. The replicas are then chosen
    /// again as if it were down. They are also chosen again if one falls silent, but its reply still counts.
    /// Returns `None` if all of them know a table of the batch to be transactional.
    async fn store_batch(
        &self,
        request: &WriteRequest,
        mut replicas: Vec<HostId>,
        record: EncodedMutation,
    ) -> Result<Option<Vec<HostId>>, RequestError> {
        self.refuse_oversized(request, &record)?;
        request.recorder.may_take_effect(); // OC1
        let (mut stored, mut failed) = (Vec::new(), Vec::new());
        // The logs that know a table of the batch to be transactional.
        let mut refused = Vec::new();
        let mut faults = ReplicaFaults::default();
        let mut contacted = Vec::new();
        let mut sends = FuturesUnordered::new();
        loop {
            for host in replicas.iter().copied() {
                if !contacted.contains(&host) {
                    contacted.push(host);
                    let sent = self.try_send_batch(host, &record, request.deadline);
                    sends.push(sent.map(move |outcome| (host, outcome)));
                }
            }
            while replicas
                .iter()
                .any(|host| !stored.contains(host) && !failed.contains(host))
            {
                let can_bypass = || self.can_bypass_silent_log(request, &replicas, &failed);
                let Some(Some((host, outcome))) = self
                    .context
                    .silence
                    .unless(pin!(sends.next()), can_bypass)
                    .await
                else {
                    break;
                };
                let answer = if let Err(failure) = outcome {
                    if failure.kind == FailureKind::BecameTransactional {
                        refused.push(host);
                    }
                    faults.note(host, &failure);
                    failed.push(host);
                    "failed to log the batch"
                } else {
                    stored.push(host);
                    "logged the batch"
                };
                self.record_wait(request, "batch log", host, answer);
            }
            let received = replicas.iter().filter(|host| stored.contains(host)).count();
            // After a refusal no further log would take the batch, and one that has it will replay it in any case.
            if received == replicas.len() || !refused.is_empty() && !stored.is_empty() {
                return Ok(Some(contacted));
            }
            if let Some(host) = refused.first()
                && refused.len() == contacted.len()
            {
                if *host != self.context.me() {
                    Box::pin(self.metadata_service.catch_up_with(*host)).await;
                }
                return Ok(None);
            }
            let timeout = RequestError::WriteTimeout {
                level: if replicas.len() == 2 {
                    ConsistencyLevel::Two
                } else {
                    ConsistencyLevel::One
                },
                received: received as u32,
                block_for: replicas.len() as u32,
                write_type: WriteType::BatchLog,
            };
            let has_time = !request.deadline.has_passed(self.context.now());
            let others = has_time.then(|| self.batch_log_replicas(request, &failed));
            let is_untried =
                |others: &Vec<HostId>| !others.iter().any(|host| failed.contains(host));
            let Some(others) = others.and_then(Result::ok).filter(is_untried) else {
                let receipt = self.batch_log_receipt(request, &stored, &failed, &faults);
                faults.explain_to(&request.recorder, &timeout, &receipt.replicas);
                request.recorder.failed(|| receipt);
                // BL1: the batch may be in a log by now, so it must not be reported as rejected.
                return Err(timeout);
            };
            replicas = others;
        }
    }

    /// Returns whether one of `replicas` is silent, and another choice would include no silent node.
    fn can_bypass_silent_log(
        &self,
        request: &WriteRequest,
        replicas: &[HostId],
        failed: &[HostId],
    ) -> bool {
        let has_silent = |hosts: &[HostId]| {
            hosts
                .iter()
                .any(|host| self.context.silence.contains(*host))
        };
        has_silent(replicas)
            && self
                .batch_log_replicas(request, failed)
                .is_ok_and(|others| !has_silent(&others))
    }

    pub(crate) async fn send_batch(
        &self,
        host: HostId,
        stored: &EncodedMutation,
        deadline: Deadline,
    ) -> bool {
        self.try_send_batch(host, stored, deadline).await.is_ok()
    }

    async fn try_send_batch(
        &self,
        host: HostId,
        stored: &EncodedMutation,
        deadline: Deadline,
    ) -> Result<(), PeerFailure> {
        if host == self.context.me() {
            return Ok(self.replica.apply_here(stored.clone()).await?);
        }
        self.context
            .calls
            .ask_peer(host, PeerRequest::Mutate(stored.bytes().clone()), deadline)
            .await
            .map(drop)
    }

    async fn remove_batch(&self, hosts: Vec<HostId>, tombstone: Mutation) {
        let tombstone = EncodedMutation::from(tombstone);
        let deadline = Deadline(self.context.now().after(self.context.config.write_timeout));
        join_all(
            hosts
                .into_iter()
                .map(|host| self.send_batch(host, &tombstone, deadline)),
        )
        .await;
    }
}

/// A failure to read or update this node's batch log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BatchLogError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Corrupt(#[from] CorruptFragment),
    #[error(
        "the batch log has a corrupt file, and no other node can take over an unfinished batch"
    )]
    NoTakeover,
}

impl<W: World> BatchReplayer<W> {
    /// Replays the unfinished batches in this node's log periodically, until the node stops.
    pub(crate) async fn replay_batches(self: Arc<Self>) {
        // A pass that has panicked has lost its keys.
        self.writer.replica.open_batches.invalidate();
        loop {
            self.context.world.sleep(REPLAY_INTERVAL).await;
            if self.context.requests.is_stopping() {
                return;
            }
            let replayed = if self
                .context
                .engine()
                .corrupt_tables()
                .contains(&batches_table_id())
            {
                self.rebuild().await
            } else {
                self.replay_once().await
            };
            if let Err(error) = replayed {
                tracing::warn!(
                    error = error.to_string(),
                    "failed to replay the batch log; will retry"
                );
            }
        }
    }

    /// Makes one pass over the unfinished batches.
    async fn replay_once(&self) -> Result<(), BatchLogError> {
        let mut oldest_millis = self.context.clock.unix_millis();
        let open = &self.writer.replica.open_batches;
        let targets = match open.take() {
            Some(keys) => keys.into_iter().map(ReadTarget::Partition).collect(),
            None => vec![ReadTarget::Range(TokenRange::FULL)],
        };
        for target in targets {
            let remaining = self.replay_in(target).await;
            oldest_millis = remaining
                .inspect_err(|_| open.invalidate())?
                .min(oldest_millis);
        }
        self.finished_before.store(oldest_millis, Release);
        Ok(())
    }

    /// Returns a time such that the last pass has left no earlier batch, in milliseconds since 1970.
    pub(crate) fn finished_before_millis(&self) -> u64 {
        self.finished_before.load(Acquire)
    }

    /// Replays the batches in a part of the log, and lists those that remain as open. Returns the creation time of the
    /// oldest of them.
    async fn replay_in(&self, target: ReadTarget) -> Result<u64, BatchLogError> {
        let mut oldest_millis = u64::MAX;
        let mut scan = Some(ReadCommand {
            target,
            ..every_batch(self.context.clock.now_in_seconds())
        });
        while let Some(page) = self.next_page(&mut scan).await? {
            // Continue past batches that cannot be finished yet, so that they do not block later ones.
            for (key, row) in page {
                let is_finished = self.replay_batch(&key, &row).await.unwrap_or_else(|error| {
                    tracing::error!(
                        key = format!("{key:x}"),
                        error = error.to_string(),
                        "failed to remove a batch from the batch log; it will be replayed again"
                    );
                    false
                });
                if !is_finished {
                    self.writer.replica.open_batches.add(&key);
                    let batch = row.cells.first().and_then(read_batch);
                    oldest_millis = batch.map_or(0, |(millis, _)| millis).min(oldest_millis);
                }
            }
        }
        Ok(oldest_millis)
    }

    /// Reads one page of unfinished batches with their keys, and advances `scan`. Returns `None` after the last page.
    async fn next_page(
        &self,
        scan: &mut Option<ReadCommand>,
    ) -> Result<Option<Vec<(Bytes, Row)>>, BatchLogError> {
        let Some(command) = scan.take() else {
            return Ok(None);
        };
        let reply = self.context.engine().read(command.clone()).await?;
        let mut batches = Vec::new();
        for partition in &reply.partitions {
            let live = live_rows(partition, command.now)?;
            batches.extend(
                live.rows
                    .into_iter()
                    .map(|(_, row)| (live.key.clone(), row)),
            );
        }
        *scan = reply.stopped_at.map(|position| ReadCommand {
            after: Some(position),
            ..command
        });
        Ok(Some(batches))
    }

    /// Replays a batch if it is old enough. Returns whether it was finished and removed from the log.
    async fn replay_batch(&self, key: &Bytes, row: &Row) -> Result<bool, BatchLogError> {
        let Some(cell) = row.cells.first() else {
            return Ok(true);
        };
        if let Some((created_millis, mutations)) = read_batch(cell) {
            let timeout = self.context.live.longer_write_timeout().as_millis() as u64 * 2;
            if created_millis.saturating_add(timeout) > self.context.clock.unix_millis() {
                return Ok(false);
            }
            let replays = mutations
                .into_iter()
                .map(|mutation| self.writer.write_late(mutation, created_millis));
            let outcomes = join_all(replays).await;
            if outcomes.contains(&false) {
                return Ok(false); // BL2
            }
        } else {
            tracing::error!(
                key = format!("{key:x}"),
                "discarding a corrupt batch log entry; the batch may remain partly applied"
            );
        }
        let tombstone = batch_tombstone(key, cell.timestamp, self.context.clock.now_in_seconds().0);
        self.context.engine().apply(tombstone.into()).await?;
        Ok(true)
    }

    /// Returns whether this node's log has a write to a table that was planned before an epoch.
    pub(crate) async fn has_write_before(
        &self,
        table: TableId,
        epoch: Epoch,
    ) -> Result<bool, BatchLogError> {
        let mut scan = Some(every_batch(self.context.clock.now_in_seconds()));
        self.find_batch(&mut scan, |row| {
            has_write(row, |written, planned| written == table && planned < epoch)
        })
        .await
    }

    /// Returns whether this node's log still holds unfinished batches.
    pub(crate) async fn has_stored_batches(&self) -> Result<bool, BatchLogError> {
        let mut scan = Some(every_batch(self.context.clock.now_in_seconds()));
        self.find_batch(&mut scan, |_| true).await
    }

    /// Returns whether this node's log has no write to a table that has been transactional since the movement at `epoch`
    /// began. Nor may the node have a late part of a restore to add to the table.
    ///
    /// No such write can be added (**BL4**), so the calls of one movement share one scan, and a call that is cancelled
    /// keeps its progress. If the movement has excused a node, the writes and hints for all others must be delivered too.
    pub(crate) async fn has_replayed(
        &self,
        table: TableId,
        epoch: Epoch,
    ) -> Result<bool, BatchLogError> {
        let metadata = self.context.current_metadata();
        let movement = metadata
            .movement
            .as_ref()
            .map_or(epoch, |movement| movement.id.min(epoch));
        let behind = metadata.catch_up.record(table, self.context.me());
        let is_restoring =
            behind.is_some_and(|behind| behind.reasons.contains(&BehindReason::Restore));
        if is_restoring
            || !metadata.absences.excused.is_empty() && !self.has_delivered(&metadata).await
        {
            return Ok(false);
        }
        let mut search = self.search.lock().await;
        if search
            .subject
            .is_some_and(|(_, current)| movement < current)
        {
            // A delayed request from a movement that has ended.
            return Ok(false);
        }
        if search.subject != Some((table, movement)) {
            self.wait_for_admitted().await?;
            *search = Search {
                subject: Some((table, movement)),
                scan: Some(every_batch(self.context.clock.now_in_seconds())),
            };
        }
        let found = self.find_batch(&mut search.scan, |row| {
            has_write(row, |written, _| written == table)
        });
        Ok(!found.await?)
    }

    /// Returns whether the writes that this node has begun so far have reached all nodes that are not excused (**TD3**).
    async fn has_delivered(&self, metadata: &Metadata) -> bool {
        let (context, absences) = (&self.context, &metadata.absences);
        let mut hosts: Vec<HostId> = metadata.present_nodes().map(|node| node.host_id).collect();
        hosts.retain(|host| !absences.is_excused(*host));
        // A write that is planned again ends the first wait once it is answered, which may take only one replica.
        for host in hosts.repeat(2) {
            if !wait_for_writes(context, host).await {
                return false;
            }
        }
        // The hints come last, because a write that has failed is a hint by now.
        let mut backlogs = context.engine().hint_summary().into_iter();
        let has_hints =
            backlogs.any(|backlog| backlog.hints > 0 && !absences.is_excused(backlog.target));
        if has_hints {
            self.writer.hint_store.hints().dispatch_soon();
        }
        !has_hints
    }

    /// Waits until every batch that this node has admitted so far is readable.
    async fn wait_for_admitted(&self) -> Result<(), EngineError> {
        let (context, open) = (&self.context, &self.writer.replica.open_batches);
        open.wait_for_submissions(&context.world).await;
        context
            .engine()
            .write_mark(batches_table_id(), TokenRange::FULL)
            .await?;
        Ok(())
    }

    /// Advances `scan` to the first page that has a wanted batch. Returns whether there is one.
    async fn find_batch(
        &self,
        scan: &mut Option<ReadCommand>,
        is_wanted: impl Fn(&Row) -> bool,
    ) -> Result<bool, BatchLogError> {
        let mut next = scan.clone();
        while let Some(page) = self.next_page(&mut next).await? {
            if page.iter().any(|(_, row)| is_wanted(row)) {
                return Ok(true);
            }
            scan.clone_from(&next);
        }
        Ok(false)
    }
}

/// Returns the command that reads the first page of the batch log.
fn every_batch(now: NowInSeconds) -> ReadCommand {
    ReadCommand {
        choice: None,
        table: batches_table_id(),
        epoch: Epoch::NONE,
        now,
        purge_before_secs: now.0,
        target: ReadTarget::Range(TokenRange::FULL),
        slices: vec![Slice::everything()],
        reversed: false,
        purpose: ReadPurpose::Maintenance,
        limits: Limits {
            rows: PAGE_COUNT_MAX,
            rows_per_partition: 1,
            reply_bytes: ReadBudget::new(16 << 20),
            tombstones: u32::MAX,
        },
        after: None,
        cells: None,
        omitted_rows_max: 0,
    }
}

#[cfg(test)]
mod tests;
