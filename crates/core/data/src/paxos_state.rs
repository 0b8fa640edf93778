//! The per-partition Paxos state of lightweight transactions (LWTs): the last accepted
//! proposal and the outcomes of its requests.
//!
//! This module defines the encoding (`docs/formats/register.md`) and converts a `Proposal` into a mutation. An
//! undecided proposal is stored inside the Paxos state, where reads do not see it. A decided proposal is one mutation
//! with the rows followed by the Paxos state. The store merges Paxos state like any row: the larger ballot wins, and
//! for equal ballots the decided version wins. The rules for accepting a proposal are in `quorate_paxos::partition`.
//!
//! # Invariants
//!
//! * **RE1** Decided Paxos state is never stored without the rows that it refers to.

mod message;
mod step;
mod swap;
mod transactions;

pub use message::{
    Answer, CorruptMessage, LeaderRequest, MarkerValue, Message, PaxosInstance, Prepare, Promise,
    Propose, Reply, RequestKind, RoundReport, Statement,
};
pub use step::{Commit, CommittedWrite, Reads, Stamping, Step, StepRequest, StepResult};
pub use swap::Swap;
pub use transactions::{ATTEMPT_AGE_MAX_MICROS, KeptResult, Lock, Record, TransactionState};

use crate::field::Field;
use crate::fragment::reader::{ByteReader, DecodeError};
use crate::key::paxos_state_suffix;
use crate::read::digest::murmur3;
use crate::reconcile::oldest_timestamp;
use crate::{
    Cell, CellRef, CellState, CellStateRef, ColumnId, CorruptFragment, Entry, FragmentView,
    Mutation, Row,
};
use bytes::Bytes;
use quorate_types::{Ballot, HostId, ProtocolBug};
use std::fmt;
use uuid::Uuid;

/// The column of the last accepted proposal.
const ACCEPTED: ColumnId = ColumnId(0);
/// The column of a promise that must be kept for longer than usual.
const PROMISED: ColumnId = ColumnId(1);

/// The permanent ID of an LWT request. It allows retries and outcome queries without applying the request twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId {
    /// The creation time, in microseconds since 1970. The request can only have been accepted under a later ballot.
    pub micros: u64,
    /// The unique part of the ID.
    pub unique: Uuid,
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.micros, self.unique.simple())
    }
}

/// Derives a request's UUID from the client's idempotency key and the statements, so that the same key with other
/// statements is a different request. The result does not depend on how the statements were prepared.
pub fn request_uuid(name: Uuid, instance: &PaxosInstance, statements: &[Statement]) -> Uuid {
    let mut content = Vec::new();
    name.put(&mut content);
    instance.table.put(&mut content);
    instance.key.put(&mut content);
    for statement in statements {
        statement.text.put(&mut content);
        statement.values.put(&mut content);
    }
    Uuid::from_u128(murmur3(&content))
}

/// The final outcome of an LWT request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum LwtOutcome {
    /// Its conditions held.
    Applied,
    /// The request was rejected or abandoned. No copy of it that is still in flight may be applied.
    Refused,
}

/// Requests and their outcomes.
pub type LwtOutcomes = Vec<(RequestId, LwtOutcome)>;

/// The last proposal that a replica has accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accepted {
    /// The proposal's ballot.
    pub ballot: Ballot,
    /// Whether its rows are applied: a majority has accepted it, or it only adds a lock or ends a committed transaction.
    pub is_decided: bool,
    /// The requests that were evaluated under this ballot.
    pub evaluated: LwtOutcomes,
    /// The requests that were re-proposed from earlier ballots.
    pub reproposed: LwtOutcomes,
    /// The entries that the proposal writes. Once it is decided, only the suffixes remain, and the first
    /// fragment may hold [`Self::oldest_timestamp`].
    pub entries: Vec<Entry>,
    /// The transaction state after the proposal, if the table is or was transactional.
    pub transactions: Option<Box<TransactionState>>,
}

