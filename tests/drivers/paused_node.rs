//! A paused node does not hold up the Rust driver, alone or as a part of the shell.

use futures_util::future::try_join_all;
use quorate_client::{Client, ConsistencyLevel, Cql, Operation};
use quorate_tests::{Setup, with_cluster};
use std::time::Duration;

const SCHEMA: [&str; 3] = [
    "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE k.t (k int PRIMARY KEY, v int)",
    "CREATE TABLE k.n (k int PRIMARY KEY, c counter)",
];
const ADD: &str = "UPDATE k.n SET c = c + 1 WHERE k = ?";
const CHANGE: &str = "UPDATE k.t SET v = 2 WHERE k = ? IF v = 1";
const CREATE: &str = "INSERT INTO k.t (k, v) VALUES (?, 1) IF NOT EXISTS";
/// Enough for each node to lead some of the partitions.
const KEYS: i32 = 12;

fn keyed<'a>(client: &'a Client, text: &'a str, key: i32) -> Cql<'a, (i32,)> {
    let statement = client.cql(text).bind((key,));
    statement.idempotency_key(Operation::new())
}

mod real_time {
    use super::*;
    use anyhow::{Context, ensure};
    use quorate_tests::program;
    use std::process::Stdio;
    use std::time::Instant;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

    /// On a busy machine, a healthy node can miss its probe before the paused one does.
    #[test]
    fn keyed_requests_leave_a_paused_node_whose_late_attempts_change_nothing() -> anyhow::Result<()>
    {
        with_cluster(Setup::nodes(3), async |cluster| {
            let client = Client::builder()
                .contact_points([cluster.client_address(1)?])
                .keep_alive(Duration::from_hours(1))
                .request_timeout(Duration::from_mins(1))
                .build()
                .await?;
            for statement in SCHEMA {
                client.cql(statement).execute().await?;
            }
            let view = client.cluster();
            // The paused node must know the statements, or it would reject its late attempts as unprepared.
            for node in &view.nodes {
                for text in [ADD, CHANGE] {
                    let statement = keyed(&client, text, -1).coordinator(node.host_id);
                    statement.execute().await?;
                }
            }

            cluster.pause(3)?;
            let requests = (0..KEYS).map(async |key| {
                let add = keyed(&client, ADD, key).execute();
                let (_, change) = tokio::try_join!(add, keyed(&client, CHANGE, key).execute())?;
                assert!(!change.applied());
                // The condition of the late attempt holds from now on.
                assert!(keyed(&client, CREATE, key).execute().await?.applied());
                anyhow::Ok(())
            });
            try_join_all(requests).await?;
            assert_ne!(client.metrics().retries, 0);
            cluster.resume(3)?;

            for node in &view.nodes {
                for key in 0..KEYS {
                    let read = |text| client.cql(text).bind((key,)).coordinator(node.host_id);
                    let value =
                        read("SELECT v FROM k.t WHERE k = ?").consistency(ConsistencyLevel::Serial);
                    assert_eq!(value.fetch_one::<(i32,)>().await?, (1,));
                    let count =
                        read("SELECT c FROM k.n WHERE k = ?").consistency(ConsistencyLevel::Quorum);
                    assert_eq!(count.fetch_one::<(i64,)>().await?, (1,));
                }
            }
            Ok(())
        })
    }

    #[test]
    fn another_node_answers_a_read_within_half_a_second() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(2), async |cluster| {
            let hosts = format!("{},{}", cluster.host(1), cluster.host(2));
            let mut shell = tokio::process::Command::from(program()?)
                .args(["shell", "--host", &hosts, "--format", "json"])
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .kill_on_drop(true)
                .spawn()?;
            let mut input = shell.stdin.take().context("no stdin")?;
            let mut lines = BufReader::new(shell.stdout.take().context("no stdout")?).lines();
            let mut slowest_read = async || {
                let mut slowest = Duration::ZERO;
                for _ in 0..4 {
                    let started = Instant::now();
                    input.write_all(b"SELECT key FROM system.local;\n").await?;
                    let line = lines.next_line().await?.context("the shell exited")?;
                    ensure!(line.contains("local"), "{line}");
                    slowest = slowest.max(started.elapsed());
                }
                Ok(slowest)
            };
            slowest_read().await?;
            cluster.pause(2)?;
            let slowest = slowest_read().await?;
            ensure!(
                slowest < Duration::from_millis(500),
                "a read took {slowest:?}"
            );
            cluster.resume(2)
        })
    }
}
