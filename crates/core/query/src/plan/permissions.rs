//! Authorization of plans: the permissions that a node checks before it executes a statement.

use super::{Plan, RowPlan};
use crate::authorize::{of_table, require};
use quorate_cluster::{Metadata, Resource};
use quorate_types::{Permission, RequestError};

impl Plan {
    /// Checks that the logged-in role `actor` may execute the plan. Permissions for user-defined functions are
    /// checked by [`Prepared::authorize`](crate::Prepared::authorize).
    pub fn authorize(&self, metadata: &Metadata, actor: &str) -> Result<(), RequestError> {
        if !metadata.may_log_in(actor) {
            let message = "You have not logged in".to_owned();
            return Err(RequestError::Unauthorized(message));
        }
        if let Self::Roles(plan) = self {
            return plan.authorize(metadata, actor);
        }
        let needed = self.required_permissions();
        let mut needed = needed.iter();
        needed.try_for_each(|(permission, resource)| {
            require(metadata, actor, *permission, resource)
        })?;
        let rows = match self {
            Self::Explain(explain) => Some(explain.rows()),
            _ => self.rows(),
        };
        match rows {
            Some(RowPlan::Select(select)) => select.authorize_masked(metadata, actor),
            _ => Ok(()),
        }
    }

    /// Returns the permissions required to execute the plan. Role changes have their own rules, which
    /// [`Self::authorize`] applies.
    pub fn required_permissions(&self) -> Vec<(Permission, Resource)> {
        match self {
            Self::Rows(rows) | Self::ExplainConsistency(rows) => rows.required_permissions(),
            Self::Explain(explain) => explain.rows().required_permissions(),
            Self::Schema(schema) => schema.required_permissions(),
            Self::Truncate { table } | Self::Load { table } | Self::Settle { table, .. } => {
                vec![(Permission::Modify, of_table(table))]
            }
            // Role statements do their own checks, LIST filters by role, and the schema is public.
            Self::Roles(_) | Self::MetadataQuery(_) | Self::Use(_) => Vec::new(),
        }
    }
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
        }
    }
}
