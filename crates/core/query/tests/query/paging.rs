//! Tests that the rows of a result depend neither on the page size, nor on where replies are cut off, nor on
//! the coordinator that resumes from a paging state (**QY3**).

use crate::support::{TestDb, shown};
use bytes::Bytes;
use proptest::prelude::*;
use quorate_query::{BoundValue, MessageLimit, Plan, RowPlan, SelectPlan};
use quorate_types::RequestError;

const TABLE: &str = "CREATE TABLE t (k int, a int, b int, s int static, v int, PRIMARY KEY (k, a, b)) WITH CLUSTERING ORDER BY (a DESC, b ASC)";

/// Partitions with rows, with static content, with both; deleted and expired rows among them.
fn db() -> TestDb {
    let mut db = TestDb::with(&[TABLE]);
    for k in 0..6 {
        if k != 2 {
            db.ok(&format!("UPDATE t SET s = {k} WHERE k = {k}"));
        }
        if k == 3 {
            continue;
        }
        for a in 0..3 {
            for b in 0..4 {
                db.ok(&format!(
                    "INSERT INTO t (k, a, b, v) VALUES ({k}, {a}, {b}, {k}{a}{b})"
                ));
            }
        }
        db.ok(&format!(
            "DELETE FROM t WHERE k = {k} AND a = 1 AND b = {}",
            k % 4
        ));
        db.ok(&format!(
            "INSERT INTO t (k, a, b) VALUES ({k}, 5, 5) USING TTL 1"
        ));
    }
    db.ok("DELETE FROM t WHERE k = 4 AND a > 0");
    db.ok("DELETE FROM t WHERE k = 5 AND a < 2 AND a > 0");
    db.now += 10;
    db
}

