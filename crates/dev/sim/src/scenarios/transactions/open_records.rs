//! Scenarios in which committed transactions stay unfinished during a drain, a movement, a purge or a backup.

use super::{LOAD, lwt_message};
use crate::cluster::convergence::{check_converged, until};
use crate::history::WriteOutcome;
use crate::history::transactions::RowKey;
use crate::plan::{NodeIndex, TransactionPlan};
use crate::scenarios::{CLIENT_TIMEOUT, GRACE, LAGGING_NODE, MOMENT, NODES, ScenarioRunner};
use crate::workload::backups::commands::{Admin, wait_for_jobs};
use crate::workload::backups::{point_in_time_period, wall_secs};
use crate::workload::restore_source::Source;
use crate::workload::topology::remove_node;
use crate::workload::transactions::{
    ListRequest, PAIR_PARTITIONS, PAIRS, TABLES, contents, truncate,
};
use futures_util::future::{join, join_all};
use quorate_data::Mutation;
use quorate_data::paxos_state::Message;
use quorate_types::ConsistencyLevel::{One, Serial};
use std::time::Duration;

/// The time within which a statement must fail if its drain cannot end.
const DRAIN_FAILS_WITHIN: Duration = Duration::from_secs(12);

impl ScenarioRunner {
    /// A `TRUNCATE` of a primary's table must wait for its open transaction. It succeeds with a replica down, and has no
    /// effect if the transaction cannot be finished or a majority is down.
    pub(in crate::scenarios) async fn drain_needs_majorities(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        let [_, partition] = PAIR_PARTITIONS;
        let primary = RowKey {
            table: TABLES.len(),
            partition,
            row: 0,
        };
        let [secondary, _] = self
            .list_pairs(20, |_| true)
            .first()
            .copied()
            .ok_or("no partitions")?;
        let replicas = self.replicas_of(partition);
        // Node 0 sends the statements.
        let absent: Vec<NodeIndex> = replicas
            .into_iter()
            .filter(|node| *node != 0)
            .take(2)
            .collect();
        let down = absent.first().copied().unwrap_or(LAGGING_NODE);

        self.leave_open(down, &[[secondary, primary]], true).await?;
        self.0.crash(down);
        self.sleep(MOMENT).await;
        self.truncate_must_fail("beside an open transaction", "did not end in time")
            .await;
        let resume = async {
            self.sleep(MOMENT / 4).await;
            self.resume_finishes();
        };
        let (outcome, ()) = join(truncate(&self.0, 0), resume).await;
        if !matches!(outcome, WriteOutcome::Acknowledged(_)) {
            self.0.record_failure(format!(
                "with a replica down, TRUNCATE ended as {outcome:?}"
            ));
        }
        // The replica returns with the lock or the record that it has missed the end of.
        self.start(down).await?;

        let request = ListRequest {
            inserts_pair: true,
            ..ListRequest::appending(&[secondary])
        };
        if !self.client(0).run(&request).await {
            self.0
                .record_failure("a transaction failed after the drain".to_owned());
        }
        for node in &absent {
            self.0.crash(*node);
        }
        self.sleep(MOMENT).await;
        self.truncate_must_fail("without a majority", "Cannot achieve consistency level")
            .await;
        self.end_faults(&absent).await?;
        self.check_transactions().await
    }

    /// The restarted owner replies to its peers, so only it can tell that its drain is abandoned.
    pub(in crate::scenarios) async fn drain_outlasts_owner(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        let is_paused = || {
            self.0
                .newest_metadata()
                .is_some_and(|metadata| !metadata.transactions.drains.is_empty())
        };
        let restart = async {
            while !is_paused() {
                self.sleep(Duration::from_micros(100)).await;
            }
            self.0.crash(0);
            self.0.start(0, false);
        };
        join(truncate(&self.0, 0), restart).await;
        self.sleep(Duration::from_secs(3)).await;
        Ok(is_paused().into())
    }

    /// Sends a `TRUNCATE` that must fail soon. It is not recorded, so the checkers require all rows to remain.
    async fn truncate_must_fail(&self, when: &str, message: &str) {
        let began = self.0.executor().now_micros();
        let text = format!("TRUNCATE ks.{PAIRS}");
        let result = self.query(0, text, One).await;
        let time = Duration::from_micros(self.0.executor().now_micros() - began);
        let is_refused = result.as_ref().is_err_and(|error| error.contains(message));
        if !is_refused || time > DRAIN_FAILS_WITHIN {
            self.0.record_failure(format!(
                "{when}, TRUNCATE ended after {time:?} as {result:?}"
            ));
        }
    }

