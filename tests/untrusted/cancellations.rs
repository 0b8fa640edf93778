//! Tests bursts of cancelled gRPC calls, which a node finds in its input after a pause.

use anyhow::ensure;
use quorate_tests::{Setup, with_cluster};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// More than the limits on concurrent calls, on resets and on small DATA frames.
const CANCELLED_CALLS: u32 = 10_000;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const CANCEL: u32 = 8;

/// POST, http, and three headers that are added to the HPACK table: the path, the authority and the content type.
const FIRST_HEADERS: &[u8] =
    b"\x83\x86\x44\x1b/quorate.v1.Quorate/Execute\x41\x04node\x5f\x10application/grpc";
/// The same headers, taken from the table.
const LATER_HEADERS: &[u8] = b"\x83\x86\xc0\xbf\xbe";
/// An `ExecuteRequest` with its gRPC prefix.
const MESSAGE: &[u8] = b"\0\0\0\0\x1e\x0a\x1cSELECT key FROM system.local";

fn frame(kind: u8, flags: u8, stream: u32, body: &[u8]) -> Vec<u8> {
    let [_, length @ ..] = u32::try_from(body.len()).unwrap_or(0).to_be_bytes();
    [&length[..], &[kind, flags], &stream.to_be_bytes(), body].concat()
}

/// Reads frames until the result of the call `stream` arrives.
async fn expect_result(socket: &mut TcpStream, stream: u32) -> anyhow::Result<()> {
    loop {
        let mut header = [0; 9];
        tokio::time::timeout(Duration::from_mins(1), socket.read_exact(&mut header)).await??;
        let [high, middle, low, kind, _, id @ ..] = header;
        let mut body = vec![0; usize::try_from(u32::from_be_bytes([0, high, middle, low]))?];
        socket.read_exact(&mut body).await?;
        ensure!(kind != GOAWAY, "GOAWAY: {}", body.escape_ascii());
        if kind == DATA && u32::from_be_bytes(id) == stream {
            return Ok(());
        }
    }
}

#[test]
fn cancelled_grpc_calls_do_not_close_their_connection() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let mut socket = TcpStream::connect(cluster.client_address(1)?).await?;
        let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        bytes.extend(frame(SETTINGS, 0, 0, &[]));
        bytes.extend(frame(HEADERS, END_HEADERS, 1, FIRST_HEADERS));
        bytes.extend(frame(DATA, END_STREAM, 1, MESSAGE));
        socket.write_all(&bytes).await?;
        expect_result(&mut socket, 1).await?;

        bytes.clear();
        let last = 3 + 2 * CANCELLED_CALLS;
        for stream in (3..last).step_by(2) {
            bytes.extend(frame(HEADERS, END_HEADERS, stream, LATER_HEADERS));
            bytes.extend(frame(DATA, 0, stream, MESSAGE));
            bytes.extend(frame(RST_STREAM, 0, stream, &CANCEL.to_be_bytes()));
        }
        bytes.extend(frame(HEADERS, END_HEADERS, last, LATER_HEADERS));
        bytes.extend(frame(DATA, END_STREAM, last, MESSAGE));
        socket.write_all(&bytes).await?;
        expect_result(&mut socket, last).await
    })
}
