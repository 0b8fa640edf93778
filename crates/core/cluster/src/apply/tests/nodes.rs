//! Tests of joins, address changes and the selection of metadata replicas.

use super::refusal;
use crate::testing::{applied, change};
use crate::{Change, Metadata, Node, NodeChange, NodeState, Transformation, testing};
use quorate_types::{Endpoint, HostId, Token};
use uuid::Uuid;

fn join(node: Node) -> Transformation {
    Transformation::Nodes(NodeChange::Join {
        node,
        num_tokens: 16,
    })
}

fn initialize(cluster_name: &str, first: Node) -> Transformation {
    Transformation::Nodes(NodeChange::Initialize {
        cluster_id: testing::CLUSTER,
        cluster_name: cluster_name.to_owned(),
        first,
        num_tokens: 16,
    })
}

fn update(node: &Node) -> Transformation {
    Transformation::Nodes(NodeChange::Update {
        host_id: node.host_id,
        internode: node.internode.clone(),
        client: node.client.clone(),
        native: node.native.clone(),
        datacenter: node.datacenter.clone(),
        rack: node.rack.clone(),
        build: node.build.clone(),
    })
}

fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

#[test]
fn a_cluster_is_initialised_once() {
    let first = testing::node(1, "dc1", "r1");
    let empty = Metadata::empty("");
    let metadata = applied(&empty, &initialize("prod", first.clone())).unwrap();
    assert_eq!(
        (metadata.epoch.0, metadata.cluster_name.as_str()),
        (1, "prod")
    );
    assert_eq!(metadata.nodes[&host(1)].state, NodeState::Normal);
    assert_eq!(metadata.placements.ring().len(), 16);
    assert_eq!(
        change(&metadata, &initialize("prod", first.clone())),
        Ok(Change::None)
    );
    let other = testing::node(2, "dc1", "r1");
    assert_eq!(
        refusal(&metadata, &initialize("prod", other)),
        "0x2200 cluster 'prod' exists already; this node must join it instead of creating it"
    );
    assert_eq!(
        refusal(&Metadata::empty("test"), &initialize("prod", first.clone())),
        "0x2200 this node is configured for cluster 'test', not for 'prod'"
    );
    assert_eq!(
        refusal(&empty, &initialize("", first.clone())),
        "0x2200 a cluster needs a name and an id"
    );
    assert_eq!(
        refusal(&empty, &join(first)),
        "0x2200 there is no cluster to join yet; the first node must create it"
    );
}

#[test]
fn a_join_may_be_retried_and_conflicts_are_refused() {
    let metadata = testing::cluster("join", &[("dc1", "r1"), ("dc1", "r1")]);
    assert_eq!(
        change(&metadata, &join(testing::node(2, "dc1", "r1"))),
        Ok(Change::None)
    );
    let check = |node: Node, expected: &str| {
        assert_eq!(
            refusal(&metadata, &join(node)),
            format!("0x2200 {expected}")
        );
    };
    check(
        testing::node(2, "dc1", "r2"),
        "node 00000000-0000-0000-0000-000000000002 is already a member of this cluster with different attributes and cannot join again",
    );
    let mut unknown_node = testing::node(3, "dc1", "r1");
    unknown_node.internode = metadata.nodes[&host(1)].internode.clone();
    check(
        unknown_node,
        "the address 10.0.0.1:7000 belongs to node 00000000-0000-0000-0000-000000000001, but this is node 00000000-0000-0000-0000-000000000003: start it with the data directory of that node or, if that is lost, with --replace 00000000-0000-0000-0000-000000000001",
    );
    let (token, owner) = metadata.placements.ring().entries()[0];
    check(
        testing::node_at(3, "dc1", "r1", &[token.value()]),
        &format!("token {token} belongs to node {owner}"),
    );
    check(
        testing::node(3, "", "r1"),
        "node 00000000-0000-0000-0000-000000000003 needs a datacenter and a rack",
    );
    for num_tokens in [0, 257] {
        let join = Transformation::Nodes(NodeChange::Join {
            node: testing::node(3, "dc1", "r1"),
            num_tokens,
        });
        assert_eq!(
            refusal(&metadata, &join),
            format!("0x2200 num_tokens must be between 1 and 256, not {num_tokens}")
        );
    }
}

#[test]
fn a_node_that_left_does_not_come_back() {
    let mut metadata = testing::cluster("left", &[("dc1", "r1"), ("dc1", "r1")]);
    metadata.nodes.get_mut(&host(2)).unwrap().state = NodeState::Left;
    let metadata = metadata.rebuilt();
    assert_eq!(metadata.placements.ring().len(), 16);
    let node = testing::node(2, "dc1", "r1");
    assert_eq!(
        refusal(&metadata, &join(node.clone())),
        "0x2200 node 00000000-0000-0000-0000-000000000002 left this cluster; to join again, start it with an empty data directory, which gives it a new host id"
    );
    assert_eq!(
        refusal(&metadata, &update(&node)),
        "0x2200 node 00000000-0000-0000-0000-000000000002 left this cluster"
    );
    let reborn = Node {
        host_id: host(9),
        ..node
    };
    assert_eq!(change(&metadata, &join(reborn)), Ok(Change::Nodes));
}

