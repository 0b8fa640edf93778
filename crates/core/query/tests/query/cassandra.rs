//! Statements whose results once differed from Cassandra's. The expected rows are those of Cassandra 5.0.9.

use crate::support::{TestDb, run_script};
use quorate_cluster::Level;

const CARTS: &str = "CREATE TABLE t (k int, c int, s int static, sl list<int> static, v int, l list<int>, PRIMARY KEY (k, c))";

#[test]
fn conditional_batch_keeps_its_writes_when_it_deletes_a_partition_or_range() {
    run_script(
        &mut TestDb::with(&[CARTS]),
        "INSERT INTO t (k, c, s, v) VALUES (1, 1, 1, 10)
         BEGIN BATCH UPDATE t SET s = 2 WHERE k = 1 IF s = 1; DELETE FROM t WHERE k = 1; INSERT INTO t (k, c, v) VALUES (1, 2, 20); APPLY BATCH => true
         SELECT c, s, v FROM t WHERE k = 1 => 2 2 20
         BEGIN BATCH UPDATE t SET s = 3 WHERE k = 1 IF s = 2; DELETE FROM t WHERE k = 1 AND c >= 0; INSERT INTO t (k, c, v) VALUES (1, 3, 30); APPLY BATCH => true
         SELECT c, s, v FROM t WHERE k = 1 => 3 3 30
         BEGIN BATCH DELETE FROM t WHERE k = 1 AND c = 3 IF EXISTS; INSERT INTO t (k, c, v) VALUES (1, 3, 40); APPLY BATCH => true
         SELECT c, s, v FROM t WHERE k = 1 => null 3 null",
    );
}

#[test]
fn conditional_batch_accepts_static_conditions_and_timestamps_beside_other_conditions() {
    run_script(
        &mut TestDb::with(&[CARTS]),
        "INSERT INTO t (k, s) VALUES (1, 1)
         BEGIN BATCH INSERT INTO t (k, c, v) VALUES (1, 1, 1) IF NOT EXISTS; UPDATE t SET s = 2, v = 1 WHERE k = 1 AND c = 1 IF s = 1; APPLY BATCH => true
         BEGIN BATCH UPDATE t SET s = 3 WHERE k = 1 IF s = 2; UPDATE t USING TIMESTAMP 5 SET v = 0 WHERE k = 1 AND c = 1; APPLY BATCH => true
         SELECT s, v FROM t WHERE k = 1 => 3 0",
    );
}

#[test]
fn failed_condition_shows_only_the_columns_that_the_request_concerns() {
    run_script(
        &mut TestDb::with(&[CARTS]),
        "INSERT INTO t (k, c, s, v) VALUES (1, 1, 3, 1)
         UPDATE t SET v = 2 WHERE k = 1 AND c = 4 IF v = 5 => false
         UPDATE t SET s = 2, v = 2 WHERE k = 1 AND c = 4 IF v = 5 => false null
         INSERT INTO t (k, c, v) VALUES (1, 1, 2) IF NOT EXISTS => false 1 1 null null null 1
         INSERT INTO t (k, s) VALUES (1, 2) IF NOT EXISTS => false 1 1 3 null null null",
    );
}

#[test]
fn missing_collection_is_null_in_conditions() {
    let mut db = TestDb::with(&[CARTS]);
    run_script(
        &mut db,
        "UPDATE t SET v = 1 WHERE k = 1 AND c = 1 IF l < [1] => false
         UPDATE t SET v = 1 WHERE k = 1 AND c = 1 IF l IN ([]) AND l != [1] => true",
    );
    let error = db.error("UPDATE t SET v = 1 WHERE k = 1 AND c = 1 IF l <= []");
    assert!(
        error.contains("Invalid comparison with an empty list"),
        "{error}"
    );
}

#[test]
fn every_increment_of_a_statement_counts() {
    let table = "CREATE TABLE h (k int, c int, n counter, s counter static, PRIMARY KEY (k, c))";
    run_script(
        &mut TestDb::with(&[table]),
        "UPDATE h SET n = n + 5, n = n - 1 WHERE k = 1 AND c = 1
         SELECT n FROM h WHERE k = 1 => 4
         UPDATE h SET s = s + 1, n = n + 1 WHERE k = 2 AND c IN (1, 2, 3)
         SELECT s, n FROM h WHERE k = 2 => 3 1 / 3 1 / 3 1",
    );
}

#[test]
fn every_list_operation_of_a_statement_or_batch_counts() {
    run_script(
        &mut TestDb::with(&[CARTS]),
        "BEGIN BATCH UPDATE t SET l = [0, 3] WHERE k = 1 AND c = 1; UPDATE t SET l = [2, 1] WHERE k = 1 AND c = 1; APPLY BATCH
         SELECT l FROM t WHERE k = 1 => [0, 3, 2, 1]
         BEGIN BATCH UPDATE t SET l = l + [2] WHERE k = 2 AND c = 1; UPDATE t SET l = [1] WHERE k = 2 AND c = 1; APPLY BATCH
         SELECT l FROM t WHERE k = 2 => [2, 1]
         UPDATE t SET sl = sl + [7], v = 1 WHERE k = 3 AND c IN (1, 2)
         SELECT DISTINCT sl FROM t WHERE k = 3 => [7, 7]
         UPDATE t SET l = l + [0, 2], l[0] = null WHERE k = 4 AND c = 1
         SELECT l FROM t WHERE k = 4 => [2]",
    );
}

