//! Tests of the responses required by each consistency level.

use super::*;
use quorate_cluster::PendingReplicas;
use uuid::Uuid;

fn replica(number: u128, datacenter: &str) -> Replica {
    Replica {
        host_id: HostId(Uuid::from_u128(number)),
        datacenter: Arc::from(datacenter),
        rack: Arc::from("r1"),
        address: "127.0.0.1:7000".parse().unwrap(),
    }
}

fn two_datacenters() -> ReplicationStrategy {
    let factors = [("dc1".to_owned(), 3), ("dc2".to_owned(), 2)]
        .into_iter()
        .collect();
    ReplicationStrategy::NetworkTopology { factors }
}

fn natural() -> Vec<Replica> {
    vec![
        replica(1, "dc1"),
        replica(2, "dc1"),
        replica(3, "dc1"),
        replica(4, "dc2"),
        replica(5, "dc2"),
    ]
}

fn dc1() -> Arc<str> {
    Arc::from("dc1")
}

fn totals(level: ConsistencyLevel) -> (Option<u32>, Option<u32>) {
    let strategy = two_datacenters();
    let replicas = ReplicaSet::new(natural());
    (
        BlockFor::read(level, &strategy, &replicas, &dc1())
            .ok()
            .map(|block_for| block_for.total()),
        BlockFor::write(level, &strategy, &replicas, &dc1())
            .ok()
            .map(|block_for| block_for.total()),
    )
}

#[test]
fn each_level_requires_expected_replica_count() {
    let table = [
        (ConsistencyLevel::Any, (None, Some(1))),
        (ConsistencyLevel::One, (Some(1), Some(1))),
        (ConsistencyLevel::Two, (Some(2), Some(2))),
        (ConsistencyLevel::Three, (Some(3), Some(3))),
        (ConsistencyLevel::Quorum, (Some(3), Some(3))),
        (ConsistencyLevel::All, (Some(5), Some(5))),
        (ConsistencyLevel::LocalQuorum, (Some(2), Some(2))),
        (ConsistencyLevel::EachQuorum, (Some(4), Some(4))),
        (ConsistencyLevel::LocalOne, (Some(1), Some(1))),
        (ConsistencyLevel::Serial, (None, None)),
        (ConsistencyLevel::LocalSerial, (None, None)),
    ];
    for (level, expected) in table {
        assert_eq!(totals(level), expected, "{level}");
    }
}

/// Returns whether `answers` satisfy the level for a token that moves from nodes 1 to 3 to nodes 3 to 6.
fn is_enough(level: ConsistencyLevel, is_read: bool, is_settling: bool, answers: &[u128]) -> bool {
    let replicas = |numbers: &[u128]| -> Vec<Arc<Replica>> {
        let numbers = numbers.iter();
        numbers
            .map(|number| Arc::new(replica(*number, "dc1")))
            .collect()
    };
    let next = PendingReplicas {
        strategy: ReplicationStrategy::Simple { factor: 4 },
        replicas: replicas(&[3, 4, 5, 6]).into(),
        is_settling,
        policy: QuorumPolicy::default(),
    };
    let set = ReplicaSet {
        natural: replicas(&[1, 2, 3]).into(),
        next: Some(Arc::new(next)),
        policy: QuorumPolicy::default(),
    };
    let strategy = ReplicationStrategy::Simple { factor: 3 };
    let block_for = if is_read {
        BlockFor::read(level, &strategy, &set, &dc1())
    } else {
        BlockFor::write(level, &strategy, &set, &dc1())
    };
    let mut tally = Tally::new(&block_for.unwrap());
    let access = if is_read { Access::Read } else { Access::Write };
    for answer in replicas(answers) {
        if set.asks(answer.host_id, access) {
            tally.count(&answer);
        }
    }
    tally.is_satisfied()
}

/// **MV1**.
#[test]
fn range_movement_requires_current_and_pending_replicas() {
    let quorum = |answers| is_enough(ConsistencyLevel::Quorum, false, false, answers);
    assert!(quorum(&[1, 3, 4, 5]), "B3");
    assert!(!quorum(&[1, 2, 3, 4]), "two of the four to come");
    assert!(!quorum(&[3, 4, 5, 6]), "one of the three in effect");
    let one = |answers| is_enough(ConsistencyLevel::One, false, false, answers);
    assert!(one(&[3]) && one(&[1, 6]) && !one(&[1]));
    let read =
        |is_settling, answers| is_enough(ConsistencyLevel::Quorum, true, is_settling, answers);
    assert!(read(false, &[1, 2]) && !read(true, &[1, 2]) && read(true, &[1, 3, 4, 5]));
    assert!(!read(false, &[3, 4, 5, 6]), "they may have nothing yet");
}

