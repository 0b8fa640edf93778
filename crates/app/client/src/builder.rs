//! `ClientBuilder`: configures a client and makes the first connection to the cluster.

use crate::callback::Callback;
use crate::connector::Connector;
use crate::settings::Settings;
use crate::watch::Subscription;
use crate::{Access, Client, ClientError, RetryPolicy, Speculation, Tls};
use quorate_types::{ConsistencyLevel, Endpoint};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

/// The default port of the gRPC service.
const PORT: u16 = 9160;

impl Client {
    /// Returns a builder with the default settings.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Connects to the cluster through one contact point, with the default settings.
    ///
    /// # Errors
    /// As [`ClientBuilder::build`].
    pub async fn connect(contact_point: &str) -> Result<Self, ClientError> {
        Self::builder()
            .contact_points([contact_point])
            .build()
            .await
    }
}

/// Configures and connects a [`Client`].
///
/// ```no_run
/// # async fn run() -> Result<(), quorate_client::ClientError> {
/// use quorate_client::{Client, ConsistencyLevel};
/// use std::time::Duration;
///
/// let client = Client::builder()
///     .contact_points(["10.0.0.1", "10.0.0.2:9160"])
///     .consistency(ConsistencyLevel::LocalQuorum)
///     .datacenter("dc1")
///     .page_size(1_000)
///     .request_timeout(Duration::from_secs(5))
///     .build()
///     .await?;
/// # let _ = client;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Default)]
pub struct ClientBuilder {
    settings: Settings,
    /// Whether the keyspace must exist when the client connects.
    checks_keyspace: bool,
}

// Programs rely on these traits, which a new field can take away.
const _: () = {
    const fn is_unwind_safe<T: UnwindSafe + RefUnwindSafe>() {}
    is_unwind_safe::<ClientBuilder>();
};

impl ClientBuilder {
    /// Sets the nodes to contact first, as `host` or `host:port` (default port 9160). One reachable
    /// node is enough.
    #[must_use]
    pub fn contact_points<P: Into<String>>(mut self, points: impl IntoIterator<Item = P>) -> Self {
        self.settings.contact_points = points.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the role and password to log in with.
    ///
    /// # Errors
    /// [`ClientError::InvalidArgument`] if the role name contains a colon.
    pub fn credentials(mut self, role: &str, password: &str) -> Result<Self, ClientError> {
        self.settings.access = self.settings.access.credentials(role, password)?;
        Ok(self)
    }

    /// Enables TLS.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.settings.access = self.settings.access.tls(tls);
        self
    }

    /// Sets both credentials and TLS from an [`Access`].
    #[must_use]
    pub fn access(mut self, access: Access) -> Self {
        self.settings.access = access;
        self
    }

    /// Sets the default consistency level. If unset, the server's default applies.
    #[must_use]
    pub const fn consistency(mut self, level: ConsistencyLevel) -> Self {
        self.settings.consistency = Some(level);
        self
    }

    /// Sets the default serial consistency level.
    #[must_use]
    pub const fn serial_consistency(mut self, level: ConsistencyLevel) -> Self {
        self.settings.serial_consistency = Some(level);
        self
    }

    /// Sets the default number of rows per page. If unset, the server's default applies.
    #[must_use]
    pub const fn page_size(mut self, rows: u32) -> Self {
        self.settings.page_size = Some(rows);
        self
    }

    /// Sets the keyspace for unqualified names, and makes [`Self::build`] fail if it does not exist. The name is
    /// case-sensitive. [`Client::use_keyspace`] changes it later.
    #[must_use]
    pub fn use_keyspace(mut self, keyspace: impl Into<String>) -> Self {
        self.settings.keyspace = Some(keyspace.into());
        self.checks_keyspace = true;
        self
    }

    /// Like [`Self::use_keyspace`], but accepts a keyspace that the program will create after connecting.
    #[must_use]
    pub fn keyspace(mut self, keyspace: impl Into<String>) -> Self {
        self.settings.keyspace = Some(keyspace.into());
        self.checks_keyspace = false;
        self
    }

    /// Sets the local datacenter. Requests go to another datacenter only if no local node is usable,
    /// and never at a datacenter-local consistency level. If unset, the datacenter of the first node
    /// that responds is preferred, but any request may fail over to another.
    #[must_use]
    pub fn datacenter(mut self, datacenter: impl Into<String>) -> Self {
        self.settings.datacenter = Some(datacenter.into());
        self
    }

    /// Sets the timeout of a request, including its retries. The default is 12 s.
    #[must_use]
    pub const fn request_timeout(mut self, timeout: Duration) -> Self {
        self.settings.request_timeout = timeout;
        self
    }

