//! The client side of a data connection.
//!
//! Callers append to a bounded queue. The connection's task encodes queued calls into frames,
//! matches replies to sent calls by id, and fails the calls that time out.

use super::buffers::BufferRelease;
use super::compressed::{codec_if, receive};
use super::frame::Direction;
use super::queue_limit::QueueLimit;
use super::{UNSENT_BYTES_MAX, frame, handshake};
use crate::compression::Compression;
use crate::config::PeersConfig;
use crate::error::CallError;
use crate::message::{Answered, Destination, MessageHeader, PeerRequest, RequestOwner};
use crate::outages::{ConnectError, Outages};
use crate::traffic::ConnectionTraffic;
use bytes::BytesMut;
use quorate_net::{Connection, SendProgress, connect, send};
use quorate_types::sync::lock;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fmt, io};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, MissedTickBehavior};

/// Interval at which outstanding calls are checked for timeouts.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);
/// The bytes of replies after which the connection lets other tasks run. The callbacks decode and merge rows, so a
/// backlog of long replies would otherwise keep the thread from reading and refusing the requests of its clients.
const REPLY_BYTES_PER_TURN: usize = 128 << 10;
/// Time limit for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Delivers the result of a call exactly once, through a channel or a callback (**ND1**).
pub(crate) enum Completion {
    Channel(oneshot::Sender<Result<Answered, CallError>>),
    Callback(Option<RequestOwner>, Callback),
}

type CallbackFn = Box<dyn FnOnce(Result<Answered, CallError>) + Send>;

/// A completion callback, `None` once it has run. If dropped before that, it runs with
/// `CallError::Broken`.
pub(crate) struct Callback(Option<CallbackFn>);

impl Completion {
    pub(crate) fn callback(
        owner: Option<RequestOwner>,
        on_complete: impl FnOnce(Result<Answered, CallError>) + Send + 'static,
    ) -> Self {
        Self::Callback(owner, Callback(Some(Box::new(on_complete))))
    }

    fn is_wanted(&self) -> bool {
        match self {
            Self::Channel(answer) => !answer.is_closed(),
            Self::Callback(owner, _) => {
                let mut owner = owner.iter();
                owner.all(|owner| owner.strong_count() > 0)
            }
        }
    }

    /// Delivers the result. The callback may start another call, so the caller must hold no lock that
    /// starting a call takes.
    pub(crate) fn complete(self, outcome: Result<Answered, CallError>) {
        match self {
            // The caller may have given up already.
            Self::Channel(answer) => drop(answer.send(outcome)),
            Self::Callback(_, mut callback) => {
                if let Some(on_complete) = callback.0.take() {
                    on_complete(outcome);
                }
            }
        }
    }
}

impl Drop for Callback {
    fn drop(&mut self) {
        if let Some(on_complete) = self.0.take() {
            on_complete(Err(CallError::Broken));
        }
    }
}

impl fmt::Debug for Completion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}

/// Whether a node can do without a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Required,
    Optional,
}

/// A data connection to one peer. Clones share the same state.
#[derive(Debug, Clone)]
pub(crate) struct PeerConnection(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    to: Destination,
    role: Role,
    /// Whether the connection is open, and either established or required. Written under the lock of `queue`.
    takes_calls: AtomicBool,
    queue: Mutex<Queue>,
    /// Notified when a call is queued.
    filled: Notify,
}

#[derive(Debug)]
struct Queue {
    calls: VecDeque<Call>,
    limit: QueueLimit,
    /// Set when the connection has failed, closed or been retired.
    is_closed: bool,
    is_established: bool,
    traffic: ConnectionTraffic,
}

impl Queue {
    /// Returns whether a call with `bytes` of payload fits, after discarding abandoned calls at the front if needed.
    ///
    /// A large call needs an empty queue. Its own request may just have abandoned a small one, such as the measurement
    /// of a row that the local replica answered first, and would do so again at every retry.
    #[inline]
    fn make_room(&mut self, bytes: usize) -> bool {
        // A callback must not run under the lock, so it waits for the connection's task.
        let is_abandoned =
            |call: &mut Call| matches!(&call.reply, Completion::Channel(to) if to.is_closed());
        while !self.limit.admits(self.calls.len(), bytes) {
            let Some(call) = self.calls.pop_front_if(is_abandoned) else {
                return false;
            };
            self.limit.remove(frame::payload_bytes(&call.request));
        }
        true
    }
}

#[derive(Debug)]
struct Call {
    header: MessageHeader,
    request: PeerRequest,
    deadline: Instant,
    reply: Completion,
}

