//! Sends one request to the nodes of its query plan.
//!
//! An *execution* takes nodes from the plan, one after another, until it has a result. While it waits, the dispatch
//! probes its node, and may start a speculative execution that takes from the same plan. A request with an idempotency
//! key instead gives up its silent node, and is retried.

use crate::attempts::Attempts;
use crate::connection::{CallError, Connection};
use crate::executor::{Inner, Job};
use crate::node::Node;
use crate::retry::{Retries, RetryDecision};
use crate::routing::Routing;
use crate::{ClientError, proto};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use proto::execute_request::Statement as StatementKind;
use proto::session_request::Request;
use proto::session_response::Response;
use quorate_types::sync::lock;
use quorate_types::{ProtocolBug, RequestError};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const EXECUTIONS_MAX: usize = 3;
/// A larger request can delay the probe behind it, and a copy would only compete for the same link.
const SPECULATED_BYTES_MAX: usize = 1 << 20;

/// The result of an execution, or `None` if it ran out of nodes.
type Finished = Option<Result<Box<Response>, ClientError>>;

pub(crate) struct Dispatch<'a> {
    client: &'a Inner,
    job: &'a Job<'a>,
    /// The size of the request.
    bytes: usize,
    routing: Arc<Routing>,
    state: Mutex<State<'a>>,
}

/// The state that the executions share.
struct State<'a> {
    /// The indexes of the nodes that are left.
    plan: Vec<usize>,
    /// The node and connection of the latest attempt, while it runs.
    latest: Option<(usize, Arc<Connection>)>,
    attempts: &'a mut Attempts,
    retries: Retries,
    /// The address and error of each node that could not be reached.
    tried: Vec<(String, String)>,
    refusal: Option<RequestError>,
}

impl<'a> Dispatch<'a> {
    pub(crate) fn new(
        client: &'a Inner,
        job: &'a Job<'a>,
        bytes: usize,
        attempts: &'a mut Attempts,
    ) -> Self {
        let routing = client.routing.load_full();
        let state = State {
            plan: routing.plan(client.hint(job)),
            latest: None,
            attempts,
            retries: Retries::default(),
            tried: Vec::new(),
            refusal: None,
        };
        Self {
            client,
            job,
            bytes,
            routing,
            state: Mutex::new(state),
        }
    }

    /// Runs the request until it has a result, or its timeout has passed since `started`.
    pub(crate) async fn run(&self, started: Instant) -> Result<Box<Response>, ClientError> {
        let has_alternative = lock(&self.state).plan.len() > 1;
        let time_left = self.job.time_left(started);
        // Most requests end before their first probe, and so need only one timer.
        let wait = if has_alternative {
            time_left.min(self.delay() / 2)
        } else {
            time_left
        };
        let mut first = pin!(self.execute(None));
        let finished = match timeout(wait, &mut first).await {
            Ok(finished) => finished,
            Err(_) if wait == time_left => return Err(ClientError::Timeout),
            Err(_) => {
                let speculating = Box::pin(self.speculate(first.boxed()));
                timeout(self.job.time_left(started), speculating)
                    .await
                    .map_err(|_| ClientError::Timeout)?
            }
        };
        finished.unwrap_or_else(|| {
            let mut state = lock(&self.state);
            let tried = std::mem::take(&mut state.tried);
            Err(state
                .refusal
                .take()
                .map_or(ClientError::NoHostAvailable { tried }, ClientError::Request))
        })
    }

    fn delay(&self) -> Duration {
        self.client.settings.speculation.delay()
    }