impl Accepted {
    /// Returns whether the proposal leaves its partition locked.
    pub fn has_lock(&self) -> bool {
        let state = self.transactions.as_ref();
        state.is_some_and(|state| state.lock.is_some())
    }

    /// Returns the outcome that the proposal records for a request.
    pub fn outcome_of(&self, request: RequestId) -> Option<LwtOutcome> {
        let mut outcomes = self.evaluated.iter().chain(&self.reproposed);
        outcomes
            .find(|(id, _)| *id == request)
            .map(|(_, outcome)| *outcome)
    }

    /// Returns the result that the proposal keeps for a request, if the proposal is decided.
    pub fn into_kept_result(self, request: RequestId) -> Option<KeptResult> {
        let state = self.transactions.filter(|_| self.is_decided)?;
        let mut results = state.results.0.into_iter();
        results.find(|result| result.request == request)
    }

    /// Returns the time of the proposal in microseconds. A Finish that continues the round of its Lock has a version
    /// that is later than its ballot.
    pub fn micros(&self) -> u64 {
        let version = self.transactions.as_ref().map_or(0, |state| state.version);
        self.ballot.micros.max(version)
    }

    /// Returns a timestamp before which a decided proposal has written nothing.
    pub fn oldest_timestamp(&self) -> i64 {
        let first = self.entries.first().filter(|_| self.is_decided);
        first
            .and_then(|entry| <[u8; 8]>::try_from(&entry.fragment[..]).ok())
            .map_or(i64::MIN, i64::from_be_bytes)
    }

    /// Adds the proposal to the Paxos state that `mutation` writes. The caller is responsible for **RE1**.
    pub fn write(&self, mutation: &mut Mutation, datacenter: Option<&Bytes>) {
        let row = row(ACCEPTED, datacenter, self.ballot, self.value());
        mutation.insert(paxos_state_suffix(), &row);
    }

    fn value(&self) -> Bytes {
        // Enough for one request, one row suffix, and a lock or a small record.
        let mut out = Vec::with_capacity(if self.transactions.is_some() {
            320
        } else {
            128
        });
        self.ballot.proposer.put(&mut out);
        // The greater value wins a merge, so for equal ballots the decided version is kept.
        self.is_decided.put(&mut out);
        self.evaluated.put(&mut out);
        self.reproposed.put(&mut out);
        self.entries.put(&mut out);
        if let Some(transactions) = &self.transactions {
            transactions.put(&mut out);
        }
        out.into()
    }

    fn read(micros: u64, value: &Bytes) -> Result<Self, DecodeError> {
        let mut input = ByteReader::new(value);
        let input = &mut input;
        let accepted = Self {
            ballot: Ballot {
                micros,
                proposer: Field::take(input, value)?,
            },
            is_decided: Field::take(input, value)?,
            evaluated: Field::take(input, value)?,
            reproposed: Field::take(input, value)?,
            entries: Field::take(input, value)?,
            transactions: if input.is_at_end() {
                None
            } else {
                Some(Field::take(input, value)?)
            },
        };
        input.end()?;
        Ok(accepted)
    }

    /// Appends the outcomes of a decided proposal, without decoding its rows. `value` is a part of `fragment`.
    fn read_outcomes(
        value: &[u8],
        fragment: &Bytes,
        outcomes: &mut LwtOutcomes,
    ) -> Result<(), DecodeError> {
        let input = &mut ByteReader::new(value);
        let (_proposer, is_decided): (HostId, bool) = Field::take(input, fragment)?;
        if is_decided {
            // The evaluated requests, and then the reproposed ones.
            for _ in 0..2 {
                for _ in 0..input.count("a count")? {
                    outcomes.push(Field::take(input, fragment)?);
                }
            }
        }
        Ok(())
    }
}

/// The stored Paxos state of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PaxosState {
    /// The last accepted proposal.
    pub accepted: Option<Accepted>,
    /// The durable promise. No ballot at or below it may be promised, regardless of other state.
    pub promised: Ballot,
}

