//! Sends one attempt of a statement through either protocol, and gives the replies a common form.

use crate::cell::Cell;
use crate::outcome::{Failure, Outcome, classify};
use crate::site::Site;
use crate::topology::serial_level;
use anyhow::{Context, bail};
use bytes::{Buf, Bytes};
use quorate_frame::{Request, RequestFrame, Response, ResponseFrame, WireValue};
use quorate_tests::Refusal;
use quorate_tests::native::{self, Native};
use quorate_tests::proto::{self, Consistency, execute_response};
use quorate_types::ConsistencyLevel;
use serde_json::Value;
use std::fmt::Debug;
use std::time::Duration;

const UNPREPARED: u32 = 0x2500;
const PREPARATIONS_MAX: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Grpc,
    Native,
    GrpcPrepared,
    NativePrepared,
}

impl Protocol {
    pub(crate) const ALL: [Self; 4] = [
        Self::Grpc,
        Self::Native,
        Self::GrpcPrepared,
        Self::NativePrepared,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Grpc => "grpc",
            Self::Native => "native",
            Self::GrpcPrepared => "grpc_prepared",
            Self::NativePrepared => "native_prepared",
        }
    }
}

/// The parameters of one attempt. A retry has the timestamp and the key of the first attempt.
#[derive(Debug, Clone, Default)]
pub(crate) struct Attempt {
    pub(crate) coordinator: u8,
    pub(crate) timestamp: i64,
    pub(crate) key: Option<[u8; 16]>,
    pub(crate) mark: Option<Mark>,
    /// The time after which the user interrupts a program.
    pub(crate) patience: Duration,
    /// Asks for a page of one row that follows this position. It is empty for the first page.
    pub(crate) paging_state: Option<Bytes>,
    /// Sends the request as the superuser, whatever the role of the plan is. Only an injected mistake does that.
    pub(crate) is_privileged: bool,
}

impl Attempt {
    /// Returns the role that sends the request, or `None` for the superuser.
    pub(crate) fn role(&self, site: &Site) -> Option<&'static str> {
        if self.is_privileged {
            None
        } else {
            site.plan.role
        }
    }
}

/// The mark of an attempt with a key: first, retry or none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    First,
    Repeated,
}

#[derive(Debug, Clone)]
pub(crate) struct Reply {
    pub(crate) outcome: Outcome,
    pub(crate) failure: Option<Failure>,
    pub(crate) receipt: Receipt,
    pub(crate) warnings: Vec<String>,
    /// The first page, with values in the encoding of the native protocol.
    pub(crate) rows: Vec<Vec<Option<Bytes>>>,
    /// Set by the operation if the request succeeded with an answer that cannot be right.
    pub(crate) wrong_answer: Option<String>,
    /// The position after the page. It is empty after the last.
    pub(crate) paging_state: Bytes,
    /// Everything that the client has received, as [`transcript`] prints it.
    pub(crate) transcript: String,
}

/// The claims of a receipt. They are empty if the reply has none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Receipt {
    outcome: Option<String>,
    /// The internode addresses of the replicas that are said to have acknowledged the write.
    pub(crate) acknowledged: Vec<String>,
    /// The scopes of `quorum_committed`: a datacenter, or `None` for the cluster.
    pub(crate) quorums: Vec<Option<String>>,
}

impl Reply {
    /// Returns a reply that has only an outcome.
    pub(crate) fn new(outcome: Outcome) -> Self {
        Self {
            outcome,
            failure: None,
            receipt: Receipt::default(),
            warnings: Vec::new(),
            rows: Vec::new(),
            wrong_answer: None,
            paging_state: Bytes::new(),
            transcript: String::new(),
        }
    }

    pub(crate) fn failed(failure: Failure, receipt: Receipt) -> Self {
        let outcome = classify(&failure, receipt.outcome.as_deref());
        Self {
            failure: Some(failure),
            receipt,
            ..Self::new(outcome)
        }
    }

