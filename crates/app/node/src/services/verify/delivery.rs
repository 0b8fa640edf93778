//! Judges ranges by the delivery watermarks and the gaps of their replicas.
//!
//! A watermark passes a lost write only together with a gap, so the gaps are read after the watermarks. A replica
//! with a recent watermark also has the epoch of this node, so it knows every table in question.

use super::{TableVerification, Verifier, members};
use crate::World;
use quorate_cluster::{Metadata, TableSchema};
use quorate_types::{Deadline, HostId, Monotonic};
use quorate_verify::message::{Reply, Request};
use quorate_verify::{Cause, Obstacle, RangeStatus};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The longest pause between two questions to a node.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of tables in one request for gaps, which bounds the size of the reply.
const TABLES_PER_REQUEST: usize = 8;

/// The replicas for which no range can be verified.
type Undelivered = BTreeMap<HostId, Obstacle>;

impl<W: World> Verifier<W> {
    /// Waits until the watermarks of every node have passed `started`, and returns the nodes whose
    /// watermarks have not. Returns at once if a node is down or hung, because it holds back all others.
    pub(crate) async fn wait_for_delivery(
        &self,
        metadata: &Metadata,
        started: Monotonic,
        deadline: Deadline,
    ) -> Undelivered {
        let mut waiting = members(metadata);
        loop {
            if let Some(down) = members(metadata).into_iter().find(|host| {
                let is_hung = *host != self.context.me() && self.context.silence.is_hung(*host);
                is_hung || !self.context.is_peer_up(*host)
            }) {
                return waiting
                    .into_iter()
                    .map(|host| (host, self.unanswered(down)))
                    .collect();
            }
            // A replica measures the age after this moment. One percent allows for different clock rates.
            let age_max = self.context.now().since(started) * 99 / 100;
            let mut undelivered = Undelivered::new();
            for (host, reply) in self.ask_all(waiting, &Request::Delivery).await {
                let obstacle = match reply {
                    Some(Reply::Delivery {
                        age_micros: Some(age),
                        ..
                    }) if Duration::from_micros(age) < age_max => continue,
                    Some(Reply::Delivery { node, cause, .. }) => Obstacle {
                        cause,
                        node: HostId(node),
                    },
                    _ => self.unanswered(host),
                };
                undelivered.insert(host, obstacle);
            }
            if undelivered.is_empty() || deadline.has_passed(self.context.now()) {
                return undelivered;
            }
            waiting = undelivered.into_keys().collect();
            let pause = (age_max / 4).clamp(POLL_INTERVAL / 5, POLL_INTERVAL);
            self.context.world.sleep(pause).await;
        }
    }

    /// Collects the gaps of all replicas, and returns the status of every range.
    pub(super) async fn judge_ranges(
        &self,
        metadata: &Metadata,
        tables: &[Arc<TableSchema>],
        mut undelivered: Undelivered,
    ) -> Vec<TableVerification> {
        let mut verdicts = Vec::with_capacity(tables.len());
        for chunk in tables.chunks(TABLES_PER_REQUEST) {
            let request = Request::Gaps(chunk.iter().map(|table| table.id.0).collect());
            let mut hosts = members(metadata);
            hosts.retain(|host| !undelivered.contains_key(host));
            let mut gaps = BTreeMap::new();
            for (node, reply) in self.ask_all(hosts, &request).await {
                let Some(Reply::Gaps { layout, tables }) = reply else {
                    undelivered.insert(node, self.unanswered(node));
                    continue;
                };
                if layout != metadata.layout.changed.0 {
                    undelivered.insert(
                        node,
                        Obstacle {
                            cause: Cause::LayoutChanged,
                            node,
                        },
                    );
                }
                for (table, ranges) in chunk.iter().zip(tables) {
                    gaps.extend(
                        ranges
                            .into_iter()
                            .map(|(end, cause)| ((table.id, end, node), Obstacle { cause, node })),
                    );
                }
            }
            for table in chunk {
                let mut corrupt = members(metadata);
                corrupt.retain(|host| {
                    self.context.fencing.is_corrupt(*host, table.id)
                        || self.context.peers.is_rebuilding(*host, table.id)
                        || metadata.catch_up.is_behind(table.id, *host)
                });
                let ranges = metadata.ranges_of(table).into_iter().map(|(range, set)| {
                    let obstacles = set.natural.iter().filter_map(|replica| {
                        let node = replica.host_id;
                        let gap = gaps.get(&(table.id, range.end().value(), node));
                        // Delivery proves nothing about rows that the replica can no longer read.
                        let corruption = corrupt.contains(&node).then_some(Obstacle {
                            cause: Cause::ReadFailed,
                            node,
                        });
                        undelivered.get(&node).or(gap).copied().or(corruption)
                    });
                    (range, RangeStatus::of(obstacles))
                });
                verdicts.push(TableVerification {
                    table: Arc::clone(table),
                    ranges: ranges.collect(),
                    has_replica_loss: false,
                });
            }
        }
        verdicts
    }

    /// Returns the obstacle for a node that takes no requests.
    pub(super) fn unanswered(&self, node: HostId) -> Obstacle {
        let cause = if self.context.health.is_fenced(node) {
            Cause::NotReady
        } else {
            Cause::NodeDown
        };
        Obstacle { cause, node }
    }
}
