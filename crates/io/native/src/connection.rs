//! One connection, from the first byte to the last.
//!
//! ```text
//!   socket ─▶ incoming ─▶ frames ─▶ requests in progress ─▶ outgoing ─▶ socket
//!                            │         └─▶ lent to cores that sleep ─▶─┘
//!                            └─▶ OPTIONS, STARTUP, REGISTER: answered at once
//! ```
//!
//! # Invariants
//!
//! * **NC1** Every request that was read is answered, unless the client has gone or the node dies.
//! * **NC2** Answers come in any order; each carries the stream id of its request.
//! * **NC3** A request ends when its work ends, whether its client takes the answer or not. So none is
//!   begun that the connection's share of memory has no room for: a connection that owes too much is not
//!   read, and what was read of it rests.
//! * **NC4** Until a client is ready, it is given few bytes and little time.

use crate::convert;
use crate::incoming::Incoming;
use crate::incoming::Received;
use crate::login::AUTHENTICATOR;
use crate::operation;
use crate::outgoing::Outgoing;
use crate::receipt;
use crate::requests::Answer;
use crate::requests::Work;
use crate::server::Shared;
use crate::session::Session;
use crate::unpacking::Plain;
use crate::unpacking::Unpacking;
use crate::working::Working;
use bytes::Bytes;
use futures_util::FutureExt;
use quorate_frame::Compression;
use quorate_frame::Event;
use quorate_frame::EventKind;
use quorate_frame::HEADER_BYTES;
use quorate_frame::Header;
use quorate_frame::Opcode;
use quorate_frame::ProtocolViolation;
use quorate_frame::Request;
use quorate_frame::RequestFrame;
use quorate_frame::Response;
use quorate_frame::ResponseFrame;
use quorate_frame::Version;
use quorate_frame::decode_request;
use quorate_frame::segment::SegmentReader;
use quorate_request::Frontend;
use quorate_request::Held;
use quorate_request::Pace;
use quorate_request::SLOW_AFTER;
use quorate_request::SLOW_BYTES;
use quorate_tls::INTRODUCED_WITHIN;
use quorate_tls::NEWCOMER_BYTES_MAX;
use quorate_tls::Proving;
use quorate_tls::Sending;
use quorate_tls::Visitor;
use quorate_tls::send;
use quorate_types::RequestError;
use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::Weak;
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWrite;
use tokio::io::AsyncWriteExt;
use tokio::sync::broadcast;
use tokio::time::Instant;

/// Requests of one connection that are worked on at once.
const IN_FLIGHT_MAX: usize = 2_048;
/// How often the socket of a client that wants to be told of overload is read before its requests are worked on: what
/// waits there is late when its turn comes.
const READS_MAX: usize = 16;
/// How long a frame may take to arrive, once it has begun.
const ARRIVES_WITHIN: Duration = Duration::from_secs(30);
/// A connection that has no quiet moment for so long after the stop is not read any more.
const QUIET_WITHIN: Duration = Duration::from_secs(8);
/// How long a client may take to notice the end.
const GRACE: Duration = Duration::from_secs(1);

/// How far the handshake is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Expects STARTUP or OPTIONS.
    Starting,
    /// Expects AUTH_RESPONSE or OPTIONS.
    Authenticating,
    /// Waits until name and password are checked.
    LoggingIn,
    /// Takes requests.
    Ready,
    /// Sends what it owes, then ends.
    Closing,
}

