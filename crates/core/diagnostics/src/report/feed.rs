//! The backlog and the consumers of a change feed.

use super::consumer::ConsumerReport;
use super::ratio;
use crate::finding::CONSUMER_LAG_SHARE;
use serde::{Deserialize, Serialize};

/// The state of a table's change feed, combined over the nodes that replied.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FeedReport {
    /// The keyspace's name.
    pub keyspace: String,
    /// The base table's name.
    pub table: String,
    /// The number of streams.
    pub streams: u32,
    /// The retention period.
    pub ttl_secs: u64,
    /// The estimated number of changes in the outboxes. A change counts once for each replica.
    pub outbox_changes: u64,
    /// Their estimated size.
    pub outbox_bytes: u64,
    /// The greatest [age](OutboxAge) of an outbox.
    pub outbox_age_secs: u64,
    /// The addresses of the nodes whose outboxes exceed a quarter of their free disk space.
    pub full_nodes: Vec<String>,
    /// The number of streams that have too few replicas to publish, as seen by the node that finds the most.
    pub blocked_streams: u32,
    /// The cause for the first of those streams.
    pub blocked_by: Option<FeedBlocker>,
    /// A recent error of a stream that has failed to publish several times in a row.
    pub error: Option<String>,
    /// The changes appended to the log since the nodes started.
    pub published: u64,
    /// The changes sent to gRPC consumers since the nodes started.
    pub delivered: u64,
    /// The reads of the log table that have skipped expired changes since the nodes started.
    pub expired_reads: u64,
    /// The number of connected gRPC consumers.
    pub consumers: u64,
    /// The approximate age of the slowest consumer's position.
    pub consumer_lag_secs: u64,
    /// The shortest retention period of the changes that it has yet to read. It is 0 without a consumer, and in the
    /// reports of release 0.5.0.
    pub consumer_ttl_secs: u64,
    /// The address of the node that serves the slowest consumer.
    pub consumer_node: Option<String>,
    /// The named consumers, which one node checks every few seconds.
    pub named_consumers: Vec<ConsumerReport>,
}

/// The reason why a stream cannot publish.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FeedBlocker {
    /// Even all nodes are not a majority of the replication factor.
    TooFewNodes,
    /// The live replicas of the stream's log are not a majority.
    NoLogMajority,
    /// The live replicas of a range of the base table are not a read quorum.
    NoReadQuorum,
    /// A reason that a later release has added.
    #[serde(other)]
    Other,
}

impl FeedReport {
    /// Returns the lag at which the slowest consumer can miss a change.
    pub const fn consumer_lag_max_secs(&self) -> u64 {
        match self.consumer_ttl_secs {
            0 => self.ttl_secs,
            secs => secs,
        }
    }

    /// Returns the slowest consumer's lag as a share of that limit. Its cursor expires at about 1.
    pub fn consumer_lag_share(&self) -> f64 {
        ratio(
            self.consumer_lag_secs as f64,
            self.consumer_lag_max_secs() as f64,
        )
    }

    /// Adds the state of the same feed on another node.
    pub(super) fn merge(&mut self, other: &Self) {
        self.outbox_changes += other.outbox_changes;
        self.outbox_bytes += other.outbox_bytes;
        self.outbox_age_secs = self.outbox_age_secs.max(other.outbox_age_secs);
        self.full_nodes.extend_from_slice(&other.full_nodes);
        if other.blocked_streams > self.blocked_streams {
            self.blocked_streams = other.blocked_streams;
            self.blocked_by = other.blocked_by;
        }
        if self.error.is_none() {
            self.error.clone_from(&other.error);
        }
        self.published += other.published;
        self.delivered += other.delivered;
        self.expired_reads += other.expired_reads;
        if self.consumers == 0 || other.consumer_lag_secs > self.consumer_lag_secs {
            self.consumer_lag_secs = other.consumer_lag_secs;
            self.consumer_ttl_secs = other.consumer_ttl_secs;
            self.consumer_node.clone_from(&other.consumer_node);
        }
        self.consumers += other.consumers;
        if self.named_consumers.is_empty() {
            self.named_consumers.clone_from(&other.named_consumers);
        }
    }

    /// Returns a key that is highest for the feeds that need attention, so that a limit does not remove them.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        (
            !self.full_nodes.is_empty(),
            self.consumer_lag_share() > CONSUMER_LAG_SHARE
                || self.named_consumers.iter().any(|consumer| {
                    consumer.lag_share() > CONSUMER_LAG_SHARE || consumer.is_stopped(self.ttl_secs)
                }),
            self.outbox_age_secs,
        )
    }
}

/// Estimates how long the changes of a non-empty outbox have waited in it.
///
/// The time in the oldest change ID would overstate this, because a hint can be hours old on arrival. The age therefore
/// starts at zero, grows with the clock, and shrinks by as much as the oldest ID advances.
#[derive(Debug, Clone, Copy)]
pub struct OutboxAge {
    oldest_micros: u64,
    since_micros: u64,
}

impl OutboxAge {
    /// Takes the time of the oldest ID. `previous` is absent if the outbox was empty at the last observation.
    pub fn observe(previous: Option<Self>, oldest_micros: u64, now_micros: u64) -> Self {
        let since_micros = previous.map_or(now_micros, |previous| {
            let progress = oldest_micros.saturating_sub(previous.oldest_micros);
            previous.since_micros.saturating_add(progress)
        });
        Self {
            oldest_micros,
            // An ID in the future is not due yet.
            since_micros: since_micros.max(oldest_micros).min(now_micros),
        }
    }

    /// Returns the age in whole seconds.
    pub const fn secs(self, now_micros: u64) -> u64 {
        now_micros.saturating_sub(self.since_micros) / 1_000_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 100_000;

    /// Returns the age after 100 seconds, given the second of the oldest ID at each of them.
    fn final_age(oldest: impl Fn(u64) -> u64) -> u64 {
        let age = (0..=100).fold(None, |age, secs| {
            Some(OutboxAge::observe(
                age,
                oldest(secs) * 1_000_000,
                (START + secs) * 1_000_000,
            ))
        });
        age.unwrap().secs((START + 100) * 1_000_000)
    }

    #[test]
    fn outbox_ages_while_publication_is_stalled_or_slow() {
        assert_eq!(final_age(|_| START), 100);
        assert_eq!(final_age(|secs| START + secs / 4), 75);
        // A hint is stuck, or arrives during a stall.
        assert_eq!(final_age(|_| 0), 100);
        assert_eq!(final_age(|secs| if secs < 50 { START } else { 0 }), 100);
    }

    #[test]
    fn old_hints_and_future_ids_do_not_age_an_outbox() {
        assert_eq!(final_age(|secs| START + secs), 0);
        assert_eq!(
            final_age(|secs| if secs < 100 { START + secs } else { 0 }),
            1
        );
        // Hours of hints are delivered, a minute's worth each second.
        assert_eq!(final_age(|secs| secs * 60), 0);
        assert_eq!(final_age(|_| START + 100), 0);
    }
}
