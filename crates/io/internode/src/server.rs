//! The server side of internode messaging. Separates data connections from gRPC connections by
//! their first byte. Each stream has one task, which runs its requests concurrently and sends the
//! replies in batches.

use crate::compression::{self, Batch};
use crate::error::AdmissionError;
use crate::limits::{IN_FLIGHT_MAX, MESSAGE_BYTES_MAX, PAYLOAD_BYTES_MAX};
use crate::message::{Handler, Introduction, MessageHeader, PeerReply};
use crate::proto::internode_server::{Internode, InternodeServer};
use crate::secret::{Nonce, Secret, Side, Transcript};
use crate::shutdown::{Shutdown, until};
use crate::{codec, data, introduction, proto, secret};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use prost::Message;
use quorate_net::{
    AcceptedConnection, Certificate, ConnectionLimiter, Cores, Identity, Peer, RESET_STREAMS_MAX,
    incoming, poll_in_turn,
};
use quorate_types::{Epoch, FailureReason, HostId, WriteTimestamp};
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

/// Replies sent in one message.
const BATCH_COUNT_MAX: usize = 512;
/// Bytes after which a message is sent even if more replies are there.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Maximum number of streams per connection. A peer needs only one.
const STREAMS_MAX: u32 = 8;

/// The listener failed.
#[derive(Debug, thiserror::Error)]
#[error("the internode listener stopped: {0}")]
pub struct ServeError(#[from] tonic::transport::Error);

/// The socket, authentication and limits of the internode server.
#[derive(Debug)]
pub struct Listener {
    /// Bound already, so that its port is known.
    pub socket: TcpListener,
    /// If set, peers must present a certificate issued by this identity's CA.
    pub identity: Option<Identity>,
    /// If set, peers must authenticate with this secret.
    pub secret: Option<Secret>,
    /// Maximum number of established connections. Further ones are rejected.
    pub connections_max: usize,
    /// The worker threads that serve the connections.
    pub cores: Cores,
}

/// Serves peers until `stop` completes, then closes their connections after a short grace period.
///
/// # Errors
/// [`ServeError`].
pub async fn serve<H: Handler>(
    listener: Listener,
    handler: H,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    let (stopping, stops) = watch::channel(false);
    let secret = listener.secret;
    let service = Service {
        handler: handler.clone(),
        secret: secret.clone(),
        stops: stops.clone(),
    };
    let cores = listener.cores;
    let limiter = ConnectionLimiter::new("internode_port", listener.connections_max, cores.clone());
    let optional_slots = data::OptionalSlots::new(listener.connections_max);
    let connections = incoming(
        listener.socket,
        listener.identity,
        limiter,
        || (),
        |_, _| {},
    );
    let service = InternodeServer::new(service)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    // Lets shutdown wait for the data connections: each holds a sender, and the channel closes with the last
    // one. Nothing is ever sent.
    let (open, mut closed) = mpsc::channel::<()>(1);
    let server = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(10)))
        .initial_stream_window_size(Some(8 << 20))
        .initial_connection_window_size(Some(16 << 20))
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
        .max_concurrent_streams(Some(STREAMS_MAX));
    let servers = connections.into_iter().map(|connections| {
        let (mut server, service) = (server.clone(), service.clone());
        let stopped = until(stops.clone());
        let (handler, secret, open) = (handler.clone(), secret.clone(), open.clone());
        let (shutdown, optional_slots) = (Shutdown(stops.clone()), optional_slots.clone());
        async move {
            let (streams, incoming) = mpsc::channel(16);
            tokio::spawn(async move {
                let mut connections = pin!(connections);
                loop {
                    let next = tokio::select! {
                        next = connections.next() => next,
                        // The gRPC server has stopped, so stop accepting data connections too.
                        () = streams.closed() => None,
                    };
                    let Some(Ok(connection)) = next else { break };
                    let (handler, secret, open) = (handler.clone(), secret.clone(), open.clone());
                    let (streams, shutdown) = (streams.clone(), shutdown.clone());
                    let optional_slots = optional_slots.clone();
                    tokio::spawn(async move {
                        receive(
                            connection,
                            &streams,
                            handler,
                            secret,
                            optional_slots,
                            shutdown,
                        )
                        .await;
                        drop(open);
                    });
                }
            });
            let incoming = ReceiverStream::new(incoming).map(Ok::<_, io::Error>);
            let server = server.add_service(service);
            let served = server.serve_with_incoming_shutdown(incoming, stopped);
            served.await.map_err(ServeError::from)
        }
    });
    let stop = async {
        stop.await;
        stopping.send_replace(true);
        std::future::pending::<()>().await;
    };
    tokio::select! {
        served = cores.run_on_each(servers) => served?,
        () = stop => {}
    }
    drop(open);
    let _ = closed.recv().await;
    Ok(())
}