impl PaxosState {
    /// The state of a partition without any accepted proposal.
    pub const NEW: Self = Self {
        accepted: None,
        promised: Ballot::NONE,
    };

    /// Decodes the Paxos state from its fragment. Each datacenter may have a separate state.
    pub fn read(fragment: &Bytes, datacenter: Option<&Bytes>) -> Result<Self, CorruptFragment> {
        let mut paxos_state = Self::NEW;
        for cell in Row::decode_shared(fragment)?.cells {
            let CellState::Live(value) = &cell.state else {
                continue;
            };
            if cell.path.as_ref() != datacenter {
                continue;
            }
            let micros = u64::try_from(cell.timestamp).unwrap_or(0);
            let corrupt = |error: DecodeError| CorruptFragment {
                offset: error.offset,
                what: error.what,
            };
            if cell.column == ACCEPTED {
                paxos_state.accepted = Some(Accepted::read(micros, value).map_err(corrupt)?);
            } else {
                let proposer = Field::take(&mut ByteReader::new(value), value).map_err(corrupt)?;
                paxos_state.promised = Ballot { micros, proposer };
            }
        }
        Ok(paxos_state)
    }

    /// Returns the ballot of the last accepted proposal.
    pub fn accepted_ballot(&self) -> Ballot {
        let accepted = self.accepted.as_ref();
        accepted.map_or(Ballot::NONE, |accepted| accepted.ballot)
    }
}

/// Returns whether stored Paxos state may be purged: all its ballots precede `before_secs`, and no proposal in it is
/// undecided or has a lock or a commit record. Corrupt state is kept.
pub fn is_purgeable(fragment: &[u8], before_secs: u32) -> bool {
    let before = i64::from(before_secs) * 1_000_000;
    let is_finished = |cell: CellRef<'_>| {
        let CellStateRef::Live(value) = cell.state else {
            return false;
        };
        let is_settled = |accepted: Accepted| match accepted.transactions {
            Some(transactions) if !ProtocolBug::PurgeLocks.is_injected() => {
                accepted.is_decided
                    && !transactions.is_open()
                    && cell.timestamp < before - ATTEMPT_AGE_MAX_MICROS as i64
            }
            _ => accepted.is_decided,
        };
        cell.timestamp < before
            && (cell.column == PROMISED
                || Accepted::read(0, &Bytes::copy_from_slice(value)).is_ok_and(is_settled))
    };
    before_secs > 0 && FragmentView::parse(fragment).is_ok_and(|view| view.cells().all(is_finished))
}

fn row(column: ColumnId, datacenter: Option<&Bytes>, ballot: Ballot, value: Bytes) -> Row {
    let cell = Cell {
        column,
        path: datacenter.cloned(),
        timestamp: i64::try_from(ballot.micros).unwrap_or(i64::MAX),
        state: CellState::Live(value),
    };
    Row {
        cells: vec![cell],
        ..Row::default()
    }
}

/// Adds a durable promise to the Paxos state that `mutation` writes.
pub fn write_promise(mutation: &mut Mutation, datacenter: Option<&Bytes>, ballot: Ballot) {
    let mut proposer = Vec::new();
    ballot.proposer.put(&mut proposer);
    let row = row(PROMISED, datacenter, ballot, proposer.into());
    mutation.insert(paxos_state_suffix(), &row);
}

/// A change that is proposed under a ballot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The ballot.
    pub ballot: Ballot,
    /// The datacenter for `LOCAL_SERIAL`, or `None` for the Paxos state that all replicas share.
    pub datacenter: Option<Bytes>,
    /// The requests that were evaluated under this ballot.
    pub evaluated: LwtOutcomes,
    /// The requests that were re-proposed from earlier ballots.
    pub reproposed: LwtOutcomes,
    /// The rows to write, without the Paxos state.
    pub rows: Mutation,
    /// The transaction state after the proposal, if the table is or was transactional.
    pub transactions: Option<TransactionState>,
}

