//! A low-overhead native protocol client for any CQL server. It pipelines requests on one connection
//! and sends all ready requests in one write. It supports closed-loop load (`drive`) and open-loop load
//! at a fixed rate.

use anyhow::{Context, bail, ensure};
use bytes::{Bytes, BytesMut};
use hdrhistogram::Histogram;
use quorate_frame::{
    Batch, BatchKind, BatchQuery, BatchStatement, Header, Opcode, QueryParameters, Request,
    RequestFrame, Response, Version, WireValue, decode_response, encode_request, split_envelope,
};
use quorate_types::ConsistencyLevel;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const VERSION: Version = Version::V4;
const BODY_BYTES_MAX: u32 = 16 << 20;
/// The number of stream IDs, which limits the requests in flight on a connection.
const STREAMS: usize = 1 << 15;
/// The deadline after which a response counts as late.
const DEADLINE: Duration = Duration::from_millis(100);
/// How long an open-loop run waits for responses after its last request.
const DRAIN_TIME: Duration = Duration::from_secs(3);
/// The shortest pause of an open loop. Waking for each request of a flood would take a core from the server.
const PAUSE_MIN: Duration = Duration::from_micros(250);
/// The bytes from which a flood's requests are sent before more are encoded. A client that is behind would otherwise fill
/// gigabytes, and take the CPU time for that from the server.
const UNSENT_BYTES_MAX: usize = 256 << 10;
/// The longest wait for a server that neither reads nor answers. It is far above the request timeouts of servers.
const SOCKET_TIMEOUT: Duration = Duration::from_mins(5);

/// A connection that has completed STARTUP.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    received: BytesMut,
    level: ConsistencyLevel,
}

/// A prepared statement.
#[derive(Debug, Clone)]
pub struct Statement {
    id: Bytes,
    level: ConsistencyLevel,
}

/// A request that a [`Connection`] can send.
pub trait Encode {
    /// Appends the request's frame.
    ///
    /// # Errors
    /// The request cannot be encoded.
    fn encode(self, stream: i16, out: &mut BytesMut) -> anyhow::Result<()>;
}

impl Encode for Request {
    fn encode(self, stream: i16, out: &mut BytesMut) -> anyhow::Result<()> {
        let frame = RequestFrame {
            tracing: false,
            custom_payload: BTreeMap::new(),
            request: self,
        };
        Ok(encode_request(VERSION, stream, &frame, None, out)?)
    }
}

/// A request that is encoded once, so that a flood takes little of the CPU time that it shares with the server.
#[derive(Debug)]
pub struct Encoded(BytesMut);

impl Encoded {
    /// Encodes a request.
    ///
    /// # Errors
    /// The request cannot be encoded.
    pub fn new(request: Request) -> anyhow::Result<Self> {
        let mut frame = BytesMut::new();
        request.encode(0, &mut frame)?;
        Ok(Self(frame))
    }

    /// Returns a function that yields the requests in turn, without end.
    ///
    /// # Errors
    /// There are no requests.
    pub fn in_turn<'a>(requests: &'a [Self]) -> anyhow::Result<impl FnMut() -> &'a Self> {
        let first = requests.first().context("no requests")?;
        let mut cycle = requests.iter().cycle();
        Ok(move || cycle.next().unwrap_or(first))
    }
}

impl Encode for &Encoded {
    fn encode(self, stream: i16, out: &mut BytesMut) -> anyhow::Result<()> {
        let ([version, flags, _, _], rest) = self.0.split_first_chunk().context("no header")?;
        let [high, low] = stream.to_be_bytes();
        out.extend_from_slice(&[*version, *flags, high, low]);
        out.extend_from_slice(rest);
        Ok(())
    }
}

/// The result of a closed-loop run, in which each response triggers the next request.
#[derive(Debug)]
pub struct ClosedLoopResult {
    /// Latencies in microseconds.
    pub latencies: Histogram<u64>,
    /// The time from the first request to the last response.
    pub elapsed: Duration,
}

/// The result of an open-loop run, in which requests are sent at a fixed rate.
#[derive(Debug)]
pub struct OpenLoopResult {
    /// Latencies in microseconds from the scheduled send time. Rejected requests are excluded.
    pub latencies: Histogram<u64>,
    /// The number of scheduled requests.
    pub due: u64,
    /// Responses within 100 ms of the scheduled send time.
    pub in_time: u64,
    /// Responses after that deadline.
    pub late: u64,
    /// Requests rejected as overloaded.
    pub refused: u64,
    /// Requests that got another error.
    pub failed: u64,
    /// The first of those errors.
    pub failure: Option<anyhow::Error>,
    /// The recovery time: from the last scheduled request to the last response.
    pub recovery_time: Duration,
}

