//! Serves one native protocol connection: the handshake, login, request dispatch, backpressure and
//! shutdown.
//!
//! ```text
//!   socket ─▶ incoming ─▶ frames ─▶ requests in progress ─▶ outgoing ─▶ socket
//!                            │         └─▶ offloaded to idle cores ─▶─┘
//!                            └─▶ OPTIONS, STARTUP, REGISTER: answered at once
//! ```
//!
//! # Invariants
//!
//! * **NC1** Every request that was read gets a response, unless the client disconnects or the node
//!   dies.
//! * **NC2** Responses may be sent in any order; each carries the stream id of its request.
//! * **NC3** A request runs to completion whether or not the client reads the response. So a
//!   request starts only if the connection's memory share has capacity for it. With too much unsent
//!   output, the socket is not read and buffered requests wait.
//! * **NC4** Until a client is ready, its time and bytes are limited.

use crate::convert;
use crate::decompression::{Decompressor, PlainFrame};
use crate::early_refusal::{LastRefusal, Refusal, glimpse, is_backlogged, memory_error};
use crate::executor::Executor;
use crate::incoming::{Incoming, Received};
use crate::login::AUTHENTICATOR;
use crate::outcome::ErrorForm;
use crate::outgoing::Outgoing;
use crate::refusal_tally::RefusalTally;
use crate::requests::{Answer, Arrival, Caller, Completed, note_waiting};
use crate::session::Session;
use crate::shared::Shared;
use bytes::Bytes;
use futures_util::stream::unfold;
use futures_util::{FutureExt, StreamExt};
use quorate_frame::segment::SegmentReader;
use quorate_frame::{
    Compression, Event, EventKind, HEADER_BYTES, Header, Opcode, ProtocolViolation, Request,
    Response, Version, decode_request,
};
use quorate_net::{
    ConnectionPermit, LOGIN_TIMEOUT, PENDING_BYTES_MAX, PasswordCheck, SendProgress, send,
    when_woken,
};
use quorate_request::{
    Frontend, IN_FLIGHT_MAX, LoadShedder, Reservation, ResponseThrottle, SLOW_AFTER, SLOW_BYTES,
};
use quorate_types::RequestError;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::broadcast;
use tokio::time::Instant;

/// Maximum number of socket reads before requests are started, for a `THROW_ON_OVERLOAD` client.
/// Requests left in the socket would be late by the time they are read.
const READS_MAX: usize = 16;
/// Maximum number of attempts to send between two slices of requests.
const SENDS_MAX: usize = 16;
/// Time limit for receiving the rest of a frame after its first byte.
const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// A connection that is still busy this long after shutdown began is no longer read.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(8);
/// Time limit for a client to read the last response and notice the close.
const GRACE: Duration = Duration::from_secs(1);

/// The state of a connection's handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Expects STARTUP or OPTIONS.
    Starting,
    /// Expects AUTH_RESPONSE or OPTIONS.
    Authenticating,
    /// Waits for the password check.
    LoggingIn,
    /// Accepts requests.
    Ready,
    /// Sends the outstanding responses, then closes.
    Closing,
}

