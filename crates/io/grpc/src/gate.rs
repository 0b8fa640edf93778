//! What every call passes before its service sees it, and before anything of its body is read.
//!
//! ```text
//!   headers ──▶ who is it? ──▶ body, message by message ──▶ service ──▶ answer
//!                   └── nobody: refused, and its body is never read
//! ```
//!
//! # Invariants
//!
//! * **K1** No service but health is reached by a caller that has not logged in, where one must.
//! * **K2** A message is held against the connection's share of memory as soon as its length is known,
//!   an answer until its last byte is written to the connection.

use crate::errors;
use crate::login;
use bytes::Bytes;
use http::HeaderMap;
use http::HeaderName;
use http::HeaderValue;
use http::Request;
use http::Response;
use http_body::Frame;
use http_body::SizeHint;
use http_body_util::BodyExt;
use quorate_proto::REQUEST_BYTES_MAX;
use quorate_request::FREE_BYTES;
use quorate_request::Frontend;
use quorate_request::Held;
use quorate_request::Login;
use quorate_request::SLOW_AFTER;
use quorate_request::SLOW_BYTES;
use quorate_request::Share;
use quorate_tls::Peer;
use quorate_tls::Traffic;
use quorate_tls::WeakVisitor;
use quorate_types::RequestError;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering;
use std::task::Context;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio::time::Sleep;
use tokio::time::sleep;
use tonic::Status;
use tonic::body::Body;
use tower_layer::Layer;
use tower_service::Service;

/// Whoever asks only whether the node is well need not say who asks.
const HEALTH: &str = "/grpc.health.v1.Health/";
/// What is read of a call's headers, by us or by tonic.
const HEADERS: [&str; 7] = [
    "authorization",
    "content-type",
    "grpc-accept-encoding",
    "grpc-encoding",
    "grpc-timeout",
    "te",
    "user-agent",
];
/// Longer values are nobody's.
const VALUE_BYTES_MAX: usize = 1 << 10;
/// Before each message: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;
/// How many seconds a message may take to arrive, once it has begun, and to find room.
const ARRIVES_WITHIN: u32 = 30;
/// Between two looks whether a client has taken its answers.
const OWES_PAUSE: Duration = Duration::from_secs(1);
/// Between two looks whether there is room for a message.
const ROOM_PAUSE: Duration = Duration::from_millis(20);

/// Questions after the node's health that a connection may have unanswered: each takes some memory.
const HEALTH_CALLS_MAX: usize = 8;

/// What is kept for each connection.
#[derive(Debug, Clone)]
pub(crate) struct Kept {
    share: Share,
    unsent: Arc<AtomicUsize>,
    health_calls: Arc<Semaphore>,
    /// Of the message that may wait for room. What has come of it fills much of what the client may send
    /// on: others that waited beside it would stop the connection.
    waits: Arc<Semaphore>,
}

impl Kept {
    pub(crate) fn new(share: Share) -> Self {
        Self {
            share,
            unsent: Arc::default(),
            health_calls: Arc::new(Semaphore::new(HEALTH_CALLS_MAX)),
            waits: Arc::new(Semaphore::new(1)),
        }
    }
}

/// Who makes a call. Each call of a service has one in its extensions.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    /// `None`: nobody has to log in.
    pub(crate) login: Option<Login>,
    /// What the connection may hold.
    pub(crate) share: Share,
    /// Bytes of the answers that it has not taken.
    unsent: Arc<AtomicUsize>,
}

impl Caller {
    /// An answer that holds so much, on its way to the client.
    pub(crate) fn unsent(&self, held: Held) -> Unsent {
        self.unsent.fetch_add(held.bytes(), Ordering::Relaxed);
        Unsent {
            held,
            all: Some(Arc::clone(&self.unsent)),
        }
    }

    /// Of a call that came through the gate.
    pub(crate) fn of<T>(call: &tonic::Request<T>) -> Result<Self, Status> {
        let caller = call.extensions().get::<Self>().cloned();
        caller.ok_or_else(|| {
            Status::internal("internal error: the call has no authentication context")
        })
    }
}

/// What an answer holds until it is written to its connection. The default holds nothing.
#[derive(Debug, Default)]
pub(crate) struct Unsent {
    held: Held,
    /// Bytes of all answers that the client has not taken.
    all: Option<Arc<AtomicUsize>>,
}

impl Drop for Unsent {
    fn drop(&mut self) {
        if let Some(all) = &self.all {
            all.fetch_sub(self.held.bytes(), Ordering::Relaxed);
        }
    }
}

/// What the messages hold that an answer gives to the transport next. It is in the answer's extensions.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sending(Arc<Mutex<Vec<Unsent>>>);

impl Sending {
    fn messages(&self) -> MutexGuard<'_, Vec<Unsent>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// One more message.
    pub(crate) fn add(&self, message: Unsent) {
        if message.held.bytes() > 0 {
            self.messages().push(message);
        }
    }

    fn take(&self) -> Vec<Unsent> {
        std::mem::take(&mut self.messages())
    }
}

