//! Tests of the schema changes that wait for a range movement.

use super::consistency::{applied, cluster, finished, set};
use super::refusal;
use crate::testing::{self, alter_table, create_keyspace, properties, table, texts};
use crate::{
    Change, Level, Metadata, MovementChange, QueueBackoff, SchemaChange, TableChange,
    TransactionalMode, Transformation,
};
use quorate_types::{Epoch, Monotonic};
use std::time::Duration;

const SIMPLE: (&str, &str) = ("class", "SimpleStrategy");

fn alter_keyspace(name: &str, replication: &[(&str, &str)]) -> Transformation {
    Transformation::Schema(SchemaChange::AlterKeyspace {
        name: name.to_owned(),
        replication: Some(texts(replication)),
        durable_writes: None,
        if_exists: false,
    })
}

fn set_factor(factor: &str) -> Transformation {
    alter_keyspace("k", &[SIMPLE, ("replication_factor", factor)])
}

fn enable_mode(table: &str) -> Transformation {
    let option = properties(&[("transactional_mode", "full")]);
    alter_table(table, TableChange::SetOptions(option))
}

fn factor(metadata: &Metadata) -> u32 {
    metadata.keyspace("k").unwrap().replication.total_factor()
}

fn postponed(metadata: &Metadata) -> Metadata {
    let movement = metadata.movement.as_ref().unwrap().id;
    applied(
        metadata,
        &Transformation::Movement(MovementChange::Postpone { movement }),
    )
}

/// Finishes the current movement, and those of all queued changes.
fn drained(metadata: &Metadata) -> Metadata {
    let metadata = finished(metadata.clone());
    let next = metadata.queue.changes().next();
    match next {
        Some(change) => drained(&applied(&metadata, &change.start())),
        None => metadata,
    }
}

/// **MQ1**.
#[test]
fn changes_during_a_movement_take_effect_after_it() {
    let mut metadata = applied(&cluster(), &set("read_quorum", "1"));
    for statement in [set_factor("2"), enable_mode("u"), set("read_quorum", "2")] {
        let change = testing::change(&metadata, &statement).unwrap();
        metadata = applied(&metadata, &statement);
        assert!(
            metadata
                .warnings(&change)
                .last()
                .unwrap()
                .contains("is queued")
        );
        assert_eq!(testing::change(&metadata, &statement), Ok(Change::None));
    }
    assert_eq!(factor(&metadata), 3);
    assert!(!table(&metadata, "u").is_transactional());

    let after = drained(&metadata);
    assert_eq!(factor(&after), 2);
    assert_eq!(table(&after, "t").options.consistency.read_quorum, Some(2));
    assert_eq!(
        table(&after, "u").options.transactional_mode,
        TransactionalMode::Full
    );
    assert_eq!(after.transactions.pending_mode(table(&after, "u").id), None);
}

/// **MQ1**.
#[test]
fn postponed_change_takes_effect_later() {
    for statement in [set_factor("2"), enable_mode("u"), set("read_quorum", "1")] {
        let during = applied(&cluster(), &statement);
        let waiting = postponed(&during);
        assert_eq!(
            (waiting.movement.as_ref(), waiting.queue.changes().count()),
            (None, 1)
        );
        assert_eq!(
            testing::change(&drained(&waiting), &statement),
            Ok(Change::None)
        );
    }
}

#[test]
fn last_statement_wins() {
    let during = applied(&cluster(), &set_factor("2"));
    assert_eq!(testing::change(&during, &set_factor("2")), Ok(Change::None));
    let replaced = applied(&during, &set_factor("1"));
    assert_eq!(factor(&drained(&replaced)), 1);
    assert_eq!(factor(&drained(&postponed(&replaced))), 1);
    assert!(applied(&replaced, &set_factor("2")).queue.is_empty());
    assert!(
        applied(&postponed(&during), &set_factor("3"))
            .queue
            .is_empty()
    );
}

#[test]
fn undoing_a_running_change_is_not_queued_behind_it() {
    let off = alter_table(
        "u",
        TableChange::SetOptions(properties(&[("transactional_mode", "off")])),
    );
    for (change, undo) in [(set_factor("1"), set_factor("3")), (enable_mode("u"), off)] {
        assert!(refusal(&applied(&cluster(), &change), &undo).contains("movement abort"));
    }
}

