//! Zipkin, unmodified, creates its schema, stores spans and finds them by tag through a tokenizing index.

use crate::clients::wait_for_native_port;
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use anyhow::ensure;
use quorate_harness::tools::{run, with_cache_lock};
use quorate_tests::{Setup, until};
use serde_json::{Value, json};
use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

const VERSION: &str = "3.6.1";
const WITHIN: Duration = Duration::from_mins(3);

/// Returns the server's jar, which it fetches from Maven Central on the first run.
fn jar() -> anyhow::Result<PathBuf> {
    with_cache_lock("zipkin", |directory| {
        run(Command::new("mvn")
            .args([
                "-q",
                "-B",
                "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy",
            ])
            .arg(format!(
                "-Dartifact=io.zipkin:zipkin-server:{VERSION}:jar:exec"
            ))
            .arg(format!("-DoutputDirectory={}", directory.display())))?;
        Ok(directory.join(format!("zipkin-server-{VERSION}-exec.jar")))
    })
}

fn curl(url: &str, arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
    let mut curl = Command::new("curl");
    curl.args([
        "--silent",
        "--show-error",
        "--fail-with-body",
        "--noproxy",
        "*",
        url,
    ]);
    Ok(run(curl.args(arguments))?.stdout)
}

#[test]
#[ignore = "release tier: drivers"]
fn zipkin_finds_traces_by_tag() -> anyhow::Result<()> {
    let jar = jar()?;
    with_ordinary_role(Setup::nodes(3), async |cluster| {
        wait_for_native_port(cluster, 3).await?;
        let host = cluster.host(1);
        let log = tempfile::NamedTempFile::new()?;
        let _zipkin = tokio::process::Command::new("java")
            .args(["-Xmx512m", "-XX:TieredStopAtLevel=1", "-jar"])
            .arg(jar)
            .arg(format!("--armeria.ports[0].ip={host}"))
            .args([
                "--armeria.ports[0].port=9411",
                "--armeria.ports[0].protocols[0]=http",
            ])
            .envs([
                ("STORAGE_TYPE", "cassandra3"),
                ("CASSANDRA_LOCAL_DC", "dc1"),
                ("CASSANDRA_USERNAME", ROLE),
                ("CASSANDRA_PASSWORD", PASSWORD),
            ])
            .env("CASSANDRA_CONTACT_POINTS", &host)
            .stdout(File::create(log.path())?)
            .kill_on_drop(true)
            .spawn()?;
        let url = |path: &str| format!("http://{host}:9411/{path}");
        let healthy = until("Zipkin is healthy", WITHIN, async || {
            curl(&url("health"), &[])
        })
        .await;
        ensure!(
            healthy.is_ok(),
            "{healthy:?}\n{}",
            std::fs::read_to_string(log.path())?
        );

        let now = SystemTime::UNIX_EPOCH.elapsed()?.as_micros() as u64;
        let span = |id: &str, tags: Value| {
            json!({"traceId": id, "id": id, "name": "get", "timestamp": now, "duration": 1000,
                   "localEndpoint": {"serviceName": "shop"}, "tags": tags})
        };
        let (first, second) = ("000000000000000a", "000000000000000b");
        let spans = json!([
            span(first, json!({"http.path": "/cart", "error": "500"})),
            span(second, json!({"http.path": "/cart/a%20b"})),
        ]);
        curl(&url("api/v2/spans"), &["--json", &spans.to_string()])?;
        for (query, expected) in [
            ("http.path", vec![first, second]),
            ("http.path=/cart", vec![first]),
            ("http.path=/cart/a%20b", vec![second]),
            ("error and http.path", vec![first]),
            ("err", vec![]),
        ] {
            until(query, WITHIN, async || {
                let parameter = format!("annotationQuery={query}");
                let body = curl(
                    &url("api/v2/traces?serviceName=shop"),
                    &["--get", "--data-urlencode", &parameter],
                )?;
                let traces: Vec<Value> = serde_json::from_slice(&body)?;
                let ids = traces
                    .iter()
                    .filter_map(|trace| trace.pointer("/0/traceId")?.as_str());
                let mut ids: Vec<&str> = ids.collect();
                ids.sort_unstable();
                ensure!(ids == expected, "found {ids:?}");
                Ok(())
            })
            .await?;
        }
        Ok(())
    })
}
