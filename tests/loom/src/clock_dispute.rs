//! The flag with which a node refuses requests while the cluster time is disputed.

use crate::{check_orderings, race};
use loom::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

struct Clock {
    is_disputed: AtomicBool,
    offset: AtomicI64,
}

include!(concat!(env!("OUT_DIR"), "/clock_dispute.rs"));

#[test]
fn request_after_a_dispute_uses_the_corrected_offset() {
    check_orderings(|| {
        let clock = Arc::new(Clock {
            is_disputed: AtomicBool::new(true),
            offset: AtomicI64::new(0),
        });
        let correct = |clock: &Clock| {
            clock.offset.store(60, Relaxed);
            clock.set_disputed(false);
        };
        let request = |clock: &Clock| clock.is_disputed() || clock.offset.load(Relaxed) == 60;
        race(&clock, correct, request).1
    });
}
