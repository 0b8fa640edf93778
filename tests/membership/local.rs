//! Tests `quorate dev`, which runs a local cluster, including address conflicts with other processes.

mod command;
mod files;
mod startup;

use anyhow::{Context, ensure};
use quorate_tests::{Setup, binary, program, signal, until, with_cluster};
use serde_json::Value;
use std::fs::File;
use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const WITHIN: Duration = Duration::from_secs(40);

/// A script that fails if it runs twice.
const SCHEMA: &str = "\
    CREATE KEYSPACE k WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3};
    CREATE TABLE k.t (k int PRIMARY KEY, v text);
    INSERT INTO k.t (k, v) VALUES (1, 'tea');";

/// A running `quorate dev` process. It is stopped on drop.
struct DevCluster {
    process: Child,
    directory: TempDir,
}

impl DevCluster {
    /// Starts a cluster whose first node listens on `first`. The other nodes use the following addresses.
    fn start(nodes: u8, first: &str) -> anyhow::Result<Self> {
        Self::start_as(&mut program()?, nodes, first)
    }

    fn start_as(program: &mut Command, nodes: u8, first: &str) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let process = program
            .args(["dev", &nodes.to_string()])
            .args(["--set", &format!("listen_address={first}")])
            .arg("--data-directory")
            .arg(directory.path())
            .stdin(Stdio::null())
            .stderr(File::create(directory.path().join("said"))?)
            .spawn()?;
        Ok(Self { process, directory })
    }

    /// Starts `quorate dev` on free ports, in a new directory and a process group of its own.
    fn spawn(arguments: &[&str]) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let process = dev(directory.path())?
            .args(arguments)
            .process_group(0)
            .stdout(File::create(directory.path().join("json"))?)
            .stderr(File::create(directory.path().join("said"))?)
            .spawn()?;
        Ok(Self { process, directory })
    }

    /// Waits for the output of `--output json`, and returns its nodes.
    async fn nodes(&self) -> anyhow::Result<Vec<Value>> {
        until("the cluster is announced", WITHIN, async || {
            let json = std::fs::read(self.directory.path().join("json"))?;
            let json: Value = serde_json::from_slice(&json).context(self.stderr_text()?)?;
            json.get("nodes")
                .and_then(Value::as_array)
                .cloned()
                .context("the JSON has no nodes")
        })
        .await
    }

    fn stderr_text(&self) -> anyhow::Result<String> {
        Ok(std::fs::read_to_string(self.directory.path().join("said"))?)
    }

    async fn wait_for_output(&self, words: &str) -> anyhow::Result<()> {
        until(words, WITHIN, async || {
            let stderr_text = self.stderr_text()?;
            ensure!(stderr_text.contains(words), "so far: {stderr_text}");
            Ok(())
        })
        .await
    }

    async fn until_ended(&mut self) -> anyhow::Result<ExitStatus> {
        until("quorate dev has ended", WITHIN, async || {
            self.process.try_wait()?.context("it still runs")
        })
        .await
    }
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        // An error only means that the process has already exited.
        if matches!(self.process.try_wait(), Ok(None)) {
            let _ = signal(self.process.id(), "TERM");
            let _ = self.process.wait();
        }
    }
}

/// Returns `quorate dev --free-ports`, with `directory` as its working and temporary directory. Scripts find the
/// program in `$Q`.
fn dev(directory: &Path) -> anyhow::Result<Command> {
    let mut command = program()?;
    command
        .args(["dev", "--free-ports"])
        .current_dir(directory)
        .env("TMPDIR", directory)
        .env("Q", binary()?)
        .stdin(Stdio::null());
    Ok(command)
}

/// Returns a command that passes `inner` to a launcher as its last arguments.
fn under(launcher: &str, arguments: &[&str], inner: &Command) -> Command {
    let mut command = Command::new(launcher);
    command
        .args(arguments)
        .arg(inner.get_program())
        .args(inner.get_args());
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    if let Some(directory) = inner.get_current_dir() {
        command.current_dir(directory);
    }
    command
}

/// Runs a command, checks its exit code and a part of its standard error, and returns its standard output.
fn expect(command: &mut Command, code: i32, message: &str) -> anyhow::Result<String> {
    let output = command.output()?;
    ensure!(
        output.status.code() == Some(code)
            && String::from_utf8_lossy(&output.stderr).contains(message),
        "expected status {code} and '{message}' from {command:?}: {output:?}"
    );
    Ok(String::from_utf8(output.stdout)?.replace('\r', ""))
}

/// Removes the progress lines, which appear only on a slow machine.
fn without_progress(text: &str) -> String {
    text.split_inclusive('\n')
        .filter(|line| !line.starts_with("waiting for "))
        .collect()
}

/// Returns the process ID of the node that listens on `address`.
fn process_at(address: &str) -> anyhow::Result<u32> {
    let setting = format!("listen_address={address}");
    for entry in std::fs::read_dir("/proc")? {
        let entry = entry?;
        // Many entries are not processes, and a process may exit during the scan.
        let arguments = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let arguments: Vec<&[u8]> = arguments.split(|byte| *byte == 0).collect();
        if arguments.contains(&"serve".as_bytes()) && arguments.contains(&setting.as_bytes()) {
            return Ok(entry.file_name().to_string_lossy().parse()?);
        }
    }
    anyhow::bail!("nobody listens at {address}")
}

#[test]
fn dev_reports_an_address_in_use_and_joins_no_other_cluster() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |other_cluster| {
        let taken = other_cluster.host(1);
        let mut local = DevCluster::start(3, &taken)?;
        let status = local.until_ended().await?;
        assert_eq!(
            without_progress(&local.stderr_text()?),
            format!(
                "error: node 1 did not start: cannot listen on {taken}:7000: Address already in use (os error 98)\n"
            )
        );
        assert_eq!(status.code(), Some(1));
        let nodes = other_cluster.direct(1)?.status().await?.nodes;
        assert_eq!(nodes.len(), 1, "{nodes:?}");
        Ok(())
    })
}