/// Carries a connection to its end.
pub(crate) async fn run<F: Frontend>(
    mut reader: impl AsyncRead + Unpin,
    mut writer: impl AsyncWrite + Unpin,
    session: Session,
    visitor: Visitor,
    shared: &Arc<Shared<F>>,
) -> io::Result<()> {
    let mut connection = Connection::new(Arc::new(session), visitor.clone(), Arc::clone(shared));
    let known: Weak<Session> = Arc::downgrade(&connection.session);
    shared.frontend.note_connection(known);
    let mut events = shared.events.subscribe();
    let mut stops = shared.stops.clone();
    let mut stops_later = stops.clone();
    let mut ending = pin!(async {
        // An error means that the listener has gone altogether.
        let _ = stops.wait_for(|stops| *stops).await;
    });
    let mut cutting = pin!(async {
        let _ = stops_later.wait_for(|stops| *stops).await;
        tokio::time::sleep(QUIET_WITHIN).await;
    });
    let mut working = Working::new();
    let mut arrived = VecDeque::new();
    let handshake = tokio::time::sleep(INTRODUCED_WITHIN);
    let mut silence = pin!(handshake);
    let mut sending = Sending::default();
    let outcome: io::Result<()> = async {
        loop {
            let was_ready = connection.phase == Phase::Ready;
            // What was sent makes room.
            connection.outgoing.count();
            if connection.has_due(working.len()) {
                arrived.extend(connection.take_next(working.len()));
            }
            for _ in 0..READS_MAX {
                while connection.may_begin(working.len() + arrived.len())
                    && let Some(request) = connection.take_next(working.len() + arrived.len())
                {
                    arrived.push_back(request);
                }
                let is_late = connection.throws_on_overload && connection.incoming.has_left_some;
                if !is_late || !connection.may_begin(working.len() + arrived.len()) {
                    break;
                }
                connection.incoming.make_room(false);
                let reading = reader.read_buf(&mut connection.incoming.received);
                match reading.now_or_never() {
                    // Its end is read again below.
                    None | Some(Ok(0)) => break,
                    Some(received) => connection.note_received(received?),
                }
            }
            let sleeping = || visitor.sleeping_cores();
            working.begin(&mut arrived, sleeping, |done| {
                connection.finish(done, &mut silence);
            })?;
            if !was_ready {
                // If STARTUP has completed the handshake, the idle timeout replaces its deadline.
                connection.postpone_silence(&mut silence);
            }
            connection.watch_arrival(working.len(), &mut silence);
            connection.outgoing.seal();
            let owes = sending.owes(&connection.outgoing.ready);
            let is_unpacking = connection.unpacking.is_busy();
            let is_idle = working.is_empty() && !is_unpacking;
            let is_over = connection.phase == Phase::Closing && is_idle;
            if is_over && !owes {
                break;
            }
            if connection.is_in_the_way() {
                break;
            }
            let owes_much = owes && !connection.pace.share().is_modest();
            connection.incoming.make_room(working.is_empty() && !owes);
            tokio::select! {
                sent = send(&mut writer, &mut connection.outgoing.ready, &mut sending), if owes => {
                    let sent = sent?;
                    if sent == 0 {
                        break;
                    }
                    connection.sent_bytes = connection.sent_bytes.wrapping_add(sent);
                }
                Some(done) = working.next(), if !working.is_empty() => {
                    connection.finish(done?, &mut silence);
                    while let Some(done) = working.next_ready() {
                        connection.finish(done?, &mut silence);
                    }
                }
                plain = connection.unpacking.done(), if is_unpacking => {
                    connection.due = Some(plain?);
                }
                received = reader.read_buf(&mut connection.incoming.received),
                    if connection.may_begin(working.len()) =>
                {
                    let received = received?;
                    if received == 0 {
                        break;
                    }
                    connection.note_received(received);
                    connection.postpone_silence(&mut silence);
                    if connection.compression.is_some() && connection.incoming.has_left_some {
                        // Segments of version 5 can say much in few bytes too.
                        tokio::task::yield_now().await;
                    }
                }
                event = events.recv(), if connection.phase == Phase::Ready => connection.tell(event),
                () = &mut silence, if working.is_empty() && connection.may_be_cut_off(owes) => break,
                () = tokio::time::sleep(SLOW_AFTER), if owes_much => {}
                () = &mut ending,
                    if is_idle && !owes && !connection.incoming.is_within_frame() => break,
                () = &mut cutting, if connection.phase != Phase::Closing => {
                    connection.phase = Phase::Closing;
                }
            }
        }
        // Whoever takes nothing does not take this either.
        let ended = tokio::time::timeout(GRACE, writer.shutdown()).await;
        ended.unwrap_or(Ok(()))
    }
    .await;
    // Whoever has gone: what was begun is carried through, so that late replicas get their hints.
    while working.next().await.is_some() {}
    outcome
}

