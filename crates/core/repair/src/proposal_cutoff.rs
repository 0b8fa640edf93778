//! Keeps Paxos rounds from writing data that is older than the repair watermark.
//!
//! A repair decides the open proposals, but copies of their rows can outlive it: in the hints of that decision, and in
//! the proposal of a concurrent round. The tombstones that cover those rows may be purged a minute later. By **PF3**,
//! every replica already has the rows, so the copies can be dropped.
//!
//! Releases up to 0.5.0 let a watermark pass an undecided proposal. No replica had applied such a proposal, or the
//! repair would have copied its decision, so it is dropped too.
//!
//! # Invariants
//!
//! * **PF4** Except in a transaction or a feed's log, a leader neither reads nor re-proposes undecided data that
//!   precedes its watermark, and a replica does not apply such data with a later ballot.

use quorate_cluster::Metadata;
use quorate_data::paxos_state::{Accepted, LwtOutcome, proposals_in};
use quorate_data::reconcile::{newest_timestamp, oldest_timestamp};
use quorate_data::{Entry, EntryKind, Mutation, Row};
use quorate_types::{NowInSeconds, ProtocolBug, TableId};
use std::time::Duration;

const SECOND_MICROS: i64 = 1_000_000;

/// The timestamp before which the proposals of a partition must not write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProposalCutoff {
    before_micros: i64,
    /// Whether the table may have unfinished transactions. They write with the timestamp of their commit, however old.
    has_transactions: bool,
}

impl ProposalCutoff {
    /// Returns the cutoff for a partition whose newest watermark is `watermark_secs`, or `None` if there is none.
    pub fn new(
        metadata: &Metadata,
        table: TableId,
        watermark_secs: u32,
        now: NowInSeconds,
        purge_delay: Duration,
    ) -> Option<Self> {
        // The timestamps in a feed's log do not come from ballots.
        if table.is_feed_log() || ProtocolBug::WriteBelowWatermark.is_injected() {
            return None;
        }
        let schema = metadata.table_by_id(table)?;
        // A watermark in the future comes from a wrong clock, and would cover requests that are still running.
        let by_repair = if watermark_secs <= now.0 {
            watermark_secs
        } else {
            0
        };
        // A table can keep a proposal from before it had a single replica. Its grace period may be zero.
        let by_age = metadata.topology().purge_by_age(schema, now).unwrap_or(0);
        let latest = now.0.saturating_sub(purge_delay.as_secs() as u32);
        let secs = by_repair.max(by_age).min(latest);
        (secs > 0).then(|| Self {
            before_micros: i64::from(secs) * SECOND_MICROS,
            has_transactions: schema.is_transactional()
                || metadata.transactions.drain_step(table).is_some(),
        })
    }

    /// Removes the older data from an undecided proposal.
    pub fn trim_undecided(self, proposal: &mut Accepted) {
        if self.spares(proposal) || !has_data_before(&proposal.entries, self.before_micros) {
            return;
        }
        remove_data_before(&mut proposal.entries, self.before_micros);
        if proposal.entries.is_empty() {
            // `SETTLE` would otherwise report a write that no replica has.
            for outcomes in [&mut proposal.evaluated, &mut proposal.reproposed] {
                outcomes.retain(|(id, outcome)| {
                    *outcome == LwtOutcome::Refused || id.micros >= self.before_micros as u64
                });
            }
        }
    }

    /// Returns the mutation of a decided proposal without the older data, or `None` if it needs no change.
    pub fn trim_decided(self, decided: &Mutation) -> Option<Mutation> {
        if !has_data_before(&decided.entries, self.before_micros) {
            return None;
        }
        let proposal = proposals_in(decided).next()?;
        if self.spares(&proposal) {
            return None;
        }
        // The round's own writes are within microseconds of its ballot. They stay however late they arrive, because
        // the replica acknowledges them.
        let ballot_micros = i64::try_from(proposal.ballot.micros).unwrap_or(i64::MAX);
        let before_micros = self.before_micros.min(ballot_micros - SECOND_MICROS);
        let mut trimmed = decided.clone();
        remove_data_before(&mut trimmed.entries, before_micros);
        (trimmed != *decided).then_some(trimmed)
    }

