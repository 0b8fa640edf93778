//! Turns an assignment to one column into cells. A frozen value is one cell. Each element of a non-frozen
//! collection is its own cell, with the element or key as its path.
//!
//! The paths of list elements are time UUIDs. Appended elements get new UUIDs, and prepended elements get new
//! UUIDs mirrored around 2010. A list that is written as a whole starts at 2010, with UUIDs derived from the
//! write's timestamp, so that repeating the write changes nothing. On a transactional table, all paths are derived from the
//! timestamp, so that the order of the elements is the order of the commits.

use super::Stamp;
use super::spill::{Spill, write_in_chunks};
use crate::budget::Budget;
use crate::error::{invalid, of_value};
use crate::expr::{Expr, Scope, check_overflow};
use crate::function::is_valueless;
use crate::sizes::{ELEMENT_BYTES, cells_bytes};
use crate::term::Bound;
use bytes::Bytes;
use quorate_data::{CellState, ColumnId, Row, spelling};
use quorate_types::RequestError;
use quorate_value::ordered::{encode_component, may_lose_bytes, normal_form, try_encode_component};
use quorate_value::{ArithmeticOp, CqlType, Scalar, arithmetic, iter_parts, part_count, parts};
use uuid::{Timestamp, Uuid};

/// 1970-01-01, in the time of UUIDs: 100 ns since 1582.
const TICKS_TO_1970: u64 = 12_219_292_800 * 10_000_000;
/// 2010-01-01, in the time of UUIDs.
const MIRROR_TICKS: u64 = TICKS_TO_1970 + 1_262_304_000 * 10_000_000;

/// The gap between the lists of two statements of a batch, in UUID ticks. It holds 16 million elements.
const STATEMENT_TICKS: usize = 1_000;

/// Where a statement puts the elements of a list that it replaces. The statements of a batch share a timestamp, so
/// none of them deletes what another writes, and their lists are concatenated.
#[derive(Debug, Clone, Copy)]
pub(super) enum ListOrder {
    /// After the lists of this many earlier statements, at positions that are the same in every execution.
    Statement(usize),
    /// After the elements that an earlier statement has appended.
    Last,
    /// On a transactional table: like appended elements, after those of earlier commits and of this many earlier
    /// statements.
    Committed(usize),
}

impl Default for ListOrder {
    fn default() -> Self {
        Self::Statement(0)
    }
}

/// A change to one column.
#[derive(Debug, Clone)]
pub(super) enum Change {
    /// A value that is written as a whole; null deletes it.
    Value(Expr),
    /// Deletes all cells of a non-frozen or counter column.
    Deleted,
    /// Replaces all elements.
    Elements(CqlType, Expr),
    /// Adds elements. A list appends them.
    Added(CqlType, Expr),
    /// Prepends elements to a list.
    Prepended(CqlType, Expr),
    /// Removes set elements or map keys, given as a set.
    Removed(CqlType, Expr),
    /// Sets one map key, set element or list path; null removes it.
    Element {
        key_type: CqlType,
        key: Expr,
        value: Expr,
    },
    /// Sets the UDT field with this index; null removes it.
    Field(usize, Expr),
    /// Sets the list element at this index; null removes it.
    At { index: Expr, value: Expr },
    /// Removes all list elements that equal one of these.
    Discarded(CqlType, Expr),
    /// Increments or decrements a counter.
    Counted { delta: Expr, is_less: bool },
    /// Adds to or subtracts from the stored value, in a transaction.
    Adjusted {
        scalar: Scalar,
        op: ArithmeticOp,
        value: Expr,
    },
}

impl Change {
    /// Returns the change that deletes a whole column.
    pub(super) fn deleted(cql_type: &CqlType) -> Self {
        if cql_type.is_multi_cell() || *cql_type == Scalar::Counter {
            Self::Deleted
        } else {
            Self::Value(Expr::Constant(None))
        }
    }

    /// Returns the change that overwrites a whole column.
    pub(super) fn whole(cql_type: &CqlType, value: Expr) -> Self {
        if cql_type.is_multi_cell() {
            Self::Elements(cql_type.clone(), value)
        } else {
            Self::Value(value)
        }
    }

