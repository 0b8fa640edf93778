//! Keeps the future timestamps of a node that missed the start of a table's `transactional_mode` from overriding
//! transactions. `quorate_repair::ceiling` gives the reason.
//!
//! Before any repair with other replicas, the node looks for *unseen* data: rows after the table's ceiling that a
//! majority lacks. It sends the others such a partition with lowered timestamps, and replaces its own copy with theirs.

#[cfg(test)]
pub(crate) mod testing;

use super::{RangeComparer, RepairSession, RepairTrigger};
use crate::World;
use crate::context::peer_calls::PeerFailure;
use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use quorate_cluster::ReplicaSet;
use quorate_data::read::merge_replies;
use quorate_data::{DataReply, Entry, Position, ReadCommand, ReadTarget};
use quorate_internode::RangeCommand;
use quorate_repair::ceiling::{lower_to_ceiling, newest_after};
use quorate_types::{FailureReason, HostId, TableId, Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::slice;

/// A range with unseen data spends two write timeouts waiting, so ranges overlap. Each holds a page of every replica.
const RANGES_AT_ONCE: usize = 8;

/// Entries by partition key.
type Partitions = Vec<(Bytes, Vec<Entry>)>;

/// Lowers the unseen data in all ranges of a table that this node replicates, and on which it must be behind.
pub(crate) async fn lower_in_own_ranges<W: World>(
    comparer: &RangeComparer<W>,
    table: TableId,
) -> Result<(), PeerFailure> {
    lower_where(comparer, table, |_, set| {
        set.contains(comparer.context.me())
    })
    .await
}

/// Lowers the unseen data in the ranges that this node gains again before it has handed them over. It keeps its rows
/// there (**AB2**), and the repair of the movement would spread them.
pub(crate) async fn lower_in_regained_ranges<W: World>(
    comparer: &RangeComparer<W>,
) -> Result<(), PeerFailure> {
    let (metadata, me) = (comparer.context.current_metadata(), comparer.context.me());
    for table in metadata.absences.ceilings.keys().copied() {
        let is_regained = |range: TokenRange, set: &ReplicaSet| {
            set.gaining().any(|replica| replica.host_id == me)
                && metadata.absences.ceiling_on(&metadata.keyspaces, me, table, range).is_some()
                // Otherwise there are no others to compare with, and the movement must still end.
                && set.has_majority(|host| !metadata.topology().is_declared_dead(host))
        };
        lower_where(comparer, table, is_regained).await?;
    }
    Ok(())
}

async fn lower_where<W: World>(
    comparer: &RangeComparer<W>,
    table: TableId,
    is_chosen: impl Fn(TokenRange, &ReplicaSet) -> bool,
) -> Result<(), PeerFailure> {
    let (context, me) = (&comparer.context, comparer.context.me());
    let metadata = context.current_metadata();
    let mut searches = FuturesUnordered::new();
    for (range, set) in metadata.topology().ranges_by_id(table) {
        // CU5: in a stranded range, a node that took part in transactions may have the only copy of a commit.
        let keeps_timestamps = set.is_natural(me)
            && metadata.catch_up.is_stranded(table, &set)
            && (metadata.catch_up.is_lost(table, &set)
                || metadata
                    .absences
                    .ceiling_while_behind(&metadata.keyspaces, &metadata.catch_up, me, table, range)
                    .is_none());
        if keeps_timestamps || !is_chosen(range, &set) {
            continue;
        }
        let mut hosts: Vec<HostId> = set.natural.iter().map(|replica| replica.host_id).collect();
        hosts.retain(|host| *host != me && context.liveness_for(table)(*host));
        hosts.push(me);
        let session = RepairSession {
            comparer,
            table,
            epoch: metadata.epoch,
            hosts,
            read_only: Vec::new(),
            trigger: RepairTrigger::CatchUp,
        };
        if searches.len() >= RANGES_AT_ONCE {
            searches.try_next().await?;
        }
        searches.push(async move { lower_unseen_writes(&session, range).await });
    }
    searches.try_collect().await
}

/// Lowers this node's unseen data in a range that it does not serve, and that has a single replica set.
pub(crate) async fn lower_unseen_writes<W: World>(
    session: &RepairSession<'_, W>,
    range: TokenRange,
) -> Result<(), PeerFailure> {
    let context = &session.comparer.context;
    let metadata = context.current_metadata();
    let Some(ceiling) = metadata
        .absences
        .ceiling_of(&metadata.keyspaces, session.table)
    else {
        return Ok(());
    };
    let me = context.me();
    let replicas = metadata.replicas_in(session.table, range.end());
    let is_alone = |set: &ReplicaSet| set.natural.iter().all(|replica| replica.host_id == me);
    if replicas.as_ref().is_some_and(is_alone) {
        // No other replica is left, so these rows are all that any transaction will see.
        return Ok(());
    }
    let mut others = session.hosts.clone();
    others.retain(|host| *host != me);
    let search = Search {
        session,
        others,
        ceiling,
    };
    let suspects = search.suspects(range).await?;
    if suspects.is_empty() {
        return Ok(());
    }
    let are_enough = |set: &ReplicaSet| {
        let is_compared = |host| search.others.contains(&host);
        let is_source = |host| host != me && !metadata.catch_up.is_behind(session.table, host);
        let mut hosts = set.natural.iter().map(|replica| replica.host_id);
        // After a removal, even all replicas that are up to date may be no majority. The rest would wait for each other.
        set.has_current_majority(is_compared)
            || !search.others.is_empty() && hosts.all(|host| is_compared(host) || !is_source(host))
    };
    // A recovery has already chosen sources that meet every majority.
    let is_recovery = session.trigger == RepairTrigger::Requested;
    if !is_recovery && replicas.as_ref().is_some_and(|set| !are_enough(set)) {
        return Err(PeerFailure::new(
            FailureReason::NodeDown,
            "this node has rows that the other live replicas lack, and needs a majority of others to check them",
        ));
    }
    // A commit can reach this node before the others. Only data that they still lack afterwards is unseen.
    let timeout = context.live.longer_write_timeout();
    context.world.sleep(timeout).await;
    let mut lowered = Vec::new();
    for (token, timestamps) in suspects {
        if search.send_lowered(token, &timestamps).await? {
            lowered.push(TokenRange::only(token));
        }
    }
    if lowered.is_empty() {
        return Ok(());
    }
    // The commit logs of the others may be in periodic mode.
    session.ask_about(range, RangeCommand::GetState).await?;
    if is_recovery {
        let prepared = context.fence.prepare_to_delete_rows(&context.world).await;
        prepared.map_err(|error| PeerFailure::new(FailureReason::Unknown, &error.to_string()))?;
    }
    let ranges = BTreeMap::from([(session.table, lowered.clone())]);
    session.comparer.replica().clear(ranges).await?;
    // The repair must find the writes that this node had acknowledged before it deleted them.
    context.world.sleep(timeout).await;
    for range in lowered {
        Box::pin(session.repair(&mut Some(range), None)).await?;
    }
    Ok(())
}

struct Search<'a, W: World> {
    session: &'a RepairSession<'a, W>,
    others: Vec<HostId>,
    ceiling: i64,
}