/// Serves a connection until it closes.
pub(crate) async fn run<F: Frontend>(
    mut reader: impl AsyncRead + Unpin,
    mut writer: impl AsyncWrite + Unpin,
    session: Session,
    permit: ConnectionPermit,
    shared: &Arc<Shared<F>>,
) -> io::Result<()> {
    let mut connection = Connection::new(Arc::new(session), permit.clone(), Arc::clone(shared));
    connection.track();
    let mut events = pin!(unfold(shared.events.subscribe(), |mut events| async move {
        Some((when_woken(events.recv()).await, events))
    }));
    let mut stops = shared.stops.clone();
    let mut stops_later = stops.clone();
    let mut shutdown = pin!(async {
        // An error means that the listener has been dropped.
        let _ = when_woken(stops.wait_for(|stops| *stops)).await;
    });
    let mut drain_deadline = pin!(async {
        let _ = when_woken(stops_later.wait_for(|stops| *stops)).await;
        tokio::time::sleep(DRAIN_TIMEOUT).await;
    });
    let mut executor = Executor::<Arrival<F>>::new();
    let mut arrived = VecDeque::new();
    let mut deadline = pin!(tokio::time::sleep(LOGIN_TIMEOUT));
    let mut sending = SendProgress::default();
    let outcome: io::Result<()> = async {
        loop {
            let was_ready = connection.phase == Phase::Ready;
            // Release the memory of the bytes that were sent.
            connection.outgoing.count();
            let running = executor.len();
            connection.take_requests(&mut reader, running, &mut arrived)?;
            // NC3: complete frames may be left in the buffer, and must start before more is read.
            let was_throttled = !connection.may_begin(running + arrived.len());
            let sleeping = || permit.idle_runtimes();
            executor.begin(&mut arrived, sleeping, |done| {
                connection.finish(done, &mut deadline);
            })?;
            if !arrived.is_empty() || executor.is_flooded() {
                note_waiting(&mut arrived);
                // Other tasks, and the requests that have started, go before the next slice.
                tokio::task::yield_now().await;
                connection.send_at_once(&mut writer, &mut sending)?;
                while let Some(Some(done)) = executor.next().now_or_never() {
                    connection.finish(done?, &mut deadline);
                }
            }
            connection.refusals.flush(&connection.caller);
            let in_flight = executor.len() + arrived.len();
            if !was_ready {
                // If STARTUP has completed the handshake, the idle timeout replaces its deadline.
                connection.reset_deadline(&mut deadline);
            }
            connection.update_frame_deadline(in_flight, &mut deadline);
            connection.outgoing.seal();
            let owes = sending.owes(connection.outgoing.ready.front());
            let is_decompressing = connection.decompressor.is_busy();
            let is_idle = in_flight == 0 && !is_decompressing;
            if (connection.phase == Phase::Closing && is_idle && !owes) || connection.is_slow_consumer() {
                break;
            }
            let has_large_backlog = owes && !connection.pace.share().is_within_free_allowance();
            connection.incoming.reserve(in_flight == 0 && !owes);
            let may_begin = connection.may_begin(in_flight);
            tokio::select! {
                () = std::future::ready(()), if !arrived.is_empty() => {}
                () = tokio::task::yield_now(), if may_begin && was_throttled => {}
                sent = send(&mut writer, connection.outgoing.ready.front(), &mut sending), if owes => {
                    let sent = sent?;
                    if sent == 0 {
                        break;
                    }
                    connection.sent_bytes = connection.sent_bytes.wrapping_add(sent);
                }
                Some(done) = executor.next(), if !executor.is_empty() => {
                    connection.finish(done?, &mut deadline);
                    while let Some(done) = executor.next_ready() {
                        connection.finish(done?, &mut deadline);
                    }
                }
                plain = connection.decompressor.done(), if is_decompressing => {
                    connection.due = Some(Deferred {
                        plain: plain?,
                        keyspace: connection.session.keyspace(),
                    });
                }
                received = reader.read_buf(connection.incoming.buffer()),
                    if may_begin && !was_throttled =>
                {
                    let received = received?;
                    if received == 0 {
                        break;
                    }
                    connection.note_received(received);
                    connection.reset_deadline(&mut deadline);
                    if connection.compression.is_some() && connection.incoming.may_have_more {
                        // Compressed version 5 segments can also expand to many requests.
                        tokio::task::yield_now().await;
                    }
                }
                Some(event) = events.next(), if connection.phase == Phase::Ready => connection.send_event(event),
                () = &mut deadline, if in_flight == 0 && connection.may_time_out(owes) => break,
                () = tokio::time::sleep(SLOW_AFTER), if has_large_backlog => {}
                () = &mut shutdown,
                    if is_idle && !owes && !connection.incoming.is_within_frame() => break,
                () = &mut drain_deadline, if connection.phase != Phase::Closing => {
                    connection.phase = Phase::Closing;
                }
            }
        }
        // A client that does not read would block the shutdown of the socket too.
        let ended = tokio::time::timeout(GRACE, writer.shutdown()).await;
        ended.unwrap_or(Ok(()))
    }
    .await;
    connection.refusals.flush(&connection.caller);
    // Finish the requests even if the client has disconnected, so that hints are stored for slow
    // replicas.
    while !arrived.is_empty() && executor.begin(&mut arrived, std::iter::empty, drop).is_ok() {
        tokio::task::yield_now().await;
        while let Some(Some(_)) = executor.next().now_or_never() {}
    }
    while executor.next().await.is_some() {}
    outcome
}

