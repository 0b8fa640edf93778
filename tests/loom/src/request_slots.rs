//! The slot of a running request, which the monitor reads while another request may take it.

use crate::{check_orderings, race};
use loom::sync::atomic::{AtomicBool, AtomicU64};
use quorate_types::Monotonic;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex, OnceLock};
use uuid::Uuid;

pub(crate) struct Recorder;

impl Recorder {
    fn enabled() -> Self {
        Self
    }
}

struct Prepared {
    id: [u8; 16],
}

pub(crate) struct CachedStatement {
    is_kept: bool,
    prepared: Prepared,
}

/// A cache that has every statement.
pub(crate) struct PreparedStatements;

impl PreparedStatements {
    fn get(&self, id: &[u8; 16]) -> Option<Arc<CachedStatement>> {
        Some(Arc::new(CachedStatement {
            is_kept: true,
            prepared: Prepared { id: *id },
        }))
    }
}

include!(concat!(env!("OUT_DIR"), "/request_slots.rs"));

fn guard((group, slot): &(Group, Slot)) -> SlotGuard<'_> {
    SlotGuard {
        group,
        slot,
        index: 0,
        holds_statement: false,
    }
}

/// Lists a request whose start, and every byte of whose statement id, is `number`.
fn start(shared: &(Group, Slot), number: u8) {
    let statement = PreparedStatements.get(&[number; 16]).unwrap();
    let mut guard = guard(shared);
    guard.publish(Monotonic(number.into()), &statement, false);
    std::mem::forget(guard);
}

#[test]
fn monitor_never_lists_a_request_with_the_statement_of_another() {
    check_orderings(|| {
        let group = Group {
            claimed: AtomicU64::new(1),
            slots: OnceLock::new(),
        };
        let shared = Arc::new((group, Slot::new()));
        start(&shared, 1);
        let (_, listed) = race(
            &shared,
            |shared| {
                drop(guard(shared));
                start(shared, 2);
            },
            |(_, slot)| {
                let started = slot.started()?.0;
                let (statement, _) = slot.statement(&PreparedStatements)?;
                (slot.started()?.0 == started).then_some((started, statement.prepared.id))
            },
        );
        listed.is_none_or(|(started, id)| id == [started as u8; 16])
    });
}
