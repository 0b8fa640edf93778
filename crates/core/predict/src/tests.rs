//! Tests of measurement and prediction with synthetic samples on real rings.

use super::*;
use quorate_cluster::{Level, Metadata, Node, NodeChange, NodeState, Transformation};
use quorate_query::Plan;
use quorate_random::Random;
use quorate_types::ConsistencyLevel::{
    self, All, Any, EachQuorum, LocalQuorum, One, Quorum, Serial,
};
use quorate_types::{ClusterId, Endpoint, HostId, TableId, Token};
use std::collections::BTreeSet;
use uuid::Uuid;

const THREE_RACKS: [(&str, &str); 3] = [("dc1", "a"), ("dc1", "b"), ("dc1", "c")];

#[track_caller]
pub(crate) fn assert_near(actual: f64, expected: f64, tolerance: f64) {
    assert!(
        (actual - expected).abs() <= tolerance,
        "{actual} is not {expected}"
    );
}

pub(crate) const fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

pub(crate) const fn table_id(number: u128) -> TableId {
    TableId(Uuid::from_u128(number))
}

/// Returns a request at ONE through node 1, with the reply times of nodes 1, 2 and so on.
pub(crate) fn sample(times: &[u32]) -> Sample {
    Sample {
        coordinator: host(1),
        token: Token::new(0),
        level: One,
        weight: 1.0,
        replies: (1..).map(host).zip(times.iter().copied()).collect(),
    }
}

fn local_read(number: u128) -> Sample {
    Sample {
        coordinator: host(number),
        replies: vec![(host(number), 100)].into(),
        ..sample(&[])
    }
}

fn levels(write: ConsistencyLevel, read: ConsistencyLevel) -> Change {
    Change {
        write: Some(write),
        read: Some(read),
        ..Change::default()
    }
}

/// A cluster with the table `ks.t`, and its samples.
struct Fixture {
    metadata: Metadata,
    samples: TableSamples,
}

impl Fixture {
    /// Creates nodes 1, 2 and so on in the given datacenters and racks.
    fn new(nodes: &[(&str, &str)], factors: &str) -> Self {
        let mut metadata = Metadata::empty("test");
        for (number, (datacenter, rack)) in (1..).zip(nodes) {
            let endpoint = |port| Endpoint {
                host: format!("10.0.0.{number}"),
                port,
            };
            let node = Node {
                host_id: host(number),
                internode: endpoint(7000),
                client: endpoint(9160),
                native: None,
                datacenter: (*datacenter).to_owned(),
                rack: (*rack).to_owned(),
                state: NodeState::Normal,
                tokens: BTreeSet::new(),
                build: Level::NEWEST.build("test"),
            };
            let change = if number == 1 {
                NodeChange::Initialize {
                    cluster_id: ClusterId(Uuid::max()),
                    cluster_name: "test".to_owned(),
                    first: node,
                    num_tokens: 4,
                }
            } else {
                NodeChange::Join {
                    node,
                    num_tokens: 4,
                }
            };
            metadata = metadata.apply(&Transformation::Nodes(change)).unwrap().0;
        }
        let keyspace = format!(
            "CREATE KEYSPACE ks WITH replication = {{'class': 'NetworkTopologyStrategy', {factors}}}"
        );
        for text in [keyspace.as_str(), "CREATE TABLE ks.t (k int PRIMARY KEY)"] {
            let Plan::Schema(plan) = quorate_query::prepare(text, &metadata, None).unwrap().plan
            else {
                panic!("{text} is not a schema statement");
            };
            metadata = metadata
                .apply(&plan.transformation(Uuid::from_u128(9), 1))
                .unwrap()
                .0;
        }
        Self {
            metadata,
            samples: TableSamples::default(),
        }
    }

    /// Returns three replicas that serve equally many reads. The third receives writes 300 ms late.
    fn with_slow_replica() -> Self {
        let mut fixture = Self::new(&THREE_RACKS, "'dc1': 3");
        fixture.samples.writes = vec![sample(&[1_000, 1_500, 301_000]); 100];
        fixture.samples.reads = [1, 2, 3].map(local_read).into();
        fixture
    }

    fn with_two_datacenters() -> Self {
        let nodes = [THREE_RACKS, THREE_RACKS.map(|(_, rack)| ("dc2", rack))].concat();
        let mut fixture = Self::new(&nodes, "'dc1': 3, 'dc2': 3");
        fixture.samples.writes = vec![sample(&[1, 2, 2, 80, 80, 80])];
        fixture
    }

    fn measure(&self) -> Measurement {
        measure(
            &self.metadata,
            self.metadata.table("ks", "t").unwrap(),
            &self.samples,
        )
    }

