//! Tests the handshake deadline, the idle timeout, load shedding and the connection limit without authentication.

use super::*;
use crate::NativeConfig;
use quorate_cluster::Metadata;
use quorate_feed::FeedError;
use quorate_frame::StatusChange;
use quorate_net::{ConnectionLimiter, Cores};
use quorate_query::{EncodedRows, ResultSet};
use quorate_request::{
    Batch, ChangePage, Connected, ConsumerReply, ConsumerRequest, Execute, Failure, Load, Loaded,
    Login, Memory, Options, Outcome, PreparedStatement, Statement, Subscription,
};
use quorate_types::{Epoch, HostId};
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use tokio::io::DuplexStream;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use uuid::Uuid;

/// Frames of protocol version 4.
const STARTUP: &[u8] =
    b"\x04\x00\x00\x00\x01\x00\x00\x00\x16\x00\x01\x00\x0bCQL_VERSION\x00\x053.0.0";
const OPTIONS: &[u8] = &[4, 0, 0, 0, 5, 0, 0, 0, 0];

/// Opcodes of responses.
const ERROR: u8 = 0;
const READY: u8 = 2;
const SUPPORTED: u8 = 6;
const EVENT: u8 = 12;

/// A node without authentication whose queries never complete, except `USE` and `SELECT`.
#[derive(Clone, Default)]
struct FakeNode {
    refusals: Arc<AtomicU64>,
}

fn unsupported<T: Send>() -> impl Future<Output = Result<T, RequestError>> + Send {
    std::future::ready(Err(RequestError::Server("not supported".to_owned())))
}

fn error_with_keyspace<T: Send>(options: Options) -> std::future::Ready<Result<T, RequestError>> {
    let message = format!("no table in {}", options.keyspace.unwrap_or_default());
    std::future::ready(Err(RequestError::Invalid(message)))
}

/// Returns a result that exceeds the connection's share, with the keyspace as a warning.
fn large_result(options: Options) -> quorate_request::Response {
    let share = options.share.unwrap();
    let rows = ResultSet {
        columns: Vec::new().into(),
        encoded_rows: EncodedRows::default(),
        rows: Vec::new(),
        paging_state: None,
        warnings: Vec::new(),
    };
    let mut response = quorate_request::Response::from(Outcome::Rows(rows));
    response.held = share.hold(share.bytes_max() + 1).unwrap();
    response.warnings = vec![format!("read in {}", options.keyspace.unwrap())];
    response
}

impl Frontend for FakeNode {
    async fn execute_reported(&self, query: Execute) -> Result<quorate_request::Response, Failure> {
        if let Statement::Text(text) = query.statement {
            if let Some(keyspace) = text.strip_prefix("USE ") {
                return Ok(Outcome::SetKeyspace(keyspace.to_owned()).into());
            }
            if text == "SELECT" {
                return Ok(large_result(query.options));
            }
        }
        std::future::pending().await
    }

    async fn prepare(
        &self,
        _: String,
        options: Options,
    ) -> Result<PreparedStatement, RequestError> {
        error_with_keyspace(options).await
    }

    async fn batch_reported(&self, batch: Batch) -> Result<quorate_request::Response, Failure> {
        let result = error_with_keyspace(batch.options).await;
        result.map_err(Failure::from)
    }

    async fn load_rows(&self, _: Load) -> Result<Loaded, Failure> {
        Ok(unsupported().await?)
    }

    async fn next_changes(&self, _: &mut Subscription) -> Result<ChangePage, FeedError> {
        Ok(unsupported().await?)
    }

    async fn consumers(&self, _: ConsumerRequest) -> Result<ConsumerReply, FeedError> {
        Ok(unsupported().await?)
    }

    fn waits_for(&self) -> Option<Arc<String>> {
        None
    }

    fn requires_authentication(&self) -> bool {
        false
    }

    async fn authenticate(&self, _: String, _: String, _: IpAddr) -> Result<Login, RequestError> {
        unsupported().await
    }

    fn count_refusal(&self, refusal: quorate_request::Refusal<'_>) {
        self.refusals.fetch_add(refusal.count, Relaxed);
    }

    fn track_connection(&self, _: Weak<dyn Connected>) {}

    fn metadata(&self) -> Arc<Metadata> {
        Arc::new(Metadata::empty("test"))
    }

