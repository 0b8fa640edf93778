groups:
  - name: quorate
    rules:
      - alert: QuorateSilent
        expr: "max by (job, namespace, cluster) (up{job=~\"quorate.*\"}) == 0 or (max by (job, namespace, cluster) (max_over_time(quorate_build_info[1h]) unless on (instance) quorate_build_info) unless max by (job, namespace, cluster) (quorate_build_info)) or on () absent(quorate_build_info)"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "Prometheus receives no metrics from any node of a Quorate cluster."
          description: "Check that the nodes are running, and read the end of their logs."
          runbook_url: "docs/runbooks/node-down.md"
      - alert: QuorateNoQuorum
        expr: "max by (job, namespace, cluster, keyspace) (quorate_ranges_without_quorum) > 0"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "LOCAL_QUORUM requests fail for part of keyspace {{ $labels.keyspace }} because too many replicas are down."
          description: "Start the nodes that `quorate admin status` shows as down."
          runbook_url: "docs/runbooks/node-down.md"
      - alert: QuorateLockStuck
        expr: "max by (job, namespace, cluster) (quorate_transaction_lock_oldest_seconds) > 10"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "A transaction's lock cannot be released without more replicas, so requests to its partition fail."
          description: "`quorate admin doctor` names both partitions. Start the nodes that are down; the lock is then released automatically."
          runbook_url: "docs/runbooks/stuck-lock.md"
      - alert: QuorateFeedOutboxFull
        expr: "max by (job, namespace, cluster, keyspace, table) (quorate_feed_outbox_full) == 1"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The unpublished changes of {{ $labels.keyspace }}.{{ $labels.table }} exceed a quarter of a replica's free disk space."
          description: "Run `quorate admin doctor` to see why the change feed is behind. Let it catch up, enlarge the disk or disable the feed before the disk is full."
          runbook_url: "docs/runbooks/stalled-feed.md"
      - alert: QuorateDiskFull
        expr: "quorate_disk_writes_refused == 1"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes because its disk is nearly full."
          description: "Enlarge the disk, or drop or truncate a table. The node accepts writes again without a restart."
          runbook_url: "docs/runbooks/disk-full.md"
      - alert: QuorateDiskAlmostFull
        expr: "quorate_disk_free_bytes / quorate_disk_size_bytes < 0.1"
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "The disk of {{ $labels.instance }} has less than 10% free space."
          description: "Add a node or enlarge the disk."
          runbook_url: "docs/runbooks/disk-full.md"
      - alert: QuorateForked
        expr: "quorate_condition{condition=\"forked\"} == 1"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The metadata history of {{ $labels.instance }} differs from that of another node, so the two exchange no rows."
          description: "Choose the side to keep, and restart each node of the other side with --adopt-metadata."
          runbook_url: "docs/runbooks/fork.md"
      - alert: QuorateDiskStalled
        expr: "quorate_condition{condition=\"disk_stalled\"} == 1"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The disk of {{ $labels.instance }} is not completing writes."
          description: "Check the disk and the kernel log. The node resumes when the disk recovers."
          runbook_url: "docs/runbooks/node-down.md"
      - alert: QuorateClockAhead
        expr: "quorate_condition{condition=\"clock_ahead\"} == 1"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The clock of {{ $labels.instance }} is more than 30 seconds ahead of the cluster."
          description: "Correct the clock of the machine."
          runbook_url: "docs/runbooks/wrong-clock.md"
      - alert: QuorateClockBehind
        expr: "quorate_condition{condition=\"clock_behind\"} == 1"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The clock of {{ $labels.instance }} is more than 30 seconds behind the cluster."
          description: "Correct the clock of the machine."
          runbook_url: "docs/runbooks/wrong-clock.md"
      - alert: QuorateWritesLost
        expr: "max by (job, namespace, cluster) (quorate_tables_with_losses) > 0"
        for: 0m
        labels:
          severity: page
        annotations:
          summary: "Writes that were acknowledged at QUORUM may have been lost."
          description: "Run `quorate admin verify --repair` to list the tables. Restore or rewrite their data, then repeat it with --accept-loss."
          runbook_url: "docs/runbooks/lost-writes.md"
      - alert: QuorateFenced
        expr: "quorate_condition{condition=\"fenced\"} == 1"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} may have lost acknowledged writes. It counts as down until it is repaired."
          description: "Read the node's log for the cause, and start any node that it is waiting for."
          runbook_url: "docs/runbooks/fenced-node.md"
      - alert: QuorateCorruptFile
        expr: "quorate_condition{condition=\"corrupt_file\"} == 1"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has a corrupt table file and has not been able to rebuild the table."
          description: "Start the replicas that are down. If the table has no other replica, restore it from a backup or truncate it."
          runbook_url: "docs/runbooks/corrupt-file.md"
      - alert: QuorateBackupOverdue
        expr: "quorate_backup_age_seconds > 2 * quorate_backup_interval_seconds"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "The newest backup in repository {{ $labels.repository }} is older than two intervals of its schedule."
          description: "Run `quorate admin job list` and `quorate admin backup run` to see why backups fail or wait."
          runbook_url: "docs/runbooks/backup-failed.md"
      - alert: QuorateBackupFailed
        expr: "quorate_backup_failed == 1"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The last {{ $labels.kind }} job or check of repository {{ $labels.repository }} failed."
          description: "`quorate admin job list` shows the error. Fix its cause and repeat the job. After a failed verification or coverage check, take a new backup and verify it with `--deep`."
          runbook_url: "docs/runbooks/backup-failed.md"
      - alert: QuorateArchiveLagging
        expr: "quorate_archive_lag_seconds > 300"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The commit log archive of {{ $labels.instance }} is more than five minutes behind."
          description: "`quorate admin backup archive REPOSITORY` shows the error. Fix it before the node has to delete the log that it is holding."
          runbook_url: "docs/runbooks/backup-failed.md"
      - alert: QuorateArchiveGap
        expr: "increase(quorate_archive_gaps_total[1h]) > 0"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The commit log archive of {{ $labels.instance }} has a new gap."
          description: "The node's log gives the reason, and `quorate admin backup list REPOSITORY` shows the times that can still be restored. The cluster takes a new backup if it needs one."
          runbook_url: "docs/runbooks/backup-failed.md"
      - alert: QuorateArchiveNotRestorable
        expr: "quorate_archive_restorable_age_seconds > 900"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The commit log archive is on, but no time in the last 15 minutes can be restored."
          description: "`quorate admin job list` shows whether a backup is closing the gap. If not, run `quorate admin backup verify REPOSITORY`, start the nodes that are down, or take a backup."
          runbook_url: "docs/runbooks/backup-failed.md"
      - alert: QuorateDiskFilling
        expr: "quorate_disk_free_bytes / quorate_disk_size_bytes < 0.2 or predict_linear(quorate_disk_free_bytes[6h], 86400) < 0"
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "The disk of {{ $labels.instance }} has less than 20% free space, or is predicted to fill up within a day."
          description: "Add a node. `quorate admin plan join` shows how much data it would take over."
          runbook_url: "docs/runbooks/disk-full.md"
      - alert: QuorateOneFailureAway
        expr: "max by (job, namespace, cluster, keyspace) (quorate_ranges_one_failure_from_it) > 0"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "If one more node fails, LOCAL_QUORUM requests will fail for part of keyspace {{ $labels.keyspace }}."
          description: "Start or replace the node that is down."
          runbook_url: "docs/runbooks/node-down.md"
      - alert: QuorateCrashLoop
        expr: "changes(process_start_time_seconds{job=~\"quorate.*\"}[30m]) >= 3"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has restarted at least three times in 30 minutes."
          description: "Read the end of the node's log before each restart, and the kernel log for a lack of memory."
          runbook_url: "docs/runbooks/node-down.md"
      - alert: QuorateNodeDown
        expr: "max by (job, namespace, cluster) (quorate_peers{state=\"down\"}) > 0"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "At least one node sees another node as down."
          description: "Find the node with `quorate admin status` and start it. If it is permanently lost, replace it."
          runbook_url: "docs/runbooks/node-down.md"
      - alert: QuorateUnwatched
        expr: "up{job=~\"quorate.*\"} == 0"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}, so disk and certificate alerts cannot fire for that node."
          description: "Check the scrape error on the Targets page of Prometheus."
          runbook_url: "docs/runbooks/cannot-connect.md"
      - alert: QuorateMetadataStuck
        expr: "max by (job, namespace, cluster) (quorate_metadata_majority) == 0"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "A majority of the metadata replicas is down, so schema and topology changes fail."
          description: "Start the metadata replicas, which `quorate admin describecluster` lists. If they are permanently lost, run `quorate admin recover`."
          runbook_url: "docs/runbooks/lost-metadata-quorum.md"
      - alert: QuorateFeedBacklog
        expr: "max by (job, namespace, cluster, keyspace, table) (quorate_feed_outbox_age_seconds) > 60"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "Changes of {{ $labels.keyspace }}.{{ $labels.table }} wait for more than a minute before they are published."
          description: "Run `quorate admin doctor` to see why the change feed is behind."
          runbook_url: "docs/runbooks/stalled-feed.md"
      - alert: QuorateFeedConsumerLagging
        expr: "max by (job, namespace, cluster, keyspace, table) (quorate_feed_consumer_lag_ratio) > 0.75"
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "A feed consumer of {{ $labels.keyspace }}.{{ $labels.table }} is behind by over three quarters of the ttl, so its cursor may soon expire."
          description: "Speed the consumer up. `quorate admin doctor` names the node to which it is connected."
          runbook_url: "docs/runbooks/stalled-feed.md"
      - alert: QuorateFeedChangesSkipped
        expr: "sum by (job, namespace, cluster, keyspace, table) (increase(quorate_feed_expired_reads_total[10m])) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "A log table's reader skipped expired changes of {{ $labels.keyspace }}.{{ $labels.table }}."
          description: "Rebuild the reader's output, unless it began with the oldest change."
          runbook_url: "docs/runbooks/stalled-feed.md"
      - alert: QuorateFeedNamedConsumerBehind
        expr: "max by (job, namespace, cluster, keyspace, table, consumer) (quorate_feed_named_consumer_stopped > 0 or quorate_feed_named_consumer_lag_ratio > 0.75)"
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "The consumer {{ $labels.consumer }} of {{ $labels.keyspace }}.{{ $labels.table }} has stopped, or its changes will soon expire."
          description: "Start a member, or drop the consumer."
          runbook_url: "docs/runbooks/stalled-feed.md"
      - alert: QuorateRepairOld
        expr: "quorate_repair_age_seconds > ignoring (keyspace, table) group_left () (3 * quorate_repair_interval_seconds)"
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "Some ranges of {{ $labels.keyspace }}.{{ $labels.table }} have not been fully repaired for three repair intervals."
          description: "Run `quorate admin repair --why` to see what blocks the repair."
          runbook_url: "docs/runbooks/repair-overdue.md"
      - alert: QuorateNeverCompared
        expr: "max by (job, namespace, cluster, keyspace, table) (quorate_ranges_never_compared) > 0"
        for: 2d
        labels:
          severity: ticket
        annotations:
          summary: "Some ranges of {{ $labels.keyspace }}.{{ $labels.table }} have been waiting for their first full repair for two days."
          description: "Run `quorate admin repair --why` to see what blocks the repair."
          runbook_url: "docs/runbooks/repair-overdue.md"
      - alert: QuorateHintsExpiring
        expr: "increase(quorate_hints_total{outcome=~\"expired|refused\"}[10m]) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has discarded hints because another node was down for too long or its own disk is full."
          description: "No action is needed, because repair delivers the missed writes. Watch for the RepairOld alert."
          runbook_url: "docs/runbooks/repair-overdue.md"
      - alert: QuorateAuditFailing
        expr: "increase(quorate_audit_records_total{outcome=~\"dropped|refused\"}[10m]) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log fast enough, so it has dropped records or refused requests."
          description: "Check the node's log and the disk that holds the audit log."
          runbook_url: "docs/runbooks/failing-requests.md"
      - alert: QuorateRefusing
        expr: "sum without (operation, level, result) (rate(quorate_requests_total{result=~\"overloaded|timeout|failed|unavailable\"}[5m])) > 0.01 * sum without (operation, level, result) (rate(quorate_requests_total[5m]))"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "More than 1% of the requests to {{ $labels.instance }} fail with Overloaded, Unavailable, a timeout or a server error."
          description: "Check quorate_requests_total on the dashboard to see which requests fail and with which result."
          runbook_url: "docs/runbooks/failing-requests.md"
      - alert: QuorateClientErrors
        expr: "sum by (job, namespace, cluster) (rate(quorate_requests_total{result=\"refused\"}[5m])) > 0.1 and sum by (job, namespace, cluster) (rate(quorate_requests_total{result=\"refused\"}[5m])) > 0.01 * sum by (job, namespace, cluster) (rate(quorate_requests_total[5m]))"
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "More than 1% of all requests are refused as invalid or unauthorized."
          description: "`quorate admin doctor` names the statement, the role and the cause."
          runbook_url: "docs/runbooks/failing-requests.md"
      - alert: QuorateSlow
        expr: "histogram_quantile(0.99, sum by (job, namespace, cluster, le, operation) (rate(quorate_request_duration_seconds_bucket[5m]))) > 5 * histogram_quantile(0.99, sum by (job, namespace, cluster, le, operation) (rate(quorate_request_duration_seconds_bucket[5m] offset 1w))) > 0.05"
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "The p99 latency of {{ $labels.operation }} requests is more than five times as high as a week ago."
          description: "Check the dashboard row \"Causes of latency\"."
          runbook_url: "docs/runbooks/slow-queries.md"
      - alert: QuorateClockSkew
        expr: "quorate_clock_skew_seconds > 0.5"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The clocks of {{ $labels.instance }} and another node differ by more than 0.5 seconds."
          description: "Check time synchronization on the nodes, for example with `chronyc tracking`."
          runbook_url: "docs/runbooks/wrong-clock.md"
      - alert: QuorateMovementStuck
        expr: "max by (job, namespace, cluster) (quorate_movement_step{step=\"copying\"}) == 1 and max by (job, namespace, cluster) (changes(quorate_movement_bytes[1h])) == 0"
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "A range movement has streamed no data for two hours."
          description: "Run `quorate admin movement` to see whether it is paused and which nodes it is waiting for."
          runbook_url: "docs/runbooks/stuck-movement.md"
      - alert: QuorateCertificateEnds
        expr: "quorate_certificate_expiry_timestamp_seconds - time() < 14 * 86400"
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "A TLS certificate of {{ $labels.instance }} expires within two weeks."
          description: "Replace the certificate and key files. The node reloads them without a restart."
          runbook_url: "docs/runbooks/cannot-connect.md"
      - alert: QuorateNotFinalized
        expr: "max by (job, namespace, cluster) (quorate_level{of=\"build\"}) > max by (job, namespace, cluster) (quorate_level{of=\"cluster\"})"
        for: 7d
        labels:
          severity: ticket
        annotations:
          summary: "An upgrade started a week ago and has not been finalized."
          description: "Upgrade the remaining nodes, then run `quorate admin finalize`. You cannot roll back after that."
          runbook_url: "docs/runbooks/configuration.md"
      - alert: QuoratePanicked
        expr: "increase(quorate_panics_total[1h]) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "A request or background task on {{ $labels.instance }} was aborted by an internal error."
          description: "Report the bug and include the node's log."
          runbook_url: "docs/runbooks/internal-error.md"