    /// A majority must be able to finish a transaction, although no client can write its tables.
    pub(in crate::scenarios) async fn lock_outlasts_replica(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        for table in TABLES {
            let view = format!(
                "CREATE MATERIALIZED VIEW ks.{table}_by_row AS SELECT k, c, last FROM ks.{table} \
                 WHERE k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (k, c)"
            );
            self.query(0, view, One).await?;
            let text =
                format!("ALTER TABLE ks.{table} WITH consistency = {{'min_write_level': 'ALL'}}");
            self.query(0, text, One).await?;
            self.start(0).await?;
        }
        let lists = self.list_pair(|replicas| replicas.contains(&LAGGING_NODE))?;
        self.leave_open(0, &[lists], false).await?;
        self.0.crash(LAGGING_NODE);
        // The steps that were sent while the replica was up must have timed out.
        self.sleep(5 * MOMENT).await;
        self.resume_finishes();
        self.sleep(MOMENT).await;
        for list in lists {
            let table = TABLES.get(list.table).unwrap_or(&PAIRS);
            let text = format!("SELECT l FROM ks.{table} WHERE k = {}", list.partition);
            if self.query(0, text, Serial).await? == 0 {
                return Ok(1);
            }
        }
        self.start(LAGGING_NODE).await?;
        self.check_transactions().await
    }

    /// The partitions must accept transactions again as soon as the clock is corrected.
    pub(in crate::scenarios) async fn recovery_meets_wrong_clocks(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        let pairs = self.list_pairs(4, |replicas| replicas.starts_with(&[0, 1]));
        self.leave_open(0, &pairs, false).await?;
        let nodes: Vec<NodeIndex> = (0..NODES).collect();
        (0..NODES).for_each(|node| self.0.crash(node));
        self.resume_finishes();
        let wrong = (self.0.plan().seed % 2) as NodeIndex;
        self.0.set_clock_ahead(wrong, 4);
        (0..2).for_each(|node| self.0.start(node, false));
        self.sleep(5 * MOMENT).await;
        self.0.crash(wrong);
        self.end_faults(&nodes).await?;
        for lists in &pairs {
            self.client(0).run(&ListRequest::appending(lists)).await;
        }
        self.check_transactions().await
    }

    /// Locks and records are copied to a joining node, and later from a leaving one, before they are finished.
    pub(in crate::scenarios) async fn records_outlast_movements(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        self.leave_open(0, &self.list_pairs(8, |_| true), false)
            .await?;
        self.add_node().await?;
        remove_node(&self.0, 0, LAGGING_NODE, false).await;
        self.sleep(MOMENT).await;
        until(
            &self.0,
            CLIENT_TIMEOUT,
            "the node does not leave",
            check_converged,
        )
        .await?;
        if !self.0.has_left(LAGGING_NODE) {
            return Err("the decommission was refused".to_owned());
        }
        // Only the disks may remember the transactions.
        for node in self.0.members() {
            self.0.restart_if_running(node);
        }
        self.resume_finishes();
        self.start(0).await?;
        self.check_transactions().await
    }

    /// One replica keeps transaction state that the others have purged, and all keep an old lock. Transactions then run
    /// while a new node copies from either kind of replica.
    pub(in crate::scenarios) async fn replicas_purge_apart(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        let is_on_lagging_node = |replicas: &[NodeIndex]| replicas.contains(&LAGGING_NODE);
        let finished @ [purged, _] = self.list_pair(is_on_lagging_node)?;
        self.client(0).run(&ListRequest::appending(&finished)).await;
        self.under_load(self.clients(LOAD, 0..NODES), self.sleep(MOMENT))
            .await;
        let open = self.list_pair(|replicas| !is_on_lagging_node(replicas))?;
        self.leave_open(0, &[open], false).await?;
        self.repair_after_attempts_expire().await?;
        self.0.crash(LAGGING_NODE);
        self.sleep(GRACE + MOMENT).await;
        let holders = self.holders_of_state(purged)?;
        if holders != [LAGGING_NODE] {
            return Err(format!("the nodes {holders:?} have kept the old state"));
        }
        self.resume_finishes();
        let script = async {
            self.0.start(LAGGING_NODE, false);
            for request in [
                ListRequest::reading(&finished),
                ListRequest::appending(&finished),
            ] {
                self.client(1).run(&request).await;
            }
            self.start(LAGGING_NODE).await?;
            self.add_node().await
        };
        let load = TransactionPlan {
            think_time: 5 * LOAD.think_time,
            ..LOAD
        };
        self.under_load(self.clients(load, 0..LAGGING_NODE), script)
            .await?;
        self.check_transactions().await
    }

