//! Completes a request: counts it in the metrics, records its trace, and builds the receipt of an error.

use super::Executor;
use crate::World;
use crate::coordinator::recorder::{Recorder, Recording};
use crate::metrics::{Answered, Operation};
use crate::services::prepared::CachedStatement;
use crate::statements::access::shown_text;
use crate::statements::traces::TracedRequest;
use quorate_coordinator::{Guarantees, Receipt, RequestOutcome};
use quorate_query::{Plan, RowPlan};
use quorate_request::{Failure, Options, Response, Statement};
use quorate_types::{ConsistencyLevel, Epoch, Monotonic, ProtocolBug, RequestError, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The data for a request's metrics and reports, whatever its outcome.
pub(super) struct RequestSummary {
    /// For a batch, the first table.
    pub(super) table: Option<TableId>,
    pub(super) operation: Operation,
    pub(super) level: ConsistencyLevel,
    pub(super) started: Monotonic,
    /// Present if the client has asked for a receipt or a trace.
    report: Option<Box<Report>>,
}

/// The data that only receipts and traces need.
struct Report {
    recorder: Recorder,
    /// This node's epoch when the request arrived.
    epoch: Epoch,
    /// The statement, once it has been planned.
    statement: Option<Arc<CachedStatement>>,
}

/// The content of a request, for its trace.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    Statement(&'a Statement),
    /// A batch with this number of statements.
    Batch(usize),
}

impl RequestSummary {
    #[inline]
    pub(super) fn recorder(&self) -> Recorder {
        let report = self.report.as_ref();
        report.map_or_else(Recorder::default, |report| report.recorder.clone())
    }

    /// Notes the plan of the request's statement.
    #[inline]
    pub(super) fn planned(&mut self, cached: &Arc<CachedStatement>) {
        self.operation = operation_of(&cached.prepared.plan);
        self.table = table_of(&cached.prepared.plan);
        if let Some(report) = &mut self.report {
            report.statement = Some(Arc::clone(cached));
        }
    }
}

impl<W: World> Executor<W> {
    pub(super) fn summarize(&self, operation: Operation, options: &Options) -> RequestSummary {
        let usual = self.config().default_consistency;
        let report = || {
            Box::new(Report {
                recorder: Recorder::enabled(),
                epoch: self.epoch(),
                statement: None,
            })
        };
        RequestSummary {
            table: None,
            operation,
            level: options.consistency.unwrap_or(usual),
            started: self.now(),
            report: (options.receipt || options.trace).then(report),
        }
    }

    pub(super) fn note_answer(&self, summary: &RequestSummary, error: Option<&RequestError>) {
        let answered = Answered {
            table: summary.table,
            operation: summary.operation,
            level: summary.level,
            took: self.now().since(summary.started),
        };
        self.metrics().answered(answered, error);
    }

    /// Completes a request that succeeded.
    #[inline]
    pub(super) fn succeeded(
        &self,
        summary: &RequestSummary,
        options: &Options,
        subject: Subject<'_>,
        response: &mut Response,
    ) {
        self.note_answer(summary, None);
        if options.trace {
            let receipt = response.receipt.as_deref();
            response.tracing_id = Some(self.trace(summary, options, subject, receipt, None));
        }
    }

    /// Completes a request that failed.
    #[cold]
    pub(super) fn failed(
        &self,
        summary: &RequestSummary,
        options: &Options,
        subject: Subject<'_>,
        error: RequestError,
    ) -> Failure {
        self.note_answer(summary, Some(&error));
        let Some(report) = &summary.report else {
            return error.into();
        };
        let recording = report.recorder.take();
        let outcome = self.outcome(report, &recording, options, &error);
        let mut receipt = recording
            .failed_part
            .unwrap_or_else(|| Box::new(Receipt::new(report.epoch, summary.level)));
        receipt.outcome = outcome;
        receipt.guarantees = Guarantees::default();
        if receipt.block_for == 0 {
            (receipt.answered, receipt.block_for) = replica_counts(&error);
        }
        if let RequestError::ConditionalUnknown { ticket, .. } = &error {
            receipt.settle_ticket = Some(ticket.clone());
        }
        let tracing_id = options
            .trace
            .then(|| self.trace(summary, options, subject, Some(&*receipt), Some(&error)));
        Failure {
            error,
            receipt: options.receipt.then_some(receipt),
            tracing_id,
        }
    }

