//! Gives a Quorate cluster and a Cassandra cluster the same interface.

use quorate_benches::bulk::wait_for_compactions;
use quorate_benches::cassandra::Cassandra;
use quorate_benches::cpu;
use quorate_benches::nodes::Cluster;
use std::time::Duration;

/// The nodes of one database under test. Measurements are sums over the nodes.
pub(crate) enum Deployment {
    Quorate(Cluster),
    Cassandra(Vec<Cassandra>),
}

impl Deployment {
    /// Returns the native protocol address of the first node.
    pub(crate) fn address(&self) -> String {
        match self {
            Self::Quorate(cluster) => cluster.native_address(1),
            Self::Cassandra(_) => Cassandra::address(),
        }
    }

    /// Returns the native protocol addresses of all nodes.
    pub(crate) fn addresses(&self) -> Vec<String> {
        match self {
            Self::Quorate(cluster) => (1_u8..)
                .zip(cluster.nodes())
                .map(|(number, _)| cluster.native_address(number))
                .collect(),
            Self::Cassandra(nodes) => (1_u8..)
                .zip(nodes)
                .map(|(number, _)| Cassandra::address_of(number))
                .collect(),
        }
    }

    pub(crate) fn cpu(&self) -> anyhow::Result<Duration> {
        match self {
            Self::Quorate(cluster) => cluster.cpu(),
            Self::Cassandra(nodes) => nodes
                .iter()
                .map(|node| cpu::of_process(node.process()))
                .sum(),
        }
    }

    /// Flushes the memtables and waits until compactions have ended.
    pub(crate) fn flush(&self) -> anyhow::Result<()> {
        match self {
            Self::Quorate(cluster) => {
                cluster.flush()?;
                wait_for_compactions(cluster)
            }
            Self::Cassandra(nodes) => {
                nodes.iter().try_for_each(Cassandra::flush)?;
                nodes.iter().try_for_each(Cassandra::wait_for_compactions)
            }
        }
    }

    pub(crate) fn table_bytes(&self, keyspace: &str, table: &str) -> anyhow::Result<u64> {
        match self {
            Self::Quorate(cluster) => cluster.table_bytes(keyspace, table),
            Self::Cassandra(nodes) => nodes
                .iter()
                .map(|node| node.table_bytes(keyspace, table))
                .sum(),
        }
    }

    pub(crate) fn print_logs(&self) {
        match self {
            Self::Quorate(cluster) => cluster.print_logs(),
            Self::Cassandra(nodes) => {
                for (number, node) in (1_u8..).zip(nodes) {
                    eprintln!("node {number}:\n{}", node.log_tail());
                }
            }
        }
    }
}
