//! Every metric and every alert, once: what is counted here is what monitoring gets, what the documentation lists, what the
//! dashboard shows and what alerts watch.

/// What operators ask, and a metric answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Question {
    /// Is the cluster healthy?
    Healthy,
    /// Are the replicas equal, and do requests get what they ask for?
    Consistent,
    /// How much room is left?
    Full,
    /// How much is asked, and how fast is it answered?
    Slow,
    /// Why is it slow?
    Why,
    /// What moves just now?
    UnderWay,
}

impl Question {
    /// In words.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Healthy => "Is it healthy?",
            Self::Consistent => "Is it consistent?",
            Self::Full => "Is it full?",
            Self::Slow => "Is it slow?",
            Self::Why => "Why is it slow?",
            Self::UnderWay => "What is under way?",
        }
    }
}

/// How a metric goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It only grows, from 0 at each start.
    Counter,
    /// It is what it is now.
    Gauge,
    /// Durations in buckets, seconds.
    Histogram,
}

impl Kind {
    /// As monitoring calls it.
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
    /// Its whole name.
    pub name: &'static str,
    /// How it goes on.
    pub kind: Kind,
    /// What its series differ in.
    pub labels: &'static [&'static str],
    /// What it is there for.
    pub question: Question,
    /// What it says, in a sentence.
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
                question: Question::$question,
                help: $help,
            };
        )*)*

        /// All of them, by question.
        pub const CATALOGUE: &[Metric] = &[$($($id),*),*];
    };
}

