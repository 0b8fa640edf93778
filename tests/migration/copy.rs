//! The copy: resuming, failures of either cluster, schema changes, rejected rows and the rate limit.

use crate::faults::{Fault, Proxy};
use crate::support::{
    Importer, TIMEOUT, execute, finish, native_address, rows, same_rows, with_clusters, with_pair,
};
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, Setup, signal, until};
use std::fs;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;

const SELECT: &str = "SELECT k, c, v, WRITETIME(v) FROM ks.t";
const ROWS: usize = 300;

/// Creates three partitions of ten pages each, and an importer that reads them through a proxy, one page at a time.
async fn prepare(source: &Cluster, target: &Cluster) -> anyhow::Result<(Proxy, Importer)> {
    let schema = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
                  CREATE TABLE ks.t (k int, c int, v text, PRIMARY KEY (k, c))";
    execute(source, schema).await?;
    for k in 0..3 {
        let insert =
            |c| format!("INSERT INTO ks.t (k, c, v) VALUES ({k}, {c}, 'v{c}') USING TIMESTAMP {c}");
        let inserts: Vec<_> = (0..ROWS / 3).map(insert).collect();
        execute(
            source,
            &format!("BEGIN BATCH {} APPLY BATCH", inserts.join("; ")),
        )
        .await?;
    }
    let proxy = Proxy::start(native_address(source).parse()?).await?;
    let importer = Importer::from_address(&proxy.address().to_string(), Some(target))?;
    Ok((
        proxy,
        importer.with(&[
            "--keyspace=ks",
            "--concurrency=1",
            "--page-size=10",
            "--recheck-delay=0",
        ]),
    ))
}

/// Starts a copy, and makes the source unavailable once the target has some more rows.
async fn stall(proxy: &Proxy, importer: &Importer, target: &Cluster) -> anyhow::Result<Child> {
    let count = async || {
        rows(target, "SELECT k FROM ks.t")
            .await
            .map_or(0, |rows| rows.len())
    };
    let before = count().await;
    proxy.script(|_| Fault::Unavailable);
    let child = importer.command(&["--json"])?.spawn()?;
    // The number of empty ranges before the next row depends on the source's tokens.
    while count().await == before {
        allow_pages(proxy, 3).await?;
    }
    Ok(child)
}

/// Waits until the importer has stored `count` more pages, after which the source is unavailable.
async fn allow_pages(proxy: &Proxy, count: usize) -> anyhow::Result<()> {
    proxy.script(move |number| {
        if number < count {
            Fault::None
        } else {
            Fault::Unavailable
        }
    });
    until("the importer requests another page", TIMEOUT, async || {
        ensure!(proxy.executions() > count);
        Ok(())
    })
    .await
}

/// Waits until the standard error of a process has a line with this text.
async fn wait_for_line(child: &mut Child, text: &str) -> anyhow::Result<()> {
    let mut lines = BufReader::new(child.stderr.as_mut().context("no pipe")?).lines();
    while let Some(line) = lines.next_line().await? {
        if line.contains(text) {
            return Ok(());
        }
    }
    anyhow::bail!("the importer ended without printing {text:?}")
}

#[test]
fn an_interrupted_copy_resumes_inside_a_partition() -> anyhow::Result<()> {
    with_clusters(
        Setup::nodes(1),
        Setup::nodes(1).secured(),
        async |source, target| {
            let (proxy, importer) = prepare(source, target).await?;
            importer
                .run(&["--password=wrong"], 1)
                .await?
                .mentions(&["cannot connect to Quorate"])?;
            let child = stall(&proxy, &importer, target).await?;
            importer
                .run(&[], 1)
                .await?
                .mentions(&["another import is using"])?;
            signal(child.id().context("no process")?, "INT")?;
            assert_eq!(finish(child, 130).await?.json("/status")?, "interrupted");
            let stored = rows(target, SELECT).await?.len();
            assert!(stored < ROWS / 3);

            proxy.script(|_| Fault::None);
            let resumed = importer.run(&["--json"], 0).await?;
            assert_eq!(resumed.json("/copy/earlier_rows")?, stored);
            assert_eq!(resumed.json("/copy/rows")?, ROWS - stored);
            assert_eq!(same_rows(source, target, SELECT).await?, ROWS);

            // The checkpoint does not notice TRUNCATE, but the verification does.
            execute(target, "TRUNCATE ks.t").await?;
            importer
                .run(&["--max-differences=1"], 3)
                .await?
                .mentions(&["--restart", "missing row"])?;
            importer.run(&["--restart"], 0).await?;

            execute(target, "DROP TABLE ks.t").await?;
            stall(&proxy, &importer, target).await?.kill().await?;
            proxy.script(|_| Fault::None);
            importer.run(&["--no-verify"], 0).await?;
            assert_eq!(same_rows(source, target, SELECT).await?, ROWS);

            importer
                .run(&["--no-verify", "--checkpoint=new"], 0)
                .await?
                .mentions(&["ks.t already has rows in the target"])?;
            fs::write(importer.path("quorate-import.json"), "{\"version\":1,")?;
            importer
                .run(&[], 1)
                .await?
                .mentions(&["quorate-import.json is not a valid checkpoint"])
        },
    )
}

