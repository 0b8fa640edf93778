//! Keyspaces, tables and columns as immutable values with fast look-ups.
//!
//! A [`TableSchema`] is built from a validated definition and never changed: an ALTER builds a new one. Definitions
//! are validated in `apply`.
//!
//! # Invariants
//!
//! * **S1** Columns are stored in `SELECT *` order: partition key, clustering, statics by name,
//!   regulars by name.
//! * **S2** A [`ColumnId`] is never given to two columns of one table, dropped ones included.

mod table_directory;

pub use table_directory::TableDirectory;

use crate::map_part::impl_map_part;
use crate::{
    Constraint, DroppedColumns, IndexSchema, Level, ReplicationStrategy, TableOptions, UserTypes,
    View,
};
use bytes::Bytes;
use quorate_data::ColumnId;
use quorate_types::{Epoch, TableId};
use quorate_value::{CqlType, Scalar};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The keyspaces that belong to the system.
pub const SYSTEM_KEYSPACES: [&str; 7] = [
    "system",
    "system_schema",
    "system_auth",
    "system_distributed",
    "system_traces",
    "system_views",
    "system_virtual_schema",
];

/// Whether `name` is one of [`SYSTEM_KEYSPACES`].
#[inline]
pub fn is_system_keyspace(name: &str) -> bool {
    SYSTEM_KEYSPACES.contains(&name)
}

/// Returns whether `name` is a system keyspace whose replication operators must set in Cassandra.
/// ALTER KEYSPACE accepts these for the sake of setup scripts, but changes nothing.
pub fn is_replicated_system_keyspace(name: &str) -> bool {
    matches!(name, "system_auth" | "system_distributed" | "system_traces")
}

/// The users' keyspaces, by name.
#[derive(Debug, Clone, Default)]
pub struct Keyspaces {
    pub(crate) by_name: BTreeMap<String, Arc<Keyspace>>,
    /// While an entry is applied, this lags behind `by_name` until [`Self::update_directory`] is called (**MD1**).
    directory: Arc<TableDirectory>,
}

impl_map_part!(Keyspaces, String, Arc<Keyspace>, by_name);

/// Ignores the directory, which follows from the keyspaces.
impl PartialEq for Keyspaces {
    fn eq(&self, other: &Self) -> bool {
        self.by_name == other.by_name
    }
}

impl Keyspaces {
    /// The keyspace with this name.
    #[inline]
    pub fn keyspace(&self, name: &str) -> Result<&Arc<Keyspace>, Missing> {
        self.get(name)
            .ok_or_else(|| Missing::Keyspace(name.to_owned()))
    }

    /// The table with this name.
    pub fn table(&self, keyspace: &str, name: &str) -> Result<&Arc<TableSchema>, Missing> {
        self.keyspace(keyspace)?
            .tables
            .get(name)
            .ok_or_else(|| Missing::Table(name.to_owned()))
    }

    /// The table with this id; `None` when it was dropped or is not known yet.
    #[inline]
    pub fn table_by_id(&self, id: TableId) -> Option<&Arc<TableSchema>> {
        self.directory.by_id.get(&id)
    }

    /// Returns the look-ups and totals over all tables.
    #[inline]
    pub fn directory(&self) -> &TableDirectory {
        &self.directory
    }

    pub(crate) fn update_directory(&mut self, level: Level) {
        self.directory = self.directory.updated(&self.by_name, level);
    }

    /// Returns the sum of [`TableSchema::encoded_len`], even if the directory lags behind.
    pub(crate) fn encoded_len_of_tables(&self, level: Level) -> usize {
        self.directory.updated(&self.by_name, level).encoded_len
    }
}

/// A keyspace or table that a statement names does not exist (CQL 0x2200).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Missing {
    /// No keyspace has this name.
    #[error("keyspace {0} does not exist")]
    Keyspace(String),
    /// The keyspace has no table of this name.
    #[error("table {0} does not exist")]
    Table(String),
}

/// The tables that refuse writes because a truncation is prepared, with the epoch at which it was.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Truncations(pub BTreeMap<TableId, Epoch>);

impl_map_part!(Truncations, TableId, Epoch);

/// A namespace of tables that are replicated alike.
#[derive(Debug, Clone, PartialEq)]
pub struct Keyspace {
    /// Its name.
    pub name: String,
    /// The replication strategy.
    pub replication: ReplicationStrategy,
    /// Stored and shown; Quorate's writes are always durable.
    pub durable_writes: bool,
    /// Its user types, by name.
    pub types: UserTypes,
    /// Its tables, by name.
    pub tables: BTreeMap<String, Arc<TableSchema>>,
}

