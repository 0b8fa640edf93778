//! Tests of the outcomes of reads, writes, retries and `SETTLE`.

mod feeds;

use super::*;
use crate::prepare::merge_reads;
use crate::test_support::{
    accepted, host, id, instance, promised, read_command, row, serial_read, voters, write,
};
use crate::{ReplicaPromise, RequestState};
use quorate_data::paxos_state::Accepted;
use quorate_data::read::{ColumnFilter, Extractor, RoundRead, Selection};
use quorate_data::{ReadBudget, partition};
use quorate_types::{Epoch, Monotonic};

/// The results of a round's requests, and the outcomes that it proposes.
type RoundResult = (Vec<Evaluated>, Option<LwtOutcomes>);

/// Evaluates a round in which every write is an insert with `IF NOT EXISTS`.
fn round(promises: &[ReplicaPromise], requests: &[LeaderRequest]) -> RoundResult {
    let (instance, electorate, commands) = (instance(), voters(3).electorate, [read_command(10)]);
    let (merged, _) = merge_reads(instance.table, Epoch::NONE, &commands, promises).unwrap();
    let snapshot = Snapshot {
        electorate: &electorate,
        promises: Promises(promises),
        commands: &commands,
        merged: &merged,
        gate: TransactionGate::default(),
    };
    let empty = Mutation::new(instance.table, Epoch::NONE, instance.key);
    let mut evaluation = Evaluation::new(snapshot, 100, empty, std::iter::once(0));
    let (mut results, mut replies) = (Vec::new(), Vec::new());
    for (index, request) in requests.iter().enumerate() {
        let candidate = RequestState::new(request, Monotonic(0)).candidate(request, &[0]);
        let result = match evaluation.begin(index, candidate).unwrap() {
            EvaluationStep::Done(result) => result,
            EvaluationStep::Check(check) => {
                assert_eq!(check.timestamp.micros(), 101 + index as i64);
                let is_absent = check
                    .tested
                    .partitions
                    .iter()
                    .all(|one| one.entries.is_empty());
                evaluation.on_checked(
                    &check,
                    Ok(is_absent.then(|| row(1, check.timestamp.micros()))),
                )
            }
        };
        replies.push(match &result {
            Evaluated::Reply(reply) => reply.clone(),
            Evaluated::Answer(_) | Evaluated::Restart | Evaluated::Blocked => RoundReply::Deferred,
        });
        results.push(result);
    }
    (
        results,
        evaluation.finish(&replies).map(|change| change.evaluated),
    )
}

fn quorum(accepted: Option<Accepted>) -> [ReplicaPromise; 2] {
    [promised(1, accepted.clone()), promised(2, accepted)]
}

fn resent(micros: u64) -> LeaderRequest {
    LeaderRequest {
        was_sent: true,
        ..write(micros)
    }
}

const APPLIED: Evaluated = Evaluated::Reply(RoundReply::Applied);

#[test]
fn write_sees_earlier_writes_and_only_a_resent_refusal_is_recorded() {
    let (results, proposed) = round(&quorum(None), &[write(1), write(2), resent(3)]);
    assert!(matches!(
        results[..],
        [
            APPLIED,
            Evaluated::Reply(RoundReply::Rows(_)),
            Evaluated::Reply(RoundReply::Rows(_))
        ]
    ));
    assert_eq!(
        proposed,
        Some(vec![
            (id(1), LwtOutcome::Applied),
            (id(3), LwtOutcome::Refused)
        ])
    );
}

#[test]
fn retry_of_an_applied_write_is_answered_once_a_majority_has_it() {
    let last = accepted(50, true, 40);
    assert_eq!(
        round(&quorum(Some(last.clone())), &[resent(40)]),
        (vec![APPLIED], None)
    );
    let promises = [promised(1, Some(last)), promised(2, None)];
    assert_eq!(
        round(&promises, &[resent(40)]),
        (vec![APPLIED], Some(Vec::new()))
    );
    assert_eq!(round(&promises, &[serial_read(41)]).1, None);
}