catalogue! {
    Healthy {
        BUILD_INFO: Gauge "quorate_build_info" ["version"] "Always 1: the build that runs.";
        LEVEL: Gauge "quorate_level" ["of"] "The level of the formats that the cluster writes, and that of this build: they differ until an upgrade is finalized.";
        NODE_STATE: Gauge "quorate_node_state" ["state"] "1 for the state that the cluster gives this node: Joining, Normal, Leaving or Left.";
        READY: Gauge "quorate_ready" [] "1 when another node may be stopped as far as this one is concerned, as /ready says.";
        CONDITION: Gauge "quorate_condition" ["condition"] "1 while this node has the condition: fenced, disk_stalled, corrupt_file or clock_ahead.";
        PEERS: Gauge "quorate_peers" ["state"] "Other nodes of the cluster that this one takes for up, or down.";
        WITHOUT_QUORUM: Gauge "quorate_ranges_without_quorum" ["keyspace"] "Token ranges that cannot be read or written at LOCAL_QUORUM here: too many replicas are down.";
        ONE_FAILURE_AWAY: Gauge "quorate_ranges_one_failure_from_it" ["keyspace"] "Token ranges, of three replicas and more, that cannot with one more node down.";
        METADATA_EPOCH: Gauge "quorate_metadata_epoch" [] "The last entry of the metadata log that this node has.";
        METADATA_MAJORITY: Gauge "quorate_metadata_majority" [] "1 while a majority of the nodes that decide about schema and topology is up.";
        CLOCK_SKEW: Gauge "quorate_clock_skew_seconds" [] "How far the clock of a peer is from this node's, the farthest of all.";
        CERTIFICATE_EXPIRY: Gauge "quorate_certificate_expiry_timestamp_seconds" ["use"] "When the certificate ends that is shown to clients, or to nodes: seconds since 1970.";
        PANICS: Counter "quorate_panics_total" [] "Requests and tasks that ended by a fault of the program.";
        LOG_MESSAGES: Counter "quorate_log_messages_total" ["level"] "Warnings and errors in the log.";
        PROCESS_CPU: Counter "process_cpu_seconds_total" [] "Processor time that the process took.";
        PROCESS_FILES: Gauge "process_open_fds" [] "File descriptors in use.";
        PROCESS_FILES_MAX: Gauge "process_max_fds" [] "File descriptors that may be.";
        PROCESS_STARTED: Gauge "process_start_time_seconds" [] "When the process was started, seconds since 1970.";
    }
    Consistent {
        RECEIPTS: Counter "quorate_receipts_total" ["operation", "answered"] "Reads of a partition or range and writes of a partition that succeeded, by how many of its replicas had answered by then: all, a majority, fewer.";
        DIGESTS: Counter "quorate_digests_total" ["verdict"] "The same reads by what comparing their replicas gave: agreed, repaired, differed (and not repaired: the table's option), single (nothing was compared).";
        REPAIR_AGE: Gauge "quorate_repair_age_seconds" ["keyspace", "table"] "How long ago the replicas of this node's ranges were proved equal: the oldest of those that ever were.";
        REPAIR_ROWS: Counter "quorate_repair_rows_sent_total" ["keyspace", "table"] "Rows that this node found a replica to lack, in reads and repairs, and gave it.";
        REPAIR_INTERVAL: Gauge "quorate_repair_interval_seconds" [] "In which time all replicas are to be compared (repair_interval_ms).";
        UNPROVED: Gauge "quorate_ranges_never_compared" ["keyspace", "table"] "This node's ranges whose replicas were never all compared.";
        HINTS_WAITING: Gauge "quorate_hints_waiting_bytes" [] "Writes kept here for nodes that missed them.";
        HINTS_OLDEST: Gauge "quorate_hints_oldest_seconds" [] "How old the oldest of them is.";
        HINTS: Counter "quorate_hints_total" ["outcome"] "Hints stored, delivered, expired before they could be, and refused since the node was down for too long, too many waited, or the disk is full.";
    }
    Full {
        DISK_FREE: Gauge "quorate_disk_free_bytes" [] "Room on the disk with the data directory.";
        DISK_SIZE: Gauge "quorate_disk_size_bytes" [] "The size of that disk.";
        DISK_REFUSES: Gauge "quorate_disk_writes_refused" [] "1 while writes are refused for want of room on it.";
        TABLE_BYTES: Gauge "quorate_table_bytes" ["keyspace", "table"] "Bytes of a table's files on this node.";
        COMMIT_LOG_BYTES: Gauge "quorate_commit_log_bytes" [] "Bytes of the commit log.";
        RESIDENT_MEMORY: Gauge "process_resident_memory_bytes" [] "Memory that the process takes.";
        MEMORY: Gauge "quorate_memory_bytes" ["use"] "What of it is for: cache, memtables, requests.";
        MEMORY_LIMIT: Gauge "quorate_memory_limit_bytes" [] "Memory that the process may take: of the machine, its control group or memory_bytes.";
    }
    Slow {
        REQUESTS: Counter "quorate_requests_total" ["operation", "level", "result"] "Requests that this node answered. refused: the client's mistake; overloaded and unavailable: nothing was done; not_serving: it starts or stops. What a port refuses before it is read is not counted.";
        REQUEST_DURATION: Histogram "quorate_request_duration_seconds" ["operation"] "How long they took here, from the whole request to the answer.";
        TABLE_DURATION: Histogram "quorate_table_duration_seconds" ["keyspace", "table", "operation"] "The same by table: reads, and writes with conditions or without. A batch counts for its first table.";
        IN_FLIGHT: Gauge "quorate_requests_in_flight" [] "Requests in progress.";
        CONNECTIONS: Gauge "quorate_connections" ["protocol"] "Connections of drivers, and sessions of gRPC clients.";
    }
    Why {
        REPLICA_DURATION: Histogram "quorate_replica_duration_seconds" ["operation"] "How long this node's own storage took for reads and writes, whoever coordinated them. One in 31 is measured.";
        LOG_SYNC_DURATION: Histogram "quorate_log_sync_duration_seconds" [] "How long the disk took to sync the commit log.";
        PEER_DURATION: Histogram "quorate_peer_duration_seconds" ["datacenter"] "How long other nodes took to answer reads. One in 31 is counted.";
        SPECULATIVE: Counter "quorate_speculative_reads_total" ["won"] "Reads that asked one more replica since the first ones were slow; won: its answer was used.";
        DROPPED: Counter "quorate_dropped_total" ["reason"] "What was given up between nodes. too_late: it came here after its time; unanswered: a peer let the time pass; queue_full: too much waited to be sent; disk_full: a write for which there is no room here.";
        CACHE: Counter "quorate_cache_total" ["result"] "Short reads of this node's rows that memory had the answer for (hit, estimated by one in 31), and those left to a thread that may wait for the disk (miss).";
        TOMBSTONES: Counter "quorate_tombstones_read_total" ["keyspace", "table"] "Deletions that reads of this node's rows had to step over.";
        WRITE_STALL: Counter "quorate_write_stall_seconds_total" [] "How long writes were slowed down or stopped, since flushes or compactions were behind.";
        WORKER_BUSY: Counter "quorate_worker_busy_seconds_total" ["worker"] "How long each thread that runs requests had something to do: at 1 a second it has no time left.";
        WORKER_QUEUE: Gauge "quorate_worker_queue" [] "Tasks that other threads have woken, and that wait for one of these.";
        LEVEL0_FILES: Gauge "quorate_level0_files_max" [] "Files that reads of the worst table have to look at one by one.";
        COMPACTION_PENDING: Gauge "quorate_compaction_pending_bytes" [] "Bytes that compactions are behind.";
    }
    UnderWay {
        MOVEMENT_STEP: Gauge "quorate_movement_step" ["step"] "1 for the step of the movement under way: copying or settling.";
        MOVEMENT_WAITS: Gauge "quorate_movement_waits_for" [] "Nodes that have not done their part of that step.";
        MOVEMENT_BYTES: Gauge "quorate_movement_bytes" ["state"] "Bytes that this node has copied or compared in its present step, and those left.";
        REPLANNED: Counter "quorate_replanned_total" [] "Reads and writes that were planned again, since a replica knew of a step of a movement, or of a TRUNCATE, that their plan did not. Clients see nothing of it.";
    }
}

