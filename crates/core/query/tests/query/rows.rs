//! Tests writes and reads end to end.

use crate::support::{TestDb, run_script};

const T: &str = "CREATE TABLE t (k int, c int, s int static, v int, w text, PRIMARY KEY (k, c))";
const U: &str = "CREATE TABLE u (k int PRIMARY KEY, v int, w text)";

#[test]
fn a_row_is_read_as_it_was_written() {
    let mut db = TestDb::with(&[T, U]);
    run_script(
        &mut db,
        "INSERT INTO u (k, v, w) VALUES (1, 2, 'three')
         SELECT * FROM u => 1 2 three
         SELECT w, k FROM u WHERE k = 1 => three 1
         SELECT * FROM u WHERE k = 2 =>
         INSERT INTO t (k, c, v) VALUES (1, 2, 3)
         INSERT INTO t (k, c, v) VALUES (1, 1, 4)
         SELECT * FROM t => 1 1 null 4 null / 1 2 null 3 null
         UPDATE t SET s = 9 WHERE k = 1
         SELECT k, s, c FROM t => 1 9 1 / 1 9 2
         UPDATE u SET v = 7, w = null WHERE k = 1
         SELECT * FROM u => 1 7 null",
    );
}

#[test]
fn insert_writes_row_liveness_and_update_does_not() {
    let mut db = TestDb::with(&[U]);
    run_script(
        &mut db,
        "INSERT INTO u (k, v) VALUES (101, 1)
         DELETE v FROM u WHERE k = 101
         SELECT * FROM u => 101 null null
         UPDATE u SET v = 1 WHERE k = 102
         SELECT k FROM u WHERE k = 102 => 102
         DELETE v FROM u WHERE k = 102
         SELECT * FROM u WHERE k = 102 =>
         UPDATE u SET v = 1 WHERE k = 103
         UPDATE u SET v = null WHERE k = 103
         SELECT * FROM u WHERE k = 103 =>
         INSERT INTO u (k) VALUES (104)
         SELECT * FROM u WHERE k = 104 => 104 null null",
    );
}

#[test]
fn expired_row_stays_visible_while_a_cell_has_no_ttl() {
    let mut db = TestDb::with(&[U]);
    run_script(
        &mut db,
        "INSERT INTO u (k, v) VALUES (1, 1) USING TTL 10
         SELECT ttl(v) FROM u => 10
         UPDATE u SET w = 'x' WHERE k = 1",
    );
    db.now += 4;
    assert_eq!(db.rows("SELECT v, ttl(v), ttl(w) FROM u"), "1 6 null");
    db.now += 6;
    run_script(
        &mut db,
        "SELECT * FROM u => 1 null x
         DELETE w FROM u WHERE k = 1
         SELECT * FROM u =>",
    );
}

#[test]
fn deletions_win_timestamp_ties_and_shadow_older_writes() {
    let mut db = TestDb::with(&[U]);
    run_script(
        &mut db,
        "INSERT INTO u (k, v) VALUES (100, 1) USING TIMESTAMP 10
         INSERT INTO u (k, v) VALUES (100, 2) USING TIMESTAMP 10
         SELECT v, writetime(v) FROM u => 2 10
         DELETE FROM u USING TIMESTAMP 10 WHERE k = 100
         SELECT * FROM u =>
         INSERT INTO u (k, v) VALUES (100, 1) USING TIMESTAMP 9
         SELECT * FROM u =>
         INSERT INTO u (k, v) VALUES (100, -1) USING TIMESTAMP 11
         SELECT * FROM u => 100 -1 null
         INSERT INTO u (k, v) VALUES (100, 2) USING TIMESTAMP 11
         SELECT * FROM u => 100 -1 null",
    );
}

