//! Conditions in which the running nodes are no majority, so that only the weak and the local levels can be met.

use super::datacenters::stop;
use crate::condition::{Condition, Scope};

pub(crate) const CONDITIONS: &[Condition] = &[
    Condition {
        name: "majority_down",
        begin: |site| Box::pin(stop(site, &[2, 3])),
        ..Condition::HEALTHY
    },
    // The changes of metadata are omitted, because they fail as under the preceding condition.
    Condition {
        name: "one_of_two_down",
        nodes: 2,
        plan: |plan| plan.scope = Scope::Rows,
        begin: |site| Box::pin(stop(site, &[2])),
        ..Condition::HEALTHY
    },
    Condition {
        name: "equal_datacenter_down",
        nodes: 4,
        plan: |plan| {
            plan.datacenters = &["dc1", "dc1", "dc2", "dc2"];
            plan.feed_datacenter = Some("dc1");
            plan.scope = Scope::Rows;
        },
        begin: |site| Box::pin(stop(site, &[3, 4])),
        ..Condition::HEALTHY
    },
];
