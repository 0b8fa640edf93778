//! Serves this node's outboxes to sequencers, and hands them over when it leaves.

use super::FeedService;
use crate::World;
use crate::context::NodeContext;
use crate::context::cluster::ClusterView;
use crate::context::peer_calls::PeerFailure;
use crate::replica::acceptor::unix_micros;
use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use quorate_cluster::{Level, Setting};
use quorate_data::change::Change;
use quorate_data::field::Field;
use quorate_data::outbox::{OutboxId, OutboxQuery};
use quorate_data::{Entry, Mutation};
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_feed::{ChangeId, Offer, Pull, Reply, Request, stub};
use quorate_internode::PeerReply;
use quorate_types::{FailureReason, HostId, ProtocolBug, RequestError, TableId};
use std::collections::BTreeSet;
use tokio::sync::OwnedSemaphorePermit;

/// A reply ends when it has the size of this many full pages.
const REPLY_PAGES: usize = 4;
/// The size of the changes that are handed over or discarded at once.
const HANDOVER_BYTES: u32 = 32 << 10;

/// An encoded reply, which counts against the node's limit until the connection has sent it.
struct FetchReply {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for FetchReply {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Answers an encoded request from a peer.
pub(crate) async fn handle<W: World>(
    service: &FeedService<W>,
    from: HostId,
    request: Bytes,
) -> Result<PeerReply, PeerFailure> {
    let request = Request::parse(&request)
        .ok_or_else(|| PeerFailure::corrupt("malformed change feed request"))?;
    let query = request.pulls.first().and_then(|pull| pull.query);
    let Some(fetch) = query.filter(|query| stub::is_fetch(*query)) else {
        return Ok(PeerReply::Feed(
            answer(service, from, request).await?.to_bytes(),
        ));
    };
    let context = &service.context;
    let timeout = context.live.duration(Setting::ReadTimeout) / 2;
    let permit = service
        .limits
        .fetches
        .enter_within(&context.world, fetch.bytes_max as usize, timeout)
        .await
        .map_err(|busy| {
            PeerFailure::new(busy.reason, "the replica is sending other large changes")
        })?;
    Ok(PeerReply::Feed(Bytes::from_owner(FetchReply {
        bytes: answer(service, from, request).await?.to_bytes(),
        _permit: permit,
    })))
}

pub(super) async fn answer<W: World>(
    service: &FeedService<W>,
    from: HostId,
    request: Request,
) -> Result<Reply, PeerFailure> {
    let context = &service.context;
    service
        .metadata_service
        .wait_for_plan_epoch(from, request.epoch, None)
        .await?;
    for announced in request.heads {
        service.heads.note(
            (announced.log, announced.stream),
            announced.head.as_of(service.now_micros()),
            context.now(),
        );
    }
    let extension = &request.extension.0;
    for stream in &extension.wakeups {
        service.heads.note_wakeup(*stream, from, context.now());
    }
    if !extension.wakeups.is_empty() {
        service.heads.woken.notify_one();
    }
    let mut releases = Vec::new();
    for pull in &request.pulls {
        let log = context.peek().feed_of(pull.table).map(|feed| feed.log);
        if let Some(log) = log {
            service
                .heads
                .note_pull((log, pull.outbox.stream), from, context.now());
        }
        if !pull.release.is_empty() {
            releases.push(release(
                context.engine(),
                &context.cluster,
                pull.table,
                Entry::of_release(pull.outbox, &pull.release),
            ));
        }
    }
    // The changes are offered again in a later pass. Doing so now would look like a backlog, and cause a busy loop.
    if join_all(releases).await.iter().any(Result::is_err) {
        return Ok(Reply::default());
    }
    let mut reply = Reply::default();
    let mut bytes = 0;
    for pull in &request.pulls {
        reply.offers.push(offer(service, pull, &mut bytes).await);
    }
    if let Some(table) = request.barrier {
        if request.precedes_scan {
            super::late_writes::check_delivered(service, table).await?;
        }
        service.replica.sync_log().await?;
        reply.is_drained = is_drained(service, table).await?;
        if !request.precedes_scan && context.fence.covers(table) {
            return Err(PeerFailure::new(
                FailureReason::Unknown,
                "this replica is fenced",
            )); // FN1
        }
    }
    if !extension.surveyed.is_empty() {
        reply.copies_since.0 =
            super::id_watermark::copies_since(service, &extension.surveyed).await;
        let tables = extension.surveyed.iter();
        reply.repairs.0 = tables
            .map(|table| super::repairs::of_table(service, *table))
            .collect();
    }
    reply.epoch = context.epoch();
    Ok(reply)
}

/// Removes changes through the commit log, so that a replay does not bring them back after their IDs have been deleted.
async fn release(
    engine: &impl Engine,
    cluster: &ClusterView,
    table: TableId,
    entry: Entry,
) -> Result<(), EngineError> {
    let mutation = Mutation::of_outbox_entries(table, cluster.epoch(), Bytes::new(), vec![entry]);
    engine.apply(mutation.into()).await
}

/// Reads one outbox, unless the reply has enough `bytes`.
async fn offer<W: World>(
    service: &FeedService<W>,
    pull: &Pull,
    bytes: &mut usize,
) -> Option<Offer> {
    let context = &service.context;
    let query = pull.query?;
    let log = context
        .cluster
        .with_metadata(|metadata| Some(metadata.feed_of(pull.table)?.log))?;
    if *bytes >= REPLY_PAGES * query.bytes_max as usize {
        return None;
    }
    let _permit = service.limits.outbox_reads.acquire().await.ok()?;
    let page = context
        .engine()
        .read_outbox(pull.table, pull.outbox, query)
        .await;
    let mut page = page
        .inspect_err(|error| tracing::debug!(%error, "failed to read an outbox"))
        .ok()?;
    if context.fence.covers(pull.table) {
        return None; // FN1
    }
    *bytes += page
        .changes
        .iter()
        .map(|(_, change)| change.len())
        .sum::<usize>();
    // A replaced change still counts above, because reading many of them could outlast the request.
    if context.peek().level >= Level::FEED_WAKEUPS {
        stub::replace_oversized(&mut page, query.bytes_max);
    }
    Some(Offer {
        page,
        wants_head: service
            .heads
            .take_request((log, pull.outbox.stream), query.horizon),
    })
}

async fn is_drained<W: World>(
    service: &FeedService<W>,
    table: TableId,
) -> Result<bool, EngineError> {
    let engine = service.context.engine();
    let feed = service
        .context
        .peek()
        .feed_of(table)
        .map(|feed| feed.id.epoch);
    // Even the smallest page has a whole change.
    let _permit = service.limits.outbox_reads.acquire().await;
    for summary in engine.outboxes(table) {
        if Some(summary.outbox.feed) == feed
            && !engine
                .read_outbox(table, summary.outbox, OutboxQuery::any(0))
                .await?
                .changes
                .is_empty()
        {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn barrier_request<W: World>(service: &FeedService<W>, table: TableId) -> Request {
    Request {
        epoch: service.context.epoch(),
        barrier: Some(table),
        ..Request::default()
    }
}

/// Moves the changes of a node that has left to the outboxes of the current replicas, because sequencers no longer ask it.
pub(crate) async fn hand_over<W: World>(service: &FeedService<W>) -> Result<(), RequestError> {
    if ProtocolBug::LeaveWithOutbox.is_injected() {
        return Ok(());
    }
    let context = &service.context;
    let failed = |error: EngineError| RequestError::Server(error.to_string());
    for (table, feed) in &context.current_metadata().feeds.by_table {
        service.replica.sync_log().await.map_err(failed)?;
        for stream in 0..feed.id.streams {
            let outbox = feed.id.outbox(stream);
            loop {
                let page = context
                    .engine()
                    .read_outbox(*table, outbox, OutboxQuery::any(HANDOVER_BYTES))
                    .await
                    .map_err(failed)?;
                let ids: Vec<ChangeId> = page.changes.iter().map(|(id, _)| *id).collect();
                if ids.is_empty() {
                    break;
                }
                let sent = page.changes.into_iter().map(|(id, encoded)| async move {
                    let change = Change::parse(&encoded).ok_or_else(|| {
                        RequestError::Server("a change in the outbox is corrupt".to_owned())
                    })?;
                    let entries = vec![Entry::of_change(outbox, id, encoded)];
                    let mutation =
                        Mutation::of_outbox_entries(*table, change.epoch, change.key, entries);
                    service
                        .write_late(&mutation, context.clock.write_millis(), None)
                        .await
                });
                try_join_all(sent).await?;
                release(
                    context.engine(),
                    &context.cluster,
                    *table,
                    Entry::of_release(outbox, &ids),
                )
                .await
                .map_err(failed)?;
            }
        }
    }
    Ok(())
}

/// Empties the outboxes of a table's earlier feeds.
pub(super) async fn discard_obsolete<W: World>(
    service: &FeedService<W>,
    table: TableId,
) -> Result<(), EngineError> {
    let engine = service.context.engine();
    for summary in engine.outboxes(table) {
        let outbox = summary.outbox;
        // A node stores a change only after it has learned of its feed.
        if service
            .context
            .peek()
            .feed_of(table)
            .is_some_and(|feed| feed.id.epoch == outbox.feed)
        {
            continue;
        }
        discard_before(
            service.context.engine(),
            &service.context.cluster,
            table,
            outbox,
            u64::MAX,
        )
        .await?;
    }
    Ok(())
}

/// Removes the changes before the ID watermarks from the outboxes of a fenced node. An old copy of its disk has changes that
/// were published long ago, and the log no longer knows them (**CF7**).
pub(crate) async fn discard_published<W: World>(
    context: &NodeContext<W>,
    tables: &BTreeSet<TableId>,
) -> Result<(), EngineError> {
    let metadata = context.current_metadata();
    for (table, feed) in &metadata.feeds.by_table {
        // A watermark in the future comes from a wrong clock, and would cover new changes.
        if tables.contains(table) && (1..=unix_micros(&context.clock)).contains(&feed.id_watermark)
        {
            for summary in context.engine().outboxes(*table) {
                discard_before(
                    context.engine(),
                    &context.cluster,
                    *table,
                    summary.outbox,
                    feed.id_watermark,
                )
                .await?;
            }
        }
    }
    Ok(())
}

async fn discard_before(
    engine: &impl Engine,
    cluster: &ClusterView,
    table: TableId,
    outbox: OutboxId,
    horizon: u64,
) -> Result<(), EngineError> {
    let query = OutboxQuery {
        horizon,
        ..OutboxQuery::any(HANDOVER_BYTES)
    };
    loop {
        let page = engine.read_outbox(table, outbox, query).await?;
        let ids: Vec<ChangeId> = page.changes.iter().map(|(id, _)| *id).collect();
        if ids.is_empty() {
            return Ok(());
        }
        release(engine, cluster, table, Entry::of_release(outbox, &ids)).await?;
    }
}
