//! Exhaustive tests of quorum sizes and minimum levels, before, during and after each change of them. Every node is a
//! replica, and a set of nodes is a bit mask.

use super::quorums::{applied, cluster};
use crate::BlockFor;
use quorate_cluster::{
    Access, Level, Metadata, MovementChange, Property, ReplicaSet, SchemaChange, TableChange,
    Transformation,
};
use quorate_types::ConsistencyLevel::{All, Any, EachQuorum, LocalOne, LocalQuorum, One, Quorum};
use quorate_types::{ConsistencyLevel, HostId, ProtocolBug, Token};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The values of a minimum level. The empty one leaves it unset.
const MINIMUMS: [&str; 9] = [
    "",
    "ONE",
    "LOCAL_ONE",
    "TWO",
    "THREE",
    "QUORUM",
    "LOCAL_QUORUM",
    "EACH_QUORUM",
    "ALL",
];

/// Returns a table on all `nodes`, which are divided evenly if there are two datacenters.
fn table_on(nodes: u32, has_two: bool) -> Metadata {
    let factor = if has_two { nodes / 2 } else { nodes };
    let mut metadata = cluster(nodes, has_two, (factor, factor));
    metadata.level = Level::NEWEST;
    metadata
}

fn altered(metadata: &Metadata, entries: &[(&str, &str)]) -> Metadata {
    let entries = entries.iter().filter(|(_, text)| !text.is_empty());
    let map = entries
        .map(|(key, text)| ((*key).to_owned(), (*text).to_owned()))
        .collect();
    let alter = SchemaChange::AlterTable {
        keyspace: "k".to_owned(),
        table: "t".to_owned(),
        change: TableChange::SetOptions(BTreeMap::from([(
            "consistency".to_owned(),
            Property::Map(map),
        )])),
        if_exists: false,
    };
    applied(metadata, &Transformation::Schema(alter))
}

fn finished(mut metadata: Metadata) -> Metadata {
    while let Some(movement) = &metadata.movement {
        let report = MovementChange::Report {
            movement: movement.id,
            step: movement.step,
            host: *movement.waits_for.first().unwrap(),
        };
        metadata = applied(&metadata, &Transformation::Movement(report));
    }
    metadata
}

fn set_of(metadata: &Metadata) -> ReplicaSet {
    metadata
        .replicas_in(metadata.table("k", "t").unwrap().id, Token::MAX)
        .unwrap()
}

/// Returns the sets of nodes that `accepts` accepts.
fn subsets(
    metadata: &Metadata,
    accepts: impl Fn(&ReplicaSet, &dyn Fn(HostId) -> bool) -> bool,
) -> Vec<u32> {
    let set = set_of(metadata);
    let is_accepted = |mask: &u32| {
        accepts(&set, &|host: HostId| {
            (*mask >> (host.0.as_u128() - 1)) & 1 == 1
        })
    };
    let accepted: Vec<u32> = (0..1_u32 << set.natural.len())
        .filter(is_accepted)
        .collect();
    assert!(!accepted.is_empty(), "all replicas always suffice");
    accepted
}

fn block_for(metadata: &Metadata, access: Access, level: ConsistencyLevel, here: &str) -> BlockFor {
    let (strategy, set) = (
        &metadata.keyspace("k").unwrap().replication,
        set_of(metadata),
    );
    match access {
        Access::Read => BlockFor::read(level, strategy, &set, &Arc::from(here)),
        Access::Write => BlockFor::write(level, strategy, &set, &Arc::from(here)),
    }
    .unwrap()
}

/// Returns the sets of nodes whose responses complete a request that is coordinated in the datacenter `here`.
fn satisfying(
    metadata: &Metadata,
    access: Access,
    level: ConsistencyLevel,
    here: &str,
) -> Vec<u32> {
    let block_for = block_for(metadata, access, level, here);
    subsets(metadata, |set, has| {
        block_for
            .check_available(set.all().filter(|one| has(one.host_id)).map(|one| &**one))
            .is_ok()
    })
}

