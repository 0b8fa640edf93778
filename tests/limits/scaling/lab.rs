//! Carries out the actions of which set-ups and operations consist, in the keyspace `k`.

use anyhow::{Context, ensure};
use quorate_tests::proto::change_event::Event;
use quorate_tests::proto::changes_request::Start;
use quorate_tests::proto::{ChangesRequest, ChangesResponse, Consistency, Value, Void};
use quorate_tests::{Cluster, Direct, program};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tonic::Streaming;

/// The time after which a tool or a reader of a feed is taken to hang.
const TIMEOUT: Duration = Duration::from_mins(2);

pub(super) enum Action {
    /// Executes a statement with values.
    Execute(String, Vec<Value>),
    /// Reads all pages of a query, which must return this many rows.
    Read {
        cql: String,
        page_size: u32,
        rows: usize,
    },
    /// Waits until the feed of `k.t` has published all writes.
    Publish,
    /// Reads that feed from its beginning. It must have at least this many changes.
    Consume {
        changes: usize,
        with_rows: bool,
    },
    /// Opens that feed, until the next set-up.
    Subscribe,
    /// Lets a second pass.
    Idle,
    /// Writes a file in the directory in which the tools run.
    File(&'static str, String),
    /// Runs `quorate` with these arguments.
    Run(Vec<String>),
    StopThirdNode,
    StartThirdNode,
}

pub(super) struct Lab<'a> {
    pub(super) cluster: &'a mut Cluster,
    client: Direct,
    files: &'a Path,
    subscriptions: Vec<Streaming<ChangesResponse>>,
}

impl<'a> Lab<'a> {
    pub(super) fn new(cluster: &'a mut Cluster, files: &'a Path) -> anyhow::Result<Self> {
        Ok(Self {
            client: cluster.direct(1)?,
            cluster,
            files,
            subscriptions: Vec::new(),
        })
    }

    /// Replaces the keyspace with an empty one, and performs a set-up in it.
    pub(super) async fn begin(&mut self, set_up: Vec<Action>) -> anyhow::Result<()> {
        self.subscriptions.clear();
        let keyspace = [
            "DROP KEYSPACE IF EXISTS k",
            "CREATE KEYSPACE k WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}",
        ];
        let keyspace = keyspace.map(|cql| Action::Execute(cql.to_owned(), Vec::new()));
        self.perform(keyspace.into_iter().chain(set_up).collect())
            .await?;
        self.cluster.wait_until_ready().await
    }

    pub(super) async fn perform(&mut self, actions: Vec<Action>) -> anyhow::Result<()> {
        for action in actions {
            Box::pin(self.perform_one(action)).await?;
        }
        Ok(())
    }

    async fn perform_one(&mut self, action: Action) -> anyhow::Result<()> {
        match action {
            Action::Execute(cql, values) => {
                self.client
                    .execute(&cql, values, Consistency::Quorum)
                    .await
                    .with_context(|| format!("{cql:.100}"))?;
                // A feed includes only the writes that begin after all replicas have learned of it.
                if cql.starts_with("CREATE") && cql.contains("cdc") {
                    self.cluster.wait_until_ready().await?;
                }
            }
            Action::Read {
                cql,
                page_size,
                rows,
            } => {
                let result = self
                    .client
                    .read_all_pages(&cql, Consistency::Quorum, page_size)
                    .await;
                let count = result.with_context(|| format!("{cql:.100}"))?.len();
                ensure!(count == rows, "{cql:.100} returns {count} of {rows} rows");
            }
            Action::Publish => {
                self.count_changes(None, false).await?;
            }
            Action::Consume { changes, with_rows } => {
                let start = Some(Start::Oldest(Void {}));
                let count = self.count_changes(start, with_rows).await?;
                ensure!(
                    count >= changes,
                    "the feed has {count} of {changes} changes"
                );
            }
            Action::Subscribe => {
                let mut pages = self.open_feed(ChangesRequest::default()).await?;
                pages.message().await?.context("the feed has ended")?;
                self.subscriptions.push(pages);
            }
            Action::Idle => tokio::time::sleep(Duration::from_secs(1)).await,
            Action::File(name, text) => std::fs::write(self.files.join(name), text)?,
            Action::Run(arguments) => self.run(&arguments).await?,
            Action::StopThirdNode => {
                self.cluster.wait_until_ready().await?;
                self.cluster.stop(3).await?;
                self.cluster.wait_until_ready().await?;
            }
            Action::StartThirdNode => self.cluster.start(3)?,
        }
        Ok(())
    }

    async fn open_feed(
        &self,
        request: ChangesRequest,
    ) -> anyhow::Result<Streaming<ChangesResponse>> {
        let request = ChangesRequest {
            keyspace: "k".to_owned(),
            table: "t".to_owned(),
            ..request
        };
        let mut service = self.client.service.clone();
        Ok(service.changes(request).await?.into_inner())
    }

    /// Reads the feed to its end, and returns the number of changes.
    async fn count_changes(&self, start: Option<Start>, rows: bool) -> anyhow::Result<usize> {
        let request = ChangesRequest {
            start,
            rows,
            rows_once: true,
            stop_at_end: true,
            wire_values: true,
            ..ChangesRequest::default()
        };
        let mut pages = self.open_feed(request).await?;
        let count = async {
            let mut count = 0_usize;
            while let Some(page) = pages.message().await? {
                count += page
                    .events
                    .iter()
                    .filter(|event| matches!(event.event, Some(Event::Change(_))))
                    .count();
            }
            anyhow::Ok(count)
        };
        tokio::time::timeout(TIMEOUT, count)
            .await
            .context("the feed does not end")?
    }

    async fn run(&self, arguments: &[String]) -> anyhow::Result<()> {
        let mut command = tokio::process::Command::from(program()?);
        command
            .args(arguments)
            .current_dir(self.files)
            .env("HOME", self.files)
            .env("QUORATE_HOST", self.cluster.host(1))
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output = tokio::time::timeout(TIMEOUT, command.output())
            .await
            .with_context(|| format!("{arguments:?} does not end"))??;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{arguments:?}: {errors}");
        Ok(())
    }
}
