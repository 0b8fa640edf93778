//! Node-local system tables, which exist in the storage engine but not in the metadata.

use crate::{
    ColumnDefinition, Metadata, Property, TableDefinition, TableSchema, TransactionMetadata,
};
use quorate_data::ColumnId;
use quorate_types::{Epoch, TableId};
use quorate_value::Scalar;
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The column of [`batches_table`] that holds the batch.
pub const BATCHES_VALUE: ColumnId = ColumnId(1);
/// The column of [`markers_table`] that names the partition.
pub const MARKERS_VALUE: ColumnId = ColumnId(2);

/// The id of [`batches_table`]: the same on every node, since nodes write to each other's.
pub const fn batches_table_id() -> TableId {
    TableId(Uuid::from_u128(0x919a_4bc5_7a33_3573_b03e_13fc_3f68_b465))
}

/// Returns the batch log table, which holds logged batches until their coordinators have finished them.
pub fn batches_table() -> Arc<TableSchema> {
    local_table(batches_table_id(), "batches", None)
}

/// The id of [`markers_table`].
pub const fn markers_table_id() -> TableId {
    TableId(Uuid::from_u128(0x5d3c_81e2_64b7_3f0a_9c41_7be0_2a96_d153))
}

/// Returns the table that lists this node's partitions with a lock or a commit record.
pub fn markers_table() -> Arc<TableSchema> {
    local_table(markers_table_id(), "transaction_markers", Some("number"))
}

/// Returns a table that maps blobs to blobs, with an optional clustering column.
fn local_table(id: TableId, name: &str, clustering: Option<&str>) -> Arc<TableSchema> {
    let column = |name: &str| ColumnDefinition {
        name: name.to_owned(),
        cql_type: Scalar::Blob.into(),
        is_static: false,
        mask: None,
        constraints: Vec::new(),
    };
    let definition = TableDefinition {
        id,
        keyspace: "system".to_owned(),
        name: name.to_owned(),
        columns: ["id", "value"]
            .into_iter()
            .chain(clustering)
            .map(column)
            .collect(),
        partition_key: vec!["id".to_owned()],
        clustering: clustering.into_iter().map(str::to_owned).collect(),
        clustering_order: Vec::new(),
        // These rows are not replicated, so their tombstones may be purged at once.
        is_compact: false,
        options: BTreeMap::from([("gc_grace_seconds".to_owned(), Property::bare(0))]),
    };
    let table = TableSchema::from_definition(&definition, Epoch::NONE);
    Arc::new(table.expect("a fixed definition that a test builds"))
}

/// Returns the node-local system tables that a cluster needs.
pub fn system_tables(metadata: &Metadata) -> Vec<Arc<TableSchema>> {
    metadata.transactions.system_tables()
}

impl TransactionMetadata {
    pub(crate) fn system_tables(&self) -> Vec<Arc<TableSchema>> {
        let mut tables = vec![batches_table()];
        if self.is_used {
            tables.push(markers_table());
        }
        tables
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_batches_table_has_its_value_column() {
        let table = batches_table();
        assert_eq!(
            table.column("value").map(|column| column.id),
            Some(BATCHES_VALUE)
        );
        assert_eq!(table.options.gc_grace_seconds, 0);
        assert_eq!(table.id, batches_table_id());
    }

    #[test]
    fn markers_table_has_its_value_column() {
        let table = markers_table();
        assert_eq!(
            table.column("value").map(|column| column.id),
            Some(MARKERS_VALUE)
        );
    }
}
