//! Executes one page of a SELECT: produces read commands, turns their replies into rows, and decides where the
//! page ends.
//!
//! ```text
//!   start ──▶ next_reads ──▶ feed ──▶ next_reads … ──empty──▶ finish
//! ```
//!
//! A reply may stop anywhere (its `stopped_at`), and a page may end in the middle of a reply. The execution
//! therefore tracks the current partition and the position after the last row.
//!
//! A page with all the rows that were asked for has a paging state even if no row follows, as in
//! Cassandra: a program that pages by hand would otherwise start again from the first row. The
//! exceptions are also Cassandra's: LIMIT is reached, or the last partition that the query names
//! cannot give another row.

mod encoding;
mod reader;
mod resumption;
mod setup;

use super::filter::{BoundFilter, accept_partition, accept_row};
use super::group::{Collector, OutputRow, SortKey, SortedPage};
use super::message_limit::{MessageBudget, MessageLimit};
use super::nearest::{Filters, NearestCollector};
use super::paging::PagingState;
use super::rows::entries_of;
use super::{Grouping, PartitionRead, RowLimits, Shape, pushdown};
use crate::ResultSet;
use crate::expr::{RowValues, Scope};
use crate::function::{Runner, Sandbox};
use crate::seal::Sealer;
use crate::term::{Bound, Context};
use bytes::Bytes;
use quorate_cluster::{Level, Metadata};
use quorate_data::read::{LiveCells, ReplicaFilter};
use quorate_data::{Entry, EntryKind, PartitionData, Position, ReadTarget};
use quorate_types::{NowInSeconds, RequestError, Token};
use reader::Reader;
use resumption::ResumedQuery;
use std::sync::Arc;
use std::time::Duration;

/// The size from which a row may lack memory only because of the rows before it in its page.
const LARGE_ROW_BYTES: usize = 1 << 20;

/// A running SELECT. The caller performs the reads from `next_reads` and passes the replies to `feed`, until
/// there are no more reads.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct SelectExecution {
    shape: Arc<Shape>,
    reader: Reader,
    collector: Collector,
    filters: Vec<BoundFilter>,
    /// The candidates of a vector search, until all replies are read. For a search, this holds the filters.
    nearest_rows: Option<Box<NearestCollector>>,
    values: RowValues,
    now: NowInSeconds,
    limits: RowLimits,
    max_staleness: Option<Duration>,
    /// The remaining rows or groups of the page; `u64::MAX` if the result is not paged.
    page_left: u64,
    page_bytes_max: usize,
    message: Option<MessageBudget>,
    current: Option<CurrentPartition>,
    /// The position after the last row that was examined.
    resume: Option<Resume>,
    /// Where the page ends if the newest row or group does not fit into the message.
    before_row: Option<Resume>,
    state: State,
    warnings: Vec<String>,
    /// Whether replicas evaluate all filters.
    is_fully_pushed_down: bool,
    /// The page size in rows, for a sorted result.
    sorted_page: Option<u64>,
    is_paged: bool,
    /// Whether the page has as many rows as were asked for.
    has_all_rows: bool,
    /// Whether the next row may be added in encoded form.
    encodes_rows: bool,
    /// Encrypts the paging state, if a key column is masked.
    sealer: Option<Sealer>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Reading,
    /// The page is full, and more rows may follow.
    PageFull,
    /// LIMIT is reached, or everything was read.
    Finished,
}

/// The state of the partition whose rows are being consumed.
#[derive(Debug)]
struct CurrentPartition {
    index: u32,
    key: Bytes,
    token: Token,
    /// The values that all its rows share. Empty until they are needed.
    base: RowValues,
    has_static: bool,
    /// Whether the partition key and static values pass the filters.
    is_accepted: bool,
    /// Live rows, before filters.
    rows_seen: u64,
    /// The rows or groups returned so far, for PER PARTITION LIMIT.
    taken: u64,
    /// For a sorted result, the number of rows that sort after the previous page.
    beyond: u64,
    /// Whether no more rows of this partition are needed.
    is_done: bool,
}

#[derive(Debug, Clone)]
struct Resume {
    index: u32,
    taken: u64,
    position: Position,
}