impl Keyspace {
    /// Returns a copy that has only the given tables.
    pub(crate) fn with_tables<'a>(
        &self,
        tables: impl IntoIterator<Item = &'a Arc<TableSchema>>,
    ) -> Arc<Self> {
        let tables = tables
            .into_iter()
            .map(|table| (table.name.clone(), Arc::clone(table)));
        Arc::new(Self {
            name: self.name.clone(),
            replication: self.replication.clone(),
            durable_writes: self.durable_writes,
            types: self.types.clone(),
            tables: tables.collect(),
        })
    }
}

/// The role of a column in its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ColumnKind {
    /// The component of the partition key with this index.
    PartitionKey(usize),
    /// A component of the clustering key.
    Clustering {
        /// Its index among the clustering columns.
        index: usize,
        /// Whether rows are stored in descending order of it.
        descending: bool,
    },
    /// One value per partition.
    Static,
    /// One value per row.
    Regular,
}

impl ColumnKind {
    /// Returns the value of `system_schema.columns.kind`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::PartitionKey(_) => "partition_key",
            Self::Clustering { .. } => "clustering",
            Self::Static => "static",
            Self::Regular => "regular",
        }
    }

    /// Returns the value of `system_schema.columns.position`: the index in the key, or -1.
    pub fn position(self) -> i32 {
        match self {
            Self::PartitionKey(index) | Self::Clustering { index, .. } => {
                i32::try_from(index).unwrap_or(i32::MAX)
            }
            Self::Static | Self::Regular => -1,
        }
    }

    /// Returns the value of `system_schema.columns.clustering_order`.
    pub const fn clustering_order(self) -> &'static str {
        match self {
            Self::Clustering { descending, .. } => {
                if descending {
                    "desc"
                } else {
                    "asc"
                }
            }
            Self::PartitionKey(_) | Self::Static | Self::Regular => "none",
        }
    }

    /// Whether the column is one of those that order rows.
    pub const fn is_clustering(&self) -> bool {
        matches!(self, Self::Clustering { .. })
    }

    /// Whether the column is part of the primary key.
    pub const fn is_primary_key(self) -> bool {
        match self {
            Self::PartitionKey(_) | Self::Clustering { .. } => true,
            Self::Static | Self::Regular => false,
        }
    }
}

/// A column of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// The ID by which cells refer to the column; never reused within the table (**S2**).
    pub id: ColumnId,
    /// Its name.
    pub name: String,
    /// The type of its values.
    pub cql_type: CqlType,
    /// The column's role in the table.
    pub kind: ColumnKind,
    /// The mask applied for roles without the UNMASK permission.
    pub mask: Option<Mask>,
    /// The conditions that written values must meet.
    pub constraints: Vec<Constraint>,
}

/// A native function that masks a column's values: `mask_inner(1, null)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mask {
    /// Its name, without a keyspace.
    pub function: String,
    /// The function's arguments after the column.
    pub arguments: Vec<Option<Bytes>>,
}

impl Mask {
    /// Returns the arguments with their types, for a mask on a column of type `masked`.
    pub fn typed_arguments(&self, masked: &CqlType) -> Vec<(CqlType, Option<&Bytes>)> {
        let types = match self.function.as_str() {
            "mask_replace" => vec![masked.clone()],
            "mask_hash" => vec![Scalar::Text.into()],
            // Of `mask_inner` and `mask_outer`; the others take nothing.
            _ => vec![Scalar::Int.into(), Scalar::Int.into(), Scalar::Text.into()],
        };
        let values = self.arguments.iter().map(Option::as_ref);
        types.into_iter().zip(values).collect()
    }
}

impl Column {
    /// Whether it is part of the primary key.
    pub const fn is_primary_key(&self) -> bool {
        self.kind.is_primary_key()
    }

    /// Whether it has one value per partition.
    pub const fn is_static(&self) -> bool {
        matches!(self.kind, ColumnKind::Static)
    }

    /// Whether rows are stored in descending order of it.
    pub const fn is_descending(&self) -> bool {
        matches!(
            self.kind,
            ColumnKind::Clustering {
                descending: true,
                ..
            }
        )
    }
}

