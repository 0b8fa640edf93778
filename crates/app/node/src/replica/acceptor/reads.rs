//! Performs the reads of a Paxos round on this replica: whole rows, extracts and probes.

use super::{Acceptor, Refusal, admit, failed, unix_micros, unreadable};
use crate::World;
use crate::replica::LocalReplica;
use quorate_data::key::{header_suffix, static_suffix};
use quorate_data::paxos_state::PaxosInstance;
use quorate_data::read::{ExtractSummary, Extractor, ReadTotal, RoundRead, Selection};
use quorate_data::reconcile::newest_timestamp;
use quorate_data::{DataReply, FragmentView, ReadCommand, ReadTarget};
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_lwt::evaluate::READ_TIME_LIMIT;
use quorate_types::{Ballot, Deadline};

impl Acceptor {
    /// Reads a page of whole rows for the leader of a round whose extracts differ, if its ballot is still promised.
    pub(crate) async fn read_page<W: World>(
        &self,
        replica: &LocalReplica<W>,
        instance: &PaxosInstance,
        ballot: Ballot,
        command: ReadCommand,
    ) -> Result<DataReply, Refusal> {
        let promise_lock = self.of(instance, unix_micros(&replica.context.clock));
        let partition = promise_lock.lock().await;
        // A later round may decide an old proposal, whose rows the leader would not recognize by their timestamps.
        if partition.promised.0 > ballot {
            return Err(Refusal::Preempted(partition.promised.0));
        }
        let admitted = admit(replica, instance, command.epoch)?;
        let page = read_whole(replica, command).await?;
        if !replica.is_still_valid(admitted) {
            return Err(Refusal::Stale(replica.context.me()));
        }
        Ok(page)
    }
}

/// Performs the reads of a prepare. Together they have one budget, and the round is refused as soon as that is spent.
/// The writes of the round get timestamps after `before`.
pub(super) async fn read_rows<W: World>(
    replica: &LocalReplica<W>,
    reads: Vec<RoundRead>,
    before: u64,
) -> Result<Vec<DataReply>, Refusal> {
    let mut rows = Vec::with_capacity(reads.len());
    let mut total = ReadTotal::default();
    for read in reads {
        total.admit(&read.command)?;
        let limits = read.command.limits;
        let reply = read_for_round(replica, read, before).await?;
        if ExtractSummary::of(&reply).is_none_or(|extract| extract.live_rows < limits.rows) {
            limits.check_whole(&reply)?;
        }
        total.add(&reply);
        rows.push(reply);
    }
    Ok(rows)
}

async fn read_for_round<W: World>(
    replica: &LocalReplica<W>,
    read: RoundRead,
    before: u64,
) -> Result<DataReply, Refusal> {
    if read.selection == Selection::Whole {
        return read_whole(replica, read.command).await;
    }
    if read.selection == Selection::Timestamp
        && let Some(newest) = newest_without_rows(replica, &read, before).await?
    {
        return Ok(ExtractSummary::probe_reply(newest));
    }
    let context = &replica.context;
    let deadline = Deadline(context.now().after(context.live.longer_write_timeout()));
    let mut extractor = Extractor::new(&read);
    while let Some(command) = extractor.next_page().cloned() {
        if deadline.has_passed(context.now()) {
            return Err(Refusal::OverLimit(READ_TIME_LIMIT.to_owned()));
        }
        let page = read_whole(replica, command).await?;
        check_tombstones(replica, &read, &page)?;
        if extractor.prefers_whole(&page).map_err(failed)? {
            return Ok(page);
        }
    }
    Ok(extractor.finish())
}

async fn read_whole<W: World>(
    replica: &LocalReplica<W>,
    command: ReadCommand,
) -> Result<DataReply, Refusal> {
    let limit = command.limits.tombstones;
    let command = replica.watermarks.limit_purge_cutoff(command);
    let reply = replica.context.engine().read(command).await;
    reply.map_err(|error| match error {
        EngineError::TooManyTombstones { .. } => too_many_tombstones(limit),
        error => unreadable(error),
    })
}

/// Answers a probe without reading its rows, if the store's bounds on their timestamps allow the round's writes. Those
/// bounds do not cover the static row or the partition's deletions.
async fn newest_without_rows<W: World>(
    replica: &LocalReplica<W>,
    read: &RoundRead,
    before: u64,
) -> Result<Option<i64>, Refusal> {
    let (ReadTarget::Partition(key), Some(row_keys)) = (&read.command.target, read.row_keys())
    else {
        return Ok(None);
    };
    let mut newest = 0;
    for row_key in row_keys {
        let engine = replica.context.engine();
        newest = engine
            .row_timestamp_bound(read.command.table, &row_key)
            .max(newest);
    }
    // Other rows can raise a bound, so one that is too high must not restart the round.
    if newest.unsigned_abs() > before {
        return Ok(None);
    }
    let mut command = read.command.clone();
    command.target = ReadTarget::Entries(key.clone(), vec![header_suffix(), static_suffix()]);
    let reply = read_whole(replica, command).await?;
    for entry in reply.partitions.iter().flat_map(|data| &data.entries) {
        let view = FragmentView::parse(&entry.fragment).map_err(failed)?;
        if view.has_range_tombstones() {
            return Ok(None);
        }
        newest = newest_timestamp(&entry.fragment)
            .map_err(failed)?
            .max(newest);
    }
    Ok(Some(newest))
}

/// Applies the tombstone limit to a page. Only tombstones that would also count for a plain SELECT can exceed it.
fn check_tombstones<W: World>(
    replica: &LocalReplica<W>,
    read: &RoundRead,
    page: &DataReply,
) -> Result<(), Refusal> {
    let limit = read.command.limits.tombstones;
    let filter = match &read.selection {
        Selection::Columns(filter) if page.scanned.tombstones > limit => filter,
        _ => return Ok(()),
    };
    let mut purging = read.command.clone();
    purging.purge_before_secs = u32::MAX;
    let purging = replica.watermarks.limit_purge_cutoff(purging);
    let count = filter.tombstones_in(page, purging.now, purging.purge_before_secs);
    if count.map_err(failed)? > limit {
        return Err(too_many_tombstones(limit));
    }
    Ok(())
}

#[cold]
fn too_many_tombstones(limit: u32) -> Refusal {
    Refusal::OverLimit(format!(
        "A replica scanned more than {limit} tombstones for one read (READ_TOO_MANY_TOMBSTONES); select fewer deleted \
         rows or elements, or raise tombstone_failure_threshold"
    ))
}
