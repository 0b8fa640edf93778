//! The replica layer: reads and writes of this node's own data.
//!
//! [`LocalReplica`] serves local coordinators and peers alike. It checks that the plan of a request is still
//! valid (`admission.rs`), classifies each write (`write_kind.rs`), holds the Paxos acceptor for LWTs
//! (`acceptor.rs`) and the repair watermarks (`watermarks.rs`), detects superseded writes (`superseded.rs`),
//! and deletes ranges that move (`cleanup.rs`).

pub(crate) mod acceptor;
mod admission;
pub(crate) mod batch_record;
mod bulk_writes;
mod catalog_log;
pub(crate) mod cleanup;
mod diversion;
pub(crate) mod journal;
mod lag;
mod load;
pub(crate) mod markers;
pub(crate) mod open_batches;
mod outboxes;
mod participation;
pub(crate) mod queue_shares;
mod range_commands;
mod snapshot_copies;
pub(crate) mod storage_error;
mod superseded;
mod trailer;
pub(crate) mod urgent_sweeps;
pub(crate) mod watermarks;
pub(crate) mod write_group;
mod write_kind;

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::metrics::Dropped;
use acceptor::Acceptor;
use diversion::Diversion;
use markers::MarkerUpdate;
use queue_shares::{BUSY_PAUSE, is_busy};
use quorate_cluster::Access;
use quorate_data::paxos_state::outcomes_in;
use quorate_data::{DataReply, EncodedMutation, Mutation, ReadCommand, ReadPurpose, ReadTarget};
use quorate_engine::prelude::*;
use quorate_engine::{DiskAdmission, EngineError, ReadOrigin};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_types::{Deadline, FailureReason, HostId, NowInSeconds, TokenRange};
use std::future::Future;
use std::sync::Arc;
use tokio::sync::oneshot;
use watermarks::{RepairState, Watermarks};
use write_kind::WriteKind;

/// A mutation that has been applied, if the engine may hold newer data for one of its rows.
type Suspect = Option<Box<EncodedMutation>>;

/// A listener for the changes of local data that invalidate the counter values that this node has cached.
pub(crate) trait CounterListener<W: World>: Send + Sync {
    /// Called before a mutation that may delete counters is submitted.
    fn begin_deletion(&self);

    /// Called after that mutation has been applied or has failed.
    fn end_deletion(&self);

    /// Called after the old data of newly gained ranges has been deleted.
    fn ranges_cleared(&self, world: &W);
}

/// This node in its role as a replica: local reads and writes, Paxos state and repair watermarks.
pub(crate) struct LocalReplica<W: World> {
    context: Arc<NodeContext<W>>,
    acceptor: Acceptor,
    pub(crate) watermarks: Arc<Watermarks<W>>,
    pub(crate) participation: participation::Participation<W>,
    pub(crate) journals: journal::Journals<W>,
    pub(crate) snapshot_copies: snapshot_copies::SnapshotCopies<W>,
    counter_listener: Arc<dyn CounterListener<W>>,
    pub(crate) open_batches: Arc<open_batches::OpenBatches>,
    diversion: Diversion,
    pub(crate) queue_shares: queue_shares::QueueShares,
    pub(crate) urgent_sweeps: urgent_sweeps::UrgentSweeps,
    pub(crate) catalog_log: catalog_log::CatalogLog<W>,
    load: load::LoadSampler<W>,
    superseded_check: Arc<superseded::SupersededCheck<W>>,
}

