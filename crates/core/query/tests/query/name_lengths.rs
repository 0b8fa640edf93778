//! Tests the length limit of names.

use crate::support::TestDb;
use quorate_cluster::{SchemaChange, Transformation};
use quorate_value::Scalar;

#[test]
fn new_names_must_fit_the_native_protocol() {
    let db = TestDb::with(&[
        "CREATE TYPE u (a int)",
        "CREATE TABLE t (k int PRIMARY KEY)",
    ]);
    for statement in [
        "CREATE TABLE other (# int PRIMARY KEY)",
        "ALTER TABLE t ADD # int",
        "ALTER TABLE t RENAME k TO #",
        "CREATE TYPE # (a int)",
        "CREATE TYPE other (# int)",
        "ALTER TYPE u ADD # int",
        "ALTER TYPE u RENAME a TO #",
        "CREATE ROLE #",
        "CREATE USER '#'",
        "SELECT k AS # FROM t",
        "SELECT k FROM t WHERE k = :#",
        "CREATE FUNCTION f(# int) CALLED ON NULL INPUT RETURNS int LANGUAGE wasm AS 'echo'",
    ] {
        let prepare = |bytes| db.prepare(&statement.replace('#', &"n".repeat(bytes)));
        assert!(prepare(65_535).is_ok(), "{statement}");
        let error = prepare(65_536).unwrap_err().to_string();
        assert!(
            error.contains("name must not be more than 65535 bytes"),
            "{statement}: {error}"
        );
    }
}

#[test]
fn existing_longer_names_keep_working() {
    let mut db = TestDb::new();
    let name = "n".repeat(70_000);
    db.transform(&Transformation::Schema(SchemaChange::CreateType {
        keyspace: "ks".to_owned(),
        name: name.clone(),
        fields: vec![(name.clone(), Scalar::Int.into())],
        if_not_exists: false,
    }))
    .unwrap();
    db.ok(&format!("CREATE TABLE t (k int PRIMARY KEY, v {name})"));
    db.ok(&format!("INSERT INTO t (k, v) VALUES (1, {{{name}: 7}})"));
    db.ok(&format!("ALTER TYPE {name} RENAME {name} TO short"));
    assert_eq!(db.rows("SELECT v.short FROM t"), "7");
}
