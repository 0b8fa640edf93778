//! Filter pushdown: selects the filters of a SELECT that replicas can evaluate, and those among them that an
//! index serves. The coordinator filters the returned rows again.

use super::Shape;
use super::filter::{BoundFilter, Test as FilterTest};
use bytes::Bytes;
use quorate_data::read::{Comparison, Nearest, PredicateTarget, ReadOutput, ReplicaFilter, Test};
use quorate_data::text::Folding;
use quorate_value::ordered::encode_component;
use quorate_value::{CqlType, Scalar, iter_parts};

/// The maximum number of live rows that a replica examines for one reply.
pub(super) const ROWS_READ_MAX: u32 = 100_000;
/// The same limit for the first reply of a scan. A page can end early only once that reply has arrived.
const ROWS_READ_FIRST: u32 = 10_000;
/// The longest IN list that replicas compare with every row.
const OPERANDS_MAX: usize = 1_024;
/// The number of predicates on the decimals of one column that replicas evaluate. They cannot stop within a row.
const DECIMAL_TESTS_MAX: usize = 2;

/// Returns the work to push down to replicas, and whether it includes all filters. Returns `None` if replicas
/// should return unfiltered rows.
pub(super) fn of(
    shape: &Shape,
    filters: &[BoundFilter],
    nearest: Option<Box<Nearest>>,
) -> Option<(ReplicaFilter, bool)> {
    if quorate_system::is_system_keyspace(&shape.table.keyspace) || shape.table.id.is_feed_log() {
        return None;
    }
    // Indexes return rows in ascending order only.
    let leads = |filter: &BoundFilter| filter.is_indexed && !shape.reversed;
    let tests = filters.iter();
    let mut tests: Vec<(Test, bool)> = tests
        .filter_map(|filter| Some((test(shape, filter)?, leads(filter))))
        .collect();
    // The first test determines how many rows are compared, so indexed equalities go first.
    tests.sort_by_key(|(test, leads)| {
        let is_range = matches!(
            test.comparison,
            Comparison::Between(..) | Comparison::Like(_) | Comparison::Tokens(_)
        );
        (!leads, *leads && is_range, test.source.is_of_partition())
    });
    tests.truncate(ReplicaFilter::PREDICATES_MAX);
    let mut decimal_sources = Vec::new();
    tests.retain(|(test, _)| {
        if !test.reads_decimals() {
            return true;
        }
        decimal_sources.push(test.source.clone());
        decimal_sources
            .iter()
            .filter(|source| **source == test.source)
            .count()
            <= DECIMAL_TESTS_MAX
    });
    let indexed = tests.iter().filter(|(_, leads)| *leads).count() as u8;
    let is_all = tests.len() == filters.len();
    let wanted = match nearest {
        Some(nearest) => ReadOutput::Nearest(nearest),
        None if shape.distinct && indexed == 0 => return None,
        // Replicas would also count rows that are live only through dropped columns, which are not visible.
        None if shape.only_counts()
            && is_all
            && !shape.distinct
            && shape.table.dropped_columns.is_empty() =>
        {
            ReadOutput::Count
        }
        None if tests.is_empty() => return None,
        None => ReadOutput::Rows,
    };
    let is_scan = indexed == 0 && !matches!(wanted, ReadOutput::Nearest(_));
    let choice = ReplicaFilter {
        tests: tests.into_iter().map(|(test, _)| test).collect(),
        indexed,
        wanted,
        has_static_rows: shape.shows_static_only,
        is_compared: true,
        rows_read_max: if is_scan {
            ROWS_READ_FIRST
        } else {
            ROWS_READ_MAX
        },
    };
    Some((choice, is_all))
}

/// Converts a filter into a replica-side test, or returns `None` if replicas cannot evaluate it.
pub(super) fn test(shape: &Shape, filter: &BoundFilter) -> Option<Test> {
    let position = shape.selected.slots.positions().get(filter.slot)?;
    let column = shape.table.columns().get(*position)?;
    // A counter's value is known only after its shards are summed.
    if filter.is_negated || column.cql_type == Scalar::Counter {
        return None;
    }
    let blob = Scalar::Blob.into();
    let (part, cql_type, comparison) = match (&filter.test, &column.cql_type) {
        (FilterTest::Value(comparison), whole) => (PredicateTarget::Any, whole, comparison.clone()),
        (FilterTest::Contains(key), CqlType::Set(of))
        | (FilterTest::ContainsKey(key) | FilterTest::Entry(key, _), CqlType::Map(of, _))
            if has_long_number(of, key) =>
        {
            return None;
        }
        (FilterTest::Contains(element), CqlType::Set(of))
        | (FilterTest::ContainsKey(element), CqlType::Map(of, _)) => {
            if filter.folding == Folding::NONE {
                (path_of(of, element), &blob, Comparison::Anything)
            } else {
                (PredicateTarget::Keys, &**of, one(element))
            }
        }
        (FilterTest::Contains(value), CqlType::List(of) | CqlType::Map(_, of)) => {
            (PredicateTarget::Any, &**of, one(value))
        }
        (FilterTest::Entry(key, value), CqlType::Map(of_key, of)) => {
            (path_of(of_key, key), &**of, one(value))
        }
        _ => return None,
    };
    // Replicas do not watch the deadline, so the coordinator evaluates costly tests.
    if (!filter.is_indexed && comparison.operands().count() > OPERANDS_MAX)
        || comparison
            .operands()
            .any(|operand| has_long_number(cql_type, operand))
    {
        return None;
    }
    // If the table has no index, replicas may run an older build that supports only plain tests.
    let is_plain = cql_type.scalar().is_some()
        && !column.is_primary_key()
        && !matches!(comparison, Comparison::Like(_));
    (is_plain || !shape.table.indexes.is_empty()).then(|| Test {
        source: shape.table.source_of(column),
        part,
        cql_type: cql_type.clone(),
        folding: filter.folding,
        comparison,
    })
}

fn has_long_number(cql_type: &CqlType, wire: &[u8]) -> bool {
    wire.len() > Test::LONG_NUMBER_BYTES
        && match cql_type.scalar() {
            Some(scalar) => scalar.is_numeric(),
            None => iter_parts(cql_type, wire).is_ok_and(|mut parts| {
                parts.any(|(part_type, part)| has_long_number(part_type, part.unwrap_or_default()))
            }),
        }
}

fn one(value: &Bytes) -> Comparison {
    Comparison::OneOf(vec![value.clone()])
}

/// Returns the cell path of a set element or map key.
fn path_of(cql_type: &CqlType, wire: &[u8]) -> PredicateTarget {
    let mut path = Vec::new();
    encode_component(cql_type, wire, false, &mut path);
    PredicateTarget::Path(path.into())
}
