//! Checks of the quorums, the placement of replicas and the configuration.

use super::Findings;
use super::text::{listed, quoted, shortened};
use crate::{ClusterSummary, KeyspaceSummary, Margin, Report};

const START_NODES: &str =
    "Restore the nodes that are down, silent or unable to write. To list them:";
const SHOW_NODES: &str = "quorate admin status";

pub(super) fn check(report: &Report, findings: &mut Findings) {
    if let Some(cluster) = &report.cluster {
        metadata(cluster, findings);
        upgrade(report, cluster, findings);
        for keyspace in &cluster.keyspaces {
            quorums(keyspace, findings);
            racks(keyspace, findings);
        }
    }
    settings(report, findings);
}

fn metadata(cluster: &ClusterSummary, findings: &mut Findings) {
    let (up, all) = (cluster.metadata_replicas_up, cluster.metadata_replicas);
    if all > 0 && up <= all / 2 {
        let message =
            format!("Schema and topology changes fail, with {up} of {all} metadata replicas up.");
        let advice = "Start the metadata replicas, and let fenced ones recover. If most of them are lost, use quorate admin recover. To list them:";
        findings
            .critical("metadata_quorum", "cluster", message)
            .fix(advice, "quorate admin describecluster");
    }
}

fn upgrade(report: &Report, cluster: &ClusterSummary, findings: &mut Findings) {
    let newest = report
        .nodes
        .iter()
        .map(|node| node.build_level)
        .max()
        .unwrap_or(0);
    if newest <= cluster.level {
        return;
    }
    let old = report.nodes.iter().filter(|node| node.build_level < newest);
    let old: Vec<_> = old.map(|node| &node.address).collect();
    let advice = if old.is_empty() {
        "Finalize it once you are sure that you will not roll back.".to_owned()
    } else {
        format!(
            "Upgrade {}, then finalize. You cannot roll back after that.",
            listed(&old)
        )
    };
    let message = format!(
        "The upgrade from format level {} to {newest} has not been finalized.",
        cluster.level
    );
    findings
        .warning("upgrade_unfinished", "cluster", message)
        .fix(advice, "quorate admin finalize");
}

fn quorums(keyspace: &KeyspaceSummary, findings: &mut Findings) {
    margin(keyspace, "QUORUM", &keyspace.quorum, findings);
    // With one datacenter, both levels need the same replicas.
    if keyspace.datacenters.len() > 1 {
        for datacenter in keyspace
            .datacenters
            .iter()
            .filter(|it| it.replication_factor > 0)
        {
            let level = format!("LOCAL_QUORUM in {}", datacenter.name);
            margin(keyspace, &level, &datacenter.local_quorum, findings);
        }
    }
}

/// A keyspace with one or two replicas tolerates no failure by design, which is not a fault.
fn margin(keyspace: &KeyspaceSummary, level: &str, margin: &Margin, findings: &mut Findings) {
    if margin.spare_nodes_when_healthy < 0 {
        let message =
            format!("{level} is unavailable, because it needs more replicas than there are nodes.");
        let advice =
            "Add nodes, or lower the replication factor with ALTER KEYSPACE. To list the nodes:";
        let command = format!("{SHOW_NODES} {}", quoted(&keyspace.name));
        findings
            .critical("too_few_nodes", &keyspace.name, message)
            .fix(advice, command);
    } else if margin.spare_nodes < 0 {
        let percent = (100.0 * margin.unavailable_fraction).max(1.0);
        let message = format!("{level} is unavailable for {percent:.0}% of the data.");
        findings
            .critical("quorum_lost", &keyspace.name, message)
            .fix(START_NODES, SHOW_NODES);
    } else if margin.spare_nodes == 0 && margin.spare_nodes_when_healthy > 0 {
        let message = format!("{level} becomes unavailable if one more node fails.");
        findings
            .warning("quorum_at_risk", &keyspace.name, message)
            .fix(START_NODES, SHOW_NODES);
    }
}

/// A datacenter with one rack does not use racks, which is the default.
fn racks(keyspace: &KeyspaceSummary, findings: &mut Findings) {
    for datacenter in &keyspace.datacenters {
        let (replicas, racks) = (datacenter.replication_factor, datacenter.racks);
        if 1 < racks && racks < replicas && replicas.div_ceil(racks) > (replicas - 1) / 2 {
            let message = format!(
                "{} has {racks} racks for {replicas} replicas, so the loss of one rack can break a quorum.",
                datacenter.name
            );
            let advice = "Add nodes in another rack. To list the racks:";
            let command = format!("{SHOW_NODES} {}", quoted(&keyspace.name));
            findings
                .warning("too_few_racks", &keyspace.name, message)
                .fix(advice, command);
        }
    }
}

fn settings(report: &Report, findings: &mut Findings) {
    for setting in &report.differing_settings {
        let values = setting
            .values
            .iter()
            .map(|(value, nodes)| format!("{:?} on {}", shortened(value), listed(nodes)));
        let message = format!(
            "The setting differs between nodes: {}.",
            listed(&values.collect::<Vec<_>>())
        );
        let fault = findings.warning("settings_differ", &setting.name, message);
        let is_live = report
            .settings
            .iter()
            .any(|known| known.name == setting.name && known.live);
        match setting.values.iter().max_by_key(|(_, nodes)| nodes.len()) {
            Some((commonest, _)) if is_live => {
                let command = format!(
                    "quorate admin settings set {} {}",
                    quoted(&setting.name),
                    quoted(commonest)
                );
                fault.fix("Set one value for the whole cluster.", command);
            }
            _ => fault.fix(
                "Correct the configuration of the nodes that differ, and restart them.",
                "sudoedit /etc/quorate/quorate.toml",
            ),
        }
    }
}