impl Proposal {
    /// Returns a time in microseconds that neither the ballot nor the version of the rows exceeds.
    pub fn micros(&self) -> u64 {
        let version = self.transactions.as_ref().map_or(0, |state| state.version);
        self.ballot.micros.max(version)
    }

    /// Returns the partition's lock after the proposal.
    pub fn lock(&self) -> Option<&Lock> {
        self.transactions.as_ref()?.lock.as_ref()
    }

    /// Returns the mutation that stores the proposal as accepted but undecided. It writes only the Paxos state.
    pub fn undecided(&self) -> Mutation {
        let mut applied = Vec::new();
        if ProtocolBug::OutboxOnAccept.is_injected() {
            applied.extend(
                self.rows
                    .entries
                    .iter()
                    .filter(|entry| entry.is_change())
                    .cloned(),
            );
        }
        self.with_paxos_state(false, applied, self.rows.entries.clone())
    }

    /// Returns the mutation that commits the proposal after a majority has accepted it: the rows, and Paxos state that
    /// lists only their suffixes (**RE1**).
    pub fn decided(&self) -> Mutation {
        self.with_paxos_state(true, self.rows.entries.clone(), self.names())
    }

    /// Like [`Self::decided`], but the Paxos state also has the oldest timestamp of the rows (format level 6). A replica
    /// that lacks the change then need not be sent older cells.
    pub fn decided_with_oldest(&self) -> Mutation {
        let rows = self.rows.entries.iter().filter(|entry| !entry.is_change());
        let oldest = rows
            .map(|entry| oldest_timestamp(&entry.fragment).unwrap_or(i64::MIN))
            .min();
        let mut names = self.names();
        if let (Some(first), Some(oldest)) = (names.first_mut(), oldest) {
            first.fragment = Bytes::copy_from_slice(&oldest.to_be_bytes());
        }
        self.with_paxos_state(true, self.rows.entries.clone(), names)
    }

    fn names(&self) -> Vec<Entry> {
        let names = self.rows.entries.iter().map(|entry| Entry {
            suffix: entry.suffix.clone(),
            fragment: Bytes::new(),
        });
        names.collect()
    }

    fn with_paxos_state(
        &self,
        is_decided: bool,
        rows: Vec<Entry>,
        entries: Vec<Entry>,
    ) -> Mutation {
        let accepted = Accepted {
            ballot: self.ballot,
            is_decided,
            evaluated: self.evaluated.clone(),
            reproposed: self.reproposed.clone(),
            entries,
            transactions: self.transactions.clone().map(Box::new),
        };
        let mut mutation = Mutation {
            entries: rows,
            key: self.rows.key.clone(),
            ..self.rows
        };
        accepted.write(&mut mutation, self.datacenter.as_ref());
        mutation
    }
}

/// Returns the proposals in a mutation's Paxos state: at most one for each Paxos instance.
pub fn proposals_in(mutation: &Mutation) -> impl Iterator<Item = Accepted> + use<> {
    let cells = match mutation.entries.last() {
        Some(state) if mutation.has_paxos_state() => {
            Row::decode_shared(&state.fragment).map_or_default(|row| row.cells)
        }
        _ => Vec::new(),
    };
    cells.into_iter().filter_map(|cell| match &cell.state {
        CellState::Live(value) if cell.column == ACCEPTED => {
            Accepted::read(u64::try_from(cell.timestamp).unwrap_or(0), value).ok()
        }
        _ => None,
    })
}

