//! Scenarios that restore several nodes from copies of different ages, which can fork the metadata or lose writes.

use super::{CLIENT_TIMEOUT, INSERT, MOMENT, NODES, ROWS, SELECT, ScenarioRunner};
use crate::cluster::convergence::until;
use crate::cluster::{Cluster, DiskCopy};
use crate::plan::NodeIndex;
use crate::rng::Rng;
use quorate_cluster::RESTART_HOLD;
use quorate_node::{Condition, VerifyOptions};
use quorate_types::ConsistencyLevel::{All, One};
use quorate_verify::{Cause, RangeStatus};
use std::collections::BTreeSet;

/// The number of schema changes between the oldest copy and the newest.
const CHANGES: usize = 3;

impl ScenarioRunner {
    /// Returns the number of rows that are missing although one copy has them.
    pub(super) async fn copies_of_different_ages(&self) -> Result<usize, String> {
        let mut rng = Rng::stream(self.0.plan().seed, "copies", 0);
        let ages = [(); NODES].map(|()| rng.index(CHANGES + 1));
        let mut copies = self.take_copies(ages).await?;
        while !copies.is_empty() {
            let (node, copy) = copies.swap_remove(rng.index(copies.len()));
            self.0.restore_disk(copy);
            self.sleep(MOMENT * rng.between(0, 4) as u32).await;
            // This fails while it could fork the log.
            drop(
                self.query(node, format!("ALTER TABLE ks.t ADD new{node} int"), One)
                    .await,
            );
        }
        self.wait_for_one_history().await?;
        let mut missing = ROWS - self.query_each_key(0, SELECT, All).await?;
        for change in 0..ages.into_iter().max().unwrap_or(0) {
            missing += ROWS - self.count(0, &format!("old{change}"), 1).await?;
        }
        Ok(missing)
    }

    /// Returns the number of rows that are missing, or that have a value from the other history.
    pub(super) async fn metadata_forks(&self) -> Result<usize, String> {
        let mut rng = Rng::stream(self.0.plan().seed, "copies", 0);
        let newest = rng.index(NODES);
        let other = (newest + 1) % NODES;
        let ages = std::array::from_fn(|node| {
            if node == newest {
                CHANGES
            } else {
                rng.index(CHANGES)
            }
        });
        let mut copies = self.take_copies(ages).await?;
        let (_, last_copy) = copies.pop().ok_or("there is no copy")?;
        for (_, copy) in copies {
            self.0.restore_disk(copy);
        }
        self.sleep(RESTART_HOLD + 5 * MOMENT).await;
        // Either side can end up with the higher epoch.
        for change in 0..=rng.index(CHANGES + 1) {
            if self
                .query(other, format!("ALTER TABLE ks.t ADD new{change} int"), One)
                .await
                .is_err()
            {
                // The copies have fenced each other, which prevents the fork.
                self.0.restore_disk(last_copy);
                self.wait_for_one_history().await?;
                return Ok(ROWS - self.count(0, "old2", 1).await?);
            }
        }
        self.query_each_key(other, "UPDATE ks.t SET new0 = 2 WHERE k = ?", One)
            .await?;
        self.0.restore_disk(last_copy);
        until(
            &self.0,
            CLIENT_TIMEOUT,
            "the fork is not reported",
            check_all_forked,
        )
        .await?;
        self.expect_obstacle(newest, false, Some(Cause::Forked))
            .await?;
        self.expect_obstacle(other, false, Some(Cause::Forked))
            .await?;
        self.sleep(10 * MOMENT).await;

        let keeps_newest = rng.chance(0.5);
        self.0.executor().note(format_args!(
            "the fork is resolved; keeps the newest copy: {keeps_newest}"
        ));
        for node in (0..NODES).filter(|node| (*node == newest) != keeps_newest) {
            self.0
                .adopt_metadata(node, if keeps_newest { newest } else { other });
            self.sleep(MOMENT * rng.between(0, 3) as u32).await;
        }
        self.wait_for_one_history().await?;
        self.expect_obstacle(0, false, Some(Cause::DataLost))
            .await?;
        self.expect_obstacle(0, true, None).await?;
        // This column reuses an id of the discarded history, if that was the longer one.
        self.query(0, "ALTER TABLE ks.t ADD last int".to_owned(), One)
            .await?;
        let mut wrong = self.count(0, "last", 1).await? + self.count(0, "last", 2).await?;
        let expected: &[(&str, u8)] = if keeps_newest {
            &[("old0", 1), ("old1", 1), ("old2", 1)]
        } else {
            &[("new0", 2)]
        };
        for (column, value) in expected {
            wrong += ROWS - self.count(newest, column, *value).await?;
        }
        Ok(wrong)
    }

