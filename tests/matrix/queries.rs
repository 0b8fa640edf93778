//! The statements with which operations set up and observe their cells, as the superuser.
//!
//! Unlike an action, these statements are repeated after an error that a busy machine can cause, so they must be
//! idempotent. Cells that need the same statement share one execution.

use crate::operation::{Seen, Sighting, Step};
use crate::outcome::Failure;
use crate::site::{STATE_TIMEOUT, Site};
use anyhow::bail;
use quorate_tests::proto::value::Kind;
use quorate_tests::proto::{self, Consistency, execute_response};
use quorate_tests::until;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use tokio::sync::OnceCell;

type Shared<T> = RefCell<HashMap<String, Rc<OnceCell<T>>>>;

/// The results that cells share.
#[derive(Default)]
pub(crate) struct Memo {
    executed: Shared<()>,
    reads: Shared<Rc<Rows>>,
    probes: Shared<Rc<Rows>>,
}

impl Memo {
    /// Makes later reads see the present state.
    pub(crate) fn forget_reads(&self) {
        self.reads.borrow_mut().clear();
        self.probes.borrow_mut().clear();
    }
}

fn entry<T>(shared: &Shared<T>, key: String) -> Rc<OnceCell<T>> {
    Rc::clone(shared.borrow_mut().entry(key).or_default())
}

/// All pages of a result.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    pub(crate) rows: Vec<Vec<proto::Value>>,
    /// Whether a node other than the coordinator was asked for data.
    pub(crate) is_remote: bool,
    /// The message of an error that blames the query, such as that of a missing table.
    pub(crate) refusal: Option<String>,
}

impl Rows {
    /// Returns the rows, or fails if the query was refused.
    pub(crate) fn accepted(&self) -> anyhow::Result<&[Vec<proto::Value>]> {
        match &self.refusal {
            Some(refusal) => bail!("a query was refused: {refusal}"),
            None => Ok(&self.rows),
        }
    }

    /// Returns what `judge` sees in the rows of a [`probe`], or that they are hidden by an error.
    pub(crate) fn sighting(&self, place: &str, judge: impl FnOnce(&Self) -> bool) -> Sighting {
        match &self.refusal {
            Some(error) => Sighting::new(format!("{place} ({error:.300})"), Seen::Hidden),
            None => Sighting::new(place, Seen::once_if(judge(self))),
        }
    }

    /// Returns whether any text value, also in a collection, contains `text`.
    pub(crate) fn mention(&self, text: &str) -> bool {
        self.rows
            .iter()
            .flatten()
            .any(|value| has_text(value, text))
    }
}

fn has_text(value: &proto::Value, text: &str) -> bool {
    match &value.kind {
        Some(Kind::Text(value)) => value.contains(text),
        Some(Kind::Parts(parts)) => parts.parts.iter().any(|part| has_text(part, text)),
        _ => false,
    }
}

/// Executes a statement at `ALL`, with the clients' clock.
pub(crate) async fn execute(site: &Site, cql: &str) -> anyhow::Result<()> {
    execute_at(site, Consistency::All, cql).await
}

/// Executes a statement with the clients' clock.
pub(crate) async fn execute_at(site: &Site, level: Consistency, cql: &str) -> anyhow::Result<()> {
    execute_bound(site, level, cql, &[]).await
}

/// Like [`execute_at`], with values for the bind markers.
pub(crate) async fn execute_bound(
    site: &Site,
    level: Consistency,
    cql: &str,
    values: &[proto::Value],
) -> anyhow::Result<()> {
    let options = proto::Options {
        consistency: level.into(),
        timestamp: Some(site.timestamp()),
        ..proto::Options::default()
    };
    match request(
        site,
        site.any_live_node()?,
        cql,
        values,
        &options,
        Failure::is_refusal,
    )
    .await?
    {
        // The refusal of a repetition can be due to the first attempt, as for `GRANT` of a role.
        Err(refusal) if !refusal.is_of_repetition => bail!("{cql:.200}: {}", refusal.message),
        _ => Ok(()),
    }
}

/// Runs a step unless another cell has run one of this name, and waits until it is done.
pub(crate) async fn once(site: &Site, name: &str, step: Step<'_>) -> anyhow::Result<()> {
    let entry = entry(&site.memo.executed, name.to_owned());
    entry.get_or_try_init(|| step).await.copied()
}

