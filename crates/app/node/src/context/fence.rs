//! Keeps a replica that may have lost acknowledged writes out of all quorums.
//!
//! A fenced node refuses replica requests, and all coordinators, including itself, treat it as down.
//! `services/recovery.rs` repairs it and lifts the fence.
//!
//! The fence of a rebuild covers only one table (`tables.rs`). `blocked.rs` has the rules for a recovery that waits for
//! lost data, and `behind.rs` those for a replica that has lost nothing, but has missed work on a table.
//!
//! # Invariants
//!
//! * **FN1** A fenced node answers no client read, write, increment or Paxos round as a replica of a table that the
//!   fence covers. The only exception is for requests at level ONE after a power failure.
//! * **FN2** After a restart, a node answers a peer's reads and Paxos rounds only once it has checked its
//!   [`Lineage`] against the progress that this peer remembers.

mod behind;
mod blocked;
mod clones;
mod tables;

use super::cluster::ClusterView;
use super::forks::Forks;
use crate::context::peer_calls::PeerFailure;
use crate::context::state_files;
use crate::context::world::BlobError;
use crate::{Condition, NodeConfig, World};
use arc_swap::ArcSwapOption;
use bytes::Bytes;
use quorate_cluster::Level;
use quorate_data::{ReadCommand, ReadPurpose, ReadTarget};
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_gossip::{Generation, Lineage, Progress};
use quorate_internode::PeerRequest;
use quorate_paxos::Request;
use quorate_types::sync::lock;
use quorate_types::{Ballot, Epoch, FailureReason, HostId, RequestError, TableId, TokenRange};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;

/// The first format level at which a fence can be limited to a table, or admit requests at level ONE.
pub(crate) const PARTIAL_FENCES: Level = Level(5);

/// The state of the fence.
#[derive(Debug)]
pub(crate) struct Fence {
    /// Identifies this run in the lineage.
    pub(crate) incarnation: u64,
    /// Whether the whole node is fenced.
    is_raised: AtomicBool,
    /// Whether any node is rebuilding a table. Requests lock the state only then.
    has_table_fences: AtomicBool,
    /// Incremented after `is_raised` is set.
    times_raised: AtomicU64,
    /// The peers that **FN2** admits; `None` in the node's first run.
    checked_peers: ArcSwapOption<Vec<HostId>>,
    /// Whether an earlier process has used the data directory, which may therefore be a copy.
    pub(crate) is_restart: bool,
    /// Whether the metadata has had this process's addresses since it last fenced itself because they were replaced.
    pub(crate) was_registered: AtomicBool,
    state: Mutex<State>,
    /// Wakes the recovery service.
    pub(crate) work: Notify,
}

#[derive(Debug)]
struct State {
    cause: Option<Cause>,
    /// The table that this node is rebuilding. A wider fence does not clear it, because the table may be empty.
    table: Option<TableId>,
    /// The ranges of that table that may have been discarded.
    damaged: Vec<TokenRange>,
    /// The tables that peers are rebuilding.
    peer_tables: BTreeMap<HostId, TableId>,
    blocked: blocked::Blocked,
    /// Counts the events that invalidate a recovery in progress.
    attempt: u64,
    /// The ranges that this attempt has yet to repair, or `None` for all.
    unrepaired: Option<BTreeMap<TableId, Vec<TokenRange>>>,
    /// Counts the losses of writes that this run has learned of.
    losses: u64,
    /// Counts the fences of the whole node in this run.
    node_fences: u64,
    withholds_votes: bool,
    lineage: Lineage,
    /// The newest generation of a report that contradicted the lineage.
    contradicted: Generation,
}

/// The reason for a fence, with a description for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Any write or vote may be missing.
    LostWrites(String),
    /// One corrupt table is being fetched again, below [`PARTIAL_FENCES`].
    Rebuild(String),
    /// This corrupt table is being fetched again, and the others are served.
    Table(TableId, String),
}

/// A failure to record that recovery is complete.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FenceError {
    #[error(transparent)]
    Blob(#[from] BlobError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl Cause {
    pub(crate) fn description(&self) -> &str {
        let (Self::LostWrites(description)
        | Self::Rebuild(description)
        | Self::Table(_, description)) = self;
        description
    }
}

