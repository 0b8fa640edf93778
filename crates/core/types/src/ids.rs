//! Identifiers of nodes, clusters and tables; network endpoints; metadata epochs; Paxos ballots.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;
use uuid::Uuid;

/// A node's ID. It is generated once, stored on the node's disk, and survives changes of address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostId(pub Uuid);

impl fmt::Display for HostId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A cluster's ID. It is generated when the cluster is created, and distinguishes clusters with the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub Uuid);

impl ClusterId {
    /// The cluster ID of a node that has not joined a cluster yet.
    pub const NONE: Self = Self(Uuid::nil());

    /// Returns whether two IDs are compatible: they are equal, or one of them is `NONE`.
    #[must_use]
    pub fn admits(self, other: Self) -> bool {
        self == other || self == Self::NONE || other == Self::NONE
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A table's ID. It is never reused: a table that is dropped and created again gets a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TableId(pub Uuid);

impl TableId {
    /// The first 48 bits of the ID of every change feed's log.
    const FEED_LOG_PREFIX: u128 = 0xfeed_106f_eed1;

    /// Returns the ID of a change feed's log. `index` distinguishes the feeds that one epoch enables.
    pub const fn of_feed_log(feed: Epoch, index: u16) -> Self {
        Self(Uuid::from_u128(
            Self::FEED_LOG_PREFIX << 80 | (index as u128) << 64 | feed.0 as u128,
        ))
    }

    /// Returns whether this is the ID of a change feed's log.
    #[inline]
    pub const fn is_feed_log(self) -> bool {
        self.0.as_u128() >> 80 == Self::FEED_LOG_PREFIX
    }
}

impl fmt::Display for TableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A node's network address: host name or IP address, and port. It can change, so it does not identify the node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    /// Host name, IPv4 or IPv6 address (without brackets).
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// The text is not of the form `host:port`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected host:port, got '{0}'")]
pub struct EndpointError(pub String);

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl Endpoint {
    /// Returns the socket address, or `None` if the host is a name rather than an IP address.
    pub fn socket_address(&self) -> Option<SocketAddr> {
        let address: IpAddr = self.host.parse().ok()?;
        Some(SocketAddr::new(address, self.port))
    }

    /// Like [`Self::socket_address`], for tables that must show an IP address. If the host is a name, uses the IP
    /// address of `same`, another endpoint of the same node, or else `0.0.0.0`.
    pub fn shown_address(&self, same: Option<&Self>) -> SocketAddr {
        let known = self.socket_address().or_else(|| same?.socket_address());
        let address = known.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |known| known.ip());
        SocketAddr::new(address, self.port)
    }
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        let invalid = || EndpointError(text.to_owned());
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let host = match host.strip_prefix('[') {
            Some(inner) => inner.strip_suffix(']').ok_or_else(invalid)?,
            None if host.contains(':') => return Err(invalid()),
            None => host,
        };
        if host.is_empty() {
            return Err(invalid());
        }
        let port = port.parse().map_err(|_| invalid())?;
        Ok(Self {
            host: host.to_owned(),
            port,
        })
    }
}

/// The index of a metadata log entry, and the version of the metadata after that entry is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Epoch(pub u64);

impl Epoch {
    /// Before the first entry: no cluster yet.
    pub const NONE: Self = Self(0);

    /// The epoch that follows.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A Paxos ballot. Ballots are ordered by time and then by proposer, so no two proposers share one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    /// Microseconds since 1970, never repeated by one proposer.
    pub micros: u64,
    /// The proposing node.
    pub proposer: HostId,
}

impl Ballot {
    /// Smaller than every ballot of a proposer.
    pub const NONE: Self = Self {
        micros: 0,
        proposer: HostId(Uuid::nil()),
    };

    /// Returns a ballot of `proposer` that is greater than `seen` and not earlier than `now_micros`.
    #[must_use]
    pub fn after(seen: Self, now_micros: u64, proposer: HostId) -> Self {
        Self {
            micros: now_micros.max(seen.micros.saturating_add(1)),
            proposer,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_round_trips_through_text() {
        for text in ["127.0.0.1:7000", "node-1.example:9042", "[::1]:7000"] {
            assert_eq!(
                text.parse::<Endpoint>().map(|e| e.to_string()),
                Ok(text.to_owned())
            );
        }
        for text in [
            "",
            "host",
            ":7000",
            "::1:7000",
            "host:seventy",
            "[::1:7000",
            "host:70000",
        ] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }

    #[test]
    fn cluster_id_admits_only_equal_or_unset_id() {
        let (one, other) = (ClusterId(Uuid::from_u128(1)), ClusterId(Uuid::from_u128(2)));
        assert!(one.admits(one) && !one.admits(other));
        assert!(one.admits(ClusterId::NONE) && ClusterId::NONE.admits(one));
    }

    #[test]
    fn next_ballot_exceeds_seen_ballot_when_clock_is_behind() {
        let me = HostId(Uuid::from_u128(7));
        let seen = Ballot {
            micros: 1_000,
            proposer: HostId(Uuid::from_u128(9)),
        };
        assert!(Ballot::after(seen, 5, me) > seen);
        assert_eq!(Ballot::after(seen, 2_000, me).micros, 2_000);
    }
}
