//! The metadata log: this node's roles as acceptor and learner, and the log's storage. `propose.rs` has the proposer.
//!
//! # Invariants
//!
//! * **ML1** Nothing is promised, accepted or applied before its record is durable.
//! * **ML2** Entries are applied in order, each exactly once. The resulting state is published as one immutable
//!   snapshot.
//! * **ML3** An entry that cannot be applied is neither accepted nor learned, so startup never finds a log that it must
//!   reject.
//! * **ML4** A change that could not be made durable has no effect: the next attempt starts from the same state.
//!
//! `records.rs` defines the disk format, `legacy.rs` reads the oldest format, and `format.rs` detects newer ones.

mod ancestry;
mod apply_cache;
mod describe;
pub(crate) mod drain;
mod errors;
mod fetch;
mod format;
mod legacy;
mod majority;
mod propose;
mod records;
mod recovery;
mod renewal;
mod votes;

pub use drain::DrainError;
pub use errors::{CorruptLog, EntryError, InvalidEntry, LoadError, LogWriteError, NewerFormat};
pub(crate) use fetch::TransferTimeout;
pub use fetch::fetch_snapshot;
pub use format::check_format;
pub use renewal::{Renewal, RenewalError};
pub(crate) use votes::VoteRecovery;

use crate::World;
use crate::context::events::EventStore;
use crate::context::peer_calls::{EpochListener, PeerFailure};
use crate::context::world::BlobError;
use crate::context::{NodeContext, state_files};
use crate::membership::departure::DepartureTracker;
use crate::membership::patterns::PatternCompiler;
use apply_cache::ApplyCache;
use arc_swap::ArcSwapOption;
use bytes::Bytes;
use futures_util::future::{BoxFuture, Either, select};
use quorate_cluster::{
    Access, Change, LegacyEntry, Metadata, RESTART_HOLD, Refused, SnapshotCause, TableSchema,
    Transformation, system_tables,
};
use quorate_engine::SnapshotRequest;
use quorate_engine::prelude::*;
use quorate_gossip::ApplicationState;
use quorate_internode::PeerReply;
use quorate_paxos::{Disagreement, Record, Reply, Request, SlotLog};
use quorate_types::{Epoch, FailureReason, HostId, RequestError, TableId};
use records::{ENTRIES_MAX, EntryHeader, LogFile};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Mutex, Notify};

/// The blob with the log's records.
const LOG_BLOB: &str = state_files::METADATA_LOG.name;
/// The blob with the snapshot that replaces older entries.
pub(crate) const STATE_BLOB: &str = state_files::METADATA_STATE.name;
/// The timeout of a Paxos round. A proposer lengthens it after each round that times out.
const ROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after entries could not be fetched from a peer.
const FETCH_RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The pause after the engine failed to apply a metadata change, for example for lack of disk space.
pub(crate) const ENGINE_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The interval at which the disk is tested while a new epoch is being applied.
const DISK_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The reason why a transformation was not committed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// The transformation is invalid in the current state. Nothing was written.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// Too few metadata replicas are up, or have replied in time.
    #[error(
        "{}; {}",
        describe_shortfall(*answered, *needed, missing, awaited),
        if *is_proposed { "the change may still be applied" } else { "the change was not made" }
    )]
    NoMajority {
        /// Replicas that answered.
        answered: u32,
        /// Replicas needed.
        needed: u32,
        /// The names of the replicas that are down or silent.
        missing: String,
        /// If a majority is responsive, the names of those whose votes had not arrived at the deadline.
        awaited: String,
        /// Whether an acceptor may have the transformation, so that it may still be committed.
        is_proposed: bool,
    },
    /// These members have not been heard from since the cluster restarted. Nothing was written.
    #[error(
        "the cluster has just restarted, and {0} may have newer metadata; start the missing nodes, or retry when \
         a majority has been up for {secs} seconds",
        secs = RESTART_HOLD.as_secs()
    )]
    Unconfirmed(String),
    /// The change needs a drain, which has failed. Nothing was changed.
    #[error(transparent)]
    Drain(DrainError),
    /// The described fork prevents the change. Nothing was written.
    #[error("{0}")]
    Forked(String),
    /// Concurrent proposals used up the timeout. The transformation may still be committed.
    #[error(
        "the change timed out because of concurrent schema or topology changes; it may still be applied"
    )]
    Overtaken,
    /// A write to this node's disk failed. A retry may succeed.
    #[error("the metadata log cannot be written: {0}")]
    Disk(LogWriteError),
    /// The entry is not valid for this node's log.
    #[error(transparent)]
    Entry(EntryError),
    /// This node has committed another value in the same slot.
    #[error(transparent)]
    Disagreement(Disagreement),
    /// This node has lost its promises for some slots, and does not vote on them.
    #[error(
        "this node does not vote on metadata changes until the other nodes have committed entry {until} of the metadata log"
    )]
    Silent {
        /// The last such slot.
        until: Epoch,
    },
}