    /// Returns whether the change is idempotent, regardless of writes to other elements.
    pub(super) fn is_pure(&self) -> bool {
        match self {
            Self::Added(CqlType::List(_), _)
            | Self::Prepended(..)
            | Self::At { .. }
            | Self::Discarded(..)
            | Self::Counted { .. }
            | Self::Adjusted { .. } => false,
            Self::Deleted => true,
            Self::Value(value)
            | Self::Elements(_, value)
            | Self::Added(_, value)
            | Self::Removed(_, value)
            | Self::Field(_, value) => value.is_pure(),
            Self::Element { key, value, .. } => key.is_pure() && value.is_pure(),
        }
    }

    /// Returns whether the change needs to read the existing row.
    pub(super) const fn needs_row(&self) -> bool {
        matches!(
            self,
            Self::At { .. } | Self::Discarded(..) | Self::Adjusted { .. }
        )
    }

    /// Returns the term that is written, added or removed.
    pub(super) const fn value(&self) -> Option<&Expr> {
        match self {
            Self::Deleted => None,
            Self::Value(value)
            | Self::Elements(_, value)
            | Self::Added(_, value)
            | Self::Prepended(_, value)
            | Self::Removed(_, value)
            | Self::Element { value, .. }
            | Self::Field(_, value)
            | Self::At { value, .. }
            | Self::Discarded(_, value)
            | Self::Counted { delta: value, .. }
            | Self::Adjusted { value, .. } => Some(value),
        }
    }

    /// Writes the change into `row`. `before` is the existing row, for changes that need it. Most cells of a large
    /// collection go to `spill` instead, if there is one.
    #[inline]
    pub(super) fn write(
        &self,
        column: ColumnId,
        stamp: Stamp,
        scope: &mut Scope<'_>,
        before: Option<&Row>,
        row: &mut Row,
        spill: Option<&mut Spill>,
    ) -> Result<(), RequestError> {
        // Fast path for the common case, a single cell.
        if let Self::Value(value) = self {
            match value.term(scope)? {
                Bound::Unset => {}
                Bound::Null => row.cells.push(stamp.cell(column, None, None)),
                Bound::Value(value) => row.cells.push(stamp.cell(column, None, Some(value))),
            }
            return Ok(());
        }
        self.write_elements(column, stamp, scope, before, row, spill)
    }

