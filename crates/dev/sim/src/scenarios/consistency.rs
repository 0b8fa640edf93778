//! Scripted scenarios for replica lag, bounded reads, sessions and quorum sizes. Every node is a replica, and a write
//! usually reaches only its coordinator. The result is the number of false claims that the receipt checker finds.

use super::{
    CLIENT_TIMEOUT, GRACE, LAGGING_NODE, MOMENT, NODES, REQUEST_TIMEOUT, ROWS, Scenario,
    ScenarioRunner,
};
use crate::cluster::Cluster;
use crate::cluster::convergence::{check_converged, until};
use crate::disk_profile::DiskProfile;
use crate::history::{Register, Stamp};
use crate::plan::{NodeIndex, Plan, TunedPlan};
use crate::workload::call::Call;
use crate::workload::tuned::{KEYSPACE, Session, cell, delivery, operator, select, update};
use crate::workload::{Answer, summary};
use futures_util::future::join;
use quorate_internode::{ForwardStep, PeerRequest};
use quorate_lag::{LagRequest, Wire};
use quorate_request::Options;
use quorate_types::ConsistencyLevel::{self, EachQuorum, One, Quorum, Serial, Two};
use quorate_types::sync::lock;
use quorate_types::{Token, TokenRange};
use std::time::Duration;

const CELL: Register = cell(0, 0);
/// Long enough for a message to arrive, and too short for a node to be marked down.
const INSTANT: Duration = Duration::from_millis(200);

impl Scenario {
    /// Adapts the common plan to a scenario of this module.
    pub(super) fn with_tuning(self, plan: Plan) -> Plan {
        let mut plan = Plan {
            // In a datacenter of its own, a new node gains no range, and so needs no other node's help.
            datacenters: if self == Self::CoordinatorIsUnknown {
                NODES + 1
            } else if self == Self::ForwardedCopyIsLost {
                2
            } else {
                1
            },
            hint_window: if self == Self::HintIsUndelivered {
                GRACE
            } else {
                Duration::ZERO
            },
            periodic_sync: self == Self::HolderLosesPower,
            gc_grace: Duration::from_hours(240),
            sweep_interval: Duration::from_hours(1),
            gossip_interval: Duration::from_secs(1),
            barrier_interval: Duration::from_secs(1),
            barrier_interval_min: Duration::from_millis(500),
            ..plan
        };
        plan.tuned = Some(TunedPlan {
            replication: plan.replication_on_every_node(),
            ..TunedPlan::default()
        });
        plan
    }
}

const fn is_write(request: &PeerRequest) -> bool {
    matches!(
        request,
        PeerRequest::Mutate(_) | PeerRequest::MutateChecked(_)
    )
}

fn is_copy(request: &PeerRequest) -> bool {
    matches!(request, PeerRequest::Forward(forward) if matches!(forward.step, ForwardStep::Copy(_)))
}

const fn is_repair(request: &PeerRequest) -> bool {
    matches!(request, PeerRequest::Compare(_) | PeerRequest::Range { .. })
}

fn options(level: ConsistencyLevel) -> Options {
    Options {
        consistency: Some(level),
        receipt: true,
        ..Options::default()
    }
}

fn write(cell: Register, value: i64, level: ConsistencyLevel) -> Call {
    Call::write(
        vec![update(cell, value)],
        Stamp {
            low: 0,
            high: i64::MAX,
        },
        options(level),
    )
}

fn read(cell: Register, level: ConsistencyLevel) -> Call {
    Call::read(select(cell), options(level))
}

fn bounded_read(bound: Duration) -> Call {
    let mut call = Call::read(
        select(CELL),
        Options {
            max_staleness: Some(bound),
            ..options(One)
        },
    );
    call.timeout = CLIENT_TIMEOUT;
    call
}

fn succeeded(answer: &Answer) -> Result<(), String> {
    match answer {
        Ok(Ok(_)) => Ok(()),
        _ => Err(format!("a request ended as {}", summary(answer))),
    }
}