/// Returns the cause of [`CommitError::NoMajority`] and its remedy.
fn describe_shortfall(answered: u32, needed: u32, missing: &str, awaited: &str) -> String {
    let counts = format!("{answered} of the {needed} required metadata replicas responded");
    if !awaited.is_empty() {
        return format!(
            "the change timed out in the metadata log: {counts}; it waited for {awaited}, which may have a slow disk or \
             link, or still be applying an earlier change, such as the snapshot of a dropped or truncated table; retry later"
        );
    }
    let names = if missing.is_empty() {
        String::new()
    } else {
        format!(" ({missing})")
    };
    format!(
        "the metadata log has no majority: {counts}; start the metadata replicas that are down{names}, or see \
         `quorate admin recover --help` if they are permanently lost"
    )
}

impl From<CommitError> for RequestError {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Refused(refused) => match refused {
                Refused::AlreadyExists { keyspace, table } => {
                    Self::AlreadyExists { keyspace, table }
                }
                Refused::Invalid(message) | Refused::Node(message) => Self::Invalid(message),
                Refused::Config(message) => Self::Config(message),
                unknown @ Refused::SyntaxUnknownProperty(_) => Self::Syntax(unknown.to_string()),
                Refused::Syntax(message) => Self::Syntax(message),
                Refused::Unauthorized(message) => Self::Unauthorized(message),
                undrained @ Refused::NeedsDrain(_) => Self::Overloaded(undrained.to_string()),
            },
            CommitError::Drain(DrainError::NoMajority(unavailable)) => unavailable,
            // This is the one kind of error that is definite, temporary, and shown with its message by every driver.
            CommitError::Drain(DrainError::TimedOut)
            | CommitError::Unconfirmed(_)
            | CommitError::Forked(_)
            | CommitError::NoMajority {
                is_proposed: false, ..
            } => Self::Overloaded(error.to_string()),
            other => Self::Server(other.to_string()),
        }
    }
}

/// The local copy of the metadata log, and the state for proposing and fetching entries.
#[derive(Debug)]
pub(crate) struct MetadataLog {
    state: Mutex<LogState>,
    cache: ApplyCache,
    /// Held while this node proposes a change. Two local proposals would only preempt each other.
    proposer_lock: Mutex<()>,
    /// The largest epoch observed. `fetching` is set while a task catches up with it.
    observed_epoch_max: AtomicU64,
    fetching: AtomicBool,
    /// The next metadata, while the engine is applying it.
    upcoming: ArcSwapOption<Metadata>,
    /// Notified when a new epoch is upcoming or published, or when fetching one has failed.
    pub(crate) moved: Notify,
    /// Held for reading while a restore changes a staging table, and for writing while a node that the restore has left
    /// out publishes that table (**RS3**).
    pub(crate) staging: tokio::sync::RwLock<()>,
}

impl MetadataLog {
    /// Locks the log, so that no epoch is published meanwhile. Like every user of this lock, the caller must
    /// run on its own task.
    pub(crate) async fn lock(&self) -> impl Sized {
        self.state.lock().await
    }
}

#[derive(Debug)]
struct LogState {
    log: SlotLog,
    /// The contents of the log file.
    records: LogFile,
    /// The entries that this process applied recently, by id, with their changes.
    applied: BTreeMap<u64, (Epoch, Change)>,
}

/// Returns the latest metadata state that a node has stored.
///
/// # Errors
/// [`LoadError`].
pub fn recorded_metadata(
    load_blob: impl Fn(&str) -> Result<Option<Bytes>, BlobError>,
) -> Result<Metadata, LoadError> {
    recover(load_blob, "").map(|(metadata, _)| metadata)
}

/// Returns the tables that an engine holds: user tables, node-local system tables, staging tables and snapshot copies.
pub fn engine_tables(metadata: &Metadata) -> Vec<Arc<TableSchema>> {
    let users = metadata
        .keyspaces
        .values()
        .flat_map(|keyspace| keyspace.tables.values().cloned());
    users
        .chain(system_tables(metadata))
        .chain(metadata.backups.staging_schemas())
        .chain(metadata.backups.snapshot_copy_schemas(&metadata.catch_up))
        .collect()
}

/// Returns the snapshots that an engine holds.
pub fn engine_snapshots(metadata: &Metadata) -> Vec<SnapshotRequest> {
    let requests = metadata
        .backups
        .snapshots
        .iter()
        .map(|(epoch, snapshot)| SnapshotRequest {
            epoch: *epoch,
            is_automatic: !matches!(
                snapshot.cause,
                SnapshotCause::Manual | SnapshotCause::Backup
            ),
            are_tables_dropped: snapshot
                .tables
                .iter()
                .all(|table| metadata.table_by_id(table.id).is_none()),
            tables: snapshot
                .tables
                .iter()
                .map(|table| (table.id, table.truncated))
                .collect(),
        });
    requests.collect()
}

/// Returns whether a node's stored metadata belongs to a cluster. Corrupt metadata is assumed to.
pub fn knows_cluster(load_blob: impl Fn(&str) -> Result<Option<Bytes>, BlobError>) -> bool {
    recover(load_blob, "").map_or(true, |(metadata, _)| metadata.epoch != Epoch::NONE)
}

/// Reads the log and replays it.
///
/// # Errors
/// [`LoadError`].
pub(crate) fn recover(
    load_blob: impl Fn(&str) -> Result<Option<Bytes>, BlobError>,
    cluster_name: &str,
) -> Result<(Metadata, MetadataLog), LoadError> {
    check_format(&load_blob)?;
    read_files(load_blob, cluster_name).map_err(LoadError::Corrupt)
}