    /// Decides whether a request that returned `error` certainly had no effect (**OC1**).
    fn outcome(
        &self,
        report: &Report,
        recording: &Recording,
        options: &Options,
        error: &RequestError,
    ) -> RequestOutcome {
        let plan = report
            .statement
            .as_ref()
            .map(|cached| &cached.prepared.plan);
        let may_take_effect = match plan {
            _ if ProtocolBug::FailedAfterSend.is_injected() => false,
            Some(Plan::Rows(RowPlan::Select(_)) | Plan::ExplainConsistency(RowPlan::Select(_))) => {
                false
            }
            // The outcome of the LWT is still unknown.
            Some(Plan::Settle { .. }) => true,
            // The entry that made the change invalid may be its own, if another node completed the proposal.
            Some(Plan::Schema(_) | Plan::Roles(_) | Plan::Truncate { .. })
                if self.epoch() > report.epoch =>
            {
                true
            }
            _ => {
                let is_retry = options
                    .operation
                    .is_some_and(|operation| operation.is_repeated);
                recording.may_take_effect || error.is_indeterminate() || is_retry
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
        summary: &RequestSummary,
        options: &Options,
        subject: Subject<'_>,
        receipt: Option<&Receipt>,
        error: Option<&RequestError>,
    ) -> Uuid {
        // A text without a plan may contain a password, and so may the message of its error.
        let statement = summary
            .report
            .as_ref()
            .and_then(|report| report.statement.as_ref());
        let text = statement.map_or("(statement hidden because it was not planned)", |cached| {
            shown_text(&cached.prepared.plan, &cached.text)
        });
        let (request, query) = match subject {
            Subject::Statement(Statement::Text(_)) => ("Execute CQL3 query", text.to_owned()),
            Subject::Statement(Statement::Prepared(_)) => {
                ("Execute CQL3 prepared query", text.to_owned())
            }
            Subject::Batch(count) => (
                "Execute batch of CQL3 queries",
                format!("a batch of {count} statements"),
            ),
        };
        let mut parameters = BTreeMap::from([
            ("query".to_owned(), query),
            ("consistency_level".to_owned(), summary.level.to_string()),
        ]);
        if let Some(page_size) = options.page_size {
            parameters.insert("page_size".to_owned(), page_size.to_string());
        }
        if let (Some(error), Some(receipt)) = (error, receipt) {
            parameters.insert("error".to_owned(), error.name().to_owned());
            parameters.insert("outcome".to_owned(), receipt.outcome.name().to_owned());
        }
        let traced = TracedRequest {
            request,
            parameters,
            client: options.client,
            duration: self.now().since(summary.started),
        };
        self.tracer().keep_trace(traced, receipt)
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

fn operation_of(plan: &Plan) -> Operation {
    match plan {
        Plan::Rows(rows) if rows.is_conditional() => Operation::Conditional,
        Plan::Rows(RowPlan::Select(_)) => Operation::Read,
        Plan::Rows(RowPlan::Modify(_) | RowPlan::Batch(_)) => Operation::Write,
        _ => Operation::Other,
    }
}

fn table_of(plan: &Plan) -> Option<TableId> {
    match plan {
        Plan::Rows(RowPlan::Select(select)) => Some(select.table().id),
        Plan::Rows(RowPlan::Modify(modify)) => Some(modify.table().id),
        Plan::Rows(RowPlan::Batch(batch)) => batch.tables().next().map(|table| table.id),
        _ => None,
    }
}
