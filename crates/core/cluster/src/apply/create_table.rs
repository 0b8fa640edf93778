//! CREATE TABLE: validates a table definition and builds its schema.

use super::keyspaces::check_modifiable;
use super::schema_rules::SchemaRules;
use super::{invalid, is_plain_name};
use crate::schema::TableHead;
use crate::{
    Change, Column, ColumnDefinition, ColumnKind, DroppedColumns, Keyspace, Keyspaces, Property,
    Refused, TableDefinition, TableOptions, TableSchema,
};
use quorate_data::ColumnId;
use quorate_types::{Epoch, TableId};
use quorate_value::{CqlType, Scalar};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The maximum number of tables. Each costs every node memory and an open file, and slows every schema change.
pub(super) const TABLES_MAX: usize = 2_500;
/// The same limit below [`Level::MANY_TABLES`](crate::Level::MANY_TABLES).
const LEGACY_TABLES_MAX: usize = 1_000;
/// A table's name is at most this long.
const TABLE_NAME_CHARS_MAX: usize = 222;

impl SchemaRules<'_> {
    /// Builds the schema of a new table or view. One with an explicit ID counts as truncated at its creation, because a
    /// node may still store the rows of a dropped table with that ID.
    pub(super) fn new_table(
        &self,
        keyspaces: &Keyspaces,
        definition: &TableDefinition,
    ) -> Result<TableSchema, Refused> {
        let mut table = TableSchema::from_definition(definition, self.epoch)?;
        self.level.check_rate_limit(&definition.options)?;
        self.level.check_feed_option(&definition.options)?;
        self.check_consistency(keyspaces, &table, &definition.options)?;
        self.check_transactional_mode(&table, &definition.options)?;
        if self.level >= crate::Level::BACKUPS && definition.options.contains_key("id") {
            table.truncated = self.epoch;
        }
        Ok(table)
    }

    pub(super) fn check_table_limit(&self, keyspaces: &Keyspaces) -> Result<(), Refused> {
        let limit = if self.level < crate::Level::MANY_TABLES {
            LEGACY_TABLES_MAX
        } else {
            TABLES_MAX
        };
        if keyspaces.directory().table_count() >= limit {
            return invalid(format!(
                "Cannot create the table: the cluster has reached the limit of {limit} tables"
            ));
        }
        Ok(())
    }

    /// Rejects an ID that is in use, because two tables with one ID would share their rows.
    pub(super) fn check_id_is_free(
        &self,
        keyspaces: &Keyspaces,
        id: TableId,
    ) -> Result<(), Refused> {
        if id.is_feed_log() && self.level >= crate::Level::FEEDS {
            return invalid(format!(
                "Table id {id} is reserved for the log of a change feed"
            ));
        }
        let own = [
            self.transactions.system_tables(),
            self.backups.staging_schemas(),
        ]
        .concat();
        let mut others = own.iter().chain(keyspaces.table_by_id(id));
        match others.find(|other| other.id == id) {
            None => Ok(()),
            Some(other) => invalid(format!(
                "Table id {id} belongs to table {}",
                other.full_name()
            )),
        }
    }
}

impl Keyspaces {
    fn keyspace_of(&self, definition: &TableDefinition) -> Result<&Keyspace, Refused> {
        match self.get(&definition.keyspace) {
            Some(keyspace) => Ok(keyspace),
            None => invalid(format!("Keyspace '{}' doesn't exist", definition.keyspace)),
        }
    }

    /// Puts a new or changed table in its keyspace.
    pub(super) fn put_table(&mut self, table: TableSchema) {
        let keyspace = self
            .get_mut(&table.keyspace)
            .expect("the caller found the keyspace");
        Arc::make_mut(keyspace)
            .tables
            .insert(table.name.clone(), Arc::new(table));
    }

    pub(super) fn create_table(
        &mut self,
        rules: SchemaRules<'_>,
        definition: &TableDefinition,
        if_not_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(&definition.keyspace)?;
        let keyspace = self.keyspace_of(definition)?;
        if keyspace.tables.contains_key(&definition.name) {
            if if_not_exists {
                return Ok(Change::None);
            }
            return Err(Refused::AlreadyExists {
                keyspace: definition.keyspace.clone(),
                table: Some(definition.name.clone()),
            });
        }
        rules.check_table_limit(self)?;
        self.add_table(rules, definition)
    }

    /// Adds a table whose name is not in use, regardless of the limit on the number of tables.
    pub(super) fn add_table(
        &mut self,
        rules: SchemaRules<'_>,
        definition: &TableDefinition,
    ) -> Result<Change, Refused> {
        let keyspace = self.keyspace_of(definition)?;
        let definition = TableDefinition {
            columns: keyspace.resolve_columns(&definition.columns, rules.level)?,
            ..definition.clone()
        };
        let table = rules.new_table(self, &definition)?;
        rules.level.check_constraints(&table)?;
        rules.check_id_is_free(self, table.id)?;
        let change = Change::TableCreated {
            keyspace: table.keyspace.clone(),
            name: table.name.clone(),
            id: table.id,
        };
        self.put_table(table);
        Ok(change)
    }
}

