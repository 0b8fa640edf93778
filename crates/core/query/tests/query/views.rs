//! Tests the schema of materialized views: valid definitions, restrictions on the base table, DESCRIBE and
//! permissions.

use crate::support::TestDb;
use quorate_cluster::{Level, Metadata, Transformation};
use quorate_query::Plan;
use uuid::Uuid;

const VIEW: &str = "CREATE MATERIALIZED VIEW by_v AS SELECT * FROM t \
    WHERE v IS NOT NULL AND k IN (1, 2) AND (c, d) > (0, 'it''s') PRIMARY KEY ((v, k), d, c)";

fn db() -> TestDb {
    let mut db = TestDb::with(&[
        "CREATE TYPE u (a int)",
        "CREATE TABLE t (k int, c int, d text, v frozen<u>, w text MASKED WITH DEFAULT, l list<int>, p duration, PRIMARY KEY (k, c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC)",
        "CREATE TABLE s (k int, c int, s int static, v int, PRIMARY KEY (k, c))",
        "CREATE TABLE n (k int PRIMARY KEY, n counter)",
        "CREATE TABLE g (k int PRIMARY KEY) WITH gc_grace_seconds = 0",
    ]);
    db.ok(VIEW);
    db
}

/// Returns the view's CREATE statement without the options that every table has.
fn described(db: &mut TestDb, name: &str) -> String {
    let rows = db.run(&format!("DESCRIBE {name}")).unwrap().unwrap().rows;
    let text = str::from_utf8(rows[0][3].as_ref().unwrap()).unwrap();
    let (text, _) = text.split_once("\n    AND additional").unwrap();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn invalid_view_definitions_are_rejected() {
    let mut db = db();
    let key = "k IS NOT NULL AND c IS NOT NULL AND d IS NOT NULL";
    for (rest, message) in [
        (
            "* FROM no WHERE # PRIMARY KEY (k)",
            "Base table 'no' doesn't exist",
        ),
        (
            "* FROM other.t WHERE # PRIMARY KEY (k)",
            "in a different keyspace",
        ),
        (
            "* FROM n WHERE k = 1 PRIMARY KEY (k)",
            "not supported on counter tables",
        ),
        (
            "* FROM by_v WHERE # PRIMARY KEY (k)",
            "against other materialized views",
        ),
        (
            "* FROM g WHERE k = 1 PRIMARY KEY (k)",
            "with gc_grace_seconds of 0",
        ),
        (
            "* FROM s WHERE k = 1 AND c = 1 PRIMARY KEY (c, k)",
            "include static column 's'",
        ),
        (
            "k AS a FROM t WHERE # PRIMARY KEY (k)",
            "Cannot use aliases",
        ),
        (
            "ttl(w) FROM t WHERE # PRIMARY KEY (k)",
            "Can only select columns by name",
        ),
        (
            "no FROM t WHERE # PRIMARY KEY (k)",
            "Undefined column name no",
        ),
        (
            "k, c FROM t WHERE # PRIMARY KEY (k, c, d)",
            "Unknown column 'd' referenced",
        ),
        (
            "* FROM t WHERE # PRIMARY KEY (k, c, d, c)",
            "Duplicate column 'c'",
        ),
        (
            "* FROM t WHERE # PRIMARY KEY (c)",
            "without primary key columns k, d from base table 't'",
        ),
        (
            "* FROM t WHERE # PRIMARY KEY (v, w, k, c, d)",
            "more than one non-primary key column",
        ),
        (
            "* FROM t WHERE # PRIMARY KEY (l, k, c, d)",
            "non-frozen collection type 'list<int>'",
        ),
        (
            "* FROM t WHERE # AND p IS NOT NULL PRIMARY KEY (p, k, c, d)",
            "duration type is not",
        ),
        (
            "* FROM t WHERE # PRIMARY KEY (w, k, c, d)",
            "Primary key columns w must be restricted",
        ),
        (
            "* FROM t WHERE # AND w = 'a' PRIMARY KEY (w, k, c, d)",
            "got: w restricted illegally",
        ),
        (
            "* FROM t WHERE # AND token(k) > 0 PRIMARY KEY (k, c, d)",
            "Cannot use token relation",
        ),
        (
            "* FROM t WHERE # AND k = 'a' PRIMARY KEY (k, c, d)",
            "Invalid STRING constant",
        ),
        (
            "* FROM t WHERE # AND k = null PRIMARY KEY (k, c, d)",
            "Invalid null value",
        ),
        (
            "* FROM t WHERE # AND d = cast(now() AS text) PRIMARY KEY (k, c, d)",
            "only with constants",
        ),
        (
            "* FROM t WHERE # PRIMARY KEY (k, d, c) WITH CLUSTERING ORDER BY (d ASC)",
            "exactly match",
        ),
        (
            "* FROM t WHERE # PRIMARY KEY (k, d, c) WITH default_time_to_live = 1",
            "Cannot set default_",
        ),
    ] {
        let statement = format!(
            "CREATE MATERIALIZED VIEW m AS SELECT {}",
            rest.replace('#', key)
        );
        let error = db.error(&statement);
        assert!(error.contains(message), "{statement}: {error}");
    }
}

#[test]
fn views_require_format_level_3() {
    let mut db = TestDb::with(&["CREATE TABLE t (k int PRIMARY KEY)"]);
    db.metadata.level = Level(2);
    let view = "CREATE MATERIALIZED VIEW m AS SELECT * FROM t WHERE k = 1 PRIMARY KEY (k)";
    assert!(db.error(view).contains("require format level 3"));
}

#[test]
fn view_rejects_direct_writes_and_incompatible_base_changes() {
    let mut db = db();
    for (statement, message) in [
        (VIEW, "already existing"),
        (&VIEW.replace("by_v", "s"), "a table with the same name"),
        ("INSERT INTO by_v (k) VALUES (1)", "Cannot directly modify"),
        (
            "BEGIN BATCH DELETE FROM by_v WHERE k = 1 APPLY BATCH",
            "Cannot directly modify",
        ),
        ("TRUNCATE by_v", "must truncate base table instead"),
        ("DROP TABLE by_v", "Please use DROP MATERIALIZED VIEW"),
        ("ALTER TABLE by_v ADD x int", "use ALTER MATERIALIZED VIEW"),
        ("CREATE TABLE x LIKE by_v", "on a materialized view"),
        ("CREATE INDEX ON by_v (w)", "on materialized views"),
        ("DESCRIBE TABLE by_v", "not found"),
        ("DROP TABLE t", "still depend on it (by_v)"),
        (
            "ALTER TABLE t DROP l",
            "Cannot drop column l on base table t",
        ),
        (
            "ALTER TABLE t WITH gc_grace_seconds = 0",
            "of the base table of a",
        ),
        (
            "ALTER TYPE u ADD b int",
            "partition key by the following tables: ks.by_v",
        ),
        (
            "ALTER MATERIALIZED VIEW by_v WITH gc_grace_seconds = 0",
            "of a materialized view to 0",
        ),
        (
            "ALTER MATERIALIZED VIEW by_v WITH default_time_to_live = 1",
            "Forbidden",
        ),
        (
            "ALTER MATERIALIZED VIEW t WITH comment = ''",
            "view 'ks.t' doesn't exist",
        ),
        ("DROP MATERIALIZED VIEW t", "view 'ks.t' doesn't exist"),
    ] {
        let error = db.error(statement);
        assert!(error.contains(message), "{statement}: {error}");
    }
    db.ok(&VIEW.replace("by_v", "IF NOT EXISTS by_v"));
    db.ok("DROP MATERIALIZED VIEW IF EXISTS t");
    db.ok("DROP MATERIALIZED VIEW by_v");
    db.ok("DROP TABLE t");
}

/// **VW1**.
#[test]
fn view_follows_base_columns_and_is_recreated_by_describe_output() {
    let mut db = db();
    db.ok("CREATE MATERIALIZED VIEW few AS SELECT k, c, v FROM s WHERE k NOT IN (1) AND c <= 2 PRIMARY KEY (c, k)");
    for statement in [
        "ALTER TABLE t ADD (added int, shared int static)",
        "ALTER TABLE s ADD added int",
        "ALTER TABLE t RENAME c TO e",
        "ALTER TYPE u RENAME a TO b",
        "ALTER MATERIALIZED VIEW few WITH comment = 'kept'",
    ] {
        db.ok(statement);
    }
    assert_eq!(
        described(&mut db, "MATERIALIZED VIEW by_v"),
        "CREATE MATERIALIZED VIEW ks.by_v AS SELECT * FROM ks.t WHERE v IS NOT NULL AND k IN (1, 2) AND (e, d) > (0, 'it''s') PRIMARY KEY ((v, k), d, e) WITH CLUSTERING ORDER BY (d ASC, e DESC)"
    );
    let names = |db: &TestDb, name: &str| {
        let columns = db.metadata.table("ks", name).unwrap().columns().iter();
        columns.map(|one| &*one.name).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names(&db, "by_v"), "v k d e added l p w");
    assert_eq!(names(&db, "few"), "c k v");
    assert_eq!(
        Metadata::decode(&db.metadata.encode()).unwrap(),
        db.metadata
    );

    let whole = db.rows("DESCRIBE few");
    let statement = &whole[whole.find("CREATE").unwrap()..];
    let Plan::Schema(plan) = db.prepare(statement).unwrap().plan else {
        panic!("a change of the schema")
    };
    let entry = plan.transformation(Uuid::max(), 0);
    assert_eq!(Transformation::decode(&entry.encode()), Ok(entry));
    db.ok("DROP MATERIALIZED VIEW few");
    db.ok(statement);
    assert_eq!(db.rows("DESCRIBE few"), whole);
    assert!(db.rows("DESCRIBE TABLE s").ends_with(&whole));
    assert!(!db.rows("DESCRIBE TABLES").contains("few"));
}

#[test]
fn permissions_and_masks_are_those_of_the_base() {
    let mut db = db();
    for statement in [
        "CREATE ROLE of_base WITH LOGIN = true",
        "CREATE ROLE of_view WITH LOGIN = true",
        "GRANT SELECT ON t TO of_base",
        "GRANT ALTER ON t TO of_base",
        "GRANT ALL ON by_v TO of_view",
        "ALTER TABLE t ALTER l MASKED WITH DEFAULT",
        "CREATE MATERIALIZED VIEW by_w AS SELECT * FROM t WHERE w IS NOT NULL AND k = 1 AND c = 1 AND d = '' PRIMARY KEY (w, k, c, d)",
    ] {
        db.ok(statement);
    }
    let may = |statement: &str, who| {
        let plan = db.prepare(statement).unwrap().plan;
        plan.authorize(&db.metadata, who).is_ok()
    };
    for statement in [
        "SELECT * FROM by_v",
        "ALTER MATERIALIZED VIEW by_v WITH comment = ''",
        "DROP MATERIALIZED VIEW by_v",
        VIEW,
    ] {
        assert!(may(statement, "of_base"), "{statement}");
        assert!(!may(statement, "of_view"), "{statement}");
    }
    assert!(!may("SELECT k FROM by_w", "of_base"));
    for masked in ["w = 'a'", "l CONTAINS 1"] {
        let statement = format!("SELECT k FROM by_v WHERE {masked} ALLOW FILTERING");
        assert!(!may(&statement, "of_base"), "{statement}");
    }
}
