//! Conversions between the driver's types and protobuf messages.

use crate::page::ColumnCache;
use crate::params::ambiguous_marker;
use crate::prepared::Prepared;
use crate::{
    ColumnSpec, Decision, PreparedStatement, QueryResult, Receipt, ReplicaReceipt, Row,
    SchemaChange, StepReceipt, Value, Values, proto,
};
use proto::execute_response::Result as ResultKind;
use proto::value::Kind;
use quorate_types::{HostId, RequestError};
use quorate_value::{CqlType, UserType};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

pub(crate) fn host_id(bytes: &[u8]) -> HostId {
    HostId(Uuid::from_slice(bytes).unwrap_or_default())
}

pub(crate) fn value_to_proto(value: Value) -> proto::Value {
    let kind = match value {
        Value::Null => None,
        Value::Unset => Some(Kind::Unset(proto::Unset {})),
        Value::Boolean(value) => Some(Kind::Boolean(value)),
        Value::Integer(number) => Some(Kind::Integer(number)),
        Value::Floating(number) => Some(Kind::Floating(number)),
        Value::Text(text) => Some(Kind::Text(text)),
        Value::Wire(bytes) => Some(Kind::Wire(bytes)),
        Value::Parts(parts) => Some(Kind::Parts(proto::Parts {
            parts: parts.into_iter().map(value_to_proto).collect(),
        })),
    };
    proto::Value { kind }
}

pub(crate) fn value_from_proto(value: proto::Value) -> Value {
    match value.kind {
        None => Value::Null,
        Some(Kind::Unset(_)) => Value::Unset,
        Some(Kind::Boolean(value)) => Value::Boolean(value),
        Some(Kind::Integer(number)) => Value::Integer(number),
        Some(Kind::Floating(number)) => Value::Floating(number),
        // The driver never asks for typed values. Their text form is equivalent.
        Some(
            Kind::Text(text)
            | Kind::Decimal(text)
            | Kind::Varint(text)
            | Kind::Uuid(text)
            | Kind::Inet(text),
        ) => Value::Text(text),
        Some(Kind::Date(date)) => Value::Text(date.to_string()),
        Some(Kind::Time(time)) => Value::Text(time.to_string()),
        Some(Kind::Duration(duration)) => Value::Text(duration.to_string()),
        Some(Kind::Wire(bytes)) => Value::Wire(bytes),
        Some(Kind::Parts(of)) => Value::Parts(of.parts.into_iter().map(value_from_proto).collect()),
    }
}

pub(crate) fn execute_request(
    statement: proto::execute_request::Statement,
    values: Values,
    options: proto::Options,
) -> proto::ExecuteRequest {
    let (names, values) = match values {
        Values::Positional(values) => (Vec::new(), values),
        Values::Named(values) => values.into_iter().unzip(),
    };
    proto::ExecuteRequest {
        statement: Some(statement),
        values: values.into_iter().map(value_to_proto).collect(),
        names,
        options: Some(options),
    }
}

/// User-defined types, by name as written in CQL.
pub(crate) type UserTypes = BTreeMap<String, Arc<UserType>>;

