//! Property test of quorum intersection during topology changes. If their levels guarantee it, a write and a read
//! share a replica, even when they were planned at adjacent epochs of the metadata log.

use crate::BlockFor;
use proptest::prelude::*;
use quorate_cluster::{
    Access, Metadata, MovementChange, MovementStep, Node, NodeChange, NodePosition, NodeState,
    Replica, ReplicaSet, SchemaChange, Transformation,
};
use quorate_types::{ClusterId, ConsistencyLevel, Endpoint, HostId, Token};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

fn host(number: u32) -> HostId {
    HostId(Uuid::from_u128(number.into()))
}

/// Every second node is in dc2 when there are two datacenters.
fn node(number: u32, has_two: bool) -> Node {
    let endpoint = |port| Endpoint {
        host: format!("10.0.0.{number}"),
        port,
    };
    let is_second = has_two && number.is_multiple_of(2);
    Node {
        host_id: host(number),
        internode: endpoint(7000),
        client: endpoint(9040),
        native: None,
        datacenter: if is_second { "dc2" } else { "dc1" }.to_owned(),
        rack: format!("r{}", number % 3),
        state: NodeState::Joining,
        tokens: BTreeSet::new(),
        build: String::new(),
    }
}

#[derive(Debug, Clone)]
enum Move {
    Join(u32),
    Leave(u32),
    Replace(u32),
    Replicate(u32, u32),
    /// Moves the given node to another rack and the given token.
    Place(u32, i64),
}

fn replication(has_two: bool, factors: (u32, u32)) -> BTreeMap<String, String> {
    let texts = |pairs: &[(&str, String)]| {
        let pairs = pairs.iter();
        pairs
            .map(|(name, value)| ((*name).to_owned(), value.clone()))
            .collect()
    };
    if has_two {
        texts(&[
            ("class", "NetworkTopologyStrategy".to_owned()),
            ("dc1", factors.0.to_string()),
            ("dc2", factors.1.to_string()),
        ])
    } else {
        texts(&[
            ("class", "SimpleStrategy".to_owned()),
            ("replication_factor", factors.0.to_string()),
        ])
    }
}

pub(super) fn applied(metadata: &Metadata, transformation: &Transformation) -> Metadata {
    metadata.apply(transformation).unwrap().0
}

pub(super) fn cluster(nodes: u32, has_two: bool, factors: (u32, u32)) -> Metadata {
    let mut metadata = Metadata::empty("test");
    for number in 1..=nodes {
        let node = node(number, has_two);
        let num_tokens = 1;
        let change = if number == 1 {
            NodeChange::Initialize {
                cluster_id: ClusterId(Uuid::from_u128(1)),
                cluster_name: "test".to_owned(),
                first: node,
                num_tokens,
            }
        } else {
            NodeChange::Join { node, num_tokens }
        };
        metadata = applied(&metadata, &Transformation::Nodes(change));
    }
    let keyspace = SchemaChange::CreateKeyspace {
        name: "k".to_owned(),
        replication: Some(replication(has_two, factors)),
        durable_writes: true,
        if_not_exists: false,
    };
    metadata = applied(&metadata, &Transformation::Schema(keyspace));
    let table = quorate_cluster::batches_table();
    let definition = quorate_cluster::TableDefinition {
        id: quorate_types::TableId(Uuid::from_u128(7)),
        keyspace: "k".to_owned(),
        name: "t".to_owned(),
        columns: vec![quorate_cluster::ColumnDefinition {
            name: "a".to_owned(),
            cql_type: table.partition_key()[0].cql_type.clone(),
            is_static: false,
            mask: None,
            constraints: Vec::new(),
        }],
        partition_key: vec!["a".to_owned()],
        clustering: Vec::new(),
        clustering_order: Vec::new(),
        options: BTreeMap::new(),
        is_compact: false,
    };
    let table = SchemaChange::CreateTable {
        definition,
        if_not_exists: false,
    };
    applied(&metadata, &Transformation::Schema(table))
}

/// The states from before a movement to after it, and after it was aborted in each step.
fn states(
    before: Metadata,
    wanted: &Move,
    nodes: u32,
    has_two: bool,
) -> Option<(Vec<Metadata>, Vec<Metadata>)> {
    let start = |leaving| {
        Transformation::Movement(MovementChange::Start {
            leaving,
            dead: BTreeSet::new(),
            late: BTreeSet::new(),
        })
    };
    let begun = match wanted {
        Move::Join(count) => {
            let mut metadata = before.clone();
            for number in nodes + 1..=nodes + count {
                let node = node(number, has_two);
                let join = NodeChange::Join {
                    node,
                    num_tokens: 1,
                };
                metadata = applied(&metadata, &Transformation::Nodes(join));
            }
            metadata.apply(&start(BTreeSet::new()))
        }
        Move::Leave(number) => before.apply(&start(BTreeSet::from([host(1 + number % nodes)]))),
        Move::Replace(number) => {
            let dead = 1 + number % nodes;
            let place = node(dead, has_two);
            let node = Node {
                datacenter: place.datacenter,
                rack: place.rack,
                ..node(nodes + 1, has_two)
            };
            let replace = NodeChange::Replace {
                node,
                dead: host(dead),
            };
            let waiting = applied(&before, &Transformation::Nodes(replace));
            waiting.apply(&start(BTreeSet::new()))
        }
        Move::Place(number, token) => {
            let place = NodePosition {
                rack: "r4".to_owned(),
                tokens: BTreeSet::from([Token::new(*token)]),
            };
            let places = BTreeMap::from([(host(1 + number % nodes), place)]);
            before.apply(&Transformation::Movement(MovementChange::Reposition {
                positions: places,
                planned: before.epoch,
            }))
        }
        Move::Replicate(one, other) => {
            before.apply(&Transformation::Schema(SchemaChange::AlterKeyspace {
                name: "k".to_owned(),
                replication: Some(replication(has_two, (*one, *other))),
                durable_writes: None,
                if_exists: false,
            }))
        }
    };
    let mut metadata = begun.ok()?.0;
    let decoded = Metadata::decode(&metadata.encode()).unwrap();
    let ranges = |metadata: &Metadata| {
        metadata
            .topology()
            .replica_ranges(metadata.keyspace("k").unwrap())
    };
    assert_eq!(ranges(&metadata), ranges(&decoded));
    let (mut states, mut aborted) = (vec![before], Vec::new());
    while let Some(movement) = metadata.movement.clone() {
        states.push(metadata.clone());
        let abort = MovementChange::Abort {
            movement: movement.id,
        };
        aborted.push(applied(&metadata, &Transformation::Movement(abort)));
        for host in movement.waits_for {
            let report = MovementChange::Report {
                movement: movement.id,
                step: movement.step,
                host,
            };
            metadata = applied(&metadata, &Transformation::Movement(report));
        }
    }
    states.push(metadata);
    Some((states, aborted))
}