    fn write_elements(
        &self,
        column: ColumnId,
        stamp: Stamp,
        scope: &mut Scope<'_>,
        before: Option<&Row>,
        row: &mut Row,
        spill: Option<&mut Spill>,
    ) -> Result<(), RequestError> {
        let written = row.cells.len() + spill.as_ref().map_or(0, |spill| spill.cells);
        match self {
            Self::Value(_) => {}
            Self::Deleted => row.column_deletions.push((column, stamp.tombstone())),
            Self::Elements(cql_type, value) | Self::Added(cql_type, value) => {
                let value = value.term(scope)?;
                let is_whole = matches!(self, Self::Elements(..));
                if is_whole && value != Bound::Unset {
                    row.column_deletions
                        .push((column, stamp.tombstone_of_older()));
                }
                if let Bound::Value(value) = value {
                    let (budget, count) = (scope.budget, list_length(cql_type, &value));
                    let paths = match stamp.list_order {
                        _ if count == 0 => no_paths(),
                        ListOrder::Statement(index) if is_whole => {
                            first_paths(count, stamp.timestamp, index)
                        }
                        ListOrder::Committed(index) => {
                            committed_paths(count, false, stamp.timestamp, (index, written))
                        }
                        _ => next_paths(count, false, scope),
                    };
                    stamp.write_collection(
                        column,
                        (cql_type, &value),
                        paths,
                        budget,
                        row,
                        spill,
                    )?;
                }
            }
            Self::Prepended(cql_type, value) => {
                if let Bound::Value(value) = value.term(scope)? {
                    let (budget, count) = (scope.budget, part_count(cql_type, &value));
                    let mut paths = match stamp.list_order {
                        ListOrder::Committed(index) => {
                            committed_paths(count, true, stamp.timestamp, (index, written))
                        }
                        _ => next_paths(count, true, scope),
                    };
                    write_in_chunks(cql_type, &value, budget, row, spill, |chunk, row| {
                        budget.charge(cells_bytes(cql_type, chunk))?;
                        let elements = iter_parts(cql_type, chunk).map_err(of_value)?;
                        for ((_, element), path) in elements.zip(&mut paths) {
                            let element = element.map(|element| chunk.slice_ref(element));
                            row.cells.push(stamp.cell(column, Some(path), element));
                        }
                        Ok(())
                    })?;
                }
            }
            Self::Removed(set, value) => {
                if let Bound::Value(value) = value.term(scope)? {
                    let budget = scope.budget;
                    write_in_chunks(set, &value, budget, row, spill, |chunk, row| {
                        budget.charge(cells_bytes(set, chunk))?;
                        for (element_type, element) in parts(set, chunk).map_err(of_value)? {
                            let path =
                                path_of_key(element_type, element.unwrap_or_default(), budget)?;
                            row.cells.push(stamp.cell(column, Some(path), None));
                        }
                        Ok(())
                    })?;
                }
            }
            Self::Element {
                key_type,
                key,
                value,
            } => {
                let key = match key.term(scope)? {
                    Bound::Value(key) => key,
                    Bound::Null => return Err(invalid("Invalid null map key")),
                    Bound::Unset => return Err(invalid("Invalid unset map key")),
                };
                scope.budget.charge(2 * key.len())?;
                let value = match value.term(scope)? {
                    Bound::Unset => return Ok(()),
                    Bound::Null => None,
                    Bound::Value(value) => Some(value),
                };
                stamp.write_map_entry(column, key_type, &key, value, scope.budget, row)?;
            }
            Self::Counted { delta, is_less } => {
                if let Some(delta) = counter_delta(delta.term(scope)?, *is_less)? {
                    row.cells.push(stamp.cell(column, None, Some(delta)));
                }
            }
            Self::Adjusted { scalar, op, value } => {
                // As in Cassandra, a null operand changes nothing.
                if let Bound::Value(operand) = value.term(scope)?
                    && !is_valueless(&(*scalar).into(), &operand)
                {
                    let stored = before.and_then(|row| stored_value(column, row));
                    let value = adjusted(*scalar, stored, *op, &operand, scope.budget)?;
                    row.cells.push(stamp.cell(column, None, value));
                }
            }
            Self::At { index, value } => {
                let value = value.term(scope)?;
                if let Some((path, value)) = list_update(index.term(scope)?, value, column, before)?
                {
                    row.cells.push(stamp.cell(column, Some(path), value));
                }
            }
            Self::Discarded(cql_type, value) => {
                if let Bound::Value(value) = value.term(scope)? {
                    for path in discarded_paths(cql_type, &value, column, before, scope.budget)? {
                        row.cells.push(stamp.cell(column, Some(path), None));
                    }
                }
            }
            Self::Field(index, value) => {
                let value = match value.term(scope)? {
                    Bound::Unset => return Ok(()),
                    Bound::Null => None,
                    Bound::Value(value) => Some(value),
                };
                let path = Some(path_of_field(*index));
                row.cells.push(stamp.cell(column, path, value));
            }
        }
        Ok(())
    }
}

/// Returns the value of a column that has one cell.
pub(super) fn stored_value(column: ColumnId, row: &Row) -> Option<&Bytes> {
    let first = row.cells.partition_point(|cell| cell.column < column);
    let cell = row.cells.get(first).filter(|cell| cell.column == column)?;
    match &cell.state {
        CellState::Live(value) | CellState::Expiring(value, _) => Some(value),
        CellState::Tombstone { .. } => None,
    }
}

/// Returns `stored op operand`, which is null if the stored value is.
fn adjusted(
    scalar: Scalar,
    stored: Option<&Bytes>,
    op: ArithmeticOp,
    operand: &[u8],
    budget: &Budget<'_>,
) -> Result<Option<Bytes>, RequestError> {
    let cql_type = scalar.into();
    let Some(stored) = stored.filter(|stored| !is_valueless(&cql_type, stored)) else {
        return Ok(None);
    };
    budget.arithmetic(&cql_type)?;
    budget.charge(stored.len() + operand.len())?;
    let (a, b) = ((scalar, &stored[..]), (scalar, operand));
    let result = arithmetic(op, a, b).map_err(|error| invalid(error.to_string()))?;
    check_overflow(op, a, b, &result)?;
    Ok(Some(result))
}

/// Returns the encoded amount to add to a counter, or `None` if it is unset.
#[inline]
fn counter_delta(delta: Bound, is_less: bool) -> Result<Option<Bytes>, RequestError> {
    let delta = match delta {
        Bound::Unset => return Ok(None),
        Bound::Null => {
            return Err(invalid(
                "Invalid null value for counter increment/decrement",
            ));
        }
        Bound::Value(delta) => delta[..].try_into().map_or(0, i64::from_be_bytes),
    };
    let delta = if is_less {
        delta.checked_neg().ok_or_else(|| {
            invalid(format!(
                "The negation of {delta} overflows supported counter precision (signed 8 bytes integer)"
            ))
        })?
    } else {
        delta
    };
    Ok(Some(Bytes::copy_from_slice(&delta.to_be_bytes())))
}

