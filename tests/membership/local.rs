//! `quorate dev`: a cluster on this machine, beside whatever else has its addresses.

use anyhow::Context;
use anyhow::ensure;
use quorate_tests::Setup;
use quorate_tests::program;
use quorate_tests::signal;
use quorate_tests::until;
use quorate_tests::with_cluster;
use std::fs::File;
use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::process::Child;
use std::process::Command;
use std::process::ExitStatus;
use std::process::Stdio;
use std::time::Duration;
use tempfile::TempDir;

const WITHIN: Duration = Duration::from_secs(40);

/// A local cluster, from its start to its end.
struct Local {
    process: Child,
    directory: TempDir,
}

impl Local {
    /// The first node listens at `first`, the others at the addresses that follow.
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

    fn said(&self) -> anyhow::Result<String> {
        Ok(std::fs::read_to_string(self.directory.path().join("said"))?)
    }

    async fn until_said(&self, words: &str) -> anyhow::Result<()> {
        until(words, WITHIN, async || {
            let said = self.said()?;
            ensure!(said.contains(words), "so far: {said}");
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

impl Drop for Local {
    fn drop(&mut self) {
        // Killed, it would leave its nodes behind. Failing here only means that it is gone already.
        if matches!(self.process.try_wait(), Ok(None)) {
            let _ = signal(self.process.id(), "TERM");
            let _ = self.process.wait();
        }
    }
}

/// The process of the node that listens at this address.
fn process_at(address: &str) -> anyhow::Result<u32> {
    let setting = format!("listen_address={address}");
    for entry in std::fs::read_dir("/proc")? {
        let entry = entry?;
        // Most entries are no processes, and processes end while this looks at them.
        let arguments = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let arguments: Vec<&[u8]> = arguments.split(|byte| *byte == 0).collect();
        if arguments.contains(&"serve".as_bytes()) && arguments.contains(&setting.as_bytes()) {
            return Ok(entry.file_name().to_string_lossy().parse()?);
        }
    }
    anyhow::bail!("nobody listens at {address}")
}

#[test]
fn a_local_cluster_whose_address_is_taken_says_so_and_joins_nobody() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |stranger| {
        let taken = stranger.host(1);
        let mut local = Local::start(3, &taken)?;
        let status = local.until_ended().await?;
        assert_eq!(
            local.said()?,
            format!(
                "error: node 1 did not start: cannot listen on {taken}:7000: Address already in use (os error 98)\n"
            )
        );
        assert_eq!(status.code(), Some(1));
        let nodes = stranger.direct(1)?.status().await?.nodes;
        assert_eq!(nodes.len(), 1, "{nodes:?}");
        Ok(())
    })
}

#[test]
fn when_one_node_of_a_local_cluster_does_not_start_the_others_end() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let last = network.host(3);
        let taken = TcpListener::bind((last.as_str(), 9042))?;
        let mut local = Local::start(3, &network.host(1))?;
        let status = local.until_ended().await?;
        let said = local.said()?;
        let reason = format!("error: node 3 did not start: cannot listen on {last}:9042: ");
        assert!(
            said.lines()
                .last()
                .is_some_and(|line| line.starts_with(&reason)),
            "{said}"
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
fn a_local_cluster_says_which_node_has_ended_and_goes_on() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let mut local = Local::start(2, &network.host(1))?;
        local.until_said("open a shell with").await?;
        for number in 1..=2 {
            let ready = format!("node {number}: drivers at {}:9042", network.host(number));
            ensure!(local.said()?.contains(&ready), "{}", local.said()?);
        }
        signal(process_at(&network.host(2))?, "KILL")?;
        local
            .until_said("node 2 exited: signal: 9 (SIGKILL)")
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
fn beginning_anew_removes_nothing_of_a_cluster_that_runs() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let local = Local::start(1, &network.host(1))?;
        local.until_said("open a shell").await?;
        let directory = local.directory.path();
        let second = program()?
            .args(["dev", "1", "--fresh", "--data-directory"])
            .arg(directory)
            .args(["--set", &format!("listen_address={}", network.host(2))])
            .output()?;
        let said = String::from_utf8_lossy(&second.stderr);
        ensure!(said.contains("nothing was removed"), "it said: {said}");
        ensure!(!second.status.success(), "it went on");
        ensure!(
            directory.join("node1/commitlog").exists(),
            "the data is gone"
        );
        Ok(())
    })
}

#[test]
fn a_node_tells_systemd_how_far_it_is() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("notify");
        let socket = UnixDatagram::bind(&path)?;
        socket.set_read_timeout(Some(WITHIN))?;
        let hear = || {
            let mut told = [0; 1_024];
            let bytes = socket.recv(&mut told)?;
            let told = told.get(..bytes).context("it is as long as it is")?;
            anyhow::Ok(String::from_utf8(told.to_vec())?)
        };
        let mut program = program()?;
        let local = Local::start_as(program.env("NOTIFY_SOCKET", &path), 1, &network.host(1))?;
        ensure!(hear()? == "READY=1");
        ensure!(hear()?.starts_with("STATUS="));
        while hear()? != "STATUS=ready" {}
        drop(local);
        while hear()? != "STOPPING=1" {}
        Ok(())
    })
}

#[test]
fn one_node_of_a_local_cluster_can_be_stopped_and_started() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |network| {
        let local = Local::start(1, &network.host(1))?;
        local.until_said("open a shell").await?;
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
            let said = String::from_utf8_lossy(&output.stderr);
            ensure!(said.starts_with(expected), "{said}");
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
