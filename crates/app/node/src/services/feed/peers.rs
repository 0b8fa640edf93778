//! Sends and answers the messages of feeds: pulls of outboxes, heads, wakeups, barriers and surveys.

use super::heads::Heads;
use super::late_writes::LateWrites;
use super::outboxes::Outboxes;
use super::surveys::SurveyResponder;
use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::membership::metadata_log::MetadataService;
use crate::replica::LocalReplica;
use crate::replica::acceptor::unix_micros;
use crate::replica::queue_shares::QueueShare;
use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use quorate_cluster::{Level, Setting};
use quorate_data::Entry;
use quorate_data::field::Field;
use quorate_data::outbox::OutboxQuery;
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_feed::{Offer, Pull, Reply, Request, stub};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_types::{Deadline, FailureReason, HostId, ProtocolBug, TableId};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A reply ends when it has the size of this many full pages.
const REPLY_PAGES: usize = 4;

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

/// Both ends of `PeerRequest::Feed`.
pub(crate) struct FeedPeers<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    replica: Arc<LocalReplica<W>>,
    heads: Arc<Heads>,
    outboxes: Arc<Outboxes<W>>,
    late_writes: Arc<LateWrites<W>>,
    surveys: Arc<SurveyResponder<W>>,
    /// Limits the reads of outboxes. The size of a page's first change is known only afterwards.
    outbox_reads: Semaphore,
    /// The large changes that are being sent to other nodes' sequencers.
    fetches: QueueShare,
}

impl<W: World> FeedPeers<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        replica: &Arc<LocalReplica<W>>,
        heads: &Arc<Heads>,
        outboxes: &Arc<Outboxes<W>>,
        late_writes: &Arc<LateWrites<W>>,
        surveys: &Arc<SurveyResponder<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            heads: heads.clone(),
            outboxes: outboxes.clone(),
            late_writes: late_writes.clone(),
            surveys: surveys.clone(),
            outbox_reads: Semaphore::new(2),
            fetches: QueueShare::new(512, 32 << 20),
        })
    }

    /// Sends a request to a node, which may be this one. Afterwards this node has the epoch of the reply.
    pub(super) fn ask(
        self: &Arc<Self>,
        host: HostId,
        request: Request,
    ) -> BoxFuture<'static, Result<Reply, PeerFailure>> {
        let peers = self.clone();
        Box::pin(async move {
            let context = &peers.context;
            if host == context.me() {
                return peers.answer(host, request).await;
            }
            let message = PeerRequest::Feed(request.to_bytes());
            let timeout = context.live.duration(Setting::ReadTimeout);
            let deadline = Deadline(context.now().after(timeout));
            let reply = match context.calls.ask_peer(host, message, deadline).await? {
                PeerReply::Feed(reply) => Reply::parse(&reply),
                _ => None,
            };
            let reply = reply.ok_or_else(|| PeerFailure::corrupt("malformed change feed reply"))?;
            // A change must not be published before the TRUNCATE that precedes it.
            if !ProtocolBug::IgnoreNewerEpoch.is_injected() {
                peers
                    .metadata_service
                    .wait_for_plan_epoch(host, reply.epoch, None)
                    .await?;
            }
            Ok(reply)
        })
    }

    pub(super) fn barrier_request(&self, table: TableId) -> Request {
        Request {
            epoch: self.context.epoch(),
            barrier: Some(table),
            ..Request::default()
        }
    }

    /// Answers an encoded request from a peer.
    pub(crate) async fn handle(
        &self,
        from: HostId,
        request: Bytes,
    ) -> Result<PeerReply, PeerFailure> {
        let request = Request::parse(&request)
            .ok_or_else(|| PeerFailure::corrupt("malformed change feed request"))?;
        let query = request.pulls.first().and_then(|pull| pull.query);
        let Some(fetch) = query.filter(|query| stub::is_fetch(*query)) else {
            return Ok(PeerReply::Feed(
                self.answer(from, request).await?.to_bytes(),
            ));
        };
        let context = &self.context;
        let timeout = context.live.duration(Setting::ReadTimeout) / 2;
        let permit = self
            .fetches
            .enter_within(&context.world, fetch.bytes_max as usize, timeout)
            .await
            .map_err(|busy| {
                PeerFailure::new(busy.reason, "the replica is sending other large changes")
            })?;
        Ok(PeerReply::Feed(Bytes::from_owner(FetchReply {
            bytes: self.answer(from, request).await?.to_bytes(),
            _permit: permit,
        })))
    }

    pub(super) async fn answer(
        &self,
        from: HostId,
        request: Request,
    ) -> Result<Reply, PeerFailure> {
        let context = &self.context;
        self.metadata_service
            .wait_for_plan_epoch(from, request.epoch, None)
            .await?;
        for announced in request.heads {
            self.heads.note(
                (announced.log, announced.stream),
                announced.head.as_of(unix_micros(&context.clock)),
                context.now(),
            );
        }
        let extension = &request.extension.0;
        for stream in &extension.wakeups {
            self.heads.note_wakeup(*stream, from, context.now());
        }
        if !extension.wakeups.is_empty() {
            self.heads.woken.notify_one();
        }
        let mut releases = Vec::new();
        for pull in &request.pulls {
            let log = context.peek().feed_of(pull.table).map(|feed| feed.log);
            if let Some(log) = log {
                self.heads
                    .note_pull((log, pull.outbox.stream), from, context.now());
            }
            if !pull.release.is_empty() {
                releases.push(
                    self.outboxes
                        .release(pull.table, Entry::of_release(pull.outbox, &pull.release)),
                );
            }
        }
        // The changes are offered again in a later pass. Doing so now would look like a backlog, and cause a busy loop.
        if join_all(releases).await.iter().any(Result::is_err) {
            return Ok(Reply::default());
        }
        let mut reply = Reply::default();
        let mut bytes = 0;
        for pull in &request.pulls {
            reply.offers.push(self.offer(pull, &mut bytes).await);
        }
        if let Some(table) = request.barrier {
            if request.precedes_scan {
                self.late_writes.check_delivered(table).await?;
            }
            self.replica.sync_log().await?;
            reply.is_drained = self.is_drained(table).await?;
            if !request.precedes_scan && context.fence.covers(table) {
                return Err(PeerFailure::new(
                    FailureReason::Unknown,
                    "this replica is fenced",
                )); // FN1
            }
        }
        if !extension.surveyed.is_empty() {
            reply.copies_since.0 = self.surveys.copies_since(&extension.surveyed).await;
            let tables = extension.surveyed.iter();
            reply.repairs.0 = tables
                .map(|table| self.surveys.repairs_of(*table))
                .collect();
        }
        reply.epoch = context.epoch();
        Ok(reply)
    }

    /// Reads one outbox, unless the reply has enough `bytes`.
    async fn offer(&self, pull: &Pull, bytes: &mut usize) -> Option<Offer> {
        let context = &self.context;
        let query = pull.query?;
        let log = context
            .cluster
            .with_metadata(|metadata| Some(metadata.feed_of(pull.table)?.log))?;
        if *bytes >= REPLY_PAGES * query.bytes_max as usize {
            return None;
        }
        let _permit = self.outbox_reads.acquire().await.ok()?;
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
            wants_head: self
                .heads
                .take_request((log, pull.outbox.stream), query.horizon),
        })
    }

    async fn is_drained(&self, table: TableId) -> Result<bool, EngineError> {
        let engine = self.context.engine();
        let feed = self.context.peek().feed_of(table).map(|feed| feed.id.epoch);
        // Even the smallest page has a whole change.
        let _permit = self.outbox_reads.acquire().await;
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
}
