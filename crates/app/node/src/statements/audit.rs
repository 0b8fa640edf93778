//! Decides which statements the audit log records, and builds their records.

use quorate_cluster::{Metadata, Resource};
use quorate_diagnostics::audit::{AuditLog, AuditPolicy, AuditRecord, Category, PendingRecord};
use quorate_diagnostics::logs::abbreviate;
use quorate_query::{Plan, Prepared, RowPlan};
use quorate_request::{Options, TraceParent};
use quorate_types::RequestError;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// Longer names are truncated. A statement can name a keyspace or table that does not exist.
const NAME_BYTES_MAX: usize = 512;

/// The audit records of a request in progress. It is one null pointer unless the request is audited.
#[derive(Default)]
pub(crate) struct RequestAudit(Option<Box<Records>>);

#[derive(Default)]
struct Records {
    /// The records by text and resources, so that a batch has one for each distinct statement.
    pending: BTreeMap<(Option<String>, BTreeSet<String>), Option<PendingRecord>>,
    /// The record of a `LIST` statement, whose permissions are checked only when it runs.
    if_denied: Option<(AuditLog, AuditRecord)>,
}

/// A planned statement, with the request that contains it.
#[derive(Clone, Copy)]
pub(super) struct AuditedStatement<'a> {
    pub(super) options: &'a Options,
    pub(super) prepared: &'a Prepared,
    pub(super) text: &'a str,
    pub(super) keyspace: Option<&'a str>,
}

impl RequestAudit {
    /// Reserves the record of an authorized statement, if it needs one.
    ///
    /// # Errors
    /// If the audit log is full, and the statement must not run.
    pub(super) fn begin(
        &mut self,
        metadata: &Metadata,
        log: &AuditLog,
        statement: AuditedStatement<'_>,
    ) -> Result<(), RequestError> {
        let plan = &statement.prepared.plan;
        if category_of(plan) != Category::Data
            || reads_password_hashes(plan)
            || has_audited_role(metadata, statement.options, log.policy())
            || uses_audited_table(metadata, plan, log.policy())
        {
            let record = statement.record();
            let key = (record.text.clone(), record.resources.clone());
            if let Entry::Vacant(entry) = self.0.get_or_insert_default().pending.entry(key) {
                entry.insert(log.begin(record)?);
            }
        } else if matches!(plan, Plan::MetadataQuery(_)) {
            self.0.get_or_insert_default().if_denied = Some((log.clone(), statement.record()));
        }
        Ok(())
    }

    /// Queues the records with the request's outcome.
    #[inline]
    pub(crate) fn finish(&mut self, error: Option<&RequestError>) {
        if self.0.is_some() {
            self.write(error);
        }
    }

    #[cold]
    fn write(&mut self, error: Option<&RequestError>) {
        let Some(records) = self.0.take() else {
            return;
        };
        let Records { pending, if_denied } = *records;
        for mut pending in pending.into_values().flatten() {
            pending.record.set_outcome(error);
        }
        if let (Some((log, record)), Some(RequestError::Unauthorized(_))) = (if_denied, error) {
            log.note(record, error);
        }
    }
}

impl AuditedStatement<'_> {
    pub(super) fn record(self) -> AuditRecord {
        let (options, prepared) = (self.options, self.prepared);
        let permissions = prepared.plan.required_permissions();
        let resources = permissions
            .iter()
            .map(|(_, resource)| abbreviate(&resource.path(), NAME_BYTES_MAX));
        AuditRecord {
            category: category_of(&prepared.plan),
            operation: prepared.kind,
            role: options.login.as_ref().map(|login| login.role.to_string()),
            client: options.client,
            resources: resources.collect(),
            keyspace: self.keyspace.map(|name| abbreviate(name, NAME_BYTES_MAX)),
            text: Some(prepared.redacted(self.text).to_string()),
            trace_id: options.traceparent.as_deref().map(TraceParent::trace_id),
            ..AuditRecord::default()
        }
    }
}

const fn category_of(plan: &Plan) -> Category {
    match plan {
        Plan::Schema(_) | Plan::Truncate { .. } => Category::Schema,
        Plan::Roles(_) => Category::Role,
        Plan::Rows(_)
        | Plan::ExplainConsistency(_)
        | Plan::Explain(_)
        | Plan::Load { .. }
        | Plan::Settle { .. }
        | Plan::MetadataQuery(_)
        | Plan::Use(_) => Category::Data,
    }
}

/// Any read of the table counts, because a filter can test the hashes without selecting them.
fn reads_password_hashes(plan: &Plan) -> bool {
    matches!(
        plan.rows(),
        Some(RowPlan::Select(select)) if select.table().keyspace == "system_auth" && select.table().name == "roles"
    )
}

/// Returns whether the request's role is an audited one or, directly or not, a member of one.
fn has_audited_role(metadata: &Metadata, options: &Options, policy: &AuditPolicy) -> bool {
    !policy.roles.is_empty()
        && options.login.as_ref().is_some_and(|login| {
            let roles = metadata.roles.roles_of(&login.role);
            roles.iter().any(|role| policy.roles.contains(&role.name))
        })
}

/// Uses the plan's permissions, so that reading a materialized view counts as reading its base table.
fn uses_audited_table(metadata: &Metadata, plan: &Plan, policy: &AuditPolicy) -> bool {
    !policy.tables.is_empty()
        && plan.required_permissions().iter().any(|(_, resource)| {
            matches!(resource, Resource::Table { keyspace, name } if is_audited(metadata, policy, keyspace, name))
        })
}

/// A restored copy is audited if any of its originals would be.
fn is_audited(metadata: &Metadata, policy: &AuditPolicy, keyspace: &str, name: &str) -> bool {
    policy.covers(keyspace, name)
        || metadata
            .protection
            .origins_of(&metadata.keyspaces, keyspace, name)
            .into_iter()
            .flatten()
            .any(|(keyspace, name)| policy.covers(keyspace, name))
}
