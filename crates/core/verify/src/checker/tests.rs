//! Tests of each guarantee, and of the checker against a comparison of all pairs.

use super::*;
use crate::{Claim, Fingerprint, RowRecord, SessionOrder};
use proptest::prelude::*;

/// Returns an operation on one cell that takes 10 µs. A staleness bound is 100 µs.
fn operation(kind: Kind, guarantee: &str, start: i64, timestamp: i64) -> Operation {
    Operation {
        outcome: "ok".to_owned(),
        guarantees: vec![Claim {
            name: guarantee.to_owned(),
            datacenter: None,
            staleness_micros: Some(100),
        }],
        flags: Vec::new(),
        session: None,
        history: Some(RowRecord {
            kind,
            row: Fingerprint::of(&[]),
            clock: Fingerprint::of(&[]),
            start_micros: start,
            end_micros: start + 10,
            clock_error_micros: Some(5),
            purge_horizon_micros: -1_000,
            transient: false,
            cells: vec![(1, 0, timestamp)].into(),
        }),
    }
}

fn write(start: i64, timestamp: i64) -> Operation {
    operation(Kind::Write, "quorum_committed", start, timestamp)
}

fn read(guarantee: &str, start: i64, timestamp: i64) -> Operation {
    operation(Kind::Read, guarantee, start, timestamp)
}

fn record(operation: &mut Operation) -> &mut RowRecord {
    operation.history.as_mut().unwrap()
}

fn check(history: &[Operation]) -> Report {
    let mut checker = Checker::default();
    for (id, operation) in (0..).zip(history) {
        checker.add(id, operation);
    }
    checker.finish()
}

fn verdict(earlier: &Operation, read: &Operation) -> &'static str {
    let report = check(&[read.clone(), earlier.clone()]);
    match report {
        Report { violations: 1, .. } => report.examples[0].guarantee,
        Report { stale: 1, .. } => "stale",
        Report { ok: 1, .. } => "ok",
        _ => "unchecked",
    }
}

#[test]
fn missed_write_is_a_violation_only_if_a_guarantee_covers_it() {
    for (guarantee, start, timestamp, expected) in [
        ("read_after_write", 11, 6, "read_after_write"),
        ("read_after_write", 10, 6, "unchecked"),
        ("read_after_write", 11, 7, "ok"),
        ("read_after_write", 11, 8, "ok"),
        ("eventual", 11, 6, "stale"),
        ("of_a_later_release", 11, 6, "stale"),
        ("read_your_writes", 11, 6, "stale"),
        ("bounded_staleness", 110, 6, "stale"),
        ("bounded_staleness", 111, 6, "bounded_staleness"),
    ] {
        assert_eq!(
            verdict(&write(0, 7), &read(guarantee, start, timestamp)),
            expected,
            "{guarantee} at {start}"
        );
    }
}

#[test]
fn write_that_may_legitimately_be_missing_causes_no_violation() {
    let after = |change: fn(&mut Operation)| {
        let mut write = write(0, 7);
        change(&mut write);
        verdict(&write, &read("read_after_write", 50, -3_000))
    };
    assert_eq!(after(|_| {}), "read_after_write");
    assert_eq!(after(|it| it.guarantees.clear()), "stale");
    assert_eq!(
        after(|it| it.guarantees[0].datacenter = Some("east".into())),
        "stale"
    );
    assert_eq!(after(|it| it.flags.push("unsynced".into())), "stale");
    assert_eq!(after(|it| it.flags.push("superseded".into())), "stale");
    assert_eq!(after(|it| it.outcome = "indeterminate".into()), "unchecked");
    assert_eq!(
        after(|it| record(it).row = Fingerprint::of(&[b"other"])),
        "unchecked"
    );
    assert_eq!(after(|it| record(it).start_micros = -2_000), "unchecked");
    assert_eq!(
        after(|it| record(it).cells = vec![(1, 0, -2_000)].into()),
        "unchecked"
    );
}

#[test]
fn different_clocks_order_operations_only_beyond_both_errors() {
    for (start, error, expected) in [
        (20, Some(5), "unchecked"),
        (21, Some(5), "read_after_write"),
        (999, None, "unchecked"),
        (999, Some(u64::MAX), "unchecked"),
    ] {
        let mut read = read("read_after_write", start, 6);
        record(&mut read).clock = Fingerprint::of(&[b"other"]);
        record(&mut read).clock_error_micros = error;
        assert_eq!(verdict(&write(0, 7), &read), expected, "VF2");
    }
}

