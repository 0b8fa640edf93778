//! The connection to one node. It is opened on first use and reopened after it breaks.
//!
//! ```text
//!   untried ──first call──▶ connected ──break──▶ unreachable ──in the background──▶ connected
//!      └───────refused──────────────────────────────▲
//! ```
//!
//! Requests never wait for an unreachable node while another node is usable. Routing puts the node
//! last, and a background task reconnects with exponential backoff.

use crate::connection::{CallError, Connection};
use crate::proto;
use crate::settings::Settings;
use arc_swap::ArcSwapOption;
use proto::session_request::Request;
use proto::session_response::Response;
use quorate_types::HostId;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Mutex;

const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// A node and the connection to it, if there is one.
#[derive(Debug)]
pub(crate) struct Node {
    host_id: HostId,
    address: String,
    settings: Arc<Settings>,
    connection: ArcSwapOption<Connection>,
    /// Held while connecting, so that only one task connects at a time.
    connecting: Mutex<()>,
    /// Set when a connection attempt fails or the connection breaks. While it is set, a background task
    /// reconnects.
    unreachable: AtomicBool,
}

impl Node {
    pub(crate) fn new(host_id: HostId, address: &str, settings: Arc<Settings>) -> Arc<Self> {
        Arc::new(Self {
            host_id,
            address: address.to_owned(),
            settings,
            connection: ArcSwapOption::empty(),
            connecting: Mutex::new(()),
            unreachable: AtomicBool::new(false),
        })
    }

    pub(crate) const fn host_id(&self) -> HostId {
        self.host_id
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Returns whether the last connection attempt failed or the connection broke.
    pub(crate) fn is_unreachable(&self) -> bool {
        self.unreachable.load(Ordering::Relaxed)
    }

    /// Sends a request and waits for the response, connecting first if necessary.
    pub(crate) async fn call(self: &Arc<Self>, request: &Request) -> Result<Response, CallError> {
        if let Some(connection) = self.open_connection() {
            match connection.call(request.clone()).await {
                // The connection had broken unnoticed. The node may still be up, so reconnect.
                Err(CallError::NotSent(_)) => {}
                outcome => return outcome,
            }
        }
        let connection = self.connected().await.map_err(CallError::NotSent)?;
        connection.call(request.clone()).await
    }

    fn open_connection(&self) -> Option<Arc<Connection>> {
        self.connection
            .load_full()
            .filter(|connection| connection.is_open())
    }

    /// Returns the open connection, or opens a new one.
    async fn connected(self: &Arc<Self>) -> Result<Arc<Connection>, String> {
        let _guard = self.connecting.lock().await;
        if let Some(connection) = self.open_connection() {
            return Ok(connection);
        }
        let node = Arc::downgrade(self);
        let on_break = move || {
            if let Some(node) = node.upgrade() {
                tracing::debug!(address = node.address, "connection broke");
                node.reconnect_in_background();
            }
        };
        match Connection::open(&self.address, &self.settings, on_break).await {
            Ok(connection) => {
                let connection = Arc::new(connection);
                self.connection.store(Some(Arc::clone(&connection)));
                self.unreachable.store(false, Ordering::Relaxed);
                tracing::debug!(address = self.address, "connected");
                Ok(connection)
            }
            Err(error) => {
                tracing::debug!(
                    address = self.address,
                    error,
                    "failed to connect to the node"
                );
                self.reconnect_in_background();
                Err(error)
            }
        }
    }

    /// Marks the node as unreachable and starts a task that reconnects until it succeeds or the node is
    /// dropped.
    fn reconnect_in_background(self: &Arc<Self>) {
        if !self.unreachable.swap(true, Ordering::Relaxed) {
            tokio::spawn(reconnect(Arc::downgrade(self)));
        }
    }
}

async fn reconnect(node: Weak<Node>) {
    let mut backoff = BACKOFF_MIN;
    loop {
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
        let Some(node) = node.upgrade() else {
            return;
        };
        // A request may have reconnected first. If that connection has broken since, it started another
        // reconnection task, because the flag had been cleared.
        if !node.is_unreachable() || node.connected().await.is_ok() {
            return;
        }
    }
}
