//! Executes requests: tries the nodes of the query plan in order, within the request's timeout.
//!
//! `Inner::run` applies the size limit and the timeout. `resolve` retries a request with an idempotency
//! key until its outcome is known. `try_nodes` walks the query plan, and `attempt` applies the retry
//! policy on one node.
//!
//! # Invariants
//!
//! * **RN1** A request is resent only if it was not applied or is safe to apply twice.
//! * **RN2** All attempts of a request send the same values and the same timestamp.
//! * **RN3** A counter update or LWT that may have been applied is resent only with its idempotency
//!   key, and is marked as a retry.

use crate::attempts::Attempts;
use crate::clock::Clock;
use crate::connection::CallError;
use crate::node::Node;
use crate::retry::{Decision, Retries};
use crate::routing::{Routing, RoutingHint};
use crate::settings::Settings;
use crate::{ClientError, ClusterView, PreparedStatement, proto};
use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use prost::Message;
use proto::execute_request::Statement as StatementKind;
use proto::session_request::Request;
use proto::session_response::Response;
use quorate_proto::REQUEST_BYTES_MAX;
use quorate_types::{ConsistencyLevel, HostId, RequestError, Token};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::task::JoinHandle;

/// The state shared by all clones of a client.
#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) settings: Arc<Settings>,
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
    /// Whether the request should go to the partition's first replica, the LWT leader.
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

    fn is_in_session(&self) -> bool {
        let options = match &self.request {
            Request::Execute(request) => request.options.as_ref(),
            Request::Batch(request) => request.options.as_ref(),
            Request::Prepare(_) | Request::Load(_) => None,
        };
        options.is_some_and(|options| options.session_token.is_some())
    }

    /// Returns the request's options if it has an idempotency key.
    pub(crate) fn keyed_options(&mut self) -> Option<&mut proto::Options> {
        self.options()
            .filter(|options| !options.operation.is_empty())
    }
}