impl OpenLoopResult {
    fn count_answer(&mut self, micros: u64) {
        self.latencies.saturating_record(micros);
        if micros <= DEADLINE.as_micros() as u64 {
            self.in_time += 1;
        } else {
            self.late += 1;
        }
    }
}

impl Connection {
    /// Connects with `THROW_ON_OVERLOAD`, so that the server rejects excess load. All requests use
    /// `level`.
    ///
    /// # Errors
    /// The socket fails, or the server returns an error.
    pub fn open(address: &str, level: ConsistencyLevel) -> anyhow::Result<Self> {
        Self::open_as(address, level, None)
    }

    /// Like [`Self::open`], and logs in with this role and password if the server requires it.
    ///
    /// # Errors
    /// The socket or the login fails.
    pub fn open_as(
        address: &str,
        level: ConsistencyLevel,
        login: Option<(&str, &str)>,
    ) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(SOCKET_TIMEOUT))?;
        stream.set_write_timeout(Some(SOCKET_TIMEOUT))?;
        let mut connection = Self {
            stream,
            received: BytesMut::new(),
            level,
        };
        let options = [("CQL_VERSION", "3.0.0"), ("THROW_ON_OVERLOAD", "1")];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut response = connection.round_trip(Request::Startup(BTreeMap::from(options)))?;
        if let (Response::Authenticate(_), Some((role, password))) = (&response, login) {
            let token = Bytes::from(format!("\0{role}\0{password}"));
            response = connection.round_trip(Request::AuthResponse(Some(token)))?;
        }
        match response {
            Response::Ready | Response::AuthSuccess(_) => Ok(connection),
            other => bail!("no READY: {other:?}"),
        }
    }

    /// Executes a statement.
    ///
    /// # Errors
    /// The socket fails, or the server returns an error.
    pub fn query(&mut self, text: &str) -> anyhow::Result<()> {
        self.rows(text).map(drop)
    }

    /// Executes a statement without paging, and returns its rows, if any.
    ///
    /// # Errors
    /// The socket fails, or the server returns an error.
    pub fn rows(&mut self, text: &str) -> anyhow::Result<Vec<Vec<Option<Bytes>>>> {
        let parameters = QueryParameters::at(self.level);
        let text = text.to_owned();
        match self.round_trip(Request::Query { text, parameters })? {
            Response::Error(error) => bail!("{error:?}"),
            Response::Rows(result) => Ok(result.rows),
            _ => Ok(Vec::new()),
        }
    }

    /// Prepares a statement.
    ///
    /// # Errors
    /// The socket fails, or the server returns an error.
    pub fn prepare(&mut self, text: &str) -> anyhow::Result<Statement> {
        let (text, keyspace) = (text.to_owned(), None);
        match self.round_trip(Request::Prepare { text, keyspace })? {
            Response::Prepared(prepared) => Ok(Statement {
                id: prepared.id,
                level: self.level,
            }),
            other => bail!("not prepared: {other:?}"),
        }
    }

    fn round_trip(&mut self, request: Request) -> anyhow::Result<Response> {
        self.send(request)?;
        self.answer()
    }

    /// Sends one request. Read its response with [`Connection::answer`] before sending another.
    ///
    /// # Errors
    /// The socket fails.
    pub fn send(&mut self, request: Request) -> anyhow::Result<()> {
        let mut out = BytesMut::new();
        request.encode(0, &mut out)?;
        Ok(self.stream.write_all(&out)?)
    }

    /// Waits for the response to the last request.
    ///
    /// # Errors
    /// The socket fails. An error from the server is returned as a response.
    pub fn answer(&mut self) -> anyhow::Result<Response> {
        let mut answer = None;
        while answer.is_none() {
            receive(&mut self.stream, &mut self.received, |header, body| {
                answer = Some(decode_response(VERSION, header, body)?.response);
                Ok(())
            })?;
        }
        answer.context("no answer")
    }

    /// Runs a closed loop with `in_flight` concurrent requests, until `may_begin` returns false.
    ///
    /// # Errors
    /// The socket or a request fails.
    pub fn drive<R: Encode>(
        &mut self,
        in_flight: usize,
        mut may_begin: impl FnMut(Instant) -> bool,
        mut next: impl FnMut() -> R,
    ) -> anyhow::Result<ClosedLoopResult> {
        let mut latencies = histogram()?;
        let begun = Instant::now();
        let mut free: Vec<usize> = (0..in_flight).rev().collect();
        let mut sent = vec![begun; in_flight];
        let mut out = BytesMut::new();
        loop {
            let (now, left) = (Instant::now(), free.len());
            let mut new = Vec::new();
            while new.len() < left
                && may_begin(now)
                && let Some(stream) = free.pop()
            {
                next().encode(i16::try_from(stream)?, &mut out)?;
                new.push(stream);
            }
            // Start the clock after encoding, so that client time is not counted as latency.
            let now = Instant::now();
            for stream in new {
                *sent.get_mut(stream).context("a stream")? = now;
            }
            if free.len() == in_flight {
                return Ok(ClosedLoopResult {
                    latencies,
                    elapsed: begun.elapsed(),
                });
            }
            self.stream.write_all(&out)?;
            out.clear();
            receive(&mut self.stream, &mut self.received, |header, body| {
                ensure!(
                    !is_overloaded(header, body)?,
                    "a request was refused as too much"
                );
                let stream = usize::try_from(header.stream)?;
                let sent = sent.get(stream).context("an answer to nothing")?;
                latencies.saturating_record(u64::try_from(sent.elapsed().as_micros())?);
                free.push(stream);
                Ok(())
            })?;
        }
    }

    /// Keeps `in_flight` requests in progress for `time`, and returns the number that succeeded in that time. Unlike
    /// [`Self::drive`], it replaces a request that is rejected as overloaded.
    ///
    /// # Errors
    /// The socket fails, or a request fails with an error other than `Overloaded`.
    pub fn saturate<R: Encode>(
        &mut self,
        in_flight: usize,
        time: Duration,
        mut next: impl FnMut() -> R,
    ) -> anyhow::Result<u64> {
        let ends = Instant::now() + time;
        let mut free: Vec<i16> = (0..i16::try_from(in_flight)?).collect();
        let (mut out, mut succeeded) = (BytesMut::new(), 0);
        loop {
            let is_running = Instant::now() < ends;
            if is_running {
                for stream in free.drain(..) {
                    next().encode(stream, &mut out)?;
                    send_if_full(&mut self.stream, &mut out)?;
                }
                self.stream.write_all(&out)?;
                out.clear();
            } else if free.len() == in_flight {
                return Ok(succeeded);
            }
            receive(&mut self.stream, &mut self.received, |header, body| {
                succeeded += u64::from(!is_overloaded(header, body)? && is_running);
                free.push(header.stream);
                Ok(())
            })?;
        }
    }

    /// Runs an open loop: sends `per_second` requests per second without waiting for responses.
    ///
    /// # Errors
    /// The socket fails, or a request fails with an error other than `Overloaded`.
    pub fn drive_open_loop<R: Encode>(
        &mut self,
        per_second: f64,
        time: Duration,
        next: impl FnMut() -> R,
    ) -> anyhow::Result<OpenLoopResult> {
        let mut result = self.offer(per_second, time, next)?;
        result.failure.take().map_or(Ok(result), Err)
    }

    /// Like [`Self::drive_open_loop`], but counts the requests that fail.
    ///
    /// # Errors
    /// The socket fails.
    pub fn offer<R: Encode>(
        &mut self,
        per_second: f64,
        time: Duration,
        mut next: impl FnMut() -> R,
    ) -> anyhow::Result<OpenLoopResult> {
        // Each stream's scheduled send time, in microseconds from the start. Zero marks a free stream.
        let streams: Vec<AtomicU64> = (0..STREAMS).map(|_| AtomicU64::new(0)).collect();
        let has_sent_all = AtomicBool::new(false);
        let begun = Instant::now();
        let mut stream = self.stream.try_clone()?;
        stream.set_read_timeout(Some(DRAIN_TIME))?;
        let received = &mut self.received;
        let seen = thread::scope(|scope| {
            let (streams, has_sent_all) = (&streams, &has_sent_all);
            let answers = scope.spawn(move || {
                let mut seen = OpenLoopResult {
                    latencies: histogram()?,
                    due: 0,
                    in_time: 0,
                    late: 0,
                    refused: 0,
                    failed: 0,
                    failure: None,
                    recovery_time: Duration::ZERO,
                };
                let is_over = || {
                    let is_open = |due: &AtomicU64| due.load(Ordering::Relaxed) != 0;
                    has_sent_all.load(Ordering::Acquire) && !streams.iter().any(is_open)
                };
                while !is_over() && begun.elapsed() < time + DRAIN_TIME {
                    let read = receive(&mut stream, received, |header, body| {
                        let due = streams.get(usize::try_from(header.stream)?);
                        let due = due
                            .context("an answer to nothing")?
                            .swap(0, Ordering::Relaxed);
                        match is_overloaded(header, body) {
                            Ok(true) => seen.refused += 1,
                            Ok(false) => seen.count_answer(
                                (begun.elapsed().as_micros() as u64).saturating_sub(due),
                            ),
                            Err(failure) => {
                                seen.failed += 1;
                                seen.failure.get_or_insert(failure);
                            }
                        }
                        Ok(())
                    });
                    if begun.elapsed() < time {
                        read?;
                    } else if read.is_ok() {
                        seen.recovery_time = begun.elapsed().saturating_sub(time);
                    }
                }
                anyhow::Ok(seen)
            });
            let (mut sent, mut out) = (0_u64, BytesMut::new());
            while begun.elapsed() < time {
                let next_at = Duration::from_secs_f64(sent as f64 / per_second);
                let pause = next_at.saturating_sub(begun.elapsed());
                thread::sleep(pause.max(PAUSE_MIN));
                let due = (begun.elapsed().as_secs_f64() * per_second) as u64 + 1;
                for number in sent..due {
                    let at = (number as f64 * 1e6 / per_second) as u64;
                    let stream = usize::try_from(number)? % STREAMS;
                    let free = streams.get(stream).context("a stream")?;
                    // If the stream's previous request is still in flight, skip this one: the ID cannot
                    // be reused.
                    if free.load(Ordering::Relaxed) == 0 {
                        free.store(at.max(1), Ordering::Relaxed);
                        next().encode(i16::try_from(stream)?, &mut out)?;
                        send_if_full(&mut self.stream, &mut out)?;
                    }
                }
                sent = due;
                self.stream.write_all(&out)?;
                out.clear();
            }
            has_sent_all.store(true, Ordering::Release);
            match answers.join() {
                Ok(seen) => seen.map(|seen| OpenLoopResult { due: sent, ..seen }),
                Err(_) => bail!("the reader panicked"),
            }
        })?;
        self.stream.set_read_timeout(Some(SOCKET_TIMEOUT))?;
        Ok(seen)
    }
}

