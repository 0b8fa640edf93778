//! Checks that the cost of an operation follows its size: ten times the size may take at most fifteen times the CPU
//! time, bytes between nodes or memory. `scaling/README.md` has the method.

mod lab;
mod meter;
mod workloads;

use anyhow::{Context, ensure};
use lab::Lab;
use meter::{COUNTERS, Cost, Meter};
use quorate_tests::{Setup, with_cluster};
use std::fmt::Write;
use std::path::Path;
use workloads::{DIMENSIONS, Dimension, Operation};

const FACTOR: usize = 10;
/// The number of times that an operation is measured before it fails. Other processes can add to any one figure.
const ATTEMPTS: usize = 3;

/// The measurements of one operation.
struct Row {
    name: String,
    operation: &'static Operation,
    usual_size: usize,
    /// The last costs at the usual and at the larger size.
    costs: [Cost; 2],
    /// The lowest ratio of each counter.
    ratios: [f64; 3],
}

impl Row {
    /// Returns the counters that have grown too much.
    fn excesses(&self) -> Vec<&'static str> {
        COUNTERS
            .into_iter()
            .zip(self.ratios)
            .filter(|(_, ratio)| *ratio > self.operation.ratio_max)
            .map(|(counter, _)| counter)
            .collect()
    }
}

/// Returns the rows of a dimension whose names contain one of the texts in `choice`, not yet measured.
fn chosen_rows(dimension: &Dimension, choice: &str) -> Vec<Row> {
    let mut rows = Vec::new();
    for operation in dimension.operations {
        let name = format!("{}.{}", dimension.name, operation.name);
        if choice.split(',').any(|text| name.contains(text)) {
            rows.push(Row {
                name,
                operation,
                usual_size: dimension.usual_size,
                costs: [Cost::default(); 2],
                ratios: [f64::INFINITY; 3],
            });
        }
    }
    rows
}

/// Measures the rows of a dimension at both sizes, and again those that exceed their bound.
async fn measure(
    lab: &mut Lab<'_>,
    meter: &Meter,
    dimension: &Dimension,
    rows: &mut [Row],
) -> anyhow::Result<()> {
    for _ in 0..ATTEMPTS {
        let mut pending: Vec<&mut Row> = rows
            .iter_mut()
            .filter(|row| !row.excesses().is_empty())
            .collect();
        if pending.is_empty() {
            break;
        }
        for size in [dimension.usual_size, dimension.usual_size * FACTOR] {
            Box::pin(lab.begin((dimension.set_up)(size)))
                .await
                .with_context(|| format!("the set-up of {} at {size}", dimension.name))?;
            for row in &mut pending {
                let cost = Box::pin(meter.measure(lab, row.operation, size))
                    .await
                    .with_context(|| format!("{} at {size}", row.name))?;
                let [_, previous] = row.costs;
                row.costs = [previous, cost];
            }
        }
        for row in pending {
            let [usual, larger] = row.costs;
            for (lowest, ratio) in row.ratios.iter_mut().zip(larger.ratios_to(usual)) {
                *lowest = lowest.min(ratio);
            }
        }
    }
    Ok(())
}

fn table(rows: &[Row]) -> anyhow::Result<String> {
    let mut table = "| Operation | Usual size | CPU, ms | Ratio | Between nodes, KiB | Ratio | Memory, MiB | Ratio | Bound |\n\
                     |---|--:|--:|--:|--:|--:|--:|--:|--:|\n"
        .to_owned();
    for row in rows {
        write!(table, "| {} | {} |", row.name, row.usual_size)?;
        let [usual, larger] = row.costs.map(Cost::values);
        for ((usual, larger), ratio) in usual.into_iter().zip(larger).zip(row.ratios) {
            write!(table, " {usual:.1} → {larger:.1} | {ratio:.1} |")?;
        }
        writeln!(table, " {} |", row.operation.ratio_max)?;
    }
    Ok(table)
}

fn setup(files: &Path) -> Setup {
    let repository = format!("url = 'file://{}/objects'", files.display());
    Setup::nodes(3)
        .with_default_sizes()
        .without_silence_detection()
        .set("memory_bytes=512MiB")
        .set("num_tokens=4")
        // Idle nodes must do little, and at an even rate.
        .set("gossip_interval_ms=250")
        .set("repair_interval_ms=0")
        .set("hinted_handoff=false")
        .set("auto_snapshot=false")
        .set("write_timeout_ms=30000")
        .set("read_timeout_ms=30000")
        .set("range_timeout_ms=30000")
        .set("metadata_timeout_ms=30000")
        .set(&format!("repositories={{ main = {{ {repository} }} }}"))
}

fn check(choice: &str) -> anyhow::Result<()> {
    let files = tempfile::tempdir()?;
    std::fs::create_dir(files.path().join("objects"))?;
    with_cluster(setup(files.path()), async |cluster| {
        cluster
            .admin(1, &["backup", "init", "main", "--no-encryption"])
            .await?;
        let meter = Meter::calibrate(cluster).await?;
        let mut lab = Lab::new(cluster, files.path())?;
        let mut measured = Vec::new();
        let mut problems = Vec::new();
        for dimension in DIMENSIONS {
            let mut rows = chosen_rows(dimension, choice);
            match Box::pin(measure(&mut lab, &meter, dimension, &mut rows)).await {
                Ok(()) => measured.extend(rows),
                Err(error) => problems.push(format!("{error:#}")),
            }
        }
        eprintln!("{}", table(&measured)?);
        for row in &measured {
            let excesses = row.excesses();
            if !excesses.is_empty() {
                let (name, counters) = (&row.name, excesses.join(", "));
                problems.push(format!("{name} exceeds its bound in {counters}"));
            }
        }
        ensure!(problems.is_empty(), "{}", problems.join("\n"));
        ensure!(!measured.is_empty(), "no operation matches {choice}");
        Ok(())
    })
}

/// This test measures CPU time, to which other clusters would add.
mod real_time {
    #[test]
    #[ignore = "release tier: scaling"]
    fn cost_follows_the_size_of_the_request() -> anyhow::Result<()> {
        super::check(&std::env::var("QUORATE_SCALING").unwrap_or_default())
    }
}
