//! The budgets of an application's requests on one node, in tables that have had a deletion.

use crate::callgrind::{self, Meter};
use crate::{COUNTED, ROUNDS, SETTINGS, Verdict, memory_directory};
use quorate_benches::Table;
use quorate_benches::application::{Application, Kind};
use quorate_benches::native::Connection;
use quorate_benches::nodes::Cluster;
use quorate_types::ConsistencyLevel;
use std::path::Path;

const ROWS: u64 = 10_000;

/// Each request's name, kind, number in a round, and allowed instructions without and with PGO. Reads come first, so that
/// they find all rows in one SST file.
const BUDGETS: [(&str, Kind, usize, [f64; 2]); 4] = [
    ("point read", Kind::Read, COUNTED, [40_000.0, 39_000.0]),
    ("slice", Kind::Slice, COUNTED / 10, [340_000.0, 284_000.0]),
    ("insert", Kind::Insert, COUNTED, [29_000.0, 26_000.0]),
    ("batch", Kind::Batch, COUNTED / 20, [645_000.0, 560_000.0]),
];

/// The bytes that a request may store through `memcpy`. The others make copies that are too long to be counted.
const COPY_BUDGETS: [(&str, f64); 2] = [("point read", 12_000.0), ("insert", 9_000.0)];

pub(crate) fn measure(
    runtime: &tokio::runtime::Runtime,
    folder: &Path,
    verdict: &mut Verdict,
) -> anyhow::Result<()> {
    let launcher = callgrind::counting_copies(callgrind::launcher(folder));
    let cluster = Cluster::start_with(&launcher, &memory_directory(), 1, &SETTINGS)?;
    runtime.block_on(cluster.wait_until_ready())?;
    let connection = Connection::open(&cluster.native_address(1), ConsistencyLevel::One)?;
    let mut application = Application::create(connection, 1, ROWS)?;
    cluster.flush()?;
    let meter = Meter::new(folder, cluster.pids())?;
    let mut table = Table::new(
        "What a request costs one node, and may cost",
        &[
            "request",
            "instructions, k",
            "budget",
            "allocations",
            "atomic operations",
            "copied, KB",
            "budget",
        ],
    );
    let has_pgo = std::env::var("PGO").is_ok_and(|value| value == "1");
    for (name, kind, count, [plain, optimized]) in BUDGETS {
        let budget = if has_pgo { optimized } else { plain };
        let cost = meter.least(name, ROUNDS, count, |count| application.drive(kind, count))?;
        let copy_budget = COPY_BUDGETS.iter().find(|(request, _)| *request == name);
        let copy_budget = copy_budget.map(|(_, bytes)| *bytes);
        let kilobytes = |bytes: f64| format!("{:.1}", bytes / 1e3);
        table.row([
            name.to_owned(),
            format!("{:.1}", cost.instructions / 1e3),
            format!("{:.1}", budget / 1e3),
            format!("{:.1}", cost.allocations),
            format!("{:.0}", cost.atomics),
            copy_budget.map_or_else(String::new, |_| kilobytes(cost.copied_bytes)),
            copy_budget.map_or_else(String::new, kilobytes),
        ]);
        verdict.check(name, "instructions", cost.instructions, budget);
        if let Some(bytes) = copy_budget {
            verdict.check(name, "copied bytes", cost.copied_bytes, bytes);
        }
    }
    table.print();
    Ok(())
}
