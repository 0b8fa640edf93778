//! CREATE, ALTER and DROP MATERIALIZED VIEW, and the restrictions that views put on changes to their base table.

use super::consistency::check_inherited;
use super::invalid;
use super::schema_rules::{SchemaRules, schema_rules_of};
use crate::metadata::topology_of;
use crate::{
    BehindReason, Change, Column, ColumnDefinition, ColumnKind, Keyspaces, Level, Metadata,
    Property, Refused, TableChange, TableConsistency, TableDefinition, TableDirectory, TableSchema,
    View, ViewChange, ViewDefinition, ViewTest,
};
use quorate_types::{Epoch, HostId, TableId, Token};
use quorate_value::CqlType;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Each view adds a mutation to the writes of its base.
const VIEWS_MAX: usize = 32;

/// The explanation for rejecting a `gc_grace_seconds` of zero on a view or its base table.
const GRACE_IS_NEEDED: &str = "since this value is used to TTL undelivered updates. Setting gc_grace_seconds too low might cause undelivered updates to expire before being replayed.";
/// The explanation for rejecting a default TTL on a view.
const EXPIRES_WITH_BASE: &str = "Data in a materialized view always expire at the same time than the corresponding data in the parent table.";

impl Metadata {
    pub(super) fn change_views(&mut self, change: &ViewChange) -> Result<Change, Refused> {
        if self.level < Level::VIEWS {
            return invalid(format!(
                "Materialized views require format level 3, but the cluster is at level {}: \
                 upgrade all nodes, then run `quorate admin finalize`",
                self.level
            ));
        }
        match change {
            ViewChange::Create {
                definition,
                if_not_exists,
            } => {
                let created = self.keyspaces.create_view(
                    schema_rules_of!(self),
                    definition,
                    *if_not_exists,
                )?;
                if created != Change::None {
                    self.catch_up.renew_late_parts(definition.base, self.epoch);
                }
                Ok(created)
            }
            ViewChange::Alter {
                keyspace,
                name,
                options,
                if_exists,
            } => match self.keyspaces.view_named(keyspace, name) {
                Some(view) => self
                    .keyspaces
                    .alter_view(schema_rules_of!(self), &view, options),
                None => missing_view(keyspace, name, *if_exists),
            },
            ViewChange::Drop {
                keyspace,
                name,
                if_exists,
            } => match self.keyspaces.view_named(keyspace, name) {
                Some(_) => self.remove_table(keyspace, name, false),
                None => missing_view(keyspace, name, *if_exists),
            },
            ViewChange::Built {
                view,
                created,
                through,
            } => self.record_build_progress(*view, *created, *through, &BTreeSet::new()),
            ViewChange::BuiltWithout {
                view,
                created,
                through,
                absent,
            } => self.record_build_progress(*view, *created, *through, absent),
        }
    }

    /// Records the progress of a view build. Two nodes may build concurrently, so the furthest progress wins.
    fn record_build_progress(
        &mut self,
        id: TableId,
        created: Epoch,
        through: Token,
        absent: &BTreeSet<HostId>,
    ) -> Result<Change, Refused> {
        let Some(mut table) = self.table_by_id(id).map(|table| TableSchema::clone(table)) else {
            return Ok(Change::None);
        };
        match &mut table.view {
            Some(view) if view.created == created && view.built_through < Some(through) => {
                Arc::make_mut(view).built_through = Some(through);
            }
            Some(_) | None => return Ok(Change::None),
        }
        self.catch_up
            .leave_behind(topology_of!(self), id, absent, BehindReason::ViewBuild)?;
        self.keyspaces.put_table(table);
        Ok(Change::ViewBuilt)
    }
}

impl TableDirectory {
    fn check_base(&self, base: &TableSchema, name: &str) -> Result<(), Refused> {
        if base.is_counter() {
            return invalid("Materialized views are not supported on counter tables");
        }
        if base.feed_base_name().is_some() {
            return invalid(base.read_only_log_message());
        }
        if base.view.is_some() {
            return invalid(
                "Materialized views cannot be created against other materialized views",
            );
        }
        if base.options.gc_grace_seconds == 0 {
            return invalid(format!(
                "Cannot create materialized view '{name}' for base table '{}' with gc_grace_seconds of 0, {GRACE_IS_NEEDED}",
                base.name
            ));
        }
        if self.views_of(base.id).len() >= VIEWS_MAX {
            return invalid(format!(
                "Table {} has reached the limit of {VIEWS_MAX} materialized views",
                base.full_name()
            ));
        }
        Ok(())
    }

