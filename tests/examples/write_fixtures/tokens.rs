//! Obtains the opaque values that clients store: feed cursors, session tokens and paging states.

use crate::changes;
use crate::nodes::Nodes;
use crate::transcript::{PAGE, PROMPT, SESSION, hex};
use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use quorate_tests::proto::{Consistency, Options, execute_response};
use std::fmt::Write;
use std::path::Path;

/// Runs `quorate changes` with each line of arguments, and returns those arguments with a cursor added.
pub(crate) async fn cursors(nodes: &Nodes, reads: &[String]) -> anyhow::Result<Vec<String>> {
    let mut resumed = Vec::new();
    for arguments in reads {
        let printing = format!("{arguments} --print-cursors");
        let events = changes::read(nodes.program(), &Nodes::address(1), &printing).await?;
        let mut cursors = events
            .iter()
            .filter_map(|event| event.get("cursor")?.as_str());
        let cursor = if arguments.contains("--initial-scan") {
            cursors.nth(1)
        } else {
            cursors.next_back()
        };
        resumed.push(format!(
            "{arguments} --cursor={}",
            cursor.context("no cursor")?
        ));
    }
    Ok(resumed)
}

/// Records the events that follow each of the results of [`cursors`].
pub(crate) async fn write_changes(
    nodes: &Nodes,
    reads: &[String],
    path: &Path,
) -> anyhow::Result<()> {
    let mut text = String::new();
    for arguments in reads {
        let events = changes::read(nodes.program(), &Nodes::address(1), arguments).await?;
        ensure!(!events.is_empty(), "nothing follows {arguments}");
        writeln!(text, "{PROMPT}{arguments}")?;
        for event in changes::normalize(events) {
            writeln!(text, "{event}")?;
        }
    }
    Ok(std::fs::write(path, text)?)
}

/// Runs the first statement of a section in a new session, and returns the second with the session's token.
pub(crate) async fn session_read(
    nodes: &Nodes,
    section: &[String],
) -> anyhow::Result<Option<String>> {
    let [write, read] = section else {
        ensure!(section.is_empty(), "expected a write and a read");
        return Ok(None);
    };
    let options = Options {
        consistency: Consistency::Quorum.into(),
        session_token: Some(Bytes::new()),
        ..Options::default()
    };
    let response = nodes
        .direct(1)?
        .execute_with(write, Vec::new(), options)
        .await?;
    ensure!(!response.session_token.is_empty(), "no session token");
    Ok(Some(format!(
        "{SESSION}{} {read}",
        hex(&response.session_token)
    )))
}

/// Returns a query with the paging state that follows its first row.
pub(crate) async fn second_page(nodes: &Nodes, query: &str) -> anyhow::Result<String> {
    let options = Options {
        consistency: Consistency::All.into(),
        page_size: 1,
        ..Options::default()
    };
    let response = nodes
        .direct(1)?
        .execute_with(query, Vec::new(), options)
        .await?;
    match response.result {
        Some(execute_response::Result::Rows(rows)) if !rows.paging_state.is_empty() => {
            Ok(format!("{PAGE}{} {query}", hex(&rows.paging_state)))
        }
        _ => bail!("{query} has no second page"),
    }
}
