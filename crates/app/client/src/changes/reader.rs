//! Calls one node at a time, and resumes on another one from the cursor of the last page that was returned.

use super::decode::Decoder;
use super::error::is_transient;
use super::{ChangeError, ChangePage, Changes};
use crate::routing::RoutingHint;
use crate::watch::{Candidate, candidates};
use crate::{Client, ClientError, proto};
use prost::Message;
use proto::change_event::Event;
use proto::quorate_client::QuorateClient;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::Streaming;

pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(50);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The limit of protobuf. A lower one would stop a consumer for good at a change with very many cells.
const PAGE_BYTES_MAX: usize = i32::MAX as usize;
/// The size of the responses, and the time, after which [`Changes::merge_pages`] ends a page.
const MERGE_BYTES: usize = 4 << 20;
const MERGE_TIME: Duration = Duration::from_millis(100);

pub(super) struct Reader {
    options: Changes,
    call: Option<Call>,
    /// The addresses that have been tried in this round, including that of `call`.
    tried: Vec<String>,
    has_started: bool,
    has_ended: bool,
    /// The highest resolved time so far. A new call can begin with a lower one.
    resolved: Option<SystemTime>,
}

struct Call {
    address: String,
    responses: Streaming<proto::ChangesResponse>,
    decoder: Option<Decoder>,
    /// What has arrived after the last page, and could not be merged into it.
    unread: Option<Received>,
}

type Received = Result<Option<proto::ChangesResponse>, tonic::Status>;

impl Call {
    async fn next(&mut self) -> Received {
        match self.unread.take() {
            Some(received) => received,
            None => self.responses.message().await,
        }
    }

    /// Appends the responses that soon follow `first`, and have its schema. A `TRUNCATE` begins a new page, because a
    /// consumer may stop at it.
    async fn merge_into(&mut self, first: &mut proto::ChangesResponse) {
        let deadline = Instant::now() + MERGE_TIME;
        let mut bytes = first.encoded_len();
        while bytes < MERGE_BYTES
            && !(first.events.is_empty() || first.caught_up || first.last)
            && let Ok(received) = timeout_at(deadline, self.responses.message()).await
        {
            match received {
                Ok(Some(next)) if next.schema.is_none() && !has_truncate(&next) => {
                    bytes += next.encoded_len();
                    append(first, next);
                }
                other => {
                    self.unread = Some(other);
                    break;
                }
            }
        }
    }
}

fn has_truncate(response: &proto::ChangesResponse) -> bool {
    let mut events = response.events.iter();
    events.any(|event| matches!(event.event, Some(Event::Truncate(_))))
}

/// Returns the numbers of the large rows of a response. Each response counts from 0.
fn row_ids(response: &mut proto::ChangesResponse) -> impl Iterator<Item = &mut u32> {
    let partitions = response
        .events
        .iter_mut()
        .filter_map(|event| match &mut event.event {
            Some(Event::Change(change)) => change.partition.as_mut(),
            _ => None,
        });
    let rows = partitions.flat_map(|partition| &mut partition.rows);
    rows.filter_map(|row| row.current_id.as_mut())
}

fn append(first: &mut proto::ChangesResponse, mut next: proto::ChangesResponse) {
    if let Some(last_id) = row_ids(first).map(|id| *id).max() {
        for id in row_ids(&mut next) {
            *id = id.saturating_add(last_id).saturating_add(1);
        }
    }
    first.events.append(&mut next.events);
    first.resolved = first.resolved.max(next.resolved);
    (first.cursor, first.caught_up, first.last) = (next.cursor, next.caught_up, next.last);
}

impl Reader {
    pub(super) const fn new(options: Changes) -> Self {
        Self {
            options,
            call: None,
            tried: Vec::new(),
            has_started: false,
            has_ended: false,
            resolved: None,
        }
    }

