//! Conditions in which all nodes run, but some cannot reach others. The held requests arrive when the condition ends.

use crate::condition::Condition;
use crate::queries::execute;
use crate::site::{ISOLATION_TABLE, KEYSPACE, Site};

pub(crate) const CONDITIONS: &[Condition] = &[
    Condition {
        name: "partial_partition",
        plan: |plan| plan.configure(|setup| setup.with_proxy(1).with_proxy(3)),
        begin: |site| Box::pin(site.cut(&[(1, 3), (3, 1)])),
        ..Condition::HEALTHY
    },
    // The coordinator reaches every replica. Node 3 leads about a third of the partitions, and reaches no other.
    Condition {
        name: "leader_without_majority",
        plan: |plan| plan.configure(|setup| setup.with_proxy(1).with_proxy(2)),
        begin: |site| Box::pin(isolate_third(site)),
        ..Condition::HEALTHY
    },
    // Node 3 gets no requests of any kind. Its own gossip keeps it up in the view of the others.
    Condition {
        name: "one_way_partition",
        plan: |plan| plan.configure(|setup| setup.with_proxy(3)),
        begin: |site| Box::pin(site.cut_all_to(3)),
        ..Condition::HEALTHY
    },
];

async fn isolate_third(site: &Site) -> anyhow::Result<()> {
    let create =
        format!("CREATE TABLE IF NOT EXISTS {KEYSPACE}.{ISOLATION_TABLE} (k int PRIMARY KEY)");
    execute(site, &create).await?;
    site.wait_for_live_nodes().await?;
    site.cut(&[(3, 1), (3, 2)]).await
}