fn replicas(metadata: &Metadata, token: Token) -> ReplicaSet {
    metadata.replicas(metadata.keyspace("k").unwrap(), token)
}

/// Returns whether a read and a write can be satisfied by disjoint sets of nodes.
fn may_miss(
    writer: (&Metadata, ConsistencyLevel),
    reader: (&Metadata, ConsistencyLevel),
    token: Token,
) -> bool {
    let (written, read) = (replicas(writer.0, token), replicas(reader.0, token));
    let here = Arc::from("dc1");
    let strategy = |metadata: &Metadata| metadata.keyspace("k").unwrap().replication.clone();
    let write = BlockFor::write(writer.1, &strategy(writer.0), &written, &here).unwrap();
    let read_for = BlockFor::read(reader.1, &strategy(reader.0), &read, &here).unwrap();
    let all: BTreeMap<HostId, &Replica> = written
        .all()
        .chain(read.all())
        .map(|replica| (replica.host_id, &**replica))
        .collect();
    (0..1_u32 << all.len()).any(|chosen| {
        let is_chosen = |index: usize| chosen >> index & 1 == 1;
        let of = |set: &ReplicaSet, is_reader: bool| {
            let access = if is_reader {
                Access::Read
            } else {
                Access::Write
            };
            let members = all.values().enumerate();
            let members = members.filter(move |(index, _)| is_chosen(*index) == is_reader);
            let members: Vec<&Replica> = members
                .map(|(_, replica)| *replica)
                .filter(|replica| set.asks(replica.host_id, access))
                .collect();
            members
        };
        read_for
            .check_available(of(&read, true).into_iter())
            .is_ok()
            && write
                .check_available(of(&written, false).into_iter())
                .is_ok()
    })
}

fn moves() -> impl Strategy<Value = Move> {
    prop_oneof![
        (1..3_u32).prop_map(Move::Join),
        any::<u32>().prop_map(Move::Leave),
        any::<u32>().prop_map(Move::Replace),
        (1..6_u32, 0..4_u32).prop_map(|(one, other)| Move::Replicate(one, other)),
        (any::<u32>(), any::<i64>()).prop_map(|(number, token)| Move::Place(number, token)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn quorums_intersect(
        nodes in 1..6_u32,
        has_two in any::<bool>(),
        factors in (1..4_u32, 1..3_u32),
        wanted in moves(),
    ) {
        use ConsistencyLevel::{All, EachQuorum, LocalQuorum, One, Quorum};
        let has_two = has_two && nodes > 1;
        let before = cluster(nodes, has_two, factors);
        let Some((states, aborted)) = states(before, &wanted, nodes, has_two) else {
            return Ok(());
        };
        let last = states.len() - 1;
        let tokens: Vec<Token> = states.iter().flat_map(Metadata::ranges).map(quorate_types::TokenRange::end).collect();
        let pairs = [(Quorum, Quorum), (All, One), (One, All), (LocalQuorum, LocalQuorum), (EachQuorum, LocalQuorum)];
        for (write_level, read_level) in pairs {
            let check = |writer: &Metadata, reader: &Metadata| {
                let mut tokens = tokens.iter();
                !tokens.any(|token| may_miss((writer, write_level), (reader, read_level), *token))
            };
            for (at, state) in states.iter().enumerate() {
                for (other, reader) in states.iter().enumerate() {
                    // These cases are covered by post-streaming repair (`Settling`) and by replicas that reject
                    // stale reads.
                    let is_stable = |state: &Metadata| {
                        state.movement.as_ref().is_some_and(|one| one.step == MovementStep::Settling)
                    };
                    let is_excepted = at == 0 && other == last
                        || at == last && !is_stable(reader) && other < last;
                    prop_assert!(
                        is_excepted || check(state, reader),
                        "{:?}: {write_level} in state {at}, {read_level} in state {other}",
                        wanted
                    );
                }
            }
            for (step, after) in aborted.iter().enumerate() {
                let during = &states[step + 1];
                prop_assert!(check(during, after) && check(after, during), "{wanted:?} aborted in {step}");
                prop_assert!(check(&states[0], after) && check(after, &states[0]));
            }
        }
    }
}