impl CurrentPartition {
    /// Returns the position after the row with this suffix.
    fn resume_after(&self, suffix: Bytes) -> Resume {
        Resume {
            index: self.index,
            taken: self.taken,
            position: Position {
                token: self.token,
                key: self.key.clone(),
                suffix,
                rows_seen: u32::try_from(self.rows_seen).unwrap_or(u32::MAX),
            },
        }
    }

    /// Returns the state for continuing in the middle of a partition.
    fn at(shape: &Shape, index: u32, position: &Position) -> Result<Self, RequestError> {
        Ok(Self {
            index,
            base: shape.partition_values(&position.key)?,
            token: position.token,
            key: position.key.clone(),
            has_static: false,
            is_accepted: false,
            rows_seen: u64::from(position.rows_seen),
            taken: 0,
            beyond: 0,
            is_done: false,
        })
    }
}

/// Truncates a sorted result to one page. If the page is full, returns the sort key and partition key of its
/// last row.
fn last_of_page(
    rows: &mut Vec<OutputRow>,
    sort_keys: Vec<SortKey>,
    page: Option<u64>,
    reader: &Reader,
) -> Option<(SortKey, Bytes)> {
    let page = usize::try_from(page?).ok()?;
    if rows.len() < page {
        return None;
    }
    rows.truncate(page);
    let last = sort_keys.into_iter().nth(page.checked_sub(1)?)?;
    let key = reader.partition(last.index)?.clone();
    Some((last, key))
}

impl SelectExecution {
    pub(super) fn start(
        shape: Arc<Shape>,
        markers: Vec<Bound>,
        metadata: &Metadata,
        context: &mut Context<'_>,
        page_size: Option<u32>,
        paging_state: Option<&[u8]>,
    ) -> Result<Box<Self>, RequestError> {
        let (now, now_millis) = (context.now, context.now_millis);
        let (result_bytes_max, page_bytes_max) = (context.result_bytes_max, context.page_bytes_max);
        let ids = setup::ids(&shape, context);
        let selects_cells = context.format_level >= Level::LARGE_ROWS;
        // The reads of a view and of a feed's log are not sent to replicas as they are.
        let omits_dead_rows = context.format_level >= Level::OMITTED_ROWS
            && !shape.table.clustering().is_empty()
            && shape.table.view.is_none()
            && !shape.table.id.is_feed_log();
        let mut scope = Scope {
            markers: &markers,
            json: &[],
            now_millis,
            budget: context.budget,
            ids: context,
            runner: None,
        };
        let mut limits = shape.limits(&mut scope)?;
        let max_staleness = match &shape.max_staleness {
            Some(term) => super::max_staleness(term, &mut scope)?,
            None => None,
        };
        let mut filters = shape.filters(&mut scope)?;
        let nearest = shape.nearest(limits.total, &mut scope)?;
        // A vector search returns all rows at once and has no position to resume from.
        let page_rows = setup::page_rows(page_size).filter(|_| nearest.is_none());
        let paging_state = paging_state.filter(|_| nearest.is_none());
        let is_sorted = !shape.sort.is_empty();
        let mut page_left = page_rows.filter(|_| !is_sorted).unwrap_or(u64::MAX);
        if shape.grouping == Grouping::Everything {
            page_left = u64::MAX;
            limits.total = u64::MAX;
        }
        let choice = pushdown::of(&shape, &filters, nearest);
        let is_fully_pushed_down = choice.as_ref().is_some_and(|(_, is_all)| *is_all);
        let choice = choice.map(|(choice, _)| choice);
        let wanted = choice.as_ref().and_then(ReplicaFilter::nearest);
        let nearest_rows = wanted.map(|it| {
            NearestCollector::new(
                &shape,
                it,
                std::mem::take(&mut filters),
                now,
                scope.budget.fork(),
            )
        });
        let mut reader = Reader::new(&shape, metadata, now, choice, &mut scope)?;
        reader.omits_dead_rows = omits_dead_rows;
        if selects_cells {
            reader.cells = shape.needed_cells.bind(&scope)?;
        }
        let ResumedQuery {
            current,
            after,
            aggregate_states,
        } = match paging_state.filter(|state| !state.is_empty()) {
            Some(state) => {
                let fingerprint = setup::fingerprint(&shape, &markers);
                let state = resumption::decode(metadata, &shape, state, fingerprint)?;
                limits.total = state.rows_left;
                resumption::restore(&shape, &mut reader, state)?
            }
            None => ResumedQuery::default(),
        };
        let rows_max = limits
            .total
            .min(page_rows.map_or(u64::MAX, |rows| rows + 1));
        let hides_masked = shape.hides_masked(metadata, context.actor);
        let mut collector = Collector::new(
            (Arc::clone(&shape), hides_masked),
            markers,
            now_millis,
            ids,
            result_bytes_max,
            SortedPage {
                after,
                rows_max: usize::try_from(rows_max).unwrap_or(usize::MAX),
            },
        );
        if shape.projection.is_none() || !filters.is_empty() {
            collector.budget = context.budget.fork();
        }
        if let Some(aggregate_states) = aggregate_states {
            collector.resume(&aggregate_states)?;
        }
        // `Box::new` would build the execution on the stack and copy it.
        let space = Box::new_uninit();
        let execution = Self {
            is_fully_pushed_down,
            sorted_page: page_rows.filter(|_| is_sorted),
            is_paged: page_rows.is_some(),
            has_all_rows: false,
            encodes_rows: false,
            sealer: Sealer::of(metadata, &shape.table),
            collector,
            warnings: setup::warnings(&shape),
            state: State::Reading,
            resume: None,
            before_row: None,
            message: None,
            shape,
            reader,
            filters,
            nearest_rows,
            values: RowValues::default(),
            now,
            limits,
            max_staleness,
            page_left,
            page_bytes_max,
            current,
        };
        Ok(Box::write(space, execution))
    }

