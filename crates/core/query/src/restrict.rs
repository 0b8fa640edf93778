//! Compiles a WHERE clause into the partitions and rows that it selects.
//!
//! The relations are validated together and divided into those that select partitions, those that select
//! slices of a partition, and filters, which are evaluated row by row. The checks run in Cassandra's order,
//! because one statement can break several rules and clients match on the message.
//!
//! ```text
//!   PRIMARY KEY (k, a, b, c), columns v          WHERE k = 1 AND a = 2 AND b > 3 AND c = 4 AND v = 5
//!                                                      └─┬─┘     └──────┬──────┘     └──────┬──────┘
//!                                                   partitions      clustering           filters
//!
//!   relations ──add──▶ Relations: one restriction per column ──classify──▶ Where
//! ```
//!
//! `b > 3` ends the slice: a later restriction such as `c = 4` no longer bounds a contiguous range of rows.

mod bounds;
mod conditions;
mod explain;
mod indexed;
mod keys;
mod merge;
mod product;
mod relation;

pub(crate) use bounds::{CLUSTERING_BYTES_MAX, Prefix, ROW_END, clustering_prefixes};
pub(crate) use conditions::{Condition, ConditionTest};
pub(crate) use keys::{Partitions, check_key, key_bytes, listed};
pub(crate) use product::KeyProduct;

use crate::error::invalid;
use crate::expr::Expr;
use crate::typing::Compiler;
use conditions::check_like;
use quorate_cluster::{Column, TableSchema};
use quorate_cql::ast::Relation;
use quorate_types::RequestError;
use std::collections::BTreeMap;
use std::fmt;

/// The kind of statement that a WHERE belongs to. Each kind allows different restrictions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StatementKind {
    Select,
    Insert,
    Update,
    Delete,
}

impl fmt::Display for StatementKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Select => "SELECT",
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
        })
    }
}

/// An optional bound of a slice: its value and whether it is inclusive.
pub(crate) type End<V> = Option<(V, bool)>;

/// Borrows the value of a bound.
#[expect(clippy::ref_option, reason = "what the fields of a slice lend")]
pub(crate) fn as_ref<V>(end: &End<V>) -> End<&V> {
    end.as_ref().map(|(value, inclusive)| (value, *inclusive))
}

/// A restriction on one column (`V` is a value) or on several columns (`V` is a tuple).
#[derive(Debug, Clone)]
pub(crate) enum Restriction<V> {
    Eq(V),
    In(Vec<V>),
    Slice { start: End<V>, end: End<V> },
}

impl<V> Restriction<V> {
    pub(crate) const fn is_slice(&self) -> bool {
        matches!(self, Self::Slice { .. })
    }
}

/// A restriction on consecutive clustering columns.
#[derive(Debug, Clone)]
pub(crate) struct ClusteringRestriction {
    /// The first clustering column it restricts.
    pub(crate) first: usize,
    /// The number of restricted columns.
    pub(crate) count: usize,
    /// Whether it was written with parentheses.
    pub(crate) multi: bool,
    pub(crate) restriction: Restriction<Vec<Expr>>,
}

/// A restriction that is tested row by row.
#[derive(Debug, Clone)]
pub(crate) struct Filter {
    /// The column's position in the table.
    pub(crate) column: usize,
    pub(crate) restriction: Restriction<Expr>,
}

/// A validated WHERE clause.
#[derive(Debug, Clone)]
pub(crate) struct Where {
    pub(crate) partitions: Partitions,
    /// The restrictions that select slices, on consecutive columns. Only the last may be a range.
    pub(crate) clustering: Vec<ClusteringRestriction>,
    /// The filters, ordered by column.
    pub(crate) filters: Vec<Filter>,
    pub(crate) conditions: Vec<Condition>,
    /// Whether any clustering column is restricted, sliced or filtered.
    pub(crate) restricts_clustering: bool,
    /// The number of partition key columns, which come first in the table.
    pub(crate) key_columns: usize,
    /// Whether the clause belongs to a read. Reads accept values that no row can have.
    pub(crate) is_read: bool,
    /// Whether the clause would need ALLOW FILTERING without the table's indexes.
    pub(crate) relies_on_indexes: bool,
}

