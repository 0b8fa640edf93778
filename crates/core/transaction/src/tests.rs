//! Searches all interleavings of small scenarios, with the real state machines and the real rules of the steps.
//!
//! A partition is one linearizable cell whose value lists the transactions that have written it. A call is answered, or
//! fails and may then take effect at any later time. A resolver may start at any lock or record, even of a running
//! attempt. At the end of every run, resolvers remove what is left, and the history must be strictly serializable.

use crate::{Action, Call, Coordinator, Failure, Member, Outcome, Replies, Reply, Resolver};
use bytes::Bytes;
use quorate_data::key::row_suffix;
use quorate_data::paxos_state::{
    Commit, PaxosInstance, Reads, Record, RequestId, RequestKind, Step, StepRequest, StepResult,
    TransactionState,
};
use quorate_data::{Cell, CellState, ColumnId, Mutation, Row};
use quorate_lwt::steps::{self, Admission};
use quorate_types::{Epoch, HostId, NowInSeconds, ProtocolBug, TableId};
use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;
use uuid::Uuid;

/// A reader may need one attempt without locks, one that finds a lock busy, and one that waits.
const ATTEMPTS_MAX: u32 = 3;
const PARTITIONS: usize = 3;
/// The time after which a ballot is far in the future.
const HORIZON: u64 = 1_000;

pub(crate) const fn id(micros: u64) -> RequestId {
    RequestId {
        micros,
        unique: Uuid::nil(),
    }
}

pub(crate) fn partition(number: usize) -> PaxosInstance {
    PaxosInstance {
        table: TableId(Uuid::nil()),
        key: Bytes::from_static(b"abc").slice(number..=number),
        datacenter: None,
    }
}

fn number_of(instance: &PaxosInstance) -> usize {
    usize::from(instance.key[0] - b'a')
}

/// A scenario. A transaction is written as its partitions, in upper case if it writes them.
#[derive(Debug, Clone, Copy)]
struct Scenario {
    transactions: &'static [&'static str],
    faults: u8,
    resolvers: u8,
    /// The partitions whose rows have timestamps far in the future.
    ahead: &'static [usize],
}

