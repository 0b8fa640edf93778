//! The round-trip times from one node to its peers, which the probes of the failure detector measure.

use quorate_types::{HostId, Monotonic};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The number of round trips of a link, which span about ten seconds.
const SAMPLES_MAX: usize = 32;
/// The age at which a round trip is no longer reported.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(30);
/// The time after which a link's best round trip is replaced, so that a longer route eventually counts as normal.
const BEST_AGE_MAX: Duration = Duration::from_hours(24);

/// The recent round trips from one node to another, without the time that the other node reported as its own.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Link {
    /// The address of the node that sent the probes.
    pub from: String,
    /// The address of the node that answered them.
    pub to: String,
    /// Whether the nodes are in different datacenters.
    pub is_remote: bool,
    /// The number of round trips.
    pub samples: u64,
    /// The shortest.
    pub min_micros: u64,
    /// The median.
    pub p50_micros: u64,
    /// The longest.
    pub max_micros: u64,
    /// The shortest round trip of up to a day.
    pub best_micros: u64,
}

impl Link {
    /// Returns the delay that every recent round trip had, and that distance does not explain.
    pub const fn excess_micros(&self) -> u64 {
        if self.is_remote {
            self.min_micros
                .saturating_sub(self.best_micros.saturating_mul(2))
        } else {
            self.min_micros
        }
    }
}

#[derive(Debug)]
struct PeerTrips {
    /// The end and the microseconds of each round trip, oldest first.
    recent: VecDeque<(Monotonic, u64)>,
    best_micros: u64,
    best_at: Monotonic,
}

/// The round trips that one node has measured.
#[derive(Debug, Default)]
pub struct RoundTrips(BTreeMap<HostId, PeerTrips>);

impl RoundTrips {
    /// Adds a round trip that ended at `now`.
    pub fn record(&mut self, peer: HostId, now: Monotonic, micros: u64) {
        let trips = self.0.entry(peer).or_insert(PeerTrips {
            recent: VecDeque::new(),
            best_micros: micros,
            best_at: now,
        });
        if trips.recent.len() == SAMPLES_MAX {
            trips.recent.pop_front();
        }
        trips.recent.push_back((now, micros));
        if micros <= trips.best_micros || now.since(trips.best_at) > BEST_AGE_MAX {
            trips.best_micros = micros;
            trips.best_at = now;
        }
    }

    /// Forgets the nodes that are no longer members.
    pub fn retain(&mut self, is_member: impl Fn(HostId) -> bool) {
        self.0.retain(|peer, _| is_member(*peer));
    }

    /// Returns the figures of the link to a peer, unless it has no recent round trip. The caller names the nodes.
    pub fn link(&self, peer: HostId, now: Monotonic) -> Option<Link> {
        let trips = self.0.get(&peer)?;
        let mut micros: Vec<u64> = trips
            .recent
            .iter()
            .filter(|(ended, _)| now.since(*ended) < SAMPLE_AGE_MAX)
            .map(|(_, micros)| *micros)
            .collect();
        micros.sort_unstable();
        Some(Link {
            samples: micros.len() as u64,
            min_micros: *micros.first()?,
            p50_micros: *micros.get(micros.len() / 2)?,
            max_micros: *micros.last()?,
            best_micros: trips.best_micros,
            ..Link::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    const PEER: HostId = HostId(Uuid::from_u128(1));

    #[test]
    fn delay_shows_against_the_best_round_trip_until_that_expires() {
        let mut trips = RoundTrips::default();
        trips.record(PEER, Monotonic(0), 80_000);
        for number in 0..100 {
            trips.record(PEER, Monotonic(number), 400_000 + number);
        }
        let mut link = trips.link(PEER, Monotonic(100)).unwrap();
        assert_eq!((link.samples, link.max_micros), (32, 400_099));
        assert_eq!(link.excess_micros(), 400_068);
        link.is_remote = true;
        assert_eq!(link.excess_micros(), 240_068);

        let later = Monotonic(1).after(BEST_AGE_MAX);
        assert_eq!(trips.link(PEER, later), None);
        trips.record(PEER, later, 400_000);
        assert_eq!(trips.link(PEER, later).unwrap().best_micros, 400_000);
        trips.retain(|_| false);
        assert_eq!(trips.link(PEER, later), None);
    }
}