    fn is_up(&self, _: HostId) -> bool {
        true
    }

    fn is_ready(&self, _: HostId) -> bool {
        true
    }

    fn host_id(&self) -> HostId {
        HostId(Uuid::nil())
    }

    fn changed(&self, _: u64) -> impl Future<Output = u64> + Send {
        std::future::pending()
    }
}

/// Serves in-memory connections, of which one at a time may be ready.
struct Server {
    shared: Arc<Shared<FakeNode>>,
    limiter: ConnectionLimiter,
    /// Dropping this would stop the connections.
    _stop: watch::Sender<bool>,
}

impl Server {
    fn new(idle_timeout: Option<Duration>) -> Self {
        let (stop, stops) = watch::channel(false);
        Self {
            shared: Arc::new(Shared {
                frontend: FakeNode::default(),
                config: NativeConfig {
                    idle_timeout,
                    ..NativeConfig::default()
                },
                events: broadcast::channel(1).0,
                memory: Memory::new(64 << 20),
                stops,
            }),
            limiter: ConnectionLimiter::new("test", 1, Cores::here()),
            _stop: stop,
        }
    }

    async fn accept(&self) -> (Session, ConnectionPermit) {
        // The socket is only needed to obtain a connection slot.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let _socket = TcpStream::connect(address).await.unwrap();
        let (_, peer, permit) = self.limiter.accept(&listener).await;
        (Session::new(peer, None, false), permit)
    }

    async fn connect(&self) -> DuplexStream {
        self.connect_as(None).await
    }

    async fn connect_as(&self, login: Option<Login>) -> DuplexStream {
        let (session, permit) = self.accept().await;
        if let Some(login) = login {
            session.log_in(login);
        }
        let (client, server) = tokio::io::duplex(4_096);
        let shared = Arc::clone(&self.shared);
        tokio::spawn(async move {
            let (reader, writer) = tokio::io::split(server);
            Box::pin(run(reader, writer, session, permit, &shared)).await
        });
        client
    }
}

/// Sends a frame and returns the opcode of the response.
async fn request(client: &mut DuplexStream, frame: &[u8]) -> u8 {
    client.write_all(frame).await.unwrap();
    response(client).await
}

/// Reads a frame and returns its opcode.
async fn response(client: &mut DuplexStream) -> u8 {
    opcode_and_body(client).await.0
}

async fn opcode_and_body(client: &mut DuplexStream) -> (u8, Vec<u8>) {
    let mut header = [0_u8; 9];
    client.read_exact(&mut header).await.unwrap();
    let [_, _, _, _, opcode, length @ ..] = header;
    let mut body = vec![0_u8; u32::from_be_bytes(length) as usize];
    client.read_exact(&mut body).await.unwrap();
    (opcode, body)
}

/// Sends nothing for `duration` of virtual time. Returns whether the server closed the connection.
async fn is_closed_within(client: &mut DuplexStream, duration: Duration) -> bool {
    tokio::time::pause();
    let mut rest = Vec::new();
    let closed = tokio::time::timeout(duration, client.read_to_end(&mut rest)).await;
    tokio::time::resume();
    closed.is_ok()
}

#[tokio::test]
async fn idle_connection_stays_open_after_startup() {
    let server = Server::new(None);
    let mut client = server.connect().await;
    assert_eq!(request(&mut client, STARTUP).await, READY);
    assert!(!is_closed_within(&mut client, Duration::from_hours(48)).await);
    assert_eq!(request(&mut client, OPTIONS).await, SUPPORTED);
}

#[tokio::test]
async fn trial_of_an_unknown_version_is_not_counted_as_an_error() {
    let server = Server::new(None);
    let mut client = server.connect().await;
    let trial = [66, 0, 0, 0, 5, 0, 0, 0, 0];
    assert_eq!(request(&mut client, &trial).await, ERROR);
    assert_eq!(server.shared.frontend.refusals.load(Relaxed), 0);
}

#[tokio::test]
async fn configured_idle_timeout_starts_at_startup() {
    let server = Server::new(Some(Duration::from_hours(3)));
    let mut client = server.connect().await;
    assert_eq!(request(&mut client, STARTUP).await, READY);
    assert!(!is_closed_within(&mut client, Duration::from_hours(2)).await);
    assert!(is_closed_within(&mut client, Duration::from_hours(2)).await);
}

