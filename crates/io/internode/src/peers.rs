//! The client side of internode messaging. Keeps one gRPC stream per destination, sends requests in
//! batches, and matches replies by id. Mutations and reads use [`data`] connections instead.
//!
//! ```text
//!   call ──▶ queue ──task: drain, send one batch──▶ peer
//!     ▲                                              │
//!     └──────── waiting, by request id ◀── replies ──┘
//! ```
//!
//! A peer's task connects when there is something to send, and ends when the stream breaks: every
//! waiting call then fails at once, and the next call makes a new stream.
//!
//! # Invariants
//!
//! * **N1** Every call completes: with a reply, a broken stream or a timeout.
//! * **N2** The queue for a peer is bounded, in count and in bytes.
//! * **N3** A stream opened by DNS name does not stay connected to a node with a different name. A
//!   pod's name can resolve to its former address for a while.

use crate::compression::{Batch, Compression, was_accepted};
use crate::config::{PeersConfig, TransportOptions};
use crate::error::CallError;
use crate::limits::{BATCH_BYTES_MAX, MESSAGE_BYTES_MAX};
use crate::message::{
    Answered, Destination, Introduction, MessageHeader, PeerRequest, RequestOwner,
};
use crate::outages::{ConnectError, ConnectionFailure, Outages, Suspicion};
use crate::proto::internode_client::InternodeClient;
use crate::secret::{Nonce, Secret, Side, Transcript};
use crate::{codec, data, introduction, proto, secret};
use prost::Message;
use quorate_data::{ReadCommand, ReadTarget};
use quorate_types::sync::lock;
use quorate_types::{Endpoint, Epoch, HostId, WriteTimestamp};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;

thread_local! {
    static NUMBER: usize = {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        NEXT.fetch_add(1, Ordering::Relaxed)
    };
}

/// Returns a sequential number for the current thread, assigned on first use.
#[inline]
pub fn thread_number() -> usize {
    NUMBER.with(|number| *number)
}

/// Requests sent in one message.
const BATCH_COUNT_MAX: usize = 512;
/// Capacity of the channel for reports of suspected peers.
const SUSPICIONS_MAX: usize = 1_024;
/// Lifetime of a stream whose DNS name led to a node with a different name; the name is then
/// resolved again. The stream is used meanwhile, because the name may be an alias of a seed.
const MISROUTED_STREAM_LIFETIME: Duration = Duration::from_secs(3);

/// The connections to all peers. Clones share the same state.
#[derive(Debug, Clone)]
pub struct Peers(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    config: PeersConfig,
    streams: Mutex<HashMap<Destination, PeerStream>>,
    compression: Compression,
    data: data::Pool,
    outages: Arc<Outages>,
}

/// A handle to the gRPC stream to one peer.
#[derive(Debug, Clone)]
struct PeerStream {
    queue: mpsc::Sender<Queued>,
    queued_bytes: Arc<AtomicUsize>,
    next_id: Arc<AtomicU64>,
}

/// Counts a request towards the queued bytes until dropped.
#[derive(Debug)]
struct QueuedBytes {
    all: Arc<AtomicUsize>,
    bytes: usize,
}

impl Drop for QueuedBytes {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Queued {
    request: proto::Request,
    deadline: Instant,
    reply: Option<oneshot::Sender<Result<Answered, CallError>>>,
    _in_queue: QueuedBytes,
}

type SentCalls = Arc<Mutex<HashMap<u64, oneshot::Sender<Result<Answered, CallError>>>>>;

impl Peers {
    /// Creates the pool. Connections are opened on demand.
    pub fn new(config: PeersConfig) -> Self {
        Self::with_options(config, TransportOptions::default())
    }

    /// Like [`Peers::new`], with other options than the defaults.
    pub fn with_options(config: PeersConfig, options: TransportOptions) -> Self {
        let outages = Arc::<Outages>::default();
        Self(Arc::new(Inner {
            compression: options.compression.clone(),
            data: data::Pool::new(config.clone(), options, Arc::clone(&outages)),
            config,
            streams: Mutex::default(),
            outages,
        }))
    }

    /// Returns the peer and the counters of each open data connection.
    pub fn connections(&self) -> Vec<(HostId, crate::ConnectionTraffic)> {
        self.0.data.traffic()
    }

    /// Returns the last failure to connect to an address, if there was one in the last minute.
    pub fn last_failure(&self, address: &Endpoint) -> Option<ConnectionFailure> {
        self.0.outages.last_failure(address)
    }

