//! Runs simulated clusters under faults for many seeds, and tests the simulator itself.

#[path = "seeds/feeds.rs"]
mod feeds;
#[path = "seeds/scale.rs"]
mod scale;
#[path = "seeds/transactions.rs"]
mod transactions;

use clap::ValueEnum;
use quorate_sim::bugs::InjectedBug;
use quorate_sim::checkers::receipts::Coverage;
use quorate_sim::plan::Plan;
use quorate_sim::scenarios::Scenario;
use quorate_sim::{Report, run_scenario, run_seed};
use quorate_types::ProtocolBug;
use quorate_types::sync::{IgnorePoison, lock};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, mpsc};
use std::{env, panic, thread};

/// The number of seeds in the fast tier.
const FAST_SEEDS: u64 = 10;
/// The number of seeds that CI runs.
const SEEDS: u64 = 50;
/// The number of seeds in both tiers together.
const RELEASE_SEEDS: u64 = 200;
/// One of the seeds below this must catch each injected bug.
const SEARCHED_SEEDS: u64 = 200;
/// The number of seeds for each scripted scenario. They vary the timing, not the sequence of events.
const SCENARIO_SEEDS: u64 = 3;
/// The scenarios that need too much CPU time for the fast tier.
const LONG_SCENARIOS: [Scenario; 11] = [
    Scenario::PartitionsAreHot,
    Scenario::TransactionsMeetFaults,
    Scenario::ModeChangesUnderLoad,
    Scenario::CommitOutlastsPurge,
    Scenario::RecordsOutlastMovements,
    Scenario::ReplicasPurgeApart,
    Scenario::FeedSpansDatacenters,
    Scenario::FeedHasFiveReplicas,
    Scenario::ChangeIdsExpire,
    Scenario::MembersShareStreams,
    Scenario::ConsumerIsStopped,
];
/// The number of seeds that run in parallel.
const THREADS: usize = 2;
/// The futures of a whole cluster are polled on one stack.
const STACK_BYTES: usize = 16 << 20;

/// The claims that the receipt checker must examine in the seeds that CI runs.
const CLAIMS: &[&str] = &[
    "write failed",
    "write indeterminate",
    "read failed",
    "linearizable",
    "quorum_committed",
    "quorum_committed in a datacenter",
    "quorum_committed during a movement",
    "quorum_committed with read_quorum",
    "read_after_write beside a stale replica",
    "read_after_write in a datacenter beside a stale replica",
    "monotonic_quorum_reads",
    "bounded_staleness from one replica",
    "bounded_staleness beside a stale replica",
    "read_your_writes from one replica",
    "read_your_writes beside a stale replica",
    "monotonic_reads beside a stale replica",
    "eventual",
    "atomic_batch",
    "superseded",
    "hinted",
    "unsynced",
    "min_read_level",
    "min_write_level",
    "counter read",
    "replica lag",
    "verified as delivered",
    "return to one replica",
    "offline verdict ok",
    "sampled verdict ok",
];

/// Returns the value of `QUORATE_SEED`, or 0 if it is not set.
fn first_seed() -> u64 {
    env::var("QUORATE_SEED").map_or(0, |seed| seed.parse().expect("QUORATE_SEED is a number"))
}

/// Runs seeds on several threads. Returns the descriptions of the failures, and the reports of the other runs. With
/// `stop_at_first`, stops after a failure.
fn run_seeds(
    seeds: Range<u64>,
    injected: Option<InjectedBug>,
    stop_at_first: bool,
) -> (Vec<String>, Vec<Report>) {
    let next = AtomicU64::new(seeds.start);
    let failures = Mutex::new(Vec::new());
    let passed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..THREADS {
            let worker = thread::Builder::new().stack_size(STACK_BYTES);
            let work = || {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    let locked_failures = || lock(&failures);
                    if seed >= seeds.end || (stop_at_first && !locked_failures().is_empty()) {
                        return;
                    }
                    let ran = panic::catch_unwind(|| run_seed(seed, injected, None));
                    match ran {
                        Ok(report) if report.violations.is_empty() => lock(&passed).push(report),
                        Ok(report) => locked_failures().push(report.to_string()),
                        Err(_) => locked_failures().push(format!(
                            "seed {seed}: a task panicked\n  cargo run -p quorate-sim -- --seed {seed}"
                        )),
                    }
                }
            };
            worker
                .spawn_scoped(scope, work)
                .expect("a thread can be started");
        }
    });
    (
        failures.into_inner().ignore_poison(),
        passed.into_inner().ignore_poison(),
    )
}

#[test]
fn every_guarantee_holds_under_the_first_seeds() {
    check_guarantees(0..FAST_SEEDS);
}

#[test]
#[ignore = "release tier: stress"]
fn every_guarantee_holds_under_every_seed() {
    let mut reports = check_guarantees(0..SEEDS);
    if first_seed() != 0 {
        // The thresholds below are those of the default seeds.
        reports = assert_seeds_pass(0..SEEDS);
    }
    assert_every_claim_is_checked(&reports);
    reports.sort_by_key(|report| report.seed);
    assert_most_restores_succeed(&reports);
    reports.retain(|report| report.seed < 20);
    assert_errors_hints_and_read_repair_occur(&reports);
}

