//! Divides a token range into pieces that each have a single replica set. Pieces are found on demand, so the cost of a
//! page does not depend on the size of the ring.

use quorate_cluster::{Metadata, Replica, ReplicaSet, TableSchema};
use quorate_data::Position;
use quorate_types::TokenRange;
use std::sync::Arc;

/// The iterator that [`ring_pieces`] returns.
#[derive(Debug)]
pub struct RingPieces<'m> {
    metadata: &'m Metadata,
    table: &'m TableSchema,
    /// The tokens of the remaining pieces.
    pub(crate) unread: Option<TokenRange>,
}

/// Returns the unread pieces of `range` in ring order, merging adjacent pieces that have the same replicas.
pub fn ring_pieces<'m>(
    metadata: &'m Metadata,
    table: &'m TableSchema,
    range: TokenRange,
    after: Option<&Position>,
) -> RingPieces<'m> {
    let unread = match after {
        None => Some(range),
        Some(after) if after.token > range.end() => None,
        Some(after) => {
            let start = metadata.placements.range_at(after.token).start();
            TokenRange::new(start.max(range.start()), range.end())
        }
    };
    RingPieces {
        metadata,
        // The caller's schema may be from another epoch.
        table: metadata
            .table_by_id(table.id)
            .map_or(table, |current| &**current),
        unread,
    }
}

impl Iterator for RingPieces<'_> {
    type Item = (TokenRange, ReplicaSet);

    fn next(&mut self) -> Option<Self::Item> {
        let Self {
            metadata, table, ..
        } = *self;
        let unread = self.unread.take()?;
        let keyspace = metadata.keyspaces.get(&table.keyspace)?;
        let mut parts = metadata.placements.parts_of(unread).map(|part| {
            (
                part.end(),
                metadata.table_replicas(keyspace, table, part.end()),
            )
        });
        let (first_end, replicas) = parts.next()?;
        let is_on_every_node = metadata.movement.is_none()
            && !metadata.absences.is_owed(table.id)
            && metadata
                .present_nodes()
                .nth(replicas.natural.len())
                .is_none();
        if is_on_every_node {
            return Some((unread, replicas));
        }
        let end = parts
            .take_while(|(_, next)| {
                same_hosts(&replicas, next) && replicas.policy.debtor == next.policy.debtor
            })
            .last()
            .map_or(first_end, |(end, _)| end);
        self.unread = TokenRange::new(end.value(), unread.end());
        Some((TokenRange::new(unread.start(), end)?, replicas))
    }
}

/// Returns whether two replica sets have the same hosts, in any order.
fn same_hosts(one: &ReplicaSet, other: &ReplicaSet) -> bool {
    let all_in = |one: &[Arc<Replica>], other: &[Arc<Replica>]| {
        let mut hosts = one.iter().map(|replica| replica.host_id);
        one.len() == other.len() && hosts.all(|host| other.iter().any(|one| one.host_id == host))
    };
    let is_next_same = match (&one.next, &other.next) {
        (None, None) => true,
        (Some(one), Some(other)) => all_in(&one.replicas, &other.replicas),
        _ => false,
    };
    is_next_same && all_in(&one.natural, &other.natural)
}