impl<W: World> LocalReplica<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        acceptor: Acceptor,
        repair_state: RepairState,
        counter_listener: Arc<dyn CounterListener<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            acceptor,
            watermarks: Watermarks::new(context, repair_state),
            participation: participation::Participation::new(context),
            journals: journal::Journals::new(context),
            snapshot_copies: snapshot_copies::SnapshotCopies::new(context),
            counter_listener,
            open_batches: Arc::default(),
            diversion: Diversion::default(),
            queue_shares: queue_shares::QueueShares::default(),
            urgent_sweeps: urgent_sweeps::UrgentSweeps::default(),
            catalog_log: catalog_log::CatalogLog::new(context),
            load: load::LoadSampler::new(context),
            superseded_check: superseded::SupersededCheck::new(context),
        })
    }

    /// Returns the Paxos acceptor for LWTs.
    pub(crate) fn acceptor(&self) -> &Acceptor {
        &self.acceptor
    }

    /// Sends a replica, which may be this node, the data that a read found it to lack.
    pub(crate) async fn send_repair(
        self: &Arc<Self>,
        host: HostId,
        lacking: Mutation,
        read_at: NowInSeconds,
        deadline: Deadline,
    ) -> Result<(), PeerFailure> {
        let (table, rows) = (lacking.table, lacking.entries.len());
        for piece in self.context.split_mutation(lacking) {
            let piece = EncodedMutation::from(piece);
            loop {
                let sent = if host == self.context.me() {
                    self.apply_repair(piece.clone(), read_at).await
                } else {
                    let mutation = piece.bytes().clone();
                    let request = PeerRequest::Repair { mutation, read_at };
                    self.context
                        .calls
                        .ask_peer(host, request, deadline)
                        .await
                        .map(drop)
                };
                match sent {
                    Err(failure)
                        if is_busy(&failure) && !deadline.has_passed(self.context.now()) =>
                    {
                        self.context.world.sleep(BUSY_PAUSE).await;
                    }
                    Err(failure) => return Err(failure),
                    Ok(()) => break,
                }
            }
        }
        self.context.metrics.repaired(table, rows);
        Ok(())
    }

    /// Applies a mutation locally, unless a metadata change has invalidated its plan.
    pub(crate) async fn apply_planned(
        self: &Arc<Self>,
        access: Access,
        mutation: EncodedMutation,
    ) -> Result<(), PeerFailure> {
        let (reply_tx, reply_rx) = oneshot::channel();
        // The caller may have been dropped.
        self.apply_planned_then(access, mutation, |_, applied| {
            drop(reply_tx.send(applied.map(drop)));
        });
        reply_rx
            .await
            .unwrap_or_else(|_| Err(EngineError::Closed.into()))
    }

    /// Like [`Self::apply_planned`], but calls `on_complete` once, on any thread. The callback must not
    /// block.
    fn apply_planned_then(
        self: &Arc<Self>,
        access: Access,
        mutation: EncodedMutation,
        on_complete: impl FnOnce(&Arc<Self>, Result<Suspect, PeerFailure>) + Send + 'static,
    ) {
        let plan = (mutation.table, mutation.epoch);
        let range = || TokenRange::only(mutation.token());
        let Some(admitted) = self.admit_planned(access, plan, range) else {
            return on_complete(self, Err(PeerFailure::stale()));
        };
        let replica = self.clone();
        let admission = match access {
            Access::Read => DiskAdmission::Repairs,
            Access::Write => DiskAdmission::Everything,
        };
        self.submit(mutation, admission, move |applied, suspect| {
            let result = match applied {
                // The metadata may have changed during the write.
                Ok(()) if !replica.is_still_valid(admitted) => Err(PeerFailure::stale()),
                Ok(()) => Ok(suspect),
                Err(error) => Err(error.into()),
            };
            on_complete(&replica, result);
        });
    }

    /// Reads local data, unless a metadata change has invalidated the plan of the read.
    #[expect(
        clippy::manual_async_fn,
        reason = "an async fn would hold the command twice"
    )]
    pub(crate) fn read_for(
        &self,
        origin: ReadOrigin,
        mut command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, PeerFailure>> {
        async move {
            if self.snapshot_copies.includes(command.table) {
                return Box::pin(self.snapshot_copies.read(origin, command)).await;
            }
            let range = || command.target.tokens();
            let plan = (command.table, command.epoch);
            let admitted = self.admit_planned(Access::Read, plan, range);
            let admitted = admitted.ok_or_else(PeerFailure::stale)?;
            let is_for_client = command.purpose == ReadPurpose::Client;
            if is_for_client {
                self.context.fencing.check_not_behind(plan)?;
            }
            let sample = match command.target {
                ReadTarget::Partition(_) => self.load.begin_sample(),
                _ => None,
            };
            let is_measurement = matches!(command.target, ReadTarget::Growth(..));
            self.watermarks.limit_purge_cutoff_in_place(&mut command);
            let reply = self
                .context
                .engine()
                .read_for(origin, command)
                .await
                .map_err(PeerFailure::of_read)?;
            self.load.end_sample(sample);
            if is_measurement {
                let limit = self.context.config.row_bytes_max;
                self.urgent_sweeps.on_measured(plan.0, &reply, limit);
            }
            // FN1: a read that was planned before the fence can run long after it, on a slow disk or as a failover.
            if self.context.fence.has_emptied(plan.0) && is_for_client {
                return Err(PeerFailure::new(
                    FailureReason::NodeDown,
                    "the replica was fenced during the read",
                ));
            }
            // Unlike a write, a read needs no memory barrier before this check.
            let epoch = self
                .context
                .cluster
                .with_metadata(|metadata| metadata.epoch);
            if epoch != admitted.known && !self.is_still_valid(admitted) {
                return Err(PeerFailure::stale());
            }
            Ok(reply)
        }
    }

    /// Reads from a replica, which may be this node.
    pub(crate) async fn read_from(
        &self,
        host: HostId,
        command: &ReadCommand,
        deadline: Deadline,
    ) -> Result<DataReply, PeerFailure> {
        if host == self.context.me() {
            return self.read_for(ReadOrigin::Node, command.clone()).await;
        }
        let request = PeerRequest::Read(command.encode());
        match self.context.calls.ask_peer(host, request, deadline).await? {
            PeerReply::Data(rows) => DataReply::decode(rows).map_err(PeerFailure::corrupt),
            _ => Err(PeerFailure::corrupt("the replica's reply contains no data")),
        }
    }

    /// Checks that the disk has space for this class of write. A mutation that only deletes needs less.
    fn check_disk_space(
        &self,
        mutation: &Mutation,
        kind: &WriteKind,
        wanted: DiskAdmission,
    ) -> Result<(), EngineError> {
        let wanted = match kind {
            WriteKind::PaxosState(Some(marker)) => marker.admission(&self.context, wanted),
            _ => wanted,
        };
        let admission = self.context.engine().disk_admission();
        let wanted = if admission < wanted && mutation.only_deletes() {
            DiskAdmission::Deletions
        } else {
            outboxes::disk_admission(mutation.table, wanted)
        };
        admission
            .check(wanted)
            .inspect_err(|_| self.context.metrics.dropped(Dropped::DiskFull))
    }

    /// Applies a mutation locally without checking its plan.
    pub(crate) fn apply_here(
        self: &Arc<Self>,
        mutation: EncodedMutation,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static {
        let (reply_tx, reply_rx) = oneshot::channel();
        // The caller may have been dropped.
        self.apply_here_then(mutation, DiskAdmission::Everything, |applied| {
            drop(reply_tx.send(applied));
        });
        async move { reply_rx.await.unwrap_or(Err(EngineError::Closed)) }
    }

    /// Like [`Self::apply_here`], but calls `on_complete` once, on any thread. The callback must not block.
    pub(crate) fn apply_here_then(
        self: &Arc<Self>,
        mutation: EncodedMutation,
        admission: DiskAdmission,
        on_complete: impl FnOnce(Result<(), EngineError>) + Send + 'static,
    ) {
        self.submit(mutation, admission, |applied, _| on_complete(applied));
    }

    /// Passes a mutation to the engine, unless it is refused or diverted.
    fn submit(
        self: &Arc<Self>,
        mutation: EncodedMutation,
        admission: DiskAdmission,
        on_complete: impl FnOnce(Result<(), EngineError>, Suspect) + Send + 'static,
    ) {
        let context = &self.context;
        let kind = context
            .cluster
            .with_metadata(|metadata| WriteKind::of(&mutation, metadata));
        if let Err(full) = self.check_disk_space(&mutation, &kind, admission) {
            return on_complete(Err(full), None);
        }
        if admission == DiskAdmission::Everything
            && let Some(guard) = self.diversion.admit(&mutation, &kind)
        {
            let on_stored = Box::new(|stored| on_complete(stored, None));
            return Diversion::store(context, &mutation, guard, on_stored);
        }
        match kind {
            WriteKind::Plain => context.world.apply_with_callback(mutation, on_complete),
            WriteKind::CounterDeletion => {
                let replica = self.clone();
                self.counter_listener.begin_deletion();
                context
                    .world
                    .apply_with_callback(mutation, move |applied, _| {
                        replica.counter_listener.end_deletion();
                        on_complete(applied, None);
                    });
            }
            WriteKind::PaxosState(marker) => {
                self.apply_paxos_state(mutation, marker, |applied| on_complete(applied, None));
            }
            WriteKind::BatchRecord => {
                let on_stored = Box::new(|stored| on_complete(stored, None));
                self.open_batches.submit(context, mutation, on_stored);
            }
        }
    }

    /// Applies a mutation with Paxos state, and tells the acceptor of the outcomes in it.
    fn apply_paxos_state(
        self: &Arc<Self>,
        mutation: EncodedMutation,
        marker: Option<Box<MarkerUpdate>>,
        on_complete: impl FnOnce(Result<(), EngineError>) + Send + 'static,
    ) {
        let replica = self.clone();
        let outcomes = outcomes_in(&mutation, &self.context.identity().datacenter);
        let results = marker.as_ref().map_or_default(|marker| marker.results());
        let on_applied = move |applied: Result<(), EngineError>| {
            if applied.is_ok() {
                replica.acceptor.note_results(&replica, &results);
                replica.acceptor.note(&replica, outcomes);
            }
            on_complete(applied);
        };
        match marker {
            Some(marker) => marker.apply(self, mutation, Box::new(on_applied)),
            None => self
                .context
                .world
                .apply_with_callback(mutation, |applied, _| on_applied(applied)),
        }
    }
}
