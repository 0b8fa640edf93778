//! The conditions of rule 3: data of an extreme shape, on the smallest supported nodes with their default limits.

use crate::condition::{Condition, Plan, Scope};
use crate::shape::{self, Shape};
use crate::watch::MEMORY_BYTES;
use quorate_tests::Setup;

macro_rules! condition {
    ($shape:expr) => {
        Condition {
            name: $shape.name(),
            plan: |plan| apply(plan, $shape),
            begin: |site| Box::pin($shape.settle(site)),
            is_pairable: false,
            ..Condition::HEALTHY
        }
    };
}

pub(crate) const VALUE: Condition = condition!(Shape::Value);
pub(crate) const COLUMNS: Condition = condition!(Shape::Columns);
pub(crate) const COLLECTION: Condition = condition!(Shape::Collection);
pub(crate) const TOMBSTONES: Condition = condition!(Shape::Tombstones);
pub(crate) const EXPIRED: Condition = condition!(Shape::Expired);
pub(crate) const KEY: Condition = condition!(Shape::Key);
pub(crate) const TABLES: Condition = condition!(Shape::Tables);

pub(crate) const CONDITIONS: &[Condition] =
    &[VALUE, COLUMNS, COLLECTION, TOMBSTONES, EXPIRED, KEY, TABLES];

fn apply(plan: &mut Plan, shape: Shape) {
    plan.scope = Scope::Shape;
    // Rule 3 judges the refusals instead of rule 2.
    plan.may_invalidate = true;
    plan.data.shape = Some(shape);
    match shape {
        Shape::Columns => plan.data.extra_columns = shape::COLUMNS,
        Shape::Key => plan.data.key_bytes = shape::KEY_BYTES_MAX,
        _ => {}
    }
    if shape.is_costly() {
        plan.concurrency = 2;
    }
    plan.configure(|setup| {
        with_long_timeouts(setup)
            .with_default_sizes()
            .in_memory(MEMORY_BYTES)
            // Without a control group, the nodes learn their limit from this.
            .set(&format!("memory_bytes={MEMORY_BYTES}"))
            // A replica must lack the row that it has missed until `use.repair` copies it.
            .set("hinted_handoff=false")
            .set("repair_interval_ms=0")
    });
}

/// Gives a development build, of which several nodes share the processors, the time for extreme rows.
pub(crate) fn with_long_timeouts(setup: Setup) -> Setup {
    setup
        .set("write_timeout_ms=20000")
        .set("read_timeout_ms=20000")
        .set("range_timeout_ms=20000")
        .set("metadata_timeout_ms=20000")
        .set("truncate_timeout_ms=20000")
}
