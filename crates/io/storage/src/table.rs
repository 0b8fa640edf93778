//! The engine's state for one table: its column family, schema, indexes and counters.
//!
//! A truncation replaces the column family, so access to its handle is synchronized here.

use crate::damage::Damage;
use crate::garbage_cache::GarbageCache;
use crate::index_set::{CleanupQueue, Indexes};
use crate::journal_state::TableJournal;
use crate::large_partitions::LargePartitions;
use crate::non_row_tokens::NonRowTokens;
use crate::outbox_state::Outboxes;
use crate::queue_share::QueueShare;
use crate::write_tracker::WriteTracker;
use quorate_cluster::{SnapshotCopy, TableSchema};
use quorate_data::reconcile::Versions;
use quorate_data::skip_index::SkipIndex;
use quorate_types::sync::{IgnorePoison, lock};
use quorate_types::{Epoch, TableId, Token, TokenRange};
use rocksdb::{BoundColumnFamily, DB};
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use uuid::Uuid;

/// The [`Table::dirty_segment`] of a table without unflushed writes.
pub(crate) const CLEAN: u64 = u64::MAX;

/// A column family and the in-memory state of its table.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) id: TableId,
    pub(crate) family: String,
    /// `None`: on disk, but not (yet) in the schema.
    schema: RwLock<Option<Arc<TableSchema>>>,
    /// Whether `schema` is set, so that requests need not lock it.
    is_known: AtomicBool,
    /// Held for writing while the column family is replaced by an empty one.
    gate: RwLock<()>,
    /// Set on the writer thread when the column family is dropped for good.
    dropped: AtomicBool,
    /// The number of truncations, shifted left by one bit. The low bit is set if the table holds entries
    /// other than rows.
    contents: AtomicU64,
    /// Odd from before an entry other than a row is added until it is visible. Written only in commit batches.
    non_row_sequence: AtomicU64,
    pub(crate) non_row_tokens: NonRowTokens,
    /// False if the schema shows that the table has never had a static column.
    may_hold_static_rows: AtomicBool,
    /// The epoch of the last truncation. Written only in commit batches.
    truncated: AtomicU64,
    /// The version summaries for detecting overwrites. Written only in commit batches.
    versions: Mutex<AllVersions>,
    skip_index: Mutex<SkipIndex>,
    /// The skip index version of the last change that reads can see.
    visible_version: AtomicU64,
    /// The number of calls of [`Table::change_any_keys`].
    bulk_changes: AtomicU64,
    pub(crate) garbage: Mutex<GarbageCache>,
    /// Whether the replay floor has been raised since the last survey of the table's garbage.
    pub(crate) has_current_floor: AtomicBool,
    /// The segment of the oldest unflushed record. Written only in commit batches.
    pub(crate) dirty_segment: AtomicU64,
    pub(crate) counters: Counters,
    pub(crate) queue_share: QueueShare,
    pub(crate) written: WriteTracker,
    pub(crate) journal: TableJournal,
    pub(crate) outboxes: Outboxes,
    /// The table's indexes. Written only in commit batches.
    indexes: RwLock<Arc<Indexes>>,
    /// Whether the table has indexes, so that tables without any need not take the lock.
    is_indexed: AtomicBool,
    pub(crate) suspects: CleanupQueue,
    pub(crate) damage: Damage,
    large_partitions: Mutex<LargePartitions>,
}

/// The version summaries of a table's rows and Paxos state, for detecting overwrites.
#[derive(Debug)]
pub(crate) struct AllVersions {
    pub(crate) rows: Versions,
    pub(crate) paxos_states: Versions,
    /// The newest timestamp of a partition or range deletion. It only selects writes for the check whether they were
    /// superseded, so it is not stored and may be too low.
    pub(crate) newest_deletion: i64,
    /// The same for static rows.
    pub(crate) newest_static: i64,
}

impl AllVersions {
    const NONE: Self = Self::new(Versions::NONE, Versions::NONE);

