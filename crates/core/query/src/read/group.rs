//! Builds the result rows of a SELECT: evaluates the selection, applies masks, aggregates groups, and sorts
//! the rows of several partitions.

use super::ids::DerivedIds;
use super::paging::refused;
use super::projection::StoredRow;
use super::{Grouping, Shape};
use crate::EncodedRows;
use crate::budget::Budget;
use crate::error::invalid;
use crate::expr::{Expr, RowValues, Scope};
use crate::function::{Accumulator, Runner};
use crate::term::Bound;
use bytes::Bytes;
use quorate_cluster::Column;
use quorate_types::RequestError;
use quorate_value::ordered::encode_component;
use quorate_value::text::{JsonWriter, json_name};
use quorate_value::{InvalidValue, Meter};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

/// One row of the result.
pub(super) type OutputRow = Vec<Option<Bytes>>;

/// Builds and collects output rows. The execution, not the collector, enforces limits and ends pages.
#[derive(Debug)]
pub(super) struct Collector {
    shape: Arc<Shape>,
    /// Whether masks are applied for the requesting role.
    hides_masked: bool,
    pub(super) markers: Vec<Bound>,
    now_millis: i64,
    ids: DerivedIds,
    /// The UDF runner, present while UDFs may be called.
    pub(super) runner: Option<Box<Runner>>,
    open: Option<Group>,
    /// The rows that precede `rows`.
    pub(super) encoded_rows: EncodedRows,
    rows: Vec<Collected>,
    /// The memory that all rows use, or would use if they were not encoded.
    bytes: usize,
    /// For a sorted result, the part that belongs to this page.
    page: SortedPage,
    bytes_max: usize,
    /// Whether an evaluated row was refused because of `bytes_max`.
    pub(super) has_overflowed: bool,
    /// The size of all values of the current source row, selected or not.
    pub(super) source_bytes: usize,
    /// The size of the replies whose buffers the rows may share, and so keep in memory.
    shared_bytes: usize,
    /// Whether all values of the current reply are copied.
    copies_values: bool,
    /// Charged for intermediate values, and for the growth of the rows and aggregates since [`Self::hand_over`].
    pub(super) budget: Budget<'static>,
    /// The size of the open group's aggregate states.
    pub(super) state_bytes: usize,
    /// The size of the rows and aggregates that the caller has reserved.
    handed_over: usize,
}

/// An output row, with its sort key if the result is sorted.
#[derive(Debug)]
struct Collected {
    sort_key: Option<Box<SortKey>>,
    row: OutputRow,
    bytes: usize,
}

/// The position of a row in a sorted result: the ORDER BY values, then the partition's index, then the row's
/// suffix.
#[derive(Debug, Clone)]
pub(super) struct SortKey {
    pub(super) values: OutputRow,
    pub(super) index: u32,
    pub(super) suffix: Bytes,
}

impl SortKey {
    fn bytes(&self) -> usize {
        self.suffix.len() + self.values.iter().flatten().map(Bytes::len).sum::<usize>()
    }
}

/// The rows of a sorted result that a page needs: at most `rows_max` rows that sort after `after`.
#[derive(Debug, Clone)]
pub(super) struct SortedPage {
    pub(super) after: Option<SortKey>,
    pub(super) rows_max: usize,
}

/// The memory overhead of one value.
const VALUE_BYTES: usize = size_of::<Option<Bytes>>();
/// Selected values are copied out of a much larger source row, so that the row can be freed, unless the row is
/// at most this size.
const SOURCE_BYTES_MIN: usize = 1 << 10;
/// The size of the replies that a page may keep in memory beyond twice its own size.
const SHARED_BYTES_MIN: usize = 1 << 20;

/// A group that may get more rows.
#[derive(Debug)]
struct Group {
    /// The clustering prefix that its rows share.
    prefix: Vec<u8>,
    /// The group's first row, which supplies the non-aggregate columns.
    first: RowValues,
    accumulators: Vec<Accumulator>,
    /// The group's position, if the result is sorted.
    sort_key: Option<SortKey>,
}

