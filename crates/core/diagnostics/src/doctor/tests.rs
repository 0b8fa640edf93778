//! Tests that each check fires on its fault, and that none fires on a healthy cluster.

mod causes;

use super::*;
use serde_json::{Value, json};

const GIB: u64 = 1 << 30;
const DAY: u64 = 86_400;

/// Returns a report of three loaded nodes, with one entry in each list that a check reads.
fn healthy() -> Value {
    let nodes = ["a", "b", "c"].map(|name| {
        let syncs = json!({"count": 900, "p50_micros": 1_000, "p99_micros": 900_000});
        json!({
            "address": name, "up": true, "build_level": 4, "data_bytes": GIB, "clock_offset_ms": 0.0,
            "stats": {
                "uptime_secs": 9 * DAY, "repair_interval_secs": DAY,
                "process": {"disk_free_bytes": 15 * GIB, "disk_size_bytes": 100 * GIB, "open_files_max": 1_000},
                "storage": {"writable_bytes": 10 * GIB},
                "recent": {"secs": 10.0, "requests": 10_000, "log_syncs": syncs},
                "last_minute": {"secs": 60.0, "requests": 60_000, "log_syncs": syncs},
            },
        })
    });
    let partition = json!({"keyspace": "shop", "table": "orders"});
    json!({
        "nodes": nodes,
        "cluster": {
            "level": 4, "metadata_replicas": 3, "metadata_replicas_up": 3,
            "keyspaces": [{
                "name": "shop", "quorum": {"spare_nodes": 1, "spare_nodes_when_healthy": 1},
                "datacenters": [{"name": "dc1", "replication_factor": 3, "racks": 3}],
            }],
            "repositories": [{"name": "main", "age_secs": DAY, "interval_secs": DAY}],
        },
        "tables": [{"keyspace": "shop", "table": "orders", "ranges": 48, "age_secs": 9 * DAY}],
        "hot_partitions": [{"partition": partition, "reads_per_second": 300.0, "samples": 150}],
        "large_partitions": [{"partition": partition, "bytes": 99 << 20}],
        "locks": [{"partition": partition, "age_micros": 9_000_000, "lock": {"primary": partition}}],
        "feeds": [{
            "keyspace": "shop", "table": "orders", "streams": 8, "ttl_secs": 1_000, "outbox_age_secs": 60,
            "consumer_lag_secs": 750, "consumer_node": "a",
        }],
        "statements": [{"filtering": true, "calls": {"count": 10}, "rows_scanned": 50_000}],
        "errors": [{
            "kind": "InvalidRequest", "keyspace": "shop", "table": "orders", "statement": "INSERT", "role": "app",
            "ongoing": 60, "ongoing_secs": 60, "per_second": 1.0,
        }],
        "slow_steps": [{
            "step": "write", "keyspace": "shop", "table": "orders", "node": "b", "window_secs": 40, "active_secs": 9,
            "requests": 2_000, "micros": 1_200_000_000, "statement": "UPDATE",
        }],
        "contention": [{
            "partition": partition, "window_secs": 40, "requests": 70, "slow_or_failed": 70, "lock_micros": 39_000_000,
        }],
        "links": [{"from": "a", "to": "b", "samples": 32, "min_micros": 300, "p50_micros": 400_000, "best_micros": 200}],
        "settings": [{"name": "tombstone_warn_threshold", "value": "1000"}],
        "tasks": [{"kind": "movement", "state": "running", "stalled_secs": 60}],
    })
}

/// Examines the healthy report after changes of the form `/path/of/field=JSON`, separated by spaces.
fn examine_with(changes: &str) -> Vec<Finding> {
    let mut report = healthy();
    for change in changes.split_whitespace() {
        let (path, value) = change.split_once('=').unwrap();
        let (parent, field) = path.rsplit_once('/').unwrap();
        report.pointer_mut(parent).unwrap()[field] = serde_json::from_str(value).unwrap();
    }
    examine(&serde_json::from_value(report).unwrap())
}

