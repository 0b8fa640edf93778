//! An in-memory implementation of the node's `Engine` trait. It uses the real merge and read code, draws
//! latencies from the seed, and keeps only synced data on its disk.
//!
//! Writes wait in one of three queues (commit log, hints, small files). Each queue syncs all of its waiting
//! writes together, and completes them when the sync ends. A crash during a sync leaves a random prefix of
//! them on the disk. **E1** holds as in the real storage engine.

mod log_hold;
mod periodic_sync;
mod snapshots;
mod write_queues;

pub(crate) use periodic_sync::loses_unsynced_writes;

use crate::bugs::InjectedBug;
use crate::checkers::receipts::ReceiptChecker;
use crate::checkers::stored_hints_arrive::HintRecord;
use crate::checkers::watermarks_hold::RangeSnapshot;
use crate::disk::Disk;
use crate::disk_profile::DiskProfile;
use crate::executor::{Executor, Group};
use crate::history::History;
use crate::rng::Rng;
use crate::world::WallClock;
use bytes::Bytes;
use periodic_sync::PeriodicSync;
use quorate_cluster::TableSchema;
use quorate_data::memory::MemoryTable;
use quorate_data::outbox::{OutboxId, OutboxPage, OutboxQuery, OutboxSummary};
use quorate_data::partition::{PartitionEstimate, ReadError};
use quorate_data::{
    DataReply, EncodedMutation, Mutation, ReadCommand, ReadPurpose, ReadTarget, partition,
};
use quorate_engine::journal::{ChangePage, Cursor, Visit};
use quorate_engine::prelude::*;
use quorate_engine::{
    DiskAdmission, EngineError, FileGarbage, Hint, HintPosition, HintSummary, IndexState,
    Ingestion, LargePartition, LogPage, PurgePolicy, ReadOrigin, SnapshotRequest, StoredSnapshot,
    SweepReport, TableStats, WriteMark,
};
use quorate_types::sync::lock;
use quorate_types::{Epoch, HostId, NowInSeconds, TableId, Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use write_queues::{Effect, QueueKind, WriteQueues};

/// The detail in the error of a full disk.
const DISK_FULL: &str = "as drawn";

/// The storage engine of one incarnation of a node. Clones share the same state.
#[derive(Clone)]
pub struct SimEngine(Arc<Inner>);

pub(crate) struct Inner {
    executor: Executor,
    group: Group,
    disk: Arc<Mutex<Disk>>,
    profile: Arc<Mutex<DiskProfile>>,
    injected: Option<InjectedBug>,
    stored_hints: Arc<Mutex<Vec<HintRecord>>>,
    host: HostId,
    history: Arc<Mutex<History>>,
    receipts: Arc<Mutex<ReceiptChecker>>,
    state: Mutex<State>,
    clock: Arc<WallClock>,
}

struct State {
    rng: Rng,
    queues: WriteQueues,
    closed: bool,
    /// Whether the node is being opened, and can use the space of the reserve file.
    is_starting: bool,
    counters: BTreeMap<TableId, Counters>,
    /// The number of writes in this incarnation.
    writes: u64,
    /// The sequence number of the last write to each token.
    written: BTreeMap<TableId, BTreeMap<Token, u64>>,
    incarnation: u64,
    /// With [`InjectedBug::AckBeforeSync`], the tables that reads see, which are ahead of the disk.
    unsynced_view: Option<BTreeMap<TableId, MemoryTable>>,
    /// With [`InjectedBug::SkipRestoreRepair`], the imported tables.
    hidden_from_repair: BTreeSet<TableId>,
    periodic_sync: Option<PeriodicSync>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Counters {
    reads: u64,
    writes: u64,
    sweeps: u64,
    swept_entries: u64,
}

/// The parameters of a new engine.
pub(crate) struct EngineParts {
    pub(crate) executor: Executor,
    pub(crate) group: Group,
    pub(crate) disk: Arc<Mutex<Disk>>,
    pub(crate) profile: Arc<Mutex<DiskProfile>>,
    pub(crate) injected: Option<InjectedBug>,
    pub(crate) rng: Rng,
    pub(crate) clock: Arc<WallClock>,
    /// Identifies the node's incarnation.
    pub(crate) incarnation: u64,
    /// Every hint that any node has ever stored.
    pub(crate) stored_hints: Arc<Mutex<Vec<HintRecord>>>,
    /// The node's host ID.
    pub(crate) host: HostId,
    /// The history in which stored writes are recorded.
    pub(crate) history: Arc<Mutex<History>>,
    pub(crate) receipts: Arc<Mutex<ReceiptChecker>>,
    pub(crate) has_periodic_sync: bool,
}

impl SimEngine {
    /// Opens the disk, exports the new `snapshots`, and creates any of `tables` that are missing.
    pub(crate) fn open(
        parts: EngineParts,
        tables: &[Arc<TableSchema>],
        mut snapshots: Vec<SnapshotRequest>,
    ) -> Self {
        let unsynced_view = {
            let mut disk = lock(&parts.disk);
            disk.journals
                .begin_run(parts.incarnation, parts.executor.now_micros());
            disk.journals.overlooks_writes = parts.injected == Some(InjectedBug::OverlookWrites);
            disk.injected = parts.injected;
            if parts.injected == Some(InjectedBug::SkipOutboxReplay) {
                disk.skip_outbox_replay();
            }
            if parts.injected == Some(InjectedBug::TruncateAgain) {
                disk.truncated.clear();
            }
            if disk.has_lost_log {
                // An export would lack acknowledged writes.
                for snapshot in &mut snapshots {
                    snapshot.tables.clear();
                }
            }
            snapshots::export(&mut disk, snapshots, parts.injected);
            for schema in tables {
                disk.follow(schema);
            }
            if parts.injected == Some(InjectedBug::DropHints) {
                disk.hints.clear();
            }
            if parts.injected == Some(InjectedBug::LosePromises) {
                disk.blobs.remove("promises");
            }
            let is_injected = parts.injected == Some(InjectedBug::AckBeforeSync);
            is_injected.then(|| disk.tables.clone())
        };
        let mut periodic_sync = parts.has_periodic_sync.then(PeriodicSync::default);
        if let Some(log) = &mut periodic_sync {
            log.set_tables(tables);
        }
        Self(Arc::new(Inner {
            executor: parts.executor,
            group: parts.group,
            disk: parts.disk,
            profile: parts.profile,
            injected: parts.injected,
            stored_hints: parts.stored_hints,
            host: parts.host,
            clock: parts.clock,
            history: parts.history,
            receipts: parts.receipts,
            state: Mutex::new(State {
                writes: 0,
                written: BTreeMap::new(),
                incarnation: parts.incarnation,
                rng: parts.rng,
                queues: WriteQueues::default(),
                closed: false,
                is_starting: true,
                counters: BTreeMap::new(),
                unsynced_view,
                hidden_from_repair: BTreeSet::new(),
                periodic_sync,
            }),
        }))
    }

    pub(crate) fn end_startup(&self) {
        lock(&self.0.state).is_starting = false;
    }

    /// Simulates a power failure. A random prefix of each sync in progress reaches the disk.
    pub(crate) fn lose_power(&self) {
        self.log_clock();
        let mut state = lock(&self.0.state);
        let state = &mut *state;
        state.closed = true;
        let now = self.0.executor.now_micros();
        if state
            .periodic_sync
            .as_mut()
            .is_some_and(|log| log.lose_power(&mut lock(&self.0.disk), now))
        {
            lock(&self.0.receipts).note_loss(self.0.host, now);
            drop(state.queues.take_syncing());
        }
        for jobs in state.queues.take_syncing() {
            let mut survivors = state.rng.index(jobs.len() + 1);
            while jobs.get(survivors).is_some_and(|job| job.continues_group) {
                survivors -= 1;
            }
            let mut disk = lock(&self.0.disk);
            for job in jobs.into_iter().take(survivors) {
                drop(job.effect.apply_effect(&mut disk));
            }
        }
    }

    /// Returns the durable data of a token range.
    pub(crate) fn range_snapshot(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> Option<RangeSnapshot> {
        let disk = lock(&self.0.disk);
        let mut entries = disk.tables.get(&table)?.clone();
        entries.keep(range);
        Some(RangeSnapshot {
            truncated: disk.truncated.get(&table).copied().unwrap_or_default(),
            entries,
        })
    }

    /// Replaces a small file.
    pub(crate) fn persist_blob(
        &self,
        name: &str,
        bytes: Bytes,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + use<> {
        self.submit(QueueKind::Blobs, Effect::Blob(name.to_owned(), bytes))
    }

    fn submit(
        &self,
        kind: QueueKind,
        effect: Effect,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + use<> {
        let answer = self.admit(&effect).map(|()| self.enqueue(kind, effect));
        async move { answer?.await.unwrap_or_else(|_| Err(EngineError::Closed)) }
    }

    /// Fails if the engine is closed, or the disk too full for a change.
    fn admit(&self, effect: &Effect) -> Result<(), EngineError> {
        let profile = *lock(&self.0.profile);
        let is_full =
            profile.is_full || profile.is_at_reserve && !matches!(effect, Effect::Blob(..));
        if lock(&self.0.state).closed {
            Err(EngineError::Closed)
        } else if is_full && effect.needs_disk_space(lock(&self.0.state).is_starting) {
            Err(EngineError::DiskFull(DISK_FULL.to_owned()))
        } else {
            Ok(())
        }
    }

    fn read_latency(&self) -> Duration {
        let profile = *lock(&self.0.profile);
        profile.read_latency(&mut lock(&self.0.state).rng)
    }

    fn answer(&self, command: &ReadCommand) -> Result<DataReply, EngineError> {
        let compares = command.purpose == ReadPurpose::Maintenance
            && matches!(command.target, ReadTarget::Range(_) | ReadTarget::Copy(_));
        let is_hidden = self.0.injected == Some(InjectedBug::LoseRanges)
            || lock(&self.0.state)
                .hidden_from_repair
                .contains(&command.table);
        if compares && is_hidden {
            return Ok(DataReply::default());
        }
        let purging_by_age =
            (self.0.injected == Some(InjectedBug::ReadByAge)).then(|| ReadCommand {
                purge_before_secs: command.now.0,
                ..command.clone()
            });
        let command = purging_by_age.as_ref().unwrap_or(command);
        let mut state = lock(&self.0.state);
        let counters = state.counters.entry(command.table).or_default();
        counters.reads += 1;
        let mut disk = lock(&self.0.disk);
        disk.check_readable(command.table, command.target.tokens())?;
        let tables = state.unsynced_view.as_ref().unwrap_or(&disk.tables);
        let table = tables
            .get(&command.table)
            .ok_or(EngineError::UnknownTable(command.table))?;
        let reply = partition::read(table, command);
        let reply = reply.map(|reply| with_injected_bug(self.0.injected, reply, command));
        reply.map_err(|error| match error {
            ReadError::TooManyTombstones {
                tombstones,
                live_rows,
                token,
                partition,
            } => EngineError::TooManyTombstones {
                table: command.table,
                tombstones,
                live_rows,
                token,
                partition,
            },
            other => EngineError::Io(other.to_string()),
        })
    }

    fn check_write(&self, mutation: &Mutation) -> Result<(), EngineError> {
        if !lock(&self.0.disk).tables.contains_key(&mutation.table) {
            return Err(EngineError::UnknownTable(mutation.table));
        }
        let mut state = lock(&self.0.state);
        state.counters.entry(mutation.table).or_default().writes += 1;
        Ok(())
    }

    /// Injected bug: makes a write visible before it is durable. Returns true if the bug is enabled.
    fn apply_unsynced(&self, mutation: &Mutation) -> bool {
        let mut state = lock(&self.0.state);
        let Some(view) = &mut state.unsynced_view else {
            return false;
        };
        if let Some(table) = view.get_mut(&mutation.table) {
            table.apply(mutation);
        }
        true
    }
}

/// Applies an injected bug to a replica's reply to an index read.
fn with_injected_bug(
    bug: Option<InjectedBug>,
    mut reply: DataReply,
    command: &ReadCommand,
) -> DataReply {
    let is_led = command
        .choice
        .as_ref()
        .is_some_and(|it| it.lead().is_some());
    let Some(mut chosen) = reply.chosen.take_if(|_| is_led) else {
        return reply;
    };
    match bug {
        Some(InjectedBug::FilterBeforeMerge) => chosen.candidates = reply.digest(command),
        Some(InjectedBug::SkipIndexCandidates) if chosen.is_keys && chosen.rows_read % 2 == 0 => {
            reply.partitions.clear();
        }
        _ => {}
    }
    reply.chosen = Some(chosen);
    reply
}

impl Engine for SimEngine {}

impl quorate_engine::Rows for SimEngine {
    fn apply(
        &self,
        mutation: EncodedMutation,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static {
        let submitted = self.check_write(&mutation).map(|()| {
            let unsynced = self.apply_unsynced(&mutation);
            (
                unsynced,
                self.submit(QueueKind::Log, Effect::Write(mutation)),
            )
        });
        async move {
            match submitted? {
                (true, _) => Ok(()),
                (false, synced) => synced.await,
            }
        }
    }

    fn apply_group(
        &self,
        mutations: Vec<EncodedMutation>,
    ) -> impl Future<Output = Vec<Result<bool, EngineError>>> + Send + 'static {
        let count = mutations.len();
        let checked = mutations.iter().try_for_each(|one| self.check_write(one));
        let effects: Vec<_> = mutations.into_iter().map(Effect::Write).collect();
        let queued = checked
            .and_then(|()| effects.iter().try_for_each(|one| self.admit(one)))
            .map(|()| self.enqueue_group(effects));
        async move {
            let answers = match queued {
                Ok(answers) => answers,
                Err(refused) => return vec![Err(refused); count],
            };
            let mut results = Vec::with_capacity(count);
            for answer in answers {
                let result = answer.await.unwrap_or(Err(EngineError::Closed));
                results.push(result.map(|()| false));
            }
            results
        }
    }

    fn read(
        &self,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send + 'static {
        let engine = self.clone();
        let sleep = engine.0.executor.sleep(engine.read_latency());
        async move {
            sleep.await;
            let reply = engine.answer(&command);
            let delay = lock(&engine.0.profile).reply_delay;
            if !delay.is_zero() {
                engine.0.executor.sleep(delay).await;
            }
            reply
        }
    }

    /// Reads do not wait for threads, so their origin does not matter.
    fn read_for(
        &self,
        _origin: ReadOrigin,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send {
        self.read(command)
    }

    fn outboxes(&self, table: TableId) -> Vec<OutboxSummary> {
        let stored = lock(&self.0.disk);
        stored
            .tables
            .get(&table)
            .map_or_else(Vec::new, |table| table.outboxes.summaries())
    }

    async fn read_outbox(
        &self,
        table: TableId,
        outbox: OutboxId,
        query: OutboxQuery,
    ) -> Result<OutboxPage, EngineError> {
        if self
            .outboxes(table)
            .iter()
            .any(|summary| summary.outbox == outbox)
        {
            self.0.executor.sleep(self.read_latency()).await;
            lock(&self.0.disk).check_outboxes_readable(table)?;
        }
        let stored = lock(&self.0.disk);
        let table = stored
            .tables
            .get(&table)
            .ok_or(EngineError::UnknownTable(table))?;
        Ok(table.outboxes.read(outbox, query))
    }

    async fn set_tables(&self, tables: Vec<Arc<TableSchema>>) -> Result<(), EngineError> {
        for schema in &tables {
            let done = lock(&self.0.disk).truncated.get(&schema.id).copied();
            if schema.truncated > done.unwrap_or_default() {
                let truncation = Effect::Truncate(Arc::clone(schema));
                self.submit(QueueKind::Log, truncation).await?;
                if let Some(view) = &mut lock(&self.0.state).unsynced_view {
                    view.insert(schema.id, MemoryTable::default());
                }
            }
        }
        let mut state = lock(&self.0.state);
        if let Some(log) = &mut state.periodic_sync {
            log.set_tables(&tables);
        }
        let mut disk = lock(&self.0.disk);
        let disk = &mut *disk;
        let views = [Some(&mut disk.tables), state.unsynced_view.as_mut()];
        for view in views.into_iter().flatten() {
            view.retain(|id, _| tables.iter().any(|schema| schema.id == *id));
            for schema in &tables {
                view.entry(schema.id).or_default();
            }
        }
        disk.corrupt.retain(|id, _| disk.tables.contains_key(id));
        disk.truncated
            .retain(|id, _| tables.iter().any(|schema| schema.id == *id));
        Ok(())
    }

    fn ingest(&self, target: (TableId, Epoch)) -> impl Ingestion {
        snapshots::SimIngestion(self, target, Vec::new())
    }

    async fn clear(&self, table: TableId, ranges: Vec<TokenRange>) -> Result<(), EngineError> {
        if matches!(
            self.0.injected,
            Some(InjectedBug::KeepRanges | InjectedBug::KeepOutdatedRows)
        ) {
            return Ok(());
        }
        self.submit(QueueKind::Log, Effect::Clear(table, ranges))
            .await
    }

    /// Knows no bound, so the node never skips work because of one.
    fn timestamp_bound(&self, _table: TableId) -> i64 {
        i64::MAX
    }

    fn row_timestamp_bound(&self, table: TableId, _storage_key: &[u8]) -> i64 {
        self.timestamp_bound(table)
    }

    // The simulated engine has no read threads and no compactions.
    fn limit_read_waits(&self, _partition: Duration, _range: Duration) {}

    fn is_behind_on_writes(&self, _table: TableId) -> bool {
        false
    }

    fn legacy_truncation_millis(&self, _table: TableId) -> Option<u64> {
        None
    }
}

impl quorate_engine::Snapshots for SimEngine {
    async fn set_snapshots(&self, snapshots: Vec<SnapshotRequest>) {
        snapshots::export(&mut lock(&self.0.disk), snapshots, self.0.injected);
    }

    async fn resume_snapshots_after(&self, epoch: Epoch) -> Result<(), EngineError> {
        lock(&self.0.disk).resume_snapshots_after(epoch);
        Ok(())
    }

    fn stored_snapshots(&self) -> Vec<StoredSnapshot> {
        lock(&self.0.disk).stored_snapshots()
    }

    async fn import_snapshot(
        &self,
        snapshot: Epoch,
        source: TableId,
        target: (TableId, Epoch),
    ) -> Result<bool, EngineError> {
        self.import(snapshot, source, target).await
    }
}

impl quorate_engine::LogTail for SimEngine {
    fn hold_log(&self, from: Option<u64>) {
        lock(&self.0.disk).held_log.hold(from);
    }

    async fn log_catalog(&self, catalog: Bytes) -> Result<u64, EngineError> {
        self.append_catalog(catalog).await
    }

    async fn read_log(&self, from: u64) -> Result<Option<LogPage>, EngineError> {
        self.read_held_log(from).await
    }
}

impl quorate_engine::Journals for SimEngine {
    async fn journal_cursors(
        &self,
        mut tables: Vec<TableId>,
    ) -> Result<Vec<(TableId, Cursor)>, EngineError> {
        if let Some(log) = &mut lock(&self.0.state).periodic_sync {
            log.sync();
        }
        let mut disk = lock(&self.0.disk);
        tables.retain(|table| disk.tables.contains_key(table));
        Ok(tables
            .into_iter()
            .map(|table| (table, disk.journals.cursor(table)))
            .collect())
    }

    async fn changes(
        &self,
        table: TableId,
        range: TokenRange,
        since: Visit,
    ) -> Result<Option<ChangePage>, EngineError> {
        Ok(lock(&self.0.disk).journals.changes(table, range, since))
    }

    async fn end_journals(&self) -> Result<(), EngineError> {
        lock(&self.0.disk).journals.end_all();
        Ok(())
    }

    async fn write_mark(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> Result<WriteMark, EngineError> {
        // The barrier of a change feed relies on this call to wait for the admitted writes.
        let has_feed = lock(&self.0.disk).tables.keys().any(|id| id.is_feed_log());
        // So does a range movement, for the batches that bypass the batch log.
        let has_group = lock(&self.0.state).queues.has_group();
        if has_group || has_feed && self.batches_if_waiting().is_some() {
            self.submit(QueueKind::Log, Effect::Sync).await?;
        }
        let mut state = lock(&self.0.state);
        if let Some(log) = &mut state.periodic_sync {
            log.sync();
        }
        let written = state.written.get(&table).into_iter().flatten();
        let inside = written.filter(|(token, _)| range.contains(**token));
        Ok(WriteMark {
            incarnation: state.incarnation,
            write: inside.map(|(_, number)| *number).max().unwrap_or(0),
        })
    }
}

impl quorate_engine::Hints for SimEngine {
    fn store_hint(
        &self,
        target: HostId,
        hint: Hint,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static {
        let (engine, record) = (self.clone(), (target, hint.clone()));
        let stored = self.submit(QueueKind::Hints, Effect::StoreHint { target, hint });
        async move {
            stored.await?;
            if target != engine.0.host {
                if let Ok(hinted) = Mutation::decode(record.1.mutation.clone()) {
                    lock(&engine.0.receipts).copies.note_hint(target, &hinted);
                }
                lock(&engine.0.stored_hints).push(record);
            } else if let Ok(diverted) = Mutation::decode(record.1.mutation) {
                let now = engine.0.executor.now_micros();
                lock(&engine.0.history).note_stored(&diverted, target, now);
                let copies = &mut lock(&engine.0.receipts).copies;
                copies.note_stored(target, &diverted, now);
                copies.note_hint(target, &diverted);
            }
            Ok(())
        }
    }

    async fn hints(
        &self,
        target: HostId,
        bytes_max: usize,
    ) -> Result<Vec<(HintPosition, Hint)>, EngineError> {
        let sleep = self.0.executor.sleep(self.read_latency());
        sleep.await;
        let disk = lock(&self.0.disk);
        if target == self.0.host && self.0.injected == Some(InjectedBug::SkipDrain) {
            return Ok(Vec::new());
        }
        let queue = disk.hints.get(&target);
        let (mut page, mut bytes) = (Vec::new(), 0);
        for (number, hint) in queue.iter().flat_map(|queue| &queue.hints) {
            bytes += hint.mutation.len();
            let after = HintPosition {
                file: *number,
                offset: 0,
            };
            page.push((after, hint.clone()));
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(page)
    }

    async fn hints_delivered(
        &self,
        target: HostId,
        up_to: HintPosition,
    ) -> Result<(), EngineError> {
        let effect = Effect::DeleteHints {
            target,
            up_to: up_to.file,
        };
        self.submit(QueueKind::Hints, effect).await
    }

    fn hint_summary(&self) -> Vec<HintSummary> {
        let disk = lock(&self.0.disk);
        let queues = disk
            .hints
            .iter()
            .filter(|(_, queue)| !queue.hints.is_empty());
        queues
            .map(|(target, queue)| HintSummary {
                target: *target,
                files: 1,
                hints: queue.hints.len() as u64,
                bytes: queue
                    .hints
                    .values()
                    .map(|hint| hint.mutation.len() as u64)
                    .sum(),
                oldest_millis: queue.hints.values().map(|hint| hint.created_millis).min(),
            })
            .collect()
    }
}

impl quorate_engine::Maintenance for SimEngine {
    /// Has no background work of its own. Sweeps take the time from their policy.
    fn limit_expiry(&self, _now: NowInSeconds) {}

    async fn flush(&self, table: Option<TableId>) -> Result<(), EngineError> {
        if let Some(id) = table
            && !lock(&self.0.disk).tables.contains_key(&id)
        {
            return Err(EngineError::UnknownTable(id));
        }
        self.submit(QueueKind::Log, Effect::Flush(table)).await
    }

    async fn sweep(
        &self,
        table: TableId,
        range: TokenRange,
        policy: PurgePolicy,
    ) -> Result<SweepReport, EngineError> {
        let purge_before_secs = if self.0.injected == Some(InjectedBug::PurgeEarly) {
            u32::MAX
        } else {
            policy.purge_before_secs
        };
        let report = Arc::new(Mutex::new(SweepReport::default()));
        let effect = Effect::Sweep {
            table,
            range,
            policy: PurgePolicy {
                purge_before_secs,
                ..policy
            },
            report: report.clone(),
        };
        self.submit(QueueKind::Log, effect).await?;
        let sweep = *lock(&report);
        let mut state = lock(&self.0.state);
        let counters = state.counters.entry(table).or_default();
        counters.sweeps += 1;
        counters.swept_entries += sweep.entries_purged();
        Ok(sweep)
    }

    /// Presents each quarter of the ring as a huge file, so that tombstone GC schedules the quarters separately.
    async fn garbage(&self, table: TableId) -> Result<Vec<FileGarbage>, EngineError> {
        let disk = lock(&self.0.disk);
        let rows = disk
            .tables
            .get(&table)
            .ok_or(EngineError::UnknownTable(table))?;
        let files = (-2..2_i64).filter_map(|quarter| {
            let start = quarter << 62;
            let range = TokenRange::new(start, Token::new(start.saturating_add(1 << 62)))?;
            Some(FileGarbage {
                bytes_on_disk: 1 << 40,
                ..FileGarbage::of_memory(rows, range)?
            })
        });
        Ok(files.collect())
    }

    /// A sweep frees its space at once.
    fn reclaim(
        &self,
        _table: TableId,
        _range: TokenRange,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        std::future::ready(Ok(()))
    }

    async fn verify(&self, table: TableId, range: TokenRange) -> Result<(), EngineError> {
        lock(&self.0.disk).check_readable(table, range)
    }

    async fn compact(&self, _: TableId) -> Result<(), EngineError> {
        Ok(())
    }
}

impl quorate_engine::Statistics for SimEngine {
    fn table_stats(&self, table: TableId) -> TableStats {
        let state = lock(&self.0.state);
        let counters = state.counters.get(&table).copied().unwrap_or_default();
        let disk = lock(&self.0.disk);
        let known = disk.tables.get(&table);
        TableStats {
            tombstones_read: 0,
            entries_estimated: known.map_or(0, |table| table.len() as u64),
            bytes_on_disk: known.map_or(0, MemoryTable::bytes),
            memtable_bytes: 0,
            files: u64::from(known.is_some()),
            reads: counters.reads,
            writes: counters.writes,
            sweeps: counters.sweeps,
            swept_entries: counters.swept_entries,
        }
    }

    /// Measures no partitions.
    fn large_partitions(&self, _table: TableId) -> Vec<LargePartition> {
        Vec::new()
    }

    fn max_partition_bytes(&self, _table: TableId) -> Option<u64> {
        None
    }

    async fn estimate_partitions(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> Result<PartitionEstimate, EngineError> {
        let disk = lock(&self.0.disk);
        let rows = disk.tables.get(&table);
        let rows = rows.ok_or(EngineError::UnknownTable(table))?;
        partition::estimate_partitions(rows, &ranges, rows.len() as u64)
            .map_err(|error| EngineError::Io(error.to_string()))
    }

    /// Has no indexes. Reads scan, with the same results.
    fn index_state(&self, _table: TableId, _index: Epoch) -> IndexState {
        IndexState::default()
    }
}

impl quorate_engine::Health for SimEngine {
    fn disk_admission(&self) -> DiskAdmission {
        if lock(&self.0.profile).is_at_reserve && self.0.injected != Some(InjectedBug::HideFullDisk)
        {
            DiskAdmission::Nothing
        } else {
            DiskAdmission::Everything
        }
    }

    fn log_position(&self) -> u64 {
        lock(&self.0.disk).log_position
    }

    fn lost_writes(&self) -> Option<String> {
        let is_reported =
            lock(&self.0.disk).has_lost_log && !InjectedBug::hides_losses(self.0.injected);
        is_reported.then(|| "the commit log was missing".to_owned())
    }

    async fn clear_lost_writes(&self) -> Result<(), EngineError> {
        lock(&self.0.disk).has_lost_log = false;
        Ok(())
    }

    fn batches_if_waiting(&self) -> Option<u64> {
        let syncs = lock(&self.0.state).queues.log_syncs_if_busy();
        syncs.filter(|_| self.0.injected != Some(InjectedBug::HideStalledDisk))
    }

    /// Only `batches_if_waiting` reveals a stalled disk.
    fn current_sync_duration(&self) -> Duration {
        Duration::ZERO
    }

    fn corrupt_tables(&self) -> Vec<TableId> {
        let disk = lock(&self.0.disk);
        let is_reported =
            self.0.injected != Some(InjectedBug::HideCorruptFile) && !disk.is_corruption_latent;
        disk.corrupt
            .keys()
            .copied()
            .filter(|_| is_reported)
            .collect()
    }

    async fn confine_damage(&self, table: TableId) -> Result<Vec<TokenRange>, EngineError> {
        let disk = lock(&self.0.disk);
        let unreadable = disk.corrupt.get(&table).copied();
        Ok(Vec::from_iter(unreadable.map(|range| {
            if disk.loses_whole_tables {
                TokenRange::FULL
            } else {
                range
            }
        })))
    }

    async fn discard_damage(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> Result<(), EngineError> {
        lock(&self.0.history).note_loss(self.0.executor.now_micros());
        lock(&self.0.stored_hints).retain(|(target, _)| *target != self.0.host);
        let note_loss =
            || lock(&self.0.receipts).note_loss(self.0.host, self.0.executor.now_micros());
        note_loss();
        let discarded = self
            .submit(QueueKind::Log, Effect::Discard(table, ranges))
            .await;
        note_loss();
        discarded
    }

    async fn discard(&self, table: TableId) -> Result<(), EngineError> {
        self.discard_damage(table, vec![TokenRange::FULL]).await
    }

    /// Never completes: simulated disks fill up and lose power, but have no fatal errors.
    fn poisoned(&self) -> impl Future<Output = String> + Send {
        std::future::pending()
    }

    async fn close(&self) -> Result<(), EngineError> {
        let done = self.submit(QueueKind::Log, Effect::Flush(None));
        lock(&self.0.state).closed = true;
        done.await
    }
}