const QUERIES: &[&str] = &[
    "SELECT * FROM t",
    "SELECT * FROM t LIMIT 7",
    "SELECT * FROM t PER PARTITION LIMIT 2",
    "SELECT * FROM t PER PARTITION LIMIT 2 LIMIT 5",
    "SELECT * FROM t WHERE k = 1",
    "SELECT * FROM t WHERE k = 1 LIMIT 5",
    "SELECT * FROM t WHERE k = 1 ORDER BY a ASC",
    "SELECT * FROM t WHERE k = 1 ORDER BY a ASC, b DESC LIMIT 7",
    "SELECT * FROM t WHERE k = 1 AND a = 2 ORDER BY b DESC",
    "SELECT * FROM t WHERE k = 1 AND a IN (0, 2) AND b > 0",
    "SELECT * FROM t WHERE k = 1 AND a IN (0, 2) AND b IN (3, 1) ORDER BY a ASC",
    "SELECT * FROM t WHERE k = 1 AND (a, b) > (0, 2)",
    "SELECT * FROM t WHERE k = 1 AND (a, b) <= (1, 2) ORDER BY a ASC",
    "SELECT * FROM t WHERE k IN (5, 1, 3, 2, 77)",
    "SELECT * FROM t WHERE k IN (5, 1, 3, 2) PER PARTITION LIMIT 3",
    "SELECT * FROM t WHERE k IN (5, 1, 3, 2) AND a = 2",
    "SELECT * FROM t WHERE k = 3",
    "SELECT DISTINCT k FROM t",
    "SELECT DISTINCT k, s FROM t",
    "SELECT DISTINCT k, s FROM t LIMIT 4",
    "SELECT DISTINCT k, s FROM t WHERE k IN (4, 2, 3)",
    "SELECT DISTINCT s FROM t WHERE k = 1",
    "SELECT * FROM t WHERE token(k) > -4069959284402364209",
    "SELECT * FROM t WHERE v > 20 ALLOW FILTERING",
    "SELECT * FROM t WHERE b = 2 PER PARTITION LIMIT 2 ALLOW FILTERING",
    "SELECT * FROM t WHERE a = 2 AND b > 1 ALLOW FILTERING",
    "SELECT * FROM t WHERE s > 1 LIMIT 9 ALLOW FILTERING",
    "SELECT count(*), min(v), max(v), sum(v), avg(v) FROM t",
    "SELECT k, count(*) FROM t GROUP BY k",
    "SELECT k, a, count(*), sum(v) FROM t GROUP BY k, a",
    "SELECT k, a, count(v), b FROM t GROUP BY k, a LIMIT 4",
    "SELECT k, a, count(v) FROM t GROUP BY k, a PER PARTITION LIMIT 2",
    "SELECT k, a, max(b) FROM t WHERE k IN (5, 1, 0) GROUP BY k, a PER PARTITION LIMIT 1",
    "SELECT a, max(b) FROM t WHERE k = 1 GROUP BY a ORDER BY a ASC",
    "SELECT count(*) FROM t",
    "SELECT count(*), count(*) FROM t WHERE k = 3",
    "SELECT count(*) FROM t WHERE v > 20 ALLOW FILTERING",
    "SELECT count(*) FROM t WHERE s IN (3, 4) ALLOW FILTERING",
    "SELECT count(*) FROM t WHERE a = 2 ALLOW FILTERING",
    "SELECT count(*) FROM t WHERE k IN (1, 2, 3) AND a > 0",
    "SELECT avg(v), sum(v), max(b), k FROM t WHERE v > 20 ALLOW FILTERING",
    "SELECT k, s FROM t WHERE s = 3 ALLOW FILTERING",
    "SELECT k, a, b FROM t WHERE v IN (110, 112, 512) AND s < 5 ALLOW FILTERING",
    "SELECT * FROM t WHERE k = 1 AND v < 111 ORDER BY a ASC ALLOW FILTERING",
    "SELECT * FROM t WHERE k IN (5, 1, 3, 2) ORDER BY a ASC",
    "SELECT * FROM t WHERE k IN (5, 1, 3, 2) ORDER BY a DESC, b ASC",
    "SELECT * FROM t WHERE k IN (5, 1, 3, 2) ORDER BY a DESC LIMIT 5",
    "SELECT * FROM t WHERE k IN (5, 1, 3, 2) ORDER BY a ASC PER PARTITION LIMIT 3",
    "SELECT * FROM t WHERE k IN (5, 1, 2) AND v > 210 ORDER BY a ASC PER PARTITION LIMIT 3 LIMIT 4 ALLOW FILTERING",
    "SELECT k, a, count(*) FROM t WHERE k IN (5, 1, 3, 2) GROUP BY k, a ORDER BY a ASC",
    "SELECT k, a, b, max(v) FROM t WHERE k IN (5, 1, 3, 2) GROUP BY k, a, b ORDER BY a DESC, b ASC LIMIT 7",
    "SELECT k, count(*) FROM t WHERE k IN (5, 1, 3, 2) GROUP BY k ORDER BY a DESC",
    "SELECT k, a, count(*) FROM t WHERE k IN (5, 1, 3) GROUP BY k, a ORDER BY a ASC PER PARTITION LIMIT 2 LIMIT 4",
];

#[test]
fn time_groups_are_returned_once_for_any_page_size() {
    let mut db = TestDb::with(&[
        "CREATE TABLE m (k int, c int, t timestamp, PRIMARY KEY (k, c, t)) WITH CLUSTERING ORDER BY (c ASC, t DESC)",
    ]);
    for t in [5, 3_600_001, 7_300_000, 7_300_001, 10_900_000] {
        for k in [1, 2] {
            let insert = format!("INSERT INTO m (k, c, t) VALUES ({k}, 1, {t})");
            db.run(&insert).unwrap();
        }
    }
    for order in ["c", "c DESC, t ASC"] {
        let query = format!(
            "SELECT k, floor(t, 1h), count(*) FROM m WHERE k IN (1, 2) GROUP BY k, c, floor(t, 1h) ORDER BY {order}"
        );
        db.page_size = None;
        let whole = db.rows(&query);
        assert_eq!(whole.split(" / ").count(), 8, "{whole}");
        for page_size in 1..=4 {
            db.page_size = Some(page_size);
            assert_eq!(db.rows(&query), whole, "page {page_size}");
        }
    }
}

