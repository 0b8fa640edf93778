//! Tests ScyllaDB's Rust driver with TLS and password authentication, with valid and invalid credentials.

use crate::clients::{NATIVE_PORT, check_no_passwords, host, wait_for_native_port};
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use anyhow::{Context, bail, ensure};
use openssl::ssl::{SslContext, SslMethod, SslVerifyMode};
use quorate_tests::{CertificateDefect, Setup, until};
use scylla::client::Compression;
use scylla::client::execution_profile::ExecutionProfile;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Consistency;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// The number of nodes.
const NODES: u8 = 3;
/// The number of rows that are written and read.
const ROWS: i32 = 30;
/// Timeout for a node to load a new certificate.
const WITHIN: Duration = Duration::from_secs(20);

/// Returns a TLS configuration that trusts `authority`. The driver verifies each node's address.
fn tls_config_trusting(authority: &Path) -> anyhow::Result<SslContext> {
    let mut context = SslContext::builder(SslMethod::tls_client())?;
    context.set_ca_file(authority)?;
    context.set_verify(SslVerifyMode::PEER);
    Ok(context.build())
}

/// Opens a session with one contact point.
async fn session(
    host: &str,
    authority: Option<&Path>,
    password: Option<&str>,
) -> anyhow::Result<Session> {
    let profile = ExecutionProfile::builder()
        .consistency(Consistency::Quorum)
        .build();
    let mut builder = SessionBuilder::new()
        .known_node(format!("{host}:{NATIVE_PORT}"))
        .default_execution_profile_handle(profile.into_handle())
        .compression(Some(Compression::Lz4));
    if let Some(authority) = authority {
        builder = builder.tls_context(Some(tls_config_trusting(authority)?));
    }
    if let Some(password) = password {
        builder = builder.user(ROLE, password);
    }
    Ok(builder.build().await?)
}

/// Writes and reads through each of the nodes.
async fn work(session: &Session) -> anyhow::Result<()> {
    for statement in [
        "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3}",
        "CREATE TABLE shop.notes (k int PRIMARY KEY, note text)",
    ] {
        session.query_unpaged(statement, ()).await?;
    }
    let insert = "INSERT INTO shop.notes (k, note) VALUES (?, ?)";
    let insert = session.prepare(insert).await?;
    let select = "SELECT note FROM shop.notes WHERE k = ?";
    let select = session.prepare(select).await?;
    let mut through = BTreeSet::new();
    for key in 0..ROWS {
        let wanted = format!("note {key}");
        session.execute_unpaged(&insert, (key, &wanted)).await?;
        let result = session.execute_unpaged(&select, (key,)).await?;
        through.insert(result.request_coordinator().node().address);
        let (note,) = result.into_rows_result()?.single_row::<(String,)>()?;
        ensure!(note == wanted, "key {key} has {note:?}");
    }
    ensure!(through.len() == usize::from(NODES), "only {through:?}");
    Ok(())
}

/// Returns the driver's full error for a connection that must fail.
async fn refusal(
    host: &str,
    authority: Option<&Path>,
    password: Option<&str>,
) -> anyhow::Result<String> {
    match session(host, authority, password).await {
        Ok(_) => bail!("it got in"),
        Err(error) => Ok(format!("{error:?}")),
    }
}

#[test]
fn scylla_driver_connects_with_tls_and_password() -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(NODES).secured(), async |cluster| {
        wait_for_native_port(cluster, NODES).await?;
        let host = host(cluster, 1)?;
        let security = cluster.security()?;
        let (authority, untrusted) = (security.authority(), security.untrusted_ca_path());
        let (authority, untrusted) = (Some(&*authority), Some(&*untrusted));
        let password = Some(PASSWORD);

        let good = session(&host, authority, password).await?;
        let known = good.get_cluster_state().get_nodes_info().len();
        ensure!(known == usize::from(NODES), "the driver knows {known}");
        work(&good).await?;

        let mut errors = String::new();
        for (authority, password, why) in [
            (authority, Some("wrong"), "are incorrect"),
            (authority, None, "Authentication"),
            (untrusted, password, "certificate verify failed"),
            (None, password, "TLS is required on this port"),
        ] {
            let refused = refusal(&host, authority, password).await.context(why)?;
            ensure!(refused.contains(why), "{why}: {refused}");
            errors.push_str(&refused);
        }
        cluster.reissue(1, CertificateDefect::Misnamed)?;
        until("the certificate is noticed", WITHIN, async || {
            let refused = refusal(&host, authority, password).await?;
            ensure!(refused.contains("certificate verify failed"), "{refused}");
            Ok(())
        })
        .await?;
        check_no_passwords(cluster, NODES, &errors)
    })
}
