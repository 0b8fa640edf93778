//! Evaluates filters: the restrictions of WHERE that select neither partitions nor slices. The coordinator
//! always evaluates them, row by row. A null cell matches nothing.

use super::Shape;
use crate::budget::Budget;
use crate::error::invalid;
use crate::expr::{Expr, RowValues, Scope};
use crate::restrict::{ConditionTest, End, Restriction, listed};
use crate::term::Bound;
use bytes::Bytes;
use quorate_cluster::{Column, ColumnKind, IndexSchema};
use quorate_data::analyzer::TokenSearch;
use quorate_data::read::Comparison;
use quorate_data::text::{Folding, Pattern};
use quorate_types::RequestError;
use quorate_value::{CqlType, Part, Scalar, iter_parts};
use std::borrow::Cow;

/// A filter with its bound values. The values are folded (normalized) in the same way as the column's.
#[derive(Debug)]
pub(super) struct BoundFilter {
    pub(super) slot: usize,
    cql_type: CqlType,
    pub(super) test: Test,
    /// The text normalization of the column's index.
    pub(super) folding: Folding,
    /// Whether the test is negated.
    pub(super) is_negated: bool,
    /// Whether an index can find the matching rows.
    pub(super) is_indexed: bool,
    /// Whether the filter tests a partition key or static column.
    is_of_partition: bool,
}

#[derive(Debug)]
pub(super) enum Test {
    Value(Comparison),
    /// An element, or a map value, equals this value.
    Contains(Bytes),
    ContainsKey(Bytes),
    /// The map has this key with this value.
    Entry(Bytes, Bytes),
}

impl Shape {
    pub(super) fn filters(&self, scope: &mut Scope<'_>) -> Result<Vec<BoundFilter>, RequestError> {
        let mut bound = Vec::with_capacity(self.clause.filters.len());
        for (filter, slot) in self.clause.filters.iter().zip(&self.filter_slots) {
            let Some(column) = self.table.columns().get(filter.column) else {
                continue;
            };
            let index = filter.index(&self.table);
            let folding = index.map_or(Folding::NONE, IndexSchema::folding);
            let mut value = |expr: &Expr| value_of(column, "value", expr, scope);
            let fold = |value| folded(value, folding);
            let mut end = |end: &End<Expr>| match end {
                None => Ok(None),
                Some((expr, inclusive)) => value(expr).map(|bytes| Some((fold(bytes), *inclusive))),
            };
            let comparison = match &filter.restriction {
                Restriction::Slice { start, end: to } => Comparison::Between(end(start)?, end(to)?),
                Restriction::Eq(expr) => Comparison::OneOf(vec![fold(value(expr)?)]),
                Restriction::In(exprs) => one_of(listed(exprs, value)?, folding),
            };
            bound.push(BoundFilter {
                slot: *slot,
                cql_type: column.cql_type.clone(),
                test: Test::Value(comparison),
                folding,
                is_negated: false,
                is_indexed: index.is_some(),
                is_of_partition: is_of_partition(column),
            });
        }
        for (condition, slot) in self.clause.conditions.iter().zip(&self.condition_slots) {
            let Some(column) = self.table.columns().get(condition.column) else {
                continue;
            };
            let index = condition.index(&self.table);
            let folding = index.map_or(Folding::NONE, IndexSchema::folding);
            let mut value = |what: &str, expr: &Expr| value_of(column, what, expr, scope);
            let fold = |value| folded(value, folding);
            let test = match &condition.test {
                ConditionTest::Contains(expr) => Test::Contains(fold(value("value", expr)?)),
                ConditionTest::ContainsKey(expr) => Test::ContainsKey(fold(value("value", expr)?)),
                ConditionTest::Entry(key, of_key) => {
                    Test::Entry(value("map key", key)?, value("map value", of_key)?)
                }
                ConditionTest::In(exprs) => {
                    Test::Value(one_of(listed(exprs, |expr| value("value", expr))?, folding))
                }
                ConditionTest::Like(expr) => Test::Value(like(&value("value", expr)?, index)?),
            };
            bound.push(BoundFilter {
                slot: *slot,
                cql_type: column.cql_type.clone(),
                test,
                folding,
                is_negated: condition.is_negated,
                is_indexed: index.is_some() && !condition.is_negated,
                is_of_partition: is_of_partition(column),
            });
        }
        Ok(bound)
    }

    /// Returns the filters with empty operands, for EXPLAIN. The place where a filter is evaluated does not
    /// depend on its operands.
    pub(super) fn filters_without_values(&self) -> Vec<BoundFilter> {
        let table = &*self.table;
        let filters = self.clause.filters.iter().map(|one| {
            let comparison = if one.restriction.is_slice() {
                Comparison::Between(None, None)
            } else {
                Comparison::OneOf(Vec::new())
            };
            (one.column, Test::Value(comparison), one.index(table), false)
        });
        let conditions = self.clause.conditions.iter().map(|one| {
            let test = match one.test {
                ConditionTest::Contains(_) => Test::Contains(Bytes::new()),
                ConditionTest::ContainsKey(_) => Test::ContainsKey(Bytes::new()),
                ConditionTest::Entry(..) => Test::Entry(Bytes::new(), Bytes::new()),
                ConditionTest::In(_) => Test::Value(Comparison::OneOf(Vec::new())),
                ConditionTest::Like(_) => {
                    Test::Value(Comparison::Like(Pattern::new("", Folding::NONE)))
                }
            };
            (one.column, test, one.index(table), one.is_negated)
        });
        let slots = self.filter_slots.iter().chain(&self.condition_slots);
        let all = filters.chain(conditions).zip(slots);
        all.filter_map(|((position, test, index, is_negated), slot)| {
            let column = table.columns().get(position)?;
            Some(BoundFilter {
                slot: *slot,
                cql_type: column.cql_type.clone(),
                test,
                folding: Folding::NONE,
                is_negated,
                is_indexed: index.is_some() && !is_negated,
                is_of_partition: is_of_partition(column),
            })
        })
        .collect()
    }
}

