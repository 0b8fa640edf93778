//! Tests of named consumers: their leases, their rows and their holds.

use super::*;
use crate::hold::{Backlog, Hold, Renewal};
use quorate_data::paxos_state::Swap;

const SECOND: u64 = 1_000_000;

fn group(streams: u8) -> Group {
    Group::new("search".to_owned(), None, &first_cursor(streams))
}

fn request(member: &str, last: &Assignment) -> MemberSync {
    MemberSync {
        member: member.to_owned(),
        fence: last.fence,
        acknowledged: last.cursor.clone(),
        ..MemberSync::default()
    }
}

fn sync(group: &mut Group, member: &str, last: &Assignment) -> Assignment {
    group
        .sync(&request(member, last), Epoch::NONE, SECOND)
        .unwrap()
}

fn join(group: &mut Group, member: &str) -> Assignment {
    sync(group, member, &Assignment::default())
}

fn streams_of(assignment: &Assignment) -> Vec<u8> {
    let places = assignment.cursor.iter().flat_map(|cursor| &cursor.streams);
    places.map(|(stream, _)| *stream).collect()
}

fn advanced(mut assignment: Assignment, offset: u64) -> Assignment {
    for (_, place) in &mut assignment.cursor.as_mut().unwrap().streams {
        place.offset = offset;
    }
    assignment
}

/// Returns a consumer of four streams whose members `a` and `b` have two each.
fn shared() -> (Group, Assignment, Assignment) {
    let mut group = group(4);
    let mut first = join(&mut group, "a");
    let second = join(&mut group, "b");
    for _ in 0..2 {
        first = sync(&mut group, "a", &first);
    }
    let second = sync(&mut group, "b", &second);
    (group, first, second)
}

#[test]
fn stream_moves_only_after_its_member_has_named_the_new_fence() {
    let mut group = group(4);
    let whole = join(&mut group, "a");
    let waiting = join(&mut group, "b");
    let half = sync(&mut group, "a", &advanced(whole.clone(), 1));
    assert_eq!(streams_of(&half), [0, 1]);
    assert_eq!(sync(&mut group, "b", &waiting).cursor, None);

    // The reply was lost, and the member has processed more of all four streams.
    let repeated = sync(&mut group, "a", &advanced(whole, 2));
    assert_eq!(repeated.fence, half.fence);
    assert_eq!(sync(&mut group, "b", &waiting).cursor, None);

    sync(&mut group, "a", &repeated);
    let other = sync(&mut group, "b", &waiting);
    assert_eq!(streams_of(&other), [2, 3]);
    assert!(other.fence > half.fence);
    assert_eq!(other.cursor.unwrap().place_of(3).unwrap().offset, 2);
}

#[test]
fn exclusive_member_gets_all_streams_or_none() {
    let (mut group, mut first, second) = shared();
    let joining = MemberSync {
        is_exclusive: true,
        ..request("c", &Assignment::default())
    };
    let standby = group.sync(&joining, Epoch::NONE, SECOND).unwrap();
    let released = sync(&mut group, "b", &second);
    assert_eq!(sync(&mut group, "b", &released).cursor, None);
    assert_eq!(sync(&mut group, "c", &standby).cursor, None);
    first = sync(&mut group, "a", &first);
    assert_eq!(streams_of(&first), [0, 1, 2, 3]);

    let successor = group.sync(&request("c", &standby), Epoch::NONE, 40 * SECOND);
    assert_eq!(streams_of(&successor.unwrap()), [0, 1, 2, 3]);
}

#[test]
fn member_whose_streams_were_taken_cannot_acknowledge() {
    let (mut group, first, second) = shared();
    let early = group.sync(&request("b", &second), Epoch::NONE, 31 * SECOND);
    assert_eq!(streams_of(&early.unwrap()), [2, 3]);
    let late = group.sync(&request("b", &second), Epoch::NONE, 32 * SECOND);
    assert_eq!(streams_of(&late.unwrap()), [0, 1, 2, 3]);
    assert_eq!(
        group.sync(&request("a", &advanced(first, 9)), Epoch::NONE, 33 * SECOND),
        Err(FeedError::LeaseLost("search".to_owned()))
    );
}

#[test]
fn reset_revokes_the_leases_and_an_old_request_moves_nothing_back() {
    let (mut group, first, second) = shared();
    sync(&mut group, "a", &advanced(first.clone(), 5));
    sync(&mut group, "a", &advanced(first.clone(), 4));
    assert_eq!(group.places()[0].1.offset, 5, "CF9");

    let foreign = Assignment {
        cursor: second.cursor.clone(),
        ..first.clone()
    };
    let refusal = group
        .clone()
        .sync(&request("a", &foreign), Epoch::NONE, SECOND);
    assert!(refusal.unwrap_err().to_string().contains("does not hold"));

    group.reset(&first_cursor(4));
    assert!(matches!(
        group
            .clone()
            .sync(&request("a", &first), Epoch::NONE, SECOND),
        Err(FeedError::LeaseLost(_))
    ));
    let waiting = join(&mut group, "c");
    assert_eq!(waiting.cursor, None, "CF8");

    let leave = MemberSync {
        is_leaving: true,
        ..request("a", &advanced(first, 9))
    };
    group.sync(&leave, Epoch::NONE, SECOND).unwrap();
    let half = sync(&mut group, "c", &waiting);
    assert_eq!(streams_of(&half), [0, 1]);
    // The lease of the other member ends.
    let whole = group
        .sync(&request("c", &half), Epoch::NONE, 40 * SECOND)
        .unwrap();
    assert!(whole.fence > second.fence);
    assert_eq!(whole.cursor, Some(first_cursor(4)));
}

