//! Tests the gRPC port with incomplete request bodies, large headers and unread responses.

use crate::harness::{EVE, EVES_PASSWORD, MIB, with_abuse};
use anyhow::ensure;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::Request;
use quorate_client::proto;
use quorate_client::proto::session_response::Response;
use quorate_tests::{Cluster, Setup, with_cluster};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

/// The number of calls on one connection.
const CALLS: usize = 24;
/// The message length that each call declares.
const DECLARED_BYTES: u32 = 60 << 20;

/// An HTTP/2 connection and the task that drives it.
struct Http2 {
    calls: SendRequest<Bytes>,
    _connection: Task,
}

struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn connect(cluster: &Cluster) -> anyhow::Result<Http2> {
    let socket = TcpStream::connect(cluster.client_address(1)?).await?;
    let (calls, connection) = h2::client::handshake(socket).await?;
    let connection = tokio::spawn(async move { drop(connection.await) });
    Ok(Http2 {
        calls,
        _connection: Task(connection),
    })
}

/// Starts a call that declares a message of `declared` bytes, without sending any of them.
fn begin(
    http: &mut Http2,
    credentials: Option<&str>,
    declared: u32,
) -> anyhow::Result<(ResponseFuture, SendStream<Bytes>)> {
    let mut call = Request::post("http://node/quorate.v1.Quorate/Execute")
        .header("content-type", "application/grpc")
        .header("te", "trailers");
    if let Some(credentials) = credentials {
        let encoded = STANDARD.encode(credentials);
        call = call.header("authorization", format!("Basic {encoded}"));
    }
    let (answer, mut body) = http.calls.send_request(call.body(())?, false)?;
    let prefix = [&[0][..], &declared.to_be_bytes()].concat();
    // An error means that the call has already been rejected.
    let _ = body.send_data(Bytes::from(prefix), false);
    Ok((answer, body))
}