    /// Rejects DROP TABLE of a view, or of a table that has views.
    pub(super) fn check_no_views(&self, table: &TableSchema) -> Result<(), Refused> {
        if table.view.is_some() {
            return invalid(
                "Cannot use DROP TABLE on a materialized view. Please use DROP MATERIALIZED VIEW instead.",
            );
        }
        let views = self.views_of(table.id).iter();
        let names: Vec<&str> = views.map(|view| view.name.as_str()).collect();
        if names.is_empty() {
            return Ok(());
        }
        invalid(format!(
            "Cannot drop a table when materialized views still depend on it ({})",
            names.join(", ")
        ))
    }
}

impl Keyspaces {
    fn view_named(&self, keyspace: &str, name: &str) -> Option<Arc<TableSchema>> {
        let table = self.table(keyspace, name).ok()?;
        table.view.is_some().then(|| Arc::clone(table))
    }

    fn create_view(
        &mut self,
        rules: SchemaRules<'_>,
        definition: &ViewDefinition,
        if_not_exists: bool,
    ) -> Result<Change, Refused> {
        let name = &definition.name;
        let Some(base) = self.table_by_id(definition.base).cloned() else {
            return invalid(format!("The base table of '{name}' has been dropped"));
        };
        let keyspace = base.keyspace.clone();
        match self.table(&keyspace, name).map(|known| &known.view) {
            Err(_) => {}
            Ok(None) => {
                return invalid(format!(
                    "Cannot create materialized view '{name}' - a table with the same name already exists"
                ));
            }
            Ok(Some(_)) if if_not_exists => return Ok(Change::None),
            Ok(Some(_)) => {
                let table = Some(name.clone());
                return Err(Refused::AlreadyExists { keyspace, table });
            }
        }
        self.directory().check_base(&base, name)?;
        let selected = selected_columns(definition, &base)?;
        check_key(definition, &base, &selected)?;
        check_conditions(definition, &base)?;
        let table = table_definition(definition, &base, &selected);
        let table = rules.new_table(self, &table)?;
        super::transactions::check_view_has_no_mode(&table)?;
        if definition.options.contains_key(TableConsistency::NAME) {
            check_inherited(&table, &base.options.consistency)?;
        }
        if table.options.default_time_to_live > 0 {
            return invalid(format!(
                "Cannot set default_time_to_live for a materialized view. {EXPIRES_WITH_BASE}"
            ));
        }
        check_grace(&table, "a materialized view")?;
        rules.check_table_limit(self)?;
        rules.check_id_is_free(self, table.id)?;
        let mut head = table.head();
        head.next_column_id = base.next_column_id;
        head.options.consistency = base.options.consistency;
        head.view = Some(Arc::new(View {
            base: base.id,
            base_name: base.name.clone(),
            created: rules.epoch,
            has_all_columns: definition.selected.is_none(),
            conditions: definition.conditions.clone(),
            built_through: None,
        }));
        let columns = table.columns().iter();
        let columns = columns.filter_map(|own| Some(as_kind(base.column(&own.name)?, own.kind)));
        self.put_table(TableSchema::new(head, columns.collect()));
        Ok(Change::TableCreated {
            keyspace,
            name: table.name.clone(),
            id: table.id,
        })
    }