#[test]
fn parentheses_make_a_tuple_of_one_where_a_tuple_is_expected() {
    let table =
        "CREATE TABLE m (k int PRIMARY KEY, u tuple<list<text>>, l list<frozen<tuple<int>>>)";
    run_script(
        &mut TestDb::with(&[table]),
        "INSERT INTO m (k, u, l) VALUES ((1), (['a']), [(1), (null)])
         SELECT u, l FROM m WHERE k = 1 => (['a']) [(1), (null)]",
    );
}

#[test]
fn last_direction_of_a_repeated_order_by_column_counts() {
    run_script(
        &mut TestDb::with(&[CARTS]),
        "UPDATE t SET v = 1 WHERE k = 1 AND c IN (1, 2)
         SELECT c FROM t WHERE k = 1 ORDER BY c ASC, c DESC => 2 / 1",
    );
}

#[test]
fn map_literal_can_have_65536_entries() {
    let mut db = TestDb::with(&["CREATE TABLE m (k int PRIMARY KEY, m map<int, int>)"]);
    let entries: Vec<String> = (0..65_536).map(|key| format!("{key}:0")).collect();
    db.ok(&format!(
        "INSERT INTO m (k, m) VALUES (1, {{{}}})",
        entries.join(",")
    ));
    assert_eq!(db.rows("SELECT collection_count(m) FROM m"), "65536");
}

#[test]
fn conditional_batch_ignores_the_timestamps_of_its_statements() {
    run_script(
        &mut TestDb::with(&[CARTS]),
        "BEGIN BATCH INSERT INTO t (k, c, v) VALUES (1, 1, 1) IF NOT EXISTS; UPDATE t USING TIMESTAMP 2 SET v = 2 WHERE k = 1 AND c = 1; APPLY BATCH => true
         SELECT v FROM t WHERE k = 1 => 2",
    );
}

#[test]
fn failed_condition_ignores_static_writes_of_unconditional_statements() {
    run_script(
        &mut TestDb::with(&[CARTS]),
        "UPDATE t SET s = 1, v = 1 WHERE k = 1 AND c = 1
         BEGIN BATCH UPDATE t SET v = 0 WHERE k = 1 AND c = 2 IF EXISTS; UPDATE t SET s = 2 WHERE k = 1; APPLY BATCH => false
         INSERT INTO t (k, s) VALUES (1, 2) IF NOT EXISTS => false 1 1 1 null null null",
    );
}

#[test]
fn timestamp_casts_to_its_milliseconds() {
    run_script(
        &mut TestDb::with(&["CREATE TABLE t (k int PRIMARY KEY, v timestamp)"]),
        "INSERT INTO t (k, v) VALUES (1, 1500)
         SELECT CAST(v AS bigint), CAST(v AS varint) FROM t => 1500 1500",
    );
}

#[test]
fn types_nest_60_deep_from_format_level_4() {
    let list = format!("{}int{}", "frozen<list<".repeat(60), ">>".repeat(60));
    let value = format!("{}7{}", "[".repeat(60), "]".repeat(60));
    let create = |name| format!("CREATE TABLE {name} (k int PRIMARY KEY, v {list})");
    let mut db = TestDb::with(&[&create("t")]);
    run_script(
        &mut db,
        &format!(
            "INSERT INTO t (k, v) VALUES (1, {value})
             INSERT INTO t JSON '{{\"k\": 2, \"v\": {value}}}'
             SELECT v FROM t WHERE k = 1 => {value}
             SELECT v FROM t WHERE k = 2 => {value}"
        ),
    );
    db.metadata.level = Level(3);
    assert!(db.error(&create("u")).contains("quorate admin finalize"));
}

#[test]
fn composite_type_columns_hold_opaque_bytes() {
    let create = "CREATE TABLE t (k 'CompositeType(UTF8Type,Int32Type)', \
        c 'org.apache.cassandra.db.marshal.DynamicCompositeType(s=>UTF8Type)', PRIMARY KEY (k, c))";
    run_script(
        &mut TestDb::with(&[create]),
        "INSERT INTO t (k, c) VALUES (0x00016100, 0x807300016200)
         SELECT c FROM t WHERE k = 0x00016100 => 0x807300016200",
    );
}

#[test]
fn maps_nest_only_16_deep_in_map_keys() {
    let create = |depth: usize| {
        let (open, close) = ("frozen<map<".repeat(depth), ", int>>".repeat(depth));
        format!("CREATE TABLE t{depth} (k int PRIMARY KEY, v {open}int{close})")
    };
    let mut db = TestDb::with(&[&create(16)]);
    assert!(db.error(&create(17)).contains("nested too deeply"));
}
