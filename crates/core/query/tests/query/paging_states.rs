//! Tests which pages have a paging state, and which queries can continue from one.

use crate::support::{TestDb, shown};
use bytes::Bytes;
use quorate_cluster::{PositionKey, Secret};
use quorate_data::Position;
use quorate_data::key::row_suffix;
use quorate_query::{Plan, ResultSet, RowPlan};
use quorate_types::{RequestError, Token};
use quorate_value::Scalar;
use quorate_value::ordered::encode_component;
use std::sync::Arc;

/// `feed` has the rows 0 to 3 in the partitions 1 to 3, and `item` has the keys 1 to 3. The token
/// order of these keys is 1, 2, 3. Pages have two rows.
fn db() -> TestDb {
    let mut db = TestDb::with(&[
        "CREATE TABLE feed (k int, c int, v int, PRIMARY KEY (k, c))",
        "CREATE TABLE item (k int PRIMARY KEY)",
    ]);
    for k in 1..=3 {
        db.ok(&format!("INSERT INTO item (k) VALUES ({k})"));
        for c in 0..4 {
            db.ok(&format!(
                "INSERT INTO feed (k, c, v) VALUES ({k}, {c}, {k}{c})"
            ));
        }
    }
    db.page_size = Some(2);
    db
}

fn page(db: &TestDb, query: &str, state: Option<&[u8]>) -> Result<ResultSet, RequestError> {
    let Plan::Rows(RowPlan::Select(plan)) = db.prepare(query).unwrap().plan else {
        panic!("{query} is not a SELECT");
    };
    db.page(&plan, &[], state)
}

fn page_lengths(db: &TestDb, query: &str) -> Vec<usize> {
    let mut lengths = Vec::new();
    let mut state: Option<Bytes> = None;
    loop {
        let next = page(db, query, state.as_deref()).unwrap();
        lengths.push(next.rows.len());
        state = next.paging_state;
        if state.is_none() {
            return lengths;
        }
    }
}

/// Runs `second` with the paging state of the first page of `first`.
fn continued(db: &TestDb, first: &str, second: &str) -> Result<String, RequestError> {
    let state = page(db, first, None).unwrap().paging_state.unwrap();
    page(db, second, Some(&state)).map(|result| shown(&result))
}

#[test]
fn full_last_page_has_a_paging_state_and_an_empty_page_follows() {
    let mut db = db();
    for reply_rows in [1, u32::MAX] {
        db.reply_rows = reply_rows;
        for query in [
            "SELECT * FROM feed WHERE k = 1",
            "SELECT * FROM feed WHERE k = 1 ORDER BY c DESC",
            "SELECT * FROM feed WHERE k = 1 LIMIT 5",
            "SELECT * FROM feed WHERE k IN (1, 2) AND c IN (0, 3)",
            "SELECT * FROM feed WHERE k IN (1, 2) AND c < 2 ORDER BY c",
            "SELECT * FROM feed WHERE v >= 30 ALLOW FILTERING",
            "SELECT count(*) FROM feed WHERE k = 1 GROUP BY c",
        ] {
            assert_eq!(page_lengths(&db, query), [2, 2, 0], "{query}");
        }
    }
    db.page_size = Some(3);
    for query in [
        "SELECT * FROM item",
        "SELECT * FROM item WHERE k IN (1, 2, 3, 4)",
        "SELECT DISTINCT k FROM feed",
        "SELECT count(*) FROM feed GROUP BY k",
    ] {
        assert_eq!(page_lengths(&db, query), [3, 0], "{query}");
    }
}

#[test]
fn page_has_no_paging_state_when_the_query_cannot_return_another_row() {
    let mut db = db();
    for query in [
        "SELECT * FROM feed WHERE k = 1 LIMIT 2",
        "SELECT * FROM feed WHERE k = 1 PER PARTITION LIMIT 2",
        "SELECT * FROM item WHERE k IN (1, 2)",
    ] {
        assert_eq!(page_lengths(&db, query), [2], "{query}");
    }
    assert_eq!(page_lengths(&db, "SELECT * FROM item"), [2, 1]);
    db.page_size = Some(1);
    for query in [
        "SELECT * FROM item WHERE k = 1",
        "SELECT count(*) FROM feed",
    ] {
        assert_eq!(page_lengths(&db, query), [1], "{query}");
    }
}

