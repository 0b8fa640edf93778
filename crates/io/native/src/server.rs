//! Accepts connections, and keeps what they share.

use crate::connection;
use crate::convert;
use crate::events;
use crate::outgoing::Outgoing;
use crate::requests::Answer;
use crate::session::Session;
use quorate_frame::Event;
use quorate_frame::ResponseFrame;
use quorate_frame::Version;
use quorate_request::Frontend;
use quorate_request::Held;
use quorate_request::Memory;
use quorate_request::SslView;
use quorate_tls::Cores;
use quorate_tls::Door;
use quorate_tls::HandshakeError;
use quorate_tls::INTRODUCED_WITHIN;
use quorate_tls::Identity;
use quorate_tls::Visitor;
use quorate_tls::part;
use quorate_tls::refuse_calls;
use quorate_types::RequestError;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::io::AsyncWrite;
use tokio::net::TcpListener;
use tokio::net::TcpStream;
use tokio::sync::broadcast;
use tokio::sync::mpsc;
use tokio::sync::watch;

/// Events that a slow connection may be behind; one that is further loses some.
const EVENTS_MAX: usize = 1_024;

/// How HTTP/2 begins (RFC 9113, 3.4), and no version of CQL's protocol.
const HTTP_2: u8 = b'P';

/// What connections may cost.
#[derive(Debug, Clone)]
pub struct NativeConfig {
    /// Bytes of the largest frame's body.
    pub frame_bytes_max: u32,
    /// Connections of clients that are ready; further ones are refused.
    pub connections_max: usize,
    /// A connection that is silent for longer is closed; `None`: never.
    pub idle_timeout: Option<Duration>,
}

impl Default for NativeConfig {
    fn default() -> Self {
        Self {
            frame_bytes_max: 16 << 20,
            connections_max: 10_000,
            idle_timeout: None,
        }
    }
}

/// Where a node listens, and with what limits.
#[derive(Debug)]
pub struct Listener {
    /// Bound already, so that its port is known.
    pub socket: TcpListener,
    /// What is shown to drivers; `None`: connections are not encrypted.
    pub identity: Option<Identity>,
    /// What connections may cost.
    pub config: NativeConfig,
    /// What they may hold, together with those of other listeners.
    pub memory: Arc<Memory>,
    /// Where they are served.
    pub cores: Cores,
}

/// What all connections share.
pub(crate) struct Shared<F> {
    pub(crate) frontend: F,
    pub(crate) config: NativeConfig,
    pub(crate) events: broadcast::Sender<Event>,
    pub(crate) memory: Arc<Memory>,
    /// Becomes true when the listener stops.
    pub(crate) stops: watch::Receiver<bool>,
}

/// Serves drivers until `stop` completes. Then what is in progress is finished, and each connection
/// is closed as soon as it is quiet.
pub async fn serve<F: Frontend>(
    listener: Listener,
    frontend: F,
    stop: impl Future<Output = ()> + Send,
) {
    let (stopping, stops) = watch::channel(false);
    let (events, _) = broadcast::channel(EVENTS_MAX);
    let announcing = tokio::spawn(events::announce(frontend.clone(), events.clone()));
    // Each connection has a sender. Nothing is ever sent.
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
    let (guests_max, cores) = (listener.config.connections_max, listener.cores.clone());
    let door = Door::new("native_port", guests_max, cores);
    door.set_backlog(&listener.socket);
    loop {
        let (stream, peer, visitor) = door.accept(&listener.socket).await;
        let (shared, identity) = (Arc::clone(shared), listener.identity.clone());
        let open = open.clone();
        visitor.clone().serve(stream, async move |stream| {
            let serving = async {
                match identity {
                    None => match first_byte(&stream, &shared.stops).await {
                        None => {}
                        Some(HTTP_2) => Box::pin(refuse_grpc(stream, &shared.frontend)).await,
                        Some(_) => {
                            let halves = stream.into_split();
                            serve_one(halves, peer, None, visitor.clone(), &shared).await;
                        }
                    },
                    // A connection of a driver without TLS has no room for this state, or that above.
                    Some(identity) => {
                        let visitor = visitor.clone();
                        Box::pin(serve_encrypted(stream, peer, &identity, visitor, &shared)).await;
                    }
                }
            };
            tokio::select! {
                () = serving => {}
                () = visitor.sent_away() => {}
            }
            drop(open);
        });
    }
}

/// What a client says first, still to be read; `None` if it goes, or says nothing in time, or the node stops.
async fn first_byte(stream: &TcpStream, stops: &watch::Receiver<bool>) -> Option<u8> {
    let (mut first, mut stops) = ([0], stops.clone());
    let looked = tokio::select! {
        looked = stream.peek(&mut first) => looked.ok()?,
        () = tokio::time::sleep(INTRODUCED_WITHIN) => return None,
        _ = stops.wait_for(|stops| *stops) => return None,
    };
    (looked == 1).then_some(first[0])
}

/// Tells a gRPC client, the shell for instance, which port is for it.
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
    visitor: Visitor,
    shared: &Arc<Shared<F>>,
) {
    let session = Session::new(peer, ssl, shared.frontend.requires_authentication());
    if let Err(error) = connection::run(reader, writer, session, visitor, shared).await {
        tracing::debug!(%peer, %error, "a connection broke");
    }
}

async fn serve_encrypted<F: Frontend>(
    socket: TcpStream,
    peer: SocketAddr,
    identity: &Identity,
    visitor: Visitor,
    shared: &Arc<Shared<F>>,
) {
    let error = match identity.accept(socket).await {
        Ok(stream) => {
            let ssl = stream.encryption().map(|(protocol, cipher_suite)| SslView {
                cipher_suite,
                protocol,
            });
            return serve_one(tokio::io::split(stream), peer, ssl, visitor, shared).await;
        }
        Err(error) => error,
    };
    if !matches!(error, HandshakeError::Gone) {
        visitor.note_refusal(&error);
    }
    if let HandshakeError::Plaintext(socket) = error {
        refuse_plaintext(socket).await;
    }
}

/// Tells a driver why, in the version that it speaks.
async fn refuse_plaintext(socket: TcpStream) {
    let mut first = [0];
    // It is there: that it begins no TLS was seen by it.
    let _ = socket.peek(&mut first).await;
    let version = Version::from_byte(first[0]).unwrap_or(Version::HIGHEST);
    let error = RequestError::Protocol("TLS is required on this port".to_owned());
    let mut outgoing = Outgoing::new(Held::default());
    outgoing.speak(version);
    let refusal = ResponseFrame::new(0, convert::error(&error));
    outgoing.push(&Answer::Frame(refusal), Held::default());
    outgoing.seal();
    part(socket, &outgoing.ready).await;
}
