//! Measures transactions on three nodes: their cost relative to a lightweight transaction (LWT), a hot key, recovery
//! from a killed coordinator, memory, and the same transfers on Cassandra 6.

mod bank;

use crate::deployment::Deployment;
use crate::{ROUNDS, joined, medians, pair_of};
use anyhow::{Context, ensure};
use bank::{Bank, CLIENTS, Case, MANY_CLIENTS, Stats};
use quorate_benches::cassandra::Cassandra;
use quorate_benches::native::{until, up_to};
use quorate_benches::nodes::Cluster;
use quorate_benches::{Run, Table, warm_up};
use std::num::NonZeroUsize;
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const NODES: u8 = 3;
const KILLS: usize = 5;
/// The number of transfers in the memory measurement. `QUORATE_BENCH_TRANSACTIONS` overrides it.
const TRANSACTIONS: usize = 1_000_000;
/// The number of times that memory is sampled.
const SAMPLES: usize = 10;
/// The length of Cassandra's first warm-up. Its CPU time can look steady before JIT compilation ends.
const COMPILATION_MINUTES: usize = 10;

pub(crate) fn measure(run: &Run, runtime: &Runtime, time: Duration) -> anyhow::Result<()> {
    if run.wants("transactions costs") {
        let bank = start_quorate(runtime)?;
        costs(&bank, time)?;
        hot_key(&bank, time)?;
        bank.check_total()?;
    }
    if run.wants("transactions recovery") {
        recovery(&mut start_quorate(runtime)?, runtime)?;
    }
    if run.wants("transactions memory") {
        memory(&mut start_quorate(runtime)?)?;
    }
    if run.wants("transactions cassandra") {
        let theirs = Deployment::Cassandra(Cassandra::start_transactional(NODES)?);
        let theirs = Bank::open("Cassandra", theirs)?;
        against_cassandra(&[start_quorate(runtime)?, theirs], time)?;
    }
    Ok(())
}

fn start_quorate(runtime: &Runtime) -> anyhow::Result<Bank> {
    let cluster = Cluster::start(NODES, &["stop_delay_ms=0"])?;
    runtime.block_on(cluster.wait_until_ready())?;
    Bank::open("Quorate", Deployment::Quorate(cluster))
}

/// A case, the bank that runs it, and its number of clients.
type Load<'a> = (&'a Bank, Case, usize);

