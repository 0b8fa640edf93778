//! The asking side: one stream per destination, requests in batches, replies by id. Mutations and reads go over
//! [`data`] instead.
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
//! * **N1** A call ends: with a reply, when the stream breaks, or when its time is up.
//! * **N2** What queues for a peer is bounded, in count and in bytes.
//! * **N3** A stream to whoever has a name does not stay with a node of another name: for a while, that of a pod leads to its former
//!   address.

use crate::codec;
use crate::data;
use crate::error::CallError;
use crate::introduction;
use crate::message::Answered;
use crate::message::Destination;
use crate::message::Introduction;
use crate::message::PeerRequest;
use crate::message::Standing;
use crate::proto;
use crate::proto::internode_client::InternodeClient;
use crate::secret;
use crate::secret::Nonce;
use crate::secret::Secret;
use crate::secret::Side;
use crate::secret::Stream;
use prost::Message;
use quorate_tls::Identity;
use quorate_types::Endpoint;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::WriteTimestamp;
use std::collections::BTreeMap;
use std::collections::HashMap;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use std::sync::Weak;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::time::Instant;
use tokio::sync::mpsc;
use tokio::sync::oneshot;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;

/// Data connections to one peer at most: they are counted there, and so are this node's files.
const LANES_MAX: usize = 4;

thread_local! {
    static NUMBER: usize = {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        NEXT.fetch_add(1, Ordering::Relaxed)
    };
}

/// Which thread this is: they are counted as they first ask.
pub fn thread_number() -> usize {
    NUMBER.with(|number| *number)
}

/// Requests sent in one message.
const BATCH_COUNT_MAX: usize = 512;
/// Bytes after which a batch is sent even if more is queued.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Doubts that may wait to be heard.
const DOUBTS_MAX: usize = 1_024;
/// How often it is said that the same peer does not want this node.
const COMPLAINT_INTERVAL: Duration = Duration::from_secs(10);
/// After this a name that led to a node of another one is looked up again. It may be a seed's second name.
const ASTRAY_MAX: Duration = Duration::from_secs(3);
/// Largest message of a stream.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Largest request or reply: with a full batch before it, it still fits a message.
pub const PAYLOAD_BYTES_MAX: usize = MESSAGE_BYTES_MAX - 2 * BATCH_BYTES_MAX;

/// How peers are asked.
#[derive(Debug, Clone)]
pub struct PeersConfig {
    /// Who asks.
    pub me: HostId,
    /// Where it is reached.
    pub address: Endpoint,
    /// The cluster both belong to.
    pub cluster_name: String,
    /// How long a connection may take to be made.
    pub connect_timeout: Duration,
    /// Requests that may queue for one connection.
    pub queue_count_max: usize,
    /// Bytes that may queue for one peer's stream; its data connections may hold as much again.
    pub queue_bytes_max: usize,
    /// What all nodes know and nobody else; `None`: nobody has to prove anything.
    pub secret: Option<Secret>,
    /// What to show to peers and whom to believe; `None`: streams are not encrypted.
    pub identity: Option<Identity>,
}

impl PeersConfig {
    /// What this node says of itself to a peer.
    pub(crate) fn introduction(&self, to: &Destination) -> Introduction {
        Introduction {
            from: self.me,
            address: self.address.clone(),
            cluster_name: self.cluster_name.clone(),
            host: to.host,
            cluster: to.cluster,
        }
    }

    /// Bytes that may queue for one data connection.
    pub(crate) const fn lane_bytes_max(&self) -> usize {
        self.queue_bytes_max / LANES_MAX
    }
}

/// For whom a request is: it is not sent once that has gone. Without it, it is always sent.
pub type Wanted = Weak<dyn Send + Sync>;

/// The connections to all peers. A clone is another handle to the same.
#[derive(Debug, Clone)]
pub struct Peers(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    config: PeersConfig,
    lanes: Mutex<HashMap<Destination, Lane>>,
    /// Each thread has its own, as long as there are few: what it asks stays with it.
    data: Mutex<BTreeMap<(usize, HostId), data::Lane>>,
    outages: Arc<Outages>,
}

/// A peer may be gone: its stream broke, or no connection to it could be made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Doubt {
    /// Where it is reached.
    pub at: Endpoint,
    /// Nobody listens there.
    pub is_refused: bool,
}

