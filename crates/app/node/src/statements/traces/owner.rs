//! The owner of a trace, which is the role that sent the request.
//!
//! A trace contains the statement's literals, so other roles need a grant to read it. The owner is recorded in the
//! trace's `parameters`, where the node that answers a query finds it in the rows of any other node.

use quorate_cluster::{Login, Metadata, Resource, TableSchema};
use quorate_data::{CellState, PartitionData, Row};
use quorate_system::TraceView;
use quorate_types::Permission;
use quorate_value::parts;

/// The key of the owner in `parameters`.
pub(super) const PARAMETER: &str = "role";

/// A role's name and the epoch that created it, so that a later role of the same name owns nothing.
pub(super) struct Owner(pub(super) String);

impl Owner {
    pub(super) fn of(login: &Login) -> Self {
        Self(format!("{} (epoch {})", login.role, login.created.0))
    }

    /// Returns the only owner whose traces `login` may read from `table`, or `None` if it may read all traces.
    pub(super) fn required(
        table: &TableSchema,
        metadata: &Metadata,
        login: Option<&Login>,
    ) -> Option<Self> {
        let login = login?;
        let resource = Resource::table(&table.keyspace, &table.name);
        (!metadata
            .roles
            .is_granted(&login.role, Permission::Select, &resource))
        .then(|| Self::of(login))
    }

    pub(super) fn owns(&self, trace: &TraceView) -> bool {
        trace.parameters.get(PARAMETER) == Some(&self.0)
    }

    /// Like [`Self::owns`], for a partition of the table `sessions`.
    pub(super) fn owns_session(&self, sessions: &TableSchema, session: &PartitionData) -> bool {
        recorded_owner(sessions, session).is_some_and(|owner| owner == self.0.as_bytes())
    }
}

fn recorded_owner(sessions: &TableSchema, session: &PartitionData) -> Option<Vec<u8>> {
    let column = sessions.column("parameters")?;
    let row = Row::decode_shared(&session.entries.last()?.fragment).ok()?;
    // A system table has a whole map in one cell.
    let cell = row.cells.iter().find(|cell| cell.column == column.id)?;
    let CellState::Live(map) = &cell.state else {
        return None;
    };
    parts(&column.cql_type, map)
        .ok()?
        .chunks(2)
        .find_map(|entry| match entry {
            [(_, Some(key)), (_, Some(owner))] if *key == PARAMETER.as_bytes() => {
                Some(owner.to_vec())
            }
            _ => None,
        })
}
