//! Opens connections to the admin services of one node.

use crate::channel::Channel;
use anyhow::Context;
use quorate_client::Access;
use quorate_client::proto::admin_client::AdminClient;
use quorate_client::proto::consistency_admin_client::ConsistencyAdminClient;
use std::time::Duration;
use tonic::Status;
use tonic::service::interceptor::InterceptedService;

pub(crate) const PORT: u16 = 9160;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The keep-alive interval and timeout. RPCs have no deadline, because a compaction may take hours,
/// and a backup store reports its error only after its own retries.
const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// The largest response that a command accepts.
pub(crate) const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The admin gRPC client for one node, which sends credentials with each call.
pub(crate) type Service = AdminClient<InterceptedService<Channel, Access>>;

/// Connects to `HOST` or `HOST:PORT`.
pub(crate) async fn connect(host: &str, access: Access) -> anyhow::Result<Service> {
    let channel = open_channel(host, &access).await?.for_one_node();
    Ok(
        AdminClient::with_interceptor(channel, access)
            .max_decoding_message_size(RESPONSE_BYTES_MAX),
    )
}

/// Connects to the `ConsistencyAdmin` service of a node.
pub(crate) async fn connect_consistency(
    host: &str,
    access: &Access,
) -> anyhow::Result<ConsistencyAdminClient<InterceptedService<Channel, Access>>> {
    let channel = open_channel(host, access)
        .await
        .with_context(|| format!("cannot reach {host}"))?;
    Ok(
        ConsistencyAdminClient::with_interceptor(channel, access.clone())
            .max_decoding_message_size(RESPONSE_BYTES_MAX),
    )
}

/// Opens a channel that reconnects after a failure, but never repeats a request.
pub(crate) async fn open_channel(host: &str, access: &Access) -> anyhow::Result<Channel> {
    let address = match host.parse::<quorate_types::Endpoint>() {
        Ok(endpoint) => endpoint,
        Err(error) if host.is_empty() || host.contains([':', '/', ' ']) => {
            return Err(error.into());
        }
        Err(_) => quorate_types::Endpoint {
            host: host.to_owned(),
            port: PORT,
        },
    };
    let endpoint = access
        .endpoint(&address.to_string())?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE);
    endpoint.connect().await.map(Channel::new).map_err(|error| {
        let status = Status::from_error(Box::new(error));
        anyhow::Error::msg(access.reason_of(&status))
    })
}