/// Returns whether a frame is a statement request, as opposed to a control message.
fn is_statement(header: &Header) -> bool {
    let opcode = header.opcode();
    opcode.is_ok_and(|opcode| {
        matches!(
            opcode,
            Opcode::Query | Opcode::Execute | Opcode::Batch | Opcode::Prepare
        )
    })
}

/// A frame that starts later, and keeps its keyspace if a `USE` overtakes it.
struct Deferred {
    plain: PlainFrame,
    keyspace: Option<Arc<str>>,
}

struct Connection<F> {
    shared: Arc<Shared<F>>,
    session: Arc<Session>,
    permit: ConnectionPermit,
    /// Held while the password is being checked.
    password_check: Option<PasswordCheck>,
    /// Tracks the memory of requests and unsent responses, and limits how many more may start.
    pace: ResponseThrottle,
    /// Reads whose responses did not fit in the memory share. They are run again when memory is
    /// available.
    postponed: VecDeque<Deferred>,
    decompressor: Decompressor,
    /// The next request to start regardless of memory, because waiting would free none. It was
    /// either decompressed on another thread or postponed.
    due: Option<Deferred>,
    /// Bytes received before the connection was ready.
    handshake_bytes: usize,
    /// Deadline for the partially received frame.
    frame_deadline: Option<Instant>,
    /// The expiry of the client's token. The connection then closes when it is idle, so that the driver reconnects.
    login_deadline: Option<Instant>,
    /// Whether a frame was completed since the deadline was set, so that the next frame needs a new
    /// one.
    has_taken: bool,
    /// Total bytes sent, wrapping.
    sent_bytes: usize,
    /// The value of `sent_bytes` and the time at the last slow client check. Set while memory use
    /// is high.
    last_progress: Option<(usize, Instant)>,
    phase: Phase,
    version: Option<Version>,
    compression: Option<Compression>,
    /// Whether the client asked for errors instead of backpressure (`THROW_ON_OVERLOAD`).
    throws_on_overload: bool,
    shedder: LoadShedder,
    last_refusal: LastRefusal,
    refusals: RefusalTally,
    caller: Arc<Caller<F>>,
    opened_at: Instant,
    registered: Vec<EventKind>,
    incoming: Incoming,
    outgoing: Outgoing,
}

impl<F: Frontend> Connection<F> {
    fn new(session: Arc<Session>, permit: ConnectionPermit, shared: Arc<Shared<F>>) -> Self {
        let share = shared.memory.share();
        Self {
            caller: Arc::new(Caller {
                frontend: shared.frontend.clone(),
                session: Arc::clone(&session),
                share: share.clone(),
            }),
            shared,
            session,
            permit,
            password_check: None,
            postponed: VecDeque::new(),
            decompressor: Decompressor::default(),
            due: None,
            handshake_bytes: 0,
            frame_deadline: None,
            login_deadline: None,
            has_taken: false,
            sent_bytes: 0,
            last_progress: None,
            phase: Phase::Starting,
            version: None,
            compression: None,
            throws_on_overload: false,
            shedder: LoadShedder::default(),
            last_refusal: LastRefusal::default(),
            refusals: RefusalTally::default(),
            opened_at: Instant::now(),
            registered: Vec::new(),
            incoming: Incoming::new(share.clone()),
            outgoing: Outgoing::new(share.nothing()),
            pace: ResponseThrottle::new(share),
        }
    }

