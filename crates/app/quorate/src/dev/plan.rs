//! Chooses and validates the addresses and settings of the nodes, before any of them starts.
//!
//! Nodes have consecutive addresses and the same ports, because some Cassandra drivers assume one port for all nodes.
//! On 0.0.0.0 they share the address, so each has its own ports.

use super::DevArgs;
use super::directory::{node_directory, stored_nodes};
use super::messages::say;
use super::ports::Reservations;
use anyhow::{Context, ensure};
use quorate_server::Settings;
use quorate_types::Endpoint;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::thread;

const ADDRESS: &str = "listen_address=";
const PORTS: [&str; 4] = ["internode_port", "client_port", "native_port", "http_port"];

/// The nodes of a local cluster.
pub(super) struct Plan {
    pub(super) directory: PathBuf,
    pub(super) nodes: Vec<NodePlan>,
    _reservations: Reservations,
}

/// The configuration of one node.
pub(super) struct NodePlan {
    pub(super) number: u8,
    /// The values of `--set` for the node's process.
    pub(super) flags: Vec<String>,
    /// The settings that result from the flags and the environment.
    pub(super) settings: Settings,
}

impl Plan {
    pub(super) fn new(args: &DevArgs, directory: &Path) -> anyhow::Result<Self> {
        // A node would receive another path than the one that was checked.
        ensure!(
            directory.to_str().is_some(),
            "the path {} is not valid UTF-8",
            directory.display()
        );
        let stored = if args.fresh {
            0
        } else {
            stored_nodes(directory)
        };
        let count = args.nodes.unwrap_or(stored.max(1));
        let addresses = listen_addresses(args, count)?;
        let shared = shared_flags(args, count);
        // 0.0.0.0 is valid only with an advertised address, which is chosen below.
        let base = load(&[shared.as_slice(), &[format!("{ADDRESS}127.0.0.1")]].concat())?;
        let configured = [
            base.internode_port,
            base.client_port,
            base.native_port,
            base.http_port,
        ];
        if count < stored {
            let problem = format!("{} has data for {stored} nodes", directory.display());
            ensure!(
                !configured.contains(&0),
                "{problem}, and all of them must run to move to free ports"
            );
            say(format_args!(
                "warning: {problem}, but only {count} will run"
            ));
        }
        let mut reservations = Reservations::default();
        let ports: Vec<Vec<u16>> = configured
            .into_iter()
            .map(|port| choose_ports(port, &addresses, &mut reservations))
            .collect::<anyhow::Result<_>>()?;
        let mut nodes = Vec::new();
        let mut first_node = None;
        for (index, address) in (0..count).zip(addresses) {
            let number = index + 1;
            let host = advertised(&base.advertise_address, address, index)?;
            let own_ports: Vec<u16> = ports
                .iter()
                .filter_map(|ports| ports.get(usize::from(index)).copied())
                .collect();
            let seed = first_node.get_or_insert(Endpoint {
                host: host.clone(),
                port: *own_ports
                    .first()
                    .context("the node has no internode port")?,
            });
            // The user may override the flags before the shared ones, but not those after them.
            let mut flags = vec![format!("seeds={seed}"), format!("rack=rack{number}")];
            flags.extend_from_slice(&shared);
            flags.extend(
                PORTS
                    .iter()
                    .zip(own_ports)
                    .map(|(name, port)| format!("{name}={port}")),
            );
            flags.extend([
                format!(
                    "data_directory={}",
                    node_directory(directory, number).display()
                ),
                format!("advertise_address={host}"),
                format!("{ADDRESS}{address}"),
            ]);
            let settings = load(&flags)?;
            nodes.push(NodePlan {
                number,
                flags,
                settings,
            });
        }
        Ok(Self {
            directory: directory.to_owned(),
            nodes,
            _reservations: reservations,
        })
    }

    pub(super) fn first(&self) -> anyhow::Result<&NodePlan> {
        self.nodes.first().context("the cluster has no nodes")
    }
}

