//! The connections of a session, and the choice of a coordinator.
//!
//! A host receives requests only after a connection to it has succeeded. The other hosts are probed in the background,
//! so addresses that the client cannot reach, as behind NAT or a tunnel, never delay a request.

use crate::connection::Connection;
use crate::{Cluster, Config, Error, ErrorKind};
use quorate_types::Endpoint;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// The time between a failure of a host and its next probe.
const PROBE_DELAY: Duration = Duration::from_secs(5);

/// The hosts of a session with their idle connections.
#[derive(Debug)]
pub(crate) struct Pool {
    pub(crate) config: Config,
    pub(crate) cluster: Cluster,
    /// One host for each of the cluster's nodes, in the same order, followed by the other contact points.
    hosts: Vec<Arc<Host>>,
}

#[derive(Debug)]
struct Host {
    endpoint: Endpoint,
    is_contact_point: bool,
    /// Whether the host may coordinate reads.
    is_eligible: bool,
    state: Mutex<HostState>,
}

#[derive(Debug)]
enum HostState {
    Up { idle: Vec<Connection> },
    Down { probe_at: Instant },
    Probing,
}

/// A connection that has been taken from the pool. Dropping it closes the connection (**CC1**).
pub(crate) struct Lease {
    pub(crate) connection: Connection,
    host: Arc<Host>,
}

impl Pool {
    /// Connects to the first contact point that answers, and reads the cluster's nodes from it.
    pub(crate) async fn connect(config: Config) -> Result<Self, Error> {
        let mut failures = Vec::new();
        for endpoint in &config.contact_points {
            let attempt = async {
                let mut connection = Connection::open(endpoint, &config).await?;
                Ok::<_, Error>((Cluster::read(&mut connection).await?, connection))
            };
            match Box::pin(attempt).await {
                Ok((cluster, connection)) => {
                    return Ok(Self::new(config.clone(), cluster, endpoint, connection));
                }
                Err(error) if error.is_transient() => failures.push(error.at(endpoint).message),
                Err(error) => return Err(error.at(endpoint)),
            }
        }
        Err(Error::new(ErrorKind::Connection, failures.join("; ")))
    }

    fn new(config: Config, cluster: Cluster, first: &Endpoint, connection: Connection) -> Self {
        let host = |endpoint: Endpoint, is_local: bool| {
            let is_contact_point = config.contact_points.contains(&endpoint);
            Arc::new(Host {
                endpoint,
                is_contact_point,
                is_eligible: is_local && (is_contact_point || config.discovers_nodes),
                state: Mutex::new(HostState::Down {
                    probe_at: Instant::now(),
                }),
            })
        };
        let first = host(first.clone(), true);
        first.put(connection);
        let mut hosts = vec![first];
        for node in cluster.nodes.iter().skip(1) {
            let endpoint = Endpoint {
                host: node.address.ip().to_string(),
                port: node.address.port(),
            };
            hosts.push(host(endpoint, node.datacenter == cluster.datacenter));
        }
        for endpoint in &config.contact_points {
            if hosts.iter().all(|known| known.endpoint != *endpoint) {
                hosts.push(host(endpoint.clone(), true));
            }
        }
        Self {
            config,
            cluster,
            hosts,
        }
    }

    /// Returns a connection to the first of the `preferred` nodes that is up, or else to any local node.
    pub(crate) async fn lease(self: &Arc<Self>, preferred: &[usize]) -> Result<Lease, Error> {
        if let Some(host) = self.choose(preferred)
            && let Ok(lease) = self.lease_host(host).await
        {
            return Ok(lease);
        }
        // The first contact point has worked before, so its error is the most informative one.
        self.lease_node(0).await
    }

