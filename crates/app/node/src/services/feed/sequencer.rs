//! Publishes the changes of the streams whose log partition this node leads.
//!
//! A *pass* asks the live nodes that may hold changes for their outboxes, with one message for all streams that are not idle.
//! Each stream then appends on its own, and skips passes until it has finished. Two sequencers for one stream are slower, but
//! correct (**CF3**).

use super::FeedService;
use super::log::Log;
use super::wakeups::{WakeupSender, replicas_of};
use crate::World;
use crate::context::peer_calls::PeerFailure;
use futures_util::future::{BoxFuture, Either, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_cluster::{Level, Metadata};
use quorate_data::outbox::{OutboxId, OutboxQuery};
use quorate_engine::prelude::*;
use quorate_feed::{
    Announcement, Appender, Batch, ChangeId, Collector, Head, Holders, PageBudget, Pull, Reply,
    Request, Takeover,
};
use quorate_types::{Epoch, HostId, Monotonic, ProtocolBug, RequestError, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The interval between passes, unless there is a backlog.
const PASS_INTERVAL: Duration = Duration::from_millis(200);
/// The time after which a pass proceeds with a read quorum.
const QUORUM_DELAY: Duration = Duration::from_millis(100);
/// The distance of the horizon from the present, which is the clock skew that keeps changes in order.
pub(super) const SKEW_MICROS: u64 = 50_000;
/// A change whose ID is further ahead than this is published at once.
const FUTURE_MICROS: u64 = 30_000_000;
/// The size of one stream's pages from all nodes together, and the limits of a single page.
const PAGES_BYTES: u32 = 4 << 20;
const PAGE_BYTES_MIN: u32 = 64 << 10;
const PAGE_BYTES_MAX: u32 = 1 << 20;
/// The number of failures in a row from which a stream pauses and is reported.
const PROMPT_RETRIES: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A base table and the outbox of one of its streams.
type Key = (TableId, OutboxId);

struct Stream {
    collector: Collector,
    /// Absent while an append runs.
    appender: Option<Appender>,
    failures: u32,
    paused_until: Monotonic,
    holders: Holders,
    /// The nodes whose wakeups lasted at the start of the pass.
    wakers: Vec<HostId>,
    /// The first of the passes at whose start the collector had changes.
    has_pages_since: Option<Monotonic>,
    /// The size of the pages from which the running append was made.
    batch_bytes: usize,
}

impl Stream {
    fn new() -> Self {
        Self {
            collector: Collector::default(),
            appender: Some(Appender::default()),
            failures: 0,
            paused_until: Monotonic::default(),
            holders: Holders::default(),
            wakers: Vec::new(),
            has_pages_since: None,
            batch_bytes: 0,
        }
    }
}

enum Event {
    Replied {
        host: HostId,
        /// The epoch of the pass.
        epoch: Epoch,
        streams: Vec<Key>,
        reply: Result<Reply, PeerFailure>,
    },
    Appended(Box<Appended>),
}

struct Appended {
    key: Key,
    appender: Appender,
    batch: Batch,
    result: Result<Option<Head>, RequestError>,
}

/// The state of the background job.
pub(super) struct Sequencer<W: World> {
    service: Arc<FeedService<W>>,
    streams: BTreeMap<Key, Stream>,
    /// One for each local outbox that has changes.
    takeovers: BTreeMap<Key, Takeover>,
    wakeups: WakeupSender,
    running: FuturesUnordered<BoxFuture<'static, Event>>,
    /// The nodes that have a request, with the start of its pass. They get no other until they have answered.
    asked: BTreeMap<HostId, Monotonic>,
    pass_started: Monotonic,
    /// Whether the last pass had no stream.
    is_idle: bool,
    has_backlog: bool,
    unannounced: Vec<Announcement>,
    last_logged: Option<Monotonic>,
}

impl<W: World> Sequencer<W> {
    /// Runs until the node stops.
    pub(super) async fn run(service: Arc<FeedService<W>>) {
        let context = service.context.clone();
        let mut sequencer = Self {
            service: service.clone(),
            streams: BTreeMap::new(),
            takeovers: BTreeMap::new(),
            wakeups: WakeupSender::default(),
            running: FuturesUnordered::new(),
            asked: BTreeMap::new(),
            pass_started: context.now(),
            is_idle: true,
            has_backlog: false,
            unannounced: Vec::new(),
            last_logged: None,
        };
        while !context.requests.is_stopping() {
            let last_change = context.changes.last();
            if sequencer.running.is_empty() && context.peek().feeds.by_table.is_empty() {
                sequencer.streams.clear();
                context.changes.after(last_change).await;
                continue;
            }
            let timer = pin!(context.world.sleep(sequencer.act()));
            if sequencer.running.is_empty() {
                // The change behind a wakeup has already waited for up to one interval on its replica.
                let woken = pin!(service.heads.woken.notified());
                let is_woken = matches!(select(timer, woken).await, Either::Right(_));
                sequencer.has_backlog |= is_woken && sequencer.is_idle;
            } else if let Either::Left((Some(event), _)) =
                select(sequencer.running.next(), timer).await
            {
                sequencer.on_event(event);
            }
        }
    }

    /// Starts the work that is due, and returns the time until more is due.
    fn act(&mut self) -> Duration {
        let now = self.service.context.now();
        let metadata = self.service.context.current_metadata();
        let elapsed = now.since(self.pass_started);
        if elapsed < QUORUM_DELAY
            && self
                .asked
                .values()
                .any(|started| *started == self.pass_started)
        {
            return QUORUM_DELAY.saturating_sub(elapsed);
        }
        self.start_appends(&metadata);
        let is_appending = self.running.len() > self.asked.len();
        if elapsed >= PASS_INTERVAL || self.has_backlog && !is_appending {
            self.announce(&metadata);
            self.start_pass(&metadata, now);
            return QUORUM_DELAY;
        }
        if !is_appending {
            self.announce(&metadata);
        }
        PASS_INTERVAL.saturating_sub(elapsed)
    }

    fn live_nodes(&self, metadata: &Metadata) -> Vec<HostId> {
        let is_up = self.service.context.liveness_check();
        metadata
            .present_nodes()
            .map(|node| node.host_id)
            .filter(|host| is_up(*host))
            .collect()
    }

    /// Returns whether this node is the sequencer of a stream: it reaches enough replicas, and hears from no predecessor. The
    /// log's healthy replicas come first. Any other node steps in only for its own consumers.
    fn leads(&self, log: &Log<'_, W>, stream: u8) -> bool {
        let context = &self.service.context;
        let heads = &self.service.heads;
        let is_up = context.liveness_for(log.feed.log);
        let mut line = log.voters_of(stream);
        line.retain(|host| is_up(*host));
        line.sort_by_cached_key(|host| {
            context.health.is_impaired(*host) || context.silence.contains(*host)
        });
        let rank = line.iter().position(|host| *host == context.me());
        line.truncate(rank.unwrap_or(usize::MAX));
        let id = log.stream_id(stream);
        heads.is_turn(id, line, context.now())
            && (rank.is_some() || is_up(context.me()) && heads.is_awaited(id, context.now()))
            && log
                .service
                .status
                .blocker(log.metadata, log.base, log.feed, stream)
                .is_none()
    }

    /// Returns the streams whose local outbox no sequencer empties.
    fn neglected_streams(&mut self, metadata: &Metadata) -> BTreeSet<Key> {
        let context = &self.service.context;
        let mut earlier = std::mem::take(&mut self.takeovers);
        let mut neglected = BTreeSet::new();
        for (table, feed) in &metadata.feeds.by_table {
            for summary in context.engine().outboxes(*table) {
                if summary.outbox.feed != feed.id.epoch || context.fence.covers(*table) {
                    continue;
                }
                let key = (*table, summary.outbox);
                let horizon = self
                    .service
                    .heads
                    .last_horizon((feed.log, summary.outbox.stream));
                let mut takeover = earlier.remove(&key).unwrap_or_default();
                if takeover.is_due(summary.oldest_micros, horizon, context.now()) {
                    neglected.insert(key);
                }
                self.takeovers.insert(key, takeover);
            }
        }
        neglected
    }

    /// Sends this node's wakeups, and updates the streams that it leads. Returns those that are not idle.
    fn follow_leadership(&mut self, metadata: &Arc<Metadata>, now: Monotonic) -> Vec<Key> {
        let neglected = self.neglected_streams(metadata);
        let has_wakeups = metadata.level >= Level::FEED_WAKEUPS;
        if has_wakeups {
            let has_changes = |table, outbox| self.takeovers.contains_key(&(table, outbox));
            self.wakeups.send(&self.service, metadata, has_changes);
        }
        let mut led = Vec::new();
        let mut earlier = std::mem::take(&mut self.streams);
        for table in metadata.feeds.by_table.keys() {
            let Some(log) = Log::of(&self.service, metadata, *table) else {
                continue;
            };
            for number in 0..log.feed.id.streams {
                let outbox = log.feed.id.outbox(number);
                let key = (*table, outbox);
                let wakers = if has_wakeups {
                    self.service.heads.wakers(log.stream_id(number), now)
                } else {
                    Vec::new()
                };
                if has_wakeups && wakers.is_empty() {
                    // The cached head saves the next append a Paxos round.
                    if let Some(mut stream) = earlier.remove(&key) {
                        stream.collector.discard_pages();
                        self.streams.insert(key, stream);
                    }
                } else if self.leads(&log, number) || neglected.contains(&key) {
                    let mut stream = earlier.remove(&key).unwrap_or_else(Stream::new);
                    stream.wakers = wakers;
                    if has_wakeups {
                        // The successors must hear from the sequencer, even if they have none of its partitions.
                        stream.holders.on_pass(metadata.epoch, || {
                            let mut hosts = replicas_of(metadata, *table, outbox);
                            hosts.extend(log.voters_of(number));
                            hosts
                        });
                    }
                    self.streams.insert(key, stream);
                    led.push(key);
                }
            }
        }
        earlier.retain(|_, stream| stream.appender.is_none());
        self.streams.append(&mut earlier);
        led
    }

    /// Returns the streams of a pass in the order in which nodes serve them, each with whether it may get pages.
    fn admit(&mut self, mut keys: Vec<Key>, now: Monotonic) -> Vec<(Key, bool)> {
        let mut budget = PageBudget { held_bytes: 0 };
        for stream in self.streams.values_mut() {
            let page_bytes = stream.collector.bytes();
            budget.held_bytes += page_bytes + stream.batch_bytes;
            stream.has_pages_since =
                (page_bytes > 0).then_some(stream.has_pages_since.unwrap_or(now));
        }
        for stream in self.streams.values_mut() {
            let is_overdue = |since: &mut Monotonic| budget.discards(now.since(*since));
            if stream.has_pages_since.take_if(is_overdue).is_some() {
                stream.collector.discard_pages();
            }
        }
        let has_pages = |key: &Key| {
            let stream = self.streams.get(key);
            stream.is_some_and(|stream| stream.has_pages_since.is_some())
        };
        // A full reply omits the last streams.
        let first = self.service.context.world.random() as usize % keys.len();
        keys.rotate_left(first);
        keys.sort_by_cached_key(|key| !has_pages(key));
        keys.into_iter()
            .map(|key| (key, budget.admits(has_pages(&key))))
            .collect()
    }

    fn start_pass(&mut self, metadata: &Arc<Metadata>, now: Monotonic) {
        self.pass_started = now;
        self.has_backlog = false;
        let keys = self.follow_leadership(metadata, now);
        self.is_idle = keys.is_empty();
        if self.is_idle {
            return;
        }
        let keys = self.admit(keys, now);
        let hosts = self.live_nodes(metadata);
        let now_micros = self.service.now_micros();
        let future = now_micros + FUTURE_MICROS;
        let query = OutboxQuery {
            horizon: if ProtocolBug::NoHorizon.is_injected() {
                future
            } else {
                now_micros.saturating_sub(SKEW_MICROS)
            },
            future,
            bytes_max: (PAGES_BYTES / hosts.len().max(1) as u32)
                .clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX),
        };
        let epoch = metadata.epoch;
        for host in hosts {
            if self.asked.contains_key(&host) {
                continue;
            }
            let pulls = keys.iter().filter_map(|&((table, outbox), is_admitted)| {
                let stream = self.streams.get_mut(&(table, outbox))?;
                if !stream.holders.includes(host) && !stream.wakers.contains(&host) {
                    return None;
                }
                let is_skipped = ProtocolBug::PullFromReplicasOnly.is_injected()
                    && !replicas_of(metadata, table, outbox).contains(&host);
                let is_ready = is_admitted
                    && stream.appender.is_some()
                    && stream.paused_until <= now
                    && stream.collector.wants_page(host);
                Some(Pull {
                    table,
                    outbox,
                    release: stream.collector.take_release(host),
                    query: (is_ready && !is_skipped).then_some(query),
                })
            });
            let request = Request {
                epoch,
                pulls: pulls.collect(),
                ..Request::default()
            };
            if request.pulls.is_empty() {
                continue;
            }
            let streams = request
                .pulls
                .iter()
                .map(|pull| (pull.table, pull.outbox))
                .collect();
            self.asked.insert(host, now);
            self.running.push(
                self.service
                    .peers
                    .ask(host, request)
                    .map(move |reply| Event::Replied {
                        host,
                        epoch,
                        streams,
                        reply,
                    })
                    .boxed(),
            );
        }
    }

    fn start_appends(&mut self, metadata: &Arc<Metadata>) {
        let context = &self.service.context;
        // The IDs of an append, and those of the earlier one that its round may repeat, must fit into a mutation.
        let changes_max = (context.config.mutation_bytes_max / 256).min(1 << 14);
        for (&key, stream) in &mut self.streams {
            let (table, outbox) = key;
            let (Some(log), Some(appender)) =
                (Log::of(&self.service, metadata, table), &stream.appender)
            else {
                continue;
            };
            stream.collector.on_id_watermark(log.feed.id_watermark);
            let has_truncated = appender
                .head()
                .map_or(Epoch::NONE, |head| head.truncation.epoch)
                >= log.truncated();
            if log.feed.id.epoch != outbox.feed || has_truncated && stream.collector.skip_if_idle()
            {
                continue;
            }
            let tokens = log.feed.id.tokens_of(outbox.stream);
            let is_quorum = |has: &dyn Fn(HostId) -> bool| {
                metadata.topology().has_read_quorums(
                    table,
                    tokens,
                    has,
                    context.liveness_for(table),
                )
            };
            // A failed append may have timed out because of its size.
            let changes_max = changes_max >> stream.failures.min(8);
            let page_bytes = stream.collector.bytes();
            if let Some(mut batch) = stream.collector.take_batch(changes_max, is_quorum)
                && let Some(appender) = stream.appender.take()
            {
                stream.batch_bytes = page_bytes;
                stream.has_pages_since = None;
                if log.has_range_down(outbox.stream) {
                    // CF4: the other ranges go on, but the stream is not complete up to any new time.
                    batch.horizon = ChangeId::default();
                }
                self.running.push(
                    append(self.service.clone(), metadata.clone(), key, appender, batch).boxed(),
                );
            }
        }
    }

    fn announce(&mut self, metadata: &Metadata) {
        if self.unannounced.is_empty() {
            return;
        }
        let request = Request {
            heads: std::mem::take(&mut self.unannounced),
            ..Request::default()
        };
        for host in self.live_nodes(metadata) {
            // A node that misses this reads the heads itself.
            self.service
                .context
                .world
                .spawn(self.service.peers.ask(host, request.clone()).map(drop));
        }
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Replied {
                host,
                epoch,
                streams,
                reply,
            } => {
                self.asked.remove(&host);
                for (key, offer) in streams.iter().zip(reply.unwrap_or_default().offers) {
                    if let (Some(stream), Some(offer)) = (self.streams.get_mut(key), offer) {
                        stream.holders.on_page(host, epoch, &offer.page);
                        stream.collector.on_offer(host, offer);
                    }
                }
            }
            Event::Appended(appended) => self.on_appended(*appended),
        }
    }

    fn on_appended(&mut self, appended: Appended) {
        let Appended {
            key: key @ (table, outbox),
            mut appender,
            batch,
            result,
        } = appended;
        let context = &self.service.context;
        let metadata = context.current_metadata();
        let log =
            Log::of(&self.service, &metadata, table).filter(|log| log.feed.id.epoch == outbox.feed);
        let (Some(stream), Some(log)) = (self.streams.get_mut(&key), log) else {
            self.streams.remove(&key);
            return;
        };
        match &result {
            Ok(head) => {
                stream.failures = 0;
                self.has_backlog |= batch.has_backlog;
                self.unannounced.extend(head.map(|head| Announcement {
                    log: log.feed.log,
                    stream: outbox.stream,
                    head,
                }));
            }
            Err(error) => {
                appender.on_failed(&batch);
                stream.failures = stream.failures.saturating_add(1);
                if stream.failures >= PROMPT_RETRIES {
                    stream.paused_until = context.now().after(RETRY_PAUSE);
                    self.service.status.note(table, |activity| {
                        activity.last_error = Some((context.now(), error.to_string()));
                    });
                    let message = format!(
                        "cannot publish stream {} of the change feed of {}; will retry: {error}",
                        outbox.stream,
                        log.base.full_name()
                    );
                    context.status.log_wait(&mut self.last_logged, message);
                }
            }
        }
        stream.collector.on_finished(batch, result.is_ok());
        stream.batch_bytes = 0;
        stream.appender = Some(appender);
    }
}

async fn append<W: World>(
    service: Arc<FeedService<W>>,
    metadata: Arc<Metadata>,
    key: Key,
    mut appender: Appender,
    mut batch: Batch,
) -> Event {
    let (table, outbox) = key;
    let log = Log::of(&service, &metadata, table).expect("the batch was taken under this metadata");
    let result = log.publish(outbox.stream, &mut appender, &mut batch).await;
    Event::Appended(Box::new(Appended {
        key,
        appender,
        batch,
        result,
    }))
}

#[cfg(test)]
mod tests;
