//! A node's settings. Each source overrides the previous one: defaults, the file, `QUORATE_…`
//! environment variables, and flags.
//!
//! All names and values are validated before anything starts. An unknown or contradictory setting
//! prevents startup, with an error that names it.

mod audit;
mod encryption;
mod input;
mod logins;
mod repositories;
mod security;
mod tls;

pub(crate) use audit::AuditDestination;
pub(crate) use encryption::KeySource;
pub use input::DOCUMENTED;
pub(crate) use logins::LoginSettings;
pub(crate) use tls::Identities;

use crate::addresses::address_of_interface;
use crate::budget::{Budget, CLIENT_BYTES_MIN, ROW_BYTES_MIN};
use crate::limits::{cgroup_limit_bytes, machine_bytes};
use anyhow::{Context, bail, ensure};
use input::Input;
use quorate_cluster::Setting;
use quorate_commitlog::{CorruptionPolicy, SyncMode};
use quorate_coordinator::HintPolicy;
use quorate_internode::Compression;
use quorate_native::NativeConfig;
use quorate_net::read_config_file;
use quorate_node::{InitialSuperuser, NodeConfig};
use quorate_storage::{EngineConfig, Machine};
use quorate_types::{ConsistencyLevel, Endpoint};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io, thread};
use toml::{Table, Value};

/// Prefix of a setting's name in the environment.
const ENVIRONMENT_PREFIX: &str = "QUORATE_";
/// Prefix of the variables that `quorate dev` sets for its command. They are not settings.
const DEV_PREFIX: &str = "QUORATE_DEV_";
/// The environment variable with the password of `initial_superuser`. It is not a setting, so it
/// appears in no file and no settings table.
pub(crate) const PASSWORD_VARIABLE: &str = "QUORATE_INITIAL_SUPERUSER_PASSWORD";
/// Maximum length of a password, in bytes.
const PASSWORD_BYTES_MAX: usize = 72;
/// Minimum of `memory_bytes`. With less, a node would constantly reject requests.
const MEMORY_BYTES_MIN: usize = 256 << 20;
/// Environment variables with the prefix that are not node settings.
const ENVIRONMENT_OTHERS: [&str; 15] = [
    "QUORATE_CONFIG",
    "QUORATE_HOST",
    "QUORATE_CACHE",
    "QUORATE_BIN",
    "QUORATE_COMMIT",
    "QUORATE_ROCKSDB",
    "QUORATE_USERNAME",
    "QUORATE_PASSWORD",
    "QUORATE_TOKEN_FILE",
    "QUORATE_FROM_USERNAME",
    "QUORATE_FROM_PASSWORD",
    "QUORATE_TLS_AUTHORITY",
    "QUORATE_TLS_CERTIFICATE",
    "QUORATE_TLS_KEY",
    "QUORATE_TLS_SERVER_NAME",
];