    /// Sets the timeout for connecting to one node. The default is 2 s.
    #[must_use]
    pub const fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.settings.connect_timeout = timeout;
        self
    }

    /// Sets the maximum number of in-flight requests per connection. Further requests wait in the driver. The
    /// default is 1,024.
    #[must_use]
    pub fn in_flight_max(mut self, requests: usize) -> Self {
        self.settings.in_flight_max = requests.clamp(1, 1 << 20);
        self
    }

    /// Sets whether the driver assigns write timestamps, which is the default. Otherwise the
    /// coordinator assigns them, and a retried write may be applied with two different timestamps.
    #[must_use]
    pub const fn client_timestamps(mut self, enabled: bool) -> Self {
        self.settings.client_timestamps = enabled;
        self
    }

    /// Prefers the replicas in this rack of the local datacenter, except for lightweight transactions.
    #[must_use]
    pub fn rack(mut self, rack: impl Into<String>) -> Self {
        self.settings.rack = Some(rack.into());
        self
    }

    /// Sets when an idempotent request also goes to another node. By default, it does once its node has been silent
    /// for 200 ms.
    #[must_use]
    pub const fn speculation(mut self, speculation: Speculation) -> Self {
        self.settings.speculation = speculation;
        self
    }

    /// Replaces the rules for retrying after an error from a node.
    #[must_use]
    pub fn retry_policy(mut self, policy: impl RetryPolicy + 'static) -> Self {
        self.settings.retry_policy = Some(Callback(Arc::new(policy)));
        self
    }

    /// Maps the `host:port` that a node advertises to the address at which this client reaches it. `None` keeps the
    /// advertised address. Contact points are not translated.
    #[must_use]
    pub fn translate_addresses(
        mut self,
        translate: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        self.settings.translator = Some(Callback(Arc::new(translate)));
        self
    }

    /// Sets whether to connect only to the contact points, and never to the addresses that nodes advertise.
    #[must_use]
    pub const fn contact_points_only(mut self, enabled: bool) -> Self {
        self.settings.contact_points_only = enabled;
        self
    }

    /// Sets the number of connections to each node, from 1 (the default) to 256. A node serves each connection with
    /// one thread, so a single busy client needs several.
    #[must_use]
    pub fn connections_per_node(mut self, count: usize) -> Self {
        self.settings.connections_per_node = count.clamp(1, 256);
        self
    }

    /// Sets whether to compress requests and responses with LZ4, if the node supports it. This is off by default.
    #[must_use]
    pub const fn compression(mut self, enabled: bool) -> Self {
        self.settings.compression = enabled;
        self
    }

    /// Sets the interval between keep-alive pings, which is also the time after which an unanswered ping closes the
    /// connection. The default is 5 s, and the minimum 100 ms.
    #[must_use]
    pub fn keep_alive(mut self, interval: Duration) -> Self {
        self.settings.keep_alive =
            interval.clamp(Duration::from_millis(100), Duration::from_hours(24));
        self
    }

    /// Sets how many prepared statements [`Client::cql`] keeps. The default is 4,096.
    #[must_use]
    pub const fn cached_statements_max(mut self, count: usize) -> Self {
        self.settings.cached_statements_max = count;
        self
    }

    /// Connects to the cluster.
    ///
    /// # Errors
    /// [`ClientError::InvalidArgument`] for invalid settings, [`ClientError::NoHostAvailable`] if no
    /// contact point responds, and [`ClientError::Request`] with
    /// [`Authentication`](crate::RequestError::Authentication) if the first node that responds rejects
    /// the login, or with [`Invalid`](crate::RequestError::Invalid) if the keyspace of [`Self::use_keyspace`] does
    /// not exist.
    pub async fn build(mut self) -> Result<Client, ClientError> {
        let points = self.settings.contact_points.iter();
        let points = points.map(|point| address(point)).collect::<Result<_, _>>();
        self.settings.contact_points = points?;
        if self.settings.contact_points.is_empty() {
            return Err(ClientError::InvalidArgument(
                "expected at least one contact point".to_owned(),
            ));
        }
        let settings = Arc::new(self.settings);
        let connector = Arc::new(Connector::new(Arc::clone(&settings)));
        let (subscription, view) = Box::pin(Subscription::open_first(&connector)).await?;
        check_datacenter(&settings, &view)?;
        if let Some(rack) = &settings.rack
            && !view.nodes.iter().any(|node| node.rack == *rack)
        {
            tracing::warn!(
                rack,
                "no node is in the preferred rack; requests go to all racks"
            );
        }
        let client = Client::start(connector, subscription, view);
        if self.checks_keyspace
            && let Some(keyspace) = &settings.keyspace
        {
            Box::pin(client.use_keyspace(keyspace))
                .await
                .inspect_err(|_| client.close())?;
        }
        Ok(client)
    }
}

/// Rejects a local datacenter that contains no node, because local requests could not be routed.
fn check_datacenter(settings: &Settings, view: &crate::ClusterView) -> Result<(), ClientError> {
    let Some(wanted) = &settings.datacenter else {
        return Ok(());
    };
    let mut known: Vec<&str> = view.nodes.iter().map(|n| n.datacenter.as_str()).collect();
    known.sort_unstable();
    known.dedup();
    if known.contains(&wanted.as_str()) {
        return Ok(());
    }
    Err(ClientError::InvalidArgument(format!(
        "no node is in the datacenter '{wanted}'; known datacenters: {}",
        known.join(", ")
    )))
}

/// Normalizes a contact point to `host:port`.
pub(crate) fn address(point: &str) -> Result<String, ClientError> {
    let bare_host = || {
        let host = point.trim_start_matches('[').trim_end_matches(']');
        let is_one = !host.is_empty() && !host.contains(['/', ' ', '[', ']']);
        let is_address = host.parse::<std::net::Ipv6Addr>().is_ok();
        (is_one && (is_address || !host.contains(':'))).then(|| Endpoint {
            host: host.to_owned(),
            port: PORT,
        })
    };
    match point.parse::<Endpoint>() {
        Ok(endpoint) => Ok(endpoint.to_string()),
        Err(error) => bare_host()
            .map(|endpoint| endpoint.to_string())
            .ok_or_else(|| ClientError::InvalidArgument(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_point_uses_default_port_if_omitted() {
        for (point, expected) in [
            ("127.0.0.1", "127.0.0.1:9160"),
            ("node-1.example:9999", "node-1.example:9999"),
            ("::1", "[::1]:9160"),
            ("[::1]", "[::1]:9160"),
            ("[::1]:7", "[::1]:7"),
        ] {
            assert_eq!(address(point).as_deref(), Ok(expected));
        }
        for wrong in ["", "host:port", "a b", "http://host", "1:2:x"] {
            assert!(address(wrong).is_err(), "{wrong}");
        }
    }
}
