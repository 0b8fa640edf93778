//! Tests the `consistency` table option and USING MAX_STALENESS.

use crate::support::TestDb;
use bytes::Bytes;
use quorate_cluster::{Level, MovementChange, TableConsistency, Transformation};
use quorate_query::{BoundValue, Plan, RowPlan};
use std::time::Duration;

const TABLE: &str = "CREATE TABLE t (k int PRIMARY KEY, v int)";
const VIEW: &str = "CREATE MATERIALIZED VIEW by_v AS SELECT * FROM t WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)";

fn option_of(db: &TestDb, name: &str) -> TableConsistency {
    db.metadata.table("ks", name).unwrap().options.consistency
}

fn described(db: &mut TestDb, name: &str) -> String {
    let rows = db.run(&format!("DESCRIBE {name}")).unwrap().unwrap().rows;
    str::from_utf8(rows[0][3].as_ref().unwrap())
        .unwrap()
        .to_owned()
}

#[test]
fn describe_and_like_reproduce_the_option() {
    let table = format!(
        "{TABLE} WITH consistency = {{'min_write_level': 'local_quorum', 'min_read_level': 'ONE', \
         'read_quorum': 1, 'max_staleness': '1500ms', 'target_latency': '5ms', 'staleness_slo': '99.9%'}}"
    );
    let mut db = TestDb::with(&[&table, VIEW, "CREATE TABLE twin LIKE t"]);
    let option = option_of(&db, "t");
    assert_eq!(
        (option.max_staleness, option.staleness_slo_ppm),
        (Some(Duration::from_millis(1_500)), Some(999_000))
    );
    assert_eq!(option_of(&db, "twin"), option);
    let copy = TestDb::with(&[&described(&mut db, "t"), &described(&mut db, "by_v")]);
    assert_eq!(
        [option_of(&copy, "t"), option_of(&copy, "by_v")],
        [option; 2]
    );
    assert!(!described(&mut TestDb::with(&[TABLE]), "t").contains("consistency"));
}

#[test]
fn views_follow_the_option_of_their_base_table() {
    let mut db = TestDb::with(&[TABLE, VIEW]);
    db.ok("ALTER TABLE t WITH consistency = {'max_staleness': '1s'}");
    assert_eq!(
        option_of(&db, "by_v").max_staleness,
        Some(Duration::from_secs(1))
    );
    assert!(
        db.error("ALTER MATERIALIZED VIEW by_v WITH consistency = {}")
            .contains("set it on the base table")
    );
    db.ok("ALTER TABLE t WITH consistency = {'read_quorum': 1}");
    while let Some(movement) = &db.metadata.movement {
        let report = MovementChange::Report {
            movement: movement.id,
            step: movement.step,
            host: *movement.waits_for.first().unwrap(),
        };
        db.metadata = db
            .metadata
            .apply(&Transformation::Movement(report))
            .unwrap()
            .0;
    }
    assert_eq!(
        option_of(&db, "by_v"),
        TableConsistency {
            read_quorum: Some(1),
            ..TableConsistency::default()
        }
    );
}

#[test]
fn invalid_consistency_options_are_rejected_with_their_cause() {
    let mut db = TestDb::with(&[TABLE]);
    for (option, cause) in [
        ("'QUORUM'", "It should be a map such as"),
        (
            "{} AND max_staleness = '1s'",
            "Use consistency = {'max_staleness'",
        ),
        (
            "{'write_quorum': 1}",
            "Unknown consistency option 'write_quorum'",
        ),
        (
            "{'min_write_level': 'ANY'}",
            "min_write_level must be one of",
        ),
        (
            "{'min_read_level': 'SERIAL'}",
            "min_read_level must be one of",
        ),
        (
            "{'min_read_level': 'TWO'}",
            "min_read_level TWO exceeds the replication factor 1",
        ),
        ("{'read_quorum': 0}", "read_quorum must be an integer"),
        (
            "{'read_quorum': 99999999999}",
            "read_quorum must be an integer",
        ),
        (
            "{'read_quorum': 2}",
            "read_quorum 2 exceeds the replication factor 1",
        ),
        (
            "{'max_staleness': 200}",
            "must be a duration such as '200ms'",
        ),
        ("{'max_staleness': '-1s'}", "between 1ms and 24h (got -1s)"),
        ("{'max_staleness': '1mo1s'}", "between 1ms and 24h"),
        ("{'max_staleness': '2000000000d'}", "between 1ms and 24h"),
        ("{'staleness_slo': 'NaN%'}", "must be a percentage"),
        ("{'staleness_slo': '0.99'}", "must be a percentage"),
        (
            "{'staleness_slo': '99%', 'target_latency': '5ms'}",
            "require max_staleness",
        ),
    ] {
        for statement in ["ALTER TABLE t", "CREATE TABLE u (k int PRIMARY KEY)"] {
            let error = db.error(&format!("{statement} WITH consistency = {option}"));
            assert!(error.contains(cause), "{statement} {option}: {error}");
        }
    }
    db.metadata.level = Level(3);
    assert!(
        db.error("ALTER TABLE t WITH consistency = {}")
            .contains("admin finalize")
    );
}

#[test]
fn replication_factor_cannot_drop_below_the_read_quorum() {
    let factor = |factor: u32| {
        format!(
            "ALTER KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
        )
    };
    let mut db = TestDb::with(&[
        &factor(3),
        &format!("{TABLE} WITH consistency = {{'read_quorum': 2}}"),
    ]);
    assert_eq!(
        db.error(&factor(1)),
        "The consistency option of table ks.t cannot be satisfied: read_quorum 2 exceeds the replication factor 1"
    );
    // A pending factor counts too.
    db.ok(&factor(2));
    let error =
        db.error("CREATE TABLE u (k int PRIMARY KEY) WITH consistency = {'read_quorum': 3}");
    assert!(
        error.contains("exceeds the replication factor 2"),
        "{error}"
    );
}

#[test]
fn max_staleness_is_a_duration_literal_or_marker() {
    let db = TestDb::with(&[TABLE]);
    let bound = |term: &str, values: &[BoundValue]| {
        let text = format!("SELECT * FROM t WHERE k = 1 USING MAX_STALENESS {term}");
        let Plan::Rows(RowPlan::Select(plan)) = db.prepare(&text)?.plan else {
            panic!("{text}")
        };
        let execution = db.in_context(values, |context| {
            plan.bind(&db.metadata, context, None, None)
        });
        execution.map(|execution| execution.max_staleness())
    };
    assert_eq!(bound("200ms", &[]), Ok(Some(Duration::from_millis(200))));
    let one_day = BoundValue::Wire(Bytes::from_static(&[0, 2, 0]));
    assert_eq!(bound("?", &[one_day]), Ok(Some(Duration::from_hours(24))));
    assert_eq!(bound("?", &[BoundValue::Unset]), Ok(None));
    for (refused, cause) in [
        (bound("0ms", &[]), "between 1ms and 24h"),
        (bound("1s LIMIT 1", &[]), "must be the last clause"),
        (bound("'1s'", &[]), "without quotes"),
        (bound("25h", &[]), "between 1ms and 24h"),
        (bound("200", &[]), "a positive duration such as 200ms"),
        (bound("-1s", &[]), "a positive duration such as 200ms"),
        (
            bound("?", &[BoundValue::Null]),
            "null value of max_staleness",
        ),
    ] {
        let error = refused.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
