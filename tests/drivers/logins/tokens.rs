//! Logins with tokens, which PyJWT signs.

use super::{QUERY, WITHIN, administer, expect_audited, expect_logged, over_grpc, roles_in_shell};
use crate::clients::{host, run_client, wait_for_native_port};
use crate::native_python;
use crate::ordinary_role::{ROLE, with_ordinary_role};
use anyhow::{Context, ensure};
use quorate_client::Access;
use quorate_harness::tools::run;
use quorate_tests::{Cluster, SUPERUSER, Setup, fails_with, http};
use serde_json::json;
use std::path::Path;

/// Returns a token that maps to [`ROLE`]. The first call creates the keys in `directory`.
fn issue(directory: &Path, seconds: u32) -> anyhow::Result<String> {
    let mut issuer = native_python::program("issuer.py")?;
    let output = run(issuer.arg(directory).arg(seconds.to_string()))?;
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

fn with_token(role: Option<&str>, token: &str) -> anyhow::Result<Access> {
    let token = token.to_owned();
    Ok(Access::default().tokens(role, move || Ok(token.clone()))?)
}

/// Runs a test on a node that trusts the issuer in a directory.
fn with_issuer(
    test: impl AsyncFnOnce(&mut Cluster, &Path) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    issue(directory.path(), 0)?;
    let keys = directory.path().join("keys.json");
    let setup = Setup::nodes(1)
        .set(&format!("jwt_keys={}", keys.display()))
        .set("jwt_issuer=https://id.example")
        .set("jwt_audience=quorate")
        .set("jwt_claim=groups")
        .set(&format!("monitor_role={ROLE}"))
        .set("audit_log=audit")
        .set(&format!("audit_roles={ROLE}"));
    with_ordinary_role(setup, async |cluster| {
        administer(
            cluster,
            &format!("ADD IDENTITY 'jwt:team' TO ROLE '{ROLE}'"),
        )
        .await?;
        wait_for_native_port(cluster, 1).await?;
        test(cluster, directory.path()).await
    })
}

/// Sends the console's login form for [`ROLE`], with a token as the password.
async fn post_login(cluster: &Cluster, token: &str) -> anyhow::Result<http::Response> {
    let address = cluster.http_address(1)?;
    let origin = format!("origin: http://{address}");
    let body = json!({"role": ROLE, "password": token}).to_string();
    http::request(&address, "POST", "/api/v1/login", &[&origin], &body).await
}

/// Begins a session of the console, and returns the header line that resumes it.
async fn begin_session(cluster: &Cluster, token: &str) -> anyhow::Result<String> {
    let login = post_login(cluster, token).await?;
    let cookie = login
        .header("set-cookie")
        .and_then(|value| value.split_once(';'));
    let (pair, _) = cookie.with_context(|| format!("{login:?}"))?;
    Ok(format!("cookie: {pair}"))
}

/// Checks the status with which the console answers a request that has this header line.
async fn expect_status(cluster: &Cluster, header: &str, expected: u16) -> anyhow::Result<()> {
    let answer = http::get(&cluster.http_address(1)?, "/api/v1/nodes", &[header]).await?;
    ensure!(answer.status == expected, "{answer:?}");
    Ok(())
}

#[test]
fn console_accepts_a_token_until_its_identity_is_dropped() -> anyhow::Result<()> {
    with_issuer(async |cluster, directory| {
        let token = issue(directory, 600)?;
        let bearer = format!("authorization: Bearer {token}");
        let session = begin_session(cluster, &token).await?;
        expect_status(cluster, &bearer, 200).await?;
        expect_status(cluster, &session, 200).await?;

        // The form has room for the longest token, so this one is refused for its contents.
        let longest = format!("a.b.{}", "c".repeat(4_996));
        let refusal = post_login(cluster, &longest).await?;
        ensure!(refusal.status == 401, "{refusal:?}");

        // The session does not depend on the role's password.
        let change = format!("ALTER ROLE {ROLE} WITH PASSWORD = 'canary-other'");
        administer(cluster, &change).await?;
        expect_status(cluster, &session, 200).await?;

        administer(cluster, "DROP IDENTITY 'jwt:team'").await?;
        expect_status(cluster, &bearer, 401).await?;
        expect_status(cluster, &session, 401).await
    })
}

#[test]
fn python_driver_logs_in_with_tokens_while_keys_rotate() -> anyhow::Result<()> {
    let mut script = native_python::program("tokens.py")?;
    with_issuer(async |cluster, directory| {
        script.arg(host(cluster, 1)?).arg(ROLE).arg(directory);
        run_client(cluster, script).await?;
        for cause in [
            "is not jwt_issuer",
            "signature is wrong",
            "no value of the token's claim",
        ] {
            expect_logged(cluster, cause).await?;
        }
        // Every token begins like this.
        ensure!(!cluster.log(1)?.contains("eyJ"), "a token is in the log");
        Ok(())
    })
}

#[test]
fn token_allows_only_the_roles_of_its_claim() -> anyhow::Result<()> {
    with_issuer(async |cluster, directory| {
        let token = issue(directory, 600)?;
        let bearer = with_token(None, &token)?;
        over_grpc(cluster, 1, &bearer, QUERY).await?;
        expect_audited(cluster, "login").await?;
        expect_audited(cluster, "data").await?;
        let superuser = with_token(Some(SUPERUSER), &token)?;
        fails_with(over_grpc(cluster, 1, &superuser, QUERY).await, "incorrect")?;

        let file = directory.join("token");
        std::fs::write(&file, format!("{token}\n"))?;
        let roles = roles_in_shell(cluster, &[format!("--token-file={}", file.display())]).await?;
        ensure!(roles.contains(ROLE), "{roles}");

        administer(cluster, "CREATE ROLE staff WITH LOGIN = true").await?;
        administer(cluster, "ADD IDENTITY 'jwt:staff' TO ROLE 'staff'").await?;
        fails_with(over_grpc(cluster, 1, &bearer, QUERY).await, "several roles")?;
        over_grpc(cluster, 1, &with_token(Some("staff"), &token)?, QUERY).await?;

        // An unusable file leaves the keys as they are.
        std::fs::write(directory.join("keys.json"), "{")?;
        expect_logged(cluster, "failed to reload the keys for tokens").await?;
        let fresh = with_token(Some(ROLE), &issue(directory, 600)?)?;
        over_grpc(cluster, 1, &fresh, QUERY).await
    })
}

#[test]
fn token_cannot_set_a_password_that_would_outlive_it() -> anyhow::Result<()> {
    with_issuer(async |cluster, directory| {
        let bearer = with_token(None, &issue(directory, 600)?)?;
        let change = format!("ALTER ROLE {ROLE} WITH PASSWORD = 'canary-other'");
        let generation = format!("ALTER ROLE {ROLE} WITH GENERATED PASSWORD");
        for statement in [&change, &generation] {
            let result = over_grpc(cluster, 1, &bearer, statement).await;
            fails_with(result, "needs ALTER on role")?;
        }
        administer(cluster, &format!("GRANT ALTER ON ROLE {ROLE} TO {ROLE}")).await?;
        over_grpc(cluster, 1, &bearer, &change).await
    })
}

mod real_time {
    use super::*;
    use quorate_client::Client;
    use quorate_tests::native::Native;
    use quorate_tests::until;

    #[test]
    fn expiry_ends_a_session_of_the_console() -> anyhow::Result<()> {
        with_issuer(async |cluster, directory| {
            let session = begin_session(cluster, &issue(directory, 6)?).await?;
            expect_status(cluster, &session, 200).await?;
            until("the session ends", WITHIN, async || {
                expect_status(cluster, &session, 401).await
            })
            .await
        })
    }

    #[test]
    fn expiry_ends_a_connection_unless_its_driver_has_a_newer_token() -> anyhow::Result<()> {
        with_issuer(async |cluster, directory| {
            let lasting = issue(directory, 600)?;
            let brief = issue(directory, 6)?;
            let file = directory.join("token");
            std::fs::write(&file, &brief)?;
            let source = file.clone();
            let access =
                Access::default().tokens(None, move || std::fs::read_to_string(&source))?;
            let client = Client::builder()
                .contact_points([cluster.client_address(1)?])
                .access(access)
                .build()
                .await?;
            client.execute(QUERY, ()).await?;
            let mut native = Native::log_in(&host(cluster, 1)?, ROLE, &brief).await?;
            let fresh = directory.join("token.fresh");
            std::fs::write(&fresh, lasting)?;
            std::fs::rename(fresh, file)?;

            let stale = with_token(None, &brief)?;
            let mut failures = Vec::new();
            until("the token expires", WITHIN, async || {
                failures.extend(client.execute(QUERY, ()).await.err());
                fails_with(
                    over_grpc(cluster, 1, &stale, QUERY).await,
                    "token has expired",
                )
            })
            .await?;
            ensure!(failures.is_empty(), "{failures:?}");
            ensure!(
                native.is_closed_within(WITHIN).await,
                "the connection outlives its token"
            );
            client.execute(QUERY, ()).await?;
            Ok(())
        })
    }
}
