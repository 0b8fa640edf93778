//! Executes requests: tries the nodes of the query plan in order, within the request's timeout.
//!
//! `Inner::run` applies the size limit. `resolve` retries a request with an idempotency key until its outcome
//! is known. A `Dispatch` walks the query plan and applies the timeout.
//!
//! # Invariants
//!
//! * **RN1** A request is resent only if it was not applied or is safe to apply twice.
//! * **RN2** All attempts of a request send the same values and the same timestamp.
//! * **RN3** A counter update, LWT or transaction that may have been applied is resent only with its idempotency
//!   key, and is marked as a retry.
//! * **RN4** Once a retry with an idempotency key is sent, the responses to earlier attempts are ignored.

use crate::attempts::Attempts;
use crate::clock::Clock;
use crate::connector::Connector;
use crate::dispatch::Dispatch;
use crate::node::Node;
use crate::query::is_dml;
use crate::routing::{Routing, RoutingHint};
use crate::settings::Settings;
use crate::statement_cache::StatementCache;
use crate::{ClientError, ClusterView, PreparedStatement, proto};
use arc_swap::{ArcSwap, ArcSwapOption};
use prost::Message;
use proto::session_request::Request;
use proto::session_response::Response;
use quorate_proto::REQUEST_BYTES_MAX;
use quorate_types::{ConsistencyLevel, HostId, RequestError, Token};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tracing::field::Empty;
use tracing::{Instrument, Span};

/// Room for the request ID and the enclosing message.
const ENVELOPE_BYTES: usize = 32;

/// The state shared by all clones of a client.
#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) settings: Arc<Settings>,
    pub(crate) connector: Arc<Connector>,
    pub(crate) statements: StatementCache,
    pub(crate) routing: ArcSwap<Routing>,
    pub(crate) views: tokio::sync::watch::Sender<Arc<ClusterView>>,
    /// The datacenter to prefer.
    pub(crate) datacenter: String,
    pub(crate) keyspace: ArcSwapOption<String>,
    pub(crate) clock: Clock,
    pub(crate) rotation: AtomicUsize,
    pub(crate) closed: AtomicBool,
    /// Whether a node runs a release that ignores staleness bounds and session tokens.
    pub(crate) has_old_node: AtomicBool,
    pub(crate) watch_task: OnceLock<JoinHandle<()>>,
}

/// A request together with its routing and retry parameters.
pub(crate) struct Job<'a> {
    pub(crate) request: Request,
    pub(crate) partition: Option<(&'a str, Token)>,
    /// Whether the request runs in a Paxos round, and so should go to the partition's first replica, the LWT leader.
    pub(crate) prefers_leader: bool,
    pub(crate) level: Option<ConsistencyLevel>,
    pub(crate) idempotent: bool,
    /// Whether the request is known to change nothing.
    pub(crate) reads: bool,
    /// The statements to prepare again if a node returns `Unprepared`.
    pub(crate) prepared: Vec<&'a PreparedStatement>,
    pub(crate) timeout: Duration,
    /// The only node that may coordinate the request.
    pub(crate) coordinator: Option<HostId>,
}

