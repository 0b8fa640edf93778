//! The schema of a change feed's log table. It has the columns that ScyllaDB's client libraries expect, but their
//! rows are computed: the table stores only hidden rows.

use crate::schema::TableHead;
use crate::{Column, ColumnKind, DroppedColumns, Refused, TableOptions, TableSchema};
use quorate_data::ColumnId;
use quorate_types::{Epoch, TableId};
use quorate_value::{CqlType, Scalar};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Follows the name of the base table.
pub const NAME_SUFFIX: &str = "_scylla_cdc_log";
/// The column with the code of a row's operation.
pub const OPERATION: &str = "cdc$operation";
/// The column with the TTL of a row's cells.
pub const TTL: &str = "cdc$ttl";
/// The column that marks the last row of a change.
pub const END_OF_BATCH: &str = "cdc$end_of_batch";
/// Precedes the name of a base column, to say that it was deleted.
pub const DELETED: &str = "cdc$deleted_";
/// Precedes the name of a base column, to list its deleted elements.
pub const DELETED_ELEMENTS: &str = "cdc$deleted_elements_";

/// Returns the `cdc$stream_id` of a stream. Clients take its lowest 4 bits as a version, and query the IDs together that
/// agree in the next 22.
pub const fn stream_id(stream: u8) -> [u8; 16] {
    ((stream as u128) << 4 | 1).to_be_bytes()
}

/// Returns the schema of the log of `base`.
pub(crate) fn schema_of(base: &TableSchema, id: TableId) -> Result<TableSchema, Refused> {
    let refuse = |reason: &str| {
        Refused::Invalid(format!(
            "Table {} cannot have a change feed with {reason}",
            base.full_name()
        ))
    };
    let clustering = |index| ColumnKind::Clustering {
        index,
        descending: false,
    };
    let fixed = [
        ("cdc$stream_id", Scalar::Blob, ColumnKind::PartitionKey(0)),
        ("cdc$time", Scalar::Timeuuid, clustering(0)),
        ("cdc$batch_seq_no", Scalar::Int, clustering(1)),
        (END_OF_BATCH, Scalar::Boolean, ColumnKind::Regular),
        (OPERATION, Scalar::Tinyint, ColumnKind::Regular),
        (TTL, Scalar::Bigint, ColumnKind::Regular),
    ]
    .map(|(name, scalar, kind)| (name.to_owned(), CqlType::from(scalar), kind));
    let derived = base
        .columns()
        .iter()
        .flat_map(columns_for)
        .map(|(name, cql_type)| (name, cql_type, ColumnKind::Regular));
    let mut names = BTreeSet::new();
    let mut columns = Vec::new();
    let mut next_id = 0_u16;
    for (name, cql_type, kind) in fixed.into_iter().chain(derived) {
        if !names.insert(name.clone()) {
            return Err(refuse(&format!(
                "these column names: its log would have two columns named \"{name}\""
            )));
        }
        columns.push(Column {
            id: ColumnId(next_id),
            name,
            cql_type,
            kind,
            mask: None,
            constraints: Vec::new(),
        });
        next_id = next_id
            .checked_add(1)
            .ok_or_else(|| refuse("so many columns"))?;
    }
    let head = TableHead {
        id,
        keyspace: base.keyspace.clone(),
        name: format!("{}{NAME_SUFFIX}", base.name),
        epoch: base.epoch,
        truncated: Epoch::NONE,
        options: TableOptions {
            allow_auto_snapshot: false,
            comment: format!("The change feed of {}", base.full_name()),
            ..TableOptions::default()
        },
        dropped_columns: DroppedColumns::default(),
        next_column_id: ColumnId(next_id),
        is_compact: false,
        indexes: Vec::new(),
        view: None,
    };
    Ok(TableSchema::new(head, columns))
}

/// Returns the names and types of the log columns for a base column.
fn columns_for(column: &Column) -> Vec<(String, CqlType)> {
    let scalar = |scalar| Arc::new(CqlType::Scalar(scalar));
    let (value, element) = match &column.cql_type {
        CqlType::List(value) => (
            CqlType::Map(scalar(Scalar::Timeuuid), value.clone()),
            Some(scalar(Scalar::Timeuuid)),
        ),
        same @ (CqlType::Set(key) | CqlType::Map(key, _)) => (same.clone(), Some(key.clone())),
        same @ CqlType::UserType(_) => (same.clone(), Some(scalar(Scalar::Smallint))),
        same => (same.clone(), None),
    };
    let name = &column.name;
    let mut columns = vec![(name.clone(), value.frozen())];
    if !column.is_primary_key() {
        columns.push((format!("{DELETED}{name}"), Scalar::Boolean.into()));
        columns.extend(element.map(|key| {
            (
                format!("{DELETED_ELEMENTS}{name}"),
                CqlType::Set(key).frozen(),
            )
        }));
    }
    columns
}
