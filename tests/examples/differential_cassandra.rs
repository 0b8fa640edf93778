//! Runs the Cassandra node of a differential test until standard input ends. The arguments are its address and the test,
//! `statements` or `transactions`. When the node accepts connections, it prints the Python interpreter for the test.

use quorate_harness::cassandra::{Config, Node, Version};
use quorate_harness::tools::cassandra_python;
use std::io;
use std::io::Write;

/// Options that save CPU time and startup delays.
const JAVA_OPTIONS: [&str; 7] = [
    "-Xms1G",
    "-Xmx2G",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-Dcassandra.skip_wait_for_gossip_to_settle=0",
    "-Dcassandra.superuser_setup_delay_ms=0",
    "-Dcassandra.test.flush_local_schema_changes=false",
];

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [host, test] = arguments.as_slice() else {
        anyhow::bail!("usage: differential_cassandra ADDRESS statements|transactions");
    };
    let (version, settings, python) = if test == "transactions" {
        let settings = include_str!("../differential/cassandra6.yaml");
        (Version::V6_0, settings, cassandra_python()?)
    } else {
        let settings = include_str!("../differential/cassandra.yaml");
        (Version::V5_0, settings, "python3".into())
    };
    let mut node = Node::spawn(&Config {
        version,
        host,
        seed: host,
        settings,
        java_options: &JAVA_OPTIONS,
        launcher: None,
    })?;
    node.wait_until_listening()?;
    writeln!(io::stdout(), "{}", python.display())?;
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}
