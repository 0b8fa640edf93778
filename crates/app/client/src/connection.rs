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

use crate::error::{of_status, with_causes};
use crate::settings::Settings;
use crate::{Access, proto};
use futures_util::Stream;
use proto::quorate_client::QuorateClient;
use proto::session_request::Request;
use proto::session_response::Response;
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tonic::Streaming;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

/// The maximum size of a sent or received message, the same as on the server.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// The interval between keep-alive pings, and the timeout for each ping.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// The reason that a call failed.
#[derive(Debug)]
pub(crate) enum CallError {
    /// The request did not reach the node.
    NotSent(String),
    /// The request may have reached the node.
    Lost(String),
    /// The node returned an error, with a receipt if one was requested.
    Refused(RequestError, Option<Box<proto::Receipt>>),
}

/// An open connection.
#[derive(Debug)]
pub(crate) struct Connection {
    queue: mpsc::UnboundedSender<Queued>,
    slots: Arc<Semaphore>,
    broken: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Queued {
    request: Request,
    pending: PendingCall,
}

#[derive(Debug)]
struct PendingCall {
    reply: oneshot::Sender<Result<Response, String>>,
    _slot: OwnedSemaphorePermit,
}

/// The requests that were sent and await a response.
#[derive(Debug, Default)]
struct InFlight {
    last_id: u64,
    pending: HashMap<u64, PendingCall>,
    /// Set permanently when the connection breaks.
    closed: bool,
}

type Shared = Arc<Mutex<InFlight>>;

/// Opens a gRPC channel to `address`, or returns a description of the failure.
pub(crate) async fn connect(address: &str, settings: &Settings) -> Result<Channel, String> {
    let endpoint = settings
        .access
        .endpoint(address)
        .map_err(|error| with_causes(&error))?
        .connect_timeout(settings.connect_timeout)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(Some(4 << 20))
        .initial_connection_window_size(Some(8 << 20));
    let connecting = tokio::time::timeout(settings.connect_timeout, endpoint.connect());
    match connecting.await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => Err(settings.access.explain(with_causes(&error))),
        Err(_) => Err("timed out while connecting".to_owned()),
    }
}

/// The gRPC client for one connection.
pub(crate) type Service = QuorateClient<InterceptedService<Channel, Access>>;

/// Creates a gRPC client that sends the configured credentials with each call.
pub(crate) fn service(channel: Channel, settings: &Settings) -> Service {
    QuorateClient::with_interceptor(channel, settings.access.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

impl Connection {
    /// Connects and opens the stream. `on_break` runs once, when the connection has broken.
    pub(crate) async fn open(
        address: &str,
        settings: &Settings,
        on_break: impl FnOnce() + Send + 'static,
    ) -> Result<Self, String> {
        let channel = connect(address, settings).await?;
        let (queue, queued) = mpsc::unbounded_channel();
        let shared = Shared::default();
        let outgoing = Outgoing {
            queued,
            shared: Arc::clone(&shared),
        };
        let mut service = service(channel, settings);
        let opening = tokio::time::timeout(settings.connect_timeout, service.session(outgoing));
        let responses = match opening.await {
            Ok(Ok(responses)) => responses.into_inner(),
            Ok(Err(status)) => return Err(of_status(&status)),
            Err(_) => return Err("timed out while opening a session".to_owned()),
        };
        let broken = Arc::new(AtomicBool::new(false));
        let connection = Self {
            queue,
            slots: Arc::new(Semaphore::new(settings.in_flight_max)),
            broken: Arc::clone(&broken),
        };
        tokio::spawn(async move {
            let message = deliver(responses, &shared).await;
            broken.store(true, Ordering::Release);
            fail_all(&shared, &message);
            on_break();
        });
        Ok(connection)
    }

    /// Returns whether the connection accepts requests.
    pub(crate) fn is_open(&self) -> bool {
        !self.broken.load(Ordering::Acquire) && !self.queue.is_closed()
    }

    /// Sends a request and waits for its answer.
    pub(crate) async fn call(&self, request: Request) -> Result<Response, CallError> {
        let slots = Arc::clone(&self.slots);
        let slot = slots
            .acquire_owned()
            .await
            .map_err(|_| CallError::NotSent("the session is closed".to_owned()))?;
        let (reply, answer) = oneshot::channel();
        let pending = PendingCall { reply, _slot: slot };
        self.queue
            .send(Queued { request, pending })
            .map_err(|_| CallError::NotSent("the connection broke".to_owned()))?;
        match answer.await {
            Ok(Ok(Response::Error(mut detail))) => {
                let receipt = detail.receipt.take();
                Err(CallError::Refused(detail.into(), receipt))
            }
            Ok(Ok(response)) => Ok(response),
            Ok(Err(message)) => Err(CallError::Lost(message)),
            // Dropped while it was queued.
            Err(_) => Err(CallError::NotSent("the connection broke".to_owned())),
        }
    }
}

/// The outgoing request stream. It takes requests from the queue and assigns each a new ID.
struct Outgoing {
    queued: mpsc::UnboundedReceiver<Queued>,
    shared: Shared,
}

impl Stream for Outgoing {
    type Item = proto::SessionRequest;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let Some(Queued { request, pending }) =
                std::task::ready!(self.queued.poll_recv(context))
            else {
                return Poll::Ready(None);
            };
            if pending.reply.is_closed() {
                // The caller has cancelled the request, so skip it.
                continue;
            }
            let mut in_flight = lock(&self.shared);
            if in_flight.closed {
                // The rest of the queue is dropped with this stream, unsent.
                return Poll::Ready(None);
            }
            in_flight.last_id += 1;
            let id = in_flight.last_id;
            in_flight.pending.insert(id, pending);
            return Poll::Ready(Some(proto::SessionRequest {
                id,
                request: Some(request),
            }));
        }
    }
}

/// Dispatches responses to their callers until the stream ends. Returns the reason that it ended.
async fn deliver(mut responses: Streaming<proto::SessionResponse>, shared: &Shared) -> String {
    loop {
        match responses.message().await {
            Ok(Some(answer)) => {
                let pending = lock(shared).pending.remove(&answer.id);
                if let Some((pending, response)) = pending.zip(answer.response) {
                    // Sending fails only if the caller has cancelled the request.
                    let _ = pending.reply.send(Ok(response));
                }
            }
            Ok(None) => return "the node closed the session".to_owned(),
            Err(status) => return of_status(&status),
        }
    }
}

fn fail_all(shared: &Shared, message: &str) {
    let pending = {
        let mut in_flight = lock(shared);
        in_flight.closed = true;
        std::mem::take(&mut in_flight.pending)
    };
    for pending in pending.into_values() {
        let _ = pending.reply.send(Err(message.to_owned()));
    }
}