    /// Registers the session with the frontend, which lists the connected clients.
    fn track(&self) {
        let session: Weak<Session> = Arc::downgrade(&self.session);
        self.shared.frontend.track_connection(session);
    }

    /// Moves the requests that may start to `arrived`, while `running` others are in progress. Never
    /// waits for the socket.
    #[inline]
    fn take_requests(
        &mut self,
        reader: &mut (impl AsyncRead + Unpin),
        running: usize,
        arrived: &mut VecDeque<Arrival<F>>,
    ) -> io::Result<()> {
        if self.has_due(running + arrived.len()) {
            arrived.extend(self.take_next(running));
        }
        for _ in 0..READS_MAX {
            while self.may_begin(running + arrived.len())
                && let Some(request) = self.take_next(running + arrived.len())
            {
                arrived.push_back(request);
            }
            let is_late = self.throws_on_overload && self.incoming.may_have_more;
            if !is_late || !self.may_begin(running + arrived.len()) {
                break;
            }
            self.incoming.reserve(false);
            let reading = reader.read_buf(self.incoming.buffer());
            match reading.now_or_never() {
                // End of file is detected again by the read below.
                None | Some(Ok(0)) => break,
                Some(received) => self.note_received(received?),
            }
        }
        Ok(())
    }

    /// Sends what the socket takes without waiting.
    fn send_at_once(
        &mut self,
        writer: &mut (impl AsyncWrite + Unpin),
        sending: &mut SendProgress,
    ) -> io::Result<()> {
        self.outgoing.seal();
        for _ in 0..SENDS_MAX {
            let ready = self.outgoing.ready.front();
            // The first attempt for each buffer only yields.
            if sending.owes(ready)
                && let Some(sent) = send(writer, ready, sending).now_or_never()
            {
                self.sent_bytes = self.sent_bytes.wrapping_add(sent?);
            }
        }
        Ok(())
    }

    /// Returns whether another request may start (**NC3**), and so whether the socket should be
    /// read.
    fn may_begin(&self, in_flight: usize) -> bool {
        if self.decompressor.is_busy() {
            return false;
        }
        if self.phase != Phase::Ready {
            return self.phase != Phase::Closing && self.outgoing.waiting() < PENDING_BYTES_MAX;
        }
        let has_capacity = || in_flight < IN_FLIGHT_MAX && self.pace.has_capacity_beside(in_flight);
        self.outgoing.waiting() <= self.pace.share().bytes_max()
            && (self.throws_on_overload || has_capacity())
    }

    /// Returns whether a request must start without waiting for memory (**NC1**).
    fn has_due(&mut self, in_flight: usize) -> bool {
        if self.due.is_none() && in_flight == 0 && self.outgoing.waiting() == 0 {
            self.due = self.postponed.pop_front();
        }
        self.due.is_some()
    }

    /// Returns whether the connection may be closed for inactivity: always if it is pending,
    /// otherwise only if the node is waiting for nothing but the client's next request.
    fn may_time_out(&self, owes: bool) -> bool {
        !self.permit.is_established() || (!owes && self.may_begin(0))
    }

    /// Returns whether this client reads so slowly that its unsent responses deprive other
    /// connections of memory.
    fn is_slow_consumer(&mut self) -> bool {
        let share = self.pace.share();
        if share.is_within_free_allowance() || self.outgoing.waiting() == 0 {
            self.last_progress = None;
            return false;
        }
        let now = (self.sent_bytes, Instant::now());
        let (sent_bytes, at) = *self.last_progress.get_or_insert(now);
        if now.1 - at < SLOW_AFTER {
            return false;
        }
        self.last_progress = Some(now);
        now.0.wrapping_sub(sent_bytes) < SLOW_BYTES && share.is_blocking_others()
    }

