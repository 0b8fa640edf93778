//! Tests that planning and evaluation charge what they allocate, and stop at their deadline.

mod generated;

use crate::support::TestDb;
use bytes::Bytes;
use quorate_cluster::Level;
use quorate_query::{Account, BoundValue};
use quorate_types::RequestError;
use quorate_value::encode_elements;
use std::cell::Cell;

const MIB: usize = 1 << 20;
const TOO_LARGE: &str = "The values of the request need more than";

thread_local! {
    /// The largest reservation since this was reset.
    static RESERVED_MAX: Cell<usize> = const { Cell::new(0) };
}

/// The limits of each step. Time is counted in looks at the clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TestLimits {
    bytes_max: usize,
    checks_left: usize,
    is_late: bool,
}

impl TestLimits {
    pub(crate) const NONE: Self = Self {
        bytes_max: usize::MAX,
        checks_left: usize::MAX,
        is_late: false,
    };

    pub(crate) fn open(self) -> Box<dyn Account> {
        Box::new(self)
    }
}

impl Account for TestLimits {
    fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), RequestError> {
        RESERVED_MAX.set(RESERVED_MAX.get().max(bytes));
        Ok(())
    }

    fn is_late(&mut self) -> Result<bool, RequestError> {
        self.checks_left = self
            .checks_left
            .checked_sub(1)
            .ok_or_else(|| RequestError::Invalid("timed out".to_owned()))?;
        Ok(self.is_late)
    }
}

/// Returns the result of `act`, and the peak of the memory that it allocates.
fn measure<T>(act: impl FnOnce() -> T) -> (T, usize) {
    let mut result = None;
    let peak = allocation_counter::measure(|| result = Some(act())).bytes_max;
    (result.unwrap(), peak as usize)
}

/// Returns a list of `count` items, with `#` replaced by each item's index.
fn list(item: &str, count: usize) -> String {
    let items: Vec<_> = (0..count)
        .map(|index| item.replace('#', &index.to_string()))
        .collect();
    items.join(",")
}

fn batch(statement: &str, count: usize) -> String {
    format!(
        "BEGIN BATCH {} APPLY BATCH",
        format!("{statement};").repeat(count)
    )
}

fn integers(count: i32) -> BoundValue {
    BoundValue::Wire(encode_elements(
        &(0..count).map(i32::to_be_bytes).collect::<Vec<_>>(),
    ))
}

fn blob(bytes: usize) -> BoundValue {
    BoundValue::Wire(Bytes::from(vec![b'x'; bytes]))
}

fn db() -> TestDb {
    let mut db = TestDb::new();
    db.metadata.level = Level::NEWEST;
    for statement in [
        &format!("CREATE TYPE wide ({})", list("f# int", 2_000)),
        &format!(
            "CREATE TABLE many (k int PRIMARY KEY, {})",
            list("c# int", 1_000)
        ),
        "CREATE TABLE t (k int, c int, b blob, v text, d decimal, l list<int>, s set<int>, f frozen<list<int>>, m map<blob, int>, PRIMARY KEY (k, c))",
        "CREATE TABLE w (k int, c int, e blob, u list<frozen<wide>>, PRIMARY KEY (k, c, e))",
        "CREATE FUNCTION large(x int) CALLED ON NULL INPUT RETURNS blob LANGUAGE wasm AS 'large'",
        "CREATE FUNCTION step(s int, x text) CALLED ON NULL INPUT RETURNS int LANGUAGE wasm AS 'sum'",
        "CREATE AGGREGATE total(text) SFUNC step STYPE int",
    ] {
        db.ok(statement);
    }
    db.run_with(
        "INSERT INTO t (k, c, b, d, l) VALUES (1, 1, ?, 1e500, ?)",
        &[blob(64 << 10), integers(200)],
    )
    .unwrap();
    db.limits.bytes_max = MIB;
    db
}

