//! Conditions in which the stored rows have an unusual shape. They are cheap enough for the fast tier and for pairs,
//! unlike those of `shapes.rs`.

use crate::condition::{Condition, Plan, Scope};

/// Just under half a commit log segment of a test node, which is the limit of one write.
const VALUE_BYTES: usize = (2 << 20) - (16 << 10);
const ELEMENTS: usize = 100_000;
/// The number of elements in one statement.
const ELEMENTS_AT_ONCE: usize = 20_000;

pub(crate) const CONDITIONS: &[Condition] = &[
    Condition {
        name: "largest_value",
        plan: |plan| set_ballast(plan, 12, largest_value),
        ..Condition::HEALTHY
    },
    Condition {
        name: "many_columns",
        plan: |plan| {
            plan.scope = Scope::RowsAtQuorum;
            plan.data.extra_columns = 1_000;
        },
        ..Condition::HEALTHY
    },
    Condition {
        name: "large_collection",
        plan: |plan| set_ballast(plan, 2, |table, key| change_set(table, key, '+', ELEMENTS)),
        ..Condition::HEALTHY
    },
    Condition {
        name: "many_tombstones",
        plan: |plan| {
            set_ballast(plan, 1, |table, key| {
                change_set(table, key, '-', 2 * ELEMENTS)
            });
            // With the default, no SELECT could observe the rows.
            plan.configure(|setup| setup.set("tombstone_failure_threshold=10000000"));
        },
        ..Condition::HEALTHY
    },
    Condition {
        name: "longest_key",
        plan: |plan| {
            plan.scope = Scope::RowsAtQuorum;
            plan.may_invalidate = true;
            plan.cells_max = 40;
            plan.data.key_bytes = 65_535;
        },
        ..Condition::HEALTHY
    },
];

fn set_ballast(plan: &mut Plan, cells_max: usize, ballast: fn(&str, &str) -> Vec<String>) {
    plan.scope = Scope::RowsAtQuorum;
    plan.may_invalidate = true;
    plan.cells_max = cells_max;
    plan.data.ballast = Some(ballast);
}

fn largest_value(table: &str, key: &str) -> Vec<String> {
    let value = "x".repeat(VALUE_BYTES);
    vec![format!(
        "UPDATE {table} SET b = '{value}' WHERE k = '{key}' AND c = 0"
    )]
}

/// Returns the statements that add or remove `count` elements of a set.
fn change_set(table: &str, key: &str, operator: char, count: usize) -> Vec<String> {
    let elements: Vec<String> = (0..count).map(|element| element.to_string()).collect();
    elements
        .chunks(ELEMENTS_AT_ONCE)
        .map(|chunk| chunk.join(","))
        .map(|chunk| {
            format!("UPDATE {table} SET s = s {operator} {{{chunk}}} WHERE k = '{key}' AND c = 0")
        })
        .collect()
}
