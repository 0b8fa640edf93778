//! Runs change feeds. The decisions are made in [`quorate_feed`], and `crates/core/feed/README.md` has a map of the feature.
//!
//! [`FeedService`] constructs the parts, and has the steps that other services need. The sequencer and the consumers reach
//! it through a [`Log`](log::Log).

mod backlogs;
mod base_reads;
pub(crate) mod consumer;
mod custodian;
pub(crate) mod drain;
mod heads;
mod id_watermark;
mod late_writes;
mod limits;
pub(crate) mod log;
pub(crate) mod log_table;
mod lookback;
mod losses;
mod metrics;
mod outboxes;
mod peers;
mod records;
mod repairs;
mod runs;
mod sequencer;
mod status;
mod surveys;
mod upkeep;
mod wakeups;
mod window;

use crate::World;
use crate::context::NodeContext;
use crate::context::world::BlobError;
use crate::coordinator::batch_log::BatchReplayer;
use crate::coordinator::read_path::{Freshness, ReadRequest, Reader};
use crate::coordinator::recorder::Recorder;
use crate::coordinator::write_path::Writer;
use crate::membership::metadata_log::MetadataService;
use crate::metrics::{MetricSource, Samples};
use crate::replica::LocalReplica;
use crate::replica::acceptor::unix_micros;
use crate::replica::storage_error::StorageError;
use crate::services::lwt::LwtService;
use crate::services::movement::LeaveListener;
use crate::services::recovery::LossListener;
use consumer::waiter::PageWaiter;
use custodian::Custodian;
use drain::OutboxDrain;
use futures_util::future::BoxFuture;
use heads::Heads;
use id_watermark::IdWatermarks;
use late_writes::LateWrites;
use losses::LossNotes;
use outboxes::Outboxes;
use peers::FeedPeers;
use quorate_cluster::{Metadata, Setting, TableSchema};
use quorate_data::{DataReply, ReadCommand, ReadTarget};
use quorate_diagnostics::{FeedReport, ReportQuery};
use quorate_engine::ReadOrigin;
use quorate_types::{ConsistencyLevel, Deadline, Monotonic, RequestError, TableId};
use records::FeedRecords;
use sequencer::Sequencer;
use status::FeedStatus;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use surveys::SurveyResponder;
use upkeep::FeedUpkeep;

/// The pause after a failed handover.
const HANDOVER_PAUSE: Duration = Duration::from_secs(1);

