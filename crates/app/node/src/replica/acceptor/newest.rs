//! Finds the newest timestamp in the ranges that a Paxos write deletes. The deletion must be later, and unlike the rows
//! that a write names, these are not read in the prepare phase.

use super::{Refusal, admit, failed, unix_micros, unreadable};
use crate::World;
use crate::replica::LocalReplica;
use bytes::Bytes;
use quorate_data::paxos_state::PaxosInstance;
use quorate_data::reconcile::newest_timestamp;
use quorate_data::{Limits, ReadBudget, ReadCommand, ReadPurpose};
use quorate_engine::prelude::*;
use quorate_types::{Deadline, Epoch};

/// How far the bound of a whole table may be ahead of the clock, in microseconds, and still stand for its ranges.
const BOUND_LEAD_MAX_MICROS: u64 = 100_000;
/// The limits of one read. Tombstones do not fail it, because the statement reads nothing.
const PAGE: Limits = Limits {
    rows: 1_000,
    rows_per_partition: u32::MAX,
    reply_bytes: ReadBudget::new(1 << 20),
    tombstones: u32::MAX,
};

/// Returns a time that no timestamp in the encoded `ranges` exceeds. They are read only if the table has future timestamps.
pub(crate) async fn newest_in<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
    epoch: Epoch,
    ranges: &[Bytes],
) -> Result<u64, Refusal> {
    let context = &replica.context;
    let admitted = admit(replica, instance, epoch)?;
    let bound = u64::try_from(context.engine().timestamp_bound(instance.table)).unwrap_or(0);
    if bound <= unix_micros(&context.clock).saturating_add(BOUND_LEAD_MAX_MICROS) {
        return Ok(bound);
    }
    let deadline = Deadline(context.now().after(context.live.longer_write_timeout()));
    let mut newest = 0;
    for range in ranges {
        let mut command = ReadCommand {
            epoch,
            purpose: ReadPurpose::Client,
            limits: PAGE,
            purge_before_secs: 0,
            ..ReadCommand::decode(range.clone()).map_err(failed)?
        };
        loop {
            if deadline.has_passed(context.now()) {
                return Err(Refusal::Failed(
                    "the deleted range is too large to be read in time".to_owned(),
                ));
            }
            let reply = context
                .engine()
                .read(command.clone())
                .await
                .map_err(unreadable)?;
            for entry in reply.partitions.iter().flat_map(|one| &one.entries) {
                newest = newest_timestamp(&entry.fragment)
                    .map_err(failed)?
                    .max(newest);
            }
            command.after = reply.stopped_at;
            if command.after.is_none() {
                break;
            }
        }
    }
    if !replica.is_still_valid(admitted) {
        return Err(Refusal::Stale(context.me()));
    }
    Ok(newest.unsigned_abs())
}
