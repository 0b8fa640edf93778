//! RocksDB configuration: options, the merge operator and the reserved position key.
//!
//! The merge itself is implemented in `quorate_data`. Code that depends on RocksDB's behaviour belongs here or in
//! [`crate::pairs`].
//!
//! ```text
//! key in a column family                        value
//! 00                                            log position (12) · 01 if all entries are rows, else 00 ·
//!                                               versions of rows (16) · of Paxos state (16) ·
//!                                               if there are recent changes, their log position (12)
//! 00 × 8 · index · …                            see `index`
//! token (8) · 40 · partition key · 38 · suffix  row fragment
//! ```

use crate::error::is_disk_full;
use crate::garbage_property::SummaryCollector;
use crate::health::Health;
use crate::keys::{POSITION_KEY, PREFIX_BYTES};
use crate::merge_property::MergeTokenCollector;
use crate::merge_watch::note_merge;
use crate::non_row_tokens::PartCollector;
use crate::table::{AllVersions, Table, table_of_family};
use crate::{EngineConfig, Space, encrypted_env, token_list};
use quorate_cluster::TableSchema;
use quorate_commitlog::LogPosition;
use quorate_data::reconcile::{Versions, merge_or_quarantine};
use quorate_encryption::NodeKey;
use quorate_engine::EngineError;
use quorate_types::TableId;
use quorate_types::sync::lock;
use rocksdb::event_listener::{
    CompactionJobInfo, DBBackgroundErrorReason, EventListener, FlushJobInfo, MutableStatus,
    StatusSeverity,
};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BoundColumnFamily, Cache, DB, DBCompressionType,
    DataBlockIndexType, ErrorKind, MergeOperands, Options, ReadOptions, ReadTier, SliceTransform,
    SstFileManager, WriteBufferManager, WriteOptions,
};
use rust_librocksdb_sys::sst::{self, Collector};
use rust_librocksdb_sys::{quota, token_memtable};
use smallvec::SmallVec;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::CStr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock, Mutex};
use uuid::Uuid;

/// The size of its value without recent changes.
const POSITION_VALUE_BYTES: usize = 45;
/// The size of a data block before compression.
pub(crate) const BLOCK_BYTES: usize = 8 << 10;

/// The name is stored in the database: a change of it is a change of format.
const MERGE_OPERATOR: &str = "quorate.rows.1";

/// A size larger than any disk. It is added both to RocksDB's space limit and to the buffer that compactions must leave
/// free. The limit then delays compactions, but never makes an operation fail.
const SPACE_LIMIT_OFFSET_BYTES: u64 = 1 << 60;
/// The nice value of compaction threads. On a busy CPU they get a ninth of a request thread's time. With much less they
/// would fall behind and stall writes. Flushes keep the normal priority, because `DROP` and `TRUNCATE` wait for them.
const COMPACTION_NICENESS: i32 = 10;

/// The totals of a table's recently flushed files.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Flushed {
    pub(crate) entries: u64,
    /// The size of the values before compression.
    pub(crate) value_bytes: u64,
}

/// The flushes that `large_values` has not seen yet.
pub(crate) type RecentFlushes = Arc<Mutex<BTreeMap<TableId, Flushed>>>;

/// The resources that all column families share.
pub(crate) struct Shared {
    pub(crate) flushes: RecentFlushes,
    key: Option<NodeKey>,
    cache: Cache,
    files: SstFileManager,
    write_buffers: WriteBufferManager,
    write_buffer_bytes: usize,
    memtable_bytes: usize,
    /// The size of the files that compactions write.
    file_bytes: u64,
    base_level_bytes: u64,
    background_threads: usize,
    subcompactions_max: usize,
}

