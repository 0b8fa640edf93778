//! Tests authentication, large messages, timeouts and shutdown over loopback connections.

mod links;

use crate::{
    AdmissionError, Answered, CallError, Certificate, Destination, Handler, Introduction, Listener,
    MessageHeader, PeerReply, PeerRequest, Peers, PeersConfig, RequestOwner, Secret,
};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;
use quorate_net::Cores;
use quorate_types::{ClusterId, Endpoint, Epoch, HostId, WriteTimestamp};
use std::pin::pin;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Weak, mpsc};
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance};
use uuid::Uuid;

const TIMEOUT: Duration = Duration::from_secs(30);
const HEADER: MessageHeader = MessageHeader {
    history: 7,
    epoch: Epoch(1),
    clock: WriteTimestamp::MIN,
    service_level: None,
};

/// A mutation that never completes.
const NEVER: Bytes = Bytes::from_static(b"never");

/// Stops the paused clock from advancing while the test waits for a socket, until the result is
/// dropped. Tokio does not advance it while a blocking task runs. The limit turns a hang into a
/// timeout.
fn hold_clock() -> mpsc::Sender<()> {
    let (release, released) = mpsc::channel();
    tokio::task::spawn_blocking(move || released.recv_timeout(Duration::from_mins(2)));
    release
}

/// Binds a port without listening, so that no other test gets it after its listener has closed.
fn reserve_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    socket
}

fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

/// Node 1. Answers each read with as many bytes as the command says.
#[derive(Clone, Default)]
struct Node {
    cluster: Arc<AtomicU32>,
    handled: Arc<AtomicUsize>,
}

impl Handler for Node {
    fn admit(&self, caller: &Introduction, _: Option<&Certificate>) -> Result<(), AdmissionError> {
        if let Some(expected) = caller.host.filter(|expected| *expected != host(1)) {
            return Err(AdmissionError::OtherNode {
                me: host(1),
                expected,
            });
        }
        if !self.cluster().admits(caller.cluster) {
            return Err(AdmissionError::OtherClusterName);
        }
        Ok(())
    }

    fn cluster(&self) -> ClusterId {
        ClusterId(Uuid::from_u128(self.cluster.load(Ordering::Relaxed).into()))
    }

    async fn handle(
        &self,
        _: HostId,
        _: MessageHeader,
        _: Duration,
        request: PeerRequest,
    ) -> PeerReply {
        self.handled.fetch_add(1, Ordering::Relaxed);
        if request == PeerRequest::Mutate(NEVER) {
            return std::future::pending().await;
        }
        let PeerRequest::Read(command) = request else {
            return PeerReply::Done;
        };
        let bytes = command
            .first_chunk()
            .map_or(0, |four| u32::from_be_bytes(*four));
        PeerReply::Data(vec![7; bytes as usize].into())
    }

    fn address(&self) -> Option<&Endpoint> {
        static ADDRESS: LazyLock<Endpoint> = LazyLock::new(|| "node-1:7000".parse().unwrap());
        Some(&ADDRESS)
    }

    fn datacenter(&self) -> Option<&str> {
        Some("dc1")
    }

    fn header(&self) -> MessageHeader {
        HEADER
    }
}

/// Starts a server. Returns its handler, its destination and a client.
async fn start() -> (Node, Destination, Peers) {
    start_with([None, None]).await
}

/// Like [`start`], with the secrets of the server and of the client.
async fn start_with(secrets: [Option<&str>; 2]) -> (Node, Destination, Peers) {
    let (node, to, peers, _) =
        start_until(&reserve_port(), secrets, 10, std::future::pending()).await;
    (node, to, peers)
}

/// Like [`start_with`], but the server runs until `stop` completes. Also returns the server's task.
async fn start_until(
    port: &TcpSocket,
    secrets: [Option<&str>; 2],
    connections_max: usize,
    stop: impl Future<Output = ()> + Send + 'static,
) -> (Node, Destination, Peers, JoinHandle<()>) {
    let [ours, theirs] = secrets.map(|secret| secret.map(Secret::new));
    let listener = TcpListener::bind(port.local_addr().unwrap()).await.unwrap();
    let to = Destination {
        address: Endpoint {
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
        },
        host: Some(host(1)),
        cluster: ClusterId(Uuid::from_u128(5)),
    };
    let node = Node::default();
    let listener = Listener {
        socket: listener,
        identity: None,
        secret: ours,
        connections_max,
        cores: Cores::here(),
    };
    let serving = crate::serve(listener, node.clone(), stop);
    let serving = tokio::spawn(async move { serving.await.unwrap() });
    (node, to, Peers::new(config(theirs)), serving)
}