impl ScenarioRunner {
    pub(super) async fn write_outlasts_answer(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.write_to_one_replica().await?;
        self.sleep(2 * MOMENT).await;
        self.send(LAGGING_NODE, bounded_read(MOMENT)).await?;
        Ok(self.false_claims())
    }

    pub(super) async fn forwarded_copy_is_lost(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        for value in 1..=2 {
            self.send(0, write(CELL, value, EachQuorum)).await?;
            self.sleep(2 * MOMENT).await;
            for node in 0..NODES {
                self.send(node, bounded_read(MOMENT)).await?;
            }
            self.0.network().hold_back(|_, request| is_copy(request));
        }
        match self.false_claims() {
            0 => self.release().map(|()| 0),
            claims => Ok(claims),
        }
    }

    /// Also counts the staleness samples in which the hinted replicas are not stale forever.
    pub(super) async fn hint_is_undelivered(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.0.network().drop_if(|_, _, request| {
            is_write(request) || matches!(request, PeerRequest::Hint { .. })
        });
        self.send(0, write(CELL, 1, One)).await?;
        self.sleep(REQUEST_TIMEOUT + 2 * MOMENT).await;
        let (table, _) = lock(self.0.receipts())
            .copies
            .locate(CELL)
            .ok_or("no table")?;
        let collected = self.0.request(0, CLIENT_TIMEOUT, |node| async move {
            node.consistency()
                .collect(&[table], CLIENT_TIMEOUT)
                .await
                .ok()
        });
        let collected = collected
            .await
            .ok()
            .flatten()
            .ok_or("the samples were not collected")?;
        let samples = collected.tables.values().flat_map(|table| &table.writes);
        let never = samples
            .flat_map(|sample| &sample.replies)
            .filter(|(_, took)| *took == quorate_predict::NEVER);
        Ok(self.false_claims() + never.count().abs_diff(NODES - 1))
    }

    pub(super) async fn barrier_reply_is_late(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.0.network().hold_back(|from, request| {
            from == LAGGING_NODE && matches!(request, PeerRequest::Lag(_))
        });
        self.sleep(MOMENT).await;
        self.0.pause(LAGGING_NODE);
        self.release()?;
        self.sleep(INSTANT).await;
        self.write_to_one_replica().await?;
        self.sleep(INSTANT).await;
        self.0.resume(LAGGING_NODE);
        self.sleep(MOMENT).await;
        Ok(self.false_claims())
    }

    pub(super) async fn coordinator_forgets_write(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.write_to_one_replica().await?;
        self.0.crash(0);
        self.start(0).await?;
        self.sleep(2 * MOMENT).await;
        delivery::check_all_lags(&self.0);
        delivery::verify(&self.0, 1, false, REQUEST_TIMEOUT).await?;
        self.0.network().drop_if(|_, _, _| false);
        delivery::verify(&self.0, 1, true, REQUEST_TIMEOUT).await?;
        operator::check_recovery(&self.0).await?;
        Ok(self.false_claims())
    }

    pub(super) async fn coordinator_is_unknown(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.0.network().drop_if(|from, to, request| {
            (from == LAGGING_NODE || to == LAGGING_NODE)
                && (is_write(request)
                    || matches!(
                        request,
                        PeerRequest::Metadata(_) | PeerRequest::MetadataSnapshot
                    ))
        });
        self.0.start(NODES, false);
        let serves = |cluster: &Cluster| {
            let serves = cluster.node(NODES).is_some_and(|node| node.is_serving());
            serves
                .then_some(())
                .ok_or_else(|| "it does not serve".to_owned())
        };
        until(&self.0, CLIENT_TIMEOUT, "the node does not join", serves).await?;
        self.sleep(MOMENT).await;
        self.send(NODES, write(CELL, 1, One)).await?;
        self.sleep(2 * MOMENT).await;
        Ok(self.false_claims())
    }

    pub(super) async fn gap_opens_during_repair(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.0
            .network()
            .drop_if(|_, to, request| to == LAGGING_NODE && is_write(request));
        self.lose_write(1).await?;
        let closes_gap = |_, request: &PeerRequest| matches!(request, PeerRequest::Lag(bytes) if matches!(LagRequest::decode(bytes), Some(LagRequest::Close(..))));
        let repaired = async { self.repair_table(0, KEYSPACE, "rows").await.map(|()| 0) };
        self.outlast(closes_gap, repaired, self.lose_write(2))
            .await?;
        Ok(self.false_claims())
    }