/// Returns the path and the new value of the list element at `index`, or `None` if nothing changes.
fn list_update(
    index: Bound,
    value: Bound,
    column: ColumnId,
    before: Option<&Row>,
) -> Result<Option<(Bytes, Option<Bytes>)>, RequestError> {
    let index = match (index, &value) {
        // A deletion with an unset index does nothing.
        (Bound::Unset, Bound::Null) => return Ok(None),
        (index, _) => list_index(index)?,
    };
    let elements = list_elements(column, before);
    if elements.is_empty() {
        return Err(invalid(match value {
            Bound::Null => "Attempted to delete an element from a list which is null",
            _ => "Attempted to set an element on a list which is null",
        }));
    }
    let found = usize::try_from(index).ok();
    let Some((path, _)) = found.and_then(|index| elements.get(index)) else {
        return Err(invalid(format!(
            "List index {index} out of bound, list has size {}",
            elements.len()
        )));
    };
    Ok(match value {
        Bound::Unset => None,
        Bound::Null => Some((path.clone(), None)),
        Bound::Value(value) => Some((path.clone(), Some(value))),
    })
}

/// Returns the paths of the existing list elements that equal an element of `discarded`.
fn discarded_paths(
    cql_type: &CqlType,
    discarded: &Bytes,
    column: ColumnId,
    before: Option<&Row>,
    budget: &Budget<'_>,
) -> Result<Vec<Bytes>, RequestError> {
    let discarded = iter_parts(cql_type, discarded).map_err(of_value)?;
    let mut paths = Vec::new();
    for (path, element) in list_elements(column, before) {
        budget.work(0)?;
        for (part_type, part) in discarded.clone() {
            budget.work(element.len() + part.map_or(0, <[u8]>::len))?;
            if part.is_some_and(|part| part_type.compare(part, &element).is_eq()) {
                budget.charge(ELEMENT_BYTES)?;
                paths.push(path);
                break;
            }
        }
    }
    Ok(paths)
}

fn list_index(index: Bound) -> Result<i32, RequestError> {
    match index {
        Bound::Value(index) => index[..]
            .try_into()
            .map(i32::from_be_bytes)
            .map_err(|_| invalid("Invalid null value for list index")),
        Bound::Null => Err(invalid("Invalid null value for list index")),
        Bound::Unset => Err(invalid("Invalid unset value for list index")),
    }
}

/// Returns the paths and values of the existing elements of a list, in list order.
fn list_elements(column: ColumnId, row: Option<&Row>) -> Vec<(Bytes, Bytes)> {
    let cells = row.map_or(&[][..], |row| &row.cells).iter();
    let cells = cells.filter(|cell| cell.column == column);
    let elements = cells.filter_map(|cell| match &cell.state {
        CellState::Live(value) | CellState::Expiring(value, _) => {
            Some((cell.path.clone()?, value.clone()))
        }
        CellState::Tombstone { .. } => None,
    });
    elements.collect()
}

impl Stamp {
    /// Writes the elements of a collection, or the fields of a UDT. Only a list uses `paths`.
    pub(super) fn write_collection(
        self,
        column: ColumnId,
        (cql_type, wire): (&CqlType, &Bytes),
        mut paths: ListPaths,
        budget: &Budget<'_>,
        row: &mut Row,
        spill: Option<&mut Spill>,
    ) -> Result<(), RequestError> {
        write_in_chunks(cql_type, wire, budget, row, spill, |chunk, row| {
            self.write_chunk(column, cql_type, chunk, &mut paths, budget, row)
        })
    }

