//! Converts proto messages to the node's request types, and results back to proto messages.

use crate::page_limit::PAGE_LIMIT;
use crate::user_types::user_types;
use crate::values::ValueFormat;
use crate::{packed_rows, proto, values};
use bytes::Bytes;
use proto::Consistency;
use proto::execute_response::Result as ResultKind;
use quorate_cluster::RoutineKind;
use quorate_query::{BatchKind, ColumnSpec, ResultSet};
use quorate_request::{
    Batch, Execute, Operation, Options, Outcome, PreparedStatement, Response, SchemaTarget,
    Statement, StatementId, TraceParent,
};
use quorate_types::{RequestError, WriteTimestamp};
use std::time::Duration;
use uuid::Uuid;

pub(crate) fn execute(
    request: proto::ExecuteRequest,
    timeout: Option<Duration>,
) -> Result<Execute, RequestError> {
    use proto::execute_request::Statement as Kind;
    let statement = match request.statement {
        Some(Kind::Cql(text)) => Statement::Text(text),
        Some(Kind::PreparedId(id)) => Statement::Prepared(statement_id(&id)?),
        None => {
            return Err(RequestError::Protocol(
                "the request contains neither CQL text nor a prepared statement ID".to_owned(),
            ));
        }
    };
    Ok(Execute {
        statement,
        values: values::from_proto(request.values)?,
        names: (!request.names.is_empty()).then_some(request.names),
        options: options(request.options, timeout)?,
    })
}

pub(crate) fn batch(
    request: proto::BatchRequest,
    timeout: Option<Duration>,
) -> Result<Batch, RequestError> {
    use proto::batch_request::statement::Statement as Kind;
    let kind = match request.kind() {
        proto::batch_request::Kind::Logged => BatchKind::Logged,
        proto::batch_request::Kind::Unlogged => BatchKind::Unlogged,
        proto::batch_request::Kind::Counter => BatchKind::Counter,
    };
    let statements = request.statements.into_iter().map(|entry| {
        let statement = match entry.statement {
            Some(Kind::Cql(text)) => Statement::Text(text),
            Some(Kind::PreparedId(id)) => Statement::Prepared(statement_id(&id)?),
            None => {
                return Err(RequestError::Protocol(
                    "a batch entry contains neither CQL text nor a prepared statement ID"
                        .to_owned(),
                ));
            }
        };
        Ok((statement, values::from_proto(entry.values)?))
    });
    Ok(Batch {
        kind,
        statements: statements.collect::<Result<_, _>>()?,
        options: options(request.options, timeout)?,
    })
}

fn statement_id(bytes: &[u8]) -> Result<StatementId, RequestError> {
    StatementId::try_from(bytes).map_err(|_| {
        RequestError::Protocol(format!(
            "expected a statement id of 16 bytes, got {}",
            bytes.len()
        ))
    })
}

pub(crate) fn options(
    options: Option<proto::Options>,
    timeout: Option<Duration>,
) -> Result<Options, RequestError> {
    let options = options.unwrap_or_default();
    let unknown = |_| RequestError::Protocol("unknown consistency level".to_owned());
    let consistency = Consistency::try_from(options.consistency).map_err(unknown)?;
    let serial = Consistency::try_from(options.serial_consistency).map_err(unknown)?;
    let own_timeout =
        (options.timeout_micros > 0).then(|| Duration::from_micros(options.timeout_micros));
    let timestamp = options.timestamp.map(WriteTimestamp::new).transpose();
    let operation = (!options.operation.is_empty()).then(|| {
        let id = Uuid::from_slice(&options.operation).map_err(|_| {
            RequestError::Protocol(
                "the idempotency key (the operation field) must be a UUID of 16 bytes".to_owned(),
            )
        })?;
        Ok::<_, RequestError>(Operation {
            id,
            is_repeated: options.operation_repeated,
            may_repeat_silently: false,
            is_first: options.operation_first,
        })
    });
    let traceparent = match options.traceparent.as_bytes() {
        [] => None,
        header => TraceParent::parse(header).map(Box::new),
    };
    Ok(Options {
        waited_millis: 0,
        consistency: consistency.level(),
        page_size: (options.page_size > 0).then_some(options.page_size),
        paging_state: (!options.paging_state.is_empty()).then_some(options.paging_state),
        message_limit: Some(PAGE_LIMIT),
        keyspace: (!options.keyspace.is_empty()).then_some(options.keyspace),
        timestamp: timestamp.map_err(|error| RequestError::Invalid(error.to_string()))?,
        receipt: options.receipt,
        timeout: timeout.into_iter().chain(own_timeout).min(),
        serial_consistency: serial.level(),
        now: None,
        // gRPC results always include their column metadata.
        caches_result_metadata: false,
        accepts_encoded_rows: options.packed_rows,
        marker_digest: options.marker_digest,
        trace: false,
        client: None,
        login: None,
        share: None,
        operation: operation.transpose()?,
        max_staleness: options.max_staleness_micros.map(Duration::from_micros),
        session_token: options.session_token,
        traceparent,
    })
}

