//! Counts the bytes and the connections between two nodes.

use super::*;
use crate::data::{Completion, IDLE_INTERVAL, Pool};
use crate::{Compression, Forward, ForwardStep, TransportOptions, WriteMode};
use bytes::BufMut;
use prost::encoding::encode_varint;
use std::iter::repeat_n;
use std::ops::Range;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// Puts a proxy in front of a server. Returns its destination, and the number of bytes that it has passed on.
async fn counted(to: &Destination) -> (Destination, Arc<AtomicUsize>) {
    async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, total: Arc<AtomicUsize>) {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
            total.fetch_add(bytes, Ordering::Relaxed);
            drop(to.write_all(&buffer[..bytes]).await);
        }
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (mut proxy, port) = (to.clone(), to.address.port);
    proxy.address.port = listener.local_addr().unwrap().port();
    let total = Arc::new(AtomicUsize::new(0));
    let result = (proxy, total.clone());
    tokio::spawn(async move {
        loop {
            let caller = listener.accept().await.unwrap().0.into_split();
            let server = TcpStream::connect(("127.0.0.1", port))
                .await
                .unwrap()
                .into_split();
            tokio::spawn(pass(caller.0, server.1, total.clone()));
            tokio::spawn(pass(server.0, caller.1, total.clone()));
        }
    });
    result
}

fn client(compression: Compression) -> Peers {
    Peers::with_options(
        config(None),
        TransportOptions {
            compression,
            ..TransportOptions::default()
        },
    )
}

#[tokio::test(start_paused = true)]
async fn writes_hints_and_replies_are_compressed_as_configured() {
    const BYTES: usize = 200_000;
    let _clock = hold_clock();
    let (to, total) = counted(&start().await.1).await;
    for (compression, is_expected) in [
        (Compression::Off, false),
        (Compression::Outside("dc1".to_owned()), false),
        (Compression::Outside("dc2".to_owned()), true),
        (Compression::All, true),
    ] {
        let peers = client(compression.clone());
        let check = |what: &str| {
            let bytes = total.swap(0, Ordering::Relaxed);
            let expected = if is_expected {
                1..BYTES / 20
            } else {
                BYTES..2 * BYTES
            };
            assert!(
                expected.contains(&bytes),
                "{compression:?}, {what}: {bytes}"
            );
        };
        for mode in [WriteMode::Plain, WriteMode::Late(1, Epoch(1))] {
            let call = peers.call(&to, HEADER, TIMEOUT, mode.request(vec![7; BYTES].into()));
            assert_eq!(call.await.unwrap().reply, PeerReply::Done);
            check("write");
        }
        // Without a host id, the read uses a gRPC stream.
        for host in [to.host, None] {
            let to = Destination { host, ..to.clone() };
            assert!(read(&peers, &to, BYTES).await == Ok(data(BYTES)));
            check("read");
        }
    }
}

/// Returns an encoded `INSERT` of one value, as in `docs/formats/mutation.md`.
fn mutation(key: u64, timestamp: WriteTimestamp, value: &[u8]) -> Bytes {
    let mut fragment = vec![1_u8, 1];
    fragment.put_i64(timestamp.micros());
    fragment.put_slice(&[3, 0]);
    encode_varint(value.len() as u64, &mut fragment);
    fragment.put_slice(value);
    let mut mutation = [vec![1], noise(0, 16), vec![9, 8]].concat();
    mutation.put_u64(key);
    mutation.put_slice(&[1, 2, 0x40, 0x38]);
    encode_varint(fragment.len() as u64, &mut mutation);
    [mutation, fragment].concat().into()
}

/// Each message is sent alone, and the recipients vary as they do in a large datacenter.
#[tokio::test(start_paused = true)]
async fn incompressible_write_to_three_replicas_costs_under_a_fifth_more_than_its_size() {
    const WRITES: u64 = 500;
    const VALUE_BYTES: usize = 200;
    let _clock = hold_clock();
    let (to, total) = counted(&start().await.1).await;
    let links = [(); 3].map(|()| client(Compression::All));
    let random_host = |seed| HostId(Uuid::from_slice(&noise(seed, 16)).unwrap());
    for ticket in 0..WRITES {
        let clock = WriteTimestamp::saturating((1 << 50) + ticket as i64 * 1_234);
        let recipients = vec![random_host(1 + ticket % 5), random_host(6 + ticket % 7)];
        let distribute = ForwardStep::Distribute(WriteMode::Plain, recipients);
        let mutation = mutation(ticket, clock, &noise(ticket, VALUE_BYTES));
        let mut request = Forward::request(ticket, distribute, mutation);
        for link in links.iter().cycle().skip(ticket as usize).take(3) {
            let call = link.call(&to, MessageHeader { clock, ..HEADER }, TIMEOUT, request);
            assert_eq!(call.await.unwrap().reply, PeerReply::Done);
            request = Forward::request(ticket, ForwardStep::Claim(WriteMode::Plain), Bytes::new());
        }
    }
    let bytes = total.load(Ordering::Relaxed) / WRITES as usize;
    assert!(
        (VALUE_BYTES..VALUE_BYTES * 6 / 5).contains(&bytes),
        "{bytes}"
    );
}