#[test]
fn paused_movement_starts_paused_again() {
    let during = applied(&cluster(), &set_factor("1"));
    let movement = during.movement.as_ref().unwrap().id;
    let pause = MovementChange::Pause {
        movement,
        is_paused: true,
    };
    let waiting = postponed(&applied(&during, &Transformation::Movement(pause)));
    let again = applied(&waiting, &waiting.queue.changes().next().unwrap().start());
    assert!(again.movement.unwrap().is_paused && !again.queue.is_paused);
}

#[test]
fn keyspace_without_tables_changes_at_once() {
    let before = applied(&cluster(), &create_keyspace("empty", &[SIMPLE]));
    let during = applied(&before, &set_factor("2"));
    let after = applied(
        &during,
        &alter_keyspace("empty", &[SIMPLE, ("replication_factor", "3")]),
    );
    assert_eq!(
        after.keyspace("empty").unwrap().replication.total_factor(),
        3
    );
}

#[test]
fn queued_changes_cannot_contradict_each_other() {
    let during = applied(&cluster(), &enable_mode("u"));
    let (quorum, single) = (set("read_quorum", "3"), set_factor("1"));
    for (first, second) in [(&quorum, &single), (&single, &quorum)] {
        assert!(refusal(&applied(&during, first), second).contains("cannot be satisfied"));
    }
    assert!(refusal(&during, &set_factor("0")).contains("no replica"));
}

#[test]
fn drop_and_cancellation_empty_the_queue() {
    let during = applied(&cluster(), &enable_mode("u"));
    let queued = applied(
        &applied(&during, &set_factor("2")),
        &set("read_quorum", "1"),
    );
    let drop = Transformation::Schema(SchemaChange::DropKeyspace {
        name: "k".to_owned(),
        if_exists: false,
    });
    let changes = queued.queue.changes().collect();
    let cancel = Transformation::Movement(MovementChange::CancelQueued { changes });
    assert_eq!(
        Transformation::decode(&cancel.encode()).as_ref(),
        Ok(&cancel)
    );
    assert!(applied(&queued, &cancel).queue.is_empty());
    let mut plain = postponed(&queued);
    plain = applied(&plain, &drop);
    assert!(plain.queue.is_empty());
}

#[test]
fn omitted_factor_is_kept_at_every_level() {
    for level in [Level(5), Level::NEWEST] {
        let mut metadata = cluster();
        metadata.level = level;
        let mut statement = alter_keyspace("k", &[SIMPLE]);
        metadata.spell_out_factors(&mut statement);
        assert_eq!(testing::change(&metadata, &statement), Ok(Change::None));
    }
}

#[test]
fn lower_factor_warns_of_the_deleted_copies() {
    let (during, change) = cluster().apply(&set_factor("1")).unwrap();
    let warning = &during.warnings(&change)[0];
    assert!(warning.contains("falls from 3 to 1") && warning.contains("movement abort"));
    let busy = applied(&cluster(), &enable_mode("u"));
    let (queued, change) = busy.apply(&set_factor("1")).unwrap();
    assert!(queued.warnings(&change)[0].contains("run ALTER KEYSPACE"));
}

#[test]
fn pause_doubles_with_each_abort_until_the_queue_is_empty() {
    let at = |secs| Monotonic::default().after(Duration::from_secs(secs));
    let mut waiting = postponed(&applied(&cluster(), &set_factor("2")));
    let mut backoff = QueueBackoff::default();
    assert_eq!(
        [0, 4, 5].map(|secs| backoff.poll(&waiting, at(secs))),
        [false, false, true]
    );
    waiting.layout.aborted = Epoch(100);
    assert_eq!(
        [20, 29, 30].map(|secs| backoff.poll(&waiting, at(secs))),
        [false, false, true]
    );
    assert!(!backoff.poll(&drained(&waiting), at(31)));
    waiting.layout.aborted = Epoch(200);
    assert_eq!(
        [40, 45].map(|secs| backoff.poll(&waiting, at(secs))),
        [false, true]
    );
}