/// The way to one peer, for as long as its stream lives.
#[derive(Debug, Clone)]
struct Lane {
    queue: mpsc::Sender<Queued>,
    queued_bytes: Arc<AtomicUsize>,
    next_id: Arc<AtomicU64>,
}

/// The bytes of a request that waits in a queue, until this is dropped.
#[derive(Debug)]
struct InQueue {
    all: Arc<AtomicUsize>,
    bytes: usize,
}

impl Drop for InQueue {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Queued {
    request: proto::Request,
    ends: Instant,
    reply: Option<oneshot::Sender<Result<Answered, CallError>>>,
    _in_queue: InQueue,
}

type Waiting = Arc<Mutex<HashMap<u64, oneshot::Sender<Result<Answered, CallError>>>>>;

/// The maps behind these locks are whole between any two statements: poisoning is passed over.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Peers {
    /// No streams yet.
    pub fn new(config: PeersConfig) -> Self {
        Self(Arc::new(Inner {
            config,
            lanes: Mutex::default(),
            data: Mutex::default(),
            outages: Arc::default(),
        }))
    }

    /// Tells from now on which peers may be gone. For one listener.
    pub fn doubts(&self) -> mpsc::Receiver<Doubt> {
        let (doubts, heard) = mpsc::channel(DOUBTS_MAX);
        locked(&self.0.outages.watcher).replace(doubts);
        heard
    }

    /// Asks a peer and waits for its reply, at most `timeout` (**N1**).
    ///
    /// # Errors
    /// [`CallError`].
    pub fn call(
        &self,
        to: &Destination,
        standing: Standing,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = Result<Answered, CallError>> + Send + use<> {
        let (answer, answered) = oneshot::channel();
        let data = to.host.filter(|_| data::is_data(&request));
        let queued = match data {
            Some(host) => {
                let (lane, reply) = (self.data_lane(host, to), data::Reply::Waits(answer));
                lane.call(&self.0.config, standing, timeout, request, reply);
                Ok(())
            }
            None => self.enqueue(to, standing, timeout, request, Some(answer)),
        };
        async move {
            queued?;
            if data.is_some() {
                // Its lane sees to it that it ends in time (ND1).
                return answered.await.unwrap_or(Err(CallError::Broken));
            }
            match tokio::time::timeout(timeout, answered).await {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(_)) => Err(CallError::Broken),
                Err(_) => Err(CallError::TimedOut),
            }
        }
    }

    /// As [`Peers::call`]; `told` hears of the end, once, on whatever thread that comes. It must not wait.
    pub fn call_then(
        &self,
        to: &Destination,
        standing: Standing,
        timeout: Duration,
        request: PeerRequest,
        wanted: Option<Wanted>,
        told: impl FnOnce(Result<Answered, CallError>) + Send + 'static,
    ) {
        if let Some(host) = to.host.filter(|_| data::is_data(&request)) {
            let (lane, reply) = (self.data_lane(host, to), data::Reply::told(wanted, told));
            lane.call(&self.0.config, standing, timeout, request, reply);
        } else {
            let call = self.call(to, standing, timeout, request);
            tokio::spawn(async move { told(call.await) });
        }
    }

    /// Tells a peer something. Whether it arrives is not known.
    pub fn send(&self, to: &Destination, standing: Standing, request: PeerRequest) {
        // What is told without waiting is repeated by its protocol (gossip, the metadata log).
        let _ = self.enqueue(to, standing, Duration::from_secs(10), request, None);
    }

    fn enqueue(
        &self,
        to: &Destination,
        standing: Standing,
        timeout: Duration,
        request: PeerRequest,
        reply: Option<oneshot::Sender<Result<Answered, CallError>>>,
    ) -> Result<(), CallError> {
        let lane = self.lane(to);
        let id = if reply.is_some() {
            lane.next_id.fetch_add(1, Ordering::Relaxed)
        } else {
            0
        };
        let request = proto::Request {
            id,
            epoch: standing.epoch.0,
            clock: standing.clock.micros(),
            timeout_micros: 0, // told when it leaves
            body: Some(codec::request_to_proto(request)),
        };
        let bytes = payload_bytes(&request);
        let all = Arc::clone(&lane.queued_bytes);
        let before = all.fetch_add(bytes, Ordering::Relaxed);
        let in_queue = InQueue { all, bytes };
        // One is always taken: it may be larger than all that may wait.
        if before > 0 && before + bytes > self.0.config.queue_bytes_max {
            return Err(CallError::Overloaded);
        }
        let queued = Queued {
            request,
            ends: Instant::now() + timeout,
            reply,
            _in_queue: in_queue,
        };
        lane.queue
            .try_send(queued)
            .map_err(|refused| match refused {
                mpsc::error::TrySendError::Full(_) => CallError::Overloaded,
                mpsc::error::TrySendError::Closed(_) => CallError::Broken,
            })
    }