impl Call {
    /// Returns whether the call has neither expired nor been abandoned by its caller.
    fn is_wanted(&self, now: Instant) -> bool {
        self.deadline > now && self.reply.is_wanted()
    }
}

impl PeerConnection {
    /// Creates a connection and spawns the task that connects and serves it.
    pub(super) fn open(
        config: &PeersConfig,
        compression: &Compression,
        to: &Destination,
        role: Role,
        limit: QueueLimit,
        outages: &Arc<Outages>,
    ) -> Self {
        let peer = Self(Arc::new(Inner {
            to: to.clone(),
            role,
            takes_calls: AtomicBool::new(role == Role::Required),
            queue: Mutex::new(Queue {
                calls: VecDeque::new(),
                limit,
                is_closed: false,
                is_established: false,
                traffic: ConnectionTraffic::default(),
            }),
            filled: Notify::new(),
        }));
        tokio::spawn(run(
            peer.clone(),
            config.clone(),
            compression.clone(),
            Arc::clone(outages),
        ));
        peer
    }

    /// Returns whether calls to `to` may use this connection. They do not wait for an optional one to be established.
    pub(super) fn takes_calls_to(&self, to: &Destination) -> bool {
        self.0.takes_calls.load(Ordering::Acquire) && self.0.to == *to
    }

    fn mark_established(&self) {
        let mut queue = lock(&self.0.queue);
        queue.is_established = true;
        self.0
            .takes_calls
            .store(!queue.is_closed, Ordering::Release);
    }

    fn close_queue(&self) -> MutexGuard<'_, Queue> {
        let mut queue = lock(&self.0.queue);
        queue.is_closed = true;
        self.0.takes_calls.store(false, Ordering::Release);
        queue
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns the counters of the connection, unless it is closed.
    pub(crate) fn traffic(&self) -> Option<ConnectionTraffic> {
        let queue = lock(&self.0.queue);
        (!queue.is_closed).then(|| ConnectionTraffic {
            pending_count: queue.calls.len() as u64,
            pending_bytes: queue.limit.bytes() as u64,
            ..queue.traffic
        })
    }

    /// Queues a call. `reply` receives its result (**ND1**).
    pub(crate) fn call(
        &self,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
        reply: Completion,
    ) {
        if let Err((reply, refused)) = self.try_call(header, timeout, request, reply) {
            reply.complete(Err(refused));
        }
    }

    /// Like [`Self::call`], but leaves the completion of a refused call to the caller.
    pub(crate) fn try_call(
        &self,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
        reply: Completion,
    ) -> Result<(), (Completion, CallError)> {
        let bytes = frame::payload_bytes(&request);
        let call = Call {
            header,
            request,
            deadline: Instant::now() + timeout,
            reply,
        };
        let mut queue = lock(&self.0.queue);
        let is_full = !queue.make_room(bytes);
        let refused = if queue.is_closed {
            Some(CallError::Broken)
        } else {
            is_full.then_some(CallError::Overloaded)
        };
        if let Some(refused) = refused {
            queue.traffic.overload_count += u64::from(is_full);
            return Err((call.reply, refused));
        }
        queue.limit.add(bytes);
        queue.calls.push_back(call);
        let is_first = queue.calls.len() == 1;
        drop(queue);
        if is_first {
            self.0.filled.notify_one();
        }
        Ok(())
    }

    /// Encodes queued calls until the send buffer is full. Returns whether more calls may follow.
    fn take(&self, sent_calls: &mut SentCalls, ready: &mut BytesMut) -> bool {
        let now = Instant::now();
        let mut late = Vec::new();
        let mut queue = lock(&self.0.queue);
        let (unsent_before, mut taken_bytes) = (ready.len(), 0);
        while ready.len() < UNSENT_BYTES_MAX
            && let Some(call) = queue.calls.pop_front()
        {
            taken_bytes += frame::payload_bytes(&call.request);
            if !call.is_wanted(now) {
                late.push(call.reply);
                continue;
            }
            let id = sent_calls.add(call.deadline, call.reply);
            frame::put_request(id, call.header, call.deadline - now, &call.request, ready);
            queue.traffic.sent_count += 1;
        }
        queue.limit.remove(taken_bytes);
        queue.traffic.sent_bytes += (ready.len() - unsent_before) as u64;
        if !queue.calls.is_empty() {
            self.0.filled.notify_one();
        }
        let may_have_more = !queue.is_closed || !queue.calls.is_empty();
        drop(queue);
        time_out(late);
        may_have_more
    }

