//! The error type of the admin commands.

use quorate_cluster::Missing;
use quorate_engine::EngineError;
use quorate_node::BackupError;
use quorate_types::RequestError;
use quorate_value::InvalidValue;
use tonic::{Code, Status};

/// The reason why an admin command failed.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The named keyspace does not exist.
    #[error("keyspace {0} does not exist")]
    UnknownKeyspace(String),
    /// A command for all tables of a keyspace found none.
    #[error("keyspace {0} does not exist or has no tables")]
    NoTables(String),
    /// The named table does not exist.
    #[error("table {keyspace}.{table} does not exist")]
    UnknownTable {
        /// The keyspace in the request.
        keyspace: String,
        /// The table in the request.
        table: String,
    },
    /// A schema lookup failed.
    #[error(transparent)]
    Missing(#[from] Missing),
    /// A topology request is empty.
    #[error("the request does not specify a change")]
    NoChange,
    /// A host id has the wrong length.
    #[error("invalid host ID: expected a UUID of 16 bytes")]
    InvalidHostId,
    /// A partition key has the wrong number of components.
    #[error("invalid partition key: expected {expected} components separated by ':', got {found}")]
    KeyComponents {
        /// The number of partition key columns.
        expected: usize,
        /// The number of components in the request.
        found: usize,
    },
    /// A partition key is not valid for the types of its columns.
    #[error(transparent)]
    InvalidKey(#[from] InvalidValue),
    /// The state of the cluster does not allow the change, or it could not be committed.
    #[error(transparent)]
    Rejected(#[from] RequestError),
    /// The job never existed, or has left the history.
    #[error("job {0} does not exist; `quorate admin job list` shows the recent jobs")]
    UnknownJob(u64),
    /// The snapshot has expired or was dropped.
    #[error("snapshot '{0}' no longer exists")]
    UnknownSnapshot(String),
    /// A restore request has no source.
    #[error("the request does not specify a snapshot or a backup")]
    NoSource,
    /// A table, a new name or an undrop lacks its keyspace.
    #[error("the request does not specify a keyspace")]
    NoKeyspace,
    /// A retention policy cannot be parsed.
    #[error(transparent)]
    InvalidRetention(quorate_backup::InvalidRetention),
    /// A command for a snapshot, backup or job failed.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// A report asks for samples that are older than nodes keep them.
    #[error("the window must be at most 1h, because nodes keep no older samples")]
    WindowTooLong,
    /// A consistency level has an unknown number.
    #[error("unknown consistency level {0}")]
    UnknownLevel(i32),
    /// A hypothetical change is invalid.
    #[error(transparent)]
    InvalidChange(#[from] quorate_predict::InvalidChange),
    /// The name or a parameter of a report is invalid.
    #[error(transparent)]
    InvalidReport(#[from] quorate_diagnostics::QueryError),
    /// The storage engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The process no longer accepts commands.
    #[error("the node is already shutting down")]
    ShuttingDown,
}

impl From<AdminError> for Status {
    fn from(error: AdminError) -> Self {
        let code = match error {
            AdminError::UnknownKeyspace(_)
            | AdminError::NoTables(_)
            | AdminError::UnknownTable { .. }
            | AdminError::UnknownJob(_)
            | AdminError::UnknownSnapshot(_)
            | AdminError::Missing(_)
            | AdminError::Engine(EngineError::UnknownTable(_)) => Code::NotFound,
            AdminError::NoChange
            | AdminError::NoSource
            | AdminError::NoKeyspace
            | AdminError::InvalidRetention(_)
            | AdminError::InvalidHostId
            | AdminError::WindowTooLong
            | AdminError::UnknownLevel(_)
            | AdminError::InvalidChange(_)
            | AdminError::InvalidReport(_)
            | AdminError::KeyComponents { .. }
            | AdminError::InvalidKey(_) => Code::InvalidArgument,
            // Not `Unavailable`, which clients and proxies retry: a job may have started.
            AdminError::Rejected(_) | AdminError::Backup(_) => Code::FailedPrecondition,
            AdminError::Engine(
                EngineError::LogQueueFull | EngineError::Overloaded(_) | EngineError::DiskFull(_),
            ) => Code::ResourceExhausted,
            AdminError::Engine(EngineError::Cancelled) => Code::Aborted,
            AdminError::ShuttingDown | AdminError::Engine(EngineError::Closed) => Code::Unavailable,
            AdminError::Engine(_) => Code::Internal,
        };
        Self::new(code, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fault_of_the_engine_is_an_internal_error() {
        for (error, code) in [
            (EngineError::Overloaded("busy"), Code::ResourceExhausted),
            (EngineError::LogQueueFull, Code::ResourceExhausted),
            (
                EngineError::DiskFull(String::new()),
                Code::ResourceExhausted,
            ),
            (EngineError::Cancelled, Code::Aborted),
            (EngineError::Closed, Code::Unavailable),
            (EngineError::Io(String::new()), Code::Internal),
        ] {
            assert_eq!(Status::from(AdminError::Engine(error)).code(), code);
        }
    }
}