impl Collector {
    pub(super) fn new(
        (shape, hides_masked): (Arc<Shape>, bool),
        markers: Vec<Bound>,
        now_millis: i64,
        ids: DerivedIds,
        bytes_max: usize,
        page: SortedPage,
    ) -> Self {
        Self {
            page,
            shape,
            hides_masked,
            markers,
            now_millis,
            ids,
            runner: None,
            open: None,
            encoded_rows: EncodedRows::default(),
            rows: Vec::new(),
            bytes: 0,
            bytes_max,
            has_overflowed: false,
            source_bytes: 0,
            shared_bytes: 0,
            copies_values: false,
            budget: Budget::default(),
            state_bytes: 0,
            handed_over: 0,
        }
    }

    /// Returns the maximum number of rows of a sorted result that this page needs.
    pub(super) const fn rows_max(&self) -> u64 {
        self.page.rows_max as u64
    }

    /// Returns whether this page continues a sorted result.
    pub(super) const fn is_resumed(&self) -> bool {
        self.page.after.is_some()
    }

    /// Returns the memory used by the output rows.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Decides whether the rows from a reply may share its buffer. Keys, static rows, tombstones and rejected rows can
    /// make the replies far larger than the page, which is charged only for its values.
    pub(super) const fn begin_reply(&mut self, reply_bytes: usize) {
        self.copies_values = self.shared_bytes > 2 * self.bytes + SHARED_BYTES_MIN;
        if !self.copies_values {
            self.shared_bytes += reply_bytes;
        }
    }

    /// Returns the row that was added last.
    pub(super) fn last_row(&self) -> Option<&[Option<Bytes>]> {
        self.rows.last().map(|last| last.row.as_slice())
    }

    /// Removes the row that was added last.
    pub(super) fn remove_last_row(&mut self) {
        self.bytes -= self.rows.pop().map_or(0, |last| last.bytes);
    }

    /// Returns whether the page should end, because its deadline has passed or UDFs have spent its fuel.
    pub(super) fn is_out_of_time(&self) -> bool {
        self.budget.is_late()
            || self
                .runner
                .as_deref()
                .is_some_and(Runner::is_page_fuel_spent)
    }

    /// Releases the budget's reservation, because the caller reserves the rows and aggregates between replies.
    pub(super) fn hand_over(&mut self) {
        self.handed_over = self.bytes + self.state_bytes;
        self.budget.free_to(0);
        self.budget.trim();
    }

    /// Releases the intermediate values of a row.
    fn end_row(&self) {
        self.budget
            .free_to((self.bytes + self.state_bytes).saturating_sub(self.handed_over));
    }

    /// Adds an ungrouped row to the result.
    pub(super) fn emit(&mut self, values: &RowValues) -> Result<(), RequestError> {
        self.output(values, &[], None)
    }

    /// Like [`Self::emit`], for a query with a projection. No other kind of row may have been added.
    pub(super) fn emit_encoded(&mut self, row: &StoredRow<'_, '_>) -> Result<(), RequestError> {
        self.bytes += self.shape.project(row, &mut self.encoded_rows)?
            + VALUE_BYTES * self.shape.outputs.len();
        check_size(self.bytes, self.bytes_max)
    }

    /// Like [`Self::emit`], for a sorted result. `index` and `suffix` identify the partition and the row.
    /// Returns whether the row sorts after the previous page.
    pub(super) fn emit_sorted(
        &mut self,
        index: u32,
        suffix: Bytes,
        values: &RowValues,
    ) -> Result<bool, RequestError> {
        let sort_key = self.sort_key(index, suffix, values);
        self.put(values, &[], sort_key)
    }

    fn sort_key(&self, index: u32, suffix: Bytes, values: &RowValues) -> SortKey {
        let columns = self.shape.sort.iter();
        SortKey {
            values: columns
                .map(|column| values.value(column.slot).cloned())
                .collect(),
            index,
            suffix,
        }
    }

    /// Adds a row to a sorted result if it sorts after the previous page, and returns whether it does.
    fn put(
        &mut self,
        values: &RowValues,
        aggregates: &[Option<Bytes>],
        sort_key: SortKey,
    ) -> Result<bool, RequestError> {
        let after = self.page.after.as_ref();
        if after.is_some_and(|after| self.compare(&sort_key, after).is_le()) {
            self.end_row();
            return Ok(false);
        }
        self.output(values, aggregates, Some(Box::new(sort_key)))?;
        if self.rows.len() > self.page.rows_max.saturating_mul(2).saturating_add(64) {
            self.sort_and_truncate()?;
        }
        Ok(true)
    }

