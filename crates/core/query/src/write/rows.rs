//! Builds the mutations of a bound statement: liveness markers, cells and tombstones.

use super::spill::Spill;
use super::{Assigned, Found, ModifyPlan, Stamp};
use crate::error::invalid;
use crate::expr::Scope;
use crate::restrict::{KeyProduct, Prefix, StatementKind, clustering_prefixes};
use crate::sizes::ENTRY_BYTES;
use bytes::Bytes;
use quorate_data::key::{header_suffix, row_suffix, static_suffix};
use quorate_data::spelling::{KeySpelling, Origin};
use quorate_data::{Cell, CellState, ColumnId, Liveness, Mutation, Row, Slice, Tombstone};
use quorate_types::RequestError;
use std::borrow::Cow;

/// The clustering key of a written row.
struct WrittenKey {
    framed: Bytes,
    spelling: Option<KeySpelling>,
}

impl Stamp {
    pub(super) const fn tombstone(self) -> Tombstone {
        Tombstone {
            deleted_at: self.timestamp,
            local_deletion_secs: self.now.0,
        }
    }

    /// Returns the tombstone for replacing a collection. It is older than the new elements, so it does not delete them.
    pub(super) const fn tombstone_of_older(self) -> Tombstone {
        Tombstone {
            deleted_at: self.timestamp.saturating_sub(1),
            ..self.tombstone()
        }
    }

    /// Returns a cell with `value`, or a tombstone if `value` is `None`.
    #[inline]
    pub(super) fn cell(self, column: ColumnId, path: Option<Bytes>, value: Option<Bytes>) -> Cell {
        let state = match (value, self.expiring) {
            (None, _) => CellState::Tombstone {
                local_deletion_secs: self.now.0,
            },
            (Some(value), None) => CellState::Live(value),
            (Some(value), Some(expiring)) => CellState::Expiring(value, expiring),
        };
        Cell {
            column,
            path,
            timestamp: self.timestamp,
            state,
        }
    }
}

impl ModifyPlan {
    pub(super) fn mutations(
        &self,
        stamp: Stamp,
        scope: &mut Scope<'_>,
        found: &Found,
    ) -> Result<Vec<Mutation>, RequestError> {
        let keys = self.clause.partitions.keys(&self.table, scope)?;
        if self.kind == StatementKind::Delete && self.statics.is_empty() && self.regulars.is_empty()
        {
            return self.deletions(keys, stamp, scope);
        }
        let rows = self.written_keys(stamp, scope)?;
        if self.needs_rows() {
            return self.read_dependent_mutations(&keys, &rows, stamp, scope, found);
        }
        let mut static_spill = Spill::default();
        let mut static_row =
            self.changed_statics(rows.len(), stamp, scope, None, Some(&mut static_spill))?;
        let static_spill = static_spill.finish(scope.budget)?;
        let mut spill = Spill::default();
        let mut row = changed(&self.regulars, stamp, scope, None, Some(&mut spill))?;
        let spill = spill.finish(scope.budget)?;
        if self.is_increment() {
            sum_increments(&mut static_row);
            sum_increments(&mut row);
        }
        // Rows of a compact table have no liveness marker, unless the table has no regular columns.
        let has_liveness = !self.table.is_compact || self.table.regulars().is_empty();
        if self.kind == StatementKind::Insert && self.writes_rows && has_liveness {
            row.liveness = Some(Liveness {
                timestamp: stamp.timestamp,
                expiring: stamp.expiring,
            });
        }
        let writes_row = !row.is_empty();
        // Limit the total size: the static row is repeated for each key, and the values for each row.
        let static_bytes = static_row.value_bytes() + static_spill.as_ref().map_or(0, Bytes::len);
        let row_bytes = row.value_bytes() + spill.as_ref().map_or(0, Bytes::len);
        KeyProduct::ONE
            .times(keys.iter().map(|key| key.len() + static_bytes))?
            .times(
                rows.iter()
                    .map(|clustering| clustering.framed.len() + row_bytes),
            )?;
        let rows_bytes: usize = rows
            .iter()
            .map(|clustering| clustering.framed.len() + encoded_bytes(&row, row_bytes))
            .sum();
        scope.budget.charge_each(
            keys.len(),
            encoded_bytes(&static_row, static_bytes) + rows_bytes,
        )?;
        // An empty IN on a clustering column selects no row. The static row is then not written either.
        let names_rows = !rows.is_empty() || !self.writes_rows;
        let mutations = keys.into_iter().map(|key| {
            let mut mutation = self.mutation(key);
            if !static_row.is_empty() && names_rows {
                mutation.insert(static_suffix(), &static_row);
                if let Some(cells) = &static_spill {
                    mutation.insert_encoded(static_suffix(), cells.clone());
                }
            }
            if writes_row {
                for clustering in &rows {
                    self.insert_row(&mut mutation, clustering, &row);
                    if let Some(cells) = &spill {
                        mutation.insert_encoded(row_suffix(&clustering.framed), cells.clone());
                    }
                }
            }
            mutation
        });
        Ok(mutations.filter(|m| !m.entries.is_empty()).collect())
    }