/// On each line, a check and changes that trigger it.
const FAULTS: &str = r#"
cluster_conflict   /nodes/0/up=false /nodes/0/stats=null /nodes/1/stats/namesakes=["a"]
node_down          /nodes/0/up=false /nodes/0/stats=null /nodes/1/stats/sees_down=["a"]
node_silent        /nodes/0/stats=null /missing=[{"node":"a"}]
node_silent        /nodes/0/stats=null /nodes/0/conditions=["silent"]
node_silent        /nodes/0/stats=null /nodes/0/conditions=["silent"] /nodes/1/stats/peer_silences={"a":3}
connections        /nodes/0/stats/connection_use=[{"protocol":"cql","open":190}] /settings=[{"name":"native_connections_max","value":"200"}]
client_clock       /nodes/0/stats/client_clocks=[{"client":"c","offset_ms":9000}] /nodes/1/stats/client_clocks=[{"client":"c"}]
node_paused        /nodes/0/stats/pause_secs_ago=5
cpu_starved        /nodes/0/stats/last_minute/cpu_wait_share=0.9
tombstone_scan     /statements/0/tombstones_max=1001
tombstone_scan     /statements/0/tombstones=600000
peer_unreachable   /nodes/1/stats/sees_down=["a"]
peer_unreachable   /nodes/1/stats/sees_silent=["a"]
disk_full          /nodes/0/disk_full=true /nodes/0/stats/storage/writable_bytes=0
disk_space         /nodes/0/stats/storage/writable_bytes=5000000000
disk_space         /nodes/0/data_bytes=80000000000
disk_stalled       /nodes/0/conditions=["disk_stalled"]
forked             /nodes/0/conditions=["forked"]
fenced             /nodes/0/conditions=["fenced"]
behind             /nodes/0/conditions=["behind"]
corrupt_file       /nodes/0/conditions=["corrupt_file"]
clock_skew         /nodes/0/conditions=["clock_ahead"] /nodes/0/clock_offset_ms=60000
clock_skew         /nodes/0/clock_offset_ms=-700
slow_disk          /nodes/0/stats/recent/log_syncs/p50_micros=200000
slow_disk          /nodes/0/stats/last_minute/log_syncs/p50_micros=30000
slow_disk          /nodes/0/stats/last_minute/log_syncs/p50_micros=600000 /nodes/0/datacenter="alone"
low_memory         /nodes/0/stats/process/low_memory_secs=30
audit_failing      /nodes/0/stats/process/audit_failure="refused"
open_files         /nodes/0/stats/process/open_files=950
internal_error     /nodes/0/stats/panic_secs_ago=5
certificate        /nodes/0/stats/process/certificates=[{"expires_millis":0}]
certificate        /nodes/0/stats/process/certificates=[{"expires_millis":86400000}]
certificate        /nodes/0/stats/process/certificates=[{"expires_millis":4000000000000,"authority_expires_millis":86400000}]
revocation_list    /nodes/0/stats/process/certificates=[{"expires_millis":4000000000000,"revocation_list_expires_millis":0}]
unencrypted_node   /nodes/0/stats/process/encryption="on" /nodes/1/stats/process/encryption="on"
unencrypted_node   /nodes/0/stats/process/encryption="pending" /nodes/1/stats=null /nodes/2/stats=null /hot_partitions=[]
failing_requests   /nodes/0/stats/last_minute/errors=700
failing_statement  /errors/0/per_second=31
failing_statement  /errors/0/per_second=31 /nodes/0/stats/last_minute/errors=700 /nodes/1/stats/last_minute/errors=700 /nodes/2/stats/last_minute/errors=700
failing_statement  /errors/0/kind="ReadFailure" /statements/0/statement="INSERT" /statements/0/keyspace="shop" /statements/0/table="orders" /statements/0/errors=1
failing_statement  /errors/0/unplanned=true
failing_statement  /errors/0/unplanned=true /errors/0/table="" /errors/0/kind="AuthenticationFailed"
failing_statement  /statements/0/statement="INSERT" /statements/0/keyspace="shop" /statements/0/table="orders" /statements/0/errors=5
failing_statement  /errors/0/per_second=900 /errors/0/kind="Unprepared"
failing_statement  /errors=[{"table":"a","ongoing":10,"ongoing_secs":20,"per_second":20},{"table":"b","ongoing":10,"per_second":20}]
data_lost          /nodes/1/stats/tables_with_losses=1
hints_expired      /nodes/0/stats/hints_lost_secs_ago=5
archive_lagging    /nodes/0/stats/archive_lag_secs=400
metadata_quorum    /cluster/metadata_replicas_up=1
upgrade_unfinished /nodes/0/build_level=5
quorum_at_risk     /cluster/keyspaces/0/quorum/spare_nodes=0
quorum_lost        /cluster/keyspaces/0/quorum/spare_nodes=-1
quorum_lost        /cluster/keyspaces/0/datacenters=[{},{"replication_factor":3,"local_quorum":{"spare_nodes":-1}}]
too_few_nodes      /cluster/keyspaces/0/quorum={"spare_nodes":-1,"spare_nodes_when_healthy":-1}
too_few_racks      /cluster/keyspaces/0/datacenters/0/racks=2
backup_overdue     /cluster/repositories/0/age_secs=200000
backup_failed      /cluster/repositories/0/failed=["verify"]
job_blocked        /tasks/0/kind="restore" /tasks/0/message="unreadable"
settings_differ    /differing_settings=[{"name":"hinted_handoff","values":{"true":["a"],"false":["b"]}}]
repair_overdue     /tables/0/repair_age_secs=300000
repair_overdue     /tables/0/ranges_never_repaired=1
movement_stuck     /tasks/0/stalled_secs=1000
change_blocked     /cluster/blocked_changes=[{"subject":"shop","option":"replication"}]
handover_owed      /cluster/handovers=[{"node":"a","host_id":"1","tables":["shop.carts"]}]
hot_partition      /hot_partitions/0/writes_per_second=900
large_partition    /large_partitions/0/bytes=104857600
large_partition    /large_partitions/0/tombstones=100000
filtering_scan     /statements/0/rows_scanned=500000
lock_stuck         /locks/0/age_micros=10000000
contention         /contention/0/lock_micros=80000000
slow_link          /links/0/min_micros=390000
slow_link          /links/0/min_micros=390000 /links/0/is_remote=true
slow_requests      /slow_steps/0/active_secs=10
feed_backlog       /feeds/0/outbox_age_secs=61
feed_stalled       /feeds/0/outbox_age_secs=10 /feeds/0/blocked_by="no_log_majority"
feed_outbox_full   /feeds/0/outbox_age_secs=900 /feeds/0/full_nodes=["a"]
feed_consumer_lagging /feeds/0/consumer_lag_secs=751
feed_consumer_stopped /feeds/0/named_consumers=[{"name":"search","lag_secs":500,"retention_secs":7000}]
feed_consumer_expired /feeds/0/named_consumers=[{"name":"search","expired":true}]
"#;

