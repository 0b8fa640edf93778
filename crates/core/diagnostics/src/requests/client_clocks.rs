//! Finds the clients whose clocks are wrong, from the timestamps of their sampled writes.
//!
//! No request fails in that case, but the writes of a clock that is ahead hide later ones, and those of a clock that is
//! behind are hidden by earlier ones.

use quorate_types::Monotonic;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The offsets from which a clock is wrong. A request that has waited in its client also appears to be behind.
const AHEAD_MILLIS_MIN: i64 = 5_000;
const BEHIND_MILLIS_MIN: i64 = 60_000;
/// A clock that is behind keeps its offset this closely, unlike a program that loads old data.
const DRIFT_MILLIS_MAX: u64 = 2_000;
/// The time for which the offset must have lasted, and the time without such a write after which it is forgotten.
const DURATION_MIN: Duration = Duration::from_secs(10);
const RETENTION: Duration = Duration::from_mins(1);
const CLIENTS_MAX: usize = 32;

/// A client whose writes have wrong timestamps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientClock {
    /// The client's IP address.
    pub client: String,
    /// The role of one such write.
    pub role: Option<String>,
    /// Its table, as `KEYSPACE.TABLE`.
    pub table: String,
    /// The amount by which its timestamp was ahead of the node's clock.
    pub offset_ms: i64,
}

#[derive(Debug)]
struct Episode {
    clock: ClientClock,
    first: Monotonic,
    last: Monotonic,
}

/// The recent writes with wrong timestamps that one node has coordinated.
#[derive(Debug, Default)]
pub struct ClientClocks(BTreeMap<IpAddr, Episode>);

impl ClientClocks {
    /// Returns whether a timestamp with this offset must be recorded.
    pub const fn is_wrong(offset_ms: i64) -> bool {
        offset_ms >= AHEAD_MILLIS_MIN || offset_ms <= -BEHIND_MILLIS_MIN
    }

    /// Records a write with a wrong timestamp.
    pub fn record(&mut self, now: Monotonic, client: IpAddr, clock: ClientClock) {
        self.0
            .retain(|_, episode| now.since(episode.last) < RETENTION);
        let continues = |earlier: i64| {
            earlier.min(clock.offset_ms) > 0
                || earlier.abs_diff(clock.offset_ms) <= DRIFT_MILLIS_MAX
        };
        let has_room = self.0.len() < CLIENTS_MAX;
        match self.0.get_mut(&client) {
            Some(episode) if continues(episode.clock.offset_ms) => episode.last = now,
            None if !has_room => {}
            _ => {
                let (first, last) = (now, now);
                self.0.insert(client, Episode { clock, first, last });
            }
        }
    }

    /// Returns the clients whose offsets have lasted.
    pub fn report(&self, now: Monotonic) -> Vec<ClientClock> {
        let lasting = self.0.values().filter(|episode| {
            episode.last.since(episode.first) >= DURATION_MIN && now.since(episode.last) < RETENTION
        });
        lasting.map(|episode| episode.clock.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of reported clients after each has written once a second.
    fn reported(clients: u8, secs: u64, offset_ms: impl Fn(i64) -> i64) -> usize {
        let mut clocks = ClientClocks::default();
        for second in 0..=secs {
            let offset_ms = offset_ms(second as i64);
            for client in (0..clients).filter(|_| ClientClocks::is_wrong(offset_ms)) {
                let clock = ClientClock {
                    offset_ms,
                    ..ClientClock::default()
                };
                clocks.record(
                    Monotonic(second * 1_000_000),
                    [10, 0, 0, client].into(),
                    clock,
                );
            }
        }
        let end = Monotonic(secs * 1_000_000);
        assert_eq!(clocks.report(end.after(RETENTION)), []);
        clocks.report(end).len()
    }

    #[test]
    fn only_a_lasting_offset_is_reported() {
        assert_eq!(reported(1, 10, |_| 1_020_000), 1);
        assert_eq!(reported(1, 10, |_| -1_020_000), 1);
        assert_eq!(
            reported(1, 10, |second| (second + 1) << 40),
            1,
            "nanoseconds"
        );
        assert_eq!(reported(1, 9, |_| 1_020_000), 0);
        assert_eq!(reported(1, 60, |_| -30_000), 0, "a queue in the client");
        assert_eq!(
            reported(1, 60, |second| -100_000 - 1_000 * second),
            0,
            "old data"
        );
        assert_eq!(reported(200, 10, |_| 1_020_000), CLIENTS_MAX);
    }
}