impl<W: World> Search<'_, W> {
    /// Returns the tokens with data after the ceiling that the others lack, each with the timestamps of that data.
    async fn suspects(
        &self,
        range: TokenRange,
    ) -> Result<BTreeMap<Token, BTreeSet<i64>>, PeerFailure> {
        let mut suspects: BTreeMap<Token, BTreeSet<i64>> = BTreeMap::new();
        let mut command = self.session.command(ReadTarget::Range(range));
        loop {
            let own = self.read_own(&command).await?;
            let has_later_data = own
                .partitions
                .iter()
                .any(|partition| newest_after(&partition.entries, self.ceiling).is_some());
            let (lacking, stopped_at) = if has_later_data {
                self.lacking(&command, own).await?
            } else {
                (Vec::new(), own.stopped_at)
            };
            for (key, entries) in lacking {
                for timestamp in self.later_timestamps(&entries) {
                    suspects
                        .entry(Token::of_key(&key))
                        .or_default()
                        .insert(timestamp);
                }
            }
            if stopped_at.is_none() {
                return Ok(suspects);
            }
            command.after = stopped_at;
        }
    }

    /// Sends the others all that they lack at a token, if they still lack data with one of the `timestamps`.
    /// Returns whether they did.
    async fn send_lowered(
        &self,
        token: Token,
        timestamps: &BTreeSet<i64>,
    ) -> Result<bool, PeerFailure> {
        let target = ReadTarget::Range(TokenRange::only(token));
        let mut command = self.session.command(target);
        let mut unseen = Partitions::new();
        loop {
            let own = self.read_own(&command).await?;
            let (lacking, stopped_at) = self.lacking(&command, own).await?;
            unseen.extend(lacking);
            if stopped_at.is_none() {
                break;
            }
            command.after = stopped_at;
        }
        if unseen
            .iter()
            .all(|(_, entries)| self.later_timestamps(entries).is_disjoint(timestamps))
        {
            return Ok(false);
        }
        // Repair sends nothing to a full replica, so the caller would delete the only copy.
        let is_full = |host: &HostId| self.session.read_only.contains(host);
        if self.others.iter().all(is_full) {
            return Err(PeerFailure::new(
                FailureReason::DiskFull,
                "this node has rows that the other replicas lack, and their disks are full",
            ));
        }
        for (key, mut entries) in unseen {
            lower_to_ceiling(&mut entries, self.ceiling).map_err(PeerFailure::corrupt)?;
            let sent = self.others.iter().map(|host| {
                self.session
                    .send_repair(*host, key.clone(), entries.clone(), command.now)
            });
            try_join_all(sent).await?;
        }
        Ok(true)
    }

    /// Returns the newest timestamp of each entry that is after the ceiling.
    fn later_timestamps(&self, entries: &[Entry]) -> BTreeSet<i64> {
        entries
            .iter()
            .filter_map(|entry| newest_after(slice::from_ref(entry), self.ceiling))
            .collect()
    }

    async fn read_own(&self, command: &ReadCommand) -> Result<DataReply, PeerFailure> {
        let me = self.session.comparer.context.me();
        self.session.read_one(me, command).await
    }

    /// Returns the part of this node's page that all others lack, and the position up to which they were compared.
    async fn lacking(
        &self,
        command: &ReadCommand,
        own: DataReply,
    ) -> Result<(Partitions, Option<Position>), PeerFailure> {
        let reads = self
            .others
            .iter()
            .map(|host| self.session.read_one(*host, command));
        let replies = try_join_all(reads).await?;
        let theirs = merge_replies(command, &replies).map_err(PeerFailure::corrupt)?;
        let mut merged =
            merge_replies(command, &[own, theirs.reply]).map_err(PeerFailure::corrupt)?;
        let lacking = merged.repairs.pop().unwrap_or_default();
        Ok((lacking, merged.reply.stopped_at))
    }
}
