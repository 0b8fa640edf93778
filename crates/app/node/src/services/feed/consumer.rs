//! Opens a consumer's subscription, and waits for and builds its pages.

pub(crate) mod named;
mod page;
mod round;
#[cfg(test)]
mod tests;
pub(super) mod waiter;

use super::base_reads::BaseReads;
use super::log::{Log, Source, StoredHead};
use super::repairs;
use super::sequencer::SKEW_MICROS;
use crate::World;
use crate::context::clocks::CLOCK_SKEW_TRUSTED;
use futures_util::future::{join_all, try_join_all};
use quorate_cluster::Metadata;
use quorate_data::field::Trailing;
use quorate_feed::{Cursor, FeedError, Follower, Place, Resume, Segment, Start};
use quorate_request::{ChangePage, Subscription};
use quorate_types::{Epoch, RequestError};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The time without an append after which a subscription stops waiting for its end.
const STALL_MICROS: u64 = 30_000_000;
/// How far ahead a start time may be, to allow for the client's clock.
const START_AHEAD_MAX_MICROS: u64 = 5_000_000;
/// The memory of an idle subscription without its position: its task, its channel and its stream's buffers.
const SUBSCRIPTION_BYTES: usize = 11 << 10;
/// The time for which a page waits while those of other feeds hold their memory, and the interval of its checks.
const MEMORY_WAIT: Duration = Duration::from_secs(1);
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the next page of an authorized subscription. The first page has only a cursor.
pub(crate) async fn next_page<W: World>(
    log: &Log<'_, W>,
    subscription: &mut Subscription,
) -> Result<ChangePage, FeedError> {
    match Box::pin(build_page(log, subscription)).await {
        Err(FeedError::Request(error)) => Err(log.explain(error).into()),
        result => result,
    }
}

async fn build_page<W: World>(
    log: &Log<'_, W>,
    subscription: &mut Subscription,
) -> Result<ChangePage, FeedError> {
    let mut page = page::PageBuilder::new(log, subscription);
    let mut follower = if let Some(mut follower) = subscription.follower.take() {
        check_feed(log, &follower.cursor)?;
        if follower.cursor.scan.is_some() {
            page.add_scan(&mut follower.cursor).await?;
        } else {
            let mut failure = refresh(log, &mut follower).await?;
            page.add_next(&mut follower, &mut subscription.lookups)
                .await?;
            if is_rescan_due(log, &follower.cursor) {
                match Box::pin(page.add_rescan(&mut follower)).await {
                    Err(FeedError::Request(error)) if subscription.stops_at_end => {
                        failure = Some(error);
                    }
                    // Any other subscription goes on with its changes, and tries again with a later page.
                    Ok(()) | Err(FeedError::Request(_)) => {}
                    Err(error) => return Err(error),
                }
            } else {
                follower.is_rescanning = false;
            }
            // A stream without a majority does not hold up the others.
            if page.is_empty()
                && let Some(error) = failure.or_else(|| stall_of(log, subscription, &follower))
            {
                return Err(error.into());
            }
        }
        follower
    } else {
        open(log, subscription).await?
    };
    repairs::update_limit(log, &mut follower.cursor).await?;
    let complete_before = follower.complete_before();
    if let Some(time) = follower
        .oldest_pending()
        .or(complete_before.map(|_| log.service.now_micros()))
    {
        subscription.delivered_micros.fetch_max(time, Relaxed);
    }
    let is_settled =
        follower.cursor.epoch == log.metadata.epoch && !is_rescan_due(log, &follower.cursor);
    let is_caught_up = complete_before.is_some() && is_settled;
    let is_last =
        subscription.stops_at_end && follower.has_reached(subscription.opened_micros) && is_settled;
    let resolved_micros = follower.resolve();
    let cursor = follower.cursor.clone();
    keep(subscription, follower);
    Ok(ChangePage {
        is_caught_up,
        is_last,
        resolved_micros,
        ..page.finish(cursor)
    })
}

