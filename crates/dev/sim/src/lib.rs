//! A deterministic simulator for Quorate clusters: virtual time, network, disks, faults and checkers.
//!
//! Runs whole clusters of unmodified [`quorate_node::Node`]s in one thread, and derives every event from one
//! seed. Clients send requests while nodes crash, pause, are partitioned and, for some seeds, lose data. Then
//! all faults heal, and the [`checkers`] verify the clients' results and the nodes' data. The simulator uses
//! no RocksDB, sockets or real clocks.
//!
//! Start with [`run_seed`], then read `phases.rs` (the phases of a run), `world.rs` (a node's interface to
//! the simulation), `network.rs` and `engine.rs` (the simulated components), and [`checkers`].

pub mod bugs;
pub mod checkers;
pub mod cluster;
mod disasters;
pub mod disk;
pub mod disk_profile;
pub mod engine;
pub mod executor;
pub mod faults;
pub mod history;
pub mod network;
mod phases;
pub mod plan;
pub mod rng;
pub mod scale;
pub mod scenarios;
mod statements;
mod store;
pub mod trace;
mod workload;
pub mod world;

use bugs::InjectedBug;
use checkers::receipts::Coverage;
use checkers::{Violation, check_history};
use cluster::Cluster;
use executor::Executor;
use history::History;
use history::transactions::TransactionCounts;
use network::Network;
use plan::{Disaster, Plan};
use quorate_types::ProtocolBug;
use quorate_types::sync::lock;
use rng::Rng;
use scenarios::Scenario;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use trace::{Trace, TraceSink};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The virtual time after which a run counts as stuck.
const TIME_MAX: Duration = Duration::from_hours(1);

/// The result of a run.
#[derive(Debug, Clone)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The bug that was injected, if any.
    pub injected: Option<InjectedBug>,
    /// The rolling hash of all events.
    pub trace_hash: u64,
    /// The number of events in the trace.
    pub events: u64,
    /// The virtual duration of the run.
    pub time: Duration,
    /// The numbers of sent and of acknowledged writes.
    pub writes: (u64, u64),
    /// The number of successful reads.
    pub reads: u64,
    /// The number of requests that failed with an error.
    pub errors: u64,
    /// The number of stored hints.
    pub hints: u64,
    /// The number of pages that needed read repair.
    pub read_repairs: u64,
    /// The numbers of attempted and of successful restores.
    pub restores: (u64, u64),
    /// The requests of the transaction workloads.
    pub transactions: TransactionCounts,
    /// The number of changes in the feeds.
    pub changes: usize,
    /// See [`Plan::workload_option`].
    pub workload_option: &'static str,
    /// The numbers of claims that the receipt checker examined.
    pub coverage: Coverage,
    /// The violated guarantees.
    pub violations: Vec<Violation>,
}

/// Returns the command that repeats a run.
pub fn replay_command(seed: u64, injected: Option<InjectedBug>) -> String {
    let command = format!("cargo run -p quorate-sim -- --seed {seed}");
    match injected.and_then(InjectedBug::argument) {
        Some(bug) => format!("{command} --inject {}", bug.get_name()),
        None => command,
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sent, acknowledged) = self.writes;
        write!(
            f,
            "seed {}: trace {:016x}, {} events in {:.1?}, {acknowledged} of {sent} writes acknowledged, \
             {} reads, {} errors, {} hints, {} read repairs",
            self.seed,
            self.trace_hash,
            self.events,
            self.time,
            self.reads,
            self.errors,
            self.hints,
            self.read_repairs
        )?;
        if let (attempted @ 1.., succeeded) = self.restores {
            write!(f, ", {succeeded} of {attempted} restores succeeded")?;
        }
        let TransactionCounts {
            committed,
            unchanged,
            aborted,
            unknown,
        } = self.transactions;
        if self.transactions != TransactionCounts::default() {
            write!(
                f,
                ", transactions: {committed} committed, {unchanged} unchanged, {aborted} aborted, {unknown} unknown"
            )?;
        }
        if self.changes > 0 {
            write!(f, ", {} changes published", self.changes)?;
        }
        for violation in &self.violations {
            write!(f, "\n  {violation}")?;
        }
        if !self.violations.is_empty() {
            write!(f, "\n  {}", replay_command(self.seed, self.injected))?;
            f.write_str(self.workload_option)?;
        }
        Ok(())
    }
}