/// The error code for `Overloaded`.
const OVERLOADED: u32 = 0x1001;

impl Statement {
    /// Returns a request that executes the statement with these values.
    pub fn execute(&self, values: Vec<WireValue>) -> Request {
        Request::Execute {
            id: self.id.clone(),
            result_metadata_id: None,
            parameters: QueryParameters {
                values,
                skip_metadata: true,
                ..QueryParameters::at(self.level)
            },
        }
    }

    /// Returns a batch that executes the statement once for each row.
    pub fn batch(&self, kind: BatchKind, rows: impl Iterator<Item = Vec<WireValue>>) -> Request {
        let statements = rows.map(|values| BatchStatement {
            statement: BatchQuery::Prepared(self.id.clone()),
            values,
        });
        Request::Batch(Batch {
            kind,
            statements: statements.collect(),
            consistency: self.level,
            serial_consistency: None,
            timestamp: None,
            keyspace: None,
            now_in_seconds: None,
        })
    }
}

/// Returns a condition for [`Connection::drive`] that allows `count` requests.
pub fn up_to(mut count: usize) -> impl FnMut(Instant) -> bool {
    move |_| {
        let has_more = count > 0;
        count = count.saturating_sub(1);
        has_more
    }
}

/// Returns a condition for [`Connection::drive`] that allows requests for `time` from now.
pub fn until(time: Duration) -> impl FnMut(Instant) -> bool {
    let ends = Instant::now() + time;
    move |now| now < ends
}

