//! Which conditions indexes serve, and when that spares a WHERE its ALLOW FILTERING.
//!
//! Every index finds whatever its terms can tell. What needs those words is Cassandra's rule, so that a query that runs here runs
//! there: with a plain index one equality or CONTAINS, with those of a class any conditions, when each has its index.

use super::ClusteringRestriction;
use super::Condition;
use super::ConditionTest;
use super::Filter;
use super::Partitions;
use super::Restriction;
use super::Where;
use super::clustering_filter;
use quorate_cluster::IndexSchema;
use quorate_cluster::IndexTarget;
use quorate_cluster::TableSchema;

/// The index of what is tested of the column at a position; one of a class if there is one. A tokenizing index
/// serves only LIKE.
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

/// Of whole values.
const WHOLE: &[IndexTarget] = &[IndexTarget::Simple, IndexTarget::Full];

impl Filter {
    /// The index that serves it.
    pub(crate) fn index<'t>(&self, table: &'t TableSchema) -> Option<&'t IndexSchema> {
        index_for(table, self.column, WHOLE, false)
    }
}

impl Condition {
    /// The index of what it looks at, whether it must hold or not.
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

/// What chooses slices, as filters too where an index serves them: all partitions would be looked into without it.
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
    /// Whether an index serves any of its conditions.
    pub(super) fn is_partly_served(&self, table: &TableSchema) -> bool {
        let mut conditions = self.conditions.iter().filter(|one| !one.is_negated);
        self.filters.iter().any(|one| one.index(table).is_some())
            || conditions.any(|one| one.index(table).is_some())
    }

    /// Whether indexes find the rows, so that no others are read in vain.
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
        // Slices are conditions like the others, unless they alone choose the rows of named partitions or of a token range.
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
