//! Admission control for gRPC: a tower layer that authenticates each call before its body is read,
//! and accounts for the memory of requests and responses.
//!
//! ```text
//!   headers ──▶ identify ────▶ body, message by message ──▶ service ──▶ answer
//!                   └── unauthenticated: rejected, and its body is never read
//! ```
//!
//! # Invariants
//!
//! * **K1** If authentication is enabled, an unauthenticated caller reaches only the health
//!   service.
//! * **K2** A request message counts against the connection's memory share as soon as its length is
//!   known, and a response until its last byte is written to the connection.

use crate::connection::ClientConnection;
use crate::framing::{PREFIX_BYTES, RawBody};
use crate::{errors, identity, login, refusals};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use quorate_net::{Peer, Traffic, WeakConnectionPermit};
use quorate_proto::{
    CLUSTER_ID_HEADER, HOST_ID_HEADER, REQUEST_BYTES_MAX, SESSION_PATH, compression,
};
use quorate_request::{
    FREE_BYTES, Frontend, Login, Options, Reservation, SLOW_AFTER, SLOW_BYTES, Share, TraceParent,
};
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};
use tonic::Status;
use tonic::body::Body;
use tower_layer::Layer;
use tower_service::Service;

/// Path prefix of the health service, which needs no authentication.
const HEALTH: &str = "/grpc.health.v1.Health/";
/// The path prefix of the service for applications.
const CLIENT_SERVICE: &str = "/quorate.v1.Quorate/";
/// The headers that this crate or tonic reads.
const HEADERS: [&str; 11] = [
    CLUSTER_ID_HEADER,
    HOST_ID_HEADER,
    compression::HEADER,
    "authorization",
    "content-type",
    "grpc-accept-encoding",
    "grpc-encoding",
    "grpc-timeout",
    "te",
    TraceParent::KEY,
    "user-agent",
];
/// Longer header values are dropped.
const VALUE_BYTES_MAX: usize = 1 << 10;
/// Time limit in seconds for receiving a message after its first byte, including any wait for
/// memory.
const RECEIVE_TIMEOUT_SECONDS: u32 = 30;
/// Interval between slow client checks while responses are unsent.
const SLOW_CLIENT_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between attempts to reserve memory for a message.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// An HTTP/2 GOAWAY frame that lets calls in progress finish: the header, the last stream, `NO_ERROR` and a text.
const UNAUTHENTICATED_GOAWAY: &[u8] =
    b"\0\0\x23\x07\0\0\0\0\0\x7f\xff\xff\xff\0\0\0\0too much input before login";

/// Maximum number of concurrent health checks per connection, since each uses some memory.
const HEALTH_CALLS_MAX: usize = 8;

/// Per-connection state.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionState {
    share: Share,
    unsent: Arc<AtomicUsize>,
    health_calls: Arc<Semaphore>,
    /// Lets only one message wait for memory. Its received part fills much of the HTTP/2 flow
    /// control window, so several waiting messages would stall the connection.
    waits: Arc<Semaphore>,
    /// Only one call of a connection may use compression, because its incomplete block is not counted as memory.
    has_compressed: Arc<AtomicBool>,
    /// The entry in `system_views.clients`.
    client: Arc<OnceLock<Arc<ClientConnection>>>,
    last_login: Arc<login::LastLogin>,
}

impl ConnectionState {
    pub(crate) fn new(share: Share) -> Self {
        Self {
            share,
            unsent: Arc::default(),
            health_calls: Arc::new(Semaphore::new(HEALTH_CALLS_MAX)),
            waits: Arc::new(Semaphore::new(1)),
            has_compressed: Arc::default(),
            client: Arc::default(),
            last_login: Arc::default(),
        }
    }
}

/// The authenticated context of a call, stored in the request's extensions.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    /// The caller's role, or `None` if authentication is disabled.
    pub(crate) login: Option<Login>,
    /// The connection's memory share.
    pub(crate) share: Share,
    pub(crate) connection: Arc<ClientConnection>,
    /// The trace context in the call's metadata.
    pub(crate) traceparent: Option<Box<TraceParent>>,
    /// Bytes of responses that the client has not read.
    unsent: Arc<AtomicUsize>,
}