/// When somebody should look.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Alert {
    /// Its name.
    pub name: &'static str,
    /// What is the case then, in PromQL.
    pub when: &'static str,
    /// For how long it must be.
    pub lasting: &'static str,
    /// Whether somebody is to be woken.
    pub pages: bool,
    /// What it means.
    pub meaning: &'static str,
    /// The first thing to do.
    pub cure: &'static str,
}

/// All alerts, the most urgent first.
pub const ALERTS: &[Alert] = &[
    Alert {
        name: "Silent",
        when: "absent(quorate_build_info)",
        lasting: "1m",
        pages: true,
        meaning: "No node answers Prometheus.",
        cure: "Look whether the nodes run, and what their logs end with.",
    },
    Alert {
        name: "NoQuorum",
        when: "max by (keyspace) (quorate_ranges_without_quorum) > 0",
        lasting: "1m",
        pages: true,
        meaning: "Requests at LOCAL_QUORUM fail for a part of keyspace {{ $labels.keyspace }}: too many of its replicas are down.",
        cure: "Start the nodes that `quorate admin status` shows as down.",
    },
    Alert {
        name: "DiskFull",
        when: "quorate_disk_writes_refused == 1",
        lasting: "1m",
        pages: true,
        meaning: "{{ $labels.instance }} refuses writes: its disk is nearly full.",
        cure: "Enlarge the disk, or drop a table. The node goes on by itself.",
    },
    Alert {
        name: "DiskAlmostFull",
        when: "quorate_disk_free_bytes / quorate_disk_size_bytes < 0.1",
        lasting: "5m",
        pages: true,
        meaning: "The disk of {{ $labels.instance }} has less than a tenth left.",
        cure: "Add a node, or a larger disk.",
    },
    Alert {
        name: "DiskStalled",
        when: "quorate_condition{condition=\"disk_stalled\"} == 1",
        lasting: "1m",
        pages: true,
        meaning: "The disk of {{ $labels.instance }} does not complete writes. The other replicas are serving without it.",
        cure: "Check the disk and the kernel log. The node resumes when the disk does.",
    },
    Alert {
        name: "ClockAhead",
        when: "quorate_condition{condition=\"clock_ahead\"} == 1",
        lasting: "1m",
        pages: true,
        meaning: "The clock of {{ $labels.instance }} is more than 30 seconds ahead of the cluster. Writes that it coordinates hide later ones.",
        cure: "Stop the node, correct its clock, and start it again.",
    },
    Alert {
        name: "Fenced",
        when: "quorate_condition{condition=\"fenced\"} == 1",
        lasting: "15m",
        pages: false,
        meaning: "{{ $labels.instance }} may have lost acknowledged writes, and counts towards no quorum until it has repaired itself.",
        cure: "Its log names the cause and any node that it is waiting for.",
    },
    Alert {
        name: "CorruptFile",
        when: "quorate_condition{condition=\"corrupt_file\"} == 1",
        lasting: "15m",
        pages: false,
        meaning: "{{ $labels.instance }} has a corrupt table file and has not been able to rebuild the table.",
        cure: "Start the replicas that are down. If the table has no other replica, restore it from a copy or truncate it.",
    },
    Alert {
        name: "DiskFilling",
        when: "quorate_disk_free_bytes / quorate_disk_size_bytes < 0.2 or predict_linear(quorate_disk_free_bytes[6h], 86400) < 0",
        lasting: "30m",
        pages: false,
        meaning: "The disk of {{ $labels.instance }} has less than a fifth left, or will be full within a day.",
        cure: "Add a node: `quorate admin plan join` says what it would take over.",
    },
    Alert {
        name: "OneFailureAway",
        when: "max by (keyspace) (quorate_ranges_one_failure_from_it) > 0",
        lasting: "15m",
        pages: false,
        meaning: "With one more node down, requests at LOCAL_QUORUM fail for a part of keyspace {{ $labels.keyspace }}.",
        cure: "Start the node that is down, or replace it.",
    },
    Alert {
        name: "NodeDown",
        when: "max(quorate_peers{state=\"down\"}) > 0",
        lasting: "15m",
        pages: false,
        meaning: "A node is down by another one's account.",
        cure: "Start it; if it is lost, replace it: `quorate admin status` names it.",
    },
    Alert {
        name: "Unwatched",
        when: "up{job=\"quorate\"} == 0",
        lasting: "15m",
        pages: false,
        meaning: "{{ $labels.instance }} does not answer Prometheus: nobody would hear of its disk or its certificates.",
        cure: "Prometheus' page of targets says why.",
    },
    Alert {
        name: "MetadataStuck",
        when: "max(quorate_metadata_majority) == 0",
        lasting: "5m",
        pages: false,
        meaning: "Most of the nodes that decide about schema and topology are down: neither can change.",
        cure: "Start them: `quorate admin describecluster` names them. If they are lost: `quorate admin recover`.",
    },
    Alert {
        name: "RepairOld",
        when: "quorate_repair_age_seconds > on (instance) group_left () (3 * quorate_repair_interval_seconds)",
        lasting: "1h",
        pages: false,
        meaning: "The replicas of {{ $labels.keyspace }}.{{ $labels.table }} were not proved equal for three times as long as they should be.",
        cure: "`quorate admin repair --why` says what is in the way.",
    },
    Alert {
        name: "NeverCompared",
        when: "max by (keyspace, table) (quorate_ranges_never_compared) > 0",
        lasting: "2d",
        pages: false,
        meaning: "Replicas of {{ $labels.keyspace }}.{{ $labels.table }} were never all compared, for two days.",
        cure: "`quorate admin repair --why` says what is in the way.",
    },
    Alert {
        name: "HintsExpiring",
        when: "increase(quorate_hints_total{outcome=~\"expired|refused\"}[10m]) > 0",
        lasting: "0m",
        pages: false,
        meaning: "{{ $labels.instance }} has given hints up: a peer was down for too long, or its own disk is full.",
        cure: "Nothing: repair brings them. Watch RepairOld.",
    },
    Alert {
        name: "Refusing",
        when: "sum by (instance) (rate(quorate_requests_total{result=~\"overloaded|timeout|failed|unavailable\"}[5m])) > 0.01 * sum by (instance) (rate(quorate_requests_total[5m]))",
        lasting: "5m",
        pages: false,
        meaning: "More than one in a hundred requests to {{ $labels.instance }} fails by no fault of its client.",
        cure: "The dashboard says which, and why.",
    },
    Alert {
        name: "Slow",
        when: "histogram_quantile(0.99, sum by (le, operation) (rate(quorate_request_duration_seconds_bucket[5m]))) > 5 * histogram_quantile(0.99, sum by (le, operation) (rate(quorate_request_duration_seconds_bucket[5m] offset 1w))) > 0.05",
        lasting: "10m",
        pages: false,
        meaning: "The slowest hundredth of requests ({{ $labels.operation }}) takes five times as long as a week ago.",
        cure: "The dashboard's row \"Why is it slow?\".",
    },
    Alert {
        name: "ClockSkew",
        when: "quorate_clock_skew_seconds > 0.5",
        lasting: "5m",
        pages: false,
        meaning: "The clocks of {{ $labels.instance }} and a peer differ by more than half a second: writes of the one that is ahead win over later ones.",
        cure: "`chronyc tracking` on both.",
    },
    Alert {
        name: "MovementStuck",
        when: "max(quorate_movement_step{step=\"copying\"}) == 1 and max(changes(quorate_movement_bytes[1h])) == 0",
        lasting: "1h",
        pages: false,
        meaning: "Ranges are to be copied between the nodes, and for two hours nothing was.",
        cure: "`quorate admin movement` says whom it waits for, or that it is paused.",
    },
    Alert {
        name: "CertificateEnds",
        when: "quorate_certificate_expiry_timestamp_seconds - time() < 14 * 86400",
        lasting: "1h",
        pages: false,
        meaning: "A certificate of {{ $labels.instance }} ends within two weeks: connections will be refused then.",
        cure: "Put a new one in its place; the node takes it without a restart.",
    },
    Alert {
        name: "NotFinalized",
        when: "max(quorate_level{of=\"build\"}) > max(quorate_level{of=\"cluster\"})",
        lasting: "7d",
        pages: false,
        meaning: "An upgrade was begun a week ago, and not ended.",
        cure: "Upgrade the nodes that are left, then `quorate admin finalize`; there is no way back after it.",
    },
    Alert {
        name: "Panicked",
        when: "increase(quorate_panics_total[1h]) > 0",
        lasting: "0m",
        pages: false,
        meaning: "A part of {{ $labels.instance }} ended by a fault of the program.",
        cure: "Send its log to the project.",
    },
];
