//! Delays an initial scan until the hints and logged batches from before the last loss of a replica are delivered.
//!
//! The lost replica may have been the only one with a published write. The scan would miss that row, and its return would
//! make no new change, because its ID is in the log. An aborted range movement loses its pending replicas in the same way.

use super::FeedService;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use quorate_engine::prelude::*;
use quorate_types::sync::lock;
use quorate_types::{Epoch, FailureReason, TableId};
use std::cell::LazyCell;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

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

/// Returns the last loss of a table's feed, and notes its time if it is new.
pub(super) fn observe_loss<W: World>(
    service: &FeedService<W>,
    table: TableId,
) -> Option<Arc<LastLoss>> {
    let metadata = service.context.current_metadata();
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
    let seen_millis = service.context.clock.write_millis();
    let mut activity = lock(&service.activity);
    let last = &mut activity.entry(table).or_default().last_loss;
    if last
        .as_ref()
        .is_none_or(|last| last.recorded < recorded || last.aborted < aborted)
    {
        *last = Some(Arc::new(LastLoss {
            recorded,
            aborted,
            epoch,
            seen_millis,
            has_replayed: false.into(),
        }));
    }
    last.clone()
}

/// Fails while this node may hold a write from before the last loss.
pub(super) async fn check_delivered<W: World>(
    service: &FeedService<W>,
    table: TableId,
) -> Result<(), PeerFailure> {
    let context = &service.context;
    let Some(loss) = observe_loss(service, table) else {
        return Ok(());
    };
    if !loss.has_replayed.load(Relaxed) {
        let (batches, loss) = (service.batch_replayer.clone(), loss.clone());
        // A search that outlasts this request serves the next one.
        let search = async move {
            let found = batches.has_write_before(table, loss.epoch).await;
            found.map(|found| loss.has_replayed.fetch_or(!found, Relaxed))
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
    if has_hints || !loss.has_replayed.load(Relaxed) {
        let message = "it is still delivering hints or logged batches from before a replica was lost or a range movement was aborted";
        return Err(PeerFailure::new(FailureReason::Unknown, message));
    }
    Ok(())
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
            check_delivered(node.feeds(), table).await.unwrap();

            let movement = moving.movement.as_ref().unwrap().id;
            let abort = Transformation::Movement(MovementChange::Abort { movement });
            cluster.publish(&moving.apply(&abort).unwrap().0);
            let failure = check_delivered(node.feeds(), table).await.unwrap_err();
            assert!(failure.message.contains("still delivering hints"));
        });
    }
}
