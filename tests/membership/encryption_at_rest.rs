//! The keys of encryption at rest: refused starts, rotation, and the conversion of a running cluster.

use crate::load::Load;
use crate::movement::host_id;
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_diagnostics::Report;
use quorate_tests::{Cluster, Setup, paths_below, program, until, with_cluster};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use tempfile::TempDir;

const MINUTE: Duration = Duration::from_mins(1);

/// A directory with the key files `old` and `new`.
struct Keys(TempDir);

impl Keys {
    fn new() -> anyhow::Result<Self> {
        let keys = Self(tempfile::tempdir()?);
        keys.write("old", &["old"])?;
        keys.write("new", &["new"])?;
        Ok(keys)
    }

    /// Writes a file with one line for each key.
    fn write(&self, file: &str, names: &[&str]) -> anyhow::Result<()> {
        let lines: Vec<String> = names
            .iter()
            .map(|name| format!("sesame-{name:-<32}"))
            .collect();
        Ok(fs::write(self.0.path().join(file), lines.join("\n"))?)
    }

    fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }

    fn setting(&self, files: &[&str]) -> String {
        let paths: Vec<String> = files.iter().map(|file| self.path(file)).collect();
        format!("encryption_key_files={}", paths.join(","))
    }
}

/// The contents and the modification time of each path below a directory.
type Files = BTreeMap<PathBuf, (Vec<u8>, SystemTime)>;

fn files_in(directory: &Path) -> anyhow::Result<Files> {
    let mut files = Files::new();
    for path in paths_below(directory) {
        let bytes = if path.is_dir() {
            Vec::new()
        } else {
            fs::read(&path)?
        };
        let modified = path.metadata()?.modified()?;
        files.insert(path, (bytes, modified));
    }
    Ok(files)
}

async fn write_row(cluster: &Cluster) -> anyhow::Result<()> {
    for statement in [
        "CREATE KEYSPACE vault WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE vault.t (k int PRIMARY KEY)",
        "INSERT INTO vault.t (k) VALUES (1)",
    ] {
        cluster
            .direct(1)?
            .execute(statement, Vec::new(), Consistency::One)
            .await?;
    }
    Ok(())
}

/// Starts node 1 with one more setting, and checks that it has the row.
async fn expect_start(cluster: &mut Cluster, setting: &str) -> anyhow::Result<()> {
    cluster.start_with(1, &["--set", setting])?;
    cluster.wait_until_ready().await?;
    let node = cluster.direct(1)?;
    let rows = node
        .read_all_pages("SELECT k FROM vault.t", Consistency::One, 10)
        .await?;
    ensure!(rows.len() == 1, "{rows:?}");
    Ok(())
}

/// Checks that node 1 refuses to start with one more setting, gives the reason in one line, and changes no file.
async fn expect_refusal(cluster: &mut Cluster, setting: &str, reason: &str) -> anyhow::Result<()> {
    let data = cluster.data_directory(1)?;
    let before = files_in(&data)?;
    cluster.start_with(1, &["--set", setting])?;
    ensure!(!cluster.wait_for_exit(1, MINUTE).await?.success());
    let log = cluster.log(1)?;
    let last_line = log.lines().last().unwrap_or_default();
    ensure!(
        last_line.starts_with("error: ") && last_line.contains(reason),
        "{log}"
    );
    for word in ["corrupt", "check the disk", "sesame"] {
        ensure!(!log.contains(word), "{log}");
    }
    ensure!(
        files_in(&data)? == before,
        "the refused start has changed a file"
    );
    Ok(())
}

/// Runs `quorate check-config` on the directory of node 1, and returns whether it succeeds, with its messages.
fn check_config(cluster: &Cluster, setting: &str) -> anyhow::Result<(bool, String)> {
    let directory = format!("data_directory={}", cluster.data_directory(1)?.display());
    let output = program()?
        .args(["check-config", "--set", "listen_address=127.66.1.1"])
        .args(["--set", &directory, "--set", setting])
        .output()?;
    Ok((output.status.success(), String::from_utf8(output.stderr)?))
}

