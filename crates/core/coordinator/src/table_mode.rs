//! Keeps plain writes away from tables whose writes run through Paxos.

use quorate_cluster::{Metadata, TableSchema};
use quorate_data::Mutation;
use quorate_types::RequestError;

/// Returns the error for a request that was planned under another transactional mode, and has written nothing. The
/// executor plans such a statement again.
#[cold]
pub fn mode_has_changed(table: &TableSchema) -> RequestError {
    RequestError::Overloaded(format!(
        "the transactional_mode of table {} changed during the request; retry",
        table.full_name()
    ))
}

/// Returns whether a mode has changed since a request was `planned`, and its `error` proves that nothing was written.
pub fn may_plan_again(error: &RequestError, planned: &Metadata, current: &Metadata) -> bool {
    let has_no_effect = matches!(
        error,
        RequestError::Overloaded(_)
            | RequestError::ConditionalTimeout {
                is_applied: false,
                ..
            }
    );
    has_no_effect && current.transactions.periods != planned.transactions.periods
}

/// Rejects a new plain write to a transactional table, which would bypass the locks.
///
/// # Errors
/// The error of [`mode_has_changed`].
#[inline]
pub fn check_mode(metadata: &Metadata, mutation: &Mutation) -> Result<(), RequestError> {
    if !metadata.transactions.is_used {
        return Ok(());
    }
    match metadata.table_by_id(mutation.table) {
        Some(table) if table.is_transactional() && !mutation.has_paxos_state() => {
            Err(mode_has_changed(table))
        }
        _ => Ok(()),
    }
}
