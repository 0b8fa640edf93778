//! Checks through the Rust driver.

use super::{INSERT, SELECT, set_up};
use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use quorate_client::ConsistencyLevel::{All, One};
use quorate_client::{Client, GuaranteeKind, HostId, Outcome, Query, RequestOptions, SessionToken};
use quorate_tests::{Cluster, Setup, until, with_cluster};
use std::time::Duration;
use uuid::Uuid;

/// Returns options that make a node the coordinator.
async fn through(cluster: &Cluster, number: u8) -> anyhow::Result<RequestOptions> {
    let snapshot = cluster.direct(number)?.snapshot().await?;
    Ok(RequestOptions {
        coordinator: Some(HostId(Uuid::from_slice(&snapshot.host_id)?)),
        ..RequestOptions::default()
    })
}

pub(super) async fn token_after_write(client: &Client) -> anyhow::Result<SessionToken> {
    let session = client.session();
    session.send(Query::new(INSERT).consistency(One)).await?;
    let token = session.token();
    ensure!(!token.as_bytes().is_empty(), "the token is empty");
    Ok(token)
}

/// Runs concurrent requests in one session, and continues it in another client.
pub(super) async fn check_concurrent_session(
    cluster: &mut Cluster,
    client: &Client,
) -> anyhow::Result<()> {
    let insert = client
        .prepare("INSERT INTO shop.items (p, c, v) VALUES (?, 0, ?)")
        .await?;
    let select = client
        .prepare("SELECT v FROM shop.items WHERE p = ?")
        .await?;
    let read = async |session: &Client, key: i32| {
        let response = session
            .send(select.bind((key,)).consistency(One).with_receipt())
            .await?;
        let receipt = response.receipt().context("no receipt")?;
        ensure!(receipt.has(GuaranteeKind::ReadYourWrites), "{receipt}");
        ensure!(response.single::<i32>() == Ok(key), "{key}: {response:?}");
        Ok(())
    };
    let session = client.session();
    let write_and_read = async |key: i32| {
        session
            .send(insert.bind((key, key)).consistency(One))
            .await?;
        read(&session, key).await
    };
    try_join_all((100..200).map(|key| Box::pin(write_and_read(key)))).await?;
    let token = session.token().to_string().parse()?;
    let resumed = cluster.client().await?.resume_session(&token);
    for key in 100..200 {
        read(&resumed, key).await?;
    }
    // Each of the 100 reads advanced the session's counter twice.
    let response = resumed.send(Query::new(SELECT).with_receipt()).await?;
    let json = response.receipt().context("no receipt")?.to_json();
    ensure!(json.contains(r#""sent":200,"received":201"#), "{json}");
    Ok(())
}

/// Reads a view with a prepared statement, which needs the session's entries for the base table too.
pub(super) async fn check_view_in_session(client: &Client) -> anyhow::Result<()> {
    client
        .send("CREATE TABLE shop.users (id int PRIMARY KEY, age int)")
        .await?;
    let view = "CREATE MATERIALIZED VIEW shop.by_age AS SELECT * FROM shop.users \
                WHERE age IS NOT NULL AND id IS NOT NULL PRIMARY KEY (age, id)";
    client.send(view).await?;
    until("the view is built", Duration::from_secs(30), async || {
        for node in &client.cluster().nodes {
            let options = RequestOptions {
                coordinator: Some(node.host_id),
                ..RequestOptions::default()
            };
            client
                .send(Query::new("SELECT id FROM shop.by_age").options(options))
                .await?;
        }
        Ok(())
    })
    .await?;
    let select = client
        .prepare("SELECT id FROM shop.by_age WHERE age = ?")
        .await?;
    let session = client.session();
    let insert = Query::new("INSERT INTO shop.users (id, age) VALUES (1, 36)");
    session.send(insert.consistency(One)).await?;
    let response = session.send(select.bind((36,)).consistency(One)).await?;
    ensure!(response.single::<i32>() == Ok(1), "{response:?}");
    Ok(())
}

/// Expects node 3 to be down.
pub(super) async fn check_unavailable(cluster: &mut Cluster) -> anyhow::Result<()> {
    let client = cluster.client().await?;
    let result = client
        .send(Query::new(INSERT).consistency(All).with_receipt())
        .await;
    let failure = result.err().context("a write at ALL succeeded")?;
    ensure!(failure.outcome() == Outcome::Failed, "{failure:?}");
    ensure!(failure.to_string().contains("Cannot achieve"), "{failure}");

    let bounded = Query::new(SELECT)
        .consistency(One)
        .max_staleness(Duration::from_millis(1))
        .with_receipt();
    let address = cluster.client_address(3)?;
    until(
        "a bounded read names the stopped node",
        Duration::from_secs(30),
        async || {
            let result = client.send(bounded.clone()).await;
            let failure = result.err().context("the bounded read succeeded")?;
            let receipt = failure.receipt().context("no receipt")?;
            let view = client.cluster();
            let node = receipt.lagging_node().and_then(|host| view.node(host));
            ensure!(
                node.is_some_and(|node| node.address == address),
                "{failure}: {receipt}"
            );
            Ok(())
        },
    )
    .await
}

pub(super) async fn check_bad_token(
    client: &Client,
    token: &SessionToken,
    cause: &str,
) -> anyhow::Result<()> {
    let delete = Query::new("DELETE FROM shop.items WHERE p = 1").consistency(One);
    let result = client
        .resume_session(token)
        .send(delete.with_receipt())
        .await;
    let failure = result.err().with_context(|| format!("accepted: {cause}"))?;
    ensure!(failure.to_string().contains(cause), "{cause}: {failure}");
    ensure!(failure.outcome() == Outcome::Failed, "{failure:?}");
    let kept = client.send(Query::new(SELECT).consistency(One)).await?;
    ensure!(kept.rows.len() == 1, "the rejected DELETE was applied");
    Ok(())
}

#[test]
fn write_that_times_out_is_indeterminate_and_takes_effect() -> anyhow::Result<()> {
    let setup = Setup::nodes(3).set("write_timeout_ms=2000");
    with_cluster(setup, async |cluster| {
        let client = set_up(cluster).await?;
        let insert = Query::new(INSERT).options(through(cluster, 1).await?);
        cluster.pause(3)?;
        let result = client.send(insert.consistency(All).with_receipt()).await;
        cluster.resume(3)?;
        let failure = result.err().context("a write at ALL succeeded")?;
        let receipt = failure.receipt().context("no receipt")?;
        ensure!(receipt.summary() == "indeterminate", "{receipt}");
        ensure!(
            receipt.replicas.len() == 3 && receipt.answered < 3,
            "{receipt}"
        );
        until(
            "the write is visible",
            Duration::from_secs(30),
            async || {
                ensure!(
                    client.send(SELECT).await?.single::<i32>()? == 10,
                    "wrong value"
                );
                Ok(())
            },
        )
        .await
    })
}
