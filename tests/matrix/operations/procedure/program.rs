//! Runs a program or starts a node, and translates the way in which that ends to a reply.

use super::Stage;
use crate::condition::NODES;
use crate::outcome::{Failure, Outcome, UNAUTHORIZED};
use crate::request::{Receipt, Reply};
use crate::site::{STATE_TIMEOUT, Site};
use anyhow::ensure;
use futures_util::future::{Either, select};
use quorate_tests::{Webhook, program, until};
use std::collections::BTreeSet;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

/// The time after which an observation interrupts a command.
pub(super) const PATIENCE: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The code with which a failure counts as a refusal.
const INVALID: u32 = 0x2200;
/// Parts of the messages that a busy machine can cause.
const SIGNS_OF_LOAD: [&str; 6] = [
    "has no majority",
    "timed out",
    "timeout",
    "in time",
    "overloaded",
    "did not answer",
];
/// Parts of the messages that report a missing permission.
const SIGNS_OF_NO_ACCESS: [&str; 2] = ["only superusers", "or any of its parents"];
/// The phrases with which a program promises that it had no effect.
const DENIALS: [&str; 3] = ["nothing was", "nothing has been", "unexpected argument"];

pub(super) struct Ending {
    /// The exit status, or `None` if the program was interrupted.
    pub(super) status: Option<i32>,
    pub(super) output: String,
    pub(super) errors: String,
}

impl Ending {
    fn silent(status: Option<i32>, errors: String) -> Self {
        let output = String::new();
        Self {
            status,
            output,
            errors,
        }
    }

    pub(super) fn reply(&self, success: i32) -> Reply {
        if self.status == Some(success) {
            return Reply::new(Outcome::Done);
        }
        let message = format!("status {:?}: {}{}", self.status, self.errors, self.output);
        let says = |phrases: &[&str]| {
            let message = message.to_lowercase();
            phrases.iter().any(|phrase| message.contains(phrase))
        };
        let outcome = if says(&DENIALS) {
            Outcome::Failed
        } else {
            Outcome::Unknown
        };
        let code = if says(&SIGNS_OF_NO_ACCESS) {
            Some(UNAUTHORIZED)
        } else {
            (self.status.is_some() && !says(&SIGNS_OF_LOAD)).then_some(INVALID)
        };
        Reply {
            outcome,
            ..Reply::failed(Failure { code, message }, Receipt::default())
        }
    }
}

impl Stage<'_> {
    pub(super) async fn run(
        self,
        node: u8,
        line: &str,
        within: Duration,
    ) -> anyhow::Result<Ending> {
        let directory = self.site.directory(self.cell);
        let mut words = self.words(line)?;
        let mut webhook = None;
        if let Some(word) = words.iter_mut().find(|word| *word == "$webhook") {
            webhook
                .insert(Webhook::start().await?)
                .url()
                .clone_into(word);
        }
        let mut command = tokio::process::Command::from(program()?);
        command
            .args(words)
            .current_dir(&directory)
            .env("HOME", &directory)
            .env("QUORATE_HOST", self.site.host(node))
            .stdin(Stdio::null())
            .kill_on_drop(true);
        // A development cluster has no roles.
        if !line.starts_with("dev ") {
            let (name, password) = Site::login(self.role);
            command.envs([("QUORATE_USERNAME", name), ("QUORATE_PASSWORD", password)]);
        }
        let Ok(output) = tokio::time::timeout(within, command.output()).await else {
            return Ok(Ending::silent(None, "interrupted".to_owned()));
        };
        let output = output?;
        let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
        // A receiver ignores a request whose key it knows.
        let mut keys = BTreeSet::new();
        for post in webhook.iter().flat_map(Webhook::posts) {
            if keys.insert(post.headers.get("idempotency-key").cloned()) {
                text.push_str(&post.body);
            }
        }
        Ok(Ending {
            status: output.status.code(),
            output: text,
            errors: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }

    /// Repeats a command until it succeeds, and returns its output.
    pub(super) async fn insist(self, node: u8, line: &str) -> anyhow::Result<String> {
        until(line, STATE_TIMEOUT, async || {
            let ending = self.run(node, line, STATE_TIMEOUT).await?;
            if ending.status != Some(0) {
                // Each attempt costs a process.
                tokio::time::sleep(10 * POLL_INTERVAL).await;
            }
            ensure!(
                ending.status == Some(0),
                "{}{}",
                ending.errors,
                ending.output
            );
            Ok(ending.output)
        })
        .await
    }

    /// Like [`Self::run`], and starts each node that exits meanwhile.
    pub(super) async fn supervise(
        self,
        node: u8,
        line: &str,
        within: Duration,
    ) -> anyhow::Result<Ending> {
        let supervisor = async {
            loop {
                self.site.cluster().await.restart_exited()?;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let command = pin!(self.run(node, line, within));
        match select(command, pin!(supervisor)).await {
            Either::Left((ending, _)) | Either::Right((ending, _)) => ending,
        }
    }

    /// Starts a node, or adds it if it is new.
    pub(super) async fn start(self, node: u8, flags: &str) -> anyhow::Result<()> {
        let flags = self.words(flags)?;
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let mut cluster = self.site.cluster().await;
        if node > NODES && cluster.data_directory(node).is_err() {
            return cluster.add_with(&flags).map(drop);
        }
        self.site.mark_running(node);
        cluster.start_with(node, &flags)
    }

    /// Starts a node, and waits until it is ready, has exited, or says that it waits for a node without which it
    /// cannot start.
    pub(super) async fn serve(
        self,
        node: u8,
        flags: &str,
        within: Duration,
    ) -> anyhow::Result<Ending> {
        let topology = self.site.topology();
        let needs = self.cell.operation.profile().needs;
        let may_wait =
            !topology.meets(needs, None, node) && self.site.plan.conditions != super::HEALTHY;
        self.start(node, flags).await?;
        let ending = until("the node is ready", within, async || {
            let mut cluster = self.site.cluster().await;
            if cluster.resident_bytes(node).is_err() {
                let status = cluster.wait_for_exit(node, PATIENCE).await?;
                return Ok(Ending::silent(status.code(), cluster.log(node)?));
            }
            let (status, page) = cluster.page(node, "/ready").await?;
            let names_missing_node = topology.down.iter().any(|(other, address)| {
                *other != node && *other <= NODES && page.contains(address.as_str())
            });
            if status != 200 && may_wait && names_missing_node {
                return Ok(Ending::silent(None, page));
            }
            ensure!(status == 200, "{page}");
            Ok(Ending::silent(Some(0), page))
        });
        Ok(ending
            .await
            .unwrap_or_else(|error| Ending::silent(None, format!("{error:#}"))))
    }
}
