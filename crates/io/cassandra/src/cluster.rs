//! The nodes and the token ring, as read from `system.local` and the peers table.

use crate::connection::Connection;
use crate::{Error, ErrorKind, NamedRow};
use quorate_ring::{ReplicationStrategy, Topology};
use quorate_types::{Token, TokenRange};
use std::net::{IpAddr, SocketAddr};
use std::{fmt, iter};
use uuid::Uuid;

/// The cluster at the start of a session. Any node can coordinate any read, so later changes affect only efficiency.
#[derive(Debug, Clone, Default)]
pub struct Cluster {
    /// The cluster's name.
    pub name: String,
    /// The full class name of the partitioner.
    pub partitioner: String,
    /// The release of the first node.
    pub release_version: String,
    /// The local datacenter, which is that of the first node.
    pub datacenter: String,
    /// The nodes of all datacenters. The first is the contact point that answered.
    pub nodes: Vec<Node>,
}

/// A member of the cluster.
#[derive(Debug, Clone)]
pub struct Node {
    /// The address of its CQL port.
    pub address: SocketAddr,
    /// Its ID, which an incomplete row of the peers table can lack.
    pub host_id: Option<Uuid>,
    /// Its datacenter.
    pub datacenter: String,
    /// Its rack.
    pub rack: String,
    /// Its tokens. They are meaningful only with the Murmur3 partitioner.
    pub tokens: Vec<i64>,
}

impl Cluster {
    pub(crate) async fn read(connection: &mut Connection) -> Result<Self, Error> {
        let address = connection.peer_address()?;
        let page = connection
            .query("SELECT * FROM system.local WHERE key = 'local'")
            .await?;
        let local = page.named_rows().next();
        let local =
            local.ok_or_else(|| Error::new(ErrorKind::Protocol, "system.local is empty"))?;
        let peers = match connection.query("SELECT * FROM system.peers_v2").await {
            // Releases before 4.0 lack this table.
            Err(error) if error.kind == ErrorKind::Invalid => {
                connection.query("SELECT * FROM system.peers").await?
            }
            peers => peers?,
        };
        let others = peers
            .named_rows()
            .filter_map(|row| Some(Node::of(row, peer_address(row, address.port())?)));
        Ok(Self {
            name: text(local, "cluster_name"),
            partitioner: text(local, "partitioner"),
            release_version: text(local, "release_version"),
            datacenter: text(local, "data_center"),
            nodes: iter::once(Node::of(local, address)).chain(others).collect(),
        })
    }

    /// Returns the ranges between the nodes' tokens in ascending order. They cover the ring exactly once.
    pub fn ranges(&self) -> Vec<TokenRange> {
        let tokens = self
            .nodes
            .iter()
            .flat_map(|node| node.tokens.iter().copied());
        let mut ends: Vec<i64> = tokens
            .filter(|token| *token != i64::MIN)
            .chain([i64::MAX])
            .collect();
        ends.sort_unstable();
        let starts = iter::once(i64::MIN).chain(ends.iter().copied());
        starts
            .zip(&ends)
            .filter_map(|(start, end)| TokenRange::new(start, Token::new(*end)))
            .collect()
    }
}

impl Node {
    fn of(row: NamedRow<'_>, address: SocketAddr) -> Self {
        Self {
            address,
            host_id: row.uuid("host_id"),
            datacenter: text(row, "data_center"),
            rack: text(row, "rack"),
            tokens: row
                .texts("tokens")
                .iter()
                .filter_map(|token| token.parse().ok())
                .collect(),
        }
    }
}

fn text(row: NamedRow<'_>, name: &str) -> String {
    row.text(name).unwrap_or_default().to_owned()
}

/// Returns the CQL address of a peer. One that advertises the wildcard address is reached at its internode address.
fn peer_address(row: NamedRow<'_>, default_port: u16) -> Option<SocketAddr> {
    let inet = |name| {
        row.array::<4>(name)
            .map(IpAddr::from)
            .or_else(|| row.array::<16>(name).map(IpAddr::from))
    };
    let mut addresses = ["native_address", "rpc_address", "peer"]
        .into_iter()
        .filter_map(inet);
    let address = addresses.find(|address| !address.is_unspecified())?;
    let port = row
        .int("native_port")
        .and_then(|port| u16::try_from(port).ok());
    Some(SocketAddr::new(address, port.unwrap_or(default_port)))
}

/// The token ring, for finding replicas.
pub(crate) struct Ring {
    tokens: Vec<i64>,
    topology: Topology,
}

impl Ring {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let nodes = cluster.nodes.iter().enumerate();
        let mut owned: Vec<_> = nodes
            .flat_map(|(index, node)| node.tokens.iter().map(move |token| (*token, index)))
            .collect();
        owned.sort_unstable();
        let (tokens, owners) = owned.into_iter().unzip();
        let locations = cluster
            .nodes
            .iter()
            .map(|node| (node.datacenter.as_str(), node.rack.as_str()));
        Self {
            tokens,
            topology: Topology::new(locations, owners),
        }
    }

    /// Returns the replicas of a token, as indexes into [`Cluster::nodes`].
    pub(crate) fn replicas(&self, strategy: &ReplicationStrategy, token: Token) -> Vec<usize> {
        let index = self.tokens.partition_point(|end| *end < token.value());
        self.topology.replicas(strategy, index)
    }
}

impl fmt::Debug for Ring {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Ring").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(tokens: &[&[i64]]) -> Cluster {
        let nodes = tokens.iter().map(|tokens| Node {
            address: ([127, 0, 0, 1], 0).into(),
            host_id: None,
            datacenter: String::new(),
            rack: String::new(),
            tokens: tokens.to_vec(),
        });
        Cluster {
            nodes: nodes.collect(),
            ..Cluster::default()
        }
    }

    #[test]
    fn ranges_cover_the_ring_once_with_extreme_and_duplicate_tokens() {
        assert_eq!(cluster(&[&[]]).ranges(), [TokenRange::FULL]);
        let ranges = cluster(&[&[5, i64::MIN], &[i64::MAX, 5, -5]]).ranges();
        let bounds: Vec<_> = ranges
            .iter()
            .map(|range| (range.start(), range.end().value()))
            .collect();
        assert_eq!(bounds, [(i64::MIN, -5), (-5, 5), (5, i64::MAX)]);
    }

    #[test]
    fn replicas_start_at_the_end_of_the_range_and_wrap_around() {
        let ring = Ring::of(&cluster(&[&[10], &[30], &[20]]));
        let replicas = |token| {
            ring.replicas(
                &ReplicationStrategy::Simple { factor: 2 },
                Token::new(token),
            )
        };
        assert_eq!(
            [10, 11, 30, 31].map(replicas),
            [[0, 2], [2, 1], [1, 0], [0, 2]]
        );
    }
}
