//! Keeps the future timestamps of a node that missed the start of a table's `transactional_mode` from overriding
//! transactions. `quorate_repair::ceiling` gives the reason.
//!
//! Before any repair with other replicas, the node looks for *unseen* data: rows after the table's ceiling that a
//! majority lacks. It sends the others such a partition with lowered timestamps, and replaces its own copy with theirs.

use super::RepairSession;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use bytes::Bytes;
use futures_util::future::try_join_all;
use quorate_data::read::merge_replies;
use quorate_data::{DataReply, Entry, Position, ReadCommand, ReadTarget};
use quorate_internode::RangeCommand;
use quorate_repair::ceiling::{lower_to_ceiling, newest_after};
use quorate_types::{FailureReason, HostId, Token, TokenRange};
use std::collections::BTreeMap;

/// Entries by partition key.
type Partitions = Vec<(Bytes, Vec<Entry>)>;

/// Lowers this node's unseen data in a range. The other hosts of the session must be a majority of the range's
/// replicas, and this node must not be serving the range.
pub(crate) async fn lower_unseen_writes<W: World>(
    session: &RepairSession<'_, W>,
    range: TokenRange,
) -> Result<(), PeerFailure> {
    let context = &session.comparer.context;
    let metadata = context.current_metadata();
    let Some(ceiling) = metadata.absences.ceilings.get(&session.table).copied() else {
        return Ok(());
    };
    let mut others = session.hosts.clone();
    others.retain(|host| *host != context.me());
    let search = Search {
        session,
        others,
        ceiling,
    };
    let suspects = search.suspects(range).await?;
    if suspects.is_empty() {
        return Ok(());
    }
    // A commit can reach this node before the others. Only data that they still lack afterwards is unseen.
    let timeout = context.live.longer_write_timeout();
    context.world.sleep(timeout).await;
    let mut lowered = Vec::new();
    for (token, timestamp) in suspects {
        if search.send_lowered(token, timestamp).await? {
            lowered.push(TokenRange::only(token));
        }
    }
    if lowered.is_empty() {
        return Ok(());
    }
    // The commit logs of the others may be in periodic mode.
    session.ask_about(range, RangeCommand::GetState).await?;
    let ranges = BTreeMap::from([(session.table, lowered)]);
    let cleared = session.comparer.replica().clear(ranges).await;
    cleared.map_err(|error| PeerFailure::new(FailureReason::Unknown, &error.to_string()))?;
    // The caller's repair must find the writes that this node had acknowledged before it deleted them.
    context.world.sleep(timeout).await;
    Ok(())
}

struct Search<'a, W: World> {
    session: &'a RepairSession<'a, W>,
    others: Vec<HostId>,
    ceiling: i64,
}

impl<W: World> Search<'_, W> {
    /// Returns the tokens with data after the ceiling that the others lack, each with the newest such timestamp.
    async fn suspects(&self, range: TokenRange) -> Result<BTreeMap<Token, i64>, PeerFailure> {
        let mut suspects = BTreeMap::new();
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
                if let Some(timestamp) = newest_after(&entries, self.ceiling) {
                    let newest = suspects.entry(Token::of_key(&key)).or_insert(timestamp);
                    *newest = timestamp.max(*newest);
                }
            }
            if stopped_at.is_none() {
                return Ok(suspects);
            }
            command.after = stopped_at;
        }
    }

    /// Sends the others all that they lack at a token, if they still lack the data with `timestamp` or a later one.
    /// Returns whether they did.
    async fn send_lowered(&self, token: Token, timestamp: i64) -> Result<bool, PeerFailure> {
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
            .all(|(_, entries)| newest_after(entries, timestamp - 1).is_none())
        {
            return Ok(false);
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
