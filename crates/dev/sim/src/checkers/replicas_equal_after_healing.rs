//! Checks that replicas converge (invariant **M1** of `quorate_data::reconcile`). After faults have stopped,
//! hints are delivered and every row has been read at ALL (which runs read repair), all replicas of a
//! partition must be equal.
//!
//! Replicas are compared by the data that they would return to a coordinator: rows with their deletions
//! applied, and the tombstones that are not yet purgeable.

use super::Violation;
use quorate_data::{CellState, Entry, Row};
use quorate_types::HostId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Identifies a partition by its table name and encoded key.
pub type PartitionName = (String, Vec<u8>);

/// The partitions that one replica stores.
pub type Holdings = BTreeMap<PartitionName, Vec<Entry>>;

/// Clears the local deletion times of a view's tombstones. Two reads can delete one stale entry in different seconds,
/// and read repair ignores that difference.
pub fn clear_deletion_times(view_entries: &mut [Entry]) {
    for entry in view_entries {
        let Ok(mut row) = Row::decode(&entry.fragment) else {
            continue;
        };
        for cell in &mut row.cells {
            if let CellState::Tombstone {
                local_deletion_secs,
            } = &mut cell.state
            {
                *local_deletion_secs = 0;
            }
        }
        entry.fragment = row.encode();
    }
}

fn entries_of<'a>(
    replicas: &'a BTreeMap<HostId, Holdings>,
    host: HostId,
    partition: &PartitionName,
) -> &'a [Entry] {
    let entries = replicas
        .get(&host)
        .and_then(|holdings| holdings.get(partition));
    entries.map_or_default(Vec::as_slice)
}

/// Returns those of `hosts` that must be equal in a restored table to which the `late` nodes added their part of the
/// snapshot: these nodes, and the others that agree best, up to a majority. The rest get the part only from a repair.
pub fn with_late_parts(
    replicas: &BTreeMap<HostId, Holdings>,
    partition: &PartitionName,
    mut hosts: Vec<HostId>,
    late: &BTreeSet<HostId>,
) -> Vec<HostId> {
    let all = hosts.clone();
    let held = |host: &HostId| entries_of(replicas, *host, partition);
    let agreeing = |host: &HostId| all.iter().filter(|other| held(other) == held(host)).count();
    hosts.sort_by_key(|host| Reverse((late.contains(host), agreeing(host))));
    let late_count = all.iter().filter(|host| late.contains(host)).count();
    hosts.truncate(late_count.max(all.len() / 2 + 1));
    hosts
}

/// Compares the replicas of each partition. `placement` returns the replicas to compare.
pub fn check(
    replicas: &BTreeMap<HostId, Holdings>,
    placement: impl Fn(&PartitionName) -> Vec<HostId>,
) -> Vec<Violation> {
    let every: BTreeSet<&PartitionName> = replicas.values().flat_map(BTreeMap::keys).collect();
    let mut violations = Vec::new();
    for partition in every {
        let held = |host: &HostId| entries_of(replicas, *host, partition);
        let hosts = placement(partition);
        for pair in hosts.windows(2) {
            let [one, other] = pair else { continue };
            if held(one) != held(other) {
                violations.push(Violation {
                    guarantee: "replicas equal after healing",
                    what: format!(
                        "partition {partition:02x?}: {one} holds {:02x?}, {other} holds {:02x?}",
                        held(one),
                        held(other)
                    ),
                });
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use uuid::Uuid;

    fn host(number: u128) -> HostId {
        HostId(Uuid::from_u128(number))
    }

    fn holding(fragment: &'static [u8]) -> Holdings {
        let entry = Entry {
            suffix: Bytes::from_static(b"\x40\x38"),
            fragment: Bytes::from_static(fragment),
        };
        Holdings::from([(("t".to_owned(), vec![1]), vec![entry])])
    }

    #[test]
    fn view_tombstones_differ_only_by_their_timestamps() {
        let deleted = |timestamp, local_deletion_secs| {
            let cell = quorate_data::Cell {
                column: quorate_data::ColumnId(1),
                path: None,
                timestamp,
                state: CellState::Tombstone {
                    local_deletion_secs,
                },
            };
            let row = Row {
                cells: vec![cell],
                ..Row::default()
            };
            let mut entries = [Entry {
                suffix: Bytes::new(),
                fragment: row.encode(),
            }];
            clear_deletion_times(&mut entries);
            entries
        };
        assert_eq!(deleted(5, 10), deleted(5, 11));
        assert_ne!(deleted(5, 10), deleted(6, 10));
    }

    #[test]
    fn late_part_must_be_on_its_node_and_a_majority() {
        let violations = |fragments: [&'static [u8]; 3]| {
            let replicas = (1..).map(host).zip(fragments.map(holding)).collect();
            let (hosts, late) = ([1, 2, 3].map(host), BTreeSet::from([host(3)]));
            check(&replicas, |partition| {
                with_late_parts(&replicas, partition, hosts.to_vec(), &late)
            })
            .len()
        };
        assert_eq!(violations([b"old", b"new", b"new"]), 0);
        assert_eq!(violations([b"new", b"old", b"new"]), 0);
        assert_eq!(violations([b"old", b"old", b"new"]), 1);
    }

    #[test]
    fn differing_or_missing_partition_is_flagged() {
        let everybody = |_: &PartitionName| vec![host(1), host(2), host(3)];
        let equal = |number| (host(number), holding(b"a"));
        let replicas = BTreeMap::from([equal(1), equal(2), equal(3)]);
        assert_eq!(check(&replicas, everybody), []);
        let mut changed = replicas.clone();
        changed.insert(host(2), holding(b"b"));
        assert_eq!(check(&changed, everybody).len(), 2);
        let mut missing = replicas.clone();
        missing.remove(&host(3));
        assert_eq!(check(&missing, everybody).len(), 1);
        let two = |_: &PartitionName| vec![host(1), host(2)];
        assert_eq!(check(&missing, two), [], "the third is no replica");
    }
}
