//! Scenarios in which a step of a transaction is delayed on its way from the coordinator to a partition's leader.

use super::{LOAD, lwt_message};
use crate::history::transactions::{RowKey, TransactionOutcome};
use crate::plan::NodeIndex;
use crate::scenarios::outages::Fault;
use crate::scenarios::{GRACE, LAGGING_NODE, MOMENT, NODES, ScenarioRunner};
use crate::workload::transactions::{ListRequest, TABLES, contents};
use futures_util::future::join;
use quorate_data::paxos_state::{ATTEMPT_AGE_MAX_MICROS, Message, Step};
use quorate_types::sync::lock;
use std::time::Duration;

/// The coordinator. It is not a replica of the primary, so its requests pass through the network.
const COORDINATOR: NodeIndex = LAGGING_NODE;
/// The longest time for which a dead coordinator may block a partition.
const BLOCKED_MAX: Duration = Duration::from_secs(1);

/// The step that is delayed.
#[derive(Debug, Clone, Copy)]
enum Delayed {
    Commit,
    Finish,
}

fn excludes_coordinator(replicas: &[NodeIndex]) -> bool {
    !replicas.contains(&COORDINATOR)
}

impl ScenarioRunner {
    /// The coordinator crashes, hangs or falls silent while it holds a lock, before or after the commit. Its delayed
    /// request arrives after another transaction has used the partition. Then it survives a Commit without an answer.
    pub(in crate::scenarios) async fn coordinator_dies(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        for fault in [Fault::Crash, Fault::Pause, Fault::Mute] {
            for step in [Delayed::Commit, Delayed::Finish] {
                let lists @ [secondary, _] = self.list_pair(excludes_coordinator)?;
                let script = async {
                    self.prepare_fault(COORDINATOR, fault, 0).begin(&self.0);
                    let began = self.0.executor().now_micros();
                    let has_succeeded = self
                        .client(0)
                        .run(&ListRequest::appending(&[secondary]))
                        .await;
                    let blocked = Duration::from_micros(self.0.executor().now_micros() - began);
                    self.0.executor().note(format_args!(
                        "{fault:?} before {step:?} blocks for {blocked:?}"
                    ));
                    if !has_succeeded || blocked >= BLOCKED_MAX {
                        self.0.record_failure(format!(
                            "{fault:?} before {step:?} blocks a partition for {blocked:?}"
                        ));
                    }
                    self.0.network().heal();
                    self.release()?;
                    self.sleep(MOMENT / 10).await;
                    self.client(1).run(&ListRequest::reading(&lists)).await;
                    self.end_faults(&[COORDINATOR]).await
                };
                self.with_delayed(step, lists, script).await?;
            }
        }
        self.commit_arrives_after_unlock().await?;
        self.commit_stays_undecided().await?;
        self.check_transactions().await
    }

    /// The coordinator gets no answer to its Commit, which arrives as soon as the lock has been released.
    async fn commit_arrives_after_unlock(&self) -> Result<(), String> {
        let is_locked = || {
            let mut nodes = self.0.indices().filter_map(|index| self.0.node(index));
            nodes.any(|node| !node.consistency().unfinished_partitions().is_empty())
        };
        contents::wait_until_unlocked(&self.0).await?;
        let script = async {
            while is_locked() {
                self.sleep(Duration::from_millis(2)).await;
            }
            self.release()
        };
        self.with_delayed(
            Delayed::Commit,
            self.list_pair(excludes_coordinator)?,
            script,
        )
        .await
    }

    /// Only the primary's leader accepts a Commit, so that a later round must propose its rows and its record again.
    async fn commit_stays_undecided(&self) -> Result<(), String> {
        let lists @ [_, primary] = self.list_pair(excludes_coordinator)?;
        let primary = self.instance_of(primary)?;
        let mut followers = 0..2;
        self.0.network().drop_if(move |_, _, request| {
            matches!(lwt_message(request), Some(Message::Propose(propose)) if propose.instance == primary)
                && followers.next().is_some()
        });
        self.client(COORDINATOR)
            .run(&ListRequest::appending(&lists))
            .await;
        Ok(())
    }

    /// A commit arrives after its attempt was aborted, and the abort bound was purged from every replica.
    pub(in crate::scenarios) async fn commit_outlasts_purge(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        let lists @ [_, primary] = self.list_pair(excludes_coordinator)?;
        self.with_delayed(Delayed::Commit, lists, async { Ok(()) })
            .await?;
        self.sleep(self.0.plan().request_timeout).await;
        contents::wait_until_unlocked(&self.0).await?;
        if self.holders_of_state(primary)?.is_empty() {
            return Err("the primary has no abort bound".to_owned());
        }
        self.repair_after_attempts_expire().await?;
        self.sleep(GRACE + MOMENT).await;
        if let [node, ..] = self.holders_of_state(primary)?[..] {
            return Err(format!("node {node} has not purged the abort bound"));
        }
        self.release()?;
        self.sleep(MOMENT).await;
        self.check_transactions().await
    }

