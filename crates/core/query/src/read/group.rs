//! Rows of the result as they come together: one by one, or many to a group.

use super::Grouping;
use super::Shape;
use super::ids::DerivedIds;
use super::paging::refused;
use crate::error::invalid;
use crate::expr::Expr;
use crate::expr::RowValues;
use crate::expr::Scope;
use crate::function::Accumulator;
use crate::function::Runner;
use crate::term::Bound;
use bytes::Bytes;
use quorate_cluster::Column;
use quorate_types::RequestError;
use quorate_value::ordered::encode_component;
use quorate_value::text::format_json;
use quorate_value::text::json_name;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

/// One row of the result.
pub(super) type OutputRow = Vec<Option<Bytes>>;

/// Makes output rows; knows nothing of limits and pages.
#[derive(Debug)]
pub(super) struct Collector {
    shape: Arc<Shape>,
    /// Whether masked columns are hidden from whoever asks.
    hides_masked: bool,
    markers: Vec<Bound>,
    now_millis: i64,
    ids: DerivedIds,
    /// While user functions may be called.
    pub(super) runner: Option<Box<Runner>>,
    open: Option<Group>,
    rows: Vec<Collected>,
    /// What `rows` take.
    bytes: usize,
    /// Of a sorted result, what comes next to an earlier page and how much of it is wanted.
    page: SortedPage,
    bytes_max: usize,
    /// Bytes of all values of the row that is looked at, wanted or not.
    pub(super) source_bytes: usize,
}

/// A row, and where it stands in a sorted result.
#[derive(Debug)]
struct Collected {
    place: Option<Box<SortPlace>>,
    row: OutputRow,
    bytes: usize,
}

/// Where a row stands: by what it is sorted by, then by its partition, then by its place there.
#[derive(Debug, Clone)]
pub(super) struct SortPlace {
    pub(super) values: OutputRow,
    pub(super) index: u32,
    pub(super) suffix: Bytes,
}

/// Which rows of a sorted result are wanted.
#[derive(Debug, Clone)]
pub(super) struct SortedPage {
    pub(super) after: Option<SortPlace>,
    pub(super) rows_max: usize,
}

/// What a value takes beside its bytes.
const VALUE_BYTES: usize = size_of::<Option<Bytes>>();
/// Of rows that have more values than are wanted, only these are kept, unless all is this small.
const SOURCE_BYTES_MIN: usize = 1 << 10;