/// All settings of `config/quorate.toml`, with the defaults that it documents.
#[derive(Debug, Clone, PartialEq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a setting of its own"
)]
pub struct Settings {
    pub(crate) cluster_name: String,
    /// The directory of the node's data.
    pub data_directory: PathBuf,
    pub(crate) listen_address: String,
    /// The configured address, which may be empty. See [`Self::advertised`].
    pub advertise_address: String,
    /// The port for other nodes.
    pub internode_port: u16,
    /// The port of the gRPC API.
    pub client_port: u16,
    /// The port for Cassandra drivers.
    pub native_port: u16,
    /// The port of the metrics, the health checks and the web console.
    pub http_port: u16,
    pub(crate) metrics_login: bool,
    pub(crate) console: bool,
    pub(crate) console_plaintext: bool,
    pub(crate) console_proxies: Vec<IpAddr>,
    pub(crate) seeds: Vec<String>,
    /// The node's datacenter.
    pub datacenter: String,
    pub(crate) rack: String,
    pub(crate) num_tokens: u32,
    pub(crate) replace_same_name: bool,
    pub(crate) default_consistency: String,
    pub(crate) page_size: u32,
    pub(crate) read_timeout_ms: u64,
    pub(crate) range_timeout_ms: u64,
    pub(crate) write_timeout_ms: u64,
    pub(crate) truncate_timeout_ms: u64,
    pub(crate) metadata_timeout_ms: u64,
    pub(crate) requests_in_flight_max: usize,
    pub(crate) timestamp_ahead_max_ms: u64,
    pub(crate) prepared_statements_max: usize,
    pub(crate) user_functions: bool,
    pub(crate) repositories: Table,
    pub(crate) native_connections_max: usize,
    pub(crate) native_idle_timeout_ms: u64,
    pub(crate) stop_delay_ms: u64,
    pub(crate) client_connections_max: usize,
    pub(crate) client_memory_bytes: usize,
    pub(crate) row_bytes_max: usize,
    /// The certificate that the node presents to clients, or an empty path.
    pub client_tls_certificate: PathBuf,
    pub(crate) client_tls_key: PathBuf,
    pub(crate) client_tls_authority: PathBuf,
    client_tls_revocation_list: PathBuf,
    client_tls_version_min: String,
    pub(crate) internode_tls_certificate: PathBuf,
    pub(crate) internode_tls_key: PathBuf,
    pub(crate) internode_tls_authority: PathBuf,
    pub(crate) internode_tls_name: String,
    internode_tls_revocation_list: PathBuf,
    internode_tls_version_min: String,
    internode_secret: Secret,
    internode_secret_alternate: Secret,
    internode_compression: String,
    /// Whether clients must log in.
    pub authentication: bool,
    pub(crate) monitor_role: String,
    pub(crate) initial_superuser: String,
    #[serde(skip)]
    initial_superuser_password: Secret,
    certificate_logins: bool,
    client_certificate_required: bool,
    jwt_keys: PathBuf,
    jwt_issuer: String,
    jwt_audience: String,
    jwt_claim: String,
    pub(crate) commit_log_sync: String,
    pub(crate) commit_log_sync_interval_ms: u64,
    pub(crate) commit_log_segment_bytes: u32,
    pub(crate) commit_log_bytes_max: u64,
    pub(crate) commit_log_damage: String,
    pub(crate) disk_free_bytes_min: u64,
    pub(crate) disk_preallocation: bool,
    encryption_key_files: Vec<PathBuf>,
    /// The arguments may hold a credential.
    encryption_key_command: Vec<Secret>,
    pub(crate) auto_snapshot: bool,
    pub(crate) memory_bytes: usize,
    pub(crate) block_cache_bytes: usize,
    pub(crate) write_buffer_bytes: usize,
    pub(crate) memtable_bytes_max: usize,
    pub(crate) sstable_bytes: u64,
    pub(crate) read_threads: usize,
    pub(crate) scan_threads: usize,
    pub(crate) bulk_read_threads: usize,
    pub(crate) background_threads: usize,
    pub(crate) subcompactions_max: usize,
    pub(crate) hinted_handoff: bool,
    pub(crate) hint_window_ms: u64,
    pub(crate) hint_bytes_per_host_max: u64,
    pub(crate) hint_file_bytes: u64,
    pub(crate) hint_dispatch_interval_ms: u64,
    pub(crate) hint_bytes_per_second: u64,
    pub(crate) hints_in_flight_max: usize,
    pub(crate) gossip_interval_ms: u64,
    pub(crate) phi_threshold: f64,
    pub(crate) sweep_interval_ms: u64,
    pub(crate) full_sweep_interval_ms: u64,
    pub(crate) repair_interval_ms: u64,
    pub(crate) history_sample_rate: u32,
    pub(crate) log_format: String,
    pub(crate) log_filter: String,
    pub(crate) audit_log: PathBuf,
    pub(crate) audit_stdout: bool,
    pub(crate) audit_syslog: PathBuf,
    pub(crate) audit_tables: Vec<String>,
    pub(crate) audit_roles: Vec<String>,
    pub(crate) audit_on_full: String,
    pub(crate) span_log: PathBuf,
    pub(crate) worker_threads: usize,
    /// The live settings that have no field of their own and differ from their defaults.
    #[serde(skip)]
    live: BTreeMap<Setting, u64>,
}

/// A string that is redacted when it is serialized or printed.
#[derive(Clone, Default, PartialEq, Deserialize)]
struct Secret(String);

impl Serialize for Secret {
    fn serialize<S: serde::Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(if self.0.is_empty() { "" } else { "(secret)" })
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Secret")
    }
}

