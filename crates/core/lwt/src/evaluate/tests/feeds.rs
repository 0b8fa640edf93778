//! Tests of the changes that a round adds to a feed, through evaluation and re-proposal.

use super::*;
use crate::reproposal::{CatchUp, Reproposal};
use crate::test_support::{ballot, lock, step};
use quorate_data::change::{Change as FeedChange, TransactionTag};
use quorate_data::field::Field;
use quorate_data::outbox::MemoryOutboxes;
use quorate_data::paxos_state::{CommittedWrite, Proposal, Step};
use uuid::Uuid;

const FEED: FeedId = FeedId {
    epoch: Epoch(3),
    streams: 8,
    salt: 0,
    began_micros: None,
};
const EPOCH: Epoch = Epoch(4);
const BYTES_MAX: usize = 1 << 20;

/// Evaluates requests, each with its write if its condition holds. Their timestamps begin at 101.
fn evaluate(
    feed: Option<FeedId>,
    last: Option<Accepted>,
    requests: &[(LeaderRequest, Option<Mutation>)],
) -> Change {
    let is_transactional = last
        .as_ref()
        .is_some_and(|last| last.transactions.is_some());
    let (electorate, commands, promises) = (voters(3).electorate, [read_command(10)], quorum(last));
    let (merged, _) = merge_reads(instance().table, EPOCH, &commands, &promises).unwrap();
    let gate = TransactionGate {
        is_transactional,
        timestamp_max: u64::MAX,
        now_micros: 1 << 40,
        ..TransactionGate::default()
    };
    let snapshot = Snapshot {
        electorate: &electorate,
        promises: Promises(&promises),
        commands: &commands,
        merged: &merged,
        gate,
    };
    let empty = Mutation::new(instance().table, EPOCH, instance().key);
    let mut evaluation = Evaluation::new(snapshot, 100, empty, std::iter::once(0)).with_feed(feed);
    for (index, (request, written)) in requests.iter().enumerate() {
        let candidate = RequestState::new(request, Monotonic(0)).candidate(request, &[0]);
        if let EvaluationStep::Check(check) = evaluation.begin(index, candidate).unwrap() {
            evaluation.on_checked(&check, Ok(written.clone()));
        }
    }
    evaluation.finish(&[RoundReply::Deferred]).unwrap()
}

/// Returns the changes that a replica adds to its outboxes, with the times in their IDs.
fn changes(mutation: &Mutation) -> Vec<(u64, FeedChange)> {
    let mut outboxes = MemoryOutboxes::default();
    outboxes.apply(&Mutation::decode(mutation.encode()).unwrap());
    outboxes
        .0
        .iter()
        .map(|((_, id), change)| (id.micros, FeedChange::parse(change).unwrap()))
        .collect()
}

fn change_at(micros: u64) -> (u64, FeedChange) {
    (
        micros,
        FeedChange {
            epoch: EPOCH,
            key: instance().key,
            entries: row(1, micros as i64).entries,
            transaction: None,
            images: quorate_data::field::Trailing(None),
        },
    )
}

/// Returns the entries of an earlier proposal.
fn entries_at(feed: Option<FeedId>, micros: u64) -> Vec<Entry> {
    let mut mutation = Mutation {
        epoch: EPOCH,
        ..row(1, micros as i64)
    };
    if let Some(feed) = feed {
        feed.stamp_copy(&mut mutation, ChangeId::first_at(micros), None);
    }
    mutation.entries
}

/// Returns the proposal of a round that finds these earlier ones. Its own request writes `written`, or is refused.
fn propose(
    feed: Option<FeedId>,
    decided: Vec<Entry>,
    undecided: Vec<Entry>,
    written: Option<Mutation>,
) -> Proposal {
    let (instance, undecided) = (
        instance(),
        Accepted {
            entries: undecided,
            ..accepted(60, false, 55)
        },
    );
    Reproposal::new(&instance, EPOCH, Some(&undecided))
        .with_feed(feed, BYTES_MAX)
        .with_decided(&accepted(50, true, 40), decided, BYTES_MAX)
        .unwrap()
        .into_proposal(
            ballot(101, 1),
            evaluate(feed, Some(undecided), &[(resent(70), written)]),
        )
}

