//! The answering side: tells data connections from streams; one task per stream, its requests answered side by side,
//! replies in batches.

use crate::codec;
use crate::data;
use crate::introduction;
use crate::message::Handler;
use crate::message::Introduction;
use crate::message::PeerReply;
use crate::message::Standing;
use crate::peers::MESSAGE_BYTES_MAX;
use crate::peers::PAYLOAD_BYTES_MAX;
use crate::proto;
use crate::proto::internode_server::Internode;
use crate::proto::internode_server::InternodeServer;
use crate::secret;
use crate::secret::Nonce;
use crate::secret::Secret;
use crate::secret::Side;
use crate::secret::Stream;
use futures_util::FutureExt;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use prost::Message;
use quorate_tls::Certificate;
use quorate_tls::Cores;
use quorate_tls::Door;
use quorate_tls::Guest;
use quorate_tls::Identity;
use quorate_tls::Peer;
use quorate_tls::incoming;
use quorate_types::Epoch;
use quorate_types::FailureReason;
use quorate_types::HostId;
use quorate_types::WriteTimestamp;
use std::future::Future;
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::sync::watch;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::Response;
use tonic::Status;
use tonic::Streaming;
use tonic::metadata::MetadataMap;

/// Requests of one stream that are worked on at once; the next ones wait in the stream.
pub(crate) const IN_FLIGHT_MAX: usize = 4_096;
/// Replies sent in one message.
const BATCH_COUNT_MAX: usize = 512;
/// Bytes after which a message is sent even if more replies are there.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Streams of one connection: one is enough.
const STREAMS_MAX: u32 = 8;

/// How long after the stop streams end: peers were told before, what was under way has arrived.
const STREAM_GRACE: Duration = Duration::from_millis(100);