#[track_caller]
fn assert_refused_early(db: &mut TestDb, statement: &str, values: &[BoundValue]) {
    let (result, peak) = measure(|| db.run_with(statement, values).map(drop));
    assert!(
        matches!(&result, Err(RequestError::Invalid(error)) if error.contains(TOO_LARGE)),
        "{statement:.100}: {result:?}"
    );
    assert!(peak < 6 * MIB, "{statement:.100}: {peak} bytes");
}

#[test]
fn transactions_charge_their_reads_and_values() {
    let mut db = db();
    db.ok("CREATE TABLE x (k int, c int, b blob, l list<blob>, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'");
    db.run_with(
        "INSERT INTO x (k, c, b) VALUES (1, 1, ?)",
        &[blob(64 << 10)],
    )
    .unwrap();
    let named = "LET a = (SELECT * FROM x WHERE k = 1 AND c = 1);";
    for body in [
        format!("{named} SELECT {};", list("a.b", 1_000)),
        format!(
            "{named} UPDATE x SET l = [{}] WHERE k = 1 AND c = 1;",
            list("a.b", 1_000)
        ),
        format!(
            "{named} UPDATE x SET b = a.b WHERE k = 1 AND c IN ({});",
            list("#", 200)
        ),
        format!(
            "DELETE FROM x WHERE k IN ({}) AND c IN ({});",
            list("#", 100),
            list("#", 1_000)
        ),
    ] {
        let statement = format!("BEGIN TRANSACTION {body} COMMIT TRANSACTION");
        assert_refused_early(&mut db, &statement, &[]);
    }
}

#[test]
fn nested_to_json_is_refused_in_every_clause() {
    let mut db = db();
    let nested = format!("{}'a'{}", "toJson(".repeat(40), ")".repeat(40));
    for statement in [
        "SELECT # FROM t",
        "SELECT max(#) FROM t GROUP BY k",
        "SELECT total(#) FROM t",
        "SELECT k FROM t WHERE v = # ALLOW FILTERING",
        "EXPLAIN SELECT k FROM t WHERE k = fromJson(#)",
        "INSERT INTO t (k, c, v) VALUES (1, 1, #)",
        "INSERT INTO t (k, c) VALUES (1, step(1, #))",
        "UPDATE t SET v = # WHERE k = 1 AND c = 1 IF EXISTS",
        "DELETE FROM t WHERE k = 1 AND c = 1 IF v = #",
        "BEGIN BATCH UPDATE t SET v = # WHERE k = 1 AND c = 1 APPLY BATCH",
        "ALTER TABLE t ALTER v MASKED WITH mask_replace(#)",
        "CREATE AGGREGATE other(text) SFUNC step STYPE int INITCOND fromJson(#)",
        "CREATE MATERIALIZED VIEW x AS SELECT k, c, v FROM t WHERE v = # AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v, k, c)",
    ] {
        assert_refused_early(&mut db, &statement.replace('#', &nested), &[]);
    }
}