    pub(super) async fn write_arrives_during_read(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.0.network().hold_back(|_, request| is_write(request));
        self.send(0, write(CELL, 1, One)).await?;
        self.sleep(2 * MOMENT).await;
        for node in 0..NODES {
            self.0.set_disk_profile(
                node,
                DiskProfile {
                    reply_delay: 5 * MOMENT,
                    ..DiskProfile::HEALTHY
                },
            );
        }
        let arrival = async {
            self.sleep(INSTANT).await;
            self.release()
        };
        let (answered, arrived) = join(self.send(LAGGING_NODE, bounded_read(GRACE)), arrival).await;
        answered.and(arrived).map(|()| self.false_claims())
    }

    pub(super) async fn write_precedes_minimum(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.write_to_one_replica().await?;
        self.alter("'min_write_level': 'QUORUM'").await?;
        until(
            &self.0,
            CLIENT_TIMEOUT,
            "the change does not end",
            check_converged,
        )
        .await?;
        self.take_down(0).await;
        self.send(LAGGING_NODE, bounded_read(MOMENT)).await?;
        Ok(self.false_claims())
    }

    /// Also counts the reads that miss their bound beyond the error budget.
    pub(super) async fn budget_runs_out(&self) -> Result<usize, String> {
        self.create_tuned("'max_staleness': '2s', 'target_latency': '5ms', 'staleness_slo': '75%'")
            .await?;
        for _ in 0..ROWS {
            self.send(0, read(CELL, One)).await?;
        }
        self.take_down(LAGGING_NODE).await;
        // No read can prove its bound now.
        let mut missed = 0_usize;
        for _ in 0..ROWS {
            missed += usize::from(self.send(0, read(CELL, One)).await.is_ok());
        }
        if missed == 0 {
            return Err("no read used the budget".to_owned());
        }
        Ok(self.false_claims() + missed.saturating_sub((ROWS + missed) / 4))
    }

    pub(super) async fn session_reads_slices(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.0.network().drop_if(|_, _, request| is_write(request));
        // All replicas agree on the empty row, but only node 0 has the other one.
        let calls = [
            (0, write(CELL, 1, One)),
            (1, read(cell(0, 1), ConsistencyLevel::All)),
            (1, read(CELL, One)),
        ];
        let mut session = Session::new(self.0.plan().seed);
        for (node, call) in calls {
            succeeded(&session.send(&self.0, node, call).await)?;
        }
        Ok(self.false_claims())
    }

    pub(super) async fn holder_loses_power(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.0
            .network()
            .drop_if(|_, to, request| to > 1 && is_write(request) || is_repair(request));
        let mut session = Session::new(self.0.plan().seed);
        succeeded(&session.send(&self.0, 0, write(CELL, 1, Two)).await)?;
        self.0.crash(0);
        self.start(0).await?;
        succeeded(&session.send(&self.0, 0, read(CELL, One)).await)?;
        Ok(self.false_claims())
    }

    pub(super) async fn write_quorum_is_one(&self) -> Result<usize, String> {
        self.create_tuned(&format!("'read_quorum': {NODES}"))
            .await?;
        self.0.network().drop_if(|_, _, request| is_write(request));
        for key in 0..ROWS {
            self.send(key % NODES, write(cell(key as i64, 0), key as i64, Quorum))
                .await?;
        }
        // A serial read repairs its replicas with ordinary writes.
        self.0.network().drop_if(|_, _, _| false);
        for key in 0..ROWS / 2 {
            self.send(0, read(cell(key as i64, 0), Serial)).await?;
        }
        self.alter("'read_quorum': 1").await?;
        until(
            &self.0,
            CLIENT_TIMEOUT,
            "the change does not end",
            check_converged,
        )
        .await?;
        for key in 0..ROWS {
            self.send(0, read(cell(key as i64, 0), Quorum)).await?;
        }
        Ok(self.false_claims())
    }