#[test]
fn partition_range_row_and_cell_deletions_affect_only_their_target() {
    let mut db = TestDb::with(&[
        "CREATE TABLE d (k int, a int, b int, s int static, v int, PRIMARY KEY (k, a, b))",
    ]);
    let fill = "INSERT INTO d (k, a, b, v, s) VALUES (1, 1, 1, 11, 5)
         INSERT INTO d (k, a, b, v) VALUES (1, 1, 2, 12)
         INSERT INTO d (k, a, b, v) VALUES (1, 2, 1, 21)
         INSERT INTO d (k, a, b, v) VALUES (1, 2, 2, 22)
         INSERT INTO d (k, a, b, v) VALUES (1, 3, 1, 31)";
    for (delete, left) in [
        (
            "DELETE FROM d WHERE k = 1 AND a = 2 AND b = 1",
            "11 12 22 31",
        ),
        ("DELETE FROM d WHERE k = 1 AND a = 2", "11 12 31"),
        ("DELETE FROM d WHERE k = 1 AND a > 1", "11 12"),
        ("DELETE FROM d WHERE k = 1 AND a >= 1 AND a < 3", "31"),
        ("DELETE FROM d WHERE k = 1 AND a IN (1, 3)", "21 22"),
        (
            "DELETE FROM d WHERE k = 1 AND a IN (1, 2) AND b = 2",
            "11 21 31",
        ),
        ("DELETE FROM d WHERE k = 1 AND (a, b) > (1, 1)", "11"),
        (
            "DELETE FROM d WHERE k = 1 AND a = 1 AND b <= 1",
            "12 21 22 31",
        ),
        ("DELETE FROM d WHERE k = 1", ""),
        ("DELETE FROM d WHERE k IN (1, 2)", ""),
        ("DELETE FROM d WHERE k IN ()", "11 12 21 22 31"),
        ("DELETE FROM d WHERE k = 1 AND a IN ()", "11 12 21 22 31"),
        (
            "DELETE v FROM d WHERE k = 1 AND a = 1 AND b IN (1, 2)",
            "null null 21 22 31",
        ),
    ] {
        db.ok("TRUNCATE d");
        run_script(&mut db, fill);
        db.ok(delete);
        let rows = db.rows("SELECT v FROM d WHERE k = 1").replace(" / ", " ");
        assert_eq!(rows, left, "{delete}");
        let statics = db.rows("SELECT DISTINCT k, s FROM d");
        let expected = if left.is_empty() { "" } else { "1 5" };
        assert_eq!(statics, expected, "{delete}");
    }
}

#[test]
fn unrepaired_tombstones_keep_shadowing_a_stale_replica() {
    for goes in [
        "DELETE FROM many.t WHERE k = 1",
        "DELETE v FROM many.t WHERE k = 1",
        "UPDATE many.t USING TTL 1 SET v = 2 WHERE k = 1",
    ] {
        let mut db = TestDb::new();
        db.join_two_more();
        db.ok("CREATE KEYSPACE many WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}");
        db.ok("CREATE TABLE many.t (k int PRIMARY KEY, v int) WITH gc_grace_seconds = 60");
        db.ok("UPDATE many.t SET v = 1 WHERE k = 1");
        let stale = db.stores.clone();
        db.ok(goes);
        db.now += 3_600;
        assert_eq!(
            db.rows_with_second_replica(&stale, "SELECT v FROM many.t"),
            "",
            "{goes}"
        );
    }
}

#[test]
fn static_only_partition_yields_one_row_without_clustering_restriction() {
    let mut db = TestDb::with(&[T]);
    run_script(
        &mut db,
        "INSERT INTO t (k, s) VALUES (5, 1)
         SELECT * FROM t WHERE k = 5 => 5 null 1 null null
         SELECT * FROM t WHERE k = 5 AND c = 1 =>
         SELECT * FROM t WHERE k = 5 AND c > 1 =>
         SELECT DISTINCT k, s FROM t => 5 1
         SELECT * FROM t => 5 null 1 null null
         SELECT * FROM t WHERE v = 1 ALLOW FILTERING =>
         SELECT k, s FROM t WHERE s = 1 ALLOW FILTERING => 5 1
         SELECT k, s FROM t WHERE s = 2 ALLOW FILTERING =>
         SELECT count(*) FROM t => 1
         INSERT INTO t (k, c) VALUES (5, 1)
         SELECT * FROM t WHERE k = 5 => 5 1 1 null null
         DELETE FROM t WHERE k = 5 AND c = 1
         SELECT * FROM t WHERE k = 5 => 5 null 1 null null
         DELETE s FROM t WHERE k = 5
         SELECT * FROM t WHERE k = 5 =>
         UPDATE t SET s = 3 WHERE k = 5
         DELETE FROM t WHERE k = 5
         SELECT * FROM t =>",
    );
}

