//! A lock that expires. Once its next holder has written, an earlier holder can change nothing.
//!
//! A lock needs a TTL, or a crashed holder would keep it for ever. But a holder that only stalls still believes that it
//! has the lock. So each holder gets a larger *fencing token* than the last, and the protected resource rejects
//! smaller tokens than it has seen.
//!
//! The naive variant trusts the lock alone, so the stalled holder overwrites the work of its successor.

use anyhow::Result;
use quorate_client::ConsistencyLevel::Serial;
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
async fn acquire(example: &Example, holder: &str) -> Result<i64> {
    // Only the holder has a TTL. The token must outlive it.
    const ACQUIRE: &str = "BEGIN BATCH \
        UPDATE locks SET fence = ? WHERE name = 'report' IF fence = ? AND holder = null; \
        UPDATE locks USING TTL 2 SET holder = ? WHERE name = 'report'; \
        APPLY BATCH";
    loop {
        let read = example.cql("SELECT fence, holder FROM locks WHERE name = 'report'");
        let (last, current): (i64, Option<String>) = run("read lock", read).await?.one()?;
        let query = example.cql(ACQUIRE).bind((last + 1, last, holder));
        if current.is_none() && run_lwt("acquire lock", query).await? {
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
        run(&label, example.cql(WRITE).bind((author, token))).await?;
    } else {
        let query = example.cql(format!("{WRITE} IF fence <= ?"));
        run_lwt(&label, query.bind((author, token, token))).await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let example = Example::start(&SCHEMA).await?;
    let expired = acquire(&example, "first").await?;
    example.pause("Kill a node")?;
    // The first holder stalls until the second has acquired the lock and written.
    let current = acquire(&example, "second").await?;
    write(&example, "second", current).await?;
    write(&example, "first", expired).await?;

    let read = example.cql("SELECT author FROM documents WHERE name = 'report'");
    let found = run("read document", read.consistency(Serial)).await?;
    let is_overwritten = found.one::<(String,)>()?.0 != "second";
    let violation = is_overwritten.then(|| "the expired holder overwrote the document".to_owned());
    let invariant = "the expired holder changed nothing";
    example.finish(invariant, violation.as_slice()).await
}
