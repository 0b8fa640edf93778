//! Checks of each node's process, disk and clock.

use super::text::{latency, listed, period, quoted, shortened, size};
use super::{
    CERTIFICATE_DAYS, CLOCK_SKEW_SECS, DISK_FREE_SHARE, Findings, disk_usage, has_condition,
    measured,
};
use crate::logs::escape;
use crate::{Encryption, Latency, NodeReport, NodeStats, Report};

const SHOW_LOG: &str = "sudo journalctl -u quorate -n 100";
const SHOW_DISKS: &str = "iostat -x 1 5";
/// The time that a restarted node gets to connect to its peers.
const STARTUP_SECS: u64 = 60;
/// A shorter shortage of memory is ordinary backpressure.
const LOW_MEMORY_SECS: u64 = 10;
const OPEN_FILES_PERCENT: u64 = 90;
/// The share of a full minute for which the worker threads of a starved node wait for a core.
const CPU_WAIT_SHARE: f64 = 0.8;
const PANIC_REPORTED_SECS: u64 = 3_600;
/// The number of syncs from which their median is meaningful.
const SYNCS_MIN: u64 = 10;
/// The factor by which a slow disk's median sync exceeds that of its peers.
const SLOW_SYNC_FACTOR: u64 = 8;
/// The shortest median sync of a slow disk over a minute, and over the last seconds.
const SLOW_SYNC_MICROS: u64 = 20_000;
const SLOW_RECENT_SYNC_MICROS: u64 = 100_000;
/// A median sync over a minute that is a fault even if the peers are no faster.
const VERY_SLOW_SYNC_MICROS: u64 = 500_000;

pub(super) fn check(report: &Report, findings: &mut Findings) {
    for node in &report.nodes {
        if has_condition(node, "forked") {
            let message =
                "The cluster metadata has forked. Nodes with different histories exchange no rows.";
            let advice = "Choose the side to keep, and restart each node of the other side with --adopt-metadata. The log names the sides:";
            findings
                .critical("forked", &node.address, message)
                .fix(advice, SHOW_LOG);
        }
        if node.up {
            conditions(node, findings);
            clock(node, findings);
        }
    }
    for (node, stats) in measured(report) {
        links(report, node, stats, findings);
        disk_space(node, stats, findings);
        disk_speed(report, node, stats, findings);
        process(node, stats, findings);
        audit_log(node, stats, findings);
        certificates(report, node, stats, findings);
        authorities(node, stats, report.collected_millis, findings);
        revocation_lists(report, node, stats, findings);
    }
    unencrypted_nodes(report, findings);
}

/// Names the plain nodes, once any node has a key. Each holds replicas of the rows that the others protect.
fn unencrypted_nodes(report: &Report, findings: &mut Findings) {
    if measured(report).all(|(_, stats)| stats.process.encryption == Encryption::Off) {
        return;
    }
    for (node, stats) in measured(report) {
        let (message, advice) = match stats.process.encryption {
            Encryption::On => continue,
            Encryption::Pending => (
                "The data directory is not encrypted, because it was created without a key.",
                "Replace the node with an empty one, while all others are up. To find its host ID:",
            ),
            Encryption::Off => (
                "The data directory is not encrypted, but other nodes have a key.",
                "Configure a key, and replace the node with an empty one while all others are up. To find its host ID:",
            ),
        };
        findings
            .warning("unencrypted_node", &node.address, message)
            .fix(advice, "quorate admin status");
    }
}

fn conditions(node: &NodeReport, findings: &mut Findings) {
    if node.disk_full {
        let usage = disk_usage::explain(node.stats.as_ref());
        let message = format!(
            "The node rejects writes because its disk is nearly full.{}",
            usage.details
        );
        findings
            .critical("disk_full", &node.address, message)
            .fix(usage.advice, usage.command);
    }
    if has_condition(node, "disk_stalled") {
        let message = "The disk is not completing writes.";
        let advice = "Check the disk and the kernel log on that machine. The node resumes when the disk recovers.";
        findings
            .critical("disk_stalled", &node.address, message)
            .fix(advice, "sudo dmesg --level=err,warn");
    }
    if has_condition(node, "fenced") {
        let message = "The node may have lost writes, and counts towards no quorum until it has repaired itself.";
        let advice = "Read its log, and start any node that it is waiting for. If that node is lost, use quorate admin accept-data-loss. To read the log with systemd:";
        findings
            .warning("fenced", &node.address, message)
            .fix(advice, SHOW_LOG);
    }
    if has_condition(node, "behind") {
        let message = "The node missed a restore, a view's build or an option change, and serves no reads of those tables until it has caught up.";
        let advice = "It catches up by itself while enough other replicas are up. Its log names the tables and what it waits for:";
        findings
            .warning("behind", &node.address, message)
            .fix(advice, SHOW_LOG);
    }
    if has_condition(node, "corrupt_file") {
        let message = "A table file is corrupt, and the table has not been rebuilt yet.";
        let advice = "The node rebuilds the table from its other replicas, so start any that are down. If it has none, restore it from a backup. The log names the table and what the rebuild waits for:";
        findings
            .critical("corrupt_file", &node.address, message)
            .fix(advice, SHOW_LOG);
    }
}

