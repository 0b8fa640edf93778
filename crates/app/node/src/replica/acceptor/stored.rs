//! Reads a partition's Paxos state and the rows to which it refers from the local store.

use super::{Refusal, failed, last_of, unix_micros, unreadable};
use crate::World;
use crate::replica::LocalReplica;
use bytes::Bytes;
use quorate_data::key::{header_suffix, paxos_state_suffix};
use quorate_data::paxos_state::{Accepted, PaxosInstance, PaxosState};
use quorate_data::{
    DataReply, Entry, EntryKind, Limits, Mutation, PartitionData, ReadBudget, ReadCommand,
    ReadTarget, Slice,
};
use quorate_engine::prelude::*;
use quorate_types::{Epoch, NowInSeconds, Token};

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
    let floor_micros = replica.paxos_floor_micros(instance.table, Token::of_key(&instance.key));
    // A floor in the future comes from a wrong clock, and would give future timestamps to all LWTs.
    if floor_micros < unix_micros(&replica.context) {
        state.promised = state.promised.max(last_of(floor_micros));
    }
    Ok(StoredState {
        fragment,
        state,
        floor_micros,
    })
}

/// Returns the entries that a decided change wrote, as they are stored now, with the tombstones that cover them. A
/// replica that seems to lack the change may have purged both its Paxos state and those tombstones.
pub(crate) async fn decided_entries<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
    last: &Accepted,
) -> Result<Vec<Entry>, Refusal> {
    let suffixes: Vec<Bytes> = last
        .entries
        .iter()
        .map(|entry| entry.suffix.clone())
        .collect();
    // Read the tombstones first, because a sweep purges them after the rows that they cover.
    if look_up_one(replica, instance, header_suffix())
        .await?
        .is_none()
    {
        return look_up(replica, instance, suffixes).await;
    }
    let rows = suffixes
        .iter()
        .filter_map(|suffix| suffix.strip_prefix(&[EntryKind::Row.byte()]));
    let target = ReadTarget::Partition(instance.key.clone());
    let mut command = command_for(instance, target, rows.map(Slice::point).collect());
    let mut tombstones = Vec::new();
    loop {
        let mut reply = read(replica, command.clone()).await?;
        let entries = take_entries(&mut reply).into_iter().filter(|entry| {
            matches!(
                EntryKind::of_suffix(&entry.suffix),
                Some(EntryKind::Header | EntryKind::RangeTombstone)
            )
        });
        // The copies let the rows of the page be freed.
        tombstones.extend(entries.map(|entry| Entry {
            suffix: Bytes::copy_from_slice(&entry.suffix),
            fragment: Bytes::copy_from_slice(&entry.fragment),
        }));
        command.after = reply.stopped_at;
        if command.after.is_none() {
            break;
        }
    }
    let parts =
        [tombstones, look_up(replica, instance, suffixes).await?].map(|entries| PartitionData {
            key: instance.key.clone(),
            entries,
        });
    Ok(
        Mutation::of_pages(instance.table, Epoch::NONE, parts.into())
            .flat_map(|merged| merged.entries)
            .collect(),
    )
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

/// Returns all stored entries with these suffixes. Each page stays charged while the next is read, so the engine's
/// memory for replies limits the total.
async fn look_up<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
    mut suffixes: Vec<Bytes>,
) -> Result<Vec<Entry>, Refusal> {
    let mut pages = Vec::new();
    while !suffixes.is_empty() {
        let target = ReadTarget::Entries(instance.key.clone(), suffixes.clone());
        let page = read(replica, command_for(instance, target, Vec::new())).await?;
        let last = page
            .stopped_at
            .as_ref()
            .and_then(|stop| suffixes.iter().position(|suffix| *suffix == stop.suffix));
        let count = last.map_or(suffixes.len(), |last| last + 1);
        suffixes.drain(..count);
        pages.push(page);
    }
    Ok(pages.iter_mut().flat_map(take_entries).collect())
}

/// Returns a read at time zero, when nothing has expired and no tombstone is purgeable.
fn command_for(instance: &PaxosInstance, target: ReadTarget, slices: Vec<Slice>) -> ReadCommand {
    ReadCommand {
        choice: None,
        table: instance.table,
        epoch: Epoch::NONE,
        now: NowInSeconds(0),
        purge_before_secs: 0,
        target,
        slices,
        reversed: false,
        limits: Limits {
            rows: u32::MAX,
            rows_per_partition: u32::MAX,
            reply_bytes: ReadBudget::MAX,
            tombstones: u32::MAX,
        },
        after: None,
        cells: None,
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
    partition
        .map(|partition| partition.entries)
        .unwrap_or_default()
}
