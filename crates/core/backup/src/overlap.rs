//! Finds the logged writes that a replay must skip, because they precede its backup.
//!
//! A replay begins a minute or more before its backup. A write from that time may have been deleted by an older tombstone
//! that was purged before the backup read it. Replaying the write would then resurrect it.
//!
//! Each node logs a catalog when it learns of a backup. That is the *start* of the backup in its log.
//!
//! # Invariants
//!
//! * **OV1** A node serves the reads of a backup only after it has logged the start. A backup that reads the node
//!   therefore has the effect of every earlier write in that log.
//! * **OV2** A node purges no tombstone from the start to the end of a backup, and the backup reads all tombstones, even
//!   the purgeable ones. It therefore has those that cover the later writes. It continues only parts that were
//!   read in the same way.

use crate::{LogName, Manifest, REPLAY_MARGIN_SECS};
use quorate_cluster::{Level, LogReplay, Metadata};
use quorate_data::Mutation;
use quorate_data::reconcile::oldest_timestamp;
use quorate_types::{Epoch, HostId, TableId};
use std::collections::BTreeMap;

/// The part of a replay that precedes its backup. The default is empty.
#[derive(Debug, Default)]
pub struct Overlap {
    /// The epoch at which the backup started.
    started: Epoch,
    /// The object of each node that has the start of the backup.
    starts: BTreeMap<HostId, LogName>,
    /// The tables whose rows come from a scan by the backup.
    tables: BTreeMap<TableId, BaseTable>,
}

#[derive(Debug)]
struct BaseTable {
    /// The last token of each part, in order, and whether the part was read from all replicas.
    parts: Vec<(i64, bool)>,
    /// An upper bound on the purge cutoff of a replicated table at the start of the backup.
    cutoff_micros: i64,
}

impl Overlap {
    /// Returns the overlap of a backup, whose own schema is `catalog`, with the objects of a replay in their order.
    pub fn new(
        manifest: &Manifest,
        catalog: &Metadata,
        replay: &LogReplay,
        names: &[LogName],
    ) -> Self {
        let started = match manifest.header.started_epoch {
            Some(started) if catalog.level >= Level::BACKUP_STARTS => Epoch(started),
            // OV1 does not hold for an older backup, so skipping a write could lose it.
            _ => return Self::default(),
        };
        let mut tables = BTreeMap::new();
        for saved in &manifest.tables {
            let id = saved.version.id;
            // A transactional table is read from a snapshot, which precedes the start. Its cut chooses the writes.
            if let Some(schema) = catalog.table_by_id(id)
                && !replay.without_base.contains(&id)
                && !catalog.transactions.was_transactional(id, started)
            {
                let grace_secs = schema.options.gc_grace_secs().max(REPLAY_MARGIN_SECS);
                let cutoff_secs = manifest.header.started_secs.saturating_sub(grace_secs);
                let parts = saved.parts.iter().map(|part| (part.end, part.all_replicas));
                let table = BaseTable {
                    parts: parts.collect(),
                    cutoff_micros: i64::from(cutoff_secs) * 1_000_000,
                };
                tables.insert(id, table);
            }
        }
        Self {
            started,
            starts: find_starts(names, started),
            tables,
        }
    }

    /// Returns whether a replay must skip a write that an object has logged in the second `logged_secs`.
    pub fn skips(&self, object: &LogName, logged_secs: u32, write: &Mutation) -> bool {
        // If the object with the start is lost, a later catalog passes for it. The epoch of the write is certain.
        if write.epoch >= self.started || !self.precedes_start(object, logged_secs) {
            return false;
        }
        let Some(table) = self.tables.get(&write.table) else {
            return false;
        };
        let token = write.token().value();
        let index = table.parts.partition_point(|(end, _)| *end < token);
        let has_read_all = table.parts.get(index).is_some_and(|(_, all)| *all);
        // A node that was not read may have the only archived copy of a write that was in flight at the start.
        has_read_all
            || write.entries.iter().any(|entry| {
                oldest_timestamp(&entry.fragment).is_ok_and(|oldest| oldest < table.cutoff_micros)
            })
    }

