//! Counts every error that a client receives, with a description that contains no literal.
//!
//! Only failed requests come here. They can be most requests of an overloaded node, so the threads count in separate
//! shards, and such a node parses few texts for their descriptions.

use super::{REDACTED_TEXT_BYTES_MAX, RequestMonitor, first_table, redacted_text};
use crate::World;
use crate::services::prepared::CachedStatement;
use quorate_cluster::{Login, Setting};
use quorate_cql::ast::{self, Modification, QualifiedName, RowStatement};
use quorate_diagnostics::requests::{
    ErrorCounts, ErrorDetails, ErrorKey, ErrorStats, StatementSample,
};
use quorate_internode::thread_number;
use quorate_request::{Options, Statement, StatementId};
use quorate_types::sync::lock;
use quorate_types::{Monotonic, RequestError, TableId};
use quorate_verify::RateLimit;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

const SHARDS: usize = 8;
/// A short text that was refused as wrong is always parsed again, which at most doubles the cost of its refusal.
const SHORT_TEXT_BYTES_MAX: usize = 4 << 10;
/// The rate at which other texts are parsed.
const PARSED_PER_SECOND: u64 = 100;

const NO_STATEMENT: &str = "(a login, or a request that was not read)";
const NOT_PARSED: &str = "(a statement that was not parsed)";
const NOT_CQL: &str = "(a text that is not valid CQL)";
const UNKNOWN_COLUMN: &str = "(a statement with an unknown column)";
const UNKNOWN_TABLE: &str = "(a statement with an unknown table)";
const UNREAD_BATCH: &str = "(a batch that was not read)";
const NOT_PREPARED: &str = "(an unknown prepared statement)";

/// The start and a later part of the messages that contain only names, and are shown whole.
const MESSAGES_OF_NAMES: [(&str, &str); 5] = [
    ("Undefined column name ", " in table "),
    ("table ", " does not exist"),
    ("keyspace ", " does not exist"),
    ("User ", " or any of its parents"),
    ("No keyspace has been specified", ""),
];
/// Parts of messages that may also contain values, each with the cause that is shown instead.
const CAUSES: [(&str, &str); 11] = [
    ("value constraint", "A value violates a constraint"),
    ("Guardrail ", "The request violates a guardrail"),
    ("ALLOW FILTERING", "The query needs ALLOW FILTERING"),
    ("Batch too large", "The batch is too large"),
    ("oversized mutation", "The write is too large"),
    ("Request is too big", "The request is too large"),
    ("bind variables", "The values do not match the markers"),
    ("in the future", "A timestamp is too far in the future"),
    (
        "The consumer cannot start",
        "A consumer's cursor is invalid or has expired, or its table has no CDC",
    ),
    ("decode Protobuf", "The message is not valid protobuf"),
    ("TLS", "The client failed to set up TLS"),
];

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

/// A statement as reports show it.
#[derive(Default)]
struct ShownStatement {
    text: Arc<str>,
    /// `None` if the table does not exist.
    table_id: Option<TableId>,
    keyspace: String,
    table: String,
}

impl ShownStatement {
    fn without_table(text: &str) -> Self {
        Self {
            text: text.into(),
            ..Self::default()
        }
    }

    fn of_plan(statement: &CachedStatement, is_batch: bool) -> Self {
        let mut shown = Self {
            text: redacted_text(statement, is_batch),
            ..Self::default()
        };
        if let Some(table) = first_table(statement) {
            shown.table_id = Some(table.id);
            shown.keyspace.clone_from(&table.keyspace);
            shown.table.clone_from(&table.name);
        }
        shown
    }
}