/// Publishes the changes of tables that have a feed, and serves their consumers.
pub(crate) struct FeedService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    replica: Arc<LocalReplica<W>>,
    writer: Arc<Writer<W>>,
    reader: Arc<Reader<W>>,
    lwt: Arc<LwtService<W>>,
    pub(crate) peers: Arc<FeedPeers<W>>,
    pub(crate) drain: Arc<OutboxDrain<W>>,
    pub(crate) waiter: Arc<PageWaiter<W>>,
    heads: Arc<Heads>,
    status: Arc<FeedStatus<W>>,
    outboxes: Arc<Outboxes<W>>,
    late_writes: Arc<LateWrites<W>>,
    losses: Arc<LossNotes>,
    records: Arc<FeedRecords<W>>,
    upkeep: Arc<FeedUpkeep<W>>,
    limits: limits::PublishLimits,
    summaries: Mutex<lookback::SummaryCache>,
    runs: Mutex<runs::RunCache>,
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
        let heads = Arc::new(Heads::default());
        let losses = Arc::new(LossNotes::default());
        let status = FeedStatus::new(context);
        let late_writes = LateWrites::new(context, writer, batch_replayer);
        let outboxes = Outboxes::new(context, replica, &late_writes);
        let records = FeedRecords::new(context, metadata_service, &losses);
        let surveys = SurveyResponder::new(context, replica, &late_writes, &losses);
        let peers = FeedPeers::new(
            context,
            metadata_service,
            replica,
            &heads,
            &outboxes,
            &late_writes,
            &surveys,
        );
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            writer: writer.clone(),
            reader: reader.clone(),
            lwt: lwt.clone(),
            drain: OutboxDrain::new(context, &peers, &status),
            waiter: PageWaiter::new(context, metadata_service, &heads),
            upkeep: FeedUpkeep::new(context, &heads, &status, &outboxes, &late_writes),
            peers,
            heads,
            status,
            outboxes,
            late_writes,
            losses,
            records,
            limits: limits::PublishLimits::default(),
            summaries: Mutex::default(),
            runs: Mutex::default(),
        })
    }

    /// Notes whether the previous run may have lost changes. It must precede the opening of the lag state.
    pub(crate) async fn before_start(&self) {
        self.records.note_unsynced_stop().await;
    }

    /// Starts the jobs that must run while the node joins.
    pub(crate) fn start_publishing(self: &Arc<Self>) {
        let jobs = self.context.jobs();
        jobs.spawn("feed sequencer", self, Sequencer::run);
        jobs.spawn("feed outboxes", &self.upkeep, FeedUpkeep::watch_outboxes);
    }

    /// Starts the jobs of a node that has joined.
    pub(crate) fn start_maintenance(self: &Arc<Self>) {
        let jobs = self.context.jobs();
        jobs.spawn("feed records", &self.records, FeedRecords::run);
        jobs.spawn("feed cleanup", &self.upkeep, FeedUpkeep::remove_old_data);
        jobs.spawn("feed ID watermarks", self, IdWatermarks::run);
        jobs.spawn("feed consumers", self, Custodian::run);
    }

    /// Returns this node's part of the feeds' section of a report. `node` is the address under which it appears there.
    pub(crate) fn report(&self, query: &ReportQuery, node: &str) -> Vec<FeedReport> {
        let mut reports = self.status.reports(node);
        reports.retain(|feed| query.selects(&feed.keyspace, &feed.table));
        reports
    }

    fn now_micros(&self) -> u64 {
        unix_micros(&self.context.clock)
    }

    fn deadline(&self, timeout: Setting) -> Deadline {
        Deadline(
            self.context
                .now()
                .after(self.context.live.duration(timeout)),
        )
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
            service_level: None,
            wants_receipt: false,
            nearest: None,
            recorder: Recorder::default(),
            freshness: Freshness::default(),
        };
        Box::pin(async move { Ok(self.reader.read(&request, command).await?.0) })
    }
}

impl<W: World> LeaveListener for FeedService<W> {
    /// Tries once to hand over the outboxes. Later writes would overtake their changes while the node waits for
    /// `before_leave`.
    fn begin_leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _ = self.outboxes.hand_over().await;
        })
    }

    /// Hands over the outboxes until that succeeds, and records it.
    fn before_leave<'a>(&'a self, last_logged: &'a mut Option<Monotonic>) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            while let Err(error) = self.outboxes.hand_over().await {
                let message = format!(
                    "this node has left the ring and is still handing over unpublished changes; do not stop it yet: {error}"
                );
                self.context.status.log_wait(last_logged, message);
                self.context.world.sleep(HANDOVER_PAUSE).await;
                // The replicas may have changed.
                self.metadata_service.catch_up().await;
            }
            self.records.confirm_handover().await;
        })
    }
}

impl<W: World> LossListener for FeedService<W> {
    /// Discards the published changes of the fenced tables, and durably notes that unpublished ones may be lost.
    fn before_lifting_fence(&self) -> BoxFuture<'_, Result<(), StorageError>> {
        Box::pin(async move {
            let metadata = self.context.current_metadata();
            let mut tables: BTreeSet<TableId> = metadata.feeds.by_table.keys().copied().collect();
            tables.retain(|table| self.context.fence.covers(*table));
            self.outboxes.discard_published(&tables).await?;
            Ok(self.losses.note_loss(&self.context.world, tables).await?)
        })
    }

    /// Durably notes that a table may have lost unpublished changes, if it has a feed.
    fn note_loss(&self, table: TableId) -> BoxFuture<'_, Result<(), BlobError>> {
        Box::pin(async move {
            if self.context.peek().feed_of(table).is_none() {
                return Ok(());
            }
            let tables = BTreeSet::from([table]);
            self.losses.note_loss(&self.context.world, tables).await
        })
    }
}

impl<W: World> MetricSource for FeedService<W> {
    fn write_metrics(&self, samples: &mut Samples) {
        // No metric contains the node's address.
        metrics::write(&self.status.reports(""), samples);
    }
}

/// Waits until any table has had a feed.
async fn first_feed<W: World>(context: &NodeContext<W>) {
    let mut last_change = context.changes.last();
    while !context.peek().feeds.is_used {
        last_change = context.changes.after(last_change).await;
    }
}
