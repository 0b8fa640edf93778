//! The state of one node.

use super::{DiskUsage, Latency, ServiceLevelReport};
use crate::logs::{LogEntry, LogFilter};
use crate::requests::ClientClock;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The condition of a node that is not marked down, but does not answer.
pub const SILENT: &str = "silent";

/// A member of the cluster. Only `stats` needs a reply from the member.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    /// The internode address, which identifies the node throughout a report.
    pub address: String,
    /// The address for gRPC clients, such as `quorate admin`.
    pub client_address: String,
    /// The host id.
    pub host_id: String,
    /// The name of the datacenter.
    pub datacenter: String,
    /// The name of the rack.
    pub rack: String,
    /// Whether gossip considers the node up.
    pub up: bool,
    /// The longest time for which a running node has seen this one as down, or `None` if it is up.
    pub down_secs: Option<u64>,
    /// The downtime after which the reporting node stores no more hints, or `None` if hinted handoff is off.
    pub hint_window_secs: Option<u64>,
    /// The membership state, such as `Joining`, `Normal` or `Leaving`.
    pub state: String,
    /// Any of `fenced`, `forked`, `disk_stalled`, `corrupt_file`, `behind`, `clock_ahead`, `clock_behind` and `silent`.
    pub conditions: Vec<String>,
    /// Whether the node rejects writes for lack of disk space.
    pub disk_full: bool,
    /// The name of the build.
    pub build: String,
    /// The newest format level that the build supports.
    pub build_level: u32,
    /// The number of tokens.
    pub tokens: u64,
    /// The share of the ring, from 0 to 1.
    pub owns: f64,
    /// The size of the data, as last gossiped.
    pub data_bytes: Option<u64>,
    /// The amount by which the clock is ahead of the median clock of the nodes that replied, if several did.
    pub clock_offset_ms: Option<f64>,
    /// The largest possible error of that offset, which comes from the round trips that measured it.
    pub clock_error_ms: f64,
    /// The node's own measurements, or `None` if it did not reply or was not asked.
    pub stats: Option<NodeStats>,
}

/// The measurements that a node takes of itself.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStats {
    /// The time since the node was opened.
    pub uptime_secs: u64,
    /// The epoch of its metadata.
    pub epoch: u64,
    /// The reason why its readiness probe fails.
    pub not_ready: Option<String>,
    /// The addresses of the peers that it considers down.
    pub sees_down: Vec<String>,
    /// The time for which it has considered each of them down.
    pub peers_down_secs: BTreeMap<String, u64>,
    /// Its last error in connecting to each of them, if that is recent.
    pub connection_errors: BTreeMap<String, ConnectionError>,
    /// The addresses of the peers that it considers up, but that do not answer its probes.
    pub sees_silent: Vec<String>,
    /// The number of times that each peer has gone silent in the last two minutes, if it has.
    pub peer_silences: BTreeMap<String, u64>,
    /// The addresses of the nodes of another cluster with the same name that it met in the last minute.
    pub namesakes: Vec<String>,
    /// The client requests in progress.
    pub requests_in_flight: u64,
    /// The open client connections.
    pub connections: u64,
    /// Their distribution, for each protocol that has any.
    pub connection_use: Vec<ConnectionUse>,
    /// The clients whose recent writes had wrong timestamps.
    pub client_clocks: Vec<ClientClock>,
    /// The replica lag, if known.
    pub replica_lag_ms: Option<f64>,
    /// The interval of background repair, or `None` if that is off.
    pub repair_interval_secs: Option<u64>,
    /// The age of the oldest part of the commit log that has yet to be archived.
    pub archive_lag_secs: u64,
    /// The undelivered hints, by target.
    pub hints: Vec<HintBacklog>,
    /// The time since a hint last expired or was refused.
    pub hints_lost_secs_ago: Option<u64>,
    /// The number of tables for which the node has recorded a possible loss of quorum writes.
    pub tables_with_losses: u64,
    /// The time since an internal error last aborted a task.
    pub panic_secs_ago: Option<u64>,
    /// The time since the last long pause of the process ended.
    pub pause_secs_ago: Option<u64>,
    /// The length of that pause.
    pub pause_secs: u64,
    /// The resources of the process.
    pub process: ProcessStats,
    /// The state of the storage engine.
    pub storage: StorageStats,
    /// The activity of the last 5 to 10 seconds.
    pub recent: Activity,
    /// The activity of about the last minute.
    pub last_minute: Activity,
    /// The activity since the start.
    pub total: Activity,
    /// The activity of each service level. It is empty if the cluster has none.
    pub service_levels: Vec<ServiceLevelReport>,
}