/// **ND2**.
#[tokio::test(start_paused = true)]
async fn many_connections_share_the_queue_of_a_peer_without_shrinking_it() {
    const WRITE_BYTES: usize = 1_000;
    let _clock = hold_clock();
    let (_, to, ..) = start_until(&reserve_port(), [None, None], 100, std::future::pending()).await;
    let config = PeersConfig {
        queue_bytes_max: 128 * WRITE_BYTES,
        ..config(None)
    };
    let options = TransportOptions {
        workers: 16,
        ..TransportOptions::default()
    };
    let pool = Pool::new(config, options, Arc::default());
    // Queues writes without yielding, and returns how many succeed.
    let burst = async |threads: Range<usize>, writes: usize| {
        let threads = threads.flat_map(|thread| repeat_n(thread, writes));
        let calls = threads.map(|thread| write(&pool, &to, thread, false, WRITE_BYTES));
        let outcomes = join_all(calls).await;
        let mut errors = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
        assert!(errors.all(|error| *error == CallError::Overloaded));
        outcomes.iter().flatten().count()
    };
    assert_eq!(burst(0..1, 100).await, 32);
    burst(0..16, 1).await;
    while pool.is_connecting() {
        tokio::task::yield_now().await;
    }
    assert_eq!(pool.traffic().len(), 16);
    assert_eq!(burst(5..6, 100).await, 32);
    for _ in 0..2 {
        // Four connections fill the queue, and each of the others still takes one write.
        assert_eq!(burst(0..16, 100).await, 128 + 12);
    }
}

#[tokio::test(start_paused = true)]
async fn abandoned_call_does_not_keep_a_large_write_out_of_the_queue() {
    const QUEUE_BYTES: usize = 4_000;
    let _clock = hold_clock();
    let (_, to, ..) = start_until(&reserve_port(), [None, None], 100, std::future::pending()).await;
    let config = PeersConfig {
        queue_bytes_max: QUEUE_BYTES,
        ..config(None)
    };
    let pool = Pool::new(config, TransportOptions::default(), Arc::default());
    let wanted = write(&pool, &to, 0, false, 10);
    let large = write(&pool, &to, 0, false, QUEUE_BYTES);
    assert_eq!(large.await, Err(CallError::Overloaded));
    assert_eq!(wanted.await, Ok(PeerReply::Done));

    drop(write(&pool, &to, 0, false, 10));
    let large = write(&pool, &to, 0, false, QUEUE_BYTES);
    assert_eq!(large.await, Ok(PeerReply::Done));
}

/// Queues a write on the connection of a thread.
fn write(
    pool: &Pool,
    to: &Destination,
    thread: usize,
    is_bulk: bool,
    bytes: usize,
) -> impl Future<Output = Result<PeerReply, CallError>> + use<> {
    let (sender, answered) = oneshot::channel();
    let request = PeerRequest::Mutate(vec![0; bytes].into());
    let connection = pool.choose(host(1), to, thread, is_bulk);
    connection.call(HEADER, TIMEOUT, request, Completion::Channel(sender));
    async move { answered.await.unwrap().map(|answered| answered.reply) }
}

/// The server has room for two optional connections.
#[tokio::test(start_paused = true)]
async fn refused_optional_connections_fail_no_call_and_unused_ones_close() {
    let _clock = hold_clock();
    for is_bulk in [false, true] {
        let (_, to, _) = start().await;
        let options = TransportOptions {
            workers: 32,
            ..TransportOptions::default()
        };
        let pool = Pool::new(config(None), options, Arc::default());
        let call = async |thread: usize| {
            assert_eq!(
                write(&pool, &to, thread, is_bulk, 0).await,
                Ok(PeerReply::Done)
            );
        };
        for thread in 0..32 {
            call(thread).await;
            while pool.is_connecting() {
                tokio::task::yield_now().await;
            }
        }
        for thread in 0..32 {
            call(thread).await;
        }
        let open = pool.traffic();
        assert!(
            open.len() == 3 && open.iter().all(|(_, one)| one.sent_count > 0),
            "{open:?}"
        );
        let other = client(Compression::Off);
        assert_eq!(read(&other, &to, 1).await, Ok(data(1)));
        for _ in 0..4 {
            advance(IDLE_INTERVAL).await;
            assert_eq!(read(&other, &to, 1).await, Ok(data(1)));
        }
        assert_eq!(pool.traffic().len(), 1);
        call(1).await;
    }
}
