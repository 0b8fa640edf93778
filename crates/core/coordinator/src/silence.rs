//! Finds the nodes that have stopped answering, long before the failure detector marks them down.
//!
//! Each round sends a probe to every node that is up. A node is *silent* while its latest probes are unanswered.
//! Rounds are counted instead of time, so a prober that was itself paused does not suspect all of its peers.

use quorate_types::HostId;
use std::collections::BTreeMap;

/// The number of consecutive unanswered probes that make a node silent.
const SILENT_PROBES: u64 = 2;
/// The number after which a node counts as hung. The exit of a healthy process is noticed much sooner.
const HUNG_PROBES: u64 = 8;

/// The results of one node's probes.
#[derive(Debug, Default)]
pub struct SilenceDetector {
    round: u64,
    nodes: BTreeMap<HostId, Probes>,
}

#[derive(Debug, Default)]
struct Probes {
    /// The round of the latest probe.
    sent: u64,
    /// The round of the latest probe that was answered.
    answered: u64,
    was_stopped_while_hung: bool,
}

impl SilenceDetector {
    /// Begins a round in which `hosts` are probed. Returns its number and the silent ones among them.
    pub fn begin_round(&mut self, hosts: &[HostId]) -> (u64, Vec<HostId>) {
        let mut silent = Vec::new();
        for host in hosts {
            let probes = self.nodes.entry(*host).or_default();
            if probes.sent < self.round {
                // The node has just come up.
                probes.answered = self.round;
            }
            if self.round - probes.answered >= SILENT_PROBES {
                silent.push(*host);
            } else {
                probes.was_stopped_while_hung = false;
            }
            probes.sent = self.round + 1;
        }
        self.round += 1;
        (self.round, silent)
    }

    /// Records the reply to the probe of a round.
    pub fn on_reply(&mut self, host: HostId, round: u64) {
        if let Some(probes) = self.nodes.get_mut(&host) {
            probes.answered = probes.answered.max(round);
        }
    }

    /// Records that a node has refused a connection, so its process has ended.
    pub fn on_refusal(&mut self, host: HostId) {
        if let Some(probes) = self.nodes.get_mut(&host) {
            probes.was_stopped_while_hung = probes.sent - probes.answered >= HUNG_PROBES;
        }
    }

    /// Returns whether a node hung, was then stopped, and has not come back.
    pub fn was_stopped_while_hung(&self, host: HostId) -> bool {
        self.nodes
            .get(&host)
            .is_some_and(|probes| probes.was_stopped_while_hung)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    const HOST: HostId = HostId(Uuid::nil());

    fn is_silent(detector: &mut SilenceDetector) -> bool {
        detector.begin_round(&[HOST]).1 == [HOST]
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
                detector.begin_round(&[HOST]);
            }
            for _ in 0..HUNG_PROBES {
                detector.begin_round(&[]);
            }
            assert!(!detector.was_stopped_while_hung(HOST));
            detector.on_refusal(HOST);
            assert_eq!(detector.was_stopped_while_hung(HOST), rounds == HUNG_PROBES);
            assert!(!is_silent(&mut detector));
            assert!(!detector.was_stopped_while_hung(HOST));
        }
    }
}
