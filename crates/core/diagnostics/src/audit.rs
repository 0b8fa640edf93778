//! The audit log: its records, the choice of audited tables and roles, and the policy for a log that is full.
//!
//! An operation reserves space for its record before it runs ([`AuditLog::begin`]), and the record is queued when
//! the outcome is known. An operation therefore never waits for the disk, and can be refused before it has any
//! effect. Failed authorizations and logins have already been decided, so they are only [noted](AuditLog::note).

use crate::{ReportQuery, Section};
use quorate_types::RequestError;
use quorate_types::sync::lock;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

/// The estimated size of a record without its fields of variable length.
const RECORD_OVERHEAD_BYTES: usize = 320;
/// The number of logins that are remembered in order to omit their repetitions.
const RECENT_LOGINS_MAX: usize = 4_096;
/// The failed logins that are recorded for one role and address in a minute. Concurrent logins share one password check, so
/// a client without a password could otherwise fill the log and displace its older files.
const FAILED_LOGINS_MAX: usize = 100;

/// The category of an audited operation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Category {
    /// A password check.
    Login,
    /// A schema change or `TRUNCATE`.
    Schema,
    /// A change of roles or permissions.
    Role,
    /// An admin command.
    Admin,
    /// Any other statement.
    #[default]
    Data,
}

/// The outcome of an audited operation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The operation succeeded.
    Ok,
    /// The credentials were wrong, or the role lacked a permission.
    Denied,
    /// The client received another error. The operation may still have taken effect.
    Error,
    /// The call was cancelled before it had a result.
    #[default]
    Unknown,
}

/// One record. No field may contain a literal, a bound value, a password or the message of an error.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct AuditRecord {
    /// The category.
    pub category: Category,
    /// The kind of statement or the admin method, such as `DROP TABLE` or `Flush`.
    pub operation: &'static str,
    /// The client's role.
    pub role: Option<String>,
    /// The client's address.
    pub client: Option<IpAddr>,
    /// The outcome.
    pub outcome: Outcome,
    /// The name of the error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The resources on which the statement needs permissions, such as `data/shop/orders`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub resources: BTreeSet<String>,
    /// The keyspace of the statement's unqualified names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    /// The redacted statement, or the arguments of an admin command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The id of the client's distributed trace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_id: Option<String>,
}

impl AuditRecord {
    fn login(role: Option<&str>, client: IpAddr) -> Self {
        Self {
            category: Category::Login,
            operation: "LOGIN",
            role: role.map(str::to_owned),
            client: Some(client),
            ..Self::default()
        }
    }

    /// Sets the outcome from the error that the client receives, if any.
    pub fn set_outcome(&mut self, error: Option<&RequestError>) {
        self.outcome = match error {
            None => Outcome::Ok,
            Some(RequestError::Authentication(_) | RequestError::Unauthorized(_)) => {
                Outcome::Denied
            }
            Some(_) => Outcome::Error,
        };
        self.error = error.map(|error| error.name().to_owned());
    }

    fn bytes(&self) -> usize {
        let texts = [&self.role, &self.keyspace, &self.text]
            .into_iter()
            .flatten();
        RECORD_OVERHEAD_BYTES + texts.chain(&self.resources).map(String::len).sum::<usize>()
    }
}

/// A bounded queue in front of the audit log's destination. No method waits for the destination.
pub trait AuditSink: Debug + Send + Sync {
    /// Reserves space. Returns `false` if the queue is full or the destination cannot be written.
    fn reserve(&self, bytes: usize) -> bool;

    /// Queues a record in place of a reservation.
    fn write(&self, record: &AuditRecord, reserved: usize);

    /// Queues a record if that leaves enough space for reservations, and returns whether it did.
    fn try_write(&self, record: &AuditRecord) -> bool;
}

/// The audit settings.
#[derive(Debug, Clone, Default)]
pub struct AuditPolicy {
    /// The keyspaces and tables whose reads and writes are recorded, as `KEYSPACE` or `KEYSPACE.TABLE`.
    pub tables: Vec<String>,
    /// The roles whose statements, and those of their members, are recorded whatever tables they use.
    pub roles: Vec<String>,
    /// Whether an operation runs even if its record cannot be queued.
    pub drops_when_full: bool,
}

