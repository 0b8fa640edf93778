//! A TCP proxy on loopback addresses that delays the internode requests to one node.

use crate::gate::{DATA_CONNECTION, ReplyGate};
use crate::{CLIENT_PORT, HTTP_PORT, INTERNODE_PORT, NATIVE_PORT, Network};
use anyhow::Context;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout_at};

/// The difference between the last octets of a node's listen address and its advertised address.
const HIDDEN_OFFSET: u8 = 200;
/// The interval between attempts to reach a node that is not listening.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
const CHUNK_BYTES: usize = 16 << 10;
/// The number of chunks that a connection holds before it applies backpressure.
const CHUNKS_MAX: usize = 16_384;
/// The number of bytes at the start of a data connection within which the caller states its address.
const GREETING_BYTES: usize = 128;

/// The adjustable delay of a [`DelayProxy`].
#[derive(Debug, Clone, Default)]
pub struct Delay(watch::Sender<DelayRule>);

#[derive(Debug, Default)]
struct DelayRule {
    delay: Duration,
    /// The internode address of the only node whose data connections are delayed, or `None` for all connections.
    caller: Option<String>,
}

impl DelayRule {
    /// Returns the delay of a connection that began with these bytes.
    fn delay_of(&self, greeting: &[u8]) -> Duration {
        let applies = self.caller.as_ref().is_none_or(|caller| {
            let mut windows = greeting.windows(caller.len());
            greeting.first() == Some(&DATA_CONNECTION)
                && windows.any(|window| window == caller.as_bytes())
        });
        if applies { self.delay } else { Duration::ZERO }
    }
}

impl Delay {
    /// Sets the delay, also for the bytes that the proxy already holds.
    pub fn set(&self, delay: Duration) {
        self.0.send_replace(DelayRule {
            delay,
            caller: None,
        });
    }

    /// Like [`Self::set`], but delays only the reads, writes and LWT messages of the node with the internode address
    /// `caller`. This needs connections without TLS.
    pub fn set_for_caller(&self, caller: String, delay: Duration) {
        self.0.send_replace(DelayRule {
            delay,
            caller: Some(caller),
        });
    }

    /// Waits until bytes that were received at `arrived` are due.
    async fn elapse(&self, arrived: Instant, greeting: &[u8]) {
        let mut changes = self.0.subscribe();
        loop {
            let due = arrived + changes.borrow_and_update().delay_of(greeting);
            if due <= Instant::now() || timeout_at(due, changes.changed()).await.is_err() {
                return;
            }
        }
    }
}

/// A proxy that takes a node's usual address, and forwards all its ports to another address of the same network.
///
/// Only the bytes sent to the internode port are delayed. The node's replies, the connections that it opens and its
/// clients are not. While the node is stopped the proxy refuses connections, so that peers detect the exit.
#[derive(Debug)]
pub struct DelayProxy {
    advertised: IpAddr,
    hidden: IpAddr,
    delay: Delay,
    /// The thread of the proxy, and the sender whose drop stops it.
    running: Option<(JoinHandle<()>, oneshot::Sender<()>)>,
}

impl DelayProxy {
    /// Starts the proxy of a node on its own thread, without a delay.
    pub fn start(network: &Network, number: u8) -> anyhow::Result<Self> {
        Self::start_with_gate(network, number, None)
    }

    /// Like [`Self::start`], but the node's replies to other nodes also pass through `gate`, if there is one.
    pub fn start_with_gate(
        network: &Network,
        number: u8,
        gate: Option<&ReplyGate>,
    ) -> anyhow::Result<Self> {
        let hidden = number
            .checked_add(HIDDEN_OFFSET)
            .context("the node number is too large for a proxy")?;
        let hidden: IpAddr = network.host(hidden).parse()?;
        let advertised: IpAddr = network.host(number).parse()?;
        let delay = Delay::default();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        for port in [INTERNODE_PORT, CLIENT_PORT, NATIVE_PORT, HTTP_PORT] {
            let faults = if port == INTERNODE_PORT {
                Faults {
                    delay: delay.clone(),
                    gate: gate.cloned(),
                }
            } else {
                Faults::default()
            };
            runtime.spawn(forward_port(
                (advertised, port).into(),
                (hidden, port).into(),
                faults,
            ));
        }
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = std::thread::spawn(move || {
            let _ = runtime.block_on(stopped);
        });
        Ok(Self {
            advertised,
            hidden,
            delay,
            running: Some((thread, stop)),
        })
    }

    /// Returns the settings that put the node behind this proxy.
    pub fn settings(&self) -> [String; 2] {
        [
            format!("listen_address={}", self.hidden),
            format!("advertise_address={}", self.advertised),
        ]
    }

    /// Returns the handle that changes the delay.
    pub fn delay(&self) -> Delay {
        self.delay.clone()
    }
}