    pub(super) async fn next_page(&mut self) -> Result<Option<ChangePage>, ChangeError> {
        let mut failed_at = None;
        let mut refusal = None;
        let mut backoff = BACKOFF_MIN;
        while !self.has_ended {
            let is_resuming = self.has_started && self.call.is_none();
            let error = match self.receive().await {
                // A node sends its first page even if it cannot read the log. Counting that as progress would hide an outage.
                Ok(page) if is_resuming && page.events.is_empty() && !self.has_ended => continue,
                Ok(mut page) => {
                    self.resolved = self.resolved.max(page.resolved);
                    page.resolved = self.resolved;
                    self.options.cursor = Some(page.cursor.clone());
                    self.has_started = true;
                    self.tried.drain(..self.tried.len().saturating_sub(1));
                    return Ok(Some(page));
                }
                Err(ChangeError::Client(error)) if is_transient(&error) => error,
                Err(error) => return Err(error),
            };
            if matches!(error, ClientError::Request(_)) {
                refusal = Some(error.clone());
            }
            let duration = failed_at.get_or_insert_with(Instant::now).elapsed();
            if duration >= self.options.retry_timeout {
                return Err(ChangeError::Stalled {
                    duration,
                    cause: refusal.unwrap_or(error),
                });
            }
            let proto::ChangesRequest {
                keyspace, table, ..
            } = &self.options.request;
            tracing::warn!(keyspace, table, %error, "failed to read a change feed; retrying");
            if let Some(observer) = &self.options.on_retry {
                observer.0(&error);
            }
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
        Ok(None)
    }

    /// Keeps a paused call open on some node. The consumer's own call reports any errors.
    pub(super) async fn stay_connected(mut self) -> Infallible {
        loop {
            if self.receive().await.is_ok()
                && let Some(mut call) = self.call.take()
            {
                // Only an older release sends more pages.
                while let Ok(Some(_)) = call.responses.message().await {
                    sleep(BACKOFF_MAX).await;
                }
            }
            sleep(self.options.heartbeat_timeout / 4).await;
        }
    }

    /// Reads one response. A failure closes the call.
    async fn receive(&mut self) -> Result<ChangePage, ChangeError> {
        if self.options.client.inner.closed.load(Ordering::Acquire) {
            return Err(ClientError::Closed.into());
        }
        let mut call = match self.call.take() {
            Some(call) => call,
            None => self.connect().await?,
        };
        let address = call.address.clone();
        let mut response = reply(&self.options, &address, call.next())
            .await?
            .ok_or_else(|| ChangeError::broken(&address, "the node ended the stream".to_owned()))?;
        if self.options.merges_pages {
            call.merge_into(&mut response).await;
        }
        self.has_ended = response.last;
        let page = Decoder::page(&mut call.decoder, response).map_err(ClientError::from)?;
        self.call = Some(call);
        Ok(page)
    }

    async fn connect(&mut self) -> Result<Call, ChangeError> {
        let Candidate {
            address,
            advertised,
        } = next_candidate(&self.options.client, &mut self.tried);
        let connector = &self.options.client.inner.connector;
        let link = connector
            .dial(&address, advertised.as_deref())
            .await
            .map_err(|error| ClientError::NoHostAvailable {
                tried: vec![(address.clone(), error)],
            })?;
        let mut service =
            QuorateClient::new(link.channel).max_decoding_message_size(PAGE_BYTES_MAX);
        let request = connector.call(self.options.to_request());
        let responses = reply(&self.options, &address, async {
            service.changes(request?).await
        })
        .await?;
        Ok(Call {
            address,
            responses: responses.into_inner(),
            decoder: None,
            unread: None,
        })
    }
}

/// Chooses the best address that has not been tried in this round.
pub(super) fn next_candidate(client: &Client, tried: &mut Vec<String>) -> Candidate {
    let client = &client.inner;
    let routing = client.routing.load();
    let plan = routing.plan(RoutingHint {
        datacenter: Some(&client.datacenter),
        rack: client.settings.rack.as_deref(),
        rotation: client.rotation.fetch_add(1, Ordering::Relaxed),
        ..RoutingHint::default()
    });
    let position = |advertised: &String| {
        plan.iter()
            .filter_map(|index| routing.view.nodes.get(*index))
            .position(|node| node.address == *advertised)
            .unwrap_or(usize::MAX)
    };
    let candidates = candidates(&client.connector);
    if candidates
        .iter()
        .all(|candidate| tried.contains(&candidate.address))
    {
        tried.clear();
    }
    // A forwarded address comes first, because no advertised one may be reachable.
    let best = candidates
        .into_iter()
        .filter(|candidate| !tried.contains(&candidate.address))
        .min_by_key(|candidate| candidate.advertised.as_ref().map(position))
        .expect("a client has a contact point");
    tried.push(best.address.clone());
    best
}

/// Waits for a node's reply until the heartbeat timeout.
async fn reply<T>(
    options: &Changes,
    address: &str,
    pending: impl Future<Output = Result<T, tonic::Status>>,
) -> Result<T, ChangeError> {
    let limit = options.heartbeat_timeout;
    match timeout(limit, pending).await {
        Ok(result) => result.map_err(|status| ChangeError::from_status(&status, address)),
        Err(_) => Err(ChangeError::broken(
            address,
            format!("the node sent no page for {limit:?}"),
        )),
    }
}
