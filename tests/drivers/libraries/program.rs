//! The tasks of `scenarios.py`, with the Rust driver. They are a test of this program, which saves a build.

use anyhow::{Context, bail};
use futures_util::TryStreamExt;
use quorate_client::{
    ChangeEvent, ChangePage, ChangeStart, Client, ConsistencyLevel, Operation, Outcome,
};
use std::env::var;
use std::io::Write;
use std::time::Duration;

fn answer(fields: &[String]) -> anyhow::Result<()> {
    // The test harness may have begun a line.
    Ok(writeln!(std::io::stdout(), "\n= {}", fields.join(" "))?)
}

async fn transfer(client: &Client, payer: i32, amount: i32) -> anyhow::Result<()> {
    let cql = var("QTEST_TRANSFER")?;
    let key = Operation::new();
    let result = loop {
        let request = client
            .cql(cql.as_str())
            .bind((payer, amount, payer, payer + 100))
            .timeout(Duration::from_secs(2))
            .idempotency_key(key.clone());
        match request.execute().await {
            Ok(response) => break response.applied().to_string(),
            Err(failure) if failure.outcome() == Outcome::Indeterminate => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Err(failure) => break failure.outcome().name().to_owned(),
        }
    };
    answer(&[payer.to_string(), result])
}

async fn transfer_concurrently(client: &Client) -> anyhow::Result<()> {
    let (sender, receiver) = tokio::sync::mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines() {
            if sender.blocking_send(line).is_err() {
                break;
            }
        }
    });
    tokio_stream::wrappers::ReceiverStream::new(receiver)
        .map_err(anyhow::Error::from)
        .try_for_each_concurrent(None, |line| async move {
            let (payer, amount) = line.split_once(' ').context("malformed line")?;
            transfer(client, payer.parse()?, amount.parse()?).await
        })
        .await
}

async fn read_own_writes(client: &Client) -> anyhow::Result<()> {
    let write = var("QTEST_WRITE")?;
    let read = var("QTEST_READ")?;
    let session = client.session();
    for value in 1..=20_i32 {
        session
            .cql(write.as_str())
            .bind((value,))
            .consistency(ConsistencyLevel::One)
            .execute()
            .await?;
        let own = session
            .cql(read.as_str())
            .consistency(ConsistencyLevel::One)
            .with_receipt()
            .execute()
            .await?;
        let bounded = client
            .cql(read.as_str())
            .consistency(ConsistencyLevel::One)
            .max_staleness(Duration::from_secs(1))
            .with_receipt()
            .execute()
            .await?;
        let (stored,): (i32,) = own.one()?;
        let mut fields = vec![stored.to_string()];
        for receipt in own.receipts().iter().chain(bounded.receipts()) {
            for guarantee in receipt.guarantees() {
                fields.push(guarantee.kind().name().to_owned());
            }
        }
        answer(&fields)?;
    }
    Ok(())
}

fn report(page: ChangePage) -> anyhow::Result<()> {
    let mut fields = vec![page.cursor];
    for event in page.events {
        if let ChangeEvent::Change(change) = event {
            let id: i32 = change.partition.key.get("id")?;
            let row = change.partition.rows.first().context("no row")?;
            let balance: i32 = row.cell("balance").context("no balance")?.get()?;
            fields.push(format!("{id}:{balance}"));
        }
    }
    answer(&fields)
}

#[tokio::test]
#[ignore = "manual: scenarios.py runs it"]
async fn run_task() -> anyhow::Result<()> {
    let client = Client::builder()
        .contact_points(var("QUORATE_HOST")?.split(','))
        .build()
        .await?;
    let changes = client
        .changes("bank", "accounts")
        .start(ChangeStart::Oldest)
        .heartbeat_timeout(Duration::from_secs(6));
    match var("QTEST_TASK")?.as_str() {
        "transfer" => Box::pin(transfer_concurrently(&client)).await?,
        "session" => Box::pin(read_own_writes(&client)).await?,
        "follow" => {
            let cursor = Some(var("QTEST_CURSOR")?).filter(|cursor| !cursor.is_empty());
            let mut feed = changes.resume(cursor).open().await?;
            while let Some(page) = feed.try_next().await? {
                report(page)?;
            }
        }
        "join" => {
            let mut member = changes.lease(Duration::from_secs(10)).join("audit").await?;
            while let Some(page) = member.try_next().await? {
                report(page)?;
            }
        }
        task => bail!("unknown task {task}"),
    }
    Ok(())
}
