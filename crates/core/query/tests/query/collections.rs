//! Tests non-frozen lists, sets and maps.

use crate::support::{TestDb, run_script};
use bytes::Bytes;
use quorate_query::BoundValue;

const C: &str = "CREATE TABLE c (k int, r int, s set<int>, m map<text, int>, l list<text>, v int, \
     st set<text> static, PRIMARY KEY (k, r))";

#[test]
fn collection_elements_are_added_and_removed_individually() {
    let mut db = TestDb::with(&[C]);
    run_script(
        &mut db,
        "INSERT INTO c (k, r, s, m, l) VALUES (1, 1, {3, 1}, {'b': 2, 'a': 1}, ['x', 'y'])
         SELECT s, m, l FROM c => {1, 3} {'a': 1, 'b': 2} ['x', 'y']
         UPDATE c SET s = s + {2, 3}, m = m + {'c': 3}, l = l + ['z', 'x'] WHERE k = 1 AND r = 1
         SELECT s, m, l FROM c => {1, 2, 3} {'a': 1, 'b': 2, 'c': 3} ['x', 'y', 'z', 'x']
         UPDATE c SET s = s - {1, 9}, m = m - {'a', 'z'}, l = ['v', 'w'] + l WHERE k = 1 AND r = 1
         SELECT s, m, l FROM c => {2, 3} {'b': 2, 'c': 3} ['v', 'w', 'x', 'y', 'z', 'x']
         UPDATE c SET m['b'] = 20, m['d'] = 4, m['c'] = null WHERE k = 1 AND r = 1
         DELETE s[2] FROM c WHERE k = 1 AND r = 1
         SELECT s, m FROM c => {3} {'b': 20, 'd': 4}
         DELETE m['b'], l FROM c WHERE k = 1 AND r = 1
         SELECT s, m, l FROM c => {3} {'d': 4} null
         UPDATE c SET s = {7}, l = ['n'], m = {} WHERE k = 1 AND r = 1
         SELECT s, m, l FROM c => {7} null ['n']
         UPDATE c SET s += {8}, l += ['o'] WHERE k = 1 AND r = 1
         SELECT s, l FROM c => {7, 8} ['n', 'o']
         UPDATE c SET st = st + {'q'} WHERE k = 1
         SELECT st, s FROM c => {'q'} {7, 8}",
    );
}

#[test]
fn repeated_list_write_with_same_timestamp_is_idempotent() {
    let mut db = TestDb::with(&[C]);
    run_script(
        &mut db,
        "INSERT INTO c (k, r, l) VALUES (1, 1, ['a', 'b']) USING TIMESTAMP 100
         INSERT INTO c (k, r, l) VALUES (1, 1, ['a', 'b']) USING TIMESTAMP 100
         SELECT l FROM c => ['a', 'b']
         UPDATE c USING TIMESTAMP 100 SET l = ['0'] + l, l = l + ['c'] WHERE k = 1 AND r = 1
         INSERT INTO c (k, r, l) VALUES (1, 1, ['a', 'b']) USING TIMESTAMP 100
         SELECT l FROM c => ['0', 'a', 'b', 'c']
         INSERT INTO c (k, r, l) VALUES (1, 1, ['d']) USING TIMESTAMP 101
         SELECT l FROM c => ['d']",
    );
    let idempotent = |text: &str| db.prepare(text).unwrap().is_idempotent;
    assert!(idempotent("INSERT INTO c (k, r, l) VALUES (1, 1, ?)"));
    assert!(!idempotent("UPDATE c SET l = l + ? WHERE k = 1 AND r = 1"));
}

