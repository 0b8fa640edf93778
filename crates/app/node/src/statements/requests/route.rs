//! Classifies a request by its plans: the path that executes it, and what its reports and `EXPLAIN` say about that.

use super::Request;
use crate::metrics::Operation;
use quorate_cluster::{TableSchema, TransactionalMode};
use quorate_lwt::accept::transactional_level;
use quorate_query::{Plan, RowPlan, Target};
use quorate_types::{ConsistencyLevel, RequestError, TableId};

/// The path that executes the statements of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// A `SELECT`, or writes that go directly to the replicas.
    Plain,
    /// An LWT, whether or not its table is transactional.
    Conditional,
    /// `BEGIN TRANSACTION`, or writes without conditions to transactional tables.
    Transaction,
}

impl Route {
    /// Returns the route of one statement, or of the statements of a protocol-level batch. Statements that cannot form
    /// one request are refused later, when the route binds them.
    #[inline]
    pub(super) fn of<'p>(plans: impl IntoIterator<Item = &'p RowPlan>) -> Self {
        let mut route = Self::Plain;
        for plan in plans {
            if plan.is_conditional() {
                return Self::Conditional;
            }
            if plan.runs_as_transaction() {
                route = Self::Transaction;
            }
        }
        route
    }
}

pub(super) fn only_reads(plan: &RowPlan) -> bool {
    match plan {
        RowPlan::Select(_) => true,
        RowPlan::Transaction(transaction) => !transaction.writes(),
        RowPlan::Modify(_) | RowPlan::Batch(_) => false,
    }
}

/// Returns whether the error messages of a statement need not be those of Cassandra, which has no transactions.
pub(super) fn has_own_messages(plan: &RowPlan) -> bool {
    plan.runs_as_transaction()
}

/// Returns the kind of request under which the metrics count a statement.
pub(super) fn operation_of(plan: &Plan) -> Operation {
    match plan {
        Plan::Rows(rows) if rows.is_conditional() => Operation::Conditional,
        Plan::Rows(RowPlan::Transaction(_)) => Operation::Transaction,
        Plan::Rows(RowPlan::Select(_)) => Operation::Read,
        Plan::Rows(RowPlan::Modify(_) | RowPlan::Batch(_)) | Plan::Load { .. } => Operation::Write,
        _ => Operation::Other,
    }
}

/// Returns the first table of a statement.
pub(super) fn table_of(plan: &Plan) -> Option<TableId> {
    match plan {
        Plan::Rows(RowPlan::Select(select)) => Some(select.table().id),
        Plan::Rows(RowPlan::Modify(modify)) => Some(modify.table().id),
        Plan::Rows(RowPlan::Batch(batch)) => batch.tables().next().map(|table| table.id),
        Plan::Rows(RowPlan::Transaction(plan)) => plan.tables().next().map(|table| table.id),
        Plan::Load { table, .. } => Some(table.id),
        _ => None,
    }
}

/// Returns the level at which a statement would read or write a target, if its coordinator is in `datacenter`.
pub(super) fn level_for(
    request: &Request<'_>,
    plan: &RowPlan,
    table: &TableSchema,
    target: &Target,
    datacenter: &str,
) -> ConsistencyLevel {
    let (is_read, is_transaction) = (only_reads(plan), plan.runs_as_transaction());
    let is_full = table.options.transactional_mode == TransactionalMode::Full;
    match target {
        _ if is_transaction && !is_read => {
            transactional_level(request.level, &request.metadata, [table.id], datacenter)
        }
        Target::Range(_) => request.level,
        _ if is_transaction || is_full && is_read => ConsistencyLevel::Serial,
        _ => request.level,
    }
}

/// Returns whether a serial read can cover all partitions of a target.
pub(super) fn has_one_snapshot(table: &TableSchema, target: &Target) -> bool {
    table.is_transactional() && matches!(target, Target::Tokens(_))
}

/// Returns the error for an idempotency key on a route that cannot recognize another attempt.
pub(super) fn key_not_supported() -> RequestError {
    RequestError::Invalid(
        "An idempotency key (operation ID) can be used only with an LWT or with a \
         request that consists only of counter increments and decrements, or with a \
         write to a transactional table"
            .to_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::Route;
    use crate::testing::with_nodes;

    const WRITE: &str = "UPDATE ks.plain SET v = 1 WHERE k = 1";
    const WRITE_IF: &str = "UPDATE ks.plain SET v = 1 WHERE k = 1 IF v = 0";
    const SERIAL_WRITE: &str = "UPDATE ks.strict SET v = 1 WHERE k = 1";
    const SERIAL_WRITE_IF: &str = "UPDATE ks.strict SET v = 1 WHERE k = 1 IF v = 0";

    /// Writes, and their route as a protocol-level batch, as a BATCH statement, and alone if there is only one.
    const WRITES: &[(&[&str], Route)] = &[
        (&[WRITE], Route::Plain),
        (&[WRITE, WRITE], Route::Plain),
        (&[WRITE_IF], Route::Conditional),
        (&[WRITE, WRITE_IF], Route::Conditional),
        (&[WRITE_IF, WRITE], Route::Conditional),
        (&[SERIAL_WRITE], Route::Transaction),
        (&[SERIAL_WRITE, SERIAL_WRITE], Route::Transaction),
        (&[SERIAL_WRITE_IF], Route::Conditional),
        (&[SERIAL_WRITE, SERIAL_WRITE_IF], Route::Conditional),
    ];

    /// Requests that have only one form.
    const OTHERS: &[(&[&str], Route)] = &[
        (&[], Route::Plain),
        (&["SELECT v FROM ks.plain WHERE k = 1"], Route::Plain),
        (&["SELECT v FROM ks.strict WHERE k = 1"], Route::Plain),
        (
            &["BEGIN TRANSACTION SELECT v FROM ks.strict WHERE k = 1; COMMIT TRANSACTION"],
            Route::Transaction,
        ),
        (
            &["BEGIN TRANSACTION UPDATE ks.strict SET v = 1 WHERE k = 1; COMMIT TRANSACTION"],
            Route::Transaction,
        ),
        // The plain path would write to a transactional table without Paxos. The transaction refuses the mixture.
        (&[WRITE, SERIAL_WRITE], Route::Transaction),
        (&[SERIAL_WRITE, WRITE], Route::Transaction),
    ];

    #[test]
    fn statements_have_the_same_route_in_every_form() {
        with_nodes(1, async |cluster| {
            cluster.finalize();
            for text in [
                "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
                "CREATE TABLE ks.plain (k int PRIMARY KEY, v int)",
                "CREATE TABLE ks.strict (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'",
            ] {
                cluster.publish(&cluster.changed(text));
            }
            let metadata = cluster.node(1).current_metadata();
            let route_of = |texts: &[&str]| {
                let plans: Vec<_> = texts
                    .iter()
                    .map(|text| quorate_query::prepare(text, &metadata, None).unwrap().plan)
                    .collect();
                Route::of(plans.iter().map(|plan| plan.rows().unwrap()))
            };
            for &(texts, expected) in WRITES.iter().chain(OTHERS) {
                assert_eq!(route_of(texts), expected, "{texts:?}");
            }
            for &(texts, expected) in WRITES {
                let batch = format!("BEGIN BATCH {}; APPLY BATCH", texts.join("; "));
                assert_eq!(route_of(&[batch.as_str()]), expected, "{batch}");
            }
        });
    }
}
