//! Tests conditional statements: when they are applied, and their results.

use crate::support::{TestDb, run_script, shown};
use quorate_query::BoundValue::Integer;
use quorate_query::{BoundValue, Plan, RowPlan};

const U: &str = "CREATE TABLE u (k int PRIMARY KEY, l list<int>, v int)";
const T: &str = "CREATE TABLE t (k int, c int, d int, s int static, v int, PRIMARY KEY (k, c, d))";

/// Returns the names of a statement's result columns.
fn columns(db: &mut TestDb, text: &str) -> String {
    let result = db.run(text).unwrap().unwrap();
    let names: Vec<_> = result.columns.iter().map(|one| one.name.as_str()).collect();
    names.join(" ")
}

#[test]
fn insert_if_not_exists_applies_once() {
    let mut db = TestDb::with(&[U, T]);
    run_script(
        &mut db,
        "INSERT INTO u (k, v) VALUES (1, 1) IF NOT EXISTS => true
         INSERT INTO u (k, v) VALUES (1, 2) IF NOT EXISTS => false 1 null 1
         SELECT v FROM u WHERE k = 1 => 1
         DELETE FROM u WHERE k = 1 IF EXISTS => true
         DELETE FROM u WHERE k = 1 IF EXISTS => false
         INSERT INTO u (k, v) VALUES (1, 2) IF NOT EXISTS => true
         INSERT INTO t (k, s) VALUES (30, 1) IF NOT EXISTS => true
         INSERT INTO t (k, s) VALUES (30, 1) IF NOT EXISTS => false 30 null null 1 null",
    );
    assert_eq!(
        columns(&mut db, "INSERT INTO u (k) VALUES (1) IF NOT EXISTS"),
        "[applied] k l v"
    );
}

#[test]
fn conditional_update_applies_only_if_conditions_hold() {
    let mut db = TestDb::with(&[U]);
    run_script(
        &mut db,
        "UPDATE u SET v = 1 WHERE k = 7 IF v = 9 => false
         UPDATE u SET v = 1 WHERE k = 7 IF EXISTS => false
         UPDATE u SET v = 1 WHERE k = 7 IF v < 3 => false
         UPDATE u SET v = 1 WHERE k = 7 IF v = null => true
         UPDATE u SET v = 2 WHERE k = 8 IF v != 3 => true
         UPDATE u SET v = 3 WHERE k = 7 IF v IN (4, 5) => false 1
         UPDATE u SET v = 3 WHERE k = 7 IF v IN (4, 1) AND v > 0 => true
         UPDATE u SET v = 4 WHERE k = 7 IF v = null => false 3
         SELECT v FROM u WHERE k = 7 => 3
         DELETE v FROM u WHERE k = 7 IF v = 3 => true
         UPDATE u SET v = 5 WHERE k = 7 IF v IN (null) => true
         UPDATE u USING TTL 10 SET v = 6 WHERE k = 7 IF v = 5 => true",
    );
    db.now += 11;
    assert_eq!(db.rows("UPDATE u SET v = 7 WHERE k = 7 IF v = 6"), "false");
}

#[test]
fn conditions_compare_collection_elements_and_udt_fields() {
    let mut db = TestDb::with(&[
        "CREATE TYPE place (x int, y int)",
        "CREATE TABLE c (k int PRIMARY KEY, l list<int>, m map<text, int>, z set<int>, p place, f frozen<list<int>>)",
    ]);
    run_script(
        &mut db,
        "INSERT INTO c (k, l, m, z, p, f) VALUES (1, [1, 2], {'a': 1}, {3}, {x: 1, y: 2}, []) => 
         UPDATE c SET l[0] = 5 WHERE k = 1 IF l[0] = 1 => true
         UPDATE c SET l[0] = 6 WHERE k = 1 IF l[0] = 1 => false [5, 2]
         UPDATE c SET l = l + [6] WHERE k = 1 IF l[7] = null => true
         UPDATE c SET l = l - [2] WHERE k = 1 IF l = [5, 2, 6] => true
         SELECT l FROM c WHERE k = 1 => [5, 6]
         UPDATE c SET m['b'] = 2 WHERE k = 1 IF m['a'] = 1 AND m['b'] = null => true
         UPDATE c SET m['b'] = 3 WHERE k = 1 IF m['a'] > 1 => false {'a': 1, 'b': 2}
         UPDATE c SET p.x = 3 WHERE k = 1 IF p.y = 2 => true
         UPDATE c SET p.x = 4 WHERE k = 1 IF p = {x: 3, y: 2} => true
         UPDATE c SET z = {} WHERE k = 1 IF z = {3} => true
         UPDATE c SET z = {1} WHERE k = 1 IF z = {} => true
         UPDATE c SET z = {2} WHERE k = 1 IF z CONTAINS 1 => true
         UPDATE c SET z = {2} WHERE k = 1 IF m CONTAINS KEY 'z' => false {'a': 1, 'b': 2}
         UPDATE c SET f = [1] WHERE k = 1 IF f = [] => true
         UPDATE c SET l = null WHERE k = 1 IF l > [5] => true
         UPDATE c SET l = null WHERE k = 1 IF l = [] AND l = null => true
         UPDATE c SET l = null WHERE k = 1 IF l < [5] => false null
         UPDATE c SET l = null WHERE k = 1 IF l >= [5] => false null",
    );
    assert!(
        db.error("UPDATE c SET z = {2} WHERE k = 1 IF l[-1] = 0")
            .contains("Invalid negative list index -1")
    );
}