#[test]
fn failures_of_either_cluster_are_retried_until_the_limit() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        let (proxy, importer) = prepare(source, target).await?;
        let to_itself = Importer::new(source, source)?;
        to_itself
            .run(&["--keyspace=ks"], 1)
            .await?
            .mentions(&["the same cluster"])?;

        proxy.script(|_| Fault::ReadTimeout);
        let failed = importer.run(&["--retry-for=0", "--json"], 1).await?;
        assert_eq!(failed.json("/status")?, "failed");
        failed.mentions(&["token range (", "ks.t", "--retry-for"])?;

        let mut child = stall(&proxy, &importer, target).await?;
        target.kill(1)?;
        proxy.script(|number| match number {
            2 | 3 => Fault::ReadTimeout,
            5 => Fault::Cut,
            7 => Fault::Garbage,
            _ => Fault::None,
        });
        wait_for_line(&mut child, "writing ks.t to Quorate failed, retrying").await?;
        target.start(1)?;
        target.wait_until_ready().await?;
        assert_eq!(finish(child, 0).await?.json("/copy/rows")?, ROWS);
        assert_eq!(same_rows(source, target, SELECT).await?, ROWS);

        let throttled = importer
            .run(&["--restart", "--no-verify", "--json", "--rate=20kB"], 0)
            .await?;
        let number = |pointer| throttled.json(pointer)?.as_f64().context("not a number");
        // The limiter allows a burst of a quarter of a second.
        assert!(number("/copy/seconds")? + 0.25 >= number("/copy/bytes")? / 20_000.0);
        Ok(())
    })
}

#[test]
fn a_schema_change_stops_the_copy_and_the_table_is_copied_again() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        let (proxy, importer) = prepare(source, target).await?;
        for change in [
            "ALTER TABLE ks.t ADD extra int",
            "ALTER TABLE ks.t DROP extra",
        ] {
            let child = stall(&proxy, &importer, target).await?;
            execute(source, change).await?;
            proxy.script(|_| Fault::None);
            finish(child, 1)
                .await?
                .mentions(&["the schema of ks.t changed", "extra"])?;
            execute(target, change).await?;
            let again = importer.run(&["--json"], 0).await?;
            again.mentions(&["copied from the beginning"])?;
            assert_eq!(again.json("/copy/rows")?, ROWS);
            execute(target, "DROP TABLE ks.t").await?;
        }
        Ok(())
    })
}

#[test]
fn rejected_rows_are_listed_and_retried_by_the_next_run() -> anyhow::Result<()> {
    let setup = || Setup::nodes(1).with_default_sizes();
    with_clusters(setup(), setup(), async |source, target| {
        let (_proxy, importer) = prepare(source, target).await?;
        // These rows also exceed the size limit of an ordinary response.
        for c in [5, 6] {
            let (cql, value) = (
                format!("UPDATE ks.t SET v = ? WHERE k = 1 AND c = {c}"),
                "x".repeat(5 << 20),
            );
            source.client().await?.execute(&cql, (value,)).await?;
        }
        let limit = "column_value_size_fail_threshold";
        target.admin(1, &["settings", "set", limit, "1MiB"]).await?;
        importer
            .run(&["--max-rejected=0"], 1)
            .await?
            .mentions(&["--max-rejected"])?;

        let output = importer.run(&["--json", "--no-verify"], 3).await?;
        assert_eq!(output.json("/status")?, "rejected");
        assert_eq!(output.json("/copy/rejected")?, 2);
        assert_eq!(rows(target, SELECT).await?.len(), ROWS - 2);
        let listed = fs::read_to_string(importer.path("quorate-import.json.rejected.jsonl"))?;
        for text in [
            "ks.t",
            "k = 1 AND c = 5",
            "k = 1 AND c = 6",
            "column_value_size",
        ] {
            assert!(listed.contains(text), "{listed}");
        }

        target.admin(1, &["settings", "reset", limit]).await?;
        assert_eq!(
            importer.run(&["--json"], 0).await?.json("/copy/rejected")?,
            0
        );
        assert_eq!(
            same_rows(source, target, "SELECT k, c, WRITETIME(v) FROM ks.t").await?,
            ROWS
        );
        Ok(())
    })
}

#[test]
fn no_part_of_a_rejected_large_row_is_written() -> anyhow::Result<()> {
    let setup = || Setup::nodes(1).with_default_sizes();
    let limited = setup().set("column_value_size_fail_threshold=2000000");
    with_clusters(setup(), limited, async |source, target| {
        let script = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
            CREATE TABLE ks.t (k int PRIMARY KEY, a text, b text)";
        execute(source, script).await?;
        let client = source.client().await?;
        for (k, a, b) in [
            (1, 1, 2_100_000),
            (2, 2_100_000, 1),
            (3, 1_100_000, 1_100_000),
        ] {
            client
                .execute(
                    "INSERT INTO ks.t (k, a, b) VALUES (?, ?, ?)",
                    (k, "x".repeat(a), "x".repeat(b)),
                )
                .await?;
        }
        let importer =
            Importer::new(source, target)?.with(&["--keyspace=ks", "--json", "--no-verify"]);
        assert_eq!(importer.run(&[], 3).await?.json("/copy/rejected")?, 2);
        assert_eq!(rows(target, "SELECT k FROM ks.t").await?.len(), 1);
        same_rows(
            source,
            target,
            "SELECT WRITETIME(a), WRITETIME(b) FROM ks.t WHERE k = 3",
        )
        .await
        .map(drop)
    })
}