fn config(secret: Option<Secret>) -> PeersConfig {
    PeersConfig {
        me: host(2),
        address: Endpoint {
            host: "127.0.0.2".to_owned(),
            port: 7_000,
        },
        cluster_name: "test".to_owned(),
        connect_timeout: TIMEOUT,
        queue_count_max: 1_000,
        queue_bytes_max: 256 << 20,
        secret,
        identity: None,
    }
}

/// Returns bytes that cannot be compressed.
pub(crate) fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let hash =
        |index| ring::digest::digest(&ring::digest::SHA256, format!("{seed} {index}").as_bytes());
    (0..bytes)
        .flat_map(|index| hash(index).as_ref().to_vec())
        .take(bytes)
        .collect()
}

fn read(
    peers: &Peers,
    to: &Destination,
    bytes: usize,
) -> impl Future<Output = Result<PeerReply, CallError>> + use<> {
    let command = Bytes::copy_from_slice(&(bytes as u32).to_be_bytes());
    let asked = peers.call(to, HEADER, TIMEOUT, PeerRequest::Read(command));
    async move { asked.await.map(|Answered { reply, .. }| reply) }
}

fn data(bytes: usize) -> PeerReply {
    PeerReply::Data(vec![7; bytes].into())
}

#[tokio::test(start_paused = true)]
async fn many_large_replies_at_once_do_not_break_the_stream() {
    let _clock = hold_clock();
    let (_, to, peers) = start().await;
    let replies = join_all((0..48).map(|_| read(&peers, &to, 2 << 20))).await;
    assert!(replies.into_iter().all(|reply| reply == Ok(data(2 << 20))));
}

