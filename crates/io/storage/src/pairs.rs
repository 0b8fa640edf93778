//! Adapts a RocksDB column family to the `Pairs` trait of `quorate_data::partition`.
//!
//! Cursors have bounds, and use prefix filters when they stay within one token. A read stops with
//! [`ReadStop::WouldBlock`] if it takes too many steps, or needs the disk with [`Tier::Cache`].

use crate::error;
use crate::health::corrupt_file_name;
use crate::keys::{ENTRIES_START, PREFIX_BYTES};
use crate::skip_memory::{AllTables, SkipMemory};
use crate::table::Table;
use crate::work_budget::WorkBudget;
use crate::work_queue::Backlog;
use bytes::Bytes;
use quorate_data::outbox::OutboxId;
use quorate_data::partition::{PairCursor, Pairs};
use quorate_data::skip_index::{DeadSkip, DeadSpan, Skip, SkipIndex, SkippableSpan, TakeSpan};
use quorate_engine::EngineError;
use quorate_types::TableId;
use rocksdb::{
    BoundColumnFamily, DB, DBRawIteratorWithThreadMode, ReadOptions, ReadTier,
    SnapshotWithThreadMode,
};
use std::cell::Cell;
use std::sync::Arc;

/// The number of RocksDB's own deletion markers and old versions that one step of a read with a budget may pass.
const SKIPPED_KEYS_MAX: u64 = 4_096;

/// Receives the key of a lookup, and whether the read has a snapshot.
#[cfg(test)]
type LookupHook = Box<dyn FnMut(&[u8], bool)>;

#[cfg(test)]
thread_local! {
    /// The number of cursor moves on this thread.
    pub(crate) static STEPS: Cell<u64> = const { Cell::new(0) };
    /// Runs before each lookup on this thread.
    pub(crate) static BEFORE_LOOKUP: std::cell::RefCell<Option<LookupHook>> = const { std::cell::RefCell::new(None) };
}

/// The storage levels that a read may access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tier {
    /// Memtables and cached blocks.
    Cache,
    /// All levels, including the disk.
    Disk {
        /// Whether blocks read are cached.
        fill_cache: bool,
    },
}

/// The reason that a read from RocksDB stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadStop {
    /// The data is not cached, or the read exceeded its step limit.
    WouldBlock,
    /// The read failed.
    Failed(EngineError),
}

/// One read's access to the skip index of its table.
#[derive(Clone, Copy)]
pub(crate) struct Skipping<'a> {
    table: &'a Table,
    all_tables: &'a AllTables,
    memory: &'a SkipMemory,
    backlog: &'a Backlog,
    seen: u64,
}

impl<'a> Skipping<'a> {
    /// Must be called before the read gets its column family and snapshot.
    pub(crate) fn begin(
        table: &'a Table,
        all_tables: &'a AllTables,
        memory: &'a SkipMemory,
        backlog: &'a Backlog,
    ) -> Self {
        Self {
            table,
            all_tables,
            memory,
            backlog,
            seen: table.visible_version(),
        }
    }

    /// Runs a change of the skip index, which gets the read's version.
    fn change<R>(self, change: impl FnOnce(&mut SkipIndex, u64) -> R) -> R {
        self.memory.change(self.table, self.all_tables, |index| {
            change(index, self.seen)
        })
    }
}

/// A table at one moment.
pub(crate) struct StoredPairs<'db> {
    db: &'db DB,
    table: TableId,
    family: Arc<BoundColumnFamily<'db>>,
    tier: Tier,
    holds_only_rows: bool,
    may_hold_static_rows: bool,
    budget: Option<&'db WorkBudget>,
    skipping: Option<Skipping<'db>>,
    /// The step limit of each cursor, or `None` for no limit.
    steps_max: Option<u32>,
    // Refers to `snapshot`, so it is declared before that field in order to be dropped first.
    get_options: ReadOptions,
    /// `None` if the read needs no snapshot, such as a single-row lookup in a table that holds only rows.
    snapshot: Option<SnapshotWithThreadMode<'db, DB>>,
}

impl<'db> StoredPairs<'db> {
    pub(crate) fn new(
        db: &'db DB,
        table: TableId,
        family: Arc<BoundColumnFamily<'db>>,
        tier: Tier,
        snapshot: Option<SnapshotWithThreadMode<'db, DB>>,
    ) -> Self {
        let get_options = options(tier, snapshot.as_ref());
        Self {
            db,
            table,
            family,
            tier,
            holds_only_rows: snapshot.is_none(),
            may_hold_static_rows: true,
            budget: None,
            skipping: None,
            steps_max: None,
            get_options,
            snapshot,
        }
    }

