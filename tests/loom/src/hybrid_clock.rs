//! The clock that all requests of a node take their timestamps from.

use crate::{check, check_orderings, race};
use loom::sync::atomic::{AtomicBool, AtomicI64};
use quorate_types::WriteTimestamp;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

include!(concat!(env!("OUT_DIR"), "/hybrid_clock.rs"));

const WALL: i64 = 10;

#[test]
fn timestamps_are_unique_and_follow_an_observed_one() {
    check(|| {
        let (observer, other) = race(
            &Arc::new(HybridClock::new()),
            |clock| {
                clock.observe(WriteTimestamp::saturating(WALL + 5), WALL, 100);
                clock.next(WALL).micros()
            },
            |clock| clock.next(WALL).micros(),
        );
        observer != other && observer > WALL + 5
    });
}

#[test]
fn later_timestamp_sees_what_preceded_an_earlier_one() {
    check_orderings(|| {
        let (writer, (reader, has_seen)) = race(
            &Arc::new((HybridClock::new(), AtomicBool::new(false))),
            |(clock, is_pending)| {
                is_pending.store(true, Relaxed);
                clock.next(WALL).micros()
            },
            |(clock, is_pending)| (clock.next(WALL).micros(), is_pending.load(Relaxed)),
        );
        reader < writer || has_seen
    });
}