/// Returns the memory of a subscription without its follower.
fn request_bytes(subscription: &Subscription) -> usize {
    let cursor = match &subscription.start {
        Start::Cursor(cursor) => cursor.bytes(),
        _ => 0,
    };
    SUBSCRIPTION_BYTES + size_of_val(subscription.streams.as_slice()) + cursor
}

/// Stores a follower until the next page, with the segments that it has read ahead if there is memory for them.
fn keep(subscription: &mut Subscription, mut follower: Follower) {
    let fixed_bytes = request_bytes(subscription);
    let held = &mut subscription.held;
    if let Some(share) = &subscription.options.share
        && (held.resize(fixed_bytes + follower.bytes()).is_err() || !share.may_read_ahead())
    {
        follower.drop_read_ahead();
        held.count(fixed_bytes + follower.bytes());
    }
    subscription.follower = Some(follower);
}

/// Returns whether rows were read without some replica, and a read can now reach all replicas.
fn is_rescan_due<W: World>(log: &Log<'_, W>, cursor: &Cursor) -> bool {
    !cursor.rescans.0.is_empty() && log.absent_replicas().is_empty() && !log.has_unread_holder()
}

/// Returns the error for a subscription that waits for a stream that does not advance.
fn stall_of<W: World>(
    log: &Log<'_, W>,
    subscription: &Subscription,
    follower: &Follower,
) -> Option<RequestError> {
    if follower.has_work() {
        return None;
    }
    let end = subscription.opened_micros;
    let long_ago = log.service.now_micros().saturating_sub(STALL_MICROS);
    let (stream, _) = follower.heads().into_iter().find(|&(stream, head)| {
        let is_blocked = log
            .service
            .status
            .blocker(log.metadata, log.base, log.feed, stream)
            .is_some();
        match head {
            Some(head) if subscription.stops_at_end => {
                head.horizon < end
                    && (is_blocked || log.has_range_down(stream) || end.max(head.time) < long_ago)
            }
            _ => is_blocked,
        }
    })?;
    Some(RequestError::Overloaded(format!(
        "stream {stream} of the change feed of {} is stalled, because {}; run `quorate admin doctor`",
        log.base.full_name(),
        log.missing_nodes()
    )))
}

/// Fails with a retryable error if this node is behind the cursor. It might report the table or its feed as missing.
pub(crate) fn check_epoch(
    metadata: &Metadata,
    subscription: &Subscription,
) -> Result<(), RequestError> {
    let table = metadata.table(&subscription.keyspace, &subscription.table);
    match &subscription.start {
        Start::Cursor(cursor)
            if cursor.epoch > metadata.epoch
                && !table.is_ok_and(|table| table.id != cursor.table) =>
        {
            Err(lacks_epoch(cursor.epoch))
        }
        _ => Ok(()),
    }
}

fn check_feed<W: World>(log: &Log<'_, W>, cursor: &Cursor) -> Result<(), FeedError> {
    let has_streams = cursor
        .streams
        .iter()
        .all(|(stream, _)| *stream < log.feed.id.streams);
    if (cursor.table, cursor.feed) == (log.base.id, log.feed.id.epoch) && has_streams {
        Ok(())
    } else {
        Err(FeedError::ForeignCursor)
    }
}

pub(super) fn lacks_epoch(epoch: Epoch) -> RequestError {
    RequestError::Overloaded(format!(
        "this node does not have metadata epoch {epoch} yet; retry, or use another node"
    ))
}