    /// Enables the rows-only optimization. The caller must ensure that the table holds only rows.
    pub(crate) const fn assume_only_rows(&mut self) {
        self.holds_only_rows = true;
    }

    /// Makes reads look for partition and range tombstones, and for static rows if the table may hold some.
    pub(crate) const fn expect_non_rows(&mut self, may_hold_static_rows: bool) {
        self.holds_only_rows = false;
        self.may_hold_static_rows = may_hold_static_rows;
    }

    /// Makes all lookups and cursors stop with [`ReadStop::WouldBlock`] when the budget is spent.
    pub(crate) const fn set_budget(&mut self, budget: Option<&'db WorkBudget>) {
        self.budget = budget;
    }

    /// Lets cursors use the skip index.
    pub(crate) const fn set_skipping(&mut self, skipping: Skipping<'db>) {
        self.skipping = Some(skipping);
    }

    /// Makes cursors stop with [`ReadStop::WouldBlock`] after `steps` steps.
    pub(crate) const fn within(mut self, steps: u32) -> Self {
        self.steps_max = Some(steps);
        self
    }

    /// Makes reads fill the block cache.
    pub(crate) fn filling_cache(mut self) -> Self {
        if let Tier::Disk { fill_cache } = &mut self.tier {
            *fill_cache = true;
            self.get_options.fill_cache(true);
        }
        self
    }

    pub(crate) const fn family(&self) -> &Arc<BoundColumnFamily<'db>> {
        &self.family
    }

    /// Passes the stored value of a key to `visit`, without copying it.
    fn look_up<R>(
        &self,
        key: &[u8],
        options: &ReadOptions,
        visit: impl FnOnce(&[u8]) -> R,
    ) -> Result<Option<R>, ReadStop> {
        #[cfg(test)]
        BEFORE_LOOKUP.with_borrow_mut(|hook| {
            if let Some(hook) = hook {
                hook(key, self.snapshot.is_some());
            }
        });
        if self.budget.is_some_and(WorkBudget::is_spent) {
            return Err(ReadStop::WouldBlock);
        }
        let pinned = self
            .db
            .get_pinned_cf_opt(&self.family, key, options)
            .map_err(|error| stop(self.table, key, &error))?;
        let value = pinned.as_deref();
        if let Some(budget) = self.budget {
            budget.charge(value.map_or(0, <[u8]>::len));
        }
        Ok(value.map(visit))
    }

    /// Returns a cursor over a key range, which may span tokens and partitions.
    pub(crate) fn scan(&self, lower: &[u8], upper: Option<&[u8]>) -> StoredCursor<'_> {
        let mut options = options(self.tier, self.snapshot.as_ref());
        let within_a_token = lower
            .get(..PREFIX_BYTES)
            .is_some_and(|token| upper.is_some_and(|upper| upper.starts_with(token)));
        options.set_total_order_seek(!within_a_token);
        // Exclude the position key, which is not an entry.
        options.set_iterate_lower_bound(lower.max(ENTRIES_START.as_slice()));
        if let Some(upper) = upper {
            options.set_iterate_upper_bound(upper);
        }
        if self.budget.is_some() {
            options.set_max_skippable_internal_keys(SKIPPED_KEYS_MAX);
        }
        StoredCursor {
            table: self.table,
            raw: self.db.raw_iterator_cf_opt(&self.family, options),
            steps_left: self.steps_max,
            budget: self.budget,
            value_bytes: Cell::new(0),
            skipping: self.skipping,
        }
    }
}

fn options(tier: Tier, snapshot: Option<&SnapshotWithThreadMode<'_, DB>>) -> ReadOptions {
    let mut options = ReadOptions::default();
    if let Some(snapshot) = snapshot {
        options.set_snapshot(snapshot);
    }
    match tier {
        Tier::Cache => options.set_read_tier(ReadTier::BlockCache),
        Tier::Disk { fill_cache } => options.fill_cache(fill_cache),
    }
    options
}

impl Pairs for StoredPairs<'_> {
    type Error = ReadStop;
    type Cursor<'a>
        = StoredCursor<'a>
    where
        Self: 'a;

    fn holds_only_rows(&self) -> bool {
        self.holds_only_rows
    }

    fn may_hold_static_rows(&self) -> bool {
        self.may_hold_static_rows
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ReadStop> {
        let mut latest = None;
        if let (Some(change), Some(skipping)) = (OutboxId::split_key(key), self.skipping) {
            if let Some(recent) = skipping.table.outboxes.recent(change) {
                return Ok(Some(recent));
            }
            // The change may have been spilled after the snapshot was taken.
            latest = Some(options(self.tier, None));
        }
        let options = latest.as_ref().unwrap_or(&self.get_options);
        self.look_up(key, options, Bytes::copy_from_slice)
    }

    fn visit_row<R>(
        &self,
        key: &[u8],
        visit: impl FnOnce(&[u8]) -> R,
    ) -> Result<Option<R>, ReadStop> {
        self.look_up(key, &self.get_options, visit)
    }

    fn cursor<'a>(&'a self, lower: &[u8], upper: Option<&[u8]>) -> StoredCursor<'a> {
        self.scan(lower, upper)
    }
}