pub(crate) fn response(
    response: Response,
    receipt_wanted: bool,
    format: ValueFormat,
) -> proto::ExecuteResponse {
    let result = match response.outcome {
        Outcome::Void => ResultKind::Void(proto::Void {}),
        Outcome::Rows(rows) if format == ValueFormat::Packed => {
            ResultKind::PackedRows(packed_rows::of(rows))
        }
        Outcome::Rows(rows) => ResultKind::Rows(rows_to_proto(rows, format)),
        Outcome::SetKeyspace(keyspace) => ResultKind::Keyspace(keyspace),
        Outcome::SchemaChange(change) => {
            let mut message = proto::SchemaChange {
                change: change.change.name().to_owned(),
                keyspace: change.keyspace,
                epoch: change.epoch.0,
                ..proto::SchemaChange::default()
            };
            match change.target {
                SchemaTarget::Keyspace => {}
                SchemaTarget::Table(name) => message.table = name,
                SchemaTarget::Type(name) => message.user_type = name,
                SchemaTarget::Routine(RoutineKind::Function, name) => {
                    message.function = name.signature();
                }
                SchemaTarget::Routine(RoutineKind::Aggregate, name) => {
                    message.aggregate = name.signature();
                }
            }
            ResultKind::SchemaChange(message)
        }
    };
    let receipt = response.receipt.filter(|_| receipt_wanted);
    proto::ExecuteResponse {
        result: Some(result),
        applied: response.applied,
        warnings: response.warnings,
        receipt: receipt.as_deref().map(crate::receipt::to_proto),
        session_token: response.session_token.unwrap_or_default(),
    }
}

fn rows_to_proto(set: ResultSet, format: ValueFormat) -> proto::Rows {
    let columns = set.columns;
    let rows = set.rows.into_iter().map(|row| proto::Row {
        values: row
            .into_iter()
            .zip(columns.iter())
            .map(|(cell, column)| values::to_proto(&column.cql_type, cell, format))
            .collect(),
    });
    proto::Rows {
        rows: rows.collect(),
        columns: columns.iter().map(column).collect(),
        paging_state: set.paging_state.unwrap_or_default(),
    }
}

pub(crate) fn column(spec: &ColumnSpec) -> proto::Column {
    proto::Column {
        keyspace: spec.keyspace.clone(),
        table: spec.table.clone(),
        name: spec.name.clone(),
        r#type: spec.cql_type.to_string(),
        user_types: user_types(&spec.cql_type),
    }
}

pub(crate) fn prepared(statement: &PreparedStatement) -> proto::PrepareResponse {
    let positions = statement
        .partition_key_markers
        .as_deref()
        .unwrap_or_default();
    proto::PrepareResponse {
        id: Bytes::copy_from_slice(&statement.id),
        markers: statement.markers.iter().map(column).collect(),
        result_columns: statement.result_columns.iter().map(column).collect(),
        partition_key_markers: positions.iter().map(|position| *position as u32).collect(),
        idempotent: statement.is_idempotent,
        reads: statement.is_select,
        conditional: statement.is_conditional,
        marker_digest: quorate_request::marker_digest(&statement.markers),
    }
}