async fn open<W: World>(
    log: &Log<'_, W>,
    subscription: &mut Subscription,
) -> Result<Follower, FeedError> {
    let service = log.service;
    if let Some(share) = &subscription.options.share {
        let held = share.hold_subscription(request_bytes(subscription));
        subscription.held = held.map_err(RequestError::from)?;
    }
    // Another node may have observed a future timestamp, and used it in a change ID, before this node hears of it.
    let lead_micros = CLOCK_SKEW_TRUSTED.as_micros() as u64 + SKEW_MICROS;
    let clock = service.context.clock.next_timestamp();
    subscription.opened_micros = clock.micros().unsigned_abs() + lead_micros;
    let streams = chosen_streams(log, &subscription.streams)?;
    let cursor = match &subscription.start {
        Start::Cursor(cursor) => {
            check_feed(log, cursor)?;
            let own: Vec<u8> = cursor.streams.iter().map(|(stream, _)| *stream).collect();
            if !subscription.streams.is_empty() && own != streams {
                return Err(RequestError::Invalid(format!(
                    "the cursor is for the streams {own:?}, not for {streams:?}; omit the streams, or start without this cursor"
                ))
                .into());
            }
            Cursor::clone(cursor)
        }
        start => new_cursor(log, start, streams).await?,
    };
    let mut follower = Follower::new(cursor);
    // The consumer gives all streams to one member, which then reports the TRUNCATE once for the whole table.
    follower.waits_at_truncate = subscription.consumer.is_some()
        && follower.cursor.streams.len() < usize::from(log.feed.id.streams);
    // An expired cursor fails here. Other failures are reported with the next page.
    refresh(log, &mut follower).await?;
    subscription.delivered_micros.store(
        follower
            .oldest_pending()
            .unwrap_or_else(|| service.now_micros()),
        Relaxed,
    );
    service.status.note(log.base.id, |activity| {
        activity
            .consumers
            .push(Arc::downgrade(&subscription.delivered_micros));
    });
    Ok(follower)
}

fn chosen_streams<W: World>(log: &Log<'_, W>, requested: &[u32]) -> Result<Vec<u8>, RequestError> {
    let count = log.feed.id.streams;
    let requested: BTreeSet<u32> = requested.iter().copied().collect();
    match requested.last() {
        Some(last) if *last >= u32::from(count) => Err(RequestError::Invalid(format!(
            "the change feed of {} has no stream {last}: its streams are 0 to {}",
            log.base.full_name(),
            count - 1
        ))),
        _ => Ok((0..count)
            .filter(|stream| requested.is_empty() || requested.contains(&u32::from(*stream)))
            .collect()),
    }
}

async fn new_cursor<W: World>(
    log: &Log<'_, W>,
    start: &Start,
    streams: Vec<u8>,
) -> Result<Cursor, FeedError> {
    let time = match start {
        Start::Time(time) if *time > log.service.now_micros() + START_AHEAD_MAX_MICROS => {
            return Err(RequestError::Invalid(
                "the start time of a change feed cannot be in the future".to_owned(),
            )
            .into());
        }
        Start::Time(time) => {
            if let Some(began) = log.feed.id.began_micros
                && *time < began
            {
                let oldest_micros = log.oldest_micros().max(began);
                return Err(FeedError::BeforeFeed { oldest_micros });
            }
            *time
        }
        Start::Oldest => log.oldest_micros(),
        Start::Now | Start::InitialScan | Start::Cursor(_) => u64::MAX,
    };
    let mut cursor = Cursor {
        table: log.base.id,
        feed: log.feed.id.epoch,
        // The times of earlier schema changes and losses are unknown, so a start in the past reports them all.
        epoch: if time == u64::MAX {
            log.metadata.epoch
        } else {
            log.feed.id.epoch
        },
        truncated: Epoch::NONE,
        streams: Vec::new(),
        scan: None,
        lookup: None,
        rescans: Trailing::default(),
        watermark_max_secs: Trailing::default(),
    };
    let mut has_all_replicas = true;
    if *start == Start::InitialScan {
        let reads = BaseReads::new(log);
        // The movement may be aborted before the first page.
        has_all_replicas = reads.pass_barrier().await? && !reads.must_rescan_after_movement();
        cursor.scan = streams.first().map(|stream| Resume {
            stream: *stream,
            after: None,
        });
    }
    let located = try_join_all(
        streams
            .iter()
            .copied()
            .map(|stream| locate(log, stream, time)),
    )
    .await?;
    for (stream, (place, truncated)) in streams.into_iter().zip(located) {
        if place.offset > 0 && place.time >= time && *start != Start::Oldest {
            return Err(log.expired(place.time + 1));
        }
        cursor.streams.push((stream, place));
        cursor.truncated = cursor.truncated.max(truncated);
    }
    if !has_all_replicas {
        cursor.rescan_rest_of_scan();
    }
    Ok(cursor)
}

