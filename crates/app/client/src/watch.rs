//! Keeps the cluster view up to date through a subscription to one node, and fails over to another node
//! when the subscription breaks or requests find its node silent.

use crate::connection::CallError;
use crate::connector::{Connector, Subscribed};
use crate::executor::Inner;
use crate::framing::MESSAGE_BYTES_MAX;
use crate::{ClientError, ClusterView, NodeView, proto};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::quorate_client::QuorateClient;
use quorate_proto::CLUSTER_ID_HEADER;
use quorate_types::RequestError;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Response, Status, Streaming};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The interval at which an idle subscription checks whether its node is silent.
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

type Snapshots = Streaming<proto::ClusterSnapshot>;

pub(crate) async fn snapshots(
    channel: Channel,
    connector: &Connector,
) -> Result<Response<Snapshots>, Status> {
    QuorateClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .watch(connector.call(proto::WatchRequest {})?)
        .await
}

pub(crate) async fn next_snapshot(
    snapshots: &mut Snapshots,
) -> Result<proto::ClusterSnapshot, Status> {
    snapshots
        .message()
        .await?
        .ok_or_else(|| Status::unavailable("the node ended the stream"))
}

/// An address at which to subscribe.
pub(crate) struct Candidate {
    pub(crate) address: String,
    /// `None` for a contact point.
    pub(crate) advertised: Option<String>,
}

impl Candidate {
    fn contact_point(address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            advertised: None,
        }
    }
}

/// A stream of cluster snapshots from one node.
#[derive(Debug)]
pub(crate) struct Subscription {
    source: Arc<Subscribed>,
    cluster_id: Option<AsciiMetadataValue>,
    snapshots: Snapshots,
}

impl Subscription {
    /// Subscribes through the contact points, and also returns the current view.
    pub(crate) async fn open_first(
        connector: &Connector,
    ) -> Result<(Self, ClusterView), ClientError> {
        let settings = &connector.settings;
        let candidates: Vec<_> = settings
            .contact_points
            .iter()
            .map(Candidate::contact_point)
            .collect();
        let (subscription, view) =
            Self::open_any(&candidates, connector, settings.speculation.delay()).await?;
        // The node that answers determines the local datacenter, which must not depend on a race.
        if settings.datacenter.is_none()
            && settings
                .contact_points
                .iter()
                .take_while(|point| **point != subscription.source.address)
                .any(|point| may_be_remote(point, &view))
        {
            return Self::open_any(&candidates, connector, Duration::MAX).await;
        }
        Ok((subscription, view))
    }

    /// Tries the candidates in order. After `delay` without an answer, it tries the next one as well.
    async fn open_any(
        candidates: &[Candidate],
        connector: &Connector,
        delay: Duration,
    ) -> Result<(Self, ClusterView), ClientError> {
        let is_first = connector.view.load().nodes.is_empty();
        let mut candidates = candidates.iter();
        let mut opening = FuturesUnordered::new();
        let mut tried = Vec::new();
        loop {
            if let Some(candidate) = candidates.next() {
                opening.push(async move {
                    (
                        candidate.address.clone(),
                        Self::open(candidate, connector).await,
                    )
                });
            }
            match timeout(delay, opening.next()).await {
                Ok(Some((_, Ok(opened)))) => return Ok(opened),
                Ok(Some((_, Err(CallError::Refused(error, _))))) if is_first => {
                    return Err(error.into());
                }
                Ok(Some((address, Err(CallError::Refused(error, _))))) => {
                    tried.push((address, error.to_string()));
                }
                Ok(Some((address, Err(CallError::NotSent(error) | CallError::Lost(error))))) => {
                    tried.push((address, error));
                }
                Ok(None) => return Err(ClientError::NoHostAvailable { tried }),
                Err(_) => {}
            }
        }
    }

    async fn open(
        candidate: &Candidate,
        connector: &Connector,
    ) -> Result<(Self, ClusterView), CallError> {
        let settings = &connector.settings;
        let address = candidate.address.clone();
        let link = connector
            .dial(&address, candidate.advertised.as_deref())
            .await
            .map_err(CallError::NotSent)?;
        let opening = async {
            let (headers, mut snapshots, _) = snapshots(link.channel.clone(), connector)
                .await?
                .into_parts();
            let view = ClusterView::from_proto(next_snapshot(&mut snapshots).await?, &address);
            let subscription = Self {
                source: Arc::new(Subscribed {
                    host_id: view.host_id,
                    address,
                    link,
                }),
                cluster_id: headers.get(CLUSTER_ID_HEADER).cloned(),
                snapshots,
            };
            if !subscription.is_same_cluster(&view, connector) {
                return Err(Status::failed_precondition(
                    "another cluster answers at this address",
                ));
            }
            Ok((subscription, view))
        };
        match timeout(settings.connect_timeout, opening).await {
            Ok(Ok(opened)) => Ok(opened),
            Ok(Err(status)) if status.code() == Code::Unauthenticated => Err(CallError::Refused(
                RequestError::Authentication(status.message().to_owned()),
                None,
            )),
            Ok(Err(status)) => Err(CallError::NotSent(settings.access.reason_of(&status))),
            Err(_) => Err(CallError::NotSent(
                "timed out while waiting for the cluster's state".to_owned(),
            )),
        }
    }

