//! Indexes with tokenizing analyzers. The expected rows are those of Cassandra 5.0.9.

use crate::support::{TestDb, run_script};
use quorate_cluster::Level;

const TABLE: &str = "CREATE TABLE t (k int, c int, v text, tags set<text>, PRIMARY KEY (k, c))";

fn index(column: &str, analyzer: &str, options: &str) -> String {
    format!(
        "CREATE CUSTOM INDEX ON t ({column}) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = \
         {{'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.{analyzer}Analyzer'{options}}}"
    )
}

#[test]
fn like_matches_delimited_tokens() {
    let mut db = TestDb::with(&[TABLE, &index("v", "Delimiter", ", 'delimiter': '░'")]);
    run_script(
        &mut db,
        "INSERT INTO t (k, c, v) VALUES (1, 1, '░error░error=500░')
         INSERT INTO t (k, c, v) VALUES (1, 2, '░errors░path=/a%20b░')
         SELECT c FROM t WHERE v LIKE 'error' => 1
         SELECT count(*) FROM t WHERE v LIKE 'error%' => 2
         SELECT c FROM t WHERE v LIKE 'path=/a%20b' => 2
         SELECT count(*) FROM t WHERE v LIKE 'errors░error=500' => 2
         SELECT count(*) FROM t WHERE v LIKE 'ERROR' => 0
         UPDATE t SET v = 'other' WHERE k = 1 AND c = 1
         SELECT count(*) FROM t WHERE v LIKE 'error' => 0
         SELECT c FROM t WHERE v = 'other' ALLOW FILTERING => 1",
    );
    assert!(
        db.error("SELECT c FROM t WHERE v = 'other'")
            .contains("ALLOW FILTERING")
    );
}

#[test]
fn like_matches_stems_and_skips_stop_words() {
    let options = ", 'tokenization_enable_stemming': 'true', 'tokenization_skip_stop_words': 'true', \
                   'tokenization_normalize_lowercase': 'true', 'tokenization_locale': 'en', 'mode': 'CONTAINS'";
    run_script(
        &mut TestDb::with(&[TABLE, &index("v", "Standard", options)]),
        "INSERT INTO t (k, c, v) VALUES (1, 1, 'They argued about Distributed systems.')
         INSERT INTO t (k, c, v) VALUES (1, 2, 'The distribution of tea')
         SELECT c FROM t WHERE v LIKE 'ARGUING' => 1
         SELECT count(*) FROM t WHERE v LIKE 'distributing' => 2
         SELECT c FROM t WHERE v LIKE 'the tea' => 2
         SELECT count(*) FROM t WHERE v LIKE 'the' => 0
         SELECT c FROM t WHERE v LIKE '%yste%' => 1",
    );
}

#[test]
fn standard_analyzer_keeps_case_by_default() {
    run_script(
        &mut TestDb::with(&[
            TABLE,
            &index("v", "Standard", ", 'case_sensitive': 'false'"),
        ]),
        "INSERT INTO t (k, c, v) VALUES (1, 1, 'Green tea')
         SELECT c FROM t WHERE v LIKE 'Green' => 1
         SELECT count(*) FROM t WHERE v LIKE 'green' => 0",
    );
}

#[test]
fn invalid_analyzer_options_are_rejected() {
    let mut db = TestDb::with(&[TABLE]);
    let klingon = ", 'tokenization_enable_stemming': 'true', 'tokenization_locale': 'tlh'";
    for (statement, expected) in [
        (
            index("v", "Delimiter", ", 'delimiter': ', '"),
            "single character",
        ),
        (
            index("v", "Standard", klingon),
            "supported languages are en,",
        ),
        (index("tags", "Standard", ""), "not to collections"),
        (index("c", "Standard", ""), "only to text values"),
        (
            index("v", "NonTokenizing", ", 'delimiter': ','"),
            "only to DelimiterAnalyzer",
        ),
    ] {
        let error = db.error(&statement);
        assert!(error.contains(expected), "{error}");
    }
    db.metadata.level = Level(3);
    assert!(
        db.error(&index("v", "Standard", ""))
            .contains("require format level 4")
    );
}