#[test]
fn list_elements_are_addressed_by_index_and_value() {
    let mut db = TestDb::with(&[C]);
    run_script(
        &mut db,
        "INSERT INTO c (k, r, l) VALUES (1, 1, ['a', 'b', 'c', 'b'])
         UPDATE c SET l[1] = 'x' WHERE k = 1 AND r = 1
         SELECT l FROM c => ['a', 'x', 'c', 'b']
         DELETE l[0] FROM c WHERE k = 1 AND r = 1
         SELECT l FROM c => ['x', 'c', 'b']
         UPDATE c SET l = ['b'] + l WHERE k = 1 AND r = 1
         UPDATE c SET l = l - ['b', 'z'] WHERE k = 1 AND r = 1
         SELECT l FROM c => ['x', 'c']
         BEGIN BATCH UPDATE c SET l[0] = 'y' WHERE k = 1 AND r = 1; UPDATE c SET v = 1 WHERE k = 1 AND r = 1; APPLY BATCH
         SELECT l, v FROM c => ['y', 'c'] 1
         UPDATE c SET l = l + ['d'], l[0] = 'z', l = l - ['c'], l[1] = 'e' WHERE k = 1 AND r = 1
         SELECT l FROM c => ['z', 'e']
         UPDATE c SET l = l - ['b'] WHERE k = 2 AND r = 1
         SELECT l FROM c WHERE k = 2 =>",
    );
    for (statement, message) in [
        (
            "UPDATE c SET l[2] = 'x' WHERE k = 1 AND r = 1",
            "List index 2 out of bound, list has size 2",
        ),
        (
            "UPDATE c SET l[-1] = 'x' WHERE k = 1 AND r = 1",
            "List index -1 out of bound, list has size 2",
        ),
        (
            "UPDATE c SET l[null] = 'x' WHERE k = 1 AND r = 1",
            "Invalid null value for list index",
        ),
        (
            "UPDATE c SET l[0] = 'x' WHERE k = 2 AND r = 1",
            "Attempted to set an element on a list which is null",
        ),
        (
            "DELETE l[0] FROM c WHERE k = 2 AND r = 1",
            "Attempted to delete an element from a list which is null",
        ),
    ] {
        assert_eq!(db.error(statement), message, "{statement}");
    }
}

#[test]
fn row_is_live_while_a_collection_element_is() {
    let mut db = TestDb::with(&[C]);
    run_script(
        &mut db,
        "UPDATE c SET s = s + {1, 2} WHERE k = 1 AND r = 1
         SELECT r, s FROM c => 1 {1, 2}
         UPDATE c SET s = s - {1} WHERE k = 1 AND r = 1
         SELECT r, s FROM c => 1 {2}
         UPDATE c USING TTL 10 SET s = s + {5} WHERE k = 1 AND r = 1
         DELETE s[2] FROM c WHERE k = 1 AND r = 1
         SELECT r, s FROM c => 1 {5}",
    );
    db.now += 11;
    assert_eq!(db.rows("SELECT r, s FROM c"), "");
}

#[test]
fn collection_overwrite_deletes_only_older_elements() {
    let mut db = TestDb::with(&[C]);
    run_script(
        &mut db,
        "UPDATE c USING TIMESTAMP 100 SET s = s + {1} WHERE k = 1 AND r = 1
         INSERT INTO c (k, r, s) VALUES (1, 1, {2}) USING TIMESTAMP 100
         SELECT s FROM c => {1, 2}
         INSERT INTO c (k, r, s) VALUES (1, 1, {3}) USING TIMESTAMP 101
         SELECT s FROM c => {3}
         UPDATE c USING TIMESTAMP 50 SET s = s + {4} WHERE k = 1 AND r = 1
         SELECT s FROM c => {3}",
    );
}

#[test]
fn bound_set_is_normalized_regardless_of_element_order() {
    let mut db = TestDb::with(&[C, "CREATE TABLE f (k frozen<set<int>> PRIMARY KEY, v int)"]);
    let set = Bytes::from_static(
        b"\0\0\0\x03\0\0\0\x04\0\0\0\x02\0\0\0\x04\0\0\0\x01\0\0\0\x04\0\0\0\x02",
    );
    let values = [BoundValue::Wire(set)];
    let insert = "INSERT INTO f (k, v) VALUES (?, 1)";
    db.run_with(insert, &values).unwrap();
    assert_eq!(db.rows("SELECT k, v FROM f WHERE k = {1, 2}"), "{1, 2} 1");
    let update = "UPDATE c SET s = s + ? WHERE k = 1 AND r = 1";
    db.run_with(update, &values).unwrap();
    assert_eq!(db.rows("SELECT s FROM c"), "{1, 2}");
}

