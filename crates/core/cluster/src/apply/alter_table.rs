//! ALTER TABLE: adds, drops and renames columns, and sets options. A column that is added again after it was
//! dropped gets a new ID (**S2**), so that its old cells do not reappear.

use super::compatible_types::can_replace;
use super::indexes::check_unindexed;
use super::invalid;
use super::keyspaces::{check_modifiable, missing_table};
use super::schema_rules::schema_rules_of;
use crate::metadata::topology_of;
use crate::schema::TableHead;
use crate::{
    Change, Column, ColumnDefinition, ColumnKind, Constraint, DroppedColumn, Keyspace, Level,
    Metadata, Movement, Property, Refused, TableChange, TableConsistency, TableSchema,
    TransactionalMode,
};
use quorate_data::ColumnId;
use quorate_value::{CqlType, Scalar};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Metadata {
    pub(super) fn alter_table(
        &mut self,
        keyspace: &str,
        table: &str,
        change: &TableChange,
        if_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(keyspace)?;
        let found = self.keyspaces.get(keyspace);
        let found = found.and_then(|within| Some((within, within.tables.get(table)?)));
        let Some((within, old)) = found else {
            return missing_table(keyspace, table, if_exists);
        };
        self.keyspaces.check_is_not_log(keyspace, table)?;
        if old.view.is_some() {
            return invalid(
                "Cannot use ALTER TABLE on a materialized view; use ALTER MATERIALIZED VIEW instead",
            );
        }
        let old = Arc::clone(old);
        let mut altered = within.altered_table(self.level, &old, change)?;
        let old_queue = self.queue.clone();
        let pending = if let TableChange::SetOptions(properties) = change {
            self.defer_options(&old, &mut altered, properties)?
        } else {
            schema_rules_of!(self).check_transactional_mode(&altered, &BTreeMap::new())?;
            None
        };
        if altered == *old && pending.is_none() && self.queue == old_queue {
            return Ok(Change::None);
        }
        altered.epoch = self.epoch;
        let altered_table = Change::TableAltered {
            keyspace: keyspace.to_owned(),
            name: table.to_owned(),
            id: altered.id,
        };
        self.keyspaces
            .alter_views_of(self.epoch, &altered, change)?;
        self.keyspaces.put_table(altered);
        if let Some(pending) = pending {
            self.move_ranges(Movement {
                consistency: BTreeMap::from([(old.id, pending)]),
                ..Movement::default()
            })?;
        }
        Ok(altered_table)
    }

    /// Checks the options that may need a repair first. Returns the consistency option for which a movement must start.
    fn defer_options(
        &mut self,
        old: &TableSchema,
        altered: &mut TableSchema,
        properties: &BTreeMap<String, Property>,
    ) -> Result<Option<TableConsistency>, Refused> {
        schema_rules_of!(self).check_transactional_mode(altered, properties)?;
        let sets_mode = properties.contains_key(TransactionalMode::NAME);
        if sets_mode {
            self.queue.modes.remove(&old.id);
        }
        if !properties.contains_key(TableConsistency::NAME) {
            if !sets_mode {
                return Ok(None);
            }
            let wanted = altered.options.transactional_mode;
            let pending = self.queue.defer_transactional_mode(
                topology_of!(self),
                &self.transactions,
                old,
                altered,
            )?;
            if pending.is_some() {
                self.transactions.enabling.insert(old.id, wanted);
            }
            return Ok(pending);
        }
        self.queue.consistency.remove(&old.id);
        if altered.is_transactional() && !old.is_transactional() {
            return invalid(
                "Set transactional_mode and consistency in separate statements, because each needs its own repair",
            );
        }
        if self.transactions.pending_mode(old.id).is_some()
            && (sets_mode || !Movement::must_queue(self.level, self.movement.as_ref())?)
        {
            Movement::check_none(self.movement.as_ref())?;
            return invalid(old.aborted_mode_message());
        }
        schema_rules_of!(self).check_consistency(&self.keyspaces, altered, properties)?;
        self.queue
            .defer_consistency(topology_of!(self), &self.transactions, old, altered)
    }
}

