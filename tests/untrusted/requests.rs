//! Tests the memory limits for the requests and responses of authenticated clients.

use crate::harness::{EVE, EVES_PASSWORD, MIB, with_abuse};
use anyhow::{Context, ensure};
use quorate_client::proto::Consistency;
use quorate_tests::native::{
    ERROR, Native, QUERY, REGISTER, RESULT, Response, frame, query, startup,
};
use quorate_tests::{Cluster, SUPERUSER, SUPERUSER_PASSWORD, Setup, integer, wire, with_cluster};
use std::time::Duration;
use tokio::io::AsyncWriteExt;

/// Creates `city.pictures` with `count` rows of `bytes` bytes.
pub(crate) async fn create_large_rows(
    cluster: &Cluster,
    count: i64,
    bytes: usize,
) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let table = "CREATE TABLE city.pictures (k int PRIMARY KEY, v blob)";
    node.execute(table, Vec::new(), Consistency::One).await?;
    for key in 0..count {
        let values = vec![integer(key), wire(vec![7; bytes])];
        let insert = "INSERT INTO city.pictures (k, v) VALUES (?, ?)";
        node.execute(insert, values, Consistency::One).await?;
    }
    Ok(())
}

#[test]
#[ignore = "release tier: process"]
fn clients_that_never_read_do_not_block_others() -> anyhow::Result<()> {
    with_abuse(
        Setup::nodes(1).set("requests_in_flight_max=256"),
        async |cluster| {
            create_large_rows(cluster, 64, 1 << 20).await?;
            let host = cluster.host(1);
            let mut held = Vec::new();
            for _ in 0..8 {
                let mut native = Native::log_in(&host, SUPERUSER, SUPERUSER_PASSWORD).await?;
                // First read many small responses, so that the node expects small ones.
                for stream in 0..500 {
                    let small = query(stream, "SELECT v FROM city.guests WHERE k = 0");
                    ensure!(native.ask(&small).await?.opcode == RESULT);
                }
                let large: Vec<u8> = (0..2_000)
                    .flat_map(|stream| {
                        query(
                            stream,
                            &format!("SELECT v FROM city.pictures WHERE k = {}", stream % 64),
                        )
                    })
                    .collect();
                native.send(&large).await?;
                held.push(native);
            }
            // A client that starts reading gets every response, though some may be Overloaded errors. Use the
            // last connection, because the others may already have timed out.
            tokio::time::sleep(Duration::from_secs(2)).await;
            let mut native = held.pop().context("nobody")?;
            let mut rows = 0;
            for _ in 0..2_000 {
                let answer = native.answer().await?;
                let overloaded = answer.error().is_some_and(|(code, _)| code == 0x1001);
                ensure!(
                    answer.opcode == RESULT || overloaded,
                    "{:?}",
                    answer.error()
                );
                rows += u32::from(answer.opcode == RESULT);
            }
            ensure!(rows > 200, "{rows} of 2000 answers are rows");
            Ok(held)
        },
    )
}