    fn predict(&self, change: &Change) -> Result<Prediction, InvalidChange> {
        let table = self.metadata.table("ks", "t").unwrap();
        predict(
            &self.metadata,
            table,
            &self.samples,
            &"dc1".into(),
            BTreeSet::new(),
            change,
        )
    }

    fn after(&self, change: &Change) -> Forecast {
        self.predict(change).unwrap().after
    }
}

#[test]
fn constant_delay_of_one_replica_is_measured_in_full() {
    let fixture = Fixture::with_slow_replica();
    let measurement = fixture.measure();
    assert_eq!(measurement.staleness.quantile(0.5), Some(300_000));
    assert_eq!(measurement.replicas[&host(2)].quantile(1.0), Some(500));
    let table = fixture.metadata.table("ks", "t").unwrap();
    let compared = compare_levels(&fixture.metadata, table, &fixture.samples);
    let worst: Vec<_> = compared
        .iter()
        .map(|pair| pair.worst_case.quantile(1.0).unwrap())
        .collect();
    assert_eq!(worst, [300_000, 299_500, 500, 0]);
    assert_near(compared[2].detection_limit(), 0.03, 1e-9);
    assert_near(compared[3].detection_limit(), 0.0, 0.0);
    for (delay, share) in [(0, 2.0 / 3.0), (299_999, 1.0 / 3.0), (300_000, 0.0)] {
        assert_near(
            compared[0].expected.share_above(delay).unwrap(),
            share,
            1e-9,
        );
    }
}

#[test]
fn slowdown_of_all_replicas_at_once_is_not_staleness() {
    let mut fixture = Fixture::with_slow_replica();
    fixture.samples.writes = vec![sample(&[10, 11, 12]), sample(&[9_000, 9_001, 9_002])];
    assert_eq!(fixture.measure().staleness.quantile(1.0), Some(2));
}

#[test]
fn missed_write_is_stale_indefinitely_unless_the_write_fails() {
    let mut fixture = Fixture::with_slow_replica();
    fixture.samples.writes = vec![sample(&[1, 1, NEVER])];
    assert_eq!(fixture.measure().staleness.quantile(0.5), Some(NEVER));
    let at_all = fixture.after(&levels(All, One));
    assert_eq!(at_all.write_latency.quantile(0.5), Some(NEVER));
    assert_eq!(at_all.staleness.expected.samples(), 0);
}

#[test]
fn stale_probability_follows_the_replicas_that_reads_choose() {
    let mut fixture = Fixture::with_slow_replica();
    for (readers, share) in [
        (vec![1], 0.0),
        (vec![3, 3, 3, 2], 0.75),
        (vec![], 1.0 / 3.0),
    ] {
        fixture.samples.reads = readers.iter().copied().map(local_read).collect();
        let expected = fixture.after(&levels(One, One)).staleness.expected;
        assert_near(expected.share_above(1_000).unwrap(), share, 1e-9);
        assert_eq!(expected.is_measured(), !readers.is_empty());
    }
}

#[test]
fn latency_at_all_includes_a_slow_replica_that_no_read_contacted() {
    let Prediction { before, after, .. } = Fixture::with_slow_replica()
        .predict(&levels(All, All))
        .unwrap();
    let median =
        |durations: &Durations| (durations.quantile(0.5).unwrap(), durations.is_measured());
    assert_eq!(median(&before.write_latency), (1_000, true));
    assert_eq!(median(&before.read_latency), (100, true));
    assert_eq!(median(&after.write_latency), (301_000, true));
    assert_eq!(median(&after.read_latency), (300_100, false));
}

#[test]
fn quorums_of_any_size_are_never_stale_and_tolerate_the_remaining_replicas() {
    let mut random = Random::new(Random::seed());
    let mut fixture = Fixture::with_slow_replica();
    for write in &mut fixture.samples.writes {
        *write = sample(&[(); 3].map(|()| random.below(10_000) as u32));
    }
    for replicas in 1..=7 {
        for read in 1..=replicas {
            let change = Change {
                replication_factor: Some(replicas),
                read_quorum: Some(read),
                ..levels(Quorum, Quorum)
            };
            let after = fixture.after(&change);
            assert_eq!(
                after.staleness.worst_case.quantile(1.0),
                Some(0),
                "{change:?}"
            );
            assert_eq!(
                after.reads.failures_tolerated,
                Some(replicas - read),
                "{change:?}"
            );
            assert_eq!(
                after.writes.failures_tolerated,
                Some(read - 1),
                "{change:?}"
            );
            assert_eq!(
                after.write_latency.is_measured(),
                replicas <= 3,
                "{change:?}"
            );
        }
    }
}