/// Whether a frame asks for something that is not answered at once.
fn is_work(header: &Header) -> bool {
    let opcode = header.opcode();
    opcode.is_ok_and(|opcode| {
        matches!(
            opcode,
            Opcode::Query | Opcode::Execute | Opcode::Batch | Opcode::Prepare
        )
    })
}

/// A request that was carried out.
struct Done {
    answer: Answer,
    /// As it was unpacked, to ask it again.
    frame: (Header, Bytes),
}

struct Connection<F> {
    shared: Arc<Shared<F>>,
    session: Arc<Session>,
    visitor: Visitor,
    /// While its password is checked.
    proving: Option<Proving>,
    /// What its requests and unsent answers hold, and how many more may be begun.
    pace: Pace,
    /// Reads whose answers had no room: they are made again when there is some.
    postponed: VecDeque<Plain>,
    unpacking: Unpacking,
    /// What is taken next, whatever it holds, since nothing else would make room: another thread has unpacked it, or it was postponed.
    due: Option<Plain>,
    /// Bytes that came before it was ready.
    newcomer_bytes: usize,
    /// When the frame that is arriving must be whole.
    arrives_by: Option<Instant>,
    /// Whether a frame was taken since that was settled: the next one has a time of its own.
    has_taken: bool,
    /// All that was ever sent, wrapping.
    sent_bytes: usize,
    /// While it holds much: what had been sent at the last look, and when that was.
    looked: Option<(usize, Instant)>,
    phase: Phase,
    version: Option<Version>,
    compression: Option<Compression>,
    /// Whether the client wants to be told when there is too much to do.
    throws_on_overload: bool,
    registered: Vec<EventKind>,
    incoming: Incoming,
    outgoing: Outgoing,
}

impl<F: Frontend> Connection<F> {
    fn new(session: Arc<Session>, visitor: Visitor, shared: Arc<Shared<F>>) -> Self {
        let share = shared.memory.share();
        Self {
            shared,
            session,
            visitor,
            proving: None,
            postponed: VecDeque::new(),
            unpacking: Unpacking::default(),
            due: None,
            newcomer_bytes: 0,
            arrives_by: None,
            has_taken: false,
            sent_bytes: 0,
            looked: None,
            phase: Phase::Starting,
            version: None,
            compression: None,
            throws_on_overload: false,
            registered: Vec::new(),
            incoming: Incoming::new(share.clone()),
            outgoing: Outgoing::new(share.nothing()),
            pace: Pace::new(share),
        }
    }

    /// Whether another request may be begun (**NC3**), and so whether there is any use in reading.
    fn may_begin(&self, working: usize) -> bool {
        if self.unpacking.is_busy() {
            return false;
        }
        if self.phase != Phase::Ready {
            return self.phase != Phase::Closing && self.outgoing.waiting() < NEWCOMER_BYTES_MAX;
        }
        let has_room = || working < IN_FLIGHT_MAX && self.pace.has_room_beside(working);
        self.outgoing.waiting() <= self.pace.share().bytes_max()
            && (self.throws_on_overload || has_room())
    }

    /// Whether there is a request that cannot wait for room (**NC1**).
    fn has_due(&mut self, working: usize) -> bool {
        if self.due.is_none() && working == 0 && self.outgoing.waiting() == 0 {
            self.due = self.postponed.pop_front();
        }
        self.due.is_some()
    }

    /// Whether silence is the client's own: a stranger's always is, a guest's when the node waits for
    /// nothing but it to speak.
    fn may_be_cut_off(&self, owes: bool) -> bool {
        !self.visitor.is_guest() || (!owes && self.may_begin(0))
    }

    /// Whether others find no room because of answers that this client does not take.
    fn is_in_the_way(&mut self) -> bool {
        let share = self.pace.share();
        if share.is_modest() || self.outgoing.waiting() == 0 {
            self.looked = None;
            return false;
        }
        let now = (self.sent_bytes, Instant::now());
        let (sent_bytes, at) = *self.looked.get_or_insert(now);
        if now.1 - at < SLOW_AFTER {
            return false;
        }
        self.looked = Some(now);
        now.0.wrapping_sub(sent_bytes) < SLOW_BYTES && share.is_in_the_way()
    }