    pub(crate) const fn new(rows: Versions, paxos_states: Versions) -> Self {
        Self {
            rows,
            paxos_states,
            newest_deletion: i64::MIN,
            newest_static: i64::MIN,
        }
    }
}

/// A table's operation counts since the engine was opened.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) reads: AtomicU64,
    pub(crate) tombstones_read: AtomicU64,
    pub(crate) writes: AtomicU64,
    pub(crate) sweeps: AtomicU64,
    pub(crate) swept_entries: AtomicU64,
}

impl Table {
    pub(crate) fn new(id: TableId, schema: Option<Arc<TableSchema>>) -> Self {
        Self {
            id,
            family: family_name(id),
            may_hold_static_rows: AtomicBool::new(schema.as_deref().is_none_or(allows_static_rows)),
            is_known: AtomicBool::new(schema.is_some()),
            schema: RwLock::new(schema),
            gate: RwLock::new(()),
            dropped: AtomicBool::new(false),
            contents: AtomicU64::new(0),
            non_row_sequence: AtomicU64::new(0),
            non_row_tokens: NonRowTokens::default(),
            truncated: AtomicU64::new(Epoch::NONE.0),
            versions: Mutex::new(AllVersions::NONE),
            skip_index: Mutex::default(),
            visible_version: AtomicU64::new(0),
            bulk_changes: AtomicU64::new(0),
            garbage: Mutex::default(),
            has_current_floor: AtomicBool::new(false),
            dirty_segment: AtomicU64::new(CLEAN),
            counters: Counters::default(),
            queue_share: QueueShare::default(),
            written: WriteTracker::default(),
            journal: TableJournal::default(),
            outboxes: Outboxes::default(),
            indexes: RwLock::default(),
            is_indexed: AtomicBool::new(false),
            suspects: CleanupQueue::default(),
            damage: Damage::default(),
            large_partitions: Mutex::default(),
        }
    }

    /// Returns the table's indexes, or `None` if it has none.
    #[inline]
    pub(crate) fn indexes(&self) -> Option<Arc<Indexes>> {
        let indexes = || self.indexes.read().ignore_poison();
        self.is_indexed
            .load(Acquire)
            .then(|| Arc::clone(&indexes()))
    }

    /// Returns whether `known` is still the table's current set of indexes.
    pub(crate) fn has_indexes(&self, known: &Arc<Indexes>) -> bool {
        let indexes = self.indexes.read().ignore_poison();
        Arc::ptr_eq(&indexes, known)
    }

    pub(crate) fn set_indexes(&self, indexes: Arc<Indexes>) {
        let mut known = self.indexes.write().ignore_poison();
        self.is_indexed.store(!indexes.is_empty(), Release);
        *known = indexes;
    }