impl Job<'_> {
    /// Returns the request's options, or `None` if it prepares a statement or loads rows.
    pub(crate) fn options(&mut self) -> Option<&mut proto::Options> {
        match &mut self.request {
            Request::Execute(request) => request.options.as_mut(),
            Request::Batch(request) => request.options.as_mut(),
            Request::Prepare(_) | Request::Load(_) => None,
        }
    }

    fn sent_options(&self) -> Option<&proto::Options> {
        match &self.request {
            Request::Execute(request) => request.options.as_ref(),
            Request::Batch(request) => request.options.as_ref(),
            Request::Prepare(_) | Request::Load(_) => None,
        }
    }

    pub(crate) fn has_key(&self) -> bool {
        self.sent_options()
            .is_some_and(|options| !options.operation.is_empty())
    }

    pub(crate) fn time_left(&self, started: Instant) -> Duration {
        self.timeout.saturating_sub(started.elapsed())
    }

    fn is_in_session(&self) -> bool {
        self.sent_options()
            .is_some_and(|options| options.session_token.is_some())
    }

    /// Returns whether a copy of the request is harmless even if it runs after the request has succeeded. A write that
    /// gets its timestamp from the node, as an LWT, a transaction or TRUNCATE does, would then overwrite later writes. The caller's
    /// idempotency flag does not rule that out, so the node must have described every statement.
    pub(crate) fn may_run_late(&self) -> bool {
        use proto::batch_request::statement::Statement as EntryKind;
        let has_timestamp = self
            .sent_options()
            .is_some_and(|options| options.timestamp.is_some());
        let is_prepared = match &self.request {
            Request::Batch(batch) => batch
                .statements
                .iter()
                .all(|entry| matches!(entry.statement, Some(EntryKind::PreparedId(_)))),
            _ => !self.prepared.is_empty(),
        };
        let is_plain_write = |statement: &&PreparedStatement| {
            statement.is_idempotent() && !self.prefers_leader && is_dml(statement.cql())
        };
        self.idempotent
            && (self.reads
                || has_timestamp && is_prepared && self.prepared.iter().all(is_plain_write))
    }

    fn span(&self) -> Span {
        tracing::debug_span!(
            "quorate.request",
            otel.kind = "client",
            db.operation.name = match self.request {
                Request::Execute(_) => "execute",
                Request::Prepare(_) => "prepare",
                Request::Batch(_) => "batch",
                Request::Load(_) => "load",
            },
            // Other statements can contain passwords.
            db.query.text = self
                .prepared
                .first()
                .map(|statement| statement.cql())
                .filter(|cql| is_dml(cql)),
            db.namespace = self.partition.map(|(keyspace, _)| keyspace),
            "error.type" = Empty,
        )
    }

    /// Returns the request's options if it has an idempotency key.
    pub(crate) fn keyed_options(&mut self) -> Option<&mut proto::Options> {
        self.options()
            .filter(|options| !options.operation.is_empty())
    }
}

impl Inner {
    pub(crate) fn new(connector: Arc<Connector>, view: &ClusterView) -> Self {
        let settings = Arc::clone(&connector.settings);
        let source_node = view.host_id.and_then(|host_id| view.node(host_id));
        let datacenter = settings
            .datacenter
            .clone()
            .or_else(|| source_node.map(|node| node.datacenter.clone()));
        let keyspace = settings.keyspace.clone().map(Arc::new);
        Self {
            statements: StatementCache::new(settings.cached_statements_max),
            settings,
            connector,
            routing: ArcSwap::default(),
            views: tokio::sync::watch::Sender::default(),
            datacenter: datacenter.unwrap_or_default(),
            keyspace: ArcSwapOption::new(keyspace),
            clock: Clock::default(),
            rotation: AtomicUsize::new(0),
            closed: AtomicBool::new(false),
            has_old_node: AtomicBool::new(false),
            watch_task: OnceLock::new(),
        }
    }

    /// Sends a request to the best node, and fails over to others if the retry policy allows it.
    pub(crate) async fn run(
        &self,
        job: &mut Job<'_>,
        attempts: &mut Attempts,
    ) -> Result<Box<Response>, ClientError> {
        if self.closed.load(Ordering::Acquire) {
            return Err(ClientError::Closed);
        }
        let bytes = match &job.request {
            Request::Execute(request) => request.encoded_len(),
            Request::Prepare(request) => request.encoded_len(),
            Request::Batch(request) => request.encoded_len(),
            Request::Load(request) => request.encoded_len(),
        };
        // An oversized message would break the stream for all requests that share it.
        if bytes + ENVELOPE_BYTES > REQUEST_BYTES_MAX {
            return Err(ClientError::InvalidArgument(format!(
                "the request is {bytes} bytes, which exceeds the limit of {REQUEST_BYTES_MAX} bytes"
            )));
        }
        let span = job.span();
        let started = Instant::now();
        let result = pin!(self.resolve(job, bytes + ENVELOPE_BYTES, started, attempts))
            .instrument(span.clone())
            .await;
        self.connector
            .counters
            .record(started.elapsed(), result.as_ref().err());
        if let Err(error) = &result {
            span.record("error.type", error.name());
        }
        result
    }

