//! Tests of steps that share a round, and of the conditions under which they are refused.

use super::*;
use crate::evaluate::{Change, EvaluationStep};
use crate::prepare::merge_reads;
use crate::test_support::{
    accepted, id, instance, lock, lock_step, promised, read_command, row, serial_read, step,
    step_reads, voters, write,
};
use crate::{Promises, RequestState};
use quorate_data::field::Trailing;
use quorate_data::key::row_suffix;
use quorate_data::paxos_state::{Accepted, Commit, Stamping};
use quorate_data::read::live_rows;
use quorate_data::{Row, Tombstone};
use quorate_types::{Monotonic, NowInSeconds};

const BEFORE: u64 = 100;
const GATE: TransactionGate = TransactionGate {
    is_transactional: true,
    is_draining: false,
    fence: Epoch::NONE,
    timestamp_max: u64::MAX,
    record_bytes_max: 1 << 20,
    now_micros: BEFORE,
    has_own_timestamps: true,
};

/// Evaluates a round after a proposal with this state. Every commit writes this partition and another one.
fn round_at(
    before: u64,
    gate: TransactionGate,
    (state, is_decided): (TransactionState, bool),
    requests: &[LeaderRequest],
) -> (Vec<Evaluated>, Option<Change>) {
    let last = Accepted {
        transactions: Some(Box::new(state)),
        ..accepted(50, is_decided, 40)
    };
    let promises = [promised(1, Some(last.clone())), promised(2, Some(last))];
    let (instance, electorate, commands) = (instance(), voters(3).electorate, [read_command(10)]);
    let (merged, _) = merge_reads(instance.table, Epoch::NONE, &commands, &promises).unwrap();
    let snapshot = Snapshot {
        electorate: &electorate,
        promises: Promises(&promises),
        commands: &commands,
        merged: &merged,
        gate,
    };
    let empty = Mutation::new(instance.table, Epoch::NONE, instance.key);
    let mut evaluation = Evaluation::new(snapshot, before, empty, std::iter::once(0));
    let mut results = Vec::new();
    for (index, request) in requests.iter().enumerate() {
        let candidate = RequestState::new(request, Monotonic(0)).candidate(request, &[0]);
        results.push(match evaluation.begin(index, candidate).unwrap() {
            EvaluationStep::Done(result) => result,
            EvaluationStep::Check(check) => {
                let own = row(1, check.timestamp.micros());
                let other = Mutation {
                    key: Bytes::from_static(b"other"),
                    ..own.clone()
                };
                match request.kind.step() {
                    Some(Step::Commit(commit)) => {
                        let stamping = request.kind.stamping();
                        let writes = TransactionWrites {
                            mutations: vec![other, own],
                            result: stamping.map(|_| (commit.now, Vec::new())),
                        };
                        evaluation.on_commit_checked(&check, commit.attempt, Ok(writes))
                    }
                    _ => evaluation.on_checked(&check, Ok(Some(own))),
                }
            }
        });
    }
    (results, evaluation.finish(&[RoundReply::Deferred]))
}

fn round(state: TransactionState, requests: &[LeaderRequest]) -> (Vec<Evaluated>, Option<Change>) {
    round_at(BEFORE, GATE, (state, true), requests)
}

fn locked(attempt: u64, is_write: bool) -> TransactionState {
    TransactionState {
        lock: Some(lock(attempt, is_write)),
        ..TransactionState::NEW
    }
}

fn commit(attempt: u64) -> LeaderRequest {
    let commit = Commit {
        attempt: Some(id(attempt)),
        now: NowInSeconds(0),
        now_millis: 0,
        seed: Uuid::nil(),
        is_time_fixed: false,
        is_guarded: true,
        statements: Vec::new(),
        reads: step_reads(),
        locked_rows: Vec::new(),
    };
    step(attempt, Step::Commit(commit))
}

fn finish_with(attempt: u64, mutation: &Mutation) -> LeaderRequest {
    let finish = Step::Finish {
        attempt: id(attempt),
        primary: instance(),
        write: Some(CommittedWrite {
            timestamp: 60,
            mutation: mutation.encode(),
        }),
    };
    step(70, finish)
}

