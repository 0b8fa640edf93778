//! The statements that read and write rows.
//!
//! `$t` is the table. `$a` and `$b` restrict `k` to the cell's partitions, and `$k` is the key of the first. Each
//! partition begins with the rows 0 and 1, in which `v` is 0.

use super::{Effect, Form, Statement, Tables};
use crate::operation::Repetition::Idempotent;

const WRITE: Statement = Statement {
    name: "",
    cql: "",
    tables: Tables::WithoutCounters,
    form: Form::Write,
    effect: Effect::Number,
    repetition: crate::operation::Repetition::NewRequest,
};
const IDEMPOTENT: Statement = Statement {
    repetition: Idempotent,
    ..WRITE
};
const CONDITIONAL: Statement = Statement {
    form: Form::Conditional,
    ..WRITE
};
const COUNTER: Statement = Statement {
    tables: Tables::Counter,
    form: Form::WriteWithoutAny,
    ..WRITE
};
const TRANSACTION: Statement = Statement {
    tables: Tables::Transactional,
    form: Form::WriteWithoutAny,
    ..WRITE
};

pub(super) const STATEMENTS: &[Statement] = &[
    Statement {
        name: "select",
        cql: "SELECT v FROM $t WHERE $a",
        tables: Tables::All,
        form: Form::Read,
        ..WRITE
    },
    Statement {
        name: "select_two_partitions",
        cql: "SELECT v FROM $t WHERE $ab AND c = 0",
        tables: Tables::All,
        form: Form::ReadWithoutSerial,
        ..WRITE
    },
    Statement {
        name: "insert",
        cql: "INSERT INTO $t (k, c, v) VALUES ('$k', 2, 1)",
        effect: Effect::NewRow,
        ..IDEMPOTENT
    },
    Statement {
        name: "update",
        cql: "UPDATE $t SET v = 1 WHERE $a AND c = 0",
        ..IDEMPOTENT
    },
    Statement {
        name: "update_using_timeout",
        cql: "UPDATE $t USING TIMEOUT 1h SET v = 1 WHERE $a AND c = 0",
        ..IDEMPOTENT
    },
    Statement {
        name: "append",
        cql: "UPDATE $t SET l = l + [1] WHERE $a AND c = 0",
        effect: Effect::Element,
        ..WRITE
    },
    Statement {
        name: "delete_cell",
        cql: "DELETE v FROM $t WHERE $a AND c = 0",
        effect: Effect::Deleted(&[0]),
        ..IDEMPOTENT
    },
    Statement {
        name: "delete_row",
        cql: "DELETE FROM $t WHERE $a AND c = 0",
        tables: Tables::All,
        effect: Effect::Deleted(&[0]),
        ..IDEMPOTENT
    },
    Statement {
        name: "delete_range",
        cql: "DELETE FROM $t WHERE $a AND c < 2",
        effect: Effect::Deleted(&[0, 1]),
        ..IDEMPOTENT
    },
    Statement {
        name: "delete_partition",
        cql: "DELETE FROM $t WHERE $a",
        tables: Tables::All,
        effect: Effect::Deleted(&[0, 1]),
        ..IDEMPOTENT
    },
    Statement {
        name: "logged_batch",
        cql: "BEGIN BATCH UPDATE $t SET l = l + [1], v = 1 WHERE $a AND c = 0; \
              UPDATE $t SET l = l + [1], v = 1 WHERE $b AND c = 0; APPLY BATCH",
        effect: Effect::Element,
        ..WRITE
    },
    Statement {
        name: "unlogged_batch",
        cql: "BEGIN UNLOGGED BATCH UPDATE $t SET l = l + [1] WHERE $a AND c = 0; \
              UPDATE $t SET l = l + [1] WHERE $b AND c = 0; APPLY BATCH",
        effect: Effect::Element,
        ..WRITE
    },
    Statement {
        name: "violating_batch",
        cql: "BEGIN UNLOGGED BATCH UPDATE $t SET v = 1 WHERE $a AND c = 0; \
              UPDATE $t SET v = -1 WHERE $b AND c = 0; APPLY BATCH",
        tables: Tables::Constrained,
        form: Form::Refused,
        ..WRITE
    },
    Statement {
        name: "lwt_insert",
        cql: "INSERT INTO $t (k, c, v) VALUES ('$k', 2, 1) IF NOT EXISTS",
        effect: Effect::NewRow,
        ..CONDITIONAL
    },
    Statement {
        name: "lwt_append",
        cql: "UPDATE $t SET l = l + [1] WHERE $a AND c = 0 IF v = 0",
        effect: Effect::Element,
        ..CONDITIONAL
    },
    Statement {
        name: "lwt_delete",
        cql: "DELETE FROM $t WHERE $a AND c = 0 IF EXISTS",
        effect: Effect::Deleted(&[0]),
        ..CONDITIONAL
    },
    Statement {
        name: "lwt_batch",
        cql: "BEGIN BATCH UPDATE $t SET v = 1 WHERE $a AND c = 1 IF v = 0; \
              UPDATE $t SET v = 1 WHERE $a AND c = 0; APPLY BATCH",
        ..CONDITIONAL
    },
    Statement {
        name: "false_condition",
        cql: "UPDATE $t SET v = 1 WHERE $a AND c = 0 IF v = 7",
        tables: Tables::Modes,
        ..CONDITIONAL
    },
    Statement {
        name: "lwt_and_settle",
        cql: "UPDATE $t SET l = l + [1] WHERE $a AND c = 0 IF v = 0",
        tables: Tables::Modes,
        form: Form::Settled,
        effect: Effect::Element,
        ..WRITE
    },
    Statement {
        name: "explain",
        cql: "EXPLAIN UPDATE $t SET v = 1 WHERE $a AND c = 0",
        tables: Tables::Modes,
        form: Form::Explained,
        ..WRITE
    },
    Statement {
        name: "explain_consistency",
        cql: "EXPLAIN CONSISTENCY UPDATE $t SET l = l + [1] WHERE $a AND c = 0",
        tables: Tables::Modes,
        effect: Effect::Element,
        ..WRITE
    },
    Statement {
        name: "increment",
        cql: "UPDATE $t SET v = v + 1 WHERE $a AND c = 0",
        ..COUNTER
    },
    Statement {
        name: "increment_batch",
        cql: "BEGIN COUNTER BATCH UPDATE $t SET v = v + 1 WHERE $a AND c = 0; \
              UPDATE $t SET v = v + 1 WHERE $b AND c = 0; APPLY BATCH",
        ..COUNTER
    },
    Statement {
        name: "transaction_read",
        cql: "BEGIN TRANSACTION SELECT v FROM $t WHERE $a; COMMIT TRANSACTION",
        form: Form::ReadWithoutSerial,
        ..TRANSACTION
    },
    Statement {
        name: "transaction_increment",
        cql: "BEGIN TRANSACTION UPDATE $t SET v += 1 WHERE $a AND c = 0; COMMIT TRANSACTION",
        ..TRANSACTION
    },
    Statement {
        name: "transaction_transfer",
        cql: "BEGIN TRANSACTION LET x = (SELECT v FROM $t WHERE $a AND c = 0); SELECT x.v; IF x.v >= 0 THEN \
              UPDATE $t SET v += 1 WHERE $a AND c = 0; UPDATE $t SET v += 1 WHERE $b AND c = 0; \
              END IF COMMIT TRANSACTION",
        ..TRANSACTION
    },
    Statement {
        name: "transaction_to_missing_row",
        cql: "BEGIN TRANSACTION UPDATE $t SET v += 1 WHERE $a AND c = 0; \
              UPDATE $t SET v += 1 WHERE $a AND c = 5; COMMIT TRANSACTION",
        form: Form::AddsToMissingRow,
        ..TRANSACTION
    },
    Statement {
        name: "transaction_delete",
        cql: "BEGIN TRANSACTION DELETE FROM $t WHERE $a; COMMIT TRANSACTION",
        effect: Effect::Deleted(&[0, 1]),
        ..TRANSACTION
    },
];
