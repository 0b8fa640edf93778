//! Changes the credentials of nodes while the cluster runs.

use anyhow::ensure;
use quorate_tests::{CertificateDefect, Cluster, Setup, old_release, with_cluster};
use std::fs;

const OLD: &str = "the old secret of the cluster";
const NEW: &str = "the new secret of the cluster";

/// Restarts a node, and waits until all nodes see each other.
async fn restart(cluster: &mut Cluster, number: u8) -> anyhow::Result<()> {
    cluster.stop(number).await?;
    cluster.start(number)?;
    cluster.wait_until_ready().await
}

async fn restart_with_secrets(
    cluster: &mut Cluster,
    number: u8,
    (secret, alternate): (&str, &str),
) -> anyhow::Result<()> {
    cluster.set(number, &format!("internode_secret={secret}"))?;
    cluster.set(number, &format!("internode_secret_alternate={alternate}"))?;
    restart(cluster, number).await
}

#[test]
#[ignore = "release tier: process"]
fn internode_secret_changes_with_rolling_restarts() -> anyhow::Result<()> {
    let setup = Setup::nodes(3).set(&format!("internode_secret={OLD}"));
    with_cluster(setup, async |cluster| {
        for secrets in [(OLD, NEW), (NEW, OLD), (NEW, "")] {
            for number in 1..=3 {
                restart_with_secrets(cluster, number, secrets).await?;
                let log = cluster.log(number)?;
                ensure!(!log.contains("the same internode_secret"), "{log}");
                ensure!(!log.contains(OLD) && !log.contains(NEW), "{log}");
            }
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: upgrade"]
fn node_with_two_secrets_talks_to_the_previous_release() -> anyhow::Result<()> {
    let setup = Setup::nodes(2)
        .running(old_release("0.5.0")?)
        .set(&format!("internode_secret={OLD}"));
    with_cluster(setup, async |cluster| {
        cluster.install(1, None)?;
        restart_with_secrets(cluster, 1, (OLD, NEW)).await?;
        restart(cluster, 2).await
    })
}

/// The authority changes without restarts. Those of the test force new handshakes between nodes in different steps.
#[test]
#[ignore = "release tier: process"]
fn internode_authority_changes_through_a_bundle_of_both() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2).secured(), async |cluster| {
        let bundle = cluster.security()?.authority();
        let old = fs::read_to_string(&bundle)?;
        let new = fs::read_to_string(cluster.security()?.untrusted_ca_path())?;
        // The test's clients keep trusting the old authority, so their ports get certificates of their own.
        for number in 1..=2 {
            let name = format!("client-port-{number}");
            let security = cluster.security()?;
            security.issue(&name, &cluster.host(number), CertificateDefect::None)?;
            for setting in [
                format!(
                    "client_tls_certificate={}",
                    security.certificate(&name).display()
                ),
                format!("client_tls_key={}", security.key(&name).display()),
            ] {
                cluster.set(number, &setting)?;
            }
            restart(cluster, number).await?;
        }

        fs::write(&bundle, format!("{old}{new}"))?;
        for number in 1..=2 {
            cluster.reissue(number, CertificateDefect::Untrusted)?;
            restart(cluster, number).await?;
        }
        fs::write(&bundle, new)?;
        restart(cluster, 1).await
    })
}
