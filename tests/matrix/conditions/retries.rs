//! Conditions in which the client does not get its reply, and repeats the request on another node.
//!
//! The test does see the first reply, so that the rules can hold the cluster to both.

use super::datacenters::{stop, two_datacenters};
use crate::condition::{Condition, Plan, Retry, Scope};
use crate::site::Site;

const WITHOUT_KEY: Retry = Retry {
    coordinator: 2,
    has_key: false,
    is_marked: false,
    follows_overwrite: false,
};
const WITH_UNMARKED_KEY: Retry = Retry {
    has_key: true,
    ..WITHOUT_KEY
};
const WITH_KEY: Retry = Retry {
    is_marked: true,
    ..WITH_UNMARKED_KEY
};

pub(crate) const CONDITIONS: &[Condition] = &[
    Condition {
        name: "retry",
        plan: |plan| plan.retry = Some(WITHOUT_KEY),
        ..Condition::HEALTHY
    },
    Condition {
        name: "keyed_retry",
        plan: with_key,
        ..Condition::HEALTHY
    },
    Condition {
        name: "unmarked_retry",
        plan: |plan| {
            with_key(plan);
            plan.retry = Some(WITH_UNMARKED_KEY);
        },
        ..Condition::HEALTHY
    },
    Condition {
        name: "retry_after_overwrite",
        plan: |plan| after_overwrite(plan, WITHOUT_KEY),
        // With a wrong clock, the overwrite could lose to the first attempt.
        is_pairable: false,
        ..Condition::HEALTHY
    },
    Condition {
        name: "keyed_retry_after_overwrite",
        plan: |plan| after_overwrite(plan, WITH_UNMARKED_KEY),
        is_pairable: false,
        ..Condition::HEALTHY
    },
    Condition {
        name: "keyed_retry_beside_hung_node",
        plan: with_key,
        begin: |site| Box::pin(site.hang(3)),
        ..Condition::HEALTHY
    },
    Condition {
        name: "retry_in_other_datacenter",
        plan: |plan| in_other_datacenter(plan, WITHOUT_KEY),
        ..FAILOVER
    },
    Condition {
        name: "keyed_retry_in_other_datacenter",
        plan: |plan| in_other_datacenter(plan, WITH_KEY),
        ..FAILOVER
    },
    Condition {
        name: "unmarked_retry_in_other_datacenter",
        plan: |plan| in_other_datacenter(plan, WITH_UNMARKED_KEY),
        ..FAILOVER
    },
];

/// Each datacenter is down while the other gets its attempt, so that the attempts have no replica in common.
const FAILOVER: Condition = Condition {
    begin: |site| Box::pin(stop(site, &[3])),
    after_attempts: |site| Box::pin(fail_over(site)),
    ..Condition::HEALTHY
};

fn with_key(plan: &mut Plan) {
    plan.retry = Some(WITH_KEY);
    // Only writes to rows accept a key.
    plan.scope = Scope::Rows;
}

fn after_overwrite(plan: &mut Plan, retry: Retry) {
    plan.retry = Some(Retry {
        follows_overwrite: true,
        ..retry
    });
    plan.scope = Scope::RowsAtQuorum;
}

fn in_other_datacenter(plan: &mut Plan, retry: Retry) {
    two_datacenters(plan);
    plan.scope = Scope::Rows;
    plan.retry = Some(Retry {
        coordinator: 3,
        ..retry
    });
}

async fn fail_over(site: &Site) -> anyhow::Result<()> {
    site.kill(1).await?;
    site.kill(2).await?;
    site.revive(3).await?;
    site.wait_for_live_nodes().await
}