    /// A primary loses its majority, first before a transaction and then between its commit and its Finish.
    pub(in crate::scenarios) async fn primary_loses_majority(&self) -> Result<usize, String> {
        self.create_transactional_cluster().await?;
        // These two are a majority of the primary, and a minority of the secondary.
        let lost = [0, 1];
        let is_lost = |replicas: &[NodeIndex]| lost.iter().all(|node| replicas.contains(node));
        let secondaries = self.list_pairs(8, |replicas| !is_lost(replicas));
        let primaries = self.list_pairs(8, |replicas| {
            is_lost(replicas) && excludes_coordinator(replicas)
        });
        let ([secondary, _], [_, primary]) = secondaries
            .first()
            .zip(primaries.last())
            .ok_or("no such partitions")?;
        let lists = [*secondary, *primary];
        if super::token_of(secondary.partition) > super::token_of(primary.partition) {
            return Err("the partitions are in the wrong order".to_owned());
        }

        for node in lost {
            self.0.crash(node);
        }
        self.sleep(MOMENT).await;
        self.client(COORDINATOR)
            .run(&ListRequest::appending(&lists))
            .await;
        let refused = lock(self.0.history())
            .transactions
            .transactions
            .last()
            .cloned()
            .ok_or("nothing was sent")?;
        let is_unavailable = refused
            .error
            .as_ref()
            .is_some_and(|error| error.contains("Cannot achieve"));
        let is_free = self
            .client(2)
            .run(&ListRequest::appending(&[*secondary]))
            .await;
        if refused.outcome != TransactionOutcome::Aborted || !is_unavailable || !is_free {
            self.0.record_failure(format!(
                "without a majority, {refused:?} was not refused cleanly"
            ));
        }
        self.end_faults(&lost).await?;

        // The secondary's leader may be the coordinator itself, so its rounds are stalled instead of the request.
        self.leave_open(COORDINATOR, &[lists], false).await?;
        self.client(2).run(&ListRequest::reading(&[*primary])).await;
        for node in lost {
            self.0.crash(node);
        }
        for node in [2, COORDINATOR] {
            // No node may remember the write.
            self.0.restart_if_running(node);
        }
        self.resume_finishes();
        self.sleep(5 * MOMENT).await;
        for request in [
            ListRequest::reading(&[*secondary]),
            ListRequest::appending(&[*secondary]),
        ] {
            if self.client(2).run(&request).await {
                self.0.record_failure(format!(
                    "{request:?} has passed a lock that only the primary can resolve"
                ));
            }
        }
        let end = self.end_faults(&lost);
        self.under_load(self.clients(LOAD, 0..NODES), end).await?;
        self.check_transactions().await
    }

    /// Appends to both lists, and runs `meanwhile` as soon as the first request for a step has been held back.
    async fn with_delayed(
        &self,
        delayed: Delayed,
        lists: [RowKey; 2],
        meanwhile: impl Future<Output = Result<(), String>>,
    ) -> Result<(), String> {
        let network = self.0.network();
        let mut is_held = false;
        network.hold_back(move |from, request| {
            let Some(Message::Request(request)) = lwt_message(request) else {
                return false;
            };
            let is_step = matches!(
                (delayed, request.kind.step()),
                (Delayed::Commit, Some(Step::Commit(_)))
                    | (Delayed::Finish, Some(Step::Finish { .. }))
            );
            from == COORDINATOR && is_step && !std::mem::replace(&mut is_held, true)
        });
        let script = async {
            for _ in 0..MOMENT.as_millis() {
                if network.held_back() > 0 {
                    return meanwhile.await;
                }
                self.sleep(Duration::from_millis(1)).await;
            }
            Err(format!("the coordinator sent no {delayed:?}"))
        };
        let mut client = self.client(COORDINATOR);
        join(client.run(&ListRequest::appending(&lists)), script)
            .await
            .1
    }

    /// Waits until the present transaction state is old enough to be purged, and sets a repair watermark.
    pub(super) async fn repair_after_attempts_expire(&self) -> Result<(), String> {
        self.sleep(Duration::from_micros(ATTEMPT_AGE_MAX_MICROS) + GRACE + 5 * MOMENT)
            .await;
        for table in TABLES {
            self.repair_table(0, "ks", table).await?;
        }
        Ok(())
    }

    /// Returns the nodes that store transaction state for the partition of a row.
    pub(super) fn holders_of_state(&self, row: RowKey) -> Result<Vec<NodeIndex>, String> {
        let instance = self.instance_of(row)?;
        let holds = |node: &NodeIndex| {
            contents::stored_states(&self.0, *node, instance.table)
                .iter()
                .any(|(key, _)| *key == instance.key)
        };
        Ok(self.0.indices().filter(holds).collect())
    }
}