    fn note_received(&mut self, bytes: usize) {
        self.incoming.note_received();
        if self.phase != Phase::Ready {
            self.newcomer_bytes += bytes;
            if self.newcomer_bytes > NEWCOMER_BYTES_MAX {
                let message =
                    "Too much data was sent before STARTUP and authentication completed".to_owned();
                self.refuse_for_good(0, &RequestError::Protocol(message));
            }
        }
    }

    /// Sends an answer, or has it made again: there is room for one at least.
    fn finish(&mut self, done: Done, silence: &mut std::pin::Pin<&mut tokio::time::Sleep>) {
        let Done { mut answer, frame } = done;
        let held = answer.take_held();
        self.pace.note(held.bytes());
        let share = self.pace.share();
        let has_room = share.used() <= share.bytes_max();
        // Only reads hold anything, and a read can be made again.
        if held.bytes() > 0 && !has_room && self.outgoing.waiting() > 0 {
            let (header, body) = frame;
            // There already, as a slice of what was received.
            let mut held = share.nothing();
            held.count(body.len());
            self.postponed.push_back((header, Ok(body), held));
        } else {
            self.outgoing.push(&answer, held);
        }
        if self.phase == Phase::LoggingIn {
            self.finish_login(silence);
        }
    }

    /// The client was heard: it has its time again.
    fn postpone_silence(&self, silence: &mut std::pin::Pin<&mut tokio::time::Sleep>) {
        if self.phase != Phase::Ready {
            return;
        }
        // A day that begins anew with each request is for ever.
        let idle_timeout = self.shared.config.idle_timeout;
        let idle_timeout = idle_timeout.unwrap_or(Duration::from_hours(24 * 365));
        let ends = Instant::now() + idle_timeout;
        let ends = self
            .arrives_by
            .map_or(ends, |arrives_by| arrives_by.min(ends));
        silence.as_mut().reset(ends);
    }

    /// All whole frames were taken, unless they rest: whether something is left says whether one is
    /// arriving.
    fn watch_arrival(
        &mut self,
        working: usize,
        silence: &mut std::pin::Pin<&mut tokio::time::Sleep>,
    ) {
        let is_arriving = self.incoming.is_within_frame() && self.may_begin(working);
        let is_new = std::mem::take(&mut self.has_taken) && is_arriving;
        if is_new || is_arriving != self.arrives_by.is_some() {
            self.arrives_by = is_arriving.then(|| Instant::now() + ARRIVES_WITHIN);
            self.postpone_silence(silence);
        }
    }

    /// Begins the next request that has arrived whole, beside those that are worked on; `None` if there is none.
    fn take_next(&mut self, working: usize) -> Option<impl Future<Output = Done> + use<F>> {
        if let Some(plain) = self.due.take() {
            return self.take(plain);
        }
        while self.may_begin(0) {
            if let Some(plain) = self.postponed.pop_front() {
                return self.take(plain);
            }
            let next = self.incoming.next();
            self.has_taken |= matches!(next, Ok(Some(_)));
            match next {
                // Who wants to be told hears it at once: nothing else is done for what there is no room for.
                Ok(Some(Received::Frame(header, ..)))
                    if working >= IN_FLIGHT_MAX && is_work(&header) =>
                {
                    let message = "Too many requests are in progress on this connection".to_owned();
                    self.refuse(header.stream, &RequestError::Overloaded(message));
                }
                Ok(Some(Received::Frame(header, body, held))) => {
                    let bytes_max = self.incoming.body_bytes_max() as usize;
                    let frame = (header, body, held);
                    let plain = self.unpacking.begin(self.compression, frame, bytes_max)?;
                    let begun = self.take(plain);
                    if begun.is_some() {
                        return begun;
                    }
                }
                Ok(Some(Received::NoRoom(header, no_room))) => {
                    self.refuse(header.stream, &no_room.into());
                }
                Ok(Some(Received::Oversized(header))) => {
                    let error = self.too_large(&header);
                    self.refuse(header.stream, &error);
                }
                Ok(None) => break,
                Err(error) => self.refuse_for_good(0, &error),
            }
        }
        None
    }

