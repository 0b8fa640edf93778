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
use quorate_cluster::{
    Change, Metadata, RoutineKind, RoutineName, TableChange, TableConsistency, TransactionalMode,
    Transformation,
};
use quorate_query::SchemaPlan;
use quorate_request::{Outcome, Response, SchemaChange, SchemaChangeKind, SchemaTarget};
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
                change: TableChange::SetOptions(options),
                ..
            }) if options.contains_key(TableConsistency::NAME)
                || options.contains_key(TransactionalMode::NAME) =>
            {
                Some((keyspace.clone(), table.clone()))
            }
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
                && metadata.has_policy_movement(id)
            {
                change = Change::TableAltered { keyspace, name, id };
                metadata = self.await_consistency(request, id, movement).await?;
            }
        }
        if let Some(name) = replication_of
            && let Ok(keyspace) = metadata.keyspace(&name)
            && metadata.latest_replication(&name) != Some(&keyspace.replication)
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
        let outcome = match schema_change(&change) {
            None => Outcome::Void,
            Some((change, keyspace, target)) => {
                let epoch = metadata.epoch;
                Outcome::SchemaChange(SchemaChange {
                    change,
                    keyspace: keyspace.to_owned(),
                    target,
                    epoch,
                })
            }
        };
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
        let is_running = |metadata: &Metadata| {
            // Enabling a mode takes a second movement.
            metadata.transactions.pending_mode(table).is_some()
                && metadata.has_policy_movement(table)
                || metadata
                    .movement
                    .as_ref()
                    .is_some_and(|current| current.id == movement)
        };
        let ended = async {
            let mut seen = self.context.changes.last();
            while is_running(&self.context.current_metadata()) {
                seen = self.context.changes.after(seen).await;
            }
        };
        select(pin!(ended), pin!(self.context.world.sleep(timeout))).await;
        let metadata = self.context.current_metadata();
        if metadata.queue.has_table(table) {
            return Ok(metadata);
        }
        if metadata.transactions.pending_mode(table).is_some()
            && !metadata.has_policy_movement(table)
            && let Some(table) = metadata.table_by_id(table)
        {
            return Err(RequestError::Invalid(table.aborted_mode_message()));
        }
        if metadata.layout.aborted == movement {
            return Err(RequestError::Invalid(
                "The consistency or transactional_mode option was not changed, because its movement was aborted; any other options of the statement were applied"
                    .to_owned(),
            ));
        }
        Ok(metadata)
    }
}

/// Returns the warnings about the consistency option of a created or altered table, even if it is still pending.
fn consistency_warnings(
    before: &Metadata,
    after: &Metadata,
    change: &Change,
) -> Option<Vec<String>> {
    let (Change::TableCreated { keyspace, name, .. } | Change::TableAltered { keyspace, name, .. }) =
        change
    else {
        return None;
    };
    let option_in = |metadata: &Metadata| {
        let table = metadata.table(keyspace, name).ok()?;
        let pending = metadata
            .movement
            .as_ref()
            // The option that applies while a mode is being enabled is not the user's.
            .filter(|_| metadata.transactions.pending_mode(table.id).is_none())
            .and_then(|movement| movement.consistency.get(&table.id));
        let queued = metadata.queue.consistency.get(&table.id);
        Some(*queued.or(pending).unwrap_or(&table.options.consistency))
    };
    let strategy = &after.keyspace(keyspace).ok()?.replication;
    Some(option_in(after)?.warnings(&option_in(before).unwrap_or_default(), strategy))
}

/// Returns the schema change event that clients receive for a change.
fn schema_change(change: &Change) -> Option<(SchemaChangeKind, &str, SchemaTarget)> {
    use SchemaChangeKind::{Created, Dropped, Updated};
    let table = |name: &String| SchemaTarget::Table(name.clone());
    let user_type = |name: &String| SchemaTarget::Type(name.clone());
    let routine =
        |kind: &RoutineKind, name: &RoutineName| SchemaTarget::Routine(*kind, name.clone());
    Some(match change {
        // These changes affect nothing that drivers cache.
        Change::None
        | Change::Nodes
        | Change::Roles
        | Change::TableTruncated { .. }
        | Change::TruncatePrepared(_)
        | Change::TruncateCancelled(_)
        | Change::Backups
        | Change::CaughtUp
        | Change::Settings
        | Change::Drain(_)
        | Change::Feeds
        | Change::JobStarted(_)
        | Change::Restored
        | Change::ViewBuilt => {
            return None;
        }
        Change::KeyspaceCreated(name) => (Created, name, SchemaTarget::Keyspace),
        Change::KeyspaceAltered(name) => (Updated, name, SchemaTarget::Keyspace),
        Change::KeyspaceDropped { name, .. } => (Dropped, name, SchemaTarget::Keyspace),
        Change::TableCreated { keyspace, name, .. } => (Created, keyspace, table(name)),
        Change::TableAltered { keyspace, name, .. } => (Updated, keyspace, table(name)),
        Change::TableDropped { keyspace, name, .. } => (Dropped, keyspace, table(name)),
        Change::RoutineCreated(kind, name) => (Created, &name.keyspace, routine(kind, name)),
        Change::RoutineReplaced(kind, name) => (Updated, &name.keyspace, routine(kind, name)),
        Change::RoutineDropped(kind, name) => (Dropped, &name.keyspace, routine(kind, name)),
        Change::TypeCreated { keyspace, name } => (Created, keyspace, user_type(name)),
        Change::TypeAltered { keyspace, name } => (Updated, keyspace, user_type(name)),
        Change::TypeDropped { keyspace, name } => (Dropped, keyspace, user_type(name)),
    })
}