fn result(evaluated: &Evaluated) -> &StepResult {
    match evaluated {
        Evaluated::Reply(RoundReply::Step(result)) => result,
        other => panic!("{other:?} is not the result of a step"),
    }
}

#[test]
fn lock_in_the_round_of_a_finish_sees_its_write_but_a_read_waits() {
    let requests = [
        finish_with(1, &row(1, 60)),
        serial_read(2),
        lock_step(3, true),
        write(4),
    ];
    let (results, change) = round(locked(1, true), &requests);
    let StepResult::Locked(rows) = result(&results[2]) else {
        panic!("{results:?}")
    };
    let reply = DataReply::decode(rows[0].clone()).unwrap();
    assert_eq!(
        live_rows(&reply.partitions[0], NowInSeconds(0))
            .unwrap()
            .rows
            .len(),
        1
    );
    assert_eq!([&results[1], &results[3]], [&Evaluated::Blocked; 2]);
    let change = change.unwrap();
    let state = change.transactions.unwrap();
    assert_eq!((change.rows, state.version), (row(1, 60), 60));
    assert_eq!(
        state.lock.map(|lock| (lock.attempt, lock.granted)),
        Some((id(3), BEFORE + 3))
    );
}

#[test]
fn read_lock_stops_writes_but_not_reads() {
    let (results, change) = round(
        locked(1, false),
        &[serial_read(2), write(3), lock_step(4, false)],
    );
    assert!(matches!(results[0], Evaluated::Reply(RoundReply::Rows(_))));
    assert_eq!(
        (&results[1], result(&results[2])),
        (&Evaluated::Blocked, &StepResult::Aborted)
    );
    assert_eq!(change, None);
}

#[test]
fn undecided_lock_is_respected_and_proposed_again() {
    let (results, change) = round_at(BEFORE, GATE, (locked(1, true), false), &[write(2)]);
    assert_eq!(results, [Evaluated::Blocked]);
    assert_eq!(change.unwrap().transactions, Some(locked(1, true)));
}

#[test]
fn resolve_finds_an_earlier_commit_and_stops_a_later_one() {
    let resolve = |attempt| {
        step(
            attempt + 10,
            Step::Resolve {
                attempt: id(attempt),
            },
        )
    };
    let (results, change) = round(
        TransactionState::NEW,
        &[commit(1), resolve(1), resolve(2), commit(2)],
    );
    let state = change.unwrap().transactions.unwrap();
    let found = |records| StepResult::Done {
        lock: None,
        records,
    };
    assert_eq!(state.records.len(), 1);
    assert_eq!(result(&results[1]), &found(state.records));
    assert_eq!(result(&results[2]), &found(Vec::new()));
    assert_eq!(result(&results[3]), &StepResult::Aborted);
}

#[test]
fn attempt_is_refused_after_ten_minutes_even_if_its_bound_was_purged() {
    let outcome = |before| round_at(before, GATE, (TransactionState::NEW, true), &[commit(7)]).0;
    assert!(matches!(
        result(&outcome(ATTEMPT_AGE_MAX_MICROS + 6)[0]),
        StepResult::Committed { .. }
    ));
    assert_eq!(
        result(&outcome(ATTEMPT_AGE_MAX_MICROS + 7)[0]),
        &StepResult::Aborted
    );
}

#[test]
fn drain_and_fence_abort_locks_and_commits_but_not_a_finish() {
    let draining = TransactionGate {
        is_draining: true,
        ..GATE
    };
    let fenced = TransactionGate {
        fence: Epoch(1),
        ..GATE
    };
    for gate in [draining, fenced] {
        let requests = [finish_with(1, &row(1, 60)), lock_step(2, true), commit(3)];
        let (results, change) = round_at(BEFORE, gate, (locked(1, true), true), &requests);
        assert!(
            results[1..]
                .iter()
                .all(|one| *result(one) == StepResult::Aborted)
        );
        assert_eq!(change.unwrap().rows, row(1, 60));
    }
}

