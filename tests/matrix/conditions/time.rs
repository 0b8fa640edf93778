//! Conditions in which the clients' clock is wrong, or cells expire.
//!
//! The stored rows get the clients' timestamps too, before their table becomes transactional.

use crate::condition::{Condition, Plan, Scope};
use std::time::Duration;

const SECOND_MICROS: i64 = 1_000_000;

pub(crate) const CONDITIONS: &[Condition] = &[
    Condition {
        name: "timestamps_month_old",
        plan: |plan| set_clock(plan, |micros| micros - 30 * 86_400 * SECOND_MICROS),
        ..Condition::HEALTHY
    },
    Condition {
        name: "timestamps_minute_ahead",
        plan: |plan| {
            set_clock(plan, |micros| micros + 60 * SECOND_MICROS);
            plan.lifetime = Duration::from_mins(1);
        },
        ..Condition::HEALTHY
    },
    Condition {
        name: "timestamps_in_nanoseconds",
        plan: |plan| set_clock(plan, |micros| micros * 1_000),
        ..Condition::HEALTHY
    },
    Condition {
        name: "expiring_cells",
        plan: |plan| {
            plan.scope = Scope::RowsAtQuorum;
            plan.data.ballast = Some(expiring_elements);
        },
        ..Condition::HEALTHY
    },
];

fn set_clock(plan: &mut Plan, clock: fn(i64) -> i64) {
    plan.scope = Scope::RowsAtQuorum;
    plan.may_invalidate = true;
    plan.client_clock = clock;
}

/// Returns a write of set elements of which one expires each second.
fn expiring_elements(table: &str, key: &str) -> Vec<String> {
    let updates: Vec<String> = (1..=20)
        .map(|ttl| {
            format!(
                "UPDATE {table} USING TTL {ttl} SET s = s + {{{ttl}}} WHERE k = '{key}' AND c = 0;"
            )
        })
        .collect();
    vec![format!(
        "BEGIN UNLOGGED BATCH {} APPLY BATCH",
        updates.concat()
    )]
}
