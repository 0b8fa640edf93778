//! Engine startup: opens the commit log and RocksDB, finishes interrupted truncations, and replays the log.
//!
//! A record is replayed if its table's files do not hold it (**E2**) and no truncation followed it. Records of tables
//! that are neither in the schema nor on disk are skipped and counted. A table on disk is kept, even if it is not in
//! the schema, until [`DiskEngine::set_tables`](quorate_engine::Rows::set_tables) drops it.

use crate::apply::PreparedEntries;
use crate::blob::{read_checked, write_checked};
use crate::config::guarantee;
use crate::dirty::{DirtyTables, note_dirty};
use crate::dropping::resume_drops;
use crate::file_removal::FileRemover;
use crate::health::{Health, corrupt_file_name};
use crate::journal_state::Journals;
use crate::keys::POSITION_KEY;
use crate::log_hold_state::LogHold;
use crate::outbox_state::Allowance;
use crate::replay_floor_file::ReplayFloors;
use crate::rocks::{
    BackgroundListener, FlushListener, Shared, load_contents_summary, position_value, write_options,
};
use crate::signal::Signal;
use crate::skip_memory::SkipMemory;
use crate::snapshot_catalog::Catalog;
use crate::space::free_space_for_start;
use crate::state::{LogState, State, Stepwise};
use crate::table::{Table, table_of_family};
use crate::truncation::truncate;
use crate::truncation_file::{Truncation, Truncations};
use crate::work_queue::Backlog;
use crate::{
    EngineConfig, error, index, journal, log_hold, replay_floors, rocks_log, snapshot,
    token_recovery,
};
use quorate_cluster::TableSchema;
use quorate_commitlog::{
    CommitLog, LogCorruption, LogError, LogPosition, Replay, ReplayRecord, TornTail,
};
use quorate_data::{EncodedMutation, Mutation};
use quorate_encryption::NodeKey;
use quorate_engine::{EngineError, LogFault, LogRecord, SnapshotRequest};
use quorate_types::TableId;
use rocksdb::{DB, Options, WriteBatch, WriteOptions};
use std::collections::BTreeMap;
use std::fs;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::Path;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, RwLock};
use std::time::{Duration, Instant};

/// Bytes of records applied in one `WriteBatch` during replay.
const REPLAY_BATCH_BYTES: usize = 1 << 20;
/// The memory for the recent changes of all outboxes.
const RECENT_CHANGES_BYTES_MAX: usize = 32 << 20;

/// The results of opening the engine.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OpenReport {
    /// The number of records replayed.
    pub records_replayed: u64,
    /// The number of records skipped because they were already flushed or their table was truncated afterwards.
    pub records_durable: u64,
    /// Records of tables that are not known any more.
    pub records_of_unknown_tables: u64,
    /// The number of records that could not be decoded.
    pub records_corrupt: u64,
    /// A description of the incomplete write at the end of the log, which is normal after a crash.
    pub torn_tail: Option<String>,
    /// Descriptions of the corrupt parts of the log that were skipped.
    pub damage: Vec<String>,
    /// Why acknowledged writes may be missing, as found by this or an earlier opening.
    pub lost_writes: Option<String>,
    /// Truncations that a crash had interrupted.
    pub truncations_finished: u64,
    /// The time that opening took.
    pub duration: Duration,
    /// A sentence that describes the durability guarantee of the sync mode.
    pub guarantee: String,
}

/// The state that opening passes to the engine's threads.
pub(crate) struct Opened {
    pub(crate) state: Arc<State>,
    pub(crate) log: CommitLog,
    pub(crate) dirty: DirtyTables,
    pub(crate) report: OpenReport,
}

