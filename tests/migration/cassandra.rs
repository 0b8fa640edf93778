//! Imports from three versions of Apache Cassandra, with login and TLS on both sides.
//!
//! This file starts the servers. `cassandra/scenarios.py` runs the importer and checks its results, with a protocol
//! client that shares no code with the importer. The script controls the servers by printing commands.

use crate::support::TIMEOUT;
use anyhow::{Context, ensure};
use quorate_harness::cassandra::{Config, Node, Version};
use quorate_harness::tools::run;
use quorate_tests::{CertificateDefect, Cluster, Security, Setup, binary, with_cluster};
use std::path::Path;
use std::process::{Command, Stdio};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

/// The last octet of Cassandra's address in the network of the target cluster.
const SOURCE_NUMBER: u8 = 50;

/// Options that save CPU time and startup delays.
const JAVA_OPTIONS: [&str; 7] = [
    "-Xmx2G",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-Dcassandra.skip_wait_for_gossip_to_settle=0",
    "-Dcassandra.superuser_setup_delay_ms=0",
    "-Dcassandra.test.flush_local_schema_changes=false",
    "-Dcassandra.start_rpc=false",
];

fn start_cassandra(version: Version, host: &str, security: &Security) -> anyhow::Result<Node> {
    security.issue(host, host, CertificateDefect::None)?;
    let keystore = security.key(host).with_extension("p12");
    run(Command::new("openssl")
        .args(["pkcs12", "-export", "-passout", "pass:cassandra", "-in"])
        .arg(security.certificate(host))
        .arg("-inkey")
        .arg(security.key(host))
        .arg("-out")
        .arg(&keystore))?;
    let settings = format!(
        "{}  keystore: {}\n",
        std::fs::read_to_string(
            Path::new(env!("CARGO_MANIFEST_DIR")).join("migration/cassandra/settings.yaml")
        )?,
        keystore.display()
    );
    let mut node = Node::spawn(&Config {
        version,
        host,
        seed: host,
        settings: &settings,
        java_options: &JAVA_OPTIONS,
        launcher: None,
    })?;
    node.wait_until_listening()?;
    Ok(node)
}

async fn run_scenarios(
    source: &mut Node,
    target: &mut Cluster,
    directory: &Path,
) -> anyhow::Result<()> {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new("python3");
    command
        .args(["-B", "-u"])
        .arg(tests.join("migration/cassandra/scenarios.py"))
        .arg(std::path::absolute(binary()?)?)
        .args([target.host(SOURCE_NUMBER), target.host(1)])
        .env("PYTHONPATH", tests.join("differential"))
        .current_dir(directory)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    target.authorize(&mut command);
    let mut script = tokio::process::Command::from(command)
        .kill_on_drop(true)
        .spawn()?;
    let mut input = script.stdin.take().context("no standard input")?;
    let mut lines = BufReader::new(script.stdout.take().context("no standard output")?).lines();
    while let Some(line) = tokio::time::timeout(TIMEOUT, lines.next_line()).await?? {
        eprintln!("{line}");
        match line.as_str() {
            "! stop the source" => source.stop()?,
            "! start the source" => source.start()?,
            "! stop a target node" => target.kill(1)?,
            "! start a target node" => {
                target.start(1)?;
                target.wait_until_ready().await?;
            }
            _ => continue,
        }
        input.write_all(b"ok\n").await?;
    }
    let status = script.wait().await?;
    ensure!(status.success(), "scenarios.py: {status}");
    Ok(())
}

fn import_from(version: Version, target_nodes: u8) -> anyhow::Result<()> {
    let setup = Setup::nodes(target_nodes).secured().with_default_sizes();
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup");
    let setup = setup.set("gossip_interval_ms=500").set(&format!(
        "repositories={{ import = {{ url = 'file://{}' }} }}",
        backup.display()
    ));
    with_cluster(setup, async |target| {
        let mut source = start_cassandra(version, &target.host(SOURCE_NUMBER), target.security()?)?;
        let outcome = run_scenarios(&mut source, target, directory.path()).await;
        outcome.inspect_err(|_| eprintln!("== log of Cassandra ==\n{}", source.log_tail()))
    })
}

#[test]
#[ignore = "release tier: migration"]
fn import_from_5_0_equals_the_source() -> anyhow::Result<()> {
    import_from(Version::V5_0, 3)
}

#[test]
#[ignore = "release tier: migration"]
fn import_from_4_1_equals_the_source() -> anyhow::Result<()> {
    import_from(Version::V4_1, 1)
}

#[test]
#[ignore = "release tier: migration"]
fn import_from_3_11_equals_the_source() -> anyhow::Result<()> {
    import_from(Version::V3_11, 1)
}
