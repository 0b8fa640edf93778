//! Tests of the rules by which legacy entries are applied.

use super::*;
use crate::{
    LayoutEpochs, Level, Metadata, NodeState, ReplicationStrategy, Resource, SchemaChange, testing,
};
use quorate_types::Epoch;

fn apply_all(from: Metadata, entries: impl IntoIterator<Item = Transformation>) -> Metadata {
    entries.into_iter().fold(from, |state, entry| {
        state.apply_legacy(&LegacyEntry(entry)).unwrap().0
    })
}

/// Returns a legacy cluster of three nodes with the keyspace `k`, which has three replicas.
fn three_nodes() -> Metadata {
    let initialize = NodeChange::Initialize {
        cluster_id: cluster_id("c"),
        cluster_name: "c".to_owned(),
        first: testing::node(1, "dc1", "r1"),
        num_tokens: 4,
    };
    let join = |number| NodeChange::Join {
        node: testing::node(number, "dc1", "r1"),
        num_tokens: 4,
    };
    let nodes = [initialize, join(2), join(3)].map(Transformation::Nodes);
    let replication = [("class", "SimpleStrategy"), ("replication_factor", "3")];
    let keyspace = testing::create_keyspace("k", &replication);
    apply_all(Metadata::empty("c"), nodes.into_iter().chain([keyspace]))
}

fn create_table(name: &str) -> Transformation {
    testing::create_table(testing::definition(name, "a int", "a", ""))
}

fn authored(asked: Transformation) -> Transformation {
    Transformation::Authored {
        author: "ada".to_owned(),
        asked: Box::new(asked),
    }
}

#[test]
fn the_derived_cluster_id_is_stable_and_depends_on_the_name() {
    assert_eq!(
        cluster_id("quorate").to_string(),
        "638b7fe1-b084-8626-963a-f18a1a82795e"
    );
    assert_ne!(cluster_id("other"), cluster_id("quorate"));
    assert_ne!(cluster_id(""), ClusterId::NONE);
}

#[test]
fn legacy_entries_set_nothing_that_a_legacy_snapshot_lacks() {
    let role = testing::create_role("ada", true);
    let state = apply_all(three_nodes(), [role, authored(create_table("t"))]);
    let mut nodes = state.nodes.values();
    assert!(nodes.all(|node| node.state == NodeState::Normal && node.tokens.len() == 4));
    assert_eq!(state.metadata_replicas.len(), 3);
    assert_eq!(state.layout, LayoutEpochs::default(), "LG1");
    assert_eq!(state.level, Level::FIRST, "LG1");
    let ada = &state.roles["ada"];
    assert_eq!(ada.created, Epoch::NONE, "LG1");
    assert!(ada.permissions.contains_key(&Resource::table("k", "t")));
    assert_eq!(state.schema_epoch, state.epoch);
}

#[test]
fn a_legacy_change_of_replication_starts_no_movement() {
    let replication = [("class", "SimpleStrategy"), ("replication_factor", "2")];
    let alter = Transformation::Schema(SchemaChange::AlterKeyspace {
        name: "k".to_owned(),
        replication: Some(testing::texts(&replication)),
        durable_writes: None,
        if_exists: false,
    });
    let before = apply_all(three_nodes(), [create_table("t")]);
    assert!(before.apply(&alter).unwrap().0.movement.is_some());
    let after = apply_all(before, [authored(alter)]);
    assert_eq!(after.movement, None);
    let expected = ReplicationStrategy::Simple { factor: 2 };
    assert_eq!(after.keyspaces["k"].replication, expected);
}

#[test]
fn legacy_entries_may_exceed_the_limit_on_tables() {
    let tables = (0..1_001).map(|number| create_table(&format!("t{number}")));
    let state = apply_all(three_nodes(), tables);
    assert_eq!(state.keyspaces.directory().table_count(), 1_001);
    assert!(state.apply(&create_table("more")).is_err());
}

#[test]
fn a_legacy_entry_is_refused_in_a_cluster_of_a_later_format() {
    let entry = LegacyEntry(testing::create_role("ada", true));
    assert!(testing::with_tables().apply_legacy(&entry).is_err());
    let mut finalized = three_nodes();
    finalized.level = Level::NEWEST;
    assert!(finalized.apply_legacy(&entry).is_err());
}