impl Shared {
    pub(crate) fn new(config: &EngineConfig) -> Self {
        let memory = &config.memory;
        let disk_bytes = Space::of(&config.directory)
            .ok()
            .map(|space| space.size_bytes);
        let files = SstFileManager::new();
        files.set_compaction_buffer_size(SPACE_LIMIT_OFFSET_BYTES);
        Self {
            flushes: RecentFlushes::default(),
            key: config.key.clone(),
            files,
            cache: Cache::new_hyper_clock_cache(memory.block_cache_bytes, 0),
            write_buffers: WriteBufferManager::new_write_buffer_manager(
                memory.write_buffer_bytes,
                false,
            ),
            write_buffer_bytes: memory.write_buffer_bytes,
            memtable_bytes: memtable_bytes(config.memtable_limit()),
            file_bytes: config.file_bytes(disk_bytes),
            base_level_bytes: config.base_level_bytes(),
            background_threads: config.background_threads,
            subcompactions_max: config.subcompactions_max,
        }
    }

    pub(crate) const fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        self.cache.get_usage()
    }

    /// Returns whether a quarter of the block cache is free. A scan checks this before each page, so only the pages that
    /// have already begun can evict other blocks.
    pub(crate) fn cache_has_room(&self) -> bool {
        self.cache.get_usage() < self.cache.get_capacity() / 4 * 3
    }

    /// Sets the block cache's capacity. Excess blocks are evicted as new ones are inserted.
    pub(crate) fn resize_cache(&self, bytes: usize) {
        self.cache.clone().set_capacity(bytes);
    }

    /// Whether flushes are behind.
    pub(crate) fn has_too_many_memtables(&self) -> bool {
        self.write_buffers.get_usage() > self.write_buffer_bytes
    }

    /// Allows compactions to start while the total size of their files is at most `bytes`.
    pub(crate) fn allow_compactions(&self, bytes: u64) {
        let allowed = SPACE_LIMIT_OFFSET_BYTES
            + self.files.get_total_size()
            + bytes.min(SPACE_LIMIT_OFFSET_BYTES);
        self.files.set_max_allowed_space_usage(allowed);
    }

    /// Options of the database itself.
    pub(crate) fn database_options(&self) -> Options {
        let mut options = encrypted_env::select(base_options(), self.key.as_ref());
        options.create_if_missing(true);
        options.set_write_buffer_manager(&self.write_buffers);
        options.set_sst_file_manager(&self.files);
        // Do not preallocate, so that a file uses only the space that it needs.
        options.set_allow_fallocate(false);
        options.set_max_background_jobs(i32::try_from(self.background_threads).unwrap_or(2));
        // Keys are hashed, so a table has only one compaction of level 0 at a time.
        options.set_max_subcompactions(u32::try_from(self.subcompactions_max).unwrap_or(1));
        #[cfg(test)]
        options.enable_statistics();
        // Only one thread writes at a time, and the token memtable depends on that.
        options.set_allow_concurrent_memtable_write(false);
        options.set_enable_write_thread_adaptive_yield(false);
        // The commit log covers the memtables. A clean shutdown flushes each table explicitly.
        options.set_avoid_flush_during_shutdown(true);
        options.set_bytes_per_sync(1 << 20);
        // Let the kernel read ahead of scans.
        options.set_advise_random_on_open(false);
        // By default, the MANIFEST keeps 1 GiB of dropped tables and deleted files, all of which a start replays. RocksDB
        // raises this limit to six times the size of the live entries.
        options.set_max_manifest_file_size(1 << 20);
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);
        options
    }

    /// Options of a table's column family.
    pub(crate) fn family_options(&self, schema: Option<&TableSchema>) -> Options {
        // A column family uses the environment of its database.
        let mut options = self.table_options(live_options(), schema);
        // Compact runs of deletions. In an index that is used as a queue, every seek would step over them.
        options.add_compact_on_deletion_collector_factory(32_768, 16_384, 0.0);
        // Zstandard level 1 instead of 3 makes compaction cheaper. The other arguments are the defaults.
        options.set_bottommost_compression_options(-14, 1, 0, 0, true);
        options
    }

    /// Adds the options that a column family shares with the files that are built for it.
    fn table_options(&self, mut options: Options, schema: Option<&TableSchema>) -> Options {
        options.set_merge_operator(MERGE_OPERATOR, merge_full, merge_partial);
        options.set_prefix_extractor(SliceTransform::create_fixed_prefix(PREFIX_BYTES));
        options.set_write_buffer_size(self.memtable_bytes);
        options.set_max_write_buffer_number(4);
        // This applies to the tables that `memtable_filters` chooses.
        options.set_memtable_whole_key_filtering(true);
        // A table with few writes uses one arena block. Those of 2,500 tables must fit into the memtables of a small
        // node, or each would be flushed almost empty. This is jemalloc's largest small size class.
        options.set_arena_block_size(14 << 10);
        options.set_level_compaction_dynamic_level_bytes(true);
        options.set_max_bytes_for_level_base(self.base_level_bytes);
        options.set_target_file_size_base(self.file_bytes);
        let (compression, bottommost) = compression(schema);
        options.set_compression_type(compression);
        options.set_bottommost_compression_type(bottommost);
        options.set_block_based_table_factory(&self.block_options(schema));
        options
    }

    /// Options of a file that is built for ingestion. RocksDB would give it the bottom level's slower compression.
    pub(crate) fn ingested_file_options(
        &self,
        schema: Option<&TableSchema>,
        is_compressible: bool,
    ) -> Options {
        let base = encrypted_env::select(live_options(), self.key.as_ref());
        let mut options = self.table_options(base, schema);
        options.set_bottommost_compression_type(compression(schema).0);
        if !is_compressible {
            // For LZ4, a negative level is the stride of the search for matches. The other arguments are the defaults.
            options.set_compression_options(-14, -32, 0, 0);
            options.set_bottommost_compression_options(-14, -32, 0, 0, true);
        }
        options
    }

    fn block_options(&self, schema: Option<&TableSchema>) -> BlockBasedOptions {
        let mut blocks = BlockBasedOptions::default();
        blocks.set_block_cache(&self.cache);
        blocks.set_block_size(BLOCK_BYTES);
        // A lookup decodes the keys from the preceding restart point on.
        blocks.set_block_restart_interval(4);
        // RocksDB's own readahead restarts with each page of a scan, and its small requests preempt the kernel's.
        blocks.set_max_auto_readahead_size(0);
        blocks.set_format_version(6);
        blocks.set_cache_index_and_filter_blocks(true);
        blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
        // A cache miss then reads 4 KiB, instead of the whole filter or index of a file.
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_partition_filters(true);
        blocks.set_pin_top_level_index_and_filter(true);
        blocks.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);
        blocks.set_data_block_hash_ratio(0.75);
        if let Some(bits) = bloom_bits_per_key(schema) {
            blocks.set_bloom_filter(bits, false);
        }
        blocks
    }
}

