//! Completes a request: passes it to the metrics, the request monitor and the audit log, records its trace and spans,
//! and builds the receipt of an error.

mod observe;

use super::route::{has_own_messages, only_reads, operation_of, table_of};
use crate::World;
use crate::context::NodeContext;
use crate::coordinator::recorder::{Effect, Recorder};
use crate::metrics::{Answered, Operation};
use crate::services::prepared::CachedStatement;
use crate::services::request_monitor::{
    FailedRequest, FailedStatement, RequestMonitor, SlotGuard, redacted_text,
};
use crate::statements::access::shown_text;
use crate::statements::audit::RequestAudit;
use crate::statements::spans;
use crate::statements::traces::{TracedRequest, Tracer};
use quorate_cluster::Setting;
use quorate_coordinator::{Guarantees, Receipt, RequestOutcome};
use quorate_query::{BoundValue, Plan};
use quorate_request::{Explanation, Failure, Options, Outcome, Response, Statement};
use quorate_types::{ConsistencyLevel, Epoch, Monotonic, ProtocolBug, RequestError, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// Replaces a text without a plan, which may contain a password.
const UNPLANNED: &str = "(statement hidden because it was not planned)";

/// The data for a request's metrics and reports, whatever its outcome.
pub(super) struct RequestSummary<'a> {
    /// For a batch, the first table.
    pub(super) table: Option<TableId>,
    pub(super) operation: Operation,
    pub(super) level: ConsistencyLevel,
    pub(super) started: Monotonic,
    /// This node's epoch when the request arrived.
    epoch: Epoch,
    pub(super) is_batch: bool,
    /// Whether the request has a text that does not begin like a write. It matters only if that cannot be planned.
    pub(super) is_other_text: bool,
    /// The statement, or the first of a batch, once it has been planned.
    pub(super) statement: Option<Arc<CachedStatement>>,
    /// The number of requests that this one represents in the statistics, or zero if it is not sampled.
    pub(super) sample_weight: u32,
    pub(super) audit: RequestAudit,
    /// Dropped before `slot`, so that the slot's next request can reuse it.
    pub(super) recorder: Recorder,
    slot: Option<SlotGuard<'a>>,
    /// Present if the request has a receipt, a trace or spans.
    report: Option<Report>,
}

/// The data that only receipts, traces and spans need.
#[derive(Clone, Copy)]
struct Report {
    has_spans: bool,
}

/// The content of a request, for its trace and its error.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    Statement(&'a Statement),
    Batch(&'a [(Statement, Vec<BoundValue>)]),
}

impl<'a> Subject<'a> {
    fn first_statement(self) -> Option<&'a Statement> {
        match self {
            Self::Statement(statement) => Some(statement),
            Self::Batch(statements) => statements.first().map(|(statement, _)| statement),
        }
    }
}

impl RequestSummary<'_> {
    pub(super) const fn wants_receipt(&self) -> bool {
        self.report.is_some()
    }

    /// Returns the request's text without literals, if it has been planned.
    fn redacted_text(&self) -> Option<Arc<str>> {
        Some(redacted_text(self.statement.as_ref()?, self.is_batch))
    }

    /// Returns whether the request writes rows, or may do so.
    fn is_write(&self) -> bool {
        match self.plan() {
            Some(Plan::Settle { .. } | Plan::Truncate { .. }) => true,
            Some(_) => !self.only_reads() && self.plan().and_then(Plan::rows).is_some(),
            None => !self.is_other_text,
        }
    }

    fn has_own_messages(&self) -> bool {
        let rows = self
            .statement
            .as_ref()
            .and_then(|first| first.prepared.plan.rows());
        rows.is_some_and(has_own_messages)
    }

    fn only_reads(&self) -> bool {
        self.plan().and_then(Plan::rows).is_some_and(only_reads)
    }

    /// Returns the plan of a request that is not a batch.
    fn plan(&self) -> Option<&Plan> {
        let statement = self.statement.as_ref().filter(|_| !self.is_batch)?;
        Some(&statement.prepared.plan)
    }
}

/// Summarizes each request, and passes the summary to those who record it.
pub(super) struct RequestReporter<W: World> {
    context: Arc<NodeContext<W>>,
    monitor: Arc<RequestMonitor<W>>,
    tracer: Arc<Tracer<W>>,
}

