//! Tests receipts, staleness bounds and session tokens through each client interface.

mod driver;
mod grpc;
mod native;
mod shell;

use crate::KEYSPACE;
use quorate_client::{Client, SessionToken};
use quorate_tests::{Cluster, Setup, with_cluster};

const INSERT: &str = "INSERT INTO shop.items (p, c, v) VALUES (1, 1, 10)";
const SELECT: &str = "SELECT v FROM shop.items WHERE p = 1 AND c = 1";

/// The error code of an invalid request.
const INVALID: u32 = 0x2200;

async fn set_up(cluster: &mut Cluster) -> anyhow::Result<Client> {
    let client = cluster.client().await?;
    client.send(KEYSPACE).await?;
    client
        .send("CREATE TABLE shop.items (p int, c int, v int, PRIMARY KEY (p, c))")
        .await?;
    cluster.wait_until_ready().await?;
    Ok(client)
}

#[test]
fn every_interface_returns_guarantees_and_receipts_of_errors() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = set_up(cluster).await?;
        grpc::check_session_and_bound(cluster).await?;
        native::check_session_and_bound(cluster).await?;
        native::check_json_matches_driver(cluster, &client).await?;
        driver::check_concurrent_session(cluster, &client).await?;
        driver::check_view_in_session(&client).await?;
        shell::check_session_and_bound(cluster).await?;

        cluster.stop(3).await?;
        cluster.wait_until_ready().await?;
        grpc::check_unavailable(cluster).await?;
        native::check_unavailable(cluster).await?;
        driver::check_unavailable(cluster).await?;
        shell::check_unavailable(cluster).await
    })
}

#[test]
fn every_interface_rejects_bad_tokens_and_impossible_bounds() -> anyhow::Result<()> {
    let mut foreign = SessionToken::from_bytes(&[]);
    with_cluster(Setup::nodes(1), async |cluster| {
        foreign = driver::token_after_write(&set_up(cluster).await?).await?;
        Ok(())
    })?;
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = set_up(cluster).await?;
        let own = driver::token_after_write(&client).await?;
        let (truncated, _) = own.as_bytes().split_at(own.as_bytes().len() - 1);
        for (token, cause) in [
            (foreign, "another cluster"),
            (SessionToken::from_bytes(b"not a token"), "malformed"),
            (SessionToken::from_bytes(truncated), "malformed"),
            (SessionToken::from_bytes(&vec![1; 40_000]), "40000 bytes"),
        ] {
            grpc::check_bad_token(cluster, &token, cause).await?;
            native::check_bad_token(cluster, &token, cause).await?;
            driver::check_bad_token(&client, &token, cause).await?;
            shell::check_bad_token(cluster, &token, cause).await?;
        }
        grpc::check_bad_bounds(cluster).await?;
        native::check_bad_bounds(cluster).await
    })
}
