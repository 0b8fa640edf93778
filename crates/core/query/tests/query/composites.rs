//! Tests frozen collections, tuples and vectors. The messages and stored values are those of Cassandra 5.0.9,
//! except that markers may appear inside literals.

use crate::support::{TestDb, run_script};
use bytes::Bytes;
use quorate_query::BoundValue;

const F: &str = "CREATE TABLE f (k int PRIMARY KEY, l frozen<list<int>>, s frozen<set<int>>, \
     m frozen<map<int, text>>, t tuple<int, text>, ve vector<float, 2>, vt vector<text, 2>, \
     n frozen<list<frozen<set<int>>>>, b frozen<list<bigint>>, i int)";

#[test]
fn literals_become_values_of_their_columns() {
    let mut db = TestDb::with(&[F]);
    for (column, literal, stored) in [
        ("l", "[3, 1, 2]", "[3, 1, 2]"),
        ("l", "[]", "[]"),
        ("l", "[(int)1, -2, 3 + 4]", "[1, -2, 7]"),
        ("l", "(frozen<list<int>>)[1]", "[1]"),
        ("s", "{3, 1, 2, 1}", "{1, 2, 3}"),
        ("s", "{}", "{}"),
        ("m", "{2: 'b', 1: 'a', 2: 'c'}", "{1: 'a', 2: 'c'}"),
        ("m", "{}", "{}"),
        ("t", "(1, 'a')", "(1, 'a')"),
        ("t", "(1)", "(1, null)"),
        ("t", "1", "(1, null)"),
        ("t", "(1, null)", "(1, null)"),
        ("ve", "[1, 2.5]", "[1.0, 2.5]"),
        ("vt", "['a', 'bc']", "['a', 'bc']"),
        ("n", "[{2, 1}, {}]", "[{1, 2}, {}]"),
        ("b", "[1, 2]", "[1, 2]"),
    ] {
        db.ok(&format!(
            "INSERT INTO f (k, {column}) VALUES (1, {literal})"
        ));
        let query = format!("SELECT {column} FROM f WHERE k = 1");
        assert_eq!(db.rows(&query), stored, "{column} = {literal}");
    }
}

#[test]
fn composite_literal_error_names_the_mismatched_component() {
    let mut db = TestDb::with(&[F]);
    for (column, literal, message) in [
        (
            "l",
            "{}",
            "Invalid set literal for l of type frozen<list<int>>",
        ),
        (
            "l",
            "['a']",
            "Invalid list literal for l: value 'a' is not of type int",
        ),
        ("l", "[null]", "null is not supported inside collections"),
        (
            "l",
            "(1, 2)",
            "Invalid tuple type literal for l of type frozen<list<int>>",
        ),
        (
            "l",
            "{1: 2}",
            "Invalid map literal for l of type frozen<list<int>>",
        ),
        (
            "l",
            "5",
            "Invalid INTEGER constant (5) for \"l\" of type frozen<list<int>>",
        ),
        (
            "s",
            "[1]",
            "Unexpected receiver type 'frozen<set<int>>'; only list and vector are expected",
        ),
        (
            "s",
            "{'a'}",
            "Invalid set literal for s: value 'a' is not of type int",
        ),
        (
            "m",
            "{1}",
            "Invalid set literal for m of type frozen<map<int, text>>",
        ),
        (
            "m",
            "{'a': 'b'}",
            "Invalid map literal for m: key 'a' is not of type int",
        ),
        (
            "m",
            "{1: 2}",
            "Invalid map literal for m: value 2 is not of type text",
        ),
        ("m", "{1: null}", "null is not supported inside collections"),
        (
            "t",
            "(1, 'a', 2)",
            "Invalid tuple literal for t: too many elements. Type frozen<tuple<int, text>> expects 2 but got 3",
        ),
        (
            "t",
            "('a', 1)",
            "Invalid tuple literal for t: component 0 is not of type int",
        ),
        (
            "ve",
            "[1]",
            "Invalid vector literal for ve of type vector<float, 2>; expected 2 elements, but given 1",
        ),
        (
            "ve",
            "['a', 1]",
            "Invalid vector literal for ve: value 'a' is not of type float",
        ),
        ("ve", "[null, 1]", "null is not supported inside vectors"),
        (
            "n",
            "[1]",
            "Invalid list literal for n: value 1 is not of type frozen<set<int>>",
        ),
        ("i", "{1}", "Invalid set literal for i of type int"),
        (
            "i",
            "(1, 2)",
            "Invalid tuple type literal for i of type int",
        ),
    ] {
        let error = db.error(&format!(
            "INSERT INTO f (k, {column}) VALUES (1, {literal})"
        ));
        assert_eq!(error, message, "{column} = {literal}");
    }
}

