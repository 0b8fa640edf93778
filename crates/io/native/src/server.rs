//! The listener: accepts connections, performs TLS handshakes, and holds the state that connections
//! share.

use crate::outgoing::Outgoing;
use crate::requests::Answer;
use crate::session::Session;
use crate::shared::{NativeConfig, Shared};
use crate::{connection, convert, events};
use quorate_frame::{ResponseFrame, Version};
use quorate_net::{
    ConnectionLimiter, ConnectionPermit, Cores, HandshakeError, Identity, LOGIN_TIMEOUT, part,
    refuse_calls,
};
use quorate_request::{Frontend, Glimpse, Memory, Refusal, Reservation, SslView};
use quorate_types::RequestError;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{broadcast, mpsc, watch};

/// Number of events by which a slow connection may lag before it loses some.
const EVENTS_MAX: usize = 1_024;

/// The first byte of the HTTP/2 preface (RFC 9113, 3.4), which is not a native protocol version.
const HTTP_2: u8 = b'P';

/// The socket, TLS configuration and limits of the native protocol server.
#[derive(Debug)]
pub struct Listener {
    /// Bound already, so that its port is known.
    pub socket: TcpListener,
    /// The server's TLS identity, or `None` for plaintext.
    pub identity: Option<Identity>,
    /// The connection limits.
    pub config: NativeConfig,
    /// The memory budget for requests and responses, shared with other listeners.
    pub memory: Arc<Memory>,
    /// The worker threads that serve the connections.
    pub cores: Cores,
}

/// Serves drivers until `stop` completes. Then finishes the requests in progress, and closes each
/// connection as soon as it is idle.
pub async fn serve<F: Frontend>(
    listener: Listener,
    frontend: F,
    stop: impl Future<Output = ()> + Send,
) {
    let (stopping, stops) = watch::channel(false);
    let (events, _) = broadcast::channel(EVENTS_MAX);
    let announcing = tokio::spawn(events::announce(frontend.clone(), events.clone()));
    // Lets shutdown wait for the connections: each holds a sender, and the channel closes with the last one.
    // Nothing is ever sent.
    let (open, mut closed) = mpsc::channel::<()>(1);
    let shared = Arc::new(Shared {
        frontend,
        config: listener.config.clone(),
        events,
        memory: Arc::clone(&listener.memory),
        stops,
    });
    tokio::select! {
        () = accept_all(&listener, &shared, &open) => {}
        () = stop => {}
    }
    drop(listener.socket);
    stopping.send_replace(true);
    announcing.abort();
    drop(open);
    let _ = closed.recv().await;
}

async fn accept_all<F: Frontend>(
    listener: &Listener,
    shared: &Arc<Shared<F>>,
    open: &mpsc::Sender<()>,
) {
    let (connections_max, cores) = (listener.config.connections_max, listener.cores.clone());
    let limiter = ConnectionLimiter::new("native_port", connections_max, cores);
    limiter.set_backlog(&listener.socket);
    loop {
        let (stream, peer, permit) = limiter.accept(&listener.socket).await;
        let (shared, identity) = (Arc::clone(shared), listener.identity.clone());
        let open = open.clone();
        permit.clone().serve(stream, async move |stream| {
            let serving = async {
                match identity {
                    None => match first_byte(&stream, &shared.stops).await {
                        None => {}
                        Some(HTTP_2) => Box::pin(refuse_grpc(stream, &shared.frontend)).await,
                        Some(_) => {
                            let halves = stream.into_split();
                            serve_one(halves, peer, None, Vec::new(), permit.clone(), &shared)
                                .await;
                        }
                    },
                    // Boxed, like the future above, to keep the task of a plaintext connection
                    // small.
                    Some(identity) => {
                        let permit = permit.clone();
                        Box::pin(serve_encrypted(stream, peer, &identity, permit, &shared)).await;
                    }
                }
            };
            tokio::select! {
                () = serving => {}
                () = permit.wait_for_eviction() => {}
            }
            drop(open);
        });
    }
}

/// Peeks at the client's first byte. Returns `None` on disconnect, timeout or shutdown.
async fn first_byte(stream: &TcpStream, stops: &watch::Receiver<bool>) -> Option<u8> {
    let (mut first, mut stops) = ([0], stops.clone());
    let peeked = tokio::select! {
        peeked = stream.peek(&mut first) => peeked.ok()?,
        () = tokio::time::sleep(LOGIN_TIMEOUT) => return None,
        _ = stops.wait_for(|stops| *stops) => return None,
    };
    (peeked == 1).then_some(first[0])
}

/// Rejects a gRPC client, such as the shell, with an error that names the gRPC port.
async fn refuse_grpc(stream: TcpStream, frontend: &impl Frontend) {
    let metadata = frontend.metadata();
    let me = metadata.nodes.get(&frontend.host_id());
    let port = me.map_or(String::new(), |node| format!(", at {}", node.client));
    let message = format!(
        "this port serves the CQL native protocol; gRPC clients such as quorate shell must use the gRPC port{port}"
    );
    refuse_calls(stream, &message).await;
}

async fn serve_one<F: Frontend>(
    (reader, writer): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
    peer: SocketAddr,
    ssl: Option<SslView>,
    certificate_names: Vec<String>,
    permit: ConnectionPermit,
    shared: &Arc<Shared<F>>,
) {
    let mut session = Session::new(peer, ssl, shared.frontend.requires_authentication());
    session.certificate_names = certificate_names;
    if let Err(error) = connection::run(reader, writer, session, permit, shared).await {
        tracing::debug!(%peer, %error, "a connection broke");
    }
}

async fn serve_encrypted<F: Frontend>(
    socket: TcpStream,
    peer: SocketAddr,
    identity: &Identity,
    permit: ConnectionPermit,
    shared: &Arc<Shared<F>>,
) {
    let error = match identity.accept(socket).await {
        Ok(stream) => {
            let ssl = stream.encryption().map(|(protocol, cipher_suite)| SslView {
                cipher_suite,
                protocol,
            });
            let names = stream.certificate_names();
            return serve_one(tokio::io::split(stream), peer, ssl, names, permit, shared).await;
        }
        Err(error) => error,
    };
    if !matches!(error, HandshakeError::Gone) {
        permit.log_rejection(&error);
        shared.frontend.count_refusal(Refusal {
            error: &RequestError::Protocol(error.to_string()),
            login: None,
            client: Some(peer.ip()),
            request: Glimpse::default(),
            count: 1,
        });
    }
    if let HandshakeError::Plaintext(socket) = error {
        refuse_plaintext(socket).await;
    }
}

/// Sends a plaintext driver an error that asks for TLS, in the driver's protocol version.
async fn refuse_plaintext(socket: TcpStream) {
    let mut first = [0];
    // This does not block: the TLS check has already peeked at the byte.
    let _ = socket.peek(&mut first).await;
    let version = Version::from_byte(first[0]).unwrap_or(Version::HIGHEST);
    let error = RequestError::Protocol("TLS is required on this port".to_owned());
    let mut outgoing = Outgoing::new(Reservation::default());
    outgoing.set_version(version);
    let refusal = ResponseFrame::new(0, convert::error(&error));
    outgoing.push(&Answer::Frame(Box::new(refusal)), Reservation::default());
    outgoing.seal();
    part(socket, outgoing.ready.front()).await;
}
