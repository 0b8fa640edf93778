//! Tests of the tables that present a node's report.

use super::{cluster, rows, snapshot};
use crate::{keyspaces, report_sections};
use quorate_diagnostics::Report;

const REPORT: &str = r#"{
    "node": "10.0.0.1:7000",
    "collected_millis": 9000,
    "nodes": [{"address": "10.0.0.1:7000", "stats": {
        "requests_in_flight": 2,
        "sees_down": ["10.0.0.3:7000"],
        "hints": [{"target": "10.0.0.3:7000", "host_id": "00000000-0000-0000-0000-000000000003", "files": 4}],
        "process": {"workers": [{"tasks": 9, "queued": 1}]},
        "total": {"requests": 70, "cache_hits": 3, "cache_misses": 1}
    }}],
    "tables": [{
        "keyspace": "shop", "table": "orders", "disk_bytes": 1048577, "max_partition_bytes": 1,
        "local_reads": 11, "local_writes": 12, "total_reads": {"count": 13}, "total_writes": {"count": 14},
        "reads": {"max_micros": 1500}
    }],
    "hot_partitions": [
        {"partition": {"keyspace": "shop", "table": "hits", "key": "k = 7", "token": "-5"}},
        {"partition": {"keyspace": "shop", "table": "orders"}, "reads_per_second": 2.5}
    ],
    "large_partitions": [{"bytes": 300, "rows": 20}],
    "locks": [
        {"age_micros": 2500, "lock": {"mode": "write", "primary": {"keyspace": "shop", "table": "stock", "token": "9"}}},
        {"commit_records": 2}
    ],
    "statements": [{"calls": {"count": 31}, "errors": 2}],
    "slow_queries": [{
        "steps": [{"name": "write", "micros": 811000}],
        "replicas": [{"node": "n3", "answer": "acknowledged", "micros": 811000, "service_micros": 809000}]
    }],
    "running_queries": [{"id": 6, "running_micros": 40, "statement": "TRUNCATE t"}],
    "tasks": [
        {"id": "a", "kind": "compaction", "state": "running", "keyspace": "shop", "table": "orders", "fraction": 0.5},
        {"id": "b", "kind": "streaming", "node": "10.0.0.1:7000",
         "bytes_done": 1, "bytes_left": 7, "fraction": 0.125, "started_millis": 1000}
    ],
    "logs": [{"entries": [{"time_ms": 5, "level": "INFO"}, {"time_ms": 5, "level": "WARN"}]}]
}"#;

/// The name of a table, and a part of one of its rows.
const EXPECTED: &str = "caches hit_count=3 hit_ratio=0.75
    coordinator_read_latency count=13 max_ms=1.5
    coordinator_scan_latency keyspace_name='shop' table_name='orders'
    coordinator_write_latency count=14
    disk_usage mebibytes=2
    hot_partitions rank=1 keyspace_name='shop' partition_key='k = 7' partition_token=-5
    hot_partitions rank=2 keyspace_name='shop' reads_per_second=2.5
    internode_inbound address='10.0.0.2' port=7000 dc='dc1' rack='r2'
    internode_outbound rack='r3' active_connections=0
    large_partitions rows=20 size_bytes=300
    local_read_latency count=11
    local_write_latency count=12
    max_partition_size mebibytes=1
    pending_hints address='10.0.0.3' dc='dc1' files=4 port=7000 rack='r3' status='DOWN'
    queries thread_id='Request-6' running_micros=40 task='TRUNCATE t'
    slow_queries replicas=['n3: acknowledged after 811.0 ms (809.0 ms on the replica)']
    slow_queries steps=['write 811.0 ms']
    sstable_tasks completion_ratio=0.5 kind='compaction'
    sstable_tasks task_id=13814000-1dd2-11b2-
    statement_statistics rank=1 calls=31 errors=2
    streaming bytes_received=1 bytes_to_receive=8 duration_millis=8000 operation='' progress_percentage=12.5
    system_logs order_in_millisecond=1 level='WARN'
    tasks id='b' bytes_done=1 bytes_left=7
    thread_pools name='Native-Transport-Requests' active_tasks=2 completed_tasks=70
    thread_pools name='CompactionExecutor' active_tasks=1 pending_tasks=0
    thread_pools name='Worker-0' active_tasks=9 pending_tasks=1
    tombstones_per_read count=11
    transaction_locks rank=1 age_ms=2.5
    transaction_locks mode='write' primary_keyspace='shop' primary_table='stock' primary_token=9
    transaction_locks commit_records=2";

#[test]
fn virtual_tables_show_the_values_of_the_report() {
    let metadata = cluster();
    let report: Report = serde_json::from_str(REPORT).unwrap();
    let mut snapshot = snapshot(&metadata);
    snapshot.report = Some(&report);
    let expected = || {
        EXPECTED
            .lines()
            .map(|line| line.trim().split_once(' ').unwrap())
    };
    let wrong: Vec<_> = expected()
        .map(|(name, part)| (part, rows(&format!("system_views.{name}"), &snapshot)))
        .filter(|(part, rows)| !rows.iter().any(|row| row.contains(*part)))
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
    for table in keyspaces().iter().flat_map(|known| known.tables.values()) {
        let is_tested = expected().any(|(name, _)| name == table.name);
        assert!(
            is_tested || report_sections(table).is_empty(),
            "{}",
            table.name
        );
    }
}