    /// The column family; `None` once it was dropped.
    pub(crate) fn handle<'db>(&self, db: &'db DB) -> Option<Arc<BoundColumnFamily<'db>>> {
        let _gate = self.gate.read().ignore_poison();
        db.cf_handle(&self.family)
    }

    /// Runs `replace`, during which the column family may be missing, while lookups of its handle are blocked.
    /// `summary` describes the new contents, unless they are empty.
    pub(crate) fn replace_family<E>(
        &self,
        summary: Option<&Self>,
        replace: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let _gate = self.gate.write().ignore_poison();
        let replaced = self.change_any_keys(replace);
        if replaced.is_ok() {
            *self.versions() = AllVersions::NONE;
            self.damage.files().clear();
            self.outboxes.reset();
            self.large_partitions().clear(&[TokenRange::FULL]);
        }
        let rest = u64::from(replaced.is_err());
        let next = |contents| Some((contents | 1) + 1 + rest);
        let _ = self.contents.try_update(AcqRel, Acquire, next);
        // A read that misses a token because of this must see the new generation.
        if replaced.is_ok() {
            self.non_row_tokens.clear();
        } else {
            self.non_row_tokens.insert_everything();
        }
        if let Some(summary) = summary {
            self.include_summary(summary);
        }
        replaced
    }

    /// Hides the table from requests, but keeps its data.
    pub(crate) fn remove_schema(&self) {
        self.is_known.store(false, Release);
        *self.schema.write().ignore_poison() = None;
    }

    pub(crate) fn skip_index(&self) -> MutexGuard<'_, SkipIndex> {
        lock(&self.skip_index)
    }

    /// Returns the skip index version of a read. Must be called before the read gets its column family and snapshot.
    pub(crate) fn visible_version(&self) -> u64 {
        self.visible_version.load(Acquire)
    }

    /// Records that all changes noted in the skip index have become visible. Called only in commit batches.
    pub(crate) fn publish_changes(&self) {
        self.visible_version
            .store(self.skip_index().version(), Release);
        let sequence = self.non_row_sequence.load(Relaxed);
        if !sequence.is_multiple_of(2) {
            self.non_row_sequence.store(sequence + 1, Release);
        }
    }

    /// Returns a number that changes when entries are cleared or ingested.
    pub(crate) fn bulk_changes(&self) -> u64 {
        self.bulk_changes.load(Acquire)
    }

    /// Runs a change whose keys are noted neither in the skip index nor in the change journal.
    pub(crate) fn change_any_keys<R>(&self, change: impl FnOnce() -> R) -> R {
        self.change_ranges(&[TokenRange::FULL], change)
    }

    /// Like [`Self::change_any_keys`], for a change that leaves the rows outside these ranges alone.
    pub(crate) fn change_ranges<R>(&self, ranges: &[TokenRange], change: impl FnOnce() -> R) -> R {
        self.journal.invalidate(self.id, ranges);
        self.skip_index().reset();
        self.bulk_changes.fetch_add(1, AcqRel);
        self.non_row_sequence.fetch_or(1, AcqRel);
        let result = change();
        self.publish_changes();
        result
    }

    pub(crate) fn large_partitions(&self) -> MutexGuard<'_, LargePartitions> {
        lock(&self.large_partitions)
    }

    /// Returns the name of one of the table's corrupt files.
    pub(crate) fn corrupt_file(&self) -> Option<String> {
        self.damage.files().keys().next().cloned()
    }

    /// Turns off the optimizations that depend on the stored summary of the table's contents.
    pub(crate) fn assume_any_contents(&self) {
        self.assume_non_rows();
        *self.versions() = AllVersions::new(Versions::UNKNOWN, Versions::UNKNOWN);
    }

    /// Extends the rows-only flag and the version summaries to cover the contents of `other`.
    pub(crate) fn include_summary(&self, other: &Self) {
        if !other.holds_only_rows() {
            self.non_row_tokens.include(&other.non_row_tokens);
            self.mark_has_non_rows();
        }
        let (mut ours, theirs) = (self.versions(), other.versions());
        ours.rows.include(&theirs.rows);
        ours.paxos_states.include(&theirs.paxos_states);
    }

    pub(crate) fn versions(&self) -> MutexGuard<'_, AllVersions> {
        lock(&self.versions)
    }

    /// Records that the table receives an entry other than a row: a partition or range tombstone, or a static row. Must
    /// be called before that entry becomes visible.
    pub(crate) fn note_non_row(&self, token: Token) {
        self.non_row_tokens.insert(token);
        self.mark_has_non_rows();
    }

    /// Like [`Self::note_non_row`], for unknown tokens.
    pub(crate) fn assume_non_rows(&self) {
        self.non_row_tokens.insert_everything();
        self.mark_has_non_rows();
    }

    fn mark_has_non_rows(&self) {
        self.non_row_sequence.fetch_or(1, AcqRel);
        if self.contents.load(Relaxed).is_multiple_of(2) {
            self.contents.fetch_or(1, AcqRel);
        }
    }

    /// Returns whether the table has held only rows since it was last empty.
    pub(crate) fn holds_only_rows(&self) -> bool {
        self.contents.load(Acquire).is_multiple_of(2)
    }

    /// Runs a read that relies on the table holding only rows. Returns `None` if that was not true throughout.
    pub(crate) fn read_only_rows<R>(&self, read: impl FnOnce() -> R) -> Option<R> {
        let before = self.contents.load(Acquire);
        if !before.is_multiple_of(2) {
            return None;
        }
        let reply = read();
        // A concurrent tombstone may cover the data that was read, and may itself have been truncated since.
        (self.contents.load(Acquire) == before).then_some(reply)
    }

    /// Like [`Self::read_only_rows`], for a read of one partition. Other partitions may hold any entries.
    pub(crate) fn read_only_rows_of<R>(&self, key: &[u8], read: impl FnOnce() -> R) -> Option<R> {
        if self.holds_only_rows() {
            return self.read_only_rows(read);
        }
        let (token, generation) = (Token::of_key(key), self.generation());
        if self.non_row_tokens.may_contain(token) {
            return None;
        }
        let reply = read();
        (!self.non_row_tokens.may_contain(token) && self.generation() == generation)
            .then_some(reply)
    }

    /// Runs a read of one slice without a snapshot. Returns `None` if the table received an entry other than a row
    /// meanwhile. Otherwise the tombstones and the static row that the read found first still applied when it reached
    /// the rows. A concurrent sweep is harmless, because it removes a tombstone only after the data that it covers.
    pub(crate) fn read_with_stable_non_rows<R>(&self, read: impl FnOnce() -> R) -> Option<R> {
        let before = self.non_row_sequence.load(Acquire);
        if !before.is_multiple_of(2) {
            return None;
        }
        let reply = read();
        (self.non_row_sequence.load(Acquire) == before).then_some(reply)
    }

    pub(crate) fn may_hold_static_rows(&self) -> bool {
        self.may_hold_static_rows.load(Acquire)
    }

    pub(crate) fn schema(&self) -> Option<Arc<TableSchema>> {
        self.schema.read().ignore_poison().clone()
    }

    pub(crate) fn set_schema(&self, schema: &Arc<TableSchema>) {
        self.may_hold_static_rows
            .store(allows_static_rows(schema), Release);
        *self.schema.write().ignore_poison() = Some(Arc::clone(schema));
        self.is_known.store(true, Release);
    }

    pub(crate) fn is_known(&self) -> bool {
        self.is_known.load(Acquire)
    }

    pub(crate) fn is_dropped(&self) -> bool {
        self.dropped.load(Relaxed)
    }

    pub(crate) fn mark_dropped(&self) {
        self.dropped.store(true, Relaxed);
    }

    /// Returns the epoch of the last truncation. Mutations planned before it are rejected.
    pub(crate) fn truncated(&self) -> Epoch {
        Epoch(self.truncated.load(Acquire))
    }

    pub(crate) fn set_truncated(&self, epoch: Epoch) {
        self.truncated.store(epoch.0, Release);
    }

    /// Returns the number of truncations since the engine was opened.
    pub(crate) fn generation(&self) -> u64 {
        self.contents.load(Acquire) / 2
    }

    /// Cancels the jobs that are running on the table, as a truncation does.
    pub(crate) fn advance_generation(&self) {
        self.contents.fetch_add(2, AcqRel);
    }

    pub(crate) fn set_dirty_segment(&self, segment: u64) {
        self.dirty_segment.store(segment, Relaxed);
    }
}

/// Returns whether a table has a static column, or may have dropped one. The columns of a snapshot's copy are unknown.
fn allows_static_rows(schema: &TableSchema) -> bool {
    let may_have_dropped_one =
        !schema.clustering().is_empty() && !schema.dropped_columns.is_empty();
    may_have_dropped_one || !schema.statics().is_empty() || SnapshotCopy::may_have_id(schema.id)
}

/// The column family of a table.
pub(crate) fn family_name(id: TableId) -> String {
    id.0.as_hyphenated().to_string()
}

/// The table of a column family; `None` for RocksDB's own.
pub(crate) fn table_of_family(name: &str) -> Option<TableId> {
    Uuid::try_parse(name).ok().map(TableId)
}
