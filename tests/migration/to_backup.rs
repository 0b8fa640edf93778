//! `--to-backup` writes a backup that passes the verification and restores to the source's data.

use crate::faults::{Fault, Proxy};
use crate::support::{
    Importer, TIMEOUT, execute, finish, native_address, same_rows, with_clusters,
};
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, Setup, program, until};
use std::path::Path;
use std::process::Stdio;
use tokio::process::Command;

const ROWS: usize = 120;
const SCRIPT: &str = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
    CREATE TABLE ks.a (k int, c decimal, s text STATIC, v int, l list<int>, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC);
    CREATE INDEX ON ks.a (v);
    CREATE TABLE ks.counts (k int PRIMARY KEY, n counter);
    CREATE TABLE ks.empty (k int PRIMARY KEY);
    UPDATE ks.counts SET n = n + 7 WHERE k = 1;
    INSERT INTO ks.a (k, s) VALUES (-1, 'static only');
    INSERT INTO ks.a (k, c) VALUES (-2, 0.50)";

#[test]
fn an_interrupted_backup_resumes_verifies_and_restores() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let (top, config) = (
        directory.path().display(),
        directory.path().join("quorate.toml"),
    );
    let setting = format!(
        "repositories={{ old = {{ url = 'file://{top}/objects', key_files = ['{top}/key'] }} }}"
    );
    std::fs::write(&config, &setting)?;
    std::fs::write(directory.path().join("key"), "k".repeat(64))?;
    with_clusters(
        Setup::nodes(1),
        Setup::nodes(1).set(&setting),
        async |source, target| {
            fill(source).await?;
            let proxy = Proxy::start(native_address(source).parse()?).await?;
            let (to_backup, key) = (
                format!("--to-backup={top}/objects"),
                format!("--backup-key={top}/key"),
            );
            let importer = Importer::from_address(&proxy.address().to_string(), None)?;
            let importer = importer.with(&[
                "--keyspace=ks",
                &to_backup,
                "--page-size=2",
                "--concurrency=1",
                "--json",
            ]);
            let interrupt = async || {
                proxy.script(|number| {
                    if number < ROWS / 3 {
                        Fault::None
                    } else {
                        Fault::Hang
                    }
                });
                let mut child = importer.command(&[&key])?.spawn()?;
                until("the import hangs", TIMEOUT, async || {
                    ensure!(proxy.executions() > ROWS / 3 || child.try_wait()?.is_some());
                    Ok(())
                })
                .await?;
                importer
                    .run(&[&key], 1)
                    .await?
                    .mentions(&["another import"])?;
                child.kill().await?;
                proxy.script(|_| Fault::None);
                anyhow::Ok(())
            };
            let copied_rows = async |arguments: &[&str]| {
                let rows = importer.run(arguments, 0).await?.json("/copy/rows")?;
                anyhow::Ok(rows.as_u64().context("no row count")? as usize)
            };

            interrupt().await?;
            verify_backup(&config, 1).await?;
            importer.run(&[], 1).await?.mentions(&["--backup-key"])?;
            assert!((1..ROWS).contains(&copied_rows(&[&key]).await?));
            verify_backup(&config, 0).await?;
            target.admin(1, &["restore", "old"]).await?;
            compare(source, target).await?;

            // The new column changes the IDs of the others, so the finished parts must not be reused.
            interrupt().await?;
            execute(source, "ALTER TABLE ks.a ADD b int").await?;
            assert_eq!(copied_rows(&[&key]).await?, ROWS + 3);
            target.admin(1, &["restore", "old", "--replace"]).await?;
            compare(source, target).await?;

            interrupt().await?;
            assert_eq!(copied_rows(&[&key, "--restart"]).await?, ROWS + 3);

            target
                .admin(1, &["backup", "init", "old", "--adopt"])
                .await?;
            importer
                .run(&[&key], 1)
                .await?
                .mentions(&["another cluster"])
        },
    )
}

#[test]
fn tables_imported_one_by_one_are_all_kept_and_restored() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let top = directory.path().display();
    let setting = format!("repositories={{ old = {{ url = 'file://{top}' }} }}");
    with_clusters(
        Setup::nodes(1),
        Setup::nodes(1).set(&setting),
        async |source, target| {
            execute(source, SCRIPT).await?;
            let to_backup = format!("--to-backup={top}");
            let importer = Importer::from_address(&native_address(source), None)?
                .with(&["--keyspace=ks", &to_backup]);
            for tables in ["--table=a,empty", "--table=counts"] {
                importer.run(&[tables], 0).await?;
            }
            target
                .admin(1, &["backup", "init", "old", "--adopt", "--no-encryption"])
                .await?;
            target
                .admin(1, &["backup", "prune", "old", "--keep", "1"])
                .await?;
            target.admin(1, &["restore", "old"]).await?;
            assert_eq!(same_rows(source, target, "SELECT * FROM ks.a").await?, 2);
            assert_eq!(
                same_rows(source, target, "SELECT * FROM ks.counts").await?,
                1
            );
            Ok(())
        },
    )
}

async fn fill(source: &Cluster) -> anyhow::Result<()> {
    execute(source, SCRIPT).await?;
    for row in 0..ROWS {
        let key = row / 5;
        let insert = format!(
            "INSERT INTO ks.a (k, c, s, v, l) VALUES ({key}, {row}, 's', {row}, [3, 1, {row}]) USING TIMESTAMP {row} AND TTL 150000"
        );
        execute(source, &insert).await?;
    }
    Ok(())
}

async fn compare(source: &Cluster, target: &Cluster) -> anyhow::Result<()> {
    let all =
        "SELECT k, c, s, v, l, WRITETIME(s), WRITETIME(v), WRITETIME(l), TTL(v) / 100000 FROM ks.a";
    assert_eq!(same_rows(source, target, all).await?, ROWS + 2);
    assert_eq!(
        same_rows(source, target, "SELECT * FROM ks.empty").await?,
        0
    );
    for cluster in [source, target] {
        execute(cluster, "UPDATE ks.counts SET n = n + 1 WHERE k = 1").await?;
    }
    assert_eq!(
        same_rows(source, target, "SELECT * FROM ks.counts").await?,
        1
    );
    let indexed = async || same_rows(source, target, "SELECT c FROM ks.a WHERE v = 9").await;
    assert_eq!(until("the index is built", TIMEOUT, indexed).await?, 1);
    Ok(())
}

async fn verify_backup(config: &Path, code: i32) -> anyhow::Result<()> {
    let mut command = Command::from(program()?);
    command
        .args(["verify-backup", "old", "--deep", "--config"])
        .arg(config);
    let child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    finish(child, code).await.map(drop)
}