    fn note_received(&mut self, bytes: usize) {
        self.incoming.note_received();
        if self.phase != Phase::Ready {
            self.handshake_bytes += bytes;
            if self.handshake_bytes > PENDING_BYTES_MAX {
                let message =
                    "Too much data was sent before STARTUP and authentication completed".to_owned();
                self.refuse_and_close(0, &RequestError::Protocol(message));
            }
        }
    }

    /// Queues a response, or postpones the read if its result does not fit. One response always
    /// fits.
    fn finish(&mut self, done: Completed, deadline: &mut std::pin::Pin<&mut tokio::time::Sleep>) {
        let Completed {
            mut answer,
            frame,
            keyspace,
        } = done;
        let held = answer.take_held();
        self.pace.note(held.bytes());
        let share = self.pace.share();
        let has_capacity = share.used() <= share.bytes_max();
        // Other results may fill the share for a moment. Discarding this one helps only if the output is large.
        let waiting = self.outgoing.waiting();
        let is_output_large = waiting > 0 && waiting + held.bytes() > share.bytes_max() / 2;
        // Only reads hold memory for their results, and a read is safe to run again.
        if held.bytes() > 0 && !has_capacity && is_output_large {
            let (header, body) = frame;
            // The body is already allocated, as a slice of the receive buffer.
            let mut held = share.nothing();
            held.count(body.len());
            let plain = (header, Ok(body), held);
            self.postponed.push_back(Deferred { plain, keyspace });
        } else {
            self.outgoing.push(&answer, held);
        }
        if self.phase == Phase::LoggingIn {
            self.finish_login(deadline);
        }
    }

    /// Restarts the idle timeout after activity from the client.
    fn reset_deadline(&self, deadline: &mut std::pin::Pin<&mut tokio::time::Sleep>) {
        if self.phase != Phase::Ready {
            return;
        }
        // If no idle timeout is configured, use one year. Each request restarts it.
        let idle_timeout = self.shared.config.idle_timeout;
        let idle_timeout = idle_timeout.unwrap_or(Duration::from_hours(24 * 365));
        let ends = Instant::now() + idle_timeout;
        let ends = self
            .frame_deadline
            .map_or(ends, |frame_deadline| frame_deadline.min(ends));
        let ends = self.login_deadline.map_or(ends, |expiry| expiry.min(ends));
        deadline.as_mut().reset(ends);
    }

    /// Updates the frame deadline. Unless backpressure applies, all complete frames have been
    /// consumed, so any remaining bytes are a partial frame.
    fn update_frame_deadline(
        &mut self,
        in_flight: usize,
        deadline: &mut std::pin::Pin<&mut tokio::time::Sleep>,
    ) {
        let is_arriving = self.incoming.is_within_frame() && self.may_begin(in_flight);
        let is_new = std::mem::take(&mut self.has_taken) && is_arriving;
        if is_new || is_arriving != self.frame_deadline.is_some() {
            self.frame_deadline = is_arriving.then(|| Instant::now() + FRAME_TIMEOUT);
            self.reset_deadline(deadline);
        }
    }

