//! The engine on disk, verb by verb: one line of what happens, and where.

use crate::Counts;
use crate::EngineConfig;
use crate::Space;
use crate::apply::Ack;
use crate::apply::ApplySink;
use crate::apply::Item;
use crate::apply::ManyAck;
use crate::apply::PreparedEntries;
use crate::apply::Told;
use crate::apply::Turn;
use crate::apply::Write;
use crate::apply::forget_dirty;
use crate::apply::take_turn;
use crate::clear::clear;
use crate::clear::compact_soon;
use crate::clear::drop_files;
use crate::corruption;
use crate::error;
use crate::hints::Hints;
use crate::index;
use crate::index::spawn_indexer;
use crate::open::OpenReport;
use crate::open::Opened;
use crate::open::open_files;
use crate::read::Readers;
use crate::read::read;
use crate::read::spawn_readers;
use crate::rocks::changeable_options;
use crate::signal::Signal;
use crate::space::check_room_for_tables;
use crate::space::spawn_watcher;
use crate::state::State;
use crate::stats::Figures;
use crate::stats::SAMPLED;
use crate::stats::estimate_partitions;
use crate::stats::figures;
use crate::stats::table_stats;
use crate::sweep;
use crate::table::Table;
use crate::trim::spawn_trimmer;
use crate::trim::trim;
use quorate_cluster::TableSchema;
use quorate_commitlog::LogWriter;
use quorate_commitlog::WriterConfig;
use quorate_commitlog::spawn_writer;
use quorate_data::DataReply;
use quorate_data::EncodedMutation;
use quorate_data::ReadCommand;
use quorate_data::partition::PartitionEstimate;
use quorate_engine::Engine;
use quorate_engine::EngineError;
use quorate_engine::Hint;
use quorate_engine::HintPosition;
use quorate_engine::HintSummary;
use quorate_engine::IndexState;
use quorate_engine::PurgePolicy;
use quorate_engine::Room;
use quorate_engine::SweepReport;
use quorate_engine::TableStats;
use quorate_engine::WriteMark;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::NowInSeconds;
use quorate_types::TableId;
use quorate_types::TokenRange;
use rocksdb::checkpoint::Checkpoint;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc;
use std::thread;
use std::thread::JoinHandle;
use std::time::Duration;
use std::time::Instant;
use tokio::sync::oneshot;

/// The rows and hints of one node. A clone is a handle to the same engine; when the last one is
/// dropped its threads end as in a crash: what is in the log is found again, nothing is flushed.
/// [`DiskEngine::close`] is the clean end.
#[derive(Clone)]
pub struct DiskEngine {
    inner: Arc<Inner>,
}

struct Inner {
    state: Arc<State>,
    writer: LogWriter<ApplySink>,
    readers: Arc<Readers>,
    hints: Hints,
    trim_signal: Arc<Signal>,
    /// The disk is watched until this is told, or gone.
    stop_watching: mpsc::Sender<()>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// One change of the tables at a time.
    tables_turn: Mutex<()>,
    /// Held while partitions are sampled, so that concurrent queries do not start a thread each.
    sampling: tokio::sync::Mutex<()>,
    record_bytes_max: usize,
    lost_writes: Option<String>,
}

