//! An S3 bucket in memory, on the loopback interface. It counts requests, and can delay or refuse them. It checks no
//! signatures, and can have a slow link.

use anyhow::Context;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::NamedTempFile;

/// Returns the error code with which a request is refused. The status is 400.
pub type Refusal = Box<dyn FnMut(&Request) -> Option<&'static str> + Send>;

/// The server, which runs until the process ends.
pub struct Bucket {
    address: SocketAddr,
    credentials: NamedTempFile,
    state: Arc<Mutex<State>>,
}

/// The contents, behavior and counters of a bucket.
#[derive(Default)]
pub struct State {
    /// The objects, by key.
    pub objects: BTreeMap<String, Arc<[u8]>>,
    /// The time that each request waits.
    pub delay: Duration,
    /// The check of each request.
    pub refusal: Option<Refusal>,
    /// The method and key of each request.
    pub requests: Vec<String>,
    /// The largest number of requests that have waited at once.
    pub in_flight_max: usize,
    /// The length of the longest series of requests of which each was sent after the previous one was answered.
    pub round_trips: usize,
    /// The number of requests that are waiting.
    pub in_flight: usize,
    /// The rate of the link that the bodies of all requests and responses share, if it is limited.
    pub bytes_per_second: Option<u32>,
    /// The time at which the link has carried all the bytes that are waiting for it.
    link_free_at: Option<Instant>,
}

/// The bytes that a connection sends before the next one has its turn on the link.
const PIECE_BYTES: usize = 16 << 10;

/// An HTTP request.
pub struct Request {
    /// The method.
    pub method: String,
    /// The object's key, or the query of a listing.
    pub key: String,
    /// The headers, with names in lower case.
    pub headers: BTreeMap<String, String>,
    body: Arc<[u8]>,
}

/// Writes a credentials file with a session token.
pub fn write_credentials(path: &Path, token: &str) -> std::io::Result<()> {
    std::fs::write(
        path,
        format!("aws_access_key_id=a\naws_secret_access_key=b\naws_session_token={token}\n"),
    )
}

impl Bucket {
    /// Starts an empty bucket. Its credentials file has the session token `first`.
    pub fn start() -> anyhow::Result<Self> {
        let listener = listen()?;
        let bucket = Self {
            address: listener.local_addr()?,
            credentials: NamedTempFile::new()?,
            state: Arc::default(),
        };
        write_credentials(bucket.credentials(), "first")?;
        let state = bucket.state.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = state.clone();
                thread::spawn(move || serve(&stream, &state));
            }
        });
        Ok(bucket)
    }

    /// Returns the keys of a repository in this bucket, for an inline TOML table.
    pub fn keys(&self) -> String {
        format!(
            "url = 's3://b', endpoint = 'http://{}', credentials = 'file', credentials_file = '{}'",
            self.address,
            self.credentials().display()
        )
    }

    /// Returns the path of the credentials file.
    pub fn credentials(&self) -> &Path {
        self.credentials.path()
    }

    /// Locks the state.
    pub fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

/// A verification opens hundreds of connections at once. With the backlog of [`TcpListener::bind`], some would wait a
/// second for their retransmission.
fn listen() -> std::io::Result<TcpListener> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let _guard = runtime.enter();
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, 1], 0).into())?;
    let listener = socket.listen(1_024)?.into_std()?;
    listener.set_nonblocking(false)?;
    Ok(listener)
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until the link has carried a piece of a body.
fn cross_link(state: &Mutex<State>, bytes: usize) {
    let mut state = lock(state);
    let Some(rate) = state.bytes_per_second else {
        return;
    };
    let now = Instant::now();
    let start = state.link_free_at.map_or(now, |free_at| free_at.max(now));
    let end = start + Duration::from_secs(bytes as u64) / rate;
    state.link_free_at = Some(end);
    drop(state);
    thread::sleep(end - now);
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    let mut input = BufReader::new(stream);
    loop {
        let request = read_request(&mut input, state)?;
        let (delay, round_trip) = lock(state).admit(&request);
        thread::sleep(delay);
        let (mut status, body) = lock(state).answer(&request, round_trip)?;
        let mut body = &*body;
        let mut headers =
            "ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n".to_owned();
        // Nodes ask for no other range than the first byte.
        if status == 200 && request.headers.contains_key("range") {
            write!(headers, "Content-Range: bytes 0-0/{}\r\n", body.len())?;
            (status, body) = body.get(..1).map_or((416, body), |first| (206, first));
        }
        let head = format!(
            "HTTP/1.1 {status} X\r\n{headers}Content-Length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(head.as_bytes())?;
        if request.method != "HEAD" {
            for piece in body.chunks(PIECE_BYTES) {
                cross_link(state, piece.len());
                stream.write_all(piece)?;
            }
        }
    }
}

fn read_request(
    input: &mut BufReader<&TcpStream>,
    state: &Mutex<State>,
) -> anyhow::Result<Request> {
    let mut lines = input.by_ref().lines();
    let first = lines.next().context("the connection is closed")??;
    let (method, target) = first.split_once(" /b").context("unknown bucket")?;
    let headers: BTreeMap<_, _> = lines
        .map_while(|line| {
            line.ok()?
                .split_once(": ")
                .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        })
        .collect();
    let mut body = vec![
        0;
        headers
            .get("content-length")
            .map_or(Ok(0), |length| length.parse())?
    ];
    for piece in body.chunks_mut(PIECE_BYTES) {
        input.read_exact(piece)?;
        cross_link(state, piece.len());
    }
    Ok(Request {
        method: method.to_owned(),
        key: target
            .trim_start_matches('/')
            .trim_end_matches(" HTTP/1.1")
            .replace("%2F", "/"),
        headers,
        body: body.into(),
    })
}

impl State {
    /// Returns the delay of a request, and the number of its round trip.
    fn admit(&mut self, request: &Request) -> (Duration, usize) {
        self.requests
            .push(format!("{} {}", request.method, request.key));
        self.in_flight += 1;
        self.in_flight_max = self.in_flight_max.max(self.in_flight);
        (self.delay, self.round_trips + 1)
    }

    fn answer(&mut self, request: &Request, round_trip: usize) -> anyhow::Result<(u16, Arc<[u8]>)> {
        self.round_trips = self.round_trips.max(round_trip);
        self.in_flight -= 1;
        let error = |status, code| {
            (
                status,
                format!("<Error><Code>{code}</Code></Error>")
                    .into_bytes()
                    .into(),
            )
        };
        if let Some(code) = self.refusal.as_mut().and_then(|refusal| refusal(request)) {
            return Ok(error(400, code));
        }
        if let Some((_, prefix)) = request.key.split_once("prefix=") {
            let mut listing = "<ListBucketResult>".to_owned();
            for (key, object) in self
                .objects
                .iter()
                .filter(|(key, _)| key.starts_with(prefix))
            {
                write!(
                    listing,
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                    object.len()
                )?;
            }
            return Ok((200, (listing + "</ListBucketResult>").into_bytes().into()));
        }
        Ok(
            match (request.method.as_str(), self.objects.get(&request.key)) {
                ("PUT", Some(_)) if request.headers.contains_key("if-none-match") => {
                    error(412, "PreconditionFailed")
                }
                ("PUT", _) => {
                    self.objects
                        .insert(request.key.clone(), request.body.clone());
                    (200, Arc::default())
                }
                ("DELETE", _) => {
                    self.objects.remove(&request.key);
                    (204, Arc::default())
                }
                (_, Some(object)) => (200, object.clone()),
                (_, None) => error(404, "NoSuchKey"),
            },
        )
    }
}