impl AuditPolicy {
    /// Returns whether the reads and writes of a table are recorded.
    pub fn covers(&self, keyspace: &str, table: &str) -> bool {
        self.tables
            .iter()
            .any(|name| name == keyspace || name.split_once('.') == Some((keyspace, table)))
    }
}

/// The audit log of a node. A clone is another handle to the same log.
#[derive(Debug, Clone)]
pub struct AuditLog(Arc<AuditLogInner>);

#[derive(Debug)]
struct AuditLogInner {
    sink: Arc<dyn AuditSink>,
    policy: AuditPolicy,
    recent_logins: Mutex<RecentLogins>,
    dropped: AtomicU64,
    refused: AtomicU64,
}

/// The roles and addresses whose logins have been recorded in the current minute.
#[derive(Debug, Default)]
struct RecentLogins {
    minute: u64,
    /// The clients whose last recorded login succeeded.
    clients: BTreeSet<(Option<String>, IpAddr)>,
    /// The number of recorded failures.
    failures: BTreeMap<(Option<String>, IpAddr), usize>,
    /// The clients with a password check that did not finish.
    unfinished: BTreeSet<(Option<String>, IpAddr)>,
}

impl RecentLogins {
    fn expire(&mut self, minute: u64) {
        // Threads read the clock before they lock the log, so the previous minute can arrive after the current one.
        if !(minute..=minute + 1).contains(&self.minute)
            || self
                .clients
                .len()
                .max(self.unfinished.len())
                .max(self.failures.len())
                >= RECENT_LOGINS_MAX
        {
            *self = Self {
                minute,
                ..Self::default()
            };
        }
    }
}

impl AuditLog {
    /// Creates a log that writes to `sink`.
    pub fn new(sink: Arc<dyn AuditSink>, policy: AuditPolicy) -> Self {
        Self(Arc::new(AuditLogInner {
            sink,
            policy,
            recent_logins: Mutex::default(),
            dropped: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        }))
    }

    /// Returns the audit settings.
    pub fn policy(&self) -> &AuditPolicy {
        &self.0.policy
    }

    /// Reserves space for the record of an operation that is about to run. Returns `None` if the record is dropped.
    ///
    /// # Errors
    /// `Overloaded` if there is no space and the operation must not run.
    pub fn begin(&self, record: AuditRecord) -> Result<Option<PendingRecord>, RequestError> {
        let reserved = record.bytes();
        if self.0.sink.reserve(reserved) {
            let sink = Arc::clone(&self.0.sink);
            return Ok(Some(PendingRecord {
                record,
                sink,
                reserved,
            }));
        }
        if self.0.policy.drops_when_full {
            self.0.dropped.fetch_add(1, Relaxed);
            return Ok(None);
        }
        self.0.refused.fetch_add(1, Relaxed);
        Err(RequestError::Overloaded(
            "The request was not executed because this node cannot write its audit log, or cannot write it fast enough; see the node's log".to_owned(),
        ))
    }

    /// Records an operation that has ended with `error`, or drops the record if there is no space.
    pub fn note(&self, mut record: AuditRecord, error: Option<&RequestError>) {
        record.set_outcome(error);
        self.write_or_drop(&record);
    }

    /// Records a report that has the nodes' logs, as each support bundle does. A client assembles a bundle from
    /// ordinary reports, so a flag that announces one could be left out.
    ///
    /// The report is never refused, because it may be needed to find out why this log cannot be written.
    pub fn note_report(
        &self,
        query: &ReportQuery,
        role: Option<&str>,
        client: IpAddr,
        error: Option<&RequestError>,
    ) {
        if !query.sections.contains(&Section::Logs) {
            return;
        }
        let sections: Vec<&str> = query
            .sections
            .iter()
            .map(|section| section.name())
            .collect();
        let record = AuditRecord {
            category: Category::Admin,
            operation: "GetReport",
            role: role.map(str::to_owned),
            client: Some(client),
            text: Some(sections.join(",")),
            ..AuditRecord::default()
        };
        self.note(record, error);
    }

    fn write_or_drop(&self, record: &AuditRecord) {
        if !self.0.sink.try_write(record) {
            self.0.dropped.fetch_add(1, Relaxed);
        }
    }