    /// Returns whether the first value is false, as `[applied]` is after a false condition.
    pub(crate) fn begins_with_false(&self) -> bool {
        let first = self.rows.first().and_then(|row| row.first());
        matches!(first, Some(Some(value)) if value.as_ref() == [0])
    }
}

/// Prints all fields of a response or an error, if rule 4 is checked. Text within bytes stays readable.
pub(crate) fn transcript(site: &Site, response: &impl Debug) -> String {
    match site.plan.grants {
        Some(_) => format!("{response:?}"),
        None => String::new(),
    }
}

/// Returns the reply for an error of gRPC.
pub(crate) fn refused(site: &Site, refusal: Refusal) -> Reply {
    let transcript = transcript(site, &refusal);
    let failure = Failure {
        code: refusal.code(),
        message: refusal.message,
    };
    let receipt = refusal
        .detail
        .and_then(|detail| detail.receipt)
        .map(|receipt| Receipt::from_proto(*receipt));
    Reply {
        transcript,
        ..Reply::failed(failure, receipt.unwrap_or_default())
    }
}

/// Sends a statement with the cell's protocol and level.
pub(crate) async fn send(
    site: &Site,
    cell: &Cell,
    attempt: &Attempt,
    cql: &str,
) -> anyhow::Result<Reply> {
    send_bound(site, cell, attempt, cql, &[]).await
}

/// Like [`send`]. If the cell prepares its statement, each string constant that is one of `texts` becomes a bind marker.
pub(crate) async fn send_bound(
    site: &Site,
    cell: &Cell,
    attempt: &Attempt,
    cql: &str,
    texts: &[String],
) -> anyhow::Result<Reply> {
    let level = cell.level.unwrap_or(Consistency::Quorum);
    let options = proto::Options {
        consistency: level.into(),
        serial_consistency: serial_level(level).into(),
        timestamp: Some(attempt.timestamp),
        operation: attempt.key.map_or_default(|key| key.to_vec()).into(),
        operation_first: attempt.mark == Some(Mark::First),
        operation_repeated: attempt.mark == Some(Mark::Repeated),
        receipt: true,
        packed_rows: true,
        page_size: attempt.paging_state.is_some().into(),
        paging_state: attempt.paging_state.clone().unwrap_or_default(),
        traceparent: match site.plan.grants {
            Some(_) => cell.traceparent(),
            None => String::new(),
        },
        ..proto::Options::default()
    };
    let (cql, values) = match cell.protocol {
        Protocol::Grpc | Protocol::Native => (cql.to_owned(), None),
        Protocol::GrpcPrepared | Protocol::NativePrepared => {
            let (cql, values) = bind(cql, texts);
            (cql, Some(values))
        }
    };
    let once = async || match cell.protocol {
        Protocol::Grpc | Protocol::GrpcPrepared => {
            send_grpc(site, attempt, &cql, values.as_deref(), options.clone()).await
        }
        Protocol::Native | Protocol::NativePrepared => {
            send_native(site, attempt, &cql, values.as_deref(), &options).await
        }
    };
    // Like a driver, the client prepares a statement again if a schema change has made the node forget it.
    let mut reply = once().await?;
    for _ in 0..PREPARATIONS_MAX {
        if reply
            .failure
            .as_ref()
            .is_some_and(|failure| failure.code == Some(UNPREPARED))
        {
            reply = once().await?;
        }
    }
    Ok(reply)
}

/// Returns the statement with bind markers in place of the constants that are in `texts`, and their values.
fn bind<'a>(cql: &'a str, texts: &[String]) -> (String, Vec<&'a str>) {
    let (mut bound, mut values) = (String::new(), Vec::new());
    for (index, part) in cql.split('\'').enumerate() {
        if index % 2 == 0 {
            bound += part;
        } else if texts.iter().any(|text| text == part) {
            bound.push('?');
            values.push(part);
        } else {
            bound.extend(["'", part, "'"]);
        }
    }
    (bound, values)
}

