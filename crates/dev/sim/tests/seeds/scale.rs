//! Counts the messages and bytes of large clusters and long links.

use quorate_node::NodeConfig;
use quorate_sim::network::WideArea;
use quorate_sim::scale::{Bootstrap, run_large_cluster, run_slow_metadata};
use std::time::Duration;
use std::{env, thread};

const LINK: WideArea = WideArea {
    round_trip: Duration::from_millis(80),
    bytes_per_second: 150_000_000,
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
    let bootstrap = Bootstrap {
        members: 3,
        num_tokens: 4,
        bytes: 2 << 20,
        wide_area: LINK,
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
    let bootstrap = Bootstrap {
        members: 1,
        num_tokens: 1,
        bytes: 16 << 20,
        wide_area,
    };
    let traffic = simulate(move || bootstrap.run()).traffic;
    assert!(
        (16 << 20..17 << 20).contains(&traffic.far_bytes),
        "{traffic:?}"
    );
}

#[test]
#[ignore = "release tier: process"]
fn streaming_fills_a_link_with_a_long_round_trip() {
    const BYTES: usize = 512 << 20;
    let rate = |num_tokens, round_trip| {
        let bootstrap = Bootstrap {
            members: 1,
            num_tokens,
            bytes: BYTES,
            wide_area: WideArea { round_trip, ..LINK },
        };
        let report = simulate(move || bootstrap.run());
        let rate = BYTES as f64 / report.streaming.as_secs_f64() / 1e6;
        println!("{num_tokens} tokens, {round_trip:?}: {rate:.0} MB/s, {report:?}");
        assert!(
            report.traffic.far_bytes_in_flight_max <= NodeConfig::default().stream_bytes_max as u64
        );
        assert!(report.repair < report.streaming);
        rate
    };
    let without_delay = rate(16, Duration::ZERO);
    for num_tokens in [1, 16] {
        assert!(rate(num_tokens, LINK.round_trip) >= (0.7 * without_delay).max(100.0));
    }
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
