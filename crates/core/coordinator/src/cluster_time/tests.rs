//! Tests of the vote on the cluster time. Offsets are in seconds, and zero is the true time.

use super::*;

const SECOND: i64 = 1_000_000;
const ERRORS: [i64; 6] = [-86_400, -600, -2, 2, 600, 86_400];

fn host(index: usize) -> HostId {
    HostId(uuid::Uuid::from_u128(index as u128))
}

struct Cluster {
    walls: Vec<i64>,
    /// `None` for a node that is down.
    nodes: Vec<Option<ClusterTime>>,
    now: Monotonic,
}

impl Cluster {
    fn new(walls: &[i64]) -> Self {
        Self {
            walls: walls.to_vec(),
            nodes: walls
                .iter()
                .map(|wall| Some(ClusterTime::new(wall * SECOND)))
                .collect(),
            now: Monotonic(0),
        }
    }

    fn running(count: usize) -> Self {
        let mut cluster = Self::new(&vec![0; count]);
        cluster.converge();
        cluster
    }

    fn restart(&mut self, index: usize, wall: i64) {
        self.walls[index] = wall;
        self.nodes[index] = Some(ClusterTime::new(wall * SECOND));
    }

    /// Lets each node hear all others with this delay, and returns the time of each live node.
    fn round(&mut self, delay: i64) -> Vec<i64> {
        self.now = self.now.after(Duration::from_secs(1));
        for index in 0..self.nodes.len() {
            let Some(mut node) = self.nodes[index].take() else {
                continue;
            };
            let mut members = BTreeMap::new();
            for (other, peer) in self
                .nodes
                .iter()
                .enumerate()
                .filter(|(other, _)| *other != index)
            {
                members.insert(host(other), peer.is_some());
                if let Some(mut vote) = peer.as_ref().map(ClusterTime::vote) {
                    vote.offset -= delay * SECOND;
                    node.observe(host(other), vote, self.now);
                }
            }
            node.update(self.walls[index] * SECOND, &members, self.now);
            self.nodes[index] = Some(node);
        }
        self.nodes
            .iter()
            .flatten()
            .map(|node| node.offset() / SECOND)
            .collect()
    }

    fn converge(&mut self) -> Vec<i64> {
        for _ in 0..READINGS_MIN + 2 {
            self.round(0);
        }
        self.round(0)
    }

    fn node(&self, index: usize) -> &ClusterTime {
        self.nodes[index].as_ref().unwrap()
    }
}

#[test]
fn jumps_have_no_effect_while_one_clock_is_right() {
    for (count, error) in [2, 3, 4, 12]
        .into_iter()
        .flat_map(|count| ERRORS.map(|error| (count, error)))
    {
        let mut cluster = Cluster::running(count);
        cluster.walls[1..].fill(error);
        for _ in 0..70 {
            assert_eq!(cluster.round(0), vec![0; count], "{error}");
        }
        assert_eq!(cluster.node(1).allows_purging(), error.abs() < 30);
        cluster.walls.fill(0);
        assert_eq!(cluster.round(0), vec![0; count]);
        assert_eq!(cluster.node(1).vote().trust, ClockTrust::Confirmed);
    }
}

#[test]
fn restarted_node_follows_its_only_live_peer() {
    for error in ERRORS {
        let mut cluster = Cluster::running(3);
        cluster.nodes[2] = None;
        cluster.converge();
        for (index, wall) in [(1, error), (0, 0)] {
            cluster.restart(index, wall);
            assert_eq!(cluster.converge(), [0, 0], "{error}");
        }
    }
}

#[test]
fn cold_start_takes_the_median() {
    for walls in [[0, 0, -600], [600, 0, 0], [600, 0, -600]] {
        assert_eq!(Cluster::new(&walls).converge(), [0; 3], "{walls:?}");
    }
}

#[test]
fn cluster_follows_when_all_clocks_are_set() {
    for error in ERRORS {
        let mut cluster = Cluster::running(3);
        cluster.walls[0] = 77;
        cluster.converge();
        cluster.walls[1..].fill(error);
        assert_eq!(cluster.converge(), [error; 3]);
    }
}

#[test]
fn late_messages_do_not_set_the_time_back() {
    let mut cluster = Cluster::running(3);
    for _ in 0..20 {
        assert_eq!(cluster.round(20), [0; 3]);
    }
    cluster.restart(0, 0);
    assert_eq!(cluster.round(3), [0; 3]);
}

#[test]
fn even_split_is_disputed_until_another_node_starts() {
    let mut cluster = Cluster::new(&[0, 600, 0]);
    cluster.nodes[2] = None;
    cluster.converge();
    for (index, fault) in [(0, ClockFault::Behind), (1, ClockFault::Ahead)] {
        let node = cluster.node(index);
        assert!(node.is_disputed() && !node.allows_purging());
        assert_eq!((node.fault(), node.expiry_offset()), (Some(fault), 0));
    }
    cluster.restart(2, 0);
    assert_eq!(cluster.converge(), [0; 3]);
    assert!(!cluster.node(1).is_disputed());
}

#[test]
fn first_node_wins_a_tie_but_can_be_outvoted() {
    let mut cluster = Cluster::new(&[600, 0, 0]);
    cluster.nodes[0]
        .as_mut()
        .unwrap()
        .update_alone(600 * SECOND);
    cluster.nodes[2] = None;
    assert_eq!(cluster.converge(), [600; 2]);
    cluster.restart(2, 0);
    assert_eq!(cluster.converge(), [0; 3]);
}

#[test]
fn machine_that_was_frozen_catches_up_with_one_peer() {
    for wall in [-600, 0] {
        let mut cluster = Cluster::running(2);
        let frozen = cluster.nodes[1].as_mut().unwrap();
        (frozen.wall, frozen.offset) = (-600 * SECOND, -600 * SECOND);
        cluster.walls[1] = wall;
        assert_eq!(cluster.round(0), [0; 2]);
    }
}

#[test]
fn three_different_clocks_of_five_are_disputed_until_the_others_start() {
    for error in [-600, 600] {
        let mut cluster = Cluster::new(&[0, error, 2 * error, 0, 0]);
        cluster.nodes[3..].fill_with(|| None);
        cluster.converge();
        assert!(cluster.nodes.iter().flatten().all(ClusterTime::is_disputed));
        cluster.restart(3, 0);
        cluster.restart(4, 0);
        cluster.converge();
        assert_eq!(cluster.round(0), [0; 5]);
    }
}

#[test]
fn peer_that_has_corrected_its_time_does_not_confirm_the_same_wrong_clock() {
    for (wrong, new_trust) in [
        (-600 * SECOND, ClockTrust::Corrected),
        (600 * SECOND, ClockTrust::Corrected),
        (600 * SECOND, ClockTrust::Confirmed),
    ] {
        let mut node = ClusterTime::new(wrong);
        let members = (1..5).map(|index| (host(index), true)).collect();
        for (peer, offset, trust) in [
            (1, wrong, ClockTrust::Unconfirmed),
            (2, 0, ClockTrust::Confirmed),
            (1, 0, new_trust),
        ] {
            node.observe(host(peer), ClockVote { offset, trust }, Monotonic(0));
            node.update(wrong, &members, Monotonic(0));
        }
        assert_eq!(node.offset(), 0);
    }
}