/// The relations of a WHERE, merged by column but not yet validated as a whole.
#[derive(Debug, Clone, Default)]
struct Relations {
    /// By position among the partition key columns.
    partition_key: BTreeMap<usize, Restriction<Expr>>,
    token: Option<Restriction<Expr>>,
    /// By first column.
    clustering: BTreeMap<usize, ClusteringRestriction>,
    /// Restrictions on static and regular columns, by table position.
    others: BTreeMap<usize, Restriction<Expr>>,
    conditions: Vec<Condition>,
}

/// The properties of a statement that affect the validation of its WHERE.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clause {
    pub(crate) kind: StatementKind,
    pub(crate) allow_filtering: bool,
    /// Whether the statement reads or writes static columns and nothing else of a row.
    pub(crate) only_statics: bool,
}

pub(crate) const REQUIRES_FILTERING: &str = "Cannot execute this query as it might involve data filtering and thus may have unpredictable performance. If you want to execute this query despite the performance unpredictability, use ALLOW FILTERING";

/// Compiles and validates a WHERE clause.
pub(crate) fn compile_where(
    compiler: &mut Compiler<'_>,
    relations: &[Relation],
    clause: Clause,
) -> Result<Where, RequestError> {
    let table = compiler.table;
    let mut merged = Relations::default();
    let may_rely = clause.kind == StatementKind::Select
        && !clause.allow_filtering
        && !table.indexes.is_empty();
    let lenient = Clause {
        allow_filtering: clause.allow_filtering || may_rely,
        ..clause
    };
    for relation in relations {
        check_like(table, relation, clause)?;
        merged.add(compiler, relation, lenient)?;
    }
    if may_rely && let Ok(classified) = classify(table, merged.clone(), lenient) {
        if classified.is_served(table) {
            return Ok(Where {
                relies_on_indexes: true,
                ..classified
            });
        }
        if classified.is_partly_served(table) {
            return Err(invalid(format!(
                "{REQUIRES_FILTERING}. Range, IN and multiple restrictions do not need ALLOW \
                 FILTERING if each restricted column has an index USING 'sai'"
            )));
        }
    }
    classify(table, merged, clause)
}

/// Validates the merged relations and divides them into partitions, slices and filters. Checks the partition
/// key, then the clustering columns, then the rest, and reports the first violation.
fn classify(table: &TableSchema, merged: Relations, clause: Clause) -> Result<Where, RequestError> {
    let mut filters = Vec::new();
    let key_filters = merged.key_filters(table);
    let partitions = merged.partitions(table, clause, key_filters)?;
    if key_filters {
        filters.extend(
            merged
                .partition_key
                .iter()
                .map(|(column, restriction)| Filter {
                    column: *column,
                    restriction: restriction.clone(),
                }),
        );
    }
    let restricts_clustering = !merged.clustering.is_empty() || merged.tests_clustering(table);
    let (clustering, rest) = merged.clustering(table, clause)?;
    let first = table.partition_key().len();
    if partitions.is_scan() && !table.indexes.is_empty() {
        filters.extend(indexed::slices_as_filters(table, &clustering));
    }
    for restriction in rest {
        filters.extend(clustering_filter(first, restriction)?);
    }
    check_non_key_restrictions(table, &merged.others, clause)?;
    merged.check_conditions(table, clause)?;
    filters.extend(
        merged
            .others
            .into_iter()
            .map(|(column, restriction)| Filter {
                column,
                restriction,
            }),
    );
    Ok(Where {
        partitions,
        clustering,
        filters,
        conditions: merged.conditions,
        restricts_clustering,
        key_columns: table.partition_key().len(),
        is_read: clause.kind == StatementKind::Select,
        relies_on_indexes: false,
    })
}

fn check_non_key_restrictions(
    table: &TableSchema,
    others: &BTreeMap<usize, Restriction<Expr>>,
    clause: Clause,
) -> Result<(), RequestError> {
    if others.is_empty() {
        return Ok(());
    }
    if clause.kind != StatementKind::Select {
        let names: Vec<&str> = others
            .keys()
            .filter_map(|position| table.columns().get(*position))
            .map(|column| column.name.as_str())
            .collect();
        return Err(invalid(format!(
            "Non PRIMARY KEY columns found in where clause: {} ",
            names.join(", ")
        )));
    }
    if clause.allow_filtering {
        Ok(())
    } else {
        Err(invalid(REQUIRES_FILTERING))
    }
}