#[test]
#[ignore = "release tier: process"]
fn every_guarantee_holds_under_further_seeds() {
    check_guarantees(SEEDS..RELEASE_SEEDS);
}

/// In this run, a node must receive ranges after its disk was full.
#[test]
fn a_node_that_was_full_does_not_block_a_removal() {
    assert_seeds_pass(10_338..10_339);
}

fn assert_seeds_pass(seeds: Range<u64>) -> Vec<Report> {
    let (failures, reports) = run_seeds(seeds, None, false);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    reports
}

fn check_guarantees(offsets: Range<u64>) -> Vec<Report> {
    let seeds = first_seed() + offsets.start..first_seed() + offsets.end;
    assert_seeds_pass(seeds)
}

fn check_seeds(seeds: &[u64]) {
    for &seed in seeds {
        assert_seeds_pass(seed..seed + 1);
    }
}

#[test]
fn a_range_movement_syncs_periodic_logs() {
    check_seeds(&[11_060]);
}

/// These runs have a late range movement, replicas with different deletion times, a file ingestion, and a
/// view that lags behind its table.
#[test]
#[ignore = "release tier: stress"]
fn checkers_accept_rare_but_correct_runs() {
    check_seeds(&[10_227, 10_371, 12_473, 14_211]);
}

#[test]
fn writes_through_a_superseded_process_break_no_staleness_bound() {
    check_seeds(&[16_259]);
}

#[test]
fn a_restored_node_without_peers_claims_no_freshness() {
    check_seeds(&[18_046]);
}

#[test]
fn the_final_checks_wait_for_a_pending_decommission() {
    check_seeds(&[18_074]);
}

#[test]
fn a_corrupt_table_is_not_rebuilt_after_its_truncation() {
    check_seeds(&[19_931]);
}

#[test]
fn an_lwt_leaves_nothing_on_a_leader_that_has_lost_its_range() {
    check_seeds(&[17_359]);
}

/// A lost replica can interrupt a view build for the rest of a run. No read can then repair the view.
#[test]
fn replicas_of_an_unbuilt_view_may_differ() {
    check_seeds(&[106, 116]);
}

#[test]
fn cluster_converges_after_a_clone_with_the_same_generation() {
    check_seeds(&[12_863, 13_277]);
}

#[test]
#[ignore = "release tier: stress"]
fn same_seed_produces_the_same_trace() {
    let run = |seed| {
        let (sender, lines) = mpsc::channel();
        let sink = Box::new(move |line: &str| sender.send(line.to_owned()).unwrap());
        let report = run_seed(seed, None, Some(sink));
        (report.trace_hash, lines.try_iter().collect::<Vec<_>>())
    };
    let mut hashes = BTreeSet::new();
    for seed in 0..8 {
        let (one, other) = (run(seed), run(seed));
        let difference = one.1.iter().zip(&other.1).find(|(one, other)| one != other);
        assert_eq!(difference, None, "seed {seed}");
        assert_eq!(one.0, other.0, "seed {seed}");
        assert!(hashes.insert(one.0), "seed {seed} repeats another");
    }
}

fn assert_errors_hints_and_read_repair_occur(reports: &[Report]) {
    let sum = |of: fn(&Report) -> u64| reports.iter().map(of).sum::<u64>();
    assert!(
        sum(|report| report.writes.1) > 1_000,
        "writes that were acknowledged"
    );
    assert!(
        sum(|report| report.writes.0 - report.writes.1) > 100,
        "writes that were not"
    );
    assert!(sum(|report| report.reads) > 500, "reads");
    assert!(sum(|report| report.errors) > 100, "errors");
    assert!(sum(|report| report.hints) > 100, "hints");
    assert!(sum(|report| report.read_repairs) > 10, "read repairs");
}

fn assert_every_claim_is_checked(reports: &[Report]) {
    let mut coverage = Coverage::default();
    for report in reports {
        coverage.merge(&report.coverage);
    }
    let missing: Vec<_> = CLAIMS
        .iter()
        .filter(|claim| coverage.get(claim) == 0)
        .collect();
    assert!(
        missing.is_empty(),
        "{missing:?} were never checked:\n{coverage}"
    );
}

/// Some faults justify a failed restore, but the checkers see only the restores that succeed.
fn assert_most_restores_succeed(reports: &[Report]) {
    let runs = reports.iter().filter(|run| Plan::draw(run.seed).backups);
    let restores = runs.take(6).map(|run| run.restores);
    let (attempted, succeeded) = restores.fold((0, 0), |sum, run| (sum.0 + run.0, sum.1 + run.1));
    assert!(
        succeeded >= 12 && succeeded * 5 >= attempted * 4,
        "{succeeded} of {attempted} restores succeeded"
    );
}

