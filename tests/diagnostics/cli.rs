//! The diagnostic commands of `quorate admin`, against real nodes.

use crate::incidents::during;
use anyhow::ensure;
use quorate_tests::proto::Consistency;
use quorate_tests::{
    Cluster, SUPERUSER, SUPERUSER_PASSWORD, Setup, fails_with, program, until, with_cluster,
};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_mins(1);
/// Used as a password, a literal and a key.
const MARKER: &str = "s3cr3tmarker";
const ROOT: (&str, &str) = (SUPERUSER, SUPERUSER_PASSWORD);

/// Runs a command on node 1, checks its exit code, and returns standard output followed by standard error.
async fn admin(
    cluster: &Cluster,
    (role, password): (&str, &str),
    line: &str,
    code: i32,
) -> anyhow::Result<String> {
    let mut command = tokio::process::Command::from(program()?);
    command.args(["admin", "--host", &cluster.client_address(1)?]);
    command.args(line.split(' ')).kill_on_drop(true);
    command.envs([("QUORATE_USERNAME", role), ("QUORATE_PASSWORD", password)]);
    let output = command.output().await?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(
        output.status.code() == Some(code),
        "{line}: {}: {text}",
        output.status
    );
    ensure!(!text.contains(['\u{1b}', '\u{202e}']), "{line}: {text:?}");
    Ok(text)
}

async fn execute(cluster: &Cluster, cql: &str) -> anyhow::Result<()> {
    cluster
        .direct(1)?
        .execute(cql, Vec::new(), Consistency::All)
        .await?;
    Ok(())
}

async fn create_table(cluster: &Cluster) -> anyhow::Result<()> {
    execute(cluster, "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}").await?;
    execute(
        cluster,
        "CREATE TABLE shop.carts (k text PRIMARY KEY, \"v\u{1b}[2J\u{202e}\" text)",
    )
    .await
}

/// Returns the files of a bundle by their names.
fn unpack(path: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let mut archive = tar::Archive::new(zstd::Decoder::new(File::open(path)?)?);
    let mut files = BTreeMap::new();
    for entry in archive.entries()? {
        let entry = entry?;
        let name = entry.path()?.display().to_string();
        files.insert(name, std::io::read_to_string(entry)?);
    }
    Ok(files)
}

#[test]
fn commands_print_their_views_and_reject_bad_input() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        create_table(cluster).await?;
        execute(
            cluster,
            "CREATE INDEX by_v ON shop.carts (\"v\u{1b}[2J\u{202e}\")",
        )
        .await?;
        let second = cluster.internode_address(2)?;
        for (line, code, expected) in [
            ("tablestats shop", 0, r"v\u001b[2J\u202e"),
            ("tablestats shop --output json", 0, r"v\u001b[2J\u202e"),
            ("top", 0, second.as_str()),
            ("top tables --once", 0, "shop.carts"),
            ("events", 0, "created table shop.carts"),
            ("events --limit 1", 0, "Earlier events are not shown"),
            ("info", 0, "Block cache:"),
            ("tpstats", 0, "worker 0"),
            ("tablehistograms shop.carts", 0, "shop.carts  write"),
            ("toppartitions shop.absent", 2, "absent"),
            ("compactionstats --output json", 0, r#""tasks":["#),
            ("tasks cancel absent", 2, "absent"),
            ("settings set slow_query_ms 2s", 0, "slow_query_ms to 2000"),
            ("settings", 0, "cluster, set at"),
            ("settings reset slow_query_ms", 0, "500 on this node"),
            ("settings set tombstone_warn_threshold -1", 0, "to off"),
            ("bundle absent/file", 1, "no such directory"),
            ("settings list --all", 0, "hint_window_ms"),
            ("settings set hint_window_ms 1", 2, "hint_window_ms"),
            ("log-level info,h2=error --for 5m", 0, "h2=error"),
            ("log-level", 0, "h2=error"),
            ("log-level h2=loud", 2, "filter"),
        ] {
            let text = admin(cluster, ROOT, line, code).await?;
            ensure!(text.contains(expected), "{line}: {text}");
        }
        let text = admin(cluster, ROOT, "log-level --reset", 0).await?;
        ensure!(!text.contains("h2=error"), "{text}");

        cluster.kill(2)?;
        until("doctor names the dead node", TIMEOUT, async || {
            let text = admin(cluster, ROOT, "doctor --output json", 3).await?;
            let report: Value = text.parse()?;
            let findings = report["findings"].to_string();
            ensure!(findings.contains(&second), "{findings}");
            Ok(())
        })
        .await?;
        let text = admin(cluster, ROOT, "log-level info --all", 0).await?;
        ensure!(
            text.contains(&format!("{second} did not confirm")),
            "{text}"
        );
        let directory = tempfile::tempdir()?;
        let line = format!("bundle {}/partial", directory.path().display());
        let text = admin(cluster, ROOT, &line, 0).await?;
        ensure!(
            text.contains(&format!("Omitted reports of {second}")),
            "{text}"
        );
        Ok(())
    })
}

