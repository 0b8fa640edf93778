//! Examples of lightweight transactions (LWTs) against a running cluster: `conditional
//! [CONTACT_POINT]`.
//!
//! * `names.rs`: unique user names.
//! * `seats.rs`: atomic reservation of several seats.
//! * `lock.rs`: an expiring lock with fencing tokens.
//! * `leader.rs`: leader election with a lease.
//! * `payment.rs`: a payment that is applied once, however often it is sent.

mod leader;
mod lock;
mod names;
mod payment;
mod seats;

use quorate_client::{Client, ClientError, ConsistencyLevel, FromRow, Operation, Params};
use std::io::Write;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let contact_point = std::env::args().nth(1);
    let contact_point = contact_point.unwrap_or_else(|| "127.0.0.1:9160".to_owned());
    let client = Client::builder()
        .contact_points([contact_point])
        .consistency(ConsistencyLevel::Quorum)
        .build()
        .await?;
    let factor = client.cluster().nodes.len().min(3);
    let create = format!(
        "CREATE KEYSPACE IF NOT EXISTS decided WITH replication = \
         {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
    );
    client.cql(&create).execute().await?;
    client.use_keyspace("decided").await?;
    let mut out = std::io::stdout();
    writeln!(out, "{}", names::run(&client).await?)?;
    writeln!(out, "{}", seats::run(&client).await?)?;
    writeln!(out, "{}", lock::run(&client).await?)?;
    writeln!(out, "{}", leader::run(&client).await?)?;
    writeln!(out, "{}", payment::run(&client).await?)?;
    Ok(())
}

/// Runs an LWT and returns whether it was applied. The idempotency key lets the driver retry after a
/// lost response without applying the statement twice.
async fn execute_lwt(
    client: &Client,
    cql: &str,
    values: impl Params + Sync,
) -> Result<bool, ClientError> {
    let statement = client
        .cql(cql)
        .bind(values)
        .idempotency_key(Operation::new());
    Ok(statement.execute().await?.applied())
}

/// Reads one row at SERIAL, which sees the result of the latest LWT.
async fn read<T: FromRow>(
    client: &Client,
    cql: &str,
    values: impl Params + Sync,
) -> Result<Option<T>, ClientError> {
    let statement = client
        .cql(cql)
        .bind(values)
        .consistency(ConsistencyLevel::Serial);
    Ok(statement.fetch_optional().await?)
}