impl TableSchema {
    /// Builds the schema for a CREATE TABLE, or returns the reason for refusing it. Column IDs follow the order of
    /// `SELECT *`.
    pub fn from_definition(definition: &TableDefinition, epoch: Epoch) -> Result<Self, Refused> {
        check_name(&definition.keyspace, &definition.name)?;
        let declared = declared_columns(definition)?;
        let (id, options) = id_and_options(definition)?;
        let mut columns = primary_key_columns(definition, &declared)?;
        let key: BTreeSet<&String> = columns.iter().map(|column| &column.name).collect();
        let others = other_columns(&key, &declared);
        columns.extend(others);
        check_statics_and_counters(definition, &columns, &options)?;
        if definition.is_compact {
            check_compact(definition, &columns)?;
        }
        let count = columns.len();
        let Ok(next_column_id) = u16::try_from(count) else {
            return invalid(format!(
                "Table '{}' declares {count} columns, more than the {} that a table can have",
                definition.name,
                u16::MAX
            ));
        };
        for (id, column) in (0..next_column_id).zip(&mut columns) {
            column.id = ColumnId(id);
        }
        let head = TableHead {
            id,
            keyspace: definition.keyspace.clone(),
            name: definition.name.clone(),
            epoch,
            truncated: Epoch::NONE,
            options,
            dropped_columns: DroppedColumns::default(),
            next_column_id: ColumnId(next_column_id),
            is_compact: definition.is_compact,
            indexes: Vec::new(),
            view: None,
        };
        Ok(Self::new(head, columns))
    }
}

pub(super) fn check_name(keyspace: &str, name: &str) -> Result<(), Refused> {
    if !is_plain_name(name) {
        return Err(Refused::Config(format!(
            "{keyspace}.{name}: Table name must not be empty or not contain non-alphanumeric-underscore characters (got \"{name}\")"
        )));
    }
    let chars = name.len();
    if chars > TABLE_NAME_CHARS_MAX {
        return Err(Refused::Config(format!(
            "{keyspace}.{name}: Table name must not be more than {TABLE_NAME_CHARS_MAX} characters long (got {chars} characters for \"{name}\")"
        )));
    }
    Ok(())
}

fn declared_columns(
    definition: &TableDefinition,
) -> Result<BTreeMap<&str, &ColumnDefinition>, Refused> {
    let mut declared = BTreeMap::new();
    for column in &definition.columns {
        if declared.insert(column.name.as_str(), column).is_some() {
            return invalid(format!(
                "Duplicate column '{}' declaration for table '{}'",
                column.name, definition.name
            ));
        }
    }
    if definition.partition_key.is_empty() {
        return invalid(format!(
            "No PRIMARY KEY specifed for table '{}' (exactly one required)",
            definition.name
        ));
    }
    Ok(declared)
}

/// The property `id` names the table's id; all others are options.
fn id_and_options(definition: &TableDefinition) -> Result<(TableId, TableOptions), Refused> {
    let mut properties: BTreeMap<String, Property> = definition.options.clone();
    let id = match properties.remove("id") {
        None => definition.id,
        Some(property) => match Uuid::parse_str(property.text("id")?) {
            Ok(id) => TableId(id),
            Err(_) => return Err(Refused::Config("Invalid table id".to_owned())),
        },
    };
    Ok((id, TableOptions::default().with(&properties)?))
}

/// The columns of the primary key in order; ids are given later.
fn primary_key_columns(
    definition: &TableDefinition,
    declared: &BTreeMap<&str, &ColumnDefinition>,
) -> Result<Vec<Column>, Refused> {
    let descending = clustering_directions(definition)?;
    let partition = definition.partition_key.iter().enumerate();
    let clustering = definition.clustering.iter().enumerate();
    let kinds = partition
        .map(|(index, name)| (name, ColumnKind::PartitionKey(index)))
        .chain(clustering.map(|(index, name)| {
            let descending = descending.get(name.as_str()).copied().unwrap_or(false);
            (name, ColumnKind::Clustering { index, descending })
        }));
    let mut seen = BTreeSet::new();
    let mut columns = Vec::new();
    for (name, kind) in kinds {
        if !seen.insert(name) {
            return invalid(format!(
                "Duplicate column '{name}' in PRIMARY KEY clause for table '{}'",
                definition.name
            ));
        }
        let Some(column) = declared.get(name.as_str()) else {
            return invalid(format!(
                "Unknown column '{name}' referenced in PRIMARY KEY for table '{}'",
                definition.name
            ));
        };
        if column.cql_type.is_multi_cell() {
            let kind = match column.cql_type {
                CqlType::UserType(_) => "user-defined",
                _ => "collection",
            };
            return invalid(format!(
                "Invalid non-frozen {kind} type {} for PRIMARY KEY column '{name}'",
                column.cql_type
            ));
        }
        // Values of these have no order.
        let unordered = [Scalar::Counter, Scalar::Duration];
        if let Some(scalar) = unordered.iter().find(|of| column.cql_type.contains(**of)) {
            return invalid(format!(
                "{scalar} type is not supported for PRIMARY KEY column '{name}'"
            ));
        }
        if column.is_static {
            return invalid(format!(
                "Static column '{name}' cannot be part of the PRIMARY KEY"
            ));
        }
        columns.push(without_id(column, kind));
    }
    Ok(columns)
}

