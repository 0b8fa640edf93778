//! An expiring lock with fencing tokens, which stays safe if its owner crashes or stalls. Each owner
//! gets a larger token than the previous ones, and the protected resource rejects smaller tokens.

use crate::{execute_lwt, read};
use quorate_client::{Client, ClientError};
use std::time::Duration;

/// The lock's TTL, counted from the start of the second in which the lock was acquired.
const EXPIRES_SECS: i32 = 5;

/// Acquires the lock and returns its fencing token, or `None` if the lock is held.
async fn take(client: &Client, owner: &str) -> Result<Option<i64>, ClientError> {
    let select = "SELECT fence, owner FROM locks WHERE name = 'file'";
    let (last, holder): (Option<i64>, Option<String>) =
        read(client, select, ()).await?.unwrap_or_default();
    if holder.is_some() {
        return Ok(None);
    }
    let next = last.unwrap_or(0) + 1;
    // The token has no TTL, so it survives when the owner expires.
    let batch = "BEGIN BATCH \
         UPDATE locks SET fence = ? WHERE name = 'file' IF owner = null AND fence = ?; \
         UPDATE locks USING TTL ? SET owner = ? WHERE name = 'file'; \
         APPLY BATCH";
    let values = (next, last, EXPIRES_SECS, owner);
    Ok(execute_lwt(client, batch, values).await?.then_some(next))
}

/// Writes the protected resource, unless it was already written with a larger token.
async fn write(client: &Client, text: &str, token: i64) -> Result<bool, ClientError> {
    let cql = "UPDATE files SET text = ?, fence = ? WHERE name = 'file' IF fence <= ?";
    execute_lwt(client, cql, (text, token, token)).await
}

pub(crate) async fn run(client: &Client) -> Result<String, ClientError> {
    for cql in [
        "CREATE TABLE IF NOT EXISTS locks (name text PRIMARY KEY, fence bigint, owner text)",
        "CREATE TABLE IF NOT EXISTS files (name text PRIMARY KEY, fence bigint, text text)",
        "DELETE owner FROM locks WHERE name = 'file'",
        "INSERT INTO files (name, fence) VALUES ('file', 0)",
    ] {
        client.cql(cql).execute().await?;
    }
    let slow = take(client, "slow").await?.expect("the lock is free");
    assert_eq!(take(client, "quick").await?, None, "it is taken");
    // The owner stalls until the lock expires.
    let quick = loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        if let Some(token) = take(client, "quick").await? {
            break token;
        }
    };
    assert!(write(client, "of the quick one", quick).await?);
    assert!(
        !write(client, "of the slow one", slow).await?,
        "it has lost the lock"
    );
    Ok(format!(
        "lock: token {slow} expired, token {quick} wrote, token {slow} was refused"
    ))
}