impl Scenario {
    fn partitions(self, transaction: usize) -> impl Iterator<Item = (usize, bool)> {
        let letters = self.transactions[transaction].bytes();
        letters.map(|letter| {
            (
                usize::from(letter.to_ascii_lowercase() - b'a'),
                letter.is_ascii_uppercase(),
            )
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Machine {
    Coordinator(Box<Coordinator<()>>),
    Resolver(Box<Resolver>),
    /// The cleanup of a coordinator that has answered.
    Cleanup,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Actor {
    machine: Machine,
    calls: Vec<Call>,
    replies: Vec<Option<Result<Reply, Failure<()>>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    cells: Vec<(TransactionState, Bytes)>,
    /// The first actors coordinate the transactions.
    actors: Vec<Rc<Actor>>,
    /// The failed calls that may still take effect.
    delayed: Vec<Call>,
    /// The rows on which each transaction has committed.
    committed: Vec<Option<Vec<Bytes>>>,
    answers: Vec<Option<Outcome<()>>>,
    /// For each transaction that has begun, which ones had been answered by then.
    predecessors: Vec<Option<Vec<bool>>>,
    faults: u8,
    resolvers: u8,
}

type Checked<T> = Result<T, &'static str>;

fn mutation(number: usize, value: Bytes, timestamp: u64) -> Bytes {
    let cell = Cell {
        column: ColumnId(0),
        path: None,
        timestamp: timestamp as i64,
        state: CellState::Live(value),
    };
    let row = Row {
        cells: vec![cell],
        ..Row::default()
    };
    let mut mutation = Mutation::new(TableId(Uuid::nil()), Epoch::NONE, partition(number).key);
    mutation.insert(row_suffix(&[0x38]), &row);
    mutation.encode()
}

fn value_in(mutation: &Bytes) -> Bytes {
    let mutation = Mutation::decode(mutation.clone()).unwrap();
    match Row::decode(&mutation.entries[0].fragment)
        .unwrap()
        .cells
        .remove(0)
        .state
    {
        CellState::Live(value) => value,
        other => panic!("{other:?} is not live"),
    }
}

fn appended(value: &Bytes, transaction: usize) -> Bytes {
    [&value[..], &[transaction as u8]].concat().into()
}

fn commit_of(transaction: usize) -> Commit {
    Commit {
        attempt: None,
        now: NowInSeconds(0),
        // The cell needs the transaction's number.
        now_millis: transaction as i64,
        seed: Uuid::nil(),
        is_time_fixed: false,
        is_guarded: true,
        statements: Vec::new(),
        reads: Reads::default(),
        locked_rows: Vec::new(),
    }
}

impl World {
    fn new(scenario: Scenario) -> Self {
        let count = scenario.transactions.len();
        let actor = |transaction: usize| {
            let members = scenario
                .partitions(transaction)
                .map(|(number, is_written)| Member {
                    instance: partition(number),
                    reads: Reads::default(),
                    deletions: Vec::new(),
                    is_written,
                });
            let members: Vec<_> = members.collect();
            let commit = members
                .iter()
                .any(|member| member.is_written)
                .then(|| commit_of(transaction));
            let coordinator =
                Coordinator::new(HostId(Uuid::nil()), members, commit, false).unwrap();
            Rc::new(Actor {
                machine: Machine::Coordinator(Box::new(coordinator)),
                calls: Vec::new(),
                replies: Vec::new(),
            })
        };
        let mut cells = vec![(TransactionState::NEW, Bytes::new()); PARTITIONS];
        for number in scenario.ahead {
            cells[*number].0.version = (2 + *number as u64) * HORIZON;
        }
        Self {
            cells,
            actors: (0..count).map(actor).collect(),
            delayed: Vec::new(),
            committed: vec![None; count],
            answers: vec![None; count],
            predecessors: vec![None; count],
            faults: scenario.faults,
            resolvers: scenario.resolvers,
        }
    }

    /// Runs one Paxos round. Returns `None` if the call waits. The ballot is the partition's version.
    fn execute(&mut self, scenario: Scenario, call: &Call) -> Checked<Option<Reply>> {
        let number = number_of(&call.partition);
        if call.request.after > HORIZON && !scenario.ahead.contains(&number) {
            return Err("a timestamp in the future has spread to another partition");
        }
        let (state, value) = &mut self.cells[number];
        let done = |records| StepResult::Done {
            lock: None,
            records,
        };
        let admission = steps::admit(state, &RequestKind::Step(Box::new(call.request.clone())));
        let result = match &call.request.step {
            _ if admission == Admission::Wait => return Ok(None),
            _ if admission == Admission::Abort => StepResult::Aborted,
            Step::Read { .. } => StepResult::Read {
                rows: vec![value.clone()],
                version: state.version,
            },
            Step::Lock { lock, .. } => {
                steps::grant(state, lock, state.version);
                StepResult::Locked(vec![value.clone()])
            }
            Step::Commit(commit) => self.commit(scenario, number, commit, &call.request),
            Step::Finish {
                attempt,
                primary,
                write,
            } => {
                let version = state.version;
                if let Some(write) = steps::finish(state, *attempt, primary, write.as_ref()) {
                    if write.timestamp <= version {
                        return Err("a write is not later than the one before it");
                    }
                    *value = value_in(&write.mutation);
                }
                done(Vec::new())
            }
            Step::Forget { attempt } => {
                steps::forget(state, *attempt);
                done(Vec::new())
            }
            Step::Resolve { attempt } => done(Vec::from_iter(steps::resolve(state, *attempt))),
            Step::Inspect => unreachable!("the state machines do not inspect"),
        };
        let ballot = self.cells[number].0.version;
        Ok(Some(Reply { result, ballot }))
    }

    fn commit(
        &mut self,
        scenario: Scenario,
        primary: usize,
        commit: &Commit,
        request: &StepRequest,
    ) -> StepResult {
        let transaction = commit.now_millis as usize;
        if self.committed[transaction].is_some() {
            return StepResult::Committed {
                rows: None,
                record: None,
            };
        }
        let (state, value) = &mut self.cells[primary];
        let own = value.clone();
        let seen: Vec<Bytes> = commit
            .locked_rows
            .iter()
            .flatten()
            .chain([&own])
            .cloned()
            .collect();
        state.version = state.version.max(request.after) + 1;
        let shared = steps::shared_timestamp(state.version, 1, HORIZON);
        let lock_ballots = &request.stamping.0.as_ref().unwrap().lock_ballots;
        let mut mutations = Vec::new();
        for (at, ((number, is_written), seen)) in
            scenario.partitions(transaction).zip(&seen).enumerate()
        {
            if is_written && number == primary {
                *value = appended(seen, transaction);
            } else if is_written {
                let timestamp = steps::own_timestamp(shared, lock_ballots[at]);
                mutations.push(mutation(number, appended(seen, transaction), timestamp));
            }
        }
        let record = commit
            .attempt
            .filter(|_| !mutations.is_empty())
            .map(|attempt| Record {
                attempt,
                request: id(transaction as u64),
                timestamp: shared,
                epoch: Epoch::NONE,
                mutations,
            });
        state.records.extend(record.clone());
        self.committed[transaction] = Some(seen);
        StepResult::Committed {
            rows: Some(vec![own]),
            record,
        }
    }

    /// Lets an actor continue once all its calls have ended.
    fn advance(&mut self, scenario: Scenario, index: usize) -> Checked<()> {
        let actor = Rc::make_mut(&mut self.actors[index]);
        let Some(replies) = actor
            .replies
            .iter()
            .cloned()
            .collect::<Option<Replies<()>>>()
        else {
            return Ok(());
        };
        let mut answer = None;
        actor.calls = match &mut actor.machine {
            Machine::Cleanup => Vec::new(),
            Machine::Resolver(resolver) => {
                if !replies.is_empty() {
                    resolver.on_replies(replies);
                }
                resolver.calls()
            }
            Machine::Coordinator(coordinator) => {
                coordinator.on_replies(replies);
                loop {
                    match coordinator.action() {
                        Action::Begin if coordinator.attempts() == ATTEMPTS_MAX => {
                            coordinator.give_up(());
                        }
                        Action::Begin => {
                            let attempt = 8 * u64::from(coordinator.attempts()) + 1 + index as u64;
                            coordinator.begin(id(attempt), Epoch::NONE, Some(HORIZON));
                        }
                        Action::Call(calls) => break calls,
                        Action::Answer { outcome, cleanup } => {
                            answer = Some(outcome);
                            break cleanup;
                        }
                    }
                }
            }
        };
        actor.replies = vec![None; actor.calls.len()];
        if answer.is_some() || actor.calls.is_empty() {
            actor.machine = Machine::Cleanup;
        }
        let Some(outcome) = answer else {
            return Ok(());
        };
        let is_visible = scenario.partitions(index).all(|(number, is_written)| {
            !is_written || self.cells[number].1.contains(&(index as u8))
        });
        match outcome {
            Outcome::Evaluated { .. } | Outcome::Applied { .. } if !is_visible => {
                return Err("an acknowledged write is not in place");
            }
            Outcome::Failed(()) if (scenario.faults, scenario.resolvers) == (0, 0) => {
                return Err("a transaction was aborted without a fault");
            }
            _ => self.answers[index] = Some(outcome),
        }
        Ok(())
    }

    fn open_resolvers(&self) -> Vec<Resolver> {
        let mut all = Vec::new();
        for (number, (state, _)) in self.cells.iter().enumerate() {
            all.extend(
                state
                    .lock
                    .iter()
                    .map(|lock| Resolver::of_lock(partition(number), lock, HORIZON)),
            );
            let of_record = |record: &Record| {
                Resolver::of_record(partition(number), record.clone(), state.version, HORIZON)
            };
            all.extend(state.records.iter().map(of_record));
        }
        all
    }

    /// Returns the states after one more call of an actor, or after a transaction has begun.
    fn progress(&self, scenario: Scenario) -> Checked<Vec<Self>> {
        let mut all = Vec::new();
        for (index, actor) in self.actors.iter().enumerate() {
            if self.predecessors.get(index) == Some(&None) {
                let mut next = self.clone();
                next.predecessors[index] = Some(self.answers.iter().map(Option::is_some).collect());
                next.advance(scenario, index)?;
                all.push(next);
            }
            for (at, call) in actor
                .calls
                .iter()
                .enumerate()
                .filter(|(at, _)| actor.replies[*at].is_none())
            {
                let mut end = |mut next: Self, reply| {
                    Rc::make_mut(&mut next.actors[index]).replies[at] = Some(reply);
                    next.advance(scenario, index).map(|()| all.push(next))
                };
                let mut next = self.clone();
                if let Some(reply) = next.execute(scenario, call)? {
                    end(next, Ok(reply))?;
                }
                if self.faults > 0 {
                    let mut next = self.clone();
                    next.faults -= 1;
                    next.delayed.push(call.clone());
                    end(next, Err(Failure::Unknown(())))?;
                    // The first leader is slow, and the step is repeated on another one.
                    if !matches!(call.request.step, Step::Commit(_) | Step::Read { .. }) {
                        let mut next = self.clone();
                        next.faults -= 1;
                        next.delayed.push(call.clone());
                        all.push(next);
                    }
                }
            }
        }
        Ok(all)
    }

    /// Returns the states after a delayed call has arrived, or after a resolver has started.
    fn disturbances(&self, scenario: Scenario) -> Checked<Vec<Self>> {
        let mut all = Vec::new();
        for at in 0..self.delayed.len() {
            let mut next = self.clone();
            let call = next.delayed.remove(at);
            if next.execute(scenario, &call)?.is_some() {
                all.push(next);
            }
        }
        for resolver in self
            .open_resolvers()
            .into_iter()
            .filter(|_| self.resolvers > 0)
        {
            let mut next = self.clone();
            next.resolvers -= 1;
            next.actors.push(Rc::new(Actor {
                machine: Machine::Resolver(Box::new(resolver)),
                calls: Vec::new(),
                replies: Vec::new(),
            }));
            next.advance(scenario, self.actors.len())?;
            all.push(next);
        }
        Ok(all)
    }

    /// Removes every lock and record, as the resolvers of a healed cluster do.
    fn recovered(&self, scenario: Scenario) -> Checked<Self> {
        let mut world = self.clone();
        for mut resolver in self.open_resolvers() {
            while !resolver.has_succeeded() {
                let mut replies: Replies<()> = Vec::new();
                for call in resolver.calls() {
                    replies.push(Ok(world
                        .execute(scenario, &call)?
                        .ok_or("a resolver waits")?));
                }
                resolver.on_replies(replies);
            }
        }
        if world.open_resolvers().is_empty() {
            Ok(world)
        } else {
            Err("a lock or record is left")
        }
    }

    /// Returns the rows that a transaction has read, if it has taken effect.
    fn observed(&self, transaction: usize) -> Checked<Option<Vec<Bytes>>> {
        match (&self.answers[transaction], &self.committed[transaction]) {
            (Some(Outcome::Failed(())), Some(_)) => Err("a transaction that failed was applied"),
            (Some(Outcome::Applied { .. } | Outcome::AppliedLate(())), None) => {
                Err("an applied transaction has not committed")
            }
            (Some(Outcome::Evaluated { rows, .. }), _) => Ok(Some(rows.concat())),
            (_, committed) => Ok(committed.clone()),
        }
    }

    /// Returns whether the `remaining` transactions have an order that leads from `values` to the final ones.
    fn is_serializable(
        &self,
        scenario: Scenario,
        values: &[Bytes],
        remaining: &[(usize, Vec<Bytes>)],
    ) -> bool {
        if remaining.is_empty() {
            return self.cells.iter().map(|(_, value)| value).eq(values);
        }
        remaining.iter().any(|(transaction, seen)| {
            let follows = |other: usize| {
                self.predecessors[*transaction]
                    .as_ref()
                    .is_some_and(|all| all[other])
                    && self.answers[other] != Some(Outcome::Unknown(()))
            };
            let mut values = values.to_vec();
            let mut fits = !remaining.iter().any(|(other, _)| follows(*other));
            for ((number, is_written), seen) in scenario.partitions(*transaction).zip(seen) {
                fits &= values[number] == *seen;
                if is_written {
                    values[number] = appended(seen, *transaction);
                }
            }
            let rest: Vec<_> = remaining
                .iter()
                .filter(|(other, _)| other != transaction)
                .cloned()
                .collect();
            fits && self.is_serializable(scenario, &values, &rest)
        })
    }

    fn check_history(&self, scenario: Scenario) -> Checked<()> {
        let mut effective = Vec::new();
        for transaction in 0..self.answers.len() {
            effective.extend(self.observed(transaction)?.map(|seen| (transaction, seen)));
        }
        if self.is_serializable(scenario, &vec![Bytes::new(); PARTITIONS], &effective) {
            Ok(())
        } else {
            Err("the history is not strictly serializable")
        }
    }
}

/// Returns the first violation of a scenario.
fn search(scenario: Scenario) -> Checked<()> {
    let (hasher, mut seen) = (
        BuildHasherDefault::<DefaultHasher>::default(),
        BTreeSet::new(),
    );
    let mut stack = vec![World::new(scenario)];
    while let Some(world) = stack.pop() {
        let mut next = world.progress(scenario)?;
        if next.is_empty() {
            let recovered = world.recovered(scenario)?;
            if world.answers.iter().all(Option::is_some) {
                recovered.check_history(scenario)?;
            } else if (scenario.faults, scenario.resolvers) == (0, 0) || recovered == world {
                return Err("transactions wait for each other");
            } else {
                next.push(recovered);
            }
        }
        next.extend(world.disturbances(scenario)?);
        stack.extend(
            next.into_iter()
                .filter(|next| seen.insert(hasher.hash_one(next))),
        );
    }
    Ok(())
}

const fn scenario(transactions: &'static [&'static str], faults: u8, resolvers: u8) -> Scenario {
    Scenario {
        transactions,
        faults,
        resolvers,
        ahead: &[],
    }
}

const TRANSFERS: Scenario = scenario(&["AB", "AB"], 1, 0);
const WRITE_SKEW: Scenario = scenario(&["aB", "Ab"], 0, 0);
const AUDIT: Scenario = scenario(&["AB", "ab"], 0, 0);
const ROUND_TRIP_AUDIT: Scenario = scenario(&["A", "B", "ab"], 0, 0);
const BESIDE_LWT: Scenario = scenario(&["AB", "A"], 0, 1);
const RECOVERY: Scenario = scenario(&["AB"], 2, 1);
const LATE_LOCK: Scenario = scenario(&["AB", "A"], 1, 1);

/// **TC2**, **TC3**, **TC5**, **TX3**.
#[test]
fn small_scenarios_are_strictly_serializable() {
    let parallel_locks = scenario(&["ABC", "ABC"], 0, 0);
    for scenario in [
        TRANSFERS,
        WRITE_SKEW,
        AUDIT,
        ROUND_TRIP_AUDIT,
        BESIDE_LWT,
        RECOVERY,
        LATE_LOCK,
        parallel_locks,
    ] {
        assert_eq!(search(scenario), Ok(()), "{scenario:?}");
    }
}

#[test]
fn partitions_with_future_timestamps_take_part_and_keep_them() {
    for ahead in [&[0][..], &[1], &[0, 1]] {
        for scenario in [RECOVERY, LATE_LOCK, AUDIT, scenario(&["ABC", "BC"], 0, 0)] {
            let scenario = Scenario { ahead, ..scenario };
            assert_eq!(search(scenario), Ok(()), "{scenario:?}");
        }
    }
}

/// Runs a transaction on ten partitions against `reply`, and returns the steps of each wave.
fn waves(is_written: bool, mut reply: impl FnMut(u32, &Call) -> Reply) -> Vec<Vec<Call>> {
    let member = |number: u8| Member {
        instance: PaxosInstance {
            key: Bytes::from(vec![number]),
            ..partition(0)
        },
        reads: Reads::default(),
        deletions: Vec::new(),
        is_written,
    };
    let commit = is_written.then(|| commit_of(0));
    let mut coordinator = Coordinator::<()>::new(
        HostId(Uuid::nil()),
        (0..10).map(member).collect(),
        commit,
        false,
    )
    .unwrap();
    let mut all = Vec::new();
    loop {
        match coordinator.action() {
            Action::Begin => {
                coordinator.begin(id(coordinator.attempts().into()), Epoch::NONE, None);
            }
            Action::Call(calls) => {
                let attempt = coordinator.attempts();
                coordinator.on_replies(calls.iter().map(|call| Ok(reply(attempt, call))).collect());
                all.push(calls);
            }
            Action::Answer { .. } => return all,
        }
    }
}

#[test]
fn second_attempt_waits_only_for_the_partition_that_was_busy() {
    let all = waves(true, |attempt, call| {
        let result = match call.request.step {
            Step::Lock { .. } if attempt == 1 && call.partition.key[0] == 4 => StepResult::Aborted,
            Step::Lock { .. } => StepResult::Locked(Vec::new()),
            _ => StepResult::Committed {
                rows: None,
                record: None,
            },
        };
        Reply { result, ballot: 0 }
    });
    let shape = |wave: &Vec<Call>| {
        (
            wave.len(),
            matches!(wave[0].request.step, Step::Lock { waits: true, .. }),
        )
    };
    let (first, release, commit) = ((9, false), (8, false), (1, false));
    assert_eq!(
        all.iter().map(shape).collect::<Vec<_>>(),
        [first, release, (4, false), (1, true), (4, false), commit]
    );
}

#[test]
fn read_does_not_pass_a_future_ballot_to_other_partitions() {
    let all = waves(false, |_, call| Reply {
        result: StepResult::Read {
            rows: Vec::new(),
            version: 0,
        },
        ballot: if call.partition.key[0] == 4 {
            u64::MAX
        } else {
            5
        },
    });
    assert_eq!(all.len(), 2);
    assert!(all.iter().flatten().all(|call| call.request.after == 0));
}

#[test]
#[ignore = "release tier: process"]
fn larger_scenarios_are_strictly_serializable() {
    for scenario in [
        scenario(&["AB", "AB"], 1, 1),
        scenario(&["aB", "Ab"], 1, 1),
        scenario(&["AB", "ab"], 1, 1),
        scenario(&["ABC"], 2, 1),
        scenario(&["AB", "BC", "AC"], 0, 0),
        scenario(&["AB", "BC", "abc"], 0, 0),
    ] {
        assert_eq!(search(scenario), Ok(()), "{scenario:?}");
    }
}

#[test]
#[cfg(debug_assertions)]
fn injected_bugs_are_found() {
    for (bug, scenario) in [
        (ProtocolBug::NoReadLocks, WRITE_SKEW),
        (ProtocolBug::ReadPassesLock, AUDIT),
        (ProtocolBug::NoValidation, AUDIT),
        (ProtocolBug::AnswerBeforeFinish, AUDIT),
        (ProtocolBug::LwtPassesLock, BESIDE_LWT),
        (ProtocolBug::NoAbortBound, BESIDE_LWT),
        (ProtocolBug::StampIgnoresLocks, BESIDE_LWT),
        (ProtocolBug::FinishAnyLock, TRANSFERS),
        (ProtocolBug::FinishLateLock, LATE_LOCK),
        (ProtocolBug::ReleaseOnUnknown, RECOVERY),
        (ProtocolBug::ForgetBeforeFinish, RECOVERY),
        (ProtocolBug::MissingRecordProvesAbort, RECOVERY),
    ] {
        ProtocolBug::inject(Some(bug));
        let found = search(scenario);
        ProtocolBug::inject(None);
        assert!(found.is_err(), "{bug:?} passes {scenario:?}");
    }
}

#[test]
fn attempt_after_an_expiry_follows_only_a_leader_that_is_slightly_ahead() {
    assert_eq!(time_after_expiry_at(5), 5);
    assert_eq!(time_after_expiry_at(3_600), 1);
}

/// Returns the time of the second attempt of a coordinator whose clock shows 1.
fn time_after_expiry_at(leader_secs: u32) -> u32 {
    let member = Member {
        instance: partition(0),
        reads: Reads::default(),
        deletions: Vec::new(),
        is_written: true,
    };
    let mut coordinator =
        Coordinator::<()>::new(HostId(Uuid::nil()), vec![member], Some(commit_of(0)), false)
            .unwrap()
            .with_time(Some(NowInSeconds(0)));
    coordinator.begin(id(1), Epoch::NONE, None);
    let result = StepResult::Expired(NowInSeconds(leader_secs));
    coordinator.on_replies(vec![Ok(Reply { result, ballot: 0 })]);
    assert_eq!(coordinator.action(), Action::Begin);
    coordinator.advance_time(NowInSeconds(1));
    coordinator.begin(id(2), Epoch::NONE, None);
    let Action::Call(calls) = coordinator.action() else {
        panic!("the attempt sends no step");
    };
    match &calls[0].request.step {
        Step::Commit(commit) => commit.now.0,
        other => panic!("the attempt sends {other:?}"),
    }
}