/// On each line, a situation that resembles a fault.
const HEALTHY: &str = r#"
not_asked          /nodes/0/stats=null /nodes/0/clock_offset_ms=null
few_connections    /nodes/0/stats/connection_use=[{"protocol":"cql","open":170}] /settings=[{"name":"native_connections_max","value":"200"}]
old_pause          /nodes/0/stats/pause_secs_ago=700
idle_consumer      /feeds/0/named_consumers=[{"name":"search","lag_secs":499,"retention_secs":7000}]
brief_cpu_wait     /nodes/0/stats/last_minute={"secs":10,"cpu_wait_share":0.9}
few_tombstones     /statements/0/tombstones_max=1000 /statements/0/tombstones=10000
warning_off        /statements/0/tombstones_max=60000 /settings/0/value="-1"
long_round_trip    /nodes/0/clock_offset_ms=700 /nodes/0/clock_error_ms=400
restarted_node     /nodes/1/stats/sees_down=["a"] /nodes/0/stats/uptime_secs=3
few_slow_syncs     /nodes/0/stats/recent/log_syncs={"count":3,"p50_micros":900000}
brief_slow_syncs   /nodes/0/stats/recent/log_syncs/p50_micros=50000
equally_slow_disks /nodes/0/stats/recent/log_syncs/p50_micros=200000 /nodes/1/stats/recent/log_syncs/p50_micros=90000 /nodes/2/stats=null
unknown_limits     /nodes/0/stats/process={"open_files":50}
current_list       /nodes/0/stats/process/certificates=[{"expires_millis":4000000000000,"revocation_list_expires_millis":4000000000000}]
current_authority  /nodes/0/stats/process/certificates=[{"expires_millis":4000000000000,"authority_expires_millis":4000000000000}]
all_encrypted      /nodes/0/stats/process/encryption="on" /nodes/1/stats/process/encryption="on" /nodes/2/stats=null
backpressure       /nodes/0/stats/process/low_memory_secs=2
few_errors         /nodes/0/stats/last_minute={"requests":5,"errors":2}
burst_of_errors    /errors/0/per_second=900 /errors/0/ongoing_secs=9
ended_errors       /errors/0/unplanned=true /errors/0/ongoing=0
typing_mistakes    /errors/0/unplanned=true /errors/0/ongoing=19
driver_probes      /errors/0/unplanned=true /errors/0/keyspace="system"
prepared_again     /errors/0/unplanned=true /errors/0/per_second=100 /errors/0/kind="Unprepared"
completed_start    /errors/0/per_second=900 /errors/0/kind="IsBootstrappingErrorMessage" /errors/0/last_secs_ago=3
rare_bad_literal   /errors/0/unplanned=true /statements/0/statement="INSERT" /statements/0/keyspace="shop" /statements/0/table="orders" /statements/0/errors=1
one_replica        /cluster/keyspaces/0/quorum={"spare_nodes":0,"spare_nodes_when_healthy":0}
one_rack           /cluster/keyspaces/0/datacenters/0/racks=1
five_replicas      /cluster/keyspaces/0/datacenters/0/replication_factor=5
new_table          /tables/0/ranges_never_repaired=48 /tables/0/age_secs=5
new_node           /tables/0/ranges_never_repaired=16 /nodes/0/stats/uptime_secs=100
paused_movement    /tasks/0/stalled_secs=9000 /tasks/0/state="paused"
ended_load         /nodes/0/stats/recent={} /nodes/1/stats/recent={} /nodes/2/stats/recent={}
export             /statements/0/rows_scanned=500000 /statements/0/rows_returned=100000
distant_datacenter /links/0/min_micros=250000 /links/0/best_micros=240000 /links/0/is_remote=true
new_connection     /links/0/min_micros=390000 /links/0/samples=2
brief_lock_waits   /contention/0/lock_micros=80000000 /contention/0/slow_or_failed=0
rare_slow_requests /slow_steps/0/active_secs=30 /slow_steps/0/requests=30
low_slow_threshold /slow_steps/0/active_secs=30 /slow_steps/0/micros=9000000
old_commit_record  /locks/0/age_micros=60000000 /locks/0/lock=null
brief_feed_stall   /feeds/0/outbox_age_secs=9 /feeds/0/blocked_by="no_log_majority"
short_filters      /statements/0/rows_scanned=500000 /statements/0/calls/count=50000
"#;

