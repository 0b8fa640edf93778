//! Conversions between native protocol types and the node's request types.

use bytes::Bytes;
use quorate_cluster::{RoutineKind, RoutineName};
use quorate_frame::{
    Compression, ErrorBody, Prepared, Response, SchemaChange, SchemaChangeKind, SchemaTarget,
    Version, WireValue,
};
use quorate_query::{BoundValue, ColumnSpec};
use quorate_request::{PreparedStatement, StatementId};
use quorate_types::RequestError;
use std::collections::BTreeMap;

/// Returns the options of the SUPPORTED response.
pub(crate) fn supported() -> BTreeMap<String, Vec<String>> {
    let versions = Version::EVERY.map(|version| version.label().to_owned());
    let entry = |name: &str, values: Vec<String>| (name.to_owned(), values);
    BTreeMap::from([
        entry("CQL_VERSION", vec!["3.4.7".to_owned()]),
        entry("COMPRESSION", vec!["snappy".to_owned(), "lz4".to_owned()]),
        entry("PROTOCOL_VERSIONS", versions.to_vec()),
    ])
}

/// Validates the options of a STARTUP message and returns the requested compression.
pub(crate) fn startup(
    version: Version,
    options: &BTreeMap<String, String>,
) -> Result<Option<Compression>, RequestError> {
    let refuse = |message: String| Err(RequestError::Protocol(message));
    let Some(cql) = options.get("CQL_VERSION") else {
        return refuse("Missing value CQL_VERSION in STARTUP message".to_owned());
    };
    // Scylla's drivers send 4.0.0.
    let major: Option<u32> = cql.split('.').next().and_then(|major| major.parse().ok());
    if major.is_none_or(|major| major < 3) {
        return refuse(format!(
            "CQL version {cql} is not supported by the binary protocol (supported version are >= 3.0.0)"
        ));
    }
    match options.get("COMPRESSION").map(|name| name.to_lowercase()) {
        None => Ok(None),
        Some(name) if name.is_empty() => Ok(None),
        Some(name) if name == "lz4" => Ok(Some(Compression::Lz4)),
        Some(name) if name == "snappy" && version < Version::V5 => Ok(Some(Compression::Snappy)),
        Some(name) if name == "snappy" => {
            refuse("Snappy compression is not supported in protocol V5".to_owned())
        }
        Some(name) => refuse(format!("Unknown compression algorithm: {name}")),
    }
}

#[inline]
pub(crate) fn statement_id(bytes: &[u8]) -> Result<StatementId, RequestError> {
    // An id of any other length cannot belong to a statement that this server prepared.
    StatementId::try_from(bytes)
        .map_err(|_| RequestError::Unprepared(Bytes::copy_from_slice(bytes)))
}

#[inline]
pub(crate) fn bound_value(value: WireValue) -> BoundValue {
    match value {
        WireValue::Null => BoundValue::Null,
        WireValue::Unset => BoundValue::Unset,
        WireValue::Bytes(bytes) => BoundValue::Wire(bytes),
    }
}

pub(crate) fn schema_change(change: &quorate_request::SchemaChange) -> SchemaChange {
    use quorate_request::{SchemaChangeKind as Kind, SchemaTarget as Target};
    let keyspace = change.keyspace.clone();
    SchemaChange {
        change: match change.change {
            Kind::Created => SchemaChangeKind::Created,
            Kind::Updated => SchemaChangeKind::Updated,
            Kind::Dropped => SchemaChangeKind::Dropped,
        },
        target: match &change.target {
            Target::Keyspace => SchemaTarget::Keyspace { keyspace },
            Target::Table(name) => SchemaTarget::Table {
                keyspace,
                name: name.clone(),
            },
            Target::Type(name) => SchemaTarget::Type {
                keyspace,
                name: name.clone(),
            },
            Target::Routine(kind, name) => routine_target(*kind, name),
        },
    }
}

pub(crate) fn routine_target(kind: RoutineKind, name: &RoutineName) -> SchemaTarget {
    let RoutineName {
        keyspace,
        name,
        argument_types,
    } = name.clone();
    match kind {
        RoutineKind::Function => SchemaTarget::Function {
            keyspace,
            name,
            argument_types,
        },
        RoutineKind::Aggregate => SchemaTarget::Aggregate {
            keyspace,
            name,
            argument_types,
        },
    }
}

pub(crate) fn prepared_of(statement: &PreparedStatement, version: Version) -> Prepared {
    let positions = statement
        .partition_key_markers
        .as_deref()
        .unwrap_or_default();
    let id = |id: &[u8; 16]| Bytes::copy_from_slice(id);
    Prepared {
        id: id(&statement.id),
        result_metadata_id: (version >= Version::V5).then(|| id(&statement.result_metadata_id)),
        partition_key_markers: positions.iter().map(|position| *position as u16).collect(),
        markers: statement.markers.iter().map(spec).collect(),
        result_columns: statement.result_columns.iter().map(spec).collect(),
    }
}

fn spec(column: &ColumnSpec) -> quorate_frame::ColumnSpec {
    quorate_frame::ColumnSpec {
        keyspace: column.keyspace.as_str().into(),
        table: column.table.as_str().into(),
        name: column.name.clone(),
        cql_type: column.cql_type.clone(),
    }
}

/// Converts an error to an ERROR response.
pub(crate) fn error(error: &RequestError) -> Response {
    Response::Error(ErrorBody::from(error))
}
