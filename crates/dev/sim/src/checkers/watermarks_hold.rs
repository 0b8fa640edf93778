//! Checks repair watermarks. When a repair records a watermark, every replica must have all data that any of
//! them had when the repair began, unless it has changed since. Only then is it safe to purge tombstones.

use super::{Violation, full_scan};
use crate::plan::NodeIndex;
use quorate_data::memory::MemoryTable;
use quorate_data::{DataReply, Mutation, PartitionData, RowDigest, partition};
use quorate_types::{Epoch, HostId, TableId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A replica. The index distinguishes a clone from its original.
pub type Process = (HostId, NodeIndex);

/// Identifies a repair by its coordinator, its table and the start of its range.
type RepairId = (Process, TableId, i64);

/// A replica's data in a token range.
#[derive(Debug, Clone)]
pub struct RangeSnapshot {
    /// The epoch of the table's last truncation on this replica.
    pub truncated: Epoch,
    /// The entries.
    pub entries: MemoryTable,
}

/// Snapshots of the replicas' data at the start of each repair, and the violations found so far.
#[derive(Debug, Default)]
pub struct WatermarkChecker {
    begun: BTreeMap<RepairId, OpenRepair>,
    violations: Vec<Violation>,
}

#[derive(Debug, Default)]
struct OpenRepair {
    held: BTreeMap<Process, RangeSnapshot>,
    /// The replicas that have confirmed that they are equal.
    confirmed: BTreeSet<Process>,
}

impl WatermarkChecker {
    /// Records the data of some replicas when a repair starts or restarts.
    pub fn begin(
        &mut self,
        (by, table, range): (Process, TableId, TokenRange),
        held: impl IntoIterator<Item = (Process, RangeSnapshot)>,
    ) {
        let begun = self.begun.entry((by, table, range.start())).or_default();
        begun.confirmed.clear();
        for (process, held) in held {
            // An earlier attempt may have asked another process with the same host id.
            begun.held.retain(|other, _| other.0 != process.0);
            begun.held.insert(process, held);
        }
    }

    /// Records that `host` has confirmed the result of a repair.
    pub fn end(&mut self, (by, table, range): (Process, TableId, TokenRange), host: Process) {
        if let Some(begun) = self.begun.get_mut(&(by, table, range.start())) {
            begun.confirmed.extend([by, host]);
        }
    }

    /// Exempts a replica that loses data from the repairs that it has already confirmed. No protocol can
    /// prevent such a loss; fencing compensates for it.
    pub fn note_loss(&mut self, host: Process) {
        for begun in self
            .begun
            .values_mut()
            .filter(|begun| begun.confirmed.contains(&host))
        {
            begun.held.remove(&host);
        }
    }

    /// Checks the current data of all replicas when one of them records the watermark. `seen` returns the
    /// visible partitions of a table.
    pub fn check(
        &mut self,
        (by, table, range): (Process, TableId, TokenRange),
        now: impl Fn(Process) -> Option<RangeSnapshot>,
        seen: impl Fn(&MemoryTable) -> Vec<PartitionData>,
    ) {
        let comparison = (by, table, range.start());
        if self
            .begun
            .get(&comparison)
            .is_none_or(|begun| begun.confirmed.is_empty())
        {
            return;
        }
        let Some(OpenRepair { held, .. }) = self.begun.remove(&comparison) else {
            return;
        };
        let now: BTreeMap<Process, RangeSnapshot> = held
            .keys()
            .filter_map(|host| Some((*host, now(*host)?)))
            .collect();
        let still = held.iter().filter_map(|(other, then)| {
            let now = now.get(other)?;
            let is_same = then.truncated == now.truncated;
            let now = seen(&now.entries);
            // Ignore partitions that have changed here since, because the others may have purged their
            // deletions.
            let mut still = seen(&then.entries);
            still.retain(|partition| is_same && now.contains(partition));
            Some((*other, then.truncated, still))
        });
        for (other, truncated, still) in still {
            for (host, held) in now.iter().filter(|(_, held)| held.truncated == truncated) {
                let mut both = held.entries.clone();
                for partition in &still {
                    both.apply(&Mutation::of_copy(table, truncated, partition.clone()));
                }
                both.keep(range);
                let (has, lacks) = (seen(&held.entries), seen(&both));
                if has != lacks
                    && digest(table, &has) != digest(table, &lacks)
                    && !are_equal_before_purging(table, &held.entries, &both)
                {
                    self.violations.push(Violation {
                        guarantee: "watermarks hold",
                        what: format!(
                            "{} has a repair watermark for {range:?}, but lacks what {} holds: it has {has:02x?}, with that {lacks:02x?}", host.0, other.0
                        ),
                    });
                }
            }
        }
    }

    /// Takes the violations found so far.
    pub fn violations(&mut self) -> Vec<Violation> {
        std::mem::take(&mut self.violations)
    }
}

/// Compares tables with all their tombstones. Of a deletion that was sent twice, one copy becomes purgeable earlier.
fn are_equal_before_purging(table: TableId, one: &MemoryTable, other: &MemoryTable) -> bool {
    let command = full_scan(table, 0, Duration::ZERO);
    let hash = |entries| partition::read(entries, &command).map(|reply| reply.digest(&command));
    matches!((hash(one), hash(other)), (Ok(one), Ok(other)) if one == other)
}

/// Hashes partitions without the local deletion times of their tombstones. Those differ if a deletion was sent twice.
fn digest(table: TableId, partitions: &[PartitionData]) -> RowDigest {
    let reply = DataReply {
        partitions: partitions.to_vec(),
        ..DataReply::default()
    };
    reply.digest(&full_scan(table, 0, Duration::ZERO))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_data::{Entry, Row, Tombstone};
    use uuid::Uuid;

    fn host(number: u128) -> Process {
        (HostId(Uuid::from_u128(number)), 0)
    }

    fn deletion(deleted_at: i64, local_deletion_secs: u32) -> Bytes {
        let deletion = Some(Tombstone {
            deleted_at,
            local_deletion_secs,
        });
        Row {
            deletion,
            ..Row::default()
        }
        .encode()
    }

    /// Returns data with one row for each key.
    fn holding(keys: &[&'static str]) -> RangeSnapshot {
        let mut entries = MemoryTable::default();
        for key in keys {
            let mut mutation = Mutation::new(TableId(Uuid::nil()), Epoch(1), Bytes::from(*key));
            mutation.entries.push(Entry {
                suffix: Bytes::from_static(b"\x40\x38"),
                fragment: deletion(1, 10),
            });
            entries.apply(&mutation);
        }
        RangeSnapshot {
            truncated: Epoch::NONE,
            entries,
        }
    }

    /// Returns the partitions of a table among `a`, `b` and `c`.
    fn seen(table: &MemoryTable) -> Vec<PartitionData> {
        let keys = ["a", "b", "c"].into_iter();
        let there = keys.filter(|key| {
            let nothing = Mutation::new(TableId(Uuid::nil()), Epoch(1), Bytes::from(*key));
            !table.only_partition_of(&nothing).is_empty()
        });
        let partitions = there.map(|key| PartitionData {
            key: Bytes::from(key),
            entries: vec![Entry {
                suffix: Bytes::from_static(b"\x40\x38"),
                fragment: deletion(1, 10),
            }],
        });
        partitions.collect()
    }

    /// Returns the number of violations if host 1 had `a` and host 2 had `b`, and they now have the given
    /// keys.
    fn checked(one: &[&'static str], other: &[&'static str], is_over: bool) -> usize {
        let comparison = (host(1), TableId(Uuid::nil()), TokenRange::FULL);
        let mut watermark_checker = WatermarkChecker::default();
        let then = [(host(1), holding(&["a"])), (host(2), holding(&["b"]))];
        watermark_checker.begin(comparison, then);
        if is_over {
            watermark_checker.end(comparison, host(2));
        }
        let now = |who| Some(holding(if who == host(1) { one } else { other }));
        watermark_checker.check(comparison, now, seen);
        watermark_checker.violations().len()
    }

    #[test]
    fn purgeable_tombstone_counts_only_as_a_copy_of_the_same_deletion() {
        let table = TableId(Uuid::nil());
        let comparison = (host(1), table, TokenRange::FULL);
        let command = full_scan(table, 10, Duration::ZERO);
        for (deleted_at, violations) in [(1, 0), (0, 1)] {
            let mut mutation = Mutation::new(table, Epoch(1), Bytes::from("a"));
            mutation.entries.push(Entry {
                suffix: Bytes::from_static(b"\x40\x38"),
                fragment: deletion(deleted_at, 5),
            });
            let mut earlier = holding(&[]);
            earlier.entries.apply(&mutation);
            let held = BTreeMap::from([(host(1), holding(&["a"])), (host(2), earlier)]);
            let mut checker = WatermarkChecker::default();
            checker.begin(comparison, held.clone());
            checker.end(comparison, host(2));
            let seen = |entries: &_| partition::read(entries, &command).unwrap().partitions;
            checker.check(comparison, |who| held.get(&who).cloned(), seen);
            assert_eq!(checker.violations().len(), violations);
        }
    }

    #[test]
    fn a_loss_is_excused_only_after_the_confirmation() {
        let comparison = (host(1), TableId(Uuid::nil()), TokenRange::FULL);
        for is_after in [false, true] {
            let mut watermark_checker = WatermarkChecker::default();
            watermark_checker.begin(
                comparison,
                [1, 2].map(|number| (host(number), holding(&["a"]))),
            );
            if is_after {
                watermark_checker.end(comparison, host(2));
            }
            watermark_checker.note_loss(host(2));
            watermark_checker.end(comparison, host(2));
            let now = |who| Some(holding(if who == host(1) { &["a"] } else { &[] }));
            watermark_checker.check(comparison, now, seen);
            assert_eq!(watermark_checker.violations().is_empty(), is_after);
        }
    }

    #[test]
    fn replica_that_lacks_unchanged_data_after_repair_is_flagged() {
        assert_eq!(checked(&["a", "b"], &["a", "b", "c"], true), 0);
        assert_eq!(checked(&["a", "b"], &["b"], true), 1);
        assert_eq!(
            checked(&["a", "b"], &["b"], false),
            0,
            "no watermark was set"
        );
        assert_eq!(checked(&["b"], &["b"], true), 0, "it was deleted meanwhile");
    }
}
