//! Authorization of plans: the permissions that a node checks before it executes a statement.

use super::{Plan, RowPlan};
use crate::authorize::{of_table, require};
use crate::read::SelectPlan;
use crate::write::TransactionPlan;
use quorate_cluster::{Metadata, Resource, TableSchema};
use quorate_types::{Permission, RequestError};
use quorate_value::quoted_name;

impl Plan {
    /// Checks that the logged-in role `actor` may execute the plan. Permissions for user-defined functions are
    /// checked by [`Prepared::authorize`](crate::Prepared::authorize).
    pub fn authorize(&self, metadata: &Metadata, actor: &str) -> Result<(), RequestError> {
        if !metadata.roles.may_log_in(actor) {
            let message = "You have not logged in".to_owned();
            return Err(RequestError::Unauthorized(message));
        }
        match self {
            Self::Roles(plan) => return plan.authorize(metadata, actor),
            Self::Schema(plan) if plan.is_dry_run(metadata, actor) => return Ok(()),
            // The ticket of a transaction names its primary partition, which it may only have read.
            Self::Settle { table, .. }
                if table.is_transactional()
                    && require(metadata, actor, Permission::Select, &of_table(table)).is_ok() =>
            {
                return Ok(());
            }
            _ => {}
        }
        let needed = self.required_permissions();
        let mut needed = needed.iter();
        needed.try_for_each(|(permission, resource)| {
            require(metadata, actor, *permission, resource)
        })?;
        let rows = match self {
            Self::Explain(explain) => Some(explain.rows()),
            Self::Load {
                table,
                is_conditional: true,
            } => return authorize_condition(metadata, actor, table),
            _ => self.rows(),
        };
        match rows {
            Some(RowPlan::Select(select)) => select.authorize_masked(metadata, actor),
            Some(RowPlan::Modify(modify)) if modify.is_conditional() => {
                authorize_condition(metadata, actor, modify.table())
            }
            Some(plan @ RowPlan::Batch(batch)) if plan.is_conditional() => batch
                .tables()
                .try_for_each(|table| authorize_condition(metadata, actor, table)),
            Some(RowPlan::Transaction(transaction)) => {
                authorize_masked(metadata, actor, transaction)
            }
            _ => Ok(()),
        }
    }

    /// Returns the permissions required to execute the plan. Role changes, conditions and masks have their own
    /// rules, which [`Self::authorize`] applies.
    pub fn required_permissions(&self) -> Vec<(Permission, Resource)> {
        match self {
            Self::Rows(rows) | Self::ExplainConsistency(rows) => rows.required_permissions(),
            Self::Explain(explain) => explain.rows().required_permissions(),
            Self::Schema(schema) => schema.required_permissions(),
            Self::Truncate { table } | Self::Load { table, .. } | Self::Settle { table, .. } => {
                vec![(Permission::Modify, of_table(table))]
            }
            // Role statements do their own checks, LIST filters by role, and the schema is public.
            Self::Roles(_) | Self::MetadataQuery(_) | Self::Use(_) => Vec::new(),
        }
    }
}

/// Checks that `actor` may read the table of a conditional write, whose result reveals stored values.
fn authorize_condition(
    metadata: &Metadata,
    actor: &str,
    table: &TableSchema,
) -> Result<(), RequestError> {
    metadata.roles.authorize(actor, Permission::Select, &of_table(table)).map_err(|denied| {
        RequestError::Unauthorized(format!(
            "{denied}. A conditional write also reads the row. To allow it, run: GRANT SELECT ON {}.{} TO {}",
            quoted_name(&table.keyspace),
            quoted_name(&table.name),
            quoted_name(actor)
        ))
    })
}

/// Checks that `actor` may use masked columns other than in the result. Conditions, computed values and their errors
/// all reveal the stored values.
fn authorize_masked(
    metadata: &Metadata,
    actor: &str,
    transaction: &TransactionPlan,
) -> Result<(), RequestError> {
    for select in transaction.selects() {
        select.authorize_masked(metadata, actor)?;
    }
    let mut used = transaction.computed_from();
    let denied = used.find(|(table, column)| {
        column.mask.is_some()
            && metadata
                .roles
                .authorize(actor, Permission::Unmask, &of_table(table))
                .is_err()
    });
    denied.map_or(Ok(()), |(table, column)| {
        Err(RequestError::Unauthorized(format!(
            "User {actor} has no UNMASK permission on table {}, cannot use masked column {} in a condition or a computed value",
            table.full_name(),
            column.name
        )))
    })
}

impl RowPlan {
    fn required_permissions(&self) -> Vec<(Permission, Resource)> {
        match self {
            Self::Select(select) => vec![(Permission::Select, of_table(select.table()))],
            Self::Modify(modify) => vec![(Permission::Modify, of_table(modify.table()))],
            Self::Batch(batch) => batch
                .tables()
                .map(|table| (Permission::Modify, of_table(table)))
                .collect(),
            Self::Transaction(transaction) => {
                let read = transaction.selects().map(SelectPlan::table);
                let read = read.chain(transaction.computed_from().map(|(table, _)| table));
                let written = transaction.written_tables();
                let read = read.map(|table| (Permission::Select, of_table(table)));
                read.chain(written.map(|table| (Permission::Modify, of_table(table))))
                    .collect()
            }
        }
    }
}
