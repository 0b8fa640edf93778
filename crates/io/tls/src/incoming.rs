//! Accepted sockets as a stream of connections, for servers that want them so.

use crate::Connection;
use crate::Door;
use crate::Guest;
use crate::HandshakeError;
use crate::Identity;
use crate::NEWCOMER_BYTES_MAX;
use crate::Visitor;
use futures_util::Stream;
use futures_util::StreamExt;
use futures_util::future::join_all;
use std::io;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// How long a client without TLS may take to ask something, and to hear that it must not.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// And how often it may ask.
const REFUSED_CALLS_MAX: usize = 16;
/// gRPC's FAILED_PRECONDITION.
const FAILED_PRECONDITION: &str = "9";

/// The listener's connections, encrypted if there is an identity, as they are if there is none, each
/// with what `keep` makes for it: a stream for each core of the door, to be served there. Slow handshakes hold up
/// nobody else. Listening ends with the streams.
pub fn incoming<T: Send + Sync + 'static>(
    listener: TcpListener,
    identity: Option<Identity>,
    door: Door,
    keep: impl Fn() -> T + Send + Sync + 'static,
) -> Vec<impl Stream<Item = io::Result<Guest<T>>>> {
    door.set_backlog(&listener);
    let cores = door.cores().runtimes();
    let (guests, accepted): (Vec<_>, Vec<_>) = cores.map(|_| mpsc::channel(16)).unzip();
    tokio::spawn(async move {
        let closed = join_all(guests.iter().map(mpsc::Sender::closed));
        tokio::select! {
            _ = closed => {}
            () = accept_all(listener, identity, &door, &keep, &guests) => {}
        }
    });
    let streams = accepted.into_iter();
    streams
        .map(|accepted| ReceiverStream::new(accepted).map(Ok))
        .collect()
}

async fn accept_all<T: Send + Sync + 'static>(
    listener: TcpListener,
    identity: Option<Identity>,
    door: &Door,
    keep: &impl Fn() -> T,
    guests: &[mpsc::Sender<Guest<T>>],
) {
    loop {
        let (socket, _, visitor) = door.accept(&listener).await;
        let kept = keep();
        let identity = identity.clone();
        let Some(guests) = guests.get(visitor.core()).cloned() else {
            continue;
        };
        visitor.clone().serve(socket, async move |socket| {
            let becoming = async {
                let (connection, certificate) = match identity {
                    None => (Connection::Plain(socket), None),
                    Some(identity) => {
                        let connection = shake_hands(&identity, socket, &visitor).await?;
                        let certificate = identity.shown_by(&connection);
                        (connection, certificate)
                    }
                };
                let guest = Guest::new(connection, certificate, visitor.clone(), kept);
                // An error means that the server has stopped.
                guests.send(guest).await.ok()
            };
            tokio::select! {
                () = visitor.sent_away() => {}
                _ = becoming => {}
            }
        });
    }
}

async fn shake_hands(
    identity: &Identity,
    socket: TcpStream,
    visitor: &Visitor,
) -> Option<Connection> {
    match identity.accept(socket).await {
        Ok(connection) => Some(connection),
        Err(error) => {
            if !matches!(error, HandshakeError::Gone) {
                visitor.note_refusal(&error);
            }
            if let HandshakeError::Plaintext(socket) = error {
                let message = "TLS is required on this port (with quorate shell or quorate admin, use --tls-ca)";
                refuse_calls(socket, message).await;
            }
            None
        }
    }
}

/// Answers gRPC calls that should not have come to this port, so that their client knows.
pub async fn refuse_calls(socket: TcpStream, message: &str) {
    // Whoever has gone, or speaks something else, need not know.
    let _ = tokio::time::timeout(REFUSAL_TIMEOUT, answer_calls(socket, message)).await;
}

/// Until the client goes. It is not told to: one that hears so together with its answer may throw the answer away.
async fn answer_calls(socket: TcpStream, message: &str) -> Result<(), h2::Error> {
    let mut server = h2::server::Builder::new();
    // Nobody knows who this is.
    server
        .max_header_list_size(8 << 10)
        .max_concurrent_streams(1)
        .initial_window_size(1 << 10)
        .initial_connection_window_size(NEWCOMER_BYTES_MAX as u32);
    let mut connection = server.handshake::<_, &'static [u8]>(socket).await?;
    for _ in 0..REFUSED_CALLS_MAX {
        let Some(call) = connection.accept().await else {
            break;
        };
        let (_, mut answer) = call?;
        let mut refusal = http::Response::new(());
        let headers = [
            ("content-type", "application/grpc"),
            ("grpc-status", FAILED_PRECONDITION),
            ("grpc-message", message),
        ];
        for (name, value) in headers {
            if let Ok(value) = http::HeaderValue::from_str(value) {
                refusal.headers_mut().insert(name, value);
            }
        }
        answer.send_response(refusal, true)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn whoever_is_refused_is_not_sent_away_with_the_answer() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap());
        let client = client.await.unwrap();
        tokio::spawn(answer_calls(listener.accept().await.unwrap().0, "not here"));
        let (mut calls, connection) = h2::client::handshake(client).await.unwrap();
        tokio::spawn(connection);
        for _ in 0..2 {
            calls = calls.ready().await.unwrap();
            let call = http::Request::post("http://node/").body(()).unwrap();
            let (answer, _) = calls.send_request(call, true).unwrap();
            assert_eq!(answer.await.unwrap().headers()["grpc-message"], "not here");
        }
    }
}
