//! The coordinator's state machine for one nearest-neighbour (vector) search.
//!
//! ```text
//!   Ask each node for its nearest keys ──▶ Read the nearest of them at the level ──nothing nearer can be missing──▶ Done
//!        ▲                                        │
//!        └───────────four times as many───────────┴──too few, and replicas may have parts of a row──▶ Scan ──▶ Done
//! ```
//!
//! Candidate lists differ between nodes, so digests are not used. A replica's candidates are only suggestions: each
//! row is read at the consistency level, then filtered and scored. This removes rows with a stale vector, and rows
//! that fail a condition that replicas cannot evaluate.
//!
//! # Invariants
//!
//! * **NR1** No row is omitted for which a queried replica has a nearer vector in the lists that it read.

use bytes::Bytes;
use quorate_data::read::{Nearest, NearestRows, Ranked, ReadOutput, ReplicaFilter};
use quorate_data::vector::SimilarityScore;
use quorate_data::{DataReply, Limits, PartitionData, ReadCommand};
use quorate_types::RequestError;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The maximum number of rows read in one step, unless the query requests more.
const READ_BATCH_MAX: usize = 1_000;

/// The next step of a nearest-neighbour search.
#[derive(Debug, PartialEq, Eq)]
pub enum NearestStep {
    /// Send this command to nodes that satisfy the level in every range, continuing from where they stop. Pass the
    /// replies to [`NearestRead::take_keys`].
    Ask(ReadCommand),
    /// Read these rows, given by partition key and suffix, at the consistency level. Pass them to
    /// [`NearestRead::take_rows`].
    Read(Vec<(Bytes, Bytes)>),
    /// Read every page of this command at the consistency level. Pass the rows to [`NearestRead::take_rows`].
    Scan(ReadCommand),
    /// The search is complete: call [`NearestRead::finish`].
    Done,
}

/// A nearest-neighbour search in progress.
#[derive(Debug)]
pub struct NearestRead {
    command: ReadCommand,
    choice: ReplicaFilter,
    wanted: Nearest,
    /// Whether rows are put together from several replicas.
    is_merged: bool,
    /// The number of keys last requested from each node; zero before the first request.
    requested_keys: u32,
    /// Candidates that have not been read yet.
    candidates: BTreeSet<Ranked>,
    read: BTreeSet<(Bytes, Bytes)>,
    /// The best possible score of a row that no node has returned, or `None` if there is no such row.
    unseen_score_max: Option<SimilarityScore>,
    has_scanned: bool,
    found: NearestRows,
}

impl NearestRead {
    /// Starts a search. Returns `None` if the command is not a nearest-neighbour query.
    pub fn new(command: &ReadCommand, is_merged: bool) -> Option<Self> {
        let mut choice = command.choice.clone()?;
        choice.is_compared = false;
        Some(Self {
            command: command.clone(),
            wanted: choice.nearest()?.clone(),
            found: NearestRows::new(choice.nearest()?),
            choice,
            is_merged,
            requested_keys: 0,
            candidates: BTreeSet::new(),
            read: BTreeSet::new(),
            unseen_score_max: Some(SimilarityScore(u64::MAX)),
            has_scanned: false,
        })
    }

    /// Returns the next step. The previous step must be complete.
    pub fn next_step(&mut self) -> NearestStep {
        let farthest = self.found.farthest();
        let mut keys = Vec::new();
        // The batch grows with the number of rows already read without completing the result.
        let batch_size = self.read.len().min(READ_BATCH_MAX);
        while keys.len() < batch_size.max(self.wanted.count as usize)
            && let Some((Reverse(score), key, suffix)) = self.candidates.pop_first()
            && Some(score) > farthest
        {
            if self.read.insert((key.clone(), suffix.clone())) {
                keys.push((key, suffix));
            }
        }
        if !keys.is_empty() {
            return NearestStep::Read(keys);
        }
        let may_lack = self.unseen_score_max > farthest;
        if may_lack && self.requested_keys < Nearest::COUNT_MAX {
            self.requested_keys =
                (4 * self.requested_keys).clamp(self.wanted.count, Nearest::COUNT_MAX);
            (self.unseen_score_max, self.candidates) = (None, BTreeSet::new());
            let count = self.requested_keys;
            let more = Nearest {
                count,
                ..self.wanted.clone()
            };
            return NearestStep::Ask(self.command_for(ReadOutput::Nearest(Box::new(more))));
        }
        // One replica may have a row's vector, and another the values that satisfy the filter.
        let may_be_torn = self.is_merged && farthest.is_none() && !self.choice.tests.is_empty();
        if (may_lack || may_be_torn) && !std::mem::replace(&mut self.has_scanned, true) {
            self.found.clear();
            let mut scan = self.command_for(ReadOutput::Rows);
            scan.limits.rows = Limits::ROWS_MAX;
            return NearestStep::Scan(scan);
        }
        NearestStep::Done
    }

    fn command_for(&self, wanted: ReadOutput) -> ReadCommand {
        let choice = ReplicaFilter {
            wanted,
            ..self.choice.clone()
        };
        ReadCommand {
            choice: Some(choice),
            ..self.command.clone()
        }
    }

    /// Adds the candidates from a node's reply to [`NearestStep::Ask`].
    pub fn take_keys(&mut self, reply: &DataReply) {
        let keys: Vec<Ranked> = NearestRows::keys_of(reply).collect();
        let is_truncated = reply.chosen.as_ref().is_some_and(|it| it.count > 0);
        if is_truncated || keys.len() >= self.requested_keys as usize {
            self.unseen_score_max = self
                .unseen_score_max
                .max(keys.last().map(|(last, ..)| last.0));
        }
        self.candidates.extend(keys);
        // Treat excess candidates as if they had not been returned.
        while self.candidates.len() > 4 * Nearest::COUNT_MAX as usize {
            self.unseen_score_max = self
                .unseen_score_max
                .max(self.candidates.pop_last().map(|(it, ..)| it.0));
        }
    }

    /// Adds rows read at the consistency level, except those that `failing` reports as failing a condition,
    /// including conditions that replicas cannot evaluate.
    pub fn take_rows(
        &mut self,
        reply: &DataReply,
        failing: impl Fn(&PartitionData) -> Result<BTreeSet<Bytes>, RequestError>,
    ) -> Result<(), RequestError> {
        self.found.take(reply, self.command.now, failing)
    }

    /// Returns the memory used by the rows found so far.
    pub const fn bytes(&self) -> usize {
        self.found.bytes()
    }

    /// The rows, the nearest first, each as a partition of its own.
    pub fn finish(self) -> DataReply {
        DataReply {
            partitions: self.found.into_rows(),
            ..DataReply::default()
        }
    }
}