/// Wraps bytes as a bind value.
pub fn value(bytes: &[u8]) -> WireValue {
    WireValue::Bytes(Bytes::copy_from_slice(bytes))
}

/// Encodes a `bigint` bind value.
pub fn number(number: u64) -> WireValue {
    value(&number.to_be_bytes())
}

/// Creates a histogram from one microsecond to ten minutes, with three significant digits.
fn histogram() -> anyhow::Result<Histogram<u64>> {
    Ok(Histogram::new_with_bounds(1, 600_000_000, 3)?)
}

/// Returns whether a response is `Overloaded`. Any other error response is returned as an error.
fn is_overloaded(header: &Header, body: Bytes) -> anyhow::Result<bool> {
    if header.opcode()? != Opcode::Error {
        return Ok(false);
    }
    if body.starts_with(&OVERLOADED.to_be_bytes()) {
        return Ok(true);
    }
    bail!("{:?}", decode_response(VERSION, header, body)?.response)
}

fn send_if_full(stream: &mut TcpStream, out: &mut BytesMut) -> anyhow::Result<()> {
    if out.len() >= UNSENT_BYTES_MAX {
        stream.write_all(out)?;
        out.clear();
    }
    Ok(())
}

/// Reads from the socket once, and calls `on_response` for each complete response.
fn receive(
    stream: &mut TcpStream,
    received: &mut BytesMut,
    mut on_response: impl FnMut(&Header, Bytes) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut chunk = [0; 1 << 14];
    let bytes = stream
        .read(&mut chunk)
        .context("the server did not answer")?;
    ensure!(bytes > 0, "the server closed the connection");
    received.extend_from_slice(chunk.get(..bytes).unwrap_or_default());
    while let Some((header, body)) = split_envelope(received, BODY_BYTES_MAX)? {
        on_response(&header, body)?;
    }
    Ok(())
}