/// Sends up to `each` bytes on every body, as far as flow control allows.
async fn send_bodies(bodies: &mut [SendStream<Bytes>], each: usize, within: Duration) {
    let begun = Instant::now();
    let mut left = vec![each; bodies.len()];
    let part = Bytes::from(vec![7; 64 << 10]);
    while begun.elapsed() < within && left.iter().any(|left| *left > 0) {
        for (body, left) in bodies.iter_mut().zip(&mut left) {
            body.reserve_capacity(part.len().min(*left));
            let now = body.capacity().min(part.len()).min(*left);
            if now > 0 && body.send_data(part.slice(..now), false).is_ok() {
                *left -= now;
            }
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// **K1**.
#[test]
fn unauthenticated_calls_are_rejected_before_their_bodies_are_read() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let before = cluster.resident_bytes(1)?;
        let mut held = Vec::new();
        for _ in 0..4 {
            let mut http = connect(cluster).await?;
            let (mut answers, mut bodies) = (Vec::new(), Vec::new());
            for _ in 0..CALLS {
                let (answer, body) = begin(&mut http, None, DECLARED_BYTES)?;
                answers.push(answer);
                bodies.push(body);
            }
            send_bodies(&mut bodies, DECLARED_BYTES as usize, Duration::from_secs(2)).await;
            for answer in answers {
                // A connection that has already sent too much gets no response: it stalls and is then closed.
                let Ok(Ok(answer)) = tokio::time::timeout(Duration::from_secs(2), answer).await
                else {
                    continue;
                };
                let status = answer.headers().get("grpc-status");
                ensure!(status.is_some_and(|status| status == "16"), "{answer:?}");
            }
            held.push((http, bodies));
        }
        let grown = cluster.resident_bytes(1)?.saturating_sub(before);
        ensure!(
            grown < 32 * MIB,
            "unauthenticated clients hold {} MiB",
            grown / MIB
        );
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn incomplete_grpc_messages_use_bounded_memory() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let mut held = Vec::new();
        let eve = format!("{EVE}:{EVES_PASSWORD}");
        for _ in 0..6 {
            let mut http = connect(cluster).await?;
            let (mut answers, mut bodies) = (Vec::new(), Vec::new());
            for _ in 0..CALLS {
                let (answer, body) = begin(&mut http, Some(&eve), 16 << 20)?;
                answers.push(answer);
                bodies.push(body);
            }
            // All but the last byte.
            send_bodies(&mut bodies, (16 << 20) - 1, Duration::from_secs(2)).await;
            held.push((http, answers, bodies));
        }
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn unread_grpc_responses_affect_only_their_own_connection() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        crate::requests::create_large_rows(cluster, 64, 1 << 20).await?;
        let mut held: Vec<(Http2, Vec<RecvStream>)> = Vec::new();
        let select = b"SELECT v FROM city.pictures WHERE k = 1";
        // cql = 1, options = 5 with consistency ONE.
        let message = [&[10, select.len() as u8][..], select, &[42, 2, 8, 2]].concat();
        for _ in 0..8 {
            let mut http = connect(cluster).await?;
            let ada = format!(
                "{}:{}",
                quorate_tests::SUPERUSER,
                quorate_tests::SUPERUSER_PASSWORD
            );
            let mut answers = Vec::new();
            for _ in 0..100 {
                let (answer, mut body) = begin(&mut http, Some(&ada), message.len() as u32)?;
                body.send_data(Bytes::from(message.clone()), true)?;
                answers.push(answer);
            }
            let mut bodies = Vec::new();
            for answer in answers {
                let answer = tokio::time::timeout(Duration::from_secs(20), answer).await??;
                bodies.push(answer.into_body());
            }
            held.push((http, bodies));
        }
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn hpack_expanded_headers_use_bounded_memory() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let before = cluster.resident_bytes(1)?;
        let mut held = Vec::new();
        for _ in 0..150 {
            let mut http = connect(cluster).await?;
            let mut calls = Vec::new();
            // The first call sends the headers in full, and the others refer to them in the HPACK table.
            for _ in 0..100 {
                let mut call = Request::post("http://node/grpc.health.v1.Health/Check");
                for number in 0..100 {
                    call = call.header(format!("x{number}"), "");
                }
                calls.push(http.calls.send_request(call.body(())?, false)?);
            }
            held.push((http, calls));
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        let grown = cluster.resident_bytes(1)?.saturating_sub(before);
        ensure!(
            grown < 96 * MIB,
            "unauthenticated clients hold {} MiB",
            grown / MIB
        );
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn empty_responses_count_towards_the_memory_limit() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let socket = TcpStream::connect(cluster.client_address(1)?).await?;
        // With a window of 0, the node cannot send any response.
        let asking = h2::client::Builder::new()
            .initial_window_size(0)
            .handshake(socket);
        let (calls, connection) = asking.await?;
        let connection = Task(tokio::spawn(async move { drop(connection.await) }));
        let mut calls = calls.ready().await?;
        let eve = STANDARD.encode(format!("{EVE}:{EVES_PASSWORD}"));
        let session = Request::post("http://node/quorate.v1.Quorate/Session")
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("authorization", format!("Basic {eve}"));
        let (answer, mut body) = calls.send_request(session.body(())?, false)?;
        // Each request contains only its ID.
        let requests = Bytes::from([0, 0, 0, 0, 2, 8, 1].repeat(9_000));
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_secs(8) {
            body.reserve_capacity(requests.len());
            if body.capacity() >= requests.len() {
                body.send_data(requests.clone(), false)?;
            }
            tokio::time::sleep(Duration::from_micros(100)).await;
        }
        let held = cluster.resident_bytes(1)?;
        ensure!(held < 200 * MIB, "{} MiB", held / MIB);
        Ok((answer, body, connection))
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_stream_that_is_not_read_does_not_stop_others_of_its_connection() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        crate::requests::create_large_rows(cluster, 64, 1 << 20).await?;
        let mut node = cluster.direct(1)?;
        let ask = |cql: &str| proto::ExecuteRequest {
            statement: Some(proto::execute_request::Statement::Cql(cql.to_owned())),
            ..proto::ExecuteRequest::default()
        };
        let mut streams = Vec::new();
        for _ in 0..2 {
            let all = ask("SELECT k, v FROM city.pictures");
            streams.push(node.service.execute_stream(all).await?.into_inner());
        }
        // Wait until the streams have reached their buffer limit.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let requests = (0..100).map(move |id| proto::SessionRequest {
            id,
            request: Some(proto::session_request::Request::Execute(ask(
                "SELECT v FROM city.guests WHERE k = 0",
            ))),
        });
        let session = node.service.session(futures_util::stream::iter(requests));
        let mut answers = session.await?.into_inner();
        let all = async {
            let mut rows = 0;
            while let Some(answer) = answers.message().await? {
                let answer = answer.response;
                rows += usize::from(matches!(answer, Some(Response::Execute(_))));
            }
            anyhow::Ok(rows)
        };
        let rows = tokio::time::timeout(Duration::from_secs(10), all).await??;
        ensure!(rows == 100, "{rows} answers");
        // The streams still deliver every row.
        for pages in &mut streams {
            let mut rows = 0;
            while let Some(page) = pages.message().await? {
                if let Some(proto::execute_response::Result::Rows(page)) = page.result {
                    rows += page.rows.len();
                }
            }
            ensure!(rows == 64, "{rows} rows");
        }
        Ok(())
    })
}

#[test]
fn refused_call_with_a_large_body_makes_the_client_reconnect() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        let mut http = connect(cluster).await?;
        let (answer, mut body) = begin(&mut http, None, 1 << 20)?;
        let _ = body.send_data(Bytes::from(vec![0; 1 << 20]), true);
        let answer = answer.await?;
        ensure!(
            answer
                .headers()
                .get("grpc-status")
                .is_some_and(|status| status == "16"),
            "{answer:?}"
        );
        // Calls are refused in the same way until the connection has used up its allowance.
        let error = loop {
            let next = async {
                let (answer, mut body) = begin(&mut http, None, 1 << 20)?;
                let _ = body.send_data(Bytes::from(vec![0; 1 << 20]), true);
                // A call that overtakes the notice is never read, so only the next call can report it.
                let _ = tokio::time::timeout(Duration::from_millis(100), answer).await;
                anyhow::Ok(())
            };
            if let Err(error) = next.await {
                break error;
            }
        };
        ensure!(
            error.to_string().contains("too much input before login"),
            "{error:?}"
        );
        Ok(())
    })
}
