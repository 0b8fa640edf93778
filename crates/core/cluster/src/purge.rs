//! Decides when tombstones may be purged by age alone: if no other replica can have missed them and no range is
//! moving. Otherwise purging needs a repair watermark (`core/repair`). Expired cells are treated alike, because
//! they shadow older values as tombstones do.

use crate::{TableSchema, Topology, is_system_keyspace};
use quorate_types::NowInSeconds;

impl Topology<'_> {
    /// Returns whether the table's tombstones may be purged without a repair.
    #[inline]
    pub fn can_purge_by_age(&self, table: &TableSchema) -> bool {
        // A dropped keyspace does not count as having single replicas. A node that owes a handover is a second one (AB1).
        self.movement.is_none()
            && self.placements.has_single_replicas(&table.keyspace)
            && !self.absences.is_owed(table.id)
            || is_system_keyspace(&table.keyspace)
    }

    /// Returns the second before which a table's tombstones and expired cells may be purged at `now`: reads omit
    /// them, and tombstone GC removes them from disk. Returns `None` if purging needs a repair watermark.
    #[inline]
    pub fn purge_by_age(&self, table: &TableSchema, now: NowInSeconds) -> Option<u32> {
        let second = now.0.saturating_sub(table.options.gc_grace_secs());
        self.can_purge_by_age(table).then_some(second)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SchemaChange, batches_table, testing};

    /// Returns the purge cutoff at second 1,000, for these nodes, this replication and a `gc_grace_seconds` of 100.
    fn purge_by_age(places: &[(&str, &str)], replication: &[(&str, &str)]) -> Option<u32> {
        let mut definition = testing::definition("t", "a int", "a", "");
        definition.options = testing::properties(&[("gc_grace_seconds", "100")]);
        let mut metadata = testing::cluster("purge", places);
        for transformation in [
            testing::create_keyspace("k", replication),
            testing::create_table(definition),
        ] {
            metadata = testing::applied(&metadata, &transformation).unwrap();
        }
        metadata
            .topology()
            .purge_by_age(&testing::table(&metadata, "t"), NowInSeconds(1_000))
    }

    const SIMPLE: (&str, &str) = ("class", "SimpleStrategy");
    const BY_DATACENTER: (&str, &str) = ("class", "NetworkTopologyStrategy");

    #[test]
    fn purge_by_age_requires_single_replica() {
        let three = [("dc1", "r1"), ("dc1", "r2"), ("dc1", "r3")];
        let factor = |factor| purge_by_age(&three, &[SIMPLE, ("replication_factor", factor)]);
        assert_eq!(
            [factor("1"), factor("2"), factor("3")],
            [Some(900), None, None]
        );
    }

    #[test]
    fn replicas_are_counted_not_factors() {
        let one = [("dc1", "r1")];
        let factor_3 = [SIMPLE, ("replication_factor", "3")];
        assert_eq!(purge_by_age(&one, &factor_3), Some(900));
    }

    #[test]
    fn a_replica_in_another_datacenter_is_one_more() {
        let two = [("dc1", "r1"), ("dc2", "r1")];
        let factors = |dc1, dc2| purge_by_age(&two, &[BY_DATACENTER, ("dc1", dc1), ("dc2", dc2)]);
        assert_eq!([factors("1", "0"), factors("1", "1")], [Some(900), None]);
    }

    #[test]
    fn local_system_tables_are_purged_by_age() {
        let metadata = testing::cluster("purge", &[("dc1", "r1"), ("dc1", "r2")]);
        let now = NowInSeconds(1_000);
        assert_eq!(
            metadata.topology().purge_by_age(&batches_table(), now),
            Some(1_000)
        );
    }

    #[test]
    fn dropped_keyspace_is_not_purged_by_age() {
        let before = testing::with_tables();
        let table = testing::table(&before, "t");
        let drop = crate::Transformation::Schema(SchemaChange::DropKeyspace {
            name: "k".to_owned(),
            if_exists: false,
        });
        let metadata = testing::applied(&before, &drop).unwrap();
        assert_eq!(
            metadata
                .topology()
                .purge_by_age(&table, NowInSeconds(9_000_000)),
            None
        );
    }
}
