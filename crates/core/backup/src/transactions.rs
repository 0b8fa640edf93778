//! Keeps restores from splitting transactions: chooses the logged writes of transactional tables that a point-in-time
//! restore replays, closes the Paxos state of a snapshot, and finds the proposals that it has only in part.
//!
//! The nodes log the steps of one transaction at different times, so the log is cut by *ballot* instead. Every step has
//! a higher ballot than the steps that it depends on. The commit record of a transaction has its writes to the other
//! partitions, so the commit alone restores all of it. A Finish that continues the round of its Lock is cut by its
//! version, which is at least the ballot of the commit.
//!
//! # Invariants
//!
//! * **TB1** A write to a transactional table is replayed only if a round that was decided before the cut has applied
//!   or committed it. A copy from a repair is not replayed, because it may be a part of a later transaction.
//! * **TB2** A round that was decided before the cut is replayed with all writes of its commit records.

mod warnings;

pub use warnings::{RelatedBackups, partial_warning, rounding_warning, unreplaced_warning};

use crate::REPLAY_MARGIN_SECS;
use bytes::Bytes;
use quorate_cluster::Period;
use quorate_data::paxos_state::{Accepted, Proposal, TransactionState, proposals_in};
use quorate_data::reconcile::{newest_timestamp, oldest_timestamp};
use quorate_data::{CorruptFragment, CorruptMutation, Entry, Mutation, Row};
use quorate_types::{Ballot, Epoch, ProtocolBug, TableId, Token};
use std::collections::{BTreeMap, BTreeSet};

/// The cut is this long before the requested time, so that a node whose clock is ahead has logged all earlier rounds.
const CUT_MARGIN_SECS: u32 = 5;
/// A ballot that is further ahead of the clocks than this is not passed on to other partitions.
const BALLOT_LEAD_MAX_SECS: u32 = 60 + CUT_MARGIN_SECS;

/// Returns the first second whose transactions a restore to `until_secs` leaves out.
pub const fn cut_secs(until_secs: u32) -> u32 {
    until_secs.saturating_sub(CUT_MARGIN_SECS)
}

fn micros(secs: u32) -> u64 {
    u64::from(secs) * 1_000_000
}

/// The error for a logged mutation that cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidLog {
    /// The mutation, or one in its commit records, is corrupt.
    #[error(transparent)]
    Mutation(#[from] CorruptMutation),
    /// A row is corrupt.
    #[error(transparent)]
    Row(#[from] CorruptFragment),
}

/// A Paxos round on one partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Round {
    ballot: Ballot,
    table: TableId,
    key: Vec<u8>,
}

/// Chooses the writes to replay from the logs of all nodes.
///
/// A replica can learn of a decision from a repair, which logs the decided state without its rows. The replica that
/// applied the rows may have no archive, but some archived replica has accepted the proposal. Undecided proposals are
/// therefore kept until a log shows their decision.
#[derive(Debug)]
pub struct TransactionCut {
    /// The time of the first ballot that is left out.
    before_micros: u64,
    /// The epoch of the backup's snapshot.
    started: Epoch,
    /// The epochs in which the restored tables count as transactional.
    periods: BTreeMap<TableId, Vec<Period>>,
    /// The encoded rows of the proposals whose decision has not been seen.
    undecided: BTreeMap<Round, Bytes>,
    /// The recent decisions that were logged without their rows.
    copied: BTreeSet<Round>,
}

impl TransactionCut {
    /// Returns the cut for restoring tables with these periods, or `None` if all of them ended before the backup
    /// `started`. The metadata up to the epoch `settled` is certain to precede the cut.
    pub(crate) fn new(
        tables: impl Iterator<Item = (TableId, Vec<Period>)>,
        until_secs: u32,
        started: Epoch,
        settled: Epoch,
    ) -> Option<Self> {
        let mut periods: BTreeMap<_, _> = tables.collect();
        // The plain writes and repairs that follow a period can depend on its last transactions. If the cut may leave
        // those out, the period must continue.
        for period in periods.values_mut().flatten() {
            period.until.take_if(|until| *until > settled.max(started));
        }
        let mut all = periods.values().flatten();
        all.any(|period| period.until.is_none_or(|until| until > started))
            .then(|| Self {
                before_micros: micros(cut_secs(until_secs)),
                started,
                periods,
                undecided: BTreeMap::new(),
                copied: BTreeSet::new(),
            })
    }

