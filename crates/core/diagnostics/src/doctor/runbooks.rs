//! Maps each check to its runbook. A new check also needs a row in `docs/reference/diagnostics.md`, and a line in
//! `FAULTS` in `tests.rs`. Only the checks listed there are compared with the manual.

/// Returns the path of a check's runbook in the repository, or `None` for an unknown check.
pub(super) fn path(check: &str) -> Option<String> {
    let name = match check {
        "node_down" | "node_silent" | "node_paused" | "peer_unreachable" | "quorum_lost"
        | "quorum_at_risk" | "disk_stalled" => "node-down",
        "metadata_quorum" => "lost-metadata-quorum",
        "cluster_conflict" => "node-lost",
        "corrupt_file" => "corrupt-file",
        "behind" | "hints_expired" | "repair_overdue" => "repair-overdue",
        "fenced" => "fenced-node",
        "forked" => "fork",
        "disk_full" | "disk_space" => "disk-full",
        "clock_skew" => "wrong-clock",
        "slow_disk" | "cpu_starved" | "hot_partition" | "large_partition" | "filtering_scan"
        | "tombstone_scan" | "slow_requests" | "slow_link" | "contention" => "slow-queries",
        "failing_requests" | "failing_statement" | "low_memory" | "audit_failing" => {
            "failing-requests"
        }
        "open_files" | "connections" | "certificate" | "revocation_list" => "cannot-connect",
        "lock_stuck" => "stuck-lock",
        "feed_stalled"
        | "feed_backlog"
        | "feed_outbox_full"
        | "feed_consumer_lagging"
        | "feed_consumer_stopped"
        | "feed_consumer_expired" => "stalled-feed",
        "data_lost" | "client_clock" => "lost-writes",
        "movement_stuck" | "handover_owed" | "change_blocked" => "stuck-movement",
        "backup_overdue" | "backup_failed" | "job_blocked" | "archive_lagging" => "backup-failed",
        "too_few_nodes" | "too_few_racks" | "settings_differ" | "upgrade_unfinished"
        | "unencrypted_node" => "configuration",
        "internal_error" => "internal-error",
        _ => return None,
    };
    Some(format!("docs/runbooks/{name}.md"))
}