/// Dispatches a new connection by its first byte, to the data server or the gRPC server.
async fn receive<H: Handler>(
    mut connection: AcceptedConnection<()>,
    streams: &mpsc::Sender<AcceptedConnection<()>>,
    handler: H,
    secret: Option<Secret>,
    optional_slots: data::OptionalSlots,
    shutdown: Shutdown,
) {
    let first = tokio::select! {
        first = connection.first_byte() => first,
        () = until(shutdown.0.clone()) => return,
    };
    match first {
        Ok(data::FIRST_BYTE) => {
            data::answer(connection, handler, secret, optional_slots, shutdown).await;
        }
        // An error means that the server has stopped.
        Ok(_) => drop(streams.send(connection.for_http2()).await),
        // The peer disconnected without sending anything, or was evicted.
        Err(error) => tracing::debug!(%error, "an internode connection ended before its handshake"),
    }
}

struct Service<H> {
    handler: H,
    secret: Option<Secret>,
    /// Becomes true when the listener stops.
    stops: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl<H: Handler> Internode for Service<H> {
    type ExchangeStream = ReceiverStream<Result<proto::ReplyBatch, Status>>;

    async fn exchange(
        &self,
        request: Request<Streaming<proto::RequestBatch>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let peer = request.extensions().get::<Peer<()>>().cloned();
        let peer =
            peer.ok_or_else(|| Status::internal("internal error: the call has no connection"))?;
        let caller = Caller {
            introduction: introduction::read(request.metadata())?,
            certificate: peer.certificate,
        };
        let (replies, outgoing) = mpsc::channel(4);
        let mut response = Response::new(ReceiverStream::new(outgoing));
        if let Some(address) = self.handler.address() {
            introduction::write_server_address(address, response.metadata_mut());
        }
        let is_compressed = compression::answer_offer(
            request.metadata(),
            self.handler.datacenter(),
            response.metadata_mut(),
        );
        let mut nonces = None;
        match &self.secret {
            // Run no admission checks before the caller has authenticated, so that they reveal
            // nothing.
            Some(secret) => {
                let both = exchange_nonces(request.metadata())?;
                let auth_tag = secret.sign(Side::Server, &caller.transcript(both));
                secret::put_nonce(response.metadata_mut(), &both.1);
                secret::put_auth_tag(response.metadata_mut(), &auth_tag);
                nonces = Some((secret.clone(), both));
            }
            None => caller
                .admit_to(&self.handler)
                .inspect_err(|refusal| peer.permit.log_rejection(refusal.message()))?,
        }
        let (handler, stops) = (self.handler.clone(), self.stops.clone());
        let mut requests = request.into_inner();
        tokio::spawn(async move {
            let mut admitted = Ok(());
            if let Some((secret, nonces)) = nonces {
                let proved = authenticate(&secret, &caller.transcript(nonces), &mut requests).await;
                admitted = proved.and_then(|()| caller.admit_to(&handler));
            }
            if let Err(refusal) = admitted {
                peer.permit.log_rejection(refusal.message());
                // An error means that the caller has disconnected.
                let _ = replies.send(Err(refusal)).await;
            } else if peer.permit.establish() {
                answer_stream(handler, caller, requests, replies, is_compressed, stops).await;
            } else if !peer.permit.was_evicted() {
                peer.permit
                    .log_rejection(AdmissionError::TooManyConnections);
            }
        });
        Ok(response)
    }
}

/// The identity of the node that opened a stream.
struct Caller {
    introduction: Introduction,
    certificate: Option<Certificate>,
}

/// Returns the caller's nonce and a new one for this side.
fn exchange_nonces(metadata: &MetadataMap) -> Result<(Nonce, Nonce), Status> {
    let client_nonce = secret::nonce_of(metadata);
    let client_nonce = client_nonce.ok_or_else(|| Status::invalid_argument("expected a nonce"))?;
    let server_nonce = secret::new_nonce();
    let server_nonce = server_nonce
        .ok_or_else(|| Status::internal("the system's random number generator failed"))?;
    Ok((client_nonce, server_nonce))
}

/// Waits for the caller's first message, which must prove that it knows the secret.
async fn authenticate(
    secret: &Secret,
    stream: &Transcript<'_>,
    requests: &mut Streaming<proto::RequestBatch>,
) -> Result<(), Status> {
    let first = requests.message().await?.unwrap_or_default();
    if secret.verify(Side::Client, stream, &first.auth_tag) {
        return Ok(());
    }
    let message = "the connecting node does not have the same internode_secret";
    Err(Status::permission_denied(message))
}

impl Caller {
    /// Returns the handshake data that both MACs cover.
    const fn transcript(&self, (client_nonce, server_nonce): (Nonce, Nonce)) -> Transcript<'_> {
        Transcript {
            introduction: &self.introduction,
            client_nonce,
            server_nonce,
        }
    }

