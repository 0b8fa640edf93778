//! Sends the late writes of feeds, and finds those that this node holds as hints or logged batches.
//!
//! An initial scan waits until the late writes from before the last loss of a replica are delivered. The lost replica may
//! have been the only one with a published write. The scan would miss that row, and its return would make no new change,
//! because its ID is in the log. An aborted range movement loses its pending replicas in the same way.

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::batch_log::BatchReplayer;
use crate::coordinator::write_path::Writer;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_cluster::{Access, Setting};
use quorate_data::Mutation;
use quorate_engine::prelude::*;
use quorate_types::sync::lock;
use quorate_types::{Deadline, Epoch, FailureReason, RequestError, TableId};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::{Arc, Mutex};

/// The age from which a hint or a logged batch holds back all watermarks. Even a new one can repeat an old change of an LWT.
const LATE_WRITE_AGE_MILLIS: u64 = 60_000;

/// The last loss that a feed has recorded, or the last abort of a range movement.
#[derive(Debug)]
pub(super) struct LastLoss {
    /// The epoch of the feed's last record.
    recorded: Epoch,
    /// The ID of the last aborted movement.
    aborted: Epoch,
    /// The writes that a lost replica may have had were planned before this epoch.
    epoch: Epoch,
    /// The time at which this run learned of it, in milliseconds since 1970.
    seen_millis: u64,
    /// Whether the batch log has been found without an earlier write.
    has_replayed: AtomicBool,
}

/// The writes that reach a replica after their request has ended.
pub(super) struct LateWrites<W: World> {
    context: Arc<NodeContext<W>>,
    writer: Arc<Writer<W>>,
    batch_replayer: Arc<BatchReplayer<W>>,
    last_losses: Mutex<BTreeMap<TableId, Arc<LastLoss>>>,
}