#[test]
fn static_column_conditions_apply_to_the_partition() {
    let mut db = TestDb::with(&[T]);
    run_script(
        &mut db,
        "UPDATE t SET s = 1 WHERE k = 5 IF s = null => true
         UPDATE t SET s = 2 WHERE k = 5 IF s = 9 => false 1
         INSERT INTO t (k, c, d, v) VALUES (5, 1, 1, 1) IF NOT EXISTS => true
         UPDATE t SET v = 2 WHERE k = 5 AND c = 1 AND d = 1 IF s = 1 => true
         UPDATE t SET v = 3 WHERE k = 5 AND c = 1 AND d = 1 IF s = 7 AND v = 1 => false 2 1
         UPDATE t SET v = 3 WHERE k = 5 AND c = 9 AND d = 9 IF s = 7 => false 1
         UPDATE t SET v = 3 WHERE k = 6 AND c = 9 AND d = 9 IF s = 7 => false",
    );
    let text = "UPDATE t SET v = 3 WHERE k = 5 AND c = 1 AND d = 1 IF s = 7 AND v = 1";
    assert_eq!(columns(&mut db, text), "[applied] v s");
}

#[test]
fn conditional_batch_applies_atomically() {
    let mut db = TestDb::with(&[T]);
    run_script(
        &mut db,
        "INSERT INTO t (k, c, d, v) VALUES (1, 1, 1, 1)
         INSERT INTO t (k, c, d, v) VALUES (1, 1, 2, 2)
         BEGIN BATCH INSERT INTO t (k, c, d) VALUES (1, 1, 1) IF NOT EXISTS; INSERT INTO t (k, c, d) VALUES (1, 1, 3); APPLY BATCH => false 1 1 1 null 1
         BEGIN BATCH UPDATE t SET v = 9 WHERE k = 1 AND c = 1 AND d = 1 IF v = 7; UPDATE t SET v = 9 WHERE k = 1 AND c = 1 AND d = 2 IF v = 8; APPLY BATCH => false 1 1 1 1 / false 1 1 2 2
         BEGIN BATCH UPDATE t SET v = 2 WHERE k = 1 AND c = 1 AND d = 1 IF v = 1; UPDATE t SET v = 1 WHERE k = 1 AND c = 1 AND d = 2 IF v = 2; APPLY BATCH => true
         SELECT d, v FROM t WHERE k = 1 => 1 2 / 2 1
         BEGIN BATCH DELETE FROM t WHERE k = 1 AND c = 1; INSERT INTO t (k, s) VALUES (1, 4) IF NOT EXISTS; APPLY BATCH => true
         SELECT d, s FROM t WHERE k = 1 => null 4",
    );
}

#[test]
fn markers_are_bound_in_conditions() {
    let mut db = TestDb::with(&[U]);
    db.ok("INSERT INTO u (k, v) VALUES (1, 1)");
    let text = "UPDATE u SET v = ? WHERE k = ? IF v = ?";
    let with = |db: &mut TestDb, values: &[BoundValue]| db.rows_with(text, values);
    assert_eq!(with(&mut db, &[Integer(2), Integer(1), Integer(1)]), "true");
    assert_eq!(
        with(&mut db, &[Integer(3), Integer(1), Integer(1)]),
        "false 2"
    );
    assert_eq!(
        with(&mut db, &[Integer(3), Integer(1), BoundValue::Null]),
        "false 2"
    );
    let text = "UPDATE u SET v = 3 WHERE k = 1 IF v IN (?, ?)";
    let some = [BoundValue::Unset, Integer(2)];
    assert_eq!(db.rows_with(text, &some), "true", "it is left out");
    let text = "UPDATE u SET v = ? WHERE k = ? IF v = ?";
    let unset = [Integer(3), Integer(1), BoundValue::Unset];
    let refused = db.run_with(text, &unset).unwrap_err().to_string();
    assert!(
        refused.contains("Invalid 'unset' value in condition"),
        "{refused}"
    );
}