#[test]
#[ignore = "release tier: process"]
fn oversized_result_is_rejected_with_a_memory_error() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        create_large_rows(cluster, 100, 1 << 20).await?;
        let host = cluster.host(1);
        let mut held = Vec::new();
        for _ in 0..6 {
            let mut native = Native::log_in(&host, SUPERUSER, SUPERUSER_PASSWORD).await?;
            // Send an unpaged scan, and a query that repeats one value in many columns.
            let whole = native.ask(&query(1, "SELECT v FROM city.pictures")).await?;
            let columns = vec!["toJson(v)"; 500].join(", ");
            let wide = format!("SELECT {columns} FROM city.pictures WHERE k = 1");
            let wide = native.ask(&query(2, &wide)).await?;
            for refused in [whole, wide] {
                let (_, text) = refused.error().unwrap_or_default();
                ensure!(
                    text.contains("bytes of memory"),
                    "{} {text}",
                    refused.opcode
                );
            }
            held.push(native);
        }
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn incomplete_frames_use_bounded_memory() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let mut held = Vec::new();
        for _ in 0..60 {
            let mut native = Native::log_in(&host, EVE, EVES_PASSWORD).await?;
            let mut unfinished = frame(1, QUERY, &vec![b'x'; 15 << 20]);
            unfinished.truncate((15 << 20) - 1);
            // Some frames are rejected by their header, and their bodies are discarded.
            let sending = native.send(&unfinished);
            let _ = tokio::time::timeout(Duration::from_secs(5), sending).await;
            held.push(native);
        }
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn compressed_frames_are_limited_by_their_uncompressed_size() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        // An invalid statement of 15 MiB that compresses to 60 KiB.
        let text = vec![b' '; 15 << 20];
        let body = [&(text.len() as u32).to_be_bytes()[..], &text, &[0, 1, 0]].concat();
        let packed = lz4_flex::block::compress(&body);
        let packed = [&(body.len() as u32).to_be_bytes()[..], &packed].concat();
        let mut bomb = frame(1, QUERY, &packed);
        bomb[1] = 1;
        let options = [("COMPRESSION", "lz4")];
        let mut held = Vec::new();
        for _ in 0..20 {
            let mut native = Native::log_in_with(&host, EVE, EVES_PASSWORD, &options).await?;
            native.send(&bomb.repeat(50)).await?;
            held.push(native);
        }
        // Every frame gets a response, even if it is only an Overloaded error.
        let last = held.last_mut().context("nobody")?;
        for _ in 0..50 {
            ensure!(last.answer().await?.opcode == ERROR);
        }
        // Before authentication, a frame may not decompress to more than a login needs.
        let mut unauthenticated = Native::connect(&host).await?;
        let hello = startup(&[("COMPRESSION", "lz4")]);
        ensure!(unauthenticated.ask(&hello).await?.opcode == 3);
        let mut login = bomb.clone();
        login[4] = quorate_tests::native::AUTH_RESPONSE;
        let refused = unauthenticated.ask(&login).await?;
        ensure!(refused.opcode == ERROR, "{refused:?}");
        held.push(unauthenticated);
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn unread_events_use_bounded_memory() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let mut held = Vec::new();
        let kind = b"SCHEMA_CHANGE";
        let mut kinds = 4_000_u16.to_be_bytes().to_vec();
        for _ in 0..4_000 {
            kinds.extend([0, kind.len() as u8]);
            kinds.extend(kind);
        }
        for _ in 0..100 {
            let mut native = Native::log_in(&host, EVE, EVES_PASSWORD).await?;
            for _ in 0..50 {
                native.send(&frame(1, REGISTER, &kinds)).await?;
            }
            held.push(native);
        }
        let node = cluster.direct(1)?;
        for number in 0..40 {
            let create = format!("CREATE TABLE city.t{number} (k int PRIMARY KEY)");
            node.execute(&create, Vec::new(), Consistency::One).await?;
        }
        Ok(held)
    })
}

/// **NC1**.
#[test]
fn pipelined_large_responses_are_all_delivered() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        create_large_rows(cluster, 20, 1_900_000).await?;
        let host = cluster.host(1);
        let mut native = Native::log_in(&host, SUPERUSER, SUPERUSER_PASSWORD).await?;
        for _ in 0..3 {
            for key in 0..20 {
                let select = format!("SELECT v FROM city.pictures WHERE k = {key}");
                native.send(&query(key, &select)).await?;
            }
            for _ in 0..20 {
                let answer = native.answer().await?;
                ensure!(answer.body.len() > 1_900_000, "{:?}", answer.error());
            }
        }
        Ok(native)
    })
}