#[test]
fn invalid_collection_operations_are_rejected() {
    let mut db = TestDb::with(&[
        C,
        "CREATE TABLE f (k int PRIMARY KEY, l frozen<list<int>>, m frozen<map<int, int>>)",
    ]);
    for (statement, message) in [
        (
            "UPDATE c SET s[1] = 2 WHERE k = 1 AND r = 1",
            "Invalid operation (s[1] = 2) for set column s",
        ),
        (
            "UPDATE c SET v[1] = 2 WHERE k = 1 AND r = 1",
            "Invalid operation (v[1] = 2) for non collection column v",
        ),
        (
            "UPDATE c SET s = {1} + s WHERE k = 1 AND r = 1",
            "Invalid operation (s = {1} + s) for non list column s",
        ),
        (
            "UPDATE c SET s = s + [1] WHERE k = 1 AND r = 1",
            "Unexpected receiver type 'set<int>'; only list and vector are expected",
        ),
        (
            "UPDATE c SET m[null] = 1 WHERE k = 1 AND r = 1",
            "Invalid null map key",
        ),
        (
            "UPDATE c SET m = {}, m['a'] = 1 WHERE k = 1 AND r = 1",
            "line 1:13 Multiple incompatible setting of column m",
        ),
        (
            "UPDATE f SET l = l + [1] WHERE k = 1",
            "Invalid operation (l = l + [1]) for frozen collection column l",
        ),
        (
            "UPDATE f SET m[1] = 1 WHERE k = 1",
            "Invalid operation (m[1] = 1) for frozen collection column m",
        ),
        (
            "DELETE m[1] FROM f WHERE k = 1",
            "Invalid deletion operation for frozen collection column m",
        ),
        (
            "SELECT * FROM c WHERE s = {1} ALLOW FILTERING",
            "Collection column 's' (set<int>) cannot be restricted by a '=' relation",
        ),
        (
            "CREATE TABLE z (k list<int> PRIMARY KEY)",
            "Invalid non-frozen collection type list<int> for PRIMARY KEY column 'k'",
        ),
    ] {
        assert_eq!(db.error(statement), message, "{statement}");
    }
}

#[test]
fn collection_elements_can_be_selected_and_filtered() {
    let mut db = TestDb::with(&[
        C,
        "CREATE TABLE f (k int PRIMARY KEY, l frozen<list<int>>, m frozen<map<int, text>>)",
    ]);
    run_script(
        &mut db,
        "INSERT INTO c (k, r, s, m, l) VALUES (1, 1, {1, 3, 5}, {'a': 1, 'b': 2, 'c': 3}, ['x'])
         INSERT INTO c (k, r, s, m, l) VALUES (1, 2, {3}, {'b': 9}, ['y', 'x'])
         INSERT INTO c (k, r) VALUES (1, 3)
         INSERT INTO f (k, l, m) VALUES (1, [1, 2], {1: 'a'})
         SELECT m['b'], m['z'], s[3], s[4] FROM c => 2 null 3 null / 9 null 3 null / null null null null
         SELECT m['b'..'c'], m[..'a'], s[2..], s[9..] FROM c WHERE k = 1 AND r = 1 => {'b': 2, 'c': 3} {'a': 1} {3, 5} null
         SELECT m[1], m[5..] FROM f => a {}
         SELECT r FROM c WHERE s CONTAINS 3 ALLOW FILTERING => 1 / 2
         SELECT r FROM c WHERE s CONTAINS 3 AND s CONTAINS 5 ALLOW FILTERING => 1
         SELECT r FROM c WHERE l CONTAINS 'y' ALLOW FILTERING => 2
         SELECT r FROM c WHERE m CONTAINS 9 ALLOW FILTERING => 2
         SELECT r FROM c WHERE m CONTAINS KEY 'a' AND k = 1 ALLOW FILTERING => 1
         SELECT r FROM c WHERE m['b'] = 2 ALLOW FILTERING => 1
         SELECT k FROM f WHERE l CONTAINS 2 AND m CONTAINS KEY 1 ALLOW FILTERING => 1
         SELECT k FROM f WHERE l = [1, 2] ALLOW FILTERING => 1",
    );
    for (statement, message) in [
        (
            "SELECT l[0] FROM c",
            "Element selection is only allowed on sets and maps, but l is a list",
        ),
        (
            "SELECT v[1..2] FROM c",
            "Invalid slice selection: v of type int is not a collection",
        ),
        (
            "SELECT r FROM c WHERE v CONTAINS 1 ALLOW FILTERING",
            "Cannot use CONTAINS on non-collection column v",
        ),
        (
            "SELECT r FROM c WHERE s CONTAINS KEY 1 ALLOW FILTERING",
            "Cannot use CONTAINS KEY on non-map column s",
        ),
        (
            "SELECT k FROM f WHERE m[1] = 'a' ALLOW FILTERING",
            "Map-entry equality predicates on frozen map column m are not supported",
        ),
        (
            "UPDATE c SET v = 1 WHERE k = 1 AND r = 1 AND s CONTAINS 1",
            "Cannot use UPDATE with CONTAINS",
        ),
    ] {
        assert_eq!(db.error(statement), message, "{statement}");
    }
    assert!(
        db.error("SELECT r FROM c WHERE s CONTAINS 3")
            .ends_with("use ALLOW FILTERING")
    );
}