#[test]
fn each_applied_request_is_one_change_and_a_refusal_or_retry_is_none() {
    let requests = [
        (write(1), Some(row(1, 101))),
        (resent(2), None),
        (write(3), Some(row(1, 103))),
        (resent(40), Some(row(1, 104))),
    ];
    let rows = evaluate(Some(FEED), Some(accepted(50, true, 40)), &requests).rows;
    assert_eq!(changes(&rows), [101, 103].map(change_at));
    assert!(rows.stored_entries().eq(&row(1, 103).entries));
}

#[test]
fn reproposed_changes_enter_the_outbox_only_when_decided() {
    let feed = Some(FEED);
    let proposal = propose(
        feed,
        entries_at(feed, 50),
        entries_at(feed, 60),
        Some(row(1, 101)),
    );
    assert_eq!(changes(&proposal.undecided()), []);
    assert_eq!(changes(&proposal.decided()), [50, 60, 101].map(change_at));
}

#[test]
fn undecided_proposal_from_before_the_feed_becomes_one_change() {
    for earlier in [
        None,
        Some(FeedId {
            epoch: Epoch(1),
            ..FEED
        }),
    ] {
        let first = propose(
            Some(FEED),
            entries_at(earlier, 50),
            entries_at(earlier, 60),
            Some(row(1, 101)),
        );
        assert_eq!(changes(&first.decided()), [60, 101].map(change_at));
        assert_eq!(
            propose(Some(FEED), Vec::new(), first.rows.entries.clone(), None).rows,
            first.rows
        );
    }
}

#[test]
fn rows_of_a_published_change_are_not_adopted_by_a_later_round() {
    let first = propose(Some(FEED), entries_at(None, 50), Vec::new(), None);
    let second = propose(Some(FEED), Vec::new(), first.rows.entries, None);
    assert!(second.rows.stored_entries().eq(&row(1, 50).entries));
    assert_eq!(changes(&second.decided()), []);
}

#[test]
fn changes_of_a_disabled_feed_are_not_reproposed() {
    let proposal = propose(
        None,
        entries_at(Some(FEED), 50),
        entries_at(Some(FEED), 60),
        None,
    );
    assert_eq!(proposal.rows.entries, row(1, 60).entries);
}

#[test]
fn large_decided_proposal_is_sent_separately_with_its_change() {
    let instance = instance();
    let reproposal = Reproposal::new(&instance, EPOCH, None).with_feed(Some(FEED), 4);
    let CatchUp(mutation) = reproposal
        .with_decided(&accepted(50, true, 40), entries_at(Some(FEED), 50), 4)
        .unwrap_err();
    assert_eq!(changes(&mutation), [change_at(50)]);
}

#[test]
fn late_and_repeated_finish_makes_one_change_with_its_transaction() {
    let (mut written, tag) = (
        row(1, 60),
        TransactionTag {
            id: Uuid::max(),
            changes: 2,
        },
    );
    FEED.tag(&mut written, tag);
    let write = Some(CommittedWrite {
        timestamp: 60,
        mutation: written.encode(),
    });
    let requests = [70, 71].map(|micros| {
        (
            step(
                micros,
                Step::Finish {
                    attempt: id(7),
                    primary: instance(),
                    write: write.clone(),
                },
            ),
            None,
        )
    });
    let state = TransactionState {
        lock: Some(lock(7, true)),
        ..TransactionState::NEW
    };
    let last = Some(Accepted {
        transactions: Some(Box::new(state)),
        ..accepted(50, true, 40)
    });
    let mut expected = change_at(60);
    expected.1.transaction = Some(tag);
    assert_eq!(
        changes(&evaluate(Some(FEED), last.clone(), &requests).rows),
        [expected]
    );
    assert_eq!(
        evaluate(None, last, &requests).rows.entries,
        row(1, 60).entries
    );
}
