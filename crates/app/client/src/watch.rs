//! Keeps the cluster view up to date through a subscription to one node, and fails over to another node
//! when the subscription breaks.

use crate::connection::{CallError, connect, service};
use crate::executor::Inner;
use crate::settings::Settings;
use crate::{ClusterView, proto};
use quorate_types::RequestError;
use std::sync::Weak;
use std::time::Duration;
use tonic::{Code, Streaming};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// A stream of cluster snapshots from one node.
#[derive(Debug)]
pub(crate) struct Subscription {
    address: String,
    snapshots: Streaming<proto::ClusterSnapshot>,
}

impl Subscription {
    /// Subscribes to the node at `address`, and also returns its current view.
    pub(crate) async fn open(
        address: &str,
        settings: &Settings,
    ) -> Result<(Self, ClusterView), CallError> {
        let channel = connect(address, settings)
            .await
            .map_err(CallError::NotSent)?;
        let mut service = service(channel, settings);
        let opening = async {
            let snapshots = service.watch(proto::WatchRequest {}).await?.into_inner();
            let mut subscription = Self {
                address: address.to_owned(),
                snapshots,
            };
            let view = subscription.next().await?;
            Ok::<_, tonic::Status>((subscription, view))
        };
        match tokio::time::timeout(settings.connect_timeout, opening).await {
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

    async fn next(&mut self) -> Result<ClusterView, tonic::Status> {
        match self.snapshots.message().await? {
            Some(snapshot) => Ok(ClusterView::from_proto(snapshot, &self.address)),
            None => Err(tonic::Status::unavailable("the node ended the stream")),
        }
    }
}

/// Installs each new view until the client is dropped.
pub(crate) async fn follow(client: Weak<Inner>, mut subscription: Subscription) {
    loop {
        while let Ok(view) = subscription.next().await {
            let Some(client) = client.upgrade() else {
                return;
            };
            client.install_view(view);
        }
        tracing::debug!(
            address = subscription.address,
            "lost the subscription to cluster events; trying another node"
        );
        match resubscribe(&client).await {
            Some(found) => subscription = found,
            None => return,
        }
    }
}

/// Tries each known address until a subscription succeeds. Returns `None` if the client was dropped.
async fn resubscribe(client: &Weak<Inner>) -> Option<Subscription> {
    let mut backoff = BACKOFF_MIN;
    loop {
        let (addresses, settings) = {
            let client = client.upgrade()?;
            (client.addresses(), client.settings())
        };
        for address in addresses {
            if let Ok((subscription, view)) = Subscription::open(&address, &settings).await {
                client.upgrade()?.install_view(view);
                return Some(subscription);
            }
        }
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}