#[test]
fn bind_markers_bind_whole_composites_or_components() {
    let mut db = TestDb::with(&[F]);
    let insert = "INSERT INTO f (k, l, m, t) VALUES (1, [1, ?], ?, (?, 'x'))";
    let prepared = db.prepare(insert).unwrap();
    let names = prepared.markers.iter().map(|marker| &*marker.name);
    assert_eq!(names.collect::<Vec<_>>(), ["value(l)", "m", "t[0]"]);
    let map = Bytes::from_static(b"\0\0\0\x01\0\0\0\x04\0\0\0\x07\0\0\0\x01z");
    let values = [
        BoundValue::Integer(2),
        BoundValue::Wire(map.clone()),
        BoundValue::Null,
    ];
    db.run_with(insert, &values).unwrap();
    let stored = db.rows("SELECT l, m, t FROM f WHERE k = 1");
    assert_eq!(stored, "[1, 2] {7: 'z'} (null, 'x')");
    let cut = [
        BoundValue::Integer(2),
        BoundValue::Wire(map.slice(..9)),
        BoundValue::Null,
    ];
    let error = db.run_with(insert, &cut).unwrap_err().to_string();
    assert_eq!(error, "Not enough bytes to read a map");
}

#[test]
fn bound_components_are_converted_like_top_level_values() {
    use BoundValue::{Integer, Null, Parts, Text};
    let mut db = TestDb::with(&[F]);
    let text = |text: &str| Text(text.to_owned());
    for (column, value, stored) in [
        ("l", Parts(vec![Integer(3), text("1")]), "[3, 1]"),
        (
            "s",
            Parts(vec![Integer(3), Integer(1), Integer(3)]),
            "{1, 3}",
        ),
        (
            "m",
            Parts(vec![Integer(2), text("b"), Integer(1), text("a")]),
            "{1: 'a', 2: 'b'}",
        ),
        ("t", Parts(vec![Integer(7)]), "(7, null)"),
        ("t", Parts(vec![Null, text("x")]), "(null, 'x')"),
        (
            "ve",
            Parts(vec![Integer(1), BoundValue::Floating(0.5)]),
            "[1.0, 0.5]",
        ),
        (
            "n",
            Parts(vec![Parts(vec![Integer(1)]), Parts(vec![])]),
            "[{1}, {}]",
        ),
    ] {
        let insert = format!("INSERT INTO f (k, {column}) VALUES (1, ?)");
        db.run_with(&insert, &[value]).unwrap();
        let query = format!("SELECT {column} FROM f WHERE k = 1");
        assert_eq!(db.rows(&query), stored, "{column}");
    }
    for (column, value, message) in [
        (
            "l",
            Parts(vec![Null]),
            "null is not supported inside collections",
        ),
        (
            "l",
            Parts(vec![BoundValue::Unset]),
            "Invalid unset value in l",
        ),
        (
            "m",
            Parts(vec![Integer(1)]),
            "each key of a map needs a value",
        ),
        (
            "t",
            Parts(vec![Null, Null, Null]),
            "t is of type frozen<tuple<int, text>>, which has no component 3",
        ),
        (
            "i",
            Parts(vec![Integer(1)]),
            "i is of type int, which has no component 1",
        ),
        (
            "i",
            Parts(vec![]),
            "int is not a collection, tuple or user-defined type",
        ),
    ] {
        let insert = format!("INSERT INTO f (k, {column}) VALUES (1, ?)");
        let refused = db.run_with(&insert, &[value]).unwrap_err().to_string();
        assert_eq!(refused, message);
    }
}

#[test]
fn frozen_composite_keys_sort_by_their_components() {
    let mut db = TestDb::with(&[
        "CREATE TABLE o (k frozen<set<int>>, c frozen<list<int>>, t tuple<int, text>, v int, \
         PRIMARY KEY (k, c, t)) WITH CLUSTERING ORDER BY (c ASC, t DESC)",
    ]);
    run_script(
        &mut db,
        "INSERT INTO o (k, c, t, v) VALUES ({2, 1}, [2], (1, 'a'), 1)
         INSERT INTO o (k, c, t, v) VALUES ({1, 2}, [1, 5], (1, 'a'), 2)
         INSERT INTO o (k, c, t, v) VALUES ({1, 2}, [1], (1, 'a'), 3)
         INSERT INTO o (k, c, t, v) VALUES ({1, 2}, [1], (1, 'b'), 4)
         INSERT INTO o (k, c, t, v) VALUES ({1}, [1], (1, 'b'), 5)
         SELECT v FROM o WHERE k = {1, 2} => 4 / 3 / 2 / 1
         SELECT v FROM o WHERE k = {1, 2} AND c > [1] => 2 / 1
         SELECT v FROM o WHERE k = {2, 1} AND c = [1] AND t < (1, 'b') => 3
         SELECT v FROM o WHERE k IN ({1}, {1, 2}) AND c = [1] AND t = (1, 'b') ORDER BY c => 5 / 4
         DELETE FROM o WHERE k = {1, 2} AND c = [1]
         SELECT v FROM o WHERE k = {1, 2} => 2 / 1",
    );
}

