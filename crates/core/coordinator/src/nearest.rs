//! Decides one search for the nearest rows.
//!
//! ```text
//!   Ask each node for its nearest keys ──▶ Read the nearest of them at the level ──nothing nearer can be missing──▶ Done
//!        ▲                                        │
//!        └───────────four times as many───────────┴──too few, and replicas may have parts of a row──▶ Scan ──▶ Done
//! ```
//!
//! Lists differ from node to node, so nothing is compared by digest. What a replica says of a row is a hint: the row is tested and
//! measured as the level reads it, and a stale vector falls out, as does a row that fails a condition which replicas cannot test.
//!
//! # Invariants
//!
//! * **NR1** No row is left out for which a replica that was asked has a nearer vector in the lists that it read.

use bytes::Bytes;
use quorate_data::DataReply;
use quorate_data::Limits;
use quorate_data::PartitionData;
use quorate_data::ReadCommand;
use quorate_data::read::Choice;
use quorate_data::read::Nearest;
use quorate_data::read::NearestRows;
use quorate_data::read::Ranked;
use quorate_data::read::Wanted;
use quorate_data::vector::Closeness;
use quorate_types::RequestError;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Rows that are read in one step, unless more are wanted.
const READ_AT_ONCE_MAX: usize = 1_000;

/// What to do next.
#[derive(Debug, PartialEq, Eq)]
pub enum NearestStep {
    /// Send this to nodes that satisfy the level in every range, and on from where they stop: [`NearestRead::take_keys`].
    Ask(ReadCommand),
    /// Read these rows at the level, by partition key and suffix: [`NearestRead::take_rows`].
    Read(Vec<(Bytes, Bytes)>),
    /// Read this at the level, to its end: [`NearestRead::take_rows`].
    Scan(ReadCommand),
    /// [`NearestRead::finish`].
    Done,
}

/// One search under way.
#[derive(Debug)]
pub struct NearestRead {
    command: ReadCommand,
    choice: Choice,
    wanted: Nearest,
    /// Whether rows are put together from several replicas.
    is_merged: bool,
    /// How many keys nodes were asked for last; none before the first time.
    asked: u32,
    /// Not read yet.
    offered: BTreeSet<Ranked>,
    read: BTreeSet<(Bytes, Bytes)>,
    /// How near a row can be that a node has not named; `None`: there is none.
    unnamed: Option<Closeness>,
    has_scanned: bool,
    found: NearestRows,
}

impl NearestRead {
    /// `None`: the command does not look for the nearest rows.
    pub fn new(command: &ReadCommand, is_merged: bool) -> Option<Self> {
        let mut choice = command.choice.clone()?;
        choice.is_compared = false;
        Some(Self {
            command: command.clone(),
            wanted: choice.nearest()?.clone(),
            found: NearestRows::new(choice.nearest()?),
            choice,
            is_merged,
            asked: 0,
            offered: BTreeSet::new(),
            read: BTreeSet::new(),
            unnamed: Some(Closeness(u64::MAX)),
            has_scanned: false,
        })
    }

    /// What is to be done, now that the last step is.
    pub fn next_step(&mut self) -> NearestStep {
        let farthest = self.found.farthest();
        let mut keys = Vec::new();
        // The more rows were read in vain, the more at once.
        let at_once = self.read.len().min(READ_AT_ONCE_MAX);
        while keys.len() < at_once.max(self.wanted.count as usize)
            && let Some((Reverse(closeness), key, suffix)) = self.offered.pop_first()
            && Some(closeness) > farthest
        {
            if self.read.insert((key.clone(), suffix.clone())) {
                keys.push((key, suffix));
            }
        }
        if !keys.is_empty() {
            return NearestStep::Read(keys);
        }
        let may_lack = self.unnamed > farthest;
        if may_lack && self.asked < Nearest::COUNT_MAX {
            self.asked = (4 * self.asked).clamp(self.wanted.count, Nearest::COUNT_MAX);
            (self.unnamed, self.offered) = (None, BTreeSet::new());
            let count = self.asked;
            let more = Nearest {
                count,
                ..self.wanted.clone()
            };
            return NearestStep::Ask(self.command_for(Wanted::Nearest(Box::new(more))));
        }
        // One replica may have the vector of a row, and another what makes it pass.
        let may_be_torn = self.is_merged && farthest.is_none() && !self.choice.tests.is_empty();
        if (may_lack || may_be_torn) && !std::mem::replace(&mut self.has_scanned, true) {
            self.found.clear();
            let mut scan = self.command_for(Wanted::Rows);
            scan.limits.rows = Limits::ROWS_MAX;
            return NearestStep::Scan(scan);
        }
        NearestStep::Done
    }

    fn command_for(&self, wanted: Wanted) -> ReadCommand {
        let choice = Choice {
            wanted,
            ..self.choice.clone()
        };
        ReadCommand {
            choice: Some(choice),
            ..self.command.clone()
        }
    }

    /// Takes a node's reply to [`NearestStep::Ask`].
    pub fn take_keys(&mut self, reply: &DataReply) {
        let keys: Vec<Ranked> = NearestRows::keys_of(reply).collect();
        let is_cut = reply.chosen.as_ref().is_some_and(|it| it.count > 0);
        if is_cut || keys.len() >= self.asked as usize {
            self.unnamed = self.unnamed.max(keys.last().map(|(last, ..)| last.0));
        }
        self.offered.extend(keys);
        // The rest is as good as not named.
        while self.offered.len() > 4 * Nearest::COUNT_MAX as usize {
            self.unnamed = self
                .unnamed
                .max(self.offered.pop_last().map(|(it, ..)| it.0));
        }
    }

    /// Takes rows as the level has read them, but for those that are `failing` some condition: also one that replicas cannot test.
    pub fn take_rows(
        &mut self,
        reply: &DataReply,
        failing: impl Fn(&PartitionData) -> Result<BTreeSet<Bytes>, RequestError>,
    ) -> Result<(), RequestError> {
        self.found.take(reply, self.command.now, failing)
    }

    /// What the rows that were found so far take in memory.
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