    /// Takes the next completely received request, or returns `None`. `in_flight` is the number of
    /// requests in progress.
    fn take_next(&mut self, in_flight: usize) -> Option<Arrival<F>> {
        if let Some(deferred) = self.due.take() {
            return self.take_deferred(deferred);
        }
        while self.may_begin(0) {
            if let Some(deferred) = self.postponed.pop_front() {
                return self.take_deferred(deferred);
            }
            let next = self.incoming.next();
            self.has_taken |= matches!(next, Ok(Some(_)));
            match next {
                // A `THROW_ON_OVERLOAD` client gets its error at once, before the request is
                // decoded.
                Ok(Some(Received::Frame(header, body, _)))
                    if self.shedder.rejects(in_flight, || self.opened_at.elapsed())
                        && is_statement(&header) =>
                {
                    let plain = if header.is_compressed() {
                        &[][..]
                    } else {
                        &body
                    };
                    self.refuse_undecoded(&header, plain, Refusal::TooMany);
                }
                Ok(Some(Received::Frame(header, body, held))) => {
                    let bytes_max = self.incoming.body_bytes_max() as usize;
                    let frame = (header, body, held);
                    let plain = self
                        .decompressor
                        .begin(self.compression, frame, bytes_max)?;
                    let begun = self.take(plain);
                    if begun.is_some() {
                        return begun;
                    }
                }
                Ok(Some(Received::MemoryExhausted(header, exhausted))) => {
                    self.refuse(header.stream, &exhausted.into());
                }
                Ok(Some(Received::Oversized(header))) => {
                    let error = self.too_large(&header);
                    self.refuse(header.stream, &error);
                }
                Ok(None) => break,
                Err(error)
                    if self.phase == Phase::Starting
                        && self.incoming.unknown_version().is_some() =>
                {
                    self.refuse_version(0, &error);
                }
                Err(error) => self.refuse_and_close(0, &error),
            }
        }
        None
    }

    fn take_deferred(&mut self, deferred: Deferred) -> Option<Arrival<F>> {
        let mut arrival = self.take(deferred.plain)?;
        arrival.keyspace = deferred.keyspace;
        Some(arrival)
    }

    /// Handles one frame. Responds to a control message at once, or returns a request to start.
    fn take(&mut self, (header, body, held): PlainFrame) -> Option<Arrival<F>> {
        let version = match self.version_of(&header) {
            Ok(version) => version,
            Err(error) => {
                self.refuse_version(header.stream, &error);
                return None;
            }
        };
        if let Ok(body) = &body
            && is_backlogged(self.pace.share().backlog(), &header, body)
        {
            self.refuse_undecoded(&header, body, Refusal::Backlogged);
            return None;
        }
        match body {
            // A statement is decoded when it starts.
            Ok(body) if self.phase == Phase::Ready && is_statement(&header) => {
                self.begin(version, (header, body), held)
            }
            body => self.take_other(version, (header, body, held)),
        }
    }

    /// Handles a control message, a frame that could not be decompressed, or any frame of a client that is not ready.
    fn take_other(
        &mut self,
        version: Version,
        (header, body, held): PlainFrame,
    ) -> Option<Arrival<F>> {
        let decoded =
            body.and_then(|body| Ok((decode_request(version, &header, body.clone())?, body)));
        let (frame, received) = match decoded {
            Ok((frame, body)) => (frame, (header, body)),
            Err(error) => {
                self.refuse(header.stream, &error);
                return None;
            }
        };
        match (self.phase, &frame.request) {
            (_, Request::Options) => {
                self.answer(header.stream, Response::Supported(convert::supported()));
            }
            (Phase::Starting, Request::Startup(options)) => {
                self.start_up(version, header.stream, options);
            }
            (Phase::Authenticating, Request::AuthResponse(_)) => {
                self.phase = Phase::LoggingIn;
                self.password_check = Some(self.permit.begin_password_check());
                return self.begin(version, received, held);
            }
            (Phase::Authenticating | Phase::LoggingIn, other) => {
                let message = format!(
                    "Unexpected message {}, expecting AUTH_RESPONSE",
                    other.opcode().name()
                );
                self.refuse(header.stream, &RequestError::Protocol(message));
            }
            (Phase::Ready, Request::Startup(_)) => self.refuse(
                header.stream,
                &RequestError::Protocol(
                    "Unexpected message STARTUP, the connection is already initialized".to_owned(),
                ),
            ),
            (Phase::Starting, other) => {
                let message = format!(
                    "Unexpected message {}, expecting STARTUP or OPTIONS",
                    other.opcode().name()
                );
                self.refuse(header.stream, &RequestError::Protocol(message));
            }
            (Phase::Ready, Request::Register(kinds)) => {
                for kind in kinds {
                    if !self.registered.contains(kind) {
                        self.registered.push(*kind);
                    }
                }
                self.answer(header.stream, Response::Ready);
            }
            (Phase::Ready, Request::AuthResponse(_)) => self.refuse(
                header.stream,
                &RequestError::Protocol("Unexpected message AUTH_RESPONSE".to_owned()),
            ),
            (Phase::Ready, _) => return self.begin(version, received, held),
            (Phase::Closing, _) => {}
        }
        None
    }

