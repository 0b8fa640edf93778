//! Turns periodic observations of the members into events, and decides which members are reported as silent.

use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time for which requests must have avoided a node before it is reported. A busy node is often silent for less.
const SILENCE_MIN: Duration = Duration::from_secs(2);
/// The period in which the silences of a member are counted.
pub(crate) const SILENCES_PERIOD: Duration = Duration::from_mins(2);

/// The state of a member at one time.
#[derive(Debug, Clone)]
pub struct Observation {
    /// The member.
    pub host: HostId,
    /// Whether gossip considers it up.
    pub is_up: bool,
    /// Whether its latest probes are unanswered.
    pub misses_probes: bool,
    /// The names of its conditions.
    pub conditions: Vec<&'static str>,
}

/// A change of a member's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transition {
    /// It has been marked down.
    Down,
    /// It has been marked up again.
    Up,
    /// It is up, but has stopped answering.
    Silent,
    /// It answers again, without having been marked down.
    Answering,
    /// It has entered this condition.
    Entered(&'static str),
    /// It has left this condition.
    Left(&'static str),
}

impl Transition {
    /// Returns the kind and the message of the event. All observers use the same words, so their records merge.
    pub fn describe(self) -> (&'static str, String) {
        match self {
            Self::Down => ("down", "was marked down".to_owned()),
            Self::Up => ("up", "is up again".to_owned()),
            Self::Silent => (
                "silent",
                "stopped answering, but is not marked down".to_owned(),
            ),
            Self::Answering => ("answering", "answers again".to_owned()),
            Self::Entered(condition) => (condition, format!("entered the condition {condition}")),
            Self::Left(condition) => ("recovered", format!("left the condition {condition}")),
        }
    }
}

#[derive(Debug, Default)]
struct Member {
    /// `None` until the member is first seen up, because a node that starts sees all its peers as down.
    is_up: Option<bool>,
    misses_probes_since: Option<Monotonic>,
    is_silent: bool,
    /// The beginnings of its recent silences.
    silences: Vec<Monotonic>,
    conditions: Vec<&'static str>,
}

impl Member {
    fn observe(&mut self, now: Monotonic, observed: Observation) -> Vec<Transition> {
        let mut transitions = Vec::new();
        match (self.is_up, observed.is_up) {
            (None, false) => return transitions,
            (Some(true), false) => transitions.push(Transition::Down),
            (Some(false), true) => transitions.push(Transition::Up),
            _ => {}
        }
        self.is_up = Some(observed.is_up);
        self.misses_probes_since = (observed.is_up && observed.misses_probes)
            .then(|| self.misses_probes_since.unwrap_or(now));
        let is_silent = self
            .misses_probes_since
            .is_some_and(|since| now.since(since) >= SILENCE_MIN);
        match (self.is_silent, is_silent) {
            (false, true) => transitions.push(Transition::Silent),
            (true, false) if observed.is_up => transitions.push(Transition::Answering),
            _ => {}
        }
        self.silences.retain(|at| now.since(*at) < SILENCES_PERIOD);
        if is_silent && !self.is_silent {
            self.silences.push(now);
        }
        self.is_silent = is_silent;
        let entered = observed
            .conditions
            .iter()
            .filter(|name| !self.conditions.contains(name));
        transitions.extend(entered.copied().map(Transition::Entered));
        let left = self
            .conditions
            .iter()
            .filter(|name| !observed.conditions.contains(name));
        transitions.extend(left.copied().map(Transition::Left));
        self.conditions = observed.conditions;
        transitions
    }
}

/// The last observed state of each member.
#[derive(Debug, Default)]
pub struct MemberWatch(BTreeMap<HostId, Member>);

impl MemberWatch {
    /// Records the state of all members, and returns the changes since the previous call.
    pub fn observe(
        &mut self,
        now: Monotonic,
        members: Vec<Observation>,
    ) -> Vec<(HostId, Transition)> {
        self.0
            .retain(|host, _| members.iter().any(|member| member.host == *host));
        let mut changes = Vec::new();
        for observed in members {
            let host = observed.host;
            let transitions = self.0.entry(host).or_default().observe(now, observed);
            changes.extend(transitions.into_iter().map(|transition| (host, transition)));
        }
        changes
    }

    /// Returns whether a member is up, but has not answered probes for some seconds.
    pub fn is_silent(&self, host: HostId) -> bool {
        self.0.get(&host).is_some_and(|member| member.is_silent)
    }

    /// Returns the members that have recently gone silent, and how often.
    pub fn silences(&self) -> Vec<(HostId, u64)> {
        let all = self.0.iter();
        let counts = all.map(|(host, member)| (*host, member.silences.len() as u64));
        counts.filter(|(_, count)| *count > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    /// Observes one state a second, and returns the second and the kind of each event.
    fn events(states: &str) -> String {
        let mut watch = MemberWatch::default();
        let mut events = Vec::new();
        for (secs, state) in (0..).zip(states.split(' ')) {
            let observed = Observation {
                host: HostId(Uuid::from_u128(1)),
                is_up: state != "down",
                misses_probes: state == "mute" || state == "down",
                conditions: (state == "fenced")
                    .then_some("fenced")
                    .into_iter()
                    .collect(),
            };
            for (_, transition) in watch.observe(Monotonic(secs * 1_000_000), vec![observed]) {
                events.push(format!("{secs} {}", transition.describe().0));
            }
        }
        events.join(", ")
    }

    #[test]
    fn startup_and_brief_silences_are_no_events() {
        assert_eq!(events("down down up mute mute up mute mute up"), "");
    }

    #[test]
    fn each_change_is_one_event() {
        assert_eq!(events("up mute mute mute mute up"), "3 silent, 5 answering");
        assert_eq!(
            events("up mute mute mute down down fenced fenced up"),
            "3 silent, 4 down, 6 up, 6 fenced, 8 recovered"
        );
    }
}
