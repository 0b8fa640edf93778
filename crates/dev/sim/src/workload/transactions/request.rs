//! Sends a request of the transaction workloads, and resolves an unknown outcome by retrying or with `SETTLE`.

use super::TransactionClient;
use crate::checkers::receipts::Action;
use crate::cluster::NoAnswer;
use crate::history::integer;
use crate::history::transactions::{
    Observation, Reading, RowKey, Transaction, TransactionOutcome, Value,
};
use crate::workload::call::Call;
use crate::workload::{CLIENT_TIMEOUT, execute, is_refusal, rows_of, summary};
use bytes::Bytes;
use quorate_coordinator::RequestOutcome;
use quorate_query::BoundValue;
use quorate_request::{Failure, Operation, Options, Outcome, Response};
use quorate_types::{ConsistencyLevel, RequestError};
use std::time::Duration;

/// The maximum number of attempts for a request, and for resolving its outcome.
const ATTEMPTS: u32 = 4;
const CONSTRAINT_VIOLATED: &str = "does not satisfy value constraint";
const OUTCOME_FORGOTTEN: &str = "no longer recorded";

pub(super) type Rows = Vec<Vec<Option<Bytes>>>;

/// The way in which a response says whether a request has written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A read at the given level, or a read-only transaction.
    Read(Option<ConsistencyLevel>),
    /// A transaction that writes. [`Response::applied`] says whether its condition held.
    #[default]
    Transaction,
    /// An LWT, whose first column is `[applied]`.
    Lwt,
    /// A plain write or batch.
    Write,
}

/// A request that is about to be sent.
#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) kind: Kind,
    /// Several statements form a batch. Each `?` is bound to the request's value, and each `#` is replaced with it.
    pub(super) statements: Vec<String>,
    pub(super) appends: Vec<RowKey>,
    pub(super) inserts_pair: bool,
    /// The last element that a list must have for the request to write.
    pub(super) condition: Option<(RowKey, Option<Value>)>,
}

impl Request {
    pub(super) fn new(kind: Kind, text: String) -> Self {
        Self {
            kind,
            statements: vec![text],
            ..Self::default()
        }
    }
}

/// A successful response.
pub(super) struct Reply {
    pub(super) value: Value,
    pub(super) invoked: u64,
    pub(super) completed: u64,
    pub(super) text: String,
    pub(super) is_applied: bool,
    pub(super) rows: Rows,
}

impl TransactionClient {
    /// Sends a request and records its outcome. Returns the response, if one of the attempts succeeded.
    pub(super) async fn submit(&mut self, request: Request) -> Option<Reply> {
        let cluster = self.client.cluster.clone();
        let invoked = self.client.now();
        let (value, text) = self.begin(&request);
        let mut call = self.call(&request, value);
        for attempt in 0..ATTEMPTS {
            let node = self.random_node();
            let timeout = if self.coordinators.is_some() {
                CLIENT_TIMEOUT
            } else {
                self.client.timeout()
            };
            cluster.executor().note(format_args!(
                "T{value} through n{node} at {:?}: {text}",
                call.options.consistency
            ));
            let answer = cluster
                .request(node, timeout, |node| call.clone().execute(node))
                .await;
            let completed = self.client.now();
            let outcome = outcome_of(&answer, request.kind, attempt > 0, completed);
            let answer = answer.map(|answer| answer.map_err(|failure| failure.error));
            cluster.executor().note(format_args!(
                "T{value} is {outcome:?}: {}",
                summary(&answer)
            ));
            self.update(value, |transaction| transaction.outcome = outcome);
            match answer {
                Ok(Ok(response)) => {
                    let rows = match response.outcome {
                        Outcome::Rows(result) => result.rows,
                        _ => Vec::new(),
                    };
                    let is_applied = outcome.has_written();
                    return Some(Reply {
                        value,
                        invoked,
                        completed,
                        text,
                        is_applied,
                        rows,
                    });
                }
                Ok(Err(error)) => self.note_error(value, &error),
                Err(why) => self.update(value, |transaction| {
                    transaction.error.get_or_insert(format!("{why:?}"));
                }),
            }
            match &mut call.options.operation {
                _ if outcome != TransactionOutcome::Unknown => return None,
                Some(operation) => operation.is_repeated = true,
                None => break,
            }
            self.back_off().await;
        }
        for _ in 0..ATTEMPTS {
            let ticket = self.history(|history| history.transactions.get(value)?.ticket.clone())?;
            self.back_off().await;
            if self.settle(value, &ticket).await.is_ok() {
                break;
            }
        }
        None
    }

