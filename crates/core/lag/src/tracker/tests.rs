//! Tests the rules for watermarks and gaps. The node's barrier tests cover metadata changes.

use super::*;
use crate::LossLog;
use crate::testing::{host, range, table};
use quorate_types::Token;

const NOW: Monotonic = Monotonic(100);

/// Returns a tracker at epoch 2 with one coordinator, whose watermark is 10. Table `n` was created at epoch `n`.
fn tracker() -> LagTracker {
    let mut tracker = LagTracker::new(host(1), 7);
    tracker.epoch = Epoch(2);
    tracker.members.insert(
        host(2),
        Member {
            watermark: Some(Monotonic(10)),
            ..Member::default()
        },
    );
    for number in [1_u64, 2] {
        let owned = RangeSet::from_iter([range(0, 50)]);
        let state = Table {
            first_epoch: Epoch(number),
            shared: owned.clone(),
            owned,
            complete_since: Some(Monotonic(0)),
            gaps: Gaps::default(),
        };
        tracker.tables.insert(table(number.into()), state);
    }
    tracker.update_oldest();
    tracker
}

fn lag(tracker: &LagTracker, number: u128, token: i64) -> Option<u128> {
    tracker
        .lag(table(number), Some(range(token - 1, token)), NOW)
        .lag
        .map(|lag| lag.as_micros())
}

fn reply(tracker: &mut LagTracker, sent: u64, reply: BarrierReply) {
    tracker.end_barrier(host(2), Monotonic(sent), Some(reply), NOW);
}

/// Returns a reply from this incarnation of the coordinator, with a loss at epoch 1.
fn loss(incarnation: u64, partition: Option<(TableId, Token)>) -> BarrierReply {
    let mut log = LossLog::new(incarnation);
    log.set_members(Epoch(1), [host(1)].into_iter());
    log.record(None, partition);
    BarrierReply {
        losses: log.report(host(1), LossCursor::default()),
        ..BarrierReply::default()
    }
}

/// Checks the lag after some events, and that an injected bug understates it.
fn check(bug: ProtocolBug, expected: u128, events: impl Fn(&mut LagTracker)) {
    let [wrong, right] = [Some(bug), None].map(|bug| {
        ProtocolBug::inject(bug);
        let mut tracker = tracker();
        events(&mut tracker);
        lag(&tracker, 1, 5).unwrap()
    });
    assert_eq!(right, expected);
    assert!(wrong < right, "{bug:?} has no effect");
}

#[test]
fn watermark_is_the_send_time_of_the_newest_confirmed_barrier() {
    check(ProtocolBug::WatermarkAtReply, 60, |tracker| {
        reply(tracker, 40, BarrierReply::default());
        reply(tracker, 30, BarrierReply::default());
        reply(
            tracker,
            50,
            BarrierReply {
                backlog: Some(Backlog::Hints),
                ..BarrierReply::default()
            },
        );
    });
}

#[test]
fn reply_from_a_later_epoch_is_ignored() {
    check(ProtocolBug::BarrierIgnoresEpoch, 90, |tracker| {
        reply(
            tracker,
            40,
            BarrierReply {
                epoch: Epoch(3),
                ..BarrierReply::default()
            },
        );
    });
}

#[test]
fn repair_does_not_close_a_gap_that_opened_after_it_began() {
    check(ProtocolBug::OldRepairClosesGap, 60, |tracker| {
        let whole = (table(1), TokenRange::FULL);
        reply(tracker, 40, loss(1, None));
        let mark = tracker.mark(whole, Epoch(2), NOW).unwrap();
        reply(tracker, 70, loss(2, None));
        tracker.close(whole, mark);
    });
}

#[test]
fn gap_covers_only_the_lost_partition_and_a_repeated_report_does_not_reopen_it() {
    let (mut tracker, whole) = (tracker(), (table(1), TokenRange::FULL));
    let lost = loss(1, Some((table(1), Token::new(5))));
    reply(&mut tracker, 40, lost.clone());
    assert_eq!(
        [5, 6, 51].map(|token| lag(&tracker, 1, token)),
        [Some(90), Some(60), None]
    );
    tracker.close(whole, tracker.mark(whole, Epoch(2), NOW).unwrap());
    reply(&mut tracker, 50, lost);
    assert_eq!(lag(&tracker, 1, 5), Some(50));
}

#[test]
fn table_created_after_a_loss_has_no_gap() {
    let mut tracker = tracker();
    reply(&mut tracker, 40, loss(1, None));
    assert_eq!(tracker.tables_with_gap(), [(table(1), GapCause::LostWrite)]);
}

#[test]
fn repair_from_another_run_or_placement_closes_nothing() {
    let (mut tracker, whole) = (tracker(), (table(1), TokenRange::FULL));
    tracker.on_data_loss(8, GapCause::Fenced, NOW);
    let mark = tracker.mark(whole, Epoch(2), NOW).unwrap();
    tracker.close(whole, GapMark { run: 7, ..mark });
    assert_eq!(lag(&tracker, 1, 5), None);
    tracker.layout = Epoch(2);
    assert_eq!(tracker.mark(whole, Epoch(1), NOW), None);
}

#[test]
fn barrier_from_before_a_suspension_proves_nothing() {
    let mut tracker = tracker();
    tracker.on_resume(Monotonic(50));
    reply(&mut tracker, 40, BarrierReply::default());
    assert_eq!(lag(&tracker, 1, 5), None);
    reply(&mut tracker, 50, BarrierReply::default());
    assert_eq!(lag(&tracker, 1, 5), Some(50));
}

#[test]
fn many_lost_partitions_do_not_open_a_gap_between_them() {
    let mut tracker = tracker();
    tracker.tables.get_mut(&table(1)).unwrap().shared = RangeSet::from_iter([range(0, 1_000)]);
    let lost: Vec<_> = (0..400).map(|n| range(2 * n, 2 * n + 1)).collect();
    tracker.on_range_loss(table(1), &lost, NOW);
    assert_eq!(
        [5, 6].map(|token| lag(&tracker, 1, token)),
        [None, Some(90)]
    );
}
