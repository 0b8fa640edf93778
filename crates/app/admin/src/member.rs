//! Connects to one particular node. Its advertised address may be unreachable from here, or belong to another
//! cluster, so the node must identify itself before it gets a command.

use crate::connection;
use crate::connection::Service;
use anyhow::{anyhow, bail};
use bytes::Bytes;
use quorate_client::{Access, proto, search_node};
use quorate_proto::HOST_ID_HEADER;
use tonic::Response;
use uuid::Uuid;

/// The most connections to open in search of a node behind a load balancer.
const SEARCH_CONNECTIONS_MAX: usize = 64;

type StatusResponse = Response<proto::StatusResponse>;

/// A node of the cluster.
pub(crate) struct Member {
    pub(crate) address: String,
    /// `None` for a connected node of release 0.4.0 or earlier, which does not identify itself.
    host_id: Option<Bytes>,
}

impl Member {
    pub(crate) fn of(node: &proto::status_response::Node) -> Self {
        Self {
            address: node.client_address.clone(),
            host_id: Some(node.host_id.clone()),
        }
    }

    /// Returns the node that sent `status` from `host`.
    pub(crate) fn connected(host: &str, status: &StatusResponse) -> Self {
        Self {
            address: host.to_owned(),
            host_id: sender(status),
        }
    }

    /// Connects at the node's own address, or else through `host`, the address that the user gave.
    pub(crate) async fn connect(&self, host: &str, access: &Access) -> anyhow::Result<Service> {
        let mut direct = identify(&self.address, access).await;
        if let Err(error) = &direct
            && let Some(access) = access.for_advertised_name(&error.to_string(), &self.address)
        {
            direct = identify(&self.address, &access).await;
        }
        let error = match direct {
            Ok((service, status)) => match self.check(&status) {
                Ok(()) => return Ok(service),
                Err(error) => error,
            },
            Err(error) => error,
        };
        self.search(host, access).await.ok_or(error)
    }

    fn check(&self, status: &StatusResponse) -> anyhow::Result<()> {
        let Some(expected) = &self.host_id else {
            return Ok(());
        };
        let is_same_cluster = status
            .get_ref()
            .nodes
            .iter()
            .any(|node| node.host_id == expected);
        match sender(status) {
            Some(host_id) if host_id == expected => Ok(()),
            _ if !is_same_cluster => bail!("another cluster answers at this address"),
            Some(_) => bail!("another node answers at this address"),
            None => Ok(()),
        }
    }

    async fn search(&self, host: &str, access: &Access) -> Option<Service> {
        search_node(self.host_id.as_ref()?, SEARCH_CONNECTIONS_MAX, || async {
            let (service, status) = identify(host, access).await.ok()?;
            Some((sender(&status)?, service))
        })
        .await
    }
}

/// Returns the node that `service` is connected to, unless it does not identify itself or refuses the question.
pub(crate) async fn answering(service: &mut Service) -> Option<proto::status_response::Node> {
    let status = service.status(proto::StatusRequest::default()).await.ok()?;
    let host_id = sender(&status)?;
    status
        .into_inner()
        .nodes
        .into_iter()
        .find(|node| node.host_id == host_id)
}

async fn identify(address: &str, access: &Access) -> anyhow::Result<(Service, StatusResponse)> {
    let mut service = connection::connect(address, access.clone()).await?;
    let status = service
        .status(proto::StatusRequest::default())
        .await
        .map_err(|status| anyhow!(access.reason_of(&status)))?;
    Ok((service, status))
}

fn sender(status: &StatusResponse) -> Option<Bytes> {
    let host_id = Uuid::try_parse_ascii(status.metadata().get(HOST_ID_HEADER)?.as_bytes()).ok()?;
    Some(Bytes::copy_from_slice(host_id.as_bytes()))
}