impl Fence {
    /// Adds this run to the lineage, and restores the fence of an unfinished recovery.
    pub(crate) async fn open<W: World>(
        world: &W,
        generation: Generation,
        epoch: Epoch,
        is_restart: bool,
    ) -> Result<Self, BlobError> {
        // An unreadable lineage contradicts every report, so the peers will fence this node.
        let stored = state_files::LINEAGE.load(world, |bytes| Lineage::decode(&bytes));
        let mut lineage = stored.ok().flatten().unwrap_or_default();
        let incarnation = world.random();
        lineage.begin(Progress {
            incarnation,
            generation,
            log_position: world.engine().log_position(),
            epoch,
        });
        world
            .persist_blob(state_files::LINEAGE.name, lineage.encode().into())
            .await?;
        let stored = state_files::FENCE.load(world, |bytes| {
            Some(tables::decode(&String::from_utf8_lossy(&bytes)))
        });
        let stored = match stored {
            Ok(stored) => stored.unwrap_or_default(),
            Err(error) => tables::StoredFence {
                reason: Some(error.to_string()),
                has_deleted_rows: true,
                ..tables::StoredFence::default()
            },
        };
        let table = stored.table;
        // A node that belongs to no cluster has acknowledged nothing.
        let reason = world
            .engine()
            .lost_writes()
            .or(stored.reason)
            .filter(|_| epoch != Epoch::NONE);
        if let Some(reason) = &reason {
            log_fence(reason);
        }
        Ok(Self {
            incarnation,
            is_raised: AtomicBool::new(reason.is_some()),
            has_table_fences: AtomicBool::new(table.is_some()),
            times_raised: AtomicU64::new((reason.is_some() || table.is_some()).into()),
            checked_peers: ArcSwapOption::from_pointee(is_restart.then(Vec::new)),
            is_restart,
            was_registered: AtomicBool::new(false),
            state: Mutex::new(State {
                attempt: 0,
                unrepaired: None,
                losses: u64::from(reason.is_some()),
                node_fences: u64::from(reason.is_some()),
                withholds_votes: reason.is_some(),
                cause: reason.map(Cause::LostWrites).or_else(|| {
                    table
                        .map(|table| Cause::Table(table, format!("table {table} is being rebuilt")))
                }),
                table,
                damaged: stored.damaged,
                peer_tables: BTreeMap::new(),
                blocked: blocked::Blocked::restore(stored.has_deleted_rows),
                lineage,
                contradicted: Generation::NONE,
            }),
            work: Notify::new(),
        })
    }

    /// Returns whether the whole node is fenced.
    #[inline]
    pub(crate) fn is_raised(&self) -> bool {
        self.is_raised.load(Ordering::Acquire)
    }

    pub(crate) fn times_raised(&self) -> u64 {
        self.times_raised.load(Ordering::Acquire)
    }

    /// Returns the cause of the fence, and the number of the recovery attempt that may lift it.
    pub(crate) fn cause(&self) -> Option<(Cause, u64)> {
        let state = lock(&self.state);
        Some((state.cause.clone()?, state.attempt))
    }

    /// Returns the number of times that this run has been fenced for lost writes.
    pub(crate) fn losses(&self) -> u64 {
        lock(&self.state).losses
    }

    /// Returns the number of times that the whole node has been fenced in this run.
    pub(crate) fn node_fences(&self) -> u64 {
        lock(&self.state).node_fences
    }

    /// Raises the fence and starts recovery over. A rebuild does not replace an existing fence.
    pub(crate) fn raise(&self, cause: Cause) {
        let mut state = lock(&self.state);
        let has_lost_writes = matches!(cause, Cause::LostWrites(_));
        if has_lost_writes && !matches!(state.cause, Some(Cause::LostWrites(_))) {
            // The operator has accepted the risk to the corrupt tables, not to all of them.
            state.blocked.lost_hosts.clear();
        }
        if has_lost_writes || state.cause.is_none() {
            if let Cause::Table(table, reason) = &cause {
                tracing::warn!(
                    reason,
                    "a table is fenced: this node counts towards none of its quorums until it is rebuilt"
                );
                state.table = Some(*table);
                self.has_table_fences.store(true, Ordering::Release);
            } else {
                log_fence(cause.description());
                state.node_fences += 1;
                self.is_raised.store(true, Ordering::Release);
            }
            state.cause = Some(cause);
            state.attempt += 1;
            // A corrupt table is complete until it is discarded.
            state.unrepaired = (!has_lost_writes).then(BTreeMap::new);
            state.losses += u64::from(has_lost_writes);
            state.withholds_votes |= has_lost_writes;
            self.times_raised.fetch_add(1, Ordering::Release);
            self.work.notify_one();
        }
    }

