//! Applies changes of membership, placement and schema to the watermarks and gaps.

use super::{LagTracker, Member, Table};
use crate::GapCause;
use crate::ranges::RangeSet;
use quorate_cluster::{Keyspace, Metadata, NodeState};
use quorate_types::{Epoch, HostId, Monotonic, Token};
use std::collections::BTreeMap;

impl LagTracker {
    /// Applies metadata that is about to be published. Epochs may be skipped. The first metadata of a run opens no
    /// gaps, because the saved state covers its history.
    pub fn on_metadata(&mut self, metadata: &Metadata, now: Monotonic) {
        self.update_tables(metadata, now);
        let (watermark, _) = self.oldest;
        for (host, node) in &metadata.nodes {
            if node.state != NodeState::Left {
                // No replica had accepted a write from a new member at the time of the oldest watermark (DW2).
                let member = self.members.entry(*host).or_insert_with(|| Member {
                    watermark,
                    ..Member::default()
                });
                member.lags.retain(|table, _| {
                    self.layout == metadata.layout.changed && self.tables.contains_key(table)
                });
            } else if self.departed.insert(*host) && self.epoch != Epoch::NONE {
                self.members.remove(host);
                let opening = self.opening(GapCause::NodeLeft, *host, watermark, now);
                self.open_all(opening, metadata.epoch);
            }
        }
        self.update_oldest();
        (self.epoch, self.layout) = (metadata.epoch, metadata.layout.changed);
    }

    fn update_tables(&mut self, metadata: &Metadata, now: Monotonic) {
        let gained = self.opening(GapCause::RangeGained, self.me, None, now);
        let restored = self.opening(GapCause::Restored, self.me, None, now);
        self.tables
            .retain(|table, _| metadata.table_by_id(*table).is_some());
        let mut by_strategy = BTreeMap::new();
        for keyspace in metadata.keyspaces.values() {
            let (owned, shared) = &*by_strategy
                .entry(&keyspace.replication)
                .or_insert_with(|| ranges_of(self.me, metadata, keyspace));
            for schema in keyspace.tables.values() {
                let table = self.tables.entry(schema.id).or_insert_with(|| {
                    let mut table = Table {
                        first_epoch: self.epoch.next(),
                        shared: shared.clone(),
                        ..Table::default()
                    };
                    // A restored table counts as truncated when the restore began, and has rows when it appears.
                    let is_restored =
                        schema.truncated != Epoch::NONE && schema.truncated < schema.epoch;
                    if is_restored && self.epoch != Epoch::NONE {
                        table.gaps.open(restored, shared.clone(), shared);
                    }
                    table
                });
                if table.shared != *shared {
                    table.gaps.close(&table.shared.without(shared), u64::MAX);
                    table
                        .gaps
                        .open(gained, shared.without(&table.shared), shared);
                }
                (table.owned, table.shared) = (owned.clone(), shared.clone());
                // A view build writes the entries of rows that were acknowledged long before.
                table.complete_since = match &schema.view {
                    None => Some(Monotonic(0)),
                    Some(view) => (view.built_through == Some(Token::MAX))
                        .then_some(table.complete_since.unwrap_or(now)),
                };
            }
        }
    }
}

/// Returns the ranges of which `host` is a current replica, and those of them that have other replicas.
fn ranges_of(host: HostId, metadata: &Metadata, keyspace: &Keyspace) -> (RangeSet, RangeSet) {
    let mut owned = metadata.topology().replica_ranges(keyspace);
    owned.retain(|(_, set)| set.is_natural(host));
    let shared = owned.iter().filter(|(_, set)| set.natural.len() > 1);
    (
        owned.iter().map(|(range, _)| *range).collect(),
        shared.map(|(range, _)| *range).collect(),
    )
}
