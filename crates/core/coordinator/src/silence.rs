//! Finds the nodes that have stopped answering, long before the failure detector marks them down.
//!
//! Each round sends a probe to the live nodes that were used recently or owe a reply. A node is *silent* while its
//! latest probes are unanswered.
//!
//! Rounds are counted instead of time, so a prober that was itself paused does not suspect all of its peers.

use quorate_types::HostId;
use std::collections::BTreeMap;

/// The number of consecutive unanswered probes that make a node silent.
const SILENT_PROBES: u64 = 2;
/// The number after which a node counts as hung. The exit of a healthy process is noticed much sooner.
const HUNG_PROBES: u64 = 8;
/// The number of rounds for which a node is probed after it was used.
const WATCHED_ROUNDS: u64 = 10;
/// The number of rounds for which a node is reported after it was marked down.
const DEPARTED_ROUNDS: u64 = 4;

/// The results of one node's probes.
#[derive(Debug, Default)]
pub struct SilenceDetector {
    round: u64,
    nodes: BTreeMap<HostId, Probes>,
}

#[derive(Debug, Default)]
struct Probes {
    /// The latest round in which the node was up.
    up: u64,
    /// The last round in which the node is probed even if it owes no reply.
    watched_until: u64,
    /// The round of the latest probe.
    sent: u64,
    /// The round after which all probes are unanswered.
    settled: u64,
    /// The round of the latest probe that was answered.
    answered: Option<u64>,
    has_exited: bool,
}

impl Probes {
    const fn unanswered(&self) -> u64 {
        self.sent.saturating_sub(self.settled)
    }
}

/// A round of probes.
#[derive(Debug, Default)]
pub struct ProbeRound {
    /// The number to pass to [`SilenceDetector::on_reply`].
    pub number: u64,
    /// The nodes to probe.
    pub targets: Vec<HostId>,
    /// The silent ones among them.
    pub silent: Vec<HostId>,
    /// The nodes that have just been marked down. Requests may still be waiting for them.
    pub departed: Vec<HostId>,
}

impl SilenceDetector {
    /// Begins a round. `was_used` tells which of the `live` nodes have been used since the previous one.
    pub fn begin_round(
        &mut self,
        live: &[HostId],
        was_used: impl Fn(HostId) -> bool,
    ) -> ProbeRound {
        let previous = self.round;
        self.round += 1;
        let mut round = ProbeRound {
            number: self.round,
            ..ProbeRound::default()
        };
        for host in live.iter().copied() {
            let probes = self.nodes.entry(host).or_default();
            if probes.up < previous || probes.unanswered() == 0 {
                // Rounds in which the node was down or not probed do not count against it.
                probes.settled = previous;
                probes.has_exited = false;
            }
            probes.up = self.round;
            if was_used(host) {
                probes.watched_until = previous + WATCHED_ROUNDS;
            }
            if probes.unanswered() >= SILENT_PROBES {
                round.silent.push(host);
            }
            if probes.unanswered() > 0 || self.round <= probes.watched_until {
                probes.sent = self.round;
                round.targets.push(host);
            }
        }
        let recent = self.round.saturating_sub(DEPARTED_ROUNDS).max(1)..self.round;
        let departed = self
            .nodes
            .iter()
            .filter(|(_, probes)| recent.contains(&probes.up));
        round.departed = departed.map(|(host, _)| *host).collect();
        round
    }

    /// Records the reply to the probe of a round.
    pub fn on_reply(&mut self, host: HostId, round: u64) {
        if let Some(probes) = self.nodes.get_mut(&host) {
            probes.settled = probes.settled.max(round);
            probes.answered = probes.answered.max(Some(round));
        }
    }

    /// Returns whether a node has answered one of the latest probes.
    pub fn has_answered_recently(&self, host: HostId) -> bool {
        self.nodes
            .get(&host)
            .and_then(|probes| probes.answered)
            .is_some_and(|answered| self.round - answered < SILENT_PROBES)
    }

    /// Returns whether a node has been silent for longer than a busy one would be.
    pub fn is_hung(&self, host: HostId) -> bool {
        self.unanswered(host) >= HUNG_PROBES
    }

    /// Returns the number of a node's latest probes that are unanswered.
    pub fn unanswered(&self, host: HostId) -> u64 {
        self.nodes.get(&host).map_or(0, Probes::unanswered)
    }

    /// Records that a node has refused a connection, so its process has ended.
    pub fn on_refusal(&mut self, host: HostId) {
        self.nodes.entry(host).or_default().has_exited = true;
    }

    /// Returns whether a node's process has ended, and the node has not come back.
    pub fn has_exited(&self, host: HostId) -> bool {
        self.nodes
            .get(&host)
            .is_some_and(|probes| probes.has_exited)
    }

    /// Returns whether a node hung, was then stopped, and has not come back.
    pub fn was_stopped_while_hung(&self, host: HostId) -> bool {
        self.nodes
            .get(&host)
            .is_some_and(|probes| probes.has_exited && probes.unanswered() >= HUNG_PROBES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    const HOST: HostId = HostId(Uuid::nil());

    fn is_silent(detector: &mut SilenceDetector) -> bool {
        detector.begin_round(&[HOST], |_| true).silent == [HOST]
    }

    #[test]
    fn unused_node_is_probed_only_while_it_owes_a_reply() {
        for (replies, expected) in [(true, WATCHED_ROUNDS), (false, 50)] {
            let mut detector = SilenceDetector::default();
            let mut probes = 0;
            for index in 0..100 {
                let round = detector.begin_round(&[HOST], |_| index == 50);
                assert_eq!(round.silent.is_empty(), replies || index < 52, "{index}");
                for host in round.targets {
                    probes += 1;
                    if replies {
                        detector.on_reply(host, round.number);
                    }
                }
            }
            assert_eq!(probes, expected);
            assert!(!detector.has_answered_recently(HOST));
        }
    }

    #[test]
    fn node_is_silent_from_two_missed_probes_until_a_timely_reply() {
        let mut detector = SilenceDetector::default();
        assert_eq!(
            [(); 3].map(|()| is_silent(&mut detector)),
            [false, false, true]
        );
        detector.on_reply(HOST, 1);
        assert!(is_silent(&mut detector), "a late reply ended the silence");
        detector.on_reply(HOST, 4);
        assert!(!is_silent(&mut detector));
    }

    #[test]
    fn exit_counts_as_a_hang_only_after_a_long_silence_and_until_the_node_is_up() {
        for rounds in [SILENT_PROBES, HUNG_PROBES] {
            let mut detector = SilenceDetector::default();
            for _ in 0..rounds {
                detector.begin_round(&[HOST], |_| true);
            }
            for _ in 0..HUNG_PROBES {
                detector.begin_round(&[], |_| true);
            }
            assert!(!detector.was_stopped_while_hung(HOST));
            detector.on_refusal(HOST);
            assert_eq!(detector.was_stopped_while_hung(HOST), rounds == HUNG_PROBES);
            assert!(!is_silent(&mut detector));
            assert!(!detector.was_stopped_while_hung(HOST));
        }
    }

    #[test]
    fn node_is_hung_after_many_unanswered_probes_until_it_replies() {
        let (mut detector, host) = (SilenceDetector::default(), HostId(Uuid::nil()));
        for _ in 0..HUNG_PROBES {
            assert!(!detector.is_hung(host));
            detector.begin_round(&[host], |_| true);
        }
        assert!(detector.is_hung(host));
        detector.on_reply(host, HUNG_PROBES);
        assert!(!detector.is_hung(host));
    }
}