    /// This thread's data connection to a peer; a new one when there is none, or the peer is elsewhere now.
    fn data_lane(&self, host: HostId, to: &Destination) -> data::Lane {
        let way = (thread_number() % LANES_MAX, host);
        let mut lanes = locked(&self.0.data);
        if let Some(lane) = lanes.get(&way).filter(|lane| lane.leads_to(to)) {
            return lane.clone();
        }
        let lane = data::Lane::open(&self.0.config, to, &self.0.outages);
        if let Some(former) = lanes.insert(way, lane.clone()) {
            former.retire();
        }
        lane
    }

    /// The lane to a peer; a new one with its task when there is none or the last one broke.
    fn lane(&self, to: &Destination) -> Lane {
        let mut lanes = locked(&self.0.lanes);
        if let Some(lane) = lanes.get(to).filter(|lane| !lane.queue.is_closed()) {
            return lane.clone();
        }
        let (queue, queued) = mpsc::channel(self.0.config.queue_count_max);
        lanes.retain(|_, lane| !lane.queue.is_closed());
        let lane = Lane {
            queue,
            queued_bytes: Arc::default(),
            next_id: Arc::new(AtomicU64::new(1)),
        };
        lanes.insert(to.clone(), lane.clone());
        let outages = Arc::clone(&self.0.outages);
        tokio::spawn(run_lane(self.0.config.clone(), to.clone(), queued, outages));
        lane
    }
}

/// Serves one lane until its stream breaks.
async fn run_lane(
    config: PeersConfig,
    to: Destination,
    mut queued: mpsc::Receiver<Queued>,
    outages: Arc<Outages>,
) {
    let stream = open_stream(&config, &to).await;
    let (requests, mut replies, is_astray) = match stream {
        Ok(stream) => stream,
        Err(error) => {
            queued.close();
            while let Some(Queued { reply, .. }) = queued.recv().await {
                reply.map(|reply| reply.send(Err(CallError::Unreachable)));
            }
            // Last: whoever doubts the peer asks it at once, and this lane would lose that.
            return outages.note(&to.address, &error);
        }
    };
    outages.end(&to.address);
    let waiting: Waiting = Arc::default();
    let sending = send_batches(queued, requests, waiting.clone());
    let receiving = async {
        loop {
            match replies.message().await {
                Ok(Some(batch)) => deliver(&waiting, batch),
                Ok(None) => return Ok(()),
                Err(status) => return Err(status),
            }
        }
    };
    let broken = tokio::select! {
        () = sending => None,
        () = tokio::time::sleep(ASTRAY_MAX), if is_astray => None,
        broken = receiving => Some(broken),
    };
    // Whoever still waits hears that the stream broke: the senders are dropped with the map.
    locked(&waiting).clear();
    // As above.
    match broken {
        Some(Ok(())) => outages.doubt(&to.address, false),
        Some(Err(status)) => outages.note(&to.address, &status.into()),
        None => {}
    }
}

/// Both directions, and whether the name has led to a node of another one.
type Opened = (
    mpsc::Sender<proto::RequestBatch>,
    tonic::Streaming<proto::ReplyBatch>,
    bool,
);