/// Replaces the stored state `own` with that of another history. A crash leaves one of the two, without any votes.
pub(crate) async fn replace_stored<W: World>(
    world: &W,
    own: &Metadata,
    adopted: &Metadata,
) -> Result<(), BlobError> {
    world.persist_blob(STATE_BLOB, own.encode()).await?;
    world
        .persist_blob(LOG_BLOB, LogFile::default().encode())
        .await?;
    world.persist_blob(STATE_BLOB, adopted.encode()).await
}

fn read_files(
    load_blob: impl Fn(&str) -> Result<Option<Bytes>, BlobError>,
    cluster_name: &str,
) -> Result<(Metadata, MetadataLog), CorruptLog> {
    let mut metadata = match state_files::METADATA_STATE.load_from(&load_blob, Some)? {
        Some(bytes) => Metadata::decode(&bytes)?,
        None => Metadata::empty(cluster_name),
    };
    let mut records = match state_files::METADATA_LOG.load_from(&load_blob, Some)? {
        Some(bytes) => LogFile::decode(bytes.clone())
            .or_else(|corruption| legacy::convert(bytes, metadata.cluster_id).ok_or(corruption))?,
        None => LogFile::default(),
    };
    let mut log = records.log()?;
    // After a crash between the two writes of a snapshot, the state is durable but the log's floor is not.
    let jump = log.install_snapshot(metadata.epoch);
    if let Some(floor) = jump.record() {
        records.add(floor.clone());
    }
    while let Some(value) = log.entry(metadata.epoch.next()) {
        (metadata, _, _) = apply(&metadata, value)?;
    }
    if metadata.epoch < log.last() {
        return Err(CorruptLog::Incomplete {
            replayed: metadata.epoch,
            last: log.last(),
        });
    }
    let observed_epoch_max = AtomicU64::new(metadata.epoch.0);
    let state = LogState {
        log,
        records,
        applied: BTreeMap::new(),
    };
    let log = MetadataLog {
        state: Mutex::new(state),
        cache: ApplyCache::default(),
        proposer_lock: Mutex::new(()),
        observed_epoch_max,
        fetching: AtomicBool::new(false),
        upcoming: ArcSwapOption::empty(),
        moved: Notify::new(),
        staging: tokio::sync::RwLock::default(),
    };
    Ok((metadata, log))
}

/// Applies an entry, and returns the new state, the change and the entry's id. The proposer applied the entry
/// to the same state, so it fails here only if it comes from another cluster or a newer build.
fn apply(metadata: &Metadata, value: &[u8]) -> Result<(Metadata, Change, u64), EntryError> {
    let epoch = metadata.epoch.next();
    let refused = |reason: InvalidEntry| EntryError { epoch, reason };
    let (entry, body) = EntryHeader::split(value).map_err(refused)?;
    if !metadata.cluster_id.admits(entry.cluster) {
        return Err(refused(InvalidEntry::OtherCluster(entry.cluster)));
    }
    let head = metadata.history.head();
    if head != 0 && entry.parent != head {
        return Err(refused(InvalidEntry::OtherHistory)); // FK2
    }
    let corrupt = |error| refused(InvalidEntry::Corrupt(error));
    let applied = match LegacyEntry::decode(body).map_err(corrupt)? {
        Some(legacy) => metadata.apply_legacy(&legacy),
        None => metadata.apply(&Transformation::decode(body).map_err(corrupt)?),
    };
    let (mut next, change) = applied.map_err(|error| refused(InvalidEntry::Refused(error)))?;
    if next.epoch != epoch || next.cluster_id != entry.cluster {
        return Err(refused(InvalidEntry::WrongResult));
    }
    // Entries from builds without the chain have random bytes here. Hashing them would start the chain wherever a node's
    // replay starts, which differs between nodes.
    if entry.parent == head {
        next.extend_history(value);
    }
    Ok((next, change, entry.id))
}

/// The error of a [`MetadataListener`], whose concrete type belongs to a higher layer.
pub(crate) type ListenerError = Box<dyn std::error::Error + Send + Sync>;

/// Prepares local data for new metadata.
pub(crate) trait MetadataListener: Send + Sync {
    /// Called before `metadata` becomes visible to requests, and again until it succeeds.
    fn before_publish<'a>(
        &'a self,
        metadata: &'a Metadata,
    ) -> BoxFuture<'a, Result<(), ListenerError>>;

    /// Called before the engine exports the new snapshots of `metadata`.
    fn before_export<'a>(&'a self, metadata: &'a Metadata) -> BoxFuture<'a, ()>;
}

impl<W: World> EpochListener for MetadataService<W> {
    fn peer_is_ahead(self: Arc<Self>, peer: HostId, epoch: Epoch) {
        self.observe_epoch(peer, epoch);
    }
}

/// The service that replicates the metadata log and publishes each new epoch.
pub struct MetadataService<W: World> {
    pub(super) context: Arc<NodeContext<W>>,
    departure_tracker: Arc<DepartureTracker<W>>,
    log: MetadataLog,
    listener: Box<dyn MetadataListener>,
    events: EventStore,
    transfers: fetch::Transfers,
    own_drains: drain::OwnDrains,
    pub(crate) patterns: PatternCompiler,
}

