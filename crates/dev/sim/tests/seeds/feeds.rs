//! Runs seeds that have only the feed workload.

use super::first_seed;
use quorate_sim::{Report, run_feed_seed};

/// The number of seeds in the fast tier.
const FAST_SEEDS: u64 = 3;
/// The number of seeds that CI runs.
const SEEDS: u64 = 30;

fn assert_seeds_pass(seeds: impl IntoIterator<Item = u64>) -> Vec<Report> {
    let reports: Vec<Report> = seeds
        .into_iter()
        .map(|seed| run_feed_seed(seed, None, None))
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
fn feeds_reproduce_their_tables_under_the_first_seeds() {
    assert_seeds_pass(first_seed()..first_seed() + FAST_SEEDS);
}

#[test]
#[ignore = "release tier: stress"]
fn feeds_reproduce_their_tables_and_make_progress_under_faults() {
    let reports = assert_seeds_pass(first_seed()..first_seed() + SEEDS);
    let changes: usize = reports.iter().map(|report| report.changes).sum();
    assert!(changes > 2_000, "only {changes} changes were published");
}