impl DiskEngine {
    /// Opens or creates an engine and replays its log. Column families are made for `tables` that
    /// have none; tables on disk that are not among them are left for [`DiskEngine::set_tables`].
    ///
    /// # Errors
    /// When the log is damaged or in use, and what the disk says.
    pub fn open(
        config: EngineConfig,
        tables: &[Arc<TableSchema>],
    ) -> Result<(Self, OpenReport), EngineError> {
        let read_threads = config.read_threads;
        let record_bytes_max = config.mutation_bytes_max();
        let Opened {
            state,
            log,
            dirty,
            report,
        } = open_files(config, tables)?;
        // After the log, whose directory is locked.
        let hints = Hints::open(&state.config)?;
        let trim_signal = Arc::new(Signal::default());
        let rolled = Arc::clone(&trim_signal);
        let sink = ApplySink::new(Arc::clone(&state), dirty, move || rolled.request());
        let queue = WriterConfig {
            queue_bytes_max: state.config.memory.queue_bytes,
            ..WriterConfig::default()
        };
        let writer = spawn_writer(log, sink, queue);
        let readers = Arc::new(Readers::default());
        let (stop_watching, watching) = mpsc::channel();
        let engine = Self {
            inner: Arc::new(Inner {
                state: Arc::clone(&state),
                writer: writer.clone(),
                readers: Arc::clone(&readers),
                hints,
                trim_signal: Arc::clone(&trim_signal),
                stop_watching,
                threads: Mutex::new(Vec::new()),
                tables_turn: Mutex::new(()),
                sampling: tokio::sync::Mutex::new(()),
                record_bytes_max,
                lost_writes: report.lost_writes.clone(),
            }),
        };
        let failed = |error| EngineError::Io(format!("failed to start a thread: {error}"));
        let mut threads = spawn_readers(&state, &readers, read_threads).map_err(failed)?;
        threads.push(spawn_watcher(Arc::clone(&state), watching).map_err(failed)?);
        threads.push(spawn_indexer(Arc::clone(&state), writer.clone()).map_err(failed)?);
        threads.push(spawn_trimmer(state, writer, Arc::clone(&trim_signal)).map_err(failed)?);
        *engine
            .inner
            .threads
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = threads;
        trim_signal.request();
        Ok((engine, report))
    }

    /// Lets other threads take turns of the log when they have nothing else to do, so that nobody has to be woken for a
    /// write. Whoever writes something is asked with `will_take_turn` whether it calls
    /// [`DiskEngine::take_turn`] before it waits for anything.
    pub fn share_turns(&self, will_take_turn: fn() -> bool) {
        self.inner.writer.share_turns(will_take_turn);
    }

    /// How long a turn had better wait for more to be written, so that it shares one sync.
    pub fn waits_for_company(&self) -> Duration {
        self.inner.writer.waits_for_company()
    }

    /// Makes durable what was written, applies and answers it: all that waits, without waiting for anything but
    /// one quick sync. Gives back whether there is more: the caller takes another turn soon.
    pub fn take_turn(&self) -> bool {
        self.inner.writer.take_turn()
    }

