//! Reserves a range of loopback addresses that no other cluster on this machine uses.

use anyhow::Context;
use std::net::TcpListener;
use std::sync::atomic::{AtomicU8, Ordering};

/// The internode port. All nodes use the same ports, because each has its own address.
pub const INTERNODE_PORT: u16 = 7000;
/// The gRPC client port.
pub const CLIENT_PORT: u16 = 9160;
/// The port of the CQL native protocol.
pub const NATIVE_PORT: u16 = 9042;
/// The HTTP port for probes and metrics.
pub const HTTP_PORT: u16 = 9180;
/// The third octet of the first test network. Lower ones are left for manual use (`quorate dev` uses
/// 127.0.0).
const FIRST: u8 = 16;
/// The number of test networks.
const COUNT: u8 = 230;

/// The number of nodes whose ports must be free before a network is used.
const FIRST_NODES: u8 = 4;

/// Makes the clusters of one process start their search at different networks.
static NEXT_OFFSET: AtomicU8 = AtomicU8::new(0);

/// The addresses 127.0.X.1 to 127.0.X.253, reserved until this value is dropped.
#[derive(Debug)]
pub struct Network {
    third: u8,
    /// A listener on 127.0.X.254 that serves as the lock for the network.
    _claim: TcpListener,
}

impl Network {
    /// Reserves a free network for a test cluster.
    pub fn claim() -> anyhow::Result<Self> {
        let from = u64::from(std::process::id()) * 7
            + u64::from(NEXT_OFFSET.fetch_add(1, Ordering::Relaxed));
        let candidates = (0..COUNT).map(|step| {
            let offset = (from + u64::from(step)) % u64::from(COUNT);
            FIRST + u8::try_from(offset).unwrap_or(0)
        });
        Self::claim_among(candidates)
    }

    /// Reserves the first free network 127.0.X.0 for the values of X in `candidates`.
    pub fn claim_among(candidates: impl IntoIterator<Item = u8>) -> anyhow::Result<Self> {
        let mut last = None;
        for third in candidates {
            match claim(third) {
                Ok(claim) => {
                    return Ok(Self {
                        third,
                        _claim: claim,
                    });
                }
                Err(error) => last = Some(error),
            }
        }
        Err(last.context("no network was tried")?).context("no loopback network is free")
    }

    /// Returns the IP address of a node.
    pub fn host(&self, number: u8) -> String {
        format!("127.0.{}.{number}", self.third)
    }
}

/// Locks a network, and checks that nothing listens on the ports of its first nodes.
fn claim(third: u8) -> std::io::Result<TcpListener> {
    let claim = TcpListener::bind((format!("127.0.{third}.254"), INTERNODE_PORT))?;
    for number in 1..=FIRST_NODES {
        for port in [INTERNODE_PORT, CLIENT_PORT] {
            TcpListener::bind((format!("127.0.{third}.{number}"), port))?;
        }
    }
    Ok(claim)
}
