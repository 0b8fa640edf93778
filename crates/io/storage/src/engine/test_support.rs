//! Shared test helpers: schemas, mutations, read commands and engines in temporary directories.

use crate::{DiskEngine, EngineConfig, OpenReport};
use bytes::Bytes;
use quorate_cluster::{ColumnDefinition, Property, TableDefinition, TableSchema};
use quorate_data::key::row_suffix;
use quorate_data::{
    Cell, CellState, ColumnId, EncodedMutation, Limits, Mutation, PartitionData, ReadBudget,
    ReadCommand, ReadPurpose, ReadTarget, Row, Slice,
};
use quorate_encryption::NodeKey;
use quorate_engine::prelude::*;
use quorate_engine::{EngineError, Ingestion, SnapshotRequest};
use quorate_types::{Epoch, NowInSeconds, TableId, TokenRange};
use quorate_value::Scalar;
use quorate_value::ordered::encode_component;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use uuid::Uuid;

/// Runs a future to its end.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap()
        .block_on(future)
}

pub(crate) fn table_id(number: u128) -> TableId {
    TableId(Uuid::from_u128(number))
}

/// `CREATE TABLE ks.t<number> (k blob, c int, v blob, s blob STATIC, PRIMARY KEY (k, c))`.
pub(crate) fn schema(number: u128, gc_grace_secs: u32) -> Arc<TableSchema> {
    schema_with(number, gc_grace_secs, true)
}

/// Like [`schema`], but `s` is a regular column unless `has_static` is set.
pub(crate) fn schema_with(number: u128, gc_grace_secs: u32, has_static: bool) -> Arc<TableSchema> {
    let column = |name: &str, scalar: Scalar, is_static| ColumnDefinition {
        name: name.to_owned(),
        cql_type: scalar.into(),
        is_static,
        mask: None,
        constraints: Vec::new(),
    };
    let grace = Property::Text {
        text: gc_grace_secs.to_string(),
        quoted: false,
    };
    let definition = TableDefinition {
        id: table_id(number),
        keyspace: "ks".to_owned(),
        name: format!("t{number}"),
        columns: vec![
            column("k", Scalar::Blob, false),
            column("c", Scalar::Int, false),
            column("v", Scalar::Blob, false),
            column("s", Scalar::Blob, has_static),
        ],
        partition_key: vec!["k".to_owned()],
        clustering: vec!["c".to_owned()],
        clustering_order: Vec::new(),
        is_compact: false,
        options: BTreeMap::from([("gc_grace_seconds".to_owned(), grace)]),
    };
    Arc::new(TableSchema::from_definition(&definition, Epoch(1)).unwrap())
}

/// Returns the schema after a TRUNCATE with this epoch.
pub(crate) fn truncated(schema: &TableSchema, epoch: u64) -> Arc<TableSchema> {
    let mut emptied = schema.clone();
    emptied.truncated = Epoch(epoch);
    emptied.into()
}

/// Truncates table 1.
pub(crate) fn truncate(engine: &DiskEngine, epoch: u64) {
    let tables = engine.inner.state.all_tables();
    let schemas = tables.iter().filter_map(|table| table.schema());
    let emptied = schemas.map(|schema| match schema.id {
        id if id == table_id(1) => truncated(&schema, epoch),
        _ => schema,
    });
    block_on(engine.set_tables(emptied.collect())).unwrap();
}

/// An automatic snapshot of one table.
pub(crate) fn snapshot_request(epoch: u64, table: u128, truncated: u64) -> SnapshotRequest {
    SnapshotRequest {
        epoch: Epoch(epoch),
        is_automatic: true,
        are_tables_dropped: false,
        tables: vec![(table_id(table), Epoch(truncated))],
    }
}

thread_local!(static IS_ENCRYPTED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });

/// Runs a test in which [`config`] has a node key.
pub(crate) fn encrypted<T>(test: impl FnOnce() -> T) -> T {
    IS_ENCRYPTED.set(true);
    let outcome = test();
    IS_ENCRYPTED.set(false);
    outcome
}