    /// Subscribes to reports of peers that may be down. Replaces any earlier subscriber.
    pub fn suspicions(&self) -> mpsc::Receiver<Suspicion> {
        let (suspicions, receiver) = mpsc::channel(SUSPICIONS_MAX);
        self.0.outages.subscribe(suspicions);
        receiver
    }

    /// Sends a request and waits up to `timeout` for the reply (**N1**).
    ///
    /// # Errors
    /// [`CallError`].
    pub fn call(
        &self,
        to: &Destination,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = Result<Answered, CallError>> + Send + use<> {
        let (answer, answered) = oneshot::channel();
        let data = to.host.filter(|_| data::is_data(&request));
        let queued = match data {
            Some(host) => {
                let connection = self
                    .0
                    .data
                    .choose(host, to, thread_number(), is_bulk(&request));
                connection.call(header, timeout, request, data::Completion::Channel(answer));
                Ok(())
            }
            None => self.enqueue(to, header, timeout, request, Some(answer)),
        };
        async move {
            queued?;
            if data.is_some() {
                // The data connection enforces the timeout (ND1).
                return answered.await.unwrap_or(Err(CallError::Broken));
            }
            match tokio::time::timeout(timeout, answered).await {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(_)) => Err(CallError::Broken),
                Err(_) => Err(CallError::TimedOut),
            }
        }
    }

    /// Like [`Peers::call`], but passes the result to `on_complete`. The callback runs once, on any
    /// thread, and must not block.
    pub fn call_then(
        &self,
        to: &Destination,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
        owner: Option<RequestOwner>,
        on_complete: impl FnOnce(Result<Answered, CallError>) + Send + 'static,
    ) {
        if let Some(host) = to.host.filter(|_| data::is_data(&request)) {
            let reply = data::Completion::callback(owner, on_complete);
            let queued = self
                .0
                .data
                .with_request_lane(host, to, thread_number(), |connection| {
                    connection.try_call(header, timeout, request, reply)
                });
            // The callback may make another call.
            if let Err((reply, refused)) = queued {
                reply.complete(Err(refused));
            }
        } else {
            let call = self.call(to, header, timeout, request);
            tokio::spawn(async move { on_complete(call.await) });
        }
    }

    /// Sends a one-way message, with no confirmation of delivery.
    pub fn send(&self, to: &Destination, header: MessageHeader, request: PeerRequest) {
        // The protocols that use one-way messages (gossip, the metadata log) retry on their own.
        let _ = self.enqueue(to, header, Duration::from_secs(10), request, None);
    }

    fn enqueue(
        &self,
        to: &Destination,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
        reply: Option<oneshot::Sender<Result<Answered, CallError>>>,
    ) -> Result<(), CallError> {
        let connection = self.stream(to);
        let id = if reply.is_some() {
            connection.next_id.fetch_add(1, Ordering::Relaxed)
        } else {
            0
        };
        let request = proto::Request {
            id,
            epoch: header.epoch.0,
            history: header.history,
            clock: header.clock.micros(),
            timeout_micros: 0, // set when the request is sent
            body: Some(codec::request_to_proto(request)),
        };
        let bytes = payload_bytes(&request);
        let all = Arc::clone(&connection.queued_bytes);
        let before = all.fetch_add(bytes, Ordering::Relaxed);
        let in_queue = QueuedBytes { all, bytes };
        // An empty queue accepts any request, because one request may exceed the limit by itself.
        if before > 0 && before + bytes > self.0.config.queue_bytes_max {
            return Err(CallError::Overloaded);
        }
        let queued = Queued {
            request,
            deadline: Instant::now() + timeout,
            reply,
            _in_queue: in_queue,
        };
        connection
            .queue
            .try_send(queued)
            .map_err(|refused| match refused {
                mpsc::error::TrySendError::Full(_) => CallError::Overloaded,
                mpsc::error::TrySendError::Closed(_) => CallError::Broken,
            })
    }

