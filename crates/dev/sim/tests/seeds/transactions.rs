//! Runs seeds that have only the transaction workloads.

use super::first_seed;
use quorate_sim::{Report, run_transaction_seed};

/// The number of seeds that CI runs.
const SEEDS: u64 = 30;

fn assert_seeds_pass(seeds: impl IntoIterator<Item = u64>) -> Vec<Report> {
    let reports: Vec<Report> = seeds
        .into_iter()
        .map(|seed| run_transaction_seed(seed, None, None))
        .collect();
    let failures: Vec<String> = reports
        .iter()
        .filter(|report| !report.violations.is_empty())
        .map(Report::to_string)
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    reports
}

#[test]
#[ignore = "release tier: stress"]
fn transactions_are_serializable_and_make_progress_under_faults() {
    let reports = assert_seeds_pass(first_seed()..first_seed() + SEEDS);
    let sum = |of: fn(&Report) -> usize| reports.iter().map(of).sum::<usize>();
    assert!(
        sum(|report| report.transactions.committed) > 1_500,
        "commits"
    );
    assert!(
        sum(|report| report.transactions.unchanged) > 1_000,
        "reads and false conditions"
    );
    assert!(sum(|report| report.transactions.aborted) > 100, "failures");
    assert!(
        sum(|report| report.transactions.unknown) > 10,
        "unknown outcomes"
    );
    assert!(sum(|report| report.restores.1 as usize) > 10, "restores");
}

#[test]
fn a_starting_node_does_not_lead_by_its_wrong_clock() {
    assert_seeds_pass([11_036]);
}