async fn open_stream(config: &PeersConfig, to: &Destination) -> Result<Opened, Unopened> {
    let scheme = if config.identity.is_some() {
        "https"
    } else {
        "http"
    };
    let mut endpoint =
        tonic::transport::Endpoint::from_shared(format!("{scheme}://{}", to.address))?;
    if let Some(identity) = &config.identity {
        endpoint = endpoint.tls_config(identity.client_config())?;
    }
    let channel: Channel = endpoint
        .connect_timeout(config.connect_timeout)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(Duration::from_secs(5))
        .keep_alive_timeout(Duration::from_secs(5))
        .keep_alive_while_idle(true)
        .initial_stream_window_size(Some(8 << 20))
        .initial_connection_window_size(Some(16 << 20))
        .connect()
        .await?;
    let (requests, outgoing) = mpsc::channel(4);
    let mut call = tonic::Request::new(ReceiverStream::new(outgoing));
    let introduction = config.introduction(to);
    introduction::write(&introduction, call.metadata_mut());
    let of_caller = secret::draw()
        .ok_or_else(|| Unopened::unwanted("the system's random number generator failed"))?;
    secret::put_nonce(call.metadata_mut(), &of_caller);
    let mut client = InternodeClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let answer = client.exchange(call).await?;
    if introduction::answerer_is_legacy(&introduction, answer.metadata()) {
        return Err(Unopened::unwanted(
            "the peer runs a legacy build, which supports only an offline upgrade: stop and upgrade every node",
        ));
    }
    if let Some(secret) = &config.secret {
        let proof = prove(secret, &introduction, of_caller, answer.metadata())?;
        let first = proto::RequestBatch {
            proof: proof.into(),
            ..proto::RequestBatch::default()
        };
        // An error means that the stream broke already.
        let _ = requests.send(first).await;
    }
    let is_by_name = to.host.is_none() && to.address.socket_address().is_none();
    let is_astray = is_by_name && introduction::answers_for_another(&to.address, answer.metadata());
    Ok((requests, answer.into_inner(), is_astray))
}

/// Makes sure that the other side knows the secret; gives back the proof that this one does.
fn prove(
    secret: &Secret,
    introduction: &Introduction,
    of_caller: Nonce,
    answered: &MetadataMap,
) -> Result<Vec<u8>, Unopened> {
    let stranger =
        || Unopened::unwanted("the peer does not have the same internode_secret as this node");
    let stream = Stream {
        introduction,
        of_caller,
        of_answerer: secret::nonce_of(answered).ok_or_else(stranger)?,
    };
    let proof = secret::proof_of(answered).unwrap_or_default();
    if !secret.is_proved(Side::Answerer, &stream, &proof) {
        return Err(stranger());
    }
    Ok(secret.proof(Side::Caller, &stream))
}

/// Why there is no stream.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Unopened {
    message: String,
    cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// One of both nodes does not want the other: no silence, and no passing matter.
    Unwanted,
    /// Nobody listens there.
    Refused,
    /// The way there is cut, or the peer is slow or has gone.
    Broken,
}

impl Unopened {
    pub(crate) fn unwanted(message: &str) -> Self {
        Self {
            message: message.to_owned(),
            cause: Cause::Unwanted,
        }
    }

    /// By what lies behind an error.
    fn broken(error: &(dyn Error + 'static)) -> Self {
        let behind = std::iter::successors(Some(error), |&error| error.source());
        let is_refused = behind.clone().any(|error| {
            let error = error.downcast_ref::<io::Error>();
            error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        });
        Self {
            message: behind.last().map_or_else(String::new, ToString::to_string),
            cause: if is_refused {
                Cause::Refused
            } else {
                Cause::Broken
            },
        }
    }
}

impl From<io::Error> for Unopened {
    fn from(error: io::Error) -> Self {
        quorate_tls::refusal_of(&error)
            .map_or_else(|| Self::broken(&error), |refusal| Self::unwanted(&refusal))
    }
}

impl From<tonic::transport::Error> for Unopened {
    fn from(error: tonic::transport::Error) -> Self {
        quorate_tls::refusal_of(&error)
            .map_or_else(|| Self::broken(&error), |refusal| Self::unwanted(&refusal))
    }
}

impl From<tonic::Status> for Unopened {
    fn from(status: tonic::Status) -> Self {
        if let Some(refusal) = quorate_tls::refusal_of(&status) {
            return Self::unwanted(&refusal);
        }
        let unwanted = [Code::PermissionDenied, Code::FailedPrecondition];
        if unwanted.contains(&status.code()) {
            return Self::unwanted(&format!(
                "the peer rejected this node: {}",
                status.message()
            ));
        }
        Self::broken(&status)
    }
}

/// Which peers there is no stream to: says so in the log, and to whoever wants to know.
#[derive(Debug, Default)]
pub(crate) struct Outages {
    /// When each was said last, and whether that was that the peer does not want this node.
    said: Mutex<HashMap<Endpoint, (Instant, bool)>>,
    watcher: Mutex<Option<mpsc::Sender<Doubt>>>,
}

impl Outages {
    /// An outage is said when it begins; that a peer does not want this node, now and then.
    pub(crate) fn note(&self, peer: &Endpoint, error: &Unopened) {
        let is_unwanted = error.cause == Cause::Unwanted;
        let mut said = locked(&self.said);
        let is_said = said.get(peer).is_some_and(|(at, unwanted)| {
            *unwanted == is_unwanted && (!is_unwanted || at.elapsed() < COMPLAINT_INTERVAL)
        });
        if is_said {
            tracing::debug!(%peer, %error, "failed to connect to a peer");
        } else {
            said.insert(peer.clone(), (Instant::now(), is_unwanted));
            tracing::warn!(%peer, %error, "failed to connect to a peer");
        }
        drop(said);
        if !is_unwanted {
            self.doubt(peer, error.cause == Cause::Refused);
        }
    }

