//! One connection to one node. A single `Session` stream multiplexes all requests.
//!
//! A request waits in a queue until the stream takes it. It then gets an ID and waits for its response.
//! If the connection breaks, queued requests were not sent, and requests with an ID may have been.
//!
//! # Invariants
//!
//! * **SN1** A call completes exactly once, with a response or a failure.
//! * **SN2** No call is left waiting after the connection breaks.
//! * **SN3** At most `in_flight_max` requests are queued or in flight.

use crate::attempts::AttemptReport;
use crate::connector::{Connector, Link};
use crate::error::of_status;
use crate::task_group::TaskGroup;
use crate::{convert, framing, proto, watch};
use bytes::{Bytes, BytesMut};
use http_body::{Body as _, Frame};
use prost::Message;
use proto::session_request::Request;
use proto::session_response::Response;
use quorate_proto::{HOST_ID_HEADER, LOGIN_TIME_LEFT_HEADER, SESSION_PATH, compression};
use quorate_types::sync::lock;
use quorate_types::{HostId, RequestError};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{self, HeaderValue};
use tonic::{Code, Status};
use uuid::Uuid;

/// The ID of a probe: an empty request, which a node of any release rejects at once.
const PROBE_ID: u64 = 0;
/// Queued requests are written together until they reach this size.
const WRITE_BYTES: usize = 64 << 10;
/// A connection takes no requests in the last quarter of its token's time, or in this much of it if that is less.
const RENEWAL_MARGIN_MAX: Duration = Duration::from_secs(30);
/// With less time left, the source has no newer token, and further connections would be in vain.
const RENEWAL_TIME_LEFT_MIN: Duration = Duration::from_millis(500);

/// The reason that a call failed.
#[derive(Debug)]
pub(crate) enum CallError {
    /// The request did not reach the node.
    NotSent(String),
    /// The request may have reached the node.
    Lost(String),
    /// The node returned an error, with its report on the attempt if it has made one.
    Refused(RequestError, Option<Box<AttemptReport>>),
}

/// An open connection.
#[derive(Debug)]
pub(crate) struct Connection {
    queue: mpsc::UnboundedSender<Queued>,
    slots: Arc<Semaphore>,
    shared: Arc<Shared>,
    /// The node's flag, which any response clears.
    is_silent: Arc<AtomicBool>,
    /// The time from which new requests need a connection with a newer token.
    retires_at: Option<Instant>,
}

#[derive(Debug)]
enum Queued {
    Call(Vec<u8>, PendingCall),
    Probe,
}

#[derive(Debug)]
struct PendingCall {
    reply: oneshot::Sender<Result<Bytes, String>>,
    _slot: OwnedSemaphorePermit,
}

/// The requests that were sent and await a response. An ID is reused only after its response has arrived.
#[derive(Debug, Default)]
struct Pending {
    /// The call with the ID `n` is at the index `n - 1`.
    calls: Vec<Option<PendingCall>>,
    free: Vec<usize>,
    /// Whether the latest frame had several responses, whose callers may be about to send again.
    had_burst: bool,
}

impl Pending {
    fn insert(&mut self, call: PendingCall) -> u64 {
        let index = self.free.pop().unwrap_or(self.calls.len());
        match self.calls.get_mut(index) {
            Some(entry) => *entry = Some(call),
            None => self.calls.push(Some(call)),
        }
        index as u64 + 1
    }

    fn remove(&mut self, id: u64) -> Option<PendingCall> {
        let index = usize::try_from(id.checked_sub(1)?).ok()?;
        let call = self.calls.get_mut(index)?.take()?;
        self.free.push(index);
        Some(call)
    }

    const fn is_busy(&self) -> bool {
        self.had_burst || self.free.len() < self.calls.len()
    }
}

#[derive(Debug, Default)]
struct Shared {
    pending: Mutex<Pending>,
    /// Set permanently when the connection breaks.
    is_broken: AtomicBool,
    is_compressed: AtomicBool,
    is_probing: AtomicBool,
    received_frames: AtomicU64,
}

/// A stream that has carried no request yet.
pub(crate) struct OpenedSession {
    /// The node that answered.
    pub(crate) host_id: HostId,
    queue: mpsc::UnboundedSender<Queued>,
    shared: Arc<Shared>,
    responses: Body,
    tasks: TaskGroup,
    retires_at: Option<Instant>,
}

/// Returns the time at which to replace a session whose response has these headers.
fn retirement(headers: &http::HeaderMap) -> Option<Instant> {
    let millis = headers.get(LOGIN_TIME_LEFT_HEADER)?.to_str().ok()?;
    let left = Duration::from_millis(millis.parse().ok()?);
    if left < RENEWAL_TIME_LEFT_MIN {
        return None;
    }
    Instant::now().checked_add(left.saturating_sub(RENEWAL_MARGIN_MAX.min(left / 4)))
}