#[test]
fn one_member_gets_all_streams_until_a_truncation_is_acknowledged() {
    let (mut group, mut first, mut second) = shared();
    for _ in 0..3 {
        second = group
            .sync(&request("b", &second), Epoch(5), SECOND)
            .unwrap();
        first = group.sync(&request("a", &first), Epoch(5), SECOND).unwrap();
    }
    assert_eq!(streams_of(&first), [0, 1, 2, 3]);
    assert_eq!(second.cursor, None);
    first.cursor.as_mut().unwrap().truncated = Epoch(5);
    let half = group.sync(&request("a", &first), Epoch(5), SECOND).unwrap();
    assert_eq!(streams_of(&half), [0, 1]);
}

#[test]
fn initial_scan_is_not_shared_and_does_not_begin_again() {
    let mut start = first_cursor(2);
    start.scan = Some(Resume {
        stream: 0,
        after: None,
    });
    let mut group = Group::new("search".to_owned(), None, &start);
    let scanning = join(&mut group, "a");
    join(&mut group, "b");
    assert_eq!(sync(&mut group, "a", &scanning).cursor, Some(start));
    let finished = Assignment {
        cursor: Some(first_cursor(2)),
        ..scanning.clone()
    };
    assert_eq!(streams_of(&sync(&mut group, "a", &finished)), [0]);
    sync(&mut group, "a", &scanning);
    assert!(!group.is_scanning());
}

#[test]
fn resolved_time_of_a_consumer_is_that_of_its_slowest_stream() {
    let (mut group, first, second) = shared();
    let times = [("a", &first, 70), ("b", &second, 50), ("b", &second, 90)].map(
        |(member, last, resolved_micros)| {
            let request = MemberSync {
                resolved_micros,
                ..request(member, last)
            };
            let assignment = group.sync(&request, Epoch::NONE, SECOND).unwrap();
            assignment.resolved_micros
        },
    );
    assert_eq!(times, [0, 50, 70]);
}

#[test]
fn names_and_leases_are_checked() {
    assert_eq!(check_name("consumer", "search-v2.eu_1"), Ok(()));
    for name in ["", "-f", "a b", "a*/", "é", &"x".repeat(65)] {
        let error = check_name("consumer", name).unwrap_err();
        assert!(error.to_string().contains("1 to 64 letters"), "{name}");
    }
    let short = MemberSync {
        lease_secs: 4,
        ..request("a", &Assignment::default())
    };
    assert!(short.check().unwrap_err().to_string().contains("5 to 3600"));
}

fn registry_in(log: &Log) -> Registry {
    Registry::parse(&log.values(STREAM, Registry::slice())).unwrap()
}

fn apply(log: &mut Log, swap: Swap) -> bool {
    log.swap(&Append {
        bodies: Vec::new(),
        swap,
        head: Head::default(),
        ids: Vec::new(),
    })
}

#[test]
fn concurrent_creations_and_changes_of_a_consumer_conflict() {
    let mut log = Log::default();
    let put = |registry: &Registry, group| registry.put("search", group, 0).unwrap().unwrap();
    let empty = registry_in(&log);
    assert!(apply(&mut log, put(&empty, Some(group(1)))));
    assert!(!apply(&mut log, put(&empty, Some(group(2)))));

    let created = registry_in(&log);
    assert_eq!(created.put("search", Some(group(1)), 0), Ok(None));
    assert!(apply(&mut log, put(&created, None)));
    assert!(!apply(&mut log, put(&created, Some(group(2)))));

    let dropped = registry_in(&log);
    assert_eq!(dropped.get("search"), None);
    assert!(apply(&mut log, put(&dropped, Some(group(4)))));
    assert_eq!(registry_in(&log).get("search"), Some(&group(4)));
}

#[test]
fn renewed_segment_outlives_its_ttl_up_to_the_retention_period() {
    let mut log = Log::default();
    for now_micros in [SECOND, 2 * SECOND] {
        let context = AppendContext {
            now_micros,
            ..CONTEXT
        };
        log.publish(&batch_of([change(now_micros, 9, b"")]), context);
    }
    let segments = log.segments_after(0);
    let second = &segments[1];
    assert!(Renewal::of(second, 420, 500 * SECOND).is_none());
    let renewal = Renewal::of(second, 420, 32 * SECOND).unwrap();
    log.write(STREAM, vec![renewal.segment(second)]);

    log.now_secs = 422;
    let kept = log.segments_after(0);
    assert_eq!(
        Backlog::of(second.start, kept.first()),
        Backlog::Since(2 * SECOND)
    );
    assert_eq!(
        Backlog::of(Place::default(), kept.first()),
        Backlog::Expired
    );
    log.now_secs = 440;
    assert!(log.segments_after(0).is_empty());
}

#[test]
fn hold_begins_again_for_an_earlier_position_or_a_longer_period() {
    let place = |offset| Place { offset, time: 0 };
    let hold = Hold {
        start: place(10),
        end: place(20),
        secs: 420,
    };
    let ends = [(15, 420), (15, 100), (5, 420), (25, 420), (15, 500)]
        .map(|(offset, secs)| hold.resume(place(offset), secs).end.offset);
    assert_eq!(ends, [20, 20, 5, 25, 15]);
}