#[test]
fn unset_writes_nothing_and_null_deletes() {
    use quorate_query::BoundValue::{Integer, Null, Text, Unset};
    let mut db = TestDb::with(&[U]);
    let insert = "INSERT INTO u (k, v, w) VALUES (?, ?, ?)";
    let select = "SELECT * FROM u";
    db.run_with(insert, &[Integer(1), Integer(2), Text("x".into())])
        .unwrap();
    db.run_with(insert, &[Integer(1), Unset, Null]).unwrap();
    assert_eq!(db.rows(select), "1 2 null");
    db.run_with(
        "UPDATE u SET v = ?, w = ? WHERE k = ?",
        &[Unset, Unset, Integer(2)],
    )
    .unwrap();
    assert_eq!(db.rows(select), "1 2 null");
    db.run_with(insert, &[Integer(3), Unset, Unset]).unwrap();
    assert_eq!(db.rows("SELECT k FROM u WHERE k = 3"), "3");
}

#[test]
fn default_ttl_applies_unless_the_statement_overrides_it() {
    let mut db = TestDb::with(&[
        "CREATE TABLE e (k int PRIMARY KEY, v int) WITH default_time_to_live = 100",
    ]);
    run_script(
        &mut db,
        "INSERT INTO e (k, v) VALUES (1, 1)
         INSERT INTO e (k, v) VALUES (2, 1) USING TTL 5
         INSERT INTO e (k, v) VALUES (3, 1) USING TTL 0
         SELECT k, ttl(v) FROM e WHERE k IN (1, 2, 3) => 1 100 / 2 5 / 3 null",
    );
    db.now += 100;
    assert_eq!(db.rows("SELECT k FROM e"), "3");
}

#[test]
fn one_batch_has_one_timestamp() {
    let mut db = TestDb::with(&[U]);
    run_script(
        &mut db,
        "BEGIN BATCH INSERT INTO u (k, v) VALUES (104, 1); DELETE FROM u WHERE k = 104; APPLY BATCH
         SELECT * FROM u =>
         BEGIN BATCH DELETE FROM u WHERE k = 105; INSERT INTO u (k, v) VALUES (105, 1); APPLY BATCH
         SELECT * FROM u =>
         BEGIN UNLOGGED BATCH USING TIMESTAMP 42 INSERT INTO u (k, v) VALUES (1, 1); UPDATE u SET v = 2 WHERE k = 1; APPLY BATCH
         SELECT v, writetime(v) FROM u => 2 42
         BEGIN BATCH INSERT INTO u (k, v) VALUES (2, 1) USING TIMESTAMP 5; INSERT INTO u (k, v) VALUES (3, 1) USING TIMESTAMP 6; APPLY BATCH
         SELECT k, writetime(v) FROM u WHERE k IN (2, 3) => 2 5 / 3 6
         BEGIN BATCH APPLY BATCH",
    );
}

#[test]
fn dropping_a_column_hides_its_values() {
    let mut db = TestDb::with(&[U]);
    run_script(
        &mut db,
        "INSERT INTO u (k, v, w) VALUES (1, 1, 'old')
         UPDATE u SET w = 'only' WHERE k = 2
         SELECT k FROM u WHERE k = 2 => 2
         ALTER TABLE u DROP w
         SELECT * FROM u WHERE k IN (1, 2) => 1 1
         ALTER TABLE u ADD w text
         SELECT * FROM u WHERE k IN (1, 2) => 1 1 null
         UPDATE u SET w = 'new' WHERE k = 2
         SELECT * FROM u WHERE k IN (1, 2) => 1 1 null / 2 null new",
    );
}