    /// There is a stream again. Whether the peer wants it may show later.
    pub(crate) fn end(&self, peer: &Endpoint) {
        locked(&self.said).retain(|one, (_, is_unwanted)| one != peer || *is_unwanted);
    }

    pub(crate) fn doubt(&self, at: &Endpoint, is_refused: bool) {
        let at = at.clone();
        if let Some(watcher) = &*locked(&self.watcher) {
            // Who has so many doubts will hear of this one again.
            let _ = watcher.try_send(Doubt { at, is_refused });
        }
    }
}

/// Drains the queue and sends what it held, again and again: the longer a send takes, the more the
/// next one carries.
async fn send_batches(
    mut queued: mpsc::Receiver<Queued>,
    requests: mpsc::Sender<proto::RequestBatch>,
    waiting: Waiting,
) {
    let mut drained = Vec::with_capacity(BATCH_COUNT_MAX);
    while queued.recv_many(&mut drained, BATCH_COUNT_MAX).await > 0 {
        let mut batch = proto::RequestBatch::default();
        let mut bytes = 0;
        let now = Instant::now();
        for queued in drained.drain(..) {
            let Queued {
                mut request,
                ends,
                reply,
                _in_queue,
            } = queued;
            if ends <= now || reply.as_ref().is_some_and(oneshot::Sender::is_closed) {
                continue; // Whoever asked has given up, and acts as if the peer had not answered.
            }
            request.timeout_micros = u64::try_from((ends - now).as_micros()).unwrap_or(u64::MAX);
            if let Some(reply) = reply {
                locked(&waiting).insert(request.id, reply);
            }
            bytes += payload_bytes(&request);
            batch.requests.push(request);
            if bytes >= BATCH_BYTES_MAX {
                bytes = 0;
                if requests.send(std::mem::take(&mut batch)).await.is_err() {
                    return;
                }
            }
        }
        if !batch.requests.is_empty() && requests.send(batch).await.is_err() {
            return;
        }
        forget_abandoned(&waiting);
    }
}

/// Calls whose time was up left their place behind.
fn forget_abandoned(waiting: &Waiting) {
    let mut waiting = locked(waiting);
    if waiting.len() > 4 * BATCH_COUNT_MAX {
        waiting.retain(|_, reply| !reply.is_closed());
    }
}

fn payload_bytes(request: &proto::Request) -> usize {
    match &request.body {
        Some(proto::request::Body::Mutate(bytes)) => bytes.len(),
        Some(proto::request::Body::Hint(hint)) => hint.mutation.len(),
        _ => request.encoded_len(),
    }
}

fn deliver(waiting: &Waiting, batch: proto::ReplyBatch) {
    for reply in batch.replies {
        let Some(waiter) = locked(waiting).remove(&reply.id) else {
            continue;
        };
        let outcome = match codec::reply_from_proto(reply.body) {
            Ok(body) => Ok(Answered {
                standing: Standing {
                    epoch: Epoch(reply.epoch),
                    clock: WriteTimestamp::saturating(reply.clock),
                },
                reply: body,
            }),
            Err(malformed) => {
                tracing::error!(%malformed, "failed to decode a peer's reply; the request fails");
                Err(CallError::Broken)
            }
        };
        // The caller may have given up already.
        let _ = waiter.send(outcome);
    }
}