    /// Records a password check. gRPC and HTTP clients send their password with every call, so consecutive successes
    /// of one role and address are recorded once in each `minute`.
    fn note_login(
        &self,
        role: Option<&str>,
        client: IpAddr,
        error: Option<&RequestError>,
        minute: u64,
    ) {
        let key = (role.map(str::to_owned), client);
        let mut recent = lock(&self.0.recent_logins);
        recent.expire(minute);
        if error.is_some() {
            let failures = recent.failures.entry(key.clone()).or_default();
            if *failures >= FAILED_LOGINS_MAX {
                return;
            }
            *failures += 1;
            recent.clients.remove(&key);
        } else if !recent.clients.insert(key) {
            return;
        }
        drop(recent);
        self.note(AuditRecord::login(role, client), error);
    }

    /// Returns a guard that records a password check that is cancelled or refused. A cached password is accepted at once, so
    /// even such a check tells the client that its guess was wrong.
    pub const fn watch_login<'a>(
        &'a self,
        role: Option<&'a str>,
        client: IpAddr,
        minute: u64,
    ) -> PendingLogin<'a> {
        PendingLogin {
            log: Some(self),
            role,
            client,
            minute,
        }
    }

    /// Returns the number of records that were dropped.
    pub fn dropped(&self) -> u64 {
        self.0.dropped.load(Relaxed)
    }

    /// Returns the number of operations that were refused.
    pub fn refused(&self) -> u64 {
        self.0.refused.load(Relaxed)
    }
}

/// The record of a running operation. Dropping it queues the record, so a cancelled operation is recorded too.
#[derive(Debug)]
pub struct PendingRecord {
    /// The record, whose outcome the operation sets when it ends.
    pub record: AuditRecord,
    sink: Arc<dyn AuditSink>,
    reserved: usize,
}

impl Drop for PendingRecord {
    fn drop(&mut self) {
        self.sink.write(&self.record, self.reserved);
    }
}

/// A running password check. Dropping it records a login with an unknown outcome, once a minute for a role and address.
#[derive(Debug)]
pub struct PendingLogin<'a> {
    log: Option<&'a AuditLog>,
    role: Option<&'a str>,
    client: IpAddr,
    minute: u64,
}

impl PendingLogin<'_> {
    /// Records the outcome of a check that has ended in `minute`.
    pub fn finish(mut self, error: Option<&RequestError>, minute: u64) {
        if let Some(log) = self.log.take() {
            log.note_login(self.role, self.client, error, minute);
        }
    }
}

