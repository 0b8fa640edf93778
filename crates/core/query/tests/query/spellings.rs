//! Tests that values in clustering keys, map keys and sets are returned as they were written.

use crate::support::{TestDb, run_script};
use quorate_cluster::Level;

const TABLE: &str = "CREATE TABLE t (k int, c decimal, s map<decimal, int> static, v int, m map<decimal, int>, \
    l list<int>, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC)";

fn check(script: &str) {
    for page_size in [None, Some(1)] {
        let mut db = TestDb::with(&[TABLE]);
        db.page_size = page_size;
        run_script(&mut db, script);
    }
}

#[test]
fn map_key_has_the_scale_of_the_winning_write() {
    check(
        r#"INSERT INTO t (k, c, m, s) VALUES (1, 1, {0.10: 2, 20.00: 1}, {3.0: 3})
        SELECT toJson(m), s, m[20], m[1..] FROM t => {"0.10": 2, "20.00": 1} {3.0: 3} 1 {20.00: 1}
        UPDATE t SET m[20] = 3, m = m + {0.100: 4} WHERE k = 1 AND c = 1
        UPDATE t USING TIMESTAMP 5 SET m[20.0] = 9 WHERE k = 1 AND c = 1
        SELECT m FROM t WHERE m CONTAINS KEY 0.1 ALLOW FILTERING => {0.100: 4, 20: 3}
        UPDATE t SET v = 1 WHERE k = 1 AND c = 1 IF s = null AND m = null => false {0.100: 4, 20: 3} {3.0: 3}
        UPDATE t SET m = m - {0.1}, m[2E+1] = 5 WHERE k = 1 AND c = 1
        SELECT m FROM t => {2E+1: 5}"#,
    );
}

#[test]
fn clustering_key_keeps_its_scale_until_the_row_is_deleted() {
    check(
        "INSERT INTO t (k, c) VALUES (1, 1.50)
        UPDATE t SET v = 1, l = [1] WHERE k = 1 AND c IN (1.5, 7.00, 7.0)
        SELECT k, c, v FROM t => 1 7.00 1 / 1 1.50 1
        UPDATE t SET l[0] = 2 WHERE k = 1 AND c = 7.000
        DELETE v FROM t WHERE k = 1 AND c = 7
        INSERT INTO t (k, c) VALUES (1, 1.5)
        INSERT INTO t (k, c) VALUES (1, 1.500)
        SELECT c, count(*) FROM t WHERE k = 1 GROUP BY c ORDER BY c => 1.50 1 / 7.00 1
        DELETE FROM t WHERE k = 1 AND c < 2
        BEGIN BATCH UPDATE t SET m[1.0] = 1 WHERE k = 1 AND c = 1.5000 IF v = null INSERT INTO t (k, c) VALUES (1, 0.00) APPLY BATCH
        SELECT c, m FROM t WHERE k = 1 AND c <= 1.5 => 1.5000 {1.0: 1} / 0.00 null
        INSERT INTO t (k, c) VALUES (1, 0) IF NOT EXISTS => false 1 0.00 null null null null
        CREATE TABLE n (k int, c decimal, n counter, PRIMARY KEY (k, c))
        UPDATE n SET n = n + 1 WHERE k = 1 AND c = 1.0
        BEGIN COUNTER BATCH UPDATE n SET n = n + 3 WHERE k = 1 AND c = 3.00 UPDATE n SET n = n + 2 WHERE k = 1 AND c IN (2.0, 3.00) APPLY BATCH
        SELECT c, n FROM n => 1.0 1 / 2.0 2 / 3.00 5",
    );
}

#[test]
fn spelling_lasts_as_long_as_its_row() {
    let mut db = TestDb::with(&[TABLE]);
    run_script(
        &mut db,
        "UPDATE t SET v = 1 WHERE k = 1 AND c IN (1.0, 2.0)
        UPDATE t USING TTL 5 SET m[1.0] = 1, s[1.0] = 1 WHERE k = 1 AND c IN (1.0, 3.0)
        DELETE v FROM t WHERE k = 1 AND c = 2",
    );
    db.now += 10;
    run_script(
        &mut db,
        "SELECT c, m, s FROM t LIMIT 1 => 1.0 null null
        SELECT count(*) FROM t => 1
        DELETE FROM t WHERE k = 1 AND c = 2 IF EXISTS => false
        DELETE v FROM t WHERE k = 1 AND c = 1
        SELECT DISTINCT k FROM t =>",
    );
}

#[test]
fn every_lossy_key_encoding_returns_the_written_bytes() {
    for (cql_type, value) in [
        ("decimal", "-1E+3"),
        ("varint", "blobAsVarint(0x0001)"),
        ("boolean", "blobAsBoolean(0x02)"),
        ("float", "blobAsFloat(0xffc00001)"),
        ("double", "blobAsDouble(0xfff8000000000001)"),
        ("tuple<int, int>", "(1, null)"),
        ("frozen<price>", "{amount: 1.50}"),
        (
            "frozen<map<decimal, frozen<list<decimal>>>>",
            "{1.0: [2.00]}",
        ),
        ("vector<decimal, 2>", "[1.0, 2.00]"),
    ] {
        let mut db = TestDb::with(&["CREATE TYPE price (amount decimal, unit text)"]);
        let table = "CREATE TABLE t (k int, b int, c #, m map<#, int>, s set<#>, \
            v #, fm frozen<map<#, int>>, fs frozen<set<#>>, PRIMARY KEY (k, b, c))";
        db.ok(&table.replace('#', cql_type));
        let insert = "INSERT INTO t (k, b, c, m, s, v, fm, fs) VALUES (1, 1, #, {#: 1}, {#}, #, {#: 1}, {#})";
        db.ok(&insert.replace('#', value));
        let [keys, cells] = ["SELECT c, m, s FROM t", "SELECT v, fm, fs FROM t"]
            .map(|select| db.run(select).unwrap().unwrap().rows);
        assert_eq!(keys, cells, "{cql_type}");
    }
}

#[test]
fn spellings_start_at_level_5_also_for_statements_prepared_before() {
    let mut db = TestDb::with(&[TABLE]);
    db.metadata.level = Level(4);
    let insert = db
        .prepare("INSERT INTO t (k, c, m) VALUES (1, 1.50, {2.50: 1})")
        .unwrap();
    db.execute(&insert.plan, &[]).unwrap();
    db.ok("INSERT INTO t (k, c) VALUES (1, 3.50)");
    db.metadata.level = Level(5);
    let select = "SELECT k, c, m FROM t";
    assert_eq!(db.rows(select), "1 3.5 null / 1 1.5 {2.5: 1}");
    let stale = db.stores.clone();
    db.execute(&insert.plan, &[]).unwrap();
    let expected = "1 3.5 null / 1 1.50 {2.50: 1}";
    assert_eq!(db.rows(select), expected);
    assert_eq!(db.rows_with_second_replica(&stale, select), expected);
}