    fn compare(&self, a: &SortKey, b: &SortKey) -> Ordering {
        let within = if self.shape.reversed {
            b.suffix.cmp(&a.suffix)
        } else {
            a.suffix.cmp(&b.suffix)
        };
        super::order::compare(&self.shape.sort, &a.values, &b.values)
            .then(a.index.cmp(&b.index))
            .then(within)
    }

    /// Sorts the rows and drops those beyond the page.
    fn sort_and_truncate(&mut self) -> Result<(), RequestError> {
        let rows = std::mem::take(&mut self.rows);
        let bytes_of = |row: &Collected| row.sort_key.as_deref().map_or(0, SortKey::bytes);
        let mut rows =
            self.budget
                .sorted(rows, &bytes_of, &|a, b| match (&a.sort_key, &b.sort_key) {
                    (Some(a), Some(b)) => self.compare(a, b),
                    _ => Ordering::Equal,
                })?;
        rows.truncate(self.page.rows_max);
        self.bytes = rows.iter().map(|row| row.bytes).sum();
        self.rows = rows;
        Ok(())
    }

    /// Counts rows that a replica has counted.
    pub(super) fn count_rows(&mut self, rows: u64) -> Result<(), RequestError> {
        let mut group = match self.open.take() {
            Some(group) => group,
            None => self.new_group(&[], RowValues::default())?,
        };
        for accumulators in &mut group.accumulators {
            accumulators.add_rows(rows);
        }
        self.open = Some(group);
        Ok(())
    }

    /// Returns the partial aggregates over all rows so far, for [`Self::resume`].
    pub(super) fn aggregate_states(&self) -> Vec<Option<Bytes>> {
        let accumulators = self.open.iter().flat_map(|group| &group.accumulators);
        accumulators.map(|one| Some(one.state().into())).collect()
    }

    /// Restores the partial aggregates of the previous page.
    pub(super) fn resume(
        &mut self,
        aggregate_states: &[Option<Bytes>],
    ) -> Result<(), RequestError> {
        if aggregate_states.is_empty() {
            return Ok(());
        }
        let mut group = self.new_group(&[], RowValues::default())?;
        if aggregate_states.len() != group.accumulators.len() {
            return Err(refused());
        }
        let resumed = group
            .accumulators
            .drain(..)
            .zip(aggregate_states)
            .map(|(one, state)| {
                let state = state.as_deref().ok_or_else(refused)?;
                one.resume(state).ok_or_else(refused)
            });
        group.accumulators = resumed.collect::<Result<_, _>>()?;
        self.open = Some(group);
        Ok(())
    }

    /// Evaluates the GROUP BY function for a row, and encodes the result in the order of its clustering
    /// column. Returns `None` if there is no such function.
    pub(super) fn group_value(
        &mut self,
        values: &RowValues,
    ) -> Result<Option<Vec<u8>>, RequestError> {
        if self.shape.group_function.is_none() {
            return Ok(None);
        }
        let shape = Arc::clone(&self.shape);
        let Some(function) = &shape.group_function else {
            return Ok(None);
        };
        self.end_row();
        let value = function.expr.evaluate(&mut self.scope(), values, &[])?;
        let value = match value {
            Bound::Value(value) => value,
            Bound::Null | Bound::Unset => Bytes::new(),
        };
        let column = match shape.grouping {
            Grouping::ByPrefix(before) => shape.table.clustering().get(before),
            Grouping::None | Grouping::Everything => None,
        };
        let is_descending = column.is_some_and(Column::is_descending);
        let mut encoded = Vec::new();
        encode_component(&function.cql_type, &value, is_descending, &mut encoded);
        Ok(Some(encoded))
    }

    /// Returns whether a row with this prefix belongs to the open group.
    pub(super) fn continues_group(&self, prefix: &[u8]) -> bool {
        self.open
            .as_ref()
            .is_some_and(|group| group.prefix == prefix)
    }

    pub(super) const fn has_open_group(&self) -> bool {
        self.open.is_some()
    }

