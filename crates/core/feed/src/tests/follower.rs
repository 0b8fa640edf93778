//! Tests of the choice of segments, and of cursors that do not match the log.

use super::*;

/// Returns a log with one change for each feed time and epoch of the last TRUNCATE.
fn log_of(appends: &[(u64, u64)]) -> Log {
    let mut log = Log::default();
    for &(now_micros, epoch) in appends {
        log.publish(
            &batch_of([change(now_micros, epoch, b"")]),
            AppendContext {
                now_micros,
                truncated: Epoch(epoch),
                ..CONTEXT
            },
        );
    }
    log
}

fn follow(cursor: Cursor, streams: [&[(u64, u64)]; 2]) -> Follower {
    let mut follower = Follower::new(cursor);
    for (stream, log) in (0..).zip(streams.map(log_of)) {
        follower.on_head(stream, log.head());
        assert_eq!(
            follower.on_segments(stream, log.segments_after(0), false),
            Ok(true)
        );
    }
    follower
}

/// Delivers the next segments, and returns their feed times.
fn deliver(follower: &mut Follower, bytes_max: usize) -> Vec<u64> {
    let Next::Segments(segments) = follower.next(bytes_max) else {
        panic!("the next event is a TRUNCATE")
    };
    for (stream, segment) in &segments {
        follower.advance(*stream, segment.end);
    }
    segments
        .iter()
        .map(|(_, segment)| segment.end.time)
        .collect()
}

#[test]
fn oldest_segments_come_first_and_a_page_has_at_least_one() {
    let mut follower = follow(first_cursor(2), [&[(20, 0), (40, 0)], &[(10, 0), (30, 0)]]);
    assert_eq!(deliver(&mut follower, 0), [10]);
    assert_eq!(follower.oldest_pending(), Some(20));
    assert_eq!(deliver(&mut follower, usize::MAX), [20, 30, 40]);
    assert_eq!(follower.oldest_pending(), None);
}

#[test]
fn later_appends_do_not_move_the_end_of_a_subscription() {
    let mut follower = follow(first_cursor(2), [&[(10, 0)], &[(20, 0)]]);
    assert!(!follower.has_reached(u64::MAX));
    assert!(!follower.has_reached(0));
    follower.on_head(0, log_of(&[(10, 0), (30, 0)]).head());
    assert_eq!(deliver(&mut follower, usize::MAX), [10, 20]);
    assert!(follower.has_work() && follower.has_reached(0));
}

#[test]
fn stream_waits_at_a_truncation_for_the_others() {
    let mut follower = follow(first_cursor(2), [&[(10, 0), (20, 5)], &[(30, 0)]]);
    assert_eq!(deliver(&mut follower, usize::MAX), [10, 30]);
    assert_eq!(
        (follower.has_work(), follower.complete_before()),
        (false, None)
    );
    let mut idle = log_of(&[(30, 0)]);
    let outdated = idle.head();
    idle.publish(
        &Batch::default(),
        AppendContext {
            truncated: Epoch(5),
            ..CONTEXT
        },
    );
    follower.on_head(1, idle.head());
    follower.on_head(1, outdated);
    assert_eq!(follower.next(0), Next::Truncate(Epoch(5)));
    follower.cursor.truncated = Epoch(5);
    assert_eq!(deliver(&mut follower, usize::MAX), [20]);
}

#[test]
fn consumer_that_begins_after_a_truncation_skips_the_truncated_changes() {
    let cursor = Cursor {
        truncated: Epoch(5),
        ..first_cursor(2)
    };
    assert_eq!(
        deliver(
            &mut follow(cursor, [&[(10, 5)], &[(20, 0), (30, 5)]]),
            usize::MAX
        ),
        [10, 30]
    );
}

#[test]
fn unfinished_lookup_precedes_the_other_streams() {
    let cursor = Cursor {
        lookup: Some(Resume {
            stream: 1,
            after: None,
        }),
        ..first_cursor(2)
    };
    assert_eq!(
        deliver(&mut follow(cursor, [&[(10, 0)], &[(20, 0)]]), usize::MAX),
        [20]
    );
}

#[test]
fn cursor_from_a_lost_part_of_the_log_has_diverged() {
    let log = log_of(&[(10, 0), (20, 0)]);
    let at = |offset, time| {
        Follower::new(Cursor {
            streams: vec![(0, Place { offset, time })],
            ..first_cursor(1)
        })
    };
    assert_eq!(at(2, 20).on_current_head(0, log.head()), Ok(()));
    assert_eq!(
        at(3, 30).on_current_head(0, log.head()),
        Err(FeedError::Diverged)
    );
    assert_eq!(
        at(2, 19).on_current_head(0, log.head()),
        Err(FeedError::Diverged)
    );
    for time in [5, 15] {
        assert_eq!(
            at(1, time).on_segments(0, log.segments_after(time), true),
            Err(FeedError::Diverged)
        );
    }
}

#[test]
fn head_of_a_minority_that_is_behind_the_cursor_is_not_a_divergence() {
    let head = log_of(&[(10, 0), (20, 0)]).head();
    let mut follower = Follower::new(Cursor {
        streams: vec![(0, head.end)],
        ..first_cursor(1)
    });
    let stale = log_of(&[(10, 0)]).head();
    assert_eq!(follower.on_minority_head(0, stale), Ok(false));
    let other = log_of(&[(10, 0), (21, 0)]).head();
    assert_eq!(
        follower.on_minority_head(0, other),
        Err(FeedError::Diverged)
    );
    assert_eq!(follower.on_minority_head(0, head), Ok(true));
    assert_eq!(follower.on_minority_head(0, stale), Ok(true));
    assert_eq!(follower.heads(), [(0, Some(head))]);
}

#[test]
fn follower_holds_only_its_read_ahead_and_can_drop_it() {
    let idle = Follower::new(first_cursor(2)).bytes();
    let mut follower = follow(first_cursor(2), [&[(20, 0), (40, 0)], &[(10, 0), (30, 0)]]);
    let with_read_ahead = follower.bytes();
    follower.drop_read_ahead();
    assert!((idle + 1..with_read_ahead).contains(&follower.bytes()));
    assert_eq!(deliver(&mut follower, usize::MAX), [10, 20]);
    assert_eq!(follower.bytes(), idle);
    assert!(idle < 1 << 10, "{idle}");
    assert_eq!(follower.missing().len(), 2);
}

#[test]
fn member_with_some_streams_does_not_pass_a_truncation() {
    let mut follower = follow(first_cursor(2), [&[(10, 0), (20, 5)], &[(30, 5)]]);
    follower.waits_at_truncate = true;
    assert_eq!(deliver(&mut follower, usize::MAX), [10]);
    assert!(!follower.has_work());
    follower.waits_at_truncate = false;
    assert_eq!(follower.next(0), Next::Truncate(Epoch(5)));
}

#[test]
fn resolved_time_advances_for_a_consumer_that_stays_behind() {
    let head = |offset| Head {
        end: Place {
            offset,
            time: offset,
        },
        time: offset,
        horizon: 100 * offset,
        ..Head::default()
    };
    let mut follower = Follower::new(first_cursor(1));
    follower.on_head(0, head(1));
    assert_eq!(follower.resolve(), None);
    for offset in 1..4 {
        follower.on_head(0, head(offset + 1));
        follower.advance(0, head(offset).end);
        assert_eq!(follower.resolve(), Some(100 * offset));
    }
    follower.cursor.scan = Some(Resume {
        stream: 0,
        after: None,
    });
    assert_eq!(follower.resolve(), None);
}