    /// Executes a job. A job with an idempotency key is retried until its outcome is known.
    async fn resolve(
        &self,
        job: &mut Job<'_>,
        bytes: usize,
        started: Instant,
        attempts: &mut Attempts,
    ) -> Result<Box<Response>, ClientError> {
        // RN3: ignore the caller's idempotency flag, because every retry must be marked as one.
        job.idempotent &= !job.has_key();
        let mut unresolved = None;
        // An error that states that the write is applied. No later error is more useful.
        let mut applied = None;
        loop {
            let outcome = Dispatch::new(self, job, bytes, attempts).run(started).await;
            let (Err(error), Some(options)) = (&outcome, job.keyed_options()) else {
                return outcome;
            };
            if let ClientError::Request(RequestError::ConditionalTimeout {
                is_applied: true,
                block_for,
                ..
            }) = error
            {
                // No replica is missing. The rows of a transaction are lost, and a retry cannot bring them back.
                if *block_for == 0 {
                    return outcome;
                }
                applied = Some(error.clone());
            }
            if attempts.is_rejected() {
                return outcome;
            }
            if !is_outcome_unknown(error, options.operation_repeated) {
                if let Some(applied) = applied {
                    return Err(applied);
                }
                // A rejected retry does not reveal the outcome of earlier attempts.
                return match error {
                    ClientError::Timeout
                    | ClientError::Request(RequestError::ConditionalTimeout { .. }) => outcome,
                    _ => unresolved.map_or(outcome, Err),
                };
            }
            options.operation_repeated = true;
            attempts.flag_retries();
            // After the loss of the first node, the next one can answer at once.
            if unresolved.is_some() || !matches!(error, ClientError::Transport { .. }) {
                sleep(RETRY_DELAY.min(job.time_left(started))).await;
            }
            if job.time_left(started).is_zero() {
                return Err(applied.unwrap_or(ClientError::Timeout));
            }
            unresolved = unresolved.or(outcome.err());
            self.connector.counters.retries.increment();
        }
    }

    /// Installs a new view, unless it is older than the current one.
    pub(crate) fn install_view(&self, view: ClusterView) {
        let current = self.routing.load_full();
        if view.epoch < current.view.epoch || self.closed.load(Ordering::Acquire) {
            return;
        }
        // Marker types and idempotence depend on the schema.
        if view.keyspaces != current.view.keyspaces
            || view.transactional != current.view.transactional
        {
            self.statements.clear();
        }
        let has_old_node = view.nodes.iter().any(|node| is_old_build(&node.build));
        self.has_old_node.store(has_old_node, Ordering::Relaxed);
        let view = Arc::new(view);
        let connect =
            |host_id, address: &str| Node::new(host_id, address, Arc::clone(&self.connector));
        self.connector.view.store(Arc::clone(&view));
        let routing = Routing::new(Arc::clone(&view), &current, connect);
        self.routing.store(Arc::new(routing));
        self.views.send_replace(view);
    }

    pub(crate) fn hint<'a>(&'a self, job: &Job<'a>) -> RoutingHint<'a> {
        let level = job.level.or(self.settings.consistency);
        // The server's default consistency level is datacenter-local.
        let is_local = level.is_none_or(ConsistencyLevel::is_datacenter_local);
        RoutingHint {
            partition: job.partition,
            prefers_leader: job.prefers_leader,
            datacenter: Some(&self.datacenter),
            rack: self.settings.rack.as_deref(),
            stays_local: is_local && self.settings.datacenter.is_some(),
            coordinator: job.coordinator,
            rotation: match job.partition {
                // The replica that coordinated a session's write can usually serve its reads locally.
                Some((_, token)) if job.is_in_session() => token.value() as u32 as usize,
                _ => self.rotation.fetch_add(1, Ordering::Relaxed),
            },
        }
    }
}

/// The first format level whose nodes know staleness bounds and session tokens.
const FRESHNESS_LEVEL: u32 = 4;

/// Returns whether a build, such as `0.3.0+level.3`, is known to be below [`FRESHNESS_LEVEL`].
fn is_old_build(build: &str) -> bool {
    match build.rsplit_once("+level.") {
        Some((_, level)) => level
            .parse::<u32>()
            .is_ok_and(|level| level < FRESHNESS_LEVEL),
        None => !build.is_empty(),
    }
}

/// The delay between attempts of a request with an idempotency key.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Returns whether the operation may have been applied, or may still be.
const fn is_outcome_unknown(error: &ClientError, is_repeated: bool) -> bool {
    match error {
        ClientError::Transport { .. }
        | ClientError::Request(
            RequestError::WriteTimeout { .. }
            | RequestError::WriteFailure { .. }
            | RequestError::ConditionalUnknown { .. }
            | RequestError::ConditionalTimeout {
                is_applied: true, ..
            }
            | RequestError::Server(_),
        ) => true,
        // This attempt had no effect, but an earlier one may have.
        ClientError::NoHostAvailable { .. }
        | ClientError::Request(
            RequestError::Unavailable { .. }
            | RequestError::Overloaded(_)
            | RequestError::Bootstrapping(_),
        ) => is_repeated,
        ClientError::Request(_)
        | ClientError::Timeout
        | ClientError::InvalidArgument(_)
        | ClientError::Closed => false,
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(watch_task) = self.watch_task.get() {
            watch_task.abort();
        }
    }
}