    /// Adds a row to the open group, or starts a group with it. In a sorted result, a group sorts by the
    /// values of its first row and by the partition index `sorted_in`.
    pub(super) fn accumulate(
        &mut self,
        prefix: &[u8],
        values: &RowValues,
        sorted_in: Option<u32>,
    ) -> Result<(), RequestError> {
        let mut group = match self.open.take() {
            Some(group) => group,
            None => Group {
                // Use the prefix as the suffix: it is stable even if rows are added or deleted between pages.
                sort_key: sorted_in
                    .map(|index| self.sort_key(index, Bytes::copy_from_slice(prefix), values)),
                ..self.new_group(prefix, values.clone())?
            },
        };
        let shape = Arc::clone(&self.shape);
        let values = &*self.masked_row(values)?;
        self.budget.work(VALUE_BYTES * group.accumulators.len())?;
        let mark = self.budget.used();
        let mut state_bytes = 0;
        for (spec, accumulators) in shape
            .selected
            .aggregates
            .iter()
            .zip(&mut group.accumulators)
        {
            let Some(argument) = &spec.argument else {
                accumulators.add(&[], None)?;
                continue;
            };
            let can_grow = spec.has_growing_state();
            let mut scope = self.scope();
            if let Bound::Value(value) = argument.expr.evaluate(&mut scope, values, &[])? {
                if can_grow {
                    scope.budget.arithmetic(&argument.cql_type)?;
                    scope.budget.charge(value.len())?;
                }
                accumulators.add(&value, scope.runner)?;
            }
            if can_grow {
                let bytes = accumulators.bytes();
                self.budget.keep(mark + state_bytes, bytes)?;
                state_bytes += bytes;
            } else {
                self.budget.free_to(mark + state_bytes);
            }
        }
        self.state_bytes = state_bytes;
        self.end_row();
        self.open = Some(group);
        Ok(())
    }

    /// Closes the open group and adds its row. Returns the same as [`Self::emit_sorted`] if groups are sorted,
    /// otherwise `false`.
    pub(super) fn close_group(&mut self) -> Result<bool, RequestError> {
        let Some(group) = self.open.take() else {
            return Ok(false);
        };
        let accumulators = group.accumulators.iter();
        let results = accumulators.map(|accumulator| {
            let result = accumulator.finish(self.runner.as_deref_mut())?;
            self.budget.charge(result.as_ref().map_or(0, Bytes::len))?;
            Ok(result)
        });
        let results = results.collect::<Result<Vec<_>, RequestError>>()?;
        self.state_bytes = 0;
        match group.sort_key {
            Some(sort_key) => self.put(&group.first, &results, sort_key),
            None => self.output(&group.first, &results, None).map(|()| false),
        }
    }

    /// Returns all rows and, for a sorted result, their sort keys. Aggregates without GROUP BY return one row
    /// even if there was no input.
    pub(super) fn finish(&mut self) -> Result<(Vec<OutputRow>, Vec<SortKey>), RequestError> {
        if self.shape.grouping == Grouping::Everything {
            if self.open.is_none() {
                self.open = Some(self.new_group(&[], RowValues::default())?);
            }
            self.close_group()?;
        }
        if !self.shape.sort.is_empty() {
            self.sort_and_truncate()?;
        }
        let (mut rows, mut sort_keys) = (Vec::with_capacity(self.rows.len()), Vec::new());
        for row in std::mem::take(&mut self.rows) {
            rows.push(row.row);
            sort_keys.extend(row.sort_key.map(|sort_key| *sort_key));
        }
        Ok((rows, sort_keys))
    }

    fn new_group(&self, prefix: &[u8], first: RowValues) -> Result<Group, RequestError> {
        let aggregates = &self.shape.selected.aggregates;
        Ok(Group {
            prefix: prefix.to_vec(),
            first,
            sort_key: None,
            accumulators: aggregates
                .iter()
                .map(crate::expr::AggregateSpec::start)
                .collect::<Result<_, _>>()?,
        })
    }

