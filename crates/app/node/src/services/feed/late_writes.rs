//! Delays an initial scan until the hints and logged batches from before the last loss of a replica are delivered.
//!
//! The lost replica may have been the only one with a published write. The scan would miss that row, and its return would
//! make no new change, because its ID is in the log.

use super::FeedService;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use quorate_engine::Engine;
use quorate_types::sync::lock;
use quorate_types::{Epoch, FailureReason, TableId};
use std::cell::LazyCell;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// The last loss that a feed has recorded.
#[derive(Debug)]
pub(super) struct LastLoss {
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
    let epoch = *service
        .context
        .peek()
        .feed_of(table)?
        .losses
        .values()
        .max()?;
    let seen_millis = service.context.clock.write_millis();
    let mut activity = lock(&service.activity);
    let last = &mut activity.entry(table).or_default().last_loss;
    if last.as_ref().is_none_or(|last| last.epoch < epoch) {
        *last = Some(Arc::new(LastLoss {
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
        let message =
            "it is still delivering hints or logged batches from before a replica was lost";
        return Err(PeerFailure::new(FailureReason::Unknown, message));
    }
    Ok(())
}
