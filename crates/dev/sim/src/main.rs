//! The `quorate-sim` command: runs a range of seeds, or one seed with its full trace.

use clap::{Parser, ValueEnum};
use quorate_node::NodeConfig;
use quorate_sim::bugs::InjectedBug;
use quorate_sim::checkers::receipts::Coverage;
use quorate_sim::plan::Plan;
use quorate_sim::scale::{Phase, run_large_cluster};
use quorate_sim::scenarios::Scenario;
use quorate_sim::trace::TraceSink;
use quorate_sim::{replay_command, run_feed_seed, run_scenario, run_seed, run_transaction_seed};
use std::io::Write;
use std::process::ExitCode;
use std::str::FromStr;
use std::{io, panic};

/// Runs deterministic cluster simulations and checks their guarantees.
#[derive(Parser)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
struct Args {
    /// The seed to run.
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// A range of seeds, such as `0..200`. The end is exclusive.
    #[arg(long)]
    seeds: Option<Seeds>,
    /// Skips the seeds that take no backups.
    #[arg(long)]
    only_backups: bool,
    /// Skips the seeds that have no bounded reads and no sessions.
    #[arg(long)]
    only_tuned: bool,
    /// Runs only the transaction workloads, in every seed.
    #[arg(long, conflicts_with_all = ["scenario", "only_tuned"])]
    transactions: bool,
    /// Runs only the workload of change feeds, in every seed.
    #[arg(long, conflicts_with_all = ["scenario", "only_tuned", "transactions"])]
    feeds: bool,
    /// Runs a scripted scenario instead of the random workload.
    #[arg(long)]
    scenario: Option<Scenario>,
    /// Runs a cluster of this many nodes instead, and prints its messages per node.
    #[arg(long, value_name = "NODES")]
    large_cluster: Option<usize>,
    /// After every fifth seed, also runs one of the scenarios whose seed chooses their faults.
    #[arg(long, conflicts_with = "scenario")]
    drawn_scenarios: bool,
    /// Prints how often each claim of a receipt was checked.
    #[arg(long)]
    coverage: bool,
    /// Prints every event.
    #[arg(long)]
    trace: bool,
    /// Shows what the nodes log, on standard error.
    #[arg(long)]
    log: bool,
    /// A bug to inject.
    #[arg(long, alias = "plant", value_parser = InjectedBug::parser())]
    inject: Option<InjectedBug>,
}

/// A range of seeds.
#[derive(Clone, Copy)]
struct Seeds(u64, u64);

impl FromStr for Seeds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let refused = || format!("expected FROM..TO, got '{text}'");
        let (from, to) = text.split_once("..").ok_or_else(refused)?;
        let number = |text: &str| text.parse().map_err(|_| refused());
        Ok(Self(number(from)?, number(to)?))
    }
}

fn main() -> io::Result<ExitCode> {
    let args = Args::parse();
    if args.log {
        tracing_subscriber::fmt()
            .with_writer(io::stderr)
            .without_time()
            .with_max_level(tracing_subscriber::filter::LevelFilter::INFO)
            .init();
    }
    if let Some(nodes) = args.large_cluster {
        let print = |phase: &Phase| drop(writeln!(io::stdout(), "{phase}"));
        run_large_cluster(nodes, NodeConfig::default().num_tokens, print)
            .map_err(io::Error::other)?;
        return Ok(ExitCode::SUCCESS);
    }
    let Seeds(from, to) = match (args.seed, args.seeds) {
        (Some(seed), _) => Seeds(seed, seed + 1),
        (None, Some(seeds)) => seeds,
        (None, None) => Seeds(0, 20),
    };
    let injected = args.inject;
    let mut failed = 0_u64;
    let draw = if args.feeds {
        Plan::draw_for_feeds
    } else if args.transactions {
        Plan::draw_for_transactions
    } else {
        Plan::draw
    };
    let seeds = (from..to).filter(|seed| {
        let plan = draw(*seed);
        (!args.only_backups || plan.backups) && (!args.only_tuned || plan.tuned.is_some())
    });
    let mut coverage = Coverage::default();
    for seed in seeds.clone() {
        let trace = args.trace;
        if let Some(scenario) = args.scenario {
            let wrong = run_scenario(scenario, seed, injected, trace.then(print_lines));
            failed += u64::from(wrong != Ok(0));
            let result = wrong.map_or_else(|why| why, |count| format!("{count} wrong results"));
            writeln!(io::stdout(), "seed {seed}: {result}")?;
            continue;
        }
        let run = if args.feeds {
            run_feed_seed
        } else if args.transactions {
            run_transaction_seed
        } else {
            run_seed
        };
        let ran = panic::catch_unwind(move || run(seed, injected, trace.then(print_lines)));
        let mut out = io::stdout().lock();
        if let Ok(report) = ran {
            failed += u64::from(!report.violations.is_empty());
            coverage.merge(&report.coverage);
            writeln!(out, "{report}")?;
        } else {
            failed += 1;
            writeln!(out, "seed {seed}: a task panicked")?;
            let option = draw(seed).workload_option();
            writeln!(out, "  {}{option}", replay_command(seed, injected))?;
        }
        if args.drawn_scenarios && seed.is_multiple_of(5) {
            failed += u64::from(!passes_drawn_scenario(seed / 5)?);
        }
    }
    if args.coverage {
        write!(io::stdout(), "{coverage}")?;
    }
    if failed > 0 {
        writeln!(io::stdout(), "{failed} of {} seeds failed", seeds.count())?;
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs the scenario and the seed that `number` selects, and prints a failure.
fn passes_drawn_scenario(number: u64) -> io::Result<bool> {
    let count = Scenario::DRAWN.len() as u64;
    let (scenario, seed) = (
        Scenario::DRAWN.get((number % count) as usize),
        number / count,
    );
    let Some((scenario, name)) = scenario.zip(scenario.and_then(ValueEnum::to_possible_value))
    else {
        return Ok(true);
    };
    let failure = match panic::catch_unwind(|| run_scenario(*scenario, seed, None, None)) {
        Ok(Ok(0)) => return Ok(true),
        Ok(Ok(wrong)) => format!("{wrong} wrong results"),
        Ok(Err(why)) => why,
        Err(_) => "a panic".to_owned(),
    };
    let command = replay_command(seed, None);
    writeln!(
        io::stdout(),
        "  scenario: {failure}\n  {command} --scenario {}",
        name.get_name()
    )?;
    Ok(false)
}

fn print_lines() -> TraceSink {
    Box::new(|line| {
        // A closed pipe ends the output, but not the run.
        let _ = writeln!(io::stdout(), "{line}");
    })
}
