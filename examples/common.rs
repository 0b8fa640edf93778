//! The code that the example applications share: their command line, keyspace and printing of receipts.
#![expect(clippy::print_stdout, reason = "the examples report what they do")]

use anyhow::Result;
use clap::Parser;
use quorate_client::{Client, ConsistencyLevel, Cql, Operation, Params, Response};
use std::borrow::Cow;
use std::process::ExitCode;
use std::time::UNIX_EPOCH;

/// An example application for a cluster of three nodes.
#[derive(Parser)]
struct Arguments {
    /// The gRPC address of a node.
    #[arg(default_value = "127.0.0.1:9160")]
    address: String,
    /// Run the variant that breaks the invariant.
    #[arg(long)]
    naive: bool,
    /// Wait halfway, so that you can kill a node.
    #[arg(long)]
    pause: bool,
}

/// One run of an example.
pub struct Example {
    /// A client whose default level is `QUORUM`.
    pub client: Client,
    /// Whether to run the variant that breaks the invariant.
    pub is_naive: bool,
    pauses: bool,
    keyspace: String,
}

impl Example {
    /// Connects, creates a new keyspace with three replicas, and executes the `setup` statements in it.
    pub async fn start(setup: &[&str]) -> Result<Self> {
        let arguments = Arguments::parse();
        let client = connect(vec![arguments.address]).await?;
        let keyspace = format!("example_{}", UNIX_EPOCH.elapsed()?.as_micros());
        let create = format!(
            "CREATE KEYSPACE {keyspace} \
             WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 3}}"
        );
        client.cql(&create).execute().await?;
        client.use_keyspace(&keyspace).await?;
        for statement in setup {
            client.cql(*statement).execute().await?;
        }
        Ok(Self {
            client,
            is_naive: arguments.naive,
            pauses: arguments.pause,
            keyspace,
        })
    }

    /// Begins a statement on the client.
    pub fn cql<'a>(&'a self, text: impl Into<Cow<'a, str>>) -> Cql<'a> {
        self.client.cql(text)
    }

    /// With `--pause`, asks the user to do something and waits.
    pub fn pause(&self, action: &str) -> Result<()> {
        if self.pauses {
            println!("{action}, then press Enter.");
            std::io::stdin().read_line(&mut String::new())?;
        }
        Ok(())
    }

    /// Replaces the client with one whose list of live nodes is current.
    pub async fn reconnect(&mut self) -> Result<()> {
        let cluster = self.client.cluster();
        let addresses = cluster.nodes.iter().map(|node| node.address.clone());
        self.client = connect(addresses.collect()).await?;
        Ok(self.client.use_keyspace(&self.keyspace).await?)
    }

    /// Drops the keyspace, and reports whether the invariant held. The exit code is 3 if it did not.
    pub async fn finish(self, invariant: &str, violations: &[String]) -> Result<ExitCode> {
        let drop = format!("DROP KEYSPACE {}", self.keyspace);
        self.client.cql(&drop).execute().await?;
        if violations.is_empty() {
            println!("Invariant holds: {invariant}.");
            return Ok(ExitCode::SUCCESS);
        }
        println!("Invariant broken:\n  {}", violations.join("\n  "));
        Ok(ExitCode::from(3))
    }
}

async fn connect(addresses: Vec<String>) -> Result<Client> {
    let builder = Client::builder().contact_points(addresses);
    Ok(builder
        .consistency(ConsistencyLevel::Quorum)
        .build()
        .await?)
}

/// Executes a statement, and prints its receipt after a label.
pub async fn run(label: &str, statement: Cql<'_, impl Params + Sync>) -> Result<Response> {
    let result = statement.with_receipt().execute().await;
    let receipt = match &result {
        Ok(response) => response.receipt(),
        Err(failure) => failure.receipt(),
    };
    if let Some(receipt) = receipt {
        let is_rejected = result.as_ref().is_ok_and(|response| !response.applied());
        let note = if is_rejected { " (not applied)" } else { "" };
        let label = format!("{label}{note}");
        println!("{label:<30}{}", receipt.summary());
    }
    Ok(result?)
}

/// Executes a transaction or a lightweight transaction (LWT), and returns whether its conditions held.
///
/// The idempotency key lets the driver retry after a lost response. Without it, the retry would find the
/// effect of the first attempt and report that the conditions failed.
pub async fn run_lwt(label: &str, statement: Cql<'_, impl Params + Sync>) -> Result<bool> {
    let keyed = statement.idempotency_key(Operation::new());
    Ok(run(label, keyed).await?.applied())
}
