//! Decides which restrictions an index serves, and when a WHERE therefore needs no ALLOW FILTERING.
//!
//! Every index can serve any restriction that its terms can answer. The need for ALLOW FILTERING nevertheless
//! follows Cassandra's rule, so that a query accepted here is accepted there: a plain index covers one
//! equality or CONTAINS, and custom indexes (those with a class) cover any restrictions if each has an index.

use super::{
    ClusteringRestriction, Condition, ConditionTest, Filter, Partitions, Restriction, Where,
    clustering_filter,
};
use quorate_cluster::{IndexSchema, IndexTarget, TableSchema};

/// Returns the index on one of `targets` of the column at a position, preferring a custom index. A tokenizing
/// index serves only LIKE.
fn index_for<'t>(
    table: &'t TableSchema,
    column: usize,
    targets: &[IndexTarget],
    is_like: bool,
) -> Option<&'t IndexSchema> {
    let indexes = table.indexes_of(table.columns().get(column)?);
    indexes
        .filter(|index| targets.contains(&index.target) && index.similarity(table).is_none())
        .filter(|index| is_like || index.analyzer().is_none())
        .max_by_key(|index| index.class.is_some())
}

/// The index targets that cover whole values.
const WHOLE: &[IndexTarget] = &[IndexTarget::Simple, IndexTarget::Full];

impl Filter {
    /// Returns the index that serves this filter.
    pub(crate) fn index<'t>(&self, table: &'t TableSchema) -> Option<&'t IndexSchema> {
        index_for(table, self.column, WHOLE, false)
    }
}

impl Condition {
    /// Returns the index on the tested part of the column, even if the condition is negated.
    pub(crate) fn index<'t>(&self, table: &'t TableSchema) -> Option<&'t IndexSchema> {
        let targets = match self.test {
            ConditionTest::Contains(_) => &[IndexTarget::Values],
            ConditionTest::ContainsKey(_) => &[IndexTarget::Keys],
            ConditionTest::Entry(..) => &[IndexTarget::Entries],
            ConditionTest::In(_) | ConditionTest::Like(_) => WHOLE,
        };
        index_for(
            table,
            self.column,
            targets,
            matches!(self.test, ConditionTest::Like(_)),
        )
    }
}

/// Returns filters for the clustering restrictions that an index serves. Without them, a scan would read the
/// slices of every partition.
pub(super) fn slices_as_filters(
    table: &TableSchema,
    clustering: &[ClusteringRestriction],
) -> Vec<Filter> {
    let first = table.partition_key().len();
    let filters = clustering.iter().cloned().map(|mut one| {
        one.multi &= one.count > 1;
        clustering_filter(first, one).unwrap_or_default()
    });
    let filters = filters.flatten().filter(|one| one.index(table).is_some());
    filters.collect()
}

impl Where {
    /// Returns whether an index serves at least one restriction.
    pub(super) fn is_partly_served(&self, table: &TableSchema) -> bool {
        let mut conditions = self.conditions.iter().filter(|one| !one.is_negated);
        self.filters.iter().any(|one| one.index(table).is_some())
            || conditions.any(|one| one.index(table).is_some())
    }

    /// Returns whether indexes serve the whole clause, so that it needs no ALLOW FILTERING.
    pub(super) fn is_served(&self, table: &TableSchema) -> bool {
        let is_equality = |filter: &Filter| matches!(filter.restriction, Restriction::Eq(_));
        let filters = self.filters.iter();
        let filters = filters.map(|one| (one.index(table), is_equality(one)));
        let conditions = self.conditions.iter().map(|one| {
            let index = one.index(table).filter(|_| !one.is_negated);
            (index, !matches!(one.test, ConditionTest::Like(_)))
        });
        let tests: Vec<_> = filters.chain(conditions).collect();
        let sliced = self
            .clustering
            .iter()
            .flat_map(|one| one.first..one.first + one.count);
        let is_filtered = |at| {
            self.filters
                .iter()
                .any(|one| one.column == self.key_columns + at)
        };
        // Slices need an index too, unless they alone select the rows of listed partitions or of a token
        // range.
        let scans_everything = matches!(self.partitions, Partitions::Scan { token: None });
        let are_conditions = scans_everything || (0..table.clustering().len()).any(is_filtered);
        let is_indexed = |at| {
            let index = index_for(table, self.key_columns + at, WHOLE, false);
            is_filtered(at) || index.is_some_and(|it| it.class.is_some())
        };
        sliced.filter(|_| are_conditions).all(is_indexed)
            && match tests.as_slice() {
                [] => false,
                [(Some(_), true)] => true,
                all => all
                    .iter()
                    .all(|(index, _)| index.is_some_and(|it| it.class.is_some())),
            }
    }
}