/// Creates a simulated cluster in which no node has started yet.
fn create(mut plan: Plan, injected: Option<InjectedBug>, sink: Option<TraceSink>) -> Cluster {
    let seed = plan.seed;
    ProtocolBug::inject(injected.and_then(InjectedBug::in_protocol));
    if injected.is_some_and(|bug| !bug.concerns_receipts()) {
        // The tuned workload would only slow down the search for this bug.
        plan.tuned = None;
    }
    if injected.is_some_and(|bug| !bug.concerns_transactions()) && !plan.has_only_transactions() {
        // So would the transaction workloads.
        plan.transactions = None;
    }
    // This bug needs an undetected loss, so only the counter checker may detect it.
    let is_loss_fenced = injected != Some(InjectedBug::KeepShardId);
    if !is_loss_fenced {
        plan.conditional_share = 0.0;
        plan.disaster
            .take_if(|disaster| matches!(disaster, Disaster::OldCopy | Disaster::Clone));
    }
    let executor = Executor::new(Rng::stream(seed, "order", 0), Trace::new(sink));
    executor.note(format_args!("{plan:?}"));
    let history = Arc::new(Mutex::new(History {
        replication_factor: plan.replication_factor,
        moves: plan.late.is_some(),
        is_loss_fenced,
        serves_alone_after_loss: plan.periodic_sync || plan.disaster == Some(Disaster::OldCopy),
        datacenters: plan.datacenters,
        ..History::default()
    }));
    let network = Network::new(
        executor.clone(),
        Rng::stream(seed, "network", 0),
        injected,
        plan.gc_grace,
    );
    Cluster::new(executor, network, plan, injected, history)
}

/// Runs a scripted scenario, and returns the number of lost or resurrected rows, or of false claims.
///
/// # Errors
/// If the scenario could not be completed.
pub fn run_scenario(
    scenario: Scenario,
    seed: u64,
    injected: Option<InjectedBug>,
    sink: Option<TraceSink>,
) -> Result<usize, String> {
    let cluster = create(scenario.plan(seed), injected, sink);
    let played = cluster
        .executor()
        .run(scenario.run(cluster.clone()), TIME_MAX);
    cluster.shut_down();
    played.map_err(|stuck| stuck.to_string())?
}

/// Runs the simulation of one seed and checks its history.
pub fn run_seed(seed: u64, injected: Option<InjectedBug>, sink: Option<TraceSink>) -> Report {
    if injected.is_some_and(InjectedBug::concerns_transactions) {
        return run_transaction_seed(seed, injected, sink);
    }
    if injected.is_some_and(InjectedBug::concerns_feeds) {
        return run_feed_seed(seed, injected, sink);
    }
    run_plan(Plan::draw(seed), injected, sink)
}

/// Like [`run_seed`], but runs only the transaction workloads.
pub fn run_transaction_seed(
    seed: u64,
    injected: Option<InjectedBug>,
    sink: Option<TraceSink>,
) -> Report {
    run_plan(Plan::draw_for_transactions(seed), injected, sink)
}

/// Like [`run_seed`], but runs only the feed workload.
pub fn run_feed_seed(seed: u64, injected: Option<InjectedBug>, sink: Option<TraceSink>) -> Report {
    run_plan(Plan::draw_for_feeds(seed), injected, sink)
}

fn run_plan(plan: Plan, injected: Option<InjectedBug>, sink: Option<TraceSink>) -> Report {
    let seed = plan.seed;
    let cluster = create(plan, injected, sink);
    let executor = cluster.executor();
    let outcome = executor.run(phases::run(cluster.clone(), injected), TIME_MAX);
    let (trace_hash, events) = executor.trace_hash();
    let hints = cluster.stored_hints().len() as u64;
    let time = Duration::from_micros(executor.now_micros());
    cluster.shut_down();
    let history = lock(cluster.history());
    let mut violations = check_history(&history);
    violations.extend(cluster.network().violations());
    let mut receipts = lock(cluster.receipts());
    // Each of the other bugs must be found by the checker that it is meant to test.
    if injected.is_none_or(InjectedBug::concerns_receipts) {
        violations.extend(receipts.finish());
    }
    let failure = |what: String| Violation {
        guarantee: "liveness",
        what,
    };
    violations.extend(history.failures.iter().cloned().map(failure));
    match outcome {
        Ok(found) => violations.extend(found),
        Err(stuck) => violations.push(failure(stuck.to_string())),
    }
    let acknowledged =
        |write: &&history::Write| matches!(write.outcome, history::WriteOutcome::Acknowledged(_));
    Report {
        seed,
        injected,
        trace_hash,
        events,
        time,
        writes: (
            history.writes.len() as u64,
            history.writes.iter().filter(acknowledged).count() as u64,
        ),
        reads: history.reads.len() as u64,
        errors: history.errors,
        hints,
        read_repairs: history.read_repairs,
        restores: history.restored.jobs,
        transactions: history.transactions.counts(),
        changes: history.feeds.published,
        workload_option: cluster.plan().workload_option(),
        coverage: std::mem::take(&mut receipts.coverage),
        violations,
    }
}
