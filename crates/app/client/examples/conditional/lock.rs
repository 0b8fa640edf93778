//! An expiring lock with fencing tokens, which stays safe if its owner crashes or stalls. Each owner
//! gets a larger token than the previous ones, and the protected resource rejects smaller tokens.

use crate::{execute_lwt, read};
use quorate_client::{Client, ClientError};
use std::time::Duration;

/// The lock's TTL, counted from the start of the second in which the lock was acquired.
const EXPIRES_SECS: i32 = 5;

/// Acquires the lock and returns its fencing token, or `None` if the lock is held.
async fn take(client: &Client, owner: &str) -> Result<Option<i64>, ClientError> {
    let row = read(
        client,
        "SELECT fence, owner FROM locks WHERE name = 'file'",
        (),
    )
    .await?;
    let token: i64 = match &row {
        Some(row) if row.get::<Option<String>>("owner")?.is_some() => return Ok(None),
        Some(row) => row.get("fence")?,
        None => 0,
    };
    let known = if row.is_some() {
        token.to_string()
    } else {
        "null".to_owned()
    };
    let next = token + 1;
    // The token has no TTL, so it survives when the owner expires.
    let batch = format!(
        "BEGIN BATCH \
         UPDATE locks SET fence = {next} WHERE name = 'file' IF owner = null AND fence = {known}; \
         UPDATE locks USING TTL {EXPIRES_SECS} SET owner = '{owner}' WHERE name = 'file'; \
         APPLY BATCH"
    );
    Ok(execute_lwt(client, &batch, ()).await?.then_some(next))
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
        client.execute(cql, ()).await?;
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
