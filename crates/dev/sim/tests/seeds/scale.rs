//! Counts the messages and bytes of large clusters and long links.

use quorate_node::NodeConfig;
use quorate_sim::network::WideArea;
use quorate_sim::scale::{Change, Transfer, TransferReport, run_large_cluster, run_slow_metadata};
use std::time::Duration;
use std::{env, thread};

const LINK: WideArea = WideArea {
    round_trip: Duration::from_millis(80),
    bytes_per_second: 150_000_000,
};

const BOOTSTRAP: Transfer = Transfer {
    change: Change::Bootstrap(1),
    num_tokens: 16,
    bytes: 0,
    small_tables: 0,
    wide_area: LINK,
};

fn simulate<T: Send + 'static>(run: impl FnOnce() -> Result<T, String> + Send + 'static) -> T {
    let thread = thread::Builder::new()
        .stack_size(super::STACK_BYTES)
        .spawn(run);
    thread
        .expect("a thread starts")
        .join()
        .expect("no task panics")
        .expect("the run completes")
}

#[test]
fn new_node_streams_from_its_own_datacenter() {
    let bootstrap = Transfer {
        change: Change::Bootstrap(3),
        num_tokens: 4,
        bytes: 2 << 20,
        ..BOOTSTRAP
    };
    let traffic = simulate(move || bootstrap.run()).traffic;
    assert!(traffic.near_bytes > 2 << 20, "{traffic:?}");
    assert!(traffic.far_bytes < traffic.near_bytes / 100, "{traffic:?}");
}

#[test]
fn streaming_over_a_slow_link_fetches_no_page_twice() {
    let wide_area = WideArea {
        bytes_per_second: 500_000,
        ..LINK
    };
    let bootstrap = Transfer {
        num_tokens: 1,
        bytes: 16 << 20,
        wide_area,
        ..BOOTSTRAP
    };
    let traffic = simulate(move || bootstrap.run()).traffic;
    assert!(
        (16 << 20..17 << 20).contains(&traffic.far_bytes),
        "{traffic:?}"
    );
}

#[expect(clippy::print_stdout, reason = "the test prints its figures")]
fn measure(mut transfer: Transfer, round_trip: Duration) -> TransferReport {
    transfer.wide_area.round_trip = round_trip;
    let report = simulate(move || transfer.run());
    println!("{transfer:?}\n  {report:.2?}");
    let bytes_max = NodeConfig::default().stream_bytes_max as u64;
    assert!(report.traffic.far_bytes_in_flight_max <= bytes_max);
    report
}

/// Checks that the delay leaves 70% of the rate, with and without the waits before and after the movement.
#[expect(clippy::print_stdout, reason = "the test prints its figures")]
fn check_rate(transfer: Transfer) {
    let near = measure(transfer, Duration::ZERO);
    let far = measure(transfer, LINK.round_trip);
    let movement = (near.streaming + near.repair).div_duration_f64(far.streaming + far.repair);
    let total = near.total.div_duration_f64(far.total);
    println!("  share of the rate: {movement:.2} for the movement, {total:.2} in total");
    assert!(movement >= 0.7 && total >= 0.7);
}

#[test]
#[ignore = "release tier: process"]
fn whole_bootstrap_keeps_its_rate_over_a_long_round_trip() {
    // The rows take eleven seconds. The fixed round trips of a bootstrap add less than three.
    check_rate(Transfer {
        bytes: 1_536 << 20,
        ..BOOTSTRAP
    });
}

#[test]
#[ignore = "release tier: process"]
fn single_token_fills_a_link_with_a_long_round_trip() {
    let bootstrap = Transfer {
        num_tokens: 1,
        bytes: 512 << 20,
        ..BOOTSTRAP
    };
    let report = measure(bootstrap, LINK.round_trip);
    let rate = bootstrap.bytes as f64 / report.streaming.as_secs_f64();
    assert!(rate >= 0.7 * LINK.bytes_per_second as f64);
    assert!(report.repair < report.streaming / 2);
}

#[test]
#[ignore = "release tier: process"]
fn other_movements_keep_their_rate_over_a_long_round_trip() {
    // With a slower link, fewer rows outweigh the fixed number of round trips.
    let wide_area = WideArea {
        bytes_per_second: 20_000_000,
        ..LINK
    };
    for (change, bytes) in [
        (Change::Replacement, 128 << 20),
        (Change::Decommission, 160 << 20),
        (Change::RaisedFactor, 160 << 20),
    ] {
        check_rate(Transfer {
            change,
            bytes,
            wide_area,
            ..BOOTSTRAP
        });
    }
}

#[test]
#[ignore = "release tier: process"]
fn small_tables_share_their_round_trips() {
    check_rate(Transfer {
        small_tables: 200,
        ..BOOTSTRAP
    });
}

#[test]
fn metadata_crosses_a_slow_link() {
    for (tables, needs_snapshot) in [(20, false), (70, true)] {
        let traffic = simulate(move || run_slow_metadata(tables));
        assert_eq!(
            traffic.requests.contains_key("snapshot"),
            needs_snapshot,
            "{traffic:?}"
        );
    }
}

#[test]
#[ignore = "release tier: process"]
fn large_cluster_serves_grows_and_loses_a_rack() {
    let nodes = env::var("QUORATE_SIM_NODES").map_or(300, |nodes| nodes.parse().unwrap());
    simulate(move || {
        // Four tokens for each node keep an unoptimized build within its time limit.
        run_large_cluster(nodes, 4, |phase| {
            println!("{phase}");
            // Above 12 nodes, idle nodes send no probes, and their other messages do not grow with the cluster.
            assert!(phase.name != "idle" || phase.mean_rate() < 40.0);
        })
    });
}