#[test]
fn bundle_and_monitor_role_get_no_keys_literals_or_passwords() -> anyhow::Result<()> {
    let setup = Setup::nodes(2)
        .with_roles()
        .set("monitor_role=watcher")
        .set("statement_sample_rate=1")
        .set("slow_query_ms=1");
    with_cluster(setup, async |cluster| {
        create_table(cluster).await?;
        execute(
            cluster,
            &format!("CREATE ROLE watcher WITH LOGIN = true AND PASSWORD = '{MARKER}'"),
        )
        .await?;
        execute(
            cluster,
            &format!("ALTER TABLE shop.carts WITH comment = '{MARKER}'"),
        )
        .await?;
        let invalid = execute(cluster, &format!("SELECT '{MARKER}' '{MARKER}'")).await;
        fails_with(invalid, "InvalidArgument 0x2000")?;

        let watcher = ("watcher", MARKER);
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("bundle.tar.zst");
        let bundle = format!("bundle {}", path.display());
        // The partition stays hot for as long as it is written.
        let insert = format!("INSERT INTO shop.carts (k) VALUES ('{MARKER}\u{1b}')");
        let write = async || {
            tokio::time::sleep(Duration::from_millis(50)).await;
            execute(cluster, &insert).await
        };
        // A busy node may miss a report.
        let collect = until(
            "a complete bundle has the hot partition",
            TIMEOUT,
            async || {
                let shown = admin(cluster, ROOT, "toppartitions", 0).await?;
                ensure!(shown.contains(MARKER), "{shown}");
                let hidden = admin(cluster, watcher, "top", 0).await?;
                ensure!(hidden.contains("(hidden)"), "{hidden}");
                if path.exists() {
                    std::fs::remove_file(&path)?;
                }
                let written = admin(cluster, ROOT, &bundle, 0).await?;
                ensure!(written.starts_with("Wrote"), "{written}");
                let files = unpack(&path)?;
                for (part, content, count) in [
                    ("/hot_partitions.json", "carts", 1),
                    ("/statements.json", "INSERT INTO", 1),
                    ("/schema.cql", "CREATE TABLE", 1),
                    ("/settings.json", "slow_query_ms", 1),
                    ("/events.json", "created role watcher", 1),
                    ("/logs/", "INFO", 2),
                    ("/metrics/", "quorate_", 2),
                ] {
                    let found = files
                        .iter()
                        .filter(|(name, text)| name.contains(part) && text.contains(content));
                    ensure!(found.count() == count, "{part}: {:?}", files.keys());
                }
                Ok((hidden, files))
            },
        );
        let (hidden, files) = during(write, collect).await?;
        ensure!(!hidden.contains(MARKER), "{hidden}");
        let events = admin(cluster, watcher, "events", 0).await?;
        ensure!(
            events.contains(&format!("created role watcher (by {SUPERUSER})")),
            "{events}"
        );
        for (name, text) in &files {
            for secret in [MARKER, SUPERUSER_PASSWORD, "\u{1b}"] {
                let leak = text.lines().find(|line| line.contains(secret));
                ensure!(leak.is_none(), "{name}: {leak:?}");
            }
        }
        ensure!(path.metadata()?.permissions().mode() & 0o777 == 0o600);
        let text = admin(cluster, ROOT, &bundle, 1).await?;
        ensure!(text.contains("already exists"), "{text}");

        for line in [
            "settings set slow_query_ms 5",
            "log-level debug",
            "tasks cancel job-1",
        ] {
            let text = admin(cluster, watcher, line, 2).await?;
            ensure!(text.contains("superusers"), "{line}: {text}");
        }
        Ok(())
    })
}

#[test]
fn bundle_named_dash_goes_to_standard_output() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("piped");
        let mut command = program()?;
        command.args([
            "admin",
            "--host",
            &cluster.client_address(1)?,
            "bundle",
            "-",
        ]);
        let output = command
            .current_dir(&directory)
            .stdout(File::create(&path)?)
            .output()?;
        let notes = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success() && notes.contains("to standard output"),
            "{output:?}"
        );
        ensure!(
            unpack(&path)?
                .keys()
                .any(|name| name.ends_with("/doctor.txt"))
        );
        ensure!(!directory.path().join("-").exists());
        Ok(())
    })
}