    fn write_chunk(
        self,
        column: ColumnId,
        cql_type: &CqlType,
        wire: &Bytes,
        paths: &mut ListPaths,
        budget: &Budget<'_>,
        row: &mut Row,
    ) -> Result<(), RequestError> {
        budget.charge(cells_bytes(cql_type, wire))?;
        let parts = iter_parts(cql_type, wire).map_err(of_value)?;
        let count = parts.len();
        // Growing by doubling would need up to three times the memory of the cells.
        row.cells.reserve(if matches!(cql_type, CqlType::Map(..)) {
            count / 2
        } else {
            count
        });
        let mut present = parts
            .enumerate()
            .filter_map(|(index, (_, part))| Some((index, wire.slice_ref(part?))));
        let cell = |path, value| self.cell(column, Some(path), Some(value));
        match cql_type.unfrozen() {
            CqlType::UserType(_) => row
                .cells
                .extend(present.map(|(index, field)| cell(path_of_field(index), field))),
            CqlType::Set(of) => {
                for (_, element) in present {
                    row.cells.push(cell(
                        path_of_key(of, &element, budget)?,
                        self.set_cell_value(of, &element),
                    ));
                }
            }
            CqlType::Map(key_type, _) => {
                while let (Some((_, key)), Some((_, value))) = (present.next(), present.next()) {
                    self.write_map_entry(column, key_type, &key, Some(value), budget, row)?;
                }
            }
            _ => {
                let elements = present.zip(paths);
                row.cells
                    .extend(elements.map(|((_, element), path)| cell(path, element)));
            }
        }
        Ok(())
    }

    /// Writes or deletes a map entry. Adds the spelling of the key if the path does not preserve it.
    pub(super) fn write_map_entry(
        self,
        column: ColumnId,
        key_type: &CqlType,
        key: &Bytes,
        value: Option<Bytes>,
        budget: &Budget<'_>,
        row: &mut Row,
    ) -> Result<(), RequestError> {
        /// Longer keys can be slow to decode. With a spelling, neither this write nor a read has to.
        const DECODED_BYTES_MAX: usize = 4 << 10;
        let needs_spelling = self.keeps_spelling
            && value.is_some()
            && may_lose_bytes(key_type, key)
            && (key.len() > DECODED_BYTES_MAX || normal_form(key_type, key) != *key);
        let cell = self.cell(column, Some(path_of_key(key_type, key, budget)?), value);
        if needs_spelling {
            budget.charge(ELEMENT_BYTES + 2 * key.len())?;
            row.cells.push(spelling::element_cell(&cell, key.clone()));
        }
        row.cells.push(cell);
        Ok(())
    }

    /// Returns the cell value of a set element: the element as written if the path may not preserve it, or else nothing.
    pub(super) fn set_cell_value(self, element_type: &CqlType, element: &Bytes) -> Bytes {
        // Decimals are kept at every format level.
        if element_type.contains(Scalar::Decimal)
            || (self.keeps_spelling && may_lose_bytes(element_type, element))
        {
            element.clone()
        } else {
            Bytes::new()
        }
    }
}

/// Encodes an element or key as a cell path. Paths sort in element order.
pub(super) fn path_of_key(
    cql_type: &CqlType,
    wire: &[u8],
    budget: &Budget<'_>,
) -> Result<Bytes, RequestError> {
    let mut path = Vec::new();
    try_encode_component(cql_type, wire, false, &mut path, &|bytes| {
        budget.work(bytes)
    })?;
    Ok(Bytes::copy_from_slice(&path))
}

/// Encodes the time UUID of a list element as a cell path.
fn path_of_id(id: Uuid) -> Bytes {
    let mut path = Vec::new();
    encode_component(&Scalar::Timeuuid.into(), id.as_bytes(), false, &mut path);
    Bytes::copy_from_slice(&path)
}

/// Returns the cell path of a UDT field. It is the field's index, so that fields can be renamed.
pub(super) fn path_of_field(index: usize) -> Bytes {
    let index = u16::try_from(index).expect("a type has at most 4,096 parts");
    Bytes::copy_from_slice(&index.to_be_bytes())
}

/// Returns the paths for a list that is written as a whole. They are the same for every write with this
/// timestamp.
pub(super) fn first_paths(count: usize, timestamp: i64, statement: usize) -> ListPaths {
    let [_, _, node @ ..] = timestamp.to_be_bytes();
    let first = Uuid::new_v1(Timestamp::from_gregorian_time(MIRROR_TICKS, 0), &node);
    let ids = (0..clock_reads(count))
        .map(|clock_read| numbered(first, statement * STATEMENT_TICKS + clock_read * TICKS, 0));
    list_paths(ids.collect(), count)
}

/// Returns the path of a list element that is loaded by position. It does not depend on the element's timestamp.
pub(super) fn path_of_position(position: usize) -> Bytes {
    let first = Uuid::new_v1(Timestamp::from_gregorian_time(MIRROR_TICKS, 0), &[0; 6]);
    let id = numbered(first, position / SEQUENCES, position % SEQUENCES);
    path_of_id(id)
}