#[tokio::test(start_paused = true)]
async fn other_tasks_run_between_long_replies() {
    let _clock = hold_clock();
    let (_, to, peers) = start().await;
    let completed = Arc::new(AtomicUsize::new(0));
    for _ in 0..200 {
        let request = PeerRequest::Read(Bytes::copy_from_slice(&(128_u32 << 10).to_be_bytes()));
        let completed = Arc::clone(&completed);
        peers.call_then(&to, HEADER, TIMEOUT, request, None, move |outcome| {
            assert!(outcome.is_ok());
            completed.fetch_add(1, Ordering::Relaxed);
        });
    }
    let mut seen = 0;
    while seen < 200 {
        tokio::task::yield_now().await;
        let now = completed.load(Ordering::Relaxed);
        assert!(now - seen <= 2, "{} replies in one turn", now - seen);
        seen = now;
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_may_be_larger_than_any_request() {
    let _clock = hold_clock();
    let (_, to, peers) = start().await;
    let too_many = crate::limits::MESSAGE_BYTES_MAX;
    let (large, small) = tokio::join!(read(&peers, &to, too_many), read(&peers, &to, 10));
    assert!(large == Ok(data(too_many)));
    assert_eq!(small, Ok(data(10)));
}

#[tokio::test(start_paused = true)]
async fn cancelled_request_is_not_sent() {
    let _clock = hold_clock();
    let (node, to, peers) = start().await;
    drop(read(&peers, &to, 1));
    assert_eq!(read(&peers, &to, 2).await, Ok(data(2)));
    assert_eq!(node.handled.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn request_with_dropped_owner_is_not_sent() {
    let _clock = hold_clock();
    let (node, to, peers) = start().await;
    let gone: RequestOwner = Weak::<()>::new();
    let (sender, receiver) = oneshot::channel();
    let request = PeerRequest::Read(Bytes::from_static(&[0; 4]));
    peers.call_then(&to, HEADER, TIMEOUT, request, Some(gone), |outcome| {
        drop(sender.send(outcome));
    });
    assert_eq!(receiver.await, Ok(Err(CallError::TimedOut)));
    assert_eq!(read(&peers, &to, 2).await, Ok(data(2)));
    assert_eq!(node.handled.load(Ordering::Relaxed), 1);
}

/// **ND3**.
#[tokio::test(start_paused = true)]
async fn mismatched_secret_is_rejected() {
    let _clock = hold_clock();
    let (_, to, peers) = start_with([Some("open sesame"), Some("open sesame")]).await;
    assert_eq!(read(&peers, &to, 5).await, Ok(data(5)));
    for secrets in [
        [Some("open sesame"), Some("open barley")],
        [Some("open sesame"), None],
        // A client with a secret sends nothing to a server that has none.
        [None, Some("open sesame")],
    ] {
        let (node, to, peers) = start_with(secrets).await;
        let mut suspicions = peers.suspicions();
        let outcome = read(&peers, &to, 5).await;
        assert_eq!(outcome, Err(CallError::Unreachable), "{secrets:?}");
        // Unlike a lost connection, a rejection raises no suspicion.
        assert_eq!(suspicions.try_recv().ok(), None, "{secrets:?}");
        assert_eq!(node.handled.load(Ordering::Relaxed), 0, "{secrets:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn another_node_at_the_address_does_not_answer() {
    let _clock = hold_clock();
    let (node, to, peers) = start().await;
    let dead = Destination {
        host: Some(host(3)),
        ..to.clone()
    };
    assert_eq!(read(&peers, &dead, 1).await, Err(CallError::Unreachable));
    assert_eq!(node.handled.load(Ordering::Relaxed), 0);
    assert_eq!(read(&peers, &to, 1).await, Ok(data(1)));
}

#[tokio::test(start_paused = true)]
async fn connection_closes_when_node_joins_another_cluster() {
    let _clock = hold_clock();
    let (node, to, peers) = start().await;
    assert_eq!(read(&peers, &to, 1).await, Ok(data(1)));
    node.cluster.store(5, Ordering::Relaxed);
    assert_eq!(read(&peers, &to, 1).await, Ok(data(1)));
    node.cluster.store(6, Ordering::Relaxed);
    assert!(read(&peers, &to, 1).await.is_err());
    assert_eq!(node.handled.load(Ordering::Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn open_connections_do_not_delay_shutdown() {
    let _clock = hold_clock();
    let (stop, stops) = oneshot::channel::<()>();
    let stopped = async move { drop(stops.await) };
    let port = reserve_port();
    let (_, to, peers, serving) = start_until(&port, [None, None], 10, stopped).await;
    // Connects first, so that it has been accepted once the calls below are answered.
    let address = (to.address.host.as_str(), to.address.port);
    let _silent = TcpStream::connect(address).await.unwrap();
    assert_eq!(read(&peers, &to, 1).await, Ok(data(1)));
    let snapshot = peers.call(&to, HEADER, TIMEOUT, PeerRequest::MetadataSnapshot);
    assert!(snapshot.await.is_ok(), "by a stream");
    drop(stop);
    let (begun, limit) = (Instant::now(), Duration::from_secs(3));
    // Advance in steps, because the timers of the shutdown start one after another.
    for _ in 0..100 {
        advance(limit / 100).await;
    }
    serving.await.unwrap();
    assert!(
        begun.elapsed() <= limit,
        "a connection delayed the shutdown"
    );
    assert!(TcpStream::connect(address).await.is_err(), "nobody listens");
    assert!(read(&peers, &to, 1).await.is_err());
}

/// **ND1**.
#[tokio::test(start_paused = true)]
async fn call_times_out_on_busy_connection() {
    let _clock = hold_clock();
    let (_, to, peers) = start().await;
    let soon = Duration::from_millis(300);
    // This call is never answered, so it must time out.
    let mut late = pin!(peers.call(&to, HEADER, soon, PeerRequest::Mutate(NEVER)));
    let begun = Instant::now();
    let outcome = loop {
        // The connection has traffic much more often than it checks for expired calls.
        let reads = join_all((0..64).map(|_| read(&peers, &to, 10_000)));
        advance(Duration::from_millis(20)).await;
        assert!(reads.await.iter().all(Result::is_ok));
        assert!(begun.elapsed() <= 3 * soon, "the call did not time out");
        if let Some(outcome) = late.as_mut().now_or_never() {
            break outcome;
        }
    };
    assert_eq!(outcome.err(), Some(CallError::TimedOut));
    assert!(begun.elapsed() >= soon);
}

#[tokio::test(start_paused = true)]
async fn queue_of_a_stream_is_bounded_and_its_calls_time_out() {
    let (_, mut to, _) = start().await;
    // A call without a host ID uses the stream.
    to.host = None;
    for (queue_count_max, queue_bytes_max) in [(1, 1 << 20), (1_000, NEVER.len())] {
        let peers = Peers::new(PeersConfig {
            queue_count_max,
            queue_bytes_max,
            ..config(None)
        });
        let soon = Duration::from_millis(300);
        let [first, second] =
            [NEVER; 2].map(|bytes| peers.call(&to, HEADER, soon, PeerRequest::Mutate(bytes)));
        assert_eq!(second.await.err(), Some(CallError::Overloaded), "N2");
        assert_eq!(first.await.err(), Some(CallError::TimedOut), "N1");
    }
}

#[tokio::test(start_paused = true)]
async fn stream_to_a_node_with_another_name_is_closed() {
    let clock = hold_clock();
    let (node, mut to, peers) = start().await;
    // This is not a socket address, so it counts as a name. It resolves to 127.0.0.1.
    (to.host, to.address.host) = (None, "127.1".to_owned());
    let soon = Duration::from_secs(4);
    let mut call = pin!(peers.call(&to, HEADER, soon, PeerRequest::Mutate(NEVER)));
    while node.handled.load(Ordering::Relaxed) == 0 {
        assert!(call.as_mut().now_or_never().is_none());
        tokio::task::yield_now().await;
    }
    drop(clock);
    assert_eq!(call.await.err(), Some(CallError::Broken), "N3");
}