    /// Returns the tables that are restored only up to the cut.
    pub fn rounded_tables(&self) -> impl Iterator<Item = TableId> {
        self.periods
            .iter()
            .filter(|(_, periods)| periods.iter().any(|period| period.until.is_none()))
            .map(|(table, _)| *table)
    }

    /// Begins the next object of the log. Objects must follow in the order of their start, `from_secs`.
    pub fn begin_object(&mut self, from_secs: u32) {
        let oldest = micros(from_secs.saturating_sub(REPLAY_MARGIN_SECS));
        self.copied.retain(|round| round.ballot.micros >= oldest);
    }

    fn is_transactional(&self, mutation: &Mutation) -> bool {
        let mut periods = self.periods.get(&mutation.table).into_iter().flatten();
        periods.any(|period| {
            period.from <= mutation.epoch && period.until.is_none_or(|until| mutation.epoch < until)
        })
    }

    /// Returns whether a round precedes the cut. A timestamp in the future raises all ballots of its partition. If it is
    /// so far ahead that no other partition can depend on them, the time at which the round was logged counts instead.
    fn is_before(&self, round_micros: u64, logged_secs: u32) -> bool {
        let is_far_ahead = round_micros > micros(logged_secs.saturating_add(BALLOT_LEAD_MAX_SECS));
        let time = if is_far_ahead {
            micros(logged_secs)
        } else {
            round_micros
        };
        time < self.before_micros
    }

    /// Returns the writes that a logged mutation adds to the partitions that satisfy `is_needed`. They have no Paxos state.
    /// All mutations must be passed, because any of them can have a commit record for those partitions.
    pub fn select(
        &mut self,
        logged_secs: u32,
        logged: &Bytes,
        is_needed: impl Fn(TableId, Token) -> bool,
    ) -> Result<Vec<Mutation>, InvalidLog> {
        let mut mutation = Mutation::decode(logged.clone())?;
        let proposal = proposals_in(&mutation).find(|accepted| {
            accepted.transactions.is_some() && self.is_before(accepted.micros(), logged_secs)
        });
        if mutation.has_paxos_state() {
            mutation.entries.pop();
        }
        let mut writes = match &proposal {
            Some(Accepted {
                is_decided: true,
                transactions: Some(state),
                ..
            }) => self.recorded_writes(state, &is_needed)?,
            _ => Vec::new(),
        };
        if is_needed(mutation.table, mutation.token()) {
            if !self.is_transactional(&mutation) {
                writes.push(mutation);
            } else if let Some(proposal) = proposal {
                writes.extend(self.applied_writes(mutation, proposal)?); // TB1
            }
        }
        writes.iter_mut().for_each(Mutation::remove_changes);
        writes.retain(|write| !write.entries.is_empty());
        Ok(writes)
    }

    /// **TB2**
    fn recorded_writes(
        &self,
        state: &TransactionState,
        is_needed: impl Fn(TableId, Token) -> bool,
    ) -> Result<Vec<Mutation>, InvalidLog> {
        let mut writes = Vec::new();
        if ProtocolBug::ReplayIgnoresRecords.is_injected() {
            return Ok(writes);
        }
        // The backup has the writes of older records, but may lack the tombstones that have covered them since.
        let records = state
            .records
            .iter()
            .filter(|record| record.epoch >= self.started);
        for encoded in records.flat_map(|record| &record.mutations) {
            let (table, _, token) = Mutation::peek(encoded)?;
            if is_needed(table, token) {
                writes.push(Mutation::decode(encoded.clone())?);
            }
        }
        Ok(writes)
    }

