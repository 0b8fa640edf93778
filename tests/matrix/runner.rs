//! Runs cells under a condition on one cluster, and records their histories.
//!
//! All cells pass through each phase together: the set-up, the attempts while the condition holds, the observation of
//! the replicas and of deferred work, and the observation of the result after the condition has ended.

use crate::cell::Cell;
use crate::condition::{Condition, is_healthy};
use crate::exposure;
use crate::history::{Exchange, History};
use crate::operation::{Needs, Repetition, Schedule, Seen, Sighting, Step};
use crate::outcome::Outcome;
use crate::queries::{execute, read};
use crate::request::{Attempt, Mark};
use crate::rules::majority::{Expectation, at_once, expectation};
use crate::site::{KEYSPACE, STATE_TIMEOUT, Site};
use crate::topology::Topology;
use crate::trial::Trial;
use anyhow::{Context, ensure};
use futures_util::future::{Either, select, try_join_all};
use quorate_tests::proto::Consistency;
use quorate_tests::until;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// The time after which an action is assumed to wait for a timeout, and lets another start.
const STALL: Duration = Duration::from_millis(250);
/// The time for which the next action waits for a movement that the condition may hold up.
const MOVEMENT_WAIT: Duration = Duration::from_secs(2);
/// The time after which a user interrupts a program that may wait for the end of the condition.
const SHORT_PATIENCE: Duration = Duration::from_secs(6);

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
    let (alone, others): (Vec<_>, Vec<_>) = runs.iter().partition(|run| run.is_alone());
    // The work of those that ran alone has had its time, unless the condition has changed since.
    let unobserved = alone
        .into_iter()
        .filter(|run: &&Run<'_>| run.history.borrow().work.is_empty());
    observe_work(site, &unobserved.chain(others).collect::<Vec<_>>()).await?;
    let topology = site.topology();
    let epoch = site.epoch(site.any_live_node()?).await?;

    for condition in conditions {
        (condition.end)(site).await?;
    }
    site.heal().await?;
    // The nodes of a cell that has its own cluster may have left, or be waiting for its clean-up.
    let has_returns = !topology.is_whole() && !cells.iter().any(Cell::is_apart);
    if has_returns {
        observe_returns(site, &runs, &topology, epoch).await?;
    }
    for_each(&runs, 1, None, |run| {
        run.cell.operation.clean_up(run.site, run.cell)
    })
    .await?;
    site.wait_until_quiet().await?;
    if has_returns {
        let observe = |run| Box::pin(Run::observe_final_replicas(run)) as Step<'_>;
        observe_until(
            site,
            &runs,
            site.plan.trial.patience(),
            observe,
            History::has_converged,
        )
        .await?;
    }
    let observe = |run| Box::pin(Run::observe_result(run)) as Step<'_>;
    observe_until(site, &runs, STATE_TIMEOUT, observe, |history| {
        let mut result = history.result.iter();
        result.all(|sighting| sighting.seen != Seen::Pending)
    })
    .await?;
    let mut histories: Vec<History> = runs.iter().map(|run| run.history.take()).collect();
    if let Some(grants) = site.plan.grants {
        Box::pin(exposure::collect(site, grants, cells, &mut histories)).await?;
    }
    Ok(histories)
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
    // The nodes would refuse several of the largest writes at once.
    let concurrency = if site.plan.data.is_costly() { 1 } else { 16 };
    for_each(&concurrent, concurrency, None, |run| {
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
    // An action on a costly row is slow because it works, and not because it waits.
    let stall = (!site.plan.data.is_costly()).then_some(STALL);
    for_each(&concurrent, site.plan.concurrency, stall, |run| {
        Box::pin(run.act(coordinator))
    })
    .await?;
    let metadata = scheduled(runs, &[Schedule::Metadata]);
    // Overlapping changes would make each other time out, so they overlap only if they are expected to wait.
    let topology = site.topology();
    let may_wait = !topology.hung.is_empty() || !topology.meets(Needs::Level, None, coordinator);
    let stall = (may_wait && site.plan.trial == Trial::First).then_some(STALL);
    for_each(&metadata, 1, stall, |run| Box::pin(run.act(coordinator))).await?;
    let apart = scheduled(runs, &[Schedule::OwnCluster]);
    for_each(&apart, 1, None, |run| Box::pin(run.act(coordinator))).await?;
    let mut may_start_late = false;
    let mut alone = scheduled(runs, &[Schedule::Alone]);
    // A movement that needs a missing node holds up the others until the failure detector has noticed that node.
    alone.sort_by_key(|run| {
        let needs = run.cell.operation.profile().needs;
        !topology.is_known() && !topology.meets(needs, run.cell.level, coordinator)
    });
    for run in alone {
        let was_moving = site.is_moving().await?;
        // A movement of an earlier action is a valid reason for a refusal, even if that action timed out.
        if was_moving || may_start_late {
            let mut history = run.history.borrow_mut();
            (history.is_healthy, history.follows_movement) = (false, true);
        }
        run.act(coordinator)
            .await
            .with_context(|| run.cell.name())?;
        may_start_late |= run.history.borrow().has_outcome(Outcome::Unknown);
        observe_work(site, &[run]).await?;
        if !was_moving {
            let wait = if run.history.borrow().is_healthy {
                STATE_TIMEOUT
            } else if run.must_complete() {
                site.plan.trial.patience()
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

/// Observes the deferred work that must complete while nodes are missing, until it has or its time is up.
async fn observe_work<'a>(site: &Site, runs: &[&'a Run<'a>]) -> anyhow::Result<()> {
    if site.topology().is_whole() {
        return Ok(());
    }
    let due: Vec<_> = runs
        .iter()
        .copied()
        .filter(|run| run.must_complete())
        .collect();
    let observe = |run| Box::pin(Run::observe_work(run)) as Step<'a>;
    observe_until(site, &due, site.plan.trial.patience(), observe, |history| {
        history.unfinished_work().next().is_none()
    })
    .await
}

/// Reads the results of completed work through each node that was missing, as soon as it has the metadata of `epoch`.
/// Until then, it cannot know what it has missed.
async fn observe_returns<'a>(
    site: &Site,
    runs: &[&'a Run<'a>],
    topology: &Topology,
    epoch: u64,
) -> anyhow::Result<()> {
    let mut complete = runs.to_vec();
    complete.retain(|run| {
        let history = run.history.borrow();
        !history.work.is_empty() && history.unfinished_work().next().is_none()
    });
    for node in topology.missing_nodes() {
        until("the node has the metadata", STATE_TIMEOUT, async || {
            ensure!(site.epoch(node).await? >= epoch);
            Ok(())
        })
        .await?;
        for_each(&complete, 16, None, |run| {
            Box::pin(run.observe_return(node))
        })
        .await?;
    }
    Ok(())
}

/// Repeats an observation of each cell, until its history is final or the time is up.
async fn observe_until<'a>(
    site: &Site,
    runs: &[&'a Run<'a>],
    within: Duration,
    observe: impl Fn(&'a Run<'a>) -> Step<'a>,
    is_final: impl Fn(&History) -> bool,
) -> anyhow::Result<()> {
    let started_at = Instant::now();
    let mut pending = runs.to_vec();
    loop {
        site.memo.forget_reads();
        for_each(&pending, 4, None, &observe).await?;
        pending.retain(|run| !is_final(&run.history.borrow()));
        if pending.is_empty() || started_at.elapsed() > within {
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
        let profile = cell.operation.profile();
        let history = History {
            trial: site.plan.trial,
            profile,
            may_be_invalid: site.plan.may_invalidate,
            is_held: site.plan.holds_movements && profile.schedule == Schedule::Alone,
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

    fn is_alone(&self) -> bool {
        self.cell.operation.profile().schedule == Schedule::Alone
    }

    /// Returns whether the action has started work that must complete while the condition lasts.
    fn must_complete(&self) -> bool {
        let (history, topology) = (self.history.borrow(), self.site.topology());
        // Deferred work may wait for the failure detector, and its result is read at `QUORUM`.
        topology.hung.is_empty()
            && history.exchanges.last().is_some_and(|last| {
                let node = last.attempt.coordinator;
                last.reply.outcome == Outcome::Done
                    && expectation(&history, &topology, node) == Expectation::Success
                    && topology.meets(Needs::Level, Some(Consistency::Quorum), node)
            })
    }

    fn patience(&self, coordinator: u8) -> Duration {
        let history = self.history.borrow();
        match expectation(&history, &self.site.topology(), coordinator) {
            _ if self.site.plan.conditions == [Condition::HEALTHY.name] => STATE_TIMEOUT,
            Expectation::Success => history.trial.patience(),
            Expectation::PromptFailure => at_once(history.profile),
            Expectation::Nothing => SHORT_PATIENCE,
        }
    }

    async fn act(&self, coordinator: u8) -> anyhow::Result<()> {
        // A program chooses its own coordinators, and a counter update through an isolated one cannot be repeated.
        if self.cell.operation.profile().is_program {
            self.site.wait_for_isolated_nodes().await?;
        }
        self.site.watch.attribute_to(self.cell);
        let first = self
            .history
            .borrow()
            .exchanges
            .first()
            .map(|exchange| exchange.attempt.clone());
        let is_marked = self.site.plan.retry.is_some_and(|retry| retry.is_marked);
        let mark = if first.is_some() {
            Mark::Repeated
        } else {
            Mark::First
        };
        let attempt = Attempt {
            coordinator,
            mark: is_marked.then_some(mark),
            patience: self.patience(coordinator),
            ..first.unwrap_or_else(|| self.new_attempt())
        };
        let is_twice = self.cell.operation.profile().repetition == Repetition::Twice;
        for _ in 0..=usize::from(is_twice) {
            let live_nodes = self.site.live_nodes().into_iter().collect();
            let (topology, started_at) = (self.site.topology(), Instant::now());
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
                topology,
                elapsed: started_at.elapsed(),
                reply,
                acknowledged,
            };
            self.history.borrow_mut().exchanges.push(exchange);
        }
        Ok(())
    }

    fn new_attempt(&self) -> Attempt {
        let has_key = self.site.plan.retry.is_some_and(|retry| retry.has_key);
        Attempt {
            timestamp: self.site.timestamp(),
            key: has_key.then(|| self.site.idempotency_key()),
            ..Attempt::default()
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

    async fn read_replicas(&self) -> anyhow::Result<BTreeMap<u8, Vec<Seen>>> {
        let mut replicas = BTreeMap::new();
        for node in self.site.live_nodes() {
            let parts = self
                .cell
                .operation
                .observe_replica(self.site, self.cell, node);
            replicas.insert(node, parts.await?);
        }
        Ok(replicas)
    }

    async fn observe_replicas(&self) -> anyhow::Result<()> {
        let replicas = self.read_replicas().await?;
        self.history.borrow_mut().replicas = replicas;
        Ok(())
    }

    async fn observe_work(&self) -> anyhow::Result<()> {
        let (site, cell) = (self.site, self.cell);
        let node = site.plan.last_coordinator();
        let work = cell
            .operation
            .observe_work(site, cell, node, Consistency::Quorum)
            .await?;
        self.history.borrow_mut().work = work;
        Ok(())
    }

    async fn observe_return(&self, node: u8) -> anyhow::Result<()> {
        let (site, cell) = (self.site, self.cell);
        let work = cell
            .operation
            .observe_work(site, cell, node, Consistency::One)
            .await?;
        let on_node = work.into_iter().map(|Sighting { place, seen }| {
            Sighting::new(format!("{place} through node {node}"), seen)
        });
        self.history.borrow_mut().on_return.extend(on_node);
        Ok(())
    }

    async fn observe_final_replicas(&self) -> anyhow::Result<()> {
        let replicas = self.read_replicas().await?;
        self.history.borrow_mut().final_replicas = replicas;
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