/// A small engine: little memory, small segments.
pub(crate) fn config(directory: &Path) -> EngineConfig {
    let mut config = EngineConfig::new(directory);
    config.key = IS_ENCRYPTED.get().then_some(NodeKey::from_bytes([1; 32]));
    config.log.segment_bytes = 1 << 20;
    config.log.bytes_max = 8 << 20;
    config.memory.block_cache_bytes = 4 << 20;
    config.memory.write_buffer_bytes = 8 << 20;
    config.disk_free_bytes_min = Some(1 << 20);
    config.hints.file_bytes_max = 4 << 10;
    config.damaged_range_cost_bytes = 1 << 10;
    config
}

pub(crate) fn open(directory: &Path, tables: &[Arc<TableSchema>]) -> (DiskEngine, OpenReport) {
    DiskEngine::open(config(directory), tables).unwrap()
}

/// The clustering of `c = value`, framed.
pub(crate) fn clustering(value: i32) -> Vec<u8> {
    let mut framed = Vec::new();
    encode_component(
        &Scalar::Int.into(),
        &value.to_be_bytes(),
        false,
        &mut framed,
    );
    framed.push(0x38);
    framed
}

pub(crate) fn mutation(table: u128, key: &[u8]) -> Mutation {
    Mutation::new(table_id(table), Epoch(1), Bytes::copy_from_slice(key))
}

pub(crate) fn live_row(value: &[u8], timestamp: i64) -> Row {
    Row {
        cells: vec![Cell {
            column: ColumnId(3),
            path: None,
            timestamp,
            state: CellState::Live(Bytes::copy_from_slice(value)),
        }],
        ..Row::default()
    }
}

/// A row of table 1 that expired in second 2.
pub(crate) fn expired_row(key: &[u8], c: i32) -> Mutation {
    let (mut write, mut row) = (mutation(1, key), live_row(b"", 1));
    row.cells[0].state =
        CellState::Expiring(Bytes::new(), quorate_data::Expiring { ttl: 1, expiry: 2 });
    write.insert(row_suffix(&clustering(c)), &row);
    write
}

/// `INSERT … (k, c, v)` of one row.
pub(crate) fn insert(
    table: u128,
    key: &[u8],
    c: i32,
    value: &[u8],
    timestamp: i64,
) -> EncodedMutation {
    let mut change = mutation(table, key);
    change.insert(row_suffix(&clustering(c)), &live_row(value, timestamp));
    change.into()
}

pub(crate) fn command(table: u128, target: ReadTarget, slices: Vec<Slice>) -> ReadCommand {
    ReadCommand {
        choice: None,
        table: table_id(table),
        epoch: Epoch(1),
        now: NowInSeconds(1_000),
        purge_before_secs: 0,
        target,
        slices,
        reversed: false,
        purpose: ReadPurpose::Maintenance,
        limits: Limits {
            rows: u32::MAX,
            rows_per_partition: u32::MAX,
            reply_bytes: ReadBudget::MAX,
            tombstones: u32::MAX,
        },
        after: None,
        cells: None,
        omitted_rows_max: 0,
    }
}

/// Everything in a table.
pub(crate) fn whole_table(table: u128) -> ReadCommand {
    command(
        table,
        ReadTarget::Range(TokenRange::FULL),
        vec![Slice::everything()],
    )
}

/// One row.
pub(crate) fn point(table: u128, key: &[u8], c: i32) -> ReadCommand {
    command(
        table,
        ReadTarget::Partition(Bytes::copy_from_slice(key)),
        vec![Slice::point(&clustering(c))],
    )
}

/// Reads the value of `v` in a row through the engine.
pub(crate) fn value(engine: &DiskEngine, table: u128, key: &[u8], c: i32) -> Option<Bytes> {
    let reply = block_on(engine.read(point(table, key, c))).unwrap();
    let partition = reply.partitions.first()?;
    let suffix = row_suffix(&clustering(c));
    let entry = partition
        .entries
        .iter()
        .find(|entry| entry.suffix == suffix)?;
    let row = Row::decode(&entry.fragment).unwrap();
    match &row.cells.first()?.state {
        CellState::Live(value) | CellState::Expiring(value, _) => Some(value.clone()),
        CellState::Tombstone { .. } => None,
    }
}

/// Ingests some pages in one ingestion.
pub(crate) fn ingest_pages(
    engine: &DiskEngine,
    target: (TableId, Epoch),
    pages: impl IntoIterator<Item = Vec<PartitionData>>,
) -> Result<(), EngineError> {
    let mut ingestion = engine.ingest(target);
    for page in pages {
        block_on(ingestion.add(page))?;
    }
    block_on(ingestion.finish())
}