/// A column that was dropped: its cells may still lie on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DroppedColumn {
    /// Its name when it was dropped.
    pub name: String,
    /// The type of its values, without names of user types, which may be gone.
    pub cql_type: CqlType,
    /// Static or regular; key columns cannot be dropped.
    pub kind: ColumnKind,
    /// Its id, never used again in this table.
    pub id: ColumnId,
    /// When, in microseconds since 1970.
    pub dropped_at: i64,
}

/// One table: its columns, its options, its history of dropped columns.
#[derive(Debug, Clone, PartialEq)]
pub struct TableSchema {
    /// Its identity, for ever.
    pub id: TableId,
    /// The keyspace it lies in.
    pub keyspace: String,
    /// Its name.
    pub name: String,
    /// The epoch of its last change.
    pub epoch: Epoch,
    /// The epoch of the last TRUNCATE, or [`Epoch::NONE`]. Requests planned before it are stale.
    pub truncated: Epoch,
    /// Everything after WITH.
    pub options: TableOptions,
    /// Columns that were dropped, in the order they were dropped. A name can occur again.
    pub dropped_columns: DroppedColumns,
    /// The id that the next new column gets.
    pub next_column_id: ColumnId,
    /// Whether the table was created WITH COMPACT STORAGE, in which a row exists only while it has values.
    pub is_compact: bool,
    /// In the order they were created.
    pub indexes: Vec<IndexSchema>,
    /// The view definition, if this is a materialized view. Its rows are view entries that refer to base rows.
    pub view: Option<Arc<View>>,
    columns: Vec<Column>,
    partition_key_count: usize,
    clustering_count: usize,
    static_count: usize,
    is_counter: bool,
    positions_by_name: Vec<usize>,
    positions_by_id: Vec<usize>,
    constrained_positions: Vec<usize>,
}

/// Everything of a table but its columns, which [`TableSchema::new`] puts in order.
pub(crate) struct TableHead {
    pub(crate) id: TableId,
    pub(crate) keyspace: String,
    pub(crate) name: String,
    pub(crate) epoch: Epoch,
    pub(crate) truncated: Epoch,
    pub(crate) options: TableOptions,
    pub(crate) dropped_columns: DroppedColumns,
    pub(crate) next_column_id: ColumnId,
    pub(crate) is_compact: bool,
    pub(crate) indexes: Vec<IndexSchema>,
    pub(crate) view: Option<Arc<View>>,
}

impl TableSchema {
    /// Puts the columns in order (**S1**) and builds the look-ups. The caller has validated them.
    pub(crate) fn new(head: TableHead, mut columns: Vec<Column>) -> Self {
        columns.sort_by(|one, other| sort_key(one).cmp(&sort_key(other)));
        let count = |wanted: fn(ColumnKind) -> bool| {
            columns.iter().filter(|column| wanted(column.kind)).count()
        };
        let partition_key_count = count(|kind| matches!(kind, ColumnKind::PartitionKey(_)));
        let clustering_count = count(|kind| matches!(kind, ColumnKind::Clustering { .. }));
        let static_count = count(|kind| matches!(kind, ColumnKind::Static));
        let is_counter = head.dropped_columns.has_counter()
            || columns
                .iter()
                .any(|column| column.cql_type == Scalar::Counter);
        let positions_by_name = positions_sorted_by(&columns, |column| column.name.as_str());
        let positions_by_id = positions_sorted_by(&columns, |column| column.id.0);
        let constrained = columns
            .iter()
            .enumerate()
            .filter(|(_, column)| !column.constraints.is_empty());
        let constrained_positions = constrained.map(|(position, _)| position).collect();
        Self {
            id: head.id,
            keyspace: head.keyspace,
            name: head.name,
            epoch: head.epoch,
            truncated: head.truncated,
            options: head.options,
            dropped_columns: head.dropped_columns,
            next_column_id: head.next_column_id,
            is_compact: head.is_compact,
            indexes: head.indexes,
            view: head.view,
            columns,
            partition_key_count,
            clustering_count,
            static_count,
            is_counter,
            positions_by_name,
            positions_by_id,
            constrained_positions,
        }
    }

    /// Returns the input of [`Self::new`] other than the columns, for building a changed table.
    pub(crate) fn head(&self) -> TableHead {
        TableHead {
            id: self.id,
            keyspace: self.keyspace.clone(),
            name: self.name.clone(),
            epoch: self.epoch,
            truncated: self.truncated,
            options: self.options.clone(),
            dropped_columns: self.dropped_columns.clone(),
            next_column_id: self.next_column_id,
            is_compact: self.is_compact,
            indexes: self.indexes.clone(),
            view: self.view.clone(),
        }
    }