/// Returns whether every read includes every earlier write, whichever states of a change they were planned in.
fn is_safe(
    before: &Metadata,
    during: &Metadata,
    writes: impl Fn(&Metadata) -> Vec<u32>,
    reads: impl Fn(&Metadata) -> Vec<u32>,
) -> bool {
    let after = finished(during.clone());
    let mut repairs = vec![0];
    if let Some(movement) = &during.movement {
        repairs = subsets(during, |set, is_up| {
            during
                .participants()
                .datacenter_without_majority(set, is_up)
                .is_none()
                && during.topology().policy_shortfall(set, is_up).is_none()
        });
        let abort = Transformation::Movement(MovementChange::Abort {
            movement: movement.id,
        });
        assert_eq!(set_of(&applied(during, &abort)), set_of(before));
    }
    let is_repaired = |nodes: u32| repairs.iter().all(|repair| repair & nodes != 0);
    let states = [before, during, &after];
    let (writes, reads) = (states.map(writes), states.map(reads));
    let includes = |written_in: usize, read_in: usize, write: u32, read: u32| {
        write & read != 0
            || match (written_in, read_in) {
                // The repair copies the write to a replica of the read.
                (0, 2) => is_repaired(write) && is_repaired(read),
                // A replica that took part in the repair rejects the stale read.
                (2, 0) => is_repaired(read),
                _ => false,
            }
    };
    writes.iter().enumerate().all(|(written_in, writes)| {
        reads.iter().enumerate().all(|(read_in, reads)| {
            writes.iter().all(|write| {
                reads
                    .iter()
                    .all(|read| includes(written_in, read_in, *write, *read))
            })
        })
    })
}

fn quorums_intersect(before: &Metadata, during: &Metadata, level: ConsistencyLevel) -> bool {
    let scope = level.is_datacenter_local().then_some("dc1");
    let writes = |state: &Metadata| {
        let writes = satisfying(state, Access::Write, level, "dc1");
        assert_eq!(
            writes,
            subsets(state, |set, has| set.is_write_quorum(
                scope,
                Access::Write,
                has
            ))
        );
        writes
    };
    let reads = |state: &Metadata| {
        let reads = subsets(state, |set, has| set.intersects_write_quorums(scope, has));
        assert!(
            satisfying(state, Access::Read, level, "dc1")
                .iter()
                .all(|read| reads.contains(read))
        );
        reads
    };
    is_safe(before, during, writes, reads)
}

fn minimum_can_be_trusted(before: &Metadata, during: &Metadata) -> bool {
    let writes = |state: &Metadata| {
        ["dc1", "dc2", "dc3"]
            .map(|here| satisfying(state, Access::Write, One, here))
            .concat()
    };
    let reads = |state: &Metadata| subsets(state, |set, has| set.intersects_allowed_writes(has));
    is_safe(before, during, writes, reads)
}