    /// Fails queued calls that have expired or been abandoned.
    fn expire(&self) {
        let now = Instant::now();
        let mut late = Vec::new();
        let mut queue = lock(&self.0.queue);
        if queue.calls.iter().all(|call| call.is_wanted(now)) {
            return;
        }
        for call in std::mem::take(&mut queue.calls) {
            if call.is_wanted(now) {
                queue.calls.push_back(call);
            } else {
                queue.limit.remove(frame::payload_bytes(&call.request));
                late.push(call.reply);
            }
        }
        drop(queue);
        time_out(late);
    }

    /// Stops accepting calls, because another connection replaces this one. It closes once its
    /// outstanding calls complete.
    pub(crate) fn retire(&self) {
        drop(self.close_queue());
        self.0.filled.notify_one();
    }

    /// Stops accepting calls and fails the queued ones.
    fn close(&self, why: CallError) {
        let mut queue = self.close_queue();
        queue.limit.clear();
        let calls = std::mem::take(&mut queue.calls);
        drop(queue);
        for call in calls {
            call.reply.complete(Err(why));
        }
    }
}

/// Fails calls with a timeout, as if the peer had not replied.
fn time_out(replies: Vec<Completion>) {
    for reply in replies {
        reply.complete(Err(CallError::TimedOut));
    }
}

/// Calls that were sent and await a reply, indexed by their consecutive ids.
#[derive(Debug, Default)]
struct SentCalls {
    /// The id of the first entry in `calls`.
    first: u64,
    calls: VecDeque<Option<(Instant, Completion)>>,
}

impl SentCalls {
    fn add(&mut self, deadline: Instant, reply: Completion) -> u64 {
        self.calls.push_back(Some((deadline, reply)));
        self.first + self.calls.len() as u64 - 1
    }

    fn take(&mut self, id: u64) -> Option<Completion> {
        let index = usize::try_from(id.checked_sub(self.first)?).ok()?;
        let (_, reply) = self.calls.get_mut(index)?.take()?;
        self.pop_completed();
        Some(reply)
    }

    fn expire(&mut self) {
        let now = Instant::now();
        for call in &mut self.calls {
            if let Some((_, reply)) = call.take_if(|(deadline, _)| *deadline <= now) {
                reply.complete(Err(CallError::TimedOut));
            }
        }
        self.pop_completed();
    }

    fn pop_completed(&mut self) {
        while self.calls.pop_front_if(|call| call.is_none()).is_some() {
            self.first += 1;
        }
    }
}

/// Connects, then serves the connection until it closes or breaks.
async fn run(
    peer: PeerConnection,
    config: PeersConfig,
    compression: Compression,
    outages: Arc<Outages>,
) {
    let _closing = CloseOnDrop(peer.clone());
    let address = peer.0.to.address.clone();
    let mut connecting = Box::pin(open(&config, &compression, &peer.0));
    let opened = loop {
        tokio::select! {
            opened = &mut connecting => break opened,
            () = tokio::time::sleep(EXPIRY_INTERVAL) => peer.expire(),
        }
    };
    drop(connecting);
    let (connection, is_compressed) = match opened {
        Ok(opened) => opened,
        Err(error) if peer.0.role == Role::Optional => {
            return tracing::debug!(peer = %address, %error, "failed to open an optional connection");
        }
        Err(error) => {
            outages.note(&address, &error);
            return peer.close(CallError::Unreachable);
        }
    };
    outages.end(&address);
    peer.mark_established();
    match exchange(&peer, connection, is_compressed).await {
        Ok(Ended::ByPeer) => outages.suspect(&address, false),
        Ok(Ended::Retired) => {}
        // The peer closed without a TLS shutdown, as happens when its process exits.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            outages.suspect(&address, false);
        }
        Err(error) => outages.note(&address, &error.into()),
    }
}

/// Fails the queued calls however the connection's task ends. Calls already sent fail when their
/// completions are dropped.
struct CloseOnDrop(PeerConnection);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close(CallError::Broken);
    }
}

/// Returns the connection, and whether it is compressed.
async fn open(
    config: &PeersConfig,
    compression: &Compression,
    peer: &Inner,
) -> Result<(Connection, bool), ConnectError> {
    let (to, is_optional) = (&peer.to, peer.role == Role::Optional);
    let address = (to.address.host.as_str(), to.address.port);
    let identity = config.identity.as_ref();
    let mut connection = connect(address, identity, config.connect_timeout).await?;
    let introduction = config.introduction(to);
    let introducing = handshake::initiate(
        &mut connection,
        config,
        &introduction,
        compression,
        is_optional,
    );
    let introduced = tokio::time::timeout(HANDSHAKE_TIMEOUT, introducing).await;
    let is_compressed =
        introduced.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()))?;
    Ok((connection, is_compressed))
}

