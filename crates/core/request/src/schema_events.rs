//! Decides which metadata changes drivers are told about.

use crate::{SchemaChange, SchemaChangeKind, SchemaTarget};
use quorate_cluster::{Change, RoutineKind, RoutineName};
use quorate_types::Epoch;

impl SchemaChange {
    /// Returns the event for a change that the metadata of `epoch` contains, if drivers receive one.
    pub fn of(change: &Change, epoch: Epoch) -> Option<Self> {
        let (change, keyspace, target) = event_of(change)?;
        Some(Self {
            change,
            keyspace: keyspace.to_owned(),
            target,
            epoch,
        })
    }
}

fn event_of(change: &Change) -> Option<(SchemaChangeKind, &str, SchemaTarget)> {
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