/// **EN2**.
#[test]
fn wrong_or_missing_key_stops_the_start_and_changes_no_file() -> anyhow::Result<()> {
    let keys = Keys::new()?;
    with_cluster(
        Setup::nodes(1).set(&keys.setting(&["old"])),
        async |cluster| {
            write_row(cluster).await?;
            cluster.kill(1)?;
            // With the wrong key, this setting would discard the commit log if the key were checked late.
            cluster.set(1, "commit_log_damage=skip")?;
            keys.write("both", &["old", "new"])?;
            for (setting, reason) in [
                (keys.setting(&["both"]), "has several lines"),
                (keys.setting(&[]), "is encrypted, but no key is configured"),
                (keys.setting(&["new"]), "is encrypted with another key"),
                (
                    keys.setting(&["old", "absent"]),
                    "absent in encryption_key_files",
                ),
                (
                    "encryption_key_command=false,sesame".to_owned(),
                    "encryption_key_command failed",
                ),
            ] {
                expect_refusal(cluster, &setting, reason).await?;
                let (is_valid, messages) = check_config(cluster, &setting)?;
                ensure!(!is_valid && messages.contains(reason), "{messages}");
            }

            let setting = keys.setting(&["old"]);
            let stored = cluster.data_directory(1)?.join("blobs/node-key");
            fs::copy(&stored, keys.path("node-key"))?;
            fs::remove_file(&stored)?;
            expect_refusal(cluster, &setting, "node-key is missing").await?;
            fs::copy(keys.path("node-key"), &stored)?;

            let (is_valid, messages) = check_config(cluster, &setting)?;
            ensure!(is_valid, "{messages}");
            expect_start(cluster, &setting).await
        },
    )
}

#[test]
fn first_start_resumes_after_a_crash_between_the_node_key_and_the_host_id() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).encrypted_at_rest(), async |cluster| {
        ensure!(cluster.log(1)?.contains("encryption at rest is on"));
        cluster.kill(1)?;
        let data = cluster.data_directory(1)?;
        let stored = fs::read(data.join("blobs/node-key"))?;
        for name in ["blobs/node-key.tmp", "blobs/node-key"] {
            fs::remove_dir_all(&data)?;
            fs::create_dir_all(data.join("blobs"))?;
            fs::write(data.join(name), &stored)?;
            cluster.start(1)?;
            cluster.wait_until_ready().await?;
            cluster.kill(1)?;
        }
        Ok(())
    })
}

#[test]
fn restarts_change_the_key_without_rewriting_a_table_file() -> anyhow::Result<()> {
    let keys = Keys::new()?;
    with_cluster(
        Setup::nodes(1).set(&keys.setting(&["old"])),
        async |cluster| {
            write_row(cluster).await?;
            cluster
                .admin(1, &["snapshot", "create", "before", "vault"])
                .await?;
            cluster.stop(1).await?;
            // A snapshot's files are never compacted, and are links to the table's own.
            let snapshots = cluster.data_directory(1)?.join("snapshots");
            let mut before = files_in(&snapshots)?;
            before.retain(|path, _| path.extension().is_some_and(|extension| extension == "sst"));
            ensure!(!before.is_empty());

            for files in [&["old", "new"][..], &["new"][..]] {
                expect_start(cluster, &keys.setting(files)).await?;
                cluster.stop(1).await?;
            }
            expect_refusal(cluster, &keys.setting(&["old"]), "another key").await?;
            let after = files_in(&snapshots)?;
            ensure!(
                before
                    .iter()
                    .all(|(path, file)| after.get(path) == Some(file))
            );

            expect_start(cluster, &keys.setting(&["new"])).await?;
            cluster
                .admin(
                    1,
                    &["restore", "--snapshot", "before", "vault", "--as", "copy"],
                )
                .await?;
            Ok(())
        },
    )
}

