//! The process of one node of a local cluster.

use super::plan::NodePlan;
use super::report::NodeDescription;
use super::{child, node_files};
use crate::FAILURE;
use anyhow::Context;
use nix::sys::signal::Signal;
use quorate_server::serve::{CONSOLE, LISTENING, SERVING};
use quorate_server::status::{STATUS, Status};
use quorate_types::Endpoint;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::watch;

/// Number of bytes at the end of a log that are searched for the cause of a failure.
const LOG_END_BYTES: u64 = 65_536;
/// The time after which a node that has not sent its status is reported as silent. It is then asked again.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// A node that runs as a child process.
pub(super) struct Node {
    process: Child,
    /// The channel closes when the process exits.
    output: watch::Receiver<NodeOutput>,
    status_requests: u64,
    log: PathBuf,
    /// The offset in the log at which this run begins.
    log_start: u64,
}

/// The reports that a node has printed on its standard output.
#[derive(Default)]
struct NodeOutput {
    is_listening: bool,
    console: Option<String>,
    /// The node's addresses, once it serves clients.
    addresses: Option<String>,
    /// The latest status, as JSON.
    status: String,
    status_replies: u64,
}

async fn read_output(stdout: pipe::Receiver, sender: watch::Sender<NodeOutput>) {
    let mut lines = BufReader::new(stdout).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        sender.send_modify(|output| {
            if line.starts_with(LISTENING) {
                output.is_listening = true;
            } else if let Some(url) = line.strip_prefix(CONSOLE) {
                output.console = Some(url.to_owned());
            } else if let Some(addresses) = line.strip_prefix(SERVING) {
                output.addresses = Some(addresses.to_owned());
            } else if let Some(status) = line.strip_prefix(STATUS) {
                status.clone_into(&mut output.status);
                output.status_replies += 1;
            }
        });
    }
}

impl Node {
    pub(super) fn start(plan: &NodePlan) -> anyhow::Result<Self> {
        let directory = &plan.settings.data_directory;
        node_files::create(directory)?;
        let log = directory.join(node_files::LOG);
        let log_file = File::options()
            .create(true)
            .append(true)
            .open(&log)
            .with_context(|| format!("cannot open {}", log.display()))?;
        let log_start = log_file.metadata()?.len();
        // SIGKILL also ends a paused node, and frees the ports at once. The commit log has the data.
        let mut process = child::command(child::own_program()?, Signal::SIGKILL)?
            .args(["serve", "--report-status"])
            .args(plan.flags.iter().flat_map(|flag| ["--set", flag]))
            // Ctrl-C must not stop the nodes while the user's command still needs them.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log_file)
            .spawn()
            .context("cannot start a node process")?;
        let stdout = process
            .stdout
            .take()
            .context("cannot read the node's output")?;
        let stdout = pipe::Receiver::from_owned_fd(OwnedFd::from(stdout))?;
        let (sender, output) = watch::channel(NodeOutput::default());
        tokio::spawn(read_output(stdout, sender));
        Ok(Self {
            process,
            output,
            status_requests: 0,
            log,
            log_start,
        })
    }

    pub(super) fn is_listening(&self) -> bool {
        self.output.borrow().is_listening
    }

    /// Returns whether the process was stopped by a signal such as SIGSTOP.
    pub(super) fn is_paused(&self) -> bool {
        std::fs::read_to_string(format!("/proc/{}/status", self.process.id()))
            .is_ok_and(|status| status.contains("State:\tT"))
    }

    /// Asks the node for its status, unless a request is still unanswered.
    pub(super) fn status(&mut self) -> impl Future<Output = Status> + use<> {
        if self.output.borrow().status_replies == self.status_requests {
            self.status_requests += 1;
            if let Some(stdin) = &mut self.process.stdin {
                // The write fails only if the node has exited.
                let _ = stdin.write_all(b"\n");
            }
        }
        let request = self.status_requests;
        let mut output = self.output.clone();
        async move {
            let reply = output.wait_for(|output| output.status_replies >= request);
            let Ok(Ok(output)) = tokio::time::timeout(STATUS_TIMEOUT, reply).await else {
                return Status::Waiting("the process does not respond".to_owned());
            };
            match serde_json::from_str(&output.status) {
                Ok(Status::Serving(_) | Status::Retired) if output.addresses.is_none() => {
                    Status::Waiting("starting the server for Cassandra drivers".to_owned())
                }
                Ok(status) => status,
                Err(error) => Status::Waiting(format!("its status cannot be read: {error}")),
            }
        }
    }

    pub(super) fn describe(&self, plan: &NodePlan) -> NodeDescription {
        let output = self.output.borrow();
        let grpc = Endpoint {
            host: plan.settings.advertised().to_owned(),
            port: plan.settings.client_port,
        };
        NodeDescription {
            number: plan.number,
            pid: self.process.id(),
            grpc: grpc.to_string(),
            host: grpc.host,
            native_port: plan.settings.native_port,
            http_port: plan.settings.http_port,
            console: output.console.clone(),
            log: self.log.clone(),
            addresses: output.addresses.clone().unwrap_or_default(),
        }
    }

    /// Asks the node to stop gracefully.
    pub(super) fn terminate(&mut self) {
        child::send(&mut self.process, Signal::SIGTERM);
    }

    /// Completes when the process has closed its output, which it does by exiting.
    pub(super) fn exit(&self) -> impl Future<Output = ()> + use<> {
        let mut output = self.output.clone();
        async move { while output.changed().await.is_ok() {} }
    }

    pub(super) fn has_exited(&self) -> bool {
        self.output.has_changed().is_err()
    }

    /// Reaps the process, and returns the error that it logged, or else its exit status.
    pub(super) fn reap(mut self) -> String {
        let status = match self.process.wait() {
            Ok(status) => status.to_string(),
            Err(error) => error.to_string(),
        };
        self.logged_failure()
            .unwrap_or_else(|| format!("{status}, log in {}", self.log.display()))
    }

    fn logged_failure(&self) -> Option<String> {
        let mut log = File::open(&self.log).ok()?;
        let end = log.metadata().ok()?.len();
        let from = end.saturating_sub(LOG_END_BYTES).max(self.log_start);
        log.seek(SeekFrom::Start(from)).ok()?;
        let mut bytes = Vec::new();
        log.take(LOG_END_BYTES).read_to_end(&mut bytes).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        // The error is the last output, and may have several lines.
        let text = format!("\n{text}");
        let (_, failure) = text.rsplit_once(&format!("\n{FAILURE}"))?;
        Some(failure.trim_end().to_owned())
    }
}