    /// Restores a snapshot and a backup that were taken under load, and a time at which transactions were open.
    pub(in crate::scenarios) async fn restores_meet_transactions(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        let admin = Admin(&self.0, 0);
        let now = || self.0.executor().now_micros();
        admin.init_repository().await?;
        admin.start_archive().await?;
        let script = async {
            self.sleep(MOMENT / 10).await;
            let began = now();
            admin.create_snapshot("loaded".to_owned()).await?;
            let snapshot_period = (began, now());
            self.sleep(MOMENT / 10).await;
            let began = now();
            let (_, backup) = admin.start_backup().await?;
            wait_for_jobs(&self.0).await?;
            Ok::<_, String>((snapshot_period, backup, (began, now())))
        };
        let load = TransactionPlan {
            think_time: LOAD.think_time / 10,
            ..LOAD
        };
        let (snapshot_period, backup, backup_period) = self
            .under_load(self.clients(load, 0..NODES), script)
            .await?;
        // This backup reads its rows while the live tables have half of each open transaction.
        let began = now();
        let (job, paused_backup) = admin.start_backup().await?;
        admin.pause_job(job, true).await?;
        let paused_period = (began, now());
        self.sleep(MOMENT).await;
        self.leave_open(0, &self.list_pairs(3, |_| true), false)
            .await?;
        admin.pause_job(job, false).await?;
        wait_for_jobs(&self.0).await?;
        self.sleep(5 * MOMENT).await;
        let secs = wall_secs(&self.0);
        self.sleep(MOMENT).await;
        self.resume_finishes();
        contents::wait_until_unlocked(&self.0).await?;
        let restores = [
            (Source::Snapshot("loaded".to_owned()), snapshot_period),
            (Source::Backup(backup.clone()), backup_period),
            (Source::Backup(paused_backup), paused_period),
            (
                Source::PointInTime(backup, secs),
                point_in_time_period(secs),
            ),
        ];
        for (number, (source, period)) in restores.into_iter().enumerate() {
            let keyspace = format!("restored{number}");
            admin.start_restore(&source, &keyspace).await?;
            wait_for_jobs(&self.0).await?;
            contents::record_restored(&self.0, LAGGING_NODE, &keyspace, &source, period).await?;
        }
        self.check_transactions().await
    }

    /// Commits a transaction for each secondary and primary, and stalls the secondary's rounds from that moment until
    /// [`Self::resume_finishes`]. With `inserts_pair`, the primary is a partition of the truncated table.
    pub(super) async fn leave_open(
        &self,
        coordinator: NodeIndex,
        transactions: &[[RowKey; 2]],
        inserts_pair: bool,
    ) -> Result<(), String> {
        let mut partitions = Vec::new();
        for [secondary, primary] in transactions {
            partitions.push((self.instance_of(*secondary)?, self.instance_of(*primary)?));
        }
        let mut stalled = Vec::new();
        self.0
            .network()
            .drop_if(move |_, _, request| match lwt_message(request) {
                Some(Message::Prepare(prepare)) => stalled.contains(&prepare.instance),
                Some(Message::Propose(propose)) => {
                    let committing =
                        partitions.extract_if(.., |(_, primary)| *primary == propose.instance);
                    stalled.extend(committing.map(|(secondary, _)| secondary));
                    // The proposal of a Lock may still be on its way, but has no rows.
                    stalled.contains(&propose.instance)
                        && Mutation::decode(propose.mutation)
                            .is_ok_and(|mutation| mutation.entries.len() > 1)
                }
                _ => false,
            });
        let runs = transactions.iter().map(async |lists @ [secondary, _]| {
            let appends = if inserts_pair {
                vec![*secondary]
            } else {
                lists.to_vec()
            };
            // Clients that are created at different times draw different idempotency keys.
            self.sleep(Duration::from_micros(secondary.partition as u64 % 1_000))
                .await;
            self.client(coordinator)
                .run(&ListRequest {
                    appends,
                    inserts_pair,
                    ..ListRequest::default()
                })
                .await
        });
        join_all(runs).await;
        for [secondary, _] in transactions {
            let instance = self.instance_of(*secondary)?;
            let mut states = self
                .0
                .indices()
                .flat_map(|node| contents::stored_states(&self.0, node, instance.table));
            if !states.any(|(key, state)| key == instance.key && state.lock.is_some()) {
                return Err(format!("{secondary:?} is not locked"));
            }
        }
        Ok(())
    }

    pub(super) fn resume_finishes(&self) {
        self.0.network().drop_if(|_, _, _| false);
    }
}