fn is_retired(retires_at: Option<Instant>) -> bool {
    retires_at.is_some_and(|at| Instant::now() >= at)
}

impl OpenedSession {
    pub(crate) async fn open(link: Link, connector: &Connector) -> Result<Self, String> {
        let opening = Box::pin(Self::handshake(link, connector));
        match tokio::time::timeout(connector.settings.connect_timeout, opening).await {
            Ok(session) => session.map_err(|status| of_status(&status)),
            Err(_) => Err("timed out while opening a session".to_owned()),
        }
    }

    async fn handshake(link: Link, connector: &Connector) -> Result<Self, Status> {
        let Link { mut channel, tasks } = link;
        let (queue, queued) = mpsc::unbounded_channel();
        let shared = Arc::<Shared>::default();
        let outgoing = Outgoing {
            queued,
            shared: Arc::clone(&shared),
            buffer: BytesMut::new(),
            has_yielded: false,
        };
        let mut call = http::Request::new(Body::new(outgoing));
        *call.method_mut() = http::Method::POST;
        *call.version_mut() = http::Version::HTTP_2;
        *call.uri_mut() = http::Uri::from_static(SESSION_PATH);
        let headers = call.headers_mut();
        *headers = connector.call(())?.into_parts().0.into_headers();
        headers.insert("content-type", HeaderValue::from_static("application/grpc"));
        headers.insert("te", HeaderValue::from_static("trailers"));
        if connector.settings.compression {
            headers.insert(
                compression::HEADER,
                HeaderValue::from_static(compression::LZ4),
            );
        }
        let to_status = |error| Status::from_error(Box::new(error));
        poll_fn(|context| channel.poll_ready(context))
            .await
            .map_err(to_status)?;
        let (head, mut responses) = channel.call(call).await.map_err(to_status)?.into_parts();
        if let Some(status) = Status::from_header_map(&head.headers) {
            return Err(status);
        }
        if !head.status.is_success() {
            return Err(Status::unavailable(format!("HTTP status {}", head.status)));
        }
        if head.headers.contains_key(compression::HEADER) {
            shared.is_compressed.store(true, Ordering::Release);
            responses = compression::decompress(responses);
        }
        let host_id = match head.headers.get(HOST_ID_HEADER) {
            Some(id) => HostId(Uuid::try_parse_ascii(id.as_bytes()).unwrap_or_default()),
            // Up to release 0.4.0, only a snapshot identifies the node.
            None => convert::host_id(
                &watch::next_snapshot(watch::snapshots(channel, connector).await?.get_mut())
                    .await?
                    .host_id,
            ),
        };
        let retires_at = if connector.settings.access.renews_tokens() {
            retirement(&head.headers)
        } else {
            None
        };
        Ok(Self {
            host_id,
            retires_at,
            queue,
            shared,
            responses,
            tasks,
        })
    }

    /// Starts to serve calls. `on_break` runs once, when the connection has broken.
    pub(crate) fn start(
        self,
        in_flight_max: usize,
        is_silent: Arc<AtomicBool>,
        on_break: impl FnOnce() + Send + 'static,
    ) -> Connection {
        let Self {
            queue,
            shared,
            responses,
            tasks,
            retires_at,
            ..
        } = self;
        let connection = Connection {
            queue,
            slots: Arc::new(Semaphore::new(in_flight_max)),
            shared: Arc::clone(&shared),
            is_silent: Arc::clone(&is_silent),
            retires_at,
        };
        tasks.spawn(Box::pin(async move {
            let message = deliver(responses, &shared, &is_silent)
                .await
                .err()
                .unwrap_or_else(|| "the node closed the session".to_owned());
            shared.is_broken.store(true, Ordering::Release);
            let pending = std::mem::take(&mut *lock(&shared.pending));
            for call in pending.calls.into_iter().flatten() {
                let _ = call.reply.send(Err(message.clone()));
            }
            // The end of a retired connection says nothing about its node.
            if !is_retired(retires_at) {
                on_break();
            }
        }));
        connection
    }
}

impl Connection {
    /// Returns whether the connection accepts requests.
    pub(crate) fn is_open(&self) -> bool {
        !self.shared.is_broken.load(Ordering::Acquire)
            && !self.queue.is_closed()
            && !is_retired(self.retires_at)
    }