    /// Records the ranges that recovery has yet to repair. Returns `false` if the fence was raised again since
    /// `attempt` began.
    pub(crate) fn set_unrepaired(
        &self,
        attempt: u64,
        ranges: BTreeMap<TableId, Vec<TokenRange>>,
    ) -> bool {
        let mut state = lock(&self.state);
        if state.attempt == attempt {
            state.unrepaired = Some(ranges);
        }
        state.attempt == attempt
    }

    /// Returns whether the fence is raised and recovery has yet to repair any part of a range.
    pub(crate) fn is_recovering(&self, table: TableId, range: TokenRange) -> bool {
        let state = lock(&self.state);
        (self.is_raised() || state.table == Some(table))
            && state.unrepaired.as_ref().is_none_or(|tables| {
                let mut ranges = tables.get(&table).into_iter().flatten();
                ranges.any(|other| other.intersection(range).is_some())
            })
    }

    /// Returns whether a peer's report reveals a loss that is not known yet.
    pub(crate) fn reveals_loss(&self, report: Progress) -> bool {
        let mut state = lock(&self.state);
        if state.lineage.contains(report) {
            return false;
        }
        state.contradicted = state.contradicted.max(report.generation);
        !matches!(state.cause, Some(Cause::LostWrites(_)))
    }

    /// Returns the generations of the earlier runs of this data directory.
    pub(crate) fn earlier_generations(&self) -> Vec<Generation> {
        lock(&self.state).lineage.earlier_generations()
    }

    /// Returns whether the lineage has been checked against what `peer` remembers (**FN2**).
    pub(crate) fn has_checked(&self, peer: HostId) -> bool {
        let checked = self.checked_peers.load();
        checked
            .as_ref()
            .is_none_or(|checked| checked.binary_search(&peer).is_ok())
    }

    /// Returns whether this node is fenced, or has restarted and reached no peer. Only a peer can tell it that
    /// its data directory is an old copy.
    pub(crate) fn may_be_outdated(&self) -> bool {
        self.checked_peers
            .load()
            .as_deref()
            .is_some_and(Vec::is_empty)
            || self.is_raised()
    }

    pub(crate) fn mark_checked(&self, peer: HostId) {
        if !self.has_checked(peer) {
            self.checked_peers.rcu(|checked| {
                let mut checked = checked.as_deref().cloned()?;
                checked.insert(checked.partition_point(|other| *other < peer), peer);
                Some(checked.into())
            });
        }
    }

    /// Returns whether this node may have forgotten a vote in the metadata log.
    pub(crate) fn withholds_votes(&self) -> bool {
        lock(&self.state).withholds_votes
    }

    pub(crate) fn restore_votes(&self, attempt: u64) {
        let mut state = lock(&self.state);
        state.withholds_votes &= state.attempt != attempt;
    }

    /// Makes the fence survive a restart.
    pub(crate) async fn persist<W: World>(&self, world: &W) -> Result<(), BlobError> {
        let stored = tables::encode(&lock(&self.state));
        world
            .persist_blob(state_files::FENCE.name, stored.into())
            .await
    }

    /// Durably records that recovery is complete. `generation` is that of this run.
    pub(crate) async fn persist_recovery<W: World>(
        &self,
        world: &W,
        generation: Generation,
        attempt: u64,
    ) -> Result<(), FenceError> {
        let lineage = {
            let mut state = lock(&self.state);
            if state.attempt != attempt {
                return Ok(());
            }
            // A rebuild has repaired only one table.
            if matches!(state.cause, Some(Cause::LostWrites(_))) {
                let after_loss = Generation(state.contradicted.0.saturating_add(1));
                state.lineage.mark_repaired(generation.max(after_loss));
            }
            state.lineage.encode()
        };
        world
            .persist_blob(state_files::LINEAGE.name, lineage.into())
            .await?;
        world.engine().clear_lost_writes().await?;
        Ok(world
            .persist_blob(state_files::FENCE.name, Bytes::new())
            .await?)
    }

    /// Lifts the fence, unless it was raised again since `attempt` began.
    pub(crate) fn lift(&self, attempt: u64) {
        let mut state = lock(&self.state);
        if state.attempt == attempt {
            state.cause = None;
            state.table = None;
            state.damaged.clear();
            state.blocked.end_recovery();
            self.is_raised.store(false, Ordering::Release);
            tracing::info!("this node is no longer fenced and counts towards quorums again");
        }
    }
}

