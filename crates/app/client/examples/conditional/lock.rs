//! A lock whose owner may die or be slow: it expires. Each owner has a larger token than those before, and what the lock
//! protects refuses smaller ones.

use crate::decide;
use crate::read;
use quorate_client::Client;
use quorate_client::ClientError;
use std::time::Duration;

/// Seconds after which a lock is free again. They are counted from the beginning of the second in which it was taken.
const EXPIRES_SECS: i32 = 5;

/// Takes the lock if it is free; gives the token.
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
    // The token stays when the owner expires.
    let batch = format!(
        "BEGIN BATCH \
         UPDATE locks SET fence = {next} WHERE name = 'file' IF owner = null AND fence = {known}; \
         UPDATE locks USING TTL {EXPIRES_SECS} SET owner = '{owner}' WHERE name = 'file'; \
         APPLY BATCH"
    );
    Ok(decide(client, &batch, ()).await?.then_some(next))
}

/// Writes what the lock protects, unless somebody has written it under a larger token.
async fn write(client: &Client, text: &str, token: i64) -> Result<bool, ClientError> {
    let cql = "UPDATE files SET text = ?, fence = ? WHERE name = 'file' IF fence <= ?";
    decide(client, cql, (text, token, token)).await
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
    // Its owner sleeps for too long.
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