#[test]
fn future_timestamp_does_not_spread_to_other_partitions() {
    let gate = TransactionGate {
        timestamp_max: BEFORE - 1,
        ..GATE
    };
    let (results, change) = round_at(
        BEFORE,
        gate,
        (TransactionState::NEW, true),
        &[lock_step(1, true), commit(2)],
    );
    assert!(
        results
            .iter()
            .all(|one| matches!(one, Evaluated::Reply(RoundReply::Invalid(_))))
    );
    assert_eq!(change, None);
}

fn stamped_commit(attempt: u64) -> LeaderRequest {
    let mut request = commit(attempt);
    if let RequestKind::Step(step) = &mut request.kind {
        step.stamping = Trailing(Some(Stamping::default()));
    }
    request
}

#[test]
fn primary_keeps_its_future_timestamp_to_itself() {
    let gate = TransactionGate {
        timestamp_max: 2 * BEFORE,
        ..GATE
    };
    for (primary, shared) in [(BEFORE, BEFORE + 1), (1 << 60, BEFORE)] {
        let (_, change) = round_at(
            primary,
            gate,
            (TransactionState::NEW, true),
            &[stamped_commit(2)],
        );
        let change = change.unwrap();
        assert_eq!(change.rows, row(1, primary as i64 + 1));
        assert_eq!(change.transactions.unwrap().records[0].timestamp, shared);
    }
}

#[test]
fn abort_bound_that_followed_a_future_ballot_is_lowered_to_the_horizon() {
    let gate = TransactionGate {
        timestamp_max: 2 * BEFORE,
        ..GATE
    };
    let abort_bound = RequestId {
        micros: 1 << 60,
        unique: Uuid::nil(),
    };
    let state = TransactionState {
        abort_bound,
        ..TransactionState::NEW
    };
    let requests = [
        stamped_commit(2 * BEFORE - 1),
        stamped_commit(2 * BEFORE + 1),
    ];
    let (_, change) = round_at(1 << 61, gate, (state.clone(), true), &requests[..1]);
    assert_eq!(
        change.unwrap().transactions.unwrap().abort_bound.micros,
        2 * BEFORE
    );
    let (results, _) = round_at(1 << 61, gate, (state, true), &requests);
    assert_eq!(result(&results[0]), &StepResult::Aborted);
    assert!(matches!(result(&results[1]), StepResult::Committed { .. }));
}

#[test]
fn results_are_proposed_again_only_until_they_are_decided() {
    let (_, change) = round(TransactionState::NEW, &[stamped_commit(2)]);
    let state = change.unwrap().transactions.unwrap();
    for (is_decided, expected) in [(true, &[id(3)][..]), (false, &[id(2), id(3)])] {
        let (_, change) = round_at(
            BEFORE,
            GATE,
            (state.clone(), is_decided),
            &[stamped_commit(3)],
        );
        let results = change.unwrap().transactions.unwrap().results.0;
        assert_eq!(
            results.iter().map(|one| one.request).collect::<Vec<_>>(),
            expected
        );
    }
}

#[test]
fn commit_is_tried_again_if_the_records_are_full() {
    let gate = TransactionGate {
        record_bytes_max: 1,
        ..GATE
    };
    let (results, _) = round_at(
        BEFORE,
        gate,
        (TransactionState::NEW, true),
        &[commit(1), commit(2)],
    );
    assert!(matches!(result(&results[0]), StepResult::Committed { .. }));
    assert_eq!(result(&results[1]), &StepResult::Aborted);
}

#[test]
fn deletion_of_a_late_finish_is_dated_again() {
    let deletion = |local_deletion_secs| {
        let row = Row {
            deletion: Some(Tombstone {
                deleted_at: 60,
                local_deletion_secs,
            }),
            ..Row::default()
        };
        let mut mutation = Mutation::new(instance().table, Epoch::NONE, instance().key);
        mutation.insert(row_suffix(&[0x38]), &row);
        mutation
    };
    let gate = TransactionGate {
        now_micros: 1_000_000_000,
        ..GATE
    };
    let (_, change) = round_at(
        BEFORE,
        gate,
        (locked(1, true), true),
        &[finish_with(1, &deletion(1))],
    );
    assert_eq!(change.unwrap().rows, deletion(940));
}
