//! Publishes the changes of the streams whose log partition this node leads.
//!
//! A *pass* asks every live node for its outboxes, with one message for all streams. Each stream then appends on its own,
//! and skips passes until it has finished. Two sequencers for one stream are slower, but correct (**CF3**).

use super::FeedService;
use super::log::Log;
use super::status::blocker;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use futures_util::future::{BoxFuture, Either, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_cluster::Metadata;
use quorate_data::outbox::{OutboxId, OutboxQuery};
use quorate_engine::Engine;
use quorate_feed::{
    Announcement, Appender, Batch, ChangeId, Collector, Head, Pull, Reply, Request, Takeover,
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
}

enum Event {
    Replied {
        host: HostId,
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
pub(crate) struct Sequencer<W: World> {
    service: Arc<FeedService<W>>,
    streams: BTreeMap<Key, Stream>,
    /// One for each local outbox that has changes.
    takeovers: BTreeMap<Key, Takeover>,
    running: FuturesUnordered<BoxFuture<'static, Event>>,
    /// The nodes that have a request, with the start of its pass. They get no other until they have answered.
    asked: BTreeMap<HostId, Monotonic>,
    pass_started: Monotonic,
    has_backlog: bool,
    unannounced: Vec<Announcement>,
    last_logged: Option<Monotonic>,
}

impl<W: World> Sequencer<W> {
    /// Runs until the node stops.
    pub(crate) async fn run(service: Arc<FeedService<W>>) {
        let context = service.context.clone();
        let mut sequencer = Self {
            service,
            streams: BTreeMap::new(),
            takeovers: BTreeMap::new(),
            running: FuturesUnordered::new(),
            asked: BTreeMap::new(),
            pass_started: context.now(),
            has_backlog: false,
            unannounced: Vec::new(),
            last_logged: None,
        };
        while !context.requests.is_stopping() {
            let last_change = context.last_change();
            if sequencer.running.is_empty() && context.peek().feeds.by_table.is_empty() {
                sequencer.streams.clear();
                context.change_after(last_change).await;
                continue;
            }
            let timer = pin!(context.world.sleep(sequencer.act()));
            if sequencer.running.is_empty() {
                timer.await;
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
            && blocker(log.service, log.metadata, log.base, log.feed, stream).is_none()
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

    /// Updates the streams that this node leads, and returns them.
    fn follow_leadership(&mut self, metadata: &Arc<Metadata>) -> Vec<Key> {
        let mut led = self.neglected_streams(metadata);
        for table in metadata.feeds.by_table.keys() {
            if let Some(log) = Log::of(&self.service, metadata, *table) {
                let streams = (0..log.feed.id.streams).filter(|stream| self.leads(&log, *stream));
                led.extend(streams.map(|stream| (*table, log.feed.id.outbox(stream))));
            }
        }
        self.streams
            .retain(|key, stream| led.contains(key) || stream.appender.is_none());
        for key in &led {
            self.streams.entry(*key).or_insert_with(|| Stream {
                collector: Collector::default(),
                appender: Some(Appender::default()),
                failures: 0,
                paused_until: Monotonic::default(),
            });
        }
        led.into_iter().collect()
    }

    fn start_pass(&mut self, metadata: &Arc<Metadata>, now: Monotonic) {
        self.pass_started = now;
        self.has_backlog = false;
        let mut keys = self.follow_leadership(metadata);
        if keys.is_empty() {
            return;
        }
        // A full reply omits the last streams.
        let first = self.service.context.world.random() as usize % keys.len();
        keys.rotate_left(first);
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
        for host in hosts {
            if self.asked.contains_key(&host) {
                continue;
            }
            let pulls = keys.iter().filter_map(|&(table, outbox)| {
                let stream = self.streams.get_mut(&(table, outbox))?;
                let is_skipped = ProtocolBug::PullFromReplicasOnly.is_injected()
                    && !is_replica(metadata, host, (table, outbox));
                let is_ready = stream.appender.is_some()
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
                epoch: metadata.epoch,
                pulls: pulls.collect(),
                ..Request::default()
            };
            let streams = request
                .pulls
                .iter()
                .map(|pull| (pull.table, pull.outbox))
                .collect();
            self.asked.insert(host, now);
            self.running.push(
                self.service
                    .ask(host, request)
                    .map(move |reply| Event::Replied {
                        host,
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
                metadata.has_read_quorums(table, tokens, has, context.liveness_for(table))
            };
            // A failed append leaves its bodies behind, and may have timed out because of its size.
            let changes_max = changes_max >> stream.failures.min(8);
            if let Some(mut batch) = stream.collector.take_batch(changes_max, is_quorum)
                && let Some(appender) = stream.appender.take()
            {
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
                .spawn(self.service.ask(host, request.clone()).map(drop));
        }
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Replied {
                host,
                streams,
                reply,
            } => {
                self.asked.remove(&host);
                for (key, offer) in streams.iter().zip(reply.unwrap_or_default().offers) {
                    if let (Some(stream), Some(offer)) = (self.streams.get_mut(key), offer) {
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
                    self.service.note(table, |activity| {
                        activity.last_error = Some((context.now(), error.to_string()));
                    });
                    let message = format!(
                        "cannot publish stream {} of the change feed of {}; will retry: {error}",
                        outbox.stream,
                        log.base.full_name()
                    );
                    context.log_wait(&mut self.last_logged, message);
                }
            }
        }
        stream.collector.on_finished(batch, result.is_ok());
        stream.appender = Some(appender);
    }
}

async fn append<W: World>(
    service: Arc<FeedService<W>>,
    metadata: Arc<Metadata>,
    key: Key,
    mut appender: Appender,
    batch: Batch,
) -> Event {
    let (table, outbox) = key;
    let log = Log::of(&service, &metadata, table).expect("the batch was taken under this metadata");
    let result = log.publish(outbox.stream, &mut appender, &batch).await;
    Event::Appended(Box::new(Appended {
        key,
        appender,
        batch,
        result,
    }))
}

fn is_replica(metadata: &Metadata, host: HostId, (table, outbox): Key) -> bool {
    metadata.feed_of(table).is_some_and(|feed| {
        let mut parts = metadata.parts_of(feed.id.tokens_of(outbox.stream));
        parts.any(|part| {
            metadata
                .replicas_in(table, part.end())
                .is_some_and(|set| set.contains(host))
        })
    })
}
