//! Transfers of rows and metadata between two datacenters.

use super::{WAIT_MAX, check_placement, converge, create_table, insert, now, plan, query, run};
use crate::cluster::Cluster;
use crate::cluster::convergence::until;
use crate::network::{Traffic, WideArea};
use crate::plan::{NodeIndex, Plan};
use bytes::Bytes;
use quorate_cluster::{LayoutChange, MovementStep};
use quorate_data::memory::MemoryTable;
use quorate_node::Node;
use quorate_types::ConsistencyLevel::One;
use quorate_types::sync::lock;
use std::time::Duration;

const ROW_BYTES: usize = 16 << 10;
const SMALL_TABLE_ROWS: usize = 20;
/// The pause after the load, which would otherwise still throttle the sources.
const IDLE_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A change after which one node, the receiver, replicates every row. Nodes alternate between two datacenters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// A node joins this number of members. A single member is remote.
    Bootstrap(usize),
    /// A node replaces the only replica in its datacenter.
    Replacement,
    /// One of two nodes leaves, and the other receives its rows.
    Decommission,
    /// The replication factor of two nodes rises to two, so each receives the other's rows.
    RaisedFactor,
}

/// A range movement between datacenters.
#[derive(Debug, Clone, Copy)]
pub struct Transfer {
    /// The cause of the movement.
    pub change: Change,
    /// The tokens of each node.
    pub num_tokens: u32,
    /// The size of the main table.
    pub bytes: usize,
    /// The number of further tables, which have a few short rows.
    pub small_tables: usize,
    /// The link between the datacenters.
    pub wide_area: WideArea,
}

/// The cost of a [`Transfer`].
#[derive(Debug, Clone)]
pub struct TransferReport {
    /// The duration of the streaming step, including its entry in the metadata log.
    pub streaming: Duration,
    /// The same for the post-streaming repair.
    pub repair: Duration,
    /// The time from the operator's action until the movement has ended and the receiver serves requests.
    pub total: Duration,
    /// The traffic of both steps.
    pub traffic: Traffic,
}

impl Change {
    /// Returns the number of nodes, the number of those that are members at first, and the replication factor.
    const fn sizes(self) -> (usize, usize, usize) {
        match self {
            Self::Bootstrap(members) => (members + 1, members, members + 1),
            Self::Replacement => (4, 3, 3),
            Self::Decommission | Self::RaisedFactor => (2, 2, 1),
        }
    }

    const fn receiver(self) -> NodeIndex {
        match self {
            Self::Bootstrap(members) => members,
            Self::Replacement => 3,
            Self::Decommission | Self::RaisedFactor => 0,
        }
    }

    async fn start(self, cluster: &Cluster) -> Result<(), String> {
        match self {
            Self::Bootstrap(members) => cluster.start(members, false),
            Self::Replacement => {
                cluster.die(1);
                cluster.replace(1, 3);
            }
            Self::Decommission => {
                let change = LayoutChange::TakeOut {
                    hosts: [cluster.host(1)].into(),
                    are_dead: false,
                };
                let request = |node: Node<_>| async move {
                    node.movements().change_layout(&change, None).await
                };
                let Ok(started) = cluster.request(0, WAIT_MAX, request).await else {
                    return Err("the node did not answer".to_owned());
                };
                started.map_err(|error| error.to_string())?;
            }
            Self::RaisedFactor => {
                let alter = "ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}";
                query(cluster, 0, alter, Vec::new(), One).await?;
            }
        }
        Ok(())
    }
}

impl Transfer {
    /// Runs the movement, and checks that the receiver has every row afterwards.
    pub fn run(self) -> Result<TransferReport, String> {
        let (nodes, ..) = self.change.sizes();
        let plan = Plan {
            num_tokens: self.num_tokens,
            racks: if self.change == Change::Replacement {
                1
            } else {
                3
            },
            ..plan(nodes, 2)
        };
        run(plan, |cluster| self.script(cluster))
    }

