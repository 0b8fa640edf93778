//! Describes a SELECT for EXPLAIN. Indexes and replica filters come from `pushdown`, as in an execution.

use super::filter::BoundFilter;
use super::{Grouping, SelectPlan, Shape, pushdown};
use crate::explanation::{Description, Target};
use crate::expr::Scope;
use crate::term::{Bound, Context};
use crate::view::ViewMapping;
use quorate_cluster::{IndexSchema, Metadata};
use quorate_data::read::{ReadOutput, ReplicaFilter};
use quorate_types::{RequestError, Token, TokenRange};
use std::sync::Arc;

/// A filter of the statement, and the place where it is evaluated.
struct PlacedFilter<'a> {
    text: String,
    /// Its position among the tests that replicas evaluate.
    position: Option<usize>,
    /// The index that can find its rows.
    index: Option<&'a IndexSchema>,
}

fn scope<'a>(markers: &'a [Bound], context: &'a mut Context<'_>) -> Scope<'a> {
    Scope {
        markers,
        json: &[],
        now_millis: context.now_millis,
        budget: context.budget,
        ids: context,
        runner: None,
    }
}

impl SelectPlan {
    pub(crate) fn index_choice(
        &self,
        markers: &[Bound],
        context: &mut Context<'_>,
    ) -> Result<Option<ReplicaFilter>, RequestError> {
        let filters = self.shape.filters(&mut scope(markers, context))?;
        Ok(self.shape.pushed_down(&filters).filter(|it| it.indexed > 1))
    }

    pub(crate) fn describe(
        &self,
        metadata: &Metadata,
        markers: Option<&[Bound]>,
        context: &mut Context<'_>,
        choice: Option<&ReplicaFilter>,
    ) -> Result<Description, RequestError> {
        let (shape, table) = (&*self.shape, self.table());
        let (filters, target) = if let Some(markers) = markers {
            let scope = &mut scope(markers, context);
            shape.nearest(shape.limits(scope)?.total, scope)?;
            (shape.filters(scope)?, shape.target(metadata, scope)?)
        } else {
            let target = if shape.clause.describe_partitions(table).is_empty() {
                Target::Range(TokenRange::FULL)
            } else {
                let partitions = &shape.clause.partitions;
                Target::Unknown {
                    is_single: !partitions.is_scan() && !partitions.has_in(),
                }
            };
            (shape.filters_without_values(), target)
        };
        let mut pushed = shape.pushed_down(&filters);
        if let Some(pushed) = &mut pushed
            && let Some(lead) = choice.and_then(|it| it.tests.first())
            && let Some(position) = pushed.tests.iter().position(|test| test == lead)
        {
            pushed.set_lead(position);
        }
        let mut filters = shape.place_filters(&filters, pushed.as_ref());
        let mut description = Description::default();
        description.add("statement", format!("SELECT on {}", table.full_name()));
        shape.describe_access(&mut filters, &mut description);
        shape.describe_filters(&filters, &mut description);
        let replicas_count = pushed.is_some_and(|it| it.wanted == ReadOutput::Count);
        shape.describe_result(replicas_count, &mut description);
        if !quorate_system::is_system_keyspace(&table.keyspace) && !table.id.is_feed_log() {
            description.targets.push((Arc::clone(table), target));
        }
        Ok(description)
    }
}

impl Shape {
    /// Returns the work of the replicas. Those of a view have no values to test.
    fn pushed_down(&self, filters: &[BoundFilter]) -> Option<ReplicaFilter> {
        let (pushed, _) = pushdown::of(self, filters, None)?;
        self.table.view.is_none().then_some(pushed)
    }

    fn target(&self, metadata: &Metadata, scope: &mut Scope<'_>) -> Result<Target, RequestError> {
        if self.clause.slices(&self.table, scope)?.is_empty() {
            return Ok(Target::Tokens([].into()));
        }
        if let Some(range) = self.clause.partitions.range(scope)? {
            return Ok(Target::Range(range));
        }
        let view = ViewMapping::of(metadata, self.table.id);
        let keys = self.clause.partitions.keys(&self.table, scope)?;
        let tokens = keys.iter().map(|key| match &view {
            Some(view) => view.stored_key(key).map(|key| Token::of_key(&key)),
            None => Ok(Token::of_key(key)),
        });
        tokens.collect::<Result<_, _>>().map(Target::Tokens)
    }

