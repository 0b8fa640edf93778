//! Bodies that are begun and not ended, sent to the gRPC port.

use crate::guest::EVE;
use crate::guest::EVES_PASSWORD;
use crate::guest::MIB;
use crate::guest::besieged;
use anyhow::ensure;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use h2::RecvStream;
use h2::SendStream;
use h2::client::ResponseFuture;
use h2::client::SendRequest;
use http::Request;
use quorate_client::proto;
use quorate_client::proto::session_response::Response as Answer;
use quorate_tests::Cluster;
use quorate_tests::Setup;
use std::time::Duration;
use std::time::Instant;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

/// Calls of one connection.
const CALLS: usize = 24;
/// What each says its message will have.
const SAID_BYTES: u32 = 60 << 20;

/// A connection that speaks HTTP/2, and the task behind it.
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

/// A call whose message has `said` bytes, of which none is there yet.
fn begin(
    http: &mut Http2,
    credentials: Option<&str>,
    said: u32,
) -> anyhow::Result<(ResponseFuture, SendStream<Bytes>)> {
    let mut call = Request::post("http://node/quorate.v1.Quorate/Execute")
        .header("content-type", "application/grpc")
        .header("te", "trailers");
    if let Some(credentials) = credentials {
        let encoded = STANDARD.encode(credentials);
        call = call.header("authorization", format!("Basic {encoded}"));
    }
    let (answer, mut body) = http.calls.send_request(call.body(())?, false)?;
    let prefix = [&[0][..], &said.to_be_bytes()].concat();
    // An error means that it was refused already.
    let _ = body.send_data(Bytes::from(prefix), false);
    Ok((answer, body))
}

/// Sends as much of all bodies as the node takes.
async fn pour(bodies: &mut [SendStream<Bytes>], each: usize, within: Duration) {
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

#[test]
fn calls_without_credentials_are_refused_by_their_headers() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
        let before = cluster.resident_bytes(1)?;
        let mut held = Vec::new();
        for _ in 0..4 {
            let mut http = connect(cluster).await?;
            let (mut answers, mut bodies) = (Vec::new(), Vec::new());
            for _ in 0..CALLS {
                let (answer, body) = begin(&mut http, None, SAID_BYTES)?;
                answers.push(answer);
                bodies.push(body);
            }
            pour(&mut bodies, SAID_BYTES as usize, Duration::from_secs(2)).await;
            for answer in answers {
                // Who has sent too much before hears nothing: the connection waits, and ends.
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
        ensure!(grown < 32 * MIB, "strangers hold {} MiB", grown / MIB);
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn messages_that_do_not_end_hold_no_more_than_they_may() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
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
            pour(&mut bodies, (16 << 20) - 1, Duration::from_secs(2)).await;
            held.push((http, answers, bodies));
        }
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn answers_that_nobody_takes_are_their_connections_own_affair() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
        crate::requests::paint(cluster, 64, 1 << 20).await?;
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
fn headers_that_unpack_to_much_are_not_kept() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
        let before = cluster.resident_bytes(1)?;
        let mut held = Vec::new();
        for _ in 0..150 {
            let mut http = connect(cluster).await?;
            let mut calls = Vec::new();
            // The first call says its headers, the others only that they have the same.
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
        ensure!(grown < 96 * MIB, "strangers hold {} MiB", grown / MIB);
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn answers_without_content_count_too() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
        let socket = TcpStream::connect(cluster.client_address(1)?).await?;
        // Nothing may be answered.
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
        // Requests for nothing: only their id.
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
    besieged(Setup::nodes(1), async |cluster| {
        crate::requests::paint(cluster, 64, 1 << 20).await?;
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
        // Until they hold what they may.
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
                rows += usize::from(matches!(answer, Some(Answer::Execute(_))));
            }
            anyhow::Ok(rows)
        };
        let rows = tokio::time::timeout(Duration::from_secs(10), all).await??;
        ensure!(rows == 100, "{rows} answers");
        // Nothing of the streams is lost.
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
