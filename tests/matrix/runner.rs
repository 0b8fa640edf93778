//! Runs cells under a condition on one cluster, and records their histories.
//!
//! All cells pass through each phase together: the set-up, the attempts while the condition holds, the observation of
//! the replicas, and the observation of the result after the condition has ended.

use crate::cell::Cell;
use crate::condition::{Condition, is_healthy};
use crate::history::{Exchange, History};
use crate::operation::{Repetition, Schedule, Seen, Step};
use crate::outcome::Outcome;
use crate::queries::{execute, read};
use crate::request::Attempt;
use crate::site::{KEYSPACE, STATE_TIMEOUT, Site};
use anyhow::{Context, ensure};
use futures_util::future::{Either, select, try_join_all};
use quorate_tests::proto::Consistency;
use quorate_tests::until;
use std::cell::RefCell;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// The time after which an action is assumed to wait for a timeout, and lets another start.
const STALL: Duration = Duration::from_millis(250);
/// The time for which the next action waits for a movement that the condition may hold up.
const MOVEMENT_WAIT: Duration = Duration::from_secs(2);
/// The 100-nanosecond intervals between the epochs of time UUIDs and of Unix.
const UUID_EPOCH_TICKS: u64 = 0x01b2_1dd2_1381_4000;

struct Run<'a> {
    site: &'a Site,
    cell: &'a Cell,
    history: RefCell<History>,
}

/// Returns the history of each cell.
pub(crate) async fn run(
    site: &Site,
    conditions: &[Condition],
    cells: &[Cell],
) -> anyhow::Result<Vec<History>> {
    let is_healthy = is_healthy(conditions);
    let runs: Vec<Run<'_>> = cells
        .iter()
        .map(|cell| Run::new(site, cell, is_healthy))
        .collect();
    let runs: Vec<&Run<'_>> = runs.iter().collect();

    let started_at = Instant::now();
    set_up(site, &runs).await?;
    for condition in conditions {
        (condition.begin)(site).await?;
    }
    attempt(site, &runs, site.plan.coordinator).await?;
    for condition in conditions {
        (condition.after_attempts)(site).await?;
    }
    if let Some(retry) = site.plan.retry {
        if retry.follows_overwrite {
            for_each(&runs, 8, None, |run| Box::pin(run.overwrite())).await?;
        }
        attempt(site, &runs, retry.coordinator).await?;
    }
    for run in &runs {
        run.history.borrow_mut().is_late = started_at.elapsed() >= site.plan.lifetime;
    }
    site.memo.forget_reads();
    for_each(&runs, 4, None, |run| Box::pin(run.observe_replicas())).await?;

    for condition in conditions {
        (condition.end)(site).await?;
    }
    site.heal().await?;
    for_each(&runs, 1, None, |run| {
        run.cell.operation.clean_up(run.site, run.cell)
    })
    .await?;
    site.wait_until_quiet().await?;
    observe_results(site, &runs).await?;
    Ok(runs.iter().map(|run| run.history.take()).collect())
}

async fn set_up(site: &Site, runs: &[&Run<'_>]) -> anyhow::Result<()> {
    // The first login to a node hashes the password, and logins that wait for it can be refused.
    for node in site.live_nodes() {
        read(site, node, Consistency::One, "SELECT key FROM system.local").await?;
    }
    let replication = site.plan.replication();
    execute(
        site,
        &format!("CREATE KEYSPACE IF NOT EXISTS {KEYSPACE} WITH replication = {replication}"),
    )
    .await?;
    let concurrent = scheduled(runs, &[Schedule::Concurrent]);
    for_each(&concurrent, 16, None, |run| {
        run.cell.operation.set_up(run.site, run.cell)
    })
    .await?;
    for_each(&concurrent, 1, None, |run| {
        run.cell.operation.finish_set_up(run.site, run.cell)
    })
    .await?;
    // These come last, because their tables make each range movement more costly.
    for run in scheduled(
        runs,
        &[Schedule::Metadata, Schedule::Alone, Schedule::OwnCluster],
    ) {
        let operation = &run.cell.operation;
        operation
            .set_up(site, run.cell)
            .await
            .with_context(|| run.cell.name())?;
        operation
            .finish_set_up(site, run.cell)
            .await
            .with_context(|| run.cell.name())?;
    }
    // A cell that has its own cluster may prepare a fault for its action.
    if scheduled(runs, &[Schedule::OwnCluster]).is_empty() {
        site.wait_until_quiet().await?;
    }
    Ok(())
}

fn scheduled<'a>(runs: &[&'a Run<'a>], schedules: &[Schedule]) -> Vec<&'a Run<'a>> {
    runs.iter()
        .copied()
        .filter(|run| schedules.contains(&run.cell.operation.profile().schedule))
        .collect()
}