#[test]
fn added_replicas_are_drawn_from_their_own_datacenter() {
    let change = Change {
        replication_factor: Some(7),
        ..levels(LocalQuorum, All)
    };
    let prediction = Fixture::with_two_datacenters().predict(&change).unwrap();
    assert_eq!(
        (prediction.nodes_added.len(), prediction.after.replicas),
        (8, 14)
    );
    assert_eq!(prediction.after.write_latency.quantile(1.0), Some(2));
}

#[test]
fn availability_follows_the_scope_of_each_level() {
    let fixture = Fixture::with_two_datacenters();
    let change = levels(EachQuorum, LocalQuorum);
    let healthy = fixture.after(&change);
    assert_near(healthy.reads.probability, 0.999_702, 1e-9);
    assert_near(healthy.writes.probability, 0.999_702 * 0.999_702, 1e-9);
    assert_eq!(healthy.writes.failures_tolerated, Some(1));
    let Prediction { after, ranges, .. } = fixture
        .predict(&Change {
            down: vec!["dc2".to_owned()],
            ..change
        })
        .unwrap();
    assert_eq!(
        (
            after.reads.unavailable_ranges,
            after.writes.unavailable_ranges
        ),
        (0, ranges)
    );
    assert_eq!(
        (
            after.writes.failures_tolerated,
            after.write_latency.samples()
        ),
        (None, 0)
    );
}

#[test]
fn local_quorum_is_stale_for_readers_in_another_datacenter() {
    let mut fixture = Fixture::with_two_datacenters();
    for (readers, share) in [(vec![1], 0.0), (vec![1, 4, 5, 6], 0.75), (vec![], 0.5)] {
        fixture.samples.reads = readers.into_iter().map(local_read).collect();
        let staleness = fixture.after(&levels(LocalQuorum, LocalQuorum)).staleness;
        assert_near(staleness.expected.share_above(10).unwrap(), share, 1e-9);
        assert_eq!(staleness.detection_limit() > 0.0, share > 0.0);
    }
}

#[test]
fn local_levels_move_to_a_surviving_datacenter() {
    let change = Change {
        down: vec!["dc1".to_owned()],
        ..levels(LocalQuorum, LocalQuorum)
    };
    let prediction = Fixture::with_two_datacenters().predict(&change).unwrap();
    assert_eq!(
        (
            &*prediction.datacenter,
            prediction.after.writes.unavailable_ranges
        ),
        ("dc2", 0)
    );
}

#[test]
fn added_node_fails_with_its_rack() {
    for (name, down) in [("b", 2), ("c", 1), ("10.0.0.2", 1), ("dc1", 5)] {
        let change = Change {
            replication_factor: Some(5),
            down: vec![name.to_owned()],
            ..Change::default()
        };
        let prediction = Fixture::with_slow_replica().predict(&change).unwrap();
        assert_eq!(prediction.nodes_added, ["dc1/a", "dc1/b"]);
        assert_eq!(prediction.after.down.len(), down, "{name}");
    }
}

#[test]
fn rack_with_two_replicas_takes_the_quorum_with_it() {
    let fixture = Fixture::new(&[("dc1", "a"), ("dc1", "b"), ("dc1", "b")], "'dc1': 3");
    let change = Change {
        down: vec!["10.0.0.3".to_owned()],
        ..Change::default()
    };
    let Prediction {
        before,
        after,
        ranges,
        ..
    } = fixture.predict(&change).unwrap();
    assert_eq!(
        (
            before.writes.rack_losses["dc1/a"],
            before.writes.rack_losses["dc1/b"]
        ),
        (0, ranges)
    );
    assert_eq!(after.writes.rack_losses["dc1/a"], ranges);
    assert_eq!(
        (before.unprovable_ranges, after.unprovable_ranges),
        (0, ranges)
    );
}

#[test]
fn invalid_changes_name_their_cause() {
    let fixture = Fixture::with_two_datacenters();
    let down = |name: &str| Change {
        down: vec![name.to_owned()],
        ..Change::default()
    };
    let sizes = |factor, read| Change {
        replication_factor: Some(factor),
        read_quorum: Some(read),
        ..Change::default()
    };
    for (change, cause) in [
        (levels(One, Any), "reads at ANY"),
        (levels(Serial, One), "writes at SERIAL"),
        (down("a"), "DATACENTER/a"),
        (down("10.0.0"), "no node, rack or datacenter"),
        (sizes(0, 1), "replication factor must be"),
        (sizes(u32::MAX, 1), "replication factor must be"),
        (sizes(3, 257), "read quorum must be"),
        (sizes(3, 4), "read_quorum"),
    ] {
        let error = fixture.predict(&change).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    assert_eq!(
        fixture.after(&down("dc2/a")).down,
        BTreeSet::from([host(4)])
    );
}