impl Keyspace {
    /// Returns a table of this keyspace with `change` applied, as if no option needed a repair first.
    fn altered_table(
        &self,
        level: Level,
        old: &TableSchema,
        change: &TableChange,
    ) -> Result<TableSchema, Refused> {
        let mut editor = TableEditor {
            head: old.head(),
            columns: old
                .columns()
                .iter()
                .map(|column| (column.name.clone(), column.clone()))
                .collect(),
            old,
        };
        match change {
            TableChange::AddColumns {
                columns,
                if_not_exists,
            } => editor.add(
                level,
                &self.resolve_columns(columns, level)?,
                *if_not_exists,
            )?,
            TableChange::DropColumns {
                names,
                if_exists,
                at_micros,
            } => editor.drop(names, *if_exists, *at_micros)?,
            TableChange::RenameColumns { renames, if_exists } => {
                editor.rename(renames, *if_exists)?;
            }
            TableChange::SetOptions(properties) => {
                level.check_rate_limit(properties)?;
                level.check_feed_option(properties)?;
                editor.set_options(properties)?;
            }
            TableChange::ConstrainColumn {
                name,
                constraints,
                if_exists,
            } => editor.constrain(name, constraints, *if_exists)?,
            TableChange::MaskColumn {
                name,
                mask,
                if_exists,
            } => match editor.columns.get_mut(name) {
                Some(column) => column.mask.clone_from(mask),
                None if *if_exists => {}
                None => {
                    return invalid(format!(
                        "Column with name '{name}' doesn't exist on table '{}'",
                        old.name
                    ));
                }
            },
        }
        let altered = TableSchema::new(editor.head, editor.columns.into_values().collect());
        level.check_constraints(&altered)?;
        Ok(altered)
    }
}

/// The working copy of a table during an ALTER TABLE.
struct TableEditor<'a> {
    head: TableHead,
    /// By name.
    columns: BTreeMap<String, Column>,
    old: &'a TableSchema,
}

