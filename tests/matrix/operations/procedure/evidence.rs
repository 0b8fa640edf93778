//! The ways to observe the effect of a procedure.

use super::Stage;
use super::program::PATIENCE;
use crate::operation::{Seen, Sighting};
use crate::queries::{Rows, probe, read};
use quorate_tests::proto::Consistency;
use quorate_tests::proto::value::Kind;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Evidence {
    /// The query returns exactly these texts, integers and nulls, separated by spaces.
    Returns(&'static str, &'static str),
    /// The same on one node, which must not ask another.
    Stores(u8, &'static str, &'static str),
    /// The query returns the number of applications.
    Counts(&'static str),
    /// The result of the query contains the text.
    Mentions(&'static str, &'static str),
    /// The output of the command contains the text.
    Prints(&'static str, &'static str),
    /// The command succeeds, and its output lacks the text.
    Omits(&'static str, &'static str),
    /// The command succeeds.
    Succeeds(&'static str),
    /// The output of the command is not the one that was kept.
    Differs(&'static str),
    /// The evidence need exist on the coordinator only.
    Local(&'static Evidence),
    /// The evidence exists on this node, whichever is the coordinator.
    On(u8, &'static Evidence),
    /// The evidence exists only while the condition holds.
    Transient(&'static Evidence),
    /// The evidence exists from the clean-up.
    Eventual(&'static Evidence),
    /// A file in the cell's directory contains the text.
    File(&'static str, &'static str),
    /// Whether the node is a full member.
    Member(u8, bool),
    /// The node's probe of readiness has this status.
    Probe(u8, u16),
    /// The node's probe of readiness reports that it has stopped serving.
    Drained(u8),
    /// The log of the node's present process contains the text.
    Logs(u8, &'static str),
}

fn render(rows: &Rows) -> String {
    let values = rows.rows.iter().flatten().map(|value| match &value.kind {
        Some(Kind::Text(text)) => text.clone(),
        Some(Kind::Integer(number)) => number.to_string(),
        Some(other) => format!("{other:?}"),
        None => "null".to_owned(),
    });
    values.collect::<Vec<_>>().join(" ")
}

impl Stage<'_> {
    /// Observes one node without spreading the effect.
    pub(super) async fn on_node(self, evidence: Evidence, node: u8) -> anyhow::Result<Seen> {
        Box::pin(self.observe(evidence, node, Consistency::One)).await
    }

    /// Observes the result of completed work through a node. At `ONE`, only the rows of queries are observed.
    pub(super) async fn as_client(
        self,
        evidence: Evidence,
        node: u8,
        level: Consistency,
    ) -> anyhow::Result<Option<Sighting>> {
        Ok(match evidence {
            Evidence::Returns(cql, text) => {
                let (cql, text) = (self.expand(cql)?, self.expand(text)?);
                let rows = probe(self.site, node, level, &cql).await?;
                Some(rows.sighting(&cql, |rows| render(rows) == text))
            }
            Evidence::Transient(_) | Evidence::Eventual(_) => None,
            _ if level == Consistency::One => None,
            _ => {
                let seen = self.on_node(evidence, node).await?;
                Some(Sighting::new(format!("{evidence:?}"), seen))
            }
        })
    }

    /// Observes the cluster after the condition has ended.
    pub(super) async fn in_cluster(self, evidence: Evidence) -> anyhow::Result<Seen> {
        let plan = &self.site.plan;
        let mut seen = Box::pin(self.observe(evidence, plan.coordinator, Consistency::All)).await?;
        if let (Evidence::Local(_), Seen::Times(0), Some(retry)) = (evidence, &seen, plan.retry) {
            seen = self.on_node(evidence, retry.coordinator).await?;
        }
        Ok(seen)
    }

    async fn observe(
        self,
        evidence: Evidence,
        node: u8,
        level: Consistency,
    ) -> anyhow::Result<Seen> {
        let site = self.site;
        let is_present = match evidence {
            Evidence::Returns(cql, _) | Evidence::Counts(cql) | Evidence::Mentions(cql, _) => {
                // A procedure that has its own cluster may leave a node down for good.

                let level = if self.cell.is_apart() && level == Consistency::All {
                    Consistency::Quorum
                } else {
                    level
                };
                let rows = read(site, node, level, &self.expand(cql)?).await?;
                match evidence {
                    _ if level == Consistency::One && rows.is_remote => return Ok(Seen::Hidden),
                    Evidence::Returns(_, text) => render(&rows) == self.expand(text)?,
                    Evidence::Mentions(_, text) => rows.mention(&self.expand(text)?),
                    _ => return Ok(Seen::Times(render(&rows).parse().unwrap_or(0))),
                }
            }
            Evidence::Stores(node, cql, text) => {
                return self.on_node(Evidence::Returns(cql, text), node).await;
            }
            Evidence::Prints(line, text) | Evidence::Omits(line, text) => {
                let output = if level == Consistency::All {
                    self.insist(node, line).await?
                } else {
                    match self.run(node, line, PATIENCE).await? {
                        ending if ending.status == Some(0) => ending.output,
                        _ => return Ok(Seen::Hidden),
                    }
                };
                output.contains(&self.expand(text)?) == matches!(evidence, Evidence::Prints(..))
            }
            Evidence::Succeeds(line) => match self.run(node, line, PATIENCE).await?.status {
                Some(status) => status == 0,
                None => return Ok(Seen::Hidden),
            },
            Evidence::Differs(line) => {
                let json: serde_json::Value =
                    serde_json::from_str(&self.insist(node, line).await?)?;
                json.to_string().replace('"', "") != *self.kept.borrow()
            }
            Evidence::Transient(_) if level == Consistency::All => return Ok(Seen::Hidden),
            Evidence::Eventual(_) if level == Consistency::One => return Ok(Seen::Hidden),
            Evidence::Local(inner) | Evidence::Transient(inner) | Evidence::Eventual(inner) => {
                return Box::pin(self.observe(*inner, node, level)).await;
            }
            Evidence::On(node, inner) => return Box::pin(self.observe(*inner, node, level)).await,
            Evidence::File(name, text) => {
                let bytes = std::fs::read(site.directory(self.cell).join(name));
                let text = self.expand(text)?;
                bytes.is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(&text))
            }
            Evidence::Member(node, wanted) => {
                self.member(node)
                    .await?
                    .is_some_and(|(_, state)| state == "Normal")
                    == wanted
            }
            Evidence::Probe(node, wanted) => {
                let page = site.cluster().await.page(node, "/ready").await;
                page.is_ok_and(|(status, _)| status == wanted)
            }
            Evidence::Drained(node) => {
                let page = site.cluster().await.page(node, "/ready").await;
                page.is_ok_and(|(status, body)| status == 503 && body.contains("no longer accepts"))
            }
            Evidence::Logs(node, text) => site
                .cluster()
                .await
                .log(node)?
                .contains(&self.expand(text)?),
        };
        Ok(Seen::once_if(is_present))
    }

    /// Returns whether the list of jobs shows a failure of one that names the cell's object.
    pub(super) async fn has_failed_job(self) -> anyhow::Result<bool> {
        let node = self.site.any_live_node()?;
        let list = self.insist(node, "admin job list").await?;
        let object = self.cell.object();
        Ok(list
            .lines()
            .any(|line| line.contains(&object) && line.contains("failed")))
    }
}
