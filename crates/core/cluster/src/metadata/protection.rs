//! The records that let masks, grants and auditing follow data beyond the live schema: into restored tables, and into
//! the positions that clients hold (`docs/decisions/0096-protection-follows-the-data.md`).

use crate::{Column, ColumnKind, Keyspaces, Level, Mask, Resource, TableSchema};
use quorate_data::ColumnId;
use quorate_types::{Epoch, Permission, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The records about masks, grants and auditing. All are empty below format level 6.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Protection {
    /// The key that encrypts positions. The first table with a masked key column creates it, and it never changes.
    pub key: Option<Arc<PositionKey>>,
    /// The tables that were created with a masked key column. They stay here if the mask is dropped, because a node that
    /// is behind would refuse an unencrypted position.
    pub(crate) always_sealed: Arc<BTreeSet<TableId>>,
    /// The other names under which restored tables have had their rows.
    pub(crate) origins: Arc<Origins>,
    /// The newest entries that removed objects or masked columns, in order.
    pub(crate) removals: Arc<Removals>,
}

/// The keyspace and table names of each copy's originals.
pub(crate) type Origins = BTreeMap<TableId, BTreeSet<(String, String)>>;
pub(crate) type Removals = Vec<Arc<Removal>>;
/// The permissions on one object, by role.
pub(crate) type Grants = BTreeMap<String, BTreeSet<Permission>>;

/// The cluster's key for paging states and feed cursors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PositionKey {
    /// The epoch of the entry that created it.
    pub created: Epoch,
    /// Its bytes.
    pub secret: Secret,
}

/// Random bytes that `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub [u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The last masks and grants of what one entry removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Removal {
    pub(crate) epoch: Epoch,
    /// The base tables that were dropped or replaced, or that lost a masked column.
    pub(crate) tables: Vec<RemovedTable>,
    /// The objects that were dropped, including those without grants.
    pub(crate) objects: BTreeMap<Resource, Grants>,
}

/// A table with the masked columns that were removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RemovedTable {
    pub(crate) id: TableId,
    pub(crate) keyspace: String,
    pub(crate) name: String,
    pub(crate) columns: Vec<MaskedColumn>,
}

/// The mask of a removed column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MaskedColumn {
    pub(crate) id: ColumnId,
    pub(crate) name: String,
    pub(crate) kind: ColumnKind,
    /// The type in CQL syntax, because its user types may be dropped too.
    pub(crate) cql_type: String,
    pub(crate) mask: Mask,
}

impl MaskedColumn {
    pub(crate) fn of(column: &Column) -> Option<Self> {
        column.mask.as_ref().map(|mask| Self {
            id: column.id,
            name: column.name.clone(),
            kind: column.kind,
            cql_type: column.cql_type.to_string(),
            mask: mask.clone(),
        })
    }
}

impl TableSchema {
    /// Returns whether a column of the primary key is masked.
    pub fn has_masked_key(&self) -> bool {
        let mut key = self.partition_key().iter().chain(self.clustering());
        key.any(|column| column.mask.is_some())
    }
}

impl Protection {
    /// Returns whether the entry that led to this state must [bring the key](crate::Transformation::Dated).
    pub fn lacks_key(&self, level: Level, keyspaces: &Keyspaces) -> bool {
        let mut tables = keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values());
        level >= Level::PROTECTION
            && self.key.is_none()
            && tables.any(|table| table.has_masked_key())
    }

    /// Returns whether no node has ever given out a position in this table without encrypting it.
    pub fn is_always_sealed(&self, table: TableId) -> bool {
        self.key.is_some() && self.always_sealed.contains(&table)
    }

    /// Returns the keyspace and name of each table from which a table was restored, directly or through other copies.
    pub fn origins_of(
        &self,
        keyspaces: &Keyspaces,
        keyspace: &str,
        name: &str,
    ) -> Option<&BTreeSet<(String, String)>> {
        if self.origins.is_empty() {
            return None;
        }
        self.origins
            .get(&keyspaces.get(keyspace)?.tables.get(name)?.id)
    }

    /// Returns the records for a catalog of `keyspaces`. A catalog leaves the cluster, so it never has the key.
    pub(crate) fn for_catalog(&self, keyspaces: &Keyspaces) -> Self {
        let origins = self
            .origins
            .iter()
            .filter(|(id, _)| keyspaces.table_by_id(**id).is_some())
            .map(|(id, names)| (*id, names.clone()));
        Self {
            origins: Arc::new(origins.collect()),
            ..Self::default()
        }
    }

    /// Adds the removals of `source` to a catalog of the whole cluster, for restores of earlier backups.
    pub fn keep_removals_of(&mut self, source: &Self) {
        self.removals = Arc::clone(&source.removals);
    }

    /// Adds names to the origins of a table.
    pub(crate) fn add_origins(
        &mut self,
        table: TableId,
        names: impl IntoIterator<Item = (String, String)>,
    ) {
        let origins = Arc::make_mut(&mut self.origins);
        origins.entry(table).or_default().extend(names);
    }
}