/// Makes one attempt of each cell through a node.
async fn attempt(site: &Site, runs: &[&Run<'_>], coordinator: u8) -> anyhow::Result<()> {
    let concurrent = scheduled(runs, &[Schedule::Concurrent]);
    for_each(&concurrent, site.plan.concurrency, Some(STALL), |run| {
        Box::pin(run.act(coordinator))
    })
    .await?;
    let metadata = scheduled(runs, &[Schedule::Metadata]);
    for_each(&metadata, 1, Some(STALL), |run| {
        Box::pin(run.act(coordinator))
    })
    .await?;
    let apart = scheduled(runs, &[Schedule::OwnCluster]);
    for_each(&apart, 1, None, |run| Box::pin(run.act(coordinator))).await?;
    let mut may_start_late = false;
    for run in scheduled(runs, &[Schedule::Alone]) {
        let was_moving = site.is_moving().await?;
        // A movement of an earlier action is a valid reason for a refusal, even if that action timed out.
        run.history.borrow_mut().is_healthy &= !was_moving && !may_start_late;
        run.act(coordinator)
            .await
            .with_context(|| run.cell.name())?;
        may_start_late |= run.history.borrow().has_outcome(Outcome::Unknown);
        if !was_moving {
            let wait = if run.history.borrow().is_healthy {
                STATE_TIMEOUT
            } else {
                MOVEMENT_WAIT
            };
            // The condition may hold the movement up. The cell's observation then reports pending work.
            let _ = until("the movement has ended", wait, async || {
                ensure!(!site.is_moving().await?);
                Ok(())
            })
            .await;
        }
    }
    Ok(())
}

/// Observes the results, until no deferred work is pending or its time is up.
async fn observe_results(site: &Site, runs: &[&Run<'_>]) -> anyhow::Result<()> {
    let started_at = Instant::now();
    let mut pending = runs.to_vec();
    loop {
        site.memo.forget_reads();
        for_each(&pending, 4, None, |run| Box::pin(run.observe_result())).await?;
        pending.retain(|run| {
            run.history
                .borrow()
                .result
                .iter()
                .any(|sighting| sighting.seen == Seen::Pending)
        });
        if pending.is_empty() || started_at.elapsed() > STATE_TIMEOUT {
            return Ok(());
        }
        // A round reads whole tables, so the pause grows.
        tokio::time::sleep(STALL + started_at.elapsed() / 4).await;
    }
}

/// Runs a step of each cell, `concurrency` at a time. A step that takes longer than `stall` no longer counts, so that
/// timeouts overlap although the nodes are not flooded.
async fn for_each<'a>(
    runs: &[&'a Run<'a>],
    concurrency: usize,
    stall: Option<Duration>,
    step: impl Fn(&'a Run<'a>) -> Step<'a>,
) -> anyhow::Result<()> {
    let permits = Semaphore::new(concurrency);
    let steps = runs.iter().map(async |run| {
        let permit = permits.acquire().await?;
        let stalled = pin!(tokio::time::sleep(stall.unwrap_or(Duration::MAX)));
        let result = match select(step(run), stalled).await {
            Either::Left((result, _)) => result,
            Either::Right(((), rest)) => {
                drop(permit);
                rest.await
            }
        };
        result.with_context(|| run.cell.name())
    });
    try_join_all(steps).await.map(drop)
}

impl<'a> Run<'a> {
    fn new(site: &'a Site, cell: &'a Cell, is_healthy: bool) -> Self {
        let history = History {
            profile: cell.operation.profile(),
            level: cell.level,
            is_healthy,
            datacenters: (1..).zip(site.plan.datacenters.iter().copied()).collect(),
            ..History::default()
        };
        Self {
            site,
            cell,
            history: RefCell::new(history),
        }
    }

    async fn act(&self, coordinator: u8) -> anyhow::Result<()> {
        let first = self
            .history
            .borrow()
            .exchanges
            .first()
            .map(|exchange| exchange.attempt.clone());
        let attempt = Attempt {
            coordinator,
            ..first.unwrap_or_else(|| self.new_attempt())
        };
        let is_twice = self.cell.operation.profile().repetition == Repetition::Twice;
        for _ in 0..=usize::from(is_twice) {
            let live_nodes = self.site.live_nodes().into_iter().collect();
            let reply = self
                .cell
                .operation
                .act(self.site, self.cell, &attempt)
                .await?;
            let addresses = reply.receipt.acknowledged.iter();
            let acknowledged = addresses
                .map(|address| {
                    self.site
                        .node_at(address)
                        .with_context(|| format!("no node is at {address}"))
                })
                .collect::<anyhow::Result<_>>()?;
            let exchange = Exchange {
                attempt: attempt.clone(),
                live_nodes,
                reply,
                acknowledged,
            };
            self.history.borrow_mut().exchanges.push(exchange);
        }
        Ok(())
    }

    fn new_attempt(&self) -> Attempt {
        let has_key = self.site.plan.retry.is_some_and(|retry| retry.has_key);
        let ticks = self.site.now_micros() as u64 * 10 + UUID_EPOCH_TICKS;
        let key = uuid::Builder::from_gregorian_timestamp(ticks, 0, &[1; 6]).into_uuid();
        Attempt {
            coordinator: self.site.plan.coordinator,
            timestamp: self.site.timestamp(),
            key: has_key.then_some(key.into_bytes()),
        }
    }

    async fn overwrite(&self) -> anyhow::Result<()> {
        let outcome = self
            .history
            .borrow()
            .exchanges
            .last()
            .map(|exchange| exchange.reply.outcome);
        if outcome == Some(Outcome::Done) {
            let is_overwritten = self.cell.operation.overwrite(self.site, self.cell).await?;
            self.history.borrow_mut().is_overwritten = is_overwritten;
        }
        Ok(())
    }

    async fn observe_replicas(&self) -> anyhow::Result<()> {
        for node in self.site.live_nodes() {
            let parts = self
                .cell
                .operation
                .observe_replica(self.site, self.cell, node)
                .await?;
            self.history.borrow_mut().replicas.insert(node, parts);
        }
        Ok(())
    }

    async fn observe_result(&self) -> anyhow::Result<()> {
        let result = self
            .cell
            .operation
            .observe_result(self.site, self.cell)
            .await?;
        self.history.borrow_mut().result = result;
        Ok(())
    }
}
