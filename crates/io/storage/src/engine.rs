//! `DiskEngine`: the implementation of `Engine` on the commit log and RocksDB.
//!
//! This module starts and stops the engine's threads and delegates each operation: writes to `apply`, reads to `read`,
//! tombstone GC to `sweep` and hints to `hints`. Rare, long operations each run on a thread of their own.

mod group;
mod ingestion;
mod schema;

use crate::apply::{
    Ack, ApplySink, Completion, Item, ManyAck, PreparedEntries, Write, run_on_writer,
};
use crate::clear::{clear, compact_soon, drop_files};
use crate::counts::SAMPLE_PERIOD;
use crate::deferred_exports::DeferredExports;
use crate::hints::Hints;
use crate::index::spawn_indexer;
use crate::open::{OpenReport, Opened, open_files};
use crate::read::{Readers, read};
use crate::signal::Signal;
use crate::space_watch::spawn_watcher;
use crate::state::State;
use crate::stats::{EngineStats, engine_stats, estimate_partitions, table_stats};
use crate::table::Table;
use crate::trim::{spawn_trimmer, trim};
use crate::{
    Counts, EngineConfig, Space, bulk, corruption, deferred_exports, error, journal, log_hold,
    maintenance, measurement, outbox, replay_floors, snapshot, stepwise, sweep, write_stall,
};
use bytes::Bytes;
use quorate_cluster::TableSchema;
use quorate_commitlog::{LogWriter, WriterConfig, spawn_writer};
use quorate_data::outbox::{OutboxId, OutboxPage, OutboxQuery, OutboxSummary};
use quorate_data::partition::PartitionEstimate;
use quorate_data::{DataReply, EncodedMutation, ReadCommand};
use quorate_engine::journal::{ChangePage, Cursor, Visit};
use quorate_engine::prelude::*;
use quorate_engine::{
    DiskAdmission, EngineError, FileGarbage, Hint, HintPosition, HintSummary, IndexState,
    Ingestion, LargePartition, LogPage, PurgePolicy, ReadOrigin, SnapshotRequest, StoredSnapshot,
    SweepReport, TableStats, WriteMark,
};
use quorate_types::sync::lock;
use quorate_types::{Epoch, HostId, NowInSeconds, TableId, TokenRange};
use std::cell::Cell;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{fmt, fs, thread};
use tokio::sync::oneshot;

/// The rows and hints of one node. A clone is a handle to the same engine. Dropping the last handle stops the threads
/// without flushing, as in a crash, and the next start replays the log. [`DiskEngine::close`] shuts down cleanly.
#[derive(Clone)]
pub struct DiskEngine {
    inner: Arc<Inner>,
}

struct Inner {
    state: Arc<State>,
    writer: LogWriter<ApplySink>,
    readers: Arc<Readers>,
    hints: Hints,
    deferred_exports: Arc<Mutex<DeferredExports>>,
    trim_signal: Arc<Signal>,
    /// Stops the disk space monitor when it is signalled or dropped.
    stop_watching: mpsc::Sender<()>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// The tables of the last schema change, if it succeeded. The lock serializes schema changes.
    applied_schema: Mutex<Option<Vec<Arc<TableSchema>>>>,
    /// Held while partitions are sampled, so that concurrent queries do not start a thread each.
    sampling: tokio::sync::Mutex<()>,
    record_bytes_max: usize,
    lost_writes: Option<String>,
}

impl DiskEngine {
    /// Opens or creates an engine and replays its log. Creates a column family for each of `tables` that has none.
    /// Tables that are on disk but not in `tables` are left for [`DiskEngine::set_tables`].
    ///
    /// # Errors
    /// Fails if the commit log is corrupt or in use, or on an I/O error.
    pub fn open(
        config: EngineConfig,
        tables: &[Arc<TableSchema>],
    ) -> Result<(Self, OpenReport), EngineError> {
        Self::open_with_snapshots(config, tables, &[])
    }

