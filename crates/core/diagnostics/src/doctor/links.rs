//! The check for slow links between nodes.

use super::Findings;
use super::text::{latency, listed};
use crate::Report;
use crate::links::Link;

/// The delay from which a link is slow. Every recent probe must have had it, so a busy node is not mistaken for one.
const SLOW_LINK_MICROS: u64 = 100_000;
/// The number of probes from which that is meaningful.
const SAMPLES_MIN: u64 = 16;
/// The number of nodes that are reported. A delay between two large datacenters concerns all their nodes.
const NODES_MAX: usize = 10;

/// Reports the fewest nodes that account for all slow links, because one bad interface slows every link of its node.
pub(super) fn check(report: &Report, findings: &mut Findings) {
    let mut slow: Vec<&Link> = report
        .links
        .iter()
        .filter(|link| link.samples >= SAMPLES_MIN && link.excess_micros() >= SLOW_LINK_MICROS)
        .collect();
    for _ in 0..NODES_MAX {
        let rank = |node: &str| {
            let inbound = slow.iter().filter(|link| link.to == node).count();
            let outbound = slow.iter().filter(|link| link.from == node).count();
            (inbound + outbound, inbound)
        };
        let ends = slow.iter().flat_map(|link| [&link.from, &link.to]);
        let Some(node) = ends.max_by_key(|node| rank(node)).cloned() else {
            return;
        };
        let (own, rest): (Vec<&Link>, Vec<&Link>) = slow
            .into_iter()
            .partition(|link| link.from == node || link.to == node);
        slow = rest;
        let inbound = own.iter().filter(|link| link.to == node);
        let outbound = own.iter().filter(|link| link.from == node);
        let directions = [
            describe("to the node from", inbound.map(|link| (&link.from, *link))),
            describe("from the node to", outbound.map(|link| (&link.to, *link))),
        ];
        let directions: Vec<String> = directions.into_iter().flatten().collect();
        let message = format!("The network is slow: {}.", directions.join(", and "));
        let advice = "On that machine, look for a saturated or faulty interface, and for a proxy or traffic shaping on internode_port. To see the round trips and retransmissions of its connections:";
        findings
            .warning("slow_link", &node, message)
            .fix(advice, "ss --tcp --info");
    }
}

/// Describes the links of one direction, each of which comes with the address of its other end.
fn describe<'a>(
    direction: &str,
    links: impl Iterator<Item = (&'a String, &'a Link)>,
) -> Option<String> {
    let (peers, links): (Vec<&String>, Vec<&Link>) = links.unzip();
    let slowest = links.into_iter().max_by_key(|link| link.p50_micros)?;
    let before = if slowest.best_micros < slowest.min_micros / 2 {
        format!(" instead of {}", latency(slowest.best_micros))
    } else {
        String::new()
    };
    Some(format!(
        "a round trip {direction} {} takes {}{before}",
        listed(&peers),
        latency(slowest.p50_micros)
    ))
}