#[test]
fn paging_state_stays_valid_when_values_or_the_selection_change() {
    let db = db();
    let one = "SELECT v FROM feed WHERE k = 1 AND c < 100";
    let list = "SELECT v FROM feed WHERE k IN (2, 3)";
    let scan = "SELECT v FROM feed";
    let sorted = "SELECT v FROM feed WHERE k IN (2, 3) ORDER BY c";
    for (first, second, rows) in [
        (one, "SELECT v FROM feed WHERE k = 1 AND c < 101", "12 / 13"),
        (one, "SELECT v FROM feed WHERE k = 1 AND c < 3", "12"),
        (one, "SELECT v FROM feed WHERE k = 1 AND c > 2", "13"),
        (one, "SELECT c, v FROM feed WHERE k = 1", "2 12 / 3 13"),
        (one, "SELECT v FROM feed WHERE k = 2", "22 / 23"),
        (list, "SELECT v FROM feed WHERE k IN (1, 2, 3)", "22 / 23"),
        (list, "SELECT v FROM feed WHERE k IN (1, 3)", ""),
        (scan, "SELECT k, c FROM feed", "1 2 / 1 3"),
        (
            scan,
            "SELECT v FROM feed WHERE token(k) > token(1)",
            "20 / 21",
        ),
        (scan, "SELECT v FROM feed WHERE token(k) < token(1)", ""),
        (
            sorted,
            "SELECT c, k FROM feed WHERE k IN (1, 2, 3) ORDER BY c",
            "1 1 / 1 2",
        ),
    ] {
        assert_eq!(continued(&db, first, second).unwrap(), rows, "{second}");
    }
}

#[test]
fn changed_filter_continues_after_the_last_returned_row() {
    let mut db = db();
    let first = "SELECT v FROM feed WHERE k = 1 AND v < 12 ALLOW FILTERING";
    let second = "SELECT v FROM feed WHERE k = 1 AND v < 14 ALLOW FILTERING";
    for differs in [false, true] {
        db.differs = differs;
        assert_eq!(continued(&db, first, second).unwrap(), "12 / 13");
    }
}

#[test]
fn paging_state_is_refused_for_another_key_type_or_another_aggregate() {
    let mut db = db();
    let refusal = Err(RequestError::Protocol(
        "Invalid value for the paging state".to_owned(),
    ));
    db.ok("CREATE TABLE other (k uuid PRIMARY KEY)");
    let scan = "SELECT * FROM feed";
    assert_eq!(continued(&db, scan, "SELECT * FROM other"), refusal);
    let sorted = "SELECT * FROM feed WHERE k IN (1, 2) ORDER BY c";
    assert_eq!(continued(&db, scan, sorted), refusal);
    (db.pauses, db.reply_rows) = (true, 1);
    let (sum, max) = ("SELECT sum(v) FROM feed", "SELECT max(v) FROM feed");
    assert_eq!(continued(&db, sum, max), refusal);
}

#[test]
fn paging_state_keeps_the_layout_of_release_0_3_0() {
    let db = db();
    let query = "SELECT v FROM feed WHERE k = 1";
    let state = page(&db, query, None).unwrap().paging_state.unwrap();
    let one = 1_i32.to_be_bytes();
    let mut clustering = Vec::new();
    encode_component(&Scalar::Int.into(), &one, false, &mut clustering);
    clustering.push(0x38);
    let position = Position {
        token: Token::of_key(&one),
        key: Bytes::copy_from_slice(&one),
        suffix: row_suffix(&clustering),
        rows_seen: 2,
    };
    // Version, fingerprint, index, rows left, rows taken from the partition, position, checksum.
    let mut expected = vec![1_u8];
    expected.extend_from_slice(&state[1..9]);
    expected.extend_from_slice(&0_u32.to_be_bytes());
    expected.extend_from_slice(&u64::MAX.to_be_bytes());
    expected.extend_from_slice(&2_u64.to_be_bytes());
    expected.extend_from_slice(&position.encode());
    let checksum = crc32fast::hash(&expected);
    expected.extend_from_slice(&checksum.to_be_bytes());
    assert_eq!(state, expected);
    let next = page(&db, query, Some(&expected)).unwrap();
    assert_eq!(shown(&next), "12 / 13");
}

