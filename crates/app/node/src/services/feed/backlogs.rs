//! Compares the acknowledged positions of a feed's named consumers with its log.

use super::log::{ConsumerRows, Source};
use crate::World;
use futures_util::future::try_join_all;
use quorate_diagnostics::{ConsumerReport, MemberReport};
use quorate_feed::hold::{Backlog, retention_secs};
use quorate_feed::{Group, Head, Place, Registry};
use quorate_types::RequestError;

/// A named consumer's unacknowledged changes.
pub(super) struct ConsumerBacklog {
    pub(super) report: ConsumerReport,
    /// The streams in which changes must be kept for it. There are none if it has expired, and must be reset anyway.
    pub(super) needs: Vec<Need>,
}

/// The first unacknowledged change of a stream.
#[derive(Debug, Clone, Copy)]
pub(super) struct Need {
    pub(super) stream: u8,
    /// The position before the change.
    pub(super) place: Place,
    /// Its feed time.
    pub(super) time: u64,
    /// The consumer's retention period.
    pub(super) retention_secs: u32,
}

/// Returns the backlog of each consumer, ordered by name.
pub(super) async fn read<W: World>(
    rows: &ConsumerRows<'_, W>,
    registry: &Registry,
) -> Result<Vec<ConsumerBacklog>, RequestError> {
    let mut backlogs = Vec::new();
    if registry.groups().next().is_none() {
        return Ok(backlogs);
    }
    let heads =
        try_join_all((0..rows.log.feed.id.streams).map(|stream| head_of(rows, stream))).await?;
    for group in registry.groups() {
        backlogs.push(backlog_of(rows, &heads, group).await?);
    }
    backlogs.sort_by(|a, b| a.report.name.cmp(&b.report.name));
    Ok(backlogs)
}

/// Returns the feed time of the oldest change that a named consumer needs, or `u64::MAX`.
pub(super) async fn oldest_need<W: World>(rows: &ConsumerRows<'_, W>) -> Result<u64, RequestError> {
    let registry = rows.registry(Source::Quorum).await?;
    let backlogs = read(rows, &registry).await?;
    let needs = backlogs.iter().flat_map(|backlog| &backlog.needs);
    Ok(needs.map(|need| need.time).min().unwrap_or(u64::MAX))
}

async fn head_of<W: World>(rows: &ConsumerRows<'_, W>, stream: u8) -> Result<Head, RequestError> {
    let log = rows.log;
    let now = log.service.context.now();
    match log.service.heads.recent(log.stream_id(stream), now) {
        Some(head) => Ok(head),
        None => Ok(log.read_head(stream).await?.head),
    }
}

async fn backlog_of<W: World>(
    rows: &ConsumerRows<'_, W>,
    heads: &[Head],
    group: &Group,
) -> Result<ConsumerBacklog, RequestError> {
    let log = rows.log;
    let places = group.places();
    let mut reads = Vec::new();
    for ((stream, place), head) in places.iter().zip(heads) {
        reads.push(rows.backlog(*stream, *head, *place));
    }
    let backlogs = try_join_all(reads).await?;
    let now_micros = log.service.now_micros();
    let retention_secs = retention_secs(group, log.retention().ttl_secs);
    let members = group.leases(now_micros).into_iter();
    let mut report = ConsumerReport {
        name: group.name.clone(),
        members: members
            .map(|(id, streams)| MemberReport {
                id,
                streams: streams.into_iter().map(u32::from).collect(),
            })
            .collect(),
        retention_secs: retention_secs.into(),
        scanning: group.is_scanning(),
        ..ConsumerReport::default()
    };
    let mut needs = Vec::new();
    for (((stream, place), head), backlog) in places.into_iter().zip(heads).zip(backlogs) {
        report.pending += head.end.offset.saturating_sub(place.offset);
        match backlog {
            Backlog::Empty => {}
            Backlog::Since(time) => {
                let lag_secs = now_micros.saturating_sub(time) / 1_000_000;
                report.lag_secs = report.lag_secs.max(lag_secs);
                needs.push(Need {
                    stream,
                    place,
                    time,
                    retention_secs,
                });
            }
            Backlog::Expired => {
                // The time of the change is gone with its segment.
                report.lag_secs = report.lag_secs.max(report.retention_secs);
                report.expired = true;
            }
        }
    }
    if report.expired {
        needs.clear();
    }
    Ok(ConsumerBacklog { report, needs })
}