/// Converts a clustering restriction that cannot select a slice into filters on its columns.
fn clustering_filter(
    first: usize,
    restriction: ClusteringRestriction,
) -> Result<Vec<Filter>, RequestError> {
    let ClusteringRestriction {
        first: start,
        multi,
        restriction,
        ..
    } = restriction;
    let column = first + start;
    let only = |values: Vec<Expr>| values.into_iter().next();
    let restriction = match restriction {
        Restriction::Eq(values) => {
            let filters = values.into_iter().enumerate().map(|(index, value)| Filter {
                column: column + index,
                restriction: Restriction::Eq(value),
            });
            return Ok(filters.collect());
        }
        Restriction::In(_) if multi => {
            return Err(invalid("Multicolumn IN filters are not supported"));
        }
        Restriction::Slice { .. } if multi => {
            return Err(invalid(
                "Multi-column slice restrictions cannot be used for filtering.",
            ));
        }
        Restriction::In(values) => Restriction::In(values.into_iter().filter_map(only).collect()),
        Restriction::Slice { start, end } => {
            let single = |end: End<Vec<Expr>>| {
                end.and_then(|(values, inclusive)| only(values).map(|value| (value, inclusive)))
            };
            Restriction::Slice {
                start: single(start),
                end: single(end),
            }
        }
    };
    Ok(vec![Filter {
        column,
        restriction,
    }])
}

impl Relations {
    /// Returns whether the partition key is restricted in a way that needs filtering.
    fn key_filters(&self, table: &TableSchema) -> bool {
        let names_all = self.partition_key.len() == table.partition_key().len()
            && self.partition_key.values().all(|r| !r.is_slice());
        !self.partition_key.is_empty() && !names_all
    }

    fn partitions(
        &self,
        table: &TableSchema,
        clause: Clause,
        key_filters: bool,
    ) -> Result<Partitions, RequestError> {
        if clause.kind != StatementKind::Select {
            self.check_write_key(table, clause.kind)?;
        } else if key_filters && !clause.allow_filtering {
            return Err(invalid(REQUIRES_FILTERING));
        }
        let token = self.token.clone();
        if key_filters || self.partition_key.is_empty() {
            return Ok(Partitions::Scan { token });
        }
        Ok(Partitions::Keys {
            components: self.partition_key.values().cloned().collect(),
            token,
        })
    }

    fn check_write_key(
        &self,
        table: &TableSchema,
        kind: StatementKind,
    ) -> Result<(), RequestError> {
        if self.token.is_some() {
            return Err(invalid(format!(
                "The token function cannot be used in WHERE clauses for {kind} statements"
            )));
        }
        let key = table.partition_key().iter().enumerate();
        let missing = names(
            key.filter(|(index, _)| !self.partition_key.contains_key(index))
                .map(|(_, column)| column),
        );
        if !missing.is_empty() {
            return Err(invalid(format!(
                "Some partition key parts are missing: {missing}"
            )));
        }
        if self.partition_key.values().any(Restriction::is_slice) {
            return Err(invalid(format!(
                "Only EQ and IN relation are supported on the partition key (unless you use the token() function) for {kind} statements"
            )));
        }
        Ok(())
    }

    /// Splits the clustering restrictions into those that choose slices and the rest.
    fn clustering(
        &self,
        table: &TableSchema,
        clause: Clause,
    ) -> Result<(Vec<ClusteringRestriction>, Vec<ClusteringRestriction>), RequestError> {
        self.check_clustering(table, clause)?;
        let mut usable: Vec<ClusteringRestriction> = Vec::new();
        let mut rest = Vec::new();
        let mut next = 0;
        let mut closed = false;
        for restriction in self.clustering.values() {
            if !closed && restriction.first == next {
                next += restriction.count;
                closed = restriction.restriction.is_slice();
                usable.push(restriction.clone());
            } else {
                closed = true;
                rest.push(restriction.clone());
            }
        }
        if let (Some(gap), false) = (rest.first(), clause.allow_filtering) {
            return Err(self.gap(table, gap.first));
        }
        Ok((usable, rest))
    }