const fn is_of_partition(column: &Column) -> bool {
    matches!(
        column.kind,
        ColumnKind::PartitionKey(_) | ColumnKind::Static
    )
}

/// Returns whether the filters on partition key and static columns pass. They are evaluated once per
/// partition, because the values may be large and the rows many.
#[inline]
pub(super) fn accept_partition(
    filters: &[BoundFilter],
    values: &RowValues,
    budget: &Budget<'_>,
) -> Result<bool, RequestError> {
    for filter in filters {
        if filter.is_of_partition && !filter.accepts(values, budget)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns whether the filters on clustering and regular columns pass.
#[inline]
pub(super) fn accept_row(
    filters: &[BoundFilter],
    values: &RowValues,
    budget: &Budget<'_>,
) -> Result<bool, RequestError> {
    for filter in filters {
        if !filter.is_of_partition && !filter.accepts(values, budget)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn folded(value: Bytes, folding: Folding) -> Bytes {
    match folding.apply(&value) {
        Cow::Owned(folded) => folded.into(),
        Cow::Borrowed(_) => value,
    }
}

fn one_of(values: Vec<Bytes>, folding: Folding) -> Comparison {
    Comparison::OneOf(values.into_iter().map(|one| folded(one, folding)).collect())
}

fn like(written: &[u8], index: Option<&IndexSchema>) -> Result<Comparison, RequestError> {
    let written = String::from_utf8_lossy(written);
    if written.chars().all(|letter| letter == '%') {
        return Err(invalid("LIKE value can't be empty."));
    }
    let Some(analyzer) = index.and_then(IndexSchema::analyzer) else {
        let folding = index.map_or(Folding::NONE, IndexSchema::folding);
        return Ok(Comparison::Like(Pattern::new(&written, folding)));
    };
    let search = TokenSearch::new(analyzer, &written).ok_or_else(|| {
        invalid(format!(
            "The LIKE value has more than {} distinct tokens",
            TokenSearch::TOKENS_MAX
        ))
    })?;
    Ok(Comparison::Tokens(search))
}

/// Evaluates the operand of a filter. Null and unset are errors.
pub(super) fn value_of(
    column: &Column,
    what: &str,
    value: &Expr,
    scope: &mut Scope<'_>,
) -> Result<Bytes, RequestError> {
    let lacking = match value.term(scope)? {
        Bound::Value(bytes) => return Ok(bytes),
        Bound::Null if column.cql_type == Scalar::Counter => {
            return Err(invalid(
                "Invalid null value for counter increment/decrement",
            ));
        }
        Bound::Null => "null",
        Bound::Unset => "unset",
    };
    Err(invalid(format!(
        "Unsupported {lacking} {what} for column {}",
        column.name
    )))
}

impl BoundFilter {
    fn accepts(&self, row: &RowValues, budget: &Budget<'_>) -> Result<bool, RequestError> {
        Ok(match row.value(self.slot) {
            Some(value) => self.holds(value, budget)? != self.is_negated,
            // A null non-frozen collection is empty, so a negated test passes. Any other test of null fails.
            None => self.is_negated && self.cql_type.is_multi_cell(),
        })
    }

    fn holds(&self, value: &Bytes, budget: &Budget<'_>) -> Result<bool, RequestError> {
        match &self.test {
            Test::Value(Comparison::OneOf(operands)) => {
                let value = self.folding.apply(value);
                for operand in operands {
                    budget.work(value.len() + operand.len())?;
                    if self.cql_type.compare(&value, operand).is_eq() {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            Test::Value(whole) => {
                budget.work(value.len() + self.test.operand_bytes())?;
                Ok(whole.holds(&self.cql_type, &self.folding.apply(value)))
            }
            elements => elements.accepts(&self.cql_type, self.folding, value, budget),
        }
    }
}

impl Test {
    fn operand_bytes(&self) -> usize {
        match self {
            Self::Value(comparison) => comparison.operands().map(Bytes::len).sum(),
            Self::Contains(operand) | Self::ContainsKey(operand) => operand.len(),
            Self::Entry(key, value) => key.len() + value.len(),
        }
    }

    /// Returns whether any element matches. A value that is not a valid collection has no elements.
    fn accepts(
        &self,
        cql_type: &CqlType,
        folding: Folding,
        value: &[u8],
        budget: &Budget<'_>,
    ) -> Result<bool, RequestError> {
        budget.work(value.len())?;
        let Ok(mut parts) = iter_parts(cql_type, value) else {
            return Ok(false);
        };
        let is = |(part_type, part): &Part<'_>, wanted: &Bytes| {
            part.is_some_and(|part| part_type.compare(&folding.apply(part), wanted).is_eq())
        };
        let is_map = matches!(cql_type.unfrozen(), CqlType::Map(..));
        let entries = std::iter::from_fn(|| {
            let key = if is_map { parts.next() } else { None };
            Some((key, parts.next()?))
        });
        for (key, value) in entries {
            let bytes_of = |(_, part): Part<'_>| part.map_or(0, <[u8]>::len);
            budget.work(self.operand_bytes() + key.map_or(0, bytes_of) + bytes_of(value))?;
            let matches = match (self, key) {
                (Self::Contains(wanted), _) => is(&value, wanted),
                (Self::ContainsKey(wanted), Some(key)) => is(&key, wanted),
                (Self::Entry(at, wanted), Some(key)) => is(&key, at) && is(&value, wanted),
                _ => false,
            };
            if matches {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