/// Returns the default options, with an environment that reports an exceeded disk quota as a full disk.
fn base_options() -> Options {
    static OPTIONS: LazyLock<Options> = LazyLock::new(|| {
        quota::register_environment(c"QuotaEnv");
        Options::default().get_options_from_string("env=QuotaEnv").unwrap_or_else(|error| {
            tracing::error!(%error, "failed to set RocksDB's environment; an exceeded disk quota will stop the node");
            Options::default()
        })
    });
    OPTIONS.clone()
}

/// Returns the base options with the collectors of Quorate's file properties.
fn collecting_options() -> Options {
    static OPTIONS: LazyLock<Options> = LazyLock::new(|| {
        sst::register::<SummaryCollector>();
        sst::register::<PartCollector>();
        sst::register::<MergeTokenCollector>();
        let names = [
            SummaryCollector::NAME,
            PartCollector::NAME,
            MergeTokenCollector::NAME,
        ];
        let names = names.map(CStr::to_string_lossy);
        let setting = format!("table_properties_collectors={}", names.join(":"));
        base_options().get_options_from_string(setting).unwrap_or_else(|error| {
            tracing::error!(%error, "failed to enable garbage statistics; tombstone GC will rewrite whole tables");
            base_options()
        })
    });
    OPTIONS.clone()
}

