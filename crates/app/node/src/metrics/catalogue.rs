//! The single definition of every metric and alert. The exported metrics, their documentation, the dashboard and the
//! alert rules are all generated from it.

/// The operator's question that a metric answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MetricTopic {
    /// Is the cluster healthy?
    Health,
    /// Are the replicas equal, and do requests get what they ask for?
    Consistency,
    /// How much capacity is left?
    Capacity,
    /// What are the request rate and the latency?
    Requests,
    /// Why is it slow?
    LatencyCauses,
    /// Which background operations are in progress?
    Movements,
    /// Is there a recent, intact backup?
    Backups,
    /// Do change feeds and their consumers keep up?
    Feeds,
}

impl MetricTopic {
    /// Returns the question as text.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Health => "Health",
            Self::Consistency => "Consistency",
            Self::Capacity => "Disk and memory",
            Self::Requests => "Requests and latency",
            Self::LatencyCauses => "Causes of latency",
            Self::Movements => "Range movements",
            Self::Backups => "Snapshots and backups",
            Self::Feeds => "Change feeds",
        }
    }
}

/// The Prometheus type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A value that only increases, from 0 at each start.
    Counter,
    /// A current value.
    Gauge,
    /// Durations in seconds, counted in buckets.
    Histogram,
}

impl Kind {
    /// Returns the name of the type in Prometheus.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// One metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Metric {
    /// The full name.
    pub name: &'static str,
    /// The Prometheus type.
    pub kind: Kind,
    /// The names of the labels.
    pub labels: &'static [&'static str],
    /// The question that the metric answers.
    pub question: MetricTopic,
    /// A description in one sentence.
    pub help: &'static str,
}

macro_rules! catalogue {
    ($($question:ident { $($id:ident: $kind:ident $name:literal [$($label:literal),*] $help:literal;)* })*) => {
        $($(
            #[doc = $help]
            pub const $id: Metric = Metric {
                name: $name,
                kind: Kind::$kind,
                labels: &[$($label),*],
                question: MetricTopic::$question,
                help: $help,
            };
        )*)*

        /// All metrics, grouped by question.
        pub const CATALOGUE: &[Metric] = &[$($($id),*),*];
    };
}

