//! The settings of a node. The binary reads them from the configuration file.

use quorate_cluster::{Setting, SnapshotCause};
use quorate_coordinator::HintPolicy;
use quorate_types::{ConsistencyLevel, Endpoint, HostId};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The settings of one node. [`NodeConfig::default`] gives what `config/quorate.toml` documents.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct NodeConfig {
    /// The name of the cluster to create or join.
    pub cluster_name: String,
    /// The nodes to contact to find the cluster. The seed with the smallest address creates the cluster, once
    /// all others have confirmed that they are not in one.
    pub seeds: Vec<Endpoint>,
    /// Whether to create a cluster unless a responding seed is already in one. Intended for a single start.
    pub found_cluster: bool,
    /// The dead node that this new node replaces.
    pub replaces: Option<HostId>,
    /// Whether a new node replaces a dead node with the same hostname.
    pub replace_same_name: bool,
    /// Whether this node keeps the rows that DROP and TRUNCATE remove in a snapshot.
    pub auto_snapshot: bool,
    /// The node whose metadata replaces this node's at startup, if their histories have forked.
    pub adopt_metadata_from: Option<Endpoint>,
    /// The nodes that a fenced node does not wait for.
    pub lost_for_good: Vec<HostId>,
    /// The number of tokens that this node gets when it joins.
    pub num_tokens: u32,
    /// The consistency level of requests that specify none.
    pub default_consistency: ConsistencyLevel,
    /// The page size, in rows, of requests that specify none.
    pub page_size: u32,
    /// How long a read of one partition may take.
    pub read_timeout: Duration,
    /// How long a read of token ranges may take.
    pub range_timeout: Duration,
    /// How long a write may take.
    pub write_timeout: Duration,
    /// How long a TRUNCATE may take.
    pub truncate_timeout: Duration,
    /// How long a schema or topology change may take.
    pub metadata_timeout: Duration,
    /// The maximum number of requests in progress. Further requests fail with `Overloaded`.
    pub requests_in_flight_max: usize,
    /// The maximum number of hints being written. Further writes that need a hint are rejected.
    pub hints_in_flight_max: usize,
    /// The policy for storing hints.
    pub hints: HintPolicy,
    /// The interval at which stored hints are checked for delivery.
    pub hint_dispatch_interval: Duration,
    /// Bytes of hints sent per second to one node.
    pub hint_bytes_per_second: u64,
    /// The interval between rounds of barriers while no client needs a small replica lag.
    pub barrier_interval: Duration,
    /// The shortest interval between rounds of barriers.
    pub barrier_interval_min: Duration,
    /// The local size of a table from which a backup reads only its changes. A smaller one is cheaper to read whole.
    pub patched_table_bytes_min: u64,
    /// Whether the commit log is synced before a write is acknowledged.
    pub log_syncs_before_ack: bool,
    /// The sampled history covers one partition in this many. Zero disables it.
    pub history_sample_rate: u32,
    /// The interval between probes. Requests avoid a silent node after at most three intervals.
    pub probe_interval: Duration,
    /// The interval between gossip rounds.
    pub gossip_interval: Duration,
    /// The phi value at which the failure detector marks a peer down.
    pub phi_threshold: f64,
    /// How far a client's timestamp may be ahead of this node's clock. `None` means no limit.
    pub timestamp_ahead_max: Option<Duration>,
    /// The maximum size of a mutation in bytes. It must fit into the commit log of every replica.
    pub mutation_bytes_max: usize,
    /// The size of the commit log's queue. A coordinator assumes that the replicas have the same.
    pub log_queue_bytes: usize,
    /// The size beyond which the writes that this node coordinates may not grow a row.
    pub row_bytes_max: usize,
    /// The maximum number of cached prepared statements.
    pub prepared_statements_max: usize,
    /// The maximum size of the prepared statement cache in bytes.
    pub prepared_statements_bytes_max: usize,
    /// The memory for evaluating the LWTs that the node leads. Their rows have a second pool of this size, and
    /// the replies that a coordinator receives have one of half this size.
    pub leader_memory_bytes: usize,
    /// The maximum size of the pages that a range movement has requested and not yet received.
    pub stream_bytes_max: usize,
    /// The overflow pool: memory for the values of large writes, beyond the limit for other requests.
    pub overflow_memory_bytes: usize,
    /// A name for which node certificates, and no other certificates of their CA, are valid. `None` means
    /// that the CA issues server certificates only to nodes.
    pub node_certificate_name: Option<String>,
    /// The interval between the rounds of tombstone GC.
    pub sweep_interval: Duration,
    /// The period in which tombstone GC verifies and sweeps all data once.
    pub full_sweep_interval: Duration,
    /// How long a tombstone is kept after all replicas are known to have it, so that earlier reads can
    /// finish.
    pub purge_delay: Duration,
    /// The period in which background repair covers every range once. `None` disables background repair.
    pub repair_interval: Option<Duration>,
    /// The local values of the live settings that have no field of their own. A missing one has its default.
    pub live: BTreeMap<Setting, u64>,
    /// The descriptions of `shown_settings`, by name.
    pub shown_descriptions: BTreeMap<String, String>,
    /// The defaults of `shown_settings`, by name.
    pub shown_defaults: BTreeMap<String, String>,
    /// The names and configured values of the settings as text, without secrets and without those in `live`.
    pub shown_settings: Vec<(String, String)>,
    /// Whether clients must log in and are limited to their granted permissions.
    pub authentication: bool,
    /// Whether a client certificate with a known identity logs its client in.
    pub certificate_logins: bool,
    /// The verifier of the tokens that clients may send in place of a password.
    pub token_verifier: Option<Arc<quorate_jwt::Verifier>>,
    /// The role whose members may use the console and the read-only admin commands.
    pub monitor_role: Option<String>,
    /// The role to create if the cluster has none. It can then create other roles.
    pub initial_superuser: Option<InitialSuperuser>,
}