enum Ended {
    ByPeer,
    Retired,
}

async fn exchange(
    peer: &PeerConnection,
    connection: Connection,
    is_compressed: bool,
) -> io::Result<Ended> {
    let (mut reader, mut writer) = tokio::io::split(connection);
    let (mut received, mut ready) = (frame::read_buffer(), BytesMut::new());
    let mut sent_calls = SentCalls::default();
    let (mut compressor, mut decompressor) = codec_if(is_compressed, Direction::Requests);
    let mut buffers = BufferRelease::default();
    let mut expiry_ticks = tokio::time::interval(EXPIRY_INTERVAL);
    expiry_ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut sending, mut may_have_more) = (SendProgress::default(), true);
    let mut bytes_in_turn = 0;
    loop {
        let owes = sending.owes(&ready);
        let has_calls = owes || !sent_calls.calls.is_empty();
        if !has_calls && !may_have_more {
            return Ok(Ended::Retired);
        }
        tokio::select! {
            biased;
            // Check for timeouts first, or a busy connection would starve this branch.
            _ = expiry_ticks.tick(), if has_calls => {
                peer.expire();
                sent_calls.expire();
            }
            () = peer.0.filled.notified(), if ready.len() < UNSENT_BYTES_MAX => {
                let start = ready.len();
                may_have_more = peer.take(&mut sent_calls, &mut ready);
                buffers.watch(&ready);
                if let Some(compressor) = &mut compressor {
                    compressor.compress(&mut ready, start);
                }
            }
            sent = send(&mut writer, &mut ready, &mut sending), if owes => {
                if sent? == 0 {
                    return Ok(Ended::ByPeer);
                }
            }
            () = buffers.due(), if buffers.is_scheduled() => buffers.release([&mut received, &mut ready]),
            read = receive(&mut reader, decompressor.as_deref_mut(), &mut received) => {
                if !read? {
                    return Ok(Ended::ByPeer);
                }
                buffers.watch(&received);
                while let Some(frame) = frame::take(&mut received, frame::REPLY_BYTES_MAX).map_err(io::Error::other)? {
                    bytes_in_turn += frame.len();
                    let (id, answered) = frame::read_reply(frame).map_err(io::Error::other)?;
                    if let Some(reply) = sent_calls.take(id) {
                        reply.complete(Ok(answered));
                    }
                    if bytes_in_turn >= REPLY_BYTES_PER_TURN {
                        bytes_in_turn = 0;
                        tokio::task::yield_now().await;
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl PeerConnection {
        pub(crate) fn is_connecting(&self) -> bool {
            let queue = lock(&self.0.queue);
            !queue.is_closed && !queue.is_established
        }
    }

    fn reply() -> (Completion, oneshot::Receiver<Result<Answered, CallError>>) {
        let (sender, receiver) = oneshot::channel();
        (Completion::Channel(sender), receiver)
    }

    #[test]
    fn sent_calls_match_replies_in_any_order_and_expire() {
        let mut sent_calls = SentCalls::default();
        let (now, later) = (Instant::now(), Instant::now() + Duration::from_hours(1));
        let mut results = Vec::new();
        for number in 0..5 {
            let (reply, answer) = reply();
            let deadline = if number == 3 { now } else { later };
            assert_eq!(sent_calls.add(deadline, reply), number);
            results.push(answer);
        }
        assert!(sent_calls.take(1).is_some() && sent_calls.take(1).is_none());
        assert!(sent_calls.take(5).is_none());
        assert_eq!(sent_calls.calls.len(), 5, "the first still waits");
        sent_calls.expire();
        assert_eq!(results[3].try_recv(), Ok(Err(CallError::TimedOut)));
        assert!(sent_calls.take(0).is_some());
        assert_eq!((sent_calls.first, sent_calls.calls.len()), (2, 3));
        assert!(sent_calls.take(2).is_some() && sent_calls.take(4).is_some());
        assert_eq!((sent_calls.first, sent_calls.calls.len()), (5, 0));
        assert!(sent_calls.take(0).is_none());
        assert_eq!(sent_calls.add(later, reply().0), 5);
    }
}
