//! Tests connection limits and timeouts with clients that send nothing or invalid data.

use crate::harness::{MIB, with_abuse};
use anyhow::ensure;
use quorate_client::Access;
use quorate_harness::NATIVE_PORT;
use quorate_tests::native::{Native, OPTIONS, RESULT, frame, query, startup};
use quorate_tests::{Direct, SUPERUSER, SUPERUSER_PASSWORD, Setup, fails_with};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// The number of idle connections per port, which exceeds the node's open file limit.
const SILENT: usize = 1_100;

#[test]
#[ignore = "release tier: process"]
fn unauthenticated_connections_do_not_exhaust_files_or_connection_slots() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).short_timeouts().with_files(1_024);
    with_abuse(setup, async |cluster| {
        let client = cluster.client_address(1)?;
        let internode = cluster.internode_address(1)?;
        let native = format!("{}:{NATIVE_PORT}", cluster.host(1));
        let mut held = Vec::new();
        // Keep this up for longer than the handshake timeout.
        for _ in 0..2 {
            for address in [&native, &client, &internode] {
                for _ in 0..SILENT {
                    let mut unauthenticated = TcpStream::connect(address).await?;
                    // Sending OPTIONS does not make a connection authenticated.
                    if address == &native {
                        unauthenticated.write_all(&frame(1, OPTIONS, &[])).await?;
                    }
                    held.push(unauthenticated);
                }
            }
            cluster.direct(1)?.status().await?;
            tokio::time::sleep(Duration::from_secs(4)).await;
            let half = held.len() / 2;
            held.drain(..half);
        }
        Ok(held)
    })
}

/// Returns the HTTP/2 preface, followed by 8 MiB of header frames without END_HEADERS.
fn endless_headers() -> Vec<u8> {
    let frame = |kind: u8, stream: u8, body: &[u8]| {
        let [_, length @ ..] = u32::try_from(body.len()).unwrap_or(0).to_be_bytes();
        [&length[..], &[kind, 0, 0, 0, 0, stream], body].concat()
    };
    // One literal header without indexing, as long as all that follows.
    let value = vec![b'x'; 16_000];
    let name = [&[0, 1][..], b"a", &[0x7f, 0x81, 0xff, 0xff, 0x03]].concat();
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend(frame(4, 0, &[]));
    bytes.extend(frame(1, 1, &name));
    for _ in 0..(8 << 20) / value.len() {
        bytes.extend(frame(9, 1, &value));
    }
    bytes
}

#[test]
fn grpc_on_the_native_port_gets_an_error_and_is_not_buffered() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let native = format!("{}:{NATIVE_PORT}", cluster.host(1));
        let refused = Direct::new(&native, Access::default())?.status().await;
        fails_with(refused, "serves the CQL native protocol")?;
        let before = cluster.resident_bytes(1)?;
        let (bytes, mut held) = (endless_headers(), Vec::new());
        let mut most = before;
        for _ in 0..40 {
            let mut unauthenticated = TcpStream::connect(&native).await?;
            // The node closes the connection before everything is sent.
            let sending = unauthenticated.write_all(&bytes);
            let _ = tokio::time::timeout(Duration::from_millis(200), sending).await;
            held.push(unauthenticated);
            most = most.max(cluster.resident_bytes(1)?);
        }
        let grown = most.saturating_sub(before);
        ensure!(grown < 40 * MIB, "it holds {} MiB more", grown / MIB);
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn incomplete_frame_times_out_but_idle_connection_stays_open() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let mut quiet = Native::log_in(&host, SUPERUSER, SUPERUSER_PASSWORD).await?;
        let mut slow = Native::log_in(&host, SUPERUSER, SUPERUSER_PASSWORD).await?;
        let whole = query(
            1,
            &format!(
                "SELECT v FROM city.guests WHERE k = 0 {}",
                " ".repeat(99_999)
            ),
        );
        ensure!(quiet.ask(&whole).await?.opcode == RESULT);
        ensure!(slow.ask(&whole).await?.opcode == RESULT);
        slow.send(&whole[..50_000]).await?;
        ensure!(slow.is_closed_within(Duration::from_secs(45)).await);
        ensure!(quiet.ask(&whole).await?.opcode == RESULT);
        Ok(quiet)
    })
}

#[test]
#[ignore = "release tier: process"]
fn unauthenticated_connections_are_limited_in_memory_and_time() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let before = cluster.resident_bytes(1)?;
        let mut held = Vec::new();
        let v5 = |mut frame: Vec<u8>| {
            frame[0] = 5;
            frame
        };
        let hello = startup(&[("COMPRESSION", "lz4")]);
        for number in 0..400 {
            let mut native = Native::connect(&cluster.host(1)).await?;
            let bytes = match number % 4 {
                // Many requests whose responses are never read.
                0 => frame(1, OPTIONS, &[]).repeat(20_000),
                // Invalid segments, and half of a segment of the maximum size.
                1 => [v5(hello.clone()), vec![0xff; 60_000]].concat(),
                2 => [v5(hello.clone()), vec![0; 60_000]].concat(),
                // A STARTUP with many unknown options.
                _ => {
                    let name = "x".repeat(50);
                    startup(&vec![(name.as_str(), "y"); 1_000])
                }
            };
            // The node may have closed it already.
            let sending = native.send(&bytes);
            let _ = tokio::time::timeout(Duration::from_millis(50), sending).await;
            held.push(native);
        }
        let grown = cluster.resident_bytes(1)?.saturating_sub(before);
        ensure!(
            grown < 64 * MIB,
            "unauthenticated clients hold {} MiB",
            grown / MIB
        );
        for native in &mut held {
            let is_closed = native.is_closed_within(Duration::from_secs(30)).await;
            ensure!(is_closed, "a stranger stays");
        }
        Ok(held)
    })
}
