//! COPY into a cluster that gets little CPU time.

use crate::support::{execute, finish, rows};
use anyhow::ensure;
use quorate_client::proto::value::Kind;
use quorate_tests::{Setup, with_cluster};
use std::fmt::Write as _;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::sleep;

const ROWS: i64 = 20_000;

/// The timeouts of these tests measure real time.
mod real_time {
    use super::*;

    #[test]
    #[ignore = "release tier: process"]
    fn copy_slows_down_instead_of_repeating_requests() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(1).short_timeouts(), async |cluster| {
            let columns: Vec<String> = (0..16).map(|number| format!("v{number}")).collect();
            let schema = format!(
                "CREATE KEYSPACE k WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 1}};\n\
                 CREATE TABLE k.t (k int, c int, {} int, PRIMARY KEY (k, c))",
                columns.join(" int, ")
            );
            execute(cluster, &schema).await?;
            let directory = tempfile::tempdir()?;
            let mut file = String::new();
            for row in 0..ROWS {
                writeln!(file, "{},{row}{}", row / 100, ",1".repeat(columns.len()))?;
            }
            std::fs::write(directory.path().join("t.csv"), file)?;
            let statement = format!(
                "COPY k.t (k, c, {}) FROM 't.csv' WITH HEADER = false",
                columns.join(", ")
            );
            let child = Command::new(quorate_harness::binary()?)
                .args(["shell", "--request-timeout", "2", "-e", &statement])
                .args(["--host", &cluster.client_address(1)?])
                .current_dir(&directory)
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .kill_on_drop(true)
                .spawn()?;
            let mut copy = Box::pin(finish(child, 0));
            let output = loop {
                cluster.pause(1)?;
                sleep(Duration::from_millis(250)).await;
                cluster.resume(1)?;
                if let Ok(output) = tokio::time::timeout(Duration::from_millis(5), &mut copy).await
                {
                    break output?;
                }
            };
            let text = output.stdout + &output.stderr;
            let retries = text
                .lines()
                .find_map(|line| line.strip_suffix(" requests were retried."))
                .map_or(Ok(0), str::parse::<u32>)?;
            // The file has about 1,000 batches.
            ensure!(retries < 100, "{text}");
            let count = rows(cluster, "SELECT count(*) FROM k.t").await?;
            let count = count.first().and_then(|row| row.first()?.kind.clone());
            assert_eq!(count, Some(Kind::Integer(ROWS)));
            Ok(())
        })
    }
}