impl<W: World> MetadataService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        departure_tracker: &Arc<DepartureTracker<W>>,
        log: MetadataLog,
        listener: Box<dyn MetadataListener>,
    ) -> Arc<Self> {
        let service = Arc::new(Self {
            context: context.clone(),
            departure_tracker: departure_tracker.clone(),
            log,
            listener,
            events: EventStore::default(),
            transfers: fetch::Transfers::default(),
            own_drains: drain::OwnDrains::default(),
            patterns: PatternCompiler::default(),
        });
        let weak: Weak<Self> = Arc::downgrade(&service);
        context.calls.set_epoch_listener(weak);
        service
    }

    /// Returns the event history, to which this service adds the changes of the metadata.
    pub(crate) fn events(&self) -> &EventStore {
        &self.events
    }

    /// Returns the local copy of the metadata log.
    pub(crate) fn log(&self) -> &MetadataLog {
        &self.log
    }

    /// Returns the timeout for the round that follows one that timed out. A round syncs twice on each replica, so
    /// with slow disks no round of a fixed length may ever finish.
    fn longer_round_timeout(&self, timeout: Duration) -> Duration {
        let longest = self.context.config.metadata_timeout.max(ROUND_TIMEOUT);
        longest.min(timeout * 3)
    }

    /// Answers a proposer or a follower (**ML1**).
    pub(crate) async fn answer_metadata(self: &Arc<Self>, request: Request) -> PeerReply {
        let reply = async {
            if matches!(request, Request::Propose { .. }) {
                self.check_confirmed()?;
            }
            self.answer_log(request).await
        };
        match reply.await {
            Ok(reply) => PeerReply::Metadata(reply),
            Err(error) => PeerReply::Failed {
                reason: FailureReason::Unknown,
                message: error.to_string(),
            },
        }
    }

    async fn answer_log(self: &Arc<Self>, request: Request) -> Result<Reply, CommitError> {
        let service = self.clone();
        let answer = self
            .context
            .on_own_task(async move { service.answer_locked(request).await })
            .await;
        answer.unwrap_or_else(|| Err(CommitError::Disk(LogWriteError::ShuttingDown)))
    }

    async fn answer_locked(self: &Arc<Self>, request: Request) -> Result<Reply, CommitError> {
        let context = &self.context;
        let mut state = self.log.state.lock().await;
        let next = match &request {
            Request::Learn { slot, value } | Request::Propose { slot, value, .. }
                if *slot == state.log.next() =>
            {
                let applied = self.log().cache.apply(&context.current_metadata(), value); // ML3
                Some(applied.map_err(CommitError::Entry)?)
            }
            Request::Learn { .. }
            | Request::Propose { .. }
            | Request::Prepare { .. }
            | Request::Fetch { .. } => None,
        };
        let silent = state.records.silent_until;
        if matches!(&request, Request::Prepare { slot, .. } | Request::Propose { slot, .. } if *slot <= silent)
        {
            return Err(CommitError::Silent { until: silent });
        }
        let learned = match &request {
            Request::Learn { value, .. } => Some(value.clone()),
            Request::Propose { .. } | Request::Prepare { .. } | Request::Fetch { .. } => None,
        };
        let mut log = state.log.clone();
        let answer = log.answer(request).map_err(CommitError::Disagreement)?;
        if let Some(record) = answer.record() {
            self.persist(&mut state, log, record.clone()).await?;
            if let (Some(entry), Some((metadata, change, id))) = (learned, next) {
                self.report_entry(&metadata, &entry, &change);
                self.publish_entry(&mut state, metadata, change, id).await;
            }
        }
        Ok(answer.once_durable())
    }

    /// Persists a changed log, and only then makes it current (**ML4**).
    async fn persist(
        &self,
        state: &mut LogState,
        log: SlotLog,
        record: Record,
    ) -> Result<(), CommitError> {
        let mut records = state.records.clone();
        records.add(record);
        let written = self.write_blob(LOG_BLOB, records.encode()).await;
        written.map_err(|error| {
            tracing::error!(error = error.to_string(), "failed to write the metadata log; this node cannot apply schema or topology changes");
            CommitError::Disk(error.into())
        })?;
        (state.log, state.records) = (log, records);
        Ok(())
    }

    /// Publishes the state after an entry that was just learned (**ML2**).
    async fn publish_entry(
        self: &Arc<Self>,
        state: &mut LogState,
        metadata: Metadata,
        change: Change,
        id: u64,
    ) {
        assert!(
            metadata.epoch == state.log.last(),
            "ML2: the state is at the log's last entry"
        );
        state.applied.insert(id, (metadata.epoch, change));
        if state.applied.len() > ENTRIES_MAX as usize {
            let oldest = state
                .applied
                .iter()
                .min_by_key(|(_, (epoch, _))| *epoch)
                .map(|(id, _)| *id);
            oldest.and_then(|id| state.applied.remove(&id));
        }
        if state.log.last().0 - state.log.floor().0 > 2 * state.records.entries_to_keep()
            && let Err(error) = self.compact_log(state, &metadata).await
        {
            tracing::warn!(%error, "failed to trim the metadata log; old entries are kept until the next attempt");
        }
        self.publish_and_probe_disk(state, metadata).await;
    }

    /// Publishing can wait for the disk in many places, and a large change is slow on a healthy disk too. Writing the
    /// unchanged log meanwhile tells the two cases apart.
    async fn publish_and_probe_disk(self: &Arc<Self>, state: &LogState, metadata: Metadata) {
        let mut publishing = Box::pin(self.publish(metadata));
        loop {
            let pause = pin!(async { self.context.world.sleep(DISK_PROBE_INTERVAL).await });
            if let Either::Left(_) = select(&mut publishing, pause).await {
                return;
            }
            let probe = pin!(self.write_blob(LOG_BLOB, state.records.encode()));
            if let Either::Left(((), probe)) = select(&mut publishing, probe).await {
                // The write must end before the log changes. Only its duration matters.
                drop(probe.await);
                return;
            }
        }
    }

    /// Writes a file of the log, which must be locked. If that takes too long, the node reports a stalled disk.
    async fn write_blob(&self, name: &'static str, bytes: Bytes) -> Result<(), BlobError> {
        let context = &self.context;
        let _write = context.silence.begin_metadata_write(context.now());
        context.world.persist_blob(name, bytes).await
    }

    /// Writes a snapshot and removes old entries.
    async fn compact_log(
        &self,
        state: &mut LogState,
        metadata: &Metadata,
    ) -> Result<(), CommitError> {
        self.persist_state(metadata.encode()).await?;
        let mut log = state.log.clone();
        let kept = state.records.entries_to_keep();
        let cut = log.truncate_below(Epoch(metadata.epoch.0.saturating_sub(kept)));
        match cut.record() {
            Some(floor) => self.persist(state, log, floor.clone()).await,
            None => Ok(()),
        }
    }

    async fn persist_state(&self, bytes: Bytes) -> Result<(), CommitError> {
        let written = self.write_blob(STATE_BLOB, bytes).await;
        written.map_err(|error| CommitError::Disk(error.into()))
    }

    /// Retries until the engine has created all tables.
    async fn retry_engine_schema(self: Arc<Self>) {
        loop {
            self.context.world.sleep(ENGINE_RETRY_PAUSE).await;
            // Hold the log's lock, so that this schema cannot overwrite a newer one.
            let _state = self.log.state.lock().await;
            if self
                .apply_schema_to_engine(&self.context.current_metadata())
                .await
            {
                return;
            }
        }
    }

    /// Returns the encoded state, for a node that has none or is too far behind.
    pub(crate) fn metadata_snapshot(&self) -> PeerReply {
        let metadata = self.context.current_metadata();
        let known = metadata.epoch != Epoch::NONE;
        PeerReply::MetadataSnapshot(known.then(|| metadata.encode()))
    }

    /// Installs a snapshot from a peer if it is newer than the local state.
    pub(crate) async fn install_snapshot(
        self: &Arc<Self>,
        bytes: &Bytes,
    ) -> Result<(), CommitError> {
        self.install_state(bytes, None).await
    }

    /// Installs a newer state. If it was derived from the epoch `made_from`, that must still be the latest
    /// epoch.
    async fn install_state(
        self: &Arc<Self>,
        bytes: &Bytes,
        made_from: Option<Epoch>,
    ) -> Result<(), CommitError> {
        let metadata =
            Metadata::decode(bytes).map_err(|corruption| CommitError::Disk(corruption.into()))?;
        let name = &self.context.config.cluster_name;
        if metadata.cluster_name != *name {
            return Err(CommitError::Refused(Refused::Node(format!(
                "this node's cluster_name is '{name}', but a seed belongs to cluster '{}'; check cluster_name and seeds",
                metadata.cluster_name
            ))));
        }
        let mut state = self.log.state.lock().await;
        let mine = self.context.current_metadata().cluster_id;
        if !mine.admits(metadata.cluster_id) {
            return Err(CommitError::Refused(Refused::Node(format!(
                "two clusters are named '{name}': this node belongs to {mine}, but a seed belongs to {}; check the seeds setting",
                metadata.cluster_id
            ))));
        }
        if metadata.is_forked_from(&self.context.current_metadata()) {
            return Err(CommitError::Forked(PeerFailure::forked().message)); // FK2
        }
        if made_from.is_some_and(|epoch| epoch != state.log.last()) {
            return Err(CommitError::Overtaken);
        }
        let mut log = state.log.clone();
        let installed = log.install_snapshot(metadata.epoch);
        let Some(floor) = installed.record() else {
            return Ok(()); // Known here already.
        };
        self.persist_state(bytes.clone()).await?;
        self.persist(&mut state, log, floor.clone()).await?;
        installed.once_durable();
        self.publish_and_probe_disk(&state, metadata).await;
        Ok(())
    }

    /// Starts fetching the missing entries from a peer, if its epoch is newer than this node's.
    pub(crate) fn observe_epoch(self: &Arc<Self>, from: HostId, epoch: Epoch) {
        let log = &self.log;
        if epoch <= self.context.epoch() || from == self.context.me() {
            return;
        }
        log.observed_epoch_max.fetch_max(epoch.0, Ordering::Relaxed);
        if log.fetching.swap(true, Ordering::AcqRel) {
            return;
        }
        let service = self.clone();
        self.context.world.spawn(async move {
            let source =
                fetch::choose_source(&service.context.peers, &service.context.world, from, epoch);
            service.catch_up_with(source).await;
            let is_behind = service.context.epoch() < epoch;
            if is_behind {
                // The entries could not be fetched or applied. Pause, because every message would trigger
                // another attempt.
                service.context.world.sleep(FETCH_RETRY_PAUSE).await;
            }
            service.log.fetching.store(false, Ordering::Release);
            if is_behind {
                // A waiter may know another peer to fetch from.
                service.log.moved.notify_waiters();
            }
        });
    }

    /// Waits, for a limited time, until this node has caught up with the `epoch` of the peer `from`. Returns
    /// whether it has.
    pub(crate) async fn catch_up_to(self: &Arc<Self>, from: HostId, epoch: Epoch) -> bool {
        self.catch_up_within(from, epoch, Duration::ZERO, None)
            .await
    }

    /// Like [`Self::catch_up_to`], but waits for `timeout` if that is longer.
    /// A request for `table` need not wait for the engine to apply an epoch that does not affect it.
    async fn catch_up_within(
        self: &Arc<Self>,
        from: HostId,
        epoch: Epoch,
        timeout: Duration,
        table: Option<(TableId, Access)>,
    ) -> bool {
        let context = &self.context;
        let mut late = pin!(context.world.sleep(ROUND_TIMEOUT.max(timeout)));
        loop {
            let moved = pin!(self.log.moved.notified());
            let upcoming = self
                .log
                .upcoming
                .load_full()
                .filter(|next| next.epoch == epoch);
            if context.epoch() >= epoch
                || upcoming.zip(table).is_some_and(|(next, (table, access))| {
                    context.current_metadata().serves_like(&next, table, access)
                })
            {
                return true;
            }
            self.observe_epoch(from, epoch);
            if let Either::Right(_) = select(moved, &mut late).await {
                return context.epoch() >= epoch;
            }
        }
    }

    /// Fetches the missing entries from a peer.
    pub(crate) async fn catch_up_with(self: &Arc<Self>, from: HostId) {
        let service = self.clone();
        self.context
            .on_own_task(async move { fetch::fetch_missing(&service, from).await })
            .await;
    }

    async fn learn(self: &Arc<Self>, slot: Epoch, value: Bytes) -> Result<(), CommitError> {
        self.answer_log(Request::Learn { slot, value })
            .await
            .map(|_| ())
    }

    /// Publishes newer metadata. The caller must hold the log's lock. The engine is updated first, so a
    /// request that sees the new epoch can write to its tables and finds no truncated rows.
    pub(crate) async fn publish(self: &Arc<Self>, metadata: Metadata) {
        let known = self.context.current_metadata();
        let changes_snapshots = !metadata
            .backups
            .snapshots
            .keys()
            .eq(known.backups.snapshots.keys());
        let restarts_restore =
            metadata.backups.restore_attempt() != known.backups.restore_attempt();
        let me = self.context.me();
        let _staging = if restarts_restore && metadata.catch_up.of_node(me).next().is_some() {
            Some(self.log.staging.write().await)
        } else {
            None
        };
        if changes_snapshots || restarts_restore || metadata.schema_epoch != known.schema_epoch {
            self.log.upcoming.store(Some(Arc::new(metadata.clone())));
            self.log.moved.notify_waiters();
        }
        if changes_snapshots {
            let mut snapshots = engine_snapshots(&metadata);
            // A fenced node's copy may lack acknowledged writes, so it must not count as having the snapshot.
            let is_fenced = self.context.fence.is_raised();
            for snapshot in snapshots
                .iter_mut()
                .filter(|snapshot| snapshot.epoch > known.epoch)
            {
                let record = metadata.backups.snapshots.get(&snapshot.epoch);
                if is_fenced
                    || snapshot
                        .tables
                        .iter()
                        .any(|(table, _)| self.context.fence.covers(*table))
                    || record.is_some_and(|record| self.context.config.skips_snapshot(record.cause))
                {
                    snapshot.tables.clear();
                }
                // The catalog of any other snapshot lists the nodes that were behind. Such a node exports only for its late part.
                if record.is_some_and(|record| record.cause == SnapshotCause::Backup) {
                    snapshot.tables.retain(|(table, _)| {
                        !known.catch_up.is_behind(*table, me)
                            && !metadata.catch_up.is_behind(*table, me)
                    });
                }
            }
            self.listener.before_export(&metadata).await;
            self.context.engine().set_snapshots(snapshots).await;
        }
        // A new attempt of a restore truncates its staging tables.
        let has_truncated = metadata.keyspaces.directory().truncated()
            > known.keyspaces.directory().truncated()
            || restarts_restore;
        let changes_copies = metadata.catch_up.late_parts != known.catch_up.late_parts
            || !metadata
                .backups
                .jobs_with_snapshots()
                .eq(known.backups.jobs_with_snapshots());
        if metadata.schema_epoch != known.schema_epoch || has_truncated || changes_copies {
            self.context.metrics.keep_tables_of(&metadata);
            while !self.apply_schema_to_engine(&metadata).await {
                if !has_truncated {
                    self.context
                        .jobs()
                        .spawn("table creation", self, Self::retry_engine_schema);
                    break;
                }
                self.context.world.sleep(ENGINE_RETRY_PAUSE).await;
            }
        }
        if metadata.schema_epoch != known.schema_epoch {
            self.patterns.follow(&metadata).await;
        }
        while let Err(why) = self.listener.before_publish(&metadata).await {
            tracing::error!(
                why = why.to_string(),
                "failed to clear old data from the ranges that this node gains; will retry"
            );
            self.context.world.sleep(ENGINE_RETRY_PAUSE).await;
        }
        self.departure_tracker
            .record_handover(&known, &metadata)
            .await;
        self.context
            .gossip()
            .set(ApplicationState::Epoch, metadata.epoch.to_string());
        self.context.store_metadata(metadata);
        self.log.upcoming.store(None);
        self.log.moved.notify_waiters();
        self.context.cluster.clear_routes();
        self.context.changes.notify();
    }

    async fn apply_schema_to_engine(&self, metadata: &Metadata) -> bool {
        let followed = self
            .context
            .engine()
            .set_tables(engine_tables(metadata))
            .await;
        if let Err(failure) = &followed {
            tracing::error!(%failure, epoch = metadata.epoch.0, "failed to apply a schema change to local storage; will retry");
        }
        followed.is_ok()
    }

    /// Waits until this node knows the epoch at which a peer planned a request. This must precede executing
    /// the request. `table` is given if the request depends on nothing but that table.
    pub(crate) async fn wait_for_plan_epoch(
        self: &Arc<Self>,
        from: HostId,
        epoch: Epoch,
        table: Option<(TableId, Access)>,
    ) -> Result<(), PeerFailure> {
        if epoch <= self.context.epoch() {
            return Ok(());
        }
        // This delays no client: the coordinator gives up at its own deadline.
        let timeout = self.context.config.request_timeout() / 2;
        if Box::pin(self.catch_up_within(from, epoch, timeout, table)).await {
            return Ok(());
        }
        Err(self.lacks_epoch(epoch))
    }

    fn lacks_epoch(&self, epoch: Epoch) -> PeerFailure {
        let message = format!(
            "the request needs metadata epoch {epoch}, but this node is still at epoch {}",
            self.context.epoch()
        );
        PeerFailure::new(FailureReason::IncompatibleSchema, &message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::metadata_log::records::Entry;
    use crate::testing::{Faults, with_nodes};
    use quorate_cluster::{Node as ClusterNode, NodeChange, NodeState, SchemaChange};
    use quorate_paxos::PrepareReply;
    use quorate_types::{Ballot, ClusterId, Endpoint};
    use std::collections::BTreeSet;
    use uuid::Uuid;

    const ME: HostId = HostId(Uuid::from_u128(1));

    #[test]
    fn change_during_the_hold_after_a_restart_is_overloaded() {
        let error = RequestError::from(CommitError::Unconfirmed("node 3".to_owned()));
        assert!(matches!(error, RequestError::Overloaded(message) if message.contains("node 3")));
    }

    #[test]
    fn promise_that_is_not_durable_is_neither_sent_nor_kept() {
        with_nodes(1, async |cluster| {
            let node = cluster.node(1);
            let service = node.metadata_service();
            let slot = service.log.state.lock().await.log.next();
            let prepare = |micros| {
                let proposer = ME;
                let ballot = Ballot { micros, proposer };
                service.answer_log(Request::Prepare { slot, ballot })
            };
            node.engine().set_faults(Faults {
                blobs_fail: true,
                ..Faults::default()
            });
            let reply = prepare(u64::MAX).await;
            assert!(matches!(reply, Err(CommitError::Disk(_))), "ML1");
            node.engine().set_faults(Faults::default());
            let Ok(Reply::Prepared { reply, .. }) = prepare(u64::MAX - 1).await else {
                panic!("the second ballot is not answered");
            };
            assert!(matches!(reply, PrepareReply::Promise { .. }), "ML4");
        });
    }

    fn cluster(number: u128) -> ClusterId {
        ClusterId(Uuid::from_u128(number))
    }

    fn entry(cluster: ClusterId, transformation: Transformation) -> Bytes {
        entry_after(0, cluster, transformation)
    }

    fn entry_after(parent: u64, cluster: ClusterId, transformation: Transformation) -> Bytes {
        Entry {
            cluster,
            id: 0,
            parent,
            transformation,
        }
        .encode()
    }

    fn founding(cluster_id: ClusterId) -> Transformation {
        let endpoint = |port| Endpoint {
            host: "10.0.0.1".to_owned(),
            port,
        };
        Transformation::Nodes(NodeChange::Initialize {
            cluster_id,
            cluster_name: "test".to_owned(),
            first: ClusterNode {
                host_id: ME,
                internode: endpoint(1),
                client: endpoint(2),
                native: None,
                datacenter: "dc".to_owned(),
                rack: "r".to_owned(),
                state: NodeState::Normal,
                tokens: BTreeSet::new(),
                build: String::new(),
            },
            num_tokens: 1,
        })
    }

    fn keyspace(number: u64) -> Transformation {
        Transformation::Schema(SchemaChange::DropKeyspace {
            name: format!("k{number}"),
            if_exists: false,
        })
    }

    /// Returns the states and the log of cluster 7 after its creation and `keyspaces` more entries.
    fn states(keyspaces: u64) -> (Vec<Metadata>, Vec<Record>) {
        let mut state = Metadata::empty("test");
        let (mut states, mut records) = (Vec::new(), Vec::new());
        let create = |number| {
            Transformation::Schema(SchemaChange::CreateKeyspace {
                name: format!("k{number}"),
                replication: Some(BTreeMap::from([
                    ("class".to_owned(), "SimpleStrategy".to_owned()),
                    ("replication_factor".to_owned(), "1".to_owned()),
                ])),
                durable_writes: true,
                if_not_exists: false,
            })
        };
        for transformation in
            std::iter::once(founding(cluster(7))).chain((0..keyspaces).map(create))
        {
            let value = entry(cluster(7), transformation);
            (state, _, _) = apply(&state, &value).unwrap();
            records.push(Record::Entry {
                slot: state.epoch,
                value,
            });
            states.push(state.clone());
        }
        (states, records)
    }

    #[test]
    fn recovery_replays_the_log_after_a_crash_between_state_and_log_writes() {
        let (states, records) = states(4);
        let mut file = LogFile::default();
        records
            .into_iter()
            .take(2)
            .for_each(|record| file.add(record));
        let newest = states.last().unwrap();
        let load = |name: &str| {
            Ok(match name {
                STATE_BLOB => Some(newest.encode()),
                LOG_BLOB => Some(file.encode()),
                _ => None,
            })
        };
        let (metadata, log) = recover(load, "test").unwrap();
        assert_eq!(metadata, *newest);
        assert_eq!(log.state.into_inner().log.next(), newest.epoch.next());
    }

    /// **ML3**.
    #[test]
    fn inapplicable_entry_is_rejected_before_it_is_stored() {
        let (states, _) = states(1);
        let state = states.last().unwrap();
        let refusal = |value: Bytes| apply(state, &value).unwrap_err().to_string();
        let foreign = refusal(entry(cluster(8), keyspace(0)));
        assert!(foreign.contains("another cluster"), "{foreign}");
        let wrong = refusal(entry(cluster(7), keyspace(9)));
        assert!(
            wrong.contains("cannot apply entry 3 of the metadata log"),
            "{wrong}"
        );
        assert!(
            apply(
                &Metadata::empty("test"),
                &entry(cluster(8), founding(cluster(7)))
            )
            .is_err()
        );
        assert!(apply(state, &entry(cluster(7), keyspace(0))).is_ok());
    }

    /// **FK2**.
    #[test]
    fn entry_of_another_history_is_rejected() {
        let mut state = states(1).0.pop().unwrap();
        state.level = quorate_cluster::Level::HISTORY;
        state.extend_history(b"another entry");
        let error = apply(&state, &entry(cluster(7), keyspace(0))).unwrap_err();
        assert_eq!(error.reason, InvalidEntry::OtherHistory);
    }

    #[test]
    fn chain_starts_at_the_first_entry_that_names_its_parent() {
        let mut state = states(3).0.pop().unwrap();
        state.level = quorate_cluster::Level::HISTORY;
        state.history = quorate_cluster::History::default();
        for (number, parent) in [(0, 17), (1, 18), (2, 0)] {
            let value = entry_after(parent, cluster(7), keyspace(number));
            state = apply(&state, &value).unwrap().0;
            assert_eq!(state.history.head() != 0, parent == 0);
        }
    }

    #[test]
    fn an_entry_is_applied_only_once_to_the_same_state() {
        let state = Arc::new(states(2).0.pop().unwrap());
        let cache = ApplyCache::default();
        let apply = |state, number| cache.apply(state, &entry(cluster(7), keyspace(number)));
        let [first, again, other] =
            [0, 0, 1].map(|number| Arc::new(apply(&state, number).unwrap().0));
        // Each application builds a ring of its own.
        assert!(std::ptr::eq(
            first.placements.ring(),
            again.placements.ring()
        ));
        assert_ne!(first, other);
        assert!(apply(&other, 1).is_err(), "the keyspace is already dropped");
    }

    #[test]
    fn renewed_log_takes_the_newest_state_and_does_not_vote_on_possibly_lost_slots() {
        let (states, _) = states(3);
        let mut renewal = Renewal::new(ME, "test");
        assert_eq!(renewal.missing(), None, "no reply has named the replicas");
        for state in states.iter().rev() {
            renewal.record_reply(None, &state.encode()).unwrap();
        }
        assert_eq!(renewal.missing(), Some(Vec::new()));
        let files: BTreeMap<&str, Bytes> = renewal.files(0).into_iter().collect();
        let (metadata, log) = recover(|name| Ok(files.get(name).cloned()), "test").unwrap();
        assert_eq!(Some(&metadata), states.last());
        let state = log.state.into_inner();
        assert_eq!(state.log.last(), metadata.epoch);
        assert_eq!(
            state.records.silent_until,
            Epoch::NONE,
            "nobody else could decide"
        );
    }
}