    /// Also counts the row if it is lost, which the receipt checker would excuse.
    pub(super) async fn only_holder_is_corrupt(&self) -> Result<usize, String> {
        self.create_tuned(&format!("'read_quorum': {NODES}"))
            .await?;
        self.write_to_one_replica().await?;
        self.0.network().drop_if(|_, _, _| false);
        // The row is readable but will be discarded, so only the handover can save it.
        let disk = self.0.disk(0).ok_or("node 0 has no disk")?;
        lock(&disk).loses_whole_tables = true;
        self.0.corrupt_table(0, 0, TokenRange::only(Token::MAX));
        until(
            &self.0,
            CLIENT_TIMEOUT,
            "the table is not rebuilt",
            check_converged,
        )
        .await?;
        self.sleep(REQUEST_TIMEOUT).await;
        let rows = self.query(1, select(CELL).text, Quorum).await?;
        Ok(self.false_claims() + rows.abs_diff(1))
    }

    pub(super) async fn write_during_quorum_change(&self) -> Result<usize, String> {
        self.create_tuned(&format!("'read_quorum': {NODES}"))
            .await?;
        self.0
            .network()
            .drop_if(|_, _, request| is_write(request) || is_repair(request));
        self.alter("'read_quorum': 1").await?;
        self.send(0, write(CELL, 1, One)).await?;
        Ok(self.false_claims())
    }

    /// Returns the number of violations that the product's offline checker finds.
    pub(super) async fn history_is_checked_offline(&self) -> Result<usize, String> {
        self.create_tuned("").await?;
        self.send(0, write(CELL, 1, Quorum)).await?;
        self.take_down(0).await;
        self.send(LAGGING_NODE, read(CELL, Quorum)).await?;
        let report = lock(self.0.receipts()).offline_report(|_| true);
        if report.ok + report.violations != 1
            || (report.violations == 0) != (self.false_claims() == 0)
        {
            return Err(format!("the checkers disagree: {report:?}"));
        }
        Ok(report.violations as usize)
    }

    /// Starts the nodes and creates the tuned tables, with these entries in their option `consistency`.
    async fn create_tuned(&self, entries: &str) -> Result<(), String> {
        (1..NODES).for_each(|node| self.0.start(node, false));
        self.start(0).await?;
        let tuned = self.0.plan().tuned.clone().unwrap_or_default();
        operator::create(&self.0, &tuned, &format!("consistency = {{{entries}}}")).await?;
        self.sleep(2 * MOMENT).await;
        Ok(())
    }

    async fn alter(&self, entries: &str) -> Result<usize, String> {
        self.query(
            0,
            format!("ALTER TABLE tuned.rows WITH consistency = {{{entries}}}"),
            One,
        )
        .await
    }

    async fn send(&self, node: NodeIndex, call: Call) -> Result<(), String> {
        succeeded(&call.send(&self.0, node).await.0)
    }

    async fn write_to_one_replica(&self) -> Result<(), String> {
        self.0.network().drop_if(|_, _, request| is_write(request));
        self.send(0, write(CELL, 1, One)).await
    }

    /// Writes a value, and waits until the coordinator has given up on the replicas that it did not reach.
    async fn lose_write(&self, value: i64) -> Result<(), String> {
        self.send(0, write(CELL, value, Quorum)).await?;
        self.sleep(REQUEST_TIMEOUT + MOMENT).await;
        Ok(())
    }

    /// Crashes a node, and waits until the others have noticed.
    async fn take_down(&self, node: NodeIndex) {
        self.0.crash(node);
        self.sleep(REQUEST_TIMEOUT).await;
    }

    /// Checks every replica's lag, and returns the number of all violations. The trace has their descriptions.
    fn false_claims(&self) -> usize {
        delivery::check_all_lags(&self.0);
        let violations = lock(self.0.receipts()).finish();
        for violation in &violations {
            self.0
                .executor()
                .note(format_args!("violation: {violation}"));
        }
        violations.len()
    }
}
