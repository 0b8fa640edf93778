//! Runs the Cassandra node of the differential test until standard input ends. It prints the node's address when the
//! node accepts connections.

use quorate_harness::cassandra::{Config, Node, Version};
use std::io;
use std::io::Write;

const HOST: &str = "127.0.249.1";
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
    let mut node = Node::spawn(&Config {
        version: Version::V5_0,
        host: HOST,
        seed: HOST,
        settings: include_str!("../differential/cassandra.yaml"),
        java_options: &JAVA_OPTIONS,
        launcher: None,
    })?;
    node.wait_until_listening()?;
    writeln!(io::stdout(), "{HOST}")?;
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}