/// Loads settings as the process of a node does.
fn load(flags: &[String]) -> anyhow::Result<Settings> {
    let file = std::env::var_os("QUORATE_CONFIG").map(PathBuf::from);
    Settings::load(file.as_deref(), std::env::vars(), flags)
}

/// Returns the defaults for a local cluster, followed by the user's overrides.
fn shared_flags(args: &DevArgs, count: u8) -> Vec<String> {
    let mut flags = Vec::from(
        [
            // A local cluster notices a stopped node in seconds.
            "gossip_interval_ms=200",
            "hint_dispatch_interval_ms=1000",
            // Allow a trial on a nearly full disk.
            "disk_free_bytes_min=268435456",
            // Smaller segments would also save space, but would reject writes that production accepts.
            "disk_preallocation=false",
            // There is no load balancer to wait for.
            "stop_delay_ms=0",
            // Loopback addresses are not reachable from other machines.
            "authentication=false",
            "block_cache_bytes=67108864",
            "write_buffer_bytes=67108864",
        ]
        .map(str::to_owned),
    );
    // The nodes share this machine.
    let cores = thread::available_parallelism().map_or(1, usize::from);
    flags.push(format!(
        "worker_threads={}",
        (cores / usize::from(count)).max(1)
    ));
    if args.temporary {
        flags.push("auto_snapshot=false".to_owned());
    }
    if args.free_ports {
        flags.extend(PORTS.map(|name| format!("{name}=0")));
    }
    flags.extend(
        args.settings
            .iter()
            .filter(|flag| !flag.starts_with(ADDRESS))
            .cloned(),
    );
    flags
}

fn listen_addresses(args: &DevArgs, count: u8) -> anyhow::Result<Vec<Ipv4Addr>> {
    let first = args
        .settings
        .iter()
        .rev()
        .find_map(|flag| flag.strip_prefix(ADDRESS))
        .unwrap_or("127.0.0.1");
    (0..count)
        .map(|index| nth_address(first, if first == "0.0.0.0" { 0 } else { index }))
        .collect::<Option<_>>()
        .with_context(|| format!("listen_address is '{first}', expected an IPv4 address"))
}

fn nth_address(first: &str, index: u8) -> Option<Ipv4Addr> {
    let first: Ipv4Addr = first.parse().ok()?;
    first
        .to_bits()
        .checked_add(u32::from(index))
        .map(Ipv4Addr::from_bits)
}

/// Returns the address that the node with this index advertises.
fn advertised(configured: &str, listens: Ipv4Addr, index: u8) -> anyhow::Result<String> {
    let address = match (configured, listens.is_unspecified()) {
        ("", false) => listens,
        ("", true) => Ipv4Addr::LOCALHOST,
        (_, false) if index > 0 => nth_address(configured, index).with_context(|| {
            format!("advertise_address is '{configured}', expected an IPv4 address for a cluster of several nodes")
        })?,
        _ => return Ok(configured.to_owned()),
    };
    Ok(address.to_string())
}

/// Returns each node's port for one setting. The value 0 selects free ports.
fn choose_ports(
    configured: u16,
    addresses: &[Ipv4Addr],
    reservations: &mut Reservations,
) -> anyhow::Result<Vec<u16>> {
    let count = addresses.len();
    match (configured, addresses.contains(&Ipv4Addr::UNSPECIFIED)) {
        (0, false) => Ok(vec![reservations.reserve(addresses)?; count]),
        (0, true) => addresses
            .iter()
            .map(|address| reservations.reserve(&[*address]))
            .collect(),
        (port, false) => Ok(vec![port; count]),
        (first, true) => {
            let last = first.checked_add(count as u16 - 1).with_context(|| {
                format!("port {first} is too high for {count} nodes with consecutive ports")
            })?;
            Ok((first..=last).collect())
        }
    }
}