#[test]
fn selections_construct_and_format_composite_values() {
    let mut db = TestDb::with(&[F]);
    db.ok("INSERT INTO f (k, l, m, t, i) VALUES (1, [1, 2], {1: 'a'}, (3, 'b'), 7)");
    for (selection, name, value) in [
        ("(i, k)", "(i, k)", "(7, 1)"),
        ("[i, k]", "[i, k]", "[7, 1]"),
        ("to_json(l)", "system.to_json(l)", "[1, 2]"),
        ("to_json(m)", "system.to_json(m)", "{\"1\": \"a\"}"),
        ("to_json(s)", "system.to_json(s)", "null"),
        ("count(l)", "system.count(l)", "1"),
    ] {
        let query = format!("SELECT {selection} FROM f WHERE k = 1");
        let result = db.run(&query).unwrap().unwrap();
        assert_eq!(result.columns[0].name, name);
        assert_eq!(crate::support::shown(&result), value, "{selection}");
    }
}

#[test]
fn invalid_composite_type_declarations_are_rejected() {
    let mut db = TestDb::new();
    for (written, message) in [
        (
            "list<list<int>>",
            "Non-frozen collections are not allowed inside collections: list<list<int>>",
        ),
        (
            "set<duration>",
            "Durations are not allowed inside sets: set<duration>",
        ),
        (
            "map<duration, int>",
            "Durations are not allowed as map keys: map<duration, int>",
        ),
        (
            "frozen<set<duration>>",
            "Durations are not allowed inside sets: frozen<set<duration>>",
        ),
        (
            "frozen<map<int, counter>>",
            "Counters are not allowed inside collections: frozen<map<int, counter>>",
        ),
        ("tuple<counter>", "Counters are not allowed inside tuples"),
        (
            "vector<float, 0>",
            "vectors may only have positive dimensions; given 0",
        ),
        ("strin", "Unknown type ks.strin"),
        ("frozen<address>", "Unknown type ks.address"),
        (
            "list<address>",
            "Non-frozen UDTs are not allowed inside collections: list<address>",
        ),
        (
            "other.address",
            "Statement on keyspace ks cannot refer to a user type in keyspace other; user types can only be used in the keyspace they are defined in",
        ),
    ] {
        let error = db.error(&format!("CREATE TABLE z (k int PRIMARY KEY, v {written})"));
        assert_eq!(error, message, "{written}");
    }
    let key = "CREATE TABLE z (k tuple<int, duration> PRIMARY KEY)";
    assert_eq!(
        db.error(key),
        "duration type is not supported for PRIMARY KEY column 'k'"
    );
    db.ok("CREATE TABLE z (k int PRIMARY KEY, v frozen<map<text, map<int, int>>>, t tuple<list<int>, text>)");
    let columns = db.prepare("SELECT t, v FROM z").unwrap().result_columns;
    let types: Vec<String> = columns.iter().map(|c| c.cql_type.to_string()).collect();
    assert_eq!(
        types,
        [
            "frozen<tuple<frozen<list<int>>, text>>",
            "frozen<map<text, frozen<map<int, int>>>>"
        ]
    );
    let deep = format!("frozen<{}int{}>", "list<".repeat(61), ">".repeat(61));
    let error = db.error(&format!("CREATE TABLE deep (k int PRIMARY KEY, v {deep})"));
    assert_eq!(
        error,
        "The type of column v is nested too deeply or has too many components"
    );
}

#[test]
fn a_marker_may_be_a_whole_tuple_or_a_list_of_them() {
    let mut db =
        TestDb::with(&["CREATE TABLE w (k int, a int, b text, v int, PRIMARY KEY (k, a, b))"]);
    for (a, b) in [(1, "x"), (1, "y"), (2, "x")] {
        let insert = format!("INSERT INTO w (k, a, b, v) VALUES (1, {a}, '{b}', {a})");
        db.run(&insert).unwrap();
    }
    let mut rows = |statement: &str, bound: &str| {
        let values = [BoundValue::Text(bound.to_owned())];
        db.rows_with(statement, &values)
    };
    let select = "SELECT a, b FROM w WHERE k = 1 AND (a, b)";
    assert_eq!(rows(&format!("{select} = ?"), "(1, 'y')"), "1 y");
    assert_eq!(rows(&format!("{select} > ?"), "(1, 'x')"), "1 y / 2 x");
    assert_eq!(
        rows(&format!("{select} IN ?"), "[(2, 'x'), (1, 'x'), (9, 'z')]"),
        "1 x / 2 x"
    );
}