    async fn script(self, cluster: Cluster) -> Result<TransferReport, String> {
        let cluster = &cluster;
        let (_, members, factor) = self.change.sizes();
        let receiver = self.change.receiver();
        cluster.start_as_members(members)?;
        converge(cluster).await?;
        create_table(cluster, "SimpleStrategy", factor).await?;
        self.load(cluster).await?;
        cluster.executor().sleep(IDLE_TIME).await;
        cluster.network().set_wide_area(2, self.wide_area);
        let requested_at = now(cluster);
        self.change.start(cluster).await?;
        // A nearby source can reply before the next poll, so the traffic counts from the poll before the step.
        while current_step(cluster, receiver) != Some(MovementStep::Copying) {
            cluster.network().take_traffic();
            cluster.executor().sleep(POLL_INTERVAL).await;
        }
        let started_at = now(cluster);
        let streamed_at = time_of_step(cluster, receiver, Some(MovementStep::Settling)).await;
        let repaired_at = time_of_step(cluster, receiver, None).await;
        let traffic = cluster.network().take_traffic();
        self.check_rows(cluster, receiver)?;
        while !cluster.node(receiver).is_some_and(|node| node.is_serving()) {
            cluster.executor().sleep(POLL_INTERVAL).await;
        }
        Ok(TransferReport {
            streaming: streamed_at.saturating_sub(started_at),
            repair: repaired_at.saturating_sub(streamed_at),
            total: now(cluster).saturating_sub(requested_at),
            traffic,
        })
    }

    async fn load(self, cluster: &Cluster) -> Result<(), String> {
        let value = Bytes::from(vec![7; ROW_BYTES]);
        for key in 0..self.bytes / ROW_BYTES {
            insert(cluster, 0, key, value.clone(), One).await?;
        }
        for table in 0..self.small_tables {
            let create = format!("CREATE TABLE ks.t{table} (k int PRIMARY KEY)");
            query(cluster, 0, &create, Vec::new(), One).await?;
            for key in 0..SMALL_TABLE_ROWS {
                let insert = format!("INSERT INTO ks.t{table} (k) VALUES ({key})");
                query(cluster, 0, &insert, Vec::new(), One).await?;
            }
        }
        Ok(())
    }

    fn check_rows(self, cluster: &Cluster, node: NodeIndex) -> Result<(), String> {
        let rows = self.bytes / ROW_BYTES;
        // After other changes, a node that is gone keeps its rows.
        if matches!(self.change, Change::Bootstrap(_) | Change::RaisedFactor) {
            check_placement(cluster, rows)?;
        }
        let expected = rows + self.small_tables * SMALL_TABLE_ROWS;
        let disk = cluster.disk(node).ok_or("no disk")?;
        let found: usize = lock(&disk).tables.values().map(MemoryTable::len).sum();
        if found != expected {
            return Err(format!(
                "node {node} has {found} rows instead of {expected}"
            ));
        }
        Ok(())
    }
}

fn current_step(cluster: &Cluster, node: NodeIndex) -> Option<MovementStep> {
    let metadata = cluster.node(node)?.current_metadata();
    Some(metadata.movement.as_ref()?.step)
}

async fn time_of_step(cluster: &Cluster, node: NodeIndex, step: Option<MovementStep>) -> Duration {
    while current_step(cluster, node) != step {
        cluster.executor().sleep(POLL_INTERVAL).await;
    }
    now(cluster)
}

/// Makes a node miss `tables` new tables with long comments, and catch up over a link on which they take ten seconds.
/// It fetches them again for `--adopt-metadata`, and so does a new node. Returns the traffic of the first return.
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
            // This clears the link of the replies that the node has given up on.
            cluster.network().set_wide_area(2, wide_area);
            cluster.adopt_metadata(1, 0);
            converge(cluster).await?;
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
