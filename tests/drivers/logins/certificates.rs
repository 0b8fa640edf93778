//! Client certificates as identities.

use super::{QUERY, administer, expect_logged, over_grpc, roles_in_shell};
use crate::clients::{host, pass_credentials, run_client, wait_for_native_port};
use crate::native_python;
use crate::ordinary_role::{ROLE, with_ordinary_role};
use anyhow::ensure;
use quorate_client::{Access, Client};
use quorate_tests::{CertificateDefect, Cluster, SUPERUSER, Setup, fails_with, fails_with_any};

/// Returns the access of a client that has only the certificate in the files `name`.
fn certified(cluster: &Cluster, name: &str) -> anyhow::Result<Access> {
    let security = cluster.security()?;
    let certificate = std::fs::read(security.certificate(name))?;
    let key = std::fs::read(security.key(name))?;
    Ok(Access::default().tls(security.tls()?.identity(certificate, key)))
}

#[test]
fn certificate_logs_in_until_its_identity_is_dropped() -> anyhow::Result<()> {
    let mut script = native_python::program("identity.py")?;
    with_ordinary_role(Setup::nodes(1).secured(), async |cluster| {
        let authority = cluster.security()?.authority();
        cluster.stop(1).await?;
        cluster.set(1, &format!("client_tls_authority={}", authority.display()))?;
        cluster.set(1, "certificate_logins=true")?;
        cluster.set(1, "client_certificate_required=false")?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        wait_for_native_port(cluster, 1).await?;

        let access = certified(cluster, "client")?;
        fails_with(over_grpc(cluster, 1, &access, QUERY).await, "must log in")?;
        expect_logged(cluster, "has no identity of a role").await?;
        let add = format!("ADD IDENTITY 'client.example' TO ROLE '{ROLE}'");
        administer(cluster, &add).await?;
        let client = Client::builder()
            .contact_points([cluster.client_address(1)?])
            .access(access.clone())
            .build()
            .await?;
        client.execute(QUERY, ()).await?;
        // The login has only the permissions of its role.
        let secret = "SELECT role FROM system_auth.roles";
        fails_with(client.execute(secret, ()).await, "no SELECT permission")?;

        let security = cluster.security()?;
        let options = [
            format!("--tls-ca={}", authority.display()),
            format!(
                "--tls-certificate={}",
                security.certificate("client").display()
            ),
            format!("--tls-key={}", security.key("client").display()),
        ];
        let roles = roles_in_shell(cluster, &options).await?;
        ensure!(
            roles.contains(ROLE) && !roles.contains(SUPERUSER),
            "{roles}"
        );

        // The right name is worth nothing without the CA's signature.
        security.issue("forged", "client.example", CertificateDefect::Untrusted)?;
        let forged = over_grpc(cluster, 1, &certified(cluster, "forged")?, QUERY).await;
        ensure!(forged.is_err(), "a certificate of another CA has logged in");

        pass_credentials(&mut script, cluster)?;
        script.arg(host(cluster, 1)?);
        run_client(cluster, script).await?;

        administer(cluster, "DROP IDENTITY 'client.example'").await?;
        fails_with(over_grpc(cluster, 1, &access, QUERY).await, "must log in")?;
        // The driver's open session is refused, and so is any new one.
        fails_with_any(
            client.execute(QUERY, ()).await,
            &["has been dropped", "must log in"],
        )
    })
}
