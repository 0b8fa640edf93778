//! The event history: each node's bounded log of restarts, outages and changes, and the merging of these logs.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The number of events that a node keeps.
const EVENTS_MAX: usize = 500;
/// The length at which a text is cut.
const TEXT_BYTES_MAX: usize = 256;
/// The time within which equal observations of different nodes are one event.
const SAME_EVENT_MILLIS: u64 = 30_000;

/// The kind of the event that begins a run of a node.
pub const STARTED: &str = "started";
/// The kind of the event that begins an orderly shutdown.
pub const STOPPED: &str = "stopped";

/// Something that happened to a node or to the cluster. It contains names, but no keys, values or passwords.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Event {
    /// The earliest time at which a node recorded it, in milliseconds since 1970.
    pub time_millis: u64,
    /// The kind, as listed in `docs/reference/diagnostics.md`.
    pub kind: String,
    /// The address of the node that it concerns, or `cluster`.
    pub subject: String,
    /// A description.
    pub message: String,
    /// The role that made a change.
    pub role: Option<String>,
    /// The epoch of a change of the metadata.
    pub epoch: Option<u64>,
    /// The addresses of the nodes that recorded it.
    pub observers: Vec<String>,
}

/// The most recent events that one node has recorded, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EventLog {
    events: VecDeque<Event>,
}

impl EventLog {
    /// Adds an event. A full log evicts the oldest event of its commonest kind, so that a migration with many schema
    /// changes, or a flapping peer, does not erase everything else.
    pub fn push(&mut self, mut event: Event) {
        for text in [&mut event.message].into_iter().chain(&mut event.role) {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        self.events.push_back(event);
        if self.events.len() > EVENTS_MAX {
            let mut counts = BTreeMap::<&str, usize>::new();
            for event in &self.events {
                *counts.entry(&event.kind).or_default() += 1;
            }
            let commonest = counts.into_iter().max_by_key(|(_, count)| *count);
            let oldest = commonest
                .and_then(|(kind, _)| self.events.iter().position(|event| event.kind == kind));
            self.events.remove(oldest.unwrap_or(0));
        }
    }

    /// Puts the events of earlier runs before those of this one.
    pub fn prepend(&mut self, earlier: Self) {
        let later = std::mem::take(&mut self.events);
        for event in earlier.events.into_iter().chain(later) {
            self.push(event);
        }
    }

    /// Returns whether the node's last run has a start but no orderly shutdown.
    pub fn has_unfinished_run(&self) -> bool {
        self.events
            .iter()
            .rfind(|event| event.kind == STARTED || event.kind == STOPPED)
            .is_some_and(|event| event.kind == STARTED)
    }

    /// Returns the events, newest first, as recorded by the node at `address`.
    pub fn report(&self, address: &str) -> Vec<Event> {
        let events = self.events.iter().rev().map(|event| Event {
            observers: vec![address.to_owned()],
            ..event.clone()
        });
        events.collect()
    }

    /// Returns the log as JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a log has no maps")
    }

    /// Parses a log.
    pub fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json)
    }
}

/// Combines the records that several nodes have of one event. The input and the result have the newest first.
pub(crate) fn consolidate(mut events: Vec<Event>) -> Vec<Event> {
    events.reverse();
    events.sort_by_key(|event| event.time_millis);
    let mut merged: Vec<Event> = Vec::new();
    let mut latest = BTreeMap::new();
    for event in events {
        let key = (
            event.epoch,
            event.kind.clone(),
            event.subject.clone(),
            event.message.clone(),
        );
        let earlier = latest
            .get(&key)
            .and_then(|index: &usize| merged.get_mut(*index));
        match earlier {
            Some(earlier) if is_same(earlier, &event) => earlier.observers.extend(event.observers),
            _ => {
                latest.insert(key, merged.len());
                merged.push(event);
            }
        }
    }
    merged.reverse();
    merged
}

/// Returns whether a later record with the same description is of the same event.
fn is_same(earlier: &Event, later: &Event) -> bool {
    // A node that was down applies a change of the metadata whenever it returns.
    let is_near =
        later.epoch.is_some() || later.time_millis - earlier.time_millis <= SAME_EVENT_MILLIS;
    is_near
        && !later
            .observers
            .iter()
            .any(|node| earlier.observers.contains(node))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(secs: u64, kind: &str, observer: &str) -> Event {
        Event {
            time_millis: secs * 1_000,
            kind: kind.to_owned(),
            epoch: (kind == "schema").then_some(7),
            observers: vec![observer.to_owned()],
            ..Event::default()
        }
    }

    #[test]
    fn flood_of_one_kind_is_bounded_and_keeps_the_other_kinds() {
        let mut log = EventLog::default();
        log.push(event(0, "down", ""));
        for secs in 1..=600 {
            log.push(Event {
                message: "€".repeat(1_000),
                ..event(secs, "schema", "")
            });
        }
        let events = log.report("a");
        assert_eq!(events.len(), EVENTS_MAX);
        assert_eq!(events[0].time_millis, 600_000);
        assert_eq!(events[0].message, "€".repeat(85));
        assert_eq!(events[EVENTS_MAX - 1], event(0, "down", "a"));
    }

    #[test]
    fn stored_log_shows_whether_the_last_run_was_shut_down() {
        let mut log = EventLog::default();
        assert!(!log.has_unfinished_run());
        for (kind, is_unfinished) in [
            (STARTED, true),
            ("down", true),
            (STOPPED, false),
            ("up", false),
        ] {
            log.push(event(1, kind, ""));
            let stored = EventLog::from_json(log.to_json().as_bytes()).unwrap();
            assert_eq!(stored.has_unfinished_run(), is_unfinished, "{kind}");
        }
    }

    #[test]
    fn observers_of_one_event_are_merged_but_repetitions_are_not() {
        let merged = consolidate(vec![
            event(9_000, "schema", "c"),
            event(500, "down", "c"),
            event(21, "down", "b"),
            event(11, "down", "b"),
            event(20, "down", "a"),
            event(10, "down", "a"),
            event(1, "schema", "a"),
        ]);
        let summary: Vec<_> = merged
            .iter()
            .map(|event| format!("{} {}", event.time_millis / 1_000, event.observers.concat()))
            .collect();
        assert_eq!(summary, ["500 c", "20 ab", "10 ab", "1 ac"]);
    }
}