fn log_fence(reason: &str) {
    tracing::warn!(
        reason,
        "this node is fenced: it counts towards no quorum until it has repaired itself"
    );
}

/// Decides which requests the fence admits, from its state and from what this node knows about the cluster.
pub(crate) struct Fencing<W: World> {
    world: W,
    config: Arc<NodeConfig>,
    cluster: Arc<ClusterView>,
    fence: Arc<Fence>,
    forks: Arc<Forks<W>>,
}

impl<W: World> Fencing<W> {
    pub(super) fn new(
        world: &W,
        config: &Arc<NodeConfig>,
        cluster: &Arc<ClusterView>,
        fence: &Arc<Fence>,
        forks: &Arc<Forks<W>>,
    ) -> Self {
        Self {
            world: world.clone(),
            config: config.clone(),
            cluster: cluster.clone(),
            fence: fence.clone(),
            forks: forks.clone(),
        }
    }

    /// Fails if the peers follow a clone of this node. They ask only the clone about undelivered writes, so a
    /// write through this process could break a staleness bound.
    #[inline]
    pub(crate) fn check_not_superseded(&self) -> Result<(), RequestError> {
        if self.fence.is_raised() && self.cluster.gossip().is_superseded() {
            let message = "this node accepts no writes while another process runs with its host id; use another node";
            return Err(RequestError::Overloaded(message.to_owned()));
        }
        Ok(())
    }

    /// Fails if **FN1** or **FN2** forbids answering a peer's request.
    pub(crate) fn check_fence(
        &self,
        from: HostId,
        request: &PeerRequest,
    ) -> Result<(), PeerFailure> {
        let fence = &self.fence;
        let is_allowed = match request {
            PeerRequest::Gossip { .. }
            | PeerRequest::Report(_)
            | PeerRequest::MetadataSnapshot
            | PeerRequest::Metadata(Request::Learn { .. } | Request::Fetch { .. }) => true,
            // `--renew-metadata` asks with this ballot, which binds nobody, before it gossips.
            PeerRequest::Metadata(Request::Prepare { ballot, .. }) if *ballot == Ballot::NONE => {
                !fence.withholds_votes()
            }
            PeerRequest::Metadata(_) => self.may_vote() && fence.has_checked(from),
            _ if fence.is_raised() || fence.covers_table_of(request) => {
                self.passes_fence(from, request)
            }
            PeerRequest::Mutate(_) | PeerRequest::MutateChecked(_) | PeerRequest::Hint { .. } => {
                true
            }
            _ => fence.has_checked(from),
        };
        if is_allowed {
            return Ok(());
        }
        let message = if fence.cause().is_some() {
            "the replica is fenced until it has repaired itself"
        } else {
            "the replica has just restarted"
        };
        Err(PeerFailure::new(FailureReason::NodeDown, message))
    }

    /// Returns whether a request is allowed although the fence covers it.
    #[cold]
    fn passes_fence(&self, from: HostId, request: &PeerRequest) -> bool {
        if matches!(
            request,
            PeerRequest::ReadFenced(_) | PeerRequest::Mutate(_) | PeerRequest::MutateChecked(_)
        ) {
            return self.serves_level_one(self.cluster.me());
        }
        // If several replicas are fenced, they must repair each other.
        is_repair(request)
            && tables::table_of(request).is_some_and(|table| self.is_fenced_for(from, table))
    }

    /// Returns whether a node is fenced as a whole or for this table.
    fn is_fenced_for(&self, host: HostId, table: TableId) -> bool {
        let is_fenced = if host == self.cluster.me() {
            self.fence.is_raised()
        } else {
            let gossip = self.cluster.gossip();
            gossip
                .endpoint(host)
                .is_some_and(|state| Condition::Fenced.is_in(state))
        };
        is_fenced || self.fence.is_rebuilding(&self.cluster, host, table)
    }
}

/// Returns whether a request is part of anti-entropy repair.
fn is_repair(request: &PeerRequest) -> bool {
    match request {
        PeerRequest::Range { .. } | PeerRequest::Compare(_) | PeerRequest::Repair { .. } => true,
        PeerRequest::Read(command) => ReadCommand::decode(command.clone()).is_ok_and(|command| {
            matches!(
                command.target,
                ReadTarget::Range(_) | ReadTarget::PaxosStates(_)
            ) && command.purpose == ReadPurpose::Maintenance
        }),
        _ => false,
    }
}