/// Opens or creates the engine's files, and replays the commit log into RocksDB.
pub(crate) fn open_files(
    config: EngineConfig,
    tables: &[Arc<TableSchema>],
    snapshots: &[SnapshotRequest],
) -> Result<Opened, EngineError> {
    let started = Instant::now();
    fs::create_dir_all(&config.directory)
        .map_err(|error| error::io("create", &config.directory, &error))?;
    free_space_for_start(&config);
    // First, since it locks the directory.
    let (mut log, replay) =
        CommitLog::open(config.log_config()).map_err(|error| refused(&error))?;
    let summary = replay.summary();
    let mut report = OpenReport {
        torn_tail: summary.torn_tail.as_ref().map(describe_torn_tail),
        damage: summary
            .damage
            .iter()
            .map(LogCorruption::to_string)
            .collect(),
        guarantee: guarantee(config.log.sync_mode),
        ..OpenReport::default()
    };
    if !summary.damage.is_empty() {
        record_lost_writes(&config, "a corrupt part of the commit log was skipped")?;
    } else if summary.first_segment.is_none() && config.has_tables() {
        record_lost_writes(&config, "the commit log was missing")?;
    }
    // If the exports were deleted, new ones would hold later data.
    let has_exports = config.snapshots_directory().exists();
    let state = open_rocksdb(config, tables, snapshots)?;
    // Earlier segments were discarded because the tables' files hold their records. Replay advances this.
    let start = LogPosition {
        segment: summary.first_segment.unwrap_or(0),
        offset: 0,
    };
    state.log.acknowledged.store(start.ordinal(), Relaxed);
    resume_drops(&state, snapshots)?;
    journal::load(&state, start.segment);
    finish_truncations(&state, &mut report)?;
    for table in state.all_tables() {
        match index::load_generations(&state, &table)
            .and_then(|()| crate::outbox::load(&state, &table))
        {
            Err(error) if state.health.corrupt_files.report(&error.to_string()) => {
                index::drop_generations(&state, &table)?;
            }
            recalled => recalled?,
        }
    }
    let positions = durable_positions(&state)?;
    let mut dirty = Replayer::new(&state, &positions).run(replay, &mut report)?;
    if report.records_corrupt > 0 {
        record_lost_writes(&state.config, "a commit log record could not be decoded")?;
    }
    advance_log_past_known_positions(&state, &positions, &mut log)?;
    let path = state.config.lost_writes_file();
    let reason = read_checked(&path).map_err(|error| error::io("read", &path, &error))?;
    report.lost_writes = reason.map(|reason| String::from_utf8_lossy(&reason).into_owned());
    if report.lost_writes.is_none() {
        finish_unreadable_truncations(&state, &log, &dirty, &mut report)?;
    }
    if let Err(error) = replay_floors::raise(&state, positions) {
        tracing::warn!(%error, "failed to store the replay floors");
    }
    journal::resume(&state, report.lost_writes.is_some());
    if report.lost_writes.is_some() || !has_exports {
        snapshot::skip_new(&state, snapshots);
    } else {
        snapshot::export_new(&state, snapshots, |_| false);
    }
    for schema in tables {
        if let Some(table) = state.stored_table(schema.id) {
            // Apply a TRUNCATE that reached the metadata log but not the engine before a crash.
            let (position, epoch) = (log.end(), schema.truncated);
            truncate(&state, &mut dirty, &table, Truncation { position, epoch })?;
        }
    }
    for table in state.all_tables() {
        table.publish_changes();
    }
    crate::apply::publish_segments(&state, &log);
    report.duration = started.elapsed();
    Ok(Opened {
        state,
        log,
        dirty,
        report,
    })
}

/// Durably records that writes may have been lost, because opening and trimming the log remove the evidence.
fn record_lost_writes(config: &EngineConfig, reason: &str) -> Result<(), EngineError> {
    let path = config.lost_writes_file();
    write_checked(&path, reason.as_bytes()).map_err(|error| error::io("write", &path, &error))
}

fn refused(error: &LogError) -> EngineError {
    match error {
        LogError::NoSegment { .. } => error::of_append(error),
        LogError::Corrupt(_) => EngineError::Log(LogFault::Corrupt, error.to_string()),
        LogError::Io { action: "read", .. } => {
            EngineError::Log(LogFault::Unreadable, error.to_string())
        }
        LogError::Io { source, .. } if error::is_disk_fault(source) => {
            EngineError::DiskFault(error.to_string())
        }
        _ => EngineError::Log(LogFault::Other, error.to_string()),
    }
}

fn describe_torn_tail(torn: &TornTail) -> String {
    format!(
        "the commit log ends in an incomplete write at {}, which is normal after a crash ({} \
         later records of that write were never synced and were skipped)",
        torn.position, torn.records_after
    )
}