/// Returns the options of the node's own tables that the binding cannot set.
fn live_options() -> Options {
    static OPTIONS: LazyLock<Options> = LazyLock::new(|| {
        token_memtable::register(c"TokenMemtable");
        let options =
            collecting_options().get_options_from_string("memtable_factory=TokenMemtable");
        let mut options = options.unwrap_or_else(|error| {
            tracing::error!(%error, "failed to enable the token memtable; writes will be slower");
            collecting_options()
        });
        // While blocks do not shrink, only one in eight is compressed. A thread carries its estimate over to the next
        // file, which may be another table's, so it must soon notice a change.
        let skip = "{auto_skip=true;auto_skip_min_sample_every=8}";
        let setting = format!("compression_opts={skip};bottommost_compression_opts={skip}");
        // The RocksDB of development builds lacks these options.
        options.get_options_from_string(setting).unwrap_or(options)
    });
    OPTIONS.clone()
}

/// Chooses the size of one memtable, which is at most `limit`. The size is random, because replicas receive the same
/// writes. With equal sizes they would flush at the same time, and no quorum could avoid the busy ones.
fn memtable_bytes(limit: usize) -> usize {
    let percent = 70 + Uuid::new_v4().as_fields().0 as usize % 31;
    (limit / 100 * percent).max(1 << 16)
}

/// Returns the options of an export's database and column family. It never compacts, and has no block cache that could
/// hide a corrupt file.
pub(crate) fn export_options(key: Option<&NodeKey>) -> Options {
    let mut options = encrypted_env::select(collecting_options(), key);
    options.set_merge_operator(MERGE_OPERATOR, merge_full, merge_partial);
    options.set_disable_auto_compactions(true);
    options.set_compression_type(DBCompressionType::None);
    options.set_allow_fallocate(false);
    options.set_max_open_files(20);
    options.set_table_cache_num_shard_bits(0);
    options.set_max_file_opening_threads(1);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    let mut blocks = BlockBasedOptions::default();
    blocks.disable_cache();
    blocks.set_format_version(6);
    options.set_block_based_table_factory(&blocks);
    options
}

/// Returns the Bloom filter bits per key for the table's false positive rate.
fn bloom_bits_per_key(schema: Option<&TableSchema>) -> Option<f64> {
    let chance = schema.map_or(0.01, |schema| schema.options.bloom_filter_fp_chance);
    if chance >= 1.0 {
        return None;
    }
    let bits = -chance.max(1e-9).log2() * std::f64::consts::LOG2_E;
    Some(bits.ceil().clamp(1.0, 24.0))
}

/// LZ4, and ZSTD at the bottom, unless the table wants none.
fn compression(schema: Option<&TableSchema>) -> (DBCompressionType, DBCompressionType) {
    let disabled = schema.is_some_and(|schema| {
        let compression = &schema.options.compression;
        compression
            .get("enabled")
            .is_some_and(|enabled| enabled.eq_ignore_ascii_case("false"))
    });
    if disabled {
        (DBCompressionType::None, DBCompressionType::None)
    } else if schema.is_some_and(|schema| schema.id.is_feed_log()) {
        // Most of a feed's log is compressed already, and expires soon.
        (DBCompressionType::Lz4, DBCompressionType::Lz4)
    } else {
        (DBCompressionType::Lz4, DBCompressionType::Zstd)
    }
}

/// Returns the options of [`Shared::family_options`] that can change at runtime, as arguments for `set_options`.
pub(crate) fn changeable_options(schema: &TableSchema) -> [(&'static str, &'static str); 2] {
    let name = |compression| match compression {
        DBCompressionType::Lz4 => "kLZ4Compression",
        DBCompressionType::Zstd => "kZSTD",
        _ => "kNoCompression",
    };
    let (compression, bottommost) = compression(Some(schema));
    [
        ("compression", name(compression)),
        ("bottommost_compression", name(bottommost)),
    ]
}

