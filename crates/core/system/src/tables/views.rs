//! Table definitions of `system_views`.

use super::SystemTable;

const LATENCY: &str =
    "count bigint; max_ms double; p50th_ms double; p99th_ms double; per_second double";

/// Defines a table with one row for each user table.
const fn per_table(
    name: &'static str,
    comment: &'static str,
    regular_columns: &'static str,
) -> SystemTable {
    SystemTable {
        name,
        comment,
        partition_key: "keyspace_name text; table_name text",
        clustering: "",
        regular_columns,
    }
}

pub(super) const TABLES: [SystemTable; 30] = [
    SystemTable {
        name: "caches",
        comment: "the block cache",
        partition_key: "name text",
        clustering: "",
        regular_columns: "capacity_bytes bigint; entry_count int; hit_count bigint; \
            hit_ratio double; recent_hit_rate_per_second bigint; \
            recent_request_rate_per_second bigint; request_count bigint; size_bytes bigint",
    },
    SystemTable {
        name: "clients",
        comment: "currently connected clients",
        partition_key: "address inet",
        clustering: "port int",
        regular_columns: "client_options frozen<map<text, text>>; connection_stage text; \
            driver_name text; driver_version text; hostname text; keyspace_name text; \
            protocol_version int; request_count bigint; ssl_cipher_suite text; \
            ssl_enabled boolean; ssl_protocol text; username text",
    },
    per_table(
        "coordinator_read_latency",
        "reads that this node coordinated, including scans",
        LATENCY,
    ),
    per_table(
        "coordinator_scan_latency",
        "not measured: scans count in coordinator_read_latency",
        LATENCY,
    ),
    per_table(
        "coordinator_write_latency",
        "writes that this node coordinated",
        LATENCY,
    ),
    SystemTable {
        name: "cql_metrics",
        comment: "prepared statements",
        partition_key: "name text",
        clustering: "",
        regular_columns: "value double",
    },
    per_table(
        "disk_usage",
        "size of the files of each table",
        "mebibytes bigint",
    ),
    SystemTable {
        name: "gossip_info",
        comment: "lists the gossip info for the cluster",
        partition_key: "address inet",
        clustering: "port int; hostname text",
        regular_columns: "dc text; dc_version int; generation int; heartbeat int; host_id text; \
            host_id_version int; internal_address_and_port text; \
            internal_address_and_port_version int; load text; load_version int; \
            native_address_and_port text; native_address_and_port_version int; rack text; \
            rack_version int; release_version text; release_version_version int; \
            rpc_ready text; rpc_ready_version int; schema text; schema_version int; \
            status_with_port text; status_with_port_version int",
    },
    SystemTable {
        name: "hot_partitions",
        comment: "partitions with the most requests through this node",
        partition_key: "node text",
        clustering: "rank int",
        regular_columns: "keyspace_name text; partition_key text; partition_token bigint; \
            reads_per_second double; table_name text; window_seconds bigint; \
            writes_per_second double",
    },
    SystemTable {
        name: "indexes",
        comment: "indexes and their build progress on this node",
        partition_key: "keyspace_name text",
        clustering: "index_name text",
        regular_columns: "column_name text; entries_written bigint; is_building boolean; \
            is_queryable boolean; progress double; table_name text",
    },
    SystemTable {
        name: "internode_inbound",
        comment: "the peers; traffic is counted by its sender, in internode_outbound",
        partition_key: "address inet; port int",
        clustering: "dc text; rack text",
        regular_columns: "corrupt_frames_recovered bigint; corrupt_frames_unrecovered bigint; \
            error_bytes bigint; error_count bigint; expired_bytes bigint; expired_count bigint; \
            processed_bytes bigint; processed_count bigint; received_bytes bigint; \
            received_count bigint; scheduled_bytes bigint; scheduled_count bigint; \
            throttled_count bigint; throttled_nanos bigint; using_bytes bigint; \
            using_reserve_bytes bigint",
    },
    SystemTable {
        name: "internode_outbound",
        comment: "data requests to each peer",
        partition_key: "address inet; port int",
        clustering: "dc text; rack text",
        regular_columns: "active_connections bigint; connection_attempts bigint; \
            error_bytes bigint; error_count bigint; expired_bytes bigint; expired_count bigint; \
            overload_bytes bigint; overload_count bigint; pending_bytes bigint; \
            pending_count bigint; sent_bytes bigint; sent_count bigint; \
            successful_connection_attempts bigint; using_bytes bigint; \
            using_reserve_bytes bigint",
    },
    SystemTable {
        name: "large_partitions",
        comment: "largest partitions on this node",
        partition_key: "node text",
        clustering: "rank int",
        regular_columns: "keyspace_name text; measured_at timestamp; partition_key text; \
            partition_token bigint; rows bigint; size_bytes bigint; table_name text; \
            tombstones bigint",
    },
    per_table("local_read_latency", "reads on this replica", LATENCY),
    per_table("local_write_latency", "writes on this replica", LATENCY),
    per_table(
        "max_partition_size",
        "largest measured partition of each table",
        "mebibytes bigint",
    ),
    SystemTable {
        name: "pending_hints",
        comment: "hints stored for each peer",
        partition_key: "host_id uuid",
        clustering: "",
        regular_columns: "address inet; dc text; files int; newest timestamp; oldest timestamp; \
            port int; rack text; status text",
    },
    SystemTable {
        name: "queries",
        comment: "requests in progress",
        partition_key: "thread_id text",
        clustering: "",
        regular_columns: "queued_micros bigint; running_micros bigint; task text",
    },
    SystemTable {
        name: "sai_column_indexes",
        comment: "indexes and whether reads use them",
        partition_key: "keyspace_name text",
        clustering: "index_name text",
        regular_columns: "analyzer text; column_name text; is_building boolean; \
            is_queryable boolean; is_string boolean; table_name text",
    },
    SystemTable {
        name: "settings",
        comment: "current settings",
        partition_key: "name text",
        clustering: "",
        regular_columns: "value text",
    },
    SystemTable {
        name: "slow_queries",
        comment: "slow requests that this node coordinated, newest first",
        partition_key: "node text",
        clustering: "rank int",
        regular_columns: "client text; consistency text; duration_ms double; filtering boolean; \
            keyspace_name text; outcome text; replicas frozen<list<text>>; role text; \
            rows_returned bigint; rows_scanned bigint; started_at timestamp; statement text; \
            steps frozen<list<text>>; table_name text; tombstones bigint; trace_id text",
    },
    SystemTable {
        name: "sstable_tasks",
        comment: "compactions, index builds and other work on a table",
        partition_key: "keyspace_name text",
        clustering: "table_name text; task_id timeuuid",
        regular_columns: "completion_ratio double; kind text; progress bigint; sstables int; \
            target_directory text; total bigint; total_compressed bigint; unit text",
    },
    SystemTable {
        name: "statement_statistics",
        comment: "statements that this node coordinated, most time first",
        partition_key: "node text",
        clustering: "rank int",
        regular_columns: "calls bigint; errors bigint; keyspace_name text; \
            notes frozen<list<text>>; p50th_ms double; p99th_ms double; per_second double; \
            rows_returned bigint; rows_scanned bigint; statement text; table_name text; \
            tombstones bigint; total_ms double; window_seconds bigint",
    },
    SystemTable {
        name: "streaming",
        comment: "data that this node streams in a range movement",
        partition_key: "id timeuuid",
        clustering: "",
        regular_columns: "bytes_received bigint; bytes_sent bigint; bytes_to_receive bigint; \
            bytes_to_send bigint; duration_millis bigint; failure_cause text; \
            files_received bigint; files_sent bigint; files_to_receive bigint; \
            files_to_send bigint; follower boolean; last_updated_at timestamp; operation text; \
            peers frozen<list<text>>; progress_percentage float; status text; \
            status_failure_timestamp timestamp; status_init_timestamp timestamp; \
            status_start_timestamp timestamp; status_success_timestamp timestamp; \
            success_message text",
    },
    SystemTable {
        name: "superseded_writes",
        comment: "recent writes that lost to a higher timestamp on this replica",
        partition_key: "keyspace_name text",
        clustering: "table_name text; detected_at timestamp; partition_token bigint; write_timestamp bigint",
        regular_columns: "winning_timestamp bigint",
    },
    SystemTable {
        name: "system_logs",
        comment: "recent log messages",
        partition_key: "timestamp timestamp",
        clustering: "order_in_millisecond int",
        regular_columns: "level text; logger text; message text",
    },
    SystemTable {
        name: "tasks",
        comment: "background work of this node and of the cluster",
        partition_key: "id text",
        clustering: "",
        regular_columns: "bytes_done bigint; bytes_left bigint; cancellable boolean; \
            keyspace_name text; kind text; message text; progress double; seconds_left bigint; \
            started_at timestamp; state text; step text; subject text; table_name text",
    },
    SystemTable {
        name: "thread_pools",
        comment: "requests, background work and worker threads",
        partition_key: "name text",
        clustering: "",
        regular_columns: "active_tasks int; active_tasks_limit int; blocked_tasks bigint; \
            blocked_tasks_all_time bigint; completed_tasks bigint; pending_tasks int",
    },
    per_table(
        "tombstones_per_read",
        "reads on this replica; see statement_statistics for tombstones",
        "count bigint; max double; p50th double; p99th double",
    ),
    SystemTable {
        name: "transaction_locks",
        comment: "partitions that transactions hold on this replica, oldest lock first",
        partition_key: "node text",
        clustering: "rank int",
        regular_columns: "age_ms double; attempt text; commit_records bigint; coordinator text; \
            keyspace_name text; mode text; partition_key text; partition_token bigint; \
            primary_key text; primary_keyspace text; primary_table text; primary_token bigint; \
            table_name text",
    },
];