impl Drop for PendingLogin<'_> {
    fn drop(&mut self) {
        let Some(log) = self.log else { return };
        let key = (self.role.map(str::to_owned), self.client);
        let mut recent = lock(&log.0.recent_logins);
        // The check may have begun in an earlier minute.
        let minute = recent.minute.max(self.minute);
        recent.expire(minute);
        if recent.unfinished.insert(key.clone()) {
            recent.clients.remove(&key);
            drop(recent);
            log.write_or_drop(&AuditRecord::login(self.role, self.client));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default)]
    struct FakeSink {
        is_full: bool,
        outcomes: Mutex<Vec<Outcome>>,
    }

    impl AuditSink for FakeSink {
        fn reserve(&self, _: usize) -> bool {
            !self.is_full
        }

        fn write(&self, record: &AuditRecord, _: usize) {
            lock(&self.outcomes).push(record.outcome);
        }

        fn try_write(&self, record: &AuditRecord) -> bool {
            if !self.is_full {
                self.write(record, 0);
            }
            !self.is_full
        }
    }

    #[test]
    fn cancelled_operation_is_recorded_with_an_unknown_outcome() {
        let sink = Arc::new(FakeSink::default());
        let log = AuditLog::new(sink.clone(), AuditPolicy::default());
        let pending = log.begin(AuditRecord::default()).unwrap();
        assert!(lock(&sink.outcomes).is_empty());
        drop(pending);
        assert_eq!(*lock(&sink.outcomes), [Outcome::Unknown]);
    }

    #[test]
    fn unfinished_logins_are_recorded_once_a_minute() {
        let sink = Arc::new(FakeSink::default());
        let log = AuditLog::new(sink.clone(), AuditPolicy::default());
        let client = IpAddr::from([127, 0, 0, 1]);
        log.watch_login(Some("app"), client, 0).finish(None, 0);
        for minute in [0, 0, 1] {
            drop(log.watch_login(Some("app"), client, minute));
            log.note_login(Some("app"), client, None, minute);
        }
        let (ok, unknown) = (Outcome::Ok, Outcome::Unknown);
        assert_eq!(*lock(&sink.outcomes), [ok, unknown, ok, unknown, ok]);
    }

    #[test]
    fn only_a_clock_that_is_set_back_restarts_the_minute() {
        let sink = Arc::new(FakeSink::default());
        let log = AuditLog::new(sink.clone(), AuditPolicy::default());
        for (minute, recorded) in [(9, 1), (8, 1), (9, 1), (2, 2)] {
            log.note_login(Some("app"), IpAddr::from([127, 0, 0, 1]), None, minute);
            assert_eq!(lock(&sink.outcomes).len(), recorded);
        }
    }

    #[test]
    fn failed_logins_are_limited_per_client_and_minute() {
        let sink = Arc::new(FakeSink::default());
        let log = AuditLog::new(sink.clone(), AuditPolicy::default());
        let error = RequestError::Authentication(String::new());
        for (last, minute) in [(1, 0), (2, 0), (1, 1)] {
            let client = IpAddr::from([127, 0, 0, last]);
            for _ in 0..2 * FAILED_LOGINS_MAX {
                log.note_login(Some("app"), client, Some(&error), minute);
            }
            log.note_login(Some("app"), client, None, minute);
            let mut outcomes = std::mem::take(&mut *lock(&sink.outcomes));
            assert_eq!(outcomes.pop(), Some(Outcome::Ok));
            assert_eq!(outcomes, [Outcome::Denied; FAILED_LOGINS_MAX]);
        }
    }

    #[test]
    fn full_log_refuses_or_drops_according_to_the_policy() {
        for (drops_when_full, counts) in [(false, (1, 1)), (true, (0, 2))] {
            let sink = Arc::new(FakeSink {
                is_full: true,
                ..FakeSink::default()
            });
            let log = AuditLog::new(
                sink,
                AuditPolicy {
                    drops_when_full,
                    ..AuditPolicy::default()
                },
            );
            assert_eq!(log.begin(AuditRecord::default()).is_ok(), drops_when_full);
            log.note(AuditRecord::default(), None);
            assert_eq!((log.refused(), log.dropped()), counts);
        }
    }

    #[test]
    fn repeated_login_is_recorded_after_a_failure_and_once_a_minute() {
        let sink = Arc::new(FakeSink::default());
        let log = AuditLog::new(sink.clone(), AuditPolicy::default());
        let error = RequestError::Authentication(String::new());
        let wrong = Some(&error);
        for (error, minute) in [
            (None, 0),
            (None, 0),
            (wrong, 0),
            (wrong, 0),
            (None, 0),
            (None, 1),
            (None, 1),
        ] {
            log.note_login(Some("app"), IpAddr::from([127, 0, 0, 1]), error, minute);
        }
        let (ok, denied) = (Outcome::Ok, Outcome::Denied);
        assert_eq!(*lock(&sink.outcomes), [ok, denied, denied, ok, ok]);
    }

    #[test]
    fn only_a_report_with_logs_is_recorded() {
        let sink = Arc::new(FakeSink::default());
        let log = AuditLog::new(sink.clone(), AuditPolicy::default());
        for (names, recorded) in [("overview,doctor", 0), ("logs", 1), ("nodes,logs", 2)] {
            let query = ReportQuery::parse(names, [("limit", "1")]).unwrap();
            log.note_report(&query, None, IpAddr::from([127, 0, 0, 1]), None);
            assert_eq!(lock(&sink.outcomes).len(), recorded, "{names}");
        }
    }

    #[test]
    fn policy_covers_whole_keyspaces_and_single_tables() {
        let policy = AuditPolicy {
            tables: vec!["bank".to_owned(), "shop.orders".to_owned()],
            ..AuditPolicy::default()
        };
        assert!(policy.covers("bank", "loans") && policy.covers("shop", "orders"));
        assert!(!policy.covers("shop", "orders2") && !policy.covers("bank2", "orders"));
    }
}
