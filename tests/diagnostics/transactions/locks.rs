//! A lock that cannot be released, as the virtual table, the metrics, the doctor and the slow-query log show it.

use super::{open_bank, transfer};
use anyhow::{Context, bail, ensure};
use quorate_client::ConsistencyLevel::Quorum;
use quorate_client::{Access, Client, Token};
use quorate_frame::{ErrorDetail, Response};
use quorate_tests::native::{self, Native};
use quorate_tests::proto::Consistency;
use quorate_tests::proto::value::Kind;
use quorate_tests::{
    Cluster, Direct, SUPERUSER, SUPERUSER_PASSWORD, Setup, fails_with, until, with_cluster,
};
use serde_json::{Value, json};
use std::time::Duration;

const WITHIN: Duration = Duration::from_mins(1);

/// Returns the rows of a table of `system_views` as JSON.
async fn rows(node: &Direct, table: &str) -> anyhow::Result<Vec<Value>> {
    let select = format!("SELECT JSON * FROM system_views.{table}");
    let values = node.read_all_pages(&select, Consistency::One, 100).await?;
    let parse = |value: quorate_tests::proto::Value| match value.kind {
        Some(Kind::Text(text)) => Ok(serde_json::from_str(&text)?),
        other => bail!("expected text, got {other:?}"),
    };
    values.into_iter().flatten().map(parse).collect()
}

/// Returns an account on node 1, and one on node 2 that has a higher token and so becomes the primary.
fn choose_accounts(cluster: &Cluster, client: &Client) -> anyhow::Result<(i32, i32)> {
    let view = client.cluster();
    let token = |id: &i32| Token::of_key(&id.to_be_bytes());
    let accounts_of = |number| {
        let address = cluster.client_address(number)?;
        let is_there = |id: &i32| {
            view.replicas("bank", token(id))
                .any(|node| node.address == address)
        };
        anyhow::Ok((0..1_000).filter(is_there).collect::<Vec<_>>())
    };
    let payer = accounts_of(1)?.into_iter().min_by_key(token);
    let payee = accounts_of(2)?.into_iter().max_by_key(token);
    payer
        .zip(payee)
        .filter(|(payer, payee)| token(payer) < token(payee))
        .context("no suitable accounts")
}

#[test]
fn lock_whose_primary_is_unreachable_is_reported_until_it_is_recovered() -> anyhow::Result<()> {
    let setup = Setup::nodes(2).with_roles().set("write_timeout_ms=4000");
    with_cluster(setup, async |cluster| {
        let client = open_bank(cluster, 1).await?;
        let (payer, payee) = choose_accounts(cluster, &client)?;
        for cql in [
            "CREATE ROLE watcher WITH LOGIN = true AND PASSWORD = 'watching'",
            "GRANT SELECT ON system_views.transaction_locks TO watcher",
        ] {
            client.send(cql).await?;
        }
        cluster.wait_until_ready().await?;
        let root = cluster.direct(1)?;
        let access = Access::default().credentials("watcher", "watching")?;
        let watcher = Direct::new(&cluster.client_address(1)?, access)?;
        let mut connection =
            Native::log_in(&cluster.host(1), SUPERUSER, SUPERUSER_PASSWORD).await?;

        cluster.pause(2)?;
        let request = native::statement(&transfer(payer, payee, "31337"), Quorum, &[]);
        let frame = connection.exchange(&request).await?;
        // Version 4 has no CASWriteUnknown, so the ticket is in the message of a timeout.
        let Response::Error(error) = &frame.response else {
            bail!("the transfer succeeded without its primary: {frame:?}");
        };
        ensure!(
            matches!(&error.detail, ErrorDetail::WriteTimeout { write_type, .. } if write_type == "CAS")
                && error.message.contains("SETTLE 0x"),
            "{error:?}"
        );

        let (key, primary_key) = (format!("id = {payer}"), format!("id = {payee}"));
        for (viewer, key, primary_key) in [
            (&root, Some(&key), Some(&primary_key)),
            (&watcher, None, None),
        ] {
            let expected = json!({
                "keyspace_name": "bank", "table_name": "accounts", "partition_key": key, "mode": "write",
                "coordinator": cluster.internode_address(1)?, "primary_table": "accounts", "primary_key": primary_key,
            });
            crate::audit::expect(&rows(viewer, "transaction_locks").await?, 1, &expected)?;
        }
        check_slow_query(&root).await?;
        check_lock_wait(&root, payer).await?;
        until("the doctor reports the lock", WITHIN, async || {
            ensure!(
                cluster
                    .metric(1, "quorate_transaction_lock_oldest_seconds")
                    .await?
                    > 10.0
            );
            let findings = cluster.admin(1, &["doctor"]).await;
            let primary = format!("at its primary, the partition {primary_key} of bank.accounts");
            fails_with(findings, &primary)
        })
        .await?;
        ensure!(cluster.metric(1, "quorate_transaction_locks").await? >= 1.0);

        cluster.resume(2)?;
        until("the lock is recovered", WITHIN, async || {
            let locks = rows(&root, "transaction_locks").await?;
            ensure!(locks.is_empty(), "{locks:?}");
            ensure!(cluster.metric(1, "quorate_transaction_locks").await? < 1.0);
            ensure!(
                cluster
                    .metric(1, "quorate_transaction_recoveries_total")
                    .await?
                    >= 1.0
            );
            Ok(())
        })
        .await
    })
}

async fn check_lock_wait(node: &Direct, locked: i32) -> anyhow::Result<()> {
    let delete = format!("DELETE FROM bank.accounts WHERE id = {locked}");
    let deleted = node.execute(&delete, Vec::new(), Consistency::Quorum).await;
    fails_with(deleted, "a transaction has locked")?;
    let queries = rows(node, "slow_queries").await?;
    let has_waited = |query: &Value| {
        query["statement"].to_string().contains("DELETE")
            && query["steps"].to_string().contains("lock wait")
    };
    ensure!(queries.iter().any(has_waited), "{queries:?}");
    Ok(())
}

async fn check_slow_query(node: &Direct) -> anyhow::Result<()> {
    let queries = rows(node, "slow_queries").await?;
    let is_transfer = |query: &&Value| {
        query["statement"]
            .as_str()
            .is_some_and(|text| text.starts_with("BEGIN TRANSACTION"))
    };
    let query = queries
        .iter()
        .find(is_transfer)
        .with_context(|| format!("{queries:?}"))?;
    ensure!(
        query["table_name"] == "accounts" && query["outcome"] == "CASWriteUnknown",
        "{query}"
    );
    ensure!(!query["statement"].to_string().contains("31337"), "{query}");
    Ok(())
}
