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

use quorate_client::{
    Client, ClientError, ConsistencyLevel, Operation, Query, RequestOptions, Row, Values,
};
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
    client.execute(&create, ()).await?;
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
    values: impl Into<Values>,
) -> Result<bool, ClientError> {
    let options = RequestOptions {
        operation: Some(Operation::new()),
        ..RequestOptions::default()
    };
    let query = Query::new(cql).bind(values).options(options);
    client.query(query).await?.was_applied()
}

/// Reads one row at SERIAL, which sees the result of the latest LWT.
async fn read(
    client: &Client,
    cql: &str,
    values: impl Into<Values>,
) -> Result<Option<Row>, ClientError> {
    let options = RequestOptions {
        consistency: Some(ConsistencyLevel::Serial),
        ..RequestOptions::default()
    };
    let query = Query::new(cql).bind(values).options(options);
    Ok(client.query(query).await?.rows.into_iter().next())
}
