//! Tests of the choice of logged writes, and of the removal of locks.

use super::*;
use quorate_data::key::row_suffix;
use quorate_data::paxos_state::{KeptResult, Lock, LwtOutcome, PaxosInstance, Record};
use quorate_data::{Cell, CellState, ColumnId};
use quorate_types::{HostId, NowInSeconds};
use uuid::Uuid;

const RESTORED: TableId = TableId(Uuid::from_u128(1));
const OTHER: TableId = TableId(Uuid::from_u128(2));
/// The time to restore, and the time of the first ballot that is left out.
const UNTIL_SECS: u32 = 105;
const CUT: u64 = 100_000_000;
/// The epochs at which the mode was enabled, the backup started, and the rounds were planned.
const ENABLED: Epoch = Epoch(10);
const STARTED: Epoch = Epoch(20);
const PLANNED: Epoch = Epoch(25);

fn cut_of(until: Option<u64>, settled: u64) -> Option<TransactionCut> {
    let period = Period {
        from: ENABLED,
        until: until.map(Epoch),
    };
    let tables = [(RESTORED, vec![period])].into_iter();
    TransactionCut::new(tables, UNTIL_SECS, STARTED, Epoch(settled))
}

fn cut() -> TransactionCut {
    cut_of(None, 0).unwrap()
}

/// Returns a write of one cell.
fn write(table: TableId, column: u16, timestamp: u64) -> Mutation {
    let cell = Cell {
        column: ColumnId(column),
        path: None,
        timestamp: timestamp as i64,
        state: CellState::Live(Bytes::from_static(b"v")),
    };
    let row = Row {
        cells: vec![cell],
        ..Row::default()
    };
    let mut mutation = Mutation::new(table, PLANNED, Bytes::from_static(b"k"));
    mutation.insert(row_suffix(&[0x38]), &row);
    mutation
}

fn at_epoch(epoch: u64) -> Mutation {
    Mutation {
        epoch: Epoch(epoch),
        ..write(RESTORED, 1, 5)
    }
}

fn round(table: TableId, micros: u64) -> Proposal {
    Proposal {
        ballot: Ballot {
            micros,
            proposer: HostId(Uuid::from_u128(7)),
        },
        datacenter: None,
        evaluated: Vec::new(),
        reproposed: Vec::new(),
        rows: write(table, 1, micros),
        transactions: Some(TransactionState {
            version: micros,
            ..TransactionState::NEW
        }),
    }
}

/// Returns a round on the other table that commits a write to the restored one.
fn commit(micros: u64, epoch: Epoch) -> Proposal {
    let mut proposal = round(OTHER, micros);
    let state = proposal.transactions.as_mut().unwrap();
    state.records.push(Record {
        attempt: state.abort_bound,
        request: state.abort_bound,
        timestamp: micros,
        epoch,
        mutations: [RESTORED, OTHER]
            .map(|table| write(table, 2, micros).encode())
            .into(),
    });
    proposal
}

/// Returns the Paxos state of a decided round, as a repair copies it.
fn state_only(proposal: &Proposal) -> Mutation {
    let mut mutation = proposal.decided();
    mutation.entries.drain(..mutation.entries.len() - 1);
    mutation
}

fn replay(cut: &mut TransactionCut, logged: &Mutation) -> Vec<Mutation> {
    cut.select(cut_secs(UNTIL_SECS) - 1, &logged.encode(), |table, _| {
        table == RESTORED
    })
    .unwrap()
}

/// **TB1**.
#[test]
fn only_rounds_that_were_decided_before_the_cut_are_replayed() {
    let (early, late) = (round(RESTORED, CUT - 1), round(RESTORED, CUT));
    let mut cut = cut();
    for skipped in [late.undecided(), late.decided(), early.undecided()] {
        assert_eq!(replay(&mut cut, &skipped), []);
    }
    assert_eq!(replay(&mut cut, &early.decided()), [early.rows]);
    assert!(cut.undecided.is_empty() && cut.copied.is_empty());
}

#[test]
fn finish_under_the_ballot_of_its_lock_is_cut_with_its_commit() {
    for (committed, is_replayed) in [(CUT - 1, true), (CUT, false)] {
        let mut finish = round(RESTORED, committed);
        finish.ballot.micros = CUT - 10;
        let replayed = replay(&mut cut(), &finish.decided());
        assert_eq!(replayed, Vec::from_iter(is_replayed.then_some(finish.rows)));
    }
}

#[test]
fn round_with_a_ballot_far_in_the_future_is_cut_by_its_log_time() {
    let future = round(RESTORED, CUT + micros(3_600));
    let near = round(RESTORED, CUT + micros(60));
    assert_eq!(replay(&mut cut(), &near.decided()), []);
    let at_cut = cut().select(cut_secs(UNTIL_SECS), &future.decided().encode(), |_, _| {
        true
    });
    assert_eq!(at_cut, Ok(Vec::new()));
    assert_eq!(replay(&mut cut(), &future.decided()), [future.rows]);
}