#[test]
fn undecided_proposal_delays_reads_and_is_visible_to_conditions() {
    let undecided = Accepted {
        entries: row(1, 50).entries,
        ..accepted(50, false, 40)
    };
    let (results, proposed) = round(&quorum(Some(undecided)), &[serial_read(41), write(42)]);
    assert!(matches!(
        results[..],
        [
            Evaluated::Reply(RoundReply::Deferred),
            Evaluated::Reply(RoundReply::Rows(_))
        ]
    ));
    assert_eq!(proposed, Some(Vec::new()));
}

#[test]
fn settled_request_is_never_applied() {
    let settle = LeaderRequest {
        kind: RequestKind::Settle,
        ..resent(40)
    };
    let refusal = vec![(id(40), LwtOutcome::Refused)];
    assert_eq!(round(&quorum(None), &[settle]).1, Some(refusal.clone()));
    let refused = |is_decided| {
        quorum(Some(Accepted {
            evaluated: refusal.clone(),
            ..accepted(50, is_decided, 40)
        }))
    };
    assert_eq!(
        round(&refused(true), &[write(40)]),
        (vec![Evaluated::Answer(Answer::RetryWithNewId)], None)
    );
    assert_eq!(
        round(&refused(false), &[write(40)]),
        (
            vec![Evaluated::Reply(RoundReply::Deferred)],
            Some(Vec::new())
        )
    );
}

#[test]
fn forgotten_request_gets_a_new_id_only_if_it_was_never_sent() {
    let promises = quorum(None).map(|one| ReplicaPromise {
        remembers_since: 90,
        ..one
    });
    let answers = [Answer::RetryWithNewId, Answer::Forgotten].map(Evaluated::Answer);
    assert_eq!(
        round(&promises, &[write(1), resent(2)]),
        (answers.to_vec(), None)
    );
}

#[test]
fn replica_that_lacks_a_row_is_repaired() {
    let (command, mut table) = (read_command(10), MemoryTable::default());
    table.apply(&row(1, 50));
    let mut promises = quorum(None);
    promises[0].rows = vec![partition::read(&table, &command).unwrap()];
    promises[1].rows = vec![DataReply::default()];
    let (_, repairs) = merge_reads(command.table, Epoch::NONE, &[command], &promises).unwrap();
    assert_eq!(Vec::from_iter(repairs), [(host(2), row(1, 50))]);
}

#[test]
fn write_is_refused_if_the_budget_has_ended_its_merged_rows() {
    let (mut command, mut table) = (read_command(u32::MAX), MemoryTable::default());
    command.limits.reply_bytes = ReadBudget::new(1);
    table.apply(&row(1, 50));
    table.apply(&row(2, 50));
    let page = partition::read(&table, &command).unwrap();
    let read = RoundRead {
        command: command.clone(),
        selection: Selection::Columns(ColumnFilter::default()),
    };
    let mut extractor = Extractor::new(&read);
    extractor.add(&page).unwrap();
    let (instance, electorate, commands) = (instance(), voters(3).electorate, [command]);
    for reply in [extractor.finish(), page] {
        let promises = quorum(None).map(|one| ReplicaPromise {
            rows: vec![reply.clone()],
            ..one
        });
        let (merged, _) = merge_reads(instance.table, Epoch::NONE, &commands, &promises).unwrap();
        let snapshot = Snapshot {
            electorate: &electorate,
            promises: Promises(&promises),
            commands: &commands,
            merged: &merged,
            gate: TransactionGate::default(),
        };
        let empty = Mutation::new(instance.table, Epoch::NONE, instance.key.clone());
        let mut evaluation = Evaluation::new(snapshot, 100, empty, std::iter::once(0));
        let request = write(1);
        let candidate = RequestState::new(&request, Monotonic(0)).candidate(&request, &[0]);
        let begun = evaluation.begin(0, candidate);
        assert!(matches!(begun, Err(RoundError::OverLimit(_))), "{begun:?}");
    }
}
