//! Schema changes. (Roles: `access.rs`.)

use super::{Executor, Request};
use crate::World;
use crate::context::world::random_bytes;
use crate::statements::access::authored;
use quorate_cluster::{Change, RoutineKind, RoutineName, Transformation};
use quorate_query::SchemaPlan;
use quorate_request::{Outcome, Response, SchemaChange, SchemaChangeKind, SchemaTarget};
use quorate_types::RequestError;

impl<W: World> Executor<W> {
    /// Commits a schema statement as an entry of the metadata log.
    pub(super) async fn change_schema(
        &self,
        request: &Request<'_>,
        plan: &SchemaPlan,
    ) -> Result<Response, RequestError> {
        self.check_routine(request, plan).await?;
        let id = uuid::Builder::from_random_bytes(random_bytes(self.world())).into_uuid();
        let transformation = plan.transformation(id, self.world().unix_micros());
        let moves_rows = matches!(
            &transformation,
            Transformation::Schema(quorate_cluster::SchemaChange::AlterKeyspace {
                replication: Some(_),
                ..
            })
        );
        if moves_rows {
            self.movements().check_replication(&transformation)?;
        }
        let (change, metadata) = self
            .metadata_service()
            .commit(authored(request.options, transformation))
            .await?;
        let mut warnings = metadata.warnings(&change);
        warnings.extend(plan.warning().map(str::to_owned));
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