impl<W: World> RequestReporter<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        monitor: &Arc<RequestMonitor<W>>,
        tracer: &Arc<Tracer<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            monitor: monitor.clone(),
            tracer: tracer.clone(),
        })
    }

    pub(super) fn monitor(&self) -> &Arc<RequestMonitor<W>> {
        &self.monitor
    }

    /// Begins the summary of a statement or a batch.
    #[inline]
    pub(super) fn summarize(&self, options: &Options, is_batch: bool) -> RequestSummary<'_> {
        let has_spans = spans::is_sampled(&self.context.world, options);
        let report =
            (options.receipt || options.trace || has_spans).then_some(Report { has_spans });
        let slot = self.monitor.claim_slot();
        let recorder = slot
            .as_ref()
            .and_then(SlotGuard::recorder)
            .unwrap_or_else(Recorder::enabled);
        recorder.begin(report.is_some(), self.context.live.get(Setting::SlowQuery));
        RequestSummary {
            table: None,
            operation: if is_batch {
                Operation::Write
            } else {
                Operation::Unplanned
            },
            level: options
                .consistency
                .unwrap_or(self.context.config.default_consistency),
            started: self.context.now(),
            epoch: self.context.epoch(),
            is_batch,
            is_other_text: false,
            statement: None,
            sample_weight: 0,
            audit: RequestAudit::default(),
            recorder,
            slot,
            report,
        }
    }

    /// Notes the plan of the request's statement, or of the first in a batch, and decides whether to sample it.
    #[inline]
    pub(super) fn planned(&self, summary: &mut RequestSummary<'_>, cached: &Arc<CachedStatement>) {
        let table = table_of(&cached.prepared.plan);
        if !summary.is_batch {
            (summary.operation, summary.table) = (operation_of(&cached.prepared.plan), table);
        }
        summary.sample_weight = self.monitor.sample_weight(cached, table, summary.started);
        if let Some(slot) = &mut summary.slot {
            slot.publish(summary.started, cached, summary.is_batch);
        }
    }

    /// Does the work that every finished request needs.
    pub(super) fn finish(
        &self,
        summary: &mut RequestSummary<'_>,
        options: &Options,
        result: Result<&Outcome, &RequestError>,
    ) {
        let micros = self.context.now().0.saturating_sub(summary.started.0);
        let answered = Answered {
            table: summary.table,
            operation: summary.operation,
            level: summary.level,
            took: Duration::from_micros(micros),
        };
        self.context.metrics.answered(answered, result.err());
        summary.audit.finish(result.err());
        self.observe(summary, options, micros, result);
    }

    /// Completes a request that succeeded.
    #[inline]
    pub(super) fn succeeded(
        &self,
        summary: &mut RequestSummary<'_>,
        options: &Options,
        subject: Subject<'_>,
        response: &mut Response,
    ) {
        self.finish(summary, options, Ok(&response.outcome));
        let Some(report) = summary.report else { return };
        if options.trace {
            let receipt = response.receipt.as_deref();
            response.tracing_id = Some(self.trace(summary, options, subject, receipt, None));
        }
        if report.has_spans {
            self.write_spans(summary, options, response.receipt.as_deref(), None);
            if !(options.receipt
                || options.trace
                || matches!(summary.plan(), Some(Plan::ExplainConsistency(_))))
            {
                response.receipt = None;
            }
        }
    }

    #[cold]
    fn write_spans(
        &self,
        summary: &RequestSummary<'_>,
        options: &Options,
        receipt: Option<&Receipt>,
        error: Option<&RequestError>,
    ) {
        let statement = summary.redacted_text();
        let finished = spans::FinishedRequest {
            statement: statement.as_deref(),
            table: summary.table,
            level: summary.level,
            duration: self.context.now().since(summary.started),
            receipt,
            error,
        };
        spans::write::<W>(&self.context, options, &finished);
    }

    /// Completes a request that failed.
    #[cold]
    pub(super) fn failed(
        &self,
        summary: &mut RequestSummary<'_>,
        options: &Options,
        subject: Subject<'_>,
        error: RequestError,
    ) -> Failure {
        self.finish(summary, options, Err(&error));
        let recording = summary.recorder.take();
        let outcome = self.outcome(summary, options, &error);
        let mut explanation = recording.explanation;
        let statement = subject.first_statement();
        self.count_error(summary, options, statement, &error, explanation.as_deref());
        // Programs take the `SETTLE` statement from the end of this message.
        if matches!(error, RequestError::ConditionalUnknown { .. }) {
            explanation = None;
        }
        let failure = Failure {
            outcome: Some(outcome),
            // Programs compare the messages of invalid statements with Cassandra's, which has no keys.
            states_failure: summary.is_write()
                && (outcome != RequestOutcome::Failed
                    || !error.blames_request()
                    || options.operation.is_some()
                    || summary.has_own_messages()),
            explanation,
            ..Failure::counted(error)
        };
        let Some(report) = summary.report else {
            return failure;
        };
        let error = &failure.error;
        let mut receipt = recording
            .failed_part
            .unwrap_or_else(|| Box::new(Receipt::new(summary.epoch, summary.level)));
        receipt.outcome = outcome;
        receipt.guarantees = Guarantees::default();
        if receipt.block_for == 0 {
            (receipt.answered, receipt.block_for) = replica_counts(error);
        }
        if let RequestError::ConditionalUnknown { ticket, .. } = error {
            receipt.settle_ticket = Some(ticket.clone());
        }
        receipt.scanned = summary
            .recorder
            .has_read()
            .then(|| summary.recorder.scanned());
        if report.has_spans {
            self.write_spans(summary, options, Some(&*receipt), Some(error));
        }
        let tracing_id = options
            .trace
            .then(|| self.trace(summary, options, subject, Some(&*receipt), Some(error)));
        Failure {
            receipt: options.receipt.then_some(receipt),
            tracing_id,
            ..failure
        }
    }

    /// Adds a failed request to the error counts. `statement` is used if the request has no plan.
    #[cold]
    pub(super) fn count_error(
        &self,
        summary: &RequestSummary<'_>,
        options: &Options,
        statement: Option<&Statement>,
        error: &RequestError,
        explanation: Option<&Explanation>,
    ) {
        let statement = match summary.statement.as_deref() {
            Some(cached) => FailedStatement::Planned(cached),
            None => statement.map_or(FailedStatement::Unknown, FailedStatement::from),
        };
        self.monitor.record_error(&FailedRequest {
            explanation: explanation.and_then(Explanation::public_text),
            is_batch: summary.is_batch,
            ..FailedRequest::new(error, statement, options)
        });
    }

    /// Decides what effect a request that returned `error` has had (**OC1**).
    fn outcome(
        &self,
        summary: &RequestSummary<'_>,
        options: &Options,
        error: &RequestError,
    ) -> RequestOutcome {
        let effect = summary.recorder.effect();
        let may_take_effect = match summary.plan() {
            _ if ProtocolBug::FailedAfterSend.is_injected() || summary.only_reads() => false,
            // The outcome of the LWT is still unknown.
            Some(Plan::Settle { .. }) => true,
            // The entry that made the change invalid may be its own, if another node completed the proposal.
            Some(Plan::Schema(_) | Plan::Roles(_) | Plan::Truncate { .. })
                if self.context.epoch() > summary.epoch =>
            {
                true
            }
            _ if effect == Effect::Applied
                || matches!(
                    error,
                    RequestError::ConditionalTimeout {
                        is_applied: true,
                        ..
                    }
                ) =>
            {
                return RequestOutcome::Applied;
            }
            _ if error.is_indeterminate() => true,
            _ if effect == Effect::Rejected => false,
            _ => {
                effect == Effect::Possible
                    || options
                        .operation
                        .is_some_and(|operation| operation.is_repeated)
            }
        };
        if may_take_effect {
            RequestOutcome::Indeterminate
        } else {
            RequestOutcome::Failed
        }
    }

    /// Records a trace and returns its id.
    fn trace(
        &self,
        summary: &RequestSummary<'_>,
        options: &Options,
        subject: Subject<'_>,
        receipt: Option<&Receipt>,
        error: Option<&RequestError>,
    ) -> Uuid {
        let text = summary.statement.as_ref().map_or(UNPLANNED, |cached| {
            shown_text(&cached.prepared.plan, &cached.text)
        });
        let (request, query) = match subject {
            Subject::Statement(Statement::Text(_)) => ("Execute CQL3 query", text.to_owned()),
            Subject::Statement(Statement::Prepared(_)) => {
                ("Execute CQL3 prepared query", text.to_owned())
            }
            Subject::Batch(statements) => (
                "Execute batch of CQL3 queries",
                format!("a batch of {} statements", statements.len()),
            ),
        };
        let mut parameters = BTreeMap::from([
            ("query".to_owned(), query),
            ("consistency_level".to_owned(), summary.level.to_string()),
        ]);
        if let Some(page_size) = options.page_size {
            parameters.insert("page_size".to_owned(), page_size.to_string());
        }
        if let Some(parent) = &options.traceparent {
            parameters.insert("trace_id".to_owned(), parent.trace_id());
        }
        // The message of an error may contain a password.
        if let (Some(error), Some(receipt)) = (error, receipt) {
            parameters.insert("error".to_owned(), error.name().to_owned());
            parameters.insert("outcome".to_owned(), receipt.outcome.name().to_owned());
        }
        let traced = TracedRequest {
            request,
            parameters,
            login: options.login.clone(),
            client: options.client,
            duration: self.context.now().since(summary.started),
        };
        self.tracer.keep_trace(traced, receipt)
    }
}

/// Returns the responses that an error reports as received and as required.
const fn replica_counts(error: &RequestError) -> (u32, u32) {
    match error {
        RequestError::Unavailable { required, .. } => (0, *required),
        RequestError::WriteTimeout {
            received,
            block_for,
            ..
        }
        | RequestError::WriteFailure {
            received,
            block_for,
            ..
        }
        | RequestError::ReadTimeout {
            received,
            block_for,
            ..
        }
        | RequestError::ReadFailure {
            received,
            block_for,
            ..
        }
        | RequestError::ConditionalTimeout {
            received,
            block_for,
            ..
        }
        | RequestError::ConditionalUnknown {
            received,
            block_for,
            ..
        } => (*received, *block_for),
        _ => (0, 0),
    }
}

/// Returns whether a statement is a text whose first word is not that of a write. It need not be valid.
pub(super) fn is_other_text(statement: &Statement) -> bool {
    let Statement::Text(text) = statement else {
        return false;
    };
    let text = text.trim_start();
    let begins_with = |word: &str| {
        text.get(..word.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(word))
    };
    !["INSERT", "UPDATE", "DELETE", "BEGIN", "TRUNCATE"]
        .into_iter()
        .any(begins_with)
}