    /// Every column in `SELECT *` order.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// The columns of the partition key, in key order.
    #[inline]
    pub fn partition_key(&self) -> &[Column] {
        self.between(0, self.partition_key_count)
    }

    /// The clustering columns, in key order.
    #[inline]
    pub fn clustering(&self) -> &[Column] {
        self.between(self.partition_key_count, self.clustering_count)
    }

    /// The static columns, by name.
    pub fn statics(&self) -> &[Column] {
        self.between(
            self.partition_key_count + self.clustering_count,
            self.static_count,
        )
    }

    /// The regular columns, by name.
    pub fn regulars(&self) -> &[Column] {
        let start = self.partition_key_count + self.clustering_count + self.static_count;
        self.columns.get(start..).unwrap_or_default()
    }

    /// Returns whether any column has a constraint.
    pub const fn has_constraints(&self) -> bool {
        !self.constrained_positions.is_empty()
    }

    /// Returns the columns that have constraints, in `SELECT *` order.
    pub fn constrained_columns(&self) -> impl Iterator<Item = &Column> {
        self.constrained_positions
            .iter()
            .filter_map(|position| self.columns.get(*position))
    }

    /// Returns all columns, sorted by name.
    pub fn columns_by_name(&self) -> impl Iterator<Item = &Column> {
        self.positions_by_name
            .iter()
            .filter_map(|position| self.columns.get(*position))
    }

    /// The column with this name.
    pub fn column(&self, name: &str) -> Option<&Column> {
        self.columns.get(self.position(name)?)
    }

    /// Returns the index of the named column in [`Self::columns`].
    pub fn position(&self, name: &str) -> Option<usize> {
        let found = self.positions_by_name.binary_search_by(|position| {
            self.columns
                .get(*position)
                .map_or("", |column| column.name.as_str())
                .cmp(name)
        });
        self.positions_by_name.get(found.ok()?).copied()
    }

    /// The column with this id; `None` for one that was dropped or never was.
    #[inline]
    pub fn column_by_id(&self, id: ColumnId) -> Option<&Column> {
        let found = self.positions_by_id.binary_search_by(|position| {
            self.columns
                .get(*position)
                .map_or(0, |column| column.id.0)
                .cmp(&id.0)
        });
        self.columns.get(*self.positions_by_id.get(found.ok()?)?)
    }

    /// The columns that `SELECT *` returns, in its order.
    pub fn select_star_order(&self) -> impl ExactSizeIterator<Item = &Column> {
        self.columns.iter()
    }

    /// Whether its regular and static columns are counters. It stays a counter table when they
    /// are dropped.
    #[inline]
    pub const fn is_counter(&self) -> bool {
        self.is_counter
    }

    /// Whether the partition key has several components, which are then framed in its bytes.
    pub const fn has_composite_partition_key(&self) -> bool {
        self.partition_key_count > 1
    }

    /// Returns whether rows may omit trailing clustering columns, as in some compact tables.
    pub const fn has_open_clustering(&self) -> bool {
        self.is_compact && self.clustering_count > 1
    }

    /// Returns the value of `system_schema.tables.flags`.
    pub fn flags(&self) -> Vec<&'static str> {
        let flags = [
            ("compound", !self.is_compact || self.clustering_count > 1),
            ("counter", self.is_counter),
            ("dense", self.is_compact && self.clustering_count > 0),
        ];
        let set = flags.into_iter().filter(|(_, is_set)| *is_set);
        set.map(|(flag, _)| flag).collect()
    }

    /// Returns `keyspace.name`, for messages.
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.keyspace, self.name)
    }

    fn between(&self, start: usize, count: usize) -> &[Column] {
        self.columns.get(start..start + count).unwrap_or_default()
    }
}

fn sort_key(column: &Column) -> (u8, usize, &str) {
    match column.kind {
        ColumnKind::PartitionKey(index) => (0, index, ""),
        ColumnKind::Clustering { index, .. } => (1, index, ""),
        ColumnKind::Static => (2, 0, &column.name),
        ColumnKind::Regular => (3, 0, &column.name),
    }
}

fn positions_sorted_by<'a, K: Ord>(columns: &'a [Column], key: fn(&'a Column) -> K) -> Vec<usize> {
    let mut positions: Vec<usize> = (0..columns.len()).collect();
    positions.sort_by_key(|position| columns.get(*position).map(key));
    positions
}
