//! The windows that adapt the import to the load of either cluster. `--concurrency` bounds them all.

use quorate_limiter::{Limiter, Limits};
use std::time::Duration;

/// The number of rows in a full request. A node compiles a request without a pause, so larger ones delay its clients.
pub(crate) const REQUEST_ROWS: usize = 512;
/// The number of rows of one page that are read from the target at once.
pub(crate) const READS_PER_PAGE: usize = 16;

/// The latency of reads is kept well below the default timeouts of both clusters.
const READS: Limits = Limits {
    min: 1,
    initial: 8,
    max: 8,
    target: Duration::from_secs(2),
    target_max: Duration::from_secs(8),
    follows_distance: true,
    growth_interval: Duration::from_secs(2),
};

/// The queues of the requests of one run.
pub(crate) struct Windows {
    /// Counts the pages that scans read from the source.
    pub(crate) source_reads: Limiter,
    /// Counts requests.
    pub(crate) target_reads: Limiter,
    /// Counts rows.
    pub(crate) target_writes: Limiter,
}

impl Windows {
    pub(crate) fn new(concurrency: u16, retry_for: Duration) -> Self {
        let concurrency = u64::from(concurrency);
        let source_reads = Limits {
            max: concurrency,
            ..READS
        };
        let target_reads = Limits {
            max: concurrency * READS_PER_PAGE as u64,
            ..READS
        };
        // A node's default write timeout is 2 s.
        let target_writes = Limits {
            min: 1,
            initial: REQUEST_ROWS as u64,
            max: concurrency * REQUEST_ROWS as u64,
            target: Duration::from_millis(750),
            target_max: Duration::from_millis(1_500),
            follows_distance: true,
            growth_interval: Duration::from_millis(750),
        };
        Self {
            source_reads: Limiter::new(source_reads, retry_for),
            target_reads: Limiter::new(target_reads, retry_for),
            target_writes: Limiter::new(target_writes, retry_for),
        }
    }
}
