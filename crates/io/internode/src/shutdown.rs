//! Signals the shutdown of the listener to its connections.

use std::time::Duration;
use tokio::sync::watch;

/// Delay between shutdown and closing the streams. Peers were notified earlier, so requests in
/// transit arrive within it.
const STREAM_GRACE: Duration = Duration::from_millis(100);

/// Signals shutdown to connections.
#[derive(Debug, Clone)]
pub(crate) struct Shutdown(pub(crate) watch::Receiver<bool>);

impl Shutdown {
    /// Completes a grace period after the listener stops, so that requests in transit can arrive.
    pub(crate) async fn grace(self) {
        until(self.0).await;
        tokio::time::sleep(STREAM_GRACE).await;
    }
}

/// Completes when the listener stops or is dropped.
pub(crate) async fn until(mut stops: watch::Receiver<bool>) {
    let _ = stops.wait_for(|stops| *stops).await;
}