#[test]
fn in_on_the_partition_key_gives_rows_in_the_order_of_its_type() {
    let mut db = TestDb::with(&["CREATE TABLE p (a int, b text, v int, PRIMARY KEY ((a, b)))"]);
    for (a, b) in [(3, "x"), (-1, "y"), (2, "x"), (-1, "x"), (2, "y")] {
        db.ok(&format!("INSERT INTO p (a, b, v) VALUES ({a}, '{b}', {a})"));
    }
    run_script(
        &mut db,
        "SELECT a, b FROM p WHERE a IN (3, 2, -1, 2) AND b IN ('y', 'x') => -1 x / -1 y / 2 x / 2 y / 3 x
         SELECT a, b FROM p WHERE a IN (3, 2) AND b = 'x' => 2 x / 3 x
         SELECT a FROM p WHERE a IN () AND b = 'x' =>
         SELECT a, b FROM p WHERE a IN (3, 2, -1) AND b = 'x' LIMIT 2 => -1 x / 2 x
         UPDATE p SET v = 0 WHERE a IN (2, 3) AND b = 'x'
         SELECT v FROM p WHERE a IN (2, 3) AND b IN ('x', 'y') => 0 / 2 / 0",
    );
}

#[test]
fn in_on_clustering_gives_rows_in_clustering_order() {
    let mut db = TestDb::with(&[
        T,
        "CREATE TABLE r (k int, c int, d int, v int, PRIMARY KEY (k, c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC)",
    ]);
    for c in 1..=5 {
        db.ok(&format!("INSERT INTO t (k, c, v) VALUES (1, {c}, {c})"));
        for d in 1..=2 {
            db.ok(&format!(
                "INSERT INTO r (k, c, d, v) VALUES (1, {c}, {d}, {c}{d})"
            ));
        }
    }
    run_script(
        &mut db,
        "SELECT c FROM t WHERE k = 1 AND c IN (5, 1, 3, 1) => 1 / 3 / 5
         SELECT c FROM t WHERE k = 1 AND c IN (5, 1, 3) ORDER BY c DESC => 5 / 3 / 1
         SELECT c FROM t WHERE k = 1 AND c IN (9) =>
         SELECT c FROM t WHERE k = 1 AND c IN () =>
         SELECT v FROM r WHERE k = 1 AND c IN (1, 3) => 31 / 32 / 11 / 12
         SELECT v FROM r WHERE k = 1 AND c IN (1, 3) AND d > 1 => 32 / 12
         SELECT v FROM r WHERE k = 1 AND (c, d) IN ((1, 2), (3, 1), (1, 2)) => 31 / 12
         SELECT v FROM r WHERE k = 1 AND c IN (1, 3) AND d IN (2, 1) ORDER BY c => 12 / 11 / 32 / 31",
    );
}

#[test]
fn slices_return_rows_within_bounds_in_both_clustering_orders() {
    let mut db = TestDb::with(&[
        "CREATE TABLE asc_t (k int, c int, PRIMARY KEY (k, c))",
        "CREATE TABLE desc_t (k int, c int, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC)",
    ]);
    for c in 1..=6 {
        db.ok(&format!("INSERT INTO asc_t (k, c) VALUES (1, {c})"));
        db.ok(&format!("INSERT INTO desc_t (k, c) VALUES (1, {c})"));
    }
    for (condition, expected) in [
        ("c > 2", "3456"),
        ("c >= 2", "23456"),
        ("c < 3", "12"),
        ("c <= 3", "123"),
        ("c > 2 AND c < 5", "34"),
        ("c >= 2 AND c <= 5", "2345"),
        ("c > 5 AND c < 2", ""),
        ("c = 4", "4"),
        ("(c) > (4)", "56"),
        ("(c) >= (2) AND c < 4", "23"),
    ] {
        let backward: String = expected.chars().rev().collect();
        for (table, order, expected) in [
            ("asc_t", "", expected),
            ("asc_t", "ORDER BY c DESC", &backward),
            ("desc_t", "", &backward),
            ("desc_t", "ORDER BY c ASC", expected),
        ] {
            let statement = format!("SELECT c FROM {table} WHERE k = 1 AND {condition} {order}");
            let rows = db.rows(&statement).replace(" / ", "");
            assert_eq!(rows, *expected, "{statement}");
        }
    }
}

