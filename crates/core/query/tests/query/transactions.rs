//! Tests transactions, and plain writes to transactional tables. Unless a test says otherwise, the expected results are
//! those of Cassandra 6.0-alpha2.

use crate::support::{TestDb, shown};
use quorate_cluster::Level;
use quorate_query::{BoundValue, Prepared, Transaction, prepare_load};
use quorate_types::{RequestError, Token};

fn db() -> TestDb {
    let mut db = TestDb::new();
    db.metadata.level = Level::NEWEST;
    check(
        &mut db,
        "CREATE TYPE pair (x int, y text)
         CREATE TABLE a (id int PRIMARY KEY, v int, b bigint, t text, l list<int>, s set<int>, m map<text, int>, u pair) WITH transactional_mode = 'full'
         CREATE TABLE w (p int, c int, s int STATIC, v int, PRIMARY KEY (p, c)) WITH transactional_mode = 'mixed_reads'
         CREATE TABLE plain (id int PRIMARY KEY, v int)
         { INSERT INTO a (id, v, b, t, l, s, m, u) VALUES (1, 10, 100, 'x', [5, 6], {1}, {'a': 1}, {x: 4}); INSERT INTO a (id, v) VALUES (2, 20); }
         { INSERT INTO w (p, c, s, v) VALUES (1, 1, 7, 1); INSERT INTO w (p, c, v) VALUES (1, 2, 2); INSERT INTO w (p, s) VALUES (2, 8); }",
    );
    db
}

/// Expands `{ … }` to a transaction, and `@1` to a LET that names the row of `a` with that id `r1`.
fn expanded(short: &str) -> String {
    let mut text = match short.strip_prefix('{').and_then(|it| it.strip_suffix('}')) {
        Some(body) => format!("BEGIN TRANSACTION {body} COMMIT TRANSACTION"),
        None => short.to_owned(),
    };
    for id in [1, 2, 9] {
        let named = format!("LET r{id} = (SELECT * FROM a WHERE id = {id});");
        text = text.replace(&format!("@{id}"), &named);
    }
    text
}

/// Runs a script. `statement => rows` must return those rows, `statement !! text` must be Invalid with a message that
/// contains the text, and any other line must succeed without a result.
#[track_caller]
fn check(db: &mut TestDb, script: &str) {
    for line in script.lines().map(str::trim) {
        if let Some((statement, expected)) = line.split_once(" !! ") {
            let result = db.run(&expanded(statement));
            assert!(
                matches!(&result, Err(RequestError::Invalid(error)) if error.contains(expected)),
                "{line}: {result:?}"
            );
            continue;
        }
        let (statement, expected) = match line.split_once(" =>") {
            Some((statement, rows)) => (statement, Some(rows.trim().to_owned())),
            None => (line, None),
        };
        let result = db.run(&expanded(statement));
        let rows = result.map(|result| result.as_ref().map(shown));
        assert_eq!(rows, Ok(expected), "{line}");
    }
}

fn prepared(db: &TestDb, short: &str) -> Prepared {
    db.prepare(&expanded(short)).unwrap()
}