/// **TB2**.
#[test]
fn commit_record_in_another_table_restores_its_writes() {
    let committed = commit(CUT - 1, PLANNED);
    let expected = [write(RESTORED, 2, CUT - 1)];
    assert_eq!(replay(&mut cut(), &committed.decided()), expected);
    assert_eq!(replay(&mut cut(), &state_only(&committed)), expected);
    for skipped in [
        committed.undecided(),
        commit(CUT, PLANNED).decided(),
        commit(CUT - 1, Epoch(STARTED.0 - 1)).decided(),
    ] {
        assert_eq!(replay(&mut cut(), &skipped), []);
    }
    ProtocolBug::inject(Some(ProtocolBug::ReplayIgnoresRecords));
    assert_eq!(replay(&mut cut(), &committed.decided()), []);
    ProtocolBug::inject(None);
}

#[test]
fn plain_mutations_are_replayed_only_outside_the_transactional_period() {
    let mut cut = cut_of(Some(30), 30).unwrap();
    let replayed = [9, 10, 29, 30].map(|epoch| replay(&mut cut, &at_epoch(epoch)).len());
    assert_eq!(replayed, [1, 0, 0, 1]);
    assert_eq!(cut.rounded_tables().count(), 0);
}

#[test]
fn mode_that_was_turned_off_near_the_cut_still_counts() {
    let mut cut = cut_of(Some(30), 29).unwrap();
    assert_eq!(replay(&mut cut, &at_epoch(31)), []);
    assert_eq!(cut.rounded_tables().collect::<Vec<_>>(), [RESTORED]);
}

#[test]
fn mode_that_was_turned_off_before_the_backup_needs_no_cut() {
    assert!(cut_of(Some(STARTED.0 - 1), 0).is_none());
}

#[test]
fn decision_that_a_repair_copied_restores_the_accepted_rows_in_either_order() {
    let proposal = round(RESTORED, CUT - 1);
    let (accepted, copied) = (proposal.undecided(), state_only(&proposal));
    for (first, second) in [(&accepted, &copied), (&copied, &accepted)] {
        let mut cut = cut();
        assert_eq!(replay(&mut cut, first), []);
        cut.begin_object(UNTIL_SECS);
        assert_eq!(replay(&mut cut, second), [write(RESTORED, 1, CUT - 1)]);
        cut.begin_object(UNTIL_SECS + REPLAY_MARGIN_SECS);
        assert!(cut.undecided.is_empty() && cut.copied.is_empty());
    }
}

#[test]
fn proposal_that_was_superseded_is_not_replayed() {
    let (mut cut, winner) = (cut(), round(RESTORED, CUT - 1));
    assert_eq!(replay(&mut cut, &round(RESTORED, CUT - 2).undecided()), []);
    assert_eq!(replay(&mut cut, &winner.decided()), [winner.rows]);
}

#[test]
fn streamed_partition_loses_the_cells_of_later_transactions() {
    let proposal = round(RESTORED, CUT - 1);
    let streamed = proposal.decided().merge(write(RESTORED, 2, CUT + 1));
    assert_eq!(replay(&mut cut(), &streamed), [proposal.rows]);
}

#[test]
fn restored_state_loses_its_lock_and_records_and_undecided_proposal() {
    assert_eq!(close_paxos_state(&state_only(&round(RESTORED, 50))), None);
    let mut locked = round(RESTORED, 50);
    let state = locked.transactions.as_mut().unwrap();
    state.lock = Some(Lock {
        attempt: state.abort_bound,
        is_write: true,
        granted: 50,
        epoch: PLANNED,
        coordinator: locked.ballot.proposer,
        primary: PaxosInstance {
            table: OTHER,
            key: Bytes::from_static(b"p"),
            datacenter: None,
        },
    });
    let (mut in_flight, request) = (round(RESTORED, 50), TransactionState::NEW.abort_bound);
    in_flight.evaluated.push((request, LwtOutcome::Applied));
    in_flight.reproposed.push((request, LwtOutcome::Applied));
    in_flight.transactions.as_mut().unwrap().results.0 = vec![KeptResult {
        request,
        now: NowInSeconds(0),
        rows: Vec::new(),
    }];
    for stored in [
        locked.undecided(),
        in_flight.undecided(),
        state_only(&commit(50, PLANNED)),
    ] {
        let merged = stored.clone().merge(close_paxos_state(&stored).unwrap());
        let accepted = proposals_in(&merged).next().unwrap();
        assert_eq!(
            accepted.transactions,
            round(RESTORED, 50).transactions.map(Box::new)
        );
        assert!(accepted.is_decided);
        assert_eq!(accepted.outcome_of(request), None);
        assert_eq!(merged.entries.len(), 1, "only the Paxos state is stored");
        assert_eq!(close_paxos_state(&merged), None);
    }
}