/// A cursor over a table.
pub(crate) struct StoredCursor<'a> {
    table: TableId,
    raw: DBRawIteratorWithThreadMode<'a, DB>,
    /// The remaining steps, or `None` for no limit.
    steps_left: Option<u32>,
    budget: Option<&'a WorkBudget>,
    /// The size of the current value if it has been read. The next step is charged for it.
    value_bytes: Cell<usize>,
    skipping: Option<Skipping<'a>>,
}

impl StoredCursor<'_> {
    fn count_step(&mut self) {
        #[cfg(test)]
        STEPS.set(STEPS.get() + 1);
        if let Some(budget) = self.budget {
            budget.charge(self.value_bytes.take());
        }
        if let Some(left) = &mut self.steps_left {
            *left = left.saturating_sub(1);
        }
    }

    fn may_step(&self) -> bool {
        self.steps_left != Some(0) && !self.budget.is_some_and(WorkBudget::is_spent)
    }
}

impl PairCursor for StoredCursor<'_> {
    type Error = ReadStop;

    fn seek(&mut self, key: &[u8]) {
        self.count_step();
        self.raw.seek(key);
    }

    fn seek_for_prev(&mut self, key: &[u8]) {
        self.count_step();
        self.raw.seek_for_prev(key);
    }

    fn next(&mut self) {
        self.count_step();
        if self.may_step() && self.raw.valid() {
            self.raw.next();
        }
    }

    fn prev(&mut self) {
        self.count_step();
        if self.may_step() && self.raw.valid() {
            self.raw.prev();
        }
    }

    fn skip_target(&self, key: &[u8], skip: Skip<'_>) -> Option<Bytes> {
        self.skipping?
            .change(|index, seen| index.skip(key, skip, seen))
    }

    fn report_span(&self, span: &SkippableSpan) {
        if let Some(skipping) = self.skipping
            && skipping.change(|index, seen| index.record(span, seen))
            && let Some(token) = span.start.first_chunk()
        {
            skipping.backlog.sweep(skipping.table.id, *token);
        }
    }

    fn skip_dead_spans(&self, key: &[u8], reversed: bool, take: TakeSpan<'_>) -> DeadSkip {
        let Some(Skipping { table, seen, .. }) = self.skipping else {
            return DeadSkip::Unknown;
        };
        table
            .skip_index()
            .skip_dead_spans(key, reversed, seen, take)
    }

    fn report_dead_span(&self, span: &DeadSpan<'_>) {
        if let Some(skipping) = self.skipping {
            skipping.change(|index, seen| index.record_dead_span(span, seen));
        }
    }

    #[inline]
    fn item(&self) -> Result<Option<(&[u8], &[u8])>, ReadStop> {
        if !self.may_step() {
            return Err(ReadStop::WouldBlock);
        }
        if let Some(item) = self.raw.item() {
            self.value_bytes.set(item.1.len());
            return Ok(Some(item));
        }
        match self.raw.status() {
            Ok(()) => Ok(None),
            Err(error) => Err(stop(self.table, &[], &error)),
        }
    }
}

/// Converts the RocksDB error of a table read.
pub(crate) fn stop(table: TableId, key: &[u8], error: &rocksdb::Error) -> ReadStop {
    match error.kind() {
        rocksdb::ErrorKind::Incomplete => ReadStop::WouldBlock,
        rocksdb::ErrorKind::Corruption => ReadStop::Failed(EngineError::Corrupt {
            table,
            key: Bytes::copy_from_slice(key),
            what: error.to_string(),
            is_file: true,
        }),
        rocksdb::ErrorKind::IOError if corrupt_file_name(error.as_ref()).is_some() => {
            ReadStop::Failed(EngineError::Corrupt {
                table,
                key: Bytes::copy_from_slice(key),
                // Peers recognize a corrupt block by this word.
                what: format!("Corruption: {error}"),
                is_file: true,
            })
        }
        rocksdb::ErrorKind::ColumnFamilyDropped => {
            ReadStop::Failed(EngineError::UnknownTable(table))
        }
        _ => ReadStop::Failed(error::rocksdb("read", error)),
    }
}
