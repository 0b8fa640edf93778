//! Counts the bytes and the connections between two nodes.

use super::*;
use crate::data::{IDLE_INTERVAL, Pool};
use crate::{Compression, Forward, ForwardStep, TransportOptions, WriteMode};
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

#[tokio::test(start_paused = true)]
async fn incompressible_write_to_three_replicas_costs_under_a_fifth_more_than_its_size() {
    let _clock = hold_clock();
    let (to, total) = counted(&start().await.1).await;
    let links = [(); 3].map(|()| client(Compression::All));
    for ticket in 0..100 {
        let clock = WriteTimestamp::saturating(ticket as i64 * 1_234_567);
        let distribute = ForwardStep::Distribute(WriteMode::Plain, vec![host(3), host(4)]);
        let mut request = Forward::request(ticket, distribute, noise(ticket, 1_000).into());
        for link in links.iter().cycle().skip(ticket as usize).take(3) {
            let call = link.call(&to, MessageHeader { clock, ..HEADER }, TIMEOUT, request);
            assert_eq!(call.await.unwrap().reply, PeerReply::Done);
            request = Forward::request(ticket, ForwardStep::Claim(WriteMode::Plain), Bytes::new());
        }
    }
    let bytes = total.load(Ordering::Relaxed);
    assert!((100_000..120_000).contains(&bytes), "{bytes}");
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
            let (sender, answered) = oneshot::channel();
            let (connection, bytes_max) = pool.choose(host(1), &to, thread, is_bulk);
            let reply = crate::data::Completion::Channel(sender);
            connection.call(
                (10, bytes_max),
                HEADER,
                TIMEOUT,
                PeerRequest::Mutate(Bytes::new()),
                reply,
            );
            assert_eq!(answered.await.unwrap().unwrap().reply, PeerReply::Done);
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