impl Caller {
    /// Adds the caller's details to the options of a request, whose message holds `message`.
    #[inline]
    pub(crate) fn complete(&self, options: &mut Options, message: &Reservation) {
        options.login.clone_from(&self.login);
        options.share = Some(self.share.for_request(message.bytes()));
        options.client = Some(self.connection.address.ip());
        if let Some(parent) = &self.traceparent {
            options.traceparent.get_or_insert_with(|| parent.clone());
        }
    }

    /// Counts `held` as an unsent response until the result is dropped.
    pub(crate) fn unsent(&self, held: Reservation) -> Unsent {
        self.unsent.fetch_add(held.bytes(), Ordering::Relaxed);
        Unsent {
            held,
            all: Some(Arc::clone(&self.unsent)),
        }
    }

    /// Returns the context that the admission layer attached to `call`.
    pub(crate) fn of<T>(call: &tonic::Request<T>) -> Result<Self, Status> {
        let caller = call.extensions().get::<Self>().cloned();
        caller.ok_or_else(|| {
            Status::internal("internal error: the call has no authentication context")
        })
    }
}

/// A response's memory reservation, kept until it is written to the connection. The default is
/// empty.
#[derive(Debug, Default)]
pub(crate) struct Unsent {
    held: Reservation,
    /// The connection's total of unsent response bytes.
    all: Option<Arc<AtomicUsize>>,
}

impl Drop for Unsent {
    fn drop(&mut self) {
        if let Some(all) = &self.all {
            all.fetch_sub(self.held.bytes(), Ordering::Relaxed);
        }
    }
}

/// The reservations of the messages that a response passes to the transport next. Stored in the
/// response's extensions.
#[derive(Debug, Clone, Default)]
pub(crate) struct UnsentResponses(Arc<Mutex<Vec<Unsent>>>);

impl UnsentResponses {
    fn messages(&self) -> MutexGuard<'_, Vec<Unsent>> {
        lock(&self.0)
    }

    /// Adds the reservation of a message.
    pub(crate) fn add(&self, message: Unsent) {
        if message.held.bytes() > 0 {
            self.messages().push(message);
        }
    }

    fn take(&self) -> Vec<Unsent> {
        std::mem::take(&mut self.messages())
    }
}

/// The layer that applies admission control to services.
#[derive(Clone)]
pub(crate) struct AdmissionLayer<F>(pub(crate) F);

impl<F: Clone, S> Layer<S> for AdmissionLayer<F> {
    type Service = Admission<F, S>;

    fn layer(&self, service: S) -> Admission<F, S> {
        Admission {
            frontend: self.0.clone(),
            service,
        }
    }
}

/// A service wrapped in admission control.
#[derive(Clone)]
pub(crate) struct Admission<F, S> {
    frontend: F,
    service: S,
}

impl<F, S> Service<Request<Body>> for Admission<F, S>
where
    F: Frontend,
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, call: Request<Body>) -> Self::Future {
        // Call the instance that was polled ready, and keep the clone.
        let waiting = self.service.clone();
        let mut service = std::mem::replace(&mut self.service, waiting);
        let frontend = self.frontend.clone();
        let mut call = strip_unused_headers(call, frontend.accepts_tokens());
        let is_compressed = accepts_compression(&call);
        if is_compressed {
            call = call.map(compression::decompress);
        }
        let client_method = call.uri().path().strip_prefix(CLIENT_SERVICE);
        let is_client_call = client_method.is_some();
        // Single statements are too frequent to pay for the headers.
        let reports_identity = matches!(client_method, None | Some("Session" | "Watch"));
        Box::pin(async move {
            let (mut call, address, health_call) = match admit(&frontend, call).await {
                Ok(admitted) => admitted,
                Err(refusal) => return Ok(refusal.into_http()),
            };
            if call.uri().path() == SESSION_PATH {
                let body = RawBody::new(std::mem::take(call.body_mut()));
                call.extensions_mut().insert(body);
            }
            let mut answer = service.call(call).await?;
            if is_client_call {
                refusals::count_undecoded(&frontend, answer.headers(), address);
            }
            if let Some(body) = answer.extensions_mut().remove::<RawBody>() {
                *answer.body_mut() = body.into_body();
            }
            if let Some(health_call) = &health_call {
                health_call.traffic.reset_limits();
            } else if reports_identity {
                identity::report(&frontend, answer.headers_mut());
            }
            if is_compressed {
                answer.headers_mut().insert(
                    compression::HEADER,
                    HeaderValue::from_static(compression::LZ4),
                );
                let compress =
                    |frame: Frame<Bytes>| frame.map_data(|data| compression::compress(&data));
                answer = answer.map(|body| Body::new(body.map_frame(compress)));
            }
            let reservations = answer.extensions_mut().remove::<UnsentResponses>();
            if reservations.is_none() && health_call.is_none() {
                return Ok(answer);
            }
            let counted = move |frame: Frame<Bytes>| {
                let _until_the_last = &health_call;
                let unsent = reservations.as_ref().map_or_default(UnsentResponses::take);
                if unsent.is_empty() {
                    return frame;
                }
                frame.map_data(|data| {
                    Bytes::from_owner(Part {
                        data,
                        _unsent: unsent,
                    })
                })
            };
            Ok(answer.map(|body| Body::new(body.map_frame(counted))))
        })
    }
}

