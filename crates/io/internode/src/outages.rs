//! Classifies connection failures, logs them, and reports the peers that may be down.

use quorate_types::Endpoint;
use quorate_types::sync::lock;
use std::collections::HashMap;
use std::error::Error;
use std::io;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tonic::Code;

/// Minimum interval between warnings that the same peer rejects this node.
const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The time for which the last failure to connect to a peer is reported. Gossip tries again much sooner.
const FAILURE_RETENTION: Duration = Duration::from_mins(1);
/// The longest message of such a failure. A peer chooses the text of its rejection.
const MESSAGE_BYTES_MAX: usize = 512;

/// The last failure to connect to a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectionFailure {
    /// The description of the error.
    pub message: String,
    /// Whether one node rejected the other, which shows that a process is running at the address.
    pub is_rejected: bool,
}

/// A report that a peer may be down: a connection to it broke or could not be made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suspicion {
    /// The peer's address.
    pub at: Endpoint,
    /// Whether the connection was refused, which means that nothing listens at the address.
    pub is_refused: bool,
    /// Whether the node at the address belongs to another cluster with the same name.
    pub is_namesake: bool,
}

/// An error in connecting to a peer, or on an open connection.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ConnectError {
    message: String,
    cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// One node rejected the other. The peer is up, and the error is not transient.
    Rejected,
    /// Nothing listens at the address.
    Refused,
    /// The network failed, or the peer is slow or down.
    Broken,
}

impl ConnectError {
    pub(crate) fn rejected(message: &str) -> Self {
        Self {
            message: message.to_owned(),
            cause: Cause::Rejected,
        }
    }

    /// Classifies a transport error by its source chain.
    fn broken(error: &(dyn Error + 'static)) -> Self {
        let behind = std::iter::successors(Some(error), |&error| error.source());
        let is_refused = behind.clone().any(|error| {
            let error = error.downcast_ref::<io::Error>();
            error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        });
        Self {
            message: behind.last().map_or_else(String::new, ToString::to_string),
            cause: if is_refused {
                Cause::Refused
            } else {
                Cause::Broken
            },
        }
    }
}

impl From<io::Error> for ConnectError {
    fn from(error: io::Error) -> Self {
        quorate_net::refusal_of(&error)
            .map_or_else(|| Self::broken(&error), |refusal| Self::rejected(&refusal))
    }
}

impl From<tonic::transport::Error> for ConnectError {
    fn from(error: tonic::transport::Error) -> Self {
        quorate_net::refusal_of(&error)
            .map_or_else(|| Self::broken(&error), |refusal| Self::rejected(&refusal))
    }
}

impl From<tonic::Status> for ConnectError {
    fn from(status: tonic::Status) -> Self {
        if let Some(refusal) = quorate_net::refusal_of(&status) {
            return Self::rejected(&refusal);
        }
        let rejected = [Code::PermissionDenied, Code::FailedPrecondition];
        if rejected.contains(&status.code()) {
            return Self::rejected(&format!(
                "the peer rejected this node: {}",
                status.message()
            ));
        }
        Self::broken(&status)
    }
}

/// Tracks connection failures: logs them with rate limiting, and reports suspected peers to the
/// subscriber.
#[derive(Debug, Default)]
pub(crate) struct Outages {
    /// For each peer, when its last failure was logged and whether it was a rejection.
    logged: Mutex<HashMap<Endpoint, (Instant, bool)>>,
    last_failures: Mutex<HashMap<Endpoint, (Instant, ConnectionFailure)>>,
    watcher: Mutex<Option<mpsc::Sender<Suspicion>>>,
}

impl Outages {
    /// Sends all further reports of suspected peers to `suspicions`.
    pub(crate) fn subscribe(&self, suspicions: mpsc::Sender<Suspicion>) {
        lock(&self.watcher).replace(suspicions);
    }

    /// Records a failure. An outage is logged once, when it begins; a rejection is logged
    /// periodically.
    pub(crate) fn note(&self, peer: &Endpoint, error: &ConnectError) {
        let is_rejected = error.cause == Cause::Rejected;
        self.remember(peer, &error.message, is_rejected);
        let mut logged = lock(&self.logged);
        let is_logged = logged.get(peer).is_some_and(|(at, rejected)| {
            *rejected == is_rejected && (!is_rejected || at.elapsed() < REJECTION_LOG_INTERVAL)
        });
        if is_logged {
            tracing::debug!(%peer, %error, "failed to connect to a peer");
        } else {
            logged.insert(peer.clone(), (Instant::now(), is_rejected));
            tracing::warn!(%peer, %error, "failed to connect to a peer");
        }
        drop(logged);
        if !is_rejected {
            self.suspect(peer, error.cause == Cause::Refused);
        } else if error.message.contains(crate::error::OTHER_CLUSTER_ID) {
            self.report(Suspicion {
                at: peer.clone(),
                is_refused: false,
                is_namesake: true,
            });
        }
    }

    fn remember(&self, peer: &Endpoint, message: &str, is_rejected: bool) {
        let (message, _) = message.split_at(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        let failure = ConnectionFailure {
            message: message.to_owned(),
            is_rejected,
        };
        let mut failures = lock(&self.last_failures);
        failures.retain(|_, (at, _)| at.elapsed() < FAILURE_RETENTION);
        failures.insert(peer.clone(), (Instant::now(), failure));
    }

    /// Returns the last failure to connect to a peer, if it is recent.
    pub(crate) fn last_failure(&self, peer: &Endpoint) -> Option<ConnectionFailure> {
        let failures = lock(&self.last_failures);
        let (at, failure) = failures.get(peer)?;
        (at.elapsed() < FAILURE_RETENTION).then(|| failure.clone())
    }

    /// Ends an outage after a connection was made. Keeps a rejection, because the peer may still
    /// reject the new connection.
    pub(crate) fn end(&self, peer: &Endpoint) {
        lock(&self.logged).retain(|one, (_, is_rejected)| one != peer || *is_rejected);
        lock(&self.last_failures)
            .retain(|other, (_, failure)| other != peer || failure.is_rejected);
    }

    pub(crate) fn suspect(&self, at: &Endpoint, is_refused: bool) {
        self.report(Suspicion {
            at: at.clone(),
            is_refused,
            is_namesake: false,
        });
    }

    fn report(&self, suspicion: Suspicion) {
        if let Some(watcher) = &*lock(&self.watcher) {
            // If the channel is full, drop the report: the next failure repeats it.
            let _ = watcher.try_send(suspicion);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_failure_outlasts_a_connection_only_if_it_was_a_rejection() {
        let outages = Outages::default();
        let peer: Endpoint = "10.0.0.2:7000".parse().unwrap();
        outages.note(&peer, &ConnectError::rejected("TLS: expired"));
        outages.end(&peer);
        let failure = outages.last_failure(&peer).unwrap();
        assert_eq!(
            (failure.message.as_str(), failure.is_rejected),
            ("TLS: expired", true)
        );

        let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
        outages.note(&peer, &refused.into());
        assert!(!outages.last_failure(&peer).unwrap().is_rejected);
        outages.end(&peer);
        assert_eq!(outages.last_failure(&peer), None);
    }
}