fn clock(node: &NodeReport, findings: &mut Findings) {
    // A delayed reply looks like an offset, so only the part beyond the measurement's error counts.
    let offset = node
        .clock_offset_ms
        .filter(|ms| ms.abs() - node.clock_error_ms > CLOCK_SKEW_SECS * 1e3);
    let amount = offset.map_or_else(|| "far".to_owned(), |ms| latency((ms.abs() * 1e3) as u64));
    let is_far_behind = has_condition(node, "clock_behind");
    let message = if is_far_behind || offset.is_some_and(|ms| ms < 0.0) {
        format!(
            "The clock is {amount} behind the cluster. The node depends on its peers for the time."
        )
    } else {
        format!(
            "The clock is {amount} ahead of the cluster. The node depends on its peers for the time."
        )
    };
    if is_far_behind || has_condition(node, "clock_ahead") {
        let advice = "Correct the clock of that machine.";
        findings
            .critical("clock_skew", &node.address, message)
            .fix(advice, "sudo chronyc makestep");
    } else if offset.is_some() {
        let advice = "Check time synchronization on that machine.";
        findings
            .warning("clock_skew", &node.address, message)
            .fix(advice, "chronyc tracking");
    }
}

fn links(report: &Report, node: &NodeReport, stats: &NodeStats, findings: &mut Findings) {
    let unreachable: Vec<_> = measured(report)
        .filter(|(peer, theirs)| {
            // A peer whose own gossip still arrives stays up, although no request reaches it.
            let is_avoided = stats.sees_down.contains(&peer.address)
                || stats.sees_silent.contains(&peer.address);
            peer.up && theirs.uptime_secs >= STARTUP_SECS && is_avoided
        })
        .map(|(peer, _)| &peer.address)
        .collect();
    if stats.uptime_secs >= STARTUP_SECS && !unreachable.is_empty() {
        let error = unreachable
            .iter()
            .find_map(|peer| stats.connection_errors.get(*peer));
        let cause = error.map_or_else(String::new, |error| {
            format!(" The last error: {}.", shortened(&escape(&error.message)))
        });
        let message = format!(
            "The node cannot reach peers that are running: {}.{cause}",
            listed(&unreachable)
        );
        let advice = "Check that the network allows internode_port in both directions. To see the node's view:";
        let command = format!(
            "quorate admin status --host {}",
            quoted(&node.client_address)
        );
        findings
            .warning("peer_unreachable", &node.address, message)
            .fix(advice, command);
    }
}

fn disk_space(node: &NodeReport, stats: &NodeStats, findings: &mut Findings) {
    let (free, total) = (stats.process.disk_free_bytes, stats.process.disk_size_bytes);
    let writable = stats.storage.writable_bytes.unwrap_or(free);
    let watermark = free.saturating_sub(writable);
    // Other files may fill most of a large disk that still has ample space for this node.
    let is_tight = writable < watermark.max(node.data_bytes.unwrap_or(0));
    if !node.disk_full && is_tight && (free as f64) < total as f64 * DISK_FREE_SHARE {
        let (free, total, writable) = (size(free), size(total), size(writable));
        let usage = disk_usage::explain(Some(stats));
        let message = format!(
            "The disk has {free} free of {total}. Writes will be rejected after another {writable}.{}",
            usage.details
        );
        findings
            .warning("disk_space", &node.address, message)
            .fix(usage.advice, usage.command);
    }
}

/// Compares medians within a datacenter, because a busy machine has slow outliers and a shared disk slows all nodes.
fn disk_speed(report: &Report, node: &NodeReport, stats: &NodeStats, findings: &mut Findings) {
    let median = |syncs: &Latency| (syncs.count >= SYNCS_MIN).then_some(syncs.p50_micros);
    let compared = |syncs: fn(&NodeStats) -> &Latency, floor: u64| {
        let own = median(syncs(stats)).filter(|own| *own >= floor)?;
        let mut peers: Vec<u64> = measured(report)
            .filter(|(peer, _)| peer.address != node.address && peer.datacenter == node.datacenter)
            .filter_map(|(_, theirs)| median(syncs(theirs)))
            .collect();
        peers.sort_unstable();
        let usual = *peers.get(peers.len().checked_sub(1)? / 2)?;
        (own / SLOW_SYNC_FACTOR >= usual).then(|| {
            format!(
                "{}, against {} on the other nodes",
                latency(own),
                latency(usual)
            )
        })
    };
    let very_slow =
        median(&stats.last_minute.log_syncs).filter(|own| *own >= VERY_SLOW_SYNC_MICROS);
    let slow = compared(|stats| &stats.recent.log_syncs, SLOW_RECENT_SYNC_MICROS)
        .or_else(|| compared(|stats| &stats.last_minute.log_syncs, SLOW_SYNC_MICROS))
        .or_else(|| very_slow.map(latency));
    if let Some(time) = slow {
        let message = format!("The disk is slow: a commit log sync takes about {time}.");
        let advice = "On that machine, look for a failing or throttled disk, or another process that uses it.";
        findings
            .warning("slow_disk", &node.address, message)
            .fix(advice, SHOW_DISKS);
    }
}