/// Returns whether this is the first session of its connection that offers compression.
fn accepts_compression(call: &Request<Body>) -> bool {
    call.uri().path() == SESSION_PATH
        && call
            .headers()
            .get(compression::HEADER)
            .is_some_and(|offer| offer == compression::LZ4)
        && call
            .extensions()
            .get::<Peer<ConnectionState>>()
            .is_some_and(|peer| !peer.kept.has_compressed.swap(true, Ordering::Relaxed))
}

/// Removes the headers that are not used. Many calls may be waiting, and even short headers can
/// make large maps.
fn strip_unused_headers(mut call: Request<Body>, accepts_tokens: bool) -> Request<Body> {
    let mut kept = HeaderMap::with_capacity(HEADERS.len());
    for name in HEADERS {
        let value = call.headers_mut().remove(name);
        // The limit on all headers of a call bounds a token.
        let may_be_long = accepts_tokens && name == "authorization";
        if let Some(value) = value.filter(|value| may_be_long || value.len() <= VALUE_BYTES_MAX) {
            // Copy the value, which may be a slice of a much larger buffer.
            let value = HeaderValue::from_bytes(value.as_bytes());
            kept.extend(
                value
                    .ok()
                    .map(|value| (HeaderName::from_static(name), value)),
            );
        }
    }
    *call.headers_mut() = kept;
    call
}

/// Evicts a connection whose client reads responses too slowly while other connections lack memory.
async fn evict_slow_client(
    share: Share,
    unsent: Arc<AtomicUsize>,
    permit: WeakConnectionPermit,
    traffic: Arc<Traffic>,
) {
    // While responses are unsent: the bytes written and the time at the start of the measurement.
    let mut backlog: Option<(usize, Instant)> = None;
    loop {
        sleep(backlog.map_or(SLOW_AFTER, |_| SLOW_CLIENT_POLL_INTERVAL)).await;
        let Some(permit) = permit.upgrade() else {
            return;
        };
        if unsent.load(Ordering::Relaxed) <= FREE_BYTES {
            backlog = None;
            continue;
        }
        let now = traffic.written();
        let (written, since) = *backlog.get_or_insert_with(|| (now, Instant::now()));
        if since.elapsed() < SLOW_AFTER {
            continue;
        }
        backlog = None;
        if now.wrapping_sub(written) < SLOW_BYTES && share.is_blocking_others() {
            permit.evict();
        }
    }
}

/// A health check in progress, until its response is sent.
struct HealthCall {
    traffic: Arc<Traffic>,
    _permit: OwnedSemaphorePermit,
}