    fn is_same_cluster(&self, view: &ClusterView, connector: &Connector) -> bool {
        if let (Some(expected), Some(id)) = (connector.cluster_id.get(), &self.cluster_id) {
            return expected == id;
        }
        // Host IDs are random, so different clusters have none in common.
        let current = connector.view.load();
        current.nodes.is_empty()
            || view
                .nodes
                .iter()
                .any(|node| current.node(node.host_id).is_some())
    }

    /// Makes this the client's subscription.
    pub(crate) fn install(&self, client: &Inner, view: ClusterView) {
        if let Some(id) = &self.cluster_id {
            client.connector.cluster_id.get_or_init(|| id.clone());
        }
        client
            .connector
            .subscribed
            .store(Some(Arc::clone(&self.source)));
        client.install_view(view);
    }
}

/// Returns whether a contact point may lead to another datacenter than that of the node that sent `view`.
fn may_be_remote(point: &str, view: &ClusterView) -> bool {
    let source = view.host_id.and_then(|host_id| view.node(host_id));
    let is_remote =
        |node: &NodeView| source.is_none_or(|source| source.datacenter != node.datacenter);
    match view.nodes.iter().find(|node| node.address == point) {
        Some(node) => is_remote(node),
        None => view.nodes.iter().any(is_remote),
    }
}

/// Installs each new view until the client is dropped.
pub(crate) async fn follow(client: Weak<Inner>, mut subscription: Subscription) {
    loop {
        let address = &subscription.source.address;
        let next = next_snapshot(&mut subscription.snapshots);
        match timeout(SILENCE_CHECK_INTERVAL, next).await {
            Ok(Ok(snapshot)) => match client.upgrade() {
                Some(client) => client.install_view(ClusterView::from_proto(snapshot, address)),
                None => return,
            },
            Ok(Err(_)) => {
                tracing::debug!(
                    address,
                    "lost the subscription to cluster events; trying another node"
                );
                match resubscribe(&client).await {
                    Some(found) => subscription = found,
                    None => return,
                }
            }
            Err(_) => {
                if let Some(found) = leave_silent_node(&client, &subscription.source).await {
                    subscription = found;
                }
            }
        }
    }
}

/// Subscribes to another node if `source` is silent, so that the view is not stale until the keep-alive fails.
async fn leave_silent_node(client: &Weak<Inner>, source: &Subscribed) -> Option<Subscription> {
    let routing = client.upgrade()?.routing.load_full();
    let silent = routing
        .nodes
        .iter()
        .find(|node| Some(node.host_id()) == source.host_id && node.is_silent())?;
    let connector = Arc::clone(&client.upgrade()?.connector);
    let mut candidates = candidates(&connector);
    candidates.retain(|candidate| candidate.advertised.as_deref() != Some(silent.address()));
    let delay = connector.settings.speculation.delay();
    let (subscription, view) = Subscription::open_any(&candidates, &connector, delay)
        .await
        .ok()?;
    subscription.install(&*client.upgrade()?, view);
    Some(subscription)
}

/// Tries each known address until a subscription succeeds. Returns `None` if the client was dropped.
async fn resubscribe(client: &Weak<Inner>) -> Option<Subscription> {
    let connector = Arc::clone(&client.upgrade()?.connector);
    connector.subscribed.store(None);
    let delay = connector.settings.speculation.delay();
    let mut backoff = BACKOFF_MIN;
    loop {
        match Subscription::open_any(&candidates(&connector), &connector, delay).await {
            Ok((subscription, view)) => {
                subscription.install(&*client.upgrade()?, view);
                return Some(subscription);
            }
            Err(error) => tracing::debug!(%error, "failed to subscribe to cluster events"),
        }
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}

/// Returns the forwarded addresses, those of live nodes, those of other nodes, and then the other contact points.
pub(crate) fn candidates(connector: &Connector) -> Vec<Candidate> {
    let view = connector.view.load();
    let (up, down): (Vec<_>, Vec<_>) = view.nodes.iter().partition(|node| node.up);
    let nodes = up.into_iter().chain(down).filter_map(|node| {
        Some(Candidate {
            address: connector.direct_address(&node.address).ok()?,
            advertised: Some(node.address.clone()),
        })
    });
    let mut candidates: Vec<_> = connector
        .forwarded_addresses()
        .into_iter()
        .map(Candidate::contact_point)
        .chain(nodes)
        .collect();
    for point in &connector.settings.contact_points {
        if !candidates
            .iter()
            .any(|candidate| candidate.address == *point)
        {
            candidates.push(Candidate::contact_point(point));
        }
    }
    candidates
}
