//! The connections of gRPC clients, as operators see them in `system_views.clients`.

use http::Request;
use quorate_net::Peer;
use quorate_request::{ClientView, Connected, Login, RoleConnection, SslView};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};

/// The version of `quorate.v1`.
const PROTOCOL_VERSION: u8 = 1;

/// A longer user agent is not kept.
const USER_AGENT_BYTES_MAX: usize = 256;

/// A connection that has made an authenticated call.
#[derive(Debug)]
pub(crate) struct ClientConnection {
    pub(crate) address: SocketAddr,
    ssl: Option<SslView>,
    /// For example, `quorate-client/0.1.0 tonic/0.14.9`.
    user_agent: Option<String>,
    login: Option<Login>,
    _role_connection: Option<RoleConnection>,
    requests: AtomicU64,
}

impl ClientConnection {
    /// Collects the client's details from the connection's first authenticated call.
    pub(crate) fn of<T, S>(
        call: &Request<T>,
        peer: Option<&Peer<S>>,
        login: Option<Login>,
        role_connection: Option<RoleConnection>,
    ) -> Self {
        let address = peer.and_then(|peer| peer.address);
        let encryption = peer.and_then(|peer| peer.encryption.clone());
        let user_agent = call.headers().get("user-agent");
        let user_agent = user_agent.filter(|agent| agent.len() <= USER_AGENT_BYTES_MAX);
        Self {
            address: address.unwrap_or_else(|| (Ipv4Addr::UNSPECIFIED, 0).into()),
            ssl: encryption.map(|(protocol, cipher_suite)| SslView {
                cipher_suite,
                protocol,
            }),
            user_agent: user_agent.and_then(|agent| Some(agent.to_str().ok()?.to_owned())),
            login,
            _role_connection: role_connection,
            requests: AtomicU64::new(0),
        }
    }

    pub(crate) fn count_request(&self) {
        self.requests.fetch_add(1, Ordering::Relaxed);
    }
}

impl Connected for ClientConnection {
    fn view(&self) -> ClientView {
        let agent = self.user_agent.as_deref();
        let driver = agent.and_then(|agent| agent.split(' ').next()?.split_once('/'));
        let agent = agent.map(|agent| ("user-agent".to_owned(), agent.to_owned()));
        ClientView {
            address: self.address,
            hostname: None,
            options: agent.into_iter().collect::<BTreeMap<_, _>>(),
            stage: "READY",
            driver_name: driver.map(|(name, _)| name.to_owned()),
            driver_version: driver.map(|(_, version)| version.to_owned()),
            keyspace: None,
            protocol_version: PROTOCOL_VERSION,
            request_count: self.requests.load(Ordering::Relaxed),
            ssl: self.ssl.clone(),
            username: self.login.as_ref().map(|login| login.role.to_string()),
        }
    }
}
