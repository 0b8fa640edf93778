//! Fences that cover one table. All coordinators treat the node as down for that table only.
//!
//! A node names its corrupt and fenced tables among its gossiped conditions, as `corrupt:ID` and `rebuilding:ID`.

use super::blocked::{SERVES_ONE, words_of};
use super::{Cause, Fence, Fencing, PARTIAL_FENCES, State};
use crate::context::cluster::ClusterView;
use crate::{Condition, World};
use quorate_data::{Mutation, ReadCommand};
use quorate_engine::damaged_ranges;
use quorate_engine::prelude::*;
use quorate_internode::PeerRequest;
use quorate_types::sync::lock;
use quorate_types::{HostId, TableId, Token, TokenRange};
use std::sync::atomic::Ordering;

const CORRUPT: &str = "corrupt:";
const REBUILDING: &str = "rebuilding:";
/// A node with more corrupt tables gossips `corrupt:*`, and counts as corrupt in all.
const NAMED_TABLES_MAX: usize = 64;

/// Ends the stored reason for a fence once the node lacks more than its recent writes.
const ROWS_DELETED: &str = "; rows were deleted";

/// The fence that an earlier run has left.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct StoredFence {
    pub(super) table: Option<TableId>,
    pub(super) damaged: Vec<TokenRange>,
    /// The reason for a fence of the whole node.
    pub(super) reason: Option<String>,
    pub(super) has_deleted_rows: bool,
}

/// Returns the stored form of a fence: a line for the fenced table, if any, and the reason for a fence of the node.
pub(super) fn encode(state: &State) -> String {
    let reason = match &state.cause {
        None | Some(Cause::Table(..)) => String::new(),
        Some(cause) if state.blocked.has_deleted_rows => {
            format!("{}{ROWS_DELETED}", cause.description())
        }
        Some(cause) => cause.description().to_owned(),
    };
    let Some(table) = state.table else {
        return reason;
    };
    let mut words = vec![format!("{REBUILDING}{table}")];
    words.extend(
        state
            .damaged
            .iter()
            .map(|range| format!("{}:{}", range.start(), range.end())),
    );
    format!("{}\n{reason}", words.join(" "))
}

/// Reads the result of [`encode`]. Any other text fences the whole node.
pub(super) fn decode(mut text: &str) -> StoredFence {
    let mut stored = StoredFence::default();
    if let Some((line, reason)) = text.split_once('\n')
        && let (first, ranges) = line.split_once(' ').unwrap_or((line, ""))
        && let Some(table) = parse_table(first, REBUILDING)
    {
        let ranges: Option<Vec<TokenRange>> = ranges.split(' ').map(parse_range).collect();
        stored.table = Some(table);
        stored.damaged = ranges.unwrap_or_else(|| vec![TokenRange::FULL]);
        text = reason;
    }
    if !text.is_empty() {
        let without_suffix = text.strip_suffix(ROWS_DELETED);
        stored.has_deleted_rows = without_suffix.is_some();
        stored.reason = Some(without_suffix.unwrap_or(text).to_owned());
    }
    stored
}

fn parse_range(word: &str) -> Option<TokenRange> {
    let (start, end) = word.split_once(':')?;
    TokenRange::new(start.parse().ok()?, Token::new(end.parse().ok()?))
}

fn parse_table(word: &str, prefix: &str) -> Option<TableId> {
    word.strip_prefix(prefix)?.parse().ok().map(TableId)
}

/// Returns the table that a request reads or writes. The Paxos acceptor checks the fence itself.
#[cold]
pub(super) fn table_of(request: &PeerRequest) -> Option<TableId> {
    match request {
        PeerRequest::Mutate(mutation)
        | PeerRequest::MutateChecked(mutation)
        | PeerRequest::Hint { mutation, .. }
        | PeerRequest::Repair { mutation, .. }
        | PeerRequest::Increment { mutation, .. }
        | PeerRequest::PromiseIncrement { mutation, .. } => {
            Mutation::peek(mutation).ok().map(|(table, ..)| table)
        }
        PeerRequest::Read(command)
        | PeerRequest::ReadDigest(command)
        | PeerRequest::ReadFenced(command)
        | PeerRequest::Compare(command)
        | PeerRequest::ReadWithLag { command, .. } => {
            Some(ReadCommand::decode(command.clone()).ok()?.table)
        }
        PeerRequest::Range { table, .. } => Some(*table),
        _ => None,
    }
}

impl Fence {
    #[inline]
    fn has_table_fences(&self) -> bool {
        self.has_table_fences.load(Ordering::Acquire)
    }