/// Returns the position before the first remaining change from a feed time on, and the last TRUNCATE before that time.
async fn locate<W: World>(
    log: &Log<'_, W>,
    stream: u8,
    time: u64,
) -> Result<(Place, Epoch), RequestError> {
    let StoredHead { head, is_current } = log.read_head(stream).await?;
    let mut segments = Vec::new();
    if head.end.time >= time {
        if !is_current {
            segments = log.segments_from(stream, time, Source::Available).await?;
        }
        // Only a majority can tell an expired segment from one that these replicas have missed.
        if !segments
            .first()
            .is_some_and(|first: &Segment| first.reaches_back_to(time))
        {
            segments = log.segments_from(stream, time, Source::Serial).await?;
        }
    }
    let (place, truncation) = segments
        .first()
        .map_or((head.end, head.truncation), |segment| {
            (segment.place_before(time), segment.truncation)
        });
    Ok((
        place,
        if truncation.time < time {
            truncation.epoch
        } else {
            Epoch::NONE
        },
    ))
}

/// Updates the heads of a consumer's streams, and reads the segments that it needs next. Returns the error of a stream that
/// cannot be read now.
async fn refresh<W: World>(
    log: &Log<'_, W>,
    follower: &mut Follower,
) -> Result<Option<RequestError>, FeedError> {
    let mut failure = None;
    let mut reads = Vec::new();
    for (stream, known) in follower.heads() {
        match (
            known,
            log.service
                .heads
                .recent(log.stream_id(stream), log.service.context.now()),
        ) {
            (Some(_), Some(head)) => follower.on_head(stream, head),
            _ => reads.push(async move { (stream, log.read_head(stream).await) }),
        }
    }
    for (stream, result) in join_all(reads).await {
        match result {
            Ok(StoredHead {
                head,
                is_current: true,
            }) => follower.on_current_head(stream, head)?,
            Ok(StoredHead { head, .. }) => {
                if !follower.on_minority_head(stream, head)? {
                    failure = Some(RequestError::Overloaded(format!(
                        "stream {stream} of the change feed of {} cannot be read from the cursor, because {}",
                        log.base.full_name(),
                        log.missing_nodes()
                    )));
                }
            }
            Err(error) => failure = Some(error),
        }
    }
    let mut missing = follower.missing();
    for source in [Source::Available, Source::Serial] {
        let reads = std::mem::take(&mut missing)
            .into_iter()
            .map(|(stream, place)| async move {
                (
                    stream,
                    place,
                    log.segments_from(stream, place.time.saturating_add(1), source)
                        .await,
                )
            });
        for (stream, place, result) in join_all(reads).await {
            // After `ttl` was lowered and raised again, a gap can lie within the retention period.
            let next_start = result.iter().flatten().next().map(|next| next.start);
            let has_continued = match result {
                Ok(segments) => {
                    Ok(follower.on_segments(stream, segments, source == Source::Serial)?)
                }
                Err(error) => Err(error),
            };
            match has_continued {
                Ok(true) => {}
                _ if source == Source::Available => missing.push((stream, place)),
                Ok(false) => {
                    let mut heads = follower.heads().into_iter();
                    let head = heads
                        .find(|(other, _)| *other == stream)
                        .and_then(|(_, head)| head);
                    let gap_end = next_start.unwrap_or(head.unwrap_or_default().end);
                    return Err(log.expired(gap_end.time + 1));
                }
                Err(error) => failure = Some(error),
            }
        }
    }
    Ok(failure)
}