#[test]
fn throw_on_overload_returns_errors_instead_of_backpressure() -> anyhow::Result<()> {
    // An unoptimized server needs most of the default timeout to work through the burst that it admits.
    let setup = Setup::nodes(1).set("write_timeout_ms=10000");
    with_abuse(setup, async |cluster| {
        let host = cluster.host(1);
        let mut refused = Vec::new();
        let mut native = None;
        for options in [&[][..], &[("THROW_ON_OVERLOAD", "1")]] {
            let connected =
                Native::log_in_with(&host, SUPERUSER, SUPERUSER_PASSWORD, options).await?;
            let (mut reader, mut writer) = connected.0.into_split();
            let writes: Vec<u8> = (0..20_000)
                .flat_map(|stream| query(stream, "INSERT INTO city.guests (k, v) VALUES (7, 1)"))
                .collect();
            let sending = tokio::spawn(async move {
                writer.write_all(&writes).await?;
                std::io::Result::Ok(writer)
            });
            let mut count = 0;
            for _ in 0..20_000 {
                let answer = Response::read(&mut reader).await?;
                match answer.error() {
                    None => ensure!(answer.opcode == RESULT, "{answer:?}"),
                    Some((code, text)) => {
                        ensure!(code == 0x1001, "{code} {text}");
                        count += 1;
                    }
                }
            }
            refused.push(count);
            native = Some((reader, sending.await??));
        }
        // Without the option, the node delays reading until it has capacity.
        ensure!(
            refused.first() == Some(&0) && refused.last() > Some(&0),
            "{refused:?}"
        );
        Ok(native)
    })
}

/// Each of these reads completes as soon as it starts, so their only queue is that of their connection.
#[test]
fn reads_that_wait_too_long_on_their_connection_are_refused() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let keys: Vec<_> = (0..30).map(|key| key.to_string()).collect();
        let keys = keys.join(", ");
        let node = cluster.direct(1)?;
        for cql in [
            "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE ks.t (k int, c int, v int, PRIMARY KEY (k, c))",
            &format!("UPDATE ks.t SET v = 1 WHERE k IN ({keys}) AND c IN ({keys})"),
        ] {
            node.execute(cql, Vec::new(), Consistency::One).await?;
        }
        let sum = format!("SELECT sum(v) FROM ks.t WHERE k IN ({keys}) USING TIMEOUT 100ms");
        let reads: Vec<u8> = (0..2_000).flat_map(|stream| query(stream, &sum)).collect();
        let mut native = Native::open(&cluster.host(1)).await?;
        native.send(&reads).await?;
        let mut refused = 0;
        for _ in 0..2_000 {
            let error = native.answer().await?.error();
            refused += usize::from(error.is_some_and(|(code, _)| code == 0x1001));
        }
        ensure!((1..2_000).contains(&refused), "{refused} were refused");
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn continuously_sending_client_does_not_hit_the_frame_timeout() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let native = Native::log_in(&host, SUPERUSER, SUPERUSER_PASSWORD).await?;
        let (reader, mut writer) = native.0.into_split();
        let answers = tokio::spawn(async move {
            let mut reader = reader;
            let mut sink = tokio::io::sink();
            tokio::io::copy(&mut reader, &mut sink).await
        });
        // Send chunks that do not end on frame boundaries, for longer than the timeout of one frame.
        let long = "x".repeat(70_000);
        let select = format!("SELECT v FROM city.guests WHERE k = 0 /* {long} */");
        let frames = query(1, &select).repeat(50);
        let begun = std::time::Instant::now();
        while begun.elapsed() < Duration::from_secs(40) {
            for part in frames.chunks(65_536) {
                writer.write_all(part).await.context("the node has gone")?;
                tokio::time::sleep(Duration::from_millis(25)).await;
            }
        }
        ensure!(!answers.is_finished());
        Ok(writer)
    })
}

#[test]
#[ignore = "release tier: process"]
fn idle_connections_release_their_buffers() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        create_large_rows(cluster, 1, 1_900_000).await?;
        let host = cluster.host(1);
        let before = cluster.resident_bytes(1)?;
        let mut held = Vec::new();
        for _ in 0..100 {
            let mut native = Native::log_in(&host, SUPERUSER, SUPERUSER_PASSWORD).await?;
            let long = "x".repeat(4 << 20);
            let select = format!("SELECT v FROM city.pictures WHERE k = 0 /* {long} */");
            ensure!(native.ask(&query(1, &select)).await?.opcode == RESULT);
            held.push(native);
        }
        let grown = cluster.resident_bytes(1)?.saturating_sub(before);
        ensure!(
            grown < 96 * MIB,
            "idle connections hold {} MiB",
            grown / MIB
        );
        Ok(held)
    })
}
