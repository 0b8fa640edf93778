//! INSERT JSON, `to_json` and `from_json`.

use crate::support::{TestDb, run_script};
use quorate_query::BoundValue;

const J: &str = "CREATE TABLE j (k int, c int, \"Up\" int, t text, l list<int>, m map<int, text>, \
     s int static, PRIMARY KEY (k, c))";

#[test]
fn insert_json_writes_a_row() {
    let mut db = TestDb::with(&[J]);
    run_script(
        &mut db,
        "INSERT INTO j JSON '{\"k\": 1, \"c\": \"2\", \"\\\"Up\\\"\": 5, \"t\": \"x\", \"l\": [1, 2], \"m\": {\"1\": \"a\"}, \"s\": 7}'
         SELECT JSON * FROM j => {\"k\": 1, \"c\": 2, \"s\": 7, \"\\\"Up\\\"\": 5, \"l\": [1, 2], \"m\": {\"1\": \"a\"}, \"t\": \"x\"}
         INSERT INTO j JSON '{\"k\": 1, \"C\": 2, \"t\": \"y\"}' DEFAULT UNSET
         SELECT t, s, l FROM j => y 7 [1, 2]
         INSERT INTO j JSON '{\"k\": 1, \"c\": 2, \"t\": \"z\"}' DEFAULT NULL
         SELECT t, s, l FROM j => z null null",
    );
    let insert = "INSERT INTO j JSON ?";
    let bound = [BoundValue::Text(
        "{\"k\": 9, \"c\": 1, \"t\": \"b\"}".to_owned(),
    )];
    db.run_with(insert, &bound).unwrap();
    assert_eq!(db.rows("SELECT t FROM j WHERE k = 9"), "b");
    assert_eq!(db.prepare(insert).unwrap().partition_key_markers, None);
    let refused = db.run_with(insert, &[BoundValue::Null]).unwrap_err();
    assert_eq!(refused.to_string(), "Got null for INSERT JSON values");
}

#[test]
fn from_json_converts_terms_to_the_receiver_type() {
    let mut db = TestDb::with(&[J]);
    run_script(
        &mut db,
        "INSERT INTO j (k, c, l) VALUES (from_json('1'), 1, fromJson('[3, 4]'))
         UPDATE j SET m[from_json('5')] = from_json('\"x\"') WHERE k = from_json('1') AND c = 1
         SELECT l, m FROM j WHERE k = from_json('1') => [3, 4] {5: 'x'}
         SELECT to_json(l), to_json(m), to_json(t), to_json(5) FROM j => [3, 4] {\"5\": \"x\"} null 5",
    );
}

#[test]
fn insert_json_rejects_invalid_rows() {
    let mut db = TestDb::with(&[J]);
    for (json, message) in [
        ("{\"c\": 1}", "Invalid null value in condition for column k"),
        (
            "{\"k\": 1, \"c\": 1, \"nope\": 1}",
            "JSON values map contains unrecognized column: nope",
        ),
        (
            "{\"k\": 1, \"c\": 1, \"Up\": 1}",
            "JSON values map contains unrecognized column: up",
        ),
        (
            "{\"k\": 1.5}",
            "Error decoding JSON value for k: Expected an int value, but got a Double: 1.5",
        ),
        (
            "{\"k\": 1, \"c\": 1, \"l\": [\"x\"]}",
            "Error decoding JSON value for l: Unable to make int from 'x'",
        ),
        ("null", "Got null for INSERT JSON values"),
    ] {
        assert_eq!(db.error(&format!("INSERT INTO j JSON '{json}'")), message);
    }
    let broken = db.error("INSERT INTO j JSON '{\"k\": 3'");
    assert!(
        broken.starts_with("Could not decode JSON string as a map: "),
        "{broken}"
    );
    let selected = db.error("SELECT from_json('1') FROM j");
    assert_eq!(
        selected,
        "from_json() cannot be used in the selection clause of a SELECT statement"
    );
}