catalogue! {
    Health {
        BUILD_INFO: Gauge "quorate_build_info" ["version"] "Always 1, labeled with the running version.";
        LEVEL: Gauge "quorate_level" ["of"] "Format levels of the cluster and of this build.";
        NODE_STATE: Gauge "quorate_node_state" ["state"] "1 for this node's membership state: Joining, Normal, Leaving or Left.";
        READY: Gauge "quorate_ready" [] "1 if /ready returns 200.";
        CONDITION: Gauge "quorate_condition" ["condition"] "1 while this node has the condition: fenced, disk_stalled, corrupt_file, behind, clock_ahead or clock_behind.";
        TABLES_WITH_LOSSES: Gauge "quorate_tables_with_losses" [] "Tables with a recorded loss of quorum writes that has not been accepted.";
        PEERS: Gauge "quorate_peers" ["state"] "Peers that this node sees as up or down.";
        WITHOUT_QUORUM: Gauge "quorate_ranges_without_quorum" ["keyspace"] "Token ranges that are unavailable at LOCAL_QUORUM in this datacenter.";
        AT_RISK: Gauge "quorate_ranges_at_risk" ["keyspace"] "Token ranges with three or more replicas in this datacenter that lose LOCAL_QUORUM if one more node fails.";
        ONE_FAILURE_AWAY: Gauge "quorate_ranges_one_failure_from_it" ["keyspace"] "Older name of quorate_ranges_at_risk.";
        METADATA_EPOCH: Gauge "quorate_metadata_epoch" [] "Epoch of the latest metadata change that this node has applied.";
        METADATA_MAJORITY: Gauge "quorate_metadata_majority" [] "1 while a majority of the metadata replicas is up.";
        CLOCK_SKEW: Gauge "quorate_clock_skew_seconds" [] "Largest difference between this node's clock and a peer's.";
        CERTIFICATE_EXPIRY: Gauge "quorate_certificate_expiry_timestamp_seconds" ["use"] "Unix time of the first expiry in the client or internode certificate chain and its trusted CAs.";
        PANICS: Counter "quorate_panics_total" [] "Requests and background tasks that a bug aborted.";
        LOG_MESSAGES: Counter "quorate_log_messages_total" ["level"] "Warnings and errors written to the log.";
        AUDIT_RECORDS: Counter "quorate_audit_records_total" ["outcome"] "Audit records by outcome: written, dropped, or refused (with their request).";
        PROCESS_CPU: Counter "process_cpu_seconds_total" [] "User and system CPU time used by the process.";
        PROCESS_FILES: Gauge "process_open_fds" [] "Number of open file descriptors.";
        PROCESS_FILES_MAX: Gauge "process_max_fds" [] "Maximum number of open file descriptors.";
        PROCESS_STARTED: Gauge "process_start_time_seconds" [] "Start time of the process, as a Unix timestamp.";
    }
    Consistency {
        RECEIPTS: Counter "quorate_receipts_total" ["operation", "answered"] "Successful partition reads, range reads and partition writes, by how many replicas had responded at completion: all, majority or fewer.";
        DIGESTS: Counter "quorate_digests_total" ["verdict"] "Successful reads by the result of comparing replicas: agreed, repaired, differed (read repair is off for the table) or single (one replica was read).";
        REPLICA_LAG: Gauge "quorate_replica_lag_seconds" [] "This node has every write that began longer ago than this, except in gaps. Absent while unknown.";
        RANGES_WITH_GAP: Gauge "quorate_ranges_with_gap" ["keyspace", "table"] "Token ranges in which this node may lack writes that only repair can deliver.";
        WRITE_VISIBILITY: Histogram "quorate_write_visibility_seconds" ["keyspace", "table"] "Time from the start of a sampled write until all replicas acknowledged it. A write that a replica missed counts as 60 seconds.";
        BOUNDED_READS: Counter "quorate_bounded_reads_total" ["keyspace", "table", "result"] "Reads with a staleness bound, by how they met it: lag (one replica was recent enough), quorum (the replies covered min_write_level) or all (every replica replied). The others are eventual (answered within the error budget) or failed.";
        SUPERSEDED_WRITES: Counter "quorate_superseded_writes_total" ["keyspace", "table"] "Writes that lost on arrival to a higher timestamp.";
        REPAIR_AGE: Gauge "quorate_repair_age_seconds" ["keyspace", "table"] "Time since the last full repair of this node's least recently repaired range. Ranges that were never repaired are excluded.";
        REPAIR_ROWS: Counter "quorate_repair_rows_sent_total" ["keyspace", "table"] "Rows sent by read repair and anti-entropy repair.";
        REPAIR_INTERVAL: Gauge "quorate_repair_interval_seconds" [] "The setting repair_interval_ms.";
        UNPROVED: Gauge "quorate_ranges_never_compared" ["keyspace", "table"] "This node's token ranges never repaired with all replicas.";
        HINTS_WAITING: Gauge "quorate_hints_waiting_bytes" [] "Size of the hints on this node.";
        HINTS_OLDEST: Gauge "quorate_hints_oldest_seconds" [] "Age of the oldest undelivered hint on this node.";
        HINTS: Counter "quorate_hints_total" ["outcome"] "Hints by outcome: stored, delivered, expired (before delivery) or refused (the target was down for too long, too many hints were pending, or the disk was full).";
    }
    Capacity {
        DISK_FREE: Gauge "quorate_disk_free_bytes" [] "Free space on the data directory's file system.";
        DISK_SIZE: Gauge "quorate_disk_size_bytes" [] "Size of the data directory's file system.";
        DISK_REFUSES: Gauge "quorate_disk_writes_refused" [] "1 while low disk space blocks writes.";
        TABLE_BYTES: Gauge "quorate_table_bytes" ["keyspace", "table"] "Size of a table's data files on this node.";
        COMMIT_LOG_BYTES: Gauge "quorate_commit_log_bytes" [] "Size of the commit log.";
        RESIDENT_MEMORY: Gauge "process_resident_memory_bytes" [] "Resident memory of the process.";
        MEMORY: Gauge "quorate_memory_bytes" ["use"] "Memory used for the block cache, memtables and client requests.";
        MEMORY_LIMIT: Gauge "quorate_memory_limit_bytes" [] "The node's effective memory limit.";
    }
    Requests {
        REQUESTS: Counter "quorate_requests_total" ["operation", "level", "result"] "Client requests that this node coordinated. refused is a client error; overloaded and unavailable requests were not executed; not_serving means that the node was starting or stopping. Failed logins and unknown statements are unplanned.";
        GUARDRAILS: Counter "quorate_guardrails_total" ["name", "action"] "Violations of guardrails and per-partition rate limits. The action is `warn` or `fail`.";
        REQUEST_DURATION: Histogram "quorate_request_duration_seconds" ["operation"] "Coordinator latency, from receiving the complete request to producing the response.";
        TABLE_DURATION: Histogram "quorate_table_duration_seconds" ["keyspace", "table", "operation"] "Coordinator latency by table. Writes include LWTs and transactions. A batch or a transaction is attributed to its first table.";
        IN_FLIGHT: Gauge "quorate_requests_in_flight" [] "Client requests in progress on this node.";
        CONNECTIONS: Gauge "quorate_connections" ["protocol"] "Open CQL driver connections and gRPC client sessions.";
        SERVICE_REQUESTS: Counter "quorate_service_level_requests_total" ["service_level", "stage"] "Finished requests. The stage is coordinator or replica.";
        SERVICE_TIME: Counter "quorate_service_level_seconds_total" ["service_level", "stage", "state"] "Time that those requests spent running or waiting.";
        SERVICE_REFUSALS: Counter "quorate_service_level_refusals_total" ["service_level", "cause"] "Refusals by cause: connections, rate or queue.";
        SERVICE_WAITING: Gauge "quorate_service_level_waiting" ["service_level"] "Requests waiting for their share.";
    }
    LatencyCauses {
        REPLICA_DURATION: Histogram "quorate_replica_duration_seconds" ["operation"] "Sampled latency of reads and writes in this node's storage engine.";
        LOG_SYNC_DURATION: Histogram "quorate_log_sync_duration_seconds" [] "Time taken to sync the commit log to disk.";
        PEER_DURATION: Histogram "quorate_peer_duration_seconds" ["datacenter"] "Sampled latency of reads sent to other replicas.";
        PEER_ROUND_TRIP: Gauge "quorate_peer_round_trip_seconds" ["peer"] "Median round trip of recent probes to a peer.";
        TRANSACTION_LOCKS: Gauge "quorate_transaction_locks" [] "Partitions that transactions have locked on this replica.";
        TRANSACTION_LOCK_AGE: Gauge "quorate_transaction_lock_oldest_seconds" [] "Age of this replica's oldest transaction lock, or 0.";
        TRANSACTION_RETRIES: Counter "quorate_transaction_retries_total" [] "Internal retries of the transactions that this node coordinated.";
        TRANSACTION_RECOVERIES: Counter "quorate_transaction_recoveries_total" [] "Locks and commit records resolved for a failed or slow coordinator.";
        SPECULATIVE: Counter "quorate_speculative_reads_total" ["won"] "Reads sent to an extra replica because others were slow. won is true if its response was used.";
        DROPPED: Counter "quorate_dropped_total" ["reason"] "Dropped internode messages, by reason: too_late (past the deadline), unanswered (the peer timed out), queue_full (the send queue) or disk_full.";
        CACHE: Counter "quorate_cache_total" ["result"] "Short local reads that were served from memory (hit, sampled) or passed to a disk read thread (miss).";
        TOMBSTONES: Counter "quorate_tombstones_read_total" ["keyspace", "table"] "Tombstones scanned by reads on this node.";
        WRITE_STALL: Counter "quorate_write_stall_seconds_total" [] "Time for which flushes or compactions held writes back.";
        WORKER_BUSY: Counter "quorate_worker_busy_seconds_total" ["worker"] "Busy time of each worker thread. A rate of 1 is saturation.";
        WORKER_QUEUE: Gauge "quorate_worker_queue" [] "Tasks woken by other threads that are waiting for a worker thread.";
        LEVEL0_FILES: Gauge "quorate_level0_files_max" [] "Largest number of level 0 files in any table.";
        COMPACTION_PENDING: Gauge "quorate_compaction_pending_bytes" [] "Estimated size of the compaction backlog.";
    }
    Movements {
        MOVEMENT_STEP: Gauge "quorate_movement_step" ["step"] "1 for the current step of a range movement: copying (streaming) or settling (post-streaming repair).";
        MOVEMENT_WAITS: Gauge "quorate_movement_waits_for" [] "Nodes that have not finished the current step of a range movement.";
        MOVEMENT_BYTES: Gauge "quorate_movement_bytes" ["state"] "This node's bytes done and left in the current step of a range movement.";
        REPLANNED: Counter "quorate_replanned_total" [] "Internal retries after a step of a range movement or a TRUNCATE.";
    }
    Backups {
        BACKUP_AGE: Gauge "quorate_backup_age_seconds" ["repository"] "Time since the last successful backup started or, if there is none, since the schedule was set.";
        BACKUP_INTERVAL: Gauge "quorate_backup_interval_seconds" ["repository"] "Interval of the repository's backup schedule.";
        BACKUP_FAILED: Gauge "quorate_backup_failed" ["repository", "kind"] "1 if the last job of this kind (backup, verify, deep_verify or prune) failed. The kind coverage is 1 while the newest backup of a table is damaged or omits it.";
        ARCHIVE_LAG: Gauge "quorate_archive_lag_seconds" [] "Age of the oldest unarchived commit log, or 0 if the archive is off.";
        ARCHIVE_GAPS: Counter "quorate_archive_gaps_total" [] "Gaps in this node's archive, and backups that it started to close one.";
        ARCHIVE_RESTORABLE_AGE: Gauge "quorate_archive_restorable_age_seconds" [] "Age of the latest time to which all tables with a backup can be restored. One node checks this every five minutes while the archive is on; the others report 0.";
        JOBS: Gauge "quorate_jobs_running" [] "Running or paused jobs in the cluster.";
        SNAPSHOT_BYTES: Gauge "quorate_snapshot_bytes" [] "Total size of this node's snapshots. A shared file counts once for each snapshot.";
    }
    Feeds {
        FEED_OUTBOX_AGE: Gauge "quorate_feed_outbox_age_seconds" ["keyspace", "table"] "Estimated wait of the changes in this node's outboxes, excluding time as hints or before a restart.";
        FEED_OUTBOX_BYTES: Gauge "quorate_feed_outbox_bytes" ["keyspace", "table"] "Estimated size of the changes in this node's outboxes.";
        FEED_OUTBOX_FULL: Gauge "quorate_feed_outbox_full" ["keyspace", "table"] "1 while a table's outboxes on this node exceed a quarter of the free disk space.";
        FEED_BLOCKED: Gauge "quorate_feed_streams_blocked" ["keyspace", "table"] "Streams that cannot publish with the replicas that this node sees as up.";
        FEED_PUBLISHED: Counter "quorate_feed_changes_published_total" ["keyspace", "table"] "Changes that this node appended to a feed's log.";
        FEED_DELIVERED: Counter "quorate_feed_changes_delivered_total" ["keyspace", "table"] "Changes that this node sent to gRPC consumers.";
        FEED_EXPIRED_READS: Counter "quorate_feed_expired_reads_total" ["keyspace", "table"] "Reads of a log table that skipped expired changes.";
        FEED_CONSUMERS: Gauge "quorate_feed_consumers" ["keyspace", "table"] "Consumers that are connected to this node over gRPC.";
        FEED_CONSUMER_LAG: Gauge "quorate_feed_consumer_lag_seconds" ["keyspace", "table"] "Approximate age of the position of this node's slowest gRPC consumer, or 0 if it has none. A few seconds are normal for an idle feed.";
        FEED_CONSUMER_LAG_SHARE: Gauge "quorate_feed_consumer_lag_ratio" ["keyspace", "table"] "Lag of this node's slowest gRPC consumer, divided by the shortest ttl of the changes that it has yet to read. Its cursor expires at about 1.";
        FEED_NAMED_LAG: Gauge "quorate_feed_named_consumer_lag_seconds" ["keyspace", "table", "consumer"] "Age of a named consumer's oldest unacknowledged change. One node reports each feed.";
        FEED_NAMED_LAG_SHARE: Gauge "quorate_feed_named_consumer_lag_ratio" ["keyspace", "table", "consumer"] "That lag, divided by the consumer's retention period.";
        FEED_NAMED_STOPPED: Gauge "quorate_feed_named_consumer_stopped" ["keyspace", "table", "consumer"] "1 if a named consumer is behind and has no member.";
    }
}

