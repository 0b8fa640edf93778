//! Tests the gRPC clients of a secured cluster: the Rust driver, the shell and `quorate admin`. Each connects
//! with valid certificates and password, and otherwise receives a clear error.

use crate::clients::{NATIVE_PORT, host};
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use anyhow::{Context, ensure};
use quorate_client::{Access, Client, ClientError, RequestError, Tls};
use quorate_harness::HTTP_PORT;
use quorate_tests::{
    CertificateDefect, Cluster, SUPERUSER, SUPERUSER_PASSWORD, Setup, program, until, with_cluster,
};
use std::process::Output;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Timeout for a change to take effect.
const WITHIN: Duration = Duration::from_secs(20);

async fn connect(cluster: &Cluster, access: Access) -> Result<Client, ClientError> {
    let address = cluster.client_address(1).unwrap_or_default();
    let builder = Client::builder().contact_points([address]);
    builder.access(access).build().await
}

/// Returns the driver's error for a connection that must fail.
async fn refusal(cluster: &Cluster, access: Access) -> anyhow::Result<String> {
    match connect(cluster, access).await {
        Ok(_) => anyhow::bail!("it got in"),
        Err(error) => Ok(error.to_string()),
    }
}

/// Waits until the superuser can log in, which is possible shortly after the cluster is created.
async fn ready(cluster: &Cluster) -> anyhow::Result<()> {
    let access = cluster.security()?.access()?;
    until("the superuser can log in", WITHIN, async || {
        Ok(connect(cluster, access.clone()).await.map(drop)?)
    })
    .await
}

#[test]
fn the_rust_driver_needs_tls_and_a_password() -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(3).secured(), async |cluster| {
        ready(cluster).await?;
        let security = cluster.security()?;
        let access = Access::default().tls(security.tls()?);
        let good = connect(cluster, access.credentials(ROLE, PASSWORD)?).await?;
        good.execute("SELECT cluster_name FROM system.local", ())
            .await?;

        for (name, password) in [(ROLE, "wrong"), ("nobody", "wrong")] {
            let access = Access::default().tls(security.tls()?);
            let refused = connect(cluster, access.credentials(name, password)?).await;
            ensure!(
                matches!(
                    refused,
                    Err(ClientError::Request(RequestError::Authentication(_)))
                ),
                "{refused:?}"
            );
        }
        let anonymous = refusal(cluster, Access::default().tls(security.tls()?)).await?;
        ensure!(anonymous.contains("log in"), "{anonymous}");

        let strange = Tls::new(std::fs::read(security.untrusted_ca_path())?);
        let strange = refusal(cluster, Access::default().tls(strange)).await?;
        ensure!(strange.contains("UnknownIssuer"), "{strange}");
        let plain = refusal(cluster, Access::default()).await?;
        ensure!(plain.contains("TLS is required on this port"), "{plain}");

        for (flaw, output_text) in [
            (CertificateDefect::Expired, "expired"),
            (CertificateDefect::Misnamed, "not valid for name"),
            (CertificateDefect::Untrusted, "UnknownIssuer"),
        ] {
            cluster.reissue(1, flaw)?;
            until("the certificate is noticed", WITHIN, async || {
                let access = cluster.security()?.access()?;
                let refused = refusal(cluster, access).await?;
                ensure!(refused.contains(output_text), "{refused}");
                Ok(())
            })
            .await?;
            // Existing connections keep working.
            good.execute("SELECT cluster_name FROM system.local", ())
                .await?;
        }
        Ok(())
    })
}

#[test]
fn client_certificate_is_required_when_configured() -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(1).secured(), async |cluster| {
        ready(cluster).await?;
        let authority = cluster.security()?.authority();
        cluster.stop(1).await?;
        cluster.set(1, &format!("client_tls_authority={}", authority.display()))?;
        cluster.start(1)?;
        let security = cluster.security()?;
        let shown = |name: &str| -> anyhow::Result<Access> {
            let certificate = std::fs::read(security.certificate(name))?;
            let tls = security
                .tls()?
                .identity(certificate, std::fs::read(security.key(name))?);
            Ok(Access::default().tls(tls).credentials(ROLE, PASSWORD)?)
        };
        until("the client gets in", WITHIN, async || {
            Ok(connect(cluster, shown("client")?).await.map(drop)?)
        })
        .await?;
        let without = refusal(cluster, security.access()?).await?;
        // The error is the node's TLS alert, or the driver's hint if the connection closed first.
        let is_clear = ["CertificateRequired", "a client certificate"];
        ensure!(
            is_clear.iter().any(|words| without.contains(words)),
            "{without}"
        );
        check_http_requires_a_certificate_only_for_the_console(cluster)
    })
}