fn open_rocksdb(
    config: EngineConfig,
    schemas: &[Arc<TableSchema>],
    requests: &[SnapshotRequest],
) -> Result<Arc<State>, EngineError> {
    let truncations = Truncations::load(config.truncations_file())?;
    let snapshots = Catalog::open(config.snapshots_directory())?;
    let shared = Shared::new(&config);
    let path = config.rocksdb_directory();
    let schemas: BTreeMap<TableId, &Arc<TableSchema>> =
        schemas.iter().map(|schema| (schema.id, schema)).collect();
    let mut tables = BTreeMap::new();
    let mut families = Vec::new();
    for name in families_on_disk(&shared, &path)? {
        let id = table_of_family(&name);
        let schema = id.and_then(|id| schemas.get(&id).copied());
        let options = shared.family_options(schema.map(Arc::as_ref));
        families.push((name, options));
        if let Some(id) = id {
            tables.insert(id, Arc::new(Table::new(id, schema.cloned())));
        }
    }
    let health = Arc::new(Health::default());
    let mut options = shared.database_options();
    options.set_compaction_service(FileRemover);
    rocks_log::install(&mut options, &path);
    options.set_max_open_files(config.table_files_max);
    options.add_event_listener(BackgroundListener {
        health: Arc::clone(&health),
        key: config.key.clone(),
    });
    options.add_event_listener(FlushListener(Arc::clone(&shared.flushes)));
    let db = open_database(options, &path, &families, &health, config.key.as_ref())
        .map_err(|error| error::rocksdb("open RocksDB", &error))?;
    let state = State {
        skip_memory: SkipMemory::new(&config.memory),
        replay_floors: ReplayFloors::load(config.replay_floors_file()),
        journals: Journals::new(config.journal_directory(), config.key.clone(), &health),
        log_hold: LogHold::new(config.log.is_held.then_some(0)),
        outbox_allowance: Allowance::new(
            (config.memory.write_buffer_bytes / 4).min(RECENT_CHANGES_BYTES_MAX),
        ),
        config,
        db,
        shared,
        tables: RwLock::new(tables),
        dropped: Mutex::default(),
        truncations,
        snapshots,
        health,
        log: LogState::default(),
        counts: Arc::default(),
        sweep_lock: Mutex::new(()),
        indexer: Signal::default(),
        stepwise: Stepwise::default(),
        backlog: Backlog::default(),
        expiry_limit_secs: AtomicU32::new(u32::MAX),
        incarnation: RandomState::new().build_hasher().finish(),
    };
    for (id, truncation) in state.truncations.all() {
        // A dropped table has no schema, but may still have to be exported.
        let exported = || {
            requests
                .iter()
                .flat_map(|request| &request.tables)
                .rfind(|(table, _)| *table == id)
                .map(|(_, truncated)| *truncated)
        };
        let truncated = schemas
            .get(&id)
            .map(|schema| schema.truncated)
            .or_else(exported);
        let legacy = truncated.and_then(|truncated| truncation.legacy_millis(truncated));
        if let (Some(table), None) = (state.stored_table(id), legacy) {
            table.set_truncated(truncation.epoch);
        }
    }
    for table in state.all_tables() {
        if let Some(family) = table.handle(&state.db)
            && let Err(error) = load_contents_summary(&state.db, &family, &table)
        {
            if !state.health.corrupt_files.report(error.as_ref()) {
                return Err(error::rocksdb("read", &error));
            }
            table.assume_any_contents();
        }
    }
    token_recovery::load_all(&state);
    for (id, schema) in schemas {
        if state.stored_table(id).is_none() {
            let table = Table::new(id, Some(Arc::clone(schema)));
            state.create_family(&table)?;
            state.insert_table(table);
        }
    }
    Ok(Arc::new(state))
}

/// Opens RocksDB, even if the footer or index of an SST file is corrupt, so that the other tables stay available.
fn open_database(
    mut options: Options,
    path: &Path,
    families: &[(String, Options)],
    health: &Health,
    key: Option<&NodeKey>,
) -> Result<DB, rocksdb::Error> {
    let open = |options: &Options| DB::open_cf_with_opts(options, path, families.iter().cloned());
    open(&options).or_else(|error| {
        let (files, message) = (&health.corrupt_files, error.as_ref());
        let is_file_corrupt = match corrupt_file_name(message) {
            // A missing file suggests a wrong manifest or a partial restore, which may affect any table.
            Some(name) => path.join(name).exists() && files.report(message),
            None => {
                error.kind() == rocksdb::ErrorKind::Corruption
                    && files.report_unnamed(message, path, key)
            }
        };
        if !is_file_corrupt {
            return Err(error);
        }
        options.set_skip_stats_update_on_db_open(true);
        options.set_open_files_async(true)?;
        open(&options)
    })
}