    fn admit_to(&self, handler: &impl Handler) -> Result<(), Status> {
        handler
            .admit(&self.introduction, self.certificate.as_ref())
            .map_err(|refusal| Status::permission_denied(refusal.to_string()))
    }
}

/// Serves the requests of one stream. All run in this one task, so a group commit of several writes
/// wakes it once, and their replies are sent in one message.
async fn answer_stream<H: Handler>(
    handler: H,
    caller: Caller,
    mut requests: Streaming<proto::RequestBatch>,
    replies: mpsc::Sender<Result<proto::ReplyBatch, Status>>,
    is_compressed: bool,
    stops: watch::Receiver<bool>,
) {
    let mut shutdown = pin!(Shutdown(stops).grace());
    let mut in_flight = FuturesUnordered::new();
    let mut cluster = handler.cluster();
    loop {
        let (mut batch, mut bytes) = (proto::ReplyBatch::default(), 0);
        tokio::select! {
            received = requests.message(), if in_flight.len() < IN_FLIGHT_MAX => {
                let Ok(Some(received)) = received else { return };
                let Ok(received) = received.decompress() else { return };
                if cluster != handler.cluster() {
                    cluster = handler.cluster();
                    if let Err(refusal) = caller.admit_to(&handler) {
                        // An error means that the caller has disconnected.
                        let _ = replies.send(Err(refusal)).await;
                        return;
                    }
                }
                for request in received.requests {
                    let mut reply = Box::pin(answer(&handler, caller.introduction.from, request));
                    in_flight.push(poll_fn(move |context| poll_in_turn(reply.as_mut(), context)));
                }
            }
            Some(reply) = in_flight.next() => bytes += add(&mut batch, reply),
            () = &mut shutdown, if in_flight.is_empty() => return,
        }
        while batch.replies.len() < BATCH_COUNT_MAX
            && bytes < BATCH_BYTES_MAX
            && let Some(Some(reply)) = in_flight.next().now_or_never()
        {
            bytes += add(&mut batch, reply);
        }
        if !batch.replies.is_empty()
            && replies
                .send(Ok(batch.compress_if(is_compressed)))
                .await
                .is_err()
        {
            return;
        }
    }
}

/// Adds a reply to a message; returns the bytes it takes there.
fn add(batch: &mut proto::ReplyBatch, reply: Option<proto::Reply>) -> usize {
    let bytes = reply.as_ref().map_or(0, Message::encoded_len);
    batch.replies.extend(reply);
    bytes
}

async fn answer<H: Handler>(
    handler: &H,
    from: HostId,
    request: proto::Request,
) -> Option<proto::Reply> {
    let id = request.id;
    let timeout = Duration::from_micros(request.timeout_micros);
    let header = MessageHeader {
        epoch: Epoch(request.epoch),
        history: request.history,
        clock: WriteTimestamp::saturating(request.clock),
        service_level: None,
    };
    let answer = match codec::request_from_proto(request.body) {
        Ok(body) => handler.handle(from, header, timeout, body).await,
        Err(malformed) => {
            tracing::warn!(%from, %malformed, "failed to decode a peer's request; rejecting it");
            PeerReply::Failed {
                reason: FailureReason::Unknown,
                message: malformed.to_string(),
            }
        }
    };
    if id == 0 {
        return None;
    }
    let MessageHeader {
        epoch,
        history,
        clock,
        ..
    } = handler.header();
    let reply = |reply| proto::Reply {
        id,
        epoch: epoch.0,
        history,
        clock: clock.micros(),
        body: Some(codec::reply_to_proto(reply)),
    };
    let answer = reply(answer);
    let bytes = answer.encoded_len();
    if bytes <= PAYLOAD_BYTES_MAX {
        return Some(answer);
    }
    // An oversized message would break the stream, and with it every other call.
    Some(reply(PeerReply::Failed {
        reason: FailureReason::Unknown,
        message: format!(
            "the reply is {bytes} bytes, which exceeds the limit of {PAYLOAD_BYTES_MAX} bytes"
        ),
    }))
}