/// A failure to connect to a peer.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectionError {
    /// The description of the error.
    pub message: String,
    /// Whether one node rejected the other, which shows that a process is running at the peer's address.
    pub rejected: bool,
}

/// The hints that a node stores for one target.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HintBacklog {
    /// The target's address.
    pub target: String,
    /// The target's host id.
    pub host_id: String,
    /// The number of files.
    pub files: u64,
    /// The number of hints.
    pub hints: u64,
    /// The size of the files.
    pub bytes: u64,
    /// The creation time of the oldest hint, in milliseconds since 1970.
    pub oldest_millis: Option<u64>,
}

/// The resources of a node's process. A size or limit of zero is unknown.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProcessStats {
    /// The number of processor cores that the process may use.
    pub cores: u64,
    /// The resident memory.
    pub resident_bytes: u64,
    /// The memory limit.
    pub memory_limit_bytes: u64,
    /// The memory reserved for client requests.
    pub request_memory_bytes: u64,
    /// The time for which writes have been rejected for lack of memory, or zero if they are accepted.
    pub low_memory_secs: u64,
    /// The number of open file descriptors.
    pub open_files: u64,
    /// The limit on open file descriptors.
    pub open_files_max: u64,
    /// The free space on the file system of the data directory.
    pub disk_free_bytes: u64,
    /// The size of that file system.
    pub disk_size_bytes: u64,
    /// The number of tasks that an internal error has aborted since the start.
    pub panics: u64,
    /// The TLS certificates in use.
    pub certificates: Vec<CertificateExpiry>,
    /// The worker threads.
    pub workers: Vec<WorkerStats>,
    /// The program that started the process.
    pub supervisor: Supervisor,
    /// The state of encryption at rest.
    pub encryption: Encryption,
    /// The destination of the audit log and its error, while it cannot be written.
    pub audit_failure: Option<String>,
}

/// The state of a node's encryption at rest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Encryption {
    /// The data directory is encrypted.
    On,
    /// A key is configured, but the data directory was created without one.
    Pending,
    /// No key is configured.
    #[default]
    #[serde(other)]
    Off,
}

/// A program that starts nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Supervisor {
    /// `quorate dev`.
    Dev,
    /// A kubelet.
    Kubernetes,
    /// systemd.
    Systemd,
    /// None of those.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The expiry of a TLS certificate.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CertificateExpiry {
    /// `clients` or `nodes`.
    pub used_for: String,
    /// The end of the validity of its chain, in milliseconds since 1970.
    pub expires_millis: u64,
    /// Whether an intermediate CA expires then, before the certificate itself.
    pub intermediate: bool,
    /// The time at which the first CA that is trusted for the same peers expires, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authority_expires_millis: Option<u64>,
    /// The time at which the first revocation list for the same peers expires, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revocation_list_expires_millis: Option<u64>,
}

/// The state of a worker thread.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkerStats {
    /// The number of tasks that exist, whether running or waiting.
    pub tasks: u64,
    /// The number of tasks that other threads have woken and that wait for this thread.
    pub queued: u64,
    /// The time for which the thread has been busy since the start.
    pub busy_secs: f64,
}

/// The state of a node's storage engine.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StorageStats {
    /// The amount of data that the disk can take before writes are rejected, if known.
    pub writable_bytes: Option<u64>,
    /// The size of the commit log.
    pub commit_log_bytes: u64,
    /// The memory used by the block cache.
    pub cache_bytes: u64,
    /// The configured capacity of the block cache.
    pub cache_capacity_bytes: u64,
    /// The memory used by memtables.
    pub memtable_bytes: u64,
    /// The largest number of level 0 files in any table.
    pub level0_files_max: u64,
    /// The estimated compaction backlog.
    pub compaction_pending_bytes: u64,
    /// The space of the node's files, once it has been measured.
    pub usage: Option<DiskUsage>,
    /// The rate at which the free space has shrunk in up to the last hour, if there are samples of five minutes.
    pub growth_bytes_per_hour: Option<i64>,
}

