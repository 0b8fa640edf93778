//! Finds a network path to a node, and checks who answers.
//!
//! An advertised address may be unreachable from the client, or lead to another cluster. So a node is sought, in this
//! order, on the channel of the cluster subscription, at its advertised or translated address, and behind the contact
//! points that no node advertises, which may be forwarded ports or load balancers.
//!
//! # Invariants
//!
//! * **DID1** A connection carries requests only after the expected node has identified itself on it.

use crate::builder::address;
use crate::connection::OpenedSession;
use crate::error::with_causes;
use crate::metrics::Counters;
use crate::settings::Settings;
use crate::task_group::TaskGroup;
use crate::{Access, ClusterView, search_node};
use arc_swap::{ArcSwap, ArcSwapOption};
use quorate_proto::CLUSTER_ID_HEADER;
use quorate_types::HostId;
use std::sync::{Arc, OnceLock};
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// The most connections to open in one search for a node behind a load balancer.
const SEARCH_CONNECTIONS_MAX: usize = 32;

/// The state that all connections of a client share.
#[derive(Debug)]
pub(crate) struct Connector {
    pub(crate) settings: Arc<Settings>,
    pub(crate) counters: Counters,
    /// Unset until a node reports it, which those of release 0.4.0 do not.
    pub(crate) cluster_id: OnceLock<AsciiMetadataValue>,
    pub(crate) view: ArcSwap<ClusterView>,
    pub(crate) subscribed: ArcSwapOption<Subscribed>,
}

/// The node that supplies the cluster view.
#[derive(Debug)]
pub(crate) struct Subscribed {
    pub(crate) host_id: Option<HostId>,
    pub(crate) address: String,
    pub(crate) link: Link,
}

/// An HTTP/2 connection and the task that drives it.
#[derive(Debug, Clone)]
pub(crate) struct Link {
    pub(crate) channel: Channel,
    pub(crate) tasks: TaskGroup,
}

/// The node to connect to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) host_id: HostId,
    pub(crate) advertised: &'a str,
    /// Whether the connection may share the channel of the subscription.
    pub(crate) may_share: bool,
}

impl Connector {
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        Self {
            settings,
            counters: Counters::default(),
            cluster_id: OnceLock::new(),
            view: ArcSwap::default(),
            subscribed: ArcSwapOption::empty(),
        }
    }

    /// Returns a call with the credentials and the expected cluster.
    pub(crate) fn call<T>(&self, message: T) -> Result<Request<T>, Status> {
        let mut call = self.settings.access.clone().call(Request::new(()))?;
        if let Some(id) = self.cluster_id.get() {
            call.metadata_mut().insert(CLUSTER_ID_HEADER, id.clone());
        }
        Ok(call.map(|()| message))
    }

    /// Returns the address at which to seek a node first.
    pub(crate) fn direct_address(&self, advertised: &str) -> Result<String, String> {
        let settings = &self.settings;
        let direct = match settings
            .translator
            .as_ref()
            .and_then(|translator| translator.0(advertised))
        {
            Some(translated) => address(&translated)
                .map_err(|error| format!("the translated address is invalid: {error}"))?,
            None => advertised.to_owned(),
        };
        if settings.contact_points_only && !settings.contact_points.contains(&direct) {
            return Err("no contact point leads to this node".to_owned());
        }
        Ok(direct)
    }

    /// Returns the contact points that no node advertises.
    pub(crate) fn forwarded_addresses(&self) -> Vec<&String> {
        let view = self.view.load();
        self.settings
            .contact_points
            .iter()
            .filter(|point| !view.nodes.iter().any(|node| node.address == **point))
            .collect()
    }

    /// Opens a session with a node.
    pub(crate) async fn open(&self, target: Target<'_>) -> Result<OpenedSession, String> {
        let direct = self.direct_address(target.advertised);
        // Behind a load balancer, this may be the only path to any node.
        if let Some(subscribed) = self.subscribed.load_full()
            && target.may_share
            && subscribed.host_id == Some(target.host_id)
            && direct.as_ref() != Ok(&subscribed.address)
            && let Ok(session) = OpenedSession::open(subscribed.link.clone(), self).await
            && session.host_id == target.host_id
        {
            return Ok(session);
        }
        let error = match async { self.open_at(&direct?, target).await }.await {
            // DID1
            Ok(session) if session.host_id == target.host_id => return Ok(session),
            Ok(session) => format!("another node ({}) answers at this address", session.host_id),
            Err(error) => error,
        };
        let is_up = self
            .view
            .load()
            .node(target.host_id)
            .is_some_and(|node| node.up);
        if is_up {
            for address in self.forwarded_addresses() {
                if let Some(session) = self.search(address, target).await {
                    return Ok(session);
                }
            }
        }
        Err(error)
    }

    async fn search(&self, address: &str, target: Target<'_>) -> Option<OpenedSession> {
        search_node(&target.host_id, SEARCH_CONNECTIONS_MAX, || async {
            let session = self.open_at(address, target).await.ok()?;
            Some((session.host_id, session))
        })
        .await
    }

    async fn open_at(&self, address: &str, target: Target<'_>) -> Result<OpenedSession, String> {
        OpenedSession::open(self.dial(address, Some(target.advertised)).await?, self).await
    }

    /// Opens a channel. The certificate may also be for the `advertised` address, which a trusted node has reported.
    pub(crate) async fn dial(
        &self,
        address: &str,
        advertised: Option<&str>,
    ) -> Result<Link, String> {
        let access = &self.settings.access;
        let link = self.dial_with(address, access).await;
        if let (Err(error), Some(advertised)) = (&link, advertised)
            && let Some(access) = access.for_advertised_name(error, advertised)
        {
            return self.dial_with(address, &access).await;
        }
        link
    }

    async fn dial_with(&self, address: &str, access: &Access) -> Result<Link, String> {
        let settings = &self.settings;
        let tasks = TaskGroup::start();
        let endpoint = access
            .endpoint(address)
            .map_err(|error| with_causes(&error))?
            .executor(tasks.clone())
            .connect_timeout(settings.connect_timeout)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(settings.keep_alive)
            .keep_alive_timeout(settings.keep_alive)
            .keep_alive_while_idle(true)
            .max_frame_size(64 << 10)
            .initial_stream_window_size(Some(4 << 20))
            .initial_connection_window_size(Some(8 << 20));
        match timeout(settings.connect_timeout, Box::pin(endpoint.connect())).await {
            Ok(Ok(channel)) => Ok(Link { channel, tasks }),
            Ok(Err(error)) => Err(access.explain(with_causes(&error))),
            Err(_) => Err("timed out while connecting".to_owned()),
        }
    }
}
