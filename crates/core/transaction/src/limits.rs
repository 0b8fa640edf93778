//! The limits of a transaction. A Commit checks its sizes, so that every Finish fits into a mutation.

use quorate_types::RequestError;

/// The maximum size of the rows that a transaction reads.
pub const READ_BYTES_MAX: usize = 4 << 20;
/// The maximum size of its mutations.
const WRITTEN_BYTES_MAX: usize = 1 << 20;
/// The size of a partition's commit records from which further commits wait.
const RECORD_BYTES_MAX: usize = 4 << 20;

/// Returns the limit on a partition's commit records, for a node's maximum size of a mutation.
pub fn record_bytes_max(mutation_bytes_max: usize) -> usize {
    RECORD_BYTES_MAX.min(mutation_bytes_max / 4)
}

/// Checks the total size of a transaction's mutations.
pub fn check_written(bytes: usize, mutation_bytes_max: usize) -> Result<(), RequestError> {
    let limit = WRITTEN_BYTES_MAX.min(mutation_bytes_max / 4);
    if bytes <= limit {
        return Ok(());
    }
    let limit = if limit == WRITTEN_BYTES_MAX {
        "1 MiB".to_owned()
    } else {
        format!("{limit} bytes, a quarter of the maximum size of a mutation")
    };
    Err(RequestError::Invalid(format!(
        "A transaction may write at most {limit}, but this one writes {bytes} bytes; nothing was written. Write large values outside the transaction"
    )))
}

/// Returns the time after which a ballot counts as far in the future, at the time `now_micros`.
pub const fn horizon(now_micros: u64) -> u64 {
    now_micros.saturating_add(60_000_000)
}
