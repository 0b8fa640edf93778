//! The connections to one node. They are opened on first use and reopened after they break.
//!
//! ```text
//!   untried ──first call──▶ connected ──break──▶ unreachable ──in the background──▶ connected
//!      └───────refused──────────────────────────────▲
//! ```
//!
//! Requests never wait for an unreachable node while another node is usable. Routing puts the node
//! last, and a background task reconnects with exponential backoff.

use crate::connection::Connection;
use crate::connector::{Connector, Target};
use arc_swap::ArcSwap;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use quorate_types::HostId;
use quorate_types::sync::lock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// For a node that was never reached although it is up, which is the normal state behind a forwarded port.
const UNREACHED_BACKOFF_MAX: Duration = Duration::from_secs(30);

type Connecting = Shared<BoxFuture<'static, Result<Arc<Connection>, String>>>;

/// A node and the connections to it.
#[derive(Debug)]
pub(crate) struct Node {
    host_id: HostId,
    address: String,
    connector: Arc<Connector>,
    /// Empty only if the node was never reached.
    connections: ArcSwap<Vec<Arc<Connection>>>,
    rotation: AtomicUsize,
    /// The connection attempt in progress, whose result all waiting requests share.
    connecting: Mutex<Option<Connecting>>,
    /// Set when a connection attempt fails or a connection breaks, unless another one is open.
    unreachable: AtomicBool,
    /// Set while the node is slow to accept a connection, or to answer a probe.
    is_silent: Arc<AtomicBool>,
    /// Set while a background task opens the missing connections.
    is_refilling: AtomicBool,
}

impl Node {
    pub(crate) fn new(host_id: HostId, address: &str, connector: Arc<Connector>) -> Arc<Self> {
        Arc::new(Self {
            host_id,
            address: address.to_owned(),
            connector,
            connections: ArcSwap::default(),
            rotation: AtomicUsize::new(0),
            connecting: Mutex::new(None),
            unreachable: AtomicBool::new(false),
            is_silent: Arc::default(),
            is_refilling: AtomicBool::new(false),
        })
    }

    pub(crate) const fn host_id(&self) -> HostId {
        self.host_id
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn is_unreachable(&self) -> bool {
        self.unreachable.load(Ordering::Relaxed)
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.is_silent.load(Ordering::Relaxed)
    }

    /// Marks the node as silent until the connection attempt in progress succeeds.
    pub(crate) fn mark_slow_to_connect(&self) {
        let connecting = lock(&self.connecting);
        if connecting.is_some() {
            self.is_silent.store(true, Ordering::SeqCst);
        }
    }

    pub(crate) fn connection_count(&self) -> usize {
        self.connections
            .load()
            .iter()
            .filter(|connection| connection.is_open())
            .count()
    }

    /// Returns one of the open connections, in turn.
    pub(crate) fn open_connection(&self) -> Option<Arc<Connection>> {
        let connections = self.connections.load();
        let first = match connections.len() {
            0 | 1 => 0,
            count => self.rotation.fetch_add(1, Ordering::Relaxed) % count,
        };
        let (before, after) = connections.split_at(first);
        after
            .iter()
            .chain(before)
            .find(|connection| connection.is_open())
            .cloned()
    }

    /// Returns an open connection, or opens one.
    pub(crate) async fn connected(self: &Arc<Self>) -> Result<Arc<Connection>, String> {
        match self.open_connection() {
            Some(connection) => Ok(connection),
            None => self.add_connection().await,
        }
    }

    /// Opens a connection in a task of its own, which continues if the request moves on to another node.
    fn add_connection(self: &Arc<Self>) -> Connecting {
        let start = || {
            tokio::spawn(Arc::clone(self).connect())
                .map(|result| result.unwrap_or_else(|error| Err(error.to_string())))
                .boxed()
                .shared()
        };
        let mut connecting = lock(&self.connecting);
        // An attempt that was cancelled with its runtime has not removed itself.
        connecting.take_if(|attempt| attempt.peek().is_some());
        connecting.get_or_insert_with(start).clone()
    }

    async fn connect(self: Arc<Self>) -> Result<Arc<Connection>, String> {
        let result = match self.open_connection() {
            Some(connection) if self.is_full() => Ok(connection),
            _ => self.open().await,
        };
        let mut connecting = lock(&self.connecting);
        *connecting = None;
        if result.is_ok() {
            self.is_silent.store(false, Ordering::SeqCst);
        }
        drop(connecting);
        self.note_change();
        result
    }

    async fn open(self: &Arc<Self>) -> Result<Arc<Connection>, String> {
        let target = Target {
            host_id: self.host_id,
            advertised: &self.address,
            may_share: self.connection_count() == 0,
        };
        let session = self.connector.open(target).await.inspect_err(|error| {
            self.connector.counters.connection_errors.increment();
            tracing::debug!(
                address = self.address,
                error,
                "failed to connect to the node"
            );
        })?;
        let node = Arc::downgrade(self);
        let on_break = move || {
            if let Some(node) = node.upgrade() {
                tracing::debug!(address = node.address, "connection broke");
                node.connector.counters.connection_errors.increment();
                node.note_change();
            }
        };
        let connection = Arc::new(session.start(
            self.connector.settings.in_flight_max,
            Arc::clone(&self.is_silent),
            on_break,
        ));
        let mut connections = Vec::clone(&self.connections.load());
        connections.retain(|connection| connection.is_open());
        connections.push(Arc::clone(&connection));
        self.connections.store(Arc::new(connections));
        tracing::debug!(address = self.address, "connected");
        Ok(connection)
    }

    fn is_full(&self) -> bool {
        self.connection_count() >= self.connector.settings.connections_per_node
    }

    /// Updates the node's state after a connection was opened or lost, and starts to open the missing ones.
    fn note_change(self: &Arc<Self>) {
        // The lock keeps an older count from being stored after a newer one.
        let _connecting = lock(&self.connecting);
        self.unreachable
            .store(self.connection_count() == 0, Ordering::Relaxed);
        if !self.is_full() && !self.is_refilling.swap(true, Ordering::SeqCst) {
            tokio::spawn(refill(Arc::downgrade(self)));
        }
    }

    fn backoff_max(&self) -> Duration {
        let is_up = self
            .connector
            .view
            .load()
            .node(self.host_id)
            .is_some_and(|node| node.up);
        if is_up
            && self.connections.load().is_empty()
            && !self.connector.forwarded_addresses().is_empty()
        {
            UNREACHED_BACKOFF_MAX
        } else {
            BACKOFF_MAX
        }
    }
}

/// Opens connections until the node has enough or is dropped.
async fn refill(node: Weak<Node>) {
    let mut backoff = BACKOFF_MIN;
    loop {
        tokio::time::sleep(backoff).await;
        let Some(node) = node.upgrade() else {
            return;
        };
        backoff = match node.add_connection().await {
            Ok(_) => BACKOFF_MIN,
            Err(_) => (backoff * 2).min(node.backoff_max()),
        };
        if node.is_full() {
            node.is_refilling.store(false, Ordering::SeqCst);
            // A connection may have broken while the flag was still set.
            node.note_change();
            return;
        }
    }
}