/// Returns the seed that is tried first for an injected bug, because it is known to catch it.
///
/// A change to the nodes or the simulator can change what a seed does. The test then searches the other
/// seeds, which takes longer. With `--nocapture`, it prints the seeds that it has found.
const fn catching_seed(bug: InjectedBug) -> u64 {
    match bug {
        InjectedBug::TakeOldPlans | InjectedBug::Protocol(ProtocolBug::FailedAfterSend) => 2,
        InjectedBug::KeepRanges | InjectedBug::KeepShardId => 5,
        InjectedBug::DeleteViewEntriesNow => 6,
        InjectedBug::HideCorruptFile => 8,
        InjectedBug::SkipIndexCandidates
        | InjectedBug::CountReplicaTwice
        | InjectedBug::ManifestWithoutData
        | InjectedBug::DateWritesEarly
        | InjectedBug::ArchiveNoWrites
        | InjectedBug::ExportAfterTruncation => 9,
        InjectedBug::Protocol(ProtocolBug::CountAllDatacenters) => 10,
        InjectedBug::SkipDrain => 12,
        InjectedBug::DropIdempotencyKeys => 24,
        InjectedBug::LosePromises | InjectedBug::SkipReadRepair => 28,
        _ => 0,
    }
}

#[test]
#[ignore = "release tier: stress"]
fn injected_bugs_are_caught() {
    for injected in InjectedBug::all().filter(|bug| Scenario::against(*bug).is_none()) {
        let likely = catching_seed(injected);
        let failure_in = |seeds| run_seeds(seeds, Some(injected), true).0.pop();
        if failure_in(likely..likely + 1).is_none() {
            let failure = failure_in(0..SEARCHED_SEEDS);
            let failure = failure.unwrap_or_else(|| panic!("{injected:?} was not noticed"));
            println!("{injected:?}: {}", failure.lines().next().unwrap());
        }
    }
}

#[test]
fn no_scenario_loses_or_resurrects_a_row() {
    let scenarios = Scenario::value_variants().iter().copied();
    assert_scenarios_pass(
        scenarios.filter(|scenario| !LONG_SCENARIOS.contains(scenario)),
        0..1,
    );
}

#[test]
#[ignore = "release tier: stress"]
fn no_long_scenario_loses_or_resurrects_a_row() {
    assert_scenarios_pass(LONG_SCENARIOS, 0..1);
}

#[test]
#[ignore = "release tier: stress"]
fn no_scenario_loses_or_resurrects_a_row_with_other_timing() {
    assert_scenarios_pass(
        Scenario::value_variants().iter().copied(),
        1..SCENARIO_SEEDS,
    );
}

fn assert_scenarios_pass(scenarios: impl IntoIterator<Item = Scenario>, seeds: Range<u64>) {
    let mut failures = Vec::new();
    for scenario in scenarios {
        let played = seeds
            .clone()
            .map(|seed| (scenario, seed, run_scenario(scenario, seed, None, None)));
        failures.extend(played.filter(|(.., wrong)| *wrong != Ok(0)));
    }
    assert!(failures.is_empty(), "{failures:?}");
}

#[test]
fn requests_pass_a_leader_with_a_full_disk_or_a_corrupt_table() {
    for seed in [4, 8, 21] {
        let wrong = run_scenario(Scenario::FaultsComeInPairs, seed, None, None);
        assert_eq!(wrong, Ok(0), "seed {seed}");
    }
}

#[test]
fn requests_pass_a_node_that_is_marked_down_before_it_falls_silent() {
    let wrong = run_scenario(Scenario::FaultsComeInPairs, 270, None, None);
    assert_eq!(wrong, Ok(0));
}

#[test]
fn lwt_meets_its_level_after_a_change_of_leader() {
    let (failures, _) = run_seeds(15_598..15_599, None, true);
    assert!(failures.is_empty(), "{failures:?}");
}

#[test]
fn a_copy_that_is_fenced_from_its_start_hands_over_no_rows() {
    let wrong = run_scenario(Scenario::CopiesHaveWrongTimestamps, 15, None, None);
    assert_eq!(wrong, Ok(0));
}

#[test]
#[ignore = "release tier: stress"]
fn each_scenario_detects_its_injected_bug() {
    assert_scenarios_detect_bugs(0..1);
}

#[test]
#[ignore = "release tier: process"]
fn each_scenario_detects_its_injected_bug_with_other_timing() {
    assert_scenarios_detect_bugs(1..SCENARIO_SEEDS);
}

fn assert_scenarios_detect_bugs(seeds: Range<u64>) {
    let mut unnoticed = Vec::new();
    for bug in InjectedBug::all() {
        if let Some(scenario) = Scenario::against(bug) {
            let played = seeds
                .clone()
                .map(|seed| (bug, run_scenario(scenario, seed, Some(bug), None)));
            unnoticed.extend(played.filter(|(_, wrong)| !matches!(wrong, Ok(1..))));
        }
    }
    assert!(unnoticed.is_empty(), "{unnoticed:?}");
}