async fn admit<F: Frontend>(
    frontend: &F,
    mut call: Request<Body>,
) -> Result<(Request<Body>, Option<SocketAddr>, Option<HealthCall>), Status> {
    let peer = call.extensions().get::<Peer<ConnectionState>>().cloned();
    let peer =
        peer.ok_or_else(|| Status::internal("internal error: the call has no connection"))?;
    let ConnectionState {
        share,
        unsent,
        health_calls,
        waits,
        client,
        last_login,
        ..
    } = peer.kept;
    let address = peer.address;
    let mut health_call = None;
    if call.uri().path().starts_with(HEALTH) {
        let allowed = health_calls.try_acquire_owned();
        let refused = |_| {
            Status::resource_exhausted("too many concurrent health check calls on this connection")
        };
        health_call = Some(HealthCall {
            traffic: peer.traffic,
            _permit: allowed.map_err(refused)?,
        });
    } else if let Some(what) = frontend.waits_for()
        && (call.uri().path().starts_with(CLIENT_SERVICE) || !frontend.answers_operators())
    {
        // A starting node may lack the roles, and drivers must not settle on it.
        let message = format!("this node cannot serve requests yet: {what}");
        // Tools poll the admin service while they wait for a node.
        if call.uri().path().starts_with(CLIENT_SERVICE) {
            let error = RequestError::Bootstrapping(message.clone());
            refusals::count(frontend, &error, None, address);
        }
        return Err(Status::unavailable(message));
    } else {
        identity::check(frontend, call.headers())
            .inspect_err(|_| peer.traffic.set_limit_notice(UNAUTHENTICATED_GOAWAY))?;
        let password_check = peer.permit.begin_password_check();
        let login = login::login_of(
            frontend,
            call.headers(),
            peer.certificate.as_ref(),
            peer.address,
            &last_login,
        )
        .await;
        drop(password_check);
        let login = login.map_err(|error| {
            // A large body can use up the connection's allowance. The client's next call would then never be read.
            peer.traffic.set_limit_notice(UNAUTHENTICATED_GOAWAY);
            refusals::count(frontend, &error, None, address);
            errors::status(&error)
        })?;
        // A connection counts for the role of its first call.
        let role_connection = match &login {
            Some(login) if client.get().is_none() => {
                Some(frontend.admit_connection(login).map_err(|error| {
                    peer.traffic.set_limit_notice(UNAUTHENTICATED_GOAWAY);
                    refusals::count(frontend, &error, Some(login), address);
                    errors::status(&error)
                })?)
            }
            _ => None,
        };
        let is_new = !peer.permit.is_established();
        if !peer.permit.establish() {
            let error = RequestError::Overloaded("Too many clients are connected".to_owned());
            refusals::count(frontend, &error, login.as_ref(), address);
            return Err(errors::status(&error));
        }
        if is_new {
            tokio::spawn(evict_slow_client(
                share.clone(),
                Arc::clone(&unsent),
                peer.permit.downgrade(),
                peer.traffic,
            ));
        }
        let connection = client.get_or_init(|| {
            let peer = call.extensions().get::<Peer<ConnectionState>>();
            let connection = Arc::new(ClientConnection::of(
                &call,
                peer,
                login.clone(),
                role_connection,
            ));
            let tracked: Weak<ClientConnection> = Arc::downgrade(&connection);
            frontend.track_connection(tracked);
            connection
        });
        connection.count_request();
        let header = call.headers().get(TraceParent::KEY);
        let traceparent = header.and_then(|header| TraceParent::parse(header.as_bytes()));
        call.extensions_mut().insert(Caller {
            connection: Arc::clone(connection),
            traceparent: traceparent.map(Box::new),
            login,
            share: share.clone(),
            unsent,
        });
    }
    let frontend = frontend.clone();
    let call = call.map(|body| {
        let metered = MeteredBody::new(body, share.arriving(), waits);
        Body::new(metered.map_err(move |status| {
            refusals::count_unread(&frontend, &status, address);
            status
        }))
    });
    Ok((call, address, health_call))
}

/// A request body that reserves memory for each message as it arrives.
struct MeteredBody {
    body: Body,
    /// The reservation for the message being received.
    arriving: Reservation,
    waits: Arc<Semaphore>,
    /// The connection's permit to wait for memory.
    wait: Option<OwnedSemaphorePermit>,
    prefix: [u8; PREFIX_BYTES],
    /// Number of prefix bytes received.
    prefix_bytes: usize,
    /// Bytes of the message that are still to come.
    left: usize,
    /// Received data that is held back until memory is available for its message.
    waiting: Option<Bytes>,
    /// Whole seconds spent waiting for the current message.
    waited: u32,
    second: Option<Pin<Box<Sleep>>>,
    /// Timer for the next attempt to reserve memory.
    pause: Option<Pin<Box<Sleep>>>,
}

impl MeteredBody {
    /// Wraps `body`. `arriving` is an empty reservation, and `waits` belongs to the connection.
    fn new(body: Body, arriving: Reservation, waits: Arc<Semaphore>) -> Self {
        Self {
            body,
            arriving,
            waits,
            wait: None,
            prefix: [0; PREFIX_BYTES],
            prefix_bytes: 0,
            left: 0,
            waiting: None,
            waited: 0,
            second: None,
            pause: None,
        }
    }

    const fn is_between_messages(&self) -> bool {
        self.left == 0 && self.prefix_bytes == 0
    }

