//! Tests of readable syntax errors. Those of unknown names use a real node, because they depend on its messages.

use super::*;
use proptest::prelude::*;

fn explained(cql: &str) -> String {
    let error = RequestError::Syntax(String::new());
    diagnose(&error, cql, &ClusterView::default(), None).render(cql, 1)
}

#[test]
fn caret_is_under_the_error_despite_tabs_and_wide_characters() {
    assert_eq!(
        explained("SELECT\n\t\"東京\" FORM t"),
        "SyntaxException: unexpected \"FORM\"; expected AS, FROM or \",\"\n\
         Line 2:  \"東京\" FORM t\n                ^^^^\n\
         Hint: Did you mean FROM?"
    );
}

#[test]
fn explanation_of_the_server_replaces_the_hint_of_unavailable() {
    let error = RequestError::Unavailable {
        level: quorate_client::ConsistencyLevel::EachQuorum,
        required: 2,
        alive: 1,
        datacenter: None,
    };
    let view = ClusterView::default();
    let mut diagnosis = diagnose(&error, "TRUNCATE t", &view, None);
    diagnosis.add_cause(&error, Some("Start node 3."), &view);
    let text = diagnosis.render("TRUNCATE t", 1);
    assert!(text.ends_with("alive: 1)\nStart node 3."), "{text}");
}

#[test]
fn long_line_is_shortened_around_the_error() {
    let columns = "a, ".repeat(500);
    let text = explained(&format!("SELECT {columns} b c, {columns} d FROM t"));
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[1].len() < 80, "{text}");
    assert_eq!(lines[1].find('c'), lines[2].find('^'));
}

#[test]
fn common_mistakes_get_a_hint() {
    for (cql, hint) in [
        ("SELEC * FROM t", "mean SELECT?"),
        ("CONSISTANCY ONE", "mean CONSISTENCY?"),
        ("DELETE FORM t WHERE a = 1", "mean FROM?"),
        ("CREATE OR REPLCE FUNCTION f", "mean REPLACE?"),
        ("SELECT * FROM t WHERE a = ada", "single quotes"),
        ("SELECT * FROM t WHERE a = \"ada\"", "single quotes"),
        ("SELECT a, FROM t", "Remove the comma"),
        ("SELECT * FROM order", "write \"order\""),
        (
            "SELECT * FROM",
            "end of the statement; expected a table name\n",
        ),
        ("USE shop\nSELECT * FROM t", "semicolon"),
        ("SELECT * FROM a LEFT JOIN b", "no joins"),
        ("SELECT * FROM t WHERE a = 1 OR a = 2", "IN ("),
        ("SELECT * FROM t WHERE a IN (SELECT b FROM u)", "subqueries"),
        (
            "BEGIN TRANSACTION LET a = (SELECT * FROM t WHERE k = 1); IF a.v > 1 OR a.v < 0 THEN",
            "no OR or ELSE",
        ),
        ("CREATE DATABASE shop", "KEYSPACE"),
        ("CREATE TABLE t (a varchar(20))", "no length"),
        ("CREATE TABLE t (a int UNIQUE)", "constraints"),
        ("ALTER TABLE t ADD COLUMN a int", "Omit"),
        ("INSERT INTO t VALUES (1)", "List the columns"),
        ("INSERT INTO t (a) VALUES (1), (2)", "one row"),
        ("SELECT now()", "system.local"),
        ("BEGIN", "BEGIN BATCH"),
        ("ROLLBACK", "HELP TRANSACTION"),
        ("BEGIN TRANSACTION; SELECT a.v; COMMIT", "one statement"),
        ("DELETE FROM t", "TRUNCATE"),
    ] {
        let text = explained(cql);
        assert!(text.contains(hint), "{text}");
    }
}

#[test]
fn passwords_are_not_quoted() {
    for cql in [
        "CREATE ROLE a WITH PASSWORD = sesame",
        "CREATE ROLE a WITH PASSWORD = 'sesame' LOGIN = true",
        "ALTER USER a WITH PASWORD 'sesame'",
        "CREATE USER a IDENTIFIED BY 'sesame'",
    ] {
        assert!(!explained(cql).contains("sesame"), "{cql}");
    }
}

proptest! {
    #[test]
    fn any_text_can_be_explained_and_completed(
        cql in r#"(SELECT |CREATE TABLE |ALTER TABLE t WITH )(FROM |FORM |t |é|東|[,.(){}:='"\n\\]|--|/\*){0,8}"#
    ) {
        prop_assert!(!explained(&cql).contains("K_"));
        crate::complete::complete(&cql, cql.len(), &ClusterView::default(), None);
    }
}