#[test]
fn another_query_continues_from_the_bound_of_a_range_deletion() {
    let mut db = TestDb::with(&["CREATE TABLE t (k int, c int, d int, PRIMARY KEY (k, c, d))"]);
    for c in 0..4 {
        db.ok(&format!("DELETE FROM t WHERE k = 1 AND c = {c}"));
    }
    db.ok("INSERT INTO t (k, c, d) VALUES (1, 5, 0)");
    (db.page_size, db.pauses) = (Some(2), true);
    db.mismatches.set(1);
    let first = page(&db, "SELECT c FROM t WHERE k = 1 AND c < 8", None).unwrap();
    assert!(first.rows.is_empty());
    let state = first.paging_state.unwrap();
    let second = page(&db, "SELECT c FROM t WHERE k = 1 AND c < 9", Some(&state));
    assert_eq!(shown(&second.unwrap()), "5");
}

const CARDS: &str = "SELECT v FROM cards WHERE k = 1";

/// Adds tables with the rows 0 to 4, of which `cards` and `twin` have a masked key from the start. The cluster has no
/// key yet, so states are not encrypted, as in release 0.5.0.
fn db_with_cards() -> TestDb {
    let mut db = db();
    for (table, mask) in [
        ("cards", "MASKED WITH DEFAULT"),
        ("twin", "MASKED WITH DEFAULT"),
        ("bare", ""),
    ] {
        db.ok(&format!(
            "CREATE TABLE {table} (k int, card text {mask}, v int, PRIMARY KEY (k, card))"
        ));
        for v in 0..5 {
            db.ok(&format!(
                "INSERT INTO {table} (k, card, v) VALUES (1, 'secret-{v}', {v})"
            ));
        }
    }
    db
}

fn add_key(db: &mut TestDb) {
    db.metadata.epoch = db.metadata.epoch.next();
    db.metadata.protection.key = Some(Arc::new(PositionKey {
        created: db.metadata.epoch,
        secret: Secret([7; 32]),
    }));
}

fn first_state(db: &TestDb, query: &str) -> Bytes {
    page(db, query, None).unwrap().paging_state.unwrap()
}

fn shows_secret(state: &[u8]) -> bool {
    state.windows(6).any(|bytes| bytes == b"secret")
}

#[test]
fn state_with_a_masked_key_is_encrypted_for_its_table() {
    let mut db = db_with_cards();
    let behind = db.metadata.clone();
    add_key(&mut db);
    let sorted = "SELECT v FROM cards WHERE k IN (1, 2) ORDER BY card DESC";
    for query in [CARDS, sorted, "SELECT v FROM cards"] {
        assert!(!shows_secret(&first_state(&db, query)), "{query}");
        assert_eq!(page_lengths(&db, query), [2, 2, 1], "{query}");
    }
    let state = first_state(&db, CARDS);
    let error =
        |db: &TestDb, query: &str, state: &[u8]| page(db, query, Some(state)).unwrap_err().name();
    let refusal = RequestError::Protocol(String::new()).name();
    for table in ["twin", "bare"] {
        assert_eq!(error(&db, &CARDS.replace("cards", table), &state), refusal);
    }
    for length in 1..state.len() {
        assert_eq!(error(&db, CARDS, &state[..length]), refusal);
    }
    // A state of another table would act as a condition on the masked column.
    let forged = first_state(&db, "SELECT v FROM bare WHERE k = 1");
    assert_eq!(error(&db, CARDS, &forged), refusal);

    let masked = db.metadata.clone();
    db.ok("ALTER TABLE cards ALTER card DROP MASKED");
    assert_eq!(page(&db, CARDS, Some(&state)).unwrap().rows.len(), 2);
    assert_eq!(page_lengths(&db, CARDS), [2, 2, 1]);
    // The next page may go to a node that still has the mask.
    let later = first_state(&db, CARDS);
    db.metadata = masked;
    assert_eq!(page(&db, CARDS, Some(&later)).unwrap().rows.len(), 2);
    db.metadata = behind;
    let overloaded = RequestError::Overloaded(String::new()).name();
    assert_eq!(error(&db, CARDS, &state), overloaded);
}

#[test]
fn state_from_before_the_encryption_stays_valid() {
    let mut db = db_with_cards();
    let query = "SELECT v FROM bare WHERE k = 1";
    let state = first_state(&db, query);
    assert!(shows_secret(&state));
    db.ok("ALTER TABLE bare ALTER card MASKED WITH DEFAULT");
    add_key(&mut db);
    let next = page(&db, query, Some(&state)).unwrap();
    assert_eq!(shown(&next), "2 / 3");
    assert!(!shows_secret(&next.paging_state.unwrap()));
}
