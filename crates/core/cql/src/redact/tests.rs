//! Examples of redaction. `printer/tests.rs` checks generated statements.

use super::{REDACTED_BYTES_MAX, redact};

/// Checks lines of the form `statement => redacted`, and reports all that differ.
#[track_caller]
fn check(cases: &str) {
    let cases = cases.lines().map(|line| line.split_once(" => ").unwrap());
    let wrong: Vec<_> = cases
        .map(|(text, expected)| (redact(text), expected))
        .filter(|(found, expected)| found.as_deref() != Some(*expected))
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn literals_signs_and_comments_are_removed() {
    check(
        "select * from T /* secret */ where k='it''s' and c>-1.5 limit 3 => SELECT * FROM t WHERE k = ? AND c > ? LIMIT ?
         INSERT INTO t (a, b, c, d, e) VALUES (0xff, true, 1h, nan, -infinity) => INSERT INTO t (a, b, c, d, e) VALUES (?, ?, ?, ?, ?)
         INSERT INTO t JSON $$secret$$ USING TTL 5 => INSERT INTO t JSON ? USING TTL ?
         UPDATE t SET n = n - 1, m['a'] = null WHERE k = :key => UPDATE t SET n = n - ?, m[?] = NULL WHERE k = :key
         DELETE FROM t WHERE k = a50e8400-e29b-41d4-a716-446655440000 => DELETE FROM t WHERE k = ?
         BEGIN TRANSACTION LET a = (SELECT v FROM t WHERE k = 1); IF a.m['x'] > -1 THEN UPDATE t SET v += 2 WHERE k = 3; END IF COMMIT TRANSACTION => BEGIN TRANSACTION LET a = (SELECT v FROM t WHERE k = ?); IF a.m[?] > ? THEN UPDATE t SET v = v + ? WHERE k = ?; END IF COMMIT TRANSACTION
         SETTLE 0xcafe => SETTLE ?",
    );
}

#[test]
fn role_statements_keep_names_and_lose_passwords() {
    check(
        "CREATE ROLE 'app' WITH PASSWORD = 'secret' AND SUPERUSER = true => CREATE ROLE app WITH PASSWORD = ? AND SUPERUSER = true
         ALTER ROLE app WITH HASHED PASSWORD = 'secret' => ALTER ROLE app WITH HASHED PASSWORD = ?
         ADD IDENTITY 'jwt:team' TO ROLE app => ADD IDENTITY 'jwt:team' TO ROLE 'app'
         CREATE USER app WITH PASSWORD 'secret' => CREATE USER 'app' WITH PASSWORD ?
         EXPLAIN ALTER USER app WITH PASSWORD 'secret' => EXPLAIN ALTER USER ? WITH PASSWORD ?",
    );
}

#[test]
fn repeated_items_appear_once() {
    check(
        "SELECT * FROM t WHERE k IN (1, -2, ?) AND (a, b) IN ((1, 2), (3, 4)) => SELECT * FROM t WHERE k IN (?) AND (a, b) IN ((?, ?))
         UPDATE t SET m = {1: [1, 2], 2: [3]}, u = {a: 1, b: 1}, l = [] WHERE k = 1 => UPDATE t SET m = {?: [?]}, u = {a: ?, b: ?}, l = [] WHERE k = ?
         BEGIN BATCH DELETE a, b FROM t WHERE k = 1; DELETE a, b FROM t WHERE k = 2; DELETE FROM u WHERE k = 1; APPLY BATCH => BEGIN BATCH DELETE a, b FROM t WHERE k = ?; DELETE FROM u WHERE k = ?; APPLY BATCH",
    );
    let long = format!("DELETE FROM t WHERE k IN ({}1)", "1, ".repeat(5_000));
    assert_eq!(redact(&long).unwrap(), "DELETE FROM t WHERE k IN (?)");
}

#[test]
fn text_that_does_not_parse_has_no_redacted_form() {
    assert_eq!(redact("CREATE ROLE app WITH PASSWORD = secret"), None);
    assert_eq!(redact("SELECT * FROM t WHERE k = 'secret"), None);
}

#[test]
fn names_are_escaped_and_cut() {
    assert_eq!(
        redact("SELECT \"a\n\u{1b}\u{202e}\" FROM t").unwrap(),
        r#"SELECT "a\n\u{1b}\u{202e}" FROM t"#
    );
    let cut = redact(&format!("SELECT \"{}\" FROM t", "é".repeat(5_000))).unwrap();
    assert!(cut.len() <= REDACTED_BYTES_MAX, "RDC2");
    assert!(cut.ends_with("é..."), "{cut}");
}

#[test]
fn debug_output_of_a_statement_hides_passwords() {
    for start in [
        "CREATE ROLE r WITH PASSWORD =",
        "ALTER ROLE r WITH HASHED PASSWORD =",
        "CREATE USER r WITH PASSWORD",
        "ALTER USER r WITH HASHED PASSWORD",
    ] {
        let statement = crate::parse_statement(&format!("{start} 'sesame'")).unwrap();
        assert!(!format!("{statement:?}").contains("sesame"), "{start}");
    }
}
