//! Copies the records of data loss to every member, so that they outlast the nodes that made them.

use super::members;
use crate::World;
use crate::context::NodeContext;
use crate::context::changes::Changes;
use crate::context::losses::LossStore;
use crate::context::peer_calls::PeerFailure;
use quorate_cluster::Metadata;
use quorate_internode::PeerRequest;
use quorate_types::{Deadline, Epoch, FailureReason, HostId, TableId};
use quorate_verify::Losses;
use quorate_verify::message::{Request, encode};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// The number of tables in one request, which bounds its size.
const TABLES_PER_REQUEST: usize = 256;
/// The minimum interval between two rounds, which bounds their cost during a series of schema changes.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// Sends the records to each live member that may lack them, until the node stops.
pub(crate) async fn share_losses<W: World>(context: Arc<NodeContext<W>>) {
    let mut shared = Losses::default();
    let mut informed = BTreeSet::new();
    loop {
        let last_change = context.changes.last();
        let current = {
            let mut losses = context.loss_store.current();
            let metadata = context.current_metadata();
            let truncated = |table| Some(metadata.table_by_id(table)?.truncated);
            losses.prune(truncated);
            losses.clone()
        };
        let tables = current.tables();
        if current != shared.of_tables(&tables) {
            informed.clear();
        }
        shared = current;
        if !tables.is_empty() {
            let mut peers = members(&context.current_metadata());
            peers.retain(|host| *host != context.me() && context.is_peer_up(*host));
            // A peer that is down or fenced may return with an older disk.
            informed.retain(|host| peers.contains(host));
            for host in &peers {
                if !informed.contains(host) && send(&context, *host, &tables).await.is_ok() {
                    informed.insert(*host);
                }
            }
            context.world.sleep(ROUND_PAUSE).await;
            if informed.len() < peers.len() {
                continue;
            }
        }
        context.changes.after(last_change).await;
    }
}

async fn send<W: World>(
    context: &Arc<NodeContext<W>>,
    host: HostId,
    tables: &[Uuid],
) -> Result<(), PeerFailure> {
    for chunk in tables.chunks(TABLES_PER_REQUEST) {
        let _sending = context.loss_store.sending.lock().await;
        let losses = context.loss_store.current().of_tables(chunk);
        let request = encode(&Request::StoreLosses {
            epoch: context.epoch().0,
            losses,
        });
        let deadline = Deadline(context.now().after(context.config.write_timeout));
        context
            .calls
            .ask_peer(host, PeerRequest::Verify(request), deadline)
            .await?;
    }
    Ok(())
}

/// Durably adds the records that a peer had at `epoch`.
pub(super) async fn store<W: World>(
    loss_store: &LossStore,
    world: &W,
    metadata: &Metadata,
    epoch: Epoch,
    losses: &Losses,
) -> Result<(), PeerFailure> {
    if metadata.epoch < epoch {
        let message = "this node's metadata is older than the records of data loss";
        return Err(PeerFailure::new(FailureReason::IncompatibleSchema, message));
    }
    for id in losses.tables() {
        if let Some(table) = metadata.table_by_id(TableId(id)) {
            loss_store
                .current()
                .merge(losses, table.id, table.truncated);
        }
    }
    persist(loss_store, world).await
}

/// Durably deletes the records of these tables.
pub(super) async fn delete<W: World>(
    loss_store: &LossStore,
    world: &W,
    changes: &Changes,
    tables: &[Uuid],
) -> Result<(), PeerFailure> {
    let _sending = loss_store.sending.lock().await;
    loss_store.current().remove(tables);
    // `share_losses` must see the deletion, or it would take an equal new record for one that it has sent.
    changes.notify();
    persist(loss_store, world).await
}

async fn persist<W: World>(loss_store: &LossStore, world: &W) -> Result<(), PeerFailure> {
    loss_store
        .persist(world)
        .await
        .map_err(|error| PeerFailure::new(FailureReason::Unknown, &error.to_string()))
}