#[test]
fn collection_writes_with_equal_timestamps_reconcile_per_cell() {
    let mut db = TestDb::with(&[C]);
    run_script(
        &mut db,
        "INSERT INTO c (k, r, s) VALUES (1, 1, {9})
         BEGIN BATCH UPDATE c SET s = null WHERE k = 1 AND r = 1; UPDATE c SET s = s + {1} WHERE k = 1 AND r = 1; APPLY BATCH
         SELECT s FROM c => {1}
         BEGIN BATCH DELETE s FROM c WHERE k = 1 AND r = 1; UPDATE c SET s = s + {2} WHERE k = 1 AND r = 1; APPLY BATCH
         SELECT s FROM c => null
         UPDATE c SET m['a'] = 2, m['a'] = 1, m['b'] = 1, m['b'] = null WHERE k = 1 AND r = 1
         SELECT m FROM c => {'a': 2}",
    );
}

#[test]
fn long_lists_keep_their_order() {
    let mut db = TestDb::with(&["CREATE TABLE n (k int PRIMARY KEY, l list<int>)"]);
    let list = |range: std::ops::Range<i32>| {
        let mut wire = (range.len() as i32).to_be_bytes().to_vec();
        for number in range {
            wire.extend(4_i32.to_be_bytes());
            wire.extend(number.to_be_bytes());
        }
        [BoundValue::Wire(Bytes::from(wire))]
    };
    for (assignment, range) in [
        ("l = l + ?", 40_000..80_000),
        ("l = ? + l", 20_000..40_000),
        ("l = ? + l", 0..20_000),
        ("l += ?", 80_000..80_010),
    ] {
        let update = format!("UPDATE n SET {assignment} WHERE k = 1");
        db.run_with(&update, &list(range)).unwrap();
    }
    let stored = db.run("SELECT l FROM n").unwrap().unwrap();
    let BoundValue::Wire(expected) = &list(0..80_010)[0] else {
        unreachable!()
    };
    assert!(
        stored.rows[0][0].as_ref() == Some(expected),
        "0 to 80,009 in order"
    );
}

#[test]
fn sets_order_duration_lists_and_decimals() {
    let mut db = TestDb::with(&[
        "CREATE TABLE d (k int PRIMARY KEY, s set<frozen<list<duration>>>, e set<decimal>)",
    ]);
    run_script(
        &mut db,
        "INSERT INTO d (k, s, e) VALUES (1, {[1mo], [2d, 1h]}, {1.50, 2})
         SELECT s, e FROM d => {[2d, 1h], [1mo]} {1.50, 2}
         UPDATE d SET s = s - {[1mo]}, e = e - {1.5} WHERE k = 1
         SELECT s, e FROM d => {[2d, 1h]} {2}",
    );
}
