//! Tests that idle, slow and non-reading clients use little of a node's memory, and are eventually
//! disconnected.

use crate::clients::wait_for_native_port;
use anyhow::{Context, ensure};
use futures_util::{StreamExt, stream};
use quorate_tests::native::{Native, OPTIONS, RESULT, frame, query, startup};
use quorate_tests::{Cluster, Setup, integer, proto, until, with_cluster};
use std::time::{Duration, Instant};

/// The number of half-open connections of each kind.
const HALF_OPEN: usize = 500;
/// The handshake timeout is ten seconds, and a busy machine adds to that.
const CLOSED_WITHIN: Duration = Duration::from_secs(30);
const MIB: u64 = 1 << 20;

async fn insert_picture(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let one = proto::Consistency::One;
    for statement in [
        "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE shop.pictures (k int PRIMARY KEY, v blob)",
    ] {
        node.execute(statement, Vec::new(), one).await?;
    }
    let picture = quorate_tests::wire(vec![7; 1 << 20]);
    let insert = "INSERT INTO shop.pictures (k, v) VALUES (?, ?)";
    node.execute(insert, vec![integer(1), picture], one).await?;
    Ok(())
}

async fn read_pictures(stream: &mut Native, count: usize) -> anyhow::Result<()> {
    for number in 0..count {
        let answer = stream.answer().await?;
        ensure!(
            answer.opcode == RESULT && answer.body.len() as u64 > MIB,
            "answer {number}: {:?}",
            answer.error()
        );
    }
    Ok(())
}

#[test]
fn unread_responses_apply_backpressure() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        wait_for_native_port(cluster, 1).await?;
        insert_picture(cluster).await?;
        let select = query(1, "SELECT v FROM shop.pictures WHERE k = 1");
        let asked = 200;

        let before = cluster.resident_bytes(1)?;
        let mut streams = Vec::new();
        for _ in 0..5 {
            let mut stream = Native::open(&cluster.host(1)).await?;
            stream.send(&select.repeat(asked)).await?;
            streams.push(stream);
        }
        // The clients have requested 1,000 MiB, and each has a share of 32 MiB.
        let has_stopped_growing = async || {
            let last = cluster.resident_bytes(1)?.saturating_sub(before);
            tokio::time::sleep(Duration::from_secs(1)).await;
            let held = cluster.resident_bytes(1)?.saturating_sub(before);
            ensure!(held < 200 * MIB, "answers that wait hold {held} bytes");
            ensure!(held <= last + MIB, "still more");
            Ok(())
        };
        until(
            "the node has stopped reading",
            CLOSED_WITHIN,
            has_stopped_growing,
        )
        .await?;
        let early = 20;
        for stream in &mut streams {
            read_pictures(stream, early).await?;
        }
        until(
            "the sent responses are freed",
            CLOSED_WITHIN,
            has_stopped_growing,
        )
        .await?;
        // A client that continues reading receives every response.
        read_pictures(streams.first_mut().context("no stream")?, asked - early).await
    })
}

#[test]
fn idle_sessions_do_not_retain_large_messages() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        insert_picture(cluster).await?;
        let select = "SELECT v FROM shop.pictures WHERE k = 1 AND v = ? ALLOW FILTERING";
        let request = proto::SessionRequest {
            id: 1,
            request: Some(proto::session_request::Request::Execute(
                proto::ExecuteRequest {
                    statement: Some(proto::execute_request::Statement::Cql(select.to_owned())),
                    values: vec![quorate_tests::wire(vec![7; 1 << 20])],
                    ..proto::ExecuteRequest::default()
                },
            )),
        };
        let before = cluster.resident_bytes(1)?;
        let mut sessions = Vec::new();
        // 128 MiB travel in each direction.
        for _ in 0..128 {
            let mut node = cluster.direct(1)?;
            let requests = stream::iter([request.clone()]).chain(stream::pending());
            let mut responses = node.service.session(requests).await?.into_inner();
            match responses
                .message()
                .await?
                .and_then(|message| message.response)
            {
                Some(proto::session_response::Response::Execute(result)) => {
                    ensure!(quorate_tests::rows_of(result).len() == 1);
                }
                other => anyhow::bail!("unexpected response: {other:?}"),
            }
            sessions.push((node, responses));
        }
        until("the messages are freed", CLOSED_WITHIN, async || {
            let held = cluster.resident_bytes(1)?.saturating_sub(before);
            ensure!(held < 64 * MIB, "idle sessions hold {held} bytes");
            Ok(())
        })
        .await
    })
}

/// These tests depend on the node's handshake and idle timeouts.
#[cfg(test)]
mod real_time {
    use super::*;

    #[test]
    fn incomplete_handshakes_time_out_and_use_little_memory() -> anyhow::Result<()> {
        with_cluster(Setup::nodes(1), async |cluster| {
            wait_for_native_port(cluster, 1).await?;
            let before = cluster.resident_bytes(1)?;
            let mut streams = Vec::new();
            // Send nothing, half a header, or the beginning of the largest allowed frame.
            let large = [&[4, 0, 0, 0, 1, 0, 1, 0, 0][..], &[b'x'; 100]].concat();
            for prefix in [&[][..], &startup(&[])[..5], &large] {
                for _ in 0..HALF_OPEN {
                    let mut stream = Native::connect(&cluster.host(1)).await?;
                    stream.send(prefix).await?;
                    streams.push(stream);
                }
            }
            let held = cluster.resident_bytes(1)?.saturating_sub(before);
            ensure!(
                held < 24 * MIB,
                "{} connections hold {held} bytes",
                streams.len()
            );
            let begun = Instant::now();
            for stream in &mut streams {
                ensure!(stream.is_closed_within(CLOSED_WITHIN).await);
            }
            ensure!(begun.elapsed() < CLOSED_WITHIN);
            // A new client can still connect.
            Native::open(&cluster.host(1)).await.map(drop)
        })
    }

    #[test]
    fn idle_connection_is_closed_and_active_one_stays_open() -> anyhow::Result<()> {
        let setup = Setup::nodes(1).set("native_idle_timeout_ms=1500");
        with_cluster(setup, async |cluster| {
            wait_for_native_port(cluster, 1).await?;
            let mut silent = Native::open(&cluster.host(1)).await?;
            let mut active = Native::open(&cluster.host(1)).await?;
            let begun = Instant::now();
            while begun.elapsed() < Duration::from_secs(3) {
                let answer = active.ask(&frame(0, OPTIONS, &[])).await;
                answer.context("the active connection was closed")?;
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            ensure!(silent.is_closed_within(CLOSED_WITHIN).await);
            Ok(())
        })
    }
}
