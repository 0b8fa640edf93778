//! Schema changes. (Roles: `access.rs`.)

use super::Request;
use super::calls::FunctionCalls;
use super::guardrails::Guardrails;
use super::prepare::StatementPlanner;
use super::snapshot_check::SnapshotCheck;
use crate::World;
use crate::context::NodeContext;
use crate::context::world::random_bytes;
use crate::membership::metadata_log::MetadataService;
use crate::services::movement::MovementService;
use crate::statements::access::{authored, change_failure};
use futures_util::future::select;
use quorate_cluster::SchemaChange::{AlterKeyspace, AlterTable};
use quorate_cluster::{Change, Metadata, PolicyChange, Transformation, consistency_warnings};
use quorate_query::SchemaPlan;
use quorate_request::{Outcome, Response, SchemaChange};
use quorate_types::{Epoch, RequestError, TableId};
use std::pin::pin;
use std::sync::Arc;

/// Executes the statements that change the schema.
pub(super) struct SchemaChanger<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    movements: Arc<MovementService<W>>,
    planner: Arc<StatementPlanner<W>>,
    calls: Arc<FunctionCalls<W>>,
    guardrails: Arc<Guardrails<W>>,
    snapshots: Arc<SnapshotCheck<W>>,
}

impl<W: World> SchemaChanger<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        movements: &Arc<MovementService<W>>,
        planner: &Arc<StatementPlanner<W>>,
        calls: &Arc<FunctionCalls<W>>,
        guardrails: &Arc<Guardrails<W>>,
        snapshots: &Arc<SnapshotCheck<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            movements: movements.clone(),
            planner: planner.clone(),
            calls: calls.clone(),
            guardrails: guardrails.clone(),
            snapshots: snapshots.clone(),
        })
    }

    /// Commits a schema statement as an entry of the metadata log.
    pub(super) async fn change_schema(
        &self,
        request: &Request<'_>,
        plan: &SchemaPlan,
    ) -> Result<Response, RequestError> {
        self.calls.check_routine(request, plan).await?;
        if plan.has_patterns() {
            let account = self.planner.planning_account(None, request.started);
            self.metadata_service
                .patterns
                .check(plan.clone(), Arc::clone(&request.metadata), account)
                .await?;
        }
        let id = uuid::Builder::from_random_bytes(random_bytes(&self.context.world)).into_uuid();
        let mut transformation = plan.transformation(id, self.context.clock.unix_micros());
        request.metadata.spell_out_factors(&mut transformation);
        if let Some(login) = &request.options.login
            && plan.is_dry_run(&request.metadata, &login.role)
        {
            request
                .metadata
                .preview(&transformation)
                .map_err(quorate_query::refused)?;
            return Ok(Outcome::Void.into());
        }
        let mut warnings = self.guardrails.check_schema(request, &transformation)?;
        let consistency_of = match &transformation {
            Transformation::Schema(AlterTable {
                keyspace,
                table,
                change,
                ..
            }) if change.sets_policy() => Some((keyspace.clone(), table.clone())),
            _ => None,
        };
        let replication_of = match &transformation {
            Transformation::Schema(AlterKeyspace {
                name,
                replication: Some(_),
                ..
            }) => Some(name.clone()),
            _ => None,
        };
        if consistency_of.is_some() || replication_of.is_some() {
            self.movements.check_replication(&transformation)?;
        }
        let (mut change, mut metadata) = self
            .metadata_service
            .commit(authored(request.options, transformation))
            .await
            .map_err(|error| change_failure(error, &request.recorder))?;
        // A repeated statement changes nothing, but gets the same answer as the first.
        if let Some((keyspace, name)) = consistency_of
            && let Ok(id) = metadata.table(&keyspace, &name).map(|table| table.id)
        {
            let movement = metadata.movement.as_ref().map(|movement| movement.id);
            if metadata.queue.has_table(id) {
                change = Change::TableAltered { keyspace, name, id };
            } else if let Some(movement) = movement
                && metadata.topology().has_policy_movement(id)
            {
                change = Change::TableAltered { keyspace, name, id };
                metadata = self.await_consistency(request, id, movement).await?;
            }
        }
        if let Some(name) = replication_of
            && let Ok(keyspace) = metadata.keyspace(&name)
            && metadata.queue.latest_replication(
                &metadata.keyspaces,
                metadata.movement.as_ref(),
                &name,
            ) != Some(&keyspace.replication)
        {
            change = Change::KeyspaceAltered(name);
        }
        warnings.extend(metadata.warnings(&change));
        warnings.extend(
            consistency_warnings(&request.metadata, &metadata, &change).unwrap_or_default(),
        );
        warnings.extend(plan.warning().map(str::to_owned));
        warnings.extend(match &change {
            Change::KeyspaceDropped { name, .. } => {
                self.snapshots.snapshot_warning(request, name, "").await
            }
            Change::TableDropped { keyspace, name, .. } => {
                self.snapshots
                    .snapshot_warning(request, keyspace, name)
                    .await
            }
            _ => None,
        });
        let outcome =
            SchemaChange::of(&change, metadata.epoch).map_or(Outcome::Void, Outcome::SchemaChange);
        Ok(Response {
            warnings,
            ..Response::from(outcome)
        })
    }

    /// Waits briefly for the movement that changes a table's consistency option, because a small table is repaired
    /// quickly. Returns the newest metadata.
    async fn await_consistency(
        &self,
        request: &Request<'_>,
        table: TableId,
        movement: Epoch,
    ) -> Result<Arc<Metadata>, RequestError> {
        let timeout = request
            .deadline(self.context.config.write_timeout)
            .remaining(self.context.now())
            / 2;
        let change = PolicyChange { table, movement };
        let ended = async {
            let mut seen = self.context.changes.last();
            while change.is_running(&self.context.current_metadata()) {
                seen = self.context.changes.after(seen).await;
            }
        };
        select(pin!(ended), pin!(self.context.world.sleep(timeout))).await;
        let metadata = self.context.current_metadata();
        match change.abort_message(&metadata) {
            Some(message) => Err(RequestError::Invalid(message)),
            None => Ok(metadata),
        }
    }
}