fn merge_full(key: &[u8], existing: Option<&[u8]>, operands: &MergeOperands) -> Option<Vec<u8>> {
    merge(existing, operands).inspect(|merged| note_merge(key, existing, operands, merged))
}

fn merge_partial(_key: &[u8], _: Option<&[u8]>, operands: &MergeOperands) -> Option<Vec<u8>> {
    merge(None, operands)
}

/// The merge operator. A panic must not unwind into C++, and a wrong result must not be written. A panic is therefore
/// reported as a failed merge, after which RocksDB keeps all operands and stops writing.
fn merge(existing: Option<&[u8]>, operands: &MergeOperands) -> Option<Vec<u8>> {
    let merged = catch_unwind(AssertUnwindSafe(|| {
        merge_or_quarantine(existing, operands.iter())
    }));
    if merged.is_err() {
        tracing::error!("merging a row panicked; the table rejects further writes");
    }
    merged.ok()
}

/// Listens for flush and compaction events. Most background errors make RocksDB reject writes until it is reopened, but
/// a full disk is recoverable.
pub(crate) struct BackgroundListener {
    pub(crate) health: Arc<Health>,
    pub(crate) key: Option<NodeKey>,
}

impl EventListener for BackgroundListener {
    fn on_flush_completed(&self, job: &FlushJobInfo) {
        if let Some(path) = job.file_path() {
            token_list::write(&path, self.key.as_ref());
        }
    }

    fn on_compaction_begin(&self, _: &CompactionJobInfo) {
        lower_thread_priority();
    }

    fn on_compaction_completed(&self, job: &CompactionJobInfo) {
        // The only output of level 0 files spans as much as they did.
        if job.base_input_level() == 0
            && job.output_file_count() == 1
            && let Some(path) = job.output_file_at(0)
        {
            token_list::write(path, self.key.as_ref());
        }
        // The other kinds mean that the compaction was cancelled.
        if let Err(error) = job.status()
            && matches!(error.kind(), ErrorKind::IOError | ErrorKind::Corruption)
            && let Some(family) = job.cf_name()
            && let Some(table) = table_of_family(&String::from_utf8_lossy(&family))
        {
            lock(&self.health.compaction_failures)
                .insert(table, crate::error::rocksdb("compact", &error));
        }
    }

    fn on_background_error(&self, reason: DBBackgroundErrorReason, status: MutableStatus) {
        let Err(error) = status.result() else {
            return;
        };
        let is_harmless = matches!(
            reason,
            DBBackgroundErrorReason::KCompaction | DBBackgroundErrorReason::KAsyncFileOpen
        );
        if is_harmless && self.health.corrupt_files.report(error.as_ref()) {
            // The operation has changed nothing, so writes can continue.
            status.reset();
        } else if status.severity() >= StatusSeverity::KFatalError {
            let reason = format!("RocksDB failed in the background: {error}");
            self.health.poison(&EngineError::Poisoned(reason));
        } else if status.severity() == StatusSeverity::KHardError && is_disk_full(error) {
            self.health.rocksdb_failed("flush", error);
        }
    }
}

/// Records the sizes of flushed values.
pub(crate) struct FlushListener(pub(crate) RecentFlushes);

impl EventListener for FlushListener {
    fn on_flush_completed(&self, job: &FlushJobInfo) {
        if let Some(family) = job.cf_name()
            && let Some(table) = table_of_family(&String::from_utf8_lossy(&family))
        {
            let properties = job.table_properties();
            let mut flushes = lock(&self.0);
            let flushed = flushes.entry(table).or_default();
            flushed.entries += properties.num_entries();
            flushed.value_bytes += properties.raw_value_size();
        }
    }
}