/// Runs the loads in alternating rounds, after one round that is not counted. Returns the medians of each load, with
/// the failures of all its counted rounds.
fn alternate<const N: usize>(loads: [Load<'_>; N], time: Duration) -> anyhow::Result<[Stats; N]> {
    let mut results: [Vec<Stats>; N] = std::array::from_fn(|_| Vec::new());
    for round in 0..=ROUNDS {
        for ((bank, case, clients), rounds) in loads.into_iter().zip(&mut results) {
            let stats = bank.measure(case, clients, || until(time))?;
            if round > 0 {
                rounds.push(stats);
            }
        }
    }
    Ok(results.map(|rounds| {
        let figures = |stats: &Stats| [stats.cpu_micros, stats.rate, stats.median_ms, stats.p99_ms];
        let [cpu_micros, rate, median_ms, p99_ms] =
            medians(&rounds.iter().map(figures).collect::<Vec<_>>());
        Stats {
            cpu_micros,
            rate,
            median_ms,
            p99_ms,
            failures: rounds.iter().map(|stats| stats.failures).sum(),
        }
    }))
}

/// Measures latency with one client, and CPU time with enough clients to make that of idle nodes negligible.
fn costs(bank: &Bank, time: Duration) -> anyhow::Result<()> {
    let cases = [
        Case::Lwt,
        Case::Transfer { partitions: 1 },
        Case::Transfer { partitions: 2 },
        Case::Transfer { partitions: 10 },
        Case::ReadPair,
    ];
    let alone = alternate(cases.map(|case| (bank, case, 1)), time)?;
    let busy = alternate(cases.map(|case| (bank, case, CLIENTS)), time)?;
    let ([lwt_alone, ..], [lwt_busy, ..]) = (alone, busy);
    let mut table = Table::new(
        "Transactions without contention",
        &[
            "Request",
            "Latency, ms",
            "Latency / LWT",
            "CPU, µs",
            "CPU / LWT",
            "Failures",
        ],
    );
    for ((case, alone), busy) in cases.into_iter().zip(alone).zip(busy) {
        table.row([
            case.to_string(),
            format!("{:.2}", alone.median_ms),
            format!("{:.2}", alone.median_ms / lwt_alone.median_ms),
            format!("{:.0}", busy.cpu_micros),
            format!("{:.2}", busy.cpu_micros / lwt_busy.cpu_micros),
            (alone.failures + busy.failures).to_string(),
        ]);
    }
    table.print_for_manual();
    Ok(())
}

fn hot_key(bank: &Bank, time: Duration) -> anyhow::Result<()> {
    let loads = [
        (bank, Case::Lwt, 1),
        (bank, Case::HotSecondary, CLIENTS),
        (bank, Case::HotPrimary, CLIENTS),
    ];
    let results = alternate(loads, time)?;
    let [lwt, ..] = results;
    let mut table = Table::new(
        "Transfers with one hot account",
        &[
            "Request",
            "Clients",
            "Requests/s",
            "Rate / LWT",
            "p99, ms",
            "Failures",
        ],
    );
    for ((_, case, clients), stats) in loads.into_iter().zip(results) {
        table.row([
            case.to_string(),
            clients.to_string(),
            format!("{:.0}", stats.rate),
            format!("{:.2}", stats.rate / lwt.rate),
            format!("{:.1}", stats.p99_ms),
            stats.failures.to_string(),
        ]);
    }
    table.print_for_manual();
    Ok(())
}

fn against_cassandra(banks: &[Bank; 2], time: Duration) -> anyhow::Result<()> {
    let ([_, cassandra], transfer) = (banks, Case::Transfer { partitions: 2 });
    for _ in 0..COMPILATION_MINUTES {
        let stats = cassandra.measure(transfer, CLIENTS, || until(Duration::from_mins(1)))?;
        eprintln!("    Cassandra is warming up: {:.0} µs", stats.cpu_micros);
    }
    compare(
        "Transfers without contention",
        banks,
        [(transfer, MANY_CLIENTS), (transfer, CLIENTS)],
        time,
    )?;
    // A Cassandra node may never recover from a hot account, so these cases come last.
    compare(
        "Transfers with one hot account",
        banks,
        [(Case::HotPrimary, CLIENTS), (Case::HotSecondary, CLIENTS)],
        time,
    )?;
    banks.iter().try_for_each(Bank::check_total)
}

/// Prints one table of cases, each with its number of clients.
fn compare(
    title: &str,
    banks: &[Bank; 2],
    cases: [(Case, usize); 2],
    time: Duration,
) -> anyhow::Result<()> {
    let mut table = Table::new(
        &format!("{title}: Quorate / Cassandra 6"),
        &[
            "Request",
            "Clients",
            "CPU, µs",
            "CPU ratio",
            "Requests/s",
            "p99, ms",
            "Failures",
        ],
    );
    for (case, clients) in cases {
        for bank in banks {
            warm_up::until_steady(bank.name, |period| {
                Ok(bank.measure(case, clients, || until(period))?.cpu_micros)
            })?;
        }
        let [ours, theirs] = alternate(banks.each_ref().map(|bank| (bank, case, clients)), time)?;
        table.row([
            case.to_string(),
            clients.to_string(),
            pair_of([ours.cpu_micros, theirs.cpu_micros]),
            format!("{:.1}", theirs.cpu_micros / ours.cpu_micros),
            pair_of([ours.rate, theirs.rate]),
            pair_of([ours.p99_ms, theirs.p99_ms]),
            format!("{} / {}", ours.failures, theirs.failures),
        ]);
    }
    table.print_for_manual();
    Ok(())
}

fn recovery(bank: &mut Bank, runtime: &Runtime) -> anyhow::Result<()> {
    let mut table = Table::new(
        "Time from the kill of a coordinator until its accounts are written again",
        &["Kill", "Median, ms", "Longest, ms"],
    );
    for kill in 1..=KILLS {
        let mut delays = kill_coordinator(bank)?;
        delays.sort_unstable();
        let millis = |index: usize| {
            let delay = delays.get(index).context("no client");
            delay.map(|delay| delay.as_millis().to_string())
        };
        table.row([kill.to_string(), millis(CLIENTS / 2)?, millis(CLIENTS - 1)?]);
        let cluster = bank.cluster()?;
        let node = cluster.node(NODES)?;
        node.reap()?;
        node.start_under(&[], &[])?;
        runtime.block_on(cluster.wait_until_ready())?;
    }
    table.print_for_manual();
    bank.check_total()
}

/// Kills the last node while it coordinates transfers between fixed pairs of accounts. Returns, for each pair, the time
/// until a transfer through the first node has succeeded.
fn kill_coordinator(bank: &mut Bank) -> anyhow::Result<Vec<Duration>> {
    let victim = bank.cluster()?.native_address(NODES);
    let survivor = bank.cluster()?.native_address(1);
    let mut pairs = Vec::new();
    for client in 0..CLIENTS {
        let connect = |address| bank.teller(address, Case::FixedPair, client, CLIENTS);
        pairs.push((connect(&victim)?, connect(&survivor)?));
    }
    let node = bank.cluster()?.node(NODES)?;
    thread::scope(|scope| {
        let clients = pairs.into_iter().map(|(mut first, mut second)| {
            scope.spawn(move || {
                // The connection fails when its node is killed.
                while first.execute().is_ok() {}
                let disconnected_at = Instant::now();
                while second.execute()?.is_err() {
                    ensure!(
                        disconnected_at.elapsed() < Duration::from_mins(1),
                        "the accounts are still blocked"
                    );
                }
                Ok(Instant::now())
            })
        });
        let clients: Vec<_> = clients.collect();
        thread::sleep(Duration::from_secs(1));
        let killed_at = Instant::now();
        node.kill()?;
        let delay = |client| Ok(joined::<Instant>(client)?.duration_since(killed_at));
        clients.into_iter().map(delay).collect()
    })
}

fn memory(bank: &mut Bank) -> anyhow::Result<()> {
    let count = match std::env::var("QUORATE_BENCH_TRANSACTIONS") {
        Ok(text) => text
            .parse()
            .map(NonZeroUsize::get)
            .context("QUORATE_BENCH_TRANSACTIONS must be a positive number")?,
        Err(_) => TRANSACTIONS,
    };
    let per_client = count.div_ceil(SAMPLES * MANY_CLIENTS);
    let mut table = Table::new(
        "Resident memory during transfers",
        &["Transfers", "Elapsed, s", "Largest node, MiB", "Failures"],
    );
    let started_at = Instant::now();
    for sample in 1..=SAMPLES {
        let case = Case::Transfer { partitions: 2 };
        let stats = bank.measure(case, MANY_CLIENTS, || up_to(per_client))?;
        let largest = bank.cluster()?.resident_mib()?.into_iter().max();
        table.row([
            (sample * per_client * MANY_CLIENTS).to_string(),
            started_at.elapsed().as_secs().to_string(),
            largest.context("no node")?.to_string(),
            stats.failures.to_string(),
        ]);
    }
    table.print_for_manual();
    bank.check_total()
}
