//! Tests the entries that change the transactional mode of a table, and the drains that they need.

use crate::testing::{alter_table, applied, properties, table, with_tables};
use crate::{
    Access, BackupChange, DrainChange, DrainStep, Level, Metadata, MovementChange, Refused,
    SchemaChange, Selection, TableChange, TransactionalMode, Transformation,
};
use quorate_types::{ConsistencyLevel, Epoch, TokenRange};
use std::collections::BTreeSet;

fn set_mode(mode: &str) -> Transformation {
    let options = properties(&[(TransactionalMode::NAME, mode)]);
    alter_table("t", TableChange::SetOptions(options))
}

fn enabling() -> Metadata {
    let mut metadata = with_tables();
    metadata.level = Level::TRANSACTIONS;
    applied(&metadata, &set_mode("full")).unwrap()
}

fn enabled() -> Metadata {
    finished(finished(enabling()))
}

fn aborted(metadata: &Metadata) -> Metadata {
    let movement = metadata.movement.as_ref().unwrap().id;
    let abort = Transformation::Movement(MovementChange::Abort { movement });
    applied(metadata, &abort).unwrap()
}

/// Finishes the current movement.
fn finished(mut metadata: Metadata) -> Metadata {
    let id = metadata.movement.as_ref().unwrap().id;
    while let Some(movement) = metadata.movement.as_ref().filter(|one| one.id == id) {
        let report = MovementChange::Report {
            movement: movement.id,
            step: movement.step,
            host: *movement.waits_for.first().unwrap(),
        };
        metadata = applied(&metadata, &Transformation::Movement(report)).unwrap();
    }
    metadata
}

fn drained(metadata: &Metadata, step: DrainStep) -> Metadata {
    let tables = BTreeSet::from([table(metadata, "t").id]);
    let owner = *metadata.nodes.keys().next().unwrap();
    let started = applied(
        metadata,
        &Transformation::Drain(DrainChange::Start { tables, owner }),
    )
    .unwrap();
    let drain = started.epoch;
    applied(
        &started,
        &Transformation::Drain(DrainChange::Advance { drain, step }),
    )
    .unwrap()
}

fn is_stale(metadata: &Metadata, access: Access, epoch: Epoch) -> bool {
    let (id, host) = (
        table(metadata, "t").id,
        *metadata.nodes.keys().next().unwrap(),
    );
    metadata.is_plan_stale(host, access, (id, epoch), || TokenRange::FULL)
}

#[test]
fn mode_requires_its_format_level() {
    let mut metadata = with_tables();
    metadata.level = Level::BACKUPS;
    for mode in ["off", "full"] {
        let refused = metadata.apply(&set_mode(mode)).unwrap_err();
        assert!(
            refused.to_string().contains("requires format level 5"),
            "{refused}"
        );
    }
}

#[test]
fn mode_takes_effect_after_a_movement_at_quorum() {
    let during = enabling();
    let pending = table(&during, "t");
    assert!(!pending.is_transactional());
    assert_eq!(
        during.transactions.pending_mode(pending.id),
        Some(TransactionalMode::Full)
    );
    let level = during
        .topology()
        .pending_consistency(&pending)
        .unwrap()
        .min_write_level;
    assert_eq!(level, Some(ConsistencyLevel::Quorum));

    let after = enabled();
    let table = table(&after, "t");
    assert!(table.is_transactional() && after.transactions.pending_mode(table.id).is_none());
    assert_eq!(table.options.consistency.min_write_level, None);
    assert!(after.transactions.was_transactional(table.id, after.epoch));
    assert!(!after.transactions.was_transactional(table.id, during.epoch));
    assert!(is_stale(&after, Access::Write, during.epoch));
    assert_eq!(Metadata::decode(&after.encode()).unwrap(), after);
}

#[test]
fn aborted_movement_leaves_the_mode_off() {
    let after = aborted(&enabling());
    let table = table(&after, "t");
    assert!(!table.is_transactional() && after.transactions.pending_mode(table.id).is_none());
}