    // W1 receive.
    // R1 receive.
    // C1 receive.
    fn begin(
        &mut self,
        version: Version,
        frame: (Header, Bytes),
        held: Reservation,
    ) -> Option<Arrival<F>> {
        let is_alone = self.pace.share().used() <= held.bytes();
        if self.throws_on_overload && !is_alone && !self.pace.has_capacity_beside(0) {
            self.refuse_for_memory(version, frame);
            return None;
        }
        Some(Arrival {
            caller: Arc::clone(&self.caller),
            version,
            keyspace: self.session.keyspace(),
            number: self.session.count_request(),
            frame,
            held,
            waits_since: None,
        })
    }

    /// Refuses a request of a `THROW_ON_OVERLOAD` client. Its custom payload determines the form of the error.
    #[cold]
    fn refuse_for_memory(&mut self, version: Version, (header, body): (Header, Bytes)) {
        if !header.has_custom_payload() && header.opcode == Opcode::Batch as u8 {
            return self.refuse_undecoded(&header, &body, Refusal::Memory);
        }
        let request = glimpse(&header, &body);
        let failure = memory_error().into();
        match decode_request(version, &header, body) {
            Ok(frame) => {
                self.refusals.add(Refusal::Memory, request);
                self.answer(header.stream, ErrorForm::of(&frame).response(&failure));
            }
            Err(violation) => self.refuse(header.stream, &violation.into()),
        }
    }

    fn too_large(&self, header: &Header) -> RequestError {
        RequestError::Invalid(format!(
            "Request is too big: length {} exceeds maximum allowed length {}.",
            HEADER_BYTES + header.body_bytes as usize,
            self.shared.config.frame_bytes_max
        ))
    }

    fn version_of(&mut self, header: &Header) -> Result<Version, RequestError> {
        let Some(version) = Version::from_byte(header.version) else {
            // Drivers parse the error text to find a version to fall back to.
            self.outgoing.set_version(Version::HIGHEST);
            return Err(ProtocolViolation::UnsupportedVersion(header.version).into());
        };
        match self.version {
            Some(known) if known != version && self.phase != Phase::Starting => {
                Err(RequestError::Protocol(format!(
                    "Invalid message version. Got {version} but previous messages on this connection had version {known}"
                )))
            }
            Some(_) | None => {
                self.version = Some(version);
                self.outgoing.set_version(version);
                Ok(version)
            }
        }
    }

    fn start_up(&mut self, version: Version, stream: i16, options: &BTreeMap<String, String>) {
        let compression = match convert::startup(version, options) {
            Ok(compression) => compression,
            Err(error) => return self.refuse(stream, &error),
        };
        if let Err(error) = self.log_in_with_certificate() {
            return self.refuse_and_close(stream, &error);
        }
        let must_log_in = self.session.must_log_in() && self.session.login().is_none();
        self.session.start_up(version, options);
        self.answer(
            stream,
            if must_log_in {
                Response::Authenticate(AUTHENTICATOR.to_owned())
            } else {
                Response::Ready
            },
        );
        self.throws_on_overload = options.get("THROW_ON_OVERLOAD").is_some_and(|on| on == "1");
        self.compression = compression;
        self.outgoing.switch(compression);
        let segments = (version == Version::V5).then(|| SegmentReader::new(compression.is_some()));
        self.incoming.switch(segments);
        if must_log_in {
            self.phase = Phase::Authenticating;
        } else {
            self.become_ready();
        }
    }