/// Sends a statement as text, or prepares it and executes it with `values`.
async fn send_grpc(
    site: &Site,
    attempt: &Attempt,
    cql: &str,
    values: Option<&[&str]>,
    options: proto::Options,
) -> anyhow::Result<Reply> {
    let node = site.client(attempt.coordinator, attempt.role(site))?;
    let exchange = async {
        let Some(values) = values else {
            return node.execute_with(cql, Vec::new(), options).await;
        };
        let request = proto::PrepareRequest {
            cql: cql.to_owned(),
            ..proto::PrepareRequest::default()
        };
        let id = node.service.clone().prepare(request).await?.into_inner().id;
        node.send(proto::ExecuteRequest {
            statement: Some(proto::execute_request::Statement::PreparedId(id)),
            values: values.iter().copied().map(quorate_tests::text).collect(),
            options: Some(options),
            ..proto::ExecuteRequest::default()
        })
        .await
    };
    let response = match exchange.await {
        Ok(response) => response,
        Err(refusal) => return Ok(refused(site, refusal)),
    };
    let transcript = transcript(site, &response);
    let (rows, paging_state) = match response.result {
        Some(execute_response::Result::PackedRows(packed)) => (
            unpack(packed.row_count, packed.values)?,
            packed.paging_state,
        ),
        _ => (Vec::new(), Bytes::new()),
    };
    Ok(Reply {
        receipt: response.receipt.map_or_default(Receipt::from_proto),
        warnings: response.warnings,
        rows,
        paging_state,
        transcript,
        ..Reply::new(success(response.applied != Some(false)))
    })
}

fn unpack(row_count: u32, mut packed: Bytes) -> anyhow::Result<Vec<Vec<Option<Bytes>>>> {
    let mut values = Vec::new();
    while packed.has_remaining() {
        let length = usize::try_from(packed.try_get_i32()?).ok();
        values.push(length.map(|length| packed.split_to(length)));
    }
    let width = values.len().checked_div(row_count as usize).unwrap_or(1);
    Ok(values.chunks(width).map(<[_]>::to_vec).collect())
}

/// Prepares a query, and turns it into the execution with `values`. Returns the response if that is not an ID.
async fn prepare_native(
    connection: &mut Native,
    query: &mut RequestFrame,
    values: &[&str],
) -> anyhow::Result<Option<ResponseFrame>> {
    let Request::Query {
        text,
        mut parameters,
    } = query.request.clone()
    else {
        bail!("only a query can be prepared");
    };
    let prepare = RequestFrame {
        request: Request::Prepare {
            text,
            keyspace: None,
        },
        ..native::statement("", parameters.consistency, &[])
    };
    let frame = connection.exchange(&prepare).await?;
    let Response::Prepared(prepared) = &frame.response else {
        return Ok(Some(frame));
    };
    let wire = |value: &&str| WireValue::Bytes(Bytes::copy_from_slice(value.as_bytes()));
    parameters.values = values.iter().map(wire).collect();
    query.request = Request::Execute {
        id: prepared.id.clone(),
        result_metadata_id: None,
        parameters,
    };
    Ok(None)
}