#[test]
fn groups_are_sorted_like_their_first_rows() {
    let mut db = TestDb::with(&["CREATE TABLE g (k int, c int, PRIMARY KEY (k, c))"]);
    for (k, c) in [(1, 3), (1, 4), (2, 1), (2, 9), (3, 2)] {
        db.run(&format!("INSERT INTO g (k, c) VALUES ({k}, {c})"))
            .unwrap();
    }
    for page_size in [None, Some(1), Some(2)] {
        db.page_size = page_size;
        let groups = "SELECT k, count(*) FROM g WHERE k IN (1, 2, 3) GROUP BY k ORDER BY c";
        assert_eq!(db.rows(groups), "2 2 / 3 1 / 1 2");
    }
}

#[test]
fn the_rows_do_not_depend_on_the_size_of_pages_or_replies() {
    let mut db = db();
    for query in QUERIES {
        db.page_size = None;
        db.reply_rows = u32::MAX;
        let whole = db.rows(query);
        assert!(!whole.is_empty(), "{query}");
        for reply_rows in [1, 2, 3, 5, u32::MAX] {
            for differs in [false, true] {
                (db.differs, db.pauses) = (differs, true);
                db.reply_rows = reply_rows;
                db.page_size = None;
                assert_eq!(
                    db.rows(query),
                    whole,
                    "{query} reply {reply_rows} {differs}"
                );
                db.page_size = Some(3);
                assert_eq!(
                    db.rows(query),
                    whole,
                    "{query} pauses {reply_rows} {differs}"
                );
            }
        }
        (db.differs, db.pauses) = (false, false);
        for page_size in 1..=10 {
            for reply_rows in [1, 2, 3, 5, u32::MAX] {
                db.page_size = Some(page_size);
                db.reply_rows = reply_rows;
                let paged = db.rows(query);
                assert_eq!(paged, whole, "{query} page {page_size} reply {reply_rows}");
            }
        }
        for page_bytes in [1, 150, 700] {
            for reply_rows in [2, u32::MAX] {
                db.page_size = Some(1_000);
                db.page_bytes_max = page_bytes;
                db.reply_rows = reply_rows;
                let paged = db.rows(query);
                assert_eq!(paged, whole, "{query} page of {page_bytes} bytes");
            }
        }
        db.page_bytes_max = usize::MAX;
    }
}

#[test]
fn message_limit_ends_a_page_before_the_row_that_exceeds_it() {
    let mut db = db();
    for query in QUERIES {
        (db.page_size, db.reply_rows) = (None, u32::MAX);
        let whole = db.rows(query);
        let count = whole.split(" / ").count();
        db.page_size = Some(1_000);
        // The first row of a page is kept even if it is larger than the limit.
        for (bytes_max, rows) in [(5, 1), (20, 2), (39, 3)] {
            db.message_limit = Some(MessageLimit {
                bytes_max,
                row_bytes: |_, _| 10,
            });
            for reply_rows in [1, 2, u32::MAX] {
                db.reply_rows = reply_rows;
                let case = format!("{query} in {bytes_max} bytes, replies of {reply_rows}");
                let first = db.page(&select(&db, query), &[], None).unwrap();
                assert_eq!(first.rows.len(), count.min(rows), "{case}");
                assert_eq!(db.rows(query), whole, "{case}");
            }
        }
    }
}

#[test]
fn a_result_that_needs_too_much_memory_is_refused_unless_it_comes_in_pages() {
    let mut db = db();
    db.result_bytes_max = 1_000;
    for page_size in [None, Some(u32::MAX)] {
        db.page_size = page_size;
        let refused = db.run("SELECT * FROM t").unwrap_err().to_string();
        assert!(refused.contains("1000 bytes of memory"), "{refused}");
    }
    db.page_size = Some(3);
    assert!(db.run("SELECT * FROM t").is_ok());
    // One row can be too much as well.
    let wide = vec!["toJson(v)"; 50].join(", ");
    let refused = db.run(&format!("SELECT {wide} FROM t WHERE k = 1"));
    assert!(refused.is_err());
}

#[test]
fn page_ends_before_the_row_that_exceeds_the_memory_of_a_result() {
    let mut db = db();
    for query in [
        // Plain columns of small rows are encoded directly, and their pages end long before that limit.
        "SELECT k, a, b, s, v + 0 FROM t",
        "SELECT JSON * FROM t",
        "SELECT k, count(*), max(v) FROM t GROUP BY k",
    ] {
        (db.page_size, db.result_bytes_max) = (None, usize::MAX);
        let whole = db.rows(query);
        (db.page_size, db.result_bytes_max) = (Some(1_000), 300);
        for reply_rows in [2, u32::MAX] {
            db.reply_rows = reply_rows;
            assert_eq!(db.rows(query), whole, "{query} in replies of {reply_rows}");
        }
    }
}

