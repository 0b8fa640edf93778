//! Connections that say nothing, or nonsense.

use crate::guest::MIB;
use crate::guest::besieged;
use crate::native::Native;
use crate::native::OPTIONS;
use crate::native::PORT;
use crate::native::RESULT;
use crate::native::frame;
use crate::native::query;
use crate::native::startup;
use anyhow::ensure;
use quorate_client::Access;
use quorate_tests::Direct;
use quorate_tests::SUPERUSER;
use quorate_tests::SUPERUSER_PASSWORD;
use quorate_tests::Setup;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// More than the node may have files.
const SILENT: usize = 1_100;

#[test]
#[ignore = "release tier: process"]
fn strangers_leave_files_for_writes_and_room_for_others() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).short_timeouts().with_files(1_024);
    besieged(setup, async |cluster| {
        let client = cluster.client_address(1)?;
        let internode = cluster.internode_address(1)?;
        let native = format!("{}:{PORT}", cluster.host(1));
        let mut held = Vec::new();
        // For longer than strangers may stay.
        for _ in 0..2 {
            for address in [&native, &client, &internode] {
                for _ in 0..SILENT {
                    let mut stranger = TcpStream::connect(address).await?;
                    // Some say something, which makes them no guests.
                    if address == &native {
                        stranger.write_all(&frame(1, OPTIONS, &[])).await?;
                    }
                    held.push(stranger);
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

/// What HTTP/2 begins with, and headers of 8 MiB in frames that do not end.
fn endless_headers() -> Vec<u8> {
    let frame = |kind: u8, stream: u8, body: &[u8]| {
        let [_, length @ ..] = u32::try_from(body.len()).unwrap_or(0).to_be_bytes();
        [&length[..], &[kind, 0, 0, 0, 0, stream], body].concat()
    };
    // One literal header without indexing, as long as all that follows.
    let value = vec![b'x'; 16_000];
    let name = [&[0, 1][..], b"a", &[0x7f, 0x81, 0xff, 0xff, 0x03]].concat();
    let mut said = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    said.extend(frame(4, 0, &[]));
    said.extend(frame(1, 1, &name));
    for _ in 0..(8 << 20) / value.len() {
        said.extend(frame(9, 1, &value));
    }
    said
}

#[test]
fn grpc_on_the_port_for_drivers_is_answered_and_not_held() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
        let native = format!("{}:{PORT}", cluster.host(1));
        let refused = Direct::new(&native, Access::default())?.status().await;
        let refused = refused.err().map(|error| format!("{error:#}"));
        let refused = refused.unwrap_or_default();
        ensure!(
            refused.contains("serves the CQL native protocol"),
            "{refused}"
        );
        let before = cluster.resident_bytes(1)?;
        let (said, mut held) = (endless_headers(), Vec::new());
        let mut most = before;
        for _ in 0..40 {
            let mut stranger = TcpStream::connect(&native).await?;
            // The node ends it before all is said.
            let saying = stranger.write_all(&said);
            let _ = tokio::time::timeout(Duration::from_millis(200), saying).await;
            held.push(stranger);
            most = most.max(cluster.resident_bytes(1)?);
        }
        let grown = most.saturating_sub(before);
        ensure!(grown < 40 * MIB, "it holds {} MiB more", grown / MIB);
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_frame_that_does_not_end_ends_its_connection_and_a_quiet_client_stays() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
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
fn what_comes_before_a_login_is_little_and_short() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
        let before = cluster.resident_bytes(1)?;
        let mut held = Vec::new();
        let v5 = |mut frame: Vec<u8>| {
            frame[0] = 5;
            frame
        };
        let hello = startup(&[("CQL_VERSION", "3.0.0"), ("COMPRESSION", "lz4")]);
        for number in 0..400 {
            let mut native = Native::connect(cluster).await?;
            let said = match number % 4 {
                // Questions without end, of which the answers are not read.
                0 => frame(1, OPTIONS, &[]).repeat(20_000),
                // Segments that are none, and a half one of the largest size.
                1 => [v5(hello.clone()), vec![0xff; 60_000]].concat(),
                2 => [v5(hello.clone()), vec![0; 60_000]].concat(),
                // Many options, which nobody needs.
                _ => {
                    let name = "x".repeat(50);
                    startup(&vec![(name.as_str(), "y"); 1_000])
                }
            };
            // The node may have closed it already.
            let sending = native.send(&said);
            let _ = tokio::time::timeout(Duration::from_millis(50), sending).await;
            held.push(native);
        }
        let grown = cluster.resident_bytes(1)?.saturating_sub(before);
        ensure!(grown < 64 * MIB, "strangers hold {} MiB", grown / MIB);
        for native in &mut held {
            let is_closed = native.is_closed_within(Duration::from_secs(30)).await;
            ensure!(is_closed, "a stranger stays");
        }
        Ok(held)
    })
}
