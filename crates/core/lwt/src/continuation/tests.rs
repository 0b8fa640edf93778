//! Tests of the steps that may continue a round, and of their proposals.

use super::*;
use crate::Promises;
use crate::test_support::{
    ballot, finish, id, instance, lock, lock_step, promised, row, step, write,
};
use quorate_data::paxos_state::{CommittedWrite, Lock, Record, StepRequest, proposals_in};

/// Continues a round with ballot 50, which has the lock of attempt 40 and the records of attempts 20 and 30.
fn continue_with(request: &LeaderRequest) -> Option<Proposal> {
    let record = |attempt| Record {
        attempt: id(attempt),
        request: id(attempt),
        timestamp: attempt,
        epoch: Epoch::NONE,
        mutations: Vec::new(),
    };
    let round = OpenRound {
        ballot: ballot(50, 1),
        epoch: Epoch::NONE,
        state: TransactionState {
            lock: Some(Lock {
                granted: 45,
                ..lock(40, true)
            }),
            records: vec![record(20), record(30)],
            ..TransactionState::NEW
        },
        until: Monotonic(0),
    };
    round.into_proposal(request)
}

fn step_after(after: u64, step: Step) -> LeaderRequest {
    LeaderRequest {
        kind: RequestKind::Step(Box::new(StepRequest::new(after, step))),
        ..write(70)
    }
}

fn finish_with_write(attempt: u64, timestamp: u64, after: u64) -> LeaderRequest {
    let mutation = row(1, timestamp as i64).encode();
    let finish = Step::Finish {
        attempt: id(attempt),
        primary: instance(),
        write: Some(CommittedWrite {
            timestamp,
            mutation,
        }),
    };
    step_after(after, finish)
}

/// **TN3**.
#[test]
fn finish_unlocks_and_makes_later_rounds_exceed_the_commit() {
    let proposal = continue_with(&finish_with_write(40, 60, 62)).unwrap();
    assert_eq!(
        (proposal.ballot, &proposal.rows),
        (ballot(50, 2), &row(1, 60))
    );
    let promises = [promised(1, proposals_in(&proposal.decided()).next())];
    assert_eq!(Promises(&promises).newest(), Ok(62));
    let state = proposal.transactions.unwrap();
    assert_eq!((state.lock, state.records.len()), (None, 2));
}

#[test]
fn forget_drops_only_its_record() {
    let proposal = continue_with(&step_after(50, Step::Forget { attempt: id(20) })).unwrap();
    let state = proposal.transactions.unwrap();
    assert!(state.record_of(id(20)).is_none() && state.record_of(id(30)).is_some());
    assert!(state.lock.is_some() && proposal.rows.entries.is_empty());
}

/// **TN1**.
#[test]
fn other_requests_need_an_ordinary_round() {
    for (case, request) in [
        ("a release without a write", finish(70, 40)),
        ("another attempt", finish_with_write(41, 60, 60)),
        (
            "a lock that follows the commit",
            finish_with_write(40, 45, 45),
        ),
        (
            "a round that follows the commit",
            finish_with_write(40, 47, 60),
        ),
        ("a commit far ahead", finish_with_write(40, 60, 5_000_000)),
        (
            "a later round",
            step_after(51, Step::Forget { attempt: id(20) }),
        ),
        ("a Resolve", step(70, Step::Resolve { attempt: id(20) })),
        ("a Lock", lock_step(40, true)),
        ("an LWT", write(70)),
    ] {
        assert_eq!(continue_with(&request), None, "{case}");
    }
}