    pub(super) async fn only_replica_is_replaced(&self) -> Result<usize, String> {
        self.create_cluster(1).await?;
        self.query_each_key(0, INSERT, All).await?;
        // The replacement must be in the same rack.
        let dead = NODES - 2;
        self.0.die(dead);
        self.sleep(MOMENT).await;
        self.0.replace(dead, NODES);
        self.start(NODES).await?;
        self.expect_obstacle(0, false, Some(Cause::DataLost))
            .await?;
        self.query(0, "TRUNCATE ks.t".to_owned(), One).await?;
        self.expect_obstacle(0, false, None).await?;
        Ok(0)
    }

    /// Adds and fills columns, copies each node after its number of `changes`, and kills all nodes. Returns the
    /// copies, oldest first.
    async fn take_copies(
        &self,
        changes: [usize; NODES],
    ) -> Result<Vec<(NodeIndex, DiskCopy)>, String> {
        self.create_cluster(NODES as u64).await?;
        self.query_each_key(0, INSERT, All).await?;
        let mut copies = Vec::new();
        for change in 0..=CHANGES {
            // With short intervals, the copies have no record of each other's progress.
            self.sleep(MOMENT * 4 * u32::from(self.0.plan().seed % 4 == 3))
                .await;
            let due = changes
                .iter()
                .enumerate()
                .filter(|(_, count)| **count == change);
            copies.extend(due.map(|(node, _)| (node, self.0.snapshot_disk(node))));
            self.query(0, format!("ALTER TABLE ks.t ADD old{change} int"), One)
                .await?;
            self.query_each_key(
                0,
                &format!("UPDATE ks.t SET old{change} = 1 WHERE k = ?"),
                All,
            )
            .await?;
        }
        (0..NODES).for_each(|node| self.0.crash(node));
        self.sleep(MOMENT).await;
        Ok(copies)
    }

    pub(super) async fn wait_for_one_history(&self) -> Result<(), String> {
        self.start(0).await?;
        let states: BTreeSet<_> = (0..NODES)
            .filter_map(|node| self.0.node(node))
            .map(|node| node.current_metadata().encode())
            .collect();
        match states.len() {
            1 => Ok(()),
            count => Err(format!("the nodes have {count} different states")),
        }
    }

    async fn count(&self, node: NodeIndex, column: &str, value: u8) -> Result<usize, String> {
        self.query(
            node,
            format!("SELECT k FROM ks.t WHERE {column} = {value} ALLOW FILTERING"),
            All,
        )
        .await
    }

    /// Verifies the table with repair, and checks the reason for the unverified ranges.
    async fn expect_obstacle(
        &self,
        node: NodeIndex,
        accept_loss: bool,
        expected: Option<Cause>,
    ) -> Result<(), String> {
        let options = VerifyOptions {
            repair: true,
            accept_loss,
            wait: CLIENT_TIMEOUT / 4,
        };
        let request = self
            .0
            .request(node, CLIENT_TIMEOUT, move |node| async move {
                node.consistency()
                    .verifier()
                    .verify(&node.tables("ks", "t"), options)
                    .await
            });
        let report = request
            .await
            .map_err(|error| format!("verification ended as {error:?}"))?
            .map_err(|error| error.to_string())?;
        let causes: BTreeSet<Cause> = report
            .tables
            .iter()
            .flat_map(|table| &table.ranges)
            .filter_map(|(_, status)| match status {
                RangeStatus::Unverified(obstacle) => Some(obstacle.cause),
                RangeStatus::Delivered | RangeStatus::Repaired => None,
            })
            .collect();
        if causes.iter().eq(&expected) {
            Ok(())
        } else {
            Err(format!(
                "verification reports {causes:?}, expected {expected:?}"
            ))
        }
    }
}

fn check_all_forked(cluster: &Cluster) -> Result<(), String> {
    let is_forked = |index| {
        cluster.node(index).is_some_and(|node| {
            node.conditions_of(cluster.host(index))
                .contains(&Condition::Forked)
        })
    };
    match (0..NODES).find(|index| !is_forked(*index)) {
        Some(index) => Err(format!("node {index} lacks the condition")),
        None => Ok(()),
    }
}
