//! A client of the native protocol that costs little: one connection, many requests in flight on it, what is ready in one
//! write. Knows nothing of which server answers.

use anyhow::Context;
use anyhow::bail;
use anyhow::ensure;
use bytes::Bytes;
use bytes::BytesMut;
use hdrhistogram::Histogram;
use quorate_frame::Batch;
use quorate_frame::BatchKind;
use quorate_frame::BatchQuery;
use quorate_frame::BatchStatement;
use quorate_frame::ErrorDetail;
use quorate_frame::Header;
use quorate_frame::Opcode;
use quorate_frame::QueryParameters;
use quorate_frame::Request;
use quorate_frame::RequestFrame;
use quorate_frame::Response;
use quorate_frame::Version;
use quorate_frame::WireValue;
use quorate_frame::decode_response;
use quorate_frame::encode_request;
use quorate_frame::split_envelope;
use quorate_types::ConsistencyLevel;
use std::collections::BTreeMap;
use std::io::Read;
use std::io::Write;
use std::net::TcpStream;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;
use std::time::Instant;

const VERSION: Version = Version::V4;
const BODY_BYTES_MAX: u32 = 16 << 20;
/// Requests that a connection can have in flight.
const STREAMS: usize = 1 << 15;
/// What comes later than this is of no use to who asked.
const IN_TIME: Duration = Duration::from_millis(100);
/// How long answers are waited for after the last request of a storm.
const AFTERMATH: Duration = Duration::from_secs(3);

/// A connection that is ready.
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

/// What came of requests each of which followed an answer.
#[derive(Debug)]
pub struct Seen {
    /// Microseconds from request to answer.
    pub latencies: Histogram<u64>,
    /// From the first request to the last answer.
    pub elapsed: Duration,
}

/// What came of requests that were made whether earlier ones were answered or not.
#[derive(Debug)]
pub struct Storm {
    /// Microseconds from when they were due to their answers, refusals not among them.
    pub latencies: Histogram<u64>,
    /// Requests that were due.
    pub due: u64,
    /// Answered within 100 ms of when they were due.
    pub in_time: u64,
    /// Answered later.
    pub late: u64,
    /// Refused by the server.
    pub refused: u64,
    /// From when the last request was due until the last answer came: how long the server takes to find its way back.
    pub way_back: Duration,
}

