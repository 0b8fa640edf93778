//! Transfers of rows and metadata between two datacenters.

use super::{WAIT_MAX, check_placement, converge, create_table, insert, now, plan, query, run};
use crate::cluster::Cluster;
use crate::cluster::convergence::until;
use crate::network::{Traffic, WideArea};
use crate::plan::{NodeIndex, Plan};
use bytes::Bytes;
use quorate_cluster::MovementStep;
use quorate_types::ConsistencyLevel::One;
use std::time::Duration;

const ROW_BYTES: usize = 16 << 10;

/// The bootstrap of a node that will replicate every row.
#[derive(Debug, Clone, Copy)]
pub struct Bootstrap {
    /// The number of existing nodes. They alternate between the datacenters, so a single one is remote.
    pub members: usize,
    /// The tokens of each node.
    pub num_tokens: u32,
    /// The size of the table.
    pub bytes: usize,
    /// The link between the datacenters.
    pub wide_area: WideArea,
}

/// The cost of a [`Bootstrap`].
#[derive(Debug, Clone)]
pub struct BootstrapReport {
    /// The duration of the streaming step, including its entry in the metadata log.
    pub streaming: Duration,
    /// The same for the post-streaming repair.
    pub repair: Duration,
    /// The traffic of both steps.
    pub traffic: Traffic,
}

impl Bootstrap {
    /// Runs the bootstrap, and checks that every node has every row afterwards.
    pub fn run(self) -> Result<BootstrapReport, String> {
        let plan = Plan {
            num_tokens: self.num_tokens,
            ..plan(self.members + 1, 2)
        };
        run(plan, |cluster| self.script(cluster))
    }

    async fn script(self, cluster: Cluster) -> Result<BootstrapReport, String> {
        let cluster = &cluster;
        let new = self.members;
        cluster.start_as_members(self.members)?;
        converge(cluster).await?;
        create_table(cluster, "SimpleStrategy", self.members + 1).await?;
        let rows = self.bytes / ROW_BYTES;
        let value = Bytes::from(vec![7; ROW_BYTES]);
        for key in 0..rows {
            insert(cluster, 0, key, value.clone(), One).await?;
        }
        cluster.network().set_wide_area(2, self.wide_area);
        cluster.start(new, false);
        let started_at = time_of_step(cluster, new, Some(MovementStep::Copying)).await;
        cluster.network().take_traffic();
        let streamed_at = time_of_step(cluster, new, Some(MovementStep::Settling)).await;
        let repaired_at = time_of_step(cluster, new, None).await;
        check_placement(cluster, rows)?;
        Ok(BootstrapReport {
            streaming: streamed_at.saturating_sub(started_at),
            repair: repaired_at.saturating_sub(streamed_at),
            traffic: cluster.network().take_traffic(),
        })
    }
}

async fn time_of_step(cluster: &Cluster, node: NodeIndex, step: Option<MovementStep>) -> Duration {
    let current = || {
        Some(
            cluster
                .node(node)?
                .current_metadata()
                .movement
                .as_ref()?
                .step,
        )
    };
    while current() != step {
        cluster.executor().sleep(Duration::from_millis(1)).await;
    }
    now(cluster)
}

/// Makes a node miss `tables` new tables with long comments, and catch up over a link on which they take ten seconds.
/// A new node then fetches them too. Returns the traffic of the first node's return.
pub fn run_slow_metadata(tables: usize) -> Result<Traffic, String> {
    const COMMENT_BYTES: usize = 30_000;
    run(
        Plan {
            num_tokens: 1,
            ..plan(4, 2)
        },
        |cluster| async move {
            let cluster = &cluster;
            cluster.start_as_members(3)?;
            converge(cluster).await?;
            create_table(cluster, "SimpleStrategy", 3).await?;
            cluster.crash(1);
            let comment = "x".repeat(COMMENT_BYTES);
            for table in 0..tables {
                let create = format!(
                    "CREATE TABLE ks.t{table} (k int PRIMARY KEY) WITH comment = '{comment}'"
                );
                query(cluster, 0, &create, Vec::new(), One).await?;
            }
            let wide_area = WideArea {
                round_trip: Duration::from_millis(80),
                bytes_per_second: (tables * COMMENT_BYTES / 10) as u64,
            };
            cluster.network().set_wide_area(2, wide_area);
            cluster.start(1, false);
            converge(cluster).await?;
            let traffic = cluster.network().take_traffic();
            // The new node must not get the metadata from its neighbor.
            cluster.crash(1);
            cluster.start(3, false);
            until(cluster, WAIT_MAX, "the new node did not join", |cluster| {
                let metadata = cluster.newest_metadata().ok_or("no node runs")?;
                metadata
                    .nodes
                    .get(&cluster.host(3))
                    .map(|_| ())
                    .ok_or_else(|| "it is not a member".to_owned())
            })
            .await?;
            Ok(traffic)
        },
    )
}
