//! The steps with which a procedure prepares its action, and cleans up after it.

use super::{Evidence, Stage};
use crate::operation::Seen;
use crate::queries::execute_at;
use crate::site::STATE_TIMEOUT;
use anyhow::{Context, ensure};
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Setup, copy_directory, paths_below, until};
use std::fs;

/// The key of every repository.
const KEY: &str = "dGhpcyBrZXkgaXMgcHVibGljIGFuZCBmb3IgdGVzdHM=\n";

#[derive(Debug, Clone, Copy)]
pub(crate) enum Move {
    /// Executes a statement on all live replicas.
    Cql(&'static str),
    /// Executes a statement that cells share, unless another has done so.
    Shared(&'static str),
    /// Executes a statement on the source of imports, a cluster of one node with TLS and roles.
    Source(&'static str),
    /// Runs a command against a node until it succeeds.
    Run(u8, &'static str),
    /// Runs a command against node 1, and keeps the value at a JSON pointer in its last line.
    Keep(&'static str, &'static str),
    /// Keeps the host ID of a node, after any that are kept already.
    KeepId(u8),
    /// Writes a file in the cell's directory.
    File(&'static str, &'static str),
    /// Creates the directory and the key of the cell's repository.
    Repository,
    /// Starts or adds a node with these flags, without waiting.
    Start(u8, &'static str),
    Kill(u8),
    Hang(u8),
    /// Keeps the nodes that are down from returning when the condition ends.
    Abandon,
    /// Ends the outage of a node.
    Revive(u8),
    /// Deletes a file or directory of a stopped node.
    Lose(u8, &'static str),
    /// Copies the data directory of a stopped node.
    Save(u8),
    /// Replaces the data directory of a stopped node with that copy.
    RollBack(u8),
    /// Waits until the running nodes see each other.
    Settle,

    /// Waits until no movement runs.
    Rest,
    /// Stops a node if it is no longer a member.
    Retire(u8),
    /// Waits until node 1 shows the evidence.
    Await(Evidence),
}

impl Stage<'_> {
    pub(super) async fn perform(self, moves: &[Move]) -> anyhow::Result<()> {
        for step in moves {
            Box::pin(self.make(*step))
                .await
                .with_context(|| format!("{step:?}"))?;
        }
        Ok(())
    }

    async fn make(self, step: Move) -> anyhow::Result<()> {
        let site = self.site;
        let directory = site.directory(self.cell);
        let data = async |node| site.cluster().await.data_directory(node);
        match step {
            Move::Cql(cql) => {
                let level = if site.live_nodes().len() < site.plan.datacenters.len() {
                    Consistency::Quorum
                } else {
                    Consistency::All
                };
                execute_at(site, level, &self.expand(cql)?).await?;
            }
            Move::Shared(cql) => crate::queries::execute_once(site, &self.expand(cql)?).await?,
            Move::Source(cql) => self.execute_on_source(cql).await?,
            Move::Run(node, line) => drop(self.insist(node, line).await?),
            Move::Keep(line, pointer) => {
                let output = self.insist(1, line).await?;
                let json: serde_json::Value =
                    serde_json::from_str(output.lines().last().unwrap_or_default())?;
                let value = json.pointer(pointer).with_context(|| output.clone())?;
                self.kept.replace(value.to_string().replace('"', ""));
            }
            Move::KeepId(node) => {
                let (id, _) = self.member(node).await?.context("it is no member")?;
                let ids = format!("{} {id}", self.kept.borrow());
                self.kept.replace(ids.trim().to_owned());
            }
            Move::File(name, text) => fs::write(directory.join(name), self.expand(text)?)?,
            Move::Repository => {
                fs::create_dir(directory.join("objects"))?;
                fs::write(directory.join("key"), KEY)?;
            }
            Move::Start(node, flags) => self.start(node, flags).await?,
            Move::Kill(node) => site.kill(node).await?,
            Move::Hang(node) => site.hang(node).await?,
            Move::Abandon => site.set_members(site.live_nodes()),
            Move::Revive(node) => site.revive(node).await?,
            Move::Lose(node, name) => {
                let mut paths = paths_below(&data(node).await?).into_iter();
                match paths
                    .find(|path| path.ends_with(name))
                    .context("no such file")?
                {
                    path if path.is_dir() => fs::remove_dir_all(path)?,
                    path => fs::write(path, "damaged")?,
                }
            }
            Move::Save(node) => {
                let data = data(node).await?;
                copy_directory(&data, &data.with_extension("copy"))?;
            }
            Move::RollBack(node) => {
                let data = data(node).await?;
                fs::remove_dir_all(&data)?;
                fs::rename(data.with_extension("copy"), &data)?;
            }
            Move::Settle => site.wait_for_live_nodes().await?,

            Move::Rest => {
                until("no movement runs", STATE_TIMEOUT, async || {
                    ensure!(!site.is_moving().await?, "{:?}", site.movement().await?);
                    Ok(())
                })
                .await?;
            }
            Move::Retire(node) => {
                if self
                    .member(node)
                    .await?
                    .is_none_or(|(_, state)| state != "Normal")
                {
                    site.kill(node).await?;
                }
            }
            Move::Await(evidence) => {
                until("the evidence appears", STATE_TIMEOUT, async || {
                    site.memo.forget_reads();
                    ensure!(self.on_node(evidence, 1).await? == Seen::Times(1));
                    Ok(())
                })
                .await?;
            }
        }
        Ok(())
    }

    async fn execute_on_source(self, cql: &str) -> anyhow::Result<()> {
        let setup = Setup::nodes(1)
            .secured()
            .set("cluster_name=source")
            .set("num_tokens=2");
        let launch = || Box::pin(Cluster::launch(setup));
        let source = self.site.source.get_or_try_init(launch).await?.direct(1)?;
        let cql = self.expand(cql)?;
        until(&cql, STATE_TIMEOUT, async || {
            source.execute(&cql, Vec::new(), Consistency::One).await?;
            Ok(())
        })
        .await
    }

    /// Returns the host ID and the state of the member that has the address of a node.
    pub(super) async fn member(self, node: u8) -> anyhow::Result<Option<(uuid::Uuid, String)>> {
        let site = self.site;
        let status = until("a node reports the members", STATE_TIMEOUT, async || {
            site.client(site.any_live_node()?, None)?.status().await
        });
        let mut members = status.await?.nodes.into_iter();
        members
            .find(|member| site.node_at(&member.address) == Some(node))
            .map(|member| Ok((uuid::Uuid::from_slice(&member.host_id)?, member.state)))
            .transpose()
    }
}