    fn alter_view(
        &mut self,
        rules: SchemaRules<'_>,
        view: &TableSchema,
        options: &BTreeMap<String, Property>,
    ) -> Result<Change, Refused> {
        let mut altered = view.clone();
        altered.options = view.options.with(options)?;
        rules.level.check_rate_limit(options)?;
        rules.level.check_feed_option(options)?;
        rules.check_consistency(self, &altered, options)?;
        rules.check_transactional_mode(&altered, options)?;
        check_inherited(&altered, &view.options.consistency)?;
        check_grace(&altered, "a materialized view")?;
        if altered.options.default_time_to_live > 0 {
            return invalid(format!(
                "Forbidden default_time_to_live detected for a materialized view. {EXPIRES_WITH_BASE} default_time_to_live must be set to zero, see CASSANDRA-12868 for more information"
            ));
        }
        if altered == *view {
            return Ok(Change::None);
        }
        altered.epoch = rules.epoch;
        self.put_table(altered);
        Ok(Change::TableAltered {
            keyspace: view.keyspace.clone(),
            name: view.name.clone(),
            id: view.id,
        })
    }

    /// Propagates an ALTER TABLE to the table's views (**VW1**), or rejects it if the views cannot follow.
    pub(super) fn alter_views_of(
        &mut self,
        epoch: Epoch,
        base: &TableSchema,
        change: &TableChange,
    ) -> Result<(), Refused> {
        let views = self.directory().views_of(base.id).to_vec();
        let Some(old) = self.table_by_id(base.id).filter(|_| !views.is_empty()) else {
            return Ok(());
        };
        if let TableChange::DropColumns { names, .. } = change
            && let Some(name) = names.iter().find(|name| old.column(name).is_some())
        {
            return invalid(format!(
                "Cannot drop column {name} on base table {} with materialized views",
                base.name
            ));
        }
        check_grace(base, "the base table of a materialized view")?;
        for table in views {
            let has_all = table.view.as_ref().is_some_and(|view| view.has_all_columns);
            let columns = base.columns().iter().filter_map(|column| {
                let is_taken = has_all && column.kind == ColumnKind::Regular;
                let known = table.column_by_id(column.id).map(|own| own.kind);
                let kind = known.or(is_taken.then_some(ColumnKind::Regular))?;
                Some(as_kind(column, kind))
            });
            let mut head = table.head();
            (head.epoch, head.next_column_id) = (epoch, base.next_column_id);
            head.options.consistency = base.options.consistency;
            self.put_table(TableSchema::new(head, columns.collect()));
        }
        Ok(())
    }
}

fn missing_view(keyspace: &str, name: &str, if_exists: bool) -> Result<Change, Refused> {
    if if_exists {
        return Ok(Change::None);
    }
    invalid(format!(
        "Materialized view '{keyspace}.{name}' doesn't exist"
    ))
}

fn check_grace(table: &TableSchema, what: &str) -> Result<(), Refused> {
    if table.options.gc_grace_seconds > 0 {
        return Ok(());
    }
    invalid(format!(
        "Cannot alter gc_grace_seconds of {what} to 0, {GRACE_IS_NEEDED}"
    ))
}

fn as_kind(column: &Column, kind: ColumnKind) -> Column {
    Column {
        kind,
        constraints: Vec::new(),
        ..column.clone()
    }
}

fn key_of(definition: &ViewDefinition) -> impl Iterator<Item = &String> {
    let partition_key = definition.partition_key.iter();
    partition_key.chain(&definition.clustering)
}

/// Returns the base columns that the view selects, by name.
fn selected_columns<'t>(
    definition: &ViewDefinition,
    base: &'t TableSchema,
) -> Result<BTreeMap<&'t str, &'t Column>, Refused> {
    let named = |name: &String| match base.column(name) {
        Some(column) => Ok(column),
        None => invalid(format!(
            "Undefined column name {name} in table {}",
            base.full_name()
        )),
    };
    let columns: Vec<&Column> = match &definition.selected {
        None => base.columns().iter().collect(),
        Some(names) => names.iter().map(named).collect::<Result<_, _>>()?,
    };
    if let Some(column) = columns.iter().find(|column| column.is_static()) {
        return invalid(format!(
            "Cannot include static column '{}' in materialized view '{}'",
            column.name, definition.name
        ));
    }
    let by_name = columns.into_iter().map(|column| (&*column.name, column));
    Ok(by_name.collect())
}

