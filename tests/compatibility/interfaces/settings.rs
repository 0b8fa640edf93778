//! Starts nodes with every released setting: in a file, with `--set`, and in the environment.
//!
//! A fact has the form `name = value`, where the value is valid both as JSON and as TOML. The facts
//! of a node are read from `system_views.settings`.

use super::baseline;
use super::baseline::Facts;
use anyhow::{Context, anyhow, ensure};
use quorate_client::{Access, Client};
use quorate_tests::{SUPERUSER, SUPERUSER_PASSWORD, Setup, program, until, with_cluster};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

/// The node's address in facts. It is replaced by a loopback address that no other test uses.
const ADDRESS: &str = "127.0.0.1";

/// Values of enumerated settings other than the defaults. Each group is used for one node.
const ALTERNATIVES: [&[&str]; 2] = [
    &[
        r#"audit_on_full = "drop""#,
        r#"commit_log_damage = "skip""#,
        r#"commit_log_sync = "periodic""#,
        r#"default_consistency = "ONE""#,
        r#"internode_compression = "all""#,
        r#"log_filter = "warn,quorate=debug""#,
    ],
    &[
        r#"commit_log_sync = "batch""#,
        r#"internode_compression = "none""#,
    ],
];

#[derive(Debug, Clone, Copy)]
enum Source {
    File,
    Flags,
    Environment,
}

/// Returns the text of a value as `--set` and the environment take it.
fn unquoted(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(elements) => elements.iter().map(unquoted).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// Starts a node with the given settings and returns the settings that it reports.
async fn effective_settings(host: &str, source: Source, facts: &Facts) -> anyhow::Result<Facts> {
    let mut settings = BTreeMap::from([
        ("data_directory", Value::from("data")),
        ("initial_superuser", Value::from(SUPERUSER)),
        ("listen_address", Value::from(host)),
        ("seeds", Value::from([host])),
    ]);
    for fact in facts {
        let (name, value) = fact.split_once(" = ").context("expected name = value")?;
        settings.insert(name, serde_json::from_str(&value.replace(ADDRESS, host))?);
    }

    let directory = tempfile::tempdir()?;
    let log = directory.path().join("log");
    let mut command = Command::from(program()?);
    command
        .arg("serve")
        .current_dir(&directory)
        .env("QUORATE_INITIAL_SUPERUSER_PASSWORD", SUPERUSER_PASSWORD)
        // The variables of other commands are not settings, so the node must ignore them.
        .env("QUORATE_FROM_USERNAME", "importer")
        .env("QUORATE_FROM_PASSWORD", "for the source")
        .stdout(Stdio::null())
        .stderr(fs::File::create(&log)?)
        .kill_on_drop(true);
    let pairs = settings.iter();
    match source {
        Source::File => {
            let lines: Vec<String> = pairs
                .map(|(name, value)| format!("{name} = {value}"))
                .collect();
            fs::write(directory.path().join("quorate.toml"), lines.join("\n"))?;
            command.args(["--config", "quorate.toml"])
        }
        Source::Flags => {
            command.args(pairs.flat_map(|(name, value)| {
                ["--set".to_owned(), format!("{name}={}", unquoted(value))]
            }))
        }
        Source::Environment => command
            .envs(pairs.map(|(name, value)| {
                (format!("QUORATE_{}", name.to_uppercase()), unquoted(value))
            })),
    };

    let mut node = command.spawn()?;
    let reported = until(
        "the node reports its settings",
        Duration::from_mins(2),
        async || {
            if let Some(status) = node.try_wait()? {
                // The inner error ends the wait.
                return Ok(Err(anyhow!(
                    "the node refused the settings from {source:?} ({status}): {}",
                    fs::read_to_string(&log)?
                )));
            }
            reported_settings(host).await.map(Ok)
        },
    )
    .await?;
    node.kill().await?;
    reported
}

async fn reported_settings(host: &str) -> anyhow::Result<Facts> {
    let client = Client::builder()
        .contact_points([format!("{host}:9160")])
        .access(Access::default().credentials(SUPERUSER, SUPERUSER_PASSWORD)?)
        .build()
        .await?;
    let mut facts = Facts::new();
    for row in client
        .execute("SELECT name, value FROM system_views.settings", ())
        .await?
        .rows
    {
        let (name, text): (String, String) = (row.get("name")?, row.get("value")?);
        let text = text.replace(host, ADDRESS);
        let value = serde_json::from_str(&text).unwrap_or_else(|_| Value::from(text));
        facts.insert(format!("{name} = {value}"));
    }
    Ok(facts)
}

/// Runs a test with a loopback address that no other test uses.
fn with_host(test: impl AsyncFnOnce(&str) -> anyhow::Result<()>) -> anyhow::Result<()> {
    with_cluster(Setup::nodes(0), async |cluster| {
        test(&cluster.host(1)).await
    })
}

#[test]
fn released_settings_are_accepted_from_every_source() -> anyhow::Result<()> {
    with_host(async |host| {
        for source in [Source::File, Source::Flags, Source::Environment] {
            let effective =
                effective_settings(host, source, &baseline::released("settings")?).await?;
            baseline::check("settings", &effective).with_context(|| format!("from {source:?}"))?;
        }
        Ok(())
    })
}

#[test]
fn released_values_of_enumerated_settings_are_accepted() -> anyhow::Result<()> {
    with_host(async |host| {
        for group in ALTERNATIVES {
            let given = group.iter().map(|fact| (*fact).to_owned()).collect();
            let missing = baseline::missing(
                &given,
                &effective_settings(host, Source::File, &given).await?,
            );
            ensure!(missing.is_empty(), "not in effect: {missing:?}");
        }
        Ok(())
    })
}

#[test]
fn removed_or_retyped_setting_is_a_break_in_every_source() -> anyhow::Result<()> {
    with_host(async |host| {
        for source in [Source::File, Source::Flags, Source::Environment] {
            for (name, value) in [("removed_setting", "1"), ("page_size", "true")] {
                let given = Facts::from([format!("{name} = {value}")]);
                let result = effective_settings(host, source, &given).await;
                let is_refused = matches!(&result, Err(error) if error.to_string().contains(name));
                ensure!(is_refused, "{name} from {source:?}: {result:?}");
            }
        }
        Ok(())
    })
}