/// CLUSTERING ORDER BY names a prefix of the clustering columns, in their order.
fn clustering_directions(definition: &TableDefinition) -> Result<BTreeMap<&str, bool>, Refused> {
    let clustering: Vec<&str> = definition.clustering.iter().map(String::as_str).collect();
    let mut directions = BTreeMap::new();
    for (name, descending) in &definition.clustering_order {
        if directions.insert(name.as_str(), *descending).is_some() {
            return invalid(format!(
                "Duplicate column '{name}' in CLUSTERING ORDER BY clause for table '{}'",
                definition.name
            ));
        }
    }
    let ordered = || {
        definition
            .clustering_order
            .iter()
            .map(|(name, _)| name.as_str())
    };
    let known: BTreeSet<&str> = clustering.iter().copied().collect();
    let unknown: Vec<&str> = ordered().filter(|name| !known.contains(name)).collect();
    if !unknown.is_empty() {
        return invalid(format!(
            "Only clustering key columns can be defined in CLUSTERING ORDER directive: [{}] are not clustering columns",
            unknown.join(", ")
        ));
    }
    for (name, expected) in ordered().zip(&clustering) {
        if name == *expected {
            continue;
        }
        return invalid(if directions.contains_key(expected) {
            format!(
                "The order of columns in the CLUSTERING ORDER directive must match that of the clustering columns ({expected} must appear before {name})"
            )
        } else {
            format!("Missing CLUSTERING ORDER for column {expected}")
        });
    }
    Ok(directions)
}

/// Statics by name, then regulars by name, as `SELECT *` shows them.
fn other_columns(
    key: &BTreeSet<&String>,
    declared: &BTreeMap<&str, &ColumnDefinition>,
) -> Vec<Column> {
    let others = |is_static: bool| {
        declared
            .values()
            .filter(move |column| column.is_static == is_static)
            .filter(|column| !key.contains(&column.name))
    };
    others(true)
        .map(|column| without_id(column, ColumnKind::Static))
        .chain(others(false).map(|column| without_id(column, ColumnKind::Regular)))
        .collect()
}

fn without_id(column: &ColumnDefinition, kind: ColumnKind) -> Column {
    Column {
        id: ColumnId(0),
        name: column.name.clone(),
        cql_type: column.cql_type.clone(),
        kind,
        mask: column.mask.clone(),
        constraints: column.constraints.clone(),
    }
}

/// Checks the rules of COMPACT STORAGE: one value column per row, or several if a partition has only one row.
fn check_compact(definition: &TableDefinition, columns: &[Column]) -> Result<(), Refused> {
    let others = columns.iter().filter(|column| !column.is_primary_key());
    let others: Vec<&Column> = others.collect();
    if others.iter().any(|column| column.cql_type.is_multi_cell()) {
        return invalid("Non-frozen collections and UDTs are not supported with COMPACT STORAGE");
    }
    if others.iter().any(|column| column.is_static()) {
        return invalid("Static columns are not supported in COMPACT STORAGE tables");
    }
    if definition.clustering.is_empty() {
        if others.is_empty() {
            return invalid("No definition found that is not part of the PRIMARY KEY");
        }
    } else if others.len() > 1 {
        let names: Vec<&str> = others.iter().map(|column| &*column.name).collect();
        return invalid(format!(
            "COMPACT STORAGE with composite PRIMARY KEY allows no more than one column not part of the PRIMARY KEY (got: {}); without COMPACT STORAGE the table may have them all",
            names.join(", ")
        ));
    }
    Ok(())
}

fn check_statics_and_counters(
    definition: &TableDefinition,
    columns: &[Column],
    options: &TableOptions,
) -> Result<(), Refused> {
    let has_statics = columns.iter().any(Column::is_static);
    if has_statics && definition.clustering.is_empty() {
        return invalid(
            "Static columns are only useful (and thus allowed) if the table has at least one clustering column",
        );
    }
    let mut others = columns.iter().filter(|column| !column.is_primary_key());
    let is_counter = |column: &Column| column.cql_type == Scalar::Counter;
    let has_counters = others.clone().any(is_counter);
    if has_counters && !others.all(is_counter) {
        return invalid("Cannot mix counter and non counter columns in the same table");
    }
    if has_counters && options.default_time_to_live > 0 {
        return invalid("Cannot set default_time_to_live on a table with counters");
    }
    Ok(())
}
