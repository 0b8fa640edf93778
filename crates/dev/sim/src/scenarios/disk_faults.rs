//! Scenarios in which several disks fail together. The seed chooses the nodes, the tables and the second fault.

use super::{CLIENT_TIMEOUT, INSERT, MOMENT, NODES, REQUEST_TIMEOUT, ROWS, SELECT, ScenarioRunner};
use crate::cluster::Cluster;
use crate::cluster::convergence::{check_converged, until};
use crate::plan::NodeIndex;
use crate::rng::Rng;
use quorate_types::ConsistencyLevel::{All, One, Quorum};
use quorate_types::sync::lock;
use quorate_types::{Token, TokenRange};
use std::collections::BTreeSet;

/// The tables, in the order of `Cluster::corrupt_table`. The last one stays intact.
const TABLES: [&str; 3] = ["ks.t", "ks.u", "ks.v"];

impl ScenarioRunner {
    /// Returns the number of rows that quorum reads miss during and after the rebuilds.
    pub(super) async fn corrupt_files(&self) -> Result<usize, String> {
        let seed = self.0.plan().seed;
        let mut rng = Rng::stream(seed, "corrupt files", 0);
        let loses_log = seed % 4 == 2;
        let is_same_block = seed % 4 == 3;
        self.create_cluster(3).await?;
        for table in TABLES {
            self.query(
                0,
                format!("CREATE TABLE IF NOT EXISTS {table} (k int PRIMARY KEY)"),
                One,
            )
            .await?;
        }
        // Where no row can lose two copies, some rows get only two.
        let absent = 1 + rng.index(NODES - 1);
        if !loses_log && !is_same_block {
            self.0.crash(absent);
        }
        self.sleep(MOMENT).await;
        for table in TABLES {
            self.query_each_key(0, &INSERT.replace("ks.t", table), Quorum)
                .await?;
        }
        self.sleep(MOMENT).await;
        let first = rng.index(NODES);
        let count = if is_same_block {
            2
        } else {
            1 + rng.index(NODES)
        };
        for node in (first..first + count).map(|node| node % NODES) {
            let (table, block) = if is_same_block {
                (0, 0)
            } else {
                (rng.index(2), node)
            };
            let start = (block as i64 - 2) * (i64::MAX / 2);
            let range = TokenRange::new(start, Token::new(start + i64::MAX / 8));
            self.0
                .corrupt_table(node, table, range.ok_or("the range is empty")?);
        }
        self.0.start(absent, false);
        let victim = rng.index(NODES);
        let mut missing = 0;
        if loses_log {
            self.0.crash(victim);
            self.0.lose_log(victim);
        } else if !is_same_block {
            missing += self.crash_during_rebuild(victim, count).await?;
        }
        self.0.start(victim, false);
        until(
            &self.0,
            4 * CLIENT_TIMEOUT,
            "the tables are not rebuilt",
            check_converged,
        )
        .await?;
        for table in TABLES {
            missing += ROWS
                - self
                    .query_each_key(victim, &SELECT.replace("ks.t", table), All)
                    .await?;
        }
        Ok(missing)
    }

    /// Returns the number of rows that quorum reads miss before the operator has accepted their loss.
    pub(super) async fn source_is_corrupt(&self) -> Result<usize, String> {
        let first = self.0.plan().seed as usize % NODES;
        let [second, stale] = [1, 2].map(|step| (first + step) % NODES);
        self.create_cluster(3).await?;
        self.0.crash(stale);
        self.sleep(MOMENT).await;
        self.query_each_key(first, INSERT, Quorum).await?;
        let disk = self.0.disk(second).ok_or("the node has no disk")?;
        lock(&disk).is_corruption_latent = true;
        for node in [first, second] {
            self.0.corrupt_table(node, 0, TokenRange::FULL);
        }
        self.0.start(stale, false);
        self.sleep(CLIENT_TIMEOUT).await;
        let mut missing = 0;
        for key in 0..ROWS {
            let select = SELECT.replace('?', &key.to_string());
            missing += usize::from(self.query(stale, select, Quorum).await == Ok(0));
        }
        for node in (0..NODES).filter_map(|node| self.0.node(node)) {
            node.accept_data_loss(&BTreeSet::new(), true)
                .map_err(|error| error.to_string())?;
        }
        until(
            &self.0,
            4 * CLIENT_TIMEOUT,
            "the table is not rebuilt",
            check_converged,
        )
        .await?;
        self.query_each_key(stale, SELECT, All).await?;
        Ok(missing)
    }

    /// Crashes a node when one of the `corrupt` nodes has just emptied its table, and reads through the others.
    async fn crash_during_rebuild(
        &self,
        victim: NodeIndex,
        corrupt: usize,
    ) -> Result<usize, String> {
        let has_discarded = |cluster: &Cluster| {
            let disks = (0..NODES).filter_map(|node| cluster.disk(node));
            let left = disks.filter(|disk| !lock(disk).corrupt.is_empty()).count();
            if left < corrupt {
                Ok(())
            } else {
                Err(format!("{left} nodes are corrupt"))
            }
        };
        until(&self.0, CLIENT_TIMEOUT, "no rebuild begins", has_discarded).await?;
        self.0.crash(victim);
        self.sleep(REQUEST_TIMEOUT).await;
        let mut missing = 0;
        for key in 0..ROWS {
            let node = (victim + 1 + key % (NODES - 1)) % NODES;
            self.query(
                node,
                format!("INSERT INTO ks.v (k) VALUES ({}) IF NOT EXISTS", ROWS + key),
                Quorum,
            )
            .await?;
            for table in TABLES {
                match self
                    .query(
                        node,
                        format!("SELECT k FROM {table} WHERE k = {key}"),
                        Quorum,
                    )
                    .await
                {
                    Err(error) if table == "ks.v" => return Err(error),
                    rows => missing += usize::from(rows == Ok(0)),
                }
            }
        }
        Ok(missing)
    }

    /// Returns the number of flushed rows, and of rows written at ONE afterwards, that reads miss.
    pub(super) async fn power_failure(&self) -> Result<usize, String> {
        let seed = self.0.plan().seed;
        self.create_cluster(3).await?;
        self.query_each_key(0, INSERT, All).await?;
        let dead = Rng::stream(seed, "power failure", 0).index(NODES);
        let survivors = || (1..NODES).map(|step| (dead + step) % NODES);
        for disk in survivors().filter_map(|node| self.0.disk(node)) {
            lock(&disk).flush(None);
        }
        (0..NODES).for_each(|node| self.0.crash(node));
        survivors()
            .skip(seed as usize % (NODES - 1))
            .for_each(|node| self.0.lose_log(node));
        survivors().for_each(|node| self.0.start(node, false));
        self.sleep(2 * REQUEST_TIMEOUT).await;
        let mut missing = 0;
        for node in survivors() {
            missing += ROWS - self.query_each_key(node, SELECT, One).await?;
            self.query_each_key(node, &INSERT.replace('?', "100?"), One)
                .await?;
        }
        let lost = BTreeSet::from([self.0.host(dead)]);
        for node in survivors().filter_map(|node| self.0.node(node)) {
            node.accept_data_loss(&lost, false)
                .map_err(|error| error.to_string())?;
        }
        self.sleep(2 * REQUEST_TIMEOUT).await;
        for key in ["?", "100?"] {
            missing += ROWS
                - self
                    .query_each_key((dead + 1) % NODES, &SELECT.replace('?', key), Quorum)
                    .await?;
        }
        Ok(missing)
    }
}
