//! Conditions with two datacenters: nodes 1 and 2 in `dc1`, and node 3 in `dc2`.
//!
//! This is the smallest cluster in which a majority of all replicas need not include a local majority.

use crate::condition::{Condition, Plan, Scope};
use crate::site::Site;

pub(crate) const CONDITIONS: &[Condition] = &[
    Condition {
        name: "two_datacenters",
        plan: rows_in_two_datacenters,
        ..Condition::HEALTHY
    },
    Condition {
        name: "local_replica_down",
        plan: rows_in_two_datacenters,
        begin: |site| Box::pin(stop(site, &[2])),
        ..Condition::HEALTHY
    },
    Condition {
        name: "small_datacenter_down",
        plan: two_datacenters,
        begin: |site| Box::pin(stop(site, &[3])),
        ..Condition::HEALTHY
    },
    Condition {
        name: "large_datacenter_down",
        plan: |plan| {
            two_datacenters(plan);
            plan.coordinator = 3;
            plan.feed_datacenter = Some("dc2");
        },
        begin: |site| Box::pin(stop(site, &[1, 2])),
        ..Condition::HEALTHY
    },
];

pub(super) fn two_datacenters(plan: &mut Plan) {
    plan.datacenters = &["dc1", "dc1", "dc2"];
}

/// Omits the changes of metadata, for which a datacenter matters only if it is down.
fn rows_in_two_datacenters(plan: &mut Plan) {
    two_datacenters(plan);
    plan.scope = Scope::Rows;
}

/// Stops nodes, and waits until the others have noticed.
pub(super) async fn stop(site: &Site, nodes: &[u8]) -> anyhow::Result<()> {
    for &node in nodes {
        site.stop(node).await?;
    }
    site.wait_for_live_nodes().await
}