#[test]
fn dev_stops_all_nodes_when_one_fails_to_start() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let last = network.host(3);
        let taken = TcpListener::bind((last.as_str(), 9042))?;
        let mut local = DevCluster::start(3, &network.host(1))?;
        let status = local.until_ended().await?;
        let stderr_text = local.stderr_text()?;
        let reason = format!("error: node 3 did not start: cannot listen on {last}:9042: ");
        assert!(
            stderr_text
                .lines()
                .last()
                .is_some_and(|line| line.starts_with(&reason)),
            "{stderr_text}"
        );
        assert_eq!(status.code(), Some(1));
        drop(taken);
        for number in 1..=3 {
            TcpListener::bind((network.host(number), 7000))?;
        }
        Ok(())
    })
}

#[test]
fn dev_reports_an_exited_node_and_keeps_running() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let mut local = DevCluster::start(2, &network.host(1))?;
        local.wait_for_output("open a shell with").await?;
        for number in 1..=2 {
            let ready = format!("node {number}: drivers at {}:9042", network.host(number));
            ensure!(
                local.stderr_text()?.contains(&ready),
                "{}",
                local.stderr_text()?
            );
        }
        signal(process_at(&network.host(2))?, "KILL")?;
        local
            .wait_for_output("node 2 exited: signal: 9 (SIGKILL)")
            .await?;
        process_at(&network.host(1))?;
        signal(local.process.id(), "TERM")?;
        assert!(local.until_ended().await?.success());
        assert!(
            process_at(&network.host(1)).is_err(),
            "it left a node behind"
        );
        Ok(())
    })
}

#[test]
fn dev_fresh_does_not_delete_the_data_of_a_running_cluster() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let local = DevCluster::start(1, &network.host(1))?;
        local.wait_for_output("open a shell").await?;
        let directory = local.directory.path();
        let second = program()?
            .args(["dev", "1", "--fresh", "--data-directory"])
            .arg(directory)
            .args(["--set", &format!("listen_address={}", network.host(2))])
            .output()?;
        let stderr_text = String::from_utf8_lossy(&second.stderr);
        ensure!(
            stderr_text.contains("nothing was removed"),
            "it said: {stderr_text}"
        );
        ensure!(!second.status.success(), "it went on");
        ensure!(
            directory.join("node1/commitlog").exists(),
            "the data is gone"
        );
        Ok(())
    })
}

#[test]
fn node_reports_its_state_to_systemd() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("notify");
        let socket = UnixDatagram::bind(&path)?;
        socket.set_read_timeout(Some(WITHIN))?;
        let receive = || {
            let mut message = [0; 1_024];
            let bytes = socket.recv(&mut message)?;
            let message = message.get(..bytes).context("it is as long as it is")?;
            anyhow::Ok(String::from_utf8(message.to_vec())?)
        };
        let mut program = program()?;
        let local = DevCluster::start_as(program.env("NOTIFY_SOCKET", &path), 1, &network.host(1))?;
        ensure!(receive()? == "READY=1");
        ensure!(receive()?.starts_with("STATUS="));
        while receive()? != "STATUS=ready" {}
        drop(local);
        while receive()? != "STOPPING=1" {}
        Ok(())
    })
}

#[test]
fn one_node_of_a_local_cluster_can_be_stopped_and_started() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let local = DevCluster::start(1, &network.host(1))?;
        local.wait_for_output("open a shell").await?;
        for (action, node, expected, is_running) in [
            ("stop", "2", "error: there is no node 2", true),
            ("stop", "1", "node 1 has stopped", false),
            ("stop", "1", "node 1 is not running", false),
            ("start", "1", "node 1 has started", true),
            ("start", "1", "node 1 is already running", true),
        ] {
            let output = program()?
                .args(["dev", action, node, "--data-directory"])
                .arg(local.directory.path())
                .output()?;
            let stderr_text = String::from_utf8_lossy(&output.stderr);
            ensure!(
                without_progress(&stderr_text).starts_with(expected),
                "{stderr_text}"
            );
            assert_eq!(output.status.success(), !expected.starts_with("error"));
            assert_eq!(process_at(&network.host(1)).is_ok(), is_running);
            let mut fresh = program()?;
            fresh.args([
                "dev",
                "1",
                "--fresh",
                "--set",
                &format!("listen_address={}", network.host(2)),
            ]);
            let refused = fresh
                .arg("--data-directory")
                .arg(local.directory.path())
                .output()?;
            ensure!(String::from_utf8_lossy(&refused.stderr).contains("nothing was removed"));
        }
        Ok(())
    })
}

#[test]
fn doctor_reports_nothing_about_a_new_dev_cluster() -> anyhow::Result<()> {
    for nodes in [1, 3] {
        with_cluster(Setup::nodes(0), async |network| {
            // The default watermark would make the result depend on this machine's free space.
            let mut dev = program()?;
            dev.env("QUORATE_DISK_FREE_BYTES_MIN", "8MiB");
            let local = DevCluster::start_as(&mut dev, nodes, &network.host(1))?;
            local.wait_for_output("open a shell").await?;
            for number in 1..=nodes {
                let output = program()?
                    .args(["admin", "doctor", "--host", &network.host(number)])
                    .output()?;
                ensure!(
                    output.status.success() && output.stdout.is_empty(),
                    "{output:?}"
                );
            }
            Ok(())
        })?;
    }
    Ok(())
}