impl TableEditor<'_> {
    fn add(
        &mut self,
        level: Level,
        added: &[ColumnDefinition],
        if_not_exists: bool,
    ) -> Result<(), Refused> {
        if self.old.is_compact {
            return invalid("Cannot add new column to a COMPACT STORAGE table");
        }
        let names: BTreeSet<&String> = added.iter().map(|column| &column.name).collect();
        let last_dropped: BTreeMap<_, _> = self
            .old
            .dropped_columns
            .iter()
            .filter(|dropped| names.contains(&dropped.name))
            .map(|dropped| (&dropped.name, dropped))
            .collect();
        for column in added {
            if self.columns.contains_key(&column.name) {
                if if_not_exists {
                    continue;
                }
                return invalid(format!("Column with name '{}' already exists", column.name));
            }
            self.check_addable(level, column, last_dropped.get(&column.name).copied())?;
            let id = self.head.next_column_id;
            let Some(next) = id.0.checked_add(1) else {
                return invalid(format!(
                    "Table '{}' has used up all {} column ids",
                    self.old.full_name(),
                    u16::MAX
                ));
            };
            self.head.next_column_id = ColumnId(next);
            let added = Column {
                id,
                name: column.name.clone(),
                cql_type: column.cql_type.clone(),
                kind: kind_of(column),
                mask: column.mask.clone(),
                constraints: column.constraints.clone(),
            };
            self.columns.insert(column.name.clone(), added);
        }
        Ok(())
    }

    fn check_addable(
        &self,
        level: Level,
        column: &ColumnDefinition,
        last_dropped: Option<&DroppedColumn>,
    ) -> Result<(), Refused> {
        let name = &column.name;
        if column.is_static && self.old.clustering().is_empty() {
            return invalid(
                "Static columns are only useful (and thus allowed) if the table has at least one clustering column",
            );
        }
        if let Some(dropped) = last_dropped {
            check_compatible(level, column, dropped)?;
        }
        let full_name = self.old.full_name();
        match (self.old.is_counter(), column.cql_type == Scalar::Counter) {
            (true, false) => Err(Refused::Config(format!(
                "{full_name}: Cannot have a non counter column (\"{name}\") in a counter table"
            ))),
            (false, true) => Err(Refused::Config(format!(
                "{full_name}: Cannot have a counter column (\"{name}\") in a non counter table"
            ))),
            _ => Ok(()),
        }
    }

    fn drop(&mut self, names: &[String], if_exists: bool, dropped_at: i64) -> Result<(), Refused> {
        for name in names {
            let Some(column) = self.columns.remove(name) else {
                if if_exists {
                    continue;
                }
                return invalid(format!(
                    "Column {name} was not found in table '{}'",
                    self.old.full_name()
                ));
            };
            if column.is_primary_key() {
                return invalid(format!("Cannot drop PRIMARY KEY column {name}"));
            }
            check_unindexed(self.old, &column, "Cannot drop")?;
            if self.old.is_compact && self.columns.values().all(Column::is_primary_key) {
                return invalid(format!(
                    "Cannot drop the last column {name} of a COMPACT STORAGE table"
                ));
            }
            if let CqlType::UserType(_) = column.cql_type {
                return invalid(format!(
                    "Cannot drop non-frozen column {name} of user type {}",
                    column.cql_type
                ));
            }
            self.head.dropped_columns.push(DroppedColumn {
                name: column.name,
                cql_type: column.cql_type.without_names(),
                kind: column.kind,
                id: column.id,
                dropped_at,
            });
        }
        Ok(())
    }

    fn rename(&mut self, renames: &[(String, String)], if_exists: bool) -> Result<(), Refused> {
        for (from, to) in renames {
            let Some(column) = self.columns.get(from) else {
                if if_exists {
                    continue;
                }
                return invalid(format!(
                    "Column {from} was not found in table {}",
                    self.old.full_name()
                ));
            };
            if !column.is_primary_key() {
                return invalid(format!("Cannot rename non PRIMARY KEY column {from}"));
            }
            check_unindexed(self.old, column, "Can't rename")?;
            if self.columns.contains_key(to) {
                return invalid(format!(
                    "Cannot rename column {from} to {to} in table '{}'; another column with that name already exists",
                    self.old.full_name()
                ));
            }
            if let Some(mut column) = self.columns.remove(from) {
                column.name.clone_from(to);
                self.columns.insert(to.clone(), column);
            }
        }
        Ok(())
    }

    fn constrain(
        &mut self,
        name: &str,
        constraints: &[Constraint],
        if_exists: bool,
    ) -> Result<(), Refused> {
        match self.columns.get_mut(name) {
            Some(column) => column.constraints = constraints.to_vec(),
            None if if_exists => {}
            None => return invalid(format!("Column '{name}' doesn't exist")),
        }
        Ok(())
    }

    fn set_options(&mut self, properties: &BTreeMap<String, Property>) -> Result<(), Refused> {
        if properties.contains_key("id") {
            return Err(Refused::Config("Cannot alter table id.".to_owned()));
        }
        self.head.options = self.head.options.with(properties)?;
        if self.old.is_counter() && self.head.options.default_time_to_live > 0 {
            return invalid("Cannot set default_time_to_live on a table with counters");
        }
        Ok(())
    }
}

fn kind_of(column: &ColumnDefinition) -> ColumnKind {
    if column.is_static {
        ColumnKind::Static
    } else {
        ColumnKind::Regular
    }
}

/// Checks that a column may take the name of a dropped one.
fn check_compatible(
    level: Level,
    column: &ColumnDefinition,
    dropped: &DroppedColumn,
) -> Result<(), Refused> {
    let name = &column.name;
    if dropped.cql_type == Scalar::Counter {
        return invalid(format!(
            "Cannot re-add previously dropped counter column {name}"
        ));
    }
    let new_type = column.cql_type.without_names();
    if !can_replace(&dropped.cql_type, &new_type) {
        return invalid(format!(
            "Cannot add a column '{name}' of type {}, incompatible with previously dropped column '{name}' of type {}",
            column.cql_type, dropped.cql_type
        ));
    }
    if dropped.cql_type != new_type {
        // Older builds refuse this log entry, and all nodes must decide alike (LV1).
        level.require_level(
            Level::COMPATIBLE_TYPES,
            "Adding a dropped column again with another type",
        )?;
    }
    let kind = kind_of(column);
    if dropped.kind != kind {
        let upper = |kind: ColumnKind| kind.name().to_ascii_uppercase();
        return invalid(format!(
            "Cannot re-add previously dropped column '{name}' of kind {}, incompatible with previous kind {}",
            upper(kind),
            upper(dropped.kind)
        ));
    }
    Ok(())
}