/// Puts the gate before services.
#[derive(Clone)]
pub(crate) struct Gate<F>(pub(crate) F);

impl<F: Clone, S> Layer<S> for Gate<F> {
    type Service = Gated<F, S>;

    fn layer(&self, service: S) -> Gated<F, S> {
        Gated {
            frontend: self.0.clone(),
            service,
        }
    }
}

/// Services behind the gate.
#[derive(Clone)]
pub(crate) struct Gated<F, S> {
    frontend: F,
    service: S,
}

impl<F, S> Service<Request<Body>> for Gated<F, S>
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
        // The one that is ready must be the one that is called.
        let waiting = self.service.clone();
        let mut service = std::mem::replace(&mut self.service, waiting);
        let frontend = self.frontend.clone();
        let call = without_ballast(call);
        Box::pin(async move {
            let (call, health_call) = match admit(&frontend, call).await {
                Ok(admitted) => admitted,
                Err(refusal) => return Ok(refusal.into_http()),
            };
            let mut answer = service.call(call).await?;
            if let Some(health_call) = &health_call {
                health_call.traffic.begin_anew();
            }
            let sending = answer.extensions_mut().remove::<Sending>();
            if sending.is_none() && health_call.is_none() {
                return Ok(answer);
            }
            let counted = move |frame: Frame<Bytes>| {
                let _until_the_last = &health_call;
                let unsent = sending.as_ref().map(Sending::take).unwrap_or_default();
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

/// A call with the headers that somebody reads. Many calls may wait, and short headers can make large maps.
fn without_ballast(mut call: Request<Body>) -> Request<Body> {
    let mut kept = HeaderMap::with_capacity(HEADERS.len());
    for name in HEADERS {
        let value = call.headers_mut().remove(name);
        if let Some(value) = value.filter(|value| value.len() <= VALUE_BYTES_MAX) {
            // The value may be a slice of much more.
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

/// Ends a connection whose client does not take its answers while others find no room.
async fn watch(
    share: Share,
    unsent: Arc<AtomicUsize>,
    visitor: WeakVisitor,
    traffic: Arc<Traffic>,
) {
    // While there are answers that it has not taken: what had been written when that began, and when that was.
    let mut owes: Option<(usize, Instant)> = None;
    loop {
        sleep(owes.map_or(SLOW_AFTER, |_| OWES_PAUSE)).await;
        let Some(visitor) = visitor.upgrade() else {
            return;
        };
        if unsent.load(Ordering::Relaxed) <= FREE_BYTES {
            owes = None;
            continue;
        }
        let now = traffic.written();
        let (written, since) = *owes.get_or_insert_with(|| (now, Instant::now()));
        if since.elapsed() < SLOW_AFTER {
            continue;
        }
        owes = None;
        if now.wrapping_sub(written) < SLOW_BYTES && share.is_in_the_way() {
            visitor.send_away();
        }
    }
}

/// A question after the node's health, until its answer is taken.
struct HealthCall {
    traffic: Arc<Traffic>,
    _permit: OwnedSemaphorePermit,
}

async fn admit<F: Frontend>(
    frontend: &F,
    mut call: Request<Body>,
) -> Result<(Request<Body>, Option<HealthCall>), Status> {
    let peer = call.extensions().get::<Peer<Kept>>().cloned();
    let peer =
        peer.ok_or_else(|| Status::internal("internal error: the call has no connection"))?;
    let Kept {
        share,
        unsent,
        health_calls,
        waits,
    } = peer.kept;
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
    } else if let Some(what) = frontend.waits_for() {
        // Before that nobody can tell who may do what.
        return Err(Status::unavailable(format!(
            "this node cannot serve requests yet: {what}"
        )));
    } else {
        let proving = peer.visitor.proves();
        let login = login::login_of(frontend, call.headers(), peer.address).await;
        drop(proving);
        let login = login.map_err(|error| errors::status(&error))?;
        let is_new = !peer.visitor.is_guest();
        if !peer.visitor.introduce() {
            let message = "Too many clients are connected".to_owned();
            return Err(errors::status(&RequestError::Overloaded(message)));
        }
        if is_new {
            tokio::spawn(watch(
                share.clone(),
                Arc::clone(&unsent),
                peer.visitor.downgrade(),
                peer.traffic,
            ));
        }
        call.extensions_mut().insert(Caller {
            login,
            share: share.clone(),
            unsent,
        });
    }
    let call = call.map(|body| Body::new(Measured::new(body, share.arriving(), waits)));
    Ok((call, health_call))
}

/// A body whose messages are counted as they arrive.
struct Measured {
    body: Body,
    /// For the message that is arriving.
    arriving: Held,
    waits: Arc<Semaphore>,
    /// The right to wait for room.
    wait: Option<OwnedSemaphorePermit>,
    prefix: [u8; PREFIX_BYTES],
    /// How much of the prefix is there.
    prefix_bytes: usize,
    /// Bytes of the message that are still to come.
    left: usize,
    /// What has arrived and is not measured, because there is no room for its message.
    waiting: Option<Bytes>,
    /// Seconds that passed while the message was waited for, and the one that passes now.
    waited: u32,
    second: Option<Pin<Box<Sleep>>>,
    /// Until the next look whether there is room.
    pause: Option<Pin<Box<Sleep>>>,
}

impl Measured {
    /// `arriving` holds nothing yet; `waits` is the connection's.
    fn new(body: Body, arriving: Held, waits: Arc<Semaphore>) -> Self {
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

    /// Follows the messages through a part of the body. Gives back how much of it may pass: less than all
    /// when a message begins that there is no room for.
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
                match self.has_room_for(length) {
                    Ok(true) => {}
                    // What came before it passes first.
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

    /// Holds the message that begins, in the place of the one before it: that one is its service's now.
    fn has_room_for(&mut self, length: usize) -> Result<bool, Status> {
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
            Err(no_room) => {
                if self.wait.is_none() {
                    self.wait = Arc::clone(&self.waits).try_acquire_owned().ok();
                }
                if self.wait.is_none() || self.waited >= ARRIVES_WITHIN {
                    return Err(errors::status(&no_room.into()));
                }
                Ok(false)
            }
        }
    }

    /// Counts the seconds in which a message was waited for, not those in which its service did not ask.
    fn poll_late(&mut self, context: &mut Context<'_>) -> bool {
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
        self.waited >= ARRIVES_WITHIN
    }

    /// What has arrived, as far as there is room.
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
            self.poll_late(context);
            let mut pause = Box::pin(sleep(ROOM_PAUSE));
            if pause.as_mut().poll(context).is_pending() {
                self.pause = Some(pause);
                return Poll::Pending;
            }
        }
    }
}

impl http_body::Body for Measured {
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
            // Whoever asks for more has taken the last one.
            this.arriving.count(0);
            this.second = None;
        }
        match Pin::new(&mut this.body).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                Ok(data) => this.poll_data(data, context),
                Err(frame) => Poll::Ready(Some(Ok(frame))),
            },
            Poll::Pending if !this.is_between_messages() && this.poll_late(context) => {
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

/// A part of an answer, with what it holds until it is written.
struct Part {
    data: Bytes,
    _unsent: Vec<Unsent>,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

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
    fn messages_are_found_however_they_are_cut() {
        let bytes = [message(0), message(3), message(40_000), message(7)].concat();
        for piece in [1, 2, 7, 16_384, 1 << 20] {
            let share = Memory::new(64 << 20).share();
            let mut body = Measured::new(Body::empty(), share.nothing(), one());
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
    fn what_is_too_large_is_refused_by_its_length() {
        let share = Memory::new(1 << 20).share();
        let mut body = Measured::new(Body::empty(), share.nothing(), one());
        let message = message(18 << 20);
        // What comes before the length says nothing yet, and passes.
        let passed = body.measure(&message).unwrap();
        assert_eq!(passed, PREFIX_BYTES - 1);
        let refusal = body.measure(&message[passed..]).unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::InvalidArgument);
        assert_eq!(share.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_that_there_is_no_room_for_waits_and_is_refused_in_the_end() {
        let memory = Memory::new(1 << 20);
        let (greedy, share) = (memory.share(), memory.share());
        let bytes = [message(3), message(100_000)].concat();
        let waits = one();
        let body = || {
            let body = Body::new(http_body_util::Full::new(Bytes::from(bytes.clone())));
            Box::pin(Measured::new(body, share.nothing(), Arc::clone(&waits)))
        };
        let held = greedy.hold(1 << 20).unwrap();
        let mut waits = body();
        // The first message passes, and what of the second's prefix says nothing yet.
        let first = waits.frame().await.unwrap().unwrap();
        assert_eq!(first.data_ref().unwrap().len(), 8 + 4);
        let soon = tokio::time::timeout(3 * ROOM_PAUSE, waits.frame());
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
        refused.waited = ARRIVES_WITHIN;
        let refusal = refused.frame().await.unwrap().unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::ResourceExhausted);
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_has_its_time_but_only_while_somebody_waits_for_it() {
        let share = Memory::new(1 << 20).share();
        let (mut sender, channel) = http_body_util::channel::Channel::<Bytes, Status>::new(8);
        let mut body = Box::pin(Measured::new(Body::new(channel), share.nothing(), one()));
        sender.send_data(Bytes::from(message(7))).await.unwrap();
        assert!(body.frame().await.unwrap().is_ok());
        // Nothing has begun: there is no hurry.
        body.waited = ARRIVES_WITHIN - 1;
        let more_than_a_second = Duration::from_millis(1_200);
        let soon = tokio::time::timeout(more_than_a_second, body.frame());
        assert!(soon.await.is_err());
        let half = Bytes::from(message(7)).split_to(9);
        sender.send_data(half).await.unwrap();
        assert!(body.frame().await.unwrap().is_ok());
        body.waited = ARRIVES_WITHIN - 1;
        sleep(more_than_a_second).await;
        assert!(futures_util::FutureExt::now_or_never(body.frame()).is_none());
        let refusal = body.frame().await.unwrap().unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::DeadlineExceeded);
    }
}
