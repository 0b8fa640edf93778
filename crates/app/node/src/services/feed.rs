//! Runs change feeds. The decisions are made in [`quorate_feed`].
//!
//! `sequencer.rs` moves changes from the outboxes, which `outboxes.rs` serves, to the log, which `log.rs` reads and writes.
//! `wakeups.rs` tells it which streams need that. `limits.rs` and `large_changes.rs` bound its memory.
//! `consumer.rs` builds pages from the log, with the help of `base_reads.rs` and `late_writes.rs`.
//! `upkeep.rs` and `id_watermark.rs` have the periodic work.
//! `window.rs` reads the log for CQL clients, with the help of `lookback.rs` and `runs.rs`.
//! `replicas.rs` chooses consistency levels from the replicas that answer.
//! `status.rs` supplies metrics and reports.

mod base_reads;
pub(crate) mod consumer;
pub(crate) mod drain;
mod heads;
pub(crate) mod id_watermark;
mod large_changes;
mod late_writes;
mod limits;
pub(crate) mod log;
mod lookback;
pub(crate) mod outboxes;
mod repairs;
mod replicas;
mod runs;
pub(crate) mod sequencer;
pub(crate) mod status;
pub(crate) mod upkeep;
mod wakeups;
pub(crate) mod window;

use crate::World;
use crate::context::NodeContext;
use crate::context::fence::write_liveness;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::batch_log::BatchReplayer;
use crate::coordinator::read_path::{Freshness, ReadRequest, Reader};
use crate::coordinator::recorder::Recorder;
use crate::coordinator::write_path::Writer;
use crate::membership::metadata_log::MetadataService;
use crate::replica::LocalReplica;
use crate::replica::acceptor::unix_micros;
use crate::services::lwt::LwtService;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_cluster::{Access, Metadata, Setting, TableSchema};
use quorate_data::field::Field;
use quorate_data::outbox::OutboxId;
use quorate_data::{DataReply, Mutation, ReadCommand, ReadTarget};
use quorate_diagnostics::OutboxAge;
use quorate_engine::ReadOrigin;
use quorate_feed::{Reply, Request};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_types::sync::lock;
use quorate_types::{
    ConsistencyLevel, Deadline, HostId, Monotonic, ProtocolBug, RequestError, TableId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, Weak};

/// Publishes the changes of tables that have a feed, and serves their consumers.
pub(crate) struct FeedService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    replica: Arc<LocalReplica<W>>,
    writer: Arc<Writer<W>>,
    reader: Arc<Reader<W>>,
    lwt: Arc<LwtService<W>>,
    batch_replayer: Arc<BatchReplayer<W>>,
    pub(crate) heads: heads::Heads,
    limits: limits::PublishLimits,
    summaries: Mutex<lookback::SummaryCache>,
    runs: Mutex<runs::RunCache>,
    activity: Mutex<BTreeMap<TableId, Activity>>,
}

/// This node's work for one feed since it started.
#[derive(Debug, Clone, Default)]
pub(crate) struct Activity {
    /// The changes that it has appended to the log.
    pub(crate) published: u64,
    /// The changes that it has sent to consumers.
    pub(crate) delivered: u64,
    /// The `delivered_micros` of its subscriptions.
    pub(crate) consumers: Vec<Weak<AtomicU64>>,
    /// The ages of its outboxes that have changes.
    outbox_ages: BTreeMap<OutboxId, OutboxAge>,
    /// The time and the text of the latest error of a stream that keeps failing.
    last_error: Option<(Monotonic, String)>,
    last_loss: Option<Arc<late_writes::LastLoss>>,
}

impl<W: World> FeedService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        replica: &Arc<LocalReplica<W>>,
        writer: &Arc<Writer<W>>,
        reader: &Arc<Reader<W>>,
        lwt: &Arc<LwtService<W>>,
        batch_replayer: &Arc<BatchReplayer<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            writer: writer.clone(),
            reader: reader.clone(),
            lwt: lwt.clone(),
            batch_replayer: batch_replayer.clone(),
            heads: heads::Heads::default(),
            limits: limits::PublishLimits::default(),
            summaries: Mutex::default(),
            runs: Mutex::default(),
            activity: Mutex::default(),
        })
    }

    fn note(&self, table: TableId, update: impl FnOnce(&mut Activity)) {
        update(lock(&self.activity).entry(table).or_default());
    }

    fn now_micros(&self) -> u64 {
        unix_micros(&self.context)
    }

    fn deadline(&self, timeout: Setting) -> Deadline {
        Deadline(
            self.context
                .now()
                .after(self.context.live.duration(timeout)),
        )
    }

    /// Sends a request to a node, which may be this one. Afterwards this node has the epoch of the reply.
    fn ask(
        self: &Arc<Self>,
        host: HostId,
        request: Request,
    ) -> BoxFuture<'static, Result<Reply, PeerFailure>> {
        let service = self.clone();
        Box::pin(async move {
            let context = &service.context;
            if host == context.me() {
                return outboxes::answer(&service, host, request).await;
            }
            let message = PeerRequest::Feed(request.to_bytes());
            let reply = match context
                .ask_peer(host, message, service.deadline(Setting::ReadTimeout))
                .await?
            {
                PeerReply::Feed(reply) => Reply::parse(&reply),
                _ => None,
            };
            let reply = reply.ok_or_else(|| PeerFailure::corrupt("malformed change feed reply"))?;
            // A change must not be published before the TRUNCATE that precedes it.
            if !ProtocolBug::IgnoreNewerEpoch.is_injected() {
                service
                    .metadata_service
                    .wait_for_plan_epoch(host, reply.epoch, None)
                    .await?;
            }
            Ok(reply)
        })
    }

    /// Returns a command that reads about `reply_bytes` of a target. Its slices must still be set.
    fn command(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        target: ReadTarget,
        reply_bytes: u32,
    ) -> ReadCommand {
        ReadCommand::all_of(
            (table.id, metadata.epoch),
            target,
            self.context.clock.now_in_seconds(),
            reply_bytes,
        )
        .for_client(u32::MAX)
    }

    fn read<'a>(
        &'a self,
        metadata: &Arc<Metadata>,
        table: &Arc<TableSchema>,
        level: ConsistencyLevel,
        command: ReadCommand,
    ) -> BoxFuture<'a, Result<DataReply, RequestError>> {
        let timeout = match command.target {
            ReadTarget::Partition(_) => Setting::ReadTimeout,
            _ => Setting::RangeTimeout,
        };
        let request = ReadRequest {
            metadata: metadata.clone(),
            table: table.clone(),
            level,
            origin: ReadOrigin::Node,
            started: self.context.now(),
            deadline: self.deadline(timeout),
            wants_receipt: false,
            nearest: None,
            recorder: Recorder::default(),
            freshness: Freshness::default(),
        };
        Box::pin(async move { Ok(self.reader.read(&request, command).await?.0) })
    }

    /// Sends a late write to the live replicas of its partition, and waits for a write quorum of a datacenter or of the
    /// cluster.
    async fn write_late(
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
        let deadline = self.deadline(Setting::WriteTimeout);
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
            if write_liveness(&self.context, mutation.table)(replica.host_id) {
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
}