    fn precedes_start(&self, object: &LogName, logged_secs: u32) -> bool {
        // The archiver begins an object at the start. If it has not, the writes of that second may follow the start.
        self.starts.get(&object.host).is_none_or(|start| {
            object.from < start.from || object.from == start.from && logged_secs < start.to.secs
        })
    }
}

fn find_starts(names: &[LogName], started: Epoch) -> BTreeMap<HostId, LogName> {
    let mut starts = BTreeMap::new();
    for name in names.iter().filter(|name| name.catalog >= started) {
        starts.entry(name.host).or_insert(*name);
    }
    starts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogPoint;
    use bytes::Bytes;
    use quorate_data::key::row_suffix;
    use quorate_data::{Cell, CellState, ColumnId, Row};
    use uuid::Uuid;

    const TABLE: TableId = TableId(Uuid::from_u128(1));
    const STARTED: Epoch = Epoch(20);
    const CUTOFF: i64 = 1_000;

    /// Returns an object that spans these seconds and positions.
    fn object(host: u128, from: (u32, u64), to: (u32, u64), catalog: u64) -> LogName {
        let point = |(secs, position)| LogPoint { secs, position };
        LogName {
            from: point(from),
            to: point(to),
            host: HostId(Uuid::from_u128(host)),
            catalog: Epoch(catalog),
            layout: Epoch::NONE,
            restored: Epoch::NONE,
            origin: None,
        }
    }

    fn overlap(names: &[LogName], all_replicas: bool) -> Overlap {
        let table = BaseTable {
            parts: vec![(i64::MAX, all_replicas)],
            cutoff_micros: CUTOFF,
        };
        Overlap {
            started: STARTED,
            starts: find_starts(names, STARTED),
            tables: BTreeMap::from([(TABLE, table)]),
        }
    }

    fn write(epoch: u64, timestamp: i64) -> Mutation {
        let cell = Cell {
            column: ColumnId(1),
            path: None,
            timestamp,
            state: CellState::Live(Bytes::from_static(b"v")),
        };
        let row = Row {
            cells: vec![cell],
            ..Row::default()
        };
        let mut mutation = Mutation::new(TABLE, Epoch(epoch), Bytes::from_static(b"k"));
        mutation.insert(row_suffix(&[0x38]), &row);
        mutation
    }

    #[test]
    fn writes_before_the_start_in_the_log_of_their_node_are_skipped() {
        let before = object(1, (70, 0), (100, 5), 19);
        let start = object(1, (100, 5), (100, 9), 20);
        let after = object(1, (100, 9), (130, 20), 21);
        // The clock of this node is behind, and its object does not begin at the start.
        let undivided = object(2, (60, 0), (80, 9), 20);
        let of_dead_node = object(3, (60, 0), (90, 9), 0);
        let names = [undivided, of_dead_node, before, start, after];
        let overlap = overlap(&names, true);
        for (name, secs, expected) in [
            (before, 100, true),
            (start, 100, false),
            (after, 100, false),
            (undivided, 79, true),
            (undivided, 80, false),
            (of_dead_node, 90, true),
        ] {
            let is_skipped = overlap.skips(&name, secs, &write(19, CUTOFF));
            assert_eq!(is_skipped, expected, "{name} at {secs}");
        }
        assert!(!overlap.skips(&before, 100, &write(20, CUTOFF)));
        assert!(!Overlap::default().skips(&before, 100, &write(19, 1)));
    }

    #[test]
    fn only_writes_below_the_purge_cutoff_are_skipped_if_a_replica_was_not_read() {
        let name = object(1, (70, 0), (100, 5), 0);
        let overlap = overlap(&[name], false);
        assert!(overlap.skips(&name, 90, &write(19, CUTOFF - 1)));
        assert!(!overlap.skips(&name, 90, &write(19, CUTOFF)));
    }
}