#[test]
fn duplicate_response_counts_once() {
    let block_for = BlockFor::read(
        ConsistencyLevel::Quorum,
        &ReplicationStrategy::Simple { factor: 3 },
        &ReplicaSet::new(natural()),
        &dc1(),
    )
    .unwrap();
    let mut tally = Tally::new(&block_for);
    tally.count(&replica(1, "dc1"));
    tally.count(&replica(1, "dc1"));
    assert_eq!((tally.received(), tally.is_satisfied()), (1, false));
    tally.count(&replica(2, "dc1"));
    assert!(tally.is_satisfied());
}

#[test]
#[should_panic(expected = "left: (2, true)")]
fn injected_double_count_is_caught() {
    ProtocolBug::inject(Some(ProtocolBug::CountReplicaTwice));
    duplicate_response_counts_once();
}

/// **B2**.
#[test]
fn a_local_level_counts_no_other_datacenter() {
    let block_for = BlockFor::read(
        ConsistencyLevel::LocalQuorum,
        &two_datacenters(),
        &ReplicaSet::new(natural()),
        &dc1(),
    )
    .unwrap();
    let alive = [replica(1, "dc1"), replica(4, "dc2"), replica(5, "dc2")];
    assert_eq!(
        block_for.check_available(alive.iter()),
        Err(RequestError::Unavailable {
            level: ConsistencyLevel::LocalQuorum,
            required: 2,
            alive: 1,
            datacenter: None
        })
    );
}

#[test]
fn each_quorum_names_the_datacenter_that_falls_short() {
    let block_for = BlockFor::read(
        ConsistencyLevel::EachQuorum,
        &two_datacenters(),
        &ReplicaSet::new(natural()),
        &dc1(),
    )
    .unwrap();
    let alive = [
        replica(1, "dc1"),
        replica(2, "dc1"),
        replica(3, "dc1"),
        replica(4, "dc2"),
    ];
    assert_eq!(
        block_for.check_available(alive.iter()),
        Err(RequestError::Unavailable {
            level: ConsistencyLevel::EachQuorum,
            required: 2,
            alive: 1,
            datacenter: Some("dc2".to_owned())
        })
    );
}

#[test]
fn each_quorum_chooses_a_majority_of_each_datacenter_and_no_more() {
    let block_for = BlockFor::read(
        ConsistencyLevel::EachQuorum,
        &two_datacenters(),
        &ReplicaSet::new(natural()),
        &dc1(),
    )
    .unwrap();
    let (chosen, spare) = block_for.choose(natural().into_iter().map(Arc::new).collect());
    let ids = |replicas: Replicas| -> Vec<u128> {
        replicas
            .into_iter()
            .map(|replica| replica.host_id.0.as_u128())
            .collect()
    };
    assert_eq!((ids(chosen), ids(spare)), (vec![1, 2, 4, 5], vec![3]));
}

#[test]
fn three_of_two_is_never_available() {
    let simple = ReplicationStrategy::Simple { factor: 2 };
    let block_for = BlockFor::read(
        ConsistencyLevel::Three,
        &simple,
        &ReplicaSet::new(natural()),
        &dc1(),
    )
    .unwrap();
    assert!(
        block_for
            .check_available([replica(1, "dc1"), replica(2, "dc1")].iter())
            .is_err()
    );
}

#[test]
fn unsupported_levels_fail_with_cassandra_messages() {
    let simple = ReplicationStrategy::Simple { factor: 3 };
    let any = BlockFor::read(
        ConsistencyLevel::Any,
        &simple,
        &ReplicaSet::new(natural()),
        &dc1(),
    )
    .unwrap_err();
    assert_eq!(
        any.to_string(),
        "ANY ConsistencyLevel is only supported for writes"
    );
    let replicas = ReplicaSet::new(natural());
    let serial = BlockFor::write(ConsistencyLevel::Serial, &simple, &replicas, &dc1()).unwrap_err();
    assert_eq!(
        serial.to_string(),
        "You must use conditional updates for serializable writes"
    );
}
