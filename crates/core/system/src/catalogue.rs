//! The schema of the system keyspaces, built once from the definitions in `tables`.
//!
//! # Invariants
//!
//! * **Y4** A table's id is derived from its keyspace name and its own name, so it is the same on
//!   every node and in every release.

use crate::tables::{FEED_TABLES, KEYSPACES, KeyspaceDefinition, SystemTable};
use quorate_cluster::{
    ColumnDefinition, Keyspace, Metadata, Property, TableDefinition, TableSchema,
};
use quorate_types::{Epoch, TableId, murmur3_h1};
use quorate_value::CqlType;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

static CATALOGUE: LazyLock<Catalogue> = LazyLock::new(Catalogue::new);

struct Catalogue {
    keyspaces: Vec<Arc<Keyspace>>,
    /// The same with [`FEED_TABLES`].
    with_feeds: Vec<Arc<Keyspace>>,
    tables: BTreeMap<TableId, Arc<TableSchema>>,
}

/// Returns the system keyspaces with the tables that always exist.
pub fn keyspaces() -> &'static [Arc<Keyspace>] {
    &CATALOGUE.keyspaces
}

/// Returns the system keyspaces with the tables that exist under this metadata.
pub fn keyspaces_in(metadata: &Metadata) -> &'static [Arc<Keyspace>] {
    if metadata.feeds.by_table.is_empty() {
        keyspaces()
    } else {
        &CATALOGUE.with_feeds
    }
}

/// Returns the table of [`keyspaces_in`] with this name, which is case-sensitive.
pub fn table_in(
    metadata: &Metadata,
    keyspace: &str,
    name: &str,
) -> Option<&'static Arc<TableSchema>> {
    find(keyspaces_in(metadata), keyspace, name)
}

/// Returns the table of [`keyspaces`] with this name, which is case-sensitive.
pub fn table(keyspace: &str, name: &str) -> Option<&'static Arc<TableSchema>> {
    find(keyspaces(), keyspace, name)
}

fn find<'k>(
    keyspaces: &'k [Arc<Keyspace>],
    keyspace: &str,
    name: &str,
) -> Option<&'k Arc<TableSchema>> {
    keyspaces
        .iter()
        .find(|known| known.name == keyspace)?
        .tables
        .get(name)
}

/// The system table with this id.
pub fn table_by_id(id: TableId) -> Option<&'static Arc<TableSchema>> {
    CATALOGUE.tables.get(&id)
}

impl Catalogue {
    fn new() -> Self {
        let mut catalogue = Self {
            keyspaces: Vec::new(),
            with_feeds: Vec::new(),
            tables: BTreeMap::new(),
        };
        for definition in KEYSPACES {
            catalogue.add(definition);
        }
        catalogue
    }

    fn add(&mut self, definition: KeyspaceDefinition) {
        let mut tables = BTreeMap::new();
        for declared in definition.tables {
            let table = Arc::new(schema_of(definition.name, declared));
            self.tables.insert(table.id, Arc::clone(&table));
            tables.insert(table.name.clone(), table);
        }
        let mut keyspace = Arc::new(Keyspace {
            name: definition.name.to_owned(),
            replication: definition.replication,
            durable_writes: true,
            types: BTreeMap::new(),
            tables,
        });
        self.keyspaces.push(Arc::clone(&keyspace));
        for (_, declared) in FEED_TABLES
            .iter()
            .filter(|(name, _)| *name == definition.name)
        {
            let table = Arc::new(schema_of(definition.name, declared));
            self.tables.insert(table.id, Arc::clone(&table));
            Arc::make_mut(&mut keyspace)
                .tables
                .insert(table.name.clone(), table);
        }
        self.with_feeds.push(keyspace);
    }
}

/// Builds the schema of a system table, with the same validation as for a user table.
fn schema_of(keyspace: &str, definition: &SystemTable) -> TableSchema {
    let names = |declared: &'static str| split(declared).map(|(name, _)| name.to_owned()).collect();
    let columns = columns(definition).map(|(name, text)| ColumnDefinition {
        name: name.to_owned(),
        cql_type: CqlType::from_name(text).expect("a type of a definition that a test reads"),
        is_static: false,
        mask: None,
        constraints: Vec::new(),
    });
    let table = TableDefinition {
        id: id_of(keyspace, definition.name),
        keyspace: keyspace.to_owned(),
        name: definition.name.to_owned(),
        columns: columns.collect(),
        partition_key: names(definition.partition_key),
        clustering: names(definition.clustering),
        clustering_order: Vec::new(),
        options: BTreeMap::from([
            ("comment".to_owned(), Property::quoted(definition.comment)),
            ("gc_grace_seconds".to_owned(), Property::bare(0)),
        ]),
        is_compact: false,
    };
    TableSchema::from_definition(&table, Epoch::NONE).expect("a definition that a test builds")
}

/// Names and types of all columns.
fn columns(definition: &SystemTable) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
    [
        definition.partition_key,
        definition.clustering,
        definition.regular_columns,
    ]
    .into_iter()
    .flat_map(split)
}

fn split(declared: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    declared
        .split("; ")
        .filter_map(|column| column.split_once(' '))
}

/// Derives the table id by hashing the keyspace and table names (Y4).
fn id_of(keyspace: &str, name: &str) -> TableId {
    let hashed = |half: u8| {
        let mut bytes = vec![half];
        bytes.extend(keyspace.bytes());
        bytes.push(b'.');
        bytes.extend(name.bytes());
        murmur3_h1(&bytes)
    };
    let [high, low] = [hashed(0), hashed(1)].map(i64::cast_unsigned);
    let bytes = (u128::from(high) << 64 | u128::from(low)).to_be_bytes();
    TableId(uuid::Builder::from_md5_bytes(bytes).into_uuid())
}