impl Default for Settings {
    fn default() -> Self {
        let node = NodeConfig::default();
        let engine = EngineConfig::new("");
        let native = NativeConfig::default();
        Self {
            cluster_name: node.cluster_name,
            data_directory: PathBuf::from("/var/lib/quorate"),
            listen_address: "127.0.0.1".to_owned(),
            advertise_address: String::new(),
            internode_port: 7000,
            client_port: 9160,
            native_port: 9042,
            http_port: 9180,
            metrics_login: false,
            console: true,
            console_plaintext: false,
            console_proxies: Vec::new(),
            seeds: Vec::new(),
            datacenter: "dc1".to_owned(),
            rack: "rack1".to_owned(),
            num_tokens: node.num_tokens,
            replace_same_name: node.replace_same_name,
            default_consistency: node.default_consistency.name().to_owned(),
            page_size: node.page_size,
            read_timeout_ms: millis(node.read_timeout),
            range_timeout_ms: millis(node.range_timeout),
            write_timeout_ms: millis(node.write_timeout),
            truncate_timeout_ms: millis(node.truncate_timeout),
            metadata_timeout_ms: millis(node.metadata_timeout),
            requests_in_flight_max: node.requests_in_flight_max,
            timestamp_ahead_max_ms: node.timestamp_ahead_max.map_or(0, millis),
            prepared_statements_max: node.prepared_statements_max,
            user_functions: false,
            repositories: Table::new(),
            native_connections_max: native.connections_max,
            native_idle_timeout_ms: 0,
            stop_delay_ms: 5_000,
            client_connections_max: 1_000,
            client_memory_bytes: 0,
            row_bytes_max: 0,
            client_tls_certificate: PathBuf::new(),
            client_tls_key: PathBuf::new(),
            client_tls_authority: PathBuf::new(),
            client_tls_revocation_list: PathBuf::new(),
            client_tls_version_min: "TLSv1.2".to_owned(),
            internode_tls_certificate: PathBuf::new(),
            internode_tls_key: PathBuf::new(),
            internode_tls_authority: PathBuf::new(),
            internode_tls_name: String::new(),
            internode_tls_revocation_list: PathBuf::new(),
            internode_tls_version_min: "TLSv1.2".to_owned(),
            internode_secret: Secret::default(),
            internode_secret_alternate: Secret::default(),
            internode_compression: "dc".to_owned(),
            authentication: true,
            monitor_role: String::new(),
            initial_superuser: String::new(),
            initial_superuser_password: Secret::default(),
            certificate_logins: node.certificate_logins,
            client_certificate_required: true,
            jwt_keys: PathBuf::new(),
            jwt_issuer: String::new(),
            jwt_audience: String::new(),
            jwt_claim: "sub".to_owned(),
            commit_log_sync: "group".to_owned(),
            commit_log_sync_interval_ms: 10_000,
            commit_log_segment_bytes: engine.log.segment_bytes,
            commit_log_bytes_max: 0,
            commit_log_damage: "refuse".to_owned(),
            disk_free_bytes_min: 0,
            disk_preallocation: engine.preallocates,
            encryption_key_files: Vec::new(),
            encryption_key_command: Vec::new(),
            auto_snapshot: node.auto_snapshot,
            memory_bytes: 0,
            block_cache_bytes: 0,
            write_buffer_bytes: 0,
            memtable_bytes_max: 0,
            sstable_bytes: 0,
            read_threads: 0,
            scan_threads: 0,
            bulk_read_threads: 0,
            background_threads: 0,
            subcompactions_max: 0,
            hinted_handoff: node.hints.enabled,
            hint_window_ms: millis(node.hints.window),
            hint_bytes_per_host_max: node.hints.bytes_per_host_max,
            hint_file_bytes: engine.hints.file_bytes_max,
            hint_dispatch_interval_ms: millis(node.hint_dispatch_interval),
            hint_bytes_per_second: node.hint_bytes_per_second,
            hints_in_flight_max: node.hints_in_flight_max,
            gossip_interval_ms: millis(node.gossip_interval),
            phi_threshold: node.phi_threshold,
            sweep_interval_ms: millis(node.sweep_interval),
            full_sweep_interval_ms: millis(node.full_sweep_interval),
            repair_interval_ms: node.repair_interval.map_or(0, millis),
            history_sample_rate: node.history_sample_rate,
            log_format: "text".to_owned(),
            log_filter: "info".to_owned(),
            audit_log: PathBuf::new(),
            audit_stdout: false,
            audit_syslog: PathBuf::new(),
            audit_tables: Vec::new(),
            audit_roles: Vec::new(),
            audit_on_full: "refuse".to_owned(),
            span_log: PathBuf::new(),
            worker_threads: 0,
            live: BTreeMap::new(),
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Settings {
    /// Reads the file (when one is named), the environment and `flags` (`name=value`), in this order.
    pub fn load(
        file: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
        flags: &[String],
    ) -> anyhow::Result<Self> {
        let mut input = Input::default();
        if let Some(path) = file {
            let text = read_config_file(path)
                .and_then(|text| String::from_utf8(text).map_err(io::Error::other))
                .with_context(|| {
                    format!("the configuration file {} cannot be read", path.display())
                })?;
            input.add_file(path, &text)?;
        }
        let mut password = Secret::default();
        for (name, value) in environment {
            if name == PASSWORD_VARIABLE {
                password = Secret(value);
                continue;
            }
            if ENVIRONMENT_OTHERS.contains(&name.as_str())
                || name.starts_with(DEV_PREFIX)
                || is_of_kubernetes(&name, &value)
            {
                continue;
            }
            if let Some(setting) = name.strip_prefix(ENVIRONMENT_PREFIX) {
                let origin = format!("environment variable {name}");
                input.add(&setting.to_lowercase(), Value::String(value), origin)?;
            }
        }
        for flag in flags {
            let (name, value) = flag
                .split_once('=')
                .with_context(|| format!("expected --set name=value, got '{flag}'"))?;
            // The origin omits the value, which may be a secret.
            input.add(name, Value::from(value), format!("--set {name}"))?;
        }
        let mut settings = input.settings()?;
        settings.initial_superuser_password = password;
        if let Some(interface) = settings.advertise_address.strip_prefix("interface:") {
            let address = address_of_interface(interface).context("invalid advertise_address");
            let address = address.map_err(|error| input.locate(error))?;
            settings.advertise_address = address.to_string();
        }
        settings.check().map_err(|error| input.locate(error))?;
        Ok(settings)
    }

    fn check(&self) -> anyhow::Result<()> {
        self.repositories()?;
        ensure!(
            !self.cluster_name.is_empty(),
            "cluster_name is empty, expected a name"
        );
        ensure!(
            !self.datacenter.is_empty(),
            "datacenter is empty, expected a name"
        );
        ensure!(
            !self.rack.is_empty(),
            "rack is empty, but replica placement requires one. On Kubernetes, it comes from the pod's zone label; see docs/operate/kubernetes.md"
        );
        ensure!(
            self.authentication || !self.metrics_login,
            "metrics_login = true requires authentication = true"
        );
        ensure!(
            self.memory_bytes == 0 || self.memory_bytes >= MEMORY_BYTES_MIN,
            "memory_bytes is {} bytes, expected 0 (automatic) or at least {} MiB",
            self.memory_bytes,
            MEMORY_BYTES_MIN >> 20
        );
        ensure!(
            (1..=256).contains(&self.num_tokens),
            "num_tokens is {}, expected 1 to 256",
            self.num_tokens
        );
        ensure!(self.page_size > 0, "page_size is 0, expected at least 1");
        let ports = [
            ("internode_port", self.internode_port),
            ("client_port", self.client_port),
            ("native_port", self.native_port),
            ("http_port", self.http_port),
        ];
        for (index, (name, port)) in ports.iter().enumerate() {
            let same = ports
                .iter()
                .skip(index + 1)
                .find(|(_, other)| other == port && *port != 0);
            if let Some((other, _)) = same {
                anyhow::bail!("{name} and {other} are both {port}; each needs its own port");
            }
        }
        ensure!(
            self.phi_threshold > 0.0,
            "phi_threshold is {}, expected more than 0",
            self.phi_threshold
        );
        ensure!(
            self.gossip_interval_ms > 0,
            "gossip_interval_ms is 0, expected at least 1 ms"
        );
        ensure!(
            self.full_sweep_interval_ms > 0,
            "full_sweep_interval_ms is 0, expected at least 1 ms"
        );
        ensure!(
            self.hint_bytes_per_second > 0,
            "hint_bytes_per_second is 0, expected at least 1 byte"
        );
        ensure!(
            self.commit_log_bytes_max == 0
                || u64::from(self.commit_log_segment_bytes) <= self.commit_log_bytes_max,
            "commit_log_segment_bytes ({} bytes) must not exceed commit_log_bytes_max ({} bytes)",
            self.commit_log_segment_bytes,
            self.commit_log_bytes_max
        );
        let everywhere = ["0.0.0.0", "::"].contains(&self.listen_address.as_str());
        ensure!(
            !everywhere || !self.advertise_address.is_empty(),
            "listen_address is {}, so advertise_address must be set to the address at which other nodes and clients reach this node",
            self.listen_address
        );
        self.check_engine_sizes()?;
        self.check_superuser()?;
        LoginSettings(self).check()?;
        self.check_tls()?;
        self.check_secret()?;
        self.compression()?;
        ensure!(
            (1..=1_000_000).contains(&self.native_connections_max),
            "native_connections_max is {}, expected 1 to 1000000",
            self.native_connections_max
        );
        ensure!(
            (1..=1_000_000).contains(&self.client_connections_max),
            "client_connections_max is {}, expected 1 to 1000000",
            self.client_connections_max
        );
        ensure!(
            self.client_memory_bytes == 0 || self.client_memory_bytes >= CLIENT_BYTES_MIN,
            "client_memory_bytes is {} bytes, expected 0 (automatic) or at least {} MiB",
            self.client_memory_bytes,
            CLIENT_BYTES_MIN >> 20
        );
        ensure!(
            self.row_bytes_max == 0
                || (ROW_BYTES_MIN..=self.budget().readable_row_bytes())
                    .contains(&self.row_bytes_max),
            "row_bytes_max is {} bytes, expected 0 (automatic) or 16 to {} MiB; clients cannot read rows above three eighths of client_memory_bytes, or above 192 MiB",
            self.row_bytes_max,
            self.budget().readable_row_bytes() >> 20
        );
        ensure!(
            ["refuse", "drop"].contains(&self.audit_on_full.as_str()),
            "audit_on_full is '{}', expected refuse or drop",
            self.audit_on_full
        );
        audit::AuditSettings(self).check()?;
        self.sync_mode()?;
        self.corruption_policy()?;
        self.consistency()?;
        self.seed_endpoints()?;
        ensure!(
            ["text", "json"].contains(&self.log_format.as_str()),
            "log_format is '{}', expected text or json",
            self.log_format
        );
        Ok(())
    }

    fn check_engine_sizes(&self) -> anyhow::Result<()> {
        for (name, count) in [
            ("scan_threads", self.scan_threads),
            ("bulk_read_threads", self.bulk_read_threads),
            ("background_threads", self.background_threads),
            ("subcompactions_max", self.subcompactions_max),
        ] {
            ensure!(
                count <= 1_024,
                "{name} is {count}, expected 0 (automatic) to 1024"
            );
        }
        for (name, bytes) in [
            ("memtable_bytes_max", self.memtable_bytes_max as u64),
            ("sstable_bytes", self.sstable_bytes),
        ] {
            ensure!(
                bytes == 0 || (1 << 20..=4 << 30).contains(&bytes),
                "{name} is {bytes} bytes, expected 0 (automatic) or 1 MiB to 4 GiB"
            );
        }
        Ok(())
    }

    fn check_superuser(&self) -> anyhow::Result<()> {
        let password = &self.initial_superuser_password.0;
        ensure!(
            password.len() <= PASSWORD_BYTES_MAX && !password.contains('\0'),
            "{PASSWORD_VARIABLE} must be at most {PASSWORD_BYTES_MAX} bytes long and must not contain a NUL character"
        );
        Ok(())
    }

    /// Returns the initial superuser if both name and password are set. A cluster that has roles
    /// needs neither.
    pub fn superuser(&self) -> Option<InitialSuperuser> {
        let is_whole =
            !self.initial_superuser.is_empty() && !self.initial_superuser_password.0.is_empty();
        is_whole.then(|| InitialSuperuser {
            name: self.initial_superuser.clone(),
            password: self.initial_superuser_password.0.clone(),
        })
    }

    /// Returns whether the seed list is empty or contains only this node.
    pub(crate) fn is_only_seed(&self) -> bool {
        let me = self.advertised();
        let is_me = |seed: Endpoint| seed.host == me && seed.port == self.internode_port;
        let seeds = self.seed_endpoints();
        seeds.is_ok_and(|seeds| seeds.into_iter().all(is_me))
    }

    /// Returns whether this node is the seed that creates the cluster if no other seed is in one.
    pub(crate) fn is_first_seed(&self) -> bool {
        let seeds = self.seed_endpoints().unwrap_or_default();
        let first = seeds.into_iter().min();
        first.is_some_and(|seed| seed.host == self.advertised() && seed.port == self.internode_port)
    }

    /// Returns the address that is advertised to clients and other nodes.
    pub fn advertised(&self) -> &str {
        if self.advertise_address.is_empty() {
            &self.listen_address
        } else {
            &self.advertise_address
        }
    }

    fn sync_mode(&self) -> anyhow::Result<SyncMode> {
        Ok(match self.commit_log_sync.as_str() {
            "group" => SyncMode::Group,
            "batch" => SyncMode::Batch,
            "periodic" => SyncMode::Periodic {
                interval: Duration::from_millis(self.commit_log_sync_interval_ms.max(1)),
            },
            other => bail!("commit_log_sync is '{other}', expected group, batch or periodic"),
        })
    }

    fn corruption_policy(&self) -> anyhow::Result<CorruptionPolicy> {
        Ok(match self.commit_log_damage.as_str() {
            "refuse" => CorruptionPolicy::Refuse,
            "skip" => CorruptionPolicy::Skip,
            other => bail!("commit_log_damage is '{other}', expected refuse or skip"),
        })
    }

    pub(crate) fn compression(&self) -> anyhow::Result<Compression> {
        Ok(match self.internode_compression.as_str() {
            "dc" => Compression::Outside(self.datacenter.clone()),
            "all" => Compression::All,
            "none" => Compression::Off,
            other => bail!("internode_compression is '{other}', expected dc, all or none"),
        })
    }

    fn consistency(&self) -> anyhow::Result<ConsistencyLevel> {
        self.default_consistency
            .parse()
            .context("invalid default_consistency")
    }

    fn seed_endpoints(&self) -> anyhow::Result<Vec<Endpoint>> {
        let seeds = self.seeds.iter().map(|seed| match seed.parse() {
            Ok(endpoint) => Ok(endpoint),
            // A bare host means our own port.
            Err(error) => {
                let bracketed = seed
                    .strip_prefix('[')
                    .and_then(|rest| rest.strip_suffix(']'));
                let host = bracketed.unwrap_or(seed);
                if seed.contains(':') && host.parse::<std::net::Ipv6Addr>().is_err() {
                    return Err(error).context("invalid entry in seeds");
                }
                Ok(Endpoint {
                    host: host.to_owned(),
                    port: self.internode_port,
                })
            }
        });
        seeds.collect()
    }

    /// Returns the configuration of the node's services.
    pub(crate) fn node(&self) -> anyhow::Result<NodeConfig> {
        let mutation_bytes_max = self
            .engine()?
            .mutation_bytes_max()
            .min(quorate_internode::PAYLOAD_BYTES_MAX);
        Ok(NodeConfig {
            cluster_name: self.cluster_name.clone(),
            seeds: self.seed_endpoints()?,
            found_cluster: false,
            replaces: None,
            adopt_metadata_from: None,
            lost_for_good: Vec::new(),
            replace_same_name: self.replace_same_name,
            auto_snapshot: self.auto_snapshot,
            num_tokens: self.num_tokens,
            default_consistency: self.consistency()?,
            page_size: self.page_size,
            read_timeout: Duration::from_millis(self.read_timeout_ms),
            range_timeout: Duration::from_millis(self.range_timeout_ms),
            write_timeout: Duration::from_millis(self.write_timeout_ms),
            truncate_timeout: Duration::from_millis(self.truncate_timeout_ms),
            metadata_timeout: Duration::from_millis(self.metadata_timeout_ms),
            requests_in_flight_max: self.requests_in_flight_max,
            hints_in_flight_max: self.hints_in_flight_max,
            hints: HintPolicy {
                enabled: self.hinted_handoff,
                window: Duration::from_millis(self.hint_window_ms),
                bytes_per_host_max: self.hint_bytes_per_host_max,
            },
            hint_dispatch_interval: Duration::from_millis(self.hint_dispatch_interval_ms),
            hint_bytes_per_second: self.hint_bytes_per_second,
            gossip_interval: Duration::from_millis(self.gossip_interval_ms),
            phi_threshold: self.phi_threshold,
            timestamp_ahead_max: (self.timestamp_ahead_max_ms > 0)
                .then(|| Duration::from_millis(self.timestamp_ahead_max_ms)),
            mutation_bytes_max,
            log_queue_bytes: self.budget().engine.queue_bytes,
            row_bytes_max: match self.row_bytes_max {
                0 => self.budget().row_bytes_max(),
                bytes => bytes,
            },
            prepared_statements_max: self.prepared_statements_max,
            leader_memory_bytes: self.budget().clients,
            // Decoded pages of small rows take several times this much.
            stream_bytes_max: (self.budget().limit / 128)
                .min(NodeConfig::default().stream_bytes_max),
            overflow_memory_bytes: self.budget().limit / 4,
            prepared_statements_bytes_max: self.budget().clients / 4,
            node_certificate_name: (!self.internode_tls_name.is_empty())
                .then(|| self.internode_tls_name.clone()),
            sweep_interval: Duration::from_millis(self.sweep_interval_ms),
            full_sweep_interval: Duration::from_millis(self.full_sweep_interval_ms),
            purge_delay: NodeConfig::default().purge_delay,
            repair_interval: (self.repair_interval_ms > 0)
                .then(|| Duration::from_millis(self.repair_interval_ms)),
            history_sample_rate: self.history_sample_rate,
            probe_interval: NodeConfig::default().probe_interval,
            barrier_interval: NodeConfig::default().barrier_interval,
            barrier_interval_min: NodeConfig::default().barrier_interval_min,
            patched_table_bytes_min: NodeConfig::default().patched_table_bytes_min,
            log_syncs_before_ack: !matches!(self.sync_mode()?, SyncMode::Periodic { .. }),
            shown_settings: self.shown()?,
            shown_descriptions: input::descriptions(),
            shown_defaults: Self::default().shown()?.into_iter().collect(),
            live: self.live.clone(),
            monitor_role: (!self.monitor_role.is_empty()).then(|| self.monitor_role.clone()),
            authentication: self.authentication,
            certificate_logins: self.certificate_logins,
            token_verifier: None,
            initial_superuser: self.superuser(),
        })
    }

    /// Returns each setting's name and value as text, with secrets redacted.
    fn shown(&self) -> anyhow::Result<Vec<(String, String)>> {
        let table = Table::try_from(self).context("cannot list the settings")?;
        let text = |value: &Value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        Ok(table
            .iter()
            .map(|(name, value)| (name.clone(), text(value)))
            .collect())
    }

    /// Returns the memory budget.
    pub(crate) fn budget(&self) -> Budget {
        let configured = Some(self.memory_bytes).filter(|bytes| *bytes > 0);
        let given = configured.into_iter().chain(cgroup_limit_bytes()).min();
        let set = [
            self.client_memory_bytes,
            self.write_buffer_bytes,
            self.block_cache_bytes,
        ];
        Budget::new(machine_bytes(), given, set)
    }

    /// Returns how long the node keeps serving after a stop signal.
    pub(crate) const fn stop_delay(&self) -> Duration {
        Duration::from_millis(self.stop_delay_ms)
    }

    /// Returns the limits on native protocol connections.
    pub(crate) fn native(&self) -> NativeConfig {
        let idle = self.native_idle_timeout_ms;
        NativeConfig {
            connections_max: self.native_connections_max,
            idle_timeout: (idle > 0).then(|| Duration::from_millis(idle)),
            ..NativeConfig::default()
        }
    }

    /// Returns the number of worker threads. The default respects the CPU quota of a control group.
    pub(crate) fn worker_threads(&self) -> usize {
        match self.worker_threads {
            0 => thread::available_parallelism().map_or(1, usize::from),
            wanted => wanted,
        }
    }

    /// Returns the configuration of the storage engine.
    pub(crate) fn engine(&self) -> anyhow::Result<EngineConfig> {
        let mut engine = EngineConfig::new(&self.data_directory);
        engine.log.sync_mode = self.sync_mode()?;
        engine.log.corruption_policy = self.corruption_policy()?;
        engine.log.segment_bytes = self.commit_log_segment_bytes;
        let budget = self.budget();
        engine.memory = budget.engine;
        engine.fit(Machine::detect(&self.data_directory, budget.limit));
        if self.commit_log_bytes_max > 0 {
            engine.log.bytes_max = self.commit_log_bytes_max;
        }
        engine.memtable_bytes_max = Some(self.memtable_bytes_max).filter(|bytes| *bytes > 0);
        engine.sstable_bytes = Some(self.sstable_bytes).filter(|bytes| *bytes > 0);
        engine.disk_free_bytes_min = Some(self.disk_free_bytes_min).filter(|bytes| *bytes > 0);
        engine.preallocates = self.disk_preallocation;
        engine.hints.file_bytes_max = self.hint_file_bytes;
        for (count, configured) in [
            (&mut engine.read_threads, self.read_threads),
            (&mut engine.scan_threads, self.scan_threads),
            (&mut engine.bulk_read_threads, self.bulk_read_threads),
            (&mut engine.background_threads, self.background_threads),
            (&mut engine.subcompactions_max, self.subcompactions_max),
        ] {
            if configured > 0 {
                *count = configured;
            }
        }
        Ok(engine)
    }
}

/// Returns whether Kubernetes set this variable for a Service whose name begins with "quorate":
/// `…_SERVICE_HOST`, `…_SERVICE_PORT_cql`, `…_PORT=tcp://…`, `…_PORT_9042_TCP_ADDR`.
fn is_of_kubernetes(name: &str, value: &str) -> bool {
    let is_of_one_port = name.split("_PORT_").nth(1).is_some_and(|rest| {
        let mut words = rest.split('_');
        let number = words.next().unwrap_or_default();
        number.parse::<u16>().is_ok()
            && words
                .next()
                .is_some_and(|word| ["TCP", "UDP", "SCTP"].contains(&word))
    });
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || is_of_one_port
        || name.ends_with("_PORT") && value.contains("://")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(flags: &[&str]) -> anyhow::Result<Settings> {
        let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        Settings::load(None, std::iter::empty(), &flags)
    }

    #[test]
    fn engine_sizes_can_be_set_within_their_bounds() {
        let flags = [
            "read_threads=3",
            "scan_threads=5",
            "bulk_read_threads=7",
            "background_threads=9",
            "subcompactions_max=11",
            "commit_log_bytes_max=40MiB",
            "memtable_bytes_max=2MiB",
            "sstable_bytes=3MiB",
        ];
        let engine = load(&flags).unwrap().engine().unwrap();
        assert_eq!(
            [
                engine.read_threads,
                engine.scan_threads,
                engine.bulk_read_threads,
                engine.background_threads,
                engine.subcompactions_max
            ],
            [3, 5, 7, 9, 11]
        );
        assert_eq!(engine.log.bytes_max, 40 << 20);
        assert_eq!(engine.memtable_bytes_max, Some(2 << 20));
        assert_eq!(engine.sstable_bytes, Some(3 << 20));
        for flag in ["sstable_bytes=64", "background_threads=5000"] {
            let error = format!("{:#}", load(&[flag]).err().unwrap());
            assert!(error.contains("expected 0 (automatic)"), "{error}");
        }
    }

    #[test]
    fn endless_configuration_file_is_rejected() {
        let zeros = Path::new("/dev/zero");
        let error = Settings::load(Some(zeros), std::iter::empty(), &[]).unwrap_err();
        let error = format!("{error:#}");
        assert!(
            error.contains("/dev/zero cannot be read: file too large"),
            "{error}"
        );
    }

    #[test]
    fn flags_win_over_the_environment() {
        let environment = [
            ("QUORATE_PAGE_SIZE".to_owned(), "7".to_owned()),
            ("QUORATE_RACK".to_owned(), "r9".to_owned()),
            ("PATH".to_owned(), "/bin".to_owned()),
        ];
        let flags = [
            "page_size=9".to_owned(),
            "seeds=127.0.0.1:7000, 127.0.0.2, fd00::1, [fd00::2]".to_owned(),
        ];
        let settings = Settings::load(None, environment.into_iter(), &flags).unwrap();
        assert_eq!((settings.page_size, settings.rack.as_str()), (9, "r9"));
        let seeds: Vec<String> = settings
            .node()
            .unwrap()
            .seeds
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(
            seeds,
            [
                "127.0.0.1:7000",
                "127.0.0.2:7000",
                "[fd00::1]:7000",
                "[fd00::2]:7000"
            ]
        );
    }

    #[test]
    fn initial_superuser_without_password_is_ignored() {
        let settings = load(&["initial_superuser=ada"]).unwrap();
        assert!(settings.node().unwrap().initial_superuser.is_none());
    }

    #[test]
    fn kubernetes_service_variables_are_ignored() {
        let of_services = [
            ("QUORATE_SERVICE_HOST", "10.0.0.1"),
            ("QUORATE_SERVICE_PORT", "9042"),
            ("QUORATE_SERVICE_PORT_CQL", "9042"),
            ("QUORATE_PORT", "tcp://10.0.0.1:9042"),
            ("QUORATE_PORT_9042_TCP", "tcp://10.0.0.1:9042"),
            ("QUORATE_PORT_9042_TCP_PROTO", "tcp"),
            ("QUORATE_CLIENT_PORT", "tcp://10.0.0.2:9160"),
            ("QUORATE_CLIENT_PORT_9160_TCP_ADDR", "10.0.0.2"),
        ];
        let of_services = of_services.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let settings = Settings::load(None, of_services.into_iter(), &[]).unwrap();
        assert_eq!(settings, Settings::default());
        for misspelt in ["QUORATE_CLIENT_PROT", "QUORATE_PORT", "QUORATE_SERVICE"] {
            let environment = [(misspelt.to_owned(), "9160".to_owned())];
            let refused = Settings::load(None, environment.into_iter(), &[]);
            assert!(refused.is_err(), "{misspelt}");
        }
    }

    #[test]
    fn secrets_are_shown_nowhere() {
        let environment = [(PASSWORD_VARIABLE.to_owned(), "open sesame".to_owned())];
        let flags = [
            "initial_superuser=ann".to_owned(),
            "internode_secret=a sesame that is long".to_owned(),
            "internode_secret_alternate=another long sesame".to_owned(),
        ];
        let settings = Settings::load(None, environment.into_iter(), &flags).unwrap();
        let node = settings.node().unwrap();
        let initial = node.initial_superuser.as_ref().unwrap();
        assert_eq!((&*initial.name, &*initial.password), ("ann", "open sesame"));
        let shown = format!("{settings:?} {node:?}");
        assert!(!shown.contains("sesame"), "{shown}");
    }

    #[test]
    fn invalid_settings_are_rejected_by_name() {
        let refusals = [
            ("page_sice=3", "'page_sice'; did you mean page_size?"),
            ("page_size=many", "page_size"),
            ("page_size=0", "page_size"),
            ("num_tokens=0", "num_tokens"),
            ("commit_log_sync=never", "commit_log_sync"),
            ("listen_address=0.0.0.0", "advertise_address"),
            ("client_port=7000", "internode_port and client_port"),
            ("native_port=9160", "client_port and native_port"),
            ("default_consistency=MOST", "default_consistency"),
            ("seeds=a:b", "seeds"),
            ("log_format=xml", "log_format"),
            ("audit_on_full=wait", "audit_on_full"),
            ("audit_tables=shop", "audit_log"),
            ("tables_fail_threshold=0", "tables_fail_threshold"),
            ("client_tls_certificate=node.pem", "client_tls_key"),
            ("client_tls_version_min=1.3", "expected TLSv1.2 or TLSv1.3"),
            ("client_tls_version_min=TLSv1.3", "client_tls_certificate"),
            ("client_tls_revocation_list=a", "client_tls_authority"),
            ("internode_tls_revocation_list=a", "internode_tls_authority"),
            (
                "internode_tls_authority=all.pem",
                "internode_tls_certificate",
            ),
            ("native_connections_max=0", "native_connections_max"),
            ("client_connections_max=0", "client_connections_max"),
            ("memory_bytes=512", "memory_bytes"),
            ("rack=", "rack is empty"),
            ("advertise_address=interface:none0", "none0"),
            ("client_memory_bytes=1000", "client_memory_bytes"),
            ("row_bytes_max=1000", "row_bytes_max"),
            ("row_bytes_max=268435456", "row_bytes_max"),
            ("internode_compression=zip", "internode_compression"),
            ("internode_secret=sesame", "internode_secret"),
            ("internode_secret_alternate=sesame", "at least 16"),
            (
                "internode_secret_alternate=0123456789abcdef",
                "internode_secret is not",
            ),
            ("internode_tls_name=nodes", "internode_tls_certificate"),
        ];
        for (flag, named) in refusals {
            let error = format!("{:#}", load(&[flag]).unwrap_err());
            assert!(error.contains(named), "{flag}: {error}");
        }
    }
}