    /// Returns the filters in the order of their evaluation.
    fn place_filters(
        &self,
        filters: &[BoundFilter],
        pushed: Option<&ReplicaFilter>,
    ) -> Vec<PlacedFilter<'_>> {
        let (clause, table) = (&self.clause, &*self.table);
        let indexes = clause.filters.iter().map(|one| one.index(table));
        let indexes = indexes.chain(clause.conditions.iter().map(|one| one.index(table)));
        let indexed = pushed.map_or(0, |it| usize::from(it.indexed));
        let mut placed = Vec::new();
        for ((filter, index), text) in filters
            .iter()
            .zip(indexes)
            .zip(clause.describe_filters(table))
        {
            let position = pushdown::test(self, filter)
                .and_then(|test| pushed?.tests.iter().position(|one| *one == test));
            let index = index.filter(|_| position.is_some_and(|at| at < indexed));
            if !text.is_empty() {
                placed.push(PlacedFilter {
                    text,
                    position,
                    index,
                });
            }
        }
        placed.sort_by_key(|one| one.position.unwrap_or(usize::MAX));
        placed
    }

    /// Describes how rows are found, and removes from `filters` the one whose index finds them.
    fn describe_access(&self, filters: &mut Vec<PlacedFilter<'_>>, description: &mut Description) {
        let table = &*self.table;
        let mut parts = Vec::new();
        let vector_index = self.search.as_ref().and_then(|search| {
            let mut indexes = table.indexes_of(&search.column);
            indexes.find(|index| index.similarity(table).is_some())
        });
        if let Some(index) = vector_index {
            parts.push(format!("vector index {}", index.name));
            description.index = Some(index.name.clone());
        } else if let Some(index) = filters.first().and_then(|lead| lead.index) {
            parts.push(format!("index {} ({})", index.name, filters.remove(0).text));
            description.index = Some(index.name.clone());
        }
        let others = filters
            .iter()
            .filter_map(|one| Some(one.index?.name.as_str()));
        let mut others: Vec<&str> = others
            .filter(|name| description.index.as_deref() != Some(*name))
            .collect();
        others.dedup();
        if !others.is_empty() {
            parts.push(format!("also possible: {}", others.join(", ")));
        }
        let partitions = self.clause.describe_partitions(table);
        if quorate_system::is_system_keyspace(&table.keyspace) {
            parts.push("system table, computed by the coordinator".to_owned());
        } else if !self.clause.partitions.is_scan() {
            parts.insert(0, format!("partition key ({partitions})"));
        } else if !partitions.is_empty() {
            parts.insert(0, format!("token range ({partitions})"));
        } else if parts.is_empty() {
            parts.push("scan of the whole table".to_owned());
        }
        if table.id.is_feed_log() {
            parts.push("computed from the change feed by the coordinator".to_owned());
        }
        description.add("access", parts.join("; "));
        let slices = self.clause.describe_slices(table);
        if !slices.is_empty() {
            description.add("slices", slices);
        } else if self.distinct {
            description.add("slices", "the first row of each partition");
        } else if !table.clustering().is_empty() && description.index.is_none() {
            description.add("slices", "all rows of each partition");
        }
        if let Some(view) = &table.view {
            let base = format!("{}.{}", table.keyspace, view.base_name);
            description.add(
                "view",
                format!("each entry needs a read of its row in {base}"),
            );
        }
    }

    fn describe_filters(&self, filters: &[PlacedFilter<'_>], description: &mut Description) {
        let mut parts = Vec::new();
        for (is_pushed, place) in [(true, "replicas"), (false, "the coordinator")] {
            let there = filters
                .iter()
                .filter(|one| one.position.is_some() == is_pushed);
            let texts: Vec<&str> = there.map(|one| one.text.as_str()).collect();
            if !texts.is_empty() {
                parts.push(format!("{} on {place}", texts.join(" AND ")));
            }
        }
        if self.filters_rows {
            parts.push("ALLOW FILTERING required".to_owned());
        }
        if !parts.is_empty() {
            description.add("filter", parts.join("; "));
        }
    }

    fn describe_result(&self, replicas_count: bool, description: &mut Description) {
        if self.search.is_some() {
            description.add("order", "nearest first; approximate");
        } else if !self.sort.is_empty() {
            description.add("order", "sorted across partitions on the coordinator");
        } else if self.reversed {
            description.add("order", "reverse clustering order");
        }
        match self.grouping {
            Grouping::None => {}
            Grouping::Everything if replicas_count => {
                description.add("aggregate", "rows are counted on replicas");
            }
            Grouping::Everything => description.add("aggregate", "all rows, on the coordinator"),
            Grouping::ByPrefix(_) => description.add("aggregate", "each group, on the coordinator"),
        }
    }
}
