//! Tests of corner cases. The expected results are those of Cassandra 5.0.9.

use crate::support::{TestDb, run_script};
use quorate_cluster::Level;
use quorate_query::BoundValue::{Integer, Text};

#[test]
fn empty_values_in_json_and_functions() {
    run_script(
        &mut TestDb::with(&["CREATE TABLE t (k text PRIMARY KEY, b boolean, v int, w text)"]),
        r#"INSERT INTO t JSON '{"k": "a", "b": "", "v": "", "w": ""}'
        SELECT b, toJson(v), toJson(w) FROM t => false null ""
        SELECT JSON v FROM t => {"v": ""}
        SELECT cast(v AS text), cast(v AS bigint), v + 1, -v, abs(v) FROM t => null null null null null
        SELECT token(w) FROM t WHERE token(k) > token('') => -9223372036854775808
        SELECT k FROM t WHERE token(k) <= token('') => a"#,
    );
}

#[test]
fn decimal_cast_to_text_has_the_notation_of_json() {
    run_script(
        &mut TestDb::with(&["CREATE TABLE t (k int PRIMARY KEY, a decimal, b decimal)"]),
        "INSERT INTO t (k, a, b) VALUES (1, 0.000000125, 1E+3)
        SELECT cast(a AS text), cast(b AS ascii) FROM t => 1.25E-7 1E+3",
    );
}

#[test]
fn group_by_function_takes_bind_markers() {
    let mut db = TestDb::with(&["CREATE TABLE t (k int, at timestamp, PRIMARY KEY (k, at))"]);
    for minute in [10, 40, 70] {
        db.ok(&format!(
            "INSERT INTO t (k, at) VALUES (1, {})",
            minute * 60_000
        ));
    }
    db.page_size = Some(1);
    let select = "SELECT count(*) FROM t WHERE k = ? GROUP BY floor(at, ?, ?) LIMIT ?";
    let values = [
        Integer(1),
        Text("1h".to_owned()),
        Integer(-30 * 60_000),
        Integer(5),
    ];
    assert_eq!(db.rows_with(select, &values), "1 / 2");
}

#[test]
fn selector_names_have_no_inner_quotes() {
    let mut db = TestDb::with(&[
        r#"CREATE TYPE a ("Z" text)"#,
        r#"CREATE TABLE t (k int PRIMARY KEY, p a, "M" map<text, int>)"#,
        r#"INSERT INTO t (k, p) VALUES (1, {"Z": 'A1'})"#,
    ]);
    assert_eq!(
        db.rows(r#"SELECT JSON p."Z" FROM t"#),
        r#"{"\"p.Z\"": "A1"}"#
    );
    for (selector, name) in [
        (r#""M"['a']"#, "M['a']"),
        (r#""M"['a'..'b']"#, "M['a'..'b']"),
        (r#""M"[..'b']"#, "M[..'b']"),
        (r#"writetime(p."Z")"#, "writetime(p.Z)"),
        (r#"("M", k)"#, "(M, k)"),
        (r#"{p."Z"}"#, "{p.Z}"),
        (r#"(map<text, int>){p."Z": k}"#, "(map<text, int>){p.Z: k}"),
        (r#"(a){"Z": p."Z"}"#, "(ks.a){Z: p.Z}"),
        ("[toJson(k)]", "[system.tojson(k)]"),
    ] {
        let prepared = db.prepare(&format!("SELECT {selector} FROM t")).unwrap();
        assert_eq!(prepared.result_columns[0].name, name);
    }
}

#[test]
fn dropped_column_is_added_again_only_with_a_compatible_type() {
    for (old, new, is_compatible) in [
        ("bigint", "timestamp", true),
        ("ascii", "text", true),
        ("timeuuid", "uuid", true),
        ("smallint", "blob", true),
        ("tuple<int>", "blob", true),
        ("tuple<int>", "tuple<varint, text>", true),
        ("map<ascii, bigint>", "map<blob, timestamp>", true),
        ("frozen<list<ascii>>", "frozen<list<text>>", true),
        ("text", "ascii", false),
        ("int", "blob", false),
        ("int", "varint", false),
        ("int", "date", false),
        ("set<timeuuid>", "set<uuid>", false),
        ("list<int>", "frozen<list<int>>", false),
        ("frozen<list<int>>", "blob", false),
    ] {
        let mut db = TestDb::with(&[
            &format!("CREATE TABLE t (k int PRIMARY KEY, v {old})"),
            "ALTER TABLE t DROP v",
        ]);
        let add = format!("ALTER TABLE t ADD v {new}");
        if is_compatible {
            db.ok(&add);
        } else {
            assert!(
                db.error(&add)
                    .contains("incompatible with previously dropped")
            );
        }
    }
}

#[test]
fn column_added_again_with_another_type_is_empty_and_needs_level_5() {
    let mut db = TestDb::with(&[
        "CREATE TABLE t (k int PRIMARY KEY, v bigint)",
        "INSERT INTO t (k, v) VALUES (1, 5)",
        "ALTER TABLE t DROP v",
    ]);
    let add = "ALTER TABLE t ADD v timestamp";
    db.metadata.level = Level(4);
    assert!(db.error(add).contains("requires format level 5"));
    db.metadata.level = Level(5);
    db.ok(add);
    assert_eq!(db.rows("SELECT k, v FROM t"), "1 null");
}

#[test]
fn selected_lists_and_map_values_can_be_null() {
    run_script(
        &mut TestDb::with(&["CREATE TABLE t (k int PRIMARY KEY, a int, b int)"]),
        r#"INSERT INTO t (k, a) VALUES (1, 2)
        SELECT [a, b] FROM t => [2, null]
        SELECT [max(b), max(a)] FROM t => [null, 2]
        SELECT toJson((map<int, int>){1: b}) FROM t => {"1": null}"#,
    );
}
