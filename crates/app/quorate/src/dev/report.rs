//! The output of `quorate dev`: progress while it waits, and the addresses of a ready cluster.

use super::control::Request;
use super::messages::{WAITING, say};
use super::{DevArgs, Output};
use anyhow::Context;
use serde::Serialize;
use std::fmt::{self, Display};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

/// The time before the first progress line, and between two different ones.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// The time after which a progress line is repeated.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);

/// Reports the reason for a long wait.
pub(super) struct Progress<'a> {
    /// The `quorate dev start` that is waiting too.
    client: Option<&'a Request>,
    last_line: String,
    reported_at: Instant,
}

impl<'a> Progress<'a> {
    pub(super) fn new(client: Option<&'a Request>) -> Self {
        Self {
            client,
            last_line: String::new(),
            reported_at: Instant::now(),
        }
    }

    pub(super) fn report(&mut self, subject: &str) {
        let line = format!("{WAITING}{subject}").replace('\n', " ");
        let interval = if line == self.last_line {
            REPEAT_INTERVAL
        } else {
            PROGRESS_INTERVAL
        };
        if self.reported_at.elapsed() >= interval {
            say(&line);
            if let Some(client) = self.client {
                client.report_progress(&line);
            }
            self.last_line = line;
            self.reported_at = Instant::now();
        }
    }
}

/// A ready cluster. Programs read it as JSON, so its fields must keep their names.
#[derive(Serialize)]
pub(super) struct Description {
    pub(super) datacenter: String,
    pub(super) directory: PathBuf,
    pub(super) nodes: Vec<NodeDescription>,
}

/// A ready node.
#[derive(Serialize)]
pub(super) struct NodeDescription {
    pub(super) number: u8,
    pub(super) pid: u32,
    pub(super) host: String,
    pub(super) native_port: u16,
    pub(super) http_port: u16,
    /// The address of the gRPC port, as `HOST:PORT`.
    pub(super) grpc: String,
    pub(super) console: Option<String>,
    pub(super) log: PathBuf,
    /// The addresses in the node's own words.
    #[serde(skip)]
    pub(super) addresses: String,
}

impl Display for NodeDescription {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "node {}: {}, log in {}",
            self.number,
            self.addresses,
            self.log.display()
        )
    }
}

impl Description {
    pub(super) fn first(&self) -> anyhow::Result<&NodeDescription> {
        self.nodes.first().context("the cluster has no nodes")
    }

    pub(super) fn announce(&self, args: &DevArgs) -> anyhow::Result<()> {
        self.nodes.iter().for_each(say);
        let first = self.first()?;
        if let Some(url) = &first.console {
            say(format_args!("open the web console at: {url}"));
        }
        if args.command.is_empty() {
            say(format_args!(
                "open a shell with: quorate shell --host {}    stop with Ctrl-C",
                first.grpc
            ));
        }
        if args.output == Output::Json {
            let line = serde_json::to_string(self)? + "\n";
            io::stdout()
                .write_all(line.as_bytes())
                .context("cannot write to standard output")?;
        }
        Ok(())
    }
}