    /// Like [`DiskEngine::open`], but exports the new ones among `snapshots` before it applies the truncations in
    /// `tables`. They count as failed if writes were lost. Unlisted snapshots are kept.
    pub fn open_with_snapshots(
        config: EngineConfig,
        tables: &[Arc<TableSchema>],
        snapshots: &[SnapshotRequest],
    ) -> Result<(Self, OpenReport), EngineError> {
        let record_bytes_max = config.mutation_bytes_max();
        let Opened {
            state,
            log,
            dirty,
            report,
        } = open_files(config, tables, snapshots)?;
        // Open the hints after the commit log, which locks the directory.
        let hints = Hints::open(&state.config)?;
        let trim_signal = Arc::new(Signal::default());
        let rolled = Arc::clone(&trim_signal);
        let sink = ApplySink::new(Arc::clone(&state), dirty, move || rolled.request());
        let queue = WriterConfig {
            queue_bytes_max: state.config.memory.queue_bytes,
            ..WriterConfig::default()
        };
        let writer = spawn_writer(log, sink, queue);
        let readers = Arc::new(Readers::new(&state.config));
        let exports = Arc::new(Mutex::new(DeferredExports::default()));
        let (stop_watching, watching) = mpsc::channel();
        let engine = Self {
            inner: Arc::new(Inner {
                state: Arc::clone(&state),
                writer: writer.clone(),
                readers: Arc::clone(&readers),
                hints,
                deferred_exports: Arc::clone(&exports),
                trim_signal: Arc::clone(&trim_signal),
                stop_watching,
                threads: Mutex::new(Vec::new()),
                applied_schema: Mutex::new(None),
                sampling: tokio::sync::Mutex::new(()),
                record_bytes_max,
                lost_writes: report.lost_writes.clone(),
            }),
        };
        let failed = |error| EngineError::Io(format!("failed to start a thread: {error}"));
        readers.start().map_err(failed)?;
        let mut threads = vec![spawn_watcher(Arc::clone(&state), watching).map_err(failed)?];
        threads.push(spawn_indexer(Arc::clone(&state), writer.clone()).map_err(failed)?);
        threads
            .push(maintenance::spawn(Arc::clone(&state), writer.clone(), exports).map_err(failed)?);
        threads.push(stepwise::spawn(Arc::clone(&state)).map_err(failed)?);
        threads.push(measurement::spawn(Arc::clone(&state)).map_err(failed)?);
        threads.push(spawn_trimmer(state, writer, Arc::clone(&trim_signal)).map_err(failed)?);
        *lock(&engine.inner.threads) = threads;
        trim_signal.request();
        Ok((engine, report))
    }

    /// Lets otherwise idle threads run commit batches, so that a write need not wake the writer thread.
    /// `will_commit_when_idle` is called on each submitting thread, and returns whether that thread will call
    /// [`DiskEngine::try_commit_inline`] before it blocks.
    pub fn allow_inline_commits(&self, will_commit_when_idle: fn() -> bool) {
        self.inner
            .writer
            .allow_inline_commits(will_commit_when_idle);
    }

    /// Returns the group commit delay: the time to wait for more writes, so that they share one sync.
    pub fn group_commit_delay(&self) -> Duration {
        self.inner.writer.group_commit_delay()
    }

    /// Runs one commit batch on the calling thread: syncs, applies and acknowledges the queued writes. Blocks for one
    /// short sync at most. Returns whether more writes are queued, in which case the caller must call it again soon.
    pub fn try_commit_inline(&self) -> bool {
        self.inner.writer.try_commit_inline()
    }