/// Lowers the priority of the calling thread, which must be one of RocksDB's. Linux has a priority for each thread.
fn lower_thread_priority() {
    thread_local!(static IS_NICE: Cell<bool> = const { Cell::new(false) });
    if !IS_NICE.replace(true)
        && let Err(error) = rustix::process::nice(COMPACTION_NICENESS)
    {
        tracing::warn!(%error, "failed to lower the priority of a background thread; compactions may delay requests");
    }
}

/// Returns the options for all writes. RocksDB's WAL is disabled, because the commit log replaces it.
pub(crate) fn write_options() -> WriteOptions {
    let mut options = WriteOptions::new();
    options.disable_wal(true);
    options
}

/// The log positions that a column family's *files* have reached.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DurablePosition {
    pub(crate) rows: LogPosition,
    /// At most `rows` (**OB2**).
    pub(crate) outboxes: LogPosition,
}

/// Returns `None` if nothing was flushed yet.
pub(crate) fn durable_position(
    db: &DB,
    family: &Arc<BoundColumnFamily<'_>>,
) -> Result<Option<DurablePosition>, rocksdb::Error> {
    let mut options = ReadOptions::default();
    options.set_read_tier(ReadTier::Persisted);
    let stored = db.get_pinned_cf_opt(family, POSITION_KEY, &options)?;
    let at = |offset| {
        Some(LogPosition::from_bytes(
            *stored.as_deref()?.get(offset..)?.first_chunk()?,
        ))
    };
    Ok(at(0).map(|rows| DurablePosition {
        rows,
        outboxes: at(POSITION_VALUE_BYTES).unwrap_or(rows),
    }))
}

/// Returns the value of [`POSITION_KEY`] for a table that is applied up to `end`.
pub(crate) fn position_value(table: &Table, end: LogPosition) -> SmallVec<u8, 64> {
    let mut value = SmallVec::from(&stored_position_value(table, end)[..]);
    if let Some(from) = table.outboxes.logged_from() {
        value.extend(from.to_bytes());
    }
    value
}

/// Like [`position_value`], for a table whose changes are all stored: the position, the rows-only flag and the version
/// summaries.
pub(crate) fn stored_position_value(table: &Table, end: LogPosition) -> [u8; POSITION_VALUE_BYTES] {
    let mut value = [0; POSITION_VALUE_BYTES];
    let versions = table.versions();
    let parts: [&[u8]; 4] = [
        &end.to_bytes(),
        &[u8::from(table.holds_only_rows())],
        &versions.rows.to_bytes(),
        &versions.paxos_states.to_bytes(),
    ];
    for (byte, known) in value.iter_mut().zip(parts.into_iter().flatten()) {
        *byte = *known;
    }
    value
}

/// Restores a table's rows-only flag and version summaries from its files.
pub(crate) fn load_contents_summary(
    db: &DB,
    family: &Arc<BoundColumnFamily<'_>>,
    table: &Table,
) -> Result<(), rocksdb::Error> {
    // Without a position nothing was ever flushed.
    if let Some(stored) = db.get_pinned_cf(family, POSITION_KEY)? {
        if stored.get(12) != Some(&1) {
            table.assume_non_rows();
        }
        let versions = |from| {
            let stored = stored.get(from..).and_then(<[u8]>::first_chunk);
            stored.map_or(Versions::UNKNOWN, |it| Versions::from_bytes(*it))
        };
        *table.versions() = AllVersions::new(versions(13), versions(29));
    }
    Ok(())
}

#[cfg(test)]
mod memtable_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memtable_sizes_differ_between_nodes_and_fit_the_budget() {
        for (budget, most) in [(256 << 20, 76 << 20), (16 << 20, 8 << 20)] {
            let mut config = EngineConfig::new("");
            config.memory.write_buffer_bytes = budget;
            let sizes: Vec<_> = (0..100)
                .map(|_| memtable_bytes(config.memtable_limit()))
                .collect();
            assert!(sizes.iter().all(|size| (most / 2..=most).contains(size)));
            assert!(sizes.iter().any(|size| *size < most / 10 * 8));
            assert!(sizes.iter().any(|size| *size > most / 10 * 9));
        }
    }
}