impl<W: World> RequestMonitor<W> {
    /// Counts an error.
    #[cold]
    pub(crate) fn record_error(&self, request: &FailedRequest<'_>) {
        let now = self.context.now();
        let error = request.error;
        let mut shown = self.show_statement(request, now);
        let names_unknown_column = self.names_unknown_column(error, shown.table_id);
        if names_unknown_column {
            shown.text = UNKNOWN_COLUMN.into();
        } else if names_unknown_table(error) && shown.table_id.is_none() && !shown.table.is_empty()
        {
            // Its other names have not been checked.
            shown.text = UNKNOWN_TABLE.into();
        }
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
            cause: if names_unknown_column {
                "The table has no column of that name".to_owned()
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

    /// Returns whether an error is about an undefined column other than a dropped one. Its name may be a value that
    /// lacks its quotes.
    fn names_unknown_column(&self, error: &RequestError, table: Option<TableId>) -> bool {
        let RequestError::Invalid(message) = error else {
            return false;
        };
        let rest = message.strip_prefix("Undefined column name ");
        let Some((name, _)) = rest.and_then(|rest| rest.rsplit_once(" in table ")) else {
            return false;
        };
        let (metadata, name) = (self.context.peek(), name.trim_matches('"'));
        let table = table.and_then(|id| metadata.table_by_id(id));
        !table.is_some_and(|table| table.dropped_columns.iter().any(|one| one.name == name))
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
                    self.show_text(text, request.keyspace)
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

    fn show_text(&self, text: &str, default_keyspace: Option<&str>) -> ShownStatement {
        // No part of an invalid text is safe to show, because a missing quote turns values into names.
        let Ok(statement) = quorate_cql::parse_statement(text) else {
            return ShownStatement::without_table(NOT_CQL);
        };
        let mut shown = ShownStatement::without_table(&statement.redacted());
        if let Some(name) = table_name(&statement) {
            let keyspace = name.keyspace.as_deref().or(default_keyspace);
            let keyspace = keyspace.unwrap_or_default();
            let metadata = self.context.peek();
            let table = metadata.table(keyspace, &name.name).ok();
            shown.table_id = table.map(|table| table.id);
            keyspace.clone_into(&mut shown.keyspace);
            shown.table.clone_from(&name.name);
        }
        shown
    }
}

fn names_unknown_table(error: &RequestError) -> bool {
    matches!(error, RequestError::Invalid(message)
        if message.ends_with(" does not exist") || message.starts_with("No keyspace has been specified"))
}

/// Returns the first table of a read, a write, a batch or a truncation.
fn table_name(statement: &ast::Statement) -> Option<&QualifiedName> {
    match statement {
        ast::Statement::Rows(RowStatement::Select(select)) => Some(&select.table),
        ast::Statement::Rows(RowStatement::Insert(insert)) => Some(&insert.table),
        ast::Statement::Rows(RowStatement::Update(update)) => Some(&update.table),
        ast::Statement::Rows(RowStatement::Delete(delete)) => Some(&delete.table),
        ast::Statement::Rows(RowStatement::Batch(batch)) => {
            batch.statements.first().map(Modification::table)
        }
        ast::Statement::Truncate(name) => Some(name),
        _ => None,
    }
}

/// Returns the cause of an error for operators, who may not be allowed to read the values that its message quotes. A
/// message of the client's making is therefore shown only if it is known to have none.
fn cause_of(error: &RequestError, explanation: Option<&str>) -> String {
    let explained = |message: String| match explanation {
        Some(explanation) => format!("{}. {explanation}", message.trim_end_matches('.')),
        None => message,
    };
    match error {
        RequestError::Invalid(message)
        | RequestError::Unauthorized(message)
        | RequestError::Config(message)
        | RequestError::Protocol(message) => {
            let has_only_names = MESSAGES_OF_NAMES
                .iter()
                .any(|(start, part)| message.starts_with(start) && message.contains(part));
            if has_only_names {
                return message.clone();
            }
            let known = CAUSES.iter().find(|(part, _)| message.contains(part));
            known.map_or_else(String::new, |(_, cause)| (*cause).to_owned())
        }
        RequestError::Server(_)
        | RequestError::Syntax(_)
        | RequestError::Authentication(_)
        | RequestError::Unprepared(_) => String::new(),
        RequestError::FunctionFailure {
            keyspace, function, ..
        } => format!("The function {keyspace}.{function} failed"),
        // The ticket in this message contains the partition key.
        RequestError::ConditionalUnknown { .. } => {
            explained("Too few replicas accepted the proposal in time".to_owned())
        }
        RequestError::Unavailable { .. }
        | RequestError::Overloaded(_)
        | RequestError::Bootstrapping(_)
        | RequestError::Truncate(_)
        | RequestError::WriteTimeout { .. }
        | RequestError::ConditionalTimeout { .. }
        | RequestError::ReadTimeout { .. }
        | RequestError::ReadFailure { .. }
        | RequestError::WriteFailure { .. }
        | RequestError::AlreadyExists { .. } => explained(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::ConsistencyLevel;

    #[test]
    fn cause_has_names_but_no_values() {
        let undefined = "Undefined column name note in table shop.orders";
        let invalid = |message: &str| cause_of(&RequestError::Invalid(message.to_owned()), None);
        assert_eq!(invalid(undefined), undefined);
        assert_eq!(invalid("Invalid STRING constant (4711) for \"v\""), "");
        assert_eq!(
            invalid("Column value does not satisfy value constraint for column 'v': 4711"),
            "A value violates a constraint"
        );
        for error in [
            RequestError::Syntax("at input '4711'".to_owned()),
            RequestError::Server("4711".to_owned()),
            RequestError::Authentication("Provided username 4711".to_owned()),
            RequestError::ConditionalUnknown {
                level: ConsistencyLevel::Serial,
                received: 1,
                block_for: 2,
                ticket: "0x4711".to_owned(),
            },
        ] {
            assert!(!cause_of(&error, None).contains("4711"), "{error}");
        }
    }
}