#[test]
fn token_restrictions_select_ranges_of_the_ring() {
    let mut db = TestDb::with(&[U]);
    for k in 0..20 {
        db.ok(&format!("INSERT INTO u (k, v) VALUES ({k}, {k})"));
    }
    let all: Vec<(i64, i64)> = db
        .rows("SELECT token(k), k FROM u")
        .split(" / ")
        .map(|row| row.split_once(' ').unwrap())
        .map(|(token, k)| (token.parse().unwrap(), k.parse().unwrap()))
        .collect();
    assert_eq!(all.len(), 20);
    assert!(all.is_sorted(), "token order");
    let (middle, middle_key) = all[10];
    let mut count = |condition: &str| {
        let rows = db.rows(&format!("SELECT k FROM u WHERE {condition}"));
        rows.split(" / ").filter(|row| !row.is_empty()).count()
    };
    assert_eq!(count(&format!("token(k) > {middle}")), 9);
    assert_eq!(count(&format!("token(k) >= {middle}")), 10);
    assert_eq!(count(&format!("token(k) < {middle}")), 10);
    assert_eq!(count(&format!("token(k) <= {middle}")), 11);
    assert_eq!(count(&format!("token(k) = {middle}")), 1);
    assert_eq!(
        count(&format!(
            "token(k) >= token({middle_key}) AND token(k) <= token({middle_key})"
        )),
        1
    );
    assert_eq!(
        count(&format!("token(k) > {middle} AND token(k) < {middle}")),
        0
    );
    assert_eq!(
        count(&format!(
            "token(k) > {} AND token(k) < {}",
            i64::MAX,
            i64::MAX
        )),
        0
    );
    assert_eq!(count(&format!("token(k) > {}", i64::MIN)), 20);
    assert_eq!(count(&format!("token(k) <= {}", i64::MIN)), 20);
    assert_eq!(
        count(&format!(
            "token(k) > {} AND token(k) <= {}",
            i64::MIN,
            i64::MAX
        )),
        20
    );
    assert_eq!(
        count(&format!("k IN (1, 2, 3, 4) AND token(k) > {}", i64::MIN)),
        4
    );
    assert_eq!(
        count(&format!("k = {middle_key} AND token(k) > {middle}")),
        0
    );
    assert_eq!(
        count(&format!("k = {middle_key} AND token(k) = {middle}")),
        1
    );
}