    /// Returns the rows that a round before the cut has applied to its own partition. `rows` were logged with its state.
    fn applied_writes(
        &mut self,
        mut rows: Mutation,
        mut proposal: Accepted,
    ) -> Result<Vec<Mutation>, InvalidLog> {
        rows.remove_changes();
        proposal.entries.retain(|entry| !entry.is_change());
        if proposal.entries.is_empty() {
            return Ok(Vec::new());
        }
        let round = Round {
            ballot: proposal.ballot,
            table: rows.table,
            key: rows.key.to_vec(),
        };
        if !proposal.is_decided {
            rows.entries = proposal.entries;
            if self.copied.contains(&round) {
                return Ok(vec![rows]);
            }
            // The encoding is a copy, so it does not keep the whole object in memory.
            self.undecided.insert(round, rows.encode());
            return Ok(Vec::new());
        }
        let version = proposal.transactions.map_or(0, |state| state.version);
        let is_changed = remove_later(&mut rows.entries, version.max(self.before_micros))?;
        let suffixes = proposal.entries.iter().map(|entry| &entry.suffix);
        let is_complete =
            !is_changed && suffixes.eq(rows.entries.iter().map(|entry| &entry.suffix));
        let accepted = self.undecided.remove(&round).map(Mutation::decode);
        if !is_complete {
            self.copied.insert(round);
        }
        let mut writes = Vec::from_iter(accepted.transpose()?);
        writes.push(rows);
        writes.dedup();
        Ok(writes)
    }
}

/// Removes the cells and deletions whose timestamps exceed `last_micros`, and returns whether there were any. Streaming
/// logs a partition's rows together with its Paxos state, and a repair may have given them parts of later transactions.
fn remove_later(entries: &mut Vec<Entry>, last_micros: u64) -> Result<bool, CorruptFragment> {
    let last = i64::try_from(last_micros).unwrap_or(i64::MAX);
    let mut is_changed = false;
    for entry in std::mem::take(entries) {
        let logged = Row::decode_shared(&entry.fragment)?;
        let mut row = logged.clone();
        row.liveness.take_if(|liveness| liveness.timestamp > last);
        row.deletion
            .take_if(|tombstone| tombstone.deleted_at > last);
        row.column_deletions
            .retain(|(_, tombstone)| tombstone.deleted_at <= last);
        row.cells.retain(|cell| cell.timestamp <= last);
        if row == logged {
            entries.push(entry);
            continue;
        }
        is_changed = true;
        if row != Row::default() {
            entries.push(Entry {
                fragment: row.encode(),
                ..entry
            });
        }
    }
    Ok(is_changed)
}

/// Returns the decided proposal that supersedes a restored partition's Paxos state, if that is open.
///
/// A lock or a commit record is dropped: it names the tables from which the snapshot was taken, and its transaction had
/// ended by then. An undecided proposal is dropped with its outcomes, because the original table may never apply it,
/// and no client has seen its rows unless a replica has applied them. The caller first completes those that are
/// [partly applied](is_partly_applied).
pub fn close_paxos_state(stored: &Mutation) -> Option<Mutation> {
    let mut accepted = proposals_in(stored).find(|accepted| {
        let state = accepted.transactions.as_deref();
        state.is_some_and(TransactionState::is_open) || has_undecided_rows(accepted)
    })?;
    if !accepted.is_decided {
        accepted.evaluated.clear();
        accepted.reproposed.clear();
        accepted.transactions.as_mut()?.results.0.clear();
    }
    let proposal = Proposal {
        ballot: Ballot {
            micros: accepted.ballot.micros.saturating_add(1),
            ..accepted.ballot
        },
        datacenter: None,
        evaluated: accepted.evaluated,
        reproposed: accepted.reproposed,
        rows: Mutation::new(stored.table, stored.epoch, stored.key.clone()),
        transactions: accepted.transactions.map(|state| TransactionState {
            lock: None,
            records: Vec::new(),
            ..*state
        }),
    };
    Some(proposal.decided())
}

const fn has_undecided_rows(accepted: &Accepted) -> bool {
    accepted.transactions.is_some() && !accepted.is_decided && !accepted.entries.is_empty()
}

/// Returns the rows of the undecided proposal in a partition's Paxos state, if it has any.
pub fn undecided_rows(stored: &Mutation) -> Option<Mutation> {
    let proposal = proposals_in(stored).find(has_undecided_rows)?;
    Some(Mutation {
        entries: proposal
            .entries
            .into_iter()
            .filter(|entry| !entry.is_change())
            .collect(),
        ..Mutation::new(stored.table, stored.epoch, stored.key.clone())
    })
}

/// Returns whether the `stored` version of a `proposed` row contains a part of the proposal, whose timestamps are later
/// than those that the row had before.
pub fn is_partly_applied(proposed: &Entry, stored: &Entry) -> Result<bool, CorruptFragment> {
    Ok(newest_timestamp(&stored.fragment)? >= oldest_timestamp(&proposed.fragment)?)
}

#[cfg(test)]
mod tests;