    /// Adds a request to the history. Returns its value and its text.
    fn begin(&self, request: &Request) -> (Value, String) {
        let invoked = self.client.now();
        self.history(|history| {
            let value = history.transactions.len();
            let text = request
                .statements
                .join("; ")
                .replace('#', &value.to_string());
            let condition = request
                .condition
                .map(|(key, last)| (key, Observation::Last(last)));
            history.transactions.push(Transaction {
                invoked,
                outcome: TransactionOutcome::Unknown,
                appends: request.appends.clone(),
                reads: Vec::from_iter(condition),
                inserts_pair: request.inserts_pair,
                error: None,
                ticket: None,
                text: text.clone(),
            });
            (value, text)
        })
    }

    fn call(&mut self, request: &Request, value: Value) -> Call {
        let client = &mut self.client;
        let level = match request.kind {
            Kind::Read(level) => level,
            _ if self.coordinators.is_some() => None,
            _ => client
                .rng
                .pick(&client.cluster.plan().write_levels)
                .copied(),
        };
        let mut options = Options {
            consistency: Some(level.unwrap_or(ConsistencyLevel::Quorum)),
            // On a transactional table, this level means the same as SERIAL.
            serial_consistency: client
                .rng
                .chance(0.3)
                .then_some(ConsistencyLevel::LocalSerial),
            receipt: client.rng.chance(0.5),
            ..Options::default()
        };
        if !matches!(request.kind, Kind::Read(_)) && client.rng.chance(0.5) {
            options.operation = Some(Operation {
                id: client.new_idempotency_key(),
                is_repeated: false,
                may_repeat_silently: false,
                is_first: true,
            });
        }
        let statements = request.statements.iter().map(|text| {
            let values = vec![BoundValue::Integer(value as i64); text.matches('?').count()];
            (text.replace('#', &value.to_string()), values)
        });
        let mut call = Call::new(Action::Read(None), String::new(), options);
        call.statements = statements.collect();
        call.is_prepared = client.rng.chance(0.5);
        call
    }

    pub(super) fn update(&self, value: Value, change: impl FnOnce(&mut Transaction)) {
        self.history(|history| history.transactions.get_mut(value).map(change));
    }

    /// Records an error. No fault justifies an internal error or the rejection of a valid statement.
    fn note_error(&self, value: Value, error: &RequestError) {
        let message = error.to_string();
        if message.contains(CONSTRAINT_VIOLATED) {
            return;
        }
        let is_unjustified = match error {
            RequestError::Invalid(_) if self.expects_mode_changes => {
                !message.contains("transactional_mode")
            }
            RequestError::Invalid(_) => !message.contains(OUTCOME_FORGOTTEN),
            RequestError::Syntax(_) => true,
            _ => message.contains("internal error"),
        };
        if is_unjustified {
            let transaction = self.history(|history| history.describe(value));
            self.client.cluster.record_failure(format!(
                "{transaction} ended as {}: {message}",
                error.name()
            ));
        }
        self.update(value, |transaction| {
            transaction
                .error
                .get_or_insert(format!("{}: {message}", error.name()));
            if let RequestError::ConditionalUnknown { ticket, .. } = error {
                transaction.ticket = Some(ticket.clone());
            }
        });
    }

    async fn back_off(&mut self) {
        let pause = Duration::from_millis(self.client.rng.between(1, 800));
        self.client.cluster.executor().sleep(pause).await;
    }

