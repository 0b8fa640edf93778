//! Admits large batches to a node's memory, and fetches the changes of their [stubs](stub).

use super::Log;
use crate::World;
use bytes::Bytes;
use quorate_feed::{Appender, Batch, ChangeId, Pull, Request, stub};
use quorate_types::{HostId, RequestError};
use tokio::sync::OwnedSemaphorePermit;

/// A smaller batch does not wait behind large ones. It has no stub, so the budget for pages has counted all of it.
const LARGE_BYTES: usize = 64 << 10;

/// Waits until the node has the memory to append a batch. The caller holds the permit until it has finished.
pub(super) async fn admit<W: World>(
    log: &Log<'_, W>,
    batch: &Batch,
) -> Result<Option<OwnedSemaphorePermit>, RequestError> {
    let bytes = batch.bytes();
    if bytes < LARGE_BYTES {
        return Ok(None);
    }
    let permit = log.service.limits.batches.enter(bytes).await;
    // CF7: no survey counts the changes of a waiting batch, so the log may have deleted their IDs meanwhile.
    let metadata = log.service.context.current_metadata();
    match metadata.feed_of(log.base.id) {
        Some(feed) if feed.id_watermark == log.feed.id_watermark => Ok(Some(permit)),
        _ => Err(RequestError::Overloaded(
            "the feed has changed while its changes waited for memory".to_owned(),
        )),
    }
}

/// Replaces the stubs of the changes that the log lacks.
pub(super) async fn fetch<W: World>(
    log: &Log<'_, W>,
    stream: u8,
    appender: &Appender,
    batch: &mut Batch,
) -> Result<(), RequestError> {
    let stubs: Vec<(ChangeId, Bytes)> = batch
        .changes
        .iter()
        .filter(|(id, item)| stub::is_stub(item) && appender.is_new(*id))
        .cloned()
        .collect();
    for (id, item) in stubs {
        let pull = Pull {
            table: log.base.id,
            outbox: log.feed.id.outbox(stream),
            release: Vec::new(),
            query: Some(stub::fetch_query(id, &item)),
        };
        let change = fetch_from(log, batch.holders_of(id), pull, id).await?;
        batch.on_fetched(id, change);
    }
    Ok(())
}

/// Asks the holders of a change in turn, beginning with this node.
async fn fetch_from<W: World>(
    log: &Log<'_, W>,
    mut holders: Vec<HostId>,
    pull: Pull,
    id: ChangeId,
) -> Result<Bytes, RequestError> {
    let context = &log.service.context;
    holders.sort_by_cached_key(|host| (*host != context.me(), !log.answers(log.base.id, *host)));
    let request = Request {
        epoch: log.metadata.epoch,
        pulls: vec![pull],
        ..Request::default()
    };
    let mut cause = "its replicas no longer offer it".to_owned();
    for host in holders {
        match log.service.peers.ask(host, request.clone()).await {
            Ok(reply) => {
                let offers = reply.offers.into_iter().flatten();
                let mut changes = offers.flat_map(|offer| offer.page.changes);
                if let Some((_, change)) =
                    changes.find(|(other, item)| *other == id && !stub::is_stub(item))
                {
                    return Ok(change);
                }
            }
            Err(failure) => cause = context.calls.name_peer_in(host, failure).message,
        }
    }
    Err(RequestError::Overloaded(format!(
        "cannot fetch a large change: {cause}"
    )))
}