    /// Sends a request of about `bytes` bytes, and waits for its answer.
    pub(crate) async fn call(
        &self,
        request: &Request,
        bytes: usize,
    ) -> Result<Box<Response>, CallError> {
        let not_sent = || CallError::NotSent("the connection broke".to_owned());
        let slot = Arc::clone(&self.slots)
            .acquire_owned()
            .await
            .map_err(|_| not_sent())?;
        let mut fields = Vec::with_capacity(bytes);
        request.encode(&mut fields);
        let (reply, answer) = oneshot::channel();
        self.queue
            .send(Queued::Call(fields, PendingCall { reply, _slot: slot }))
            .map_err(|_| not_sent())?;
        // A call is dropped without an answer only while it is queued.
        let message = answer
            .await
            .map_err(|_| not_sent())?
            .map_err(CallError::Lost)?;
        let decoded = proto::SessionResponse::decode(message)
            .map_err(|error| CallError::Lost(error.to_string()))?;
        match decoded.response {
            Some(Response::Error(mut detail)) => {
                let report = AttemptReport::take_from(&mut detail);
                Err(CallError::Refused(detail.into(), report))
            }
            // The message is large, and would be copied by each future that returns it.
            Some(response) => Ok(Box::new(response)),
            None => Err(CallError::Lost(
                "the node sent an empty response".to_owned(),
            )),
        }
    }

    /// Probes the node, and marks it as silent if nothing at all arrives within `wait`.
    pub(crate) async fn check_silence(&self, wait: Duration) -> bool {
        let received_frames = self.shared.received_frames.load(Ordering::SeqCst);
        self.probe();
        tokio::time::sleep(wait).await;
        if self.shared.received_frames.load(Ordering::SeqCst) != received_frames || !self.is_open()
        {
            return false;
        }
        self.is_silent.store(true, Ordering::SeqCst);
        // If the first probe was answered just now, no response would be left to clear the flag.
        self.probe();
        true
    }

    fn probe(&self) {
        if !self.shared.is_probing.swap(true, Ordering::SeqCst) {
            let _ = self.queue.send(Queued::Probe);
        }
    }
}

/// The outgoing request stream. It takes requests from the queue and assigns each a free ID.
struct Outgoing {
    queued: mpsc::UnboundedReceiver<Queued>,
    shared: Arc<Shared>,
    buffer: BytesMut,
    has_yielded: bool,
}

impl http_body::Body for Outgoing {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        // On a busy connection, let the other runnable callers queue their requests first, which saves a system call
        // for each. On an idle one, waiting would only cost time.
        if !this.has_yielded
            && !this.queued.is_empty()
            && lock(&this.shared.pending).is_busy()
            && pin!(yield_now()).poll(context).is_pending()
        {
            this.has_yielded = true;
            return Poll::Pending;
        }
        this.has_yielded = false;
        while this.buffer.len() < WRITE_BYTES {
            match this.queued.poll_recv(context) {
                Poll::Ready(Some(Queued::Probe)) => {
                    framing::put_request(PROBE_ID, &[], &mut this.buffer);
                }
                // The caller has cancelled the request.
                Poll::Ready(Some(Queued::Call(_, call))) if call.reply.is_closed() => {}
                Poll::Ready(Some(Queued::Call(fields, call))) => {
                    let mut pending = lock(&this.shared.pending);
                    // SN2: checked under the lock. The rest of the queue is dropped with this stream, unsent.
                    if this.shared.is_broken.load(Ordering::Acquire) {
                        return Poll::Ready(None);
                    }
                    let id = pending.insert(call);
                    drop(pending);
                    framing::put_request(id, &fields, &mut this.buffer);
                }
                _ if !this.buffer.is_empty() => break,
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            }
        }
        let mut data = this.buffer.split().freeze();
        if this.shared.is_compressed.load(Ordering::Acquire) {
            data = compression::compress(&data);
        }
        Poll::Ready(Some(Ok(Frame::data(data))))
    }
}

/// Dispatches responses to their callers until the stream ends.
async fn deliver(
    mut responses: Body,
    shared: &Shared,
    is_silent: &AtomicBool,
) -> Result<(), String> {
    let mut received = BytesMut::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut responses).poll_frame(context)).await {
        let frame = frame.map_err(|status| of_status(&status))?;
        if let Some(data) = frame.data_ref() {
            received.extend_from_slice(data);
        } else if let Some(status) = frame.trailers_ref().and_then(Status::from_header_map)
            && status.code() != Code::Ok
        {
            return Err(of_status(&status));
        }
        let mut pending = lock(&shared.pending);
        let mut count = 0_usize;
        while let Some(message) = framing::take_message(&mut received)? {
            count += 1;
            let id = framing::response_id(&message)?;
            if let Some(call) = pending.remove(id) {
                // Sending fails only if the caller has cancelled the request.
                let _ = call.reply.send(Ok(message));
            } else if id == PROBE_ID {
                shared.is_probing.store(false, Ordering::SeqCst);
            }
        }
        pending.had_burst = count > 1;
        shared.received_frames.fetch_add(1, Ordering::SeqCst);
        if is_silent.load(Ordering::SeqCst) {
            is_silent.store(false, Ordering::SeqCst);
        }
    }
    Ok(())
}