    /// Tracks message boundaries in `data`. Returns how many bytes may be passed on, which is less
    /// than all if no memory is available for a new message.
    fn measure(&mut self, data: &[u8]) -> Result<usize, Status> {
        let mut passed = 0;
        while let Some(rest) = data.get(passed..).filter(|rest| !rest.is_empty()) {
            if self.left > 0 {
                let now = self.left.min(rest.len());
                self.left -= now;
                passed += now;
                continue;
            }
            if self.prefix_bytes == 0 {
                self.waited = 0;
            }
            if let (Some(place), Some(byte)) =
                (self.prefix.get_mut(self.prefix_bytes), rest.first())
            {
                *place = *byte;
            }
            if self.prefix_bytes + 1 == PREFIX_BYTES {
                let [_, length @ ..] = self.prefix;
                let length = u32::from_be_bytes(length) as usize;
                match self.try_reserve(length) {
                    Ok(true) => {}
                    // Pass on the preceding bytes before reporting the error.
                    Err(refusal) if passed == 0 => return Err(refusal),
                    Ok(false) | Err(_) => return Ok(passed),
                }
                self.prefix_bytes = 0;
                self.left = length;
            } else {
                self.prefix_bytes += 1;
            }
            passed += 1;
        }
        Ok(passed)
    }

    /// Reserves memory for a new message, replacing the reservation of the previous one, which its
    /// service now owns. Returns `false` if the message must wait.
    fn try_reserve(&mut self, length: usize) -> Result<bool, Status> {
        if length > REQUEST_BYTES_MAX {
            return Err(errors::status(&RequestError::Invalid(format!(
                "Request is too big: length {length} exceeds maximum allowed length {REQUEST_BYTES_MAX}."
            ))));
        }
        match self.arriving.resize(length) {
            Ok(()) => {
                self.wait = None;
                Ok(true)
            }
            Err(exhausted) => {
                if self.wait.is_none() {
                    self.wait = Arc::clone(&self.waits).try_acquire_owned().ok();
                }
                if self.wait.is_none() || self.waited >= RECEIVE_TIMEOUT_SECONDS {
                    return Err(errors::status(&exhausted.into()));
                }
                Ok(false)
            }
        }
    }

    /// Returns whether the message has timed out. Only time in which the service was polling
    /// counts.
    fn poll_timeout(&mut self, context: &mut Context<'_>) -> bool {
        let second = || Box::pin(sleep(Duration::from_secs(1)));
        while self
            .second
            .get_or_insert_with(second)
            .as_mut()
            .poll(context)
            .is_ready()
        {
            self.second = None;
            self.waited += 1;
        }
        self.waited >= RECEIVE_TIMEOUT_SECONDS
    }

    /// Passes on as much of `data` as memory allows.
    fn poll_data(
        &mut self,
        mut data: Bytes,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            let passed = match self.measure(&data) {
                Ok(passed) => passed,
                Err(refusal) => return Poll::Ready(Some(Err(refusal))),
            };
            let now = data.split_to(passed);
            self.waiting = (!data.is_empty()).then(|| data.clone());
            if passed > 0 || data.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(now))));
            }
            self.poll_timeout(context);
            let mut pause = Box::pin(sleep(MEMORY_POLL_INTERVAL));
            if pause.as_mut().poll(context).is_pending() {
                self.pause = Some(pause);
                return Poll::Pending;
            }
        }
    }
}

impl http_body::Body for MeteredBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if let Some(pause) = &mut this.pause {
            if pause.as_mut().poll(context).is_pending() {
                return Poll::Pending;
            }
            this.pause = None;
        }
        if let Some(data) = this.waiting.take() {
            return this.poll_data(data, context);
        }
        if this.is_between_messages() {
            // A poll for more data means that the service has consumed the last message.
            this.arriving.count(0);
            this.second = None;
        }
        match Pin::new(&mut this.body).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                Ok(data) => this.poll_data(data, context),
                Err(frame) => Poll::Ready(Some(Ok(frame))),
            },
            Poll::Pending if !this.is_between_messages() && this.poll_timeout(context) => {
                let message = "timed out while receiving the request message";
                Poll::Ready(Some(Err(Status::deadline_exceeded(message))))
            }
            other => other,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A chunk of a response, which keeps its reservations until it is written.
struct Part {
    data: Bytes,
    _unsent: Vec<Unsent>,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// A response with its memory reservation, which is kept until it is sent.
pub(crate) type Outgoing<T> = (Result<T, Status>, Unsent);

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_request::Memory;

