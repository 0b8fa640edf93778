//! A row with a future timestamp and a later transaction, for the tests of the services that lower unseen data.

use crate::testing::TestCluster;
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::key::ONLY_ROW_SUFFIX;
use quorate_data::read::live_rows;
use quorate_data::{Cell, CellState, Mutation, ReadCommand, ReadTarget, Row};
use quorate_engine::prelude::*;
use quorate_types::TokenRange;

pub(crate) const TRANSACTION_VALUE: i32 = 2;
const MINUTE_MICROS: i64 = 60_000_000;

fn encoded(value: i32) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

/// Creates `ks.t` as if it had become transactional without some node. Returns its ceiling.
pub(crate) fn create_table_with_ceiling(cluster: &TestCluster, replicas: u32) -> i64 {
    cluster.finalize();
    cluster.publish(&cluster.changed(&format!(
        "CREATE KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
    )));
    let create = "CREATE TABLE ks.t (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'";
    cluster.publish(&cluster.changed(create));
    let node = cluster.node(1);
    let ceiling = node.context().clock.unix_micros() - MINUTE_MICROS;
    let mut metadata = Metadata::clone(&node.current_metadata());
    let table = cluster.table().id;
    metadata.absences.ceilings.insert(table, ceiling);
    cluster.publish(&metadata);
    ceiling
}

/// Stores a value of the row on one node.
pub(crate) async fn store_value(cluster: &TestCluster, number: u32, value: i32, timestamp: i64) {
    let (node, table) = (cluster.node(number), cluster.table());
    let row = Row {
        cells: vec![Cell {
            column: table.column("v").unwrap().id,
            path: None,
            timestamp,
            state: CellState::Live(encoded(value)),
        }],
        ..Row::default()
    };
    let mut mutation = Mutation::new(table.id, node.context().epoch(), encoded(1));
    mutation.insert(Bytes::from_static(&ONLY_ROW_SUFFIX), &row);
    node.engine().apply(mutation.into()).await.unwrap();
}

/// Stores a plain write on one node, with a timestamp that was in the future at the ceiling.
pub(crate) async fn store_future_write(cluster: &TestCluster, number: u32) {
    let timestamp = cluster.node(number).context().clock.unix_micros() - 1;
    store_value(cluster, number, 1, timestamp).await;
}

/// Checks that every node has [`TRANSACTION_VALUE`].
pub(crate) async fn assert_transaction_wins(cluster: &TestCluster) {
    for node in cluster.nodes() {
        let now = node.context().clock.now_in_seconds();
        let planned = (cluster.table().id, node.context().epoch());
        let target = ReadTarget::Range(TokenRange::FULL);
        let command = ReadCommand::all_of(planned, target, now, u32::MAX);
        let stored = node.engine().read(command).await.unwrap();
        let rows = live_rows(&stored.partitions[0], now).unwrap().rows;
        let expected = CellState::Live(encoded(TRANSACTION_VALUE));
        assert_eq!(rows[0].1.cells[0].state, expected, "{}", node.me());
    }
}
