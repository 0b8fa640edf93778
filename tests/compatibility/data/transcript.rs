//! Runs a query and formats its answer as text. The fixture generator and the tests share this file, so
//! that the answers of a release and of the build under test can be compared line by line.

use anyhow::{Context, ensure};
use quorate_client::Access;
use quorate_tests::proto::value::Kind;
use quorate_tests::{Direct, SUPERUSER, SUPERUSER_PASSWORD, proto, until};
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The start of a query's line in a transcript. The lines up to the next such line are its answer.
pub(crate) const PROMPT: &str = "> ";
/// A query that is not CQL: it lists every token with its owner.
pub(crate) const RING: &str = "RING";
/// Precedes a paging state in hexadecimal, and the query that resumes from it.
pub(crate) const PAGE: &str = "PAGE ";
/// Precedes a session token in hexadecimal, and the query that is sent with it.
pub(crate) const SESSION: &str = "SESSION ";
/// The longest wait for any state.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(2);

/// The files of a fixture.
pub(crate) struct Files {
    /// The data directories.
    pub(crate) archive: PathBuf,
    /// The queries and their answers.
    pub(crate) transcript: PathBuf,
    /// The feed cursors, and the events that follow each. Releases before level 5 have none.
    pub(crate) changes: PathBuf,
}

impl Files {
    /// `kind` is `1-node`, `3-node` or `transactions`.
    pub(crate) fn of(release: &str, kind: &str) -> Self {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("compatibility/fixtures");
        let path = |extension| directory.join(format!("{release}-{kind}.{extension}"));
        Self {
            archive: path("tar.gz"),
            transcript: path("txt"),
            changes: path("changes.txt"),
        }
    }
}

/// Connects as the role that `line` names, and returns the connection and the statement.
///
/// A line is either `statement`, which the superuser runs, or `role/password: statement`.
pub(crate) fn connect<'a>(address: &str, line: &'a str) -> anyhow::Result<(Direct, &'a str)> {
    let login = line.split_once(": ").filter(|(who, _)| !who.contains(' '));
    let (credentials, statement) = match login {
        Some((who, statement)) => (who.split_once('/').context("no password")?, statement),
        None => ((SUPERUSER, SUPERUSER_PASSWORD), line),
    };
    let access = Access::default().credentials(credentials.0, credentials.1)?;
    Ok((Direct::new(address, access)?, statement))
}

/// Returns the answer to a query: one line for the columns and one for each row, or the error.
pub(crate) async fn answer(
    address: &str,
    query: &str,
    consistency: proto::Consistency,
) -> anyhow::Result<String> {
    let (node, statement) = connect(address, query)?;
    if statement == RING {
        return ring(node).await;
    }
    let mut options = proto::Options {
        consistency: consistency.into(),
        ..proto::Options::default()
    };
    let statement = if let Some(rest) = statement.strip_prefix(PAGE) {
        let (state, statement) = split_token(rest)?;
        options.paging_state = state.into();
        statement
    } else if let Some(rest) = statement.strip_prefix(SESSION) {
        let (token, statement) = split_token(rest)?;
        options.session_token = Some(token.into());
        statement
    } else {
        statement
    };
    // A remaining TTL is shown as the second of expiry, which requires the second of the read.
    until("a read within one second", TIMEOUT, async || {
        let second = unix_seconds()?;
        let outcome = node
            .execute_with(statement, Vec::new(), options.clone())
            .await;
        ensure!(!statement.contains("ttl(") || unix_seconds()? == second);
        Ok(match outcome {
            Ok(response) => rows(response, second),
            Err(refusal) => Ok(format!("error: {:?}\n", refusal.status)),
        })
    })
    .await?
}

/// Returns the bytes that the first word of `text` has in hexadecimal, and the rest of the text.
fn split_token(text: &str) -> anyhow::Result<(Vec<u8>, &str)> {
    let (word, rest) = text.split_once(' ').context("no statement")?;
    let digits = word.strip_prefix("0x").context("no token")?.as_bytes();
    let parse = |pair| Ok(u8::from_str_radix(str::from_utf8(pair)?, 16)?);
    let bytes: anyhow::Result<_> = digits.chunks(2).map(parse).collect();
    Ok((bytes?, rest))
}

fn unix_seconds() -> anyhow::Result<i64> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_secs().try_into()?)
}

async fn ring(mut node: Direct) -> anyhow::Result<String> {
    let ring = node.admin.ring(proto::RingRequest {}).await?.into_inner();
    let mut text = String::new();
    for entry in ring.tokens {
        let host = hex(&entry.host_id);
        writeln!(text, "{} | {host} | {}", entry.token, entry.rack)?;
    }
    Ok(text)
}

fn rows(response: proto::ExecuteResponse, second: i64) -> anyhow::Result<String> {
    let Some(proto::execute_response::Result::Rows(rows)) = response.result else {
        anyhow::bail!("the statement is not a query");
    };
    ensure!(rows.paging_state.is_empty(), "the answer has several pages");
    let columns = rows.columns.iter();
    let header = columns.map(|column| format!("{} {}", column.name, type_name(column)));
    let mut text = header.collect::<Vec<_>>().join(" | ") + "\n";
    for row in &rows.rows {
        let cells = rows.columns.iter().zip(&row.values);
        let cells = cells.map(|(column, cell)| match &cell.kind {
            Some(Kind::Integer(ttl)) if column.name.starts_with("ttl(") => {
                format!("expires at {}", second + ttl)
            }
            Some(Kind::Wire(bytes)) if column.r#type.ends_with("text>>") => {
                text_collection(bytes).unwrap_or_else(|| hex(bytes))
            }
            _ => value(cell),
        });
        writeln!(text, "{}", cells.collect::<Vec<_>>().join(" | "))?;
    }
    Ok(text)
}

/// Returns the type of a result column. The legacy release reported the sets of `system_auth` as frozen.
fn type_name(column: &proto::Column) -> &str {
    match (column.keyspace.as_str(), column.r#type.as_str()) {
        ("system_auth", "frozen<set<text>>") => "set<text>",
        (_, name) => name,
    }
}

/// Formats a collection of text from a system table. The legacy release sent these in CQL's encoding, not as parts.
fn text_collection(bytes: &[u8]) -> Option<String> {
    let (_count, mut rest) = bytes.split_first_chunk::<4>()?;
    let mut elements = Vec::new();
    while let Some((length, tail)) = rest.split_first_chunk() {
        let (element, tail) = tail.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        elements.push(str::from_utf8(element).ok()?);
        rest = tail;
    }
    rest.is_empty().then(|| format!("{elements:?}"))
}

fn value(cell: &proto::Value) -> String {
    match &cell.kind {
        None | Some(Kind::Unset(_)) => "null".to_owned(),
        Some(Kind::Boolean(boolean)) => boolean.to_string(),
        Some(Kind::Integer(integer)) => integer.to_string(),
        Some(Kind::Floating(floating)) => format!("{floating:?}"),
        Some(Kind::Text(text)) => format!("{text:?}"),
        Some(Kind::Wire(bytes)) => hex(bytes),
        Some(Kind::Parts(parts)) => {
            let parts: Vec<String> = parts.parts.iter().map(value).collect();
            format!("[{}]", parts.join(", "))
        }
        Some(typed) => format!("{typed:?}"),
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().map(|byte| format!("{byte:02x}"));
    format!("0x{}", digits.collect::<Vec<_>>().concat())
}