    /// Returns the stream to a peer. Opens a new one if there is none or the last one broke.
    fn stream(&self, to: &Destination) -> PeerStream {
        let mut connections = lock(&self.0.streams);
        if let Some(connection) = connections
            .get(to)
            .filter(|connection| !connection.queue.is_closed())
        {
            return connection.clone();
        }
        let (queue, queued) = mpsc::channel(self.0.config.queue_count_max);
        connections.retain(|_, connection| !connection.queue.is_closed());
        let connection = PeerStream {
            queue,
            queued_bytes: Arc::default(),
            next_id: Arc::new(AtomicU64::new(1)),
        };
        connections.insert(to.clone(), connection.clone());
        let outages = Arc::clone(&self.0.outages);
        tokio::spawn(run_stream(
            self.0.config.clone(),
            self.0.compression.clone(),
            to.clone(),
            queued,
            outages,
        ));
        connection
    }
}

/// Returns whether a request asks for a streamed page.
fn is_bulk(request: &PeerRequest) -> bool {
    let PeerRequest::Read(command) = request else {
        return false;
    };
    ReadCommand::decode(command.clone())
        .is_ok_and(|command| matches!(command.target, ReadTarget::Copy(_)))
}

/// Opens a stream and serves it until it breaks.
async fn run_stream(
    config: PeersConfig,
    compression: Compression,
    to: Destination,
    mut queued: mpsc::Receiver<Queued>,
    outages: Arc<Outages>,
) {
    let stream = open_stream(&config, &compression, &to).await;
    let Opened {
        requests,
        mut replies,
        is_misrouted,
        is_compressed,
    } = match stream {
        Ok(stream) => stream,
        Err(error) => {
            queued.close();
            while let Some(Queued { reply, .. }) = queued.recv().await {
                if let Some(reply) = reply {
                    drop(reply.send(Err(CallError::Unreachable)));
                }
            }
            // Report last: the subscriber probes the peer at once, and this closing stream would
            // lose the probe.
            return outages.note(&to.address, &error);
        }
    };
    outages.end(&to.address);
    let sent_calls: SentCalls = Arc::default();
    let sending = send_batches(queued, requests, is_compressed, sent_calls.clone());
    let receiving = async {
        loop {
            match replies.message().await {
                Ok(Some(batch)) => deliver(&sent_calls, batch.decompress()?),
                Ok(None) => return Ok(()),
                Err(status) => return Err(status),
            }
        }
    };
    let broken = tokio::select! {
        () = sending => None,
        () = tokio::time::sleep(MISROUTED_STREAM_LIFETIME), if is_misrouted => None,
        broken = receiving => Some(broken),
    };
    // Dropping the senders fails the outstanding calls.
    lock(&sent_calls).clear();
    // Report last, as above.
    match broken {
        Some(Ok(())) => outages.suspect(&to.address, false),
        Some(Err(status)) => outages.note(&to.address, &status.into()),
        None => {}
    }
}

/// A stream after its handshake.
struct Opened {
    requests: mpsc::Sender<proto::RequestBatch>,
    replies: tonic::Streaming<proto::ReplyBatch>,
    /// Whether the DNS name led to a node with a different name.
    is_misrouted: bool,
    is_compressed: bool,
}

async fn open_stream(
    config: &PeersConfig,
    compression: &Compression,
    to: &Destination,
) -> Result<Opened, ConnectError> {
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", to.address))?
        .tcp_nodelay(true)
        .http2_keep_alive_interval(Duration::from_secs(5))
        .keep_alive_timeout(Duration::from_secs(5))
        .keep_alive_while_idle(true)
        .initial_stream_window_size(Some(8 << 20))
        .initial_connection_window_size(Some(16 << 20));
    let address = (to.address.host.as_str(), to.address.port);
    let identity = config.identity.as_ref();
    let channel: Channel =
        quorate_net::connect_channel(endpoint, address, identity, config.connect_timeout).await?;
    let (requests, outgoing) = mpsc::channel(4);
    let mut call = tonic::Request::new(ReceiverStream::new(outgoing));
    let introduction = config.introduction(to);
    introduction::write(&introduction, call.metadata_mut());
    compression.put_offer(call.metadata_mut());
    let client_nonce = secret::new_nonce()
        .ok_or_else(|| ConnectError::rejected("the system's random number generator failed"))?;
    secret::put_nonce(call.metadata_mut(), &client_nonce);
    let mut client = InternodeClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let answer = client.exchange(call).await?;
    if introduction::server_is_legacy(&introduction, answer.metadata()) {
        return Err(ConnectError::rejected(
            "the peer runs a legacy build, which supports only an offline upgrade: stop and upgrade every node",
        ));
    }
    if let Some(secret) = &config.secret {
        let auth_tag = authenticate(secret, &introduction, client_nonce, answer.metadata())?;
        let first = proto::RequestBatch {
            auth_tag: auth_tag.into(),
            ..proto::RequestBatch::default()
        };
        // An error means that the stream broke already.
        let _ = requests.send(first).await;
    }
    let is_by_name = to.host.is_none() && to.address.socket_address().is_none();
    let is_misrouted =
        is_by_name && introduction::server_has_other_address(&to.address, answer.metadata());
    Ok(Opened {
        requests,
        is_misrouted,
        is_compressed: was_accepted(answer.metadata()),
        replies: answer.into_inner(),
    })
}

/// Verifies that the server knows the shared secret, and returns this side's MAC.
fn authenticate(
    secret: &Secret,
    introduction: &Introduction,
    client_nonce: Nonce,
    answered: &MetadataMap,
) -> Result<Vec<u8>, ConnectError> {
    let secret_mismatch =
        || ConnectError::rejected("the peer does not have the same internode_secret as this node");
    let stream = Transcript {
        introduction,
        client_nonce,
        server_nonce: secret::nonce_of(answered).ok_or_else(secret_mismatch)?,
    };
    let auth_tag = secret::auth_tag_of(answered).unwrap_or_default();
    if !secret.verify(Side::Server, &stream, &auth_tag) {
        return Err(secret_mismatch());
    }
    Ok(secret.sign(Side::Client, &stream))
}

/// Sends queued requests in batches. The longer a send takes, the more requests the next batch
/// carries.
async fn send_batches(
    mut queued: mpsc::Receiver<Queued>,
    requests: mpsc::Sender<proto::RequestBatch>,
    is_compressed: bool,
    sent_calls: SentCalls,
) {
    // This starts empty, because most streams of a large cluster carry only an occasional message.
    let mut drained = Vec::new();
    while queued.recv_many(&mut drained, BATCH_COUNT_MAX).await > 0 {
        let mut batch = proto::RequestBatch::default();
        let mut bytes = 0;
        let now = Instant::now();
        for queued in drained.drain(..) {
            let Queued {
                mut request,
                deadline,
                reply,
                _in_queue,
            } = queued;
            if deadline <= now || reply.as_ref().is_some_and(oneshot::Sender::is_closed) {
                continue; // The caller has given up and treats the call as unanswered.
            }
            request.timeout_micros =
                u64::try_from((deadline - now).as_micros()).unwrap_or(u64::MAX);
            if let Some(reply) = reply {
                lock(&sent_calls).insert(request.id, reply);
            }
            bytes += payload_bytes(&request);
            batch.requests.push(request);
            if bytes >= BATCH_BYTES_MAX {
                bytes = 0;
                if requests
                    .send(std::mem::take(&mut batch).compress_if(is_compressed))
                    .await
                    .is_err()
                {
                    return;
                }
            }
        }
        if !batch.requests.is_empty()
            && requests
                .send(batch.compress_if(is_compressed))
                .await
                .is_err()
        {
            return;
        }
        remove_abandoned(&sent_calls);
    }
}

/// Removes the entries of calls that have timed out, once there are many entries.
fn remove_abandoned(sent_calls: &SentCalls) {
    let mut sent_calls = lock(sent_calls);
    if sent_calls.len() > 4 * BATCH_COUNT_MAX {
        sent_calls.retain(|_, reply| !reply.is_closed());
    }
}

fn payload_bytes(request: &proto::Request) -> usize {
    match &request.body {
        Some(proto::request::Body::Mutate(bytes)) => bytes.len(),
        Some(proto::request::Body::Hint(hint)) => hint.mutation.len(),
        _ => request.encoded_len(),
    }
}

fn deliver(sent_calls: &SentCalls, batch: proto::ReplyBatch) {
    for reply in batch.replies {
        let Some(waiter) = lock(sent_calls).remove(&reply.id) else {
            continue;
        };
        let outcome = match codec::reply_from_proto(reply.body) {
            Ok(body) => Ok(Answered::new(
                MessageHeader {
                    epoch: Epoch(reply.epoch),
                    history: reply.history,
                    clock: WriteTimestamp::saturating(reply.clock),
                    service_level: None,
                },
                body,
            )),
            Err(malformed) => {
                tracing::error!(%malformed, "failed to decode a peer's reply; the request fails");
                Err(CallError::Broken)
            }
        };
        // The caller may have given up already.
        let _ = waiter.send(outcome);
    }
}
