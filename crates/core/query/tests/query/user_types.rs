//! Tests user-defined types: non-frozen columns, nested frozen values, and altering a type that is in use.

use crate::support::{TestDb, run_script};

const SCHEMA: [&str; 3] = [
    "CREATE TYPE address (street text, zip int)",
    "CREATE TYPE person (name text, home frozen<address>, tags set<text>)",
    "CREATE TABLE u (k int PRIMARY KEY, a address, p frozen<person>, l list<frozen<address>>, v int)",
];

#[test]
fn udt_fields_are_set_and_deleted_individually() {
    let mut db = TestDb::with(&SCHEMA);
    run_script(
        &mut db,
        "INSERT INTO u (k, a) VALUES (1, {zip: 5})
         SELECT a, a.zip, a.street FROM u => {street: null, zip: 5} 5 null
         UPDATE u SET a.street = 'x' WHERE k = 1
         SELECT a FROM u => {street: 'x', zip: 5}
         UPDATE u SET a.zip = null WHERE k = 1
         SELECT a FROM u => {street: 'x', zip: null}
         DELETE a.street FROM u WHERE k = 1
         SELECT k, a FROM u => 1 null
         UPDATE u SET a = {street: 'y'}, v = 1 WHERE k = 1
         UPDATE u SET a = {zip: 1} WHERE k = 1
         SELECT a FROM u => {street: null, zip: 1}
         DELETE a FROM u WHERE k = 1
         SELECT a, v FROM u => null 1",
    );
}

