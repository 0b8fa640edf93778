//! The CPU time of a write with images, against that of a write with a feed and a read of its row.

use crate::costs::total;
use crate::setup::Bench;
use quorate_benches::native::{until, up_to};
use quorate_benches::{Run, Table};
use quorate_types::ConsistencyLevel::Quorum;

const ROUNDS: usize = 5;
/// The rows exist before the first round, so that every write has a row before it.
const ROWS: u64 = 50_000;
const IMAGES: &str = "{'enabled': true, 'preimage': true, 'postimage': true}";

pub(crate) fn measure(run: &Run) -> anyhow::Result<()> {
    let time = run.seconds(5)?;
    let mut bench = Bench::start(&[])?;
    let mut feed = bench.table("bench.feed", "true", Quorum)?;
    let mut images = bench.table("bench.images", IMAGES, Quorum)?;
    bench.cost(|| feed.overwrite(ROWS, up_to(ROWS as usize)))?;
    bench.cost(|| images.overwrite(ROWS, up_to(ROWS as usize)))?;
    let mut writes = Vec::new();
    let mut reads = Vec::new();
    let mut imaged = Vec::new();
    for _ in 0..ROUNDS {
        writes.push(bench.cost(|| feed.overwrite(ROWS, until(time)))?);
        reads.push(bench.cost(|| feed.read("bench.feed", ROWS, until(time)))?);
        imaged.push(bench.cost(|| images.overwrite(ROWS, until(time)))?);
    }
    let baseline = total(&writes).cpu_micros + total(&reads).cpu_micros;
    let mut table = Table::new(
        "Writes with images (target: a CPU ratio of at most 1.5)",
        &[
            "Case",
            "µs of CPU",
            "requests/s",
            "CPU ratio to the first two together",
        ],
    );
    for (name, rounds) in [
        ("Write with a feed", writes),
        ("Read", reads),
        ("Write with images", imaged),
    ] {
        let cost = total(&rounds);
        table.row([
            name.to_owned(),
            format!("{:.1}", cost.cpu_micros),
            format!("{:.0}", cost.per_second),
            format!("{:.2}", cost.cpu_micros / baseline),
        ]);
    }
    table.print();
    Ok(())
}