#[test]
fn quorums_intersect_for_up_to_seven_replicas_and_every_pair_of_sizes() {
    for (nodes, has_two) in (1..=7)
        .map(|nodes| (nodes, false))
        .chain([(4, true), (6, true)])
    {
        let (table, factor) = (
            table_on(nodes, has_two),
            if has_two { nodes / 2 } else { nodes },
        );
        let sizes = &["", "1", "2", "3", "4", "5", "6", "7"][..=factor as usize];
        for &old in sizes {
            let before = finished(altered(&table, &[("read_quorum", old)]));
            for &new in sizes {
                let during = altered(&before, &[("read_quorum", new)]);
                for level in [Quorum, LocalQuorum] {
                    assert!(
                        quorums_intersect(&before, &during, level),
                        "QP1: {level}, {factor} of {nodes} nodes, {old:?} to {new:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn bounded_reads_include_every_write_across_each_change_of_the_minimum() {
    for (nodes, has_two) in [(3, false), (5, false), (6, true)] {
        let table = table_on(nodes, has_two);
        for (old_size, new_size) in [("", ""), ("3", "1"), ("2", "3")] {
            for old in MINIMUMS {
                let before = finished(altered(
                    &table,
                    &[("min_write_level", old), ("read_quorum", old_size)],
                ));
                for new in MINIMUMS {
                    let during = altered(
                        &before,
                        &[("min_write_level", new), ("read_quorum", new_size)],
                    );
                    assert!(
                        minimum_can_be_trusted(&before, &during),
                        "QP2: {nodes} nodes, {old:?} {old_size:?} to {new:?} {new_size:?}"
                    );
                }
            }
        }
    }
}

#[test]
#[cfg(debug_assertions)]
fn injected_shortcuts_of_the_repair_are_caught() {
    let table = table_on(3, false);
    ProtocolBug::inject(Some(ProtocolBug::MajoritiesForQuorums));
    assert!(!quorums_intersect(
        &table,
        &altered(&table, &[("read_quorum", "1")]),
        Quorum
    ));
    ProtocolBug::inject(Some(ProtocolBug::TrustMinimumEarly));
    assert!(!minimum_can_be_trusted(
        &table,
        &altered(&table, &[("min_write_level", "QUORUM")])
    ));
    ProtocolBug::inject(None);
}

#[test]
fn request_satisfies_exactly_its_level_and_the_minimum() {
    let plain = table_on(6, true);
    for (access, key) in [
        (Access::Read, "min_read_level"),
        (Access::Write, "min_write_level"),
    ] {
        for &minimum in &MINIMUMS[1..] {
            let table = finished(altered(&plain, &[(key, minimum)]));
            let allowed = satisfying(&plain, access, minimum.parse().unwrap(), "dc1");
            for level in &MINIMUMS[1..] {
                let level: ConsistencyLevel = level.parse().unwrap();
                let mut both = satisfying(&plain, access, level, "dc1");
                both.retain(|nodes| allowed.contains(nodes));
                assert_eq!(
                    satisfying(&table, access, level, "dc1"),
                    both,
                    "B4: {level} and {key} {minimum}"
                );
                let (chosen, _) = block_for(&table, access, level, "dc1")
                    .choose(set_of(&table).all().cloned().collect());
                let chosen: u32 = chosen
                    .iter()
                    .map(|one| 1_u32 << (one.host_id.0.as_u128() - 1))
                    .sum();
                assert!(
                    both.contains(&chosen),
                    "{level} and {key} {minimum}: {chosen:b}"
                );
            }
        }
    }
}

#[test]
fn hint_does_not_satisfy_a_current_or_pending_minimum() {
    let during = altered(&table_on(3, false), &[("min_write_level", "LOCAL_QUORUM")]);
    assert_eq!(block_for(&during, Access::Write, Any, "dc1").level(), One);
    assert_eq!(
        set_of(&during)
            .without_minimum()
            .minimum_level(Access::Write),
        None
    );
    let after = finished(during);
    let levels =
        [Any, LocalOne, All].map(|level| block_for(&after, Access::Write, level, "dc1").level());
    assert_eq!(levels, [LocalQuorum, LocalQuorum, All]);
}

#[test]
fn read_quorum_applies_per_datacenter() {
    let table = finished(altered(&table_on(6, true), &[("read_quorum", "1")]));
    let totals = |access| {
        [LocalQuorum, EachQuorum, Quorum]
            .map(|level| block_for(&table, access, level, "dc1").total())
    };
    assert_eq!(
        (totals(Access::Read), totals(Access::Write)),
        ([1, 2, 4], [3, 6, 4])
    );
}

#[test]
fn backup_reads_a_replica_of_every_write_quorum_and_majority() {
    for (size, fewest) in [("", 3), ("1", 3), ("4", 4), ("5", 5)] {
        let table = finished(altered(&table_on(5, false), &[("read_quorum", size)]));
        let sources = subsets(&table, |set, has| set.intersects_every_quorum(has));
        assert_eq!(
            sources.into_iter().map(u32::count_ones).min(),
            Some(fewest),
            "{size}"
        );
    }
}