    /// Like [`DiskEngine::apply`] for several mutations, each in its own log record. Succeeds if all are applied.
    /// Otherwise returns the first error, and the other mutations may still have been applied.
    pub fn apply_many(
        &self,
        mutations: Vec<EncodedMutation>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + use<> {
        let (done, answer) = oneshot::channel();
        let completion =
            Completion::new(&self.inner.state.health, |result| drop(done.send(result)));
        if mutations.is_empty() {
            Ack::One(completion).answer(Ok(()));
        } else {
            let many = ManyAck::new(mutations.len(), completion);
            for mutation in mutations {
                self.submit(mutation, Ack::Many(Arc::clone(&many)));
            }
        }
        answered(answer)
    }

    /// Like [`Rows::apply`](quorate_engine::Rows::apply), but calls `on_complete` once with the result, on any thread. The callback must not
    /// block. Its second argument is the mutation, if the table may hold newer data for one of its rows.
    pub fn apply_with_callback(
        &self,
        mutation: EncodedMutation,
        on_complete: impl FnOnce(Result<(), EngineError>, Option<Box<EncodedMutation>>) + Send + 'static,
    ) {
        thread_local!(static WRITES: Cell<u64> = const { Cell::new(0) });
        let state = &self.inner.state;
        let completion = if WRITES
            .replace(WRITES.get() + 1)
            .is_multiple_of(SAMPLE_PERIOD)
        {
            let (begun, counts) = (Instant::now(), Arc::clone(&state.counts));
            Completion::with_suspect(&state.health, move |applied, suspect| {
                counts.writes.record(begun.elapsed());
                on_complete(applied, suspect);
            })
        } else {
            Completion::with_suspect(&state.health, on_complete)
        };
        self.submit(mutation, Ack::One(completion));
    }

    fn submit(&self, mutation: EncodedMutation, mut ack: Ack) {
        let table = match self.writable_table(&mutation) {
            Ok(table) => table,
            Err(refused) => return ack.answer(Err(refused)),
        };
        if table.queue_share.is_limited() {
            ack = write_stall::charge(
                &self.inner.state,
                Arc::clone(&table),
                mutation.encoded_len(),
                ack,
            );
        }
        let write = Write {
            entries: PreparedEntries::new(&table, mutation),
            table,
            ack,
        };
        if let Err(Item::Write(write)) = self.inner.writer.submit(Item::Write(Box::new(write))) {
            let refused = self.inner.state.health.check_writable().err();
            let refused = refused.unwrap_or(EngineError::LogQueueFull);
            write.ack.answer(Err(refused));
        }
    }

    /// Returns the mutation's table, or the reason that the write must be rejected.
    fn writable_table(&self, mutation: &EncodedMutation) -> Result<Arc<Table>, EngineError> {
        let state = &self.inner.state;
        state.health.check_writable()?;
        let (bytes, bytes_max) = (mutation.encoded_len(), self.inner.record_bytes_max);
        if bytes > bytes_max {
            return Err(EngineError::TooLarge { bytes, bytes_max });
        }
        state.health.check_memory(|| bytes)?;
        let table = state.table(mutation.table)?;
        table.queue_share.check()?;
        Ok(table)
    }

    /// Runs long work on the replies of a read in a pool of threads, in turn with that of other origins.
    pub async fn process_replies<T: Send + 'static>(
        &self,
        origin: ReadOrigin,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, EngineError> {
        self.inner.readers.process_replies(origin, work).await
    }

    /// Returns the statistics of the whole engine.
    pub fn stats(&self) -> EngineStats {
        engine_stats(&self.inner.state)
    }

    /// Returns the number of bytes that can be written before new rows are rejected, if the disk reports its size.
    pub fn free_bytes(&self) -> Option<u64> {
        let config = &self.inner.state.config;
        let space = Space::of(&config.directory).ok()?;
        Some(space.free_bytes.saturating_sub(space.mark(config)))
    }

    /// Returns the engine's counters and latency histograms.
    pub fn counts(&self) -> &Counts {
        &self.inner.state.counts
    }

    /// Returns the memory used by the block cache, in bytes.
    pub fn cache_bytes(&self) -> usize {
        self.inner.state.shared.cache_bytes()
    }

    /// Resizes the block cache and sets the memory pressure state until the next call. While `is_short` is true, large
    /// writes and reads are rejected as overloaded, and so are all writes if flushes are behind.
    pub fn set_memory_pressure(&self, cache_bytes: usize, is_short: bool) {
        let state = &self.inner.state;
        state.shared.resize_cache(cache_bytes);
        state.health.memory_short.store(is_short, Relaxed);
        let is_full = is_short && state.shared.has_too_many_memtables();
        state.health.memtables_full.store(is_full, Relaxed);
    }

    /// Deletes all hints for a target.
    pub fn discard_hints(
        &self,
        target: HostId,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + use<> {
        self.inner.hints.discard(target)
    }

    /// Runs a rare, long, blocking operation on a new thread.
    fn on_thread<T, W>(
        &self,
        name: &str,
        work: W,
    ) -> impl Future<Output = Result<T, EngineError>> + Send + use<T, W>
    where
        T: Send + 'static,
        W: FnOnce(&Inner) -> Result<T, EngineError> + Send + 'static,
    {
        let inner = Arc::clone(&self.inner);
        let (done, answer) = oneshot::channel();
        let started = thread::Builder::new().name(name.to_owned()).spawn(move || {
            let result = work(&inner);
            if let Err(error) = &result {
                inner.state.health.corrupt_files.report(&error.to_string());
            }
            // Release the engine before replying, because the caller may then reopen its directory.
            drop(inner);
            drop(done.send(result));
        });
        let started = started
            .map(drop)
            .map_err(|error| EngineError::Io(format!("failed to start a thread: {error}")));
        async move {
            started?;
            answer.await.unwrap_or(Err(EngineError::Closed))
        }
    }
}

impl Engine for DiskEngine {}

impl quorate_engine::Rows for DiskEngine {
    // W6 log: the next commit batch appends and syncs the mutation, and W7 follows in the same batch.
    fn apply(
        &self,
        mutation: EncodedMutation,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static {
        let (done, answer) = oneshot::channel();
        self.apply_with_callback(mutation, |result, _| drop(done.send(result)));
        answered(answer)
    }

    fn apply_group(
        &self,
        mutations: Vec<EncodedMutation>,
    ) -> impl Future<Output = Vec<Result<bool, EngineError>>> + Send + 'static {
        let answers = self.submit_group(mutations);
        group::results(answers)
    }

    fn read(
        &self,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send + 'static {
        let (state, readers) = (
            Arc::clone(&self.inner.state),
            Arc::clone(&self.inner.readers),
        );
        async move { read(&state, &readers, ReadOrigin::Node, command).await }
    }

    fn read_for(
        &self,
        origin: ReadOrigin,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send {
        read(&self.inner.state, &self.inner.readers, origin, command)
    }

    fn limit_read_waits(&self, partition: Duration, range: Duration) {
        self.inner.readers.limit_waits(partition, range);
    }

    #[inline]
    fn is_behind_on_writes(&self, table: TableId) -> bool {
        write_stall::is_behind(&self.inner.state, table)
    }

    fn outboxes(&self, table: TableId) -> Vec<OutboxSummary> {
        let table = self.inner.state.stored_table(table);
        table.map_or_else(Vec::new, |table| table.outboxes.summaries())
    }

    fn read_outbox(
        &self,
        table: TableId,
        outbox: OutboxId,
        query: OutboxQuery,
    ) -> impl Future<Output = Result<OutboxPage, EngineError>> + Send {
        outbox::read(&self.inner.state, &self.inner.readers, table, outbox, query)
    }

    fn set_tables(
        &self,
        tables: Vec<Arc<TableSchema>>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("tables", move |inner| inner.set_tables(tables))
    }

    fn ingest(&self, target: (TableId, Epoch)) -> impl Ingestion {
        ingestion::DiskIngestion::new(self, target)
    }

    fn clear(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("clear", move |inner| {
            let table = inner.state.table(table)?;
            drop_files(&inner.state, &table, &ranges);
            let (cleared, of) = (Arc::clone(&table), ranges.clone());
            run_on_writer(&inner.state, &inner.writer, move |context| {
                clear(context, &cleared, &of)
            })?;
            replay_floors::flush_and_raise(&inner.state, &inner.writer, &table)?;
            compact_soon(&inner.state, &table, &ranges);
            Ok(())
        })
    }

    fn timestamp_bound(&self, table: TableId) -> i64 {
        let table = self.inner.state.table(table);
        table.map_or(i64::MAX, |table| table.versions().rows.newest())
    }

    fn row_timestamp_bound(&self, table: TableId, storage_key: &[u8]) -> i64 {
        let table = self.inner.state.table(table);
        table.map_or(i64::MAX, |table| table.versions().row_bound(storage_key))
    }

    fn legacy_truncation_millis(&self, table: TableId) -> Option<u64> {
        let state = &self.inner.state;
        let truncated = state.stored_table(table)?.truncated();
        state.truncations.of(table)?.legacy_millis(truncated)
    }
}

impl quorate_engine::Snapshots for DiskEngine {
    fn set_snapshots(&self, snapshots: Vec<SnapshotRequest>) -> impl Future<Output = ()> + Send {
        let newest = snapshots.last().map_or(Epoch::NONE, |last| last.epoch);
        let applied = self.on_thread("snapshots", move |inner| {
            let _guard = lock(&inner.applied_schema);
            // A stopped engine cannot drop or truncate either, so the next opening can still export.
            if inner.state.health.check_running().is_ok() {
                let mut deferred = lock(&inner.deferred_exports);
                inner.state.snapshots.retain(&snapshots);
                snapshot::export_new(&inner.state, &snapshots, |request| {
                    deferred.defer(&inner.state, request)
                });
            }
            Ok(())
        });
        async move {
            if let Err(error) = applied.await {
                tracing::warn!(%error, "failed to export new snapshots; this node will not hold them");
                self.inner.state.snapshots.mark_handled(newest);
                self.inner.state.snapshots.persist_handled();
            }
        }
    }

    fn resume_snapshots_after(
        &self,
        epoch: Epoch,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("snapshots", move |inner| {
            inner.state.snapshots.reset_handled(epoch)
        })
    }

    fn stored_snapshots(&self) -> Vec<StoredSnapshot> {
        self.inner.state.snapshots.list()
    }

    fn import_snapshot(
        &self,
        snapshot: Epoch,
        source: TableId,
        target: (TableId, Epoch),
    ) -> impl Future<Output = Result<bool, EngineError>> + Send {
        // The result is nested so that a corrupt export file is not mistaken for the live file with the same number.
        let imported = self.on_thread("import", move |inner| {
            deferred_exports::finish(
                &inner.state,
                &inner.writer,
                &inner.deferred_exports,
                snapshot,
            )?;
            Ok(bulk::import(
                &inner.state,
                &inner.writer,
                snapshot,
                source,
                target,
            ))
        });
        async move { imported.await? }
    }
}

impl quorate_engine::LogTail for DiskEngine {
    fn hold_log(&self, from: Option<u64>) {
        self.inner.state.log_hold.set(from);
    }

    fn log_catalog(&self, catalog: Bytes) -> impl Future<Output = Result<u64, EngineError>> + Send {
        self.on_thread("archive", move |inner| {
            log_hold::log_catalog(&inner.state, &inner.writer, catalog)
        })
    }

    fn read_log(
        &self,
        from: u64,
    ) -> impl Future<Output = Result<Option<LogPage>, EngineError>> + Send {
        self.on_thread("archive", move |inner| {
            log_hold::read(&inner.state, &inner.writer, from)
        })
    }
}

impl quorate_engine::Journals for DiskEngine {
    fn journal_cursors(
        &self,
        tables: Vec<TableId>,
    ) -> impl Future<Output = Result<Vec<(TableId, Cursor)>, EngineError>> + Send {
        self.on_thread("journal", move |inner| {
            journal::cursors(&inner.state, &inner.writer, tables)
        })
    }

    fn changes(
        &self,
        table: TableId,
        range: TokenRange,
        since: Visit,
    ) -> impl Future<Output = Result<Option<ChangePage>, EngineError>> + Send {
        self.on_thread("journal", move |inner| {
            let table = inner.state.table(table)?;
            let page = journal::changes(&inner.state.journals, &table, range, since);
            Ok(page.filter(|page| !journal::is_scan_cheaper(&inner.state, &table, page)))
        })
    }

    fn end_journals(&self) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("journal", |inner| {
            inner.state.journals.end(|_| true);
            inner.state.health.check_not_poisoned()
        })
    }

    fn write_mark(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> impl Future<Output = Result<WriteMark, EngineError>> + Send {
        self.on_thread("mark", move |inner| {
            let table = inner.state.table(table)?;
            // Read the mark between commit batches, so that every write that it counts is visible.
            let write = run_on_writer(&inner.state, &inner.writer, move |_| {
                Ok(table.written.last_in(range))
            })?;
            let incarnation = inner.state.incarnation;
            Ok(WriteMark { incarnation, write })
        })
    }
}

impl quorate_engine::Hints for DiskEngine {
    fn store_hint(
        &self,
        target: HostId,
        hint: Hint,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static {
        // Allowed on a nearly full disk, because old hints are rewritten so that their files can be deleted. The node
        // stores no new hints in that state.
        let admitted = self.disk_admission().check(DiskAdmission::Deletions);
        let stored = admitted.map(|()| self.inner.hints.store(target, &hint));
        async move { stored?.await }
    }

    fn hints(
        &self,
        target: HostId,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Vec<(HintPosition, Hint)>, EngineError>> + Send {
        self.inner.hints.read(target, bytes_max)
    }

    fn hints_delivered(
        &self,
        target: HostId,
        up_to: HintPosition,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.inner.hints.delivered(target, up_to)
    }

    fn hint_summary(&self) -> Vec<HintSummary> {
        self.inner.hints.summary()
    }
}

impl quorate_engine::Maintenance for DiskEngine {
    fn limit_expiry(&self, now: NowInSeconds) {
        self.inner.state.expiry_limit_secs.store(now.0, Relaxed);
    }

    fn flush(
        &self,
        table: Option<TableId>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("flush", move |inner| match table {
            Some(id) => inner.flush(&inner.state.table(id)?),
            None => inner.flush_all(),
        })
    }

    fn sweep(
        &self,
        table: TableId,
        range: TokenRange,
        policy: PurgePolicy,
    ) -> impl Future<Output = Result<SweepReport, EngineError>> + Send {
        self.on_thread("sweep", move |inner| {
            let table = inner.state.table(table)?;
            sweep::sweep(&inner.state, &inner.writer, &table, &policy, range)
        })
    }

    fn garbage(
        &self,
        table: TableId,
    ) -> impl Future<Output = Result<Vec<FileGarbage>, EngineError>> + Send {
        self.on_thread("sweep", move |inner| {
            sweep::survey(&inner.state, &*inner.state.table(table)?)
        })
    }

    fn reclaim(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("sweep", move |inner| {
            sweep::reclaim(&inner.state, &*inner.state.table(table)?, range)
        })
    }

    fn verify(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("verify", move |inner| {
            sweep::verify(&inner.state, &*inner.state.table(table)?, range)
        })
    }

    fn compact(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("compact", move |inner| {
            stepwise::compact(&inner.state, &*inner.state.table(table)?)
        })
    }
}

impl quorate_engine::Statistics for DiskEngine {
    fn table_stats(&self, table: TableId) -> TableStats {
        let table = self.inner.state.table(table);
        table.map_or_else(
            |_| TableStats::default(),
            |table| table_stats(&self.inner.state, &table),
        )
    }

    fn large_partitions(&self, table: TableId) -> Vec<LargePartition> {
        let state = &self.inner.state;
        let listed = state
            .table(table)
            .map(|table| measurement::list(state, &table));
        listed.unwrap_or_default()
    }

    fn max_partition_bytes(&self, table: TableId) -> Option<u64> {
        self.inner
            .state
            .table(table)
            .ok()?
            .large_partitions()
            .bytes_max()
    }

    async fn estimate_partitions(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> Result<PartitionEstimate, EngineError> {
        let _sampling = self.inner.sampling.lock().await;
        let estimate = self.on_thread("sample", move |inner| {
            let table = inner.state.table(table)?;
            estimate_partitions(&inner.state, &table, &ranges)
        });
        estimate.await
    }

    fn index_state(&self, table: TableId, index: Epoch) -> IndexState {
        let indexes = self
            .inner
            .state
            .stored_table(table)
            .and_then(|it| it.indexes());
        indexes.map_or_else(IndexState::default, |indexes| indexes.state(index))
    }
}

impl quorate_engine::Health for DiskEngine {
    #[inline]
    fn disk_admission(&self) -> DiskAdmission {
        let health = &self.inner.state.health;
        if health.disk_full.load(Relaxed) {
            DiskAdmission::Nothing
        } else {
            health.disk_admission()
        }
    }

    fn log_position(&self) -> u64 {
        self.inner.state.log.acknowledged.load(Acquire)
    }

    fn lost_writes(&self) -> Option<String> {
        self.inner.lost_writes.clone()
    }

    fn clear_lost_writes(&self) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("lost-writes", |inner| {
            let config = &inner.state.config;
            let path = config.lost_writes_file();
            let removed = match fs::remove_file(&path) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
                removed => removed.and_then(|()| crate::blob::sync_directory(&config.directory)),
            };
            removed.map_err(|error| error::io("remove", &path, &error))
        })
    }

    fn batches_if_waiting(&self) -> Option<u64> {
        let batches = self.inner.state.log.batches.load(Relaxed);
        let (waiting, _) = self.inner.writer.queued();
        (waiting > 0 || self.inner.state.log.is_pipelining.load(Relaxed)).then_some(batches)
    }

    fn current_sync_duration(&self) -> Duration {
        let began = *self.inner.state.log.sync_began();
        began.map_or(Duration::ZERO, |began| began.elapsed())
    }

    fn corrupt_tables(&self) -> Vec<TableId> {
        let tables = self.inner.state.all_tables().into_iter();
        let corrupt = tables.filter(|table| table.corrupt_file().is_some());
        corrupt.map(|table| table.id).collect()
    }

    fn confine_damage(
        &self,
        table: TableId,
    ) -> impl Future<Output = Result<Vec<TokenRange>, EngineError>> + Send {
        self.on_thread("salvage", move |inner| {
            corruption::confine(&inner.state, &inner.writer, &inner.state.table(table)?)
        })
    }

    fn discard_damage(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("discard", move |inner| {
            let table = inner.state.table(table)?;
            corruption::excision::excise(&inner.state, &inner.writer, &table, ranges)
        })
    }

    fn discard(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("discard", move |inner| {
            let table = inner.state.table(table)?;
            run_on_writer(&inner.state, &inner.writer, move |context| {
                corruption::discard(context, &table)
            })
        })
    }

    fn poisoned(&self) -> impl Future<Output = String> + Send {
        let health = Arc::clone(&self.inner.state.health);
        async move { health.poisoned().await }
    }

    fn close(&self) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("close", Inner::close)
    }
}

async fn answered(answer: oneshot::Receiver<Result<(), EngineError>>) -> Result<(), EngineError> {
    answer.await.unwrap_or(Err(EngineError::Closed))
}

impl Inner {
    fn flush(&self, table: &Arc<Table>) -> Result<(), EngineError> {
        outbox::spill_and_flush(&self.state, &self.writer, table, u64::MAX)
    }

    fn flush_all(&self) -> Result<(), EngineError> {
        for table in self.state.all_tables() {
            self.flush(&table)?;
        }
        Ok(())
    }

    /// Flushes tables until the time is over, first those that would make the next start read the most log.
    fn flush_for_close(&self) -> Result<(), EngineError> {
        let (begun, mut tables) = (Instant::now(), self.state.all_tables());
        tables.sort_by_cached_key(|table| table.dirty_segment.load(Relaxed));
        let mut result = Ok(());
        for table in tables {
            if begun.elapsed() >= self.state.config.close_flush_time {
                tracing::info!(
                    "stopping without flushing all memtables; the next start will replay their writes from the commit log"
                );
                break;
            }
            // If the log has failed, so does a spill, but the rows of every table can still be saved.
            result = result.and(self.flush(&table));
        }
        result
    }

    fn close(&self) -> Result<(), EngineError> {
        if !self.state.health.start_closing() {
            return Ok(());
        }
        if self.state.health.disk_full.load(Relaxed) {
            // A commit batch may be blocked until there is disk space.
            return Err(EngineError::DiskFull(
                "memtables were not flushed; their data will be replayed from the commit log at the next start".to_owned(),
            ));
        }
        let written = run_on_writer(&self.state, &self.writer, |_| Ok(()));
        // Flush even if the log has failed, to save the writes that were acknowledged before their sync.
        let flushed = written.and(self.flush_for_close());
        let flushed = flushed.and_then(|()| trim(&self.state, &self.writer));
        self.stop();
        self.state.db.cancel_all_background_work(true);
        flushed
    }

    /// Stops all threads after the accepted writes have completed.
    fn stop(&self) {
        self.state.health.mark_stopped();
        self.writer.shutdown();
        let readers = self.readers.stop();
        self.trim_signal.stop();
        self.state.indexer.stop();
        self.state.stepwise.signal.stop();
        self.state.backlog.signal.stop();
        self.state.backlog.measurements.signal.stop();
        // The disk space monitor may have stopped already.
        let _ = self.stop_watching.send(());
        if let Err(error) = self.writer.join() {
            tracing::error!(%error, "the commit log was not closed cleanly");
        }
        // The other threads may be waiting for a compaction.
        self.state.db.cancel_all_background_work(false);
        self.hints.close();
        let threads = std::mem::take(&mut *lock(&self.threads));
        for thread in readers.into_iter().chain(threads) {
            if thread.join().is_err() {
                tracing::error!("a storage engine thread panicked");
            }
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop();
    }
}

impl fmt::Debug for DiskEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskEngine")
            .field("state", &self.inner.state)
            .field("writer", &self.inner.writer)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod test_support;
#[cfg(test)]
mod tests;
