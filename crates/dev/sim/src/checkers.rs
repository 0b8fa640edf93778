//! Checkers for the guarantees that every history must satisfy, one per module.
//!
//! A write that was not acknowledged may take effect at any time or never. Only a write that was rejected
//! before any work was done counts as absent. Versions are compared in last-write-wins order (timestamp, then
//! deletion over value, then the greater value), never by wall clocks.

mod lww;

pub mod availability;
pub mod counters_add_up;
pub(crate) mod feeds;
pub mod linearizable;
pub mod metadata_log_agreement;
pub mod monotonic_quorum_reads;
pub mod no_early_acknowledgement;
pub mod no_hidden_match;
pub mod no_invented_value;
pub mod no_lost_acknowledged_write;
pub mod no_lost_schema_change;
pub mod no_resurrected_delete;
pub mod no_stale_quorum_read;
pub mod no_wrong_match;
pub mod only_replicas_hold;
pub mod receipts;
pub mod replicas_equal_after_healing;
pub mod restores_are_complete;
pub mod stored_hints_arrive;
pub mod strictly_serializable;
pub mod transactions_are_whole;
pub mod transactions_keep_invariants;
pub mod truncations_are_final;
pub mod views_follow_their_base;
pub mod watermarks_hold;

#[cfg(test)]
mod samples;

use crate::history::History;
use lww::Timeline;
use quorate_data::{Limits, ReadBudget, ReadCommand, ReadPurpose, ReadTarget, Slice};
use quorate_types::{Epoch, NowInSeconds, TableId, TokenRange};
use std::fmt;
use std::time::Duration;

/// A violated guarantee.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The name of the guarantee.
    pub guarantee: &'static str,
    /// A description of the evidence.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.guarantee, self.what)
    }
}

/// Returns the first few violations of a guarantee. One mistake usually shows in many later reads.
fn violations(guarantee: &'static str, found: impl IntoIterator<Item = String>) -> Vec<Violation> {
    found
        .into_iter()
        .take(3)
        .map(|what| Violation { guarantee, what })
        .collect()
}

/// Runs every checker that needs only the history.
pub fn check_history(history: &History) -> Vec<Violation> {
    let timeline = Timeline::of(history);
    let mut violations = Vec::new();
    violations.extend(no_invented_value::check(history, &timeline));
    violations.extend(no_early_acknowledgement::check(history));
    violations.extend(no_lost_acknowledged_write::check(history, &timeline));
    violations.extend(no_resurrected_delete::check(history, &timeline));
    violations.extend(no_stale_quorum_read::check(history, &timeline));
    violations.extend(monotonic_quorum_reads::check(history, &timeline));
    violations.extend(no_wrong_match::check(history));
    violations.extend(no_hidden_match::check(history, &timeline));
    violations.extend(counters_add_up::check(history));
    violations.extend(linearizable::check(history));
    violations.extend(strictly_serializable::check(&history.transactions));
    violations.extend(transactions_are_whole::check(&history.transactions));
    violations.extend(transactions_keep_invariants::check(&history.transactions));
    violations.extend(truncations_are_final::check(history));
    violations.extend(restores_are_complete::check(history));
    violations.extend(views_follow_their_base::check(history));
    violations.extend(metadata_log_agreement::check(&history.metadata));
    violations.extend(no_lost_schema_change::check(history));
    violations
}

/// Returns a command that reads a whole table, except for purgeable tombstones.
pub(crate) fn full_scan(table: TableId, now: u32, gc_grace: Duration) -> ReadCommand {
    ReadCommand {
        choice: None,
        table,
        epoch: Epoch::NONE,
        now: NowInSeconds(now),
        // Some replicas have already purged tombstones that others still have.
        purge_before_secs: now.saturating_sub(gc_grace.as_secs() as u32),
        target: ReadTarget::Range(TokenRange::FULL),
        slices: vec![Slice::everything()],
        reversed: false,
        purpose: ReadPurpose::Maintenance,
        limits: Limits {
            rows: u32::MAX,
            rows_per_partition: u32::MAX,
            reply_bytes: ReadBudget::MAX,
            tombstones: u32::MAX,
        },
        after: None,
        cells: None,
        omitted_rows_max: 0,
    }
}