impl Connection {
    /// Connects; requests will have this level. The server is asked to refuse what is too much.
    ///
    /// # Errors
    /// Those of the socket, and what the server says.
    pub fn open(address: &str, level: ConsistencyLevel) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        let mut connection = Self {
            stream,
            received: BytesMut::new(),
            level,
        };
        let options = [("CQL_VERSION", "3.0.0"), ("THROW_ON_OVERLOAD", "1")];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
        match connection.ask(Request::Startup(BTreeMap::from(options)))? {
            Response::Ready => Ok(connection),
            other => bail!("no READY: {other:?}"),
        }
    }

    /// Runs a statement.
    ///
    /// # Errors
    /// As above.
    pub fn query(&mut self, text: &str) -> anyhow::Result<()> {
        let parameters = QueryParameters::at(self.level);
        let text = text.to_owned();
        match self.ask(Request::Query { text, parameters })? {
            Response::Error(error) => bail!("{error:?}"),
            _ => Ok(()),
        }
    }

    /// Prepares a statement.
    ///
    /// # Errors
    /// As above.
    pub fn prepare(&mut self, text: &str) -> anyhow::Result<Statement> {
        let (text, keyspace) = (text.to_owned(), None);
        match self.ask(Request::Prepare { text, keyspace })? {
            Response::Prepared(prepared) => Ok(Statement {
                id: prepared.id,
                level: self.level,
            }),
            other => bail!("not prepared: {other:?}"),
        }
    }

    fn ask(&mut self, request: Request) -> anyhow::Result<Response> {
        self.send(request)?;
        self.answer()
    }

    /// Sends a request, of which [`Connection::answer`] gives the answer: one at a time.
    ///
    /// # Errors
    /// Those of the socket.
    pub fn send(&mut self, request: Request) -> anyhow::Result<()> {
        let mut out = BytesMut::new();
        encode(0, request, &mut out)?;
        Ok(self.stream.write_all(&out)?)
    }

    /// Waits for the answer to what was sent.
    ///
    /// # Errors
    /// Those of the socket. What the server says is an answer.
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

    /// Makes requests, `in_flight` at once, until `may_begin` says no: each answer is followed by another request.
    ///
    /// # Errors
    /// Those of the socket, and requests that failed.
    pub fn drive(
        &mut self,
        in_flight: usize,
        mut may_begin: impl FnMut(Instant) -> bool,
        mut next: impl FnMut() -> Request,
    ) -> anyhow::Result<Seen> {
        let mut latencies = histogram()?;
        let begun = Instant::now();
        let mut free: Vec<usize> = (0..in_flight).rev().collect();
        let mut asked = vec![begun; in_flight];
        let mut out = BytesMut::new();
        loop {
            let (now, left) = (Instant::now(), free.len());
            let mut new = Vec::new();
            while new.len() < left
                && may_begin(now)
                && let Some(stream) = free.pop()
            {
                encode(i16::try_from(stream)?, next(), &mut out)?;
                new.push(stream);
            }
            // What took the client time is not the server's.
            let now = Instant::now();
            for stream in new {
                *asked.get_mut(stream).context("a stream")? = now;
            }
            if free.len() == in_flight {
                return Ok(Seen {
                    latencies,
                    elapsed: begun.elapsed(),
                });
            }
            self.stream.write_all(&out)?;
            out.clear();
            receive(&mut self.stream, &mut self.received, |header, body| {
                ensure!(
                    !is_refusal(header, body)?,
                    "a request was refused as too much"
                );
                let stream = usize::try_from(header.stream)?;
                let asked = asked.get(stream).context("an answer to nothing")?;
                latencies.saturating_record(u64::try_from(asked.elapsed().as_micros())?);
                free.push(stream);
                Ok(())
            })?;
        }
    }

    /// Makes so many requests per second, whether earlier ones are answered or not.
    ///
    /// # Errors
    /// Those of the socket, and requests that failed otherwise than by being refused.
    pub fn storm(
        &mut self,
        per_second: f64,
        time: Duration,
        mut next: impl FnMut() -> Request,
    ) -> anyhow::Result<Storm> {
        // When each was due, in microseconds after the beginning; zero: nothing is in flight on that stream.
        let streams: Vec<AtomicU64> = (0..STREAMS).map(|_| AtomicU64::new(0)).collect();
        let has_sent_all = AtomicBool::new(false);
        let begun = Instant::now();
        let mut stream = self.stream.try_clone()?;
        stream.set_read_timeout(Some(AFTERMATH))?;
        let received = &mut self.received;
        let seen = thread::scope(|scope| {
            let (streams, has_sent_all) = (&streams, &has_sent_all);
            let answers = scope.spawn(move || {
                let mut seen = Storm {
                    latencies: histogram()?,
                    due: 0,
                    in_time: 0,
                    late: 0,
                    refused: 0,
                    way_back: Duration::ZERO,
                };
                let is_over = || {
                    let is_open = |due: &AtomicU64| due.load(Ordering::Relaxed) != 0;
                    has_sent_all.load(Ordering::Acquire) && !streams.iter().any(is_open)
                };
                while !is_over() && begun.elapsed() < time + AFTERMATH {
                    let read = receive(&mut stream, received, |header, body| {
                        let due = streams.get(usize::try_from(header.stream)?);
                        let due = due
                            .context("an answer to nothing")?
                            .swap(0, Ordering::Relaxed);
                        if is_refusal(header, body)? {
                            seen.refused += 1;
                            return Ok(());
                        }
                        let took = (begun.elapsed().as_micros() as u64).saturating_sub(due);
                        seen.latencies.saturating_record(took);
                        if took <= IN_TIME.as_micros() as u64 {
                            seen.in_time += 1;
                        } else {
                            seen.late += 1;
                        }
                        Ok(())
                    });
                    if begun.elapsed() < time {
                        read?;
                    } else if read.is_ok() {
                        seen.way_back = begun.elapsed().saturating_sub(time);
                    }
                }
                anyhow::Ok(seen)
            });
            let (mut asked, mut out) = (0_u64, BytesMut::new());
            while begun.elapsed() < time {
                let next_at = Duration::from_secs_f64(asked as f64 / per_second);
                thread::sleep(next_at.saturating_sub(begun.elapsed()));
                let due = (begun.elapsed().as_secs_f64() * per_second) as u64 + 1;
                for number in asked..due {
                    let at = (number as f64 * 1e6 / per_second) as u64;
                    let stream = usize::try_from(number)? % STREAMS;
                    let free = streams.get(stream).context("a stream")?;
                    // One that was not answered for so long is given up, and nothing else can have its stream.
                    if free.load(Ordering::Relaxed) == 0 {
                        free.store(at.max(1), Ordering::Relaxed);
                        encode(i16::try_from(stream)?, next(), &mut out)?;
                    }
                }
                asked = due;
                self.stream.write_all(&out)?;
                out.clear();
            }
            has_sent_all.store(true, Ordering::Release);
            match answers.join() {
                Ok(seen) => seen.map(|seen| Storm { due: asked, ..seen }),
                Err(_) => bail!("the reader panicked"),
            }
        })?;
        self.stream.set_read_timeout(None)?;
        Ok(seen)
    }
}