    /// One frame: answered at once, or begun.
    fn take(&mut self, (header, body, held): Plain) -> Option<impl Future<Output = Done> + use<F>> {
        let version = match self.version_of(&header) {
            Ok(version) => version,
            Err(error) => {
                self.refuse_for_good(header.stream, &error);
                return None;
            }
        };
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
                self.proving = Some(self.visitor.proves());
                return self.begin(version, frame, received, held);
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
            (Phase::Ready, _) => return self.begin(version, frame, received, held),
            (Phase::Closing, _) => {}
        }
        None
    }

    // W1 receive.
    // R1 receive.
    fn begin(
        &mut self,
        version: Version,
        frame: RequestFrame,
        received: (Header, Bytes),
        held: Held,
    ) -> Option<impl Future<Output = Done> + use<F>> {
        let stream = received.0.stream;
        let is_alone = self.pace.share().used() <= held.bytes();
        if self.throws_on_overload && !is_alone && !self.pace.has_room_beside(0) {
            let message = "Request breached limit on bytes in flight. Server is currently in an overloaded state and cannot accept more requests.";
            self.refuse(stream, &RequestError::Overloaded(message.to_owned()));
            return None;
        }
        let operation = match operation::of_payload(&frame.custom_payload) {
            Ok(operation) => operation,
            Err(error) => {
                self.refuse(stream, &error);
                return None;
            }
        };
        self.session.count_request();
        let work = Work {
            frontend: self.shared.frontend.clone(),
            session: Arc::clone(&self.session),
            share: self.pace.share().clone(),
            version,
            tracing: frame.tracing,
            wants_receipt: frame.custom_payload.contains_key(receipt::KEY),
            operation,
        };
        let answer = work.answer(stream, frame);
        Some(answer.map(move |answer| {
            drop(held);
            Done {
                answer,
                frame: received,
            }
        }))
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
            // Drivers read from the text what they may try instead.
            self.outgoing.speak(Version::HIGHEST);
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
                self.outgoing.speak(version);
                Ok(version)
            }
        }
    }

    fn start_up(&mut self, version: Version, stream: i16, options: &BTreeMap<String, String>) {
        let compression = match convert::startup(version, options) {
            Ok(compression) => compression,
            Err(error) => return self.refuse(stream, &error),
        };
        let must_log_in = self.session.must_log_in();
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

    /// The client is no stranger any more.
    fn become_ready(&mut self) {
        if self.visitor.introduce() {
            self.incoming.allow(self.shared.config.frame_bytes_max);
            self.phase = Phase::Ready;
        } else {
            let message = "Too many clients are connected".to_owned();
            self.refuse_for_good(0, &RequestError::Overloaded(message));
        }
    }

    /// Name and password were checked. Who failed has to connect again.
    fn finish_login(&mut self, silence: &mut std::pin::Pin<&mut tokio::time::Sleep>) {
        self.proving = None;
        if self.session.login().is_some() {
            self.become_ready();
            self.postpone_silence(silence);
        } else {
            self.phase = Phase::Closing;
        }
        if self.phase == Phase::Closing {
            // It may have waited for longer than newcomers may stay: it shall hear the answer.
            silence.as_mut().reset(Instant::now() + GRACE);
        }
    }

    fn answer(&mut self, stream: i16, response: Response) {
        let frame = ResponseFrame::new(stream, response);
        self.outgoing.push(&Answer::Frame(frame), Held::default());
    }

    fn refuse(&mut self, stream: i16, error: &RequestError) {
        self.answer(stream, convert::error(error));
    }

    /// What follows on the connection cannot be understood.
    fn refuse_for_good(&mut self, stream: i16, error: &RequestError) {
        self.refuse(stream, error);
        self.phase = Phase::Closing;
    }

    fn tell(&mut self, event: Result<Event, broadcast::error::RecvError>) {
        match event {
            // Whoever takes nothing is not told for ever.
            Ok(event) if self.registered.contains(&event.kind()) => {
                if self.outgoing.waiting() > self.pace.share().bytes_max() {
                    self.phase = Phase::Closing;
                }
                self.answer(-1, Response::Event(event));
            }
            // Drivers ask for everything when a connection is new: so it had better end.
            Err(broadcast::error::RecvError::Lagged(_)) if !self.registered.is_empty() => {
                self.phase = Phase::Closing;
            }
            Ok(_) | Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests;
