//! Tests of the movement that changes a table's quorum policy.

use super::refusal;
use crate::testing::{self, alter_table, create_keyspace, create_table, definition, table, texts};
use crate::{
    Access, Change, Level, Metadata, MovementChange, MovementStep, PlanError, Property,
    SchemaChange, TableChange, Transformation,
};
use quorate_types::{HostId, Token, TokenRange};
use std::collections::BTreeMap;
use uuid::Uuid;

const NODE: HostId = HostId(Uuid::from_u128(1));

/// Applies a transformation, and checks that the result survives a restart.
pub(super) fn applied(metadata: &Metadata, transformation: &Transformation) -> Metadata {
    let next = testing::applied(metadata, transformation).unwrap();
    assert_eq!(Metadata::decode(&next.encode()).as_ref(), Ok(&next));
    next
}

/// Three nodes, each with a replica of the tables `t` and `u`.
pub(super) fn cluster() -> Metadata {
    let mut metadata = testing::cluster("c", &[("dc1", "r1"); 3]);
    metadata.level = Level::NEWEST;
    metadata = applied(
        &metadata,
        &create_keyspace(
            "k",
            &[("class", "SimpleStrategy"), ("replication_factor", "3")],
        ),
    );
    for name in ["t", "u"] {
        metadata = applied(&metadata, &create_table(definition(name, "a int", "a", "")));
    }
    metadata
}

/// ALTER TABLE k.t WITH consistency = {key: text}.
pub(super) fn set(key: &str, text: &str) -> Transformation {
    let option = (
        "consistency".to_owned(),
        Property::Map(texts(&[(key, text)])),
    );
    alter_table("t", TableChange::SetOptions(BTreeMap::from([option])))
}

pub(super) fn finished(mut metadata: Metadata) -> Metadata {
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

fn rejects(replica: &Metadata, planned: &Metadata) -> [bool; 2] {
    let plan = (table(planned, "t").id, planned.epoch);
    [Access::Read, Access::Write]
        .map(|access| replica.is_plan_stale(NODE, access, plan, || TokenRange::FULL))
}

#[test]
fn quorum_change_repairs_every_range_of_its_table_only() {
    let before = cluster();
    let during = applied(&before, &set("read_quorum", "1"));
    let movement = during.movement.as_ref().unwrap();
    assert_eq!(movement.step, MovementStep::Settling);
    let work: Vec<_> = movement
        .waits_for
        .iter()
        .flat_map(|host| during.topology().assigned_ranges(movement.step, *host))
        .collect();
    assert_eq!(work.len(), during.ranges().len());
    assert!(work.iter().all(|(table, _)| table.name == "t"));
    assert_eq!(table(&during, "t").options.consistency.read_quorum, None);
    assert_eq!(rejects(&during, &before), [true, true]);
    let change = testing::change(&before, &set("read_quorum", "1")).unwrap();
    assert!(during.warnings(&change)[0].contains("is being repaired"));

    let after = finished(during.clone());
    assert_eq!(table(&after, "t").options.consistency.read_quorum, Some(1));
    assert_eq!(after.schema_epoch, after.epoch);
    assert_eq!(rejects(&after, &during), [false, false]);
}

#[test]
fn read_options_take_effect_at_once() {
    let before = cluster();
    for change in [set("min_read_level", "quorum"), set("max_staleness", "1s")] {
        let after = applied(&before, &change);
        assert_eq!(after.movement, None);
        assert_eq!(rejects(&after, &before), [true, false]);
    }
}

#[test]
fn pending_change_can_be_repeated_but_not_replaced_before_level_6() {
    let mut during = applied(&cluster(), &set("read_quorum", "1"));
    during.level = Level(5);
    assert_eq!(
        testing::change(&during, &set("read_quorum", "1")),
        Ok(Change::None)
    );
    for other in [set("read_quorum", "3"), set("max_staleness", "1s")] {
        assert!(refusal(&during, &other).contains("already in progress"));
    }
}

#[test]
fn recreated_table_does_not_inherit_a_pending_change() {
    let during = applied(&cluster(), &set("read_quorum", "1"));
    let drop = SchemaChange::DropTable {
        keyspace: "k".to_owned(),
        table: "t".to_owned(),
        if_exists: false,
    };
    let dropped = applied(&during, &Transformation::Schema(drop));
    let after = finished(applied(
        &dropped,
        &create_table(definition("t", "a int", "a", "")),
    ));
    assert_eq!(table(&after, "t").options.consistency.read_quorum, None);
}

#[test]
fn first_minimum_needs_every_replica_before_level_6_but_removing_it_needs_a_quorum() {
    let mut raising = applied(&cluster(), &set("min_write_level", "QUORUM"));
    assert_eq!(
        raising
            .participants()
            .check_participants_are_up(|host| host != NODE),
        Ok(())
    );
    raising.level = Level(5);
    let checked = raising
        .participants()
        .check_participants_are_up(|host| host != NODE);
    assert!(
        matches!(checked, Err(PlanError::PolicyNeedsNode { .. })),
        "{checked:?}"
    );
    let lowering = applied(&finished(raising), &set("min_write_level", "ONE"));
    assert_eq!(
        lowering
            .participants()
            .check_participants_are_up(|host| host != NODE),
        Ok(())
    );
}

#[test]
fn full_replica_is_spared_only_if_the_others_are_a_new_write_quorum() {
    for (size, spared) in [("1", 0), ("2", 1), ("3", 1)] {
        let during = applied(&cluster(), &set("read_quorum", size));
        let replicas = during
            .replicas_in(table(&during, "t").id, Token::MAX)
            .unwrap();
        let hosts: Vec<HostId> = during.nodes.keys().copied().collect();
        assert_eq!(
            replicas.spared(&hosts, |host| host == NODE).len(),
            spared,
            "{size}"
        );
    }
}