fn families_on_disk(shared: &Shared, path: &Path) -> Result<Vec<String>, EngineError> {
    if !path.join("CURRENT").exists() {
        return Ok(vec!["default".to_owned()]);
    }
    DB::list_cf(&shared.database_options(), path)
        .map_err(|error| error::rocksdb("list column families", &error))
}

/// Finishes interrupted truncations. A table whose files all predate its truncation was not emptied before the crash.
fn finish_truncations(state: &State, report: &mut OpenReport) -> Result<(), EngineError> {
    for (id, truncation) in state.truncations.all() {
        let Some(table) = state.stored_table(id) else {
            continue;
        };
        let files = state.durable_position(&table)?;
        if files.is_some_and(|files| files <= truncation.position) {
            state.replace_family(&table)?;
            report.truncations_finished += 1;
        }
    }
    Ok(())
}

/// Like [`finish_truncations`], for the tables whose position is unreadable. A table must be empty if the log reaches back
/// to its truncation and has no later record for it, because even an ingestion logs one.
fn finish_unreadable_truncations(
    state: &State,
    log: &CommitLog,
    replayed: &DirtyTables,
    report: &mut OpenReport,
) -> Result<(), EngineError> {
    let segments = log.segments();
    for (id, Truncation { position, .. }) in state.truncations.all() {
        if let Some(table) = state.stored_table(id)
            && segments
                .iter()
                .any(|segment| segment.id == position.segment)
            && state.replay_floors.of(id) <= Some(position)
            && !replayed.contains_key(&id)
            && state.has_unreadable_position(&table)
        {
            state.replace_family(&table)?;
            report.truncations_finished += 1;
        }
    }
    Ok(())
}

/// Returns the position that the files of each table have reached, or its floor if that is unreadable.
fn durable_positions(state: &State) -> Result<BTreeMap<TableId, LogPosition>, EngineError> {
    let mut positions = BTreeMap::new();
    for table in state.all_tables() {
        let position = state
            .durable_position(&table)?
            .or_else(|| state.replay_floors.of(table.id));
        positions.extend(position.map(|position| (table.id, position)));
    }
    Ok(positions)
}

/// Advances the log beyond all positions recorded in table files, floors and truncations.
///
/// The log can be behind them if it was lost or its end never reached the disk. New records would then be mistaken for
/// flushed or truncated ones during replay.
fn advance_log_past_known_positions(
    state: &State,
    files: &BTreeMap<TableId, LogPosition>,
    log: &mut CommitLog,
) -> Result<(), EngineError> {
    let truncations = state.truncations.all();
    let floors = files.keys().filter_map(|id| state.replay_floors.of(*id));
    let truncated = truncations.values().map(|last| last.position);
    let known = files.values().copied().chain(floors).chain(truncated).max();
    let Some(known) = known.filter(|known| *known > log.end()) else {
        return Ok(());
    };
    tracing::warn!(log = %log.end(), files = %known, "the commit log ends before the position recorded in the SSTables: all or part of it was \
         lost, together with any writes that had not been flushed");
    record_lost_writes(&state.config, "all or part of the commit log was missing")?;
    log.advance_past(known).map_err(|error| refused(&error))
}

/// Replays commit log records.
struct Replayer<'a> {
    state: &'a State,
    options: WriteOptions,
    /// The position at which replay starts for each table.
    files: BTreeMap<TableId, LogPosition>,
    /// The earlier position at which it starts for the outboxes of some tables (**OB2**).
    outboxes: BTreeMap<TableId, LogPosition>,
    dirty: DirtyTables,
    batch: WriteBatch,
    key: Vec<u8>,
    touched: BTreeMap<TableId, LogPosition>,
}

impl<'a> Replayer<'a> {
    fn new(state: &'a State, durable: &BTreeMap<TableId, LogPosition>) -> Self {
        let mut files = durable.clone();
        for (id, truncation) in state.truncations.all() {
            let known = files.entry(id).or_insert(LogPosition::START);
            *known = truncation.position.max(*known);
        }
        Self {
            state,
            options: write_options(),
            files,
            outboxes: BTreeMap::new(),
            dirty: DirtyTables::new(),
            batch: WriteBatch::default(),
            key: Vec::new(),
            touched: BTreeMap::new(),
        }
    }