    /// Returns the bound of USING MAX_STALENESS, which the caller must apply to the reads.
    pub const fn max_staleness(&self) -> Option<Duration> {
        self.max_staleness
    }

    /// Ends the page before the row that would exceed `limit`. Must be called before the first read.
    /// Has no effect on a result that is not paged.
    pub fn limit_message(&mut self, limit: MessageLimit) {
        self.message = Some(MessageBudget::new(limit));
    }

    /// Sets the number of tombstones after which a replica refuses a read.
    pub const fn set_tombstones_max(&mut self, count: u32) {
        self.reader.tombstones_max = count;
    }

    /// Makes replicas return all cells of large rows and all deleted rows, and not only what the query needs.
    pub fn read_whole_rows(&mut self) {
        self.reader.cells = None;
        self.reader.omits_dead_rows = false;
    }

    /// Returns the keys of the partitions that the query names. A scan has none.
    pub fn partition_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.reader
            .targets
            .iter()
            .filter_map(|target| match target {
                ReadTarget::Partition(key) => Some(key),
                _ => None,
            })
    }

    /// Returns the unfiltered rows that suffice for the whole result. Valid only before the first read.
    pub(super) fn partition_read(self: Box<Self>) -> PartitionRead {
        // Replicas also count the rows that a filter rejects, and those that are live only through dropped columns.
        let rows = if !self.filters.is_empty() {
            u64::MAX
        } else if self.shape.table.dropped_columns.is_empty() {
            self.limits.total.min(self.rows_per_partition())
        } else {
            let per_partition = if self.shape.distinct {
                1
            } else {
                self.limits.per_partition
            };
            self.limits
                .total
                .min(per_partition)
                .saturating_add(super::transaction::DROPPED_ROWS_MAX)
        };
        PartitionRead {
            keys: self.partition_keys().cloned().collect(),
            rows: u32::try_from(rows).unwrap_or(u32::MAX),
            limit: Some(self.limits.total).filter(|total| *total != u64::MAX),
            slices: self.reader.slices,
        }
    }

    /// Returns the number of rows or clustering ranges that are read in each partition.
    pub const fn slice_count(&self) -> usize {
        self.reader.slices.len()
    }

    /// Returns the warnings that the page will carry.
    pub const fn warnings_mut(&mut self) -> &mut Vec<String> {
        &mut self.warnings
    }

    /// Replaces [`Context::page_bytes_max`] for the rest of the page.
    pub const fn set_page_bytes_max(&mut self, bytes: usize) {
        self.page_bytes_max = bytes;
    }

    /// Returns the pushed-down filters if several are indexed, so that the caller can choose the leading
    /// index. Valid only before the first read.
    pub fn open_choice(&mut self) -> Option<&mut ReplicaFilter> {
        self.reader.choice.as_mut().filter(|it| it.indexed > 1)
    }

    /// For a vector search, returns the filters that candidate rows must pass. The caller needs them to
    /// perform the reads.
    pub fn nearest_filters(&self) -> Option<Arc<Filters>> {
        self.nearest_rows
            .as_ref()
            .map(|nearest_rows| Arc::clone(&nearest_rows.filters))
    }

    /// Returns the next reads, which are independent and may run concurrently. An empty list means that the
    /// page is ready.
    pub fn next_reads(&mut self) -> Vec<quorate_data::ReadCommand> {
        if self.state == State::Reading && self.page_left == 0 && !self.reader.is_finished() {
            // The page is full, and the unread data may hold another row.
            self.state = State::PageFull;
        }
        if self.state != State::Reading {
            return Vec::new();
        }
        let rows = self.rows_wanted();
        let per_partition = self.rows_per_partition();
        self.reader.next_reads(&self.shape, rows, per_partition)
    }

    /// Replaces [`Self::feed`] if the replies to the last reads do not fit into memory together. [`Self::next_reads`]
    /// then returns half as many. Returns `false` if their number cannot be reduced.
    pub fn read_fewer_partitions(&mut self) -> bool {
        self.reader.keep_reads(self.reader.started_count() / 2)
    }

    /// Withdraws the last reads except for the first `count`, and the replies that wait behind them. The caller then
    /// feeds `count` replies, or asks for the next reads if that is zero. Returns `false` if nothing can be withdrawn.
    pub fn keep_reads(&mut self, count: usize) -> bool {
        self.reader.keep_reads(count)
    }

    /// Ends the page after its last complete row, because the next one does not fit beside it. Returns `false` if the
    /// page has no rows, or the result cannot be continued there.
    pub fn end_page(&mut self) -> bool {
        if self.page_left == u64::MAX || self.state != State::Reading || !self.has_rows() {
            return false;
        }
        if self.collector.has_open_group() {
            self.resume = self.before_row.take();
        }
        self.state = State::PageFull;
        true
    }

    /// Handles the failure to add a row or group. If its size may be the cause, it becomes the first of the next page.
    #[cold]
    fn defer_row(&mut self, error: RequestError) -> Result<(), RequestError> {
        let is_large =
            self.collector.has_overflowed || self.collector.source_bytes >= LARGE_ROW_BYTES;
        if !is_large || !self.end_page() {
            return Err(error);
        }
        if let Some(before_row) = self.before_row.take() {
            self.resume = Some(before_row);
        }
        Ok(())
    }

    /// Consumes the replies to the last reads, given in the same order.
    pub fn feed(&mut self, replies: Vec<quorate_data::DataReply>) -> Result<(), RequestError> {
        self.reader.accept(replies)?;
        while self.state == State::Reading {
            let Some((index, reply)) = &mut self.reader.take_reply() else {
                break;
            };
            if self.nearest_rows.is_some() {
                self.consume_nearest(reply)?;
            } else {
                self.consume(*index, reply)?;
            }
        }
        self.collector.hand_over();
        Ok(())
    }

    /// Returns whether [`Self::feed`] and [`Self::finish`] call UDFs. If so, they need a sandbox and block
    /// while the functions run.
    pub fn calls_functions(&self) -> bool {
        self.shape.selected.user_calls > 0
    }

    /// Sets or removes the sandbox in which UDFs run. Each call resets their memory and fuel.
    pub fn lend(&mut self, sandbox: Option<Arc<dyn Sandbox>>) {
        self.collector.runner = sandbox.map(|sandbox| Box::new(Runner::new(sandbox)));
    }

    /// Returns the memory used by buffered replies, result rows and aggregates.
    pub fn bytes(&self) -> usize {
        let nearest_rows = self
            .nearest_rows
            .as_ref()
            .map_or(0, |nearest_rows| nearest_rows.rows.bytes());
        self.reader.reply_bytes()
            + self.collector.bytes()
            + self.collector.state_bytes
            + nearest_rows
    }

    /// Returns whether the page already has result rows.
    pub const fn has_rows(&self) -> bool {
        self.collector.bytes() > 0
    }

    /// Ends the page early because the request is about to time out, and returns whether that was possible.
    /// The next page continues from the current read position, with the partial aggregates.
    pub fn pause(&mut self) -> bool {
        if !self.can_pause() {
            return false;
        }
        let Some((index, position)) = self.reader.resume_position() else {
            return false;
        };
        let current = self.current.as_ref();
        let current = current.filter(|current| current.key == position.key);
        self.resume = Some(Resume {
            index,
            taken: current.map_or(0, |current| current.taken),
            position,
        });
        self.state = State::PageFull;
        true
    }

    /// Returns whether [`Self::pause`] would succeed.
    #[inline]
    pub fn can_pause(&self) -> bool {
        if self.state != State::Reading {
            return false;
        }
        let shape = &self.shape;
        let is_summing = match shape.grouping {
            Grouping::None => false,
            Grouping::Everything => true,
            Grouping::ByPrefix(_) => self.collector.has_open_group(),
        };
        self.is_paged
            && shape.sort.is_empty()
            && (!is_summing || shape.can_page_aggregates())
            && self.reader.resume_position().is_some()
    }

    /// Returns the page: its rows and its paging state.
    pub fn finish(mut self: Box<Self>) -> Result<ResultSet, RequestError> {
        let (mut rows, mut next, mut carried) = (Vec::new(), None, None);
        let mut rows_left = self.limits.total;
        let encoded_rows = self.take_encoded_rows();
        if self.has_all_rows {
            let resume = self.resume.take();
            next = resume.filter(|resume| !self.ends_last_partition(resume));
        } else if self.state == State::PageFull {
            next = self.resume.take();
            if self.shape.grouping == Grouping::Everything {
                carried = Some(self.collector.aggregate_states());
            }
        }
        if carried.is_none() {
            let (all, last) = self.collector.finish()?;
            rows = all;
            if let (Some(page), Some(message)) = (&mut self.sorted_page, &mut self.message) {
                let columns = &self.shape.columns;
                let excess = rows.iter().position(|row| !message.admit(columns, row));
                *page = excess.map_or(*page, |fitting| (*page).min(fitting as u64));
            }
            if let Some((sort_key, key)) =
                last_of_page(&mut rows, last, self.sorted_page, &self.reader)
            {
                rows_left = rows_left.saturating_sub(rows.len() as u64);
                carried = Some(sort_key.values);
                next = Some(Resume {
                    index: sort_key.index,
                    taken: 0,
                    position: Position {
                        token: Token::of_key(&key),
                        key,
                        suffix: sort_key.suffix,
                        rows_seen: 0,
                    },
                });
            }
        }
        let paging_state = next.filter(|_| rows_left > 0).map(|resume| {
            let state = PagingState {
                fingerprint: setup::fingerprint(&self.shape, &self.collector.markers),
                index: resume.index,
                rows_left,
                taken: resume.taken,
                position: resume.position,
                carried,
            };
            state.encode(self.sealer.as_ref())
        });
        Ok(ResultSet {
            columns: Arc::clone(&self.shape.columns),
            encoded_rows,
            rows,
            paging_state,
            warnings: self.warnings,
        })
    }

    /// Returns whether `resume` is in the last partition that the query names, and no row can follow.
    fn ends_last_partition(&self, resume: &Resume) -> bool {
        self.has_last_row(resume.index)
            || self.reader.is_last_partition(resume.index)
                && resume.position.suffix == Position::END
    }

    /// Returns whether the target with this index is the last partition that the query names, and has only one row.
    fn has_last_row(&self, index: u32) -> bool {
        self.shape.table.clustering().is_empty() && self.reader.is_last_partition(index)
    }

    fn rows_wanted(&self) -> u64 {
        let is_exact = (self.filters.is_empty() || self.is_fully_pushed_down)
            && self.shape.grouping == Grouping::None;
        if is_exact && self.shape.sort.is_empty() {
            self.limits.total.min(self.page_left)
        } else {
            u64::MAX
        }
    }

    /// Returns the per-partition row limit for replicas. There is none if the table has dropped columns,
    /// because replicas also count rows that are live only through those.
    fn rows_per_partition(&self) -> u64 {
        if !self.shape.table.dropped_columns.is_empty() {
            return u64::MAX;
        }
        if self.shape.distinct {
            return 1;
        }
        if !self.filters.is_empty() || self.shape.grouping != Grouping::None {
            return u64::MAX;
        }
        if self.shape.sort.is_empty() || self.collector.is_resumed() {
            self.limits.per_partition
        } else {
            self.limits.per_partition.min(self.collector.rows_max())
        }
    }

    /// Turns a reply into rows, then advances the reader. Any row may end the page or the query; the next page
    /// then reads the rest of the reply again.
    fn consume(
        &mut self,
        index: u32,
        reply: &mut quorate_data::DataReply,
    ) -> Result<(), RequestError> {
        self.collector.begin_reply(reply.bytes());
        let stopped_at = reply.stopped_at.take();
        if let Some(current) = self.current.as_mut().filter(|_| reply.chosen.is_some()) {
            // An unfiltered reply may have begun this partition. The replica has now decided on its static-only row.
            current.has_static = false;
        }
        if let Some(chosen) = &reply.chosen
            && chosen.count > 0
        {
            self.collector.count_rows(chosen.count)?;
        }
        self.reserve_encoded_rows(&reply.partitions);
        for data in &reply.partitions {
            self.partition(index, data)?;
            if self.state != State::Reading {
                return Ok(());
            }
        }
        // If the reply ended inside a partition, the next reply has more of its rows, so its open group and
        // its static-only row cannot be emitted yet.
        let continues = |current: &CurrentPartition| {
            stopped_at
                .as_ref()
                .is_some_and(|at| at.key == current.key && at.suffix != Position::END)
        };
        if !self.current.as_ref().is_some_and(continues) {
            self.leave_partition()?;
        }
        let Some(mut position) = stopped_at else {
            self.reader.complete();
            self.end_if_read();
            return Ok(());
        };
        if self.state != State::Reading {
            return Ok(());
        }
        // The partition is complete (PER PARTITION LIMIT, DISTINCT), so skip its remaining rows.
        if self.current.as_ref().is_some_and(|current| current.is_done) {
            position.suffix = Position::END;
            self.leave_partition()?;
        }
        if self.page_left == 0 && self.state == State::Reading {
            self.state = State::PageFull;
            return Ok(());
        }
        if position.suffix != Position::END && self.current.is_none() {
            // The reply skipped rows of this partition, so the next reply does not start at its beginning.
            self.current = Some(CurrentPartition::at(&self.shape, index, &position)?);
        }
        if let Some(current) = self.current.as_mut().filter(|_| reply.chosen.is_some()) {
            // Include the rows that the replica has only counted or rejected.
            current.rows_seen = current.rows_seen.max(position.rows_seen.into());
        }
        self.reader.continue_after(position);
        self.end_if_read();
        Ok(())
    }

    /// Collects the nearest rows of a reply. After the last reply, turns them into result rows.
    fn consume_nearest(&mut self, reply: &quorate_data::DataReply) -> Result<(), RequestError> {
        if let Some(nearest_rows) = &mut self.nearest_rows {
            nearest_rows.take(reply)?;
        }
        self.reader.complete();
        if let Some(nearest_rows) = self.nearest_rows.take_if(|_| self.reader.is_finished()) {
            for row in nearest_rows.rows.into_rows() {
                self.partition(0, &row)?;
            }
        }
        self.end_if_read();
        Ok(())
    }

    fn end_if_read(&mut self) {
        if self.state == State::Reading && self.reader.is_finished() {
            self.state = State::Finished;
        }
    }

    /// Consumes the rows of a new partition, or of the one in which the last reply ended.
    fn partition(&mut self, index: u32, data: &PartitionData) -> Result<(), RequestError> {
        if self
            .current
            .as_ref()
            .is_none_or(|current| current.key != data.key)
        {
            self.leave_partition()?;
            if self.state != State::Reading {
                return Ok(());
            }
            self.current = Some(CurrentPartition {
                index,
                token: Token::of_key(&data.key),
                base: RowValues::default(),
                key: data.key.clone(),
                has_static: false,
                is_accepted: false,
                rows_seen: 0,
                taken: 0,
                beyond: 0,
                is_done: false,
            });
        }
        let Some(current) = &mut self.current else {
            return Ok(());
        };
        self.encodes_rows = self.encodes_rows && encoding::has_small_rows(data);
        let statics = entries_of(data, EntryKind::Static).next();
        let needs_base =
            !self.encodes_rows || statics.is_some() || self.shape.table.partition_key().len() > 1;
        if needs_base && current.base.cells.is_empty() {
            current.base = self.shape.partition_values(&data.key)?;
        }
        let mut row = LiveCells::default();
        if let Some(entry) = statics
            && self.shape.load_visible(entry, self.now, &mut row)?
        {
            current.has_static = true;
            self.shape.add_cells(&row, self.now, &mut current.base)?;
        }
        current.is_accepted =
            accept_partition(&self.filters, &current.base, &self.collector.budget)?;
        let mut entries = &data.entries[..];
        if self.encodes_rows {
            entries = self.encode_rows(entries)?;
        }
        for entry in entries.iter().filter(|entry| encoding::is_row(entry)) {
            if self.shape.load_visible(entry, self.now, &mut row)? {
                self.row(entry, &row)?;
            }
            let is_done = self.current.as_ref().is_none_or(|current| current.is_done);
            if is_done || self.state != State::Reading {
                break;
            }
        }
        Ok(())
    }

    fn row(&mut self, entry: &Entry, row: &LiveCells<'_>) -> Result<(), RequestError> {
        let framed = entry.suffix.get(1..).unwrap_or_default();
        let Some(current) = &mut self.current else {
            return Ok(());
        };
        // Reuse the allocation of the previous row.
        let mut values = std::mem::take(&mut self.values);
        values.cells.clone_from(&current.base.cells);
        let prefix = match self.shape.grouping {
            Grouping::ByPrefix(count) => count,
            Grouping::None | Grouping::Everything => 0,
        };
        let prefix = self.shape.add_clustering(framed, prefix, &mut values)?;
        self.shape.add_cells(row, self.now, &mut values)?;
        self.collector.source_bytes = entry.fragment.len();
        let prefix = framed.get(..prefix).unwrap_or_default();
        match self.collector.group_value(&values)? {
            None => self.offer(entry.suffix.clone(), prefix, &values)?,
            Some(value) => {
                self.offer(entry.suffix.clone(), &[prefix, &value].concat(), &values)?;
            }
        }
        self.values = values;
        Ok(())
    }

    /// Finishes the current partition: emits its static-only row if it has one, and closes its last group.
    fn leave_partition(&mut self) -> Result<(), RequestError> {
        let Some(current) = &self.current else {
            return Ok(());
        };
        let static_only = current.has_static && current.rows_seen == 0 && !current.is_done;
        if static_only && self.shape.shows_static_only {
            let values = current.base.clone();
            self.encodes_rows = false;
            self.offer(Position::END, &[], &values)?;
            if self.state != State::Reading {
                return Ok(());
            }
        }
        if matches!(self.shape.grouping, Grouping::ByPrefix(_)) && self.collector.has_open_group() {
            self.close_group()?;
        }
        self.current = None;
        Ok(())
    }

    /// Filters one row of the current partition and adds it to the result or to a group.
    fn offer(
        &mut self,
        suffix: Bytes,
        prefix: &[u8],
        values: &RowValues,
    ) -> Result<(), RequestError> {
        let is_accepted = self.current.as_ref().is_some_and(|it| it.is_accepted);
        let is_wanted = is_accepted && accept_row(&self.filters, values, &self.collector.budget)?;
        if is_wanted && !self.can_add_row(prefix)? {
            return Ok(());
        }
        let Some(current) = &mut self.current else {
            return Ok(());
        };
        current.rows_seen += 1;
        if self.page_left == 0 && !is_wanted {
            // The next page begins after the last returned row, because its filters may differ.
            return Ok(());
        }
        // A sort key must not keep the whole reply in memory.
        let sorted_suffix = (!self.shape.sort.is_empty()).then(|| Bytes::copy_from_slice(&suffix));
        let previous = self.resume.replace(current.resume_after(suffix));
        if !is_wanted {
            return Ok(());
        }
        if !self.collector.has_open_group() {
            self.before_row = previous;
        }
        match self.shape.grouping {
            Grouping::None => {
                if let Some(suffix) = sorted_suffix {
                    let is_beyond = self.collector.emit_sorted(current.index, suffix, values)?;
                    current.beyond += u64::from(is_beyond);
                } else if let Err(error) = self.collector.emit(values) {
                    return self.defer_row(error);
                }
                self.count_row();
            }
            Grouping::Everything | Grouping::ByPrefix(_) => {
                let sorted_in = sorted_suffix.map(|_| current.index);
                self.collector.accumulate(prefix, values, sorted_in)?;
                if self.collector.is_out_of_time()
                    && self.is_paged
                    && self.shape.can_page_aggregates()
                {
                    self.state = State::PageFull;
                }
            }
        }
        Ok(())
    }

    /// Returns whether a row with this group prefix can be added, which requires that neither the page nor the
    /// partition is complete. Closes the open group if the row does not belong to it.
    #[inline]
    fn can_add_row(&mut self, prefix: &[u8]) -> Result<bool, RequestError> {
        match self.shape.grouping {
            Grouping::Everything => return Ok(true),
            Grouping::ByPrefix(_) if self.collector.continues_group(prefix) => return Ok(true),
            Grouping::ByPrefix(_) if self.collector.has_open_group() => self.close_group()?,
            Grouping::None | Grouping::ByPrefix(_) => {}
        }
        if self.state != State::Reading {
            return Ok(false);
        }
        if self.current.as_ref().is_none_or(|current| current.is_done) {
            return Ok(false);
        }
        if self.page_left == 0 {
            self.state = State::PageFull;
            return Ok(false);
        }
        Ok(true)
    }

    fn close_group(&mut self) -> Result<(), RequestError> {
        let is_beyond = match self.collector.close_group() {
            Ok(is_beyond) => is_beyond,
            Err(error) => return self.defer_row(error),
        };
        if let Some(current) = &mut self.current {
            current.beyond += u64::from(is_beyond);
        }
        self.count_row();
        Ok(())
    }

    /// Counts a row of the result against the limits.
    #[inline]
    fn count_row(&mut self) {
        if self.page_left != u64::MAX {
            if let Some(message) = &mut self.message
                && let Some(row) = self.collector.last_row()
                && !message.admit(&self.shape.columns, row)
            {
                self.collector.remove_last_row();
                self.resume = self.before_row.take();
                self.state = State::PageFull;
                return;
            }
            self.page_left -= 1;
            self.has_all_rows = self.page_left == 0;
            if self.collector.bytes() >= self.page_bytes_max || self.collector.is_out_of_time() {
                self.page_left = 0;
            }
        }
        if let Some(current) = &mut self.current {
            current.taken += 1;
            // The rows of one partition come in the order of the result.
            current.is_done = current.taken >= self.limits.per_partition
                || current.beyond >= self.collector.rows_max()
                || self.shape.distinct;
            if let Some(resume) = &mut self.resume {
                resume.taken = current.taken;
                if current.is_done {
                    resume.position.suffix = Position::END;
                }
            }
        }
        if self.shape.sort.is_empty() && self.limits.total != u64::MAX {
            self.limits.total -= 1;
            if self.limits.total == 0 {
                self.state = State::Finished;
            }
        }
    }
}