/// Resolves the user-defined types of a response. Each must be listed after the types of its fields.
pub(crate) fn user_types(described: Vec<proto::UserType>) -> UserTypes {
    let mut known = UserTypes::new();
    for of in described {
        let fields = of.fields.into_iter().map(|field| {
            let cql_type = cql_type(&field.r#type, &known)?;
            Some((field.name, cql_type))
        });
        // A type with a field of an unknown type is itself unknown.
        if let Some(fields) = fields.collect() {
            let user_type = UserType {
                keyspace: of.keyspace,
                name: of.name.trim_matches('"').to_owned(),
                fields,
            };
            known.insert(of.name, Arc::new(user_type));
        }
    }
    known
}

/// Parses a type name. Returns `None` if this driver does not support the type.
pub(crate) fn cql_type(name: &str, user_types: &UserTypes) -> Option<CqlType> {
    CqlType::from_name_with(name, &|name| user_types.get(name).map(Arc::clone))
}

fn type_of(
    name: &str,
    column: &str,
    described: Vec<proto::UserType>,
) -> Result<CqlType, RequestError> {
    cql_type(name, &user_types(described)).ok_or_else(|| {
        RequestError::Protocol(format!(
            "column '{column}' has type '{name}', which this driver does not support"
        ))
    })
}

pub(crate) fn column(column: proto::Column) -> Result<ColumnSpec, RequestError> {
    Ok(ColumnSpec {
        cql_type: type_of(&column.r#type, &column.name, column.user_types)?,
        keyspace: column.keyspace,
        table: column.table,
        name: column.name,
    })
}

/// Converts a response, except for its receipt.
pub(crate) fn query_result(response: proto::ExecuteResponse) -> Result<QueryResult, RequestError> {
    let mut result = QueryResult {
        warnings: response.warnings,
        ..QueryResult::default()
    };
    match response.result {
        Some(ResultKind::Rows(rows)) => {
            let columns = rows.columns.into_iter().map(column);
            result.columns = columns.collect::<Result<_, _>>()?;
            result.paging_state = (!rows.paging_state.is_empty()).then_some(rows.paging_state);
            result.rows = rows_of(&result.columns, rows.rows);
        }
        Some(ResultKind::Keyspace(keyspace)) => result.keyspace_changed = Some(keyspace),
        Some(ResultKind::SchemaChange(change)) => {
            result.schema_change = Some(SchemaChange {
                change: change.change,
                keyspace: change.keyspace,
                table: (!change.table.is_empty()).then_some(change.table),
                user_type: (!change.user_type.is_empty()).then_some(change.user_type),
                function: (!change.function.is_empty()).then_some(change.function),
                aggregate: (!change.aggregate.is_empty()).then_some(change.aggregate),
                epoch: change.epoch,
            });
        }
        Some(ResultKind::PackedRows(_)) => {
            return Err(RequestError::Protocol(
                "the node sent packed rows, which were not requested".to_owned(),
            ));
        }
        Some(ResultKind::Void(_)) | None => {}
    }
    Ok(result)
}

fn rows_of(columns: &[ColumnSpec], rows: Vec<proto::Row>) -> Vec<Row> {
    if rows.is_empty() {
        return Vec::new();
    }
    let columns: Arc<[ColumnSpec]> = columns.into();
    rows.into_iter()
        .map(|row| {
            let values = row.values.into_iter().map(value_from_proto).collect();
            Row::new(Arc::clone(&columns), values)
        })
        .collect()
}

pub(crate) fn prepared(
    cql: String,
    keyspace: String,
    response: proto::PrepareResponse,
) -> Result<PreparedStatement, RequestError> {
    let columns = |columns: Vec<proto::Column>| -> Result<Vec<ColumnSpec>, RequestError> {
        columns.into_iter().map(column).collect()
    };
    let positions = response.partition_key_markers.iter();
    let markers = columns(response.markers)?;
    Ok(PreparedStatement {
        inner: Arc::new(Prepared {
            id: response.id,
            ambiguous_marker: ambiguous_marker(&cql, &markers).map(str::to_owned),
            cql,
            keyspace,
            key_markers: positions.map(|position| *position as usize).collect(),
            markers,
            marker_digest: response.marker_digest,
            result_columns: columns(response.result_columns)?,
            idempotent: response.idempotent,
            reads: response.reads,
            conditional: response.conditional,
            page_columns: ColumnCache::default(),
        }),
    })
}

pub(crate) fn receipt(receipt: proto::Receipt) -> Receipt {
    let consistency = receipt.consistency().level();
    let replicas = receipt.replicas.into_iter().map(|replica| ReplicaReceipt {
        host_id: host_id(&replica.host_id),
        address: replica.address,
        datacenter: replica.datacenter,
        asked: replica.asked,
        alive: replica.alive,
        answer: replica.answer,
        micros: replica.micros,
    });
    let steps = receipt.steps.into_iter().map(|step| StepReceipt {
        name: step.name,
        micros: step.micros,
    });
    Receipt {
        epoch: receipt.epoch,
        consistency,
        replication_factor: receipt.replication_factor,
        block_for: receipt.block_for,
        answered: receipt.answered,
        replicas: replicas.collect(),
        digests: receipt.digests,
        timestamp: (receipt.timestamp != 0).then_some(receipt.timestamp),
        guarantee: receipt.guarantee,
        steps: steps.collect(),
        reads: receipt.reads,
        decision: receipt.decision.map(|decision| Decision {
            serial_consistency: decision.serial_consistency().level(),
            micros: decision.micros,
            proposer: host_id(&decision.proposer),
            round_trips: decision.round_trips,
            contentions: decision.contentions,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_round_trip_through_protobuf() {
        let every = [
            Value::Null,
            Value::Unset,
            Value::Boolean(true),
            Value::Integer(i64::MIN),
            Value::Floating(0.5),
            Value::from("tea"),
            Value::from(vec![1_u8, 2]),
            Value::from(vec![Some(1), None]),
        ];
        for value in every {
            assert_eq!(value_from_proto(value_to_proto(value.clone())), value);
        }
    }

    #[test]
    fn unsupported_column_type_is_named_in_error() {
        let rows = proto::Rows {
            columns: vec![proto::Column {
                name: "tags".to_owned(),
                r#type: "set<frozen<address>>".to_owned(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = proto::ExecuteResponse {
            result: Some(ResultKind::Rows(rows)),
            ..Default::default()
        };
        assert_eq!(
            query_result(response).unwrap_err().to_string(),
            "column 'tags' has type 'set<frozen<address>>', which this driver does not support"
        );
    }
}