/// Checks that the view's key has all of the base table's key columns and at most one other. Each base row then
/// maps to one view row, determined by a single cell.
fn check_key(
    definition: &ViewDefinition,
    base: &TableSchema,
    selected: &BTreeMap<&str, &Column>,
) -> Result<(), Refused> {
    let view = &definition.name;
    let (mut key, mut others) = (BTreeSet::new(), Vec::new());
    for name in key_of(definition) {
        let Some(column) = selected.get(name.as_str()) else {
            return invalid(format!(
                "Unknown column '{name}' referenced in PRIMARY KEY for materialized view '{view}'"
            ));
        };
        if !key.insert(name) {
            return invalid(format!(
                "Duplicate column '{name}' in PRIMARY KEY clause for materialized view '{view}'"
            ));
        }
        if column.cql_type.is_multi_cell() {
            let kind = match column.cql_type {
                CqlType::UserType(_) => "user-defined",
                _ => "collection",
            };
            return invalid(format!(
                "Invalid non-frozen {kind} type '{}' for PRIMARY KEY column '{name}'",
                column.cql_type
            ));
        }
        others.extend((!column.is_primary_key()).then_some(name.as_str()));
    }
    let ordered = definition.clustering_order.iter().map(|(name, _)| name);
    if !definition.clustering_order.is_empty() && !ordered.eq(&definition.clustering) {
        return invalid(
            "Clustering key columns must exactly match columns in CLUSTERING ORDER BY directive",
        );
    }
    let of_base = base.partition_key().iter().chain(base.clustering());
    let missing = of_base.filter(|column| !key.contains(&column.name));
    let missing: Vec<&str> = missing.map(|column| column.name.as_str()).collect();
    if !missing.is_empty() {
        return invalid(format!(
            "Cannot create materialized view '{view}' without primary key columns {} from base table '{}'",
            missing.join(", "),
            base.name
        ));
    }
    if others.len() > 1 {
        return invalid(format!(
            "Cannot include more than one non-primary key column in materialized view primary key (got {})",
            others.join(", ")
        ));
    }
    Ok(())
}

/// Checks that the WHERE clause restricts every key column of the view, and filters by value only on the base
/// table's key. Those values never change, and are all that a write without a read knows.
fn check_conditions(definition: &ViewDefinition, base: &TableSchema) -> Result<(), Refused> {
    let (mut restricted, mut illegal) = (BTreeSet::new(), BTreeSet::new());
    for condition in &definition.conditions {
        for id in &condition.columns {
            let Some(column) = base.column_by_id(*id) else {
                return invalid("A column of the WHERE clause has been dropped");
            };
            restricted.insert(&column.name);
            if condition.test != ViewTest::NotNull && !column.is_primary_key() {
                illegal.insert(column.name.as_str());
            }
        }
    }
    let free = key_of(definition).filter(|name| !restricted.contains(name));
    let free: Vec<&str> = free.map(String::as_str).collect();
    if !free.is_empty() {
        return invalid(format!(
            "Primary key columns {} must be restricted with 'IS NOT NULL' or otherwise",
            free.join(", ")
        ));
    }
    if !illegal.is_empty() {
        return invalid(format!(
            "Non-primary key columns can only be restricted with 'IS NOT NULL' (got: {} restricted illegally)",
            Vec::from_iter(illegal).join(", ")
        ));
    }
    Ok(())
}

/// The view as a table. Where no order is written, columns keep that of the base.
fn table_definition(
    definition: &ViewDefinition,
    base: &TableSchema,
    selected: &BTreeMap<&str, &Column>,
) -> TableDefinition {
    let columns = selected.values().map(|column| ColumnDefinition {
        name: column.name.clone(),
        cql_type: column.cql_type.clone(),
        is_static: false,
        mask: None,
        constraints: Vec::new(),
    });
    let mut clustering_order = definition.clustering_order.clone();
    if clustering_order.is_empty() {
        let is_descending = |name| base.column(name).is_some_and(Column::is_descending);
        let clustering = definition.clustering.iter();
        clustering_order.extend(clustering.map(|name| (name.clone(), is_descending(name))));
    }
    TableDefinition {
        id: definition.id,
        keyspace: base.keyspace.clone(),
        name: definition.name.clone(),
        columns: columns.collect(),
        partition_key: definition.partition_key.clone(),
        clustering: definition.clustering.clone(),
        clustering_order,
        options: definition.options.clone(),
        is_compact: false,
    }
}
