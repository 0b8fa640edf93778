//! Watches the named consumers of the feeds for which this node is the *custodian*: the first live replica of the consumers'
//! partition. It reports their lag, and [holds](quorate_feed::hold) the changes that they have not acknowledged. Two
//! custodians of one feed only repeat each other's writes.

use super::backlogs::{self, Need};
use super::log::{ConsumerRows, Log, Source};
use super::{FeedService, first_feed};
use crate::World;
use futures_util::future::join_all;
use quorate_cluster::Level;
use quorate_feed::Registry;
use quorate_feed::hold::is_due;
use quorate_types::{Monotonic, RequestError, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The number of streams whose segments are renewed at once. Each has up to two replies in memory.
const STREAMS_AT_ONCE: usize = 4;
/// The number of reads of a stream's segments after which the other streams and feeds get their turn.
const READS_PER_TURN: usize = 8;

/// The state of the background job.
pub(super) struct Custodian {
    /// For each log table without consumers, the time at which a quorum confirmed that.
    confirmed_empty_at: BTreeMap<TableId, Monotonic>,
    last_logged: Option<Monotonic>,
}

impl Custodian {
    /// Runs until the node stops.
    pub(super) async fn run<W: World>(service: Arc<FeedService<W>>) {
        let context = &service.context;
        first_feed(context).await;
        let mut custodian = Self {
            confirmed_empty_at: BTreeMap::new(),
            last_logged: None,
        };
        let mut has_more = false;
        loop {
            if !has_more {
                context.world.sleep(CHECK_INTERVAL).await;
            }
            has_more = custodian.check_feeds(&service).await;
        }
    }

    /// Returns whether more segments are due.
    async fn check_feeds<W: World>(&mut self, service: &Arc<FeedService<W>>) -> bool {
        let context = &service.context;
        let metadata = context.current_metadata();
        if metadata.level < Level::FEED_CONSUMERS {
            return false;
        }
        self.confirmed_empty_at
            .retain(|log, _| metadata.table_by_id(*log).is_some());
        let mut has_more = false;
        for table in metadata.feeds.by_table.keys() {
            let Some(log) = Log::of(service, &metadata, *table) else {
                continue;
            };
            let mut voters = log.voters_of(Registry::PARTITION).into_iter();
            if voters.find(|host| log.answers(log.feed.log, *host)) != Some(context.me()) {
                self.confirmed_empty_at.remove(&log.feed.log);
                service
                    .status
                    .note(*table, |activity| activity.named_consumers.clear());
                continue;
            }
            match Box::pin(self.check_feed(&log)).await {
                Ok(is_unfinished) => has_more |= is_unfinished,
                // The doctor reports missing nodes, and no change is at risk in a feed without consumers.
                Err(error)
                    if matches!(error, RequestError::Unavailable { .. })
                        || self.confirmed_empty_at.contains_key(&log.feed.log) => {}
                Err(error) => {
                    let message = format!(
                        "cannot check the named consumers of {}, or keep their changes; will retry: {error}",
                        log.base.full_name()
                    );
                    context.status.log_wait(&mut self.last_logged, message);
                }
            }
        }
        has_more
    }

    async fn check_feed<W: World>(&mut self, log: &Log<'_, W>) -> Result<bool, RequestError> {
        let rows = ConsumerRows { log };
        let now = log.service.context.now();
        // A feed without consumers needs no message. This replica can miss a new consumer, so a quorum is asked
        // well before that consumer's changes are due.
        let trust = Duration::from_secs(log.retention().ttl_secs.into()) / 8;
        let confirmed_at = self.confirmed_empty_at.get(&log.feed.log);
        if confirmed_at.is_some_and(|time| now.since(*time) < trust) {
            let local = rows.registry(Source::Available).await?;
            if local.groups().next().is_none() {
                return Ok(false);
            }
        }
        let registry = rows.registry(Source::Quorum).await?;
        let backlogs = backlogs::read(&rows, &registry).await?;
        if backlogs.is_empty() {
            self.confirmed_empty_at.insert(log.feed.log, now);
        } else {
            self.confirmed_empty_at.remove(&log.feed.log);
        }
        let mut reports = Vec::new();
        let mut by_stream: BTreeMap<u8, Need> = BTreeMap::new();
        for backlog in backlogs {
            reports.push(backlog.report);
            for need in backlog.needs {
                if need.retention_secs > log.retention().ttl_secs {
                    let combined = by_stream.entry(need.stream).or_insert(need);
                    let retention_secs = combined.retention_secs.max(need.retention_secs);
                    if need.place.offset < combined.place.offset {
                        *combined = need;
                    }
                    combined.retention_secs = retention_secs;
                }
            }
        }
        log.service
            .status
            .note(log.base.id, |activity| activity.named_consumers = reports);
        let needs: Vec<Need> = by_stream.into_values().collect();
        let mut results = Vec::new();
        for chunk in needs.chunks(STREAMS_AT_ONCE) {
            let mut holds = Vec::new();
            for need in chunk {
                holds.push(hold_changes(&rows, *need));
            }
            results.extend(join_all(holds).await);
        }
        // A stream without a majority does not stop the others.
        if results.iter().any(|result| matches!(result, Ok(true))) {
            return Ok(true);
        }
        results
            .into_iter()
            .find_map(Result::err)
            .map_or(Ok(false), Err)
    }
}

/// Renews the next segments of a stream that are due. Returns whether there may be more.
async fn hold_changes<W: World>(
    rows: &ConsumerRows<'_, W>,
    need: Need,
) -> Result<bool, RequestError> {
    let log = rows.log;
    let now_micros = log.service.now_micros();
    if !is_due(log.retention(), need.time, now_micros) {
        return Ok(false);
    }
    let stored = rows.hold(need.stream).await?;
    let mut hold = stored.resume(need.place, need.retention_secs);
    for _ in 0..READS_PER_TURN {
        // Any other read could have holes, which the hold would then claim to cover.
        let mut segments = log
            .segments_from(need.stream, hold.end.time.saturating_add(1), Source::Serial)
            .await?;
        let due = segments
            .iter()
            .take_while(|segment| is_due(log.retention(), segment.end.time, now_micros))
            .count();
        if due == 0 {
            return Ok(false);
        }
        segments.truncate(due);
        hold = rows.extend_hold(need.stream, hold, &segments).await?;
    }
    Ok(true)
}