#[test]
fn address_change_keeps_datacenter_and_rack() {
    let metadata = testing::with_tables();
    let mut moved = metadata.nodes[&host(1)].clone();
    assert_eq!(change(&metadata, &update(&moved)), Ok(Change::None));
    moved.internode = Endpoint {
        host: "10.9.9.9".to_owned(),
        port: 7001,
    };
    moved.native = None;
    moved.build = "1.1".to_owned();
    let after = applied(&metadata, &update(&moved)).unwrap();
    assert_eq!(after.nodes[&host(1)], moved);
    assert_eq!(after.placements.ring(), metadata.placements.ring());
    assert_eq!(after.schema_version(), metadata.schema_version());
    let mut elsewhere = moved.clone();
    elsewhere.rack = "r7".to_owned();
    assert_eq!(
        refusal(&metadata, &update(&elsewhere)),
        "0x2200 node 00000000-0000-0000-0000-000000000001 belongs to datacenter 'dc1', rack 'r1'; it cannot become datacenter 'dc1', rack 'r7', because its data would be in the wrong place"
    );
    let unknown = testing::node(5, "dc1", "r1");
    assert_eq!(
        refusal(&metadata, &update(&unknown)),
        "0x2200 node 00000000-0000-0000-0000-000000000005 is not in this cluster"
    );
}

#[test]
fn a_node_may_bring_its_own_tokens() {
    let metadata = testing::cluster_of("own", vec![testing::node_at(1, "dc1", "r1", &[5, -5])]);
    let tokens: Vec<Token> = metadata
        .placements
        .ring()
        .entries()
        .iter()
        .map(|(token, _)| *token)
        .collect();
    assert_eq!(tokens, [Token::new(-5), Token::new(5)]);
}

/// Returns the metadata replicas' node numbers after each join, for nodes in these racks.
fn metadata_replicas(racks: &[&str]) -> Vec<Vec<u128>> {
    let mut chosen = Vec::new();
    for count in 1..=racks.len() {
        let places: Vec<(&str, &str)> = racks[..count].iter().map(|rack| ("dc1", *rack)).collect();
        let nodes = (1..)
            .zip(places)
            .map(|(number, (datacenter, rack))| {
                testing::node_at(number, datacenter, rack, &[i64::from(number)])
            })
            .collect();
        let metadata = testing::cluster_of("replicas", nodes);
        let numbers = metadata.metadata_replicas.iter();
        chosen.push(numbers.map(|host_id| host_id.0.as_u128()).collect());
    }
    chosen
}

#[test]
fn metadata_replicas_grow_to_three_then_five_and_never_shrink() {
    let chosen = metadata_replicas(&["r1"; 9]);
    let counts: Vec<usize> = chosen.iter().map(Vec::len).collect();
    assert_eq!(counts, [1, 2, 3, 3, 3, 3, 5, 5, 5]);
    assert_eq!(chosen[5], [1, 2, 3]);
    assert_eq!(chosen[8], [1, 2, 3, 4, 5]);
}

#[test]
fn metadata_replicas_spread_over_racks_one_exchange_at_a_time() {
    let chosen = metadata_replicas(&["r1", "r1", "r1", "r2", "r3", "r3", "r4"]);
    assert_eq!(chosen[2], [1, 2, 3]);
    assert_eq!(chosen[3], [1, 2, 4]);
    assert_eq!(chosen[4], [1, 4, 5]);
    assert_eq!(chosen[5], [1, 4, 5]);
    assert_eq!(chosen[6], [1, 2, 4, 5, 7]);
}

#[test]
fn down_metadata_replica_is_replaced() {
    let before = testing::cluster("relief", &[("dc1", "r1"); 4]);
    let replicas = &before.metadata_replicas;
    let absent = *replicas.first().unwrap();
    let spare = before.nodes.keys().find(|host| !replicas.contains(host));
    let by = *spare.unwrap();
    let relieve = Transformation::Nodes(NodeChange::Relieve { absent, by });
    let after = applied(&before, &relieve).unwrap();
    assert!(after.metadata_replicas.contains(&by) && !after.metadata_replicas.contains(&absent));
    assert_eq!(after.metadata_replicas.len(), 3);
    assert_eq!(change(&after, &relieve), Ok(Change::None), "twice");
}
