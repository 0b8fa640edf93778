//! Reads a partition's Paxos state, and the rows to which it refers, from the local store.

use super::{Refusal, failed, last_of, unix_micros};
use crate::World;
use crate::replica::LocalReplica;
use bytes::Bytes;
use quorate_data::key::{header_suffix, paxos_state_suffix};
use quorate_data::paxos_state::{Accepted, PaxosInstance, PaxosState};
use quorate_data::{
    Entry, EntryKind, Limits, Mutation, PartitionData, ReadCommand, ReadTarget, Slice,
};
use quorate_engine::Engine;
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
    let fragment = look_up(replica, instance, vec![paxos_state_suffix()])
        .await?
        .pop()
        .map(|entry| entry.fragment);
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
    if look_up(replica, instance, vec![header_suffix()])
        .await?
        .is_empty()
    {
        return look_up(replica, instance, suffixes).await;
    }
    let rows = suffixes
        .iter()
        .filter_map(|suffix| suffix.strip_prefix(&[EntryKind::Row.byte()]));
    let target = ReadTarget::Partition(instance.key.clone());
    let mut tombstones = read(replica, instance, target, rows.map(Slice::point).collect()).await?;
    tombstones.retain(|entry| {
        matches!(
            EntryKind::of_suffix(&entry.suffix),
            Some(EntryKind::Header | EntryKind::RangeTombstone)
        )
    });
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

async fn look_up<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
    suffixes: Vec<Bytes>,
) -> Result<Vec<Entry>, Refusal> {
    read(
        replica,
        instance,
        ReadTarget::Entries(instance.key.clone(), suffixes),
        Vec::new(),
    )
    .await
}

/// Reads without limits and at time zero, when nothing has expired and no tombstone is purgeable.
async fn read<W: World>(
    replica: &LocalReplica<W>,
    instance: &PaxosInstance,
    target: ReadTarget,
    slices: Vec<Slice>,
) -> Result<Vec<Entry>, Refusal> {
    let command = ReadCommand {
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
            reply_bytes: u32::MAX,
            tombstones: u32::MAX,
        },
        after: None,
        cells: None,
    };
    let mut reply = replica
        .context
        .engine()
        .read(command)
        .await
        .map_err(failed)?;
    Ok(reply
        .partitions
        .pop()
        .map(|partition| partition.entries)
        .unwrap_or_default())
}