fn audit_log(node: &NodeReport, stats: &NodeStats, findings: &mut Findings) {
    if let Some(failure) = &stats.process.audit_failure {
        let message = format!("The audit log cannot be written to {failure}.");
        let advice = "Restore that destination. Until then, the node refuses audited requests or may drop their records, as audit_on_full selects. To read its log with systemd:";
        findings
            .critical("audit_failing", &node.address, message)
            .fix(advice, SHOW_LOG);
    }
}

fn process(node: &NodeReport, stats: &NodeStats, findings: &mut Findings) {
    let process = &stats.process;
    if process.low_memory_secs >= LOW_MEMORY_SECS {
        let (time, limit) = (
            period(process.low_memory_secs),
            size(process.memory_limit_bytes),
        );
        let message = format!(
            "The node has been rejecting requests for {time} because it is near its memory limit of {limit}."
        );
        let advice = "Give the node more memory, or reduce the concurrency of its clients. To see its memory use:";
        let command = format!("quorate admin info --host {}", quoted(&node.client_address));
        findings
            .critical("low_memory", &node.address, message)
            .fix(advice, command);
    }
    if let Some(share) = stats.last_minute.cpu_wait_share
        && share >= CPU_WAIT_SHARE
        && stats.last_minute.secs >= 60.0
    {
        let message = format!(
            "The worker threads waited for a processor core for {:.0}% of the last minute.",
            100.0 * share
        );
        let advice =
            "On that machine, look for other busy processes, or for a CPU limit that is too low.";
        findings
            .warning("cpu_starved", &node.address, message)
            .fix(advice, "top -b -n 1");
    }
    let (open, limit) = (process.open_files, process.open_files_max);
    if open.saturating_mul(100).checked_div(limit) >= Some(OPEN_FILES_PERCENT) {
        let message = format!("The node uses {open} of its {limit} file descriptors.");
        let advice = "Raise LimitNOFILE on that machine, and restart the node. With systemd:";
        findings
            .warning("open_files", &node.address, message)
            .fix(advice, "sudo systemctl edit quorate");
    }
    if let Some(secs) = stats
        .panic_secs_ago
        .filter(|secs| *secs < PANIC_REPORTED_SECS)
    {
        let message = format!(
            "An internal error aborted a request or task {} ago.",
            period(secs)
        );
        findings
            .warning("internal_error", &node.address, message)
            .fix(
                "Report the bug, and attach a bundle.",
                "quorate admin bundle",
            );
    }
}

/// Nodes go on trusting an expired CA, but other programs reject the certificates that it has issued.
fn authorities(node: &NodeReport, stats: &NodeStats, now_millis: u64, findings: &mut Findings) {
    for certificate in &stats.process.certificates {
        let Some(millis) = certificate.authority_expires_millis else {
            continue;
        };
        let state = match millis.saturating_sub(now_millis) / 1_000 {
            0 => "has expired".to_owned(),
            secs if secs < CERTIFICATE_DAYS * 86_400 => format!("expires in {}", period(secs)),
            _ => continue,
        };
        let message = format!("A CA that is trusted for {} {state}.", certificate.used_for);
        findings.warning("certificate", &node.address, message).fix(
            "Renew the CA, or remove it from the authority file if no certificate needs it. To reload the file at once:",
            "sudo systemctl reload quorate",
        );
    }
}

/// An expired list stays in use, so nothing else shows that later revocations are missing.
fn revocation_lists(
    report: &Report,
    node: &NodeReport,
    stats: &NodeStats,
    findings: &mut Findings,
) {
    for certificate in &stats.process.certificates {
        let expiry = certificate.revocation_list_expires_millis;
        if expiry.is_some_and(|millis| millis <= report.collected_millis) {
            let message = format!(
                "A revocation list for {} has expired, and lacks any later revocations.",
                certificate.used_for
            );
            findings.warning("revocation_list", &node.address, message).fix(
                "Install the CA's current list on that machine. No restart is needed. To reload it at once:",
                "sudo systemctl reload quorate",
            );
        }
    }
}

fn certificates(report: &Report, node: &NodeReport, stats: &NodeStats, findings: &mut Findings) {
    for certificate in &stats.process.certificates {
        let name = if certificate.intermediate {
            format!(
                "An intermediate CA of the TLS certificate for {}",
                certificate.used_for
            )
        } else {
            format!("The TLS certificate for {}", certificate.used_for)
        };
        let secs_left = certificate
            .expires_millis
            .saturating_sub(report.collected_millis)
            / 1_000;
        let fault = if secs_left == 0 {
            findings.critical("certificate", &node.address, format!("{name} has expired."))
        } else if secs_left < CERTIFICATE_DAYS * 86_400 {
            findings.warning(
                "certificate",
                &node.address,
                format!("{name} expires in {}.", period(secs_left)),
            )
        } else {
            continue;
        };
        fault.fix(
            "Replace the certificate and key files on that machine. No restart is needed. To reload them at once:",
            "sudo systemctl reload quorate",
        );
    }
}