impl Inner {
    pub(crate) fn new(settings: Arc<Settings>, view: &ClusterView) -> Self {
        let source_node = view.host_id.and_then(|host_id| view.node(host_id));
        let datacenter = settings
            .datacenter
            .clone()
            .or_else(|| source_node.map(|node| node.datacenter.clone()));
        let keyspace = settings.keyspace.clone().map(Arc::new);
        Self {
            settings,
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
    ) -> Result<Response, ClientError> {
        if self.closed.load(Ordering::Acquire) {
            return Err(ClientError::Closed);
        }
        let bytes = match &job.request {
            Request::Execute(request) => request.encoded_len(),
            Request::Prepare(request) => request.encoded_len(),
            Request::Batch(request) => request.encoded_len(),
            Request::Load(request) => request.encoded_len(),
        };
        // Allow for the request ID and the enclosing message. An oversized message would break the
        // stream for all requests that share it.
        if bytes + 32 > REQUEST_BYTES_MAX {
            return Err(ClientError::InvalidArgument(format!(
                "the request is {bytes} bytes, which exceeds the limit of {REQUEST_BYTES_MAX} bytes"
            )));
        }
        tokio::time::timeout(job.timeout, self.resolve(job, attempts))
            .await
            .unwrap_or(Err(ClientError::Timeout))
    }

    /// Executes a job. A job with an idempotency key is retried until its outcome is known.
    async fn resolve(
        &self,
        job: &mut Job<'_>,
        attempts: &mut Attempts,
    ) -> Result<Response, ClientError> {
        // RN3: ignore the caller's idempotency flag, because every retry must be marked as one.
        let has_key = job.keyed_options().is_some();
        job.idempotent &= !has_key;
        let mut unresolved = None;
        loop {
            let outcome = self.try_nodes(job, attempts).await;
            let (Err(error), Some(options)) = (&outcome, job.keyed_options()) else {
                return outcome;
            };
            if !is_outcome_unknown(error, options.operation_repeated) {
                // A rejected retry does not reveal the outcome of earlier attempts.
                let is_known = matches!(
                    error,
                    ClientError::Request(RequestError::ConditionalTimeout { .. })
                );
                return unresolved.filter(|_| !is_known).map_or(outcome, Err);
            }
            options.operation_repeated = true;
            unresolved = unresolved.or(outcome.err());
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Tries the nodes of the query plan in order.
    async fn try_nodes(
        &self,
        job: &Job<'_>,
        attempts: &mut Attempts,
    ) -> Result<Response, ClientError> {
        let plan = self.routing.load().plan(self.hint(job));
        let mut retries = Retries::default();
        let (mut tried, mut refusal) = (Vec::new(), None);
        for node in plan {
            match attempt(&node, job, &mut retries, attempts).await {
                Ok(response) => return Ok(response),
                Err((CallError::Refused(error, _), Decision::NextNode)) => refusal = Some(error),
                Err((CallError::Refused(error, _), Decision::Fail | Decision::SameNode)) => {
                    return Err(error.into());
                }
                Err((CallError::Lost(message), _)) if !job.idempotent => {
                    let address = node.address().to_owned();
                    return Err(ClientError::Transport { address, message });
                }
                Err((CallError::NotSent(message) | CallError::Lost(message), _)) => {
                    tried.push((node.address().to_owned(), message));
                }
            }
        }
        Err(refusal.map_or(ClientError::NoHostAvailable { tried }, ClientError::Request))
    }

    /// Installs a new view, unless it is older than the current view of the same cluster.
    pub(crate) fn install_view(&self, view: ClusterView) {
        let current = self.routing.load_full();
        let is_known = view
            .host_id
            .is_some_and(|host_id| current.view.node(host_id).is_some());
        if is_known && view.epoch < current.view.epoch || self.closed.load(Ordering::Acquire) {
            return;
        }
        let has_old_node = view.nodes.iter().any(|node| is_old_build(&node.build));
        self.has_old_node.store(has_old_node, Ordering::Relaxed);
        let view = Arc::new(view);
        let connect =
            |host_id, address: &str| Node::new(host_id, address, Arc::clone(&self.settings));
        let routing = Routing::new(Arc::clone(&view), &current, connect);
        self.routing.store(Arc::new(routing));
        self.views.send_replace(view);
    }

    /// Returns the addresses to try for a subscription: live nodes, other nodes, then contact points.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let view = Arc::clone(&self.routing.load().view);
        let (up, down): (Vec<_>, Vec<_>) = view.nodes.iter().partition(|node| node.up);
        let mut addresses: Vec<String> = Vec::new();
        let known = up.into_iter().chain(down).map(|node| &node.address);
        for address in known.chain(&self.settings.contact_points) {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }

    pub(crate) fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings)
    }

    fn hint<'a>(&'a self, job: &Job<'a>) -> RoutingHint<'a> {
        let level = job.level.or(self.settings.consistency);
        // The server's default consistency level is datacenter-local.
        let is_local = level.is_none_or(ConsistencyLevel::is_datacenter_local);
        RoutingHint {
            partition: job.partition,
            prefers_leader: job.prefers_leader,
            datacenter: Some(&self.datacenter),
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

/// Sends a job to one node, retrying there as the retry policy allows. Prepares the job's statements
/// again if the node does not know them.
async fn attempt(
    node: &Arc<Node>,
    job: &Job<'_>,
    retries: &mut Retries,
    attempts: &mut Attempts,
) -> Result<Response, (CallError, Decision)> {
    let mut has_prepared = job.prepared.is_empty();
    let mut updated = None;
    loop {
        let request = updated.as_ref().unwrap_or(&job.request);
        let error = match node.call(request).await {
            Ok(response) => return Ok(response),
            Err(CallError::Refused(error, receipt)) => {
                attempts.record_error(&error, receipt);
                error
            }
            Err(failure) => {
                if matches!(failure, CallError::Lost(_)) {
                    attempts.record_lost_response();
                }
                return Err((failure, Decision::NextNode));
            }
        };
        if matches!(error, RequestError::Unprepared(_)) && !has_prepared {
            has_prepared = true;
            updated = prepare_again(node, job, retries).await?;
            continue;
        }
        match retries.decide(&error, job.idempotent) {
            Decision::SameNode => {}
            decision => return Err((CallError::Refused(error, None), decision)),
        }
    }
}

/// Prepares the job's statements on a node. If the node computes a different ID for a statement,
/// returns a copy of the request with the new ID.
async fn prepare_again(
    node: &Arc<Node>,
    job: &Job<'_>,
    retries: &mut Retries,
) -> Result<Option<Request>, (CallError, Decision)> {
    let mut updated = None;
    for statement in &job.prepared {
        let prepare = proto::PrepareRequest {
            cql: statement.inner.cql.clone(),
            keyspace: statement.inner.keyspace.clone(),
        };
        let id = match node.call(&Request::Prepare(prepare)).await {
            Ok(Response::Prepare(prepared)) => prepared.id,
            Ok(Response::Execute(_) | Response::Load(_) | Response::Error(_)) => continue,
            Err(CallError::Refused(error, _)) => {
                let decision = retries.decide(&error, true);
                return Err((CallError::Refused(error, None), decision));
            }
            // The execution itself was rejected as unprepared, so it was not applied.
            Err(CallError::NotSent(message) | CallError::Lost(message)) => {
                return Err((CallError::NotSent(message), Decision::NextNode));
            }
        };
        if id != statement.inner.id {
            let request = updated.get_or_insert_with(|| job.request.clone());
            replace_statement_id(request, &statement.inner.id, &id);
        }
    }
    Ok(updated)
}

fn replace_statement_id(request: &mut Request, old: &Bytes, new: &Bytes) {
    use proto::batch_request::statement::Statement as EntryKind;
    match request {
        Request::Execute(execute) => {
            if let Some(StatementKind::PreparedId(id)) = &mut execute.statement
                && id == old
            {
                id.clone_from(new);
            }
        }
        Request::Batch(batch) => {
            for entry in &mut batch.statements {
                if let Some(EntryKind::PreparedId(id)) = &mut entry.statement
                    && id == old
                {
                    id.clone_from(new);
                }
            }
        }
        Request::Prepare(_) | Request::Load(_) => {}
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(watch_task) = self.watch_task.get() {
            watch_task.abort();
        }
    }
}
