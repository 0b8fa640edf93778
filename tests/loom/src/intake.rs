//! The entrance of the commit log's queue.

use crate::{check, race};
use loom::sync::atomic::AtomicU64;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

pub(crate) struct WriterConfig {
    queue_items_max: usize,
    queue_bytes_max: usize,
}

include!(concat!(env!("OUT_DIR"), "/intake.rs"));

const ONE_ITEM: WriterConfig = WriterConfig {
    queue_items_max: 1,
    queue_bytes_max: 100,
};

fn submit(intake: &Intake<()>) -> bool {
    intake.admit((), 10, &ONE_ITEM).is_ok()
}

#[test]
fn only_one_of_two_items_gets_the_last_place() {
    check(|| {
        let (intake, queue) = Intake::new();
        let (first, second) = race(&Arc::new(intake), submit, submit);
        first != second && queue.try_iter().count() == 1
    });
}

#[test]
fn closing_counts_exactly_the_admitted_items() {
    check(|| {
        let (intake, queue) = Intake::new();
        let (is_admitted, count) = race(&Arc::new(intake), submit, Intake::close);
        count == usize::from(is_admitted) && queue.try_iter().count() == count
    });
}