/// Returns the outcomes that become final when a replica in `datacenter` applies the mutation. A rejection in the Paxos
/// instance of another datacenter is not among them, because the request may be applied in this one.
pub fn outcomes_in(mutation: &Mutation, datacenter: &str) -> LwtOutcomes {
    let mut outcomes = LwtOutcomes::new();
    let Some(state) = mutation
        .entries
        .last()
        .filter(|_| mutation.has_paxos_state())
    else {
        return outcomes;
    };
    let Ok(view) = FragmentView::parse(&state.fragment) else {
        return outcomes;
    };
    for cell in view.cells().filter(|cell| cell.column == ACCEPTED) {
        if let CellStateRef::Live(value) = cell.state {
            // The round that reads a corrupt value reports it.
            let known = outcomes.len();
            let _ = Accepted::read_outcomes(value, &state.fragment, &mut outcomes);
            if cell.path.is_some_and(|path| path != datacenter.as_bytes()) {
                outcomes
                    .extract_if(known.., |(_, outcome)| *outcome == LwtOutcome::Refused)
                    .for_each(drop);
            }
        }
    }
    outcomes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fragment::samples::example;
    use crate::key::row_suffix;
    use crate::reconcile::merge_or_quarantine;
    use quorate_types::{Epoch, TableId};

    fn ballot(micros: u64) -> Ballot {
        Ballot {
            micros,
            proposer: HostId(Uuid::from_u128(7)),
        }
    }

    fn proposal(micros: u64, datacenter: Option<&'static str>) -> Proposal {
        let mut rows = Mutation::new(
            TableId(Uuid::from_u128(1)),
            Epoch(3),
            Bytes::from_static(b"k"),
        );
        let cell = Cell {
            column: ColumnId(4),
            path: None,
            timestamp: micros as i64,
            state: CellState::Live(Bytes::from_static(b"v")),
        };
        let row = Row {
            cells: vec![cell],
            ..Row::default()
        };
        rows.insert(row_suffix(&[0x38]), &row);
        let id = RequestId {
            micros,
            unique: Uuid::from_u128(9),
        };
        Proposal {
            ballot: ballot(micros),
            datacenter: datacenter.map(|name| Bytes::from_static(name.as_bytes())),
            evaluated: vec![(id, LwtOutcome::Applied)],
            reproposed: Vec::new(),
            rows,
            transactions: None,
        }
    }

    #[test]
    fn transaction_state_round_trips_and_delays_purging() {
        let with = |transactions: TransactionState| {
            let proposal = Proposal {
                transactions: Some(transactions.clone()),
                ..proposal(50, None)
            };
            let mutation = proposal.decided();
            let read = proposals_in(&mutation).next().unwrap();
            assert_eq!(
                (read.ballot, read.transactions),
                (ballot(50), Some(Box::new(transactions)))
            );
            paxos_state(&mutation).clone()
        };
        assert!(is_purgeable(paxos_state(&proposal(50, None).decided()), 1));
        let idle = with(TransactionState::NEW);
        assert_eq!(
            [600, 601].map(|secs| is_purgeable(&idle, secs)),
            [false, true]
        );
        let attempt = TransactionState::NEW.abort_bound;
        let locked = with(TransactionState {
            lock: Some(Lock {
                attempt,
                is_write: true,
                granted: 49,
                epoch: Epoch(3),
                coordinator: ballot(0).proposer,
                primary: PaxosInstance {
                    table: TableId(Uuid::from_u128(2)),
                    key: Bytes::from_static(b"p"),
                    datacenter: None,
                },
            }),
            ..TransactionState::NEW
        });
        let committed = with(TransactionState {
            records: vec![Record {
                attempt,
                request: attempt,
                timestamp: 50,
                epoch: Epoch(3),
                mutations: vec![proposal(50, None).rows.encode()],
            }],
            ..TransactionState::NEW
        });
        assert!(!is_purgeable(&locked, u32::MAX) && !is_purgeable(&committed, u32::MAX));
    }

    #[test]
    fn encoding_matches_documented_examples() {
        let format = include_str!("../../../../docs/formats/register.md");
        let proposal = proposal(50, None);
        for (name, mutation) in [
            ("undecided", proposal.undecided()),
            ("decided", proposal.decided()),
        ] {
            let bytes = paxos_state(&mutation);
            assert_eq!(bytes, &example(format, name), "{name}: {:02x?}", &bytes[..]);
        }
    }

    fn paxos_state(mutation: &Mutation) -> &Bytes {
        assert!(mutation.has_paxos_state());
        &mutation.entries.last().unwrap().fragment
    }

    fn merged(a: &Mutation, b: &Mutation) -> Bytes {
        merge_or_quarantine(Some(paxos_state(a)), std::iter::once(&paxos_state(b)[..])).into()
    }

    /// **RE1**.
    #[test]
    fn decided_and_undecided_proposals_round_trip() {
        let proposal = proposal(50, None);
        for (mutation, is_decided) in [(proposal.undecided(), false), (proposal.decided(), true)] {
            assert_eq!(Mutation::decode(mutation.encode()), Ok(mutation.clone()));
            assert_eq!(mutation.entries.len(), 1 + usize::from(is_decided));
            let read = PaxosState::read(paxos_state(&mutation), None).unwrap();
            let accepted = read.accepted.unwrap();
            assert_eq!(
                (accepted.ballot, accepted.is_decided),
                (ballot(50), is_decided)
            );
            assert_eq!(accepted.evaluated, proposal.evaluated);
            let fragment = &accepted.entries[0].fragment;
            assert_eq!(fragment.is_empty(), is_decided);
            assert_eq!(outcomes_in(&mutation, "dc1").len(), usize::from(is_decided));
        }
    }

    #[test]
    fn outcomes_include_reproposed_requests_and_every_datacenter() {
        let (mut first, second) = (proposal(50, Some("a")), proposal(60, Some("b")));
        first.reproposed = proposal(40, None).evaluated;
        let all = first
            .decided()
            .merge(second.decided())
            .merge(proposal(70, Some("c")).undecided());
        assert_eq!(
            outcomes_in(&all, "a"),
            [first.evaluated, first.reproposed, second.evaluated].concat()
        );
    }

    #[test]
    fn rejection_counts_only_in_its_own_datacenter() {
        let mut rejection = proposal(50, Some("a"));
        rejection.evaluated[0].1 = LwtOutcome::Refused;
        assert_eq!(outcomes_in(&rejection.decided(), "a"), rejection.evaluated);
        assert_eq!(outcomes_in(&rejection.decided(), "b"), []);
    }

    #[test]
    fn paxos_state_merge_prefers_higher_ballot_then_decided() {
        let (old, new) = (proposal(50, None), proposal(60, None));
        let kept = |a: &Mutation, b: &Mutation| {
            let merged = merged(a, b);
            assert_eq!(merged, self::merged(b, a));
            let accepted = PaxosState::read(&merged, None).unwrap().accepted.unwrap();
            (accepted.ballot.micros, accepted.is_decided)
        };
        assert_eq!(kept(&old.decided(), &new.undecided()), (60, false));
        assert_eq!(kept(&new.undecided(), &new.decided()), (60, true));
    }

    #[test]
    fn each_datacenter_has_separate_paxos_state() {
        let (all, own) = (proposal(60, None), proposal(50, Some("dc1")));
        let merged = merged(&all.decided(), &own.undecided());
        let read = |datacenter: Option<&'static str>| {
            let datacenter = datacenter.map(|name| Bytes::from_static(name.as_bytes()));
            let paxos_state = PaxosState::read(&merged, datacenter.as_ref()).unwrap();
            paxos_state.accepted_ballot().micros
        };
        assert_eq!(
            (read(None), read(Some("dc1")), read(Some("dc2"))),
            (60, 50, 0)
        );
    }

    #[test]
    fn promise_is_stored_alongside_accepted_proposal() {
        let mut mutation = proposal(50, None).decided();
        write_promise(&mut mutation, None, ballot(99));
        let paxos_state = PaxosState::read(paxos_state(&mutation), None).unwrap();
        assert_eq!(
            (paxos_state.accepted_ballot(), paxos_state.promised),
            (ballot(50), ballot(99))
        );
    }
}