    fn check_clustering(&self, table: &TableSchema, clause: Clause) -> Result<(), RequestError> {
        let Clause {
            kind, only_statics, ..
        } = clause;
        if only_statics && !self.clustering.is_empty() {
            return match kind {
                StatementKind::Update | StatementKind::Delete => Err(invalid(format!(
                    "Invalid restrictions on clustering columns since the {kind} statement modifies only static columns"
                ))),
                StatementKind::Select => Err(invalid(
                    "Cannot restrict clustering columns when selecting only static columns",
                )),
                StatementKind::Insert => Ok(()),
            };
        }
        if kind != StatementKind::Update {
            return Ok(());
        }
        if self.clustering.values().any(|r| r.restriction.is_slice()) {
            return Err(invalid(format!(
                "Slice restrictions are not supported on the clustering columns in {kind} statements"
            )));
        }
        let missing = self.unrestricted_clustering(table);
        let is_open = table.has_open_clustering() && !self.clustering.is_empty();
        if !only_statics && !missing.is_empty() && !is_open {
            return Err(invalid(format!(
                "Some clustering keys are missing: {missing}"
            )));
        }
        Ok(())
    }

    fn is_clustering_restricted(&self, index: usize) -> bool {
        let before = self.clustering.range(..=index).next_back();
        before.is_some_and(|(_, r)| index < r.first + r.count)
    }

    fn unrestricted_clustering(&self, table: &TableSchema) -> String {
        let columns = table.clustering().iter().enumerate();
        names(
            columns
                .filter(|(index, _)| !self.is_clustering_restricted(*index))
                .map(|(_, column)| column),
        )
    }

    fn gap(&self, table: &TableSchema, restricted: usize) -> RequestError {
        let name = |index: usize| {
            table
                .clustering()
                .get(index)
                .map_or("", |column| column.name.as_str())
        };
        let skipped = (0..restricted).find(|index| !self.is_clustering_restricted(*index));
        invalid(format!(
            "PRIMARY KEY column \"{}\" cannot be restricted as preceding column \"{}\" is not restricted",
            name(restricted),
            name(skipped.unwrap_or(restricted)),
        ))
    }
}

impl Where {
    /// Returns whether the same bound values always select the same partitions and rows.
    pub(crate) fn is_pure(&self) -> bool {
        let clustering = self.clustering.iter().all(|r| match &r.restriction {
            Restriction::Eq(values) => values.iter().all(Expr::is_pure),
            Restriction::In(tuples) => tuples.iter().flatten().all(Expr::is_pure),
            Restriction::Slice { start, end } => [start, end]
                .into_iter()
                .flatten()
                .all(|(values, _)| values.iter().all(Expr::is_pure)),
        });
        let keys = match &self.partitions {
            Partitions::Scan { .. } => true,
            Partitions::Keys { components, .. } => components.iter().all(|c| match c {
                Restriction::Eq(value) => value.is_pure(),
                Restriction::In(values) => values.iter().all(Expr::is_pure),
                Restriction::Slice { .. } => true,
            }),
        };
        clustering && keys
    }

    /// Returns whether the partition key or its token is restricted.
    pub(crate) fn restricts_partitions(&self) -> bool {
        let key_filters = self.filters.iter().any(|f| f.column < self.key_columns);
        match &self.partitions {
            Partitions::Keys { .. } => true,
            Partitions::Scan { token } => token.is_some() || key_filters,
        }
    }

    /// Returns whether a partition key column is restricted to one value.
    pub(crate) fn is_partition_key_eq(&self, index: usize) -> bool {
        let restriction = match &self.partitions {
            Partitions::Keys { components, .. } => components.get(index),
            Partitions::Scan { .. } => {
                let found = self.filters.binary_search_by_key(&index, |f| f.column);
                let filter = found.ok().and_then(|at| self.filters.get(at));
                filter.map(|filter| &filter.restriction)
            }
        };
        matches!(restriction, Some(Restriction::Eq(_)))
    }

    /// Returns whether a clustering column is restricted to one value.
    pub(crate) fn is_clustering_eq(&self, index: usize) -> bool {
        let behind = self.clustering.partition_point(|r| r.first <= index);
        let nearest = behind.checked_sub(1).and_then(|at| self.clustering.get(at));
        nearest.is_some_and(|r| {
            matches!(r.restriction, Restriction::Eq(_)) && index < r.first + r.count
        })
    }

    /// Returns the number of leading clustering columns that are restricted by `=` or IN.
    pub(crate) fn clustering_points(&self) -> usize {
        let points = self.clustering.iter().filter(|r| !r.restriction.is_slice());
        points.map(|r| r.count).sum()
    }
}

/// Formats column names for an error message.
pub(crate) fn names<'a>(columns: impl Iterator<Item = &'a Column>) -> String {
    let names: Vec<&str> = columns.map(|column| column.name.as_str()).collect();
    names.join(", ")
}