    /// Logs the client in if its certificate has an identity. A driver without credentials fails if it is asked for any.
    fn log_in_with_certificate(&self) -> Result<(), RequestError> {
        let session = &self.session;
        if !session.must_log_in() || session.certificate_names.is_empty() {
            return Ok(());
        }
        let login = self
            .shared
            .frontend
            .authenticate_certificate(&session.certificate_names, session.address.ip())?;
        if let Some(login) = login {
            session.count_for_role(self.shared.frontend.admit_connection(&login)?);
            session.log_in(login);
        }
        Ok(())
    }

    /// Marks the connection as established, or rejects it if the connection limit is reached.
    fn become_ready(&mut self) {
        if self.permit.establish() {
            self.incoming.allow(self.shared.config.frame_bytes_max);
            self.phase = Phase::Ready;
            self.login_deadline = self
                .session
                .login()
                .and_then(|login| self.shared.frontend.login_time_left(&login))
                .map(|left| Instant::now() + left);
        } else {
            let message = "Too many clients are connected".to_owned();
            self.refuse_and_close(0, &RequestError::Overloaded(message));
        }
    }

    /// Handles the result of the password check. After a failure, the client has to reconnect.
    fn finish_login(&mut self, deadline: &mut std::pin::Pin<&mut tokio::time::Sleep>) {
        self.password_check = None;
        if self.session.login().is_some() {
            self.become_ready();
            self.reset_deadline(deadline);
        } else {
            self.phase = Phase::Closing;
        }
        if self.phase == Phase::Closing {
            // The handshake deadline may have passed during the check, so allow time to send the
            // response.
            deadline.as_mut().reset(Instant::now() + GRACE);
        }
    }

    fn answer(&mut self, stream: i16, response: Response) {
        self.outgoing
            .push(&Answer::plain(stream, response), Reservation::default());
    }

    fn refuse(&mut self, stream: i16, error: &RequestError) {
        self.caller.count_refusal(error);
        self.answer(stream, convert::error(error));
    }

    fn refuse_undecoded(&mut self, header: &Header, body: &[u8], refusal: Refusal) {
        self.refusals.add(refusal, glimpse(header, body));
        let answer = self.last_refusal.answer(refusal, header.stream);
        self.outgoing.push(answer, Reservation::default());
    }

    /// Sends an error and closes the connection, for errors after which it cannot continue.
    fn refuse_and_close(&mut self, stream: i16, error: &RequestError) {
        self.refuse(stream, error);
        self.phase = Phase::Closing;
    }

    /// Drivers find a version by trial, so this is not counted as an error.
    fn refuse_version(&mut self, stream: i16, error: &RequestError) {
        self.answer(stream, convert::error(error));
        self.phase = Phase::Closing;
    }

    fn send_event(&mut self, event: Result<Event, broadcast::error::RecvError>) {
        match event {
            // Close the connection instead of buffering events without limit for a client that does
            // not read.
            Ok(event) if self.registered.contains(&event.kind()) => {
                // A role that was dropped or may no longer log in gets no further events.
                let frontend = &self.shared.frontend;
                let from = self.session.address.ip();
                if let Some(login) = self.session.login()
                    && (!frontend.metadata().roles.is_valid_login(&login)
                        || frontend.check_login_rules(&login, from).is_err())
                {
                    self.phase = Phase::Closing;
                    return;
                }
                if self.outgoing.waiting() > self.pace.share().bytes_max() {
                    self.phase = Phase::Closing;
                }
                self.answer(-1, Response::Event(event));
            }
            // Events were lost. Close the connection, because drivers refresh all metadata when
            // they reconnect.
            Err(broadcast::error::RecvError::Lagged(_)) if !self.registered.is_empty() => {
                self.phase = Phase::Closing;
            }
            Ok(_) | Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests;