/// The events on a node during a period that ends now.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Activity {
    /// The length of the period.
    pub secs: f64,
    /// The client requests of all kinds that the node coordinated.
    pub requests: u64,
    /// Those that timed out, failed, or were refused as unavailable or overloaded.
    pub errors: u64,
    /// Those that were refused as wrong: invalid, unauthorized or unprepared requests, and failed logins.
    pub refusals: u64,
    /// The coordinated reads.
    pub reads: Latency,
    /// The coordinated writes, including LWTs.
    pub writes: Latency,
    /// A sample of one in 31 reads in the storage engine.
    pub replica_reads: Latency,
    /// A sample of one in 31 writes in the storage engine.
    pub replica_writes: Latency,
    /// The syncs of the commit log.
    pub log_syncs: Latency,
    /// The average number of processor cores in use.
    pub cpu_cores: f64,
    /// The share of the period in which an average worker thread waited for a core, if the kernel measures it.
    pub cpu_wait_share: Option<f64>,
    /// The time for which flushes or compactions held back writes.
    pub write_stall_secs: f64,
    /// The short local reads that were served from memory.
    pub cache_hits: u64,
    /// The short local reads that needed the disk.
    pub cache_misses: u64,
    /// The hints that expired or were refused.
    pub hints_lost: u64,
    /// The dropped internode messages, by the `reason` of `quorate_dropped_total`.
    pub dropped: BTreeMap<String, u64>,
}

impl Activity {
    /// Converts a count of this period to a rate.
    pub fn per_second(&self, count: u64) -> f64 {
        super::ratio(count as f64, self.secs)
    }
}

/// A client connection.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientReport {
    /// The node that the client is connected to.
    pub node: String,
    /// The client's address and port.
    pub address: String,
    /// `cql` or `grpc`.
    pub protocol: String,
    /// The authenticated role.
    pub role: Option<String>,
    /// The name and version that the driver gave.
    pub driver: Option<String>,
    /// The keyspace in use.
    pub keyspace: Option<String>,
    /// Whether the connection is encrypted.
    pub tls: bool,
    /// The number of requests since the connection was opened.
    pub requests: u64,
}

/// The connections of one protocol to a node, and the client that has the most of them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectionUse {
    /// `cql` or `grpc`.
    pub protocol: String,
    /// The number of all connections.
    pub open: u64,
    /// The client's IP address.
    pub client: String,
    /// Its role.
    pub role: Option<String>,
    /// The number of its connections.
    pub held: u64,
}

impl ConnectionUse {
    /// Summarizes connections, each given by its protocol, client and role.
    pub fn of(
        connections: impl Iterator<Item = (&'static str, IpAddr, Option<String>)>,
    ) -> Vec<Self> {
        let mut counts = BTreeMap::<_, u64>::new();
        for connection in connections {
            *counts.entry(connection).or_default() += 1;
        }
        let mut uses = BTreeMap::<&str, Self>::new();
        for ((protocol, client, role), held) in counts {
            let sum = uses.entry(protocol).or_default();
            sum.open += held;
            if held > sum.held {
                protocol.clone_into(&mut sum.protocol);
                (sum.client, sum.role, sum.held) = (client.to_string(), role, held);
            }
        }
        uses.into_values().collect()
    }
}

/// The end of a node's log.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeLog {
    /// The node's address.
    pub node: String,
    /// The entries, oldest first.
    pub entries: Vec<LogEntry>,
}

/// The log filter of a node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeLogFilter {
    /// The node's address.
    pub node: String,
    /// The filter.
    pub filter: LogFilter,
}

/// The metrics of a node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeMetrics {
    /// The node's address.
    pub node: String,
    /// The metrics in the Prometheus text format.
    pub text: String,
}