/// Drivers send a batch as separate statements, each with its own values.
#[test]
fn protocol_batch_combines_conditional_statements() {
    let mut db = TestDb::with(&[U, T]);
    let plan = |db: &TestDb, text: &str| match db.prepare(text).unwrap().plan {
        Plan::Rows(rows) => rows,
        _ => panic!("rows"),
    };
    let insert = plan(&db, "INSERT INTO u (k, v) VALUES (?, ?) IF NOT EXISTS");
    let update = plan(&db, "UPDATE u SET l = [1] WHERE k = ?");
    let decide = |db: &mut TestDb, statements: &[(&RowPlan, &[BoundValue])]| {
        let result = db.decide(statements, true);
        result
            .map(|rows| shown(&rows))
            .map_err(|error| error.to_string())
    };
    let one = [Integer(1), Integer(1)];
    let both: [(&RowPlan, &[BoundValue]); 2] = [(&insert, &one), (&update, &one[..1])];
    assert_eq!(decide(&mut db, &both).unwrap(), "true");
    assert_eq!(decide(&mut db, &both).unwrap(), "false 1 [1] 1");
    let two = [(&insert, &one[..]), (&update, &[Integer(2)][..])];
    assert!(
        decide(&mut db, &two)
            .unwrap_err()
            .contains("cannot span multiple partitions")
    );
    let other = plan(&db, "INSERT INTO t (k, s) VALUES (1, 1)");
    let tables = [(&insert, &one[..]), (&other, &[][..])];
    assert!(
        decide(&mut db, &tables)
            .unwrap_err()
            .contains("cannot span multiple tables")
    );
}

#[test]
fn invalid_conditional_statements_are_rejected() {
    let mut db = TestDb::with(&[
        U,
        T,
        "CREATE TABLE n (k int PRIMARY KEY, v counter)",
        "CREATE TABLE g (k int PRIMARY KEY, d duration)",
    ]);
    for (text, expected) in [
        (
            "INSERT INTO u (k, v) VALUES (1, 1) IF NOT EXISTS USING TIMESTAMP 5",
            "Cannot provide custom timestamp for conditional updates",
        ),
        (
            "UPDATE u SET v = 1 WHERE k IN (1, 2) IF v = 1",
            "IN on the partition key is not supported with conditional updates",
        ),
        (
            "UPDATE t SET v = 1 WHERE k = 1 AND c = 1 AND d IN (1, 2) IF v = 1",
            "IN on the clustering key columns is not supported with conditional updates",
        ),
        (
            "UPDATE u SET v = 1 WHERE k = 1 IF k = 1",
            "PRIMARY KEY column 'k' cannot have IF conditions",
        ),
        (
            "UPDATE u SET v = 1 WHERE k = 1 IF v < null",
            "Invalid comparison with null for operator \"<\"",
        ),
        (
            "UPDATE n SET v = v + 1 WHERE k = 1 IF EXISTS",
            "Conditional updates are not supported on counter tables",
        ),
        (
            "DELETE FROM t WHERE k = 1 IF EXISTS",
            "DELETE statements must restrict all PRIMARY KEY columns with equality relations",
        ),
        (
            "UPDATE g SET d = 1d WHERE k = 1 IF d > 1d",
            "Slice conditions ( > ) are not supported on durations",
        ),
        (
            "BEGIN BATCH INSERT INTO u (k, v) VALUES (1, 1) IF NOT EXISTS; INSERT INTO u (k, v) VALUES (2, 1); APPLY BATCH",
            "Batch with conditions cannot span multiple partitions",
        ),
        (
            "BEGIN BATCH INSERT INTO u (k, v) VALUES (1, 1) IF NOT EXISTS; UPDATE u SET v = 2 WHERE k = 1 IF EXISTS; APPLY BATCH",
            "Cannot mix IF EXISTS and IF NOT EXISTS conditions for the same row",
        ),
        (
            "BEGIN BATCH USING TIMESTAMP 5 INSERT INTO u (k, v) VALUES (1, 1) IF NOT EXISTS; APPLY BATCH",
            "Cannot provide custom timestamp for conditional BATCH",
        ),
    ] {
        let refused = db.error(text);
        assert!(refused.contains(expected), "{text}: {refused}");
    }
}

#[test]
fn unapplied_batch_returns_the_tested_rows() {
    let mut db = TestDb::with(&[
        "CREATE TABLE d (id int, k text, version int static, v text, PRIMARY KEY (id, k))",
    ]);
    run_script(
        &mut db,
        "INSERT INTO d (id, k, v, version) VALUES (0, 'k1', 'foo', 2)
         INSERT INTO d (id, k, v) VALUES (0, 'k2', 'bar')
         BEGIN BATCH UPDATE d SET v = 'a' WHERE id = 0 AND k = 'k1'; UPDATE d SET v = 'b' WHERE id = 0 AND k = 'k2'; UPDATE d SET version = 3 WHERE id = 0 IF version = 1; APPLY BATCH => false 0 k1 2
         BEGIN BATCH UPDATE d SET version = 4 WHERE id = 0 IF version = 2; UPDATE d SET v = 'a' WHERE id = 0 AND k = 'k1' IF v = 'x'; UPDATE d SET v = 'b' WHERE id = 0 AND k = 'k2' IF v = 'bar'; APPLY BATCH => false 0 k1 2 foo / false 0 k2 2 bar",
    );
}