    fn choose<'a>(self: &'a Arc<Self>, preferred: &[usize]) -> Option<&'a Arc<Host>> {
        let preferred = preferred.iter().filter_map(|node| self.hosts.get(*node));
        preferred
            .chain(&self.hosts)
            .find(|host| host.is_eligible && self.is_up_or_probe(host))
    }

    /// Returns a connection to the node with this index.
    pub(crate) async fn lease_node(&self, node: usize) -> Result<Lease, Error> {
        match self.hosts.get(node) {
            Some(host) if host.is_contact_point || self.config.discovers_nodes => {
                self.lease_host(host).await
            }
            _ => Err(Error::new(
                ErrorKind::Config,
                "the node is not a contact point, and discovery is turned off",
            )),
        }
    }

    async fn lease_host(&self, host: &Arc<Host>) -> Result<Lease, Error> {
        let connection = match host.take() {
            Some(connection) => connection,
            None => Box::pin(self.open(host)).await.map_err(|error| {
                host.mark_down();
                error.at(&host.endpoint)
            })?,
        };
        Ok(Lease {
            connection,
            host: Arc::clone(host),
        })
    }

    /// Opens a connection, and checks that it leads to the expected cluster (**CC2**) and datacenter.
    async fn open(&self, host: &Host) -> Result<Connection, Error> {
        let mut connection = Connection::open(&host.endpoint, &self.config).await?;
        let local = connection
            .query("SELECT host_id FROM system.local WHERE key = 'local'")
            .await?;
        let id = local.named_rows().find_map(|row| row.uuid("host_id"));
        check_member(&self.cluster, id, host.is_eligible).map(|()| connection)
    }

    /// Returns whether a host is up. If it is not, starts a probe when one is due.
    fn is_up_or_probe(self: &Arc<Self>, host: &Arc<Host>) -> bool {
        let mut state = lock(&host.state);
        if matches!(*state, HostState::Down { probe_at } if probe_at <= Instant::now()) {
            *state = HostState::Probing;
            let (pool, host) = (Arc::clone(self), Arc::clone(host));
            tokio::spawn(async move {
                if let Ok(lease) = pool.lease_host(&host).await {
                    host.put(lease.connection);
                }
            });
        }
        matches!(*state, HostState::Up { .. })
    }
}

/// Fails unless the node with this ID is a member of the cluster and, if it `must_be_local`, of the local datacenter.
fn check_member(cluster: &Cluster, id: Option<Uuid>, must_be_local: bool) -> Result<(), Error> {
    let problem = match cluster.nodes.iter().find(|node| node.host_id == id) {
        None => "the node at this address was not a member of the cluster when the session began",
        Some(node) if must_be_local && node.datacenter != cluster.datacenter => {
            "the node is in another datacenter"
        }
        Some(_) => return Ok(()),
    };
    Err(Error::new(ErrorKind::Connection, problem))
}

impl Host {
    fn take(&self) -> Option<Connection> {
        match &mut *lock(&self.state) {
            HostState::Up { idle } => idle.pop(),
            HostState::Down { .. } | HostState::Probing => None,
        }
    }

    fn put(&self, connection: Connection) {
        debug_assert!(connection.is_reusable(), "CC1: a response is outstanding");
        match &mut *lock(&self.state) {
            HostState::Up { idle } => idle.push(connection),
            state => {
                *state = HostState::Up {
                    idle: vec![connection],
                }
            }
        }
    }

    /// Marks the host as down and closes its idle connections, which a restart would have broken too.
    fn mark_down(&self) {
        *lock(&self.state) = HostState::Down {
            probe_at: Instant::now() + PROBE_DELAY,
        };
    }
}

impl Lease {
    /// Returns the connection to the pool if it is reusable, and adds the host's address to an error.
    pub(crate) fn finish<T>(self, result: Result<T, Error>) -> Result<T, Error> {
        let Self { connection, host } = self;
        if connection.is_reusable() {
            host.put(connection);
        } else if result.as_ref().is_err_and(Error::is_transient) {
            host.mark_down();
        }
        result.map_err(|error| error.at(&host.endpoint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Node;

    #[test]
    fn node_of_another_cluster_is_refused() {
        let member = Node {
            address: ([127, 0, 0, 1], 9042).into(),
            host_id: Some(Uuid::from_u128(1)),
            datacenter: String::new(),
            rack: String::new(),
            tokens: Vec::new(),
        };
        let cluster = Cluster {
            nodes: vec![member],
            ..Cluster::default()
        };
        let check = |id| check_member(&cluster, Some(Uuid::from_u128(id)), true);
        check(1).unwrap();
        let error = check(2).unwrap_err();
        assert!(error.message.contains("was not a member"), "CC2: {error}");
    }
}