impl Drop for DelayProxy {
    fn drop(&mut self) {
        if let Some((thread, stop)) = self.running.take() {
            drop(stop);
            // The ports must be free before the network is released.
            let _ = thread.join();
        }
    }
}

/// The faults of one port.
#[derive(Debug, Clone, Default)]
struct Faults {
    delay: Delay,
    gate: Option<ReplyGate>,
}

/// Listens at `front` whenever the node listens at `node`.
async fn forward_port(front: SocketAddr, node: SocketAddr, faults: Faults) {
    loop {
        if let Err(error) = forward_while_up(front, node, &faults).await
            && error.kind() != io::ErrorKind::ConnectionRefused
        {
            eprintln!("the proxy at {front} failed and will listen again: {error}");
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn forward_while_up(front: SocketAddr, node: SocketAddr, faults: &Faults) -> io::Result<()> {
    TcpStream::connect(node).await?;
    let listener = TcpListener::bind(front).await?;
    loop {
        let (caller, _) = listener.accept().await?;
        let callee = TcpStream::connect(node).await?;
        tokio::spawn(relay(caller, callee, faults.clone()));
    }
}

/// Forwards one connection until the node closes it.
async fn relay(caller: TcpStream, callee: TcpStream, faults: Faults) -> io::Result<()> {
    let mut first = [0];
    if faults.gate.is_some() {
        caller.peek(&mut first).await?;
    }
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    let (requests, mut to_caller) = caller.into_split();
    let (mut replies, to_node) = callee.into_split();
    let (held, due) = mpsc::channel(CHUNKS_MAX);
    tokio::spawn(receive(requests, held));
    tokio::spawn(deliver(due, to_node, faults.delay));
    match faults.gate {
        Some(gate) if first == [DATA_CONNECTION] => gate.forward(replies, to_caller).await,
        _ => tokio::io::copy(&mut replies, &mut to_caller)
            .await
            .map(drop),
    }
}

/// Bytes, and the time at which they arrived.
type Chunk = (Instant, Vec<u8>);

async fn receive(mut requests: OwnedReadHalf, held: mpsc::Sender<Chunk>) {
    let mut buffer = Vec::<u8>::with_capacity(CHUNK_BYTES);
    while matches!(requests.read_buf(&mut buffer).await, Ok(1..)) {
        if held.send((Instant::now(), buffer.clone())).await.is_err() {
            return;
        }
        buffer.clear();
    }
}

async fn deliver(
    mut due: mpsc::Receiver<Chunk>,
    mut to_node: OwnedWriteHalf,
    delay: Delay,
) -> io::Result<()> {
    let mut greeting = Vec::new();
    while let Some((arrived, bytes)) = due.recv().await {
        greeting.extend(bytes.iter().take(GREETING_BYTES - greeting.len()));
        delay.elapse(arrived, &greeting).await;
        to_node.write_all(&bytes).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::until;
    use anyhow::ensure;

    const TIMEOUT: Duration = Duration::from_secs(30);

    async fn echo(listener: TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut input, mut output) = stream.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut input, &mut output).await });
        }
    }

    #[test]
    fn delay_for_one_caller_spares_other_callers_and_grpc() {
        let rule = DelayRule {
            delay: TIMEOUT,
            caller: Some("127.0.9.1:7000".to_owned()),
        };
        assert_eq!(rule.delay_of(b"Q..127.0.9.1:7000.."), TIMEOUT);
        assert_eq!(rule.delay_of(b"Q..127.0.9.2:7000.."), Duration::ZERO);
        assert_eq!(rule.delay_of(b"P..127.0.9.1:7000.."), Duration::ZERO);
    }

    #[tokio::test]
    async fn proxy_holds_requests_until_released_and_closes_with_its_node() -> anyhow::Result<()> {
        let network = Network::claim()?;
        let proxy = DelayProxy::start(&network, 1)?;
        let node = tokio::spawn(echo(
            TcpListener::bind((proxy.hidden, INTERNODE_PORT)).await?,
        ));
        let connect = || TcpStream::connect((proxy.advertised, INTERNODE_PORT));
        let mut stream = until("the proxy listens", TIMEOUT, async || Ok(connect().await?)).await?;
        proxy.delay().set(Duration::from_hours(1));
        stream.write_u8(7).await?;
        let early = tokio::time::timeout(Duration::from_millis(50), stream.read_u8()).await;
        ensure!(early.is_err(), "the byte was not held: {early:?}");
        proxy.delay().set(Duration::ZERO);
        ensure!(tokio::time::timeout(TIMEOUT, stream.read_u8()).await?? == 7);
        node.abort();
        until("the proxy refuses connections", TIMEOUT, async || {
            ensure!(connect().await.is_err(), "it accepted one");
            Ok(())
        })
        .await
    }
}