/// Returns the paths for consecutive list elements that are appended or, if `is_in_front` is set, prepended.
fn next_paths(count: usize, is_in_front: bool, scope: &mut Scope<'_>) -> ListPaths {
    let mut ids: Vec<Uuid> = (0..clock_reads(count))
        .map(|_| scope.ids.time_uuid())
        .collect();
    if is_in_front {
        ids = ids.into_iter().rev().map(mirrored).collect();
    }
    list_paths(ids, count)
}

/// Returns the paths for consecutive list elements of a commit. They all have its time, and are numbered in the node
/// field by their statement, and by the cells that the statement has already written to the row.
fn committed_paths(
    count: usize,
    is_in_front: bool,
    timestamp: i64,
    (statement, written): (usize, usize),
) -> ListPaths {
    /// The memory limit of a request allows fewer statements and fewer cells than this.
    const NUMBERS: u64 = 1 << 24;
    /// A later time could not be mirrored, so timestamps centuries ahead share this many ticks before it.
    const FAR_TICKS: u64 = 1 << 50;
    let mut ticks = TICKS_TO_1970.saturating_add_signed(timestamp.saturating_mul(TICKS as i64));
    if ticks >= 2 * MIRROR_TICKS - FAR_TICKS {
        ticks = 2 * MIRROR_TICKS - FAR_TICKS + timestamp.unsigned_abs() % FAR_TICKS;
    }
    let mut first = statement as u64 * NUMBERS + written as u64;
    if is_in_front {
        ticks = (2 * MIRROR_TICKS).saturating_sub(ticks);
        first = (NUMBERS * NUMBERS).saturating_sub(first + count as u64);
    }
    let time = Timestamp::from_gregorian_time(ticks, 0);
    let ids = (first..first + count as u64).map(move |number| {
        let [_, _, node @ ..] = number.to_be_bytes();
        // Time UUIDs sort by signed bytes.
        Uuid::new_v1(time, &node.map(|byte| byte ^ 0x80))
    });
    Box::new(ids.map(path_of_id))
}

/// Returns the number of time UUIDs to generate for `count` elements. One serves many elements, so that a long
/// list does not push the node's clock ahead.
const fn clock_reads(count: usize) -> usize {
    count.div_ceil(TICKS * SEQUENCES)
}

/// The paths of consecutive list elements. Each is built when it is needed.
pub(super) type ListPaths = Box<dyn Iterator<Item = Bytes>>;

/// Returns the paths for a value that has no list elements. It does not allocate.
fn no_paths() -> ListPaths {
    Box::new(std::iter::empty())
}

/// Returns the number of elements of a list, or 0 for another type.
pub(super) fn list_length(cql_type: &CqlType, wire: &[u8]) -> usize {
    match cql_type.unfrozen() {
        CqlType::List(_) => part_count(cql_type, wire),
        _ => 0,
    }
}

fn list_paths(ids: Vec<Uuid>, count: usize) -> ListPaths {
    let numbered = ids.into_iter().flat_map(|id| {
        let each = (0..TICKS).flat_map(|tick| (0..SEQUENCES).map(move |sequence| (tick, sequence)));
        each.map(move |(tick, sequence)| numbered(id, tick, sequence))
    });
    let paths = numbered.take(count);
    Box::new(paths.map(path_of_id))
}

/// UUID ticks per microsecond.
const TICKS: usize = 10;
/// Clock sequence values per tick.
const SEQUENCES: usize = 1 << 14;

/// Returns `id` with a distinct tick and sequence number within its microsecond.
fn numbered(id: Uuid, tick: usize, sequence: usize) -> Uuid {
    // Time UUIDs sort by signed bytes.
    with_time(id, |ticks| ticks + tick as u64, sequence as u16 ^ 0x80)
}

/// Mirrors the time of `id` around 2010, so that later UUIDs sort earlier.
fn mirrored(id: Uuid) -> Uuid {
    with_time(id, |ticks| (2 * MIRROR_TICKS).saturating_sub(ticks), 0)
}

fn with_time(id: Uuid, change: impl Fn(u64) -> u64, sequence: u16) -> Uuid {
    let ticks = id.get_timestamp().map_or(0, |time| time.to_gregorian().0);
    let time = Timestamp::from_gregorian_time(change(ticks), sequence);
    let node = id.as_bytes().last_chunk::<6>().copied();
    Uuid::new_v1(time, &node.unwrap_or_default())
}
