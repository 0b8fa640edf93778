//! Tests that slow requests, slow links and full disks are traced to their causes.

use super::examine_with;
use crate::doctor::Finding;

const SUSTAINED: &str = "/slow_steps/0/active_secs=30";
/// The changes are separated by spaces, so these are escaped.
const LOCK_WAIT: &str = r#"/slow_steps/0/step="lock\u0020wait""#;
const LWT_QUEUE: &str = r#"/slow_steps/0/step="LWT\u0020queue\u0020and\u0020prepare""#;
const LEVEL_QUEUE: &str = r#"/slow_steps/0/step="service\u0020level\u0020queue""#;
const READ: &str = r#"/slow_steps/0/step="read""#;
const HOUSE: &str = r#"/contention/0/partition/key="name=house""#;
const QUICK_SYNCS: &str = "/nodes/1/stats/last_minute/log_syncs/p99_micros=2000";

#[track_caller]
fn only_finding(changes: &[&str]) -> Finding {
    let mut findings = examine_with(&changes.join(" "));
    assert_eq!(findings.len(), 1, "{findings:?}");
    findings.remove(0)
}

#[test]
fn slow_requests_name_their_step_and_its_cause() {
    let cases: &[(&[&str], &str, &str)] = &[
        (&[], "b", "a commit log sync takes up to 900 ms"),
        (
            &["/nodes/1/stats/last_minute/write_stall_secs=20"],
            "b",
            "held back writes for 20 s",
        ),
        (
            &[READ, "/nodes/1/stats/last_minute/cpu_wait_share=0.5"],
            "b",
            "waited for a processor core for 50%",
        ),
        (
            &[
                READ,
                "/nodes/1/stats/last_minute/cache_misses=9",
                r#"/nodes/1/stats/last_minute/replica_reads={"p99_micros":500000}"#,
            ],
            "b",
            "9 of 9 reads needed the disk",
        ),
        (&[QUICK_SYNCS], "b", "waited for b, or for the network"),
        (
            &[QUICK_SYNCS, "/slow_steps/0/service_micros=900000000"],
            "b",
            "which spent most of that time",
        ),
        (
            &[READ, "/slow_steps/0/tombstones=8000000"],
            "shop.orders",
            "0 rows and 4000 tombstones",
        ),
        (
            &[
                READ,
                "/slow_steps/0/rows_scanned=8000000",
                r#"/large_partitions/0/partition/key="id=7""#,
            ],
            "shop.orders",
            "the partition id=7 of shop.orders, with 99 MiB",
        ),
        (
            &[LOCK_WAIT, HOUSE],
            "shop.orders",
            "most of all at the partition name=house",
        ),
        (&[LWT_QUEUE], "b", "a commit log sync"),
        (
            &[LEVEL_QUEUE, r#"/slow_steps/0/service_level="reports""#],
            "shop.orders",
            "the service level reports",
        ),
        (
            &[r#"/slow_steps/0/step="functions""#],
            "shop.orders",
            "work on the coordinator",
        ),
    ];
    for (changes, subject, cause) in cases {
        let finding = only_finding(&[SUSTAINED, &changes.join(" ")]);
        assert_eq!(finding.check, "slow_requests", "{finding:?}");
        assert_eq!(finding.subject, *subject, "{finding:?}");
        assert!(finding.message.contains(cause), "{finding:?}");
        assert!(finding.message.contains("took 600 ms each"), "{finding:?}");
    }
}

#[test]
fn cause_with_its_own_check_gains_the_symptom_instead_of_a_second_finding() {
    let cases: &[(&[&str], &str)] = &[
        (&["/links/0/min_micros=390000"], "slow_link"),
        (
            &["/nodes/1/stats/last_minute/log_syncs/p50_micros=600000"],
            "slow_disk",
        ),
        (
            &[LOCK_WAIT, "/contention/0/lock_micros=900000000"],
            "contention",
        ),
        (
            &[LWT_QUEUE, "/contention/0/queue_micros=900000000"],
            "contention",
        ),
    ];
    for (changes, check) in cases {
        let finding = only_finding(&[SUSTAINED, &changes.join(" ")]);
        assert_eq!(finding.check, *check);
        assert!(
            finding.message.contains("2000 requests were slow"),
            "{finding:?}"
        );
    }
}

#[test]
fn slow_links_in_both_directions_are_one_finding_for_their_common_node() {
    let links = [("a", "c"), ("c", "a"), ("b", "c"), ("c", "b")].map(|(from, to)| {
        format!(
            r#"{{"from":"{from}","to":"{to}","samples":32,"min_micros":400000,"p50_micros":400000,"best_micros":300}}"#
        )
    });
    let finding = only_finding(&[&format!("/links=[{}]", links.join(","))]);
    assert_eq!(finding.subject, "c");
    assert_eq!(
        finding.message,
        "The network is slow: a round trip to the node from a, b takes 400 ms instead of 0.3 ms, \
         and a round trip from the node to a, b takes 400 ms instead of 0.3 ms."
    );
}

#[test]
fn full_disk_names_its_largest_use_and_the_remedy_for_that() {
    for (field, name, command) in [
        ("future_bytes", "other programs' files", "du -xh"),
        ("snapshots_bytes", "snapshots", "snapshot list"),
        ("hints_bytes", "hints", "listpendinghints"),
        ("tables_bytes", "tables", "tablestats"),
    ] {
        let usage = format!(r#"/nodes/0/stats/storage/usage={{"{field}":80000000000}}"#);
        let finding = only_finding(&["/nodes/0/disk_full=true", &usage]);
        let largest = format!("The largest part is {name}, ");
        assert!(finding.message.contains(&largest), "{finding:?}");
        assert!(finding.command.contains(command), "{finding:?}");
    }
}

#[test]
fn filling_disk_says_how_long_its_space_lasts() {
    let finding = only_finding(&[
        r#"/nodes/0/stats/storage={"writable_bytes":4294967296,"usage":{},"growth_bytes_per_hour":1073741824}"#,
    ]);
    assert!(
        finding
            .message
            .ends_with("growth of 1.0 GiB an hour, the space lasts 4 hours."),
        "{finding:?}"
    );
}

#[test]
fn node_that_keeps_going_silent_points_to_the_network() {
    let finding = only_finding(&[
        r#"/nodes/0/conditions=["silent"]"#,
        r#"/nodes/1/stats/peer_silences={"a":4}"#,
    ]);
    assert!(finding.message.contains("4 times in 2 min"), "{finding:?}");
    assert_eq!(finding.command, "tracepath a");
}

#[test]
fn exhausted_connections_name_their_holder() {
    let connection = |host: u8, role: &str| ("cql", [10, 0, 0, host].into(), Some(role.to_owned()));
    let leaked = std::iter::repeat_n(connection(5, "insights"), 9);
    let uses = crate::ConnectionUse::of(leaked.chain([connection(6, "web")]));
    let uses = serde_json::to_string(&uses).unwrap();
    let finding = only_finding(&[
        &format!("/nodes/0/stats/connection_use={uses}"),
        r#"/settings=[{"name":"native_connections_max","value":"10"}]"#,
    ]);
    assert_eq!(
        finding.message,
        "The node has 10 connections, and refuses clients at native_connections_max (10). \
         Role insights at 10.0.0.5 holds 9 of them."
    );
}