/// **NC4**.
#[tokio::test]
async fn connection_without_startup_is_closed_at_the_handshake_deadline() {
    let server = Server::new(None);
    let mut client = server.connect().await;
    assert_eq!(request(&mut client, OPTIONS).await, SUPPORTED);
    assert!(is_closed_within(&mut client, LOGIN_TIMEOUT + GRACE).await);
}

#[tokio::test]
async fn event_closes_the_connection_of_a_dropped_role() {
    const REGISTER: &[u8] = b"\x04\x00\x00\x00\x0b\x00\x00\x00\x11\x00\x01\x00\x0dSTATUS_CHANGE";
    let dropped = Login {
        role: "dropped".into(),
        created: Epoch(1),
        credential: None,
    };
    for (login, expected) in [(None, Some(EVENT)), (Some(dropped), None)] {
        let server = Server::new(None);
        let mut client = server.connect_as(login).await;
        assert_eq!(request(&mut client, STARTUP).await, READY);
        assert_eq!(request(&mut client, REGISTER).await, READY);
        let event = Event::Status {
            change: StatusChange::Up,
            address: ([127, 0, 0, 1], 9042).into(),
        };
        server.shared.events.send(event).unwrap();
        tokio::time::pause();
        let mut header = [0_u8; 5];
        let read = client.read_exact(&mut header).await;
        tokio::time::resume();
        assert_eq!(read.ok().map(|_| header[4]), expected);
    }
}

#[tokio::test]
async fn idle_connection_counts_against_the_connection_limit() {
    let server = Server::new(None);
    let mut idle = server.connect().await;
    assert_eq!(request(&mut idle, STARTUP).await, READY);
    assert!(!is_closed_within(&mut idle, Duration::from_hours(1)).await);
    let mut refused = server.connect().await;
    assert_eq!(request(&mut refused, STARTUP).await, READY);
    assert_eq!(response(&mut refused).await, ERROR);
    assert!(is_closed_within(&mut refused, GRACE).await);
    assert_eq!(request(&mut idle, OPTIONS).await, SUPPORTED);
}

#[tokio::test]
async fn throw_on_overload_rejects_requests_only_when_a_burst_has_lasted() {
    const THROWING: &[u8] = b"\x04\x00\x00\x00\x01\x00\x00\x00\x2c\x00\x02\
        \x00\x0bCQL_VERSION\x00\x053.0.0\x00\x11THROW_ON_OVERLOAD\x00\x011";
    const QUERY: &[u8] = b"\x04\x00\x00\x01\x07\x00\x00\x00\x08\x00\x00\x00\x01x\x00\x01\x00";
    let server = Server::new(None);
    let mut client = server.connect().await;
    assert_eq!(request(&mut client, THROWING).await, READY);
    tokio::time::pause();
    client
        .write_all(&QUERY.repeat(IN_FLIGHT_MAX))
        .await
        .unwrap();
    // An admitted query has no response, so the first one belongs to OPTIONS.
    let probe = [QUERY, OPTIONS].concat();
    for _ in 0..30 {
        assert_eq!(request(&mut client, &probe).await, SUPPORTED);
        tokio::time::advance(Duration::from_millis(100)).await;
    }
    assert_eq!(request(&mut client, &probe).await, ERROR);
    assert_eq!(response(&mut client).await, SUPPORTED);
    // The connection has finished the turn of the refusal when it answers a later request.
    assert_eq!(request(&mut client, OPTIONS).await, SUPPORTED);
    assert_eq!(server.shared.frontend.refusals.load(Relaxed), 1);
}

/// **NC3**.
#[tokio::test]
async fn a_throttled_connection_does_not_read_ahead_of_its_requests() {
    let mut server = Server::new(None);
    Arc::get_mut(&mut server.shared).unwrap().memory = Memory::new(8 << 10);
    let prepare = [&b"\x04\0\0\x01\x09\0\0\x02\x04\0\0\x02\0"[..], &[b'x'; 512]].concat();
    let requests = [STARTUP, &prepare.repeat(20_000)].concat();
    // The connection ends when this buffer is full, after about 150 responses.
    let (mut unread, mut responses) = (&requests[..], [0; 4_096]);
    let mut written = io::Cursor::new(&mut responses[..]);
    let (session, permit) = server.accept().await;
    Box::pin(run(
        &mut unread,
        &mut written,
        session,
        permit,
        &server.shared,
    ))
    .await
    .unwrap();
    assert_eq!(written.position(), 4_096);
    let read = requests.len() - unread.len();
    assert!(read < 300_000, "{read} bytes were read");
}