#[test]
fn mode_stays_pending_until_a_movement_has_run_without_plain_writes() {
    let second = finished(enabling());
    let id = table(&second, "t").id;
    assert!(table(&second, "t").is_transactional() && second.topology().has_policy_movement(id));
    assert!(second.transactions.pending_mode(id).is_some(), "TD3");
    assert_eq!(second.apply(&set_mode("full")).unwrap().0, second);
    assert!(second.preview(&set_mode("off")).is_err());

    let stopped = aborted(&second);
    assert!(stopped.transactions.pending_mode(id).is_some(), "TD3");
    assert_eq!(Metadata::decode(&stopped.encode()).unwrap(), stopped);
    for mode in ["full", "mixed_reads"] {
        let after = finished(applied(&stopped, &set_mode(mode)).unwrap());
        assert!(after.transactions.pending_mode(id).is_none() && after.movement.is_none());
        assert_eq!(table(&after, "t").options.transactional_mode.name(), mode);
    }
    let off = applied(&drained(&stopped, DrainStep::Confirmed), &set_mode("off")).unwrap();
    assert!(!table(&off, "t").is_transactional() && off.transactions.pending_mode(id).is_none());
}

#[test]
fn enabling_needs_every_node_and_keeps_a_pause() {
    let mut first = enabling();
    assert!(
        first
            .participants()
            .check_participants_are_up(|_| true)
            .is_ok()
    );
    for down in first.nodes.keys() {
        assert!(
            first
                .participants()
                .check_participants_are_up(|host| host != *down)
                .is_err()
        );
    }
    first.movement.as_mut().unwrap().is_paused = true;
    assert!(finished(first).movement.unwrap().is_paused);
}

#[test]
fn entries_that_could_split_a_transaction_consume_a_confirmed_drain() {
    let metadata = enabled();
    let id = table(&metadata, "t").id;
    let entries = [
        set_mode("off"),
        Transformation::Schema(SchemaChange::PrepareTruncate { table: id }),
        Transformation::Schema(SchemaChange::Truncate { table: id }),
        Transformation::Schema(SchemaChange::DropKeyspace {
            name: "k".to_owned(),
            if_exists: false,
        }),
        Transformation::Backup(BackupChange::CreateSnapshot {
            name: "s".to_owned(),
            selection: Selection::default(),
            now_secs: 1,
            ttl_secs: None,
        }),
    ];
    for entry in entries {
        for early in [metadata.clone(), drained(&metadata, DrainStep::Frozen)] {
            let refused = early.apply(&entry).unwrap_err();
            assert_eq!(
                refused,
                Refused::NeedsDrain(BTreeSet::from([id])),
                "TD1: {entry:?}"
            );
            early.preview(&entry).unwrap();
        }
        let after = applied(&drained(&metadata, DrainStep::Confirmed), &entry).unwrap();
        assert!(after.transactions.drains.is_empty(), "{entry:?}");
        let is_dropped = after.table_by_id(id).is_none();
        assert!(
            is_dropped || is_stale(&after, Access::Read, Epoch(after.epoch.0 - 1)),
            "TD2"
        );
    }
    // Other changes of the table need no drain.
    applied(&metadata, &set_mode("mixed_reads")).unwrap();
}

#[test]
fn only_a_frozen_table_refuses_current_rounds() {
    let metadata = enabled();
    for (step, refuses) in [(DrainStep::Resolving, false), (DrainStep::Frozen, true)] {
        let draining = drained(&metadata, step);
        assert_eq!(is_stale(&draining, Access::Write, draining.epoch), refuses);
        assert!(!is_stale(&draining, Access::Read, draining.epoch));
        assert!(is_stale(&draining, Access::Write, metadata.epoch), "TD2");
        assert_eq!(Metadata::decode(&draining.encode()).unwrap(), draining);
    }
}
