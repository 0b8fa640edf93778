//! Evaluates WRITETIME, MAXWRITETIME and TTL of a column, or of elements or fields of a non-frozen column.

use super::{Expr, RowValues, Scope, between};
use crate::budget::Budget;
use crate::sizes::ENTRY_BYTES;
use bytes::Bytes;
use quorate_types::RequestError;
use quorate_value::{CqlType, Scalar, encode_parts};

/// The write timestamp of a cell, and its remaining TTL in seconds if it expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CellTimes {
    pub(crate) timestamp: i64,
    pub(crate) ttl: Option<i32>,
}

/// The cell times of one column.
#[derive(Debug, Clone, Default)]
pub(crate) enum Times {
    /// The column has no cell, or the statement does not need its times.
    #[default]
    None,
    /// The column is one cell.
    Cell(CellTimes),
    /// One entry for each collection element or UDT field (including absent fields), in value order.
    Elements(Box<[Option<CellTimes>]>),
}

/// The selection function: WRITETIME, MAXWRITETIME or TTL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeKind {
    WriteTime,
    /// The latest write timestamp of the selected cells.
    MaxWriteTime,
    Ttl,
}

/// The part of a column whose cell times are selected.
#[derive(Debug, Clone)]
pub(crate) enum TimePart {
    Whole,
    /// The field of a user type with this index.
    Field(usize),
    /// A key of a map, or element of a set.
    Key(Expr),
    Slice(Option<Expr>, Option<Expr>),
}

/// A compiled WRITETIME, MAXWRITETIME or TTL selector.
#[derive(Debug, Clone)]
pub(crate) struct TimesOf {
    pub(crate) kind: TimeKind,
    pub(crate) slot: usize,
    /// The type of the column.
    pub(crate) cql_type: CqlType,
    pub(crate) part: TimePart,
}

impl TimesOf {
    /// Returns the result type: a scalar, or a list with one element per cell.
    pub(crate) fn returns(&self) -> CqlType {
        let one = match self.kind {
            TimeKind::WriteTime | TimeKind::MaxWriteTime => Scalar::Bigint,
            TimeKind::Ttl => Scalar::Int,
        };
        if self.is_scalar() {
            one.into()
        } else {
            CqlType::list(one).frozen()
        }
    }

    fn is_scalar(&self) -> bool {
        self.kind == TimeKind::MaxWriteTime
            || !self.cql_type.is_multi_cell()
            || matches!(self.part, TimePart::Key(_) | TimePart::Field(_))
    }

    pub(super) fn is_pure(&self) -> bool {
        match &self.part {
            TimePart::Whole | TimePart::Field(_) => true,
            TimePart::Key(key) => key.is_pure(),
            TimePart::Slice(first, last) => [first, last].into_iter().flatten().all(Expr::is_pure),
        }
    }

    pub(super) fn evaluate(
        &self,
        scope: &mut Scope<'_>,
        row: &RowValues,
    ) -> Result<Option<Bytes>, RequestError> {
        let Some(column) = row.cells.get(self.slot) else {
            return Ok(None);
        };
        let each = match &column.times {
            Times::None => return Ok(None),
            Times::Cell(cell) => return Ok(self.encode_result(*cell)),
            Times::Elements(each) => each,
        };
        scope.budget.charge_each(each.len(), ENTRY_BYTES)?;
        let wanted: Vec<Option<CellTimes>> = match &self.part {
            TimePart::Whole => each.to_vec(),
            TimePart::Field(index) => each.get(*index).copied().into_iter().collect(),
            TimePart::Key(key) => {
                let key = key.value(scope, row, &[])?;
                match key {
                    Some(key) => self.between(
                        column.value.as_ref(),
                        each,
                        Some(&key),
                        Some(&key),
                        scope.budget,
                    )?,
                    None => return Ok(None),
                }
            }
            TimePart::Slice(first, last) => {
                let mut bound = |bound: &Option<Expr>| match bound {
                    Some(bound) => bound.value(scope, row, &[]),
                    None => Ok(None),
                };
                let (first, last) = (bound(first)?, bound(last)?);
                self.between(
                    column.value.as_ref(),
                    each,
                    first.as_ref(),
                    last.as_ref(),
                    scope.budget,
                )?
            }
        };
        if self.kind == TimeKind::MaxWriteTime {
            let latest = wanted.iter().flatten().max_by_key(|cell| cell.timestamp);
            return Ok(latest.and_then(|cell| self.encode_result(*cell)));
        }
        if self.is_scalar() {
            return Ok(wanted
                .first()
                .copied()
                .flatten()
                .and_then(|cell| self.encode_result(cell)));
        }
        if wanted.is_empty() {
            return Ok(None);
        }
        let results: Vec<Option<Bytes>> = wanted
            .into_iter()
            .map(|cell| cell.and_then(|cell| self.encode_result(cell)))
            .collect();
        Ok(Some(encode_parts(&self.returns(), &results)))
    }

    fn encode_result(&self, cell: CellTimes) -> Option<Bytes> {
        match self.kind {
            TimeKind::WriteTime | TimeKind::MaxWriteTime => {
                Some(Bytes::copy_from_slice(&cell.timestamp.to_be_bytes()))
            }
            TimeKind::Ttl => {
                let secs = cell.ttl?;
                Some(Bytes::copy_from_slice(&secs.to_be_bytes()))
            }
        }
    }

    /// Returns the cell times of the elements between `first` and `last` inclusive.
    fn between(
        &self,
        value: Option<&Bytes>,
        each: &[Option<CellTimes>],
        first: Option<&Bytes>,
        last: Option<&Bytes>,
        budget: &Budget<'_>,
    ) -> Result<Vec<Option<CellTimes>>, RequestError> {
        let Some(value) = value else {
            return Ok(Vec::new());
        };
        let inside = between(&self.cql_type, value, first, last, budget)?;
        let mut cells = each.iter().zip(inside);
        let mut wanted = Vec::new();
        cells.by_ref().for_each(|(cell, is_inside)| {
            if is_inside {
                wanted.push(*cell);
            }
        });
        Ok(wanted)
    }
}
