//! Watches the members for outages and conditions, and this process for pauses.

use super::LocalReporter;
use crate::World;
use crate::context::condition::Condition;
use crate::context::events::EventStore;
use quorate_diagnostics::events::Event;
use quorate_diagnostics::members::{MemberWatch, Observation};
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval between two observations.
pub(crate) const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The delay of an observation from which it is logged and recorded as a pause.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// The length from which a pause is also a fault. It exceeds the default timeouts of partition reads and writes.
const LONG_PAUSE_MIN: Duration = Duration::from_secs(5);

/// The results of the observations so far.
#[derive(Debug, Default)]
pub(super) struct Watched {
    members: MemberWatch,
    long_pause: Option<Pause>,
    /// The time of the last observation. A pause can begin during an observation, too.
    observed: Option<Monotonic>,
}

/// A period in which this node did not run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pause {
    pub(super) ended: Monotonic,
    pub(super) length: Duration,
}

impl<W: World> LocalReporter<W> {
    /// Waits for one interval, and then records what has changed.
    pub(crate) async fn watch_round(&self, events: &EventStore) {
        let begun = self.context.now();
        self.context.world.sleep(WATCH_INTERVAL).await;
        let now = self.context.now();
        let previous = lock(&self.watched).observed.replace(now);
        let due = previous.unwrap_or(begun).after(WATCH_INTERVAL);
        if now.since(due) >= PAUSE_MIN {
            self.record_pause(
                Pause {
                    ended: now,
                    length: now.since(due),
                },
                events,
            );
        }
        let metadata = self.context.current_metadata();
        let members = metadata
            .present_nodes()
            .map(|node| self.observe(node.host_id))
            .collect();
        let changes = lock(&self.watched).members.observe(now, members);
        for (host, transition) in changes {
            let (kind, message) = transition.describe();
            events.record(self.node_event(host, kind, message));
        }
    }

    fn observe(&self, host: HostId) -> Observation {
        let conditions = self
            .context
            .health
            .conditions_of(host)
            .into_iter()
            .map(Condition::name);
        Observation {
            host,
            is_up: self.is_running(host),
            misses_probes: self.context.silence.contains(host),
            conditions: conditions
                .chain(self.context.health.is_full(host).then_some("disk_full"))
                .collect(),
        }
    }

    fn record_pause(&self, pause: Pause, events: &EventStore) {
        tracing::warn!(
            duration_ms = pause.length.as_millis() as u64,
            "this node was paused: the process was stopped, got no processor time, or was blocked by its disk"
        );
        let message = format!(
            "resumed after a pause of {:.1} s",
            pause.length.as_secs_f64()
        );
        events.record(self.node_event(self.context.me(), "paused", message));
        if pause.length >= LONG_PAUSE_MIN {
            lock(&self.watched).long_pause = Some(pause);
        }
    }

    /// Returns an event that happens to a node now.
    pub(crate) fn node_event(&self, host: HostId, kind: &str, message: String) -> Event {
        Event {
            time_millis: self.context.clock.unix_millis(),
            kind: kind.to_owned(),
            subject: self.shown_address(host),
            message,
            ..Event::default()
        }
    }

    pub(super) fn last_long_pause(&self) -> Option<Pause> {
        lock(&self.watched).long_pause
    }

    /// Returns whether a node is up, but has not answered probes for some seconds, and has not said why.
    pub(crate) fn is_silent(&self, host: HostId) -> bool {
        let misses_probes = lock(&self.watched).members.is_silent(host);
        misses_probes
            && self.is_running(host)
            && !self
                .context
                .health
                .has_condition(host, Condition::DiskStalled)
    }

    /// Returns how often each peer has recently gone silent, by address.
    pub(super) fn peer_silences(&self) -> BTreeMap<String, u64> {
        let silences = lock(&self.watched).members.silences().into_iter();
        silences
            .map(|(host, count)| (self.shown_address(host), count))
            .collect()
    }

    pub(crate) fn silent_nodes(&self) -> Vec<HostId> {
        let metadata = self.context.current_metadata();
        let hosts = metadata.present_nodes().map(|node| node.host_id);
        hosts.filter(|host| self.is_silent(*host)).collect()
    }
}