    /// Waits for a slow execution, and starts others. A request that must not be repeated still probes its node, so
    /// that later requests avoid it.
    async fn speculate<'s>(&'s self, first: BoxFuture<'s, Finished>) -> Finished {
        let is_small = self.bytes <= SPECULATED_BYTES_MAX;
        let may_speculate = is_small && self.job.may_run_late();
        let mut running = FuturesUnordered::from_iter([first]);
        let mut pause = Duration::ZERO;
        loop {
            tokio::select! {
                biased;
                finished = running.next() => {
                    if let Some(result) = finished? {
                        if !running.is_empty() {
                            // ATT1: the abandoned attempts may still take effect.
                            lock(&self.state).attempts.record_lost_response();
                        }
                        return Some(result);
                    }
                }
                index = self.overdue_node(pause) => {
                    if is_small && let Some(error) = index.and_then(|index| self.abandon(index)) {
                        return Some(Err(error));
                    }
                    if index.is_some() && may_speculate && running.len() < EXECUTIONS_MAX {
                        running.push(self.execute(index).boxed());
                    }
                }
            }
            pause = self.delay() / 2;
        }
    }

    /// Gives up the attempt of a request with an idempotency key, if its node is silent and a retry can succeed.
    ///
    /// RN4: the attempt must not race with its retry. It could report that the conditions do not hold, which only a
    /// retry records, and the retry could then be applied.
    fn abandon(&self, index: usize) -> Option<ClientError> {
        let routing = &self.routing;
        let node = routing.nodes.get(index)?;
        let is_also_silent = |other| {
            other != index
                && !routing.is_responsive(other)
                && !ProtocolBug::RetryBesideSilentNode.is_injected()
        };
        // The retry of an increment cancels the first attempt, and may then need every replica.
        let may_need_down_node = !self.job.prefers_leader
            && routing
                .view
                .nodes
                .iter()
                .enumerate()
                .filter(|(_, node)| node.state != "Left")
                .any(|(other, node)| !node.up || is_also_silent(other));
        let mut state = lock(&self.state);
        let has_alternative = state.plan.iter().any(|other| {
            routing.is_same_datacenter(index, *other) && routing.is_responsive(*other)
        });
        if !self.job.has_key() || !node.is_silent() || !has_alternative || may_need_down_node {
            return None;
        }
        state.attempts.record_lost_response();
        Some(ClientError::Transport {
            address: node.address().to_owned(),
            message: "the node did not answer a probe".to_owned(),
        })
    }

    /// Probes the node of the latest attempt after `pause`. Returns it if the policy calls for another execution.
    async fn overdue_node(&self, pause: Duration) -> Option<usize> {
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let (index, connection) = lock(&self.state).latest.clone()?;
        let is_silent = connection.check_silence(self.delay() / 2).await;
        (is_silent || !self.client.settings.speculation.needs_silence).then_some(index)
    }

    /// Runs one execution. A speculative one stays in the datacenter of the `overdue` node, because a local
    /// consistency level means other replicas elsewhere.
    async fn execute(&self, overdue: Option<usize>) -> Finished {
        let counters = &self.client.connector.counters;
        let mut counter = overdue.map(|_| &counters.speculative_executions);
        let mut reconnected = None;
        loop {
            let next = self.take_node(overdue)?;
            let connected = match self.routing.nodes.get(next)?.open_connection() {
                Some(connection) => Some((next, connection)),
                None => Box::pin(self.connect(next)).await,
            };
            let Some((index, connection)) = connected else {
                continue;
            };
            let node = self.routing.nodes.get(index)?;
            if let Some(counter) = counter.replace(&counters.retries) {
                counter.increment();
            }
            tracing::trace!(
                address = node.address(),
                is_speculative = overdue.is_some(),
                "sending the request"
            );
            lock(&self.state).latest = Some((index, Arc::clone(&connection)));
            let failure = match self.attempt(node, &connection).await {
                Ok(response) => return Some(Ok(response)),
                Err(failure) => failure,
            };
            let address = node.address().to_owned();
            let mut state = lock(&self.state);
            state.latest.take_if(|(latest, _)| *latest == index);
            match failure {
                (CallError::Refused(error, _), RetryDecision::NextNode) => {
                    state.refusal = Some(error);
                }
                (CallError::Refused(error, _), _) => return Some(Err(error.into())),
                (CallError::Lost(message), _) if !self.job.idempotent => {
                    return Some(Err(ClientError::Transport { address, message }));
                }
                // The connection had broken unnoticed, but the node may still be up.
                (CallError::NotSent(_), RetryDecision::SameNode) if reconnected != Some(index) => {
                    reconnected = Some(index);
                    state.plan.insert(0, index);
                }
                (CallError::NotSent(message) | CallError::Lost(message), _) => {
                    state.tried.push((address, message));
                }
            }
        }
    }

    /// Removes the best node from the plan, optionally from the datacenter of the node `near`.
    fn take_node(&self, near: Option<usize>) -> Option<usize> {
        let plan = &mut lock(&self.state).plan;
        let position = plan.iter().position(|index| {
            near.is_none_or(|near| self.routing.is_same_datacenter(near, *index))
        })?;
        Some(plan.remove(position))
    }

    /// Connects to a node. If that is slow, returns the first connection to any live node of its datacenter. Nothing
    /// was sent yet, so this is safe for every request.
    async fn connect(&self, first: usize) -> Option<(usize, Arc<Connection>)> {
        let node = self.routing.nodes.get(first)?;
        if let Ok(result) = timeout(self.delay(), node.connected()).await {
            return self.note_connection(first, result);
        }
        let mut candidates = lock(&self.state).plan.clone();
        candidates.retain(|index| {
            self.routing.is_same_datacenter(first, *index)
                && self
                    .routing
                    .view
                    .nodes
                    .get(*index)
                    .is_some_and(|node| node.up)
        });
        // The node stays in the plan, in case a faster one fails.
        lock(&self.state).plan.insert(candidates.len(), first);
        candidates.insert(0, first);
        let mut connecting = FuturesUnordered::new();
        for index in candidates {
            let node = self.routing.nodes.get(index)?;
            connecting.push(async move {
                let mut connected = pin!(node.connected());
                if let Some(result) = connected.as_mut().now_or_never() {
                    return (index, result);
                }
                node.mark_slow_to_connect();
                (index, connected.await)
            });
        }
        while let Some((index, result)) = connecting.next().await {
            // Another execution may have taken the node meanwhile.
            let is_left = lock(&self.state)
                .plan
                .extract_if(.., |other| *other == index)
                .count()
                > 0;
            if is_left && let Some(connected) = self.note_connection(index, result) {
                return Some(connected);
            }
        }
        None
    }

    fn note_connection(
        &self,
        index: usize,
        result: Result<Arc<Connection>, String>,
    ) -> Option<(usize, Arc<Connection>)> {
        match result {
            Ok(connection) => Some((index, connection)),
            Err(error) => {
                let address = self.routing.nodes.get(index)?.address().to_owned();
                lock(&self.state).tried.push((address, error));
                None
            }
        }
    }

    /// Sends the request to one node, retrying there as the retry policy allows. Prepares the job's statements again
    /// if the node does not know them.
    async fn attempt(
        &self,
        node: &Node,
        connection: &Connection,
    ) -> Result<Box<Response>, (CallError, RetryDecision)> {
        let mut has_prepared = self.job.prepared.is_empty();
        let mut updated: Option<Box<Request>> = None;
        loop {
            let request = updated.as_deref().unwrap_or(&self.job.request);
            let failure = match connection.call(request, self.bytes).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            let mut error = match failure {
                CallError::Refused(error, report) => {
                    lock(&self.state).attempts.record_error(&error, report);
                    error
                }
                CallError::NotSent(_) => return Err((failure, RetryDecision::SameNode)),
                CallError::Lost(_) => {
                    lock(&self.state).attempts.record_lost_response();
                    return Err((failure, RetryDecision::NextNode));
                }
            };
            let mut is_idempotent = self.job.idempotent;
            if matches!(error, RequestError::Unprepared(_)) && !has_prepared {
                // The execution was rejected as unprepared, so it was not applied, whatever happens now.
                is_idempotent = true;
                error = match Box::pin(self.prepare_again(connection)).await {
                    Ok(request) => {
                        has_prepared = true;
                        updated = request;
                        continue;
                    }
                    Err(CallError::Refused(error, _)) => error,
                    Err(CallError::NotSent(message) | CallError::Lost(message)) => {
                        return Err((CallError::NotSent(message), RetryDecision::NextNode));
                    }
                };
            }
            let policy = self
                .client
                .settings
                .retry_policy
                .as_ref()
                .map(|policy| &*policy.0);
            let (decision, delay) =
                lock(&self.state)
                    .retries
                    .consult(policy, &error, is_idempotent);
            tracing::debug!(
                address = node.address(),
                error = error.name(),
                ?decision,
                "an attempt failed"
            );
            if decision != RetryDecision::Fail && !delay.is_zero() {
                sleep(delay).await;
            }
            if decision != RetryDecision::SameNode {
                return Err((CallError::Refused(error, None), decision));
            }
            self.client.connector.counters.retries.increment();
        }
    }

    /// Prepares the job's statements on a node. If the node computes a different ID for a statement, returns a copy
    /// of the request with the new ID.
    async fn prepare_again(
        &self,
        connection: &Connection,
    ) -> Result<Option<Box<Request>>, CallError> {
        let mut updated = None;
        for statement in &self.job.prepared {
            let prepare = Request::Prepare(proto::PrepareRequest {
                cql: statement.inner.cql.clone(),
                keyspace: statement.inner.keyspace.clone(),
            });
            if let Response::Prepare(prepared) =
                *connection.call(&prepare, prepare.encoded_len()).await?
                && prepared.id != statement.inner.id
            {
                let request = updated.get_or_insert_with(|| Box::new(self.job.request.clone()));
                replace_statement_id(request, &statement.inner.id, &prepared.id);
            }
        }
        Ok(updated)
    }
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