    fn scope(&mut self) -> Scope<'_> {
        Scope {
            markers: &self.markers,
            json: &[],
            now_millis: self.now_millis,
            budget: &self.budget,
            ids: &mut self.ids,
            runner: self.runner.as_deref_mut(),
        }
    }

    /// Returns the row with the masks applied that the requesting role is subject to.
    fn masked_row<'v>(
        &mut self,
        values: &'v RowValues,
    ) -> Result<Cow<'v, RowValues>, RequestError> {
        if !self.hides_masked {
            return Ok(Cow::Borrowed(values));
        }
        let shape = Arc::clone(&self.shape);
        let mut masked_row = values.clone();
        for (slot, mask) in &shape.masks {
            let masked = match mask.evaluate(&mut self.scope(), values, &[])? {
                Bound::Value(value) => Some(value),
                Bound::Null | Bound::Unset => None,
            };
            if let Some(cell) = masked_row.cells.get_mut(*slot) {
                cell.value = masked;
            }
        }
        Ok(Cow::Owned(masked_row))
    }

    fn output(
        &mut self,
        values: &RowValues,
        aggregates: &[Option<Bytes>],
        mut sort_key: Option<Box<SortKey>>,
    ) -> Result<(), RequestError> {
        let shape = Arc::clone(&self.shape);
        let values = &*self.masked_row(values)?;
        let (before, bytes_max) = (self.bytes, self.bytes_max);
        let mut bytes = before;
        let mut scope = self.scope();
        let mut row = Vec::with_capacity(shape.outputs.len());
        for output in &shape.outputs {
            let value = match &output.expr {
                // Fast path for the common case, a plain column.
                Expr::Column(slot) => values.value(*slot).cloned(),
                expr => match expr.evaluate(&mut scope, values, aggregates)? {
                    Bound::Value(bytes) => Some(bytes),
                    Bound::Null | Bound::Unset => None,
                },
            };
            bytes += VALUE_BYTES + value.as_ref().map_or(0, Bytes::len);
            if bytes > bytes_max {
                break;
            }
            row.push(value);
        }
        self.check_output_size(bytes)?;
        if let Some(names) = &shape.json_names {
            let text = json(&shape, names, &row, &self.budget)
                .map_err(|error| self.budget.error(error))?;
            row = vec![Some(text)];
            bytes = before + VALUE_BYTES + row.iter().flatten().map(Bytes::len).sum::<usize>();
            self.check_output_size(bytes)?;
        }
        if let Some(sort_key) = &sort_key {
            bytes += sort_key.bytes();
            self.check_output_size(bytes)?;
        }
        if self.copies_values || self.source_bytes > (4 * (bytes - before)).max(SOURCE_BYTES_MIN) {
            // A value shares the buffer of its source row and would keep all of it alive.
            let sort_values = sort_key.iter_mut().flat_map(|key| &mut key.values);
            for value in row.iter_mut().chain(sort_values).flatten() {
                *value = Bytes::copy_from_slice(value);
            }
        }
        self.bytes = bytes;
        self.rows.push(Collected {
            sort_key,
            row,
            bytes: bytes - before,
        });
        if shape.projection.is_some() {
            return Ok(());
        }
        self.end_row();
        // The page may end before a row that has failed, and must not contain it then.
        let charged = self.budget.charge(0);
        if charged.is_err() {
            self.remove_last_row();
        }
        charged
    }

    #[inline]
    fn check_output_size(&mut self, bytes: usize) -> Result<(), RequestError> {
        self.has_overflowed = bytes > self.bytes_max;
        check_size(bytes, self.bytes_max)
    }
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<(), RequestError> {
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(invalid(format!(
        "The result needs more than {bytes_max} bytes of memory, the limit for one request: \
         select fewer rows or columns, or use a smaller page size"
    )))
}

/// Formats a row as the single column of SELECT JSON.
fn json(
    shape: &Shape,
    names: &[String],
    row: &[Option<Bytes>],
    budget: &Budget<'_>,
) -> Result<Bytes, InvalidValue> {
    let mut json = JsonWriter::new(budget);
    json.raw("{")?;
    for (index, ((name, value), output)) in names.iter().zip(row).zip(&shape.outputs).enumerate() {
        if index > 0 {
            json.raw(", ")?;
        }
        json.raw(&json_name(name))?;
        json.raw(": ")?;
        json.value(&output.cql_type, value.as_deref())?;
    }
    json.raw("}")?;
    Ok(json.finish().into())
}