    fn one() -> Arc<Semaphore> {
        Arc::new(Semaphore::new(1))
    }

    fn message(bytes: u32) -> Vec<u8> {
        let mut message = vec![0];
        message.extend(bytes.to_be_bytes());
        message.resize(PREFIX_BYTES + bytes as usize, 7);
        message
    }

    #[test]
    fn message_boundaries_are_tracked_across_chunks() {
        let bytes = [message(0), message(3), message(40_000), message(7)].concat();
        for piece in [1, 2, 7, 16_384, 1 << 20] {
            let share = Memory::new(64 << 20).share();
            let mut body = MeteredBody::new(Body::empty(), share.nothing(), one());
            let mut most = 0;
            for piece in bytes.chunks(piece) {
                assert_eq!(body.measure(piece).unwrap(), piece.len());
                most = most.max(share.used());
            }
            assert!(body.is_between_messages());
            assert_eq!(share.used(), 7);
            assert!(most == 40_000 || piece == 1 << 20, "{most}");
        }
    }

    #[test]
    fn oversized_message_is_rejected_by_its_prefix() {
        let share = Memory::new(1 << 20).share();
        let mut body = MeteredBody::new(Body::empty(), share.nothing(), one());
        let message = message(18 << 20);
        // The bytes before the length is complete are passed on.
        let passed = body.measure(&message).unwrap();
        assert_eq!(passed, PREFIX_BYTES - 1);
        let refusal = body.measure(&message[passed..]).unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::InvalidArgument);
        assert_eq!(share.used(), 0);
    }

    /// **K2**.
    #[tokio::test(start_paused = true)]
    async fn message_waits_for_memory_until_timeout() {
        let memory = Memory::new(1 << 20);
        let (greedy, share) = (memory.share(), memory.share());
        let bytes = [message(3), message(100_000)].concat();
        let waits = one();
        let body = || {
            let body = Body::new(http_body_util::Full::new(Bytes::from(bytes.clone())));
            Box::pin(MeteredBody::new(body, share.nothing(), Arc::clone(&waits)))
        };
        let held = greedy.hold(1 << 20).unwrap();
        let mut waits = body();
        // The first message is passed on, with the incomplete prefix of the second.
        let first = waits.frame().await.unwrap().unwrap();
        assert_eq!(first.data_ref().unwrap().len(), 8 + 4);
        let soon = tokio::time::timeout(3 * MEMORY_POLL_INTERVAL, waits.frame());
        assert!(soon.await.is_err());
        let mut second = body();
        assert!(second.frame().await.unwrap().is_ok());
        let refusal = second.frame().await.unwrap().unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::ResourceExhausted);
        drop(held);
        let rest = waits.frame().await.unwrap().unwrap();
        assert_eq!(rest.data_ref().unwrap().len(), 1 + 100_000);
        assert!(waits.frame().await.is_none());
        let _held = greedy.hold(1 << 20).unwrap();
        let mut refused = body();
        assert!(refused.frame().await.unwrap().is_ok());
        refused.waited = RECEIVE_TIMEOUT_SECONDS;
        let refusal = refused.frame().await.unwrap().unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::ResourceExhausted);
    }

    #[tokio::test(start_paused = true)]
    async fn receive_timeout_runs_only_while_polled() {
        let share = Memory::new(1 << 20).share();
        let (mut sender, channel) = http_body_util::channel::Channel::<Bytes, Status>::new(8);
        let mut body = Box::pin(MeteredBody::new(Body::new(channel), share.nothing(), one()));
        sender.send_data(Bytes::from(message(7))).await.unwrap();
        assert!(body.frame().await.unwrap().is_ok());
        // No timeout applies between messages.
        body.waited = RECEIVE_TIMEOUT_SECONDS - 1;
        let more_than_a_second = Duration::from_millis(1_200);
        let soon = tokio::time::timeout(more_than_a_second, body.frame());
        assert!(soon.await.is_err());
        let half = Bytes::from(message(7)).split_to(9);
        sender.send_data(half).await.unwrap();
        assert!(body.frame().await.unwrap().is_ok());
        body.waited = RECEIVE_TIMEOUT_SECONDS - 1;
        sleep(more_than_a_second).await;
        assert!(futures_util::FutureExt::now_or_never(body.frame()).is_none());
        let refusal = body.frame().await.unwrap().unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::DeadlineExceeded);
    }
}
