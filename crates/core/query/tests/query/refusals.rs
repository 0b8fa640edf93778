//! Tests the error messages of invalid statements, which are listed in `refusals.txt`.
//!
//! An expected message that starts with `~` is a prefix of the whole message.

use crate::support::TestDb;
use quorate_query::{BoundValue, prepare};
use quorate_types::RequestError;
use uuid::Uuid;

const TABLES: [&str; 6] = [
    "CREATE TABLE u (k int PRIMARY KEY, v int, w text)",
    "CREATE TABLE t (k int, a int, b int, s int static, v int, w text, PRIMARY KEY (k, a, b))",
    "CREATE TABLE p (a int, b int, v int, PRIMARY KEY ((a, b)))",
    "CREATE TABLE x (k text PRIMARY KEY, v int)",
    "CREATE TABLE y (k int PRIMARY KEY, d duration, de decimal)",
    "CREATE TABLE g (k int, a int, b int, c int, PRIMARY KEY (k, a, b, c))",
];

/// **QY2**.
#[test]
fn invalid_statements_return_the_expected_messages() {
    let mut db = TestDb::with(&TABLES);
    db.ok("INSERT INTO u (k, v, w) VALUES (1, 2, 'x')");
    db.ok("INSERT INTO y (k, de) VALUES (1, 1.5)");
    let mut failures = Vec::new();
    let mut checked = 0;
    let lines = include_str!("refusals.txt").lines();
    for line in lines.filter(|line| !line.starts_with('#') && !line.is_empty()) {
        let (statement, expected) = line.split_once(" => ").expect("`statement => message`");
        let found = match db.run(statement) {
            Ok(_) => "no error".to_owned(),
            Err(error) => error.to_string(),
        };
        let agrees = match expected.strip_prefix('~') {
            Some(start) => found.starts_with(start),
            None => found == expected,
        };
        if !agrees {
            failures.push(format!(
                "{statement}\n  wanted {expected}\n  found  {found}"
            ));
        }
        checked += 1;
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(checked >= 150, "{checked}");
}

#[test]
fn oversized_product_of_in_lists_is_rejected() {
    let mut db = TestDb::with(&TABLES);
    let list: Vec<String> = (0..1_000).map(|number| number.to_string()).collect();
    let list = list.join(", ");
    for statement in [
        format!("SELECT v FROM p WHERE a IN ({list}) AND b IN ({list})"),
        format!("SELECT v FROM t WHERE k = 1 AND a IN ({list}) AND b IN ({list})"),
        format!("UPDATE t SET v = 1 WHERE k IN ({list}) AND a IN ({list}) AND b = 1"),
        format!("DELETE FROM t WHERE k IN ({list}) AND a IN ({list})"),
    ] {
        assert_eq!(
            db.run(&statement).unwrap_err().to_string(),
            "The IN restrictions select 1000000 keys or rows in combination, which is too many for one statement: split the statement"
        );
    }
}

#[test]
fn without_a_keyspace_only_full_names_work() {
    let db = TestDb::with(&TABLES);
    let error = prepare("SELECT * FROM u", &db.metadata, None).unwrap_err();
    assert_eq!(
        error.to_string(),
        "No keyspace has been specified. USE a keyspace, or explicitly specify keyspace.tablename"
    );
    assert!(prepare("SELECT * FROM ks.u", &db.metadata, None).is_ok());
}

#[test]
fn duplicate_table_id_is_rejected() {
    let mut db = TestDb::with(&[]);
    let create =
        |name: &str, id: Uuid| format!("CREATE TABLE {name} (k int PRIMARY KEY) WITH id = {id}");
    for keyspace in quorate_system::keyspaces() {
        for table in keyspace.tables.values() {
            assert_eq!(
                db.error(&create("a", table.id.0)),
                format!(
                    "Table id {} belongs to table {}",
                    table.id,
                    table.full_name()
                )
            );
        }
    }
    let stored = quorate_cluster::batches_table_id();
    assert_eq!(
        db.error(&create("a", stored.0)),
        format!("Table id {stored} belongs to table system.batches")
    );
    let free = Uuid::from_u128(77);
    db.ok(&create("a", free));
    assert_eq!(
        db.error(&create("b", free)),
        format!("Table id {free} belongs to table ks.a")
    );
}

#[test]
fn errors_have_their_codes() {
    let mut db = TestDb::with(&TABLES);
    let mut code = |statement: &str| db.run(statement).unwrap_err().code();
    assert_eq!(code("SELEC"), 0x2000);
    assert_eq!(
        code("CREATE TABLE z (k int PRIMARY KEY) WITH foo = 1"),
        0x2000
    );
    assert_eq!(code("SELECT * FROM nope"), 0x2200);
    assert_eq!(code("CREATE TABLE u (k int PRIMARY KEY)"), 0x2400);
    db.ok("INSERT INTO u (k, v) VALUES (1, 1)");
    let error = db.run("SELECT v / 0 FROM u").unwrap_err();
    assert_eq!(error.code(), 0x1400);
}

#[test]
fn bound_values_of_wrong_type_are_rejected() {
    use BoundValue::{Boolean, Floating, Integer, Null, Text, Unset, Wire};
    let mut db = TestDb::with(&TABLES);
    let mut error = |statement: &str, values: &[BoundValue]| {
        db.run_with(statement, values).unwrap_err().to_string()
    };
    let insert = "INSERT INTO u (k, v) VALUES (?, ?)";
    let one = Integer(1);
    assert_eq!(
        error(insert, &[one.clone(), Wire(vec![1].into())]),
        "Expected 4 or 0 byte int (1)"
    );
    assert_eq!(
        error(insert, &[one.clone(), Integer(3_000_000_000)]),
        "Unable to make int from '3000000000'"
    );
    assert_eq!(
        error(insert, &[one.clone(), Text("x".into())]),
        "Unable to make int from 'x'"
    );
    assert_eq!(
        error(insert, &[one.clone(), Floating(1.5)]),
        "Invalid FLOAT constant (1.5) for \"v\" of type int"
    );
    assert_eq!(
        error(insert, &[one.clone(), Boolean(true)]),
        "Invalid BOOLEAN constant (true) for \"v\" of type int"
    );
    assert_eq!(
        error(insert, &[Null, one.clone()]),
        "Invalid null value in condition for column k"
    );
    assert_eq!(
        error(insert, &[Unset, one.clone()]),
        "Invalid unset value for column k"
    );
    assert_eq!(
        error(insert, std::slice::from_ref(&one)),
        "Invalid amount of bind variables"
    );
    assert_eq!(error(insert, &[]), "Invalid amount of bind variables");
    assert_eq!(
        error(
            "INSERT INTO x (k) VALUES (?)",
            &[Wire(vec![b'x'; 65_536].into())]
        ),
        "Key length of 65536 is longer than maximum of 65535"
    );
    assert_eq!(
        error("INSERT INTO x (k) VALUES (?)", &[Wire(vec![0xFF].into())]),
        "String didn't validate."
    );
    let select = "SELECT * FROM u LIMIT ?";
    assert_eq!(error(select, &[Null]), "Invalid null value of limit");
    assert_eq!(
        error(select, &[Integer(0)]),
        "LIMIT must be strictly positive"
    );
    let timed = "INSERT INTO u (k) VALUES (1) USING TIMESTAMP ?";
    assert_eq!(error(timed, &[Null]), "Invalid null value of timestamp");
    let expiring = "INSERT INTO u (k) VALUES (1) USING TTL ?";
    assert_eq!(
        error(expiring, &[Integer(-1)]),
        "A TTL must be greater or equal to 0, but was -1"
    );
}

#[test]
fn an_expiry_after_2106_is_refused() {
    let mut db = TestDb::with(&TABLES);
    db.now = 4_294_967_293 - 630_720_000;
    db.ok("INSERT INTO u (k) VALUES (1) USING TTL 630720000");
    db.now += 1;
    assert_eq!(
        db.error("INSERT INTO u (k) VALUES (1) USING TTL 630720000"),
        "Request on table ks.u with ttl of 630720000 seconds exceeds maximum supported expiration date of 2106-02-07T06:28:13+00:00. In order to avoid this use a lower TTL."
    );
    db.ok("CREATE TABLE e (k int PRIMARY KEY) WITH default_time_to_live = 630720000");
    assert!(
        db.error("INSERT INTO e (k) VALUES (1)")
            .contains("with default ttl of")
    );
}

#[test]
fn a_clustering_that_is_too_long_is_refused() {
    let mut db = TestDb::with(&["CREATE TABLE l (k int, a text, b text, PRIMARY KEY (k, a, b))"]);
    let long = |n: usize| BoundValue::Wire(vec![b'x'; n].into());
    let insert = "INSERT INTO l (k, a, b) VALUES (1, ?, ?)";
    assert!(db.run_with(insert, &[long(65_000), long(535)]).is_ok());
    assert_eq!(
        db.run_with(insert, &[long(65_000), long(536)]),
        Err(RequestError::Invalid(
            "The sum of all clustering columns is too long (65536 > 65535)".to_owned()
        ))
    );
}
