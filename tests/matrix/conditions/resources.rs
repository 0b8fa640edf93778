//! Conditions in which memory, the network or the capacity for requests is scarce, or the files are encrypted.

use crate::condition::{Condition, Scope};
use crate::flood;
use crate::operation::ready;
use crate::site::Site;
use crate::trial::Trial;
use quorate_tests::Setup;
use std::time::Duration;

/// The number of requests that an overloaded node admits at once.
const CAPACITY: usize = 16;

pub(crate) const CONDITIONS: &[Condition] = &[
    Condition {
        name: "small_memory",
        plan: |plan| {
            plan.scope = Scope::RowsAtQuorum;
            plan.configure(|setup| setup.in_memory(512 << 20).set("memory_bytes=512MiB"));
        },
        ..Condition::HEALTHY
    },
    Condition {
        name: "encrypted",
        plan: |plan| plan.configure(Setup::encrypted_at_rest),
        ..Condition::HEALTHY
    },
    Condition {
        name: "slow_link",
        plan: |plan| plan.configure(|setup| setup.with_proxy(2).with_proxy(3)),
        begin: |site| Box::pin(slow_down(site)),
        // Some other conditions put the same nodes behind proxies.
        is_pairable: false,
        ..Condition::HEALTHY
    },
    Condition {
        name: "overload",
        plan: |plan| {
            plan.scope = Scope::Rows;
            plan.concurrency = 3 * CAPACITY;
            plan.configure(|setup| setup.set(&format!("requests_in_flight_max={CAPACITY}")));
        },
        ..Condition::HEALTHY
    },
    Condition {
        name: "three_times_capacity",
        plan: |plan| {
            plan.scope = Scope::RowsAtQuorum;
            // The cells start together, so that the load is brief.
            plan.cells_max = 48;
            plan.concurrency = 48;
        },
        // A cell that was refused or slow must succeed in a later trial, without the load.
        begin: |site| match site.plan.trial {
            Trial::First => Box::pin(flood::begin(site)),
            Trial::Second | Trial::Last => ready(()),
        },
        after_attempts: |site| Box::pin(flood::end(site)),
        // The load's rows are read at `ALL`.
        is_pairable: false,
        is_sampled: false,
        ..Condition::HEALTHY
    },
];

async fn slow_down(site: &Site) -> anyhow::Result<()> {
    let cluster = site.cluster().await;
    cluster.delay(2, Duration::from_millis(50))?;
    cluster.delay(3, Duration::from_millis(200))
}
