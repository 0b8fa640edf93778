//! The CPU time of busy, sparse and idle feeds.

use crate::setup::{Bench, Cost, Writer};
use quorate_benches::native::{until, up_to};
use quorate_benches::{Run, Table, cpu, micros};
use quorate_types::ConsistencyLevel::Quorum;
use std::thread;
use std::time::{Duration, Instant};

/// A compaction falls into one round in four, so only the total of several is meaningful.
const ROUNDS: usize = 5;
/// At 40 writes per second and with 64 streams, nine in ten changes are alone in their append.
const SPARSE_PAUSE: Duration = Duration::from_millis(25);
const IDLE_FEEDS: usize = 100;

pub(crate) fn writes(run: &Run) -> anyhow::Result<()> {
    let time = run.seconds(5)?;
    let mut bench = Bench::start(&[])?;
    let mut plain = bench.table("bench.plain", "false", Quorum)?;
    let mut feed = bench.table("bench.feed", "true", Quorum)?;
    let round = |writer: &mut Writer| {
        let cost = bench.cost(|| writer.saturate(until(time)))?;
        // Otherwise a table's flush could be charged to the other table's round.
        let cpu_before = bench.cluster.cpu()?;
        bench.cluster.flush()?;
        cpu::wait_until_idle(|| bench.cluster.cpu())?;
        let flush = micros(bench.cluster.cpu()?.saturating_sub(cpu_before), cost.writes);
        anyhow::Ok(Cost {
            cpu_micros: cost.cpu_micros + flush,
            ..cost
        })
    };
    let columns = [
        "Round",
        "Plain: µs of CPU",
        "writes/s",
        "Feed: µs of CPU",
        "writes/s",
        "CPU ratio",
    ];
    let mut table = Table::new("Busy writes (target: a CPU ratio of at most 1.7)", &columns);
    let mut report = |name: String, without: Cost, with: Cost| {
        table.row([
            name,
            format!("{:.1}", without.cpu_micros),
            format!("{:.0}", without.per_second),
            format!("{:.1}", with.cpu_micros),
            format!("{:.0}", with.per_second),
            format!("{:.2}", with.cpu_micros / without.cpu_micros),
        ]);
    };
    let (mut plain_costs, mut feed_costs) = (Vec::new(), Vec::new());
    for number in 1..=ROUNDS {
        let (without, with) = (round(&mut plain)?, round(&mut feed)?);
        report(number.to_string(), without, with);
        plain_costs.push(without);
        feed_costs.push(with);
    }
    report("All".to_owned(), total(&plain_costs), total(&feed_costs));
    table.print();
    Ok(())
}

/// Combines rounds of equal length.
pub(crate) fn total(rounds: &[Cost]) -> Cost {
    let sum = |term: fn(&Cost) -> f64| rounds.iter().map(term).sum::<f64>();
    let writes: u64 = rounds.iter().map(|round| round.writes).sum();
    Cost {
        writes,
        cpu_micros: sum(|round| round.cpu_micros * round.writes as f64) / writes as f64,
        per_second: sum(|round| round.per_second) / rounds.len() as f64,
    }
}

/// Returns the number of cores that all nodes together use without requests.
fn idle_cores(bench: &Bench, time: Duration) -> anyhow::Result<f64> {
    let before = bench.cluster.cpu()?;
    thread::sleep(time);
    Ok(bench
        .cluster
        .cpu()?
        .saturating_sub(before)
        .div_duration_f64(time))
}

pub(crate) fn sparse(run: &Run) -> anyhow::Result<()> {
    let time = run.seconds(10)?;
    let mut bench = Bench::start(&[])?;
    let mut plain = bench.table("bench.plain", "false", Quorum)?;
    let mut feed = bench.table("bench.feed", "{'enabled': true, 'streams': 64}", Quorum)?;
    // The first append of each stream also reads its head.
    bench.cost(|| feed.saturate(up_to(1_000)))?;
    let writes = time.div_duration_f64(SPARSE_PAUSE) as u32;
    let cpu_micros = |writer: &mut Writer, each_time| {
        let before = bench.cluster.cpu()?;
        let started_at = Instant::now();
        for number in 1..=writes {
            writer.saturate(up_to(each_time))?;
            thread::sleep((SPARSE_PAUSE * number).saturating_sub(started_at.elapsed()));
        }
        bench.wait_until_published()?;
        anyhow::Ok(micros(
            bench.cluster.cpu()?.saturating_sub(before),
            writes.into(),
        ))
    };
    let idle = cpu_micros(&mut plain, 0)?;
    let without = cpu_micros(&mut plain, 1)? - idle;
    let with = cpu_micros(&mut feed, 1)? - idle;
    let mut table = Table::new(
        "Sparse writes (target: a CPU ratio of about 5)",
        &["Case", "µs of CPU per write", "CPU ratio"],
    );
    for (name, cost) in [
        ("Plain", without),
        ("Feed", with),
        ("Idle nodes, subtracted from both", idle),
    ] {
        table.row([
            name.to_owned(),
            format!("{cost:.0}"),
            format!("{:.1}", cost / without),
        ]);
    }
    table.print();
    Ok(())
}

pub(crate) fn idle(run: &Run) -> anyhow::Result<()> {
    let time = run.seconds(10)?;
    let mut bench = Bench::start(&[])?;
    let mut percent_after = |statement: fn(usize) -> String| {
        for number in 0..IDLE_FEEDS {
            bench.connection.query(&statement(number))?;
        }
        // The work that follows a schema change is not counted.
        thread::sleep(time / 2);
        anyhow::Ok(100.0 * idle_cores(&bench, time)? / 3.0)
    };
    let without =
        percent_after(|number| format!("CREATE TABLE bench.t{number} (k int PRIMARY KEY)"))?;
    let with = percent_after(|number| format!("ALTER TABLE bench.t{number} WITH cdc = true"))?;
    let mut table = Table::new(
        &format!("{IDLE_FEEDS} idle tables (target: feeds add at most 2%)"),
        &["Case", "% of a core per node"],
    );
    for (name, percent) in [
        ("Without feeds", without),
        ("With feeds", with),
        ("Difference", with - without),
    ] {
        table.row([name.to_owned(), format!("{percent:.1}")]);
    }
    table.print();
    Ok(())
}