/// A group that may get more rows.
#[derive(Debug)]
struct Group {
    /// The clustering prefix that its rows share.
    prefix: Vec<u8>,
    /// What is not aggregated comes from the first row.
    first: RowValues,
    gathered: Vec<Accumulator>,
    /// Of a sorted result.
    place: Option<SortPlace>,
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
            rows: Vec::new(),
            bytes: 0,
            bytes_max,
            source_bytes: 0,
        }
    }

    /// Rows of a sorted result that are wanted at most.
    pub(super) const fn rows_max(&self) -> u64 {
        self.page.rows_max as u64
    }

    /// Whether there were pages of a sorted result before.
    pub(super) const fn is_resumed(&self) -> bool {
        self.page.after.is_some()
    }

    /// What the rows take in memory.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the row that was added last.
    pub(super) fn last_row(&self) -> Option<&[Option<Bytes>]> {
        self.rows.last().map(|last| last.row.as_slice())
    }

    /// Removes the row that was added last.
    pub(super) fn remove_last_row(&mut self) {
        self.bytes -= self.rows.pop().map_or(0, |last| last.bytes);
    }

    /// Whether user functions have done enough for a page.
    pub(super) fn is_tired(&self) -> bool {
        self.runner.as_deref().is_some_and(Runner::is_tired)
    }

    /// Adds a row that is a row of the result by itself.
    pub(super) fn emit(&mut self, values: &RowValues) -> Result<(), RequestError> {
        self.output(values, &[], None)
    }

    /// As [`Self::emit`], of a sorted result: the row with this place in the partition with this index. Gives
    /// back whether it comes after the pages that there were.
    pub(super) fn emit_sorted(
        &mut self,
        index: u32,
        suffix: Bytes,
        values: &RowValues,
    ) -> Result<bool, RequestError> {
        let place = self.place(index, suffix, values);
        self.put(values, &[], place)
    }

    fn place(&self, index: u32, suffix: Bytes, values: &RowValues) -> SortPlace {
        let columns = self.shape.sort.iter();
        SortPlace {
            values: columns
                .map(|column| values.value(column.slot).cloned())
                .collect(),
            index,
            suffix,
        }
    }

    /// Adds a row of a sorted result, if it comes after the pages that there were.
    fn put(
        &mut self,
        values: &RowValues,
        aggregates: &[Option<Bytes>],
        place: SortPlace,
    ) -> Result<bool, RequestError> {
        let after = self.page.after.as_ref();
        if after.is_some_and(|after| self.compare(&place, after).is_le()) {
            return Ok(false);
        }
        self.output(values, aggregates, Some(Box::new(place)))?;
        if self.rows.len() > self.page.rows_max.saturating_mul(2).saturating_add(64) {
            self.cut();
        }
        Ok(true)
    }

    fn compare(&self, a: &SortPlace, b: &SortPlace) -> Ordering {
        let within = if self.shape.reversed {
            b.suffix.cmp(&a.suffix)
        } else {
            a.suffix.cmp(&b.suffix)
        };
        super::order::compare(&self.shape.sort, &a.values, &b.values)
            .then(a.index.cmp(&b.index))
            .then(within)
    }

    /// Sorts, and lets go of what is not wanted.
    fn cut(&mut self) {
        let mut rows = std::mem::take(&mut self.rows);
        rows.sort_by(|a, b| match (&a.place, &b.place) {
            (Some(a), Some(b)) => self.compare(a, b),
            _ => Ordering::Equal,
        });
        rows.truncate(self.page.rows_max);
        self.bytes = rows.iter().map(|row| row.bytes).sum();
        self.rows = rows;
    }

    /// Counts rows that a replica has counted.
    pub(super) fn count_rows(&mut self, rows: u64) -> Result<(), RequestError> {
        let mut group = match self.open.take() {
            Some(group) => group,
            None => self.new_group(&[], RowValues::default())?,
        };
        for gathered in &mut group.gathered {
            gathered.add_rows(rows);
        }
        self.open = Some(group);
        Ok(())
    }

    /// What the aggregates of all rows have gathered, for [`Self::resume`].
    pub(super) fn sums(&self) -> Vec<Option<Bytes>> {
        let gathered = self.open.iter().flat_map(|group| &group.gathered);
        gathered.map(|one| Some(one.state().into())).collect()
    }

    /// Goes on from what an earlier page has gathered.
    pub(super) fn resume(&mut self, sums: &[Option<Bytes>]) -> Result<(), RequestError> {
        if sums.is_empty() {
            return Ok(());
        }
        let mut group = self.new_group(&[], RowValues::default())?;
        if sums.len() != group.gathered.len() {
            return Err(refused());
        }
        let resumed = group.gathered.drain(..).zip(sums).map(|(one, state)| {
            let state = state.as_deref().ok_or_else(refused)?;
            one.resume(state).ok_or_else(refused)
        });
        group.gathered = resumed.collect::<Result<_, _>>()?;
        self.open = Some(group);
        Ok(())
    }

    /// What the function in GROUP BY gives for a row, encoded as the column that it is of; `None`: there is no
    /// function.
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

    /// Whether a row with this prefix belongs to the open group.
    pub(super) fn continues_group(&self, prefix: &[u8]) -> bool {
        self.open
            .as_ref()
            .is_some_and(|group| group.prefix == prefix)
    }

    pub(super) const fn has_open_group(&self) -> bool {
        self.open.is_some()
    }

    /// Adds a row to the open group, or begins one with it; in a sorted result that one stands by the values of its
    /// first row, in the partition with this index.
    pub(super) fn gather(
        &mut self,
        prefix: &[u8],
        values: &RowValues,
        sorted_in: Option<u32>,
    ) -> Result<(), RequestError> {
        let mut group = match self.open.take() {
            Some(group) => group,
            None => Group {
                // Rows may come and go between two pages: the prefix stays.
                place: sorted_in
                    .map(|index| self.place(index, Bytes::copy_from_slice(prefix), values)),
                ..self.new_group(prefix, values.clone())?
            },
        };
        let shape = Arc::clone(&self.shape);
        let values = &*self.shown(values)?;
        for (spec, gathered) in shape.selected.aggregates.iter().zip(&mut group.gathered) {
            let Some(argument) = spec.argument() else {
                gathered.add(&[], None)?;
                continue;
            };
            let mut scope = self.scope();
            if let Bound::Value(value) = argument.evaluate(&mut scope, values, &[])? {
                gathered.add(&value, scope.runner)?;
            }
        }
        self.open = Some(group);
        Ok(())
    }

    /// Closes the open group; its row is added. As [`Self::emit_sorted`] where groups are sorted, else `false`.
    pub(super) fn close_group(&mut self) -> Result<bool, RequestError> {
        let Some(group) = self.open.take() else {
            return Ok(false);
        };
        let gathered = group.gathered.iter();
        let results = gathered.map(|one| one.finish(self.runner.as_deref_mut()));
        let results = results.collect::<Result<Vec<_>, _>>()?;
        match group.place {
            Some(place) => self.put(&group.first, &results, place),
            None => self.output(&group.first, &results, None).map(|()| false),
        }
    }

    /// All rows; of a sorted result with their places. Aggregates without GROUP BY give one row even over
    /// nothing.
    pub(super) fn finish(mut self) -> Result<(Vec<OutputRow>, Vec<SortPlace>), RequestError> {
        if self.shape.grouping == Grouping::Everything {
            if self.open.is_none() {
                self.open = Some(self.new_group(&[], RowValues::default())?);
            }
            self.close_group()?;
        }
        if !self.shape.sort.is_empty() {
            self.cut();
        }
        let (mut rows, mut places) = (Vec::with_capacity(self.rows.len()), Vec::new());
        for row in self.rows {
            rows.push(row.row);
            places.extend(row.place.map(|place| *place));
        }
        Ok((rows, places))
    }

    fn new_group(&self, prefix: &[u8], first: RowValues) -> Result<Group, RequestError> {
        let aggregates = &self.shape.selected.aggregates;
        Ok(Group {
            prefix: prefix.to_vec(),
            first,
            place: None,
            gathered: aggregates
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
            ids: &mut self.ids,
            runner: self.runner.as_deref_mut(),
        }
    }

    /// What whoever asks may see of a row.
    fn shown<'v>(&mut self, values: &'v RowValues) -> Result<Cow<'v, RowValues>, RequestError> {
        if !self.hides_masked {
            return Ok(Cow::Borrowed(values));
        }
        let shape = Arc::clone(&self.shape);
        let mut shown = values.clone();
        for (slot, mask) in &shape.masks {
            let masked = match mask.evaluate(&mut self.scope(), values, &[])? {
                Bound::Value(value) => Some(value),
                Bound::Null | Bound::Unset => None,
            };
            if let Some(cell) = shown.cells.get_mut(*slot) {
                cell.value = masked;
            }
        }
        Ok(Cow::Owned(shown))
    }

    fn output(
        &mut self,
        values: &RowValues,
        aggregates: &[Option<Bytes>],
        place: Option<Box<SortPlace>>,
    ) -> Result<(), RequestError> {
        let shape = Arc::clone(&self.shape);
        let values = &*self.shown(values)?;
        let (before, bytes_max) = (self.bytes, self.bytes_max);
        let mut bytes = before;
        let mut scope = self.scope();
        let mut row = Vec::with_capacity(shape.outputs.len());
        for output in &shape.outputs {
            let value = match &output.expr {
                // What nearly all are.
                Expr::Column(slot) => values.value(*slot).cloned(),
                expr => match expr.evaluate(&mut scope, values, aggregates)? {
                    Bound::Value(bytes) => Some(bytes),
                    Bound::Null | Bound::Unset => None,
                },
            };
            bytes += VALUE_BYTES + value.as_ref().map_or(0, Bytes::len);
            check_size(bytes, bytes_max)?;
            row.push(value);
        }
        if let Some(names) = &shape.json_names {
            row = vec![Some(json(&shape, names, &row))];
            bytes = before + VALUE_BYTES + row.iter().flatten().map(Bytes::len).sum::<usize>();
            check_size(bytes, bytes_max)?;
        }
        self.bytes = bytes;
        if self.source_bytes > (4 * (bytes - before)).max(SOURCE_BYTES_MIN) {
            // A value is a part of its row's bytes, and would keep all of them.
            for value in row.iter_mut().flatten() {
                *value = Bytes::copy_from_slice(value);
            }
        }
        self.rows.push(Collected {
            place,
            row,
            bytes: bytes - before,
        });
        Ok(())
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

/// The one column of SELECT JSON (semantics 10.7).
fn json(shape: &Shape, names: &[String], row: &[Option<Bytes>]) -> Bytes {
    let fields = names
        .iter()
        .zip(row)
        .zip(&shape.outputs)
        .map(|((name, value), output)| {
            let name = json_name(name);
            let value = value
                .as_ref()
                .map_or_else(|| "null".to_owned(), |v| format_json(&output.cql_type, v));
            format!("{name}: {value}")
        });
    let fields: Vec<String> = fields.collect();
    Bytes::from(format!("{{{}}}", fields.join(", ")))
}
