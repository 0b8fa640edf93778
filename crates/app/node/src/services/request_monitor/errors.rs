//! Counts every error that a client receives, with a description that contains no literal.
//!
//! Only failed requests come here. They can be most requests of an overloaded node, so the threads count in separate
//! shards, and such a node parses few texts for their descriptions.

mod cause;
mod shown;

use super::{REDACTED_TEXT_BYTES_MAX, RequestMonitor};
use crate::World;
use crate::services::prepared::CachedStatement;
use cause::cause_of;
use quorate_cluster::{Login, Setting};
use quorate_diagnostics::requests::{
    ErrorCounts, ErrorDetails, ErrorKey, ErrorStats, StatementSample,
};
use quorate_internode::thread_number;
use quorate_request::{Options, Statement, StatementId};
use quorate_types::sync::lock;
use quorate_types::{Monotonic, RequestError};
use quorate_verify::RateLimit;
use shown::ShownStatement;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

const SHARDS: usize = 8;
/// A short text that was refused as wrong is always parsed again, which at most doubles the cost of its refusal.
const SHORT_TEXT_BYTES_MAX: usize = 4 << 10;
/// The rate at which other texts are parsed.
const PARSED_PER_SECOND: u64 = 100;

const NO_STATEMENT: &str = "(a login, or a request that was not decoded)";
const NOT_PARSED: &str = "(a statement that was not parsed)";
const UNREAD_BATCH: &str = "(a batch that was not decoded)";
const NOT_PREPARED: &str = "(an unknown prepared statement)";

/// The error counts of a node.
#[derive(Default)]
pub(super) struct ErrorShards {
    shards: [Mutex<ErrorCounts>; SHARDS],
    parsed: RateLimit<PARSED_PER_SECOND>,
}

/// The statement of a failed request, as far as it is known.
#[derive(Clone, Copy)]
pub(crate) enum FailedStatement<'a> {
    Planned(&'a CachedStatement),
    Text(&'a str),
    Prepared(&'a StatementId),
    Unknown,
}

impl<'a> From<&'a Statement> for FailedStatement<'a> {
    fn from(statement: &'a Statement) -> Self {
        match statement {
            Statement::Text(text) => Self::Text(text),
            Statement::Prepared(id) => Self::Prepared(id),
        }
    }
}

/// A request that has failed or was refused.
pub(crate) struct FailedRequest<'a> {
    pub(crate) error: &'a RequestError,
    pub(crate) explanation: Option<&'a str>,
    pub(crate) statement: FailedStatement<'a>,
    /// Whether `statement` is the first of a batch request.
    pub(crate) is_batch: bool,
    /// The keyspace of unqualified names.
    pub(crate) keyspace: Option<&'a str>,
    pub(crate) login: Option<&'a Login>,
    pub(crate) client: Option<IpAddr>,
    /// The number of requests that have failed in this way.
    pub(crate) count: u64,
}

impl<'a> FailedRequest<'a> {
    /// Describes a single statement whose error has no explanation.
    pub(crate) fn new(
        error: &'a RequestError,
        statement: FailedStatement<'a>,
        options: &'a Options,
    ) -> Self {
        Self {
            error,
            explanation: None,
            statement,
            is_batch: false,
            keyspace: options.keyspace.as_deref(),
            login: options.login.as_ref(),
            client: options.client,
            count: 1,
        }
    }
}

impl<W: World> RequestMonitor<W> {
    /// Counts an error.
    #[cold]
    pub(crate) fn record_error(&self, request: &FailedRequest<'_>) {
        let now = self.context.now();
        let error = request.error;
        let mut shown = self.show_statement(request, now);
        let metadata = self.context.peek();
        shown.take_table_from(error, &metadata);
        let hides_column = shown.hides_column_of(error, &metadata);
        let is_wrong = error.blames_request() || matches!(error, RequestError::Authentication(_));
        let unplanned = is_wrong && !matches!(request.statement, FailedStatement::Planned(_));
        // The statistics sample only planned requests, so a statement that can no longer be planned would show no
        // errors. A driver answers `Unprepared` by repeating the call.
        if let Some(id) = shown.table_id
            && unplanned
            && !matches!(error, RequestError::Unprepared(_))
            && self.context.live.get(Setting::StatementSampleRate) > 0
        {
            let sample = StatementSample {
                statement: Arc::clone(&shown.text),
                table: Some((id, shown.keyspace.as_str(), shown.table.as_str())),
                weight: 1,
                failed: true,
                ..StatementSample::default()
            };
            self.record_statement(now, sample);
        }
        let key = ErrorKey {
            kind: error.name(),
            table: shown.table_id,
            role: request.login.map(|login| Arc::clone(&login.role)),
            statement: shown.text,
        };
        let describe = || ErrorDetails {
            keyspace: shown.keyspace,
            table: shown.table,
            cause: if hides_column {
                "The statement names a column that the table does not have".to_owned()
            } else {
                cause_of(error, request.explanation)
            },
            client: request.client.map(|address| address.to_string()),
            unplanned,
        };
        if let Some(shard) = self.errors.shards.get(thread_number() % SHARDS) {
            lock(shard).record(now, key, request.count, describe);
        }
    }

    /// Returns a prepared statement, if this node knows it.
    pub(crate) fn prepared_statement(&self, id: &StatementId) -> Option<Arc<CachedStatement>> {
        self.prepared.get(id)
    }

    /// Returns the error counts, with one entry for each kind, statement and role.
    pub(crate) fn errors(&self, node: &str) -> Vec<ErrorStats> {
        let now = self.context.now();
        let shards = self.errors.shards.iter();
        let mut errors: Vec<_> = shards
            .flat_map(|shard| lock(shard).report(now, node))
            .collect();
        ErrorStats::consolidate(&mut errors);
        errors
    }

    fn show_statement(&self, request: &FailedRequest<'_>, now: Monotonic) -> ShownStatement {
        match request.statement {
            FailedStatement::Planned(cached) => ShownStatement::of_plan(cached, request.is_batch),
            FailedStatement::Prepared(id) => match self.prepared.get(id) {
                Some(cached) => ShownStatement::of_plan(&cached, request.is_batch),
                None => ShownStatement::without_table(NOT_PREPARED),
            },
            // The text has already been handed on.
            FailedStatement::Text("") => ShownStatement::without_table(NOT_PARSED),
            FailedStatement::Text(text) => {
                let is_cheap = request.error.blames_request() && text.len() <= SHORT_TEXT_BYTES_MAX;
                if is_cheap
                    || (text.len() <= REDACTED_TEXT_BYTES_MAX && self.errors.parsed.admit(now))
                {
                    ShownStatement::of_text(text, request.keyspace, &self.context.peek())
                } else {
                    ShownStatement::without_table(NOT_PARSED)
                }
            }
            FailedStatement::Unknown if request.is_batch => {
                ShownStatement::without_table(UNREAD_BATCH)
            }
            FailedStatement::Unknown => ShownStatement::without_table(NO_STATEMENT),
        }
    }
}
