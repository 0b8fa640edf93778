//! Tests the console's routes, headers and sessions without a browser.

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_tests::http::{Response, get, request};
use quorate_tests::{SUPERUSER, SUPERUSER_PASSWORD, Setup, until, with_cluster};
use serde_json::json;
use std::time::Duration;

async fn log_in(address: &str, origin: &str, password: &str) -> anyhow::Result<Response> {
    let body = json!({"role": "viewer", "password": password}).to_string();
    request(address, "POST", "/api/v1/login", &[origin], &body).await
}

/// Returns the header line that sends a login's cookie back.
fn cookie_of(login: &Response) -> anyhow::Result<String> {
    let cookie = login
        .header("set-cookie")
        .and_then(|value| value.split_once(';'));
    let (pair, attributes) = cookie.with_context(|| format!("{login:?}"))?;
    ensure!(
        attributes.ends_with("HttpOnly; SameSite=Strict"),
        "{login:?}"
    );
    Ok(format!("cookie: other=ü; {pair}"))
}

#[test]
fn sessions_follow_the_roles() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).with_roles().set("monitor_role=monitors");
    with_cluster(setup, async |cluster| {
        let (client, address) = (cluster.client().await?, cluster.http_address(1)?);
        let origin = format!("origin: http://{address}");
        let status = async |header: &str| {
            anyhow::Ok(get(&address, "/api/v1/nodes", &[header]).await?.status)
        };
        for route in [
            "session",
            "overview",
            "logs",
            "staleness",
            "whatif",
            "unknown",
        ] {
            let refusal = get(&address, &format!("/api/v1/{route}"), &[]).await?;
            assert_eq!(
                (refusal.status, refusal.header("www-authenticate")),
                (401, Some("Basic realm=\"quorate\"")),
                "{route}"
            );
        }
        let from_page = get(&address, "/api/v1/session", &["x-requested-with: fetch"]).await?;
        assert_eq!(
            from_page.header("www-authenticate"),
            Some("Cookie realm=\"quorate\"")
        );
        let basic = |pair: &str| format!("authorization: Basic {}", STANDARD.encode(pair));
        assert_eq!(
            status(&basic(&format!("{SUPERUSER}:{SUPERUSER_PASSWORD}"))).await?,
            200
        );

        client.execute("CREATE ROLE monitors", ()).await?;
        client
            .execute(
                "CREATE ROLE viewer WITH LOGIN = true AND PASSWORD = 'first'",
                (),
            )
            .await?;
        assert_eq!(log_in(&address, &origin, "wrong").await?.status, 401);
        assert_eq!(log_in(&address, &origin, "first").await?.status, 403);
        assert_eq!(status(&basic("viewer:first")).await?, 403);
        client.execute("GRANT monitors TO viewer", ()).await?;
        assert_eq!(
            log_in(&address, "origin: http://other.example", "first")
                .await?
                .status,
            403
        );
        let proxied = log_in(&address, &format!("origin: https://{address}"), "first").await?;
        assert!(
            proxied
                .header("set-cookie")
                .is_some_and(|value| value.ends_with("; Secure"))
        );

        let cookie = cookie_of(&log_in(&address, &origin, "first").await?)?;
        assert_eq!(status(&cookie).await?, 200);
        request(&address, "POST", "/api/v1/logout", &[&origin, &cookie], "").await?;
        assert_eq!(status(&cookie).await?, 401);

        for (password, change, expected) in [
            ("first", "REVOKE monitors FROM viewer", 403),
            ("first", "ALTER ROLE viewer WITH PASSWORD = 'second'", 401),
            ("second", "DROP ROLE viewer", 401),
        ] {
            let cookie = cookie_of(&log_in(&address, &origin, password).await?)?;
            assert_eq!(status(&cookie).await?, 200, "before {change}");
            client.execute(change, ()).await?;
            assert_eq!(status(&cookie).await?, expected, "after {change}");
            if expected == 403 {
                client.execute("GRANT monitors TO viewer", ()).await?;
            }
        }
        Ok(())
    })
}

