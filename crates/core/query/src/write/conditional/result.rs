//! The result of a conditional request. If a condition did not hold, it has the rows and columns that Cassandra's has.

use super::Conditional;
use super::applied;
use super::said;
use super::verdict;
use crate::ResultSet;
use crate::names::ColumnSpec;
use crate::term::Context;
use crate::write::condition::Wanted;
use quorate_cluster::Metadata;
use quorate_data::ColumnId;
use quorate_data::DataReply;
use quorate_data::EntryKind;
use quorate_data::Row;
use quorate_types::RequestError;
use std::collections::BTreeSet;

impl Conditional<'_> {
    /// What the client sees. `refused_by`: the rows of which a condition did not hold.
    pub fn result(
        &self,
        refused_by: Option<&DataReply>,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<ResultSet, RequestError> {
        let alone = |is_applied| verdict(self.table, is_applied);
        let (Some(rows), Some(condition)) = (refused_by, self.conditions().next()) else {
            return Ok(alone(true));
        };
        let tested = self.tested_rows();
        let only = (!tested.is_empty()).then_some(&tested);
        let shown = Self::shown(condition, &self.fetched(rows)?, only, metadata, context)?;
        if shown.rows.is_empty() {
            return Ok(alone(false));
        }
        let places = self.shown_columns(&shown.columns);
        let columns = places.iter().filter_map(|place| shown.columns.get(*place));
        let columns = std::iter::once(applied(self.table)).chain(columns.cloned());
        let rows = shown.rows.iter().map(|row| {
            let values = places
                .iter()
                .map(|place| row.get(*place).cloned().flatten());
            std::iter::once(Some(said(false))).chain(values).collect()
        });
        Ok(ResultSet {
            columns: columns.collect(),
            rows: rows.collect(),
            paging_state: None,
            warnings: Vec::new(),
        })
    }

    /// Which of all columns a refusal shows: those that conditions name, of each statement the rows' before the partition's; of a batch the
    /// primary key too. Whoever asks for a whole row sees all.
    fn shown_columns(&self, all: &[ColumnSpec]) -> Vec<usize> {
        let mut named = Vec::new();
        for condition in self.conditions() {
            match &condition.wants {
                Wanted::Absence | Wanted::Existence => return (0..all.len()).collect(),
                Wanted::Conditions(conditions) => {
                    for is_static in [false, true] {
                        let own = conditions.iter().filter(|one| one.is_static == is_static);
                        named.extend(own.map(|one| one.column));
                    }
                }
            }
        }
        let keys = all.iter().enumerate().filter_map(|(place, shown)| {
            let column = self.table.column(&shown.name)?;
            (self.is_batch && column.is_primary_key()).then_some(place)
        });
        let mut seen = BTreeSet::new();
        let places = keys.chain(named);
        places.filter(|place| seen.insert(*place)).collect()
    }

    /// Returns the rows without the columns that Cassandra does not read for this request. It reads all static columns
    /// only if one is written, and all regular columns only if a statement restricts the clustering key.
    fn fetched(&self, rows: &DataReply) -> Result<DataReply, RequestError> {
        let plans = || self.parts.iter().map(|part| part.plan);
        let all_statics = plans().any(|plan| !plan.statics.is_empty());
        let all_regulars = self.table.clustering().is_empty()
            || plans().any(|plan| !plan.clause.clustering.is_empty());
        let tested = self.conditions().flat_map(|one| one.wants.conditions());
        let indexed = plans().flat_map(|plan| plan.statics.iter().chain(&plan.regulars));
        let indexed = indexed.filter(|assigned| assigned.change.needs_row());
        let named = tested
            .map(|one| one.id)
            .chain(indexed.map(|one| one.column));
        let named: BTreeSet<ColumnId> = named.collect();

        let mut rows = rows.clone();
        let partitions = rows.partitions.iter_mut();
        for entry in partitions.flat_map(|partition| &mut partition.entries) {
            let is_restricted = match EntryKind::of_suffix(&entry.suffix) {
                Some(EntryKind::Static) => !all_statics,
                Some(EntryKind::Row) => !all_regulars,
                _ => false,
            };
            if is_restricted {
                let mut row = Row::decode_shared(&entry.fragment)
                    .map_err(|error| RequestError::Server(error.to_string()))?;
                row.cells.retain(|cell| named.contains(&cell.column));
                entry.fragment = row.encode();
            }
        }
        Ok(rows)
    }
}