#[test]
fn quorum_read_must_include_an_earlier_monotonic_read() {
    let (mut first, second) = (
        read("monotonic_quorum_reads", 0, 7),
        read("read_after_write", 50, 6),
    );
    assert_eq!(verdict(&first, &second), "monotonic_quorum_reads");
    assert_eq!(
        verdict(&read("read_after_write", 0, 7), &second),
        "unchecked"
    );
    record(&mut first).transient = true;
    assert_eq!(verdict(&first, &second), "unchecked");
}

#[test]
fn session_guarantees_follow_the_order_at_the_client() {
    let within = |id: &str, sent: i64, operation| Operation {
        session: Some(SessionOrder {
            id: id.to_owned(),
            sent,
            received: Some(sent + 2),
        }),
        ..operation
    };
    for (earlier, guarantee, otherwise) in [
        (write(0, 7), "read_your_writes", "stale"),
        (read("eventual", 0, 7), "monotonic_reads", "unchecked"),
    ] {
        let earlier = within("a", 0, earlier);
        for (id, sent, expected) in [
            ("a", 3, guarantee),
            ("a", 1, otherwise),
            ("b", 3, otherwise),
        ] {
            assert_eq!(
                verdict(&earlier, &within(id, sent, read(guarantee, 50, 6))),
                expected
            );
        }
    }
}

#[test]
fn stale_read_reports_its_age_and_the_versions_that_it_missed() {
    let report = check(&[
        write(0, 1),
        write(100, 2),
        write(200, 3),
        read("eventual", 410, 1),
        write(500, 4),
    ]);
    let age = Duration::from_micros(300);
    assert_eq!(
        report.stale_reads,
        StaleReads {
            reads: 1,
            stale: 1,
            median_age: age,
            max_age: age,
            max_versions_missed: 2
        }
    );
}

/// Comparing all pairs, or all elements ever written, would take quadratic time.
#[test]
fn hot_row_with_ever_new_elements_is_checked() {
    let mut checker = Checker::default();
    for step in 1..=10_000 {
        let time = i64::from(step) * 100;
        for mut operation in [write(time, 0), read("read_after_write", time + 50, 0)] {
            record(&mut operation).cells = vec![(1, 0, time - 1), (1, step, time)].into();
            checker.add(u64::from(step), &operation);
        }
    }
    assert_eq!(checker.finish().ok, 10_000);
}

fn any_operation() -> impl Strategy<Value = Operation> {
    let cells = prop::collection::vec((-2..2_i32, 0..3_u32, 0..6_i64), 0..5);
    (any::<bool>(), 0..100_i64, 0..2_u8, 0..2_u8, cells).prop_map(
        |(is_write, start, row, clock, cells)| {
            let mut operation = if is_write {
                write(start, 0)
            } else {
                read("read_after_write", start, 0)
            };
            let record = record(&mut operation);
            record.row = Fingerprint::of(&[&[row]]);
            record.clock = Fingerprint::of(&[&[clock]]);
            record.cells = cells.into();
            operation
        },
    )
}

proptest! {
    #[test]
    fn violations_are_exactly_those_of_some_pair(history in prop::collection::vec(any_operation(), 0..20)) {
        let of_kind = |kind: Kind| history.iter().filter_map(|it| it.history.as_ref()).filter(move |it| it.kind == kind);
        let violating = of_kind(Kind::Read).filter(|read| {
            of_kind(Kind::Write).any(|write| {
                let error = if write.clock == read.clock { 0 } else { 10 };
                write.row == read.row
                    && write.end_micros + error < read.start_micros
                    && write.is_included_in(&[&read.cells], 0) == Some(false)
            })
        });
        prop_assert_eq!(check(&history).violations, violating.count() as u64, "VF1");
    }

    #[test]
    fn operation_round_trips_through_json(operation in any_operation()) {
        let line = operation.to_json();
        prop_assert_eq!(Operation::from_json(&line).unwrap(), operation);
    }
}