#[test]
fn allow_filtering_evaluates_restrictions_row_by_row() {
    let mut db = TestDb::with(&[
        "CREATE TABLE f (a int, b int, c int, d int, v int, w text, PRIMARY KEY ((a, b), c, d))",
    ]);
    for n in 0..8 {
        let (a, b, c, d) = (n % 2, n / 2 % 2, n / 4, n);
        db.ok(&format!(
            "INSERT INTO f (a, b, c, d, v) VALUES ({a}, {b}, {c}, {d}, {n})"
        ));
    }
    db.ok("UPDATE f SET w = 'x' WHERE a = 0 AND b = 0 AND c = 0 AND d = 0");
    let mut sorted = |condition: &str| {
        let rows = db.rows(&format!(
            "SELECT v FROM f WHERE {condition} ALLOW FILTERING"
        ));
        let mut rows: Vec<&str> = rows.split(" / ").collect();
        rows.sort_unstable();
        rows.join(" ")
    };
    assert_eq!(sorted("v > 5"), "6 7");
    assert_eq!(sorted("v >= 2 AND v < 4"), "2 3");
    assert_eq!(sorted("v IN (1, 7)"), "1 7");
    assert_eq!(sorted("a = 1"), "1 3 5 7");
    assert_eq!(sorted("a > 0 AND v < 4"), "1 3");
    assert_eq!(sorted("b = 0 AND c = 1"), "4 5");
    assert_eq!(sorted("c = 1"), "4 5 6 7");
    assert_eq!(sorted("c > 0"), "4 5 6 7");
    assert_eq!(sorted("d = 3"), "3");
    assert_eq!(sorted("a = 1 AND b = 1 AND d = 7"), "7");
    assert_eq!(sorted("a = 1 AND b = 1 AND c > 0 AND d = 7"), "7");
    assert_eq!(sorted("(c, d) = (1, 4)"), "4");
    assert_eq!(sorted("w = 'x'"), "0");
    assert_eq!(sorted("w > ''"), "0");
    assert_eq!(sorted("token(a, b) > -9223372036854775808 AND v = 3"), "3");
}

#[test]
fn mixed_directions_expand_a_comparison_of_tuples() {
    for order in [
        "",
        " WITH CLUSTERING ORDER BY (a ASC, b DESC, c ASC)",
        " WITH CLUSTERING ORDER BY (a DESC, b ASC, c DESC)",
        " WITH CLUSTERING ORDER BY (a DESC, b DESC, c DESC)",
        " WITH CLUSTERING ORDER BY (a DESC, b DESC, c ASC)",
    ] {
        let table =
            format!("CREATE TABLE m (k int, a int, b int, c int, PRIMARY KEY (k, a, b, c)){order}");
        let mut db = TestDb::with(&[&table]);
        let all: Vec<(i32, i32, i32)> = (0..27).map(|n| (n / 9, n / 3 % 3, n % 3)).collect();
        for (a, b, c) in &all {
            db.ok(&format!(
                "INSERT INTO m (k, a, b, c) VALUES (1, {a}, {b}, {c})"
            ));
        }
        let in_order: Vec<String> = db
            .rows("SELECT a, b, c FROM m WHERE k = 1")
            .split(" / ")
            .map(str::to_owned)
            .collect();
        let mut check = |condition: &str, holds: &dyn Fn((i32, i32, i32)) -> bool| {
            let wanted: Vec<String> = in_order
                .iter()
                .filter(|row| {
                    let n: Vec<i32> = row.split(' ').map(|n| n.parse().unwrap()).collect();
                    holds((n[0], n[1], n[2]))
                })
                .cloned()
                .collect();
            let statement = format!("SELECT a, b, c FROM m WHERE k = 1 AND {condition}");
            assert_eq!(
                db.rows(&statement),
                wanted.join(" / "),
                "{statement}{order}"
            );
        };
        check("(a, b, c) > (1, 1, 1)", &|t| t > (1, 1, 1));
        check("(a, b, c) >= (1, 1, 1)", &|t| t >= (1, 1, 1));
        check("(a, b, c) < (1, 1, 1)", &|t| t < (1, 1, 1));
        check("(a, b, c) <= (1, 1, 1)", &|t| t <= (1, 1, 1));
        check("(a, b) > (1, 0)", &|t| (t.0, t.1) > (1, 0));
        check("(a, b) <= (1, 0)", &|t| (t.0, t.1) <= (1, 0));
        check("(a, b, c) > (0, 1, 2) AND (a, b, c) < (2, 0, 1)", &|t| {
            t > (0, 1, 2) && t < (2, 0, 1)
        });
        check("(a, b, c) >= (0, 2, 0) AND (a, b) < (2, 1)", &|t| {
            t >= (0, 2, 0) && (t.0, t.1) < (2, 1)
        });
        check("(a, b) > (0, 1) AND a < 2", &|t| {
            (t.0, t.1) > (0, 1) && t.0 < 2
        });
        check("a = 1 AND (b, c) > (1, 0)", &|t| {
            t.0 == 1 && (t.1, t.2) > (1, 0)
        });
        check("a IN (0, 2) AND (b, c) <= (1, 1)", &|t| {
            t.0 != 1 && (t.1, t.2) <= (1, 1)
        });
        check("(a, b) = (1, 2) AND c >= 1", &|t| {
            t.0 == 1 && t.1 == 2 && t.2 >= 1
        });
    }
}