/// An alert rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Alert {
    /// The name of the alert.
    pub name: &'static str,
    /// The condition, in PromQL.
    pub when: &'static str,
    /// How long the condition must hold.
    pub lasting: &'static str,
    /// Whether the alert should page an operator.
    pub pages: bool,
    /// The meaning of the alert.
    pub meaning: &'static str,
    /// The first action to take.
    pub cure: &'static str,
    /// The name of the alert's page in `docs/runbooks`, without the extension.
    pub runbook: &'static str,
}

/// All alerts, the most urgent first.
///
/// An alert about a whole cluster aggregates `by (job, namespace, cluster)`, the labels by which a Prometheus tells
/// its clusters apart. Other labels of a target, such as its rack, must not split a cluster.
pub const ALERTS: &[Alert] = &[
    Alert {
        name: "Silent",
        when: "max by (job, namespace, cluster) (up{job=~\"quorate.*\"}) == 0 or (max by (job, namespace, cluster) (max_over_time(quorate_build_info[1h]) unless on (instance) quorate_build_info) unless max by (job, namespace, cluster) (quorate_build_info)) or on () absent(quorate_build_info)",
        lasting: "1m",
        pages: true,
        meaning: "Prometheus receives no metrics from any node of a Quorate cluster.",
        cure: "Check that the nodes are running, and read the end of their logs.",
        runbook: "node-down",
    },
    Alert {
        name: "NoQuorum",
        when: "max by (job, namespace, cluster, keyspace) (quorate_ranges_without_quorum) > 0",
        lasting: "1m",
        pages: true,
        meaning: "LOCAL_QUORUM requests fail for part of keyspace {{ $labels.keyspace }} because too many replicas are down.",
        cure: "Start the nodes that `quorate admin status` shows as down.",
        runbook: "node-down",
    },
    Alert {
        name: "LockStuck",
        when: "max by (job, namespace, cluster) (quorate_transaction_lock_oldest_seconds) > 10",
        lasting: "1m",
        pages: true,
        meaning: "A transaction's lock cannot be released without more replicas, so requests to its partition fail.",
        cure: "`quorate admin doctor` names both partitions. Start the nodes that are down; the lock is then released automatically.",
        runbook: "stuck-lock",
    },
    Alert {
        name: "FeedOutboxFull",
        when: "max by (job, namespace, cluster, keyspace, table) (quorate_feed_outbox_full) == 1",
        lasting: "1m",
        pages: true,
        meaning: "The unpublished changes of {{ $labels.keyspace }}.{{ $labels.table }} exceed a quarter of a replica's free disk space.",
        cure: "Run `quorate admin doctor` to see why the change feed is behind. Let it catch up, enlarge the disk or disable the feed before the disk is full.",
        runbook: "stalled-feed",
    },
    Alert {
        name: "DiskFull",
        when: "quorate_disk_writes_refused == 1",
        lasting: "1m",
        pages: true,
        meaning: "{{ $labels.instance }} is rejecting writes because its disk is nearly full.",
        cure: "Enlarge the disk, or drop or truncate a table. The node accepts writes again without a restart.",
        runbook: "disk-full",
    },
    Alert {
        name: "DiskAlmostFull",
        when: "quorate_disk_free_bytes / quorate_disk_size_bytes < 0.1",
        lasting: "5m",
        pages: true,
        meaning: "The disk of {{ $labels.instance }} has less than 10% free space.",
        cure: "Add a node or enlarge the disk.",
        runbook: "disk-full",
    },
    Alert {
        name: "Forked",
        when: "quorate_condition{condition=\"forked\"} == 1",
        lasting: "1m",
        pages: true,
        meaning: "The metadata history of {{ $labels.instance }} differs from that of another node, so the two exchange no rows.",
        cure: "Choose the side to keep, and restart each node of the other side with --adopt-metadata.",
        runbook: "fork",
    },
    Alert {
        name: "DiskStalled",
        when: "quorate_condition{condition=\"disk_stalled\"} == 1",
        lasting: "1m",
        pages: true,
        meaning: "The disk of {{ $labels.instance }} is not completing writes.",
        cure: "Check the disk and the kernel log. The node resumes when the disk recovers.",
        runbook: "node-down",
    },
    Alert {
        name: "ClockAhead",
        when: "quorate_condition{condition=\"clock_ahead\"} == 1",
        lasting: "1m",
        pages: true,
        meaning: "The clock of {{ $labels.instance }} is more than 30 seconds ahead of the cluster.",
        cure: "Correct the clock of the machine.",
        runbook: "wrong-clock",
    },
    Alert {
        name: "ClockBehind",
        when: "quorate_condition{condition=\"clock_behind\"} == 1",
        lasting: "1m",
        pages: true,
        meaning: "The clock of {{ $labels.instance }} is more than 30 seconds behind the cluster.",
        cure: "Correct the clock of the machine.",
        runbook: "wrong-clock",
    },
    Alert {
        name: "WritesLost",
        when: "max by (job, namespace, cluster) (quorate_tables_with_losses) > 0",
        lasting: "0m",
        pages: true,
        meaning: "Writes that were acknowledged at QUORUM may have been lost.",
        cure: "Run `quorate admin verify --repair` to list the tables. Restore or rewrite their data, then repeat it with --accept-loss.",
        runbook: "lost-writes",
    },
    Alert {
        name: "Fenced",
        when: "quorate_condition{condition=\"fenced\"} == 1",
        lasting: "15m",
        pages: false,
        meaning: "{{ $labels.instance }} may have lost acknowledged writes. It counts as down until it is repaired.",
        cure: "Read the node's log for the cause, and start any node that it is waiting for.",
        runbook: "fenced-node",
    },
    Alert {
        name: "CorruptFile",
        when: "quorate_condition{condition=\"corrupt_file\"} == 1",
        lasting: "15m",
        pages: false,
        meaning: "{{ $labels.instance }} has a corrupt table file and has not been able to rebuild the table.",
        cure: "Start the replicas that are down. If the table has no other replica, restore it from a backup or truncate it.",
        runbook: "corrupt-file",
    },
    Alert {
        name: "BackupOverdue",
        when: "quorate_backup_age_seconds > 2 * quorate_backup_interval_seconds",
        lasting: "15m",
        pages: false,
        meaning: "The newest backup in repository {{ $labels.repository }} is older than two intervals of its schedule.",
        cure: "Run `quorate admin job list` and `quorate admin backup run` to see why backups fail or wait.",
        runbook: "backup-failed",
    },
    Alert {
        name: "BackupFailed",
        when: "quorate_backup_failed == 1",
        lasting: "5m",
        pages: false,
        meaning: "The last {{ $labels.kind }} job or check of repository {{ $labels.repository }} failed.",
        cure: "`quorate admin job list` shows the error. Fix its cause and repeat the job. After a failed verification or coverage check, take a new backup and verify it with `--deep`.",
        runbook: "backup-failed",
    },
    Alert {
        name: "ArchiveLagging",
        when: "quorate_archive_lag_seconds > 300",
        lasting: "5m",
        pages: false,
        meaning: "The commit log archive of {{ $labels.instance }} is more than five minutes behind.",
        cure: "`quorate admin backup archive REPOSITORY` shows the error. Fix it before the node has to delete the log that it is holding.",
        runbook: "backup-failed",
    },
    Alert {
        name: "ArchiveGap",
        when: "increase(quorate_archive_gaps_total[1h]) > 0",
        lasting: "5m",
        pages: false,
        meaning: "The commit log archive of {{ $labels.instance }} has a new gap.",
        cure: "The node's log gives the reason, and `quorate admin backup list REPOSITORY` shows the times that can still be restored. The cluster takes a new backup if it needs one.",
        runbook: "backup-failed",
    },
    Alert {
        name: "ArchiveNotRestorable",
        when: "quorate_archive_restorable_age_seconds > 900",
        lasting: "5m",
        pages: false,
        meaning: "The commit log archive is on, but no time in the last 15 minutes can be restored.",
        cure: "`quorate admin job list` shows whether a backup is closing the gap. If not, run `quorate admin backup verify REPOSITORY`, start the nodes that are down, or take a backup.",
        runbook: "backup-failed",
    },
    Alert {
        name: "DiskFilling",
        when: "quorate_disk_free_bytes / quorate_disk_size_bytes < 0.2 or predict_linear(quorate_disk_free_bytes[6h], 86400) < 0",
        lasting: "30m",
        pages: false,
        meaning: "The disk of {{ $labels.instance }} has less than 20% free space, or is predicted to fill up within a day.",
        cure: "Add a node. `quorate admin plan join` shows how much data it would take over.",
        runbook: "disk-full",
    },
    Alert {
        name: "OneFailureAway",
        when: "max by (job, namespace, cluster, keyspace) (quorate_ranges_one_failure_from_it) > 0",
        lasting: "15m",
        pages: false,
        meaning: "If one more node fails, LOCAL_QUORUM requests will fail for part of keyspace {{ $labels.keyspace }}.",
        cure: "Start or replace the node that is down.",
        runbook: "node-down",
    },
    Alert {
        name: "CrashLoop",
        when: "changes(process_start_time_seconds{job=~\"quorate.*\"}[30m]) >= 3",
        lasting: "0m",
        pages: false,
        meaning: "{{ $labels.instance }} has restarted at least three times in 30 minutes.",
        cure: "Read the end of the node's log before each restart, and the kernel log for a lack of memory.",
        runbook: "node-down",
    },
    Alert {
        name: "NodeDown",
        when: "max by (job, namespace, cluster) (quorate_peers{state=\"down\"}) > 0",
        lasting: "15m",
        pages: false,
        meaning: "At least one node sees another node as down.",
        cure: "Find the node with `quorate admin status` and start it. If it is permanently lost, replace it.",
        runbook: "node-down",
    },
    Alert {
        name: "Unwatched",
        when: "up{job=~\"quorate.*\"} == 0",
        lasting: "15m",
        pages: false,
        meaning: "Prometheus cannot scrape {{ $labels.instance }}, so disk and certificate alerts cannot fire for that node.",
        cure: "Check the scrape error on the Targets page of Prometheus.",
        runbook: "cannot-connect",
    },
    Alert {
        name: "MetadataStuck",
        when: "max by (job, namespace, cluster) (quorate_metadata_majority) == 0",
        lasting: "5m",
        pages: false,
        meaning: "A majority of the metadata replicas is down, so schema and topology changes fail.",
        cure: "Start the metadata replicas, which `quorate admin describecluster` lists. If they are permanently lost, run `quorate admin recover`.",
        runbook: "lost-metadata-quorum",
    },
    Alert {
        name: "FeedBacklog",
        when: "max by (job, namespace, cluster, keyspace, table) (quorate_feed_outbox_age_seconds) > 60",
        lasting: "5m",
        pages: false,
        meaning: "Changes of {{ $labels.keyspace }}.{{ $labels.table }} wait for more than a minute before they are published.",
        cure: "Run `quorate admin doctor` to see why the change feed is behind.",
        runbook: "stalled-feed",
    },
    Alert {
        name: "FeedConsumerLagging",
        when: "max by (job, namespace, cluster, keyspace, table) (quorate_feed_consumer_lag_ratio) > 0.75",
        lasting: "1m",
        pages: false,
        meaning: "A feed consumer of {{ $labels.keyspace }}.{{ $labels.table }} is behind by over three quarters of the ttl, so its cursor may soon expire.",
        cure: "Speed the consumer up. `quorate admin doctor` names the node to which it is connected.",
        runbook: "stalled-feed",
    },
    Alert {
        name: "FeedChangesSkipped",
        when: "sum by (job, namespace, cluster, keyspace, table) (increase(quorate_feed_expired_reads_total[10m])) > 0",
        lasting: "0m",
        pages: false,
        meaning: "A log table's reader skipped expired changes of {{ $labels.keyspace }}.{{ $labels.table }}.",
        cure: "Rebuild the reader's output, unless it began with the oldest change.",
        runbook: "stalled-feed",
    },
    Alert {
        name: "FeedNamedConsumerBehind",
        when: "max by (job, namespace, cluster, keyspace, table, consumer) (quorate_feed_named_consumer_stopped > 0 or quorate_feed_named_consumer_lag_ratio > 0.75)",
        lasting: "1m",
        pages: false,
        meaning: "The consumer {{ $labels.consumer }} of {{ $labels.keyspace }}.{{ $labels.table }} has stopped, or its changes will soon expire.",
        cure: "Start a member, or drop the consumer.",
        runbook: "stalled-feed",
    },
    Alert {
        name: "RepairOld",
        when: "quorate_repair_age_seconds > ignoring (keyspace, table) group_left () (3 * quorate_repair_interval_seconds)",
        lasting: "1h",
        pages: false,
        meaning: "Some ranges of {{ $labels.keyspace }}.{{ $labels.table }} have not been fully repaired for three repair intervals.",
        cure: "Run `quorate admin repair --why` to see what blocks the repair.",
        runbook: "repair-overdue",
    },
    Alert {
        name: "NeverCompared",
        when: "max by (job, namespace, cluster, keyspace, table) (quorate_ranges_never_compared) > 0",
        lasting: "2d",
        pages: false,
        meaning: "Some ranges of {{ $labels.keyspace }}.{{ $labels.table }} have been waiting for their first full repair for two days.",
        cure: "Run `quorate admin repair --why` to see what blocks the repair.",
        runbook: "repair-overdue",
    },
    Alert {
        name: "HintsExpiring",
        when: "increase(quorate_hints_total{outcome=~\"expired|refused\"}[10m]) > 0",
        lasting: "0m",
        pages: false,
        meaning: "{{ $labels.instance }} has discarded hints because another node was down for too long or its own disk is full.",
        cure: "No action is needed, because repair delivers the missed writes. Watch for the RepairOld alert.",
        runbook: "repair-overdue",
    },
    Alert {
        name: "AuditFailing",
        when: "increase(quorate_audit_records_total{outcome=~\"dropped|refused\"}[10m]) > 0",
        lasting: "0m",
        pages: false,
        meaning: "{{ $labels.instance }} cannot write its audit log fast enough, so it has dropped records or refused requests.",
        cure: "Check the node's log and the disk that holds the audit log.",
        runbook: "failing-requests",
    },
    Alert {
        name: "Refusing",
        when: "sum without (operation, level, result) (rate(quorate_requests_total{result=~\"overloaded|timeout|failed|unavailable\"}[5m])) > 0.01 * sum without (operation, level, result) (rate(quorate_requests_total[5m]))",
        lasting: "5m",
        pages: false,
        meaning: "More than 1% of the requests to {{ $labels.instance }} fail with Overloaded, Unavailable, a timeout or a server error.",
        cure: "Check quorate_requests_total on the dashboard to see which requests fail and with which result.",
        runbook: "failing-requests",
    },
    Alert {
        name: "ClientErrors",
        when: "sum by (job, namespace, cluster) (rate(quorate_requests_total{result=\"refused\"}[5m])) > 0.1 and sum by (job, namespace, cluster) (rate(quorate_requests_total{result=\"refused\"}[5m])) > 0.01 * sum by (job, namespace, cluster) (rate(quorate_requests_total[5m]))",
        lasting: "10m",
        pages: false,
        meaning: "More than 1% of all requests are refused as invalid or unauthorized.",
        cure: "`quorate admin doctor` names the statement, the role and the cause.",
        runbook: "failing-requests",
    },
    Alert {
        name: "Slow",
        when: "histogram_quantile(0.99, sum by (job, namespace, cluster, le, operation) (rate(quorate_request_duration_seconds_bucket[5m]))) > 5 * histogram_quantile(0.99, sum by (job, namespace, cluster, le, operation) (rate(quorate_request_duration_seconds_bucket[5m] offset 1w))) > 0.05",
        lasting: "10m",
        pages: false,
        meaning: "The p99 latency of {{ $labels.operation }} requests is more than five times as high as a week ago.",
        cure: "Check the dashboard row \"Causes of latency\".",
        runbook: "slow-queries",
    },
    Alert {
        name: "ClockSkew",
        when: "quorate_clock_skew_seconds > 0.5",
        lasting: "5m",
        pages: false,
        meaning: "The clocks of {{ $labels.instance }} and another node differ by more than 0.5 seconds.",
        cure: "Check time synchronization on the nodes, for example with `chronyc tracking`.",
        runbook: "wrong-clock",
    },
    Alert {
        name: "MovementStuck",
        when: "max by (job, namespace, cluster) (quorate_movement_step{step=\"copying\"}) == 1 and max by (job, namespace, cluster) (changes(quorate_movement_bytes[1h])) == 0",
        lasting: "1h",
        pages: false,
        meaning: "A range movement has streamed no data for two hours.",
        cure: "Run `quorate admin movement` to see whether it is paused and which nodes it is waiting for.",
        runbook: "stuck-movement",
    },
    Alert {
        name: "CertificateEnds",
        when: "quorate_certificate_expiry_timestamp_seconds - time() < 14 * 86400",
        lasting: "1h",
        pages: false,
        meaning: "A TLS certificate of {{ $labels.instance }} expires within two weeks.",
        cure: "Replace the certificate and key files. The node reloads them without a restart.",
        runbook: "cannot-connect",
    },
    Alert {
        name: "NotFinalized",
        when: "max by (job, namespace, cluster) (quorate_level{of=\"build\"}) > max by (job, namespace, cluster) (quorate_level{of=\"cluster\"})",
        lasting: "7d",
        pages: false,
        meaning: "An upgrade started a week ago and has not been finalized.",
        cure: "Upgrade the remaining nodes, then run `quorate admin finalize`. You cannot roll back after that.",
        runbook: "configuration",
    },
    Alert {
        name: "Panicked",
        when: "increase(quorate_panics_total[1h]) > 0",
        lasting: "0m",
        pages: false,
        meaning: "A request or background task on {{ $labels.instance }} was aborted by an internal error.",
        cure: "Report the bug and include the node's log.",
        runbook: "internal-error",
    },
];