fn cases(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.trim()
        .lines()
        .map(|line| line.split_once(' ').unwrap())
}

#[test]
fn each_fault_causes_one_documented_finding_with_a_runbook() {
    let repository = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let manual = std::fs::read_to_string(repository.join("docs/reference/diagnostics.md")).unwrap();
    for (check, changes) in cases(FAULTS) {
        let findings = examine_with(changes);
        let checks: Vec<_> = findings.iter().map(|it| it.check.as_str()).collect();
        assert_eq!(checks, [check], "{changes}");
        let runbook = &findings[0].runbook;
        assert!(
            repository.join(runbook).is_file(),
            "{check} has no runbook at {runbook:?}"
        );
        let link = format!("[`{check}`]({})", runbook.replacen("docs/", "../", 1));
        assert!(manual.contains(&link), "the manual lacks {link}");
    }
}

#[test]
fn healthy_clusters_have_no_findings() {
    assert_eq!(examine(&Report::default()), []);
    assert_eq!(examine_with(""), []);
    for (situation, changes) in cases(HEALTHY) {
        assert_eq!(examine_with(changes), [], "{situation}");
    }
}

#[test]
fn findings_are_bounded_and_the_critical_ones_come_first() {
    let down = json!(vec![json!({"up": false}); 100]);
    let findings = examine_with(&format!(
        "/nodes={down} /cluster/keyspaces/0/quorum/spare_nodes=-1"
    ));
    assert_eq!(findings.len(), 12);
    assert_eq!(findings[0].check, "quorum_lost");
    assert_eq!(findings[11].message, "The check node_down found 90 more.");
}