    /// Resolves an unknown outcome with `SETTLE`.
    async fn settle(&mut self, value: Value, ticket: &str) -> Result<(), String> {
        let node = self.random_node();
        let cluster = &self.client.cluster;
        let settle = |node| {
            execute(
                node,
                false,
                format!("SETTLE {ticket}"),
                Vec::new(),
                Options::default(),
            )
        };
        let answer = cluster.request(node, CLIENT_TIMEOUT, settle).await;
        let outcome = rows_of(answer).map(|result| {
            if begins_with_true(&result.rows) {
                TransactionOutcome::Acknowledged(self.client.now())
            } else {
                TransactionOutcome::Aborted
            }
        });
        cluster.executor().note(format_args!(
            "T{value} is settled through n{node}: {outcome:?}"
        ));
        outcome.map(|outcome| self.update(value, |transaction| transaction.outcome = outcome))
    }

    /// Resolves the remaining unknown outcomes that have a ticket.
    pub(super) async fn settle_finally(&mut self) -> Result<(), String> {
        let tickets: Vec<_> = self.history(|history| {
            let transactions = history.transactions.iter().enumerate();
            transactions
                .filter(|(_, transaction)| transaction.outcome == TransactionOutcome::Unknown)
                .filter_map(|(value, transaction)| Some((value, transaction.ticket.clone()?)))
                .collect()
        });
        for (value, ticket) in tickets {
            match self.settle(value, &ticket).await {
                // Replicas lose their record of outcomes when they restart.
                Err(why) if !why.contains(OUTCOME_FORGOTTEN) => {
                    return Err(format!("without faults, T{value} was not settled: {why}"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn begins_with_true(rows: &Rows) -> bool {
    rows.first().and_then(|row| row.first()?.as_deref()) == Some(&[1])
}

pub(crate) fn outcome_of(
    answer: &Result<Result<Response, Failure>, NoAnswer>,
    kind: Kind,
    is_retry: bool,
    now: u64,
) -> TransactionOutcome {
    let has_no_effect = match answer {
        Ok(Ok(response)) => {
            let is_applied = match (kind, &response.outcome) {
                (Kind::Read(_), _) => false,
                (Kind::Transaction, _) => response.applied == Some(true),
                (Kind::Lwt, Outcome::Rows(result)) => begins_with_true(&result.rows),
                (Kind::Lwt | Kind::Write, _) => true,
            };
            return if is_applied {
                TransactionOutcome::Acknowledged(now)
            } else {
                TransactionOutcome::Unchanged(now)
            };
        }
        _ if matches!(kind, Kind::Read(_)) => true,
        Ok(Err(Failure { error, receipt, .. })) => match error {
            // This error is final for the idempotency key, so it also covers earlier attempts.
            RequestError::ConditionalTimeout {
                is_applied: false, ..
            } => return TransactionOutcome::Aborted,
            RequestError::ConditionalTimeout { .. } => return TransactionOutcome::Committed(now),
            _ if receipt
                .as_ref()
                .is_some_and(|receipt| receipt.outcome == RequestOutcome::Failed) =>
            {
                true
            }
            _ => is_refusal(error) && !error.to_string().contains(OUTCOME_FORGOTTEN),
        },
        Err(why) => *why == NoAnswer::NotConnected,
    };
    // A rejected retry does not determine the outcome of earlier attempts.
    if has_no_effect && !is_retry {
        TransactionOutcome::Aborted
    } else {
        TransactionOutcome::Unknown
    }
}

impl Reply {
    /// Returns the record of a read that had this response.
    pub(super) fn reading<T>(&self, result: T) -> Reading<T> {
        Reading {
            invoked: self.invoked,
            completed: self.completed,
            text: format!("T{}: {}", self.value, self.text),
            result,
        }
    }

    /// Returns the integer in a column of the first row.
    pub(super) fn integer(&self, column: usize) -> Option<i64> {
        integer_in(self.rows.first()?, column)
    }
}

pub(super) fn integer_in(cells: &[Option<Bytes>], column: usize) -> Option<i64> {
    integer(cells.get(column)?.as_deref()?)
}
