//! Loom models of the lock-free structures. Each runs the server's own code, which `build.rs` copies.
//!
//! A model returns whether its property held in one execution. See `docs/decisions/0124-weak-memory-ordering.md`.

#![cfg(test)]
#![allow(dead_code, reason = "a model does not call everything that it copies")]

mod clock_dispute;
mod hybrid_clock;
mod intake;
mod request_slots;
mod table;
mod task_group;
mod thread_cache;
mod when_woken;

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Loom's default is too small for futures that are compiled without optimization.
const STACK_SIZE: usize = 1 << 17;

// Loom runs all threads of a model on the thread of its test.
thread_local! {
    static IS_WEAKENED: Cell<bool> = const { Cell::new(false) };
    static HAS_FAILED: Cell<bool> = const { Cell::new(false) };
}

/// Returns the ordering that the copied code uses in place of its own.
fn ordering(own: Ordering) -> Ordering {
    if IS_WEAKENED.get() {
        Ordering::Relaxed
    } else {
        own
    }
}

fn spawn<T: Send + 'static>(
    body: impl FnOnce() -> T + Send + 'static,
) -> loom::thread::JoinHandle<T> {
    let builder = loom::thread::Builder::new().stack_size(STACK_SIZE);
    builder.spawn(body).unwrap()
}

/// Runs two functions on different threads, and returns their results.
fn race<S: Send + Sync + 'static, A, B: Send + 'static>(
    shared: &Arc<S>,
    first: impl FnOnce(&S) -> A,
    second: impl FnOnce(&S) -> B + Send + 'static,
) -> (A, B) {
    let other = Arc::clone(shared);
    let thread = spawn(move || second(&other));
    let result = first(shared);
    (result, thread.join().unwrap())
}

fn always_holds(model: fn() -> bool, is_weakened: bool) -> bool {
    IS_WEAKENED.set(is_weakened);
    HAS_FAILED.set(false);
    loom::model(move || {
        if !spawn(model).join().unwrap() {
            HAS_FAILED.set(true);
        }
    });
    !HAS_FAILED.get()
}

/// Checks a property that depends only on the order in which the threads take their steps.
#[track_caller]
fn check(model: fn() -> bool) {
    assert!(always_holds(model, false), "the property can fail");
}

/// Checks a property, and that the model finds a failure if all orderings of the copied code are relaxed.
#[track_caller]
fn check_orderings(model: fn() -> bool) {
    check(model);
    assert!(
        !always_holds(model, true),
        "the model does not depend on the orderings"
    );
}