#[test]
fn routes_send_security_headers_and_explain_bad_requests() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let address = cluster.http_address(1)?;
        crate::incidents::create_table(cluster, 1).await?;
        for (method, path, status, text) in [
            ("GET", "/console", 302, ""),
            ("GET", "/console/", 200, "<html"),
            ("GET", "/console/docs/runbooks/fork.md", 200, "Symptom"),
            ("GET", "/console/../Cargo.toml", 404, "no such file"),
            ("GET", "/api/v1/session", 200, r#""authentication":false"#),
            ("GET", "/api/v1/tables?table=shop%2Eevents", 200, "events"),
            ("GET", "/api/v1/staleness", 200, "write_samples"),
            (
                "GET",
                "/api/v1/whatif?table=shop.events&read=ONE",
                200,
                "assumptions",
            ),
            (
                "GET",
                "/api/v1/staleness?table=shop.none",
                400,
                "does not exist",
            ),
            ("GET", "/api/v1/nodes?limit=0", 400, "limit"),
            ("GET", "/api/v1/unknown", 404, "unknown report"),
            ("GET", "/api/v1/logout", 405, "use POST"),
            ("POST", "/api/v1/logout", 403, "Origin"),
            ("DELETE", "/api/v1/tasks", 405, "use GET"),
        ] {
            let response = request(&address, method, path, &[], "").await?;
            assert!(
                response.status == status && response.body.contains(text),
                "{path}: {response:?}"
            );
            let policy = response.header("content-security-policy").context(path)?;
            assert!(policy.starts_with("default-src 'none'"), "{policy}");
            assert_eq!(response.header("x-content-type-options"), Some("nosniff"));
            assert_eq!(
                response.header("cache-control") == Some("no-store"),
                path.starts_with("/api/")
            );
        }
        let script = get(&address, "/console/main.js", &[]).await?;
        let cached = format!(
            "if-none-match: {}",
            script.header("etag").context("no ETag")?
        );
        assert_eq!(
            get(&address, "/console/main.js", &[&cached]).await?.status,
            304
        );
        assert_eq!(
            get(&address, "/api/v1/nodes", &["host: other.example"])
                .await?
                .status,
            403
        );
        assert_eq!(
            get(&address, "/live", &["host: other.example"])
                .await?
                .status,
            200
        );
        assert_eq!(
            request(&address, "POST", "/live", &[], "").await?.status,
            405
        );
        Ok(())
    })
}

#[test]
fn disabled_console_serves_neither_files_nor_reports() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).set("console=false"), async |cluster| {
        for path in ["/console/", "/api/v1/nodes"] {
            let (status, text) = cluster.page(1, path).await?;
            assert!(status == 404 && text.contains("console = false"), "{text}");
        }
        Ok(())
    })
}

#[test]
fn starting_node_reports_what_it_is_waiting_for() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0).with_roles(), async |cluster| {
        cluster.add_with(&["--set", &format!("seeds={}", cluster.host(2))])?;
        until(
            "the API gives the reason",
            Duration::from_mins(1),
            async || {
                let (status, text) = cluster.page(1, "/api/v1/session").await?;
                ensure!(
                    status == 503 && text.contains("cannot serve requests yet"),
                    "{status} {text}"
                );
                Ok(())
            },
        )
        .await
    })
}

#[test]
fn behind_a_proxy_logins_name_the_client_and_weak_tags_match() -> anyhow::Result<()> {
    let setup = Setup::nodes(1)
        .with_roles()
        .set("audit_log=audit.jsonl")
        .set("console_proxies=127.0.0.1");
    with_cluster(setup, async |cluster| {
        let address = cluster.http_address(1)?;
        let page = get(&address, "/console/", &[]).await?;
        let cached = format!(
            "if-none-match: \"other\", W/{}",
            page.header("etag").context("no ETag")?
        );
        assert_eq!(get(&address, "/console/", &[&cached]).await?.status, 304);

        let headers = format!("origin: http://{address}\r\nx-forwarded-for: 192.0.2.7");
        assert_eq!(log_in(&address, &headers, "wrong").await?.status, 401);
        let log = cluster.data_directory(1)?.join("audit.jsonl");
        until(
            "the login is audited",
            Duration::from_secs(30),
            async || {
                let text = std::fs::read_to_string(&log)?;
                ensure!(text.contains("192.0.2.7"), "{text}");
                Ok(())
            },
        )
        .await
    })
}
