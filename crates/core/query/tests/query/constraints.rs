//! Tests CHECK and NOT NULL. The outcomes are those of Cassandra 6.0-alpha2, apart from the documented differences.

use crate::support::{TestDb, run_script};
use bytes::Bytes;
use quorate_cluster::{Level, Metadata};
use quorate_query::BoundValue;

/// Like `run_script`. A line `statement !! text` must fail with that text in its error.
#[track_caller]
fn run(db: &mut TestDb, script: &str) {
    for line in script.lines() {
        if let Some((statement, expected)) = line.split_once(" !! ") {
            let error = db.error(statement);
            assert!(error.contains(expected), "{statement}: {error}");
        } else {
            run_script(db, line);
        }
    }
}

#[test]
fn every_kind_of_write_is_checked() {
    let mut db = TestDb::new();
    run(
        &mut db,
        r#"CREATE TABLE t (p int CHECK p > 0, q int, c int CHECK c != 0, v int CHECK v >= 0 AND v < 100, PRIMARY KEY ((q, p), c)) WITH CLUSTERING ORDER BY (c DESC)
        INSERT INTO t (p, q, c, v) VALUES (1, 0, 1, 0)
        INSERT INTO t (p, q, c) VALUES (0, 1, 1) !! for column 'p'. It should be p > 0
        UPDATE t SET v = 1 WHERE p = 1 AND q = 0 AND c IN (0, 1) !! It should be c != 0
        UPDATE t SET v = 50 + 50 WHERE p = 1 AND q = 0 AND c = 1 !! It should be v < 100
        UPDATE t USING TTL 9 SET v = -1 WHERE p = 1 AND q = 0 AND c = 1 IF EXISTS !! It should be v >= 0
        UPDATE t SET v = null WHERE p = 1 AND q = 0 AND c = 1 !! as it is null
        UPDATE t SET v = blobAsInt(0x) WHERE p = 1 AND q = 0 AND c = 1 !! as it is empty
        INSERT INTO t JSON '{"p": 1, "q": 0, "c": 1, "v": 100}' !! v < 100
        BEGIN BATCH INSERT INTO t (p, q, c) VALUES (2, 0, 1); INSERT INTO t (p, q, c) VALUES (2, 0, 0); APPLY BATCH !! c != 0
        SELECT p, c, v FROM t => 1 1 0
        DELETE v FROM t WHERE p = 1 AND q = 0 AND c = 1
        CREATE TABLE n (k int CHECK k > 0 PRIMARY KEY, c counter)
        UPDATE n SET c += 1 WHERE k = 1
        UPDATE n SET c += 1 WHERE k = 0 !! k > 0"#,
    );
    let insert = "INSERT INTO t (p, q, c, v) VALUES (1, 0, 1, ?)";
    db.run_with(insert, &[BoundValue::Unset]).unwrap();
    db.run_with(
        insert,
        &[BoundValue::Wire(Bytes::from_static(&[0, 0, 0, 100]))],
    )
    .unwrap_err();
}

#[test]
fn functions_measure_text_as_cassandra_does() {
    run(
        &mut TestDb::new(),
        r"CREATE TABLE t (k int PRIMARY KEY, l text CHECK LENGTH() < 4, o text CHECK OCTET_LENGTH() <= 2, j text CHECK JSON, r text CHECK REGEXP() = 'a+' AND REGEXP() != 'aaa', d date CHECK d > '2020-01-01')
        INSERT INTO t (k, l, o, j, r, d) VALUES (1, 'äöü', 'ä', ' {} ', 'aa', '2020-01-02')
        UPDATE t SET l = '😀😀' WHERE k = 1 !! It has a length of 4 and it should be < 4
        UPDATE t SET o = 'äa' WHERE k = 1 !! It has a length of 3
        UPDATE t SET j = '{} x' WHERE k = 1 !! not a valid JSON
        UPDATE t SET j = '' WHERE k = 1 !! not a valid JSON
        UPDATE t SET r = 'ab' WHERE k = 1 !! Value does not match regular expression 'a+'
        UPDATE t SET r = 'aaa' WHERE k = 1 !! Value does match regular expression 'aaa'
        UPDATE t SET d = '2020-01-01' WHERE k = 1 !! It should be d > '2020-01-01'",
    );
}

