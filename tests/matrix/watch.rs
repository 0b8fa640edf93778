//! Watches a cluster while cells run under an extreme shape: the memory of its nodes, and the small requests of
//! another client, the bystander.

use crate::cell::Cell;
use crate::condition::NODES;
use crate::history::Strain;
use crate::outcome::Failure;
use crate::queries::execute;
use crate::site::{STATE_TIMEOUT, Site};
use quorate_tests::proto::Consistency;
use quorate_tests::{Direct, skipped, until};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

/// The memory limit of the smallest supported node.
pub(crate) const MEMORY_BYTES: u64 = 512 << 20;
/// The highest number of a node. The uses `move`, `replace` and `remove` each add one.
pub(crate) const NODES_MAX: u8 = NODES + 3;
/// The bystander's table.
pub(crate) const TABLE: &str = "bystander.t";

const INTERVAL: Duration = Duration::from_millis(200);
/// The bystander's coordinators. No cell stops them.
const COORDINATORS: [u8; 2] = [1, 2];

/// The findings, by the ID of the cell to which they are attributed.
#[derive(Default)]
pub(crate) struct Watch {
    current: std::cell::Cell<usize>,
    strains: RefCell<BTreeMap<usize, Strain>>,
}

impl Watch {
    /// Attributes further findings to a cell, although others may be running too.
    pub(crate) fn attribute_to(&self, cell: &Cell) {
        self.current.set(cell.id);
    }

    pub(crate) fn strain(&self, cell: &Cell) -> Strain {
        let strains = self.strains.borrow();
        strains.get(&cell.id).cloned().unwrap_or_default()
    }

    fn record(&self, finding: impl FnOnce(&mut Strain)) {
        let mut strains = self.strains.borrow_mut();
        finding(strains.entry(self.current.get()).or_default());
    }
}

/// Creates the bystander's table, and returns its connections.
pub(crate) async fn prepare(site: &Site) -> anyhow::Result<Vec<Direct>> {
    if !site.cluster().await.is_in_control_group(1)? {
        skipped("the cap on memory", "no control group can be made here")?;
    }
    let replication = site.plan.replication();
    for cql in [
        format!("CREATE KEYSPACE IF NOT EXISTS bystander WITH replication = {replication}"),
        format!("CREATE TABLE IF NOT EXISTS {TABLE} (k int PRIMARY KEY)"),
    ] {
        execute(site, &cql).await?;
    }
    site.wait_for_live_nodes().await?;
    let mut clients = Vec::new();
    for node in COORDINATORS {
        let client = site.cluster().await.direct(node)?;
        // The first login to a node hashes the password, and logins that wait for it can be refused.
        until("the bystander logs in", STATE_TIMEOUT, async || {
            client.snapshot().await
        })
        .await?;
        clients.push(client);
    }
    Ok(clients)
}

/// Runs `work` under the watch. Returns `None` if a node is lost, because the work would only wait for it.
pub(crate) async fn during<T>(
    site: &Site,
    bystander: &[Direct],
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<Option<T>> {
    let result = tokio::select! {
        result = work => Some(result),
        () = wait_for_lost_node(site) => None,
        () = send_small_requests(site, bystander) => None,
    };
    // The work may have failed because of the loss.
    if has_lost_node(site).await {
        return Ok(None);
    }
    result.transpose()
}

async fn wait_for_lost_node(site: &Site) {
    while !has_lost_node(site).await {
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Records a node that has ended or passed its limit, and returns whether there is one.
async fn has_lost_node(site: &Site) -> bool {
    let mut cluster = site.cluster().await;
    // A node may have joined. The errors are those of nodes that do not exist, or that a cell has stopped.
    let loss = (1..=NODES_MAX).find_map(|node| {
        match (cluster.exit_status(node), cluster.peak_bytes(node)) {
            (Ok(Some(status)), _) => Some(format!("node {node} ended: {status}")),
            (_, Ok(peak)) if peak > MEMORY_BYTES => {
                Some(format!("node {node} reached {} MiB", peak >> 20))
            }
            _ => None,
        }
    });
    let is_lost = loss.is_some();
    if is_lost {
        site.watch.record(|strain| strain.lost_node = loss);
    }
    is_lost
}

/// Writes and reads a row through each connection in turn, without end.
async fn send_small_requests(site: &Site, clients: &[Direct]) {
    let requests = [
        (
            format!("INSERT INTO {TABLE} (k) VALUES (0)"),
            Consistency::Quorum,
        ),
        (
            format!("SELECT k FROM {TABLE} WHERE k = 0"),
            Consistency::One,
        ),
    ];
    for client in clients.iter().cycle() {
        for (cql, level) in &requests {
            if let Err(error) = client.execute(cql, Vec::new(), *level).await {
                let failure = Failure {
                    code: error.code(),
                    message: format!("{cql}: {error}"),
                };
                site.watch.record(|strain| strain.bystander.push(failure));
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