#[test]
fn ascending_and_descending_hold_the_same_rows() {
    let mut db = db();
    for page_size in [None, Some(1), Some(4)] {
        db.page_size = page_size;
        for condition in ["", "AND a = 2", "AND a >= 1", "AND (a, b) < (2, 1)"] {
            let forward = db.rows(&format!("SELECT a, b, v FROM t WHERE k = 1 {condition}"));
            let backward = db.rows(&format!(
                "SELECT a, b, v FROM t WHERE k = 1 {condition} ORDER BY a ASC, b DESC"
            ));
            let mut reversed: Vec<&str> = backward.split(" / ").collect();
            reversed.reverse();
            assert_eq!(forward, reversed.join(" / "), "{condition}");
        }
    }
}

fn select(db: &TestDb, query: &str) -> SelectPlan {
    match db.prepare(query).unwrap().plan {
        Plan::Rows(RowPlan::Select(plan)) => plan,
        other => panic!("{other:?}"),
    }
}

#[test]
fn paging_state_survives_row_deletion_and_page_size_change() {
    let mut db = db();
    let plan = select(&db, "SELECT a, b FROM t WHERE k = 0");
    db.page_size = Some(2);
    let first = db.page(&plan, &[], None).unwrap();
    assert_eq!(shown(&first), "2 0 / 2 1");
    db.ok("DELETE FROM t WHERE k = 0 AND a = 2 AND b = 1");
    db.page_size = Some(3);
    let state = first.paging_state.unwrap();
    let second = db.page(&plan, &[], Some(&state)).unwrap();
    assert_eq!(shown(&second), "2 2 / 2 3 / 1 1");
    // Prepare the statement again, as another coordinator would.
    let plan = select(&db, "SELECT a, b FROM t WHERE k = 0");
    assert_eq!(
        shown(&db.page(&plan, &[], Some(&state)).unwrap()),
        "2 2 / 2 3 / 1 1"
    );
}

#[test]
fn corrupt_paging_state_is_refused() {
    let mut db = db();
    db.page_size = Some(2);
    let refusal = RequestError::Protocol("Invalid value for the paging state".to_owned());
    let plan = select(&db, "SELECT a, b FROM t WHERE k = ?");
    let one = [BoundValue::Integer(1)];
    let state = db.page(&plan, &one, None).unwrap().paging_state.unwrap();
    assert!(db.page(&plan, &one, Some(&state)).is_ok());
    for at in 0..state.len() {
        let mut corrupt = state.to_vec();
        corrupt[at] ^= 1;
        assert_eq!(
            db.page(&plan, &one, Some(&corrupt)),
            Err(refusal.clone()),
            "{at}"
        );
        if at > 0 {
            assert_eq!(
                db.page(&plan, &one, Some(&state[..at])),
                Err(refusal.clone()),
                "{at}"
            );
        }
    }
    db.page_size = Some(0);
    let refused = db.page(&plan, &one, None);
    assert_eq!(
        refused,
        Err(RequestError::Protocol(
            "The page size cannot be 0".to_owned()
        ))
    );
}

#[test]
fn rows_of_several_partitions_are_sorted_in_pages_too() {
    let mut db = db();
    let query = "SELECT k, a, b FROM t WHERE k IN (1, 0) AND b = 3 AND a > 0 ORDER BY a ASC";
    assert!(db.error(query).contains("ALLOW FILTERING") || db.error(query).contains("restricted"));
    let query = "SELECT k, a, b FROM t WHERE k IN (1, 0) AND a IN (0, 2) AND b = 3 ORDER BY a ASC";
    assert_eq!(db.rows(query), "0 0 3 / 1 0 3 / 0 2 3 / 1 2 3");
    let query = "SELECT k, a, b FROM t WHERE k IN (1, 0) ORDER BY a DESC, b ASC LIMIT 3";
    assert_eq!(db.rows(query), "0 2 0 / 1 2 0 / 0 2 1");
    db.page_size = Some(3);
    assert_eq!(db.rows(query), "0 2 0 / 1 2 0 / 0 2 1");
    db.page_size = Some(2);
    assert_eq!(db.rows(query), "0 2 0 / 1 2 0 / 0 2 1");
}