    /// As [`DiskEngine::apply`] for several mutations, each a record of its own, with one answer: when
    /// all are applied, or the first error. Others may be applied even so.
    pub fn apply_many(
        &self,
        mutations: Vec<EncodedMutation>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + use<> {
        let (done, answer) = oneshot::channel();
        let told = Told::new(&self.inner.state.health, |result| drop(done.send(result)));
        if mutations.is_empty() {
            Ack::One(told).answer(Ok(()));
        } else {
            let many = ManyAck::new(mutations.len(), told);
            for mutation in mutations {
                self.submit(mutation, Ack::Many(Arc::clone(&many)));
            }
        }
        answered(answer)
    }

    /// As [`Engine::apply`]; `told` hears of the end, once, on whatever thread that comes. It must not wait.
    pub fn apply_then(
        &self,
        mutation: EncodedMutation,
        told: impl FnOnce(Result<(), EngineError>) + Send + 'static,
    ) {
        thread_local!(static WRITES: Cell<u64> = const { Cell::new(0) });
        let state = &self.inner.state;
        let told = if WRITES.replace(WRITES.get() + 1).is_multiple_of(SAMPLED) {
            let (begun, counts) = (Instant::now(), Arc::clone(&state.counts));
            Told::new(&state.health, move |applied| {
                counts.writes.record(begun.elapsed());
                told(applied);
            })
        } else {
            Told::new(&state.health, told)
        };
        self.submit(mutation, Ack::One(told));
    }

    fn submit(&self, mutation: EncodedMutation, ack: Ack) {
        let table = match self.writable_table(&mutation) {
            Ok(table) => table,
            Err(refused) => return ack.answer(Err(refused)),
        };
        let write = Write {
            entries: PreparedEntries::new(&table, mutation),
            table,
            ack,
        };
        if let Err(Item::Write(write)) = self.inner.writer.submit(Item::Write(write)) {
            let refused = self.inner.state.health.check_writable().err();
            let refused = refused.unwrap_or(EngineError::Overloaded(
                "too many writes are waiting for the commit log",
            ));
            write.ack.answer(Err(refused));
        }
    }

    /// The table that a mutation may be written to now.
    fn writable_table(&self, mutation: &EncodedMutation) -> Result<Arc<Table>, EngineError> {
        let state = &self.inner.state;
        state.health.check_writable()?;
        let (bytes, bytes_max) = (mutation.bytes().len(), self.inner.record_bytes_max);
        if bytes > bytes_max {
            return Err(EngineError::TooLarge { bytes, bytes_max });
        }
        state.health.check_memory(|| bytes)?;
        state.table(mutation.table)
    }

    /// Takes a snapshot of all tables into `snapshots/<name>`: hard links where possible. Waits for
    /// the disk.
    ///
    /// # Errors
    /// When the name is taken or none, and what the disk says.
    pub fn snapshot(&self, name: &str) -> Result<PathBuf, EngineError> {
        let state = &self.inner.state;
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if name.is_empty() || !name.bytes().all(plain) {
            return Err(EngineError::Io(format!(
                "'{name}' is not a valid snapshot name"
            )));
        }
        let path = state.config.snapshots_directory().join(name);
        fs::create_dir_all(&path).map_err(|error| error::io("create", &path, &error))?;
        // Taken before the checkpoint: each table's own position in it is at or after this.
        let position = state.log.applied_to();
        Checkpoint::new(&state.db)
            .and_then(|checkpoint| checkpoint.create_checkpoint(path.join("rocksdb")))
            .map_err(|error| error::rocksdb("create checkpoint", &error))?;
        let file = path.join("log-position");
        crate::blob::write_checked(&file, &position.to_bytes())
            .map_err(|error| error::io("write", &file, &error))?;
        Ok(path)
    }

    /// Numbers of the whole engine.
    pub fn figures(&self) -> Figures {
        figures(&self.inner.state)
    }

    /// How many more bytes of rows it takes, if its disk says so.
    pub fn free_bytes(&self) -> Option<u64> {
        let config = &self.inner.state.config;
        let space = Space::of(&config.directory).ok()?;
        Some(space.free_bytes.saturating_sub(space.mark(config)))
    }

    /// What it has counted.
    pub fn counts(&self) -> &Counts {
        &self.inner.state.counts
    }

    /// Bytes of blocks that are kept in memory.
    pub fn cache_bytes(&self) -> usize {
        self.inner.state.shared.cache_bytes()
    }

    /// Gives the cache another size. While memory `is_short`, large writes and reads are refused as overloaded, and all writes if
    /// flushes are behind; until this is called again.
    pub fn fit_memory(&self, cache_bytes: usize, is_short: bool) {
        let state = &self.inner.state;
        state.shared.resize_cache(cache_bytes);
        state.health.memory_short.store(is_short, Relaxed);
        let is_full = is_short && state.shared.has_too_many_memtables();
        state.health.memtables_full.store(is_full, Relaxed);
    }

    /// Forgets all hints for a target.
    pub fn discard_hints(
        &self,
        target: HostId,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + use<> {
        self.inner.hints.discard(target)
    }

    /// Runs what waits for the disk on a thread of its own: rare and long.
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
            // Before the answer: whoever waits for it may want the directory for itself.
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

impl Engine for DiskEngine {
    fn set_tables(
        &self,
        tables: Vec<Arc<TableSchema>>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("tables", move |inner| inner.set_tables(&tables))
    }

    // W6 log: whoever takes the next turn appends and syncs, W7 follows in it.
    fn apply(
        &self,
        mutation: EncodedMutation,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static {
        let (done, answer) = oneshot::channel();
        self.apply_then(mutation, |result| drop(done.send(result)));
        answered(answer)
    }

    fn room(&self) -> Room {
        let health = &self.inner.state.health;
        if health.disk_full.load(Relaxed) {
            Room::Nothing
        } else {
            health.room()
        }
    }

    fn log_position(&self) -> u64 {
        self.inner.state.log.acknowledged.load(Relaxed)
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
        (waiting > 0).then_some(batches)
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

    fn discard(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("discard", move |inner| {
            let table = inner.state.table(table)?;
            take_turn(&inner.state, &inner.writer, move |turn| {
                corruption::discard(turn, &table)
            })
        })
    }

    fn limit_expiry(&self, now: NowInSeconds) {
        self.inner.state.expiry_limit_secs.store(now.0, Relaxed);
    }

    fn read(
        &self,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send + 'static {
        read(
            Arc::clone(&self.inner.state),
            Arc::clone(&self.inner.readers),
            command,
        )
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
            take_turn(&inner.state, &inner.writer, move |turn| {
                clear(turn, &cleared, &of)
            })?;
            inner.state.flush(&table)?;
            compact_soon(&inner.state, &table, &ranges);
            Ok(())
        })
    }

    fn flush(
        &self,
        table: Option<TableId>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("flush", move |inner| match table {
            Some(id) => inner.state.flush(&*inner.state.table(id)?),
            None => inner.flush_all(),
        })
    }

    fn write_mark(
        &self,
        table: TableId,
        range: TokenRange,
    ) -> impl Future<Output = Result<WriteMark, EngineError>> + Send {
        self.on_thread("mark", move |inner| {
            let table = inner.state.table(table)?;
            // Between the turns of writes: what was noted is there to be read.
            let write = take_turn(&inner.state, &inner.writer, move |_| {
                Ok(table.written.last_in(range))
            })?;
            let life = inner.state.life;
            Ok(WriteMark { life, write })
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

    fn compact(&self, table: TableId) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("compact", move |inner| {
            sweep::compact_range(&inner.state, &*inner.state.table(table)?, None)
        })
    }

    fn table_stats(&self, table: TableId) -> TableStats {
        let table = self.inner.state.table(table);
        table.map_or_else(
            |_| TableStats::default(),
            |table| table_stats(&self.inner.state, &table),
        )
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

    fn legacy_truncation_millis(&self, table: TableId) -> Option<u64> {
        let state = &self.inner.state;
        let truncated = state.stored_table(table)?.truncated();
        state.truncations.of(table)?.legacy_millis(truncated)
    }

    fn store_hint(
        &self,
        target: HostId,
        hint: Hint,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static {
        // Old ones are written again, so that their files can go; the node keeps no new ones then.
        let has_room = self.room().check(Room::Deletions);
        let stored = has_room.map(|()| self.inner.hints.store(target, &hint));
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

    fn poisoned(&self) -> impl Future<Output = String> + Send {
        let health = Arc::clone(&self.inner.state.health);
        async move { health.poisoned().await }
    }

    fn close(&self) -> impl Future<Output = Result<(), EngineError>> + Send {
        self.on_thread("close", Inner::close)
    }
}

/// Drops a table's column family; the table is in the map no more.
fn drop_family(turn: &mut Turn<'_>, table: &Table) -> Result<(), EngineError> {
    let state = turn.state;
    let oldest_segment = state.log.oldest_segment.load(Relaxed);
    state
        .truncations
        .record_drop(table.id, turn.position, |id, position| {
            position.segment < oldest_segment && state.stored_table(id).is_none()
        })?;
    table.mark_dropped();
    forget_dirty(turn.dirty, table);
    state
        .db
        .drop_cf(&table.family)
        .map_err(|error| error::rocksdb("drop column family", &error))
}

fn update_table(state: &State, table: &Table, schema: &Arc<TableSchema>) {
    let before = table.schema();
    let options = changeable_options(schema);
    let changed = before.is_none_or(|before| changeable_options(&before) != options);
    table.set_schema(schema);
    if changed && let Some(family) = table.handle(&state.db) {
        let set = state.db.set_options_cf(&family, &options);
        if let Err(error) = set {
            tracing::warn!(table = %schema.full_name(), %error, "failed to change the table's compression; the previous setting stays in effect");
        }
    }
}

async fn answered(answer: oneshot::Receiver<Result<(), EngineError>>) -> Result<(), EngineError> {
    answer.await.unwrap_or(Err(EngineError::Closed))
}

impl Inner {
    fn set_tables(&self, tables: &[Arc<TableSchema>]) -> Result<(), EngineError> {
        let state = &self.state;
        state.health.check_running()?;
        check_room_for_tables(&state.config)?;
        let _turn = self
            .tables_turn
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let kept: BTreeSet<TableId> = tables.iter().map(|schema| schema.id).collect();
        for table in state.all_tables() {
            if !kept.contains(&table.id) {
                self.drop_table(table)?;
            }
        }
        let is_stored = |schema: &&Arc<TableSchema>| state.stored_table(schema.id).is_some();
        let (stored, new): (Vec<_>, Vec<_>) = tables.iter().partition(is_stored);
        // Those first that may make room.
        for schema in stored.into_iter().chain(new) {
            let table = if let Some(table) = state.stored_table(schema.id) {
                update_table(state, &table, schema);
                table
            } else {
                let table = Table::new(schema.id, Some(Arc::clone(schema)));
                state.create_family(&table)?;
                state.insert_table(table)
            };
            let epoch = schema.truncated;
            if table.truncated() < epoch {
                let table = Arc::clone(&table);
                take_turn(state, &self.writer, move |turn| {
                    turn.truncate(&table, epoch)
                })?;
            }
            if index::is_behind(&table) {
                take_turn(state, &self.writer, move |turn| index::follow(turn, &table))?;
            }
        }
        Ok(())
    }

    fn drop_table(&self, table: Arc<Table>) -> Result<(), EngineError> {
        let state = &self.state;
        state
            .tables
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&table.id);
        let dropping = Arc::clone(&table);
        let dropped = take_turn(state, &self.writer, move |turn| {
            drop_family(turn, &dropping)
        });
        if dropped.is_err() && table.handle(&state.db).is_some() {
            // For the next try.
            state
                .tables
                .write()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(table.id, table);
        }
        dropped
    }

    fn flush_all(&self) -> Result<(), EngineError> {
        for table in self.state.all_tables() {
            self.state.flush(&table)?;
        }
        Ok(())
    }

    fn close(&self) -> Result<(), EngineError> {
        if !self.state.health.start_closing() {
            return Ok(());
        }
        if self.state.health.disk_full.load(Relaxed) {
            // A turn may be waiting for room.
            return Err(EngineError::DiskFull(
                "memtables were not flushed; their data will be replayed from the commit log at the next start".to_owned(),
            ));
        }
        let written = take_turn(&self.state, &self.writer, |_| Ok(()));
        // Also when the log has failed: files then save what was acknowledged before its sync.
        let flushed = written.and(self.flush_all());
        let flushed = flushed.and_then(|()| trim(&self.state, &self.writer));
        self.stop();
        self.state.db.cancel_all_background_work(true);
        flushed
    }

    /// Ends all threads; what was taken in is finished.
    fn stop(&self) {
        self.state.health.mark_stopped();
        self.writer.shutdown();
        self.readers.stop();
        self.trim_signal.stop();
        self.state.indexer.stop();
        // It may have ended already.
        let _ = self.stop_watching.send(());
        if let Err(error) = self.writer.join() {
            tracing::error!(%error, "the commit log was not closed cleanly");
        }
        self.hints.close();
        let threads =
            std::mem::take(&mut *self.threads.lock().unwrap_or_else(PoisonError::into_inner));
        for thread in threads {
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