    fn run(mut self, replay: Replay, report: &mut OpenReport) -> Result<DirtyTables, EngineError> {
        for table in self.state.all_tables() {
            if let Some(durable) = self.state.durable_positions(&table)?
                && durable.outboxes < durable.rows
            {
                self.outboxes.insert(table.id, durable.outboxes);
            }
        }
        for record in replay {
            let record = record.map_err(|error| refused(&error))?;
            let end = after(record.position);
            let acknowledged = &self.state.log.acknowledged;
            acknowledged.store(record.position.ordinal(), Relaxed);
            self.record(record, report);
            if self.batch.size_in_bytes() >= REPLAY_BATCH_BYTES {
                self.write(end)?;
            }
        }
        if let Some(last) = self.touched.values().max().copied() {
            self.write(after(last))?;
        }
        // If replay has stored the recent changes of an idle table, nothing else would release its log.
        for id in std::mem::take(&mut self.outboxes).into_keys() {
            if let Some(applied) = self.dirty.get(&id).map(|dirty| dirty.applied) {
                self.touched.insert(id, applied);
                self.write(applied)?;
            }
        }
        Ok(self.dirty)
    }

    fn stage_changes(&mut self, table: &Table, mutation: &Mutation, position: LogPosition) {
        if mutation.has_changes()
            && let Some(family) = table.handle(&self.state.db)
        {
            let allowance = &self.state.outbox_allowance;
            table.outboxes.stage(
                (mutation, position),
                allowance,
                &family,
                &mut self.batch,
                &mut self.key,
            );
        }
    }

    fn record(&mut self, record: ReplayRecord, report: &mut OpenReport) {
        let ReplayRecord { position, payload } = record;
        let LogRecord::Mutation(payload) = log_hold::decode(payload) else {
            return;
        };
        let Ok((id, _, _)) = Mutation::peek(&payload) else {
            return corrupt(position, report);
        };
        let Some(table) = self.state.stored_table(id) else {
            report.records_of_unknown_tables += 1;
            return;
        };
        if let Some(&files) = self.files.get(&id).filter(|files| position < **files) {
            if self.outboxes.get(&id).is_some_and(|from| position >= *from) {
                match EncodedMutation::decode(payload.clone()) {
                    Ok(mutation) if mutation.epoch < table.truncated() => {}
                    Ok(mutation) => self.stage_changes(&table, &mutation, position),
                    Err(_) => corrupt(position, report),
                }
                note_dirty(&mut self.dirty, &table, position, files);
            }
            if table
                .journal
                .last()
                .is_some_and(|last| last < position.ordinal())
            {
                match EncodedMutation::decode(payload) {
                    Ok(mutation) => table.journal.note(
                        &mutation.token().to_sorted_bytes(),
                        position.ordinal(),
                        &mutation,
                    ),
                    Err(_) => table.journal.end(id),
                }
            }
            report.records_durable += 1;
            return;
        }
        let Ok(mutation) = EncodedMutation::decode(payload) else {
            return corrupt(position, report);
        };
        if mutation.epoch < table.truncated() {
            // The mutation was rejected as stale when it was first written.
            report.records_durable += 1;
            return;
        }
        self.stage_changes(&table, &mutation, position);
        if let Some(family) = table.handle(&self.state.db) {
            let entries = PreparedEntries::new(&table, mutation);
            entries.note_in_journal(&table, position);
            entries.stage(&table, &family, &mut self.batch, &mut self.key, |_| {});
            self.touched.insert(id, position);
            note_dirty(&mut self.dirty, &table, position, after(position));
            report.records_replayed += 1;
        }
    }

    fn write(&mut self, end: LogPosition) -> Result<(), EngineError> {
        for id in std::mem::take(&mut self.touched).into_keys() {
            let Some(table) = self.state.stored_table(id) else {
                continue;
            };
            if let Some(family) = table.handle(&self.state.db) {
                let position = position_value(&table, end);
                self.batch.put_cf(&family, POSITION_KEY, position);
            }
            // Nothing reads during replay.
            table.outboxes.publish();
            if let Some(dirty) = self.dirty.get_mut(&id) {
                dirty.applied = end;
            }
        }
        self.state
            .db
            .write_opt(&self.batch, &self.options)
            .map_err(|error| error::rocksdb("write", &error))?;
        self.batch.clear();
        Ok(())
    }
}

/// The smallest position that is after a record.
fn after(position: LogPosition) -> LogPosition {
    LogPosition {
        offset: position.offset + 1,
        ..position
    }
}

fn corrupt(position: LogPosition, report: &mut OpenReport) {
    tracing::error!(%position, "skipping a commit log record that cannot be decoded; its write is lost on this node");
    report.records_corrupt += 1;
}