#[test]
fn no_write_omits_or_deletes_a_not_null_column() {
    run(
        &mut TestDb::new(),
        r#"CREATE TABLE t (k int, c int, s int STATIC NOT NULL, x int CHECK NOT NULL, z int, PRIMARY KEY (k, c))
        INSERT INTO t (k, s) VALUES (1, 1)
        INSERT INTO t (k, c, s, x) VALUES (1, 1, 1, 1)
        INSERT INTO t (k, c, x) VALUES (2, 1, 1) !! Column 's' has to be specified as part of this query.
        UPDATE t SET s = 1, z = 1 WHERE k = 1 AND c = 1 !! Column 'x' has to be specified
        INSERT INTO t JSON '{"k": 1, "c": 2, "s": 1}' DEFAULT UNSET !! Column 'x' has to be specified
        DELETE x FROM t WHERE k = 1 AND c = 1 !! Column 'x' can not be set to null.
        DELETE s FROM t WHERE k = 1 !! Column 's' can not be set to null.
        DELETE z FROM t WHERE k = 1 AND c = 1
        DELETE FROM t WHERE k = 1 AND c = 1"#,
    );
}

#[test]
fn constraints_follow_schema_changes_and_leave_old_rows_alone() {
    let mut db = TestDb::new();
    run(
        &mut db,
        "CREATE TABLE t (k int PRIMARY KEY, check int CHECK check < 9)
        INSERT INTO t (k, check) VALUES (0, 5)
        ALTER TABLE t ALTER check CHECK check > 50
        ALTER TABLE t ALTER k CHECK k > 0
        SELECT check FROM t WHERE k = 0 => 5
        DELETE FROM t WHERE k = 0
        INSERT INTO t (k, check) VALUES (1, 51)
        ALTER TABLE t ALTER check DROP CHECK
        INSERT INTO t (k, check) VALUES (1, 1)
        ALTER TABLE t RENAME k TO \"Key\"
        ALTER TABLE t ADD m text NOT NULL MASKED WITH DEFAULT CHECK REGEXP() = 'a''b'
        ALTER TABLE t ALTER IF EXISTS x CHECK x > 0
        CREATE TABLE u LIKE t",
    );
    let described = db.rows("DESCRIBE TABLE u");
    for column in [
        r#""Key" int CHECK "Key" > 0 PRIMARY KEY"#,
        "m text MASKED WITH system.mask_default() CHECK REGEXP() = 'a''b' AND NOT NULL",
    ] {
        assert!(described.contains(column), "{described}");
    }
    assert_eq!(
        Metadata::decode(&db.metadata.encode()).unwrap().keyspaces,
        db.metadata.keyspaces
    );
    db.ok("DROP TABLE u");
    db.ok(&described[described.find("CREATE").unwrap()..]);
    assert_eq!(db.rows("DESCRIBE TABLE u"), described);
}

#[test]
fn invalid_constraints_are_refused() {
    let mut db = TestDb::new();
    run(
        &mut db,
        "CREATE TABLE t (k int PRIMARY KEY, v int CHECK v >= 1 AND v <= 1, s text, l list<int>)
        ALTER TABLE t ALTER v CHECK v > 5 AND v < 3 !! Constraints of scalar are not satisfiable: v > 5, v < 3
        ALTER TABLE t ALTER v CHECK v < 5 AND v >= 5 !! not satisfiable
        ALTER TABLE t ALTER v CHECK v = 1 AND v = 2 !! not satisfiable
        ALTER TABLE t ALTER v CHECK k > 5 !! was not specified on a column it operates on: v but on: k
        ALTER TABLE t ALTER v CHECK v > 1.5 !! Cannot parse constraint value from 1.5 for column 'v'
        ALTER TABLE t ALTER v CHECK JSON !! only for text or ascii
        ALTER TABLE t ALTER v CHECK foo() < 3 !! Unrecognized constraint function: foo
        ALTER TABLE t ALTER s CHECK s > 'a' !! only for numeric
        ALTER TABLE t ALTER s CHECK LENGTH(s) < 4 !! takes no arguments
        ALTER TABLE t ALTER s CHECK REGEXP() > 'a' !! Only these are: [=, !=]
        ALTER TABLE t ALTER s CHECK REGEXP() = '(' !! not a valid regular expression
        ALTER TABLE t ADD added text CHECK REGEXP() = '(' !! not a valid regular expression
        CREATE TABLE created (k text CHECK REGEXP() = '(' PRIMARY KEY) !! not a valid regular expression
        ALTER TABLE t ALTER l CHECK NOT NULL !! only of frozen collections
        ALTER TABLE t ALTER k CHECK NOT NULL !! on a partition key column 'k'
        ALTER TABLE t ALTER x CHECK x > 0 !! Column 'x' doesn't exist
        CREATE TABLE n (k int PRIMARY KEY, c counter CHECK c > 0) !! counter column",
    );
    db.metadata.level = Level(4);
    run(
        &mut db,
        "ALTER TABLE t ALTER s DROP CHECK !! requires format level 5
        CREATE TABLE IF NOT EXISTS t (k int PRIMARY KEY, v int NOT NULL) !! requires format level 5",
    );
}
