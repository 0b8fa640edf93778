//! The configuration and state that all connections of a listener share.

use quorate_frame::Event;
use quorate_request::Memory;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, watch};

/// Limits on native protocol connections.
#[derive(Debug, Clone)]
pub struct NativeConfig {
    /// Maximum size of a frame's body, in bytes.
    pub frame_bytes_max: u32,
    /// Maximum number of established connections. Further ones are rejected.
    pub connections_max: usize,
    /// Idle time after which a connection is closed, or `None` for no limit.
    pub idle_timeout: Option<Duration>,
}

impl Default for NativeConfig {
    fn default() -> Self {
        Self {
            frame_bytes_max: 16 << 20,
            connections_max: 10_000,
            idle_timeout: None,
        }
    }
}

/// State shared by all connections of a listener.
pub(crate) struct Shared<F> {
    pub(crate) frontend: F,
    pub(crate) config: NativeConfig,
    pub(crate) events: broadcast::Sender<Event>,
    pub(crate) memory: Arc<Memory>,
    /// Becomes true when the listener stops.
    pub(crate) stops: watch::Receiver<bool>,
}