/// Executes a statement unless another cell has done so, and waits until it is done.
pub(crate) async fn execute_once(site: &Site, cql: &str) -> anyhow::Result<()> {
    once(site, cql, Box::pin(execute(site, cql))).await
}

/// Like [`execute_once`], for a write that must succeed while a node is down.
pub(crate) async fn execute_at_quorum_once(site: &Site, cql: &str) -> anyhow::Result<()> {
    let write = execute_at(site, Consistency::Quorum, cql);
    once(site, cql, Box::pin(write)).await
}

/// Like [`execute_once`], for a statement that may start a range movement. Waits for the end of that movement.
pub(crate) async fn move_once(site: &Site, cql: &str) -> anyhow::Result<()> {
    let change = async {
        execute(site, cql).await?;
        site.wait_until_quiet().await
    };
    once(site, cql, Box::pin(change)).await
}

/// Returns the result of a query through `node`. All cells get the same result in one round of observations.
pub(crate) async fn read(
    site: &Site,
    node: u8,
    level: Consistency,
    cql: &str,
) -> anyhow::Result<Rc<Rows>> {
    let entry = entry(&site.memo.reads, format!("{node} {level:?} {cql}"));
    entry
        .get_or_try_init(|| Box::pin(read_pages(site, node, level, cql, Failure::is_permanent)))
        .await
        .cloned()
}

/// Like [`read`], but does not repeat the query. Every error counts as a refusal.
pub(crate) async fn probe(
    site: &Site,
    node: u8,
    level: Consistency,
    cql: &str,
) -> anyhow::Result<Rc<Rows>> {
    let entry = entry(&site.memo.probes, format!("{node} {level:?} {cql}"));
    entry
        .get_or_try_init(|| Box::pin(read_pages(site, node, level, cql, |_| true)))
        .await
        .cloned()
}

async fn read_pages(
    site: &Site,
    node: u8,
    level: Consistency,
    cql: &str,
    is_final: fn(&Failure) -> bool,
) -> anyhow::Result<Rc<Rows>> {
    let mut options = proto::Options {
        consistency: level.into(),
        receipt: true,
        ..proto::Options::default()
    };
    let mut result = Rows::default();
    loop {
        let response = match request(site, node, cql, &[], &options, is_final).await? {
            Ok(response) => response,
            Err(refusal) => {
                result.refusal = Some(refusal.message);
                return Ok(Rc::new(result));
            }
        };
        let mut replicas = response
            .receipt
            .iter()
            .flat_map(|receipt| &receipt.replicas);
        result.is_remote |=
            replicas.any(|replica| replica.asked && site.node_at(&replica.address) != Some(node));
        let Some(execute_response::Result::Rows(page)) = response.result else {
            bail!("{cql:.200} returned no rows");
        };
        result
            .rows
            .extend(page.rows.into_iter().map(|row| row.values));
        if page.paging_state.is_empty() {
            return Ok(Rc::new(result));
        }
        options.paging_state = page.paging_state;
    }
}

struct Refusal {
    message: String,
    is_of_repetition: bool,
}

/// Returns the response to a statement, or the first of its errors that `is_final` accepts.
async fn request(
    site: &Site,
    node: u8,
    cql: &str,
    values: &[proto::Value],
    options: &proto::Options,
    is_final: fn(&Failure) -> bool,
) -> anyhow::Result<Result<proto::ExecuteResponse, Refusal>> {
    let client = site.client(node, None)?;
    let mut is_of_repetition = false;
    until(
        &format!("node {node} answers {cql:.200}"),
        STATE_TIMEOUT,
        async || match client
            .execute_with(cql, values.to_vec(), options.clone())
            .await
        {
            Ok(response) => Ok(Ok(response)),
            Err(error) => {
                let failure = Failure {
                    code: error.code(),
                    message: error.message.clone(),
                };
                if is_final(&failure) {
                    Ok(Err(Refusal {
                        message: failure.message,
                        is_of_repetition,
                    }))
                } else {
                    is_of_repetition = true;
                    Err(error.into())
                }
            }
        },
    )
    .await
}
