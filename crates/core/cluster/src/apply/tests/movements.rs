//! Tests of range movements from start to finish.

use super::refusal;
use crate::testing::{applied, change};
use crate::{
    Access, Change, Metadata, MovementChange, MovementStep, NodeChange, NodePosition, NodeState,
    SchemaChange, Transformation, testing,
};
use quorate_types::{Epoch, HostId, Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

fn start(leaving: &[u128]) -> Transformation {
    let leaving = leaving.iter().copied().map(host).collect();
    Transformation::Movement(MovementChange::Start {
        leaving,
        dead: BTreeSet::new(),
        late: BTreeSet::new(),
    })
}

fn join(number: u32) -> Transformation {
    Transformation::Nodes(NodeChange::Join {
        node: testing::node(number, "dc1", "r1"),
        num_tokens: 8,
    })
}

/// Returns a cluster of `nodes` nodes with one table at replication factor `factor`.
fn cluster(nodes: usize, factor: &str) -> Metadata {
    let locations = vec![("dc1", "r1"); nodes];
    let replication = [("class", "SimpleStrategy"), ("replication_factor", factor)];
    let mut metadata = testing::cluster("moves", &locations);
    for transformation in [
        testing::create_keyspace("k", &replication),
        testing::create_table(testing::definition("t", "a int", "a", "")),
    ] {
        metadata = applied(&metadata, &transformation).unwrap();
    }
    metadata
}

fn report(metadata: &Metadata, host: HostId) -> Transformation {
    let movement = metadata.movement.as_ref().unwrap();
    Transformation::Movement(MovementChange::Report {
        movement: movement.id,
        step: movement.step,
        host,
    })
}

/// Returns the state after all nodes have reported the current step.
fn stepped(metadata: &Metadata) -> Metadata {
    let waits_for = &metadata.movement.as_ref().unwrap().waits_for;
    waits_for
        .iter()
        .fold(metadata.clone(), |metadata_now, host| {
            applied(&metadata_now, &report(metadata, *host)).unwrap()
        })
}

fn step(metadata: &Metadata) -> Option<MovementStep> {
    metadata.movement.as_ref().map(|movement| movement.step)
}

fn hosts(metadata: &Metadata) -> BTreeSet<HostId> {
    let keyspace = metadata.keyspace("k").unwrap();
    let ranges = metadata.topology().replica_ranges(keyspace);
    let replicas = ranges.iter().flat_map(|(_, set)| set.natural.iter());
    replicas.map(|replica| replica.host_id).collect()
}

#[test]
fn token_move_takes_effect_after_streaming() {
    let before = cluster(4, "2");
    let position = |number, tokens: &[i64], rack: &str| {
        let tokens = tokens.iter().map(|token| Token::new(*token));
        let position = NodePosition {
            rack: rack.to_owned(),
            tokens: tokens.collect(),
        };
        let positions = BTreeMap::from([(host(number), position)]);
        Transformation::Movement(MovementChange::Reposition {
            positions,
            planned: before.epoch,
        })
    };
    assert!(refusal(&before, &position(9, &[1], "r1")).contains("not in this cluster"));
    assert!(refusal(&before, &position(2, &[], "r1")).contains("tokens"));
    let taken = before.nodes[&host(1)].tokens.first().unwrap().value();
    assert!(refusal(&before, &position(2, &[taken], "r1")).contains("two owners"));
    let moving = applied(&before, &position(2, &[1, 2], "r2")).unwrap();
    assert_eq!(moving.placements.ring(), before.placements.ring());
    assert!(
        moving
            .nodes
            .is_in_rack(moving.movement.as_ref(), host(2), "dc1", "r1")
            && moving
                .nodes
                .is_in_rack(moving.movement.as_ref(), host(2), "dc1", "r2")
    );
    assert_eq!(Metadata::decode(&moving.encode()), Ok(moving.clone()));
    let after = stepped(&stepped(&moving));
    assert_eq!(step(&after), None);
    let node = &after.nodes[&host(2)];
    assert_eq!((node.tokens.len(), &*node.rack), (2, "r2"));
    assert!(
        !after
            .nodes
            .is_in_rack(after.movement.as_ref(), host(2), "dc1", "r1")
    );
    assert!(refusal(&after, &position(3, &[1], "r1")).contains("plan is out of date"));
    let abort = MovementChange::Abort {
        movement: moving.epoch,
    };
    let aborted = applied(&moving, &Transformation::Movement(abort)).unwrap();
    assert_eq!(aborted.nodes, before.nodes);
}

/// A decoded copy of the state must have the same replicas.
#[test]
fn rack_change_alone_changes_replicas() {
    let locations = [("dc1", "r1"), ("dc1", "r2"), ("dc1", "r3"), ("dc1", "r3")];
    let mut before = testing::cluster("racks", &locations);
    let replication = [("class", "NetworkTopologyStrategy"), ("dc1", "3")];
    for transformation in [
        testing::create_keyspace("k", &replication),
        testing::create_table(testing::definition("t", "a int", "a", "")),
    ] {
        before = applied(&before, &transformation).unwrap();
    }
    let position = NodePosition {
        rack: "r1".to_owned(),
        tokens: before.nodes[&host(4)].tokens.clone(),
    };
    let change = Transformation::Movement(MovementChange::Reposition {
        positions: BTreeMap::from([(host(4), position)]),
        planned: before.epoch,
    });
    let copying = applied(&before, &change).unwrap();
    let settling = stepped(&copying);
    let after = stepped(&settling);
    let replicas = |metadata: &Metadata| {
        metadata
            .topology()
            .replica_ranges(metadata.keyspace("k").unwrap())
    };
    assert_ne!(replicas(&before), replicas(&after));
    for state in [before, copying, settling, after] {
        let decoded = Metadata::decode(&state.encode()).unwrap();
        assert_eq!(replicas(&state), replicas(&decoded));
    }
}

/// **MO2**.
#[test]
fn joining_node_owns_ranges_after_streaming_and_repair() {
    let before = cluster(3, "3");
    let waiting = applied(&before, &join(4)).unwrap();
    assert_eq!(waiting.nodes[&host(4)].state, NodeState::Joining);
    assert_eq!(waiting.placements.ring(), before.placements.ring());
    // Two nodes that join together share one movement.
    let waiting = applied(&waiting, &join(5)).unwrap();
    let copying = applied(&waiting, &start(&[])).unwrap();
    let movement = copying.movement.as_ref().unwrap();
    assert_eq!(movement.waits_for, BTreeSet::from([host(4), host(5)]));
    assert_eq!(
        copying.placements.ring(),
        before.placements.ring(),
        "it is in effect for reads"
    );
    assert!(
        !copying
            .topology()
            .moving_ranges(copying.keyspace("k").unwrap())
            .is_empty()
    );
    let one = report(&copying, host(4));
    let half = applied(&copying, &one).unwrap();
    assert_eq!(step(&half), Some(MovementStep::Copying));
    assert_eq!(change(&half, &one), Ok(Change::None), "a repeated report");
    let settling = applied(&half, &report(&half, host(5))).unwrap();
    assert_eq!(step(&settling), Some(MovementStep::Settling));
    assert_eq!(
        change(&settling, &one),
        Ok(Change::None),
        "one of another step"
    );
    let after = stepped(&settling);
    assert_eq!(step(&after), None);
    assert_eq!(after.nodes[&host(5)].state, NodeState::Normal);
    assert_eq!(hosts(&after).len(), 5);
    assert_eq!(
        after.placements.ring().len(),
        before.placements.ring().len() + 16
    );
    assert_eq!(Metadata::decode(&settling.encode()), Ok(settling));
}

#[test]
fn old_plans_are_stale_after_replicas_are_added() {
    let before = cluster(3, "2");
    let copying = applied(&applied(&before, &join(4)).unwrap(), &start(&[])).unwrap();
    let settling = stepped(&copying);
    let after = stepped(&settling);
    let table = testing::table(&before, "t").id;
    let (range, moved) = copying
        .topology()
        .moving_ranges(copying.keyspace("k").unwrap())
        .into_iter()
        .next()
        .unwrap();
    let range = TokenRange::only(range.end());
    let stays = |host: HostId| {
        moved
            .next
            .as_ref()
            .unwrap()
            .replicas
            .iter()
            .any(|one| one.host_id == host)
    };
    let loser = moved
        .natural
        .iter()
        .find(|one| !stays(one.host_id))
        .unwrap()
        .host_id;
    let keeper = moved
        .natural
        .iter()
        .find(|one| stays(one.host_id))
        .unwrap()
        .host_id;
    let gainer = moved.gaining().next().unwrap().host_id;
    let is_plan_stale = |at: &Metadata, host, access, planned: &Metadata| {
        at.is_plan_stale(host, access, (table, planned.epoch), || range)
    };
    let (read, write) = (Access::Read, Access::Write);
    assert!(!is_plan_stale(&before, keeper, write, &before));
    assert!(is_plan_stale(&copying, keeper, write, &before), "MV2");
    assert!(!is_plan_stale(&copying, keeper, read, &before));
    assert!(
        is_plan_stale(&copying, gainer, read, &before),
        "it has nothing yet"
    );
    assert!(is_plan_stale(&settling, keeper, read, &copying), "MV2");
    assert!(!is_plan_stale(&settling, keeper, write, &copying));
    assert!(!is_plan_stale(&after, keeper, write, &settling));
    assert!(
        is_plan_stale(&after, loser, write, &settling),
        "it is none of its own"
    );
    assert!(is_plan_stale(&after, gainer, write, &before), "MV2");
}

#[test]
fn an_aborted_movement_leaves_everything_as_it_was() {
    let before = cluster(4, "3");
    let waiting = applied(&before, &join(5)).unwrap();
    let copying = applied(&waiting, &start(&[2])).unwrap();
    let settling = stepped(&copying);
    for during in [copying, settling] {
        let id = during.movement.as_ref().unwrap().id;
        let abort = |movement| Transformation::Movement(MovementChange::Abort { movement });
        assert_eq!(change(&during, &abort(Epoch(id.0 + 1))), Ok(Change::None));
        let after = applied(&during, &abort(id)).unwrap();
        assert_eq!(after.placements.ring(), before.placements.ring());
        assert_eq!(hosts(&after), hosts(&before));
        assert_eq!(after.nodes[&host(2)].state, NodeState::Normal);
        assert_eq!(after.nodes[&host(5)].state, NodeState::Left);
    }
}

#[test]
fn a_node_leaves_when_others_have_its_rows() {
    let before = cluster(4, "3");
    let copying = applied(&before, &start(&[2])).unwrap();
    assert_eq!(copying.nodes[&host(2)].state, NodeState::Leaving);
    assert_eq!(copying.metadata_replicas, before.metadata_replicas);
    assert_eq!(hosts(&copying).len(), 4);
    let after = stepped(&stepped(&copying));
    assert_eq!(after.nodes[&host(2)].state, NodeState::Left);
    assert!(!after.metadata_replicas.contains(&host(2)));
    assert_eq!(after.metadata_replicas.len(), 3);
    assert_eq!(hosts(&after).len(), 3);
    assert_eq!(
        refusal(&after, &start(&[1])),
        "0x2200 only 2 nodes would remain, but keyspace k (k.t) has replication factor 3: add a node first, or lower the replication factor"
    );
    assert_eq!(
        refusal(&copying, &start(&[3])),
        format!(
            "0x2200 a range movement is already in progress (movement {}, copying); wait for it to finish, or run `quorate admin movement abort`",
            copying.epoch
        )
    );
}

#[test]
fn replacement_takes_dead_nodes_tokens_and_nothing_else_moves() {
    let before = cluster(4, "2");
    let replace = |dead, rack| {
        Transformation::Nodes(NodeChange::Replace {
            node: testing::node(5, "dc1", rack),
            dead: host(dead),
        })
    };
    assert!(refusal(&before, &replace(3, "r9")).contains("same datacenter and rack"));
    assert!(refusal(&before, &replace(9, "r1")).contains("is not in this cluster"));
    let waiting = applied(&before, &replace(3, "r1")).unwrap();
    let copying = applied(&waiting, &start(&[])).unwrap();
    assert_eq!(Metadata::decode(&copying.encode()), Ok(copying.clone()));
    for (_, set) in copying
        .topology()
        .moving_ranges(copying.keyspace("k").unwrap())
    {
        let gaining: Vec<HostId> = set.gaining().map(|one| one.host_id).collect();
        assert!(set.is_natural(host(3)) && gaining == [host(5)], "{set:?}");
    }
    let after = stepped(&stepped(&copying));
    assert_eq!(after.nodes[&host(5)].tokens, before.nodes[&host(3)].tokens);
    assert_eq!(after.nodes[&host(3)].state, NodeState::Left);
}

#[test]
fn replication_change_takes_effect_after_streaming() {
    let before = cluster(5, "1");
    let alter = |factor| {
        let replication = [("class", "SimpleStrategy"), ("replication_factor", factor)];
        Transformation::Schema(SchemaChange::AlterKeyspace {
            name: "k".to_owned(),
            replication: Some(testing::texts(&replication)),
            durable_writes: Some(false),
            if_exists: false,
        })
    };
    let (copying, altered) = before.apply(&alter("3")).unwrap();
    assert_eq!(copying.warnings(&altered).len(), 1);
    let replication =
        |metadata: &Metadata| metadata.keyspace("k").unwrap().replication.total_factor();
    assert_eq!(
        (replication(&copying), step(&copying)),
        (1, Some(MovementStep::Copying))
    );
    assert!(!copying.keyspace("k").unwrap().durable_writes);
    let settling = stepped(&copying);
    let after = stepped(&settling);
    assert_eq!((replication(&settling), replication(&after)), (1, 3));
    assert_eq!(after.schema_epoch, after.epoch, "drivers are told");
    // No node gains a range.
    let fewer = applied(&after, &alter("2")).unwrap();
    assert_eq!(step(&fewer), Some(MovementStep::Settling));
    assert_eq!(replication(&stepped(&fewer)), 2);
}

#[test]
fn rows_never_lose_their_last_replica() {
    let before = cluster(3, "2");
    let alter = Transformation::Schema(SchemaChange::AlterKeyspace {
        name: "k".to_owned(),
        replication: Some(testing::texts(&[
            ("class", "SimpleStrategy"),
            ("replication_factor", "0"),
        ])),
        durable_writes: None,
        if_exists: false,
    });
    let why = refusal(&before, &alter);
    assert!(why.contains("no replica"), "{why}");
}

#[test]
fn unavailable_joining_node_waits_for_next_movement() {
    let before = cluster(3, "3");
    let waiting = applied(&applied(&before, &join(4)).unwrap(), &join(5)).unwrap();
    let start = Transformation::Movement(MovementChange::Start {
        leaving: BTreeSet::new(),
        dead: BTreeSet::new(),
        late: BTreeSet::from([host(4)]),
    });
    let moving = applied(&waiting, &start).unwrap();
    let movement = moving.movement.as_ref().unwrap();
    assert_eq!(movement.waits_for, BTreeSet::from([host(5)]));
    assert!(moving.nodes.waiting.contains_key(&host(4)));
}

#[test]
fn replacement_of_removed_node_joins_normally() {
    let before = cluster(4, "2");
    let replace = NodeChange::Replace {
        node: testing::node(5, "dc1", "r1"),
        dead: host(2),
    };
    let waiting = applied(&before, &Transformation::Nodes(replace)).unwrap();
    let remove = Transformation::Movement(MovementChange::Start {
        leaving: BTreeSet::from([host(2)]),
        dead: BTreeSet::from([host(2)]),
        late: BTreeSet::from([host(5)]),
    });
    let removed = stepped(&stepped(&applied(&waiting, &remove).unwrap()));
    assert_eq!(removed.nodes[&host(2)].state, NodeState::Left);
    let joined = stepped(&stepped(&applied(&removed, &start(&[])).unwrap()));
    assert_eq!(joined.nodes[&host(2)].state, NodeState::Left);
    assert_eq!(joined.nodes[&host(5)].state, NodeState::Normal);
    let tokens = |metadata: &Metadata, number| metadata.nodes[&host(number)].tokens.len();
    assert_eq!(tokens(&joined, 5), tokens(&before, 2));
}

#[test]
fn movement_can_be_paused_and_resumed() {
    let pause = |metadata: &Metadata, is_paused| {
        let movement = metadata.movement.as_ref().map(|movement| movement.id);
        let movement = movement.unwrap_or(Epoch(99));
        let pause = MovementChange::Pause {
            movement,
            is_paused,
        };
        metadata.apply(&Transformation::Movement(pause)).unwrap()
    };
    let before = cluster(3, "2");
    assert_eq!(pause(&before, true).1, Change::None, "nothing moves");
    let moving = applied(&applied(&before, &join(4)).unwrap(), &start(&[])).unwrap();
    let (paused, change) = pause(&moving, true);
    assert_eq!(change, Change::Nodes);
    assert_eq!(pause(&paused, true).1, Change::None);
    let decoded = Metadata::decode(&paused.encode()).unwrap();
    assert!(decoded.movement.unwrap().is_paused);
    let settling = stepped(&paused);
    assert!(
        settling.movement.as_ref().unwrap().is_paused,
        "in every step"
    );
    let (resumed, _) = pause(&settling, false);
    assert!(!resumed.movement.unwrap().is_paused);
}

#[test]
fn unavailable_joining_node_does_not_count_as_remaining() {
    let waiting = applied(&cluster(3, "3"), &join(4)).unwrap();
    applied(&waiting, &start(&[2])).unwrap();
    let without = Transformation::Movement(MovementChange::Start {
        leaving: BTreeSet::from([host(2)]),
        dead: BTreeSet::new(),
        late: BTreeSet::from([host(4)]),
    });
    assert!(refusal(&waiting, &without).contains("2 nodes would remain"));
}

#[test]
fn substitute_metadata_replica_comes_from_same_rack() {
    let locations = ["r1", "r2", "r3", "r1", "r2", "r3"].map(|rack| ("dc1", rack));
    let metadata = testing::cluster("racks", &locations);
    assert_eq!(
        metadata
            .metadata_replicas
            .substitute(&metadata.nodes, None, host(3), |_| true),
        Some(host(6))
    );
    let other = metadata
        .metadata_replicas
        .substitute(&metadata.nodes, None, host(3), |node| node != host(6));
    assert_eq!(other, Some(host(4)));
}
