//! Keeps the [`Protection`] records in step with the schema.

use crate::metadata::protection::{Grants, MaskedColumn, Removal, RemovedTable};
use crate::{Column, Keyspace, Keyspaces, Objects, Protection, Resource, Routines, TableSchema};
use bytes::Bytes;
use quorate_types::Epoch;
use std::sync::Arc;

/// The [size](Removal::bytes) of the removals beyond which the oldest are forgotten.
const REMOVAL_BYTES_MAX: usize = 1 << 20;

impl Protection {
    /// Records the differences that the entry with this epoch has made.
    pub(super) fn follow_schema(
        &mut self,
        epoch: Epoch,
        (keyspaces, routines): (&Keyspaces, &Routines),
        before: Objects<'_>,
    ) {
        let mut removal = Removal {
            epoch,
            ..Removal::default()
        };
        let mut dropped = Vec::new();
        for (name, old) in before.keyspaces {
            let new = keyspaces.get(name);
            if new.is_some_and(|new| Arc::ptr_eq(old, new)) {
                continue;
            }
            if new.is_none() {
                dropped.extend([
                    Resource::Keyspace(name.clone()),
                    Resource::AllTables(name.clone()),
                    Resource::Functions(name.clone()),
                ]);
            }
            for table in old.tables.values() {
                let namesake = new.and_then(|new| new.tables.get(&table.name));
                if namesake.is_none() {
                    dropped.push(Resource::table(name, &table.name));
                }
                let successor = namesake.filter(|new| new.id == table.id);
                if !successor.is_some_and(|new| Arc::ptr_eq(new, table)) {
                    self.follow_table(table, successor.map(Arc::as_ref), &mut removal);
                }
            }
        }
        for (name, new) in keyspaces {
            let old = before.keyspaces.get(name);
            if !old.is_some_and(|old| Arc::ptr_eq(old, new)) {
                self.note_new_tables(new, before.keyspaces);
            }
        }
        let functions = before.routines.keys();
        dropped.extend(
            functions
                .filter(|name| !routines.contains_key(*name))
                .map(|name| Resource::Function(name.clone())),
        );
        if dropped.is_empty() && removal.tables.is_empty() {
            return;
        }
        removal.objects = dropped
            .into_iter()
            .map(|resource| (resource, Grants::new()))
            .collect();
        for (name, role) in before.roles {
            for (resource, permissions) in &role.permissions {
                if let Some(grants) = removal.objects.get_mut(resource) {
                    grants.insert(name.clone(), permissions.clone());
                }
            }
        }
        self.add_removal(removal);
    }

    /// Follows a table that was altered into `new`, or that no longer exists.
    fn follow_table(
        &mut self,
        old: &TableSchema,
        new: Option<&TableSchema>,
        removal: &mut Removal,
    ) {
        if new.is_none() && self.always_sealed.contains(&old.id) {
            Arc::make_mut(&mut self.always_sealed).remove(&old.id);
        }
        if new.is_none() && self.origins.contains_key(&old.id) {
            Arc::make_mut(&mut self.origins).remove(&old.id);
        }
        if old.view.is_some() || old.feed_base_name().is_some() {
            return;
        }
        let is_gone =
            |column: &&Column| new.is_none_or(|new| new.column_by_id(column.id).is_none());
        let gone = old.columns().iter().filter(is_gone);
        let columns: Vec<_> = gone.filter_map(MaskedColumn::of).collect();
        if new.is_none() || !columns.is_empty() {
            removal.tables.push(RemovedTable {
                id: old.id,
                keyspace: old.keyspace.clone(),
                name: old.name.clone(),
                columns,
            });
        }
    }

    fn note_new_tables(&mut self, keyspace: &Keyspace, before: &Keyspaces) {
        for table in keyspace.tables.values() {
            if table.has_masked_key() && before.table_by_id(table.id).is_none() {
                Arc::make_mut(&mut self.always_sealed).insert(table.id);
            }
        }
    }

    /// Forgets only the oldest removals, so that a recorded one is followed by all later ones.
    fn add_removal(&mut self, removal: Removal) {
        let mut bytes = removal.bytes();
        let removals = Arc::make_mut(&mut self.removals);
        let forgotten = removals.iter().rposition(|earlier| {
            bytes += earlier.bytes();
            bytes > REMOVAL_BYTES_MAX
        });
        if let Some(last) = forgotten {
            removals.drain(..=last);
        }
        removals.push(Arc::new(removal));
    }
}

impl Removal {
    /// Returns the bytes of its names and mask arguments, with an allowance for each record. It decides which removals
    /// are kept, so it is a part of the format (**LV1**).
    fn bytes(&self) -> usize {
        const RECORD_BYTES: usize = 32;
        let mut bytes = RECORD_BYTES;
        for table in &self.tables {
            bytes += RECORD_BYTES + table.keyspace.len() + table.name.len();
            for column in &table.columns {
                bytes += RECORD_BYTES + column.name.len() + column.cql_type.len();
                let arguments = column.mask.arguments.iter().flatten();
                bytes += arguments.map(Bytes::len).sum::<usize>();
            }
        }
        for (resource, grants) in &self.objects {
            bytes += RECORD_BYTES + resource.keyspace().map_or(0, str::len);
            bytes += match resource {
                Resource::Table { name, .. } => name.len(),
                Resource::Function(name) => name.to_string().len(),
                _ => 0,
            };
            let roles = grants.keys().map(|role| RECORD_BYTES + role.len());
            bytes += roles.sum::<usize>();
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_removals_are_forgotten_beyond_the_limit() {
        let mut protection = Protection::default();
        let resource = Resource::Keyspace("k".repeat(REMOVAL_BYTES_MAX / 4));
        for epoch in 1..=5 {
            protection.add_removal(Removal {
                epoch: Epoch(epoch),
                tables: Vec::new(),
                objects: [(resource.clone(), Grants::new())].into(),
            });
        }
        let epochs = protection.removals.iter().map(|removal| removal.epoch.0);
        assert!(epochs.eq(3..=5));
    }
}