#[test]
fn compact_table_rows_are_live_only_while_they_have_values() {
    let mut db = TestDb::with(&[
        "CREATE TABLE one (k int PRIMARY KEY, v int, w text) WITH COMPACT STORAGE",
        "CREATE TABLE two (k int, c int, v int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE",
        "CREATE TABLE bare (k int, c int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE",
        "CREATE TABLE open (k int, c int, d text, v int, PRIMARY KEY (k, c, d)) WITH COMPACT STORAGE",
    ]);
    run_script(
        &mut db,
        "INSERT INTO one (k, v) VALUES (1, 5)
         SELECT * FROM one => 1 5 null
         UPDATE one SET v = null WHERE k = 1
         SELECT * FROM one =>
         INSERT INTO two (k, c, v) VALUES (1, 1, null)
         SELECT * FROM two =>
         INSERT INTO two (k, c, v) VALUES (1, 1, 5)
         DELETE v FROM two WHERE k = 1 AND c = 1
         SELECT * FROM two =>
         INSERT INTO bare (k, c) VALUES (1, 1)
         SELECT * FROM bare => 1 1
         INSERT INTO open (k, c, v) VALUES (1, 1, 5)
         INSERT INTO open (k, c, d, v) VALUES (1, 1, 'a', 6)
         INSERT INTO open (k, c, d, v) VALUES (1, 1, '', 7)
         UPDATE open SET v = 9 WHERE k = 1 AND c = 1
         SELECT c, d, v FROM open WHERE k = 1 AND c = 1 => 1 null 9 / 1  7 / 1 a 6
         SELECT d FROM open WHERE k = 1 AND c = 1 AND d = 'a' => a
         DELETE FROM open WHERE k = 1 AND c = 1
         SELECT * FROM open =>",
    );
    for (statement, message) in [
        (
            "INSERT INTO two (k, c) VALUES (1, 1)",
            "Column v is mandatory for this COMPACT STORAGE table",
        ),
        (
            "INSERT INTO two (k, v) VALUES (1, 1)",
            "Some clustering keys are missing: c",
        ),
        (
            "INSERT INTO open (k, v) VALUES (1, 1)",
            "Some clustering keys are missing: c, d",
        ),
        (
            "INSERT INTO open (k, d, v) VALUES (1, 'a', 1)",
            "PRIMARY KEY column \"d\" cannot be restricted as preceding column \"c\" is not restricted",
        ),
        (
            "ALTER TABLE two ADD x int",
            "Cannot add new column to a COMPACT STORAGE table",
        ),
        (
            "CREATE TABLE x (k int PRIMARY KEY) WITH COMPACT STORAGE",
            "No definition found that is not part of the PRIMARY KEY",
        ),
        (
            "CREATE TABLE x (k int, c int, s int static, PRIMARY KEY (k, c)) WITH COMPACT STORAGE",
            "Static columns are not supported in COMPACT STORAGE tables",
        ),
    ] {
        assert_eq!(db.error(statement), message, "{statement}");
    }
}

#[test]
fn types_may_have_the_names_of_cassandras_classes() {
    let mut db = TestDb::with(&[
        "CREATE TABLE c (k 'org.apache.cassandra.db.marshal.Int32Type' PRIMARY KEY, v 'UTF8Type')",
    ]);
    db.run("INSERT INTO c (k, v) VALUES (1, 'a')").unwrap();
    assert_eq!(db.rows("SELECT k, v FROM c"), "1 a");
}