/// One write in the construction of a random table.
#[derive(Debug, Clone)]
enum Step {
    Insert(i32, i32, i32),
    Static(i32),
    DeleteRow(i32, i32, i32),
    DeleteRange(i32, i32),
    DeletePartition(i32),
}

fn step() -> impl Strategy<Value = Step> {
    let key = 0..4_i32;
    prop_oneof![
        6 => (key.clone(), 0..3_i32, 0..3_i32).prop_map(|(k, a, b)| Step::Insert(k, a, b)),
        1 => key.clone().prop_map(Step::Static),
        2 => (key.clone(), 0..3_i32, 0..3_i32).prop_map(|(k, a, b)| Step::DeleteRow(k, a, b)),
        1 => (key.clone(), 0..3_i32).prop_map(|(k, a)| Step::DeleteRange(k, a)),
        1 => key.prop_map(Step::DeletePartition),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn paged_results_match_unpaged_results_for_random_tables(
        steps in prop::collection::vec(step(), 1..60),
        query in 0..QUERIES.len(),
        page_size in 1..10_u32,
        reply_rows in 1..6_u32,
    ) {
        let mut db = TestDb::with(&[TABLE]);
        for step in steps {
            db.ok(&match step {
                Step::Insert(k, a, b) => {
                    format!("INSERT INTO t (k, a, b, v) VALUES ({k}, {a}, {b}, {k}{a}{b})")
                }
                Step::Static(k) => format!("UPDATE t SET s = {k} WHERE k = {k}"),
                Step::DeleteRow(k, a, b) => {
                    format!("DELETE FROM t WHERE k = {k} AND a = {a} AND b = {b}")
                }
                Step::DeleteRange(k, a) => format!("DELETE FROM t WHERE k = {k} AND a >= {a}"),
                Step::DeletePartition(k) => format!("DELETE FROM t WHERE k = {k}"),
            });
        }
        let query = QUERIES[query];
        let whole = db.rows(query);
        db.page_size = Some(page_size);
        db.reply_rows = reply_rows;
        prop_assert_eq!(db.rows(query), whole, "{}", query);
    }

    #[test]
    fn random_paging_state_is_rejected(bytes in prop::collection::vec(any::<u8>(), 1..80)) {
        let db = TestDb::with(&[TABLE]);
        let plan = select(&db, "SELECT * FROM t");
        prop_assert!(db.page(&plan, &[], Some(&Bytes::from(bytes))).is_err());
    }
}

#[test]
fn a_static_row_is_not_counted_again_when_only_some_replies_are_filtered() {
    let mut db = TestDb::with(&[
        "CREATE TABLE s (k int, c int, s int STATIC, PRIMARY KEY (k, c))",
        "INSERT INTO s (k, s) VALUES (1, 1)",
        "INSERT INTO s (k, c, s) VALUES (2, 2, 1)",
        "DELETE FROM s WHERE k IN (1, 2) AND c IN (1, 3)",
    ]);
    db.reply_rows = 1;
    for mismatches in 0..16 {
        for k in [1, 2] {
            db.mismatches.set(mismatches);
            assert_eq!(
                db.rows(&format!("SELECT count(*) FROM s WHERE k = {k}")),
                "1",
                "{k} {mismatches:b}"
            );
        }
    }
}

#[test]
fn clustering_columns_are_encoded_in_any_order() {
    let db = db();
    for columns in ["a, b", "b, a", "b", "a, a, v, b, b, a"] {
        let query = format!("SELECT {columns} FROM t WHERE k = 0 LIMIT 2");
        let Plan::Rows(RowPlan::Select(plan)) = db.prepare(&query).unwrap().plan else {
            panic!("{query} is not a SELECT");
        };
        assert_eq!(
            db.page_with(&plan, &[], None, true)
                .unwrap()
                .encoded_rows
                .count,
            2
        );
        assert_eq!(
            db.page(&plan, &[], None),
            db.page_with(&plan, &[], None, false)
        );
    }
}