#[test]
fn sighup_applies_the_keys_of_a_command_only_if_one_still_works() -> anyhow::Result<()> {
    let keys = Keys::new()?;
    keys.write("printed", &["old"])?;
    let command = format!("encryption_key_command=cat,{}", keys.path("printed"));
    with_cluster(Setup::nodes(1).set(&command), async |cluster| {
        write_row(cluster).await?;
        for (names, message, count) in [
            (&["new"][..], "failed to apply the encryption keys", 1),
            (&["old", "new"][..], "applied the encryption keys", 1),
            (&["new"][..], "applied the encryption keys", 2),
        ] {
            keys.write("printed", names)?;
            cluster.hang_up(1)?;
            until(message, MINUTE, async || {
                ensure!(cluster.log(1)?.matches(message).count() == count);
                Ok(())
            })
            .await?;
        }
        cluster.kill(1)?;
        cluster.set(1, "encryption_key_command=")?;
        expect_refusal(cluster, &keys.setting(&["old"]), "another key").await?;
        expect_start(cluster, &keys.setting(&["new"])).await
    })
}

/// Waits until `doctor` names exactly these nodes as plain.
async fn expect_plain_nodes(cluster: &Cluster, numbers: &[u8]) -> anyhow::Result<()> {
    let mut expected = Vec::new();
    for number in numbers {
        expected.push(cluster.internode_address(*number)?);
    }
    until("the plain nodes are named", MINUTE, async || {
        let (status, json) = cluster.page(1, "/api/v1/doctor").await?;
        ensure!(status == 200, "{json}");
        let report = Report::from_json(json.as_bytes())?;
        ensure!(report.missing.is_empty(), "{json}");
        let mut named: Vec<String> = report
            .findings
            .into_iter()
            .filter(|finding| finding.check == "unencrypted_node")
            .map(|finding| finding.subject)
            .collect();
        named.sort();
        ensure!(named == expected, "{named:?}");
        Ok(())
    })
    .await
}

#[test]
#[ignore = "release tier: process"]
fn running_cluster_is_converted_one_node_at_a_time() -> anyhow::Result<()> {
    let keys = Keys::new()?;
    with_cluster(Setup::nodes(3).set("num_tokens=2"), async |cluster| {
        let load = Load::begin(cluster).await?;
        expect_plain_nodes(cluster, &[]).await?;
        let mut plain = vec![1, 2, 3];
        for number in 1..=3 {
            cluster.set(number, &keys.setting(&["old"]))?;
        }
        // A key alone converts nothing, and does not prevent the start.
        cluster.stop(2).await?;
        cluster.start(2)?;
        cluster.wait_until_ready().await?;
        ensure!(
            cluster
                .log(2)?
                .contains("the data directory is not encrypted")
        );

        while let Some(number) = plain.last().copied() {
            expect_plain_nodes(cluster, &plain).await?;
            load.wait_for_requests(50).await?;
            let replaced = host_id(cluster, number).await?;
            cluster.stop(number).await?;
            fs::remove_dir_all(cluster.data_directory(number)?)?;
            cluster.start_with(number, &["--replace", &replaced])?;
            until("the node is replaced", 4 * MINUTE, async || {
                cluster.wait_until_ready().await
            })
            .await?;
            ensure!(
                cluster
                    .data_directory(number)?
                    .join("blobs/node-key")
                    .exists()
            );
            plain.pop();
        }
        expect_plain_nodes(cluster, &[]).await?;
        let written = usize::try_from(load.end().await?)?;
        let node = cluster.direct(1)?;
        let rows = node
            .read_all_pages("SELECT k FROM shop.log", Consistency::Quorum, 500)
            .await?;
        assert_eq!(rows.len(), written);
        Ok(())
    })
}
