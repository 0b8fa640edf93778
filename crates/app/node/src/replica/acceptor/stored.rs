//! Reads a partition's Paxos state and the rows to which it refers from the local store.

use super::{Refusal, admit, failed, last_of, unix_micros, unreadable};
use crate::World;
use crate::replica::LocalReplica;
use bytes::Bytes;
use quorate_data::key::{header_suffix, paxos_state_suffix};
use quorate_data::paxos_state::{Accepted, PaxosInstance, PaxosState};
use quorate_data::reconcile::written_since;
use quorate_data::{
    DataReply, Entry, EntryKind, Mutation, PartitionData, ReadBudget, ReadCommand, ReadTarget,
    Slice,
};
use quorate_engine::prelude::*;
use quorate_lwt::LOW_MEMORY;
use quorate_types::{Epoch, NowInSeconds, Token};

/// The size from which a page ends.
const PART_BYTES: ReadBudget = ReadBudget::new(1 << 20);
/// The largest number of suffixes in a part.
pub(crate) const PART_SUFFIXES_MAX: usize = 1_024;

/// Some entries of a decided change as they are stored now, with the tombstones that cover them. A replica that seems
/// to lack the change may have purged both its Paxos state and those tombstones.
pub(crate) struct DecidedPart {
    /// The entries, in no particular order. A tombstone may occur twice.
    pub(crate) entries: Vec<Entry>,
    /// The number of leading suffixes for which they are complete.
    pub(crate) count: usize,
}

/// The Paxos state of a partition on this node.
pub(super) struct StoredState {
    pub(super) fragment: Option<Bytes>,
    /// Its promise includes `floor_micros` (**RA4**).
    pub(super) state: PaxosState,
    /// State with a ballot up to this time may have been purged.
    pub(super) floor_micros: u64,
}

pub(super) async fn read_state<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
) -> Result<StoredState, Refusal> {
    let fragment = look_up_one(replica, instance, paxos_state_suffix()).await?;
    let mut state = fragment
        .as_ref()
        .map_or(Ok(PaxosState::NEW), |fragment| {
            PaxosState::read(fragment, instance.datacenter.as_ref())
        })
        .map_err(failed)?;
    let floor_micros = replica
        .watermarks
        .paxos_floor_micros(instance.table, Token::of_key(&instance.key));
    // A floor in the future comes from a wrong clock, and would give future timestamps to all LWTs.
    if floor_micros < unix_micros(&replica.context.clock) {
        state.promised = state.promised.max(last_of(floor_micros));
    }
    Ok(StoredState {
        fragment,
        state,
        floor_micros,
    })
}

/// Returns all parts of a decided change, for a leader that cannot ask for them one by one.
pub(super) async fn decided_entries<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
    last: &Accepted,
) -> Result<Vec<Entry>, Refusal> {
    let mut suffixes = suffixes_of(last);
    let (mut entries, mut bytes) = (Vec::new(), 0);
    while !suffixes.is_empty() {
        if bytes > replica.context.config.leader_memory_bytes {
            return Err(Refusal::Failed(LOW_MEMORY.to_owned()));
        }
        let part = read_part(replica, instance, &suffixes, last.oldest_timestamp()).await?;
        suffixes.drain(..part.count);
        bytes += part.bytes();
        entries.extend(part.entries);
    }
    Ok(in_order(instance, entries))
}

/// Returns the first part of the entries with these suffixes, without the timestamps before `oldest`.
pub(crate) async fn decided_part<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
    epoch: Epoch,
    suffixes: &[Bytes],
    oldest: i64,
) -> Result<DecidedPart, Refusal> {
    let admitted = admit(replica, instance, epoch)?;
    let part = read_part(replica, instance, suffixes, oldest).await?;
    if !replica.is_still_valid(admitted) {
        return Err(Refusal::Stale(replica.context.me()));
    }
    // A fence may have emptied the table during the read.
    admit(replica, instance, epoch)?;
    Ok(part)
}

/// Returns the suffixes that a decided change has written.
pub(crate) fn suffixes_of(last: &Accepted) -> Vec<Bytes> {
    let entries = last.entries.iter();
    entries.map(|entry| entry.suffix.clone()).collect()
}