    /// Adds a row to a mutation, with the spelling of its key.
    #[inline]
    fn insert_row(&self, mutation: &mut Mutation, key: &WrittenKey, row: &Row) {
        let suffix = row_suffix(&key.framed);
        let Some(spelling) = &key.spelling else {
            return mutation.insert(suffix, row);
        };
        let origin = if self.kind == StatementKind::Insert {
            Origin::Insert
        } else {
            Origin::Update
        };
        let mut row = row.clone();
        spelling.add_to(&mut row, origin);
        mutation.insert(suffix, &row);
    }

    fn written_keys(
        &self,
        stamp: Stamp,
        scope: &mut Scope<'_>,
    ) -> Result<Vec<WrittenKey>, RequestError> {
        if !self.writes_rows {
            return Ok(Vec::new());
        }
        let keys = self
            .named_prefixes(scope)?
            .into_iter()
            .map(|mut prefix| WrittenKey {
                spelling: if stamp.keeps_spelling {
                    prefix.spelling.take()
                } else {
                    None
                },
                framed: prefix.into_row(),
            });
        Ok(keys.collect())
    }

    /// Returns the static row. As in Cassandra, increments and list additions apply once for each row that is named.
    #[inline]
    fn changed_statics(
        &self,
        rows: usize,
        stamp: Stamp,
        scope: &mut Scope<'_>,
        before: Option<&Row>,
        spill: Option<&mut Spill>,
    ) -> Result<Row, RequestError> {
        let mut row = changed(&self.statics, stamp, scope, before, spill)?;
        if rows > 1 && self.statics.iter().any(|one| !one.change.is_pure()) {
            KeyProduct::ONE.times(std::iter::repeat_n(row.value_bytes(), rows))?;
            for _ in 1..rows {
                scope
                    .budget
                    .charge_each(self.statics.len(), 2 * size_of::<Cell>())?;
                let again = changed(&self.statics, stamp, scope, before, None)?;
                row.cells.extend(again.cells);
            }
        }
        Ok(row)
    }

    /// Returns the framed clusterings of the rows that are written.
    pub(super) fn written_clusterings(
        &self,
        scope: &mut Scope<'_>,
    ) -> Result<Vec<Bytes>, RequestError> {
        if !self.writes_rows {
            return Ok(Vec::new());
        }
        self.named_clusterings(scope)
    }

    /// Returns the framed clusterings of the rows that WHERE selects, whether or not they are written.
    pub(super) fn named_clusterings(
        &self,
        scope: &mut Scope<'_>,
    ) -> Result<Vec<Bytes>, RequestError> {
        Ok(self
            .named_prefixes(scope)?
            .into_iter()
            .map(Prefix::into_row)
            .collect())
    }

    fn named_prefixes(&self, scope: &mut Scope<'_>) -> Result<Vec<Prefix>, RequestError> {
        let prefixes = clustering_prefixes(&self.table, &self.clause, scope)?;
        if let [only] = self.table.clustering()
            && self.table.is_compact
            && prefixes.iter().any(Prefix::is_empty)
        {
            return Err(invalid(format!(
                "Invalid empty or null value for column {}",
                only.name
            )));
        }
        Ok(prefixes)
    }

    /// Builds the mutations row by row, for changes that depend on the existing rows in `found`.
    fn read_dependent_mutations(
        &self,
        keys: &[Bytes],
        rows: &[WrittenKey],
        stamp: Stamp,
        scope: &mut Scope<'_>,
        found: &Found,
    ) -> Result<Vec<Mutation>, RequestError> {
        let mut mutations = Vec::with_capacity(keys.len());
        // An index can refer to an element that the same statement adds to a new row.
        let empty = Row::default();
        for key in keys {
            let mut mutation = self.mutation(key.clone());
            let before = found.static_row(self.table.id, key).or(Some(&empty));
            let static_row = self.changed_statics(rows.len(), stamp, scope, before, None)?;
            if !static_row.is_empty() && (!rows.is_empty() || !self.writes_rows) {
                scope
                    .budget
                    .charge(encoded_bytes(&static_row, static_row.value_bytes()))?;
                mutation.insert(static_suffix(), &static_row);
            }
            for clustering in rows {
                let before = found
                    .row(self.table.id, key, &clustering.framed)
                    .or(Some(&empty));
                let mark = scope.budget.used();
                let row = changed(&self.regulars, stamp, scope, before, None)?;
                scope.budget.keep(
                    mark,
                    clustering.framed.len() + encoded_bytes(&row, row.value_bytes()),
                )?;
                if !row.is_empty() {
                    self.insert_row(&mut mutation, clustering, &row);
                }
            }
            if !mutation.entries.is_empty() {
                mutations.push(mutation);
            }
        }
        Ok(mutations)
    }