/// **NC1**. A statement is decoded only when it starts.
#[tokio::test]
async fn malformed_statement_gets_an_error_and_leaves_the_connection_open() {
    const CUT: &[u8] = b"\x04\x00\x00\x01\x07\x00\x00\x00\x05\x00\x00\x00\x09x";
    const SHORT_ID: &[u8] = b"\x04\x00\x00\x01\x0a\x00\x00\x00\x06\x00\x01x\x00\x01\x00";
    const SHORT_KEY: &[u8] = b"\x04\x04\x00\x01\x07\x00\x00\x00\x22\
        \x00\x01\x00\x11quorate-operation\x00\x00\x00\x01k\x00\x00\x00\x01x\x00\x01\x00";
    let server = Server::new(None);
    let mut client = server.connect().await;
    assert_eq!(request(&mut client, STARTUP).await, READY);
    for frame in [CUT, SHORT_ID, SHORT_KEY] {
        assert_eq!(request(&mut client, frame).await, ERROR);
        assert_eq!(request(&mut client, OPTIONS).await, SUPPORTED);
    }
}

#[tokio::test]
async fn response_overtakes_an_earlier_request_and_has_its_own_stream_id() {
    let server = Server::new(None);
    let mut client = server.connect().await;
    assert_eq!(request(&mut client, STARTUP).await, READY);
    let query = b"\x04\x00\x00\x01\x07\x00\x00\x00\x08\x00\x00\x00\x01x\x00\x01\x00";
    client.write_all(query).await.unwrap();
    let options = [4, 0, 1, 2, 5, 0, 0, 0, 0];
    client.write_all(&options).await.unwrap();
    let mut header = [0_u8; 5];
    client.read_exact(&mut header).await.unwrap();
    assert_eq!(header, [0x84, 0, 1, 2, SUPPORTED], "NC2");
}

const USE_B: &[u8] = b"\x04\0\0\x01\x07\0\0\0\x0c\0\0\0\x05USE b\0\x01\0";

/// Sends frames at once in the keyspace `a`, and returns the bodies of their responses.
async fn responses_to_burst(frames: &[&[u8]]) -> String {
    const USE_A: &[u8] = b"\x04\0\0\x01\x07\0\0\0\x0c\0\0\0\x05USE a\0\x01\0";
    let server = Server::new(None);
    let mut client = server.connect().await;
    assert_eq!(request(&mut client, STARTUP).await, READY);
    assert_ne!(request(&mut client, USE_A).await, ERROR);
    client.write_all(&frames.concat()).await.unwrap();
    let mut bodies = Vec::new();
    for _ in frames {
        bodies.extend(opcode_and_body(&mut client).await.1);
    }
    String::from_utf8_lossy(&bodies).into_owned()
}

#[tokio::test]
async fn postponed_read_keeps_its_keyspace() {
    const SELECT: &[u8] = b"\x04\0\0\x02\x07\0\0\0\x0d\0\0\0\x06SELECT\0\x01\0";
    // The result does not fit beside the unsent response to OPTIONS.
    let bodies = responses_to_burst(&[OPTIONS, SELECT, USE_B]).await;
    assert!(bodies.ends_with('\0'), "the read is last: {bodies:?}");
    assert!(bodies.contains("read in a"), "{bodies:?}");
}

#[tokio::test]
async fn prepare_and_batch_see_a_preceding_use_of_their_burst() {
    const PREPARE: &[u8] = b"\x04\0\0\x02\x09\0\0\0\x05\0\0\0\x01x";
    const BATCH: &[u8] = b"\x04\0\0\x02\x0d\0\0\0\x06\0\0\0\0\x01\0";
    for frame in [PREPARE, BATCH] {
        let bodies = responses_to_burst(&[USE_B, frame]).await;
        assert!(bodies.contains("no table in b"), "{bodies:?}");
        let bodies = responses_to_burst(&[frame, USE_B]).await;
        assert!(bodies.contains("no table in a"), "{bodies:?}");
    }
}