#[test]
fn statements_that_multiply_their_input_are_refused_early() {
    let mut db = db();
    let keys = list("#", 400);
    for statement in [
        format!("SELECT [{}] FROM t", list("b", 2_000)),
        format!("SELECT {} FROM t", list("max(b)", 2_000)),
        format!("SELECT JSON {} FROM t", list("b", 2_000)),
        format!("SELECT [{}] FROM t", list("large(k)", 30)),
        format!("SELECT {} FROM w", list("u", 2_000)),
        format!(
            r#"INSERT INTO t JSON '{{"k": 1, "c": 1, "l": [{}]}}'"#,
            list("1", 200_000)
        ),
        format!("INSERT INTO t JSON '{{{}}}'", list("\"#\": 1", 50_000)),
        format!(r#"INSERT INTO w JSON '{{"u": [{}]}}'"#, list("{}", 2_000)),
        format!(
            "INSERT INTO w (k, c, e, u) VALUES (1, 1, 0x, [{}])",
            list("{f0: 1}", 2_000)
        ),
        format!("UPDATE t SET l[0] = 1 WHERE k IN ({keys}) AND c IN ({keys})"),
        format!("UPDATE t SET v = null WHERE k IN ({keys}) AND c IN ({keys})"),
        format!("DELETE FROM t WHERE k IN ({keys}) AND c IN ({keys})"),
        batch("DELETE FROM many WHERE k = 1 IF EXISTS", 500),
        batch("INSERT INTO many JSON '{}'", 500),
    ] {
        assert_refused_early(&mut db, &statement, &[]);
    }
}

#[test]
fn bound_values_that_expand_are_refused_early() {
    let mut db = db();
    db.names = Some(vec!["x".to_owned()]);
    let update = |assignments: &str| format!("UPDATE t SET {assignments} WHERE k = 1 AND c = 1");
    let keys = list("#", 1_000);
    for (statement, value) in [
        (update("l = :x"), integers(300_000)),
        (update("l = :x + l"), integers(100_000)),
        (update("s = s - :x"), integers(100_000)),
        (
            update("f = :x"),
            BoundValue::Text(format!("[{}]", list("1", 200_000))),
        ),
        (
            update("f = :x"),
            BoundValue::Parts(vec![BoundValue::Integer(1); 200_000]),
        ),
        (update(&list("m[:x] = 1", 1_000)), blob(60_000)),
        (batch(&update("b = :x"), 500), blob(60_000)),
        (
            "SELECT k FROM t WHERE k IN :x".to_owned(),
            integers(200_000),
        ),
        (
            format!(
                "SELECT k FROM t WHERE b IN ({}) ALLOW FILTERING",
                list(":x", 2_000)
            ),
            blob(60_000),
        ),
        (
            format!("SELECT k FROM w WHERE k = 1 AND c IN ({keys}) AND e > :x"),
            blob(60_000),
        ),
        (
            format!("DELETE FROM w WHERE k IN ({keys}) AND c = 1 AND e = :x"),
            blob(60_000),
        ),
    ] {
        assert_refused_early(&mut db, &statement, &[value]);
    }
}

#[test]
fn large_values_and_long_scans_fit_a_small_budget() {
    let mut db = db();
    db.run_with(
        "INSERT INTO t (k, c, b, f) VALUES (3, 1, ?, ?)",
        &[blob(4 * MIB), integers(300_000)],
    )
    .unwrap();
    assert_eq!(
        db.rows("SELECT collection_count(f) FROM t WHERE k = 3"),
        "300000"
    );
    for row in 0..100 {
        db.run_with(
            &format!("INSERT INTO t (k, c, v) VALUES (2, {row}, ?)"),
            &[blob(50_000)],
        )
        .unwrap();
    }
    db.ok("SELECT max(toJson([v, v])), count(v + v) FROM t WHERE k = 2");
    db.ok("SELECT mask_null(max(v + v)) FROM t WHERE k = 2 GROUP BY k, c");
    db.ok("SELECT collection_count([v, v]) FROM t WHERE k = 2");
}

#[test]
fn large_set_takes_less_than_a_hundred_bytes_for_each_element() {
    const COUNT: i32 = 40_000;
    let mut db = db();
    // One chunk of cells takes about 5 MiB.
    db.limits.bytes_max = 5 * MIB + 100 * COUNT as usize;
    let descending: Vec<_> = (0..COUNT).rev().map(i32::to_be_bytes).collect();
    db.run_with(
        "UPDATE t SET v = 'kept', s = ? WHERE k = 4 AND c = 1",
        &[BoundValue::Wire(encode_elements(&descending))],
    )
    .unwrap();
    db.run_with(
        "UPDATE t SET s = s - ? WHERE k = 4 AND c = 1",
        &[integers(COUNT - 2)],
    )
    .unwrap();
    assert_eq!(
        db.rows("SELECT collection_min(s) + collection_count(s) FROM t WHERE k = 4"),
        COUNT.to_string()
    );
}

#[test]
fn large_lists_and_json_are_encoded_in_chunks() {
    const COUNT: i32 = 60_000;
    let mut db = TestDb::with(&["CREATE TABLE big (k int PRIMARY KEY, l list<int>, s set<int>)"]);
    db.limits.bytes_max = 5 * MIB + 135 * COUNT as usize;
    db.run_with("UPDATE big SET l = ? WHERE k = 1", &[integers(COUNT)])
        .unwrap();
    let descending: Vec<i32> = (0..COUNT).rev().collect();
    let json = format!("{{\"k\": 2, \"s\": {descending:?}}}");
    db.run_with("INSERT INTO big JSON ?", &[BoundValue::Wire(json.into())])
        .unwrap();
    db.limits = TestLimits::NONE;
    let ascending: Vec<i32> = (0..COUNT).collect();
    assert_eq!(
        db.rows("SELECT l FROM big WHERE k = 1"),
        format!("{ascending:?}")
    );
    assert_eq!(
        db.rows("SELECT collection_count(s) FROM big WHERE k = 2"),
        COUNT.to_string()
    );
}

#[test]
fn conditional_batch_shares_its_values_between_statements() {
    let mut db = db();
    db.limits = TestLimits::NONE;
    let updates = "UPDATE t SET d = ? WHERE k = ? AND c = ?;".repeat(500);
    let statement =
        format!("BEGIN BATCH DELETE FROM t WHERE k = 1 AND c = 9 IF EXISTS; {updates} APPLY BATCH");
    let values = vec![BoundValue::Integer(1); 1_500];
    let (_, peak) = measure(|| db.rows_with(&statement, &values));
    assert!(peak < 6 * MIB, "{peak} bytes");
}

#[test]
fn evaluation_ends_at_the_deadline() {
    let mut db = db();
    db.limits.checks_left = 20;
    for statement in [
        format!("SELECT {} FROM t", list("d + 1", 50)),
        format!("SELECT {} FROM t", list("log(d)", 50)),
        format!("SELECT {} FROM t", list("cast(d AS int)", 50)),
        format!("SELECT {} FROM t", list("avg(d)", 50)),
        format!("SELECT {} FROM t", list("mask_hash(b)", 50)),
        format!("SELECT collection_sum([{}]) FROM t", list("d", 50)),
        format!(
            "UPDATE t SET l = l - [{}] WHERE k = 1 AND c = 1",
            list("-1", 500)
        ),
        format!(
            "DELETE FROM t WHERE k = 1 AND c = 1 IF b IN ({})",
            list("0x", 50)
        ),
    ] {
        assert_eq!(db.error(&statement), "timed out", "{statement:.100}");
    }
}

#[test]
fn late_pages_end_early_and_lose_no_rows() {
    let mut db = db();
    for row in 0..30 {
        db.ok(&format!("INSERT INTO t (k, c, d) VALUES (2, {row}, {row})"));
    }
    db.page_size = Some(100);
    for statement in [
        "SELECT d * d FROM t WHERE k = 2",
        "SELECT sum(d) FROM t WHERE k = 2",
        "SELECT sum(d) FROM t WHERE k = 2 GROUP BY k, c",
    ] {
        db.limits = TestLimits::NONE;
        let expected = db.rows(statement);
        db.limits.is_late = true;
        db.limits.checks_left = 10;
        assert_eq!(db.rows(statement), expected);
    }
}

#[test]
fn interruptible_sort_keeps_the_order_of_many_keys() {
    let mut db = TestDb::with(&["CREATE TABLE t (k int PRIMARY KEY)"]);
    for key in [9_000, 7, 4_000, 5_000] {
        db.ok(&format!("INSERT INTO t (k) VALUES ({key})"));
    }
    let keys: Vec<_> = (0..20_000)
        .map(|key| (key * 7_919 % 10_000).to_string())
        .collect();
    assert_eq!(
        db.rows(&format!("SELECT k FROM t WHERE k IN ({})", keys.join(","))),
        "7 / 4000 / 5000 / 9000"
    );
}
