//! Tests secondary indexes: valid definitions, queries that need no ALLOW FILTERING, text matching and vector
//! search.

use crate::support::{TestDb, run_script};

const TABLE: &str = "CREATE TABLE t (a int, b int, c int, d int, s int STATIC, v int, w text, \
    tags set<text>, m map<text, int>, f frozen<list<int>>, e vector<float, 2>, PRIMARY KEY ((a, b), c, d))";

fn db() -> TestDb {
    let mut db = TestDb::with(&[TABLE]);
    run_script(
        &mut db,
        "INSERT INTO t (a, b, c, d, s, v, w, tags, m, f, e) VALUES (1, 1, 1, 1, 7, 1, 'Ärger', {'Rot'}, {'x': 1}, [1], [1, 0])
         INSERT INTO t (a, b, c, d, v, w, tags, m, f, e) VALUES (1, 1, 2, 2, 2, 'arg', {'blau'}, {'x': 2}, [2], [1, 1])
         INSERT INTO t (a, b, c, d, v, w, e) VALUES (1, 2, 2, 3, 3, 'Berg', [0, 1])
         INSERT INTO t (a, b, s) VALUES (2, 2, 7)",
    );
    db
}

/// Asserts that statements fail. Each line is a statement, `=>`, and a part of its error message.
#[track_caller]
fn assert_rejected(db: &mut TestDb, lines: &str) {
    for line in lines.lines() {
        let (statement, expected) = line.split_once(" => ").unwrap();
        let error = db.error(statement.trim());
        assert!(error.contains(expected), "{statement}: {error}");
    }
}

#[test]
fn plain_index_serves_one_equality_without_allow_filtering() {
    let mut db = db();
    for target in [
        "v",
        "d",
        "b",
        "s",
        "tags",
        "keys(m)",
        "entries(m)",
        "full(f)",
    ] {
        db.ok(&format!("CREATE INDEX ON t ({target})"));
    }
    for differs in [false, true] {
        db.differs = differs;
        run_script(
            &mut db,
            "SELECT d FROM t WHERE v = 2 => 2
             SELECT d FROM t WHERE a = 1 AND b = 1 AND c > 1 AND v = 2 => 2
             SELECT v FROM t WHERE d = 3 => 3
             SELECT count(*) FROM t WHERE b = 2 => 2
             SELECT count(*) FROM t WHERE s = 7 => 3
             SELECT count(*) FROM t WHERE v > 1 ALLOW FILTERING => 2
             SELECT DISTINCT a, b FROM t WHERE s = 7 AND a = 1 ALLOW FILTERING => 1 1
             SELECT d FROM t WHERE tags CONTAINS 'Rot' => 1
             SELECT d FROM t WHERE m CONTAINS KEY 'x' => 1 / 2
             SELECT d FROM t WHERE m['x'] = 2 => 2
             SELECT d FROM t WHERE f = [1] => 1",
        );
    }
    assert_rejected(
        &mut db,
        "SELECT * FROM t WHERE v > 1 => ALLOW FILTERING
         SELECT * FROM t WHERE v = 1 AND d = 1 => ALLOW FILTERING
         SELECT * FROM t WHERE v = 1 AND c = 1 => ALLOW FILTERING
         SELECT * FROM t WHERE a = 1 AND b = 1 AND c > 1 AND d = 2 => ALLOW FILTERING
         SELECT * FROM t WHERE m CONTAINS 1 => ALLOW FILTERING
         SELECT * FROM t WHERE tags NOT CONTAINS 'x' => ALLOW FILTERING
         SELECT * FROM t WHERE a = 1 AND b = 1 AND v = 1 ORDER BY c DESC => ORDER BY with 2ndary indexes
         ALTER TABLE t DROP v => Cannot drop column v because it has dependent secondary indexes (t_v_idx)
         ALTER TABLE t RENAME d TO x => Can't rename column d because",
    );
    db.ok("DROP INDEX t_v_idx");
    assert_rejected(&mut db, "SELECT * FROM t WHERE v = 1 => ALLOW FILTERING");
}

#[test]
fn custom_indexes_serve_ranges_patterns_and_multiple_restrictions() {
    let mut db = db();
    let folded = "WITH OPTIONS = {'case_sensitive': false, 'ascii': true}";
    run_script(
        &mut db,
        &format!(
            "CREATE INDEX ON t (v) USING 'sai'
             CREATE CUSTOM INDEX ON t (c) USING 'StorageAttachedIndex'
             CREATE INDEX ON t (w) USING 'sai' {folded}
             CREATE INDEX ON t (tags) USING 'sai' {folded}
             SELECT d FROM t WHERE v > 1 AND c = 2 AND w IN ('BERG', 'x') => 3
             SELECT d FROM t WHERE w = 'ARGER' => 1
             SELECT d FROM t WHERE w LIKE 'Är%' => 1 / 2
             SELECT d FROM t WHERE w LIKE '%RG' AND v <= 2 => 2
             SELECT d FROM t WHERE tags CONTAINS 'röt' => 1
             SELECT d FROM t WHERE tags NOT CONTAINS 'röt' AND c < 2 ALLOW FILTERING =>"
        ),
    );
    assert_rejected(
        &mut db,
        "SELECT * FROM t WHERE v > 1 AND s = 7 => ALLOW FILTERING
         SELECT * FROM t WHERE w LIKE '%' => LIKE value can't be empty
         SELECT * FROM t WHERE v LIKE 1 => LIKE restriction is only supported",
    );
}

#[test]
fn like_filters_without_an_index() {
    let mut db = db();
    run_script(
        &mut db,
        "SELECT d FROM t WHERE w LIKE '%rge%' ALLOW FILTERING => 1",
    );
}