impl<W: World> LateWrites<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        writer: &Arc<Writer<W>>,
        batch_replayer: &Arc<BatchReplayer<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            writer: writer.clone(),
            batch_replayer: batch_replayer.clone(),
            last_losses: Mutex::default(),
        })
    }

    /// Sends a late write to the live replicas of its partition, and waits for a write quorum of a datacenter or of the
    /// cluster.
    pub(super) async fn send(
        &self,
        mutation: &Mutation,
        created_millis: u64,
        datacenter: Option<&str>,
    ) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        let Some(replicas) = metadata.replicas_in(mutation.table, mutation.token()) else {
            return Ok(());
        };
        let bytes = mutation.encode();
        let timeout = self.context.live.duration(Setting::WriteTimeout);
        let deadline = Deadline(self.context.now().after(timeout));
        let send = |host| {
            self.writer
                .send_late(
                    host,
                    bytes.clone(),
                    (created_millis, metadata.epoch),
                    deadline,
                )
                .map(move |result| (host, result))
        };
        let mut replies = FuturesUnordered::new();
        for replica in replicas.all() {
            if self.context.peers.write_liveness(mutation.table)(replica.host_id) {
                replies.push(send(replica.host_id));
            }
        }
        let mut holders = BTreeSet::new();
        let mut cause = "too few replicas are up".to_owned();
        while let Some((host, result)) = replies.next().await {
            match result {
                Ok(()) => _ = holders.insert(host),
                Err(failure) => cause = failure.message,
            }
            if replicas.is_write_quorum(datacenter, Access::Write, |host| holders.contains(&host)) {
                return Ok(());
            }
        }
        Err(RequestError::Overloaded(format!(
            "cannot write a change to a quorum of its replicas: {cause}"
        )))
    }

    /// Returns whether this node may hold a late write that is old enough to hold back the ID watermarks.
    pub(super) fn has_old(&self) -> bool {
        let context = &self.context;
        let limit = context
            .clock
            .unix_millis()
            .saturating_sub(LATE_WRITE_AGE_MILLIS);
        let queues = context.engine().hint_summary();
        self.batch_replayer.finished_before_millis() < limit
            || queues
                .iter()
                .any(|queue| queue.hints > 0 && queue.oldest_millis < Some(limit))
    }

    /// Returns the last loss of a table's feed, and notes its time if it is new.
    pub(super) fn observe_loss(&self, table: TableId) -> Option<Arc<LastLoss>> {
        let metadata = self.context.current_metadata();
        let losses = metadata.feed_of(table)?.losses.values();
        let recorded = losses.copied().max().unwrap_or(Epoch::NONE);
        let aborted = metadata.layout.aborted;
        let epoch = if aborted == Epoch::NONE {
            recorded
        } else {
            // The abort itself has changed the layout.
            recorded.max(metadata.layout.changed)
        };
        if epoch == Epoch::NONE {
            return None;
        }
        let seen_millis = self.context.clock.write_millis();
        let mut last_losses = lock(&self.last_losses);
        if last_losses
            .get(&table)
            .is_none_or(|last| last.recorded < recorded || last.aborted < aborted)
        {
            let loss = LastLoss {
                recorded,
                aborted,
                epoch,
                seen_millis,
                has_replayed: false.into(),
            };
            last_losses.insert(table, Arc::new(loss));
        }
        last_losses.get(&table).cloned()
    }

    /// Forgets the losses of the feeds that have been disabled.
    pub(super) fn forget_disabled(&self) {
        lock(&self.last_losses).retain(|table, _| self.context.peek().feed_of(*table).is_some());
    }

    /// Fails while this node may hold a write from before the last loss.
    pub(super) async fn check_delivered(&self, table: TableId) -> Result<(), PeerFailure> {
        let context = &self.context;
        let Some(loss) = self.observe_loss(table) else {
            return Ok(());
        };
        if !loss.has_replayed.load(Acquire) {
            let (batches, loss) = (self.batch_replayer.clone(), loss.clone());
            // A search that outlasts this request serves the next one.
            let search = async move {
                let found = batches.has_write_before(table, loss.epoch).await;
                found.map(|found| loss.has_replayed.fetch_or(!found, Release))
            };
            if let Some(Err(error)) = context.on_own_task(search).await {
                let message = format!("it cannot read its batch log: {error}");
                return Err(PeerFailure::new(FailureReason::Unknown, &message));
            }
        }
        let metadata = context.current_metadata();
        let ranges = LazyCell::new(|| {
            metadata
                .table_by_id(table)
                .map(|schema| metadata.ranges_of(schema))
        });
        let is_replica = |host| {
            ranges
                .iter()
                .flatten()
                .any(|(_, replicas)| replicas.all().any(|replica| replica.host_id == host))
        };
        // A member that is down and has none of the table must not block the scan.
        let has_hints = context.engine().hint_summary().iter().any(|queue| {
            queue.hints > 0
                && queue.oldest_millis <= Some(loss.seen_millis)
                && (context.is_peer_up(queue.target)
                    || context.cluster.has_left(queue.target)
                    || is_replica(queue.target))
        });
        if has_hints || !loss.has_replayed.load(Acquire) {
            let message = "it is still delivering hints or logged batches from before a replica was lost or a range movement was aborted";
            return Err(PeerFailure::new(FailureReason::Unknown, message));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, with_nodes};
    use bytes::Bytes;
    use quorate_cluster::{MovementChange, Transformation};
    use quorate_engine::Hint;

    #[test]
    fn scan_waits_for_the_hints_from_before_an_aborted_movement() {
        with_nodes(3, async |cluster| {
            cluster.finalize();
            let table = cluster.create_table(2, 86_400).id;
            cluster.publish(&cluster.changed("ALTER TABLE ks.t WITH cdc = true"));
            let moving = cluster.changed(
                "ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            );
            cluster.publish(&moving);
            let node = cluster.node(1);
            let hint = Hint {
                created_millis: node.context().clock.unix_millis(),
                gc_grace_secs: 86_400,
                mutation: Bytes::from_static(b"a write"),
            };
            node.engine().store_hint(host(2), hint).await.unwrap();
            let late_writes = &node.feeds().late_writes;
            late_writes.check_delivered(table).await.unwrap();

            let movement = moving.movement.as_ref().unwrap().id;
            let abort = Transformation::Movement(MovementChange::Abort { movement });
            cluster.publish(&moving.apply(&abort).unwrap().0);
            let failure = late_writes.check_delivered(table).await.unwrap_err();
            assert!(failure.message.contains("still delivering hints"));
        });
    }
}
