//! Turns a listener into streams of accepted connections, as tonic servers need them.

use crate::{
    AcceptedConnection, Connection, ConnectionLimiter, ConnectionPermit, HandshakeError, Identity,
    PENDING_BYTES_MAX,
};
use futures_util::future::join_all;
use futures_util::{Stream, StreamExt};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Time limit for a rejected client to send its calls and read the errors.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of calls answered on a rejected connection.
const REFUSED_CALLS_MAX: usize = 16;
/// gRPC's FAILED_PRECONDITION.
const FAILED_PRECONDITION: &str = "9";

type RejectionObserver = dyn Fn(&HandshakeError, SocketAddr) + Send + Sync;

/// Accepts connections, with TLS if `identity` is given, and returns one stream of them per worker.
/// Each stream must be served on its worker. `keep` creates the per-connection state, and
/// `on_rejection` is called for each failed handshake. A slow handshake does not delay others. The
/// listener closes when all streams are dropped.
pub fn incoming<T: Send + Sync + 'static>(
    listener: TcpListener,
    identity: Option<Identity>,
    limiter: ConnectionLimiter,
    keep: impl Fn() -> T + Send + Sync + 'static,
    on_rejection: impl Fn(&HandshakeError, SocketAddr) + Send + Sync + 'static,
) -> Vec<impl Stream<Item = io::Result<AcceptedConnection<T>>>> {
    limiter.set_backlog(&listener);
    let on_rejection: Arc<RejectionObserver> = Arc::new(on_rejection);
    let cores = limiter.cores().runtimes();
    let (senders, accepted): (Vec<_>, Vec<_>) = cores.map(|_| mpsc::channel(16)).unzip();
    tokio::spawn(async move {
        let closed = join_all(senders.iter().map(mpsc::Sender::closed));
        tokio::select! {
            _ = closed => {}
            () = accept_all(listener, identity, &limiter, &keep, &on_rejection, &senders) => {}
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
    limiter: &ConnectionLimiter,
    keep: &impl Fn() -> T,
    on_rejection: &Arc<RejectionObserver>,
    senders: &[mpsc::Sender<AcceptedConnection<T>>],
) {
    loop {
        let (socket, peer, permit) = limiter.accept(&listener).await;
        let kept = keep();
        let identity = identity.clone();
        let on_rejection = Arc::clone(on_rejection);
        let Some(senders) = senders.get(permit.core()).cloned() else {
            continue;
        };
        permit.clone().serve(socket, async move |socket| {
            let establishing = async {
                let (connection, certificate) = match identity {
                    None => (Connection::Plain(socket), None),
                    Some(identity) => {
                        let connection =
                            handshake(&identity, socket, peer, &permit, &on_rejection).await?;
                        let certificate = identity.peer_certificate(&connection);
                        (connection, certificate)
                    }
                };
                let established =
                    AcceptedConnection::new(connection, certificate, permit.clone(), kept);
                // An error means that the server has stopped.
                senders.send(established).await.ok()
            };
            tokio::select! {
                () = permit.wait_for_eviction() => {}
                _ = establishing => {}
            }
        });
    }
}

async fn handshake(
    identity: &Identity,
    socket: TcpStream,
    peer: SocketAddr,
    permit: &ConnectionPermit,
    on_rejection: &Arc<RejectionObserver>,
) -> Option<Connection> {
    match identity.accept(socket).await {
        Ok(connection) => Some(connection),
        Err(error) => {
            if !matches!(error, HandshakeError::Gone) {
                permit.log_rejection(&error);
                on_rejection(&error, peer);
            }
            if let HandshakeError::Plaintext(socket) = error {
                let message = "TLS is required on this port (with quorate shell or quorate admin, use --tls-ca)";
                refuse_calls(socket, message).await;
            }
            None
        }
    }
}

/// Responds to gRPC calls with `FAILED_PRECONDITION` and `message`, so that the client learns why
/// it cannot use this port.
pub async fn refuse_calls(socket: TcpStream, message: &str) {
    // Ignore errors: the client has disconnected or does not use HTTP/2.
    let _ = tokio::time::timeout(REFUSAL_TIMEOUT, reject_calls(socket, message)).await;
}

/// Rejects calls until the client disconnects. Sends no GOAWAY, because a client that receives one
/// together with a response may discard the response.
async fn reject_calls(socket: TcpStream, message: &str) -> Result<(), h2::Error> {
    let mut server = h2::server::Builder::new();
    // The client is unauthenticated, so keep the limits small.
    server
        .max_header_list_size(8 << 10)
        .max_concurrent_streams(1)
        .initial_window_size(1 << 10)
        .initial_connection_window_size(PENDING_BYTES_MAX as u32);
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
    async fn rejected_call_leaves_connection_open() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap());
        let client = client.await.unwrap();
        tokio::spawn(reject_calls(listener.accept().await.unwrap().0, "not here"));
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