/// Binds a statement without markers, and passes it to `act`.
fn with_bound<T>(db: &TestDb, short: &str, act: impl FnOnce(&Transaction<'_>) -> T) -> T {
    let prepared = prepared(db, short);
    let statement = (prepared.plan.rows().unwrap(), &[][..], None);
    let bound = db.in_context(&[], |context| {
        Transaction::bind(&[statement], (context.time_uuids)(), &db.metadata, context)
    });
    act(&bound.unwrap())
}

/// **QT2**.
#[test]
fn reads_see_the_state_before_the_writes() {
    check(
        &mut db(),
        "{ @1 @2 SELECT r1.v, r2.v; IF r1.v >= 3 THEN UPDATE a SET v -= 3 WHERE id = 1; UPDATE a SET v = v + 3 WHERE id = 2; END IF } => 10 20
         { SELECT id, v FROM a WHERE id IN (2, 1); } => 1 7 / 2 23
         { @1 @2 UPDATE a SET v = r2.v WHERE id = 1; UPDATE a SET v = r1.v WHERE id = 2; }
         { SELECT v FROM a WHERE id IN (1, 2); DELETE FROM a WHERE id IN (1, 2); } => 23 / 7
         { SELECT v FROM a WHERE id IN (1, 2); } =>",
    );
}

#[test]
fn queries_and_references_return_rows() {
    check(
        &mut db(),
        "{ @1 SELECT r1.m['a'], r1.m['z'], r1.s[1], r1.l, r1.l[1], r1.l[2], r1.u.x, r1.id; } => 1 null 1 [5, 6] 6 null 4 1
         { @9 SELECT r9.v, r9.id, r9.l[0]; } => null null null
         { LET r = (SELECT * FROM w WHERE p = 1 LIMIT 1); SELECT r.c, r.s; } => 1 7
         { LET r = (SELECT c FROM w WHERE p = 1 AND c > 1 LIMIT 1); SELECT r.c; } => 2
         { LET r = (SELECT * FROM w WHERE p = 2 LIMIT 1); SELECT r.p, r.c, r.s; } => 2 null 8
         { LET r = (SELECT * FROM w WHERE p = 1 AND c = 9); SELECT r.p, r.s; } => null null
         { SELECT * FROM w WHERE p = 1; } => 1 1 7 1 / 1 2 7 2
         { SELECT c FROM w WHERE p = 1 LIMIT 1; } => 1
         { SELECT c FROM w WHERE p = 1 AND v = 2 LIMIT 1 ALLOW FILTERING; } => 2
         { SELECT p, c FROM w WHERE p IN (1, 2) PER PARTITION LIMIT 1; } => 1 1 / 2 null
         { SELECT DISTINCT p, s FROM w WHERE p IN (1, 2); } => 1 7 / 2 8
         { SELECT JSON v + 1 AS x FROM a WHERE id = 1; } => {\"x\": 11}
         { SELECT v FROM a WHERE id IN (); } =>
         ALTER TABLE w ADD gone int
         UPDATE w SET gone = 1 WHERE p = 1 AND c = 0
         ALTER TABLE w DROP gone
         { LET r = (SELECT * FROM w WHERE p = 1 LIMIT 1); SELECT r.c; } => 1",
    );
}

#[test]
fn a_limit_still_bounds_the_read_after_a_column_is_dropped() {
    let mut db = db();
    check(&mut db, "ALTER TABLE w ADD gone int");
    for c in 0..=1_000 {
        check(
            &mut db,
            &format!("UPDATE w SET gone = 1 WHERE p = 5 AND c = {c}"),
        );
    }
    check(
        &mut db,
        "UPDATE w SET v = 1 WHERE p = 5 AND c IN (2000, 2001)
         ALTER TABLE w DROP gone
         { LET r = (SELECT * FROM w WHERE p = 5 AND c > 0 LIMIT 1); SELECT r.c; } => 2000
         { LET r = (SELECT * FROM w WHERE p = 5 LIMIT 1); SELECT r.c; } !! may skip at most 1000 rows of ks.w
         { SELECT c FROM w WHERE p = 5 PER PARTITION LIMIT 1; } !! may skip at most
         { SELECT c FROM w WHERE p = 5; } => 2000 / 2001",
    );
}

#[test]
fn conditions_decide_whether_anything_is_written() {
    let mut db = db();
    let holding = "r1.v = 10; 9 < r1.v; r1.v != 5 + 6; r9 IS NULL; r1 IS NOT NULL; r9.id IS NULL; r2.l IS NULL; 1 = r1.m['a']; \
        r1.l[0] = 5; r1.u.x <= 4; r1.l = [5, 6]; r1.l != []; r1.s > {0}; r1.v < r2.v; r2.v < r1.b; r1.v * 2 = r2.v AND r1.t = 'x'";
    let failing = "r1.v > 100; r9.v != 1; r2.t != 'x'; r2.l = []; r1.m['z'] != 1; r9 IS NOT NULL; r1.v != r9.v; r9.v = r9.v; \
        r1.v = 10 AND r2.v = 10; r1.v = 0 AND r1.v / 0 = 1";
    for (conditions, expected) in [(holding, "1"), (failing, "")] {
        for condition in conditions.split("; ") {
            check(
                &mut db,
                &format!(
                    "DELETE FROM w WHERE p = 5
                     {{ @1 @2 @9 IF {condition} THEN UPDATE w SET v = 1 WHERE p = 5 AND c = 0; END IF }}"
                ),
            );
            assert_eq!(
                db.rows("SELECT v FROM w WHERE p = 5"),
                expected,
                "{condition}"
            );
        }
    }
    let text = "{ @1 IF r1.v = 10 AND r1.m['secret'] > -7 AND r1.v = 0 THEN DELETE FROM a WHERE id = 1; END IF }";
    let first_false = with_bound(&db, text, |bound| {
        let rows = db.replies(bound);
        db.in_context(&[], |it| bound.false_condition(&rows, &db.metadata, it))
    });
    assert_eq!(first_false.unwrap().unwrap(), "r1.m[?] > ?");
}

#[test]
fn values_are_computed_from_stored_ones() {
    check(
        &mut db(),
        "{ @1 INSERT INTO a (id, v, l, s, m, u) VALUES (3, r1.v, r1.l, r1.s, r1.m, r1.u); }
         { @1 UPDATE a SET v += r1.v, l += r1.l, s -= r1.s, m['q'] = r1.v, u.x = r1.l[0] WHERE id = 3; }
         SELECT v, l, s, m, u.x FROM a WHERE id = 3 => 20 [5, 6, 5, 6] null {'a': 1, 'q': 10} 5
         { @1 @2 UPDATE a SET v = r1.v + r2.v, b = r1.v * 2, l = [-r1.v, abs(r2.v)], m[r1.t] = 1 WHERE id = 4; }
         SELECT v, b, l, m FROM a WHERE id = 4 => 30 20 [-10, 20] {'x': 1}
         { @9 UPDATE a SET t += 'y', v += r9.v, b = r9.b WHERE id = 1; UPDATE a SET v += 1 WHERE id = 7; }
         SELECT t, v, b FROM a WHERE id IN (1, 7) => xy 10 null
         { UPDATE w SET s += 1, v -= 1 WHERE p = 1 AND c IN (1, 2, 3); UPDATE w SET s += 1 WHERE p = 2; }
         SELECT s, v FROM w WHERE p IN (1, 2) => 8 0 / 8 1 / 9 null
         { UPDATE a USING TTL 100 SET v += 1 WHERE id = 1; }
         SELECT v, ttl(v) FROM a WHERE id = 1 => 11 100",
    );
}

/// Cassandra stores all of these.
#[test]
fn computed_values_neither_overflow_nor_violate_constraints() {
    check(
        &mut db(),
        "{ UPDATE a SET v += 2147483638 WHERE id = 1; } !! overflows type int
         { UPDATE a SET b -= -9223372036854775807 WHERE id = 1; } !! overflows type bigint
         { @1 UPDATE a SET v = r1.v * 214748365 WHERE id = 1; } !! overflows type int
         { UPDATE a SET v += 2147483637 WHERE id = 1; UPDATE a SET v = -2147483648 WHERE id = 2; }
         { @1 IF r1.v + 1 > 0 THEN DELETE FROM a WHERE id = 1; END IF } !! overflows type int
         { @2 UPDATE a SET v = -r2.v WHERE id = 1; } !! overflows type int
         SELECT v FROM a WHERE id = 1 => 2147483647
         CREATE TABLE c (id int PRIMARY KEY, v int CHECK v >= 0) WITH transactional_mode = 'full'
         INSERT INTO c (id, v) VALUES (1, 5)
         { UPDATE a SET v = 0 WHERE id = 1; UPDATE c SET v -= 6 WHERE id = 1; } !! It should be v >= 0
         { @2 UPDATE c SET v = r2.v WHERE id = 1; } !! It should be v >= 0
         { UPDATE c SET v += 1 WHERE id = 2; } !! as it is null
         { UPDATE c SET v -= 5 WHERE id = 1; }
         SELECT v FROM c => 0",
    );
}

/// Cassandra lets these wrap around.
#[test]
fn operands_and_casts_do_not_overflow() {
    check(
        &mut db(),
        "{ UPDATE a SET v += 2000000000 + 2000000000 WHERE id = 1; } !! overflows type int
         { UPDATE a SET v -= (int) 65536 * (int) 65536 WHERE id = 1; } !! overflows type int
         { INSERT INTO a (id, v) VALUES (1, 2147483647 + 1); } !! overflows type int
         { DELETE FROM a WHERE id = 65536 * 65536 + 1; } !! overflows type int
         { @1 IF r1.v > 65536 * 65536 THEN DELETE FROM a WHERE id = 1; END IF } !! overflows type int
         { @1 UPDATE a SET v = CAST(r1.b * 21474837 AS int) WHERE id = 1; } !! cast overflows type int
         { UPDATE a SET v = CAST((double) 2147483648.0 AS int) WHERE id = 1; } !! cast overflows type int
         { UPDATE a SET v = CAST((double) NaN AS int) WHERE id = 1; } !! cast overflows type int
         { UPDATE a SET b = CAST((double) 9223372036854775808.0 AS bigint) WHERE id = 1; } !! cast overflows type bigint
         { UPDATE a SET b = CAST((varint) -9223372036854775809 AS bigint) WHERE id = 1; } !! cast overflows type bigint
         SELECT v, b FROM a WHERE id = 1 => 10 100
         { UPDATE a SET v = CAST((double) -2147483648.9 AS int), b = CAST((decimal) 9223372036854775807.5 AS bigint) WHERE id = 1; }
         SELECT v, b FROM a WHERE id = 1 => -2147483648 9223372036854775807
         UPDATE a SET v = 2147483647 + 2 WHERE id = 2
         SELECT v FROM a WHERE id = 2 => -2147483647",
    );
}

#[test]
fn functions_and_floats_do_not_overflow() {
    check(
        &mut db(),
        "UPDATE a SET v = -2147483648, l = [2000000000, 2000000000, 2000000000] WHERE id = 1
         { @1 UPDATE a SET v = abs(r1.v) WHERE id = 2; } !! abs overflows type int
         { @1 UPDATE a SET v = collection_sum(r1.l) WHERE id = 2; } !! collection_sum overflows type int
         { @1 UPDATE a SET v = log(r1.v) WHERE id = 2; } !! or is undefined
         { UPDATE a SET v = CAST(exp((tinyint) 5) AS int) WHERE id = 2; } !! exp overflows type tinyint
         { UPDATE a SET b = exp((bigint) 44) WHERE id = 2; } !! exp overflows type bigint
         { UPDATE a SET t = CAST(exp((double) 1000) AS text) WHERE id = 2; } !! exp overflows type double
         { UPDATE a SET t = CAST(round((double) 1e30) AS text) WHERE id = 2; } !! round overflows type double
         { UPDATE a SET t = CAST((double) 1e308 * (double) 10 AS text) WHERE id = 2; } !! overflows type double
         { UPDATE a SET t = CAST(CAST((double) 1e308 AS float) AS text) WHERE id = 2; } !! cast overflows type float
         SELECT v FROM a WHERE id = 2 => 20
         { @1 UPDATE a SET v = collection_avg(r1.l), b = exp((bigint) 2) WHERE id = 2; }
         SELECT v, b FROM a WHERE id = 2 => 2000000000 7
         SELECT abs(v) FROM a WHERE id = 1 => -2147483648",
    );
}

#[test]
fn system_table_is_refused_without_advice_to_alter_it() {
    check(
        &mut db(),
        "{ SELECT * FROM system.local WHERE key = 'local'; } !! System tables cannot be transactional",
    );
}

#[test]
fn deletions_lose_in_a_transaction_and_win_in_a_batch() {
    check(
        &mut db(),
        "{ DELETE FROM a WHERE id = 1; INSERT INTO a (id, v) VALUES (1, 1); }
         { INSERT INTO a (id, b) VALUES (2, 2); DELETE FROM a WHERE id = 2; }
         SELECT v, b FROM a WHERE id IN (1, 2) => 1 null / null 2
         { INSERT INTO w (p, c, v) VALUES (1, 5, 5); DELETE FROM w WHERE p = 1 AND c > 1; }
         { UPDATE w SET v += 1 WHERE p = 1 AND c = 1; DELETE FROM w WHERE p = 1 AND c = 1; }
         SELECT c, v FROM w WHERE p = 1 => 1 2 / 5 5
         BEGIN BATCH DELETE FROM w WHERE p = 1; INSERT INTO w (p, c, v) VALUES (1, 6, 6); APPLY BATCH
         SELECT c FROM w WHERE p = 1 =>",
    );
}

#[test]
fn lists_keep_the_order_of_commits_and_statements() {
    let mut db = db();
    // The time UUIDs of the test database are years behind its timestamps.
    check(
        &mut db,
        "UPDATE a SET l += [7] WHERE id = 1
         { UPDATE a SET l += [9], l += [8] WHERE id = 1; UPDATE a SET l = [2, 1] + l WHERE id = 1; UPDATE a SET l += [3] WHERE id = 1; }
         UPDATE a SET l += [4] WHERE id = 1 IF EXISTS => true
         BEGIN BATCH UPDATE a SET l = [11] + l WHERE id = 1; UPDATE a SET l = [12, 13] + l WHERE id = 1; APPLY BATCH
         { UPDATE a SET l[0] = 0, l -= [6] WHERE id = 1; }
         SELECT l FROM a WHERE id = 1 => [0, 13, 11, 2, 1, 5, 7, 9, 8, 3, 4]
         { UPDATE a SET l = [3] WHERE id = 1; UPDATE a SET l += [1] WHERE id = 1; UPDATE a SET l = [2] + l WHERE id = 1; }
         SELECT l FROM a WHERE id = 1 => [2, 3, 1]",
    );
    let long: Vec<String> = (0..300).map(|element| element.to_string()).collect();
    let long = long.join(", ");
    check(
        &mut db,
        &format!(
            "UPDATE a SET l += [{long}], l = [{long}] + l WHERE id = 2
             SELECT l FROM a WHERE id = 2 => [{long}, {long}]"
        ),
    );
}

#[test]
fn invalid_transactions_are_refused() {
    check(
        &mut db(),
        "{ @1 } !! Transaction contains no reads or writes
         { @1 @1 SELECT r1.v; } !! The name 'r1' has already been used by a LET assignment.
         { @1 SELECT r1; } !! SELECT references must specify a column.
         { @1 SELECT r2.v; } !! Cannot resolve reference to tuple 'r2'.
         { @1 SELECT r1.x; } !! Column 'x' does not exist in tuple 'r1'.
         { LET r = (SELECT v FROM a WHERE id = 1); SELECT r.t; } !! a column not included in the select
         { LET r = (SELECT ttl(v) FROM a WHERE id = 1); SELECT r.v; } !! A LET may select only columns
         { LET r = (SELECT * FROM w WHERE p = 1); SELECT r.v; } !! all partition key elements and LIMIT 1
         { LET r = (SELECT * FROM w WHERE p = 1 LIMIT 2); SELECT r.v; } !! all partition key elements and LIMIT 1
         { LET r = (SELECT * FROM a WHERE id IN (1, 2)); SELECT r.v; } !! found 2 partitions
         { SELECT v FROM a WHERE id IN (1, 2) LIMIT 1; } !! IN clause and there is a LIMIT
         { SELECT * FROM w; } !! must specify all partition key elements
         { SELECT * FROM w WHERE p = 1 ORDER BY c DESC; } !! No ORDER BY clause allowed
         { SELECT * FROM w WHERE p = 1 GROUP BY p; } !! No GROUP BY clause allowed
         { SELECT count(*) FROM w WHERE p = 1; } !! No aggregation functions allowed
         { SELECT * FROM w WHERE p = 1 USING MAX_STALENESS 1s; } !! No USING MAX_STALENESS
         { SELECT * FROM plain WHERE id = 1; } !! disabled on table ks.plain
         { DELETE FROM plain WHERE id = 1; } !! disabled on table ks.plain
         { @1 SELECT r1.v; IF r1.v = 1 THEN END IF } !! at least one INSERT
         { @1 IF r1.t = null THEN DELETE FROM a WHERE id = 1; END IF } !! use IS NULL
         { @1 IF r1 = 1 THEN DELETE FROM a WHERE id = 1; END IF } !! can only be used with IS NULL
         { @1 IF 1 = 1 THEN DELETE FROM a WHERE id = 1; END IF } !! does not refer to a LET
         { @1 IF r1.v = r1.t THEN DELETE FROM a WHERE id = 1; END IF } !! Cannot compare
         { @1 IF r1.v = 'a' THEN DELETE FROM a WHERE id = 1; END IF } !! Invalid STRING constant (a) for \"v\" of type int
         { @1 INSERT INTO w (p, c) VALUES (2, r1.v); } !! Value reference r1.v cannot be used to insert PRIMARY KEY column c
         { @1 UPDATE a SET v = r1.b WHERE id = 1; } !! Cannot assign value r1.b to v of type int
         { UPDATE a SET t -= 'a' WHERE id = 1; } !! Invalid operation (t = t - 'a') for non-numeric type t
         { UPDATE a SET v = 1 WHERE id = 1 IF v = 2; } !! may not specify their own conditions; UPDATE statement
         { UPDATE a USING TIMESTAMP 5 SET v = 1 WHERE id = 1; } !! may not specify custom timestamps
         { UPDATE a SET v = 9 WHERE id = 8; DELETE v FROM a WHERE id IN (7, 8); } !! multiple updates to the same key and fields: two statements write column v of one row of ks.a
         { UPDATE a SET v += 1 WHERE id = 1; UPDATE a SET v += 1 WHERE id = 1; } !! multiple updates
         { UPDATE a SET l += [1] WHERE id = 1; UPDATE a SET l = [1] WHERE id = 1; } !! multiple updates
         { UPDATE w SET s = 1, v = 1 WHERE p = 1 AND c = 1; UPDATE w SET s = 2 WHERE p = 1; } !! multiple updates
         { UPDATE a SET v += 1, v += 1 WHERE id = 1; } !! Multiple incompatible setting of column v",
    );
}

#[test]
fn adding_or_removing_no_element_conflicts_with_no_other_write() {
    check(
        &mut db(),
        "{ UPDATE a SET m += null, s += {2}, l += [] WHERE id = 1; UPDATE a SET m = {'b': 2}, s -= null, l = [7] WHERE id = 1; }
         { UPDATE a SET s += {3}, l += [8] WHERE id = 1; UPDATE a SET s -= {}, l -= [] WHERE id = 1; }
         SELECT l FROM a WHERE id = 1 => [7, 8]
         SELECT s FROM a WHERE id = 1 => {1, 2, 3}
         { UPDATE a SET s = null WHERE id = 1; UPDATE a SET s += {1} WHERE id = 1; } !! multiple updates
         { UPDATE a SET v = 0 WHERE id = 1; UPDATE a SET v = 1 WHERE id = 1; } !! multiple updates",
    );
}

#[test]
fn plain_writes_have_no_timestamp_and_no_extra_syntax() {
    let mut db = db();
    check(
        &mut db,
        "UPDATE a SET v += 1 WHERE id = 1 !! Invalid operation (v = v + 1) for non counter column v; it is allowed only between BEGIN TRANSACTION
         UPDATE a USING TIMESTAMP 5 SET v = 1 WHERE id = 1 !! custom timestamp for the transactional table ks.a
         BEGIN BATCH USING TIMESTAMP 5 DELETE FROM a WHERE id = 1; APPLY BATCH !! custom timestamp
         BEGIN BATCH DELETE FROM plain WHERE id = 1; DELETE FROM a WHERE id = 1; APPLY BATCH !! both transactional and other tables
         BEGIN BATCH UPDATE a SET v = 2 WHERE id = 1; UPDATE a SET v = 1 WHERE id = 1; APPLY BATCH
         SELECT v FROM a WHERE id = 1 => 2",
    );
    let plans = ["a", "plain"]
        .map(|table| prepared(&db, &format!("UPDATE {table} SET v = ? WHERE id = ?")));
    let [ours, other] = [0, 1].map(|index| plans[index].plan.rows().unwrap());
    assert!(ours.runs_as_transaction() && !plans[0].is_idempotent);
    assert!(!other.runs_as_transaction() && plans[1].is_idempotent);
    let [first, second] = [[5, 1], [6, 2]].map(|values| values.map(BoundValue::Integer));
    let mixed = db.transact(&[(ours, &first), (other, &second)]);
    assert!(
        mixed
            .unwrap_err()
            .to_string()
            .contains("both transactional")
    );
    assert_eq!(db.transact(&[(ours, &first), (ours, &second)]), Ok(None));
    assert_eq!(db.rows("SELECT v FROM a WHERE id IN (1, 2)"), "5 / 6");
}

#[test]
fn loads_are_refused_and_transactions_wait_for_the_mode() {
    let mut db = db();
    assert!(prepare_load(&db.metadata, "ks", "plain", &[]).is_ok());
    check(
        &mut db,
        "ALTER TABLE plain WITH transactional_mode = 'full'
         { SELECT * FROM plain WHERE id = 1; } !! `quorate admin movement` shows the progress
         UPDATE plain SET v = 1 WHERE id = 1",
    );
    for table in ["a", "plain"] {
        let error = prepare_load(&db.metadata, "ks", table, &[]).unwrap_err();
        assert!(error.to_string().contains("Cannot load rows"), "{error}");
    }
}

#[test]
fn prepared_transaction_describes_its_markers_and_result() {
    let mut db = db();
    let text = "{ LET r = (SELECT * FROM a WHERE id = ?); SELECT r.v, r.m['a'], r.u.x, r.l[?]; \
        IF ? < r.b AND r.m[?] = ? AND r.u.x = :x THEN UPDATE w SET v += ?, s = r.v + ? WHERE p = ? AND c = 1; END IF }";
    let statement = prepared(&db, text);
    let markers = statement.markers.iter();
    let markers = markers.map(|one| format!("{}.{} {}", one.table, one.name, one.cql_type));
    assert_eq!(
        markers.collect::<Vec<_>>().join(", "),
        "a.id int, a.idx(l) int, a.b bigint, a.key(m) text, a.value(m) int, a.x int, w.v int, w.arg1(system._add) int, w.p int"
    );
    let columns = statement.result_columns.iter().map(|column| &column.name);
    assert!(columns.eq(["r.v", "r.m[0x61]", "r.u.0x0000", "r.l[?]"]));
    assert_eq!(statement.partition_key_markers, Some(vec![8]));
    assert_eq!(statement.epoch, db.metadata.table("ks", "w").unwrap().epoch);
    assert_eq!(
        (statement.kind, statement.is_idempotent),
        ("TRANSACTION", false)
    );
    assert!(prepared(&db, "{ @1 SELECT r1.v; }").is_idempotent);

    let mut values =
        ["1", "1", "99", "a", "1", "4", "5", "6", "1"].map(|it| BoundValue::Text(it.to_owned()));
    assert_eq!(db.rows_with(&expanded(text), &values), "10 1 4 6");
    assert_eq!(db.rows("SELECT v, s FROM w WHERE p = 1 AND c = 1"), "6 16");
    for (value, expected) in [
        (BoundValue::Null, "with null"),
        (BoundValue::Unset, "'unset'"),
    ] {
        values[2] = value;
        let error = db.run_with(&expanded(text), &values).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    let twice = expanded("{ UPDATE a SET v = ? WHERE id = 1; UPDATE a SET v = 3 WHERE id = 1; }");
    assert_eq!(db.run_with(&twice, &[BoundValue::Unset]), Ok(None));
    let limited = expanded("{ LET r = (SELECT * FROM w WHERE p = 1 LIMIT ?); SELECT r.c; }");
    assert_eq!(db.rows_with(&limited, &[BoundValue::Integer(1)]), "1");
    let error = db
        .run_with(&limited, &[BoundValue::Integer(2)])
        .unwrap_err();
    assert!(error.to_string().contains("LIMIT 1"), "{error}");
}

#[test]
fn partitions_are_sorted_and_share_their_reads() {
    fn assert_shareable<T: Send + Sync>(_: &T) {}
    let mut db = db();
    let text = "{ @1 @2 LET again = (SELECT v FROM a WHERE id = 1 LIMIT 1); UPDATE a SET v += 1 WHERE id IN (1, 3); \
        UPDATE w SET v = 1 WHERE p = 4 AND c IN (1, 2); DELETE FROM w WHERE p = 5; }";
    with_bound(&db, text, |bound| {
        assert_shareable(bound);
        let mut partitions = bound.partitions().to_vec();
        assert!(partitions.is_sorted_by_key(|one| Token::of_key(&one.key)));
        partitions.sort_by_key(|one| one.key.clone());
        let counts = partitions.iter();
        let counts: Vec<_> = counts
            .map(|one| (one.reads.len(), one.probes.len(), one.is_written))
            .collect();
        assert_eq!(
            counts,
            [
                (1, 0, true),
                (1, 0, false),
                (1, 0, true),
                (0, 1, true),
                (0, 1, true)
            ]
        );
    });
    let ids = |count: u32| {
        (0..count)
            .map(|id| id.to_string())
            .collect::<Vec<_>>()
            .join(",")
    };
    let (most, more) = (ids(100), ids(101));
    check(
        &mut db,
        &format!(
            "DELETE FROM a WHERE id IN ({most})
             DELETE FROM a WHERE id IN ()
             DELETE FROM a WHERE id IN ({more}) !! at most 100 partitions
             {{ SELECT v FROM a WHERE id IN ({most}); DELETE FROM w WHERE p = 1; }} !! at most 100 partitions"
        ),
    );
}

#[test]
fn preview_has_the_values_that_need_no_row() {
    let db = db();
    let text =
        "{ @1 UPDATE a SET v += 1, b = r1.b + 1, t = 'large', m[r1.t] = 1633771873 WHERE id = 1; }";
    let mutations = with_bound(&db, text, |bound| {
        db.in_context(&[], |it| bound.preview(it))
    });
    let fragment = String::from_utf8_lossy(&mutations[0].entries[0].fragment);
    assert!(fragment.contains("large") && fragment.contains("aaaa"));
}

/// `TestDb::transact` binds twice, at different times, and compares the partitions with those of the mutations.
/// **QT1**.
#[test]
fn generated_ids_are_distinct_and_equal_on_all_nodes() {
    let mut db = db();
    let insert =
        "INSERT INTO ids (k, day, c, n, x) VALUES (uuid(), current_timestamp(), now(), 0, uuid());";
    let log = |n| format!("INSERT INTO log (k, c, n) VALUES (0, now(), {n});");
    let logs: String = (0..200).map(log).collect();
    check(
        &mut db,
        &format!(
            "CREATE TABLE ids (k uuid, day timestamp, c timeuuid, n int, x uuid, PRIMARY KEY ((k, day), c)) WITH transactional_mode = 'full'
             CREATE TABLE log (k int, c timeuuid, n int, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'
             {{ {insert} {insert} {logs} }}
             {insert}"
        ),
    );
    let ids = db.rows("SELECT k, c, x FROM ids").replace(" /", "");
    assert_eq!(
        ids.split(' ')
            .collect::<std::collections::BTreeSet<_>>()
            .len(),
        9
    );
    let order = (0..200)
        .map(|n| n.to_string())
        .collect::<Vec<_>>()
        .join(" / ");
    assert_eq!(db.rows("SELECT n FROM log"), order);
}

#[test]
fn user_functions_work_without_references() {
    check(
        &mut db(),
        "CREATE FUNCTION plus(a int, b int) RETURNS NULL ON NULL INPUT RETURNS int LANGUAGE wasm AS 'sum'
         { @1 IF r1.l[0] < plus(3, 3) THEN UPDATE a SET v = r1.v + plus(1, 2) WHERE id = plus(1, 1); END IF }
         SELECT v FROM a WHERE id = 2 => 13
         { @1 UPDATE a SET v = plus(r1.v, 2) WHERE id = 1; } !! function ks.plus
         { SELECT plus(v, 2) FROM a WHERE id = 1; } !! No user-defined functions in the selection",
    );
}

/// **QT3**.
#[test]
fn reads_need_select_and_computing_with_masked_values_needs_unmask() {
    let mut db = db();
    check(
        &mut db,
        "ALTER TABLE a ALTER v MASKED WITH mask_replace(0)
         CREATE ROLE writer WITH LOGIN = true
         CREATE ROLE clerk WITH LOGIN = true
         CREATE ROLE owner WITH LOGIN = true
         GRANT MODIFY ON a TO writer
         GRANT MODIFY ON a TO clerk
         GRANT SELECT ON a TO clerk
         GRANT ALL ON KEYSPACE ks TO owner",
    );
    for (text, writer, clerk) in [
        ("{ UPDATE a SET v = 1, l += [1] WHERE id = 1; }", "", ""),
        ("{ UPDATE a SET b += 1 WHERE id = 1; }", "SELECT", ""),
        ("{ @1 DELETE FROM a WHERE id = 1; }", "SELECT", ""),
        (
            "{ @1 SELECT r1.v; IF r1 IS NULL THEN UPDATE a SET b = r1.b WHERE id = 1; END IF }",
            "SELECT",
            "",
        ),
        ("{ @1 DELETE FROM w WHERE p = 1; }", "SELECT", "MODIFY"),
        ("{ SELECT * FROM w WHERE p = 1; }", "SELECT", "SELECT"),
        (
            "{ @1 IF r1.v IS NULL THEN DELETE FROM a WHERE id = 1; END IF }",
            "SELECT",
            "UNMASK",
        ),
        (
            "{ @1 SELECT r1.v; UPDATE a SET l = [r1.v] WHERE id = 2; }",
            "SELECT",
            "UNMASK",
        ),
        ("{ UPDATE a SET v += 1 WHERE id = 1; }", "SELECT", "UNMASK"),
        (
            "{ SELECT id FROM a WHERE id = 1 AND v = 1 ALLOW FILTERING; }",
            "SELECT",
            "UNMASK",
        ),
    ] {
        for prefix in ["", "EXPLAIN ", "EXPLAIN CONSISTENCY "] {
            let statement = prepared(&db, &format!("{prefix}{}", expanded(text)));
            for (role, missing) in [("writer", writer), ("clerk", clerk), ("owner", "")] {
                let error = statement.authorize(&db.metadata, role).err();
                let error = error.map_or_default(|error| error.to_string());
                assert_eq!(
                    error.is_empty(),
                    missing.is_empty(),
                    "{role}: {text}: {error}"
                );
                assert!(error.contains(missing), "{role}: {text}: {error}");
            }
        }
    }
    db.actor = Some("clerk");
    check(
        &mut db,
        "{ @1 SELECT r1.v, r1.b; } => 0 100
         { SELECT v FROM a WHERE id = 1; } => 0",
    );
    db.actor = Some("owner");
    check(&mut db, "{ @1 SELECT r1.v; } => 10");
}

#[test]
fn explain_describes_a_transaction_without_running_it() {
    let mut db = db();
    let text = expanded("{ @1 IF r1.v > 3 THEN DELETE FROM a WHERE id = 1; END IF }");
    check(
        &mut db,
        &format!(
            "EXPLAIN {text} => statement TRANSACTION / read LET r1 on ks.a: one row / condition r1.v > ? / write DELETE on ks.a: partition tombstones / paxos yes
             SELECT v FROM a WHERE id = 1 => 10"
        ),
    );
    let plain = db.rows("EXPLAIN BEGIN BATCH DELETE FROM a WHERE id IN (1, 2); APPLY BATCH");
    assert!(
        plain.ends_with("runs as a transaction / batch log no"),
        "{plain}"
    );
}

#[test]
fn reference_in_a_where_clause_is_explained() {
    let result = db().run(
        "BEGIN TRANSACTION LET r = (SELECT v FROM a WHERE id = 1); DELETE FROM a WHERE id = r.v; COMMIT TRANSACTION",
    );
    assert!(
        matches!(&result, Err(RequestError::Syntax(error)) if error.contains("must be known before")),
        "{result:?}"
    );
}
