//! Checks for nodes that are down, do not answer, or have recently paused.

use super::text::{listed, period, quoted, shortened};
use super::{Findings, has_condition, measured, setting};
use crate::logs::escape;
use crate::members::SILENCES_PERIOD;
use crate::{ConnectionError, NodeReport, Report, SILENT, Supervisor};
use std::collections::BTreeSet;
use std::net::SocketAddrV4;

const PAUSE_REPORTED_SECS: u64 = 600;
const REPEATED_SILENCES_MIN: u64 = 3;

pub(super) fn check(report: &Report, findings: &mut Findings) {
    let namesakes: BTreeSet<&String> = measured(report)
        .flat_map(|(_, stats)| &stats.namesakes)
        .collect();
    if !namesakes.is_empty() {
        let message = format!(
            "Another cluster has the same name, and clients may write to the wrong one. Its nodes: {}.",
            listed(&namesakes.iter().copied().collect::<Vec<_>>())
        );
        let advice = "A seed that starts without its data can create such a cluster. Stop the nodes of the one that is not wanted. To replace the seed, start it with an empty data directory, --replace, and seeds that name a running member. To compare the clusters, run on both:";
        findings
            .critical("cluster_conflict", "cluster", message)
            .fix(advice, "quorate admin status");
    }
    // The nodes on the other side of a fork look down, and have a finding of their own.
    for node in report
        .nodes
        .iter()
        .filter(|node| !has_condition(node, "forked"))
    {
        if node.up {
            silent(report, node, findings);
        } else if !namesakes.contains(&node.address) {
            down(report, node, findings);
        }
    }
    for (node, stats) in measured(report) {
        if let Some(secs) = stats
            .pause_secs_ago
            .filter(|secs| *secs < PAUSE_REPORTED_SECS)
        {
            let message = format!(
                "The node did not run for {}, until {} ago.",
                period(stats.pause_secs),
                period(secs)
            );
            let advice = "On that machine, look for swapping, a CPU limit, a stalled disk or a suspended VM. To see all pauses:";
            findings
                .warning("node_paused", &node.address, message)
                .fix(advice, "quorate admin events");
        }
    }
}

fn silent(report: &Report, node: &NodeReport, findings: &mut Findings) {
    let reason = match report
        .missing
        .iter()
        .find(|missing| missing.node == node.address)
    {
        Some(missing) => shortened(&missing.reason),
        None if has_condition(node, SILENT) => "no reply to probes".to_owned(),
        None => return,
    };
    let message = format!("The node is not marked down, but its state is unknown: {reason}.");
    let silences = measured(report).filter_map(|(_, stats)| stats.peer_silences.get(&node.address));
    if let Some(count) = silences
        .max()
        .filter(|count| **count >= REPEATED_SILENCES_MIN)
    {
        let message = format!(
            "{message} It has gone silent {count} times in {}, and has answered small probes in between.",
            period(SILENCES_PERIOD.as_secs())
        );
        let advice = "Unless its log reports pauses, the network loses packets, often only large ones because of a wrong MTU. To check the path, run on another node:";
        let (host, _) = node.address.rsplit_once(':').unwrap_or((&node.address, ""));
        let command = format!("tracepath {}", quoted(host.trim_matches(['[', ']'])));
        return findings
            .warning("node_silent", &node.address, message)
            .fix(advice, command);
    }
    let advice =
        "Check whether it is paused, overloaded or cut off from the network. To ask it directly:";
    let command = format!("quorate admin info --host {}", quoted(&node.client_address));
    findings
        .warning("node_silent", &node.address, message)
        .fix(advice, command);
}

/// Returns a node that has failed to connect to `node`, and its error. A rejection says the most, so it is preferred.
fn connection_error<'a>(
    node: &NodeReport,
    report: &'a Report,
) -> Option<(&'a str, &'a ConnectionError)> {
    measured(report)
        .filter_map(|(peer, stats)| {
            let error = stats.connection_errors.get(&node.address)?;
            Some((peer.address.as_str(), error))
        })
        .min_by_key(|(_, error)| !error.rejected)
}

fn down(report: &Report, node: &NodeReport, findings: &mut Findings) {
    let mut message = match (node.down_secs, node.hint_window_secs) {
        (Some(down), Some(window)) if down <= window => format!(
            "The node has been down for {}. Its hint window ends in {} h {} min.",
            period(down),
            (window - down) / 3_600,
            (window - down) / 60 % 60
        ),
        (Some(down), _) => format!(
            "The node has been down for {}. It gets no hints, so it will need a repair.",
            period(down)
        ),
        (None, _) => "The node is down.".to_owned(),
    };
    if let Some((peer, error)) = connection_error(node, report) {
        let cause = shortened(&escape(error.message.trim_end_matches('.')));
        if error.rejected {
            let message = format!(
                "A node is running at this address, but {peer} cannot connect to it: {cause}. It counts as down."
            );
            let advice = "Correct the certificates or settings that the error names. To check them, run on both machines:";
            return findings
                .warning("node_down", &node.address, message)
                .fix(advice, "quorate check-config");
        }
        message = format!("{message} The last connection from {peer} failed: {cause}.");
    }
    let replace = format!(
        "Only if its data is lost, start an empty node with --replace {}, and with a running member among its seeds.",
        node.host_id
    );
    let supervisor = report
        .local_node()
        .and_then(|local| local.stats.as_ref())
        .map(|stats| stats.process.supervisor);
    let (advice, command) = match supervisor.unwrap_or_default() {
        Supervisor::Dev => (
            "Start it again:".to_owned(),
            dev_command(report, node).unwrap_or_else(|| "quorate dev start --help".to_owned()),
        ),
        Supervisor::Kubernetes => (
            "Kubernetes restarts its pod. To see why the pod is not running:".to_owned(),
            pod_name(node).map_or_else(
                || "kubectl get pods --output wide".to_owned(),
                |pod| format!("kubectl describe pod {}", quoted(pod)),
            ),
        ),
        Supervisor::Systemd | Supervisor::Unknown => (
            format!("Start it again. {replace} To start it with systemd, run on its machine:"),
            "sudo systemctl start quorate".to_owned(),
        ),
    };
    findings
        .warning("node_down", &node.address, message)
        .fix(advice, command);
}

/// Returns the command that starts a node of `quorate dev`, whose nodes have consecutive addresses and the
/// directories `node1`, `node2` and so on.
fn dev_command(report: &Report, node: &NodeReport) -> Option<String> {
    let (directory, own_number) = setting(report, "data_directory")?.rsplit_once("/node")?;
    let ip = |address: &str| {
        Some(i64::from(
            address.parse::<SocketAddrV4>().ok()?.ip().to_bits(),
        ))
    };
    let number = i64::from(own_number.parse::<u8>().ok()?) + ip(&node.address)? - ip(&report.node)?;
    Some(format!(
        "quorate dev start {number} --data-directory {}",
        quoted(directory)
    ))
}

/// Returns the first label of the node's host name, or `None` if it has an IP address instead.
fn pod_name(node: &NodeReport) -> Option<&str> {
    let label = node.address.split(['.', ':']).next()?;
    label
        .starts_with(|first: char| first.is_ascii_alphabetic())
        .then_some(label)
}
