//! Withdraws the verdict on the ranges that a recorded loss or a fork of the metadata affects.

use super::{TableVerification, Verifier, members};
use crate::World;
use quorate_cluster::Level;
use quorate_verify::message::{Reply, Request};
use quorate_verify::{Cause, Obstacle, RangeStatus};

/// The number of tables in one request, which bounds the size of the reply.
const TABLES_PER_REQUEST: usize = 64;

impl<W: World> Verifier<W> {
    /// Marks the verified ranges that have a recorded loss, or deletes the records if `accept` is set. A table with an
    /// unverified range keeps its records, because that verdict may have hidden them from the operator.
    pub(super) async fn check_losses(&self, tables: &mut [TableVerification], accept: bool) {
        if let Some(&node) = self.context.forks.forked_peers().first() {
            for (_, status) in tables.iter_mut().flat_map(|table| &mut table.ranges) {
                *status = RangeStatus::Unverified(Obstacle {
                    cause: Cause::Forked,
                    node,
                });
            }
            return;
        }
        let metadata = self.context.current_metadata();
        if metadata.level < Level::HISTORY {
            return;
        }
        for chunk in tables.chunks_mut(TABLES_PER_REQUEST) {
            if accept {
                let verified = chunk.iter().filter(|verdicts| {
                    verdicts
                        .ranges
                        .iter()
                        .all(|(_, status)| status.is_verified())
                });
                let tables = verified.map(|verdicts| verdicts.table.id.0).collect();
                let request = Request::Losses { tables, accept };
                // During the first round, a node can pass a record to one that has already deleted it.
                for _ in 0..2 {
                    self.ask_all(members(&metadata), &request).await;
                }
            }
            let tables = chunk.iter().map(|verdicts| verdicts.table.id.0).collect();
            let request = Request::Losses {
                tables,
                accept: false,
            };
            let replies = self.ask_all(members(&metadata), &request).await;
            for TableVerification {
                table,
                ranges,
                has_replica_loss,
            } in chunk
            {
                *has_replica_loss = replies.iter().any(|(_, reply)| match reply {
                    Some(Reply::Losses(losses)) => {
                        losses.has_replica_loss(table.id, table.truncated)
                    }
                    _ => false,
                });
                for (range, status) in ranges.iter_mut().filter(|(_, status)| status.is_verified())
                {
                    let obstacle = replies.iter().find_map(|(host, reply)| match reply {
                        Some(Reply::Losses(losses)) => losses
                            .find(table.id, table.truncated, *range)
                            .map(|node| Obstacle {
                                cause: Cause::DataLost,
                                node,
                            }),
                        _ => Some(self.unanswered(*host)),
                    });
                    *status = obstacle.map_or(*status, RangeStatus::Unverified);
                }
            }
        }
    }
}
