//! Tests counter updates and the statements that counter tables reject.

use crate::support::{TestDb, run_script};

const N: &str =
    "CREATE TABLE n (k int, c int, a counter, b counter, s counter static, PRIMARY KEY (k, c))";

#[test]
fn counters_are_incremented_and_decremented() {
    let mut db = TestDb::with(&[N]);
    run_script(
        &mut db,
        "UPDATE n SET a = a + 5, s = s + 1 WHERE k = 1 AND c = 1
         UPDATE n SET a -= 2, b = b - 3 WHERE k = 1 AND c = 1
         SELECT * FROM n => 1 1 1 3 -3
         BEGIN COUNTER BATCH UPDATE n SET a = a + 1 WHERE k = 1 AND c = 1; UPDATE n SET a = a + 1 WHERE k = 1 AND c = 1; UPDATE n SET a = a + 7 WHERE k = 2 AND c = 1; APPLY BATCH
         SELECT a FROM n WHERE k IN (1, 2) => 5 / 7
         SELECT sum(a), b + 1 FROM n WHERE k = 1 => 5 -2
         SELECT k FROM n WHERE b = -3 ALLOW FILTERING => 1
         DELETE b FROM n WHERE k = 1 AND c = 1
         SELECT a, b FROM n WHERE k = 1 => 5 null
         UPDATE n SET b = b + 1 WHERE k = 1 AND c = 1
         SELECT b FROM n WHERE k = 1 => 1
         DELETE FROM n WHERE k = 1
         SELECT * FROM n WHERE k = 1 =>",
    );
}

#[test]
fn invalid_counter_statements_are_rejected() {
    let mut db = TestDb::with(&[N, "CREATE TABLE v (k int PRIMARY KEY, v int)"]);
    let add = "UPDATE n SET a = a + 1 WHERE k = 1 AND c = 1";
    let insert = "INSERT INTO v (k, v) VALUES (1, 1)";
    for (statement, message) in [
        (
            "INSERT INTO n (k, c, a) VALUES (1, 1, 1)",
            "INSERT statements are not allowed on counter tables, use UPDATE instead",
        ),
        (
            "UPDATE n SET a = 5 WHERE k = 1 AND c = 1",
            "Cannot set the value of counter column a (counters can only be incremented/decremented, not set)",
        ),
        (
            "UPDATE n SET a = a + null WHERE k = 1 AND c = 1",
            "Invalid null value for counter increment/decrement",
        ),
        (
            "UPDATE n SET a = a - -9223372036854775808 WHERE k = 1 AND c = 1",
            "The negation of -9223372036854775808 overflows supported counter precision (signed 8 bytes integer)",
        ),
        (
            "UPDATE n USING TIMESTAMP 5 SET a = a + 1 WHERE k = 1 AND c = 1",
            "Cannot provide custom timestamp for counter updates",
        ),
        (
            "UPDATE n USING TTL 5 SET a = a + 1 WHERE k = 1 AND c = 1",
            "Cannot provide custom TTL for counter updates",
        ),
        (
            "DELETE a FROM n USING TIMESTAMP 5 WHERE k = 1 AND c = 1",
            "Cannot provide custom timestamp for counter updates",
        ),
        (
            "UPDATE v SET v = v + 1 WHERE k = 1",
            "Invalid operation (v = v + 1) for non counter column v",
        ),
        (
            &format!("BEGIN BATCH {add}; APPLY BATCH"),
            "Cannot include a counter statement in a logged batch",
        ),
        (
            &format!("BEGIN UNLOGGED BATCH {add}; {insert}; APPLY BATCH"),
            "Counter and non-counter mutations cannot exist in the same batch",
        ),
        (
            &format!("BEGIN COUNTER BATCH {add}; {insert}; APPLY BATCH"),
            "Cannot include non-counter statement in a counter batch",
        ),
        (
            &format!("BEGIN UNLOGGED BATCH USING TIMESTAMP 5 {add}; APPLY BATCH"),
            "Cannot provide custom timestamp for a BATCH containing counters",
        ),
    ] {
        assert_eq!(db.error(statement), message, "{statement}");
    }
}