    /// Returns the table that this node is rebuilding.
    #[cold]
    pub(crate) fn table(&self) -> Option<TableId> {
        lock(&self.state).table
    }

    /// Returns the ranges that the rebuild of that table must fetch.
    pub(crate) fn damaged_ranges(&self) -> Vec<TokenRange> {
        lock(&self.state).damaged.clone()
    }

    /// Marks ranges that are about to be discarded as unrepaired. Once the fence is stored, a restart repairs them too.
    pub(crate) fn add_damaged_ranges(&self, table: TableId, ranges: &[TokenRange]) {
        let mut state = lock(&self.state);
        if state.table == Some(table) {
            state.damaged = damaged_ranges(state.damaged.iter().chain(ranges).copied());
        }
        if let Some(unrepaired) = &mut state.unrepaired {
            unrepaired.entry(table).or_default().extend(ranges);
        }
    }

    /// Returns whether this node is fenced as a whole or for this table.
    #[inline]
    pub(crate) fn covers(&self, table: TableId) -> bool {
        self.is_raised() || self.has_table_fences() && self.table() == Some(table)
    }

    #[inline]
    pub(super) fn covers_table_of(&self, request: &PeerRequest) -> bool {
        self.has_table_fences()
            && self
                .table()
                .is_some_and(|table| table_of(request) == Some(table))
    }

    /// Returns whether a node has fenced this table to rebuild it.
    #[inline]
    pub(crate) fn is_rebuilding(
        &self,
        cluster: &ClusterView,
        host: HostId,
        table: TableId,
    ) -> bool {
        self.has_table_fences() && self.fenced_table_of(cluster, host) == Some(table)
    }

    #[cold]
    fn fenced_table_of(&self, cluster: &ClusterView, host: HostId) -> Option<TableId> {
        let state = lock(&self.state);
        if host == cluster.me() {
            state.table
        } else {
            state.peer_tables.get(&host).copied()
        }
    }

    /// Updates the result of [`Self::is_rebuilding`] from gossip.
    pub(crate) fn refresh_table_fences(&self, cluster: &ClusterView) {
        let gossip = cluster.gossip();
        let mut state = lock(&self.state);
        state.peer_tables = gossip
            .peers()
            .filter(|(host, ..)| !cluster.has_left(*host))
            .filter_map(|(host, peer, _)| {
                Some((
                    host,
                    words_of(peer).find_map(|word| parse_table(word, REBUILDING))?,
                ))
            })
            .collect();
        let has_any = state.table.is_some() || !state.peer_tables.is_empty();
        self.has_table_fences.store(has_any, Ordering::Release);
    }
}

impl<W: World> Fencing<W> {
    /// Returns whether a node may have a corrupt file in this table.
    pub(crate) fn is_corrupt(&self, host: HostId, table: TableId) -> bool {
        if host == self.cluster.me() {
            return self.world.engine().corrupt_tables().contains(&table);
        }
        self.cluster.gossip().endpoint(host).is_some_and(|state| {
            let names_tables = words_of(state)
                .any(|word| word.starts_with(CORRUPT) || word.starts_with(REBUILDING));
            Condition::CorruptFile.is_in(state) && !names_tables
                || words_of(state).any(|word| {
                    word == format!("{CORRUPT}*") || parse_table(word, CORRUPT) == Some(table)
                })
        })
    }

    /// Returns the words that this node gossips after the names of its conditions.
    pub(crate) fn condition_details(&self) -> Vec<String> {
        if self.cluster.peek().level < PARTIAL_FENCES {
            return Vec::new();
        }
        let corrupt = self.world.engine().corrupt_tables();
        let mut words = if corrupt.len() > NAMED_TABLES_MAX {
            vec![format!("{CORRUPT}*")]
        } else {
            corrupt
                .iter()
                .map(|table| format!("{CORRUPT}{table}"))
                .collect()
        };
        words.extend(
            self.fence
                .table()
                .map(|table| format!("{REBUILDING}{table}")),
        );
        words.extend(
            self.serves_level_one(self.cluster.me())
                .then(|| SERVES_ONE.to_owned()),
        );
        words
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_text_is_parsed_into_its_parts() {
        assert_eq!(decode(""), StoredFence::default());
        let table = TableId(uuid::Uuid::from_u128(7));
        let expected = StoredFence {
            table: Some(table),
            damaged: vec![TokenRange::FULL],
            reason: Some("lost".to_owned()),
            has_deleted_rows: true,
        };
        assert_eq!(
            decode(&format!("rebuilding:{table}\nlost; rows were deleted")),
            expected
        );
        assert!(!decode("lost").has_deleted_rows);
    }
}
