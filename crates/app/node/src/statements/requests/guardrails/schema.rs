//! The guardrails of schema changes and TRUNCATE. They are checked against the coordinator's metadata, so concurrent
//! statements can exceed a threshold together.

use super::{Checks, Guardrails};
use crate::World;
use crate::statements::requests::Request;
use quorate_cluster::{
    Change, Guardrail, ReplicationStrategy, SchemaChange, TableChange, Transformation, ViewChange,
};
use quorate_types::RequestError;

impl<W: World> Guardrails<W> {
    /// Checks a schema change, and returns its warnings.
    pub(in crate::statements::requests) fn check_schema(
        &self,
        request: &Request<'_>,
        transformation: &Transformation,
    ) -> Result<Vec<String>, RequestError> {
        let mut warnings = Vec::new();
        if self.context.live.has_guardrails() {
            self.checks(request, &mut warnings).schema(transformation)?;
        }
        Ok(warnings)
    }

    /// Checks that TRUNCATE is allowed, and returns its warnings.
    pub(in crate::statements::requests) fn check_truncate(
        &self,
        request: &Request<'_>,
    ) -> Result<Vec<String>, RequestError> {
        let mut warnings = Vec::new();
        self.checks(request, &mut warnings)
            .not_allowed(Guardrail::DropTruncateTable, "TRUNCATE")?;
        Ok(warnings)
    }
}

impl<W: World> Checks<'_, W> {
    fn not_allowed(&mut self, switch: Guardrail, statement: &str) -> Result<(), RequestError> {
        self.check(switch, 0, || format!("{statement} is not allowed"))
    }

    fn schema(&mut self, transformation: &Transformation) -> Result<(), RequestError> {
        match transformation {
            Transformation::Schema(SchemaChange::DropTable { .. }) => {
                self.not_allowed(Guardrail::DropTruncateTable, "DROP TABLE")
            }
            Transformation::Schema(SchemaChange::DropKeyspace { .. }) => {
                self.not_allowed(Guardrail::DropKeyspace, "DROP KEYSPACE")
            }
            Transformation::Schema(
                SchemaChange::CreateKeyspace { .. }
                | SchemaChange::AlterKeyspace {
                    replication: Some(_),
                    ..
                }
                | SchemaChange::CreateTable { .. }
                | SchemaChange::AlterTable {
                    change: TableChange::AddColumns { .. },
                    ..
                },
            )
            | Transformation::View(ViewChange::Create { .. }) => {
                self.resulting_schema(transformation)
            }
            _ => Ok(()),
        }
    }

    fn resulting_schema(&mut self, transformation: &Transformation) -> Result<(), RequestError> {
        // The metadata log reports the error of an invalid statement.
        let Ok((after, change)) = self.request.metadata.apply(transformation) else {
            return Ok(());
        };
        if matches!(change, Change::TableCreated { .. }) {
            // No statement has created the log tables explicitly.
            let all = after
                .keyspaces
                .values()
                .flat_map(|keyspace| keyspace.tables.values());
            let tables = after.keyspaces.directory().table_count()
                - all.filter(|table| table.id.is_feed_log()).count();
            self.check(Guardrail::Tables, tables as u64, || {
                format!("the statement results in {tables} tables and views")
            })?;
        }
        match change {
            Change::TableCreated { keyspace, name, id }
            | Change::TableAltered { keyspace, name, id } => {
                let columns = after
                    .table_by_id(id)
                    .map_or(0, |table| table.columns().len());
                self.check(Guardrail::Columns, columns as u64, || {
                    format!("the statement gives {keyspace}.{name} {columns} columns")
                })
            }
            Change::KeyspaceCreated(name) | Change::KeyspaceAltered(name) => {
                let factor = after
                    .queue
                    .latest_replication(&after.keyspaces, after.movement.as_ref(), &name)
                    .map_or(0, lowest_factor);
                self.check(Guardrail::Replication, factor.into(), || {
                    format!("the statement gives keyspace {name} a replication factor of {factor}")
                })
            }
            _ => Ok(()),
        }
    }
}

/// Returns the lowest replication factor among the datacenters that have replicas.
fn lowest_factor(strategy: &ReplicationStrategy) -> u32 {
    match strategy {
        ReplicationStrategy::NetworkTopology { factors } => factors
            .values()
            .copied()
            .filter(|factor| *factor > 0)
            .min()
            .unwrap_or(0),
        _ => strategy.total_factor(),
    }
}
