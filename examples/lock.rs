//! A lock that expires. Once its next holder has written, an earlier holder can change nothing.
//!
//! A lock needs a TTL, or a crashed holder would keep it for ever. But a holder that only stalls still believes that it
//! has the lock. So each holder gets a larger *fencing token* than the last, and the protected resource rejects
//! smaller tokens than it has seen.
//!
//! The naive variant trusts the lock alone, so the stalled holder overwrites the work of its successor.

use anyhow::{Context, Result};
use quorate_client::ConsistencyLevel::Serial;
use quorate_client::{Client, Query};
use quorate_examples::{Example, run, run_lwt};
use std::process::ExitCode;
use std::time::Duration;

const SCHEMA: [&str; 4] = [
    "CREATE TABLE locks (name text PRIMARY KEY, fence bigint, holder text)",
    "CREATE TABLE documents (name text PRIMARY KEY, fence bigint, author text)",
    "INSERT INTO locks (name, fence) VALUES ('report', 0) IF NOT EXISTS",
    "INSERT INTO documents (name, fence) VALUES ('report', 0) IF NOT EXISTS",
];

/// Waits for the lock, and returns its fencing token.
async fn acquire(client: &Client, holder: &str) -> Result<i64> {
    // Only the holder has a TTL. The token must outlive it.
    const ACQUIRE: &str = "BEGIN BATCH \
        UPDATE locks SET fence = ? WHERE name = 'report' IF fence = ? AND holder = null; \
        UPDATE locks USING TTL 2 SET holder = ? WHERE name = 'report'; \
        APPLY BATCH";
    loop {
        let read = Query::new("SELECT fence, holder FROM locks WHERE name = 'report'");
        let found = run(client, "read lock", read).await?;
        let lock = found.first().context("the lock does not exist")?;
        let (last, current): (i64, Option<String>) = (lock.get("fence")?, lock.get("holder")?);
        let query = Query::new(ACQUIRE).bind((last + 1, last, holder));
        if current.is_none() && run_lwt(client, "acquire lock", query).await? {
            return Ok(last + 1);
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Writes the protected document, unless it was already written with a larger token.
async fn write(example: &Example, author: &str, token: i64) -> Result<()> {
    const WRITE: &str = "UPDATE documents SET author = ?, fence = ? WHERE name = 'report'";
    let label = format!("{author} writes");
    if example.is_naive {
        let query = Query::new(WRITE).bind((author, token));
        run(&example.client, &label, query).await?;
    } else {
        let query = Query::new(format!("{WRITE} IF fence <= ?")).bind((author, token, token));
        run_lwt(&example.client, &label, query).await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let example = Example::start(&SCHEMA).await?;
    let expired = acquire(&example.client, "first").await?;
    example.pause("Kill a node")?;
    // The first holder stalls until the second has acquired the lock and written.
    let current = acquire(&example.client, "second").await?;
    write(&example, "second", current).await?;
    write(&example, "first", expired).await?;

    let read = Query::new("SELECT author FROM documents WHERE name = 'report'");
    let found = run(&example.client, "read document", read.consistency(Serial)).await?;
    let is_overwritten = found.single::<String>()? != "second";
    let violation = is_overwritten.then(|| "the expired holder overwrote the document".to_owned());
    let invariant = "the expired holder changed nothing";
    example.finish(invariant, violation.as_slice()).await
}