fn check_http_requires_a_certificate_only_for_the_console(cluster: &Cluster) -> anyhow::Result<()> {
    const REFUSED: &str = "the console requires a client certificate";
    let security = cluster.security()?;
    for (path, has_certificate, expected) in [
        ("api/v1/session", false, REFUSED),
        ("api/v1/login", false, REFUSED),
        ("api/v1/session", true, "HTTP/1.1 200"),
        ("metrics", false, "HTTP/1.1 200"),
    ] {
        let mut curl = std::process::Command::new("curl");
        curl.args([
            "--include",
            "--noproxy",
            "*",
            "--max-time",
            "20",
            "--cacert",
        ])
        .arg(security.authority())
        .args(["--user", &format!("{SUPERUSER}:{SUPERUSER_PASSWORD}")])
        .arg(format!("https://{}:{HTTP_PORT}/{path}", host(cluster, 1)?));
        if has_certificate {
            curl.arg("--cert").arg(security.certificate("client"));
            curl.arg("--key").arg(security.key("client"));
        }
        let response = output_text(&curl.output()?);
        ensure!(response.contains(expected), "{path}: {response}");
    }
    Ok(())
}

/// Runs `quorate` against node 1 with the environment variables `with`, and returns its output.
fn run(cluster: &Cluster, arguments: &[&str], with: &[(&str, &str)]) -> anyhow::Result<Output> {
    let mut command = program()?;
    command
        .args(arguments)
        .args(["--host", &cluster.client_address(1)?])
        .envs(with.iter().copied())
        .stdin(std::process::Stdio::null());
    Ok(command.output()?)
}

fn output_text(output: &Output) -> String {
    let both = [&*output.stdout, &*output.stderr].concat();
    String::from_utf8_lossy(&both).into_owned()
}

#[test]
fn shell_and_admin_log_in() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |cluster| {
        ready(cluster).await?;
        let authority = cluster.security()?.authority().display().to_string();
        let tls = ["--tls-authority", &authority];
        let select = ["shell", "-e", "SELECT cluster_name FROM system.local"];
        let user = ["-u", SUPERUSER];
        let password = [("QUORATE_PASSWORD", SUPERUSER_PASSWORD)];

        let good = run(cluster, &[&select[..], &tls, &user].concat(), &password)?;
        ensure!(
            good.status.success() && output_text(&good).contains("quorate"),
            "{}",
            output_text(&good)
        );
        let create = "CREATE ROLE bob WITH PASSWORD = 'canary-bob' AND LOGIN = true";
        let created = run(
            cluster,
            &[&["shell", "-e", create], &tls[..], &user].concat(),
            &password,
        )?;
        ensure!(created.status.success(), "{}", output_text(&created));

        let status = [&["admin", "status"], &tls[..]].concat();
        let good = run(cluster, &[&status[..], &user].concat(), &password)?;
        ensure!(
            good.status.success() && output_text(&good).contains("UN"),
            "{}",
            output_text(&good)
        );
        for (arguments, with, wanted) in [
            (status.clone(), &[][..], "You must log in"),
            (
                [&status[..], &["-u", "bob"]].concat(),
                &[("QUORATE_PASSWORD", "canary-bob")],
                "Only superusers",
            ),
            // LOGIN switches to another role and its permissions.
            (
                [
                    &["shell", "-e", "LOGIN bob 'canary-bob'\nCREATE ROLE eve"],
                    &tls[..],
                    &user,
                ]
                .concat(),
                &password,
                "Unauthorized",
            ),
            (
                [&status[..], &user].concat(),
                &[("QUORATE_PASSWORD", "wrong")],
                "incorrect",
            ),
            ([&status[..], &user].concat(), &[], "needs a password"),
            ([&select[..], &tls].concat(), &[], "You must log in"),
            (
                [&select[..], &tls, &user].concat(),
                &[("QUORATE_PASSWORD", "wrong")],
                "incorrect",
            ),
        ] {
            let refused = run(cluster, &arguments, with)?;
            let output_text = output_text(&refused);
            ensure!(
                !refused.status.success() && output_text.contains(wanted),
                "{arguments:?}: {output_text}"
            );
            ensure!(
                !output_text.contains("canary"),
                "{arguments:?} shows a password: {output_text}"
            );
        }
        Ok(())
    })
}

#[test]
fn plaintext_driver_gets_a_tls_required_error() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |cluster| {
        ready(cluster).await?;
        let mut driver = TcpStream::connect((host(cluster, 1)?, NATIVE_PORT)).await?;
        // OPTIONS in version 4.
        driver.write_all(&[4, 0, 0, 0, 5, 0, 0, 0, 0]).await?;
        let mut answer = Vec::new();
        driver.read_to_end(&mut answer).await?;
        let (head, body) = answer.split_first_chunk::<9>().context("no answer")?;
        ensure!(head[..5] == [0x84, 0, 0, 0, 0], "{head:?}");
        let message = String::from_utf8_lossy(body);
        ensure!(
            message.contains("TLS is required on this port"),
            "{message}"
        );
        Ok(())
    })
}

#[test]
fn new_cluster_with_authentication_requires_an_initial_superuser() -> anyhow::Result<()> {
    let setup = Setup::nodes(0).set("authentication=true");
    with_cluster(setup, async |cluster| {
        let number = cluster.add()?;
        let status = cluster.wait_for_exit(number, WITHIN).await?;
        let log = cluster.log(number)?;
        ensure!(
            !status.success() && log.contains("initial_superuser"),
            "{status}: {log}"
        );
        Ok(())
    })
}
