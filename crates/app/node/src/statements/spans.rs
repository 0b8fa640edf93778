//! Turns the receipt of a request with a sampled `traceparent` into OpenTelemetry spans.

use crate::World;
use crate::context::NodeContext;
use quorate_coordinator::{Answer, Receipt};
use quorate_diagnostics::spans::{RequestSpans, Span, SpanKind, SpanSink};
use quorate_request::{Options, TraceParent};
use quorate_types::{ConsistencyLevel, RequestError, TableId};
use std::time::Duration;

/// The maximum number of spans below the span of a request.
const CHILDREN_MAX: usize = 32;

/// The facts about a request that its spans show.
pub(crate) struct FinishedRequest<'a> {
    /// The redacted statement, if it was planned.
    pub(crate) statement: Option<&'a str>,
    pub(crate) table: Option<TableId>,
    pub(crate) level: ConsistencyLevel,
    pub(crate) duration: Duration,
    pub(crate) receipt: Option<&'a Receipt>,
    pub(crate) error: Option<&'a RequestError>,
}

/// Decides whether a request gets spans, and if so counts it against their rate limit.
#[inline]
pub(crate) fn is_sampled<W: World>(world: &W, options: &Options) -> bool {
    options
        .traceparent
        .as_deref()
        .is_some_and(TraceParent::is_sampled)
        && world.span_log().is_some_and(SpanSink::admit)
}

/// Writes the spans of a sampled request that has just finished.
#[cold]
pub(crate) fn write<W: World>(
    context: &NodeContext<W>,
    options: &Options,
    request: &FinishedRequest<'_>,
) {
    let world = &context.world;
    let (Some(log), Some(parent)) = (world.span_log(), options.traceparent.as_deref()) else {
        return;
    };
    let metadata = context.current_metadata();
    let table = request.table.and_then(|id| metadata.table_by_id(id));
    let operation = request.statement.and_then(|text| text.split(' ').next());
    let operation = match operation {
        Some("BEGIN") => "BATCH",
        other => other.unwrap_or("CQL"),
    };
    let attributes = [
        ("db.system.name", Some("quorate".to_owned())),
        ("db.namespace", table.map(|table| table.keyspace.clone())),
        ("db.collection.name", table.map(|table| table.name.clone())),
        ("db.query.text", request.statement.map(str::to_owned)),
        ("quorate.consistency_level", Some(request.level.to_string())),
        (
            "client.address",
            options.client.map(|client| client.to_string()),
        ),
        (
            "error.type",
            request.error.map(|error| error.name().to_owned()),
        ),
    ];
    let now = Duration::from_micros(world.unix_micros() as u64);
    let spans = RequestSpans {
        parent: *parent,
        started: now.saturating_sub(request.duration),
        resource: vec![
            ("service.name", "quorate".to_owned()),
            ("service.namespace", context.config.cluster_name.clone()),
            ("service.instance.id", context.me().to_string()),
        ],
        request: Span {
            name: table.map_or_else(
                || operation.to_owned(),
                |table| format!("{operation} {}", table.full_name()),
            ),
            kind: SpanKind::Server,
            start: Duration::ZERO,
            end: request.duration,
            attributes: attributes
                .into_iter()
                .filter_map(|(key, value)| Some((key, value?)))
                .collect(),
            has_failed: request.error.is_some(),
        },
        children: request
            .receipt
            .map_or_else(Vec::new, |receipt| children_of(receipt, request.duration)),
    };
    log.write(&spans.to_otlp(|| world.random()));
}

/// Returns a span for each step of the coordinator and for each replica that it contacted.
fn children_of(receipt: &Receipt, duration: Duration) -> Vec<Span> {
    let mut previous_end = Duration::ZERO;
    let steps = receipt.steps.iter().map(|step| {
        let end = step.done_after.max(previous_end).min(duration);
        Span {
            name: step.name.to_owned(),
            kind: SpanKind::Internal,
            start: std::mem::replace(&mut previous_end, end),
            end,
            attributes: Vec::new(),
            has_failed: false,
        }
    });
    let contacted = receipt.replicas.iter().filter(|replica| replica.asked);
    let replicas = contacted.map(|replica| Span {
        name: "replica".to_owned(),
        kind: SpanKind::Client,
        // A receipt has the time of each reply, but not of each send.
        start: Duration::ZERO,
        end: replica
            .answer
            .map_or(duration, |_| replica.took.min(duration)),
        attributes: vec![
            ("server.address", replica.replica.address.host.clone()),
            ("quorate.answer", replica.answer_text()),
        ],
        has_failed: matches!(replica.answer, Some(Answer::Failed(_))),
    });
    steps.chain(replicas).take(CHILDREN_MAX).collect()
}
