//! Client certificates as identities.

use super::{QUERY, WITHIN, administer, expect_audited, expect_logged, over_grpc, roles_in_shell};
use crate::clients::{NATIVE_PORT, host, pass_credentials, run_client, wait_for_native_port};
use crate::native_python;
use crate::ordinary_role::{ROLE, with_ordinary_role};
use anyhow::ensure;
use openssl::ssl::{SslConnector, SslFiletype, SslMethod, SslStream};
use quorate_client::{Access, Client};
use quorate_tests::native::{ERROR, query, startup};
use quorate_tests::proto::Consistency;
use quorate_tests::{
    CertificateDefect, Cluster, Direct, SUPERUSER, Setup, fails_with, fails_with_any, until,
};
use std::io::{Read, Write};
use std::net::TcpStream;

/// The size of a frame's header in version 4 of the native protocol. Its last four bytes are the length of the body.
const HEADER_BYTES: usize = 9;

/// Returns the access of a client that has only the certificate in the files `name`.
fn certified(cluster: &Cluster, name: &str) -> anyhow::Result<Access> {
    let security = cluster.security()?;
    let certificate = std::fs::read(security.certificate(name))?;
    let key = std::fs::read(security.key(name))?;
    Ok(Access::default().tls(security.tls()?.identity(certificate, key)))
}

/// Restarts the node so that it accepts certificates as logins, with further `settings`.
async fn accept_certificates(cluster: &mut Cluster, settings: &[String]) -> anyhow::Result<()> {
    let authority = cluster.security()?.authority();
    cluster.stop(1).await?;
    cluster.set(1, &format!("client_tls_authority={}", authority.display()))?;
    cluster.set(1, "certificate_logins=true")?;
    cluster.set(1, "client_certificate_required=false")?;
    for setting in settings {
        cluster.set(1, setting)?;
    }
    cluster.start(1)?;
    cluster.wait_until_ready().await?;
    wait_for_native_port(cluster, 1).await
}

/// A connection of the native protocol that has logged in with the certificate `client`.
struct CertifiedNative(SslStream<TcpStream>);

impl CertifiedNative {
    fn open(cluster: &Cluster) -> anyhow::Result<Self> {
        let security = cluster.security()?;
        let mut builder = SslConnector::builder(SslMethod::tls())?;
        builder.set_ca_file(security.authority())?;
        builder.set_certificate_chain_file(security.certificate("client"))?;
        builder.set_private_key_file(security.key("client"), SslFiletype::PEM)?;
        let host = cluster.host(1);
        let socket = TcpStream::connect((host.as_str(), NATIVE_PORT))?;
        socket.set_read_timeout(Some(WITHIN))?;
        let mut connection = Self(builder.build().connect(&host, socket)?);
        connection.ask(&startup(&[]))?;
        Ok(connection)
    }

    /// Sends a frame, and fails if the answer is an error.
    fn ask(&mut self, frame: &[u8]) -> anyhow::Result<()> {
        self.0.write_all(frame)?;
        let mut header = [0; HEADER_BYTES];
        self.0.read_exact(&mut header)?;
        let [_, _, _, _, opcode, length @ ..] = header;
        let mut body = vec![0; usize::try_from(u32::from_be_bytes(length))?];
        self.0.read_exact(&mut body)?;
        ensure!(opcode != ERROR, "{}", String::from_utf8_lossy(&body));
        Ok(())
    }
}

#[test]
fn certificate_login_counts_for_its_role_and_is_audited() -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(1).secured(), async |cluster| {
        for statement in [
            // The case of a DNS name does not matter.
            format!("ADD IDENTITY 'Client.Example' TO ROLE '{ROLE}'"),
            "CREATE SERVICE LEVEL team WITH max_connections = 1".to_owned(),
            format!("ATTACH SERVICE LEVEL team TO {ROLE}"),
        ] {
            administer(cluster, &statement).await?;
        }
        let settings = ["audit_log=audit".to_owned(), format!("audit_roles={ROLE}")];
        accept_certificates(cluster, &settings).await?;

        let mut first = CertifiedNative::open(cluster)?;
        first.ask(&query(1, QUERY))?;
        expect_audited(cluster, "login").await?;
        expect_audited(cluster, "data").await?;

        let cause = "max_connections = 1";
        fails_with(CertifiedNative::open(cluster).map(drop), cause)?;
        let access = certified(cluster, "client")?;
        fails_with(over_grpc(cluster, 1, &access, QUERY).await, cause)?;
        drop(first);
        until("the closed connection is not counted", WITHIN, async || {
            over_grpc(cluster, 1, &access, QUERY).await
        })
        .await
    })
}

#[test]
fn revocation_ends_the_open_connections_of_a_certificate_login() -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(1).secured(), async |cluster| {
        let add = format!("ADD IDENTITY 'client.example' TO ROLE '{ROLE}'");
        administer(cluster, &add).await?;
        let list = cluster.security()?.revoke(&[])?;
        let setting = format!("client_tls_revocation_list={}", list.display());
        accept_certificates(cluster, &[setting]).await?;
        let mut native = CertifiedNative::open(cluster)?;
        native.ask(&query(1, QUERY))?;
        let grpc = Direct::new(&cluster.client_address(1)?, certified(cluster, "client")?)?;
        grpc.execute(QUERY, Vec::new(), Consistency::One).await?;

        cluster.security()?.revoke(&["client"])?;
        until("both connections are closed", WITHIN, async || {
            let answer = native.ask(&query(1, QUERY));
            ensure!(answer.is_err(), "the native connection is still served");
            let answer = grpc.execute(QUERY, Vec::new(), Consistency::One).await;
            ensure!(answer.is_err(), "the gRPC connection is still served");
            Ok(())
        })
        .await?;
        expect_logged(cluster, "the peer's certificate has been revoked").await?;
        // A client with a password and without a certificate is not affected.
        administer(cluster, "DROP IDENTITY 'client.example'").await
    })
}

#[test]
fn certificate_logs_in_until_its_identity_is_dropped() -> anyhow::Result<()> {
    let mut script = native_python::program("identity.py")?;
    with_ordinary_role(Setup::nodes(1).secured(), async |cluster| {
        accept_certificates(cluster, &[]).await?;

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
            format!("--tls-ca={}", security.authority().display()),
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