    fn mutation(&self, key: Bytes) -> Mutation {
        Mutation::new(self.table.id, self.table.epoch, key)
    }

    /// Returns the ranges of rows that the statement deletes. There are none if it names each of its rows.
    pub(super) fn deleted_ranges(&self, scope: &mut Scope<'_>) -> Result<Vec<Slice>, RequestError> {
        let deletes_ranges = self.kind == StatementKind::Delete
            && self.statics.is_empty()
            && self.regulars.is_empty()
            && self.clause.clustering_points() != self.table.clustering().len();
        if !deletes_ranges {
            Ok(Vec::new())
        } else if self.clause.clustering.is_empty() {
            Ok(vec![Slice::everything()])
        } else {
            self.clause.slices(&self.table, scope)
        }
    }

    /// Builds the mutations of a DELETE without columns, which deletes partitions, ranges or rows.
    fn deletions(
        &self,
        keys: Vec<Bytes>,
        stamp: Stamp,
        scope: &mut Scope<'_>,
    ) -> Result<Vec<Mutation>, RequestError> {
        let deletion = Row {
            deletion: Some(stamp.tombstone()),
            ..Row::default()
        };
        if self.clause.clustering.is_empty() {
            let whole = keys.into_iter().map(|key| {
                let mut mutation = self.mutation(key);
                mutation.insert(header_suffix(), &deletion);
                mutation
            });
            return Ok(whole.collect());
        }
        let slices = self.clause.slices(&self.table, scope)?;
        KeyProduct::ONE
            .times(keys.iter().map(Bytes::len))?
            .times(slices.iter().map(|_| 0))?;
        let slices_bytes = slices
            .iter()
            .map(|slice| ENTRY_BYTES + slice.start.0.len() + slice.end.0.len());
        scope.budget.charge_each(keys.len(), slices_bytes.sum())?;
        let mutations = keys.into_iter().map(|key| {
            let mut mutation = self.mutation(key);
            for slice in &slices {
                delete_slice(&mut mutation, slice, &deletion, stamp.tombstone());
            }
            mutation
        });
        Ok(mutations.filter(|m| !m.entries.is_empty()).collect())
    }
}

/// Returns the memory of an encoded row, given its [`Row::value_bytes`].
const fn encoded_bytes(row: &Row, value_bytes: usize) -> usize {
    ENTRY_BYTES + value_bytes + 16 * (row.cells.len() + row.column_deletions.len())
}

fn delete_slice(mutation: &mut Mutation, slice: &Slice, deletion: &Row, tombstone: Tombstone) {
    match slice.as_point() {
        Some(row) => mutation.insert(row_suffix(&row), deletion),
        None => mutation.insert_range_tombstone(slice, tombstone),
    }
}

/// Adds up the increments of each counter. Encoding the row would keep only the greatest.
fn sum_increments(row: &mut Row) {
    let delta = |cell: &Cell| match &cell.state {
        CellState::Live(value) => value[..].try_into().map_or(0, i64::from_be_bytes),
        CellState::Expiring(..) | CellState::Tombstone { .. } => 0,
    };
    row.cells.sort_by_key(|cell| cell.column);
    row.cells.dedup_by(|next, sum| {
        let is_same = next.column == sum.column;
        if is_same {
            let total = delta(sum).wrapping_add(delta(next));
            sum.state = CellState::Live(Bytes::copy_from_slice(&total.to_be_bytes()));
        }
        is_same
    });
}

/// Inserts a cell into a row, replacing any cell with the same column and path.
fn replace(row: &mut Row, cell: &Cell) {
    let compare = |known: &Cell| (known.column, &known.path).cmp(&(cell.column, &cell.path));
    match row.cells.binary_search_by(compare) {
        Ok(found) => {
            if let Some(known) = row.cells.get_mut(found) {
                *known = cell.clone();
            }
        }
        Err(between) => row.cells.insert(between, cell.clone()),
    }
}

/// Returns a row with the cells and tombstones that the assignments write.
fn changed(
    assigned: &[Assigned],
    stamp: Stamp,
    scope: &mut Scope<'_>,
    before: Option<&Row>,
    mut spill: Option<&mut Spill>,
) -> Result<Row, RequestError> {
    let mut row = Row {
        cells: Vec::with_capacity(assigned.len()),
        ..Row::default()
    };
    let mut before = before.map(Cow::Borrowed);
    for Assigned { column, change } in assigned {
        let written = row.cells.len();
        let spill = spill.as_deref_mut();
        change.write(*column, stamp, scope, before.as_deref(), &mut row, spill)?;
        if let Some(before) = &mut before {
            // Later operations on the same list must see this change.
            for cell in row.cells.iter().skip(written) {
                scope.budget.work(before.cells.len())?;
                replace(before.to_mut(), cell);
            }
        }
    }
    row.column_deletions.sort_by_key(|(column, _)| *column);
    row.column_deletions.dedup_by_key(|(column, _)| *column);
    Ok(row)
}
