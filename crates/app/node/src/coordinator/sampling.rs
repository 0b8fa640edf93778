//! Records the reply times of sampled reads and writes, for `admin staleness` and `admin whatif`.

use crate::metrics::{Metrics, SampleTicket};
use quorate_coordinator::BlockFor;
use quorate_coordinator::write::Write;
use quorate_data::{EncodedMutation, ReadCommand, ReadTarget};
use quorate_predict::{NEVER, Sample};
use quorate_types::{ConsistencyLevel, HostId, Monotonic, ProtocolBug, Token};
use std::time::Duration;

/// The time that the visibility histogram records for a write that a replica missed. It is above the last bound.
const MISSED_VISIBILITY: Duration = Duration::from_mins(1);

/// Decides whether a write that is about to be sent is sampled.
#[inline]
pub(super) fn select_write(
    metrics: &Metrics,
    started: Monotonic,
    mutation: &EncodedMutation,
) -> Option<SampleTicket> {
    let table = mutation.table;
    let weight = metrics.sampler().writes.select(table, started)?;
    Some(SampleTicket {
        table,
        token: mutation.token(),
        started,
        weight,
    })
}

/// Records a selected write, once every replica has acknowledged it or has been left to hinted handoff.
#[cold]
pub(super) fn record_write(metrics: &Metrics, me: HostId, ticket: SampleTicket, write: &Write) {
    let replies = || {
        write
            .reply_times()
            .filter(|(_, time)| time.is_some() || !ProtocolBug::SamplesOmitHinted.is_injected())
    };
    let slowest = replies()
        .map(|(_, time)| time.unwrap_or(MISSED_VISIBILITY))
        .max();
    metrics.write_visible(ticket.table, slowest.unwrap_or_default());
    let sample = sample(me, ticket, write.block_for().level(), replies());
    metrics
        .sampler()
        .store()
        .add_write(ticket.table, ticket.started, sample);
}

/// Records a successful read of one partition, if it is selected.
#[inline]
pub(super) fn record_read(
    metrics: &Metrics,
    me: HostId,
    started: Monotonic,
    command: &ReadCommand,
    block_for: &BlockFor,
    replies: impl Iterator<Item = (HostId, Option<Duration>)>,
) {
    let (sampler, table) = (metrics.sampler(), command.table);
    if let ReadTarget::Partition(key) = &command.target
        && let Some(weight) = sampler.reads.select(table, started)
    {
        let ticket = SampleTicket {
            table,
            token: Token::of_key(key),
            started,
            weight,
        };
        let sample = sample(me, ticket, block_for.level(), replies);
        sampler.store().add_read(table, started, sample);
    }
}

fn sample(
    coordinator: HostId,
    ticket: SampleTicket,
    level: ConsistencyLevel,
    replies: impl Iterator<Item = (HostId, Option<Duration>)>,
) -> Sample {
    let micros = |time: Duration| u32::try_from(time.as_micros()).unwrap_or(NEVER);
    Sample {
        coordinator,
        token: ticket.token,
        level,
        weight: f64::from(ticket.weight),
        replies: replies
            .map(|(host, time)| (host, time.map_or(NEVER, micros)))
            .collect(),
    }
}