async fn send_native(
    site: &Site,
    attempt: &Attempt,
    cql: &str,
    values: Option<&[&str]>,
    options: &proto::Options,
) -> anyhow::Result<Reply> {
    let mut payload: Vec<(&str, &[u8])> = vec![("quorate-receipt", b"")];
    if let Some(key) = &attempt.key {
        payload.push(("quorate-operation", key));
    }
    match attempt.mark {
        Some(Mark::First) => payload.push(("quorate-operation-first", b"")),
        Some(Mark::Repeated) => payload.push(("quorate-operation-repeated", b"")),
        None => {}
    }
    if !options.traceparent.is_empty() {
        payload.push(("traceparent", options.traceparent.as_bytes()));
    }
    let mut request = native::statement(cql, native_level(options.consistency()), &payload);
    if let Request::Query { parameters, .. } = &mut request.request {
        parameters.serial_consistency = Some(native_level(options.serial_consistency()));
        parameters.timestamp = options.timestamp;
        if let Some(paging_state) = &attempt.paging_state {
            parameters.page_size = Some(1);
            parameters.paging_state = (!paging_state.is_empty()).then(|| paging_state.clone());
        }
    }
    let (role, password) = Site::login(attempt.role(site));
    let exchange = async {
        let mut connection =
            Native::log_in(&site.host(attempt.coordinator), role, password).await?;
        if let Some(values) = values
            && let Some(refusal) = prepare_native(&mut connection, &mut request, values).await?
        {
            return Ok(refusal);
        }
        connection.exchange(&request).await
    };
    let frame = match exchange.await {
        Ok(frame) => frame,
        Err(error) => {
            let failure = Failure {
                code: None,
                message: format!("{error:#}"),
            };
            return Ok(Reply::failed(failure, Receipt::default()));
        }
    };
    let receipt = match frame.custom_payload.get("quorate-receipt") {
        Some(json) => {
            Receipt::from_json(&serde_json::from_slice(json).context("malformed receipt")?)
        }
        None => Receipt::default(),
    };
    let transcript = transcript(site, &frame);
    let (rows, paging_state) = match frame.response {
        Response::Error(error) => {
            let failure = Failure {
                code: Some(error.code()),
                message: error.message,
            };
            return Ok(Reply {
                transcript,
                ..Reply::failed(failure, receipt)
            });
        }
        Response::Rows(rows) => (rows.rows, rows.metadata.paging_state.unwrap_or_default()),
        _ => (Vec::new(), Bytes::new()),
    };
    let applied = frame.custom_payload.get("quorate-applied");
    Ok(Reply {
        receipt,
        warnings: frame.warnings,
        rows,
        paging_state,
        transcript,
        ..Reply::new(success(applied.is_none_or(|applied| applied != "false")))
    })
}

fn success(is_applied: bool) -> Outcome {
    if is_applied {
        Outcome::Done
    } else {
        Outcome::NotApplied
    }
}

fn native_level(level: Consistency) -> ConsistencyLevel {
    match level {
        Consistency::Any => ConsistencyLevel::Any,
        Consistency::One => ConsistencyLevel::One,
        Consistency::Two => ConsistencyLevel::Two,
        Consistency::Three => ConsistencyLevel::Three,
        Consistency::Quorum => ConsistencyLevel::Quorum,
        Consistency::All => ConsistencyLevel::All,
        Consistency::LocalQuorum | Consistency::Unspecified => ConsistencyLevel::LocalQuorum,
        Consistency::EachQuorum => ConsistencyLevel::EachQuorum,
        Consistency::Serial => ConsistencyLevel::Serial,
        Consistency::LocalSerial => ConsistencyLevel::LocalSerial,
        Consistency::LocalOne => ConsistencyLevel::LocalOne,
    }
}

impl Receipt {
    fn from_proto(receipt: proto::Receipt) -> Self {
        Self {
            outcome: Some(receipt.outcome),
            acknowledged: receipt
                .replicas
                .into_iter()
                .filter(|replica| replica.answer == "acknowledged")
                .map(|replica| replica.address)
                .collect(),
            quorums: receipt
                .guarantees
                .into_iter()
                .filter(|guarantee| guarantee.name == "quorum_committed")
                .map(|guarantee| guarantee.datacenter)
                .collect(),
        }
    }

    fn from_json(receipt: &Value) -> Self {
        let text = |object: &Value, key| Some(object.get(key)?.as_str()?.to_owned());
        let list = |key| {
            receipt
                .get(key)
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
        };
        Self {
            outcome: text(receipt, "outcome"),
            acknowledged: list("replicas")
                .filter(|replica| replica["answer"] == "acknowledged")
                .filter_map(|replica| text(replica, "address"))
                .collect(),
            quorums: list("guarantees")
                .filter(|guarantee| guarantee["name"] == "quorum_committed")
                .map(|guarantee| text(guarantee, "datacenter"))
                .collect(),
        }
    }
}