#[test]
fn application_that_fails_completely_is_critical_on_a_busy_cluster() {
    let findings = examine_with(
        r#"/errors/0/unplanned=true /errors/0/client="10.0.0.9" /errors/0/cause="Undefined\n""#,
    );
    assert_eq!(findings[0].severity, Severity::Critical);
    assert_eq!(findings[0].subject, "shop.orders");
    assert_eq!(
        findings[0].message,
        "60 requests have failed in 60 s, most calls of one statement. \
         Role app at 10.0.0.9 gets InvalidRequest for INSERT. Cause: Undefined\\n."
    );
    let paused = examine_with("/errors/0/unplanned=true /errors/0/last_secs_ago=40");
    assert!(paused[0].message.ends_with("The last error was 40 s ago."));
    let logins = examine_with(r#"/errors/0/per_second=9000 /errors/0/table="""#);
    assert_eq!(logins[0].severity, Severity::Warning);
}

#[test]
fn node_that_cannot_be_reached_is_reported_with_the_last_error() {
    let down = r#"/nodes/0/up=false /nodes/0/stats=null /nodes/1/stats/connection_errors={"a":{"message":"timeout"}}"#;
    let message = &examine_with(down)[0].message;
    assert!(message.ends_with("from b failed: timeout."), "{message}");
    let findings = examine_with(&format!(
        r#"{down} /nodes/2/stats/connection_errors={{"a":{{"message":"expired","rejected":true}}}}"#
    ));
    assert_eq!(
        findings[0].message,
        "A node is running at this address, but c cannot connect to it: expired. It counts as down."
    );
    assert_eq!(findings[0].command, "quorate check-config");
}

#[test]
fn stuck_lock_names_its_table_and_its_primary() {
    let findings = examine_with(
        r#"/locks/0/age_micros=45000000 /locks/0/lock/primary={"keyspace":"shop","table":"stock","key":"id=7"}"#,
    );
    assert_eq!(findings[0].subject, "shop.orders");
    assert_eq!(
        findings[0].message,
        "A transaction has locked a partition of shop.orders for 45 s, and requests that need it fail. \
         The transaction is decided at its primary, the partition id=7 of shop.stock."
    );
}

#[test]
fn full_outbox_is_critical_and_names_the_cause_of_the_backlog() {
    for (change, cause) in [
        (r#"blocked_by="too_few_nodes""#, "too few nodes"),
        (r#"blocked_by="no_log_majority""#, "lacks a majority"),
        (r#"blocked_by="no_read_quorum""#, "lacks a read quorum"),
        (r#"error="timeout""#, "Publication fails: timeout."),
    ] {
        let findings = examine_with(&format!(r#"/feeds/0/full_nodes=["b"] /feeds/0/{change}"#));
        assert_eq!(findings[0].severity, Severity::Critical);
        let message = &findings[0].message;
        assert!(
            message.contains("filling on b,") && message.contains(cause),
            "{message}"
        );
    }
}

#[test]
fn command_for_a_live_setting_quotes_the_commonest_value() {
    let findings = examine_with(
        r#"/settings=[{"name":"s","live":true}] /differing_settings=[{"name":"s","values":{"it's$x\n":["a","b"],"z":["c"]}}]"#,
    );
    assert_eq!(
        findings[0].command,
        r"quorate admin settings set s 'it'\''s$x\n'"
    );
}

#[test]
fn command_for_a_down_node_depends_on_the_supervisor() {
    for (supervisor, address, expected) in [
        (
            "dev",
            "127.0.0.3:7000",
            "quorate dev start 3 --data-directory '/srv/dev'",
        ),
        (
            "kubernetes",
            "quorate-2.quorate.db.svc:7000",
            "kubectl describe pod quorate-2",
        ),
        (
            "kubernetes",
            "10.0.0.3:7000",
            "kubectl get pods --output wide",
        ),
        ("systemd", "10.0.0.3:7000", "sudo systemctl start quorate"),
        ("future", "10.0.0.3:7000", "sudo systemctl start quorate"),
    ] {
        let findings = examine_with(&format!(
            r#"/node="127.0.0.2:7000" /nodes/1/address="127.0.0.2:7000" /nodes/1/stats/process/supervisor="{supervisor}"
               /settings=[{{"name":"data_directory","value":"/srv/dev/node2"}}]
               /nodes/0/up=false /nodes/0/address="{address}" /nodes/0/down_secs=600 /nodes/0/hint_window_secs=3600"#
        ));
        assert_eq!(findings[0].command, expected);
        assert!(
            findings[0]
                .message
                .contains("for 10 minutes. Its hint window ends in 0 h 50 min"),
            "{findings:?}"
        );
    }
}