/// The listener broke.
#[derive(Debug, thiserror::Error)]
#[error("the internode listener stopped: {0}")]
pub struct ServeError(#[from] tonic::transport::Error);

/// Where a node answers, and whom.
#[derive(Debug)]
pub struct Listener {
    /// Bound already, so that its port is known.
    pub socket: TcpListener,
    /// With it, peers are those whose certificates its authority vouches for.
    pub identity: Option<Identity>,
    /// With it, peers are those that know it too.
    pub secret: Option<Secret>,
    /// Connections of peers; further ones are refused.
    pub connections_max: usize,
    /// Where they are served.
    pub cores: Cores,
}

/// Answers peers until `stop` completes; their streams end a moment later.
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
    let door = Door::new("internode_port", listener.connections_max, cores.clone());
    let connections = incoming(listener.socket, listener.identity, door, || ());
    let service = InternodeServer::new(service)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    // Each data connection has a sender. Nothing is ever sent.
    let (open, mut closed) = mpsc::channel::<()>(1);
    let server = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(10)))
        .initial_stream_window_size(Some(8 << 20))
        .initial_connection_window_size(Some(16 << 20))
        .max_concurrent_streams(Some(STREAMS_MAX));
    let servers = connections.into_iter().map(|connections| {
        let (mut server, service) = (server.clone(), service.clone());
        let stopped = until(stops.clone());
        let (handler, secret, open) = (handler.clone(), secret.clone(), open.clone());
        let ending = Ending(stops.clone());
        async move {
            let (streams, incoming) = mpsc::channel(16);
            tokio::spawn(async move {
                let mut connections = pin!(connections);
                loop {
                    let next = tokio::select! {
                        next = connections.next() => next,
                        // The server takes no more, and neither does anybody else.
                        () = streams.closed() => None,
                    };
                    let Some(Ok(guest)) = next else { break };
                    let (handler, secret, open) = (handler.clone(), secret.clone(), open.clone());
                    let (streams, ending) = (streams.clone(), ending.clone());
                    tokio::spawn(async move {
                        receive(guest, &streams, handler, secret, ending).await;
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

/// Gives a new connection to whoever speaks its language.
async fn receive<H: Handler>(
    mut guest: Guest<()>,
    streams: &mpsc::Sender<Guest<()>>,
    handler: H,
    secret: Option<Secret>,
    ending: Ending,
) {
    let first = tokio::select! {
        first = guest.first_byte() => first,
        () = until(ending.0.clone()) => return,
    };
    match first {
        Ok(data::FIRST_BYTE) => data::answer(guest, handler, secret, ending).await,
        // An error means that the server has stopped.
        Ok(_) => drop(streams.send(guest).await),
        // Whoever went without a word, or was sent away.
        Err(error) => tracing::debug!(%error, "an internode connection ended before its handshake"),
    }
}

/// Tells connections when they are to end.
#[derive(Debug, Clone)]
pub(crate) struct Ending(watch::Receiver<bool>);

impl Ending {
    /// Completes a moment after the listener stops: peers were told before, what was under way has arrived.
    pub(crate) async fn grace(self) {
        until(self.0).await;
        tokio::time::sleep(STREAM_GRACE).await;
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
            introduction::write_answerer(address, response.metadata_mut());
        }
        let mut nonces = None;
        match &self.secret {
            // Whoever has to prove something is told nothing else before.
            Some(secret) => {
                let both = draw_nonces(request.metadata())?;
                let proof = secret.proof(Side::Answerer, &caller.stream(both));
                secret::put_nonce(response.metadata_mut(), &both.1);
                secret::put_proof(response.metadata_mut(), &proof);
                nonces = Some((secret.clone(), both));
            }
            None => caller
                .admit_to(&self.handler)
                .inspect_err(|refusal| peer.visitor.note_refusal(refusal.message()))?,
        }
        let (handler, stops) = (self.handler.clone(), self.stops.clone());
        let mut requests = request.into_inner();
        tokio::spawn(async move {
            let mut admitted = Ok(());
            if let Some((secret, nonces)) = nonces {
                let proved = prove(&secret, &caller.stream(nonces), &mut requests).await;
                admitted = proved.and_then(|()| caller.admit_to(&handler));
            }
            if let Err(refusal) = admitted {
                peer.visitor.note_refusal(refusal.message());
                // Nothing more can be said when the caller has gone.
                let _ = replies.send(Err(refusal)).await;
            } else if peer.visitor.introduce() {
                answer_stream(handler, caller, requests, replies, stops).await;
            }
        });
        Ok(response)
    }
}

/// Completes when the listener stops; an error means that it has gone altogether.
async fn until(mut stops: watch::Receiver<bool>) {
    let _ = stops.wait_for(|stops| *stops).await;
}

/// Who opened a stream.
struct Caller {
    introduction: Introduction,
    certificate: Option<Certificate>,
}

/// The caller's nonce, and one of this side.
fn draw_nonces(metadata: &MetadataMap) -> Result<(Nonce, Nonce), Status> {
    let of_caller = secret::nonce_of(metadata);
    let of_caller = of_caller.ok_or_else(|| Status::invalid_argument("expected a nonce"))?;
    let of_answerer = secret::draw();
    let of_answerer = of_answerer
        .ok_or_else(|| Status::internal("the system's random number generator failed"))?;
    Ok((of_caller, of_answerer))
}

/// Waits for the caller's first message, which must prove that it knows the secret.
async fn prove(
    secret: &Secret,
    stream: &Stream<'_>,
    requests: &mut Streaming<proto::RequestBatch>,
) -> Result<(), Status> {
    let first = requests.message().await?.unwrap_or_default();
    if secret.is_proved(Side::Caller, stream, &first.proof) {
        return Ok(());
    }
    let message = "the connecting node does not have the same internode_secret";
    Err(Status::permission_denied(message))
}

impl Caller {
    /// What both sides prove something about.
    const fn stream(&self, (of_caller, of_answerer): (Nonce, Nonce)) -> Stream<'_> {
        Stream {
            introduction: &self.introduction,
            of_caller,
            of_answerer,
        }
    }

    fn admit_to(&self, handler: &impl Handler) -> Result<(), Status> {
        handler
            .admit(&self.introduction, self.certificate.as_ref())
            .map_err(Status::permission_denied)
    }
}

/// Answers the requests of one stream. All of them live in this one task: a group of writes that
/// becomes durable together wakes it once, and its replies leave in one message.
async fn answer_stream<H: Handler>(
    handler: H,
    caller: Caller,
    mut requests: Streaming<proto::RequestBatch>,
    replies: mpsc::Sender<Result<proto::ReplyBatch, Status>>,
    stops: watch::Receiver<bool>,
) {
    let mut ending = pin!(Ending(stops).grace());
    let mut working = FuturesUnordered::new();
    let mut cluster = handler.cluster();
    loop {
        let (mut batch, mut bytes) = (proto::ReplyBatch::default(), 0);
        tokio::select! {
            received = requests.message(), if working.len() < IN_FLIGHT_MAX => {
                let Ok(Some(received)) = received else { return };
                if cluster != handler.cluster() {
                    cluster = handler.cluster();
                    if let Err(refusal) = caller.admit_to(&handler) {
                        // Nothing more can be said when the caller has gone.
                        let _ = replies.send(Err(refusal)).await;
                        return;
                    }
                }
                for request in received.requests {
                    working.push(answer(&handler, caller.introduction.from, request));
                }
            }
            Some(reply) = working.next() => bytes += add(&mut batch, reply),
            () = &mut ending, if working.is_empty() => return,
        }
        while batch.replies.len() < BATCH_COUNT_MAX
            && bytes < BATCH_BYTES_MAX
            && let Some(Some(reply)) = working.next().now_or_never()
        {
            bytes += add(&mut batch, reply);
        }
        if !batch.replies.is_empty() && replies.send(Ok(batch)).await.is_err() {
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
    let standing = Standing {
        epoch: Epoch(request.epoch),
        clock: WriteTimestamp::saturating(request.clock),
    };
    let answer = match codec::request_from_proto(request.body) {
        Ok(body) => handler.handle(from, standing, timeout, body).await,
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
    let Standing { epoch, clock } = handler.standing();
    let reply = |reply| proto::Reply {
        id,
        epoch: epoch.0,
        clock: clock.micros(),
        body: Some(codec::reply_to_proto(reply)),
    };
    let answer = reply(answer);
    let bytes = answer.encoded_len();
    if bytes <= PAYLOAD_BYTES_MAX {
        return Some(answer);
    }
    // One message too large would end the stream, and with it every other call.
    Some(reply(PeerReply::Failed {
        reason: FailureReason::Unknown,
        message: format!(
            "the reply is {bytes} bytes, which exceeds the limit of {PAYLOAD_BYTES_MAX} bytes"
        ),
    }))
}
