//! Tests the minimum TLS version and the revocation lists on every port, with OpenSSL as the client.

use crate::encryption::logged;
use anyhow::ensure;
use openssl::ssl::{SslConnector, SslFiletype, SslMethod, SslStream, SslVersion};
use quorate_client::Access;
use quorate_harness::{CLIENT_PORT, HTTP_PORT, INTERNODE_PORT, NATIVE_PORT};
use quorate_tests::{
    CertificateDefect, Cluster, Direct, SUPERUSER, SUPERUSER_PASSWORD, Setup, fails_with, until,
    with_cluster,
};
use std::fs;
use std::io::Read;
use std::net::TcpStream;
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(30);
const CLIENT_PORTS: [(&str, u16); 3] = [
    ("client_port", CLIENT_PORT),
    ("native_port", NATIVE_PORT),
    ("http_port", HTTP_PORT),
];
const CLOSED: [&str; 2] = ["closing a connection", "has been revoked"];

/// Performs a handshake with node 1, with the certificate `client` and at most the version `newest`.
fn shake_hands(
    cluster: &Cluster,
    port: u16,
    newest: SslVersion,
) -> anyhow::Result<SslStream<TcpStream>> {
    let security = cluster.security()?;
    let mut builder = SslConnector::builder(SslMethod::tls())?;
    builder.set_ca_file(security.authority())?;
    builder.set_certificate_chain_file(security.certificate("client"))?;
    builder.set_private_key_file(security.key("client"), SslFiletype::PEM)?;
    builder.set_max_proto_version(Some(newest))?;
    let host = cluster.host(1);
    let socket = TcpStream::connect((host.as_str(), port))?;
    socket.set_read_timeout(Some(Duration::from_secs(5)))?;
    Ok(builder.build().connect(&host, socket)?)
}

/// Returns a gRPC client of node 1 that presents the certificate `name`.
fn presenting(cluster: &Cluster, name: &str) -> anyhow::Result<Direct> {
    let security = cluster.security()?;
    let certificate = fs::read(security.certificate(name))?;
    let key = fs::read(security.key(name))?;
    let access = Access::default().tls(security.tls()?.identity(certificate, key));
    Direct::new(
        &cluster.client_address(1)?,
        access.credentials(SUPERUSER, SUPERUSER_PASSWORD)?,
    )
}

#[test]
fn every_port_rejects_a_version_below_the_minimum() -> anyhow::Result<()> {
    let setup = Setup::nodes(2)
        .secured()
        .set("client_tls_version_min=TLSv1.3")
        .set("internode_tls_version_min=TLSv1.3");
    with_cluster(setup, async |cluster| {
        let internode = ("internode_port", INTERNODE_PORT);
        for (name, port) in CLIENT_PORTS.into_iter().chain([internode]) {
            let connection = shake_hands(cluster, port, SslVersion::TLS1_3)?;
            ensure!(connection.ssl().version_str() == "TLSv1.3");
            let refused = shake_hands(cluster, port, SslVersion::TLS1_2).map(drop);
            fails_with(refused, "protocol version")?;
            logged(cluster, 1, &[name, "older than this port allows"]).await?;
        }
        Ok(())
    })
}

#[test]
fn revoked_client_loses_its_open_connection_and_every_port() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |cluster| {
        let security = cluster.security()?;
        security.issue("other", "other.example", CertificateDefect::None)?;
        let settings = [
            format!("client_tls_authority={}", security.authority().display()),
            format!(
                "client_tls_revocation_list={}",
                security.revoke(&[])?.display()
            ),
        ];
        cluster.stop(1).await?;
        for setting in &settings {
            cluster.set(1, setting)?;
        }
        cluster.start(1)?;
        let revoked = presenting(cluster, "client")?;
        let other = presenting(cluster, "other")?;
        until("the clients get in", WITHIN, async || {
            revoked.status().await?;
            other.status().await
        })
        .await?;
        for (_, port) in CLIENT_PORTS {
            until("the port accepts TLS 1.2", WITHIN, async || {
                shake_hands(cluster, port, SslVersion::TLS1_2).map(drop)
            })
            .await?;
        }

        let list = cluster.security()?.revoke(&["client"])?;
        until("the open connection is closed", WITHIN, async || {
            ensure!(revoked.status().await.is_err(), "it is still served");
            Ok(())
        })
        .await?;
        logged(cluster, 1, &CLOSED).await?;
        other.status().await?;

        let is_refused = |port| {
            // In TLS 1.3, the client's handshake ends before the server has seen its certificate.
            let answer = shake_hands(cluster, port, SslVersion::TLS1_3)
                .and_then(|mut connection| Ok(connection.read(&mut [0])?));
            fails_with(answer, "certificate revoked")
        };
        for (name, port) in CLIENT_PORTS {
            until("the port rejects it", WITHIN, async || is_refused(port)).await?;
            logged(cluster, 1, &[name, "has been revoked"]).await?;
        }

        // An empty file does not lift the revocation.
        fs::write(list, "")?;
        logged(cluster, 1, &["failed to reload", "revocation list"]).await?;
        is_refused(CLIENT_PORT)?;
        other.status().await.map(drop)
    })
}

#[test]
fn revoked_node_is_cut_off_until_it_has_a_new_certificate() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2).secured(), async |cluster| {
        // Only node 1 has the list, as if a thief ran node 2.
        let list = cluster.security()?.revoke(&[])?;
        cluster.stop(1).await?;
        let setting = format!("internode_tls_revocation_list={}", list.display());
        cluster.set(1, &setting)?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;

        cluster.security()?.revoke(&[cluster.host(2).as_str()])?;
        logged(cluster, 1, &CLOSED).await?;
        logged(
            cluster,
            1,
            &["failed to connect to a peer", "has been revoked"],
        )
        .await?;
        logged(cluster, 1, &["rejected a connection", "has been revoked"]).await?;
        let address = cluster.internode_address(2)?;
        until("node 2 is marked down", 2 * WITHIN, async || {
            let status = cluster.direct(1)?.status().await?;
            let other = status.nodes.iter().find(|node| node.address == address);
            ensure!(other.is_some_and(|node| !node.up), "{status:?}");
            Ok(())
        })
        .await?;

        cluster.reissue(2, CertificateDefect::None)?;
        cluster.wait_until_ready().await
    })
}