#[test]
fn invalid_index_definitions_are_rejected() {
    let mut db = db();
    db.ok("CREATE INDEX one ON t (v)");
    db.ok("CREATE INDEX IF NOT EXISTS other ON t (v)");
    db.ok("DROP INDEX IF EXISTS other");
    assert_rejected(
        &mut db,
        "CREATE INDEX one ON t (w) => Index 'one' already exists
         CREATE INDEX ON t (v) => Index t_v_idx is a duplicate of existing index one
         CREATE INDEX ON t (x) => Column 'x' doesn't exist
         CREATE INDEX ON t (f) => must be fully indexed
         CREATE INDEX ON t (keys(tags)) => with non-map type
         CREATE INDEX ON t (values(w)) => Non-collection columns only support simple indexes
         CREATE INDEX ON t (v, w) => Only CUSTOM indexes support multiple columns
         CREATE CUSTOM INDEX ON t (w) => requires specifiying the index class
         CREATE INDEX ON t (w) USING 'lucene' => use 'sai'
         CREATE INDEX ON t (w) USING 'sai' WITH OPTIONS = {'stem': 'en'} => [stem] are not understood
         CREATE INDEX ON t (w) USING 'sai' WITH OPTIONS = {'ascii': 'maybe'} => valid values are true, false
         CREATE INDEX ON t (s) USING 'sai' WITH OPTIONS = {'ascii': true} => applies only to text values
         CREATE INDEX ON t (w) USING 'sai' WITH OPTIONS = {'similarity_function': 'cosine'} => applies only to vectors
         DROP INDEX other => Index 'ks.other' doesn't exist",
    );
}

#[test]
fn indexes_are_described_and_survive_metadata_encoding() {
    let mut db = db();
    let statements = [
        "CREATE INDEX keys ON ks.t (keys(m));",
        "CREATE CUSTOM INDEX words ON ks.t (w) USING 'sai' WITH OPTIONS = {'ascii': 'true'};",
    ];
    for statement in statements {
        db.ok(statement);
        assert!(db.rows("DESCRIBE TABLE t").ends_with(statement));
        assert!(db.rows("DESCRIBE KEYSPACE").ends_with(statement));
    }
    assert!(db.rows("DESCRIBE INDEX words").ends_with(statements[1]));
    db.ok("ALTER TABLE t ADD more int");
    let decoded = quorate_cluster::Metadata::decode(&db.metadata.encode()).unwrap();
    assert_eq!(decoded, db.metadata);
    assert_eq!(decoded.table("ks", "t").unwrap().indexes.len(), 2);
}

#[test]
fn ann_query_returns_nearest_rows_first() {
    let mut db = db();
    let search = "SELECT d FROM t ORDER BY e ANN OF [1, 0] LIMIT 2";
    assert_rejected(
        &mut db,
        &format!("{search} => requires the column to be indexed"),
    );
    run_script(
        &mut db,
        "CREATE INDEX ON t (e) USING 'sai'
         CREATE INDEX ON t (v) USING 'sai'
         SELECT d, s FROM t ORDER BY e ANN OF [0.1, 1] LIMIT 9 => 3 null / 2 7 / 1 7
         SELECT d FROM t ORDER BY e ANN OF [1, 0] LIMIT 2 => 1 / 2
         SELECT d FROM t WHERE v > 1 ORDER BY e ANN OF [1, 0] LIMIT 2 => 2 / 3
         SELECT d FROM t WHERE a = 1 AND b = 1 ORDER BY e ANN OF [0, 1] LIMIT 9 => 2 / 1
         SELECT d FROM t WHERE d < 3 ORDER BY e ANN OF [0, 1] LIMIT 1 ALLOW FILTERING => 2",
    );
    run_script(
            &mut db,
            "SELECT d FROM t WHERE a IN (1, 2) AND b IN (1, 2) ORDER BY e ANN OF [0.4, 1] LIMIT 2 => 3 / 2
         SELECT d, s FROM t WHERE a = 1 AND b IN (1, 2) ORDER BY e ANN OF [0.5, 1] LIMIT 3 => 2 7 / 3 null / 1 7
         SELECT d FROM t WHERE a = 1 AND b IN () ORDER BY e ANN OF [0, 1] LIMIT 2 =>
         SELECT d FROM t WHERE v NOT IN (1) ORDER BY e ANN OF [1, 0] LIMIT 1 ALLOW FILTERING => 2
         SELECT d FROM t WHERE s = 7 AND f CONTAINS 1 ORDER BY e ANN OF [0, 1] LIMIT 1 ALLOW FILTERING => 1
         SELECT d FROM t WHERE tags NOT CONTAINS 'blau' ORDER BY e ANN OF [1, 0.9] LIMIT 2 ALLOW FILTERING => 1 / 3",
        );
    // A serial read that needs two replies would see two versions of the partition.
    db.reply_rows = 1;
    assert_rejected(&mut db, &format!("{search} => this many rows atomically"));
    assert_rejected(
        &mut db,
        "SELECT d FROM t ORDER BY e ANN OF [1, 0] => must have a limit
         SELECT d FROM t ORDER BY e ANN OF [1, 0] LIMIT 1001 => not greater than 1000
         SELECT d FROM t ORDER BY e ANN OF [0, 0] LIMIT 1 => Zero vectors
         SELECT d FROM t ORDER BY e ANN OF [NaN, 0] LIMIT 1 => finite numbers
         SELECT d FROM t ORDER BY e ANN OF [1, 0] DESC LIMIT 1 => Descending
         SELECT d FROM t ORDER BY f ANN OF [1] LIMIT 1 => float vector
         SELECT count(*) FROM t ORDER BY e ANN OF [1, 0] LIMIT 1 => aggregation
         SELECT d FROM t WHERE e = [1, 0] => ALLOW FILTERING",
    );
}