/// Sorts and merges the entries of some parts.
pub(crate) fn in_order(instance: &PaxosInstance, entries: Vec<Entry>) -> Vec<Entry> {
    let key = instance.key.clone();
    let pages = vec![PartitionData { key, entries }];
    Mutation::of_pages(instance.table, Epoch::NONE, pages)
        .flat_map(|merged| merged.entries)
        .collect()
}

/// Reads about one page. The part covers at least one suffix, if there is any.
async fn read_part<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
    suffixes: &[Bytes],
    oldest: i64,
) -> Result<DecidedPart, Refusal> {
    // Read the header first, because a sweep purges it after the rows that its tombstones cover.
    let has_header = look_up_one(replica, instance, header_suffix())
        .await?
        .is_some();
    let may_be_covered = |suffix: &Bytes| {
        let kind = EntryKind::of_suffix(suffix);
        has_header && matches!(kind, Some(EntryKind::Static | EntryKind::Row))
    };
    let needs_scan = suffixes.first().is_some_and(may_be_covered);
    let suffixes: Vec<Bytes> = suffixes
        .iter()
        .take(PART_SUFFIXES_MAX)
        .take_while(|suffix| may_be_covered(suffix) == needs_scan)
        .cloned()
        .collect();
    let key = instance.key.clone();
    let mut command = if needs_scan {
        let rows = suffixes
            .iter()
            .filter_map(|suffix| suffix.strip_prefix(&[EntryKind::Row.byte()]));
        let slices = rows.map(Slice::point).collect();
        command_for(instance, ReadTarget::Partition(key), slices)
    } else {
        let target = ReadTarget::Entries(key, suffixes.clone());
        command_for(instance, target, Vec::new())
    };
    let mut entries = Vec::new();
    loop {
        let mut page = read(replica, command.clone()).await?;
        for entry in take_entries(&mut page) {
            // A scan returns the static row in any case.
            let is_static = EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::Static);
            if !is_static || suffixes.contains(&entry.suffix) {
                entries.extend(copy_since(&entry, oldest)?);
            }
        }
        let count = page.stopped_at.as_ref().map_or(suffixes.len(), |stop| {
            suffixes.partition_point(|suffix| *suffix <= stop.suffix)
        });
        // Range tombstones can fill a page before its first row.
        command.after = page.stopped_at;
        if count > 0 || command.after.is_none() {
            return Ok(DecidedPart { entries, count });
        }
    }
}

/// Copies what an entry has from the timestamp `oldest` on, so that its page can be freed.
fn copy_since(entry: &Entry, oldest: i64) -> Result<Option<Entry>, Refusal> {
    let fragment = if entry.is_change() {
        Some(Bytes::copy_from_slice(&entry.fragment))
    } else {
        written_since(&entry.fragment, oldest).map_err(failed)?
    };
    Ok(fragment.map(|fragment| Entry {
        suffix: Bytes::copy_from_slice(&entry.suffix),
        fragment,
    }))
}

impl DecidedPart {
    pub(crate) fn bytes(&self) -> usize {
        let entries = self.entries.iter();
        entries
            .map(|entry| entry.suffix.len() + entry.fragment.len())
            .sum()
    }
}

async fn look_up_one<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
    suffix: Bytes,
) -> Result<Option<Bytes>, Refusal> {
    let target = ReadTarget::Entries(instance.key.clone(), vec![suffix]);
    let mut reply = read(replica, command_for(instance, target, Vec::new())).await?;
    Ok(take_entries(&mut reply).pop().map(|entry| entry.fragment))
}

/// Returns a read at time zero, when nothing has expired and no tombstone is purgeable.
fn command_for(instance: &PaxosInstance, target: ReadTarget, slices: Vec<Slice>) -> ReadCommand {
    let plan = (instance.table, Epoch::NONE);
    ReadCommand {
        purge_before_secs: 0,
        slices,
        ..ReadCommand::all_of(plan, target, NowInSeconds(0), PART_BYTES.get())
    }
}

async fn read<W: World>(
    replica: &LocalReplica<W>,
    command: ReadCommand,
) -> Result<DataReply, Refusal> {
    let engine = replica.context.engine();
    engine.read(command).await.map_err(unreadable)
}

fn take_entries(reply: &mut DataReply) -> Vec<Entry> {
    let partition = reply.partitions.pop();
    partition.map_or_default(|partition| partition.entries)
}