#[test]
fn frozen_udts_nest_in_udts_and_collections() {
    let mut db = TestDb::with(&SCHEMA);
    run_script(
        &mut db,
        "INSERT INTO u (k, p, l) VALUES (1, {name: 'n', home: {zip: 1}, tags: {'b', 'a'}}, [{street: 's'}])
         SELECT p, l FROM u => {name: 'n', home: {street: null, zip: 1}, tags: {'a', 'b'}} [{street: 's', zip: null}]
         SELECT p.home, p.home.zip, p.tags['a'] FROM u => {street: null, zip: 1} 1 a
         SELECT k FROM u WHERE p = {name: 'n', home: {zip: 1}, tags: {'a', 'b'}} ALLOW FILTERING => 1
         SELECT k FROM u WHERE l CONTAINS {street: 's'} ALLOW FILTERING => 1
         SELECT (address){zip: 7} FROM u => {street: null, zip: 7}
         SELECT JSON p FROM u => {\"p\": {\"name\": \"n\", \"home\": {\"street\": null, \"zip\": 1}, \"tags\": [\"a\", \"b\"]}}",
    );
}

/// **MD3**.
#[test]
fn added_udt_field_appears_wherever_the_type_is_used() {
    let mut db = TestDb::with(&SCHEMA);
    run_script(
        &mut db,
        "INSERT INTO u (k, a, p, l) VALUES (1, {zip: 5}, {name: 'n', home: {zip: 1}}, [{zip: 2}])
         ALTER TYPE address ADD country text
         SELECT a, p.home, l FROM u => {street: null, zip: 5, country: null} {street: null, zip: 1, country: null} [{street: null, zip: 2, country: null}]
         ALTER TYPE address RENAME zip TO code AND street TO road
         UPDATE u SET a.country = 'c' WHERE k = 1
         SELECT a, p.home.code FROM u => {road: null, code: 5, country: 'c'} 1",
    );
}

#[test]
fn invalid_udt_statements_are_rejected() {
    let mut db = TestDb::with(&SCHEMA);
    for (statement, message) in [
        (
            "CREATE TYPE address (a int)",
            "A user type with name 'address' already exists",
        ),
        (
            "CREATE TYPE t (a int, a int)",
            "Duplicate field name 'a' in type 't'",
        ),
        (
            "CREATE TYPE t (a counter)",
            "A user type cannot contain counters",
        ),
        (
            "CREATE TYPE t (a address)",
            "A user type cannot contain non-frozen UDTs",
        ),
        ("CREATE TYPE t (a frozen<t>)", "Unknown type ks.t"),
        (
            "ALTER TYPE address ADD zip int",
            "Cannot add field zip to type ks.address: a field with name zip already exists",
        ),
        (
            "ALTER TYPE address ADD p frozen<person>",
            "Cannot add new field p of type frozen<person> to user type ks.address as it would create a circular reference",
        ),
        (
            "ALTER TYPE address RENAME x TO y",
            "Unkown field x in user type ks.address",
        ),
        ("ALTER TYPE nope ADD x int", "Type ks.nope doesn't exist"),
        ("DROP TYPE nope", "Type 'ks.nope' doesn't exist"),
        (
            "DROP TYPE address",
            "Cannot drop user type 'ks.address' as it is still used by user types person",
        ),
        (
            "DROP TYPE person",
            "Cannot drop user type 'ks.person' as it is still used by tables ks.u",
        ),
        (
            "ALTER TABLE u DROP a",
            "Cannot drop non-frozen column a of user type address",
        ),
        (
            "CREATE TABLE t (k address PRIMARY KEY)",
            "Invalid non-frozen user-defined type address for PRIMARY KEY column 'k'",
        ),
        (
            "CREATE TABLE t (k int PRIMARY KEY, l list<address>)",
            "Non-frozen UDTs are not allowed inside collections: list<address>",
        ),
        (
            "CREATE TABLE t (k int PRIMARY KEY, p person)",
            "Non-frozen UDTs with nested non-frozen collections are not supported",
        ),
        (
            "INSERT INTO u (k, a) VALUES (1, {nope: 1})",
            "Unknown field 'nope' in value of user defined type address",
        ),
        (
            "INSERT INTO u (k, a) VALUES (1, {zip: 'a'})",
            "Invalid user type literal for a: field zip is not of type int",
        ),
        (
            "INSERT INTO u (k, v) VALUES (1, {zip: 1})",
            "Invalid user type literal for v of type int",
        ),
        (
            "INSERT INTO u (k, a) VALUES (1, {'zip': 1})",
            "Invalid map literal for a of type address",
        ),
        (
            "UPDATE u SET p.name = 'a' WHERE k = 1",
            "Invalid operation (p.name = 'a') for frozen UDT column p",
        ),
        (
            "UPDATE u SET a.nope = 1 WHERE k = 1",
            "UDT column a does not have a field named nope",
        ),
        (
            "DELETE p.name FROM u WHERE k = 1",
            "Frozen UDT column p does not support field deletions",
        ),
        (
            "DELETE a.nope FROM u WHERE k = 1",
            "UDT column a does not have a field named nope",
        ),
        (
            "SELECT p.nope FROM u",
            "p of type frozen<person> has no field nope",
        ),
        (
            "SELECT {zip: 1} FROM u",
            "Cannot infer type for term {zip: 1} in selection clause (try using a cast to force a type)",
        ),
        (
            "SELECT k FROM u WHERE a = {zip: 1} ALLOW FILTERING",
            "Non-frozen UDT column 'a' (address) cannot be restricted by any relation",
        ),
    ] {
        let refusal = db.run(statement).unwrap_err().to_string();
        assert_eq!(refusal, message, "{statement}");
    }
}

#[test]
fn udt_in_a_partition_key_cannot_be_extended() {
    let mut db = TestDb::with(&[
        SCHEMA[0],
        "CREATE TABLE t (k frozen<address> PRIMARY KEY, v int)",
    ]);
    run_script(
        &mut db,
        "INSERT INTO t (k, v) VALUES ({street: 'x', zip: 1}, 2)
         SELECT v FROM t WHERE k = {zip: 1, street: 'x'} => 2
         ALTER TYPE address RENAME zip TO code
         SELECT k FROM t => {street: 'x', code: 1}",
    );
    let refusal = db.run("ALTER TYPE address ADD country text").unwrap_err();
    assert_eq!(
        refusal.to_string(),
        "Cannot add new field country of type text to user type ks.address as the type is being used in partition key by the following tables: ks.t"
    );
}

#[test]
fn writetime_and_ttl_are_reported_per_element_and_field() {
    let mut db = TestDb::with(&[
        SCHEMA[0],
        "CREATE TABLE t (k int PRIMARY KEY, m map<text, int>, a address, f frozen<set<int>>)",
    ]);
    run_script(
        &mut db,
        "INSERT INTO t (k, m, a, f) VALUES (1, {'a': 1, 'b': 2}, {zip: 1}, {7}) USING TIMESTAMP 1000
         UPDATE t USING TIMESTAMP 2000 AND TTL 100 SET m['a'] = 5 WHERE k = 1
         SELECT collection_max(writetime(m)), collection_count(ttl(m)), to_json(writetime(m)) FROM t => 2000 2 [2000, 1000]
         SELECT writetime(m), maxwritetime(m), ttl(m['a']), ttl(m['b']) FROM t => [2000, 1000] 2000 100 null
         SELECT writetime(m['b']), writetime(m['x']), writetime(m['a'..'b']) FROM t => 1000 null [2000, 1000]
         SELECT writetime(a.zip), writetime(a.street), writetime(f), writetime(f[7]) FROM t => 1000 null 1000 1000",
    );
}