/// The name and password of the first role. The `Debug` output omits the password.
#[derive(Clone)]
pub struct InitialSuperuser {
    /// The name.
    pub name: String,
    /// The password.
    pub password: String,
}

impl fmt::Debug for InitialSuperuser {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "InitialSuperuser({})", self.name)
    }
}

impl NodeConfig {
    /// Returns whether this node stores nothing for a snapshot with this cause.
    pub(crate) const fn skips_snapshot(&self, cause: SnapshotCause) -> bool {
        !self.auto_snapshot
            && !matches!(
                cause,
                SnapshotCause::Manual | SnapshotCause::Replace | SnapshotCause::Backup
            )
    }

    /// Returns the value that a live setting has on this node unless the cluster overrides it.
    pub(crate) fn local_value(&self, setting: Setting) -> u64 {
        let millis = |duration: Duration| duration.as_millis() as u64;
        match setting {
            Setting::ReadTimeout => millis(self.read_timeout),
            Setting::RangeTimeout => millis(self.range_timeout),
            Setting::WriteTimeout => millis(self.write_timeout),
            Setting::HintRate => self.hint_bytes_per_second,
            Setting::RepairInterval => self.repair_interval.map_or(0, millis),
            _ => self
                .live
                .get(&setting)
                .copied()
                .unwrap_or(setting.default_value()),
        }
    }

    /// Returns the smaller of the read timeout and the write timeout.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.read_timeout.min(self.write_timeout)
    }
}

impl Default for NodeConfig {
    fn default() -> Self {
        let duration = |setting: Setting| Duration::from_millis(setting.default_value());
        Self {
            cluster_name: "quorate".to_owned(),
            seeds: Vec::new(),
            found_cluster: false,
            replaces: None,
            replace_same_name: false,
            auto_snapshot: true,
            adopt_metadata_from: None,
            lost_for_good: Vec::new(),
            num_tokens: 16,
            default_consistency: ConsistencyLevel::LocalQuorum,
            page_size: 5_000,
            read_timeout: duration(Setting::ReadTimeout),
            range_timeout: duration(Setting::RangeTimeout),
            write_timeout: duration(Setting::WriteTimeout),
            truncate_timeout: Duration::from_mins(1),
            metadata_timeout: Duration::from_secs(5),
            requests_in_flight_max: 16_384,
            hints_in_flight_max: 4_096,
            hints: HintPolicy {
                enabled: true,
                window: Duration::from_hours(3),
                bytes_per_host_max: 4 << 30,
            },
            hint_dispatch_interval: Duration::from_secs(10),
            hint_bytes_per_second: Setting::HintRate.default_value(),
            barrier_interval: Duration::from_secs(1),
            barrier_interval_min: Duration::from_millis(20),
            patched_table_bytes_min: 512 << 10,
            log_syncs_before_ack: true,
            history_sample_rate: 4_096,
            probe_interval: Duration::from_millis(300),
            gossip_interval: Duration::from_secs(1),
            phi_threshold: 8.0,
            timestamp_ahead_max: None,
            mutation_bytes_max: (16 << 20) - 64,
            log_queue_bytes: 64 << 20,
            row_bytes_max: 256 << 20,
            prepared_statements_max: 10_000,
            prepared_statements_bytes_max: 64 << 20,
            leader_memory_bytes: 256 << 20,
            stream_bytes_max: 64 << 20,
            overflow_memory_bytes: 256 << 20,
            node_certificate_name: None,
            sweep_interval: Duration::from_hours(1),
            full_sweep_interval: Duration::from_hours(30 * 24),
            purge_delay: Duration::from_mins(1),
            repair_interval: Some(duration(Setting::RepairInterval)),
            live: BTreeMap::new(),
            shown_defaults: BTreeMap::new(),
            shown_settings: Vec::new(),
            shown_descriptions: BTreeMap::new(),
            authentication: false,
            certificate_logins: false,
            token_verifier: None,
            monitor_role: None,
            initial_superuser: None,
        }
    }
}