/// With what servers refuse what is too much.
const OVERLOADED: ErrorDetail = ErrorDetail::Plain(0x1001);

impl Statement {
    /// A request that runs it with these values.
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

    /// A batch that runs it once with each of these values.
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

/// Lets so many requests begin: for [`Connection::drive`].
pub fn up_to(mut count: usize) -> impl FnMut(Instant) -> bool {
    move |_| {
        let has_more = count > 0;
        count = count.saturating_sub(1);
        has_more
    }
}

/// Lets requests begin for so long from now: for [`Connection::drive`].
pub fn until(time: Duration) -> impl FnMut(Instant) -> bool {
    let ends = Instant::now() + time;
    move |now| now < ends
}

/// A value as it is sent.
pub fn value(bytes: &[u8]) -> WireValue {
    WireValue::Bytes(Bytes::copy_from_slice(bytes))
}

/// A `bigint` as it is sent.
pub fn number(number: u64) -> WireValue {
    value(&number.to_be_bytes())
}

/// One microsecond to ten minutes, three digits.
fn histogram() -> anyhow::Result<Histogram<u64>> {
    Ok(Histogram::new_with_bounds(1, 600_000_000, 3)?)
}

/// Whether a response refuses a request as too much. Other errors are errors.
fn is_refusal(header: &Header, body: Bytes) -> anyhow::Result<bool> {
    if header.opcode()? != Opcode::Error {
        return Ok(false);
    }
    match decode_response(VERSION, header, body)?.response {
        Response::Error(error) if error.detail == OVERLOADED => Ok(true),
        other => bail!("{other:?}"),
    }
}

fn encode(stream: i16, request: Request, out: &mut BytesMut) -> anyhow::Result<()> {
    let frame = RequestFrame {
        tracing: false,
        custom_payload: BTreeMap::new(),
        request,
    };
    Ok(encode_request(VERSION, stream, &frame, None, out)?)
}

/// Reads once, and tells each response that is there in whole.
fn receive(
    stream: &mut TcpStream,
    received: &mut BytesMut,
    mut tell: impl FnMut(&Header, Bytes) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut chunk = [0; 1 << 14];
    let bytes = stream.read(&mut chunk)?;
    ensure!(bytes > 0, "the server closed the connection");
    received.extend_from_slice(chunk.get(..bytes).unwrap_or_default());
    while let Some((header, body)) = split_envelope(received, BODY_BYTES_MAX)? {
        tell(&header, body)?;
    }
    Ok(())
}
