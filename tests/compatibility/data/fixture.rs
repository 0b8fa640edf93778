//! Restores a fixture into a test cluster, and compares the cluster's answers with the recorded ones.

use super::transcript;
use super::transcript::{Files, PROMPT};
use anyhow::{Context, ensure};
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Setup, paths_below};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The data directories that one release wrote, and that release's answers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fixture {
    pub(super) release: &'static str,
    /// The level of the cluster when the build under test has opened it.
    pub(super) level: u32,
    pub(super) nodes: u8,
    kind: &'static str,
}

impl Fixture {
    pub(super) const LEGACY: Self = Self::new("before-levels", 1);
    pub(super) const LEVEL_1: Self = Self::new("0.1.0", 1);
    pub(super) const LEVEL_2: Self = Self::new("0.2.0", 2);
    pub(super) const LEVEL_3: Self = Self::new("0.3.0", 3);
    pub(super) const LEVEL_4: Self = Self::new("0.4.0", 4);
    pub(super) const LEVEL_5: Self = Self::new("0.5.0", 5);

    const fn new(release: &'static str, level: u32) -> Self {
        Self {
            release,
            level,
            nodes: 1,
            kind: "1-node",
        }
    }

    pub(super) const fn on_three_nodes(self) -> Self {
        Self {
            nodes: 3,
            kind: "3-node",
            ..self
        }
    }

    /// Selects the three nodes that were killed during transactions. They have none of the data of `workload.cql`.
    pub(super) const fn with_undecided_transactions(self) -> Self {
        Self {
            nodes: 3,
            kind: "transactions",
            ..self
        }
    }

    pub(super) fn files(self) -> Files {
        Files::of(self.release, self.kind)
    }

    pub(super) fn has_counters_and_paxos_state(self) -> bool {
        self.release != Self::LEGACY.release
    }

    /// Returns the setup of a cluster that any fixture can be restored into.
    pub(super) fn setup() -> Setup {
        // Without scheduled repair, a missed write can arrive only as a hint or from the batch log.
        let setup = Setup::nodes(1).with_roles();
        setup.set("repair_interval_ms=0").set("user_functions=true")
    }

    /// Kills the nodes and replaces their data directories with those of the fixture.
    ///
    /// The stored addresses are in a network that no test uses. The nodes find each other through their seeds and
    /// record their new addresses, as after any change of address.
    pub(super) fn restore(self, cluster: &mut Cluster) -> anyhow::Result<()> {
        // Further nodes only need their settings. They are killed at once, so no time is spent on joining.
        while cluster.data_directory(self.nodes).is_err() {
            cluster.add()?;
        }
        cluster.kill_all()?;
        let archive = self.files().archive;
        for number in 1..=self.nodes {
            let directory = cluster.data_directory(number)?;
            if directory.exists() {
                fs::remove_dir_all(&directory)?;
            }
            fs::create_dir(&directory)?;
            let status = Command::new("tar")
                .args(["--extract", "--gzip", "--touch", "--no-same-owner"])
                .args(["--strip-components=1", "--file"])
                .arg(&archive)
                .arg(format!("node{number}"))
                .current_dir(&directory)
                .status()
                .context("tar cannot be run")?;
            ensure!(status.success(), "{} cannot be unpacked", archive.display());
            let mut files = paths_below(&directory).into_iter();
            let has_sst = files.any(|file| file.extension().is_some_and(|it| it == "sst"));
            ensure!(has_sst, "node {number} of the fixture has no SST");
        }
        Ok(())
    }

    /// Starts the restored nodes, and checks that they replay unflushed writes.
    pub(super) async fn open(self, cluster: &mut Cluster) -> anyhow::Result<()> {
        (1..=self.nodes).try_for_each(|number| cluster.start(number))?;
        cluster.wait_until_ready().await?;
        // Node 3 was down while the unflushed rows were written.
        for number in 1..=self.nodes.min(2) {
            let log = cluster.log(number)?;
            let replayed = log.split_once(" replayed=").map(|(_, rest)| rest);
            ensure!(
                replayed.is_some_and(|count| !count.starts_with('0')),
                "node {number} replayed no commit log record"
            );
        }
        Ok(())
    }

    /// Checks every recorded answer through node 1, on all replicas.
    pub(super) async fn verify(self, cluster: &Cluster) -> anyhow::Result<()> {
        self.verify_where(cluster, 1, Consistency::All, |_| true)
            .await
    }

    /// Checks the recorded answers of the queries that `is_selected` accepts.
    pub(super) async fn verify_where(
        self,
        cluster: &Cluster,
        number: u8,
        consistency: Consistency,
        is_selected: impl Fn(&str) -> bool,
    ) -> anyhow::Result<()> {
        let mut recorded = read_transcript(&self.files().transcript)?;
        recorded.retain(|(query, _)| is_selected(query));
        ensure!(!recorded.is_empty(), "no query is selected");
        let address = cluster.client_address(number)?;
        let mut differences = Vec::new();
        for (query, expected) in recorded {
            let actual = transcript::answer(&address, &query, consistency).await?;
            if actual != expected {
                let release = self.release;
                differences.push(format!(
                    "{query}\n{release}:\n{expected}this build:\n{actual}"
                ));
            }
        }
        ensure!(differences.is_empty(), differences.join("\n"));
        Ok(())
    }
}

/// Returns each query of a transcript with its answer.
pub(super) fn read_transcript(path: &Path) -> anyhow::Result<Vec<(String, String)>> {
    let mut recorded: Vec<(String, String)> = Vec::new();
    for line in fs::read_to_string(path)?.split_inclusive('\n') {
        match line.strip_prefix(PROMPT) {
            Some(query) => recorded.push((query.trim_end().to_owned(), String::new())),
            None => recorded.last_mut().context("no query")?.1.push_str(line),
        }
    }
    Ok(recorded)
}