    const fn spares(self, proposal: &Accepted) -> bool {
        self.has_transactions && proposal.transactions.is_some()
    }
}

fn is_data(entry: &Entry) -> bool {
    !matches!(
        EntryKind::of_suffix(&entry.suffix),
        Some(EntryKind::Change | EntryKind::PaxosState)
    )
}

fn is_before(entry: &Entry, micros: i64) -> bool {
    is_data(entry) && oldest_timestamp(&entry.fragment).is_ok_and(|oldest| oldest < micros)
}

fn has_data_before(entries: &[Entry], micros: i64) -> bool {
    entries.iter().any(|entry| is_before(entry, micros))
}

/// Removes the older cells, row markers and tombstones. If no data remains, only the Paxos state is kept.
fn remove_data_before(entries: &mut Vec<Entry>, micros: i64) {
    if !has_data_before(entries, micros) {
        return;
    }
    entries.retain_mut(|entry| {
        if !is_before(entry, micros) {
            return true;
        }
        let Ok(mut row) = Row::decode_shared(&entry.fragment) else {
            return true;
        };
        row.liveness.take_if(|liveness| liveness.timestamp < micros);
        row.deletion
            .take_if(|tombstone| tombstone.deleted_at < micros);
        row.column_deletions
            .retain(|(_, tombstone)| tombstone.deleted_at >= micros);
        row.cells.retain(|cell| cell.timestamp >= micros);
        entry.fragment = row.encode();
        row != Row::default()
    });
    // A header that has only the flag for range tombstones has no timestamp.
    let is_empty = |entry: &Entry| {
        !is_data(entry) || newest_timestamp(&entry.fragment).is_ok_and(|newest| newest < micros)
    };
    if entries.iter().all(is_empty) {
        entries.retain(|entry| EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::PaxosState));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::proposal;
    use quorate_data::paxos_state::{Proposal, TransactionState};
    use quorate_data::{Slice, Tombstone};

    const CUTOFF: ProposalCutoff = ProposalCutoff {
        before_micros: 8 * SECOND_MICROS,
        has_transactions: true,
    };

    fn trimmed(proposal: &Proposal) -> Accepted {
        let mut accepted = proposals_in(&proposal.undecided()).next().unwrap();
        CUTOFF.trim_undecided(&mut accepted);
        accepted
    }

    #[test]
    fn outdated_proposal_loses_its_rows_and_outcomes() {
        let mut outdated = proposal(20, &[5]);
        let tombstone = Tombstone {
            deleted_at: 4 * SECOND_MICROS,
            local_deletion_secs: 4,
        };
        outdated
            .rows
            .insert_range_tombstone(&Slice::everything(), tombstone);
        let left = trimmed(&outdated);
        assert!(left.entries.is_empty() && left.evaluated.is_empty(), "PF4");
        let decided = CUTOFF.trim_decided(&outdated.decided()).unwrap();
        assert!(decided.has_paxos_state() && decided.entries.len() == 1);
    }

    #[test]
    fn newer_cells_of_a_row_are_kept() {
        let mixed = proposal(20, &[5, 9]);
        let newer = proposal(20, &[9]).rows.entries;
        assert_eq!(trimmed(&mixed).entries, newer);
        assert_eq!(trimmed(&mixed).evaluated, mixed.evaluated);
        let decided = CUTOFF.trim_decided(&mixed.decided()).unwrap();
        assert_eq!(decided.entries.first(), newer.first());
    }

    #[test]
    fn late_round_keeps_its_own_writes() {
        assert_eq!(CUTOFF.trim_decided(&proposal(5, &[5]).decided()), None);
    }

    #[test]
    fn transaction_keeps_its_old_writes() {
        let finish = Proposal {
            transactions: Some(TransactionState::NEW),
            ..proposal(20, &[5])
        };
        assert_eq!(trimmed(&finish).entries, finish.rows.entries);
        assert_eq!(CUTOFF.trim_decided(&finish.decided()), None);
    }
}
