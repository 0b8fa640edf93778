//! Sample data: rows of `CREATE TABLE bench.kv (k bigint PRIMARY KEY, v blob)`, and rows with many
//! columns.

use anyhow::Context;
use bytes::Bytes;
use quorate_cluster::{
    ColumnDefinition, Metadata, Node, NodeChange, NodeState, TableDefinition, TableSchema,
    Transformation,
};
use quorate_data::key::row_suffix;
use quorate_data::{
    Cell, CellState, ColumnId, Limits, Liveness, Mutation, ReadBudget, ReadCommand, ReadPurpose,
    ReadTarget, Row, Slice,
};
use quorate_types::{ClusterId, Endpoint, Epoch, HostId, NowInSeconds, TableId};
use quorate_value::Scalar;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The value size that makes an encoded mutation about 300 bytes long.
pub const VALUE_BYTES: usize = 250;
/// The framed clustering of a table without clustering columns.
pub const NO_CLUSTERING: &[u8] = &[0x38];

/// Returns the table's ID.
pub const fn table_id() -> TableId {
    TableId(Uuid::from_u128(0xBE7C))
}

/// Returns the schema of `bench.kv`.
///
/// # Errors
/// None are expected.
pub fn table() -> anyhow::Result<Arc<TableSchema>> {
    let column = |name: &str, scalar: Scalar| ColumnDefinition {
        name: name.to_owned(),
        cql_type: scalar.into(),
        is_static: false,
        mask: None,
        constraints: Vec::new(),
    };
    let definition = TableDefinition {
        id: table_id(),
        keyspace: "bench".to_owned(),
        name: "kv".to_owned(),
        columns: vec![column("k", Scalar::Bigint), column("v", Scalar::Blob)],
        partition_key: vec!["k".to_owned()],
        clustering: Vec::new(),
        clustering_order: Vec::new(),
        is_compact: false,
        options: BTreeMap::new(),
    };
    let schema = TableSchema::from_definition(&definition, Epoch(1));
    Ok(Arc::new(schema.context("the table is refused")?))
}

/// Returns the metadata of a one-node cluster without keyspaces.
///
/// # Errors
/// None are expected.
pub fn one_node() -> anyhow::Result<Metadata> {
    let endpoint = |port| Endpoint {
        host: "127.0.0.1".to_owned(),
        port,
    };
    let first = Node {
        host_id: HostId(Uuid::from_u128(1)),
        internode: endpoint(7000),
        client: endpoint(9000),
        native: None,
        datacenter: "dc1".to_owned(),
        rack: "r1".to_owned(),
        state: NodeState::Normal,
        tokens: BTreeSet::new(),
        build: String::new(),
    };
    let founding = Transformation::Nodes(NodeChange::Initialize {
        cluster_id: ClusterId(Uuid::from_u128(1)),
        cluster_name: "bench".to_owned(),
        first,
        num_tokens: 16,
    });
    Ok(Metadata::empty("bench").apply(&founding)?.0)
}

/// Returns the partition key of row `number`.
pub fn key(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

/// Returns the mutation of an INSERT into `bench.kv`.
pub fn mutation(number: u64, value: Bytes, timestamp: i64) -> Mutation {
    let mut mutation = Mutation::new(table_id(), Epoch(1), key(number));
    let row = Row {
        liveness: Some(Liveness {
            timestamp,
            expiring: None,
        }),
        cells: vec![live(1, timestamp, value)],
        ..Row::default()
    };
    mutation.insert(row_suffix(NO_CLUSTERING), &row);
    mutation
}

/// Returns a point read of `bench.kv`, as the coordinator would plan it.
pub fn point_read(number: u64) -> ReadCommand {
    ReadCommand {
        choice: None,
        table: table_id(),
        epoch: Epoch(1),
        now: NowInSeconds(1_700_000_000),
        purge_before_secs: 0,
        target: ReadTarget::Partition(key(number)),
        slices: vec![Slice::point(NO_CLUSTERING)],
        reversed: false,
        purpose: ReadPurpose::Client,
        limits: Limits {
            rows: 5_000,
            rows_per_partition: u32::MAX,
            reply_bytes: ReadBudget::new(8 << 20),
            tombstones: 100_000,
        },
        after: None,
        cells: None,
        omitted_rows_max: 0,
    }
}

/// Returns a row with `count` cells of 20 bytes each, starting at column `first`.
pub fn wide_row(first: u16, count: u16, timestamp: i64) -> Row {
    let cells = (first..first + count).map(|column| {
        let value = Bytes::from(vec![b'a' + (column % 26) as u8; 20]);
        live(column, timestamp, value)
    });
    Row {
        liveness: Some(Liveness {
            timestamp,
            expiring: None,
        }),
        cells: cells.collect(),
        ..Row::default()
    }
}

fn live(column: u16, timestamp: i64, value: Bytes) -> Cell {
    Cell {
        column: ColumnId(column),
        path: None,
        timestamp,
        state: CellState::Live(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mutation_has_about_300_bytes() {
        let value = Bytes::from(vec![7; VALUE_BYTES]);
        let bytes = mutation(1 << 60, value, 1_700_000_000_000_000).encode();
        assert!((290..=310).contains(&bytes.len()), "{}", bytes.len());
    }

    #[test]
    fn the_table_is_the_one_that_the_mutations_write() {
        assert_eq!(table().unwrap().id, table_id());
    }
}
