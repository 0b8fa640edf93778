//! Tests authentication on the internode port.

use anyhow::ensure;
use quorate_internode::{
    CallError, Destination, MessageHeader, PeerReply, PeerRequest, Peers, PeersConfig, Secret,
};
use quorate_net::{Identity, TlsFiles, TlsPolicy};
use quorate_tests::{CertificateDefect, Cluster, Setup, with_cluster};
use quorate_types::{ClusterId, Epoch, HostId, WriteTimestamp};
use std::time::Duration;
use uuid::Uuid;

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// Requests the metadata snapshot, as a joining node would. It contains all password hashes.
///
/// The inner error is a rejection. A timeout or a lost connection is an outer error.
async fn request_metadata_snapshot(
    cluster: &Cluster,
    secret: Option<&str>,
    identity: Option<Identity>,
) -> anyhow::Result<Result<PeerReply, CallError>> {
    let peers = Peers::new(PeersConfig {
        me: HostId(Uuid::new_v4()),
        address: "127.0.0.1:7000".parse()?,
        cluster_name: "quorate".to_owned(),
        connect_timeout: Duration::from_secs(5),
        queue_count_max: 10,
        queue_bytes_max: 1 << 20,
        secret: secret.map(Secret::new),
        identity,
    });
    let to = Destination {
        address: cluster.internode_address(1)?.parse()?,
        host: None,
        cluster: ClusterId::NONE,
    };
    let header = MessageHeader {
        history: 0,
        epoch: Epoch::NONE,
        clock: WriteTimestamp::saturating(0),
        service_level: None,
    };
    let mut suspicions = peers.suspicions();
    let timeout = Duration::from_secs(10);
    let asked = peers.call(&to, header, timeout, PeerRequest::MetadataSnapshot);
    let answer = asked.await.map(|answer| answer.reply);
    if let Err(error) = &answer {
        ensure!(*error != CallError::TimedOut, "{error}");
        // The channel closes when the stream has ended. Only a rejection raises no suspicion.
        drop(peers);
        ensure!(suspicions.recv().await.is_none(), "not rejected: {error}");
    }
    Ok(answer)
}

#[test]
fn internode_requests_require_the_shared_secret() -> anyhow::Result<()> {
    let setup = Setup::nodes(3)
        .with_roles()
        .set(&format!("internode_secret={SECRET}"));
    with_cluster(setup, async |cluster| {
        for secret in [None, Some("fedcba9876543210")] {
            let answer = request_metadata_snapshot(cluster, secret, None).await?;
            ensure!(answer.is_err(), "{secret:?}: {answer:?}");
        }
        let answer = request_metadata_snapshot(cluster, Some(SECRET), None).await?;
        ensure!(
            matches!(answer, Ok(PeerReply::MetadataSnapshot(Some(_)))),
            "{answer:?}"
        );
        // The secret appears neither in the settings table nor in the log.
        let node = cluster.direct(1)?;
        let settings = node.read_all_pages(
            "SELECT * FROM system_views.settings",
            quorate_client::proto::Consistency::One,
            1_000,
        );
        let shown = format!("{:?} {}", settings.await?, cluster.log(1)?);
        ensure!(shown.contains("internode_secret") && !shown.contains(SECRET));
        Ok(())
    })
}

#[test]
fn client_certificate_is_rejected_on_the_internode_port() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |cluster| {
        let security = cluster.security()?;
        let identity = |name: &str| {
            let files = TlsFiles {
                certificate: security.certificate(name),
                key: security.key(name),
                authority: Some(security.authority()),
                policy: TlsPolicy::default(),
            };
            Identity::load(files, &["h2"])
        };
        security.issue("reader", "127.0.0.1", CertificateDefect::ForClients)?;
        security.issue("node", "127.0.0.1", CertificateDefect::None)?;
        // All three are from the trusted CA: a client-only certificate, one for another host, and a node's.
        for name in ["reader", "client"] {
            let answer = request_metadata_snapshot(cluster, None, Some(identity(name)?)).await?;
            ensure!(answer.is_err(), "{name}: {answer:?}");
        }
        let node = identity("node")?;
        let answer = request_metadata_snapshot(cluster, None, Some(node.clone())).await?;
        ensure!(answer.is_ok(), "{answer:?}");
        // If the CA also signs other servers, `internode_tls_name` identifies the certificates of nodes.
        cluster.stop(1).await?;
        cluster.set(1, "internode_tls_name=nodes.example")?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let answer = request_metadata_snapshot(cluster, None, Some(node)).await?;
        ensure!(answer.is_err(), "{answer:?}");
        Ok(())
    })
}
