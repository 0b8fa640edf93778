# Cases for `promtool test rules`: for each alert an input where it fires, and one where it does not.
#
# Where an alert tells nodes, keyspaces or operations apart, both inputs stand side by side and only "bad" may fire.
# Where it is one for the whole cluster, one input follows the other.
rule_files: [../../deploy/monitoring/alerts.yaml]
# Some cases last a week: minute by minute that takes too long. So a `for` is checked only to the half hour.
evaluation_interval: 30m
tests:
  - name: Silent
    interval: 30m
    input_series:
      - {series: 'quorate_build_info', values: 1x2 stale}
    promql_expr_test:
      - {expr: &Silent 'count(ALERTS{alertname="QuorateSilent",alertstate="firing"})', eval_time: 2h, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *Silent, eval_time: 1h, exp_samples: []}
  - name: NoQuorum
    interval: 30m
    input_series:
      - {series: 'quorate_ranges_without_quorum{keyspace="bad"}', values: 1x1}
      - {series: 'quorate_ranges_without_quorum{keyspace="good"}', values: 0x1}
    promql_expr_test:
      - expr: count by (keyspace) (ALERTS{alertname="QuorateNoQuorum",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{keyspace="bad"}', value: 1}]
  - name: LockStuck
    interval: 30m
    input_series:
      - {series: 'quorate_transaction_lock_oldest_seconds', values: 2x3 60x3}
    promql_expr_test:
      - {expr: &LockStuck 'count(ALERTS{alertname="QuorateLockStuck",alertstate="firing"})', eval_time: 3h, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *LockStuck, eval_time: 1h, exp_samples: []}
  - name: Unwatched
    interval: 30m
    input_series:
      - {series: 'up{job="quorate",instance="bad"}', values: 0x1}
      - {series: 'up{job="quorate",instance="good"}', values: 1x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateUnwatched",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: DiskFull
    interval: 30m
    input_series:
      - {series: 'quorate_disk_writes_refused{instance="bad"}', values: 1x1}
      - {series: 'quorate_disk_writes_refused{instance="good"}', values: 0x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateDiskFull",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: DiskAlmostFull
    interval: 30m
    input_series:
      - {series: 'quorate_disk_free_bytes{instance="bad"}', values: 9x1}
      - {series: 'quorate_disk_free_bytes{instance="good"}', values: 11x1}
      - {series: 'quorate_disk_size_bytes{instance="bad"}', values: 100x1}
      - {series: 'quorate_disk_size_bytes{instance="good"}', values: 100x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateDiskAlmostFull",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: DiskFilling
    interval: 30m
    input_series:
      - {series: 'quorate_disk_free_bytes{instance="bad"}', values: 190x8}
      - {series: 'quorate_disk_free_bytes{instance="good"}', values: 500-8x8}
      - {series: 'quorate_disk_free_bytes{instance="bad soon"}', values: 500-12x8}
      - {series: 'quorate_disk_size_bytes{instance="bad"}', values: 1000x8}
      - {series: 'quorate_disk_size_bytes{instance="good"}', values: 1000x8}
      - {series: 'quorate_disk_size_bytes{instance="bad soon"}', values: 1000x8}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateDiskFilling",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{labels: '{instance="bad"}', value: 1}, {labels: '{instance="bad soon"}', value: 1}]
  - name: OneFailureAway
    interval: 30m
    input_series:
      - {series: 'quorate_ranges_one_failure_from_it{keyspace="bad"}', values: 1 1}
      - {series: 'quorate_ranges_one_failure_from_it{keyspace="good"}', values: 0 1}
    promql_expr_test:
      - expr: count by (keyspace) (ALERTS{alertname="QuorateOneFailureAway",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{keyspace="bad"}', value: 1}]
  - name: NodeDown
    interval: 30m
    input_series:
      - {series: 'quorate_peers{state="down"}', values: 0x3 1x3}
      - {series: 'quorate_peers{state="up"}', values: 2x3 1x3}
    promql_expr_test:
      - {expr: &NodeDown 'count(ALERTS{alertname="QuorateNodeDown",alertstate="firing"})', eval_time: 150m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *NodeDown, eval_time: 2h, exp_samples: []}
  - name: MetadataStuck
    interval: 30m
    input_series:
      - {series: 'quorate_metadata_majority{instance="a"}', values: 0x3}
      - {series: 'quorate_metadata_majority{instance="b"}', values: 1 1 0 0}
    promql_expr_test:
      - {expr: &MetadataStuck 'count(ALERTS{alertname="QuorateMetadataStuck",alertstate="firing"})', eval_time: 90m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *MetadataStuck, eval_time: 30m, exp_samples: []}
  - name: RepairOld
    interval: 30m
    input_series:
      - {series: 'quorate_repair_age_seconds{instance="bad",keyspace="k",table="t"}', values: 301x2}
      - {series: 'quorate_repair_age_seconds{instance="good",keyspace="k",table="t"}', values: 299x2}
      - {series: 'quorate_repair_interval_seconds{instance="bad"}', values: 100x2}
      - {series: 'quorate_repair_interval_seconds{instance="good"}', values: 100x2}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateRepairOld",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: NeverCompared
    interval: 30m
    input_series:
      - {series: 'quorate_ranges_never_compared{keyspace="bad"}', values: 1x96}
      - {series: 'quorate_ranges_never_compared{keyspace="good"}', values: 0 1x95}
    promql_expr_test:
      - expr: count by (keyspace) (ALERTS{alertname="QuorateNeverCompared",alertstate="firing"})
        eval_time: 2d
        exp_samples: [{labels: '{keyspace="bad"}', value: 1}]
  - name: HintsExpiring
    interval: 5m
    input_series:
      - {series: 'quorate_hints_total{instance="bad",outcome="expired"}', values: 0x5 1}
      - {series: 'quorate_hints_total{instance="bad too",outcome="refused"}', values: 0x5 1}
      - {series: 'quorate_hints_total{instance="good",outcome="expired"}', values: 7x6}
      - {series: 'quorate_hints_total{instance="good",outcome="stored"}', values: 0+9x6}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateHintsExpiring",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}, {labels: '{instance="bad too"}', value: 1}]
  - name: AuditFailing
    interval: 5m
    input_series:
      - {series: 'quorate_audit_records_total{instance="bad",outcome="dropped"}', values: 0x5 1}
      - {series: 'quorate_audit_records_total{instance="bad too",outcome="refused"}', values: 0x5 1}
      - {series: 'quorate_audit_records_total{instance="good",outcome="dropped"}', values: 7x6}
      - {series: 'quorate_audit_records_total{instance="good",outcome="written"}', values: 0+9x6}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateAuditFailing",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}, {labels: '{instance="bad too"}', value: 1}]
  - name: Refusing
    interval: 1m
    input_series:
      - {series: 'quorate_requests_total{instance="bad",result="ok"}', values: 0+1000x60}
      - {series: 'quorate_requests_total{instance="good",result="ok"}', values: 0+1000x60}
      - {series: 'quorate_requests_total{instance="bad",result="timeout"}', values: 0+11x60}
      - {series: 'quorate_requests_total{instance="good",result="timeout"}', values: 0+9x60}
      - {series: 'quorate_requests_total{instance="good",result="refused"}', values: 0+50x60}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateRefusing",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  # A week ago both took up to 16 ms; now one takes up to 128 ms, the other up to 64 ms.
  - name: Slow
    interval: 1m
    input_series:
      - {series: 'quorate_request_duration_seconds_bucket{operation="bad",le="0.016"}', values: 0+9x60 _x10019 540x60}
      - {series: 'quorate_request_duration_seconds_bucket{operation="bad",le="0.128"}', values: 0+9x60 _x10019 540+9x60}
      - {series: 'quorate_request_duration_seconds_bucket{operation="bad",le="+Inf"}', values: 0+9x60 _x10019 540+9x60}
      - {series: 'quorate_request_duration_seconds_bucket{operation="good",le="0.016"}', values: 0+9x60 _x10019 540x60}
      - {series: 'quorate_request_duration_seconds_bucket{operation="good",le="0.064"}', values: 0+9x60 _x10019 540+9x60}
      - {series: 'quorate_request_duration_seconds_bucket{operation="good",le="+Inf"}', values: 0+9x60 _x10019 540+9x60}
    promql_expr_test:
      - expr: count by (operation) (ALERTS{alertname="QuorateSlow",alertstate="firing"})
        eval_time: 7d1h
        exp_samples: [{labels: '{operation="bad"}', value: 1}]
  - name: ClockSkew
    interval: 30m
    input_series:
      - {series: 'quorate_clock_skew_seconds{instance="bad"}', values: 0.6x1}
      - {series: 'quorate_clock_skew_seconds{instance="good"}', values: 0.4x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateClockSkew",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: MovementStuck
    interval: 30m
    input_series:
      - {series: 'quorate_movement_step{step="copying"}', values: 1x8}
      - {series: 'quorate_movement_bytes{state="done"}', values: 0+1x3 3x4}
    promql_expr_test:
      - {expr: &MovementStuck 'count(ALERTS{alertname="QuorateMovementStuck",alertstate="firing"})', eval_time: 4h, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *MovementStuck, eval_time: 90m, exp_samples: []}
  - name: Panicked
    interval: 30m
    input_series:
      - {series: 'quorate_panics_total{instance="bad"}', values: 0 1}
      - {series: 'quorate_panics_total{instance="good"}', values: 1 1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuoratePanicked",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  # Time begins at 0: one ends after 14 days, the other after 15.
  - name: CertificateEnds
    interval: 30m
    input_series:
      - {series: 'quorate_certificate_expiry_timestamp_seconds{instance="bad"}', values: 1209600x3}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{instance="good"}', values: 1296000x3}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateCertificateEnds",alertstate="firing"})
        eval_time: 90m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: NotFinalized
    interval: 30m
    input_series:
      - {series: 'quorate_level{of="build"}', values: 1 2x336}
      - {series: 'quorate_level{of="cluster"}', values: 1x337}
    promql_expr_test:
      - {expr: &NotFinalized 'count(ALERTS{alertname="QuorateNotFinalized",alertstate="firing"})', eval_time: 7d30m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *NotFinalized, eval_time: 7d, exp_samples: []}
  - name: DiskStalled
    interval: 30m
    input_series:
      - {series: 'quorate_condition{condition="disk_stalled",instance="bad"}', values: 1x1}
      - {series: 'quorate_condition{condition="disk_stalled",instance="good"}', values: 0x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateDiskStalled",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: Forked
    interval: 30m
    input_series:
      - {series: 'quorate_condition{condition="forked",instance="bad"}', values: 1x1}
      - {series: 'quorate_condition{condition="forked",instance="good"}', values: 0x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateForked",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: WritesLost
    interval: 30m
    input_series:
      - {series: 'quorate_tables_with_losses{instance="a"}', values: 0 0 1 0}
      - {series: 'quorate_tables_with_losses{instance="b"}', values: 0x3}
    promql_expr_test:
      - {expr: &WritesLost 'count(ALERTS{alertname="QuorateWritesLost",alertstate="firing"})', eval_time: 1h, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *WritesLost, eval_time: 30m, exp_samples: []}
      - {expr: *WritesLost, eval_time: 90m, exp_samples: []}
  # One node is down for most of every five minutes. The other restarts twice, as in an upgrade and its rollback.
  - name: CrashLoop
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="quorate",instance="bad"}', values: _x9 600 stale _x3 900 stale _x3 1200 stale _x3 1500 stale _x3 1800}
      - {series: 'process_start_time_seconds{job="quorate",instance="good"}', values: 0x9 600x9 1200x10}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateCrashLoop",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: ClientErrors
    interval: 1m
    input_series:
      - {series: 'quorate_requests_total{cluster="bad",result="ok"}', values: 0+1000x60}
      - {series: 'quorate_requests_total{cluster="bad",result="refused"}', values: 0+11x60}
      - {series: 'quorate_requests_total{cluster="good",result="ok"}', values: 0+1000x60}
      - {series: 'quorate_requests_total{cluster="good",result="refused"}', values: 0+9x60}
      - {series: 'quorate_requests_total{cluster="idle",result="refused"}', values: 0+5x60}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateClientErrors",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: Fenced
    interval: 30m
    input_series:
      - {series: 'quorate_condition{condition="fenced",instance="bad"}', values: 1x1}
      - {series: 'quorate_condition{condition="fenced",instance="good"}', values: 0x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateFenced",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: CorruptFile
    interval: 30m
    input_series:
      - {series: 'quorate_condition{condition="corrupt_file",instance="bad"}', values: 1x1}
      - {series: 'quorate_condition{condition="corrupt_file",instance="good"}', values: 0x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateCorruptFile",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: BackupOverdue
    interval: 30m
    input_series:
      - {series: 'quorate_backup_age_seconds{instance="bad"}', values: 7300x1}
      - {series: 'quorate_backup_age_seconds{instance="good"}', values: 7100x1}
      - {series: 'quorate_backup_interval_seconds{instance="bad"}', values: 3600x1}
      - {series: 'quorate_backup_interval_seconds{instance="good"}', values: 3600x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateBackupOverdue",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: BackupFailed
    interval: 30m
    input_series:
      - {series: 'quorate_backup_failed{instance="bad"}', values: 1x1}
      - {series: 'quorate_backup_failed{instance="good"}', values: 0x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateBackupFailed",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: ArchiveLagging
    interval: 30m
    input_series:
      - {series: 'quorate_archive_lag_seconds{instance="bad"}', values: 310x1}
      - {series: 'quorate_archive_lag_seconds{instance="good"}', values: 30x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateArchiveLagging",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: ArchiveGap
    interval: 5m
    input_series:
      - {series: 'quorate_archive_gaps_total{instance="bad"}', values: 0x5 1x6}
      - {series: 'quorate_archive_gaps_total{instance="good"}', values: 1x12}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateArchiveGap",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: ArchiveNotRestorable
    interval: 30m
    input_series:
      - {series: 'quorate_archive_restorable_age_seconds{instance="bad"}', values: 910x1}
      - {series: 'quorate_archive_restorable_age_seconds{instance="good"}', values: 330x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateArchiveNotRestorable",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: ClockAhead
    interval: 30m
    input_series:
      - {series: 'quorate_condition{condition="clock_ahead",instance="bad"}', values: 1x1}
      - {series: 'quorate_condition{condition="clock_ahead",instance="good"}', values: 0x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateClockAhead",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: ClockBehind
    interval: 30m
    input_series:
      - {series: 'quorate_condition{condition="clock_behind",instance="bad"}', values: 1x1}
      - {series: 'quorate_condition{condition="clock_behind",instance="good"}', values: 0x1}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="QuorateClockBehind",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
  - name: FeedOutboxFull
    interval: 30m
    input_series:
      - {series: 'quorate_feed_outbox_full{table="bad",instance="a"}', values: 1x1}
      - {series: 'quorate_feed_outbox_full{table="bad",instance="b"}', values: 1x1}
      - {series: 'quorate_feed_outbox_full{table="good",instance="a"}', values: 0x1}
    promql_expr_test:
      - expr: count by (table) (ALERTS{alertname="QuorateFeedOutboxFull",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{table="bad"}', value: 1}]
  - name: FeedBacklog
    interval: 30m
    input_series:
      - {series: 'quorate_feed_outbox_age_seconds{table="bad",instance="a"}', values: 90x1}
      - {series: 'quorate_feed_outbox_age_seconds{table="bad",instance="b"}', values: 90x1}
      - {series: 'quorate_feed_outbox_age_seconds{table="good",instance="a"}', values: 2x1}
    promql_expr_test:
      - expr: count by (table) (ALERTS{alertname="QuorateFeedBacklog",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{table="bad"}', value: 1}]
  - name: FeedChangesSkipped
    interval: 5m
    input_series:
      - {series: 'quorate_feed_expired_reads_total{table="bad"}', values: 0x5 1}
      - {series: 'quorate_feed_expired_reads_total{table="good"}', values: 7x6}
    promql_expr_test:
      - expr: count by (table) (ALERTS{alertname="QuorateFeedChangesSkipped",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{table="bad"}', value: 1}]
  - name: FeedNamedConsumerBehind
    interval: 30m
    input_series:
      - {series: 'quorate_feed_named_consumer_stopped{table="bad",consumer="a"}', values: 1x1}
      - {series: 'quorate_feed_named_consumer_lag_ratio{table="bad",consumer="b"}', values: 0.8x1}
      - {series: 'quorate_feed_named_consumer_stopped{table="good",consumer="a"}', values: 0x1}
      - {series: 'quorate_feed_named_consumer_lag_ratio{table="good",consumer="a"}', values: 0.5x1}
    promql_expr_test:
      - expr: count by (table) (ALERTS{alertname="QuorateFeedNamedConsumerBehind",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{table="bad"}', value: 2}]
  - name: FeedConsumerLagging
    interval: 30m
    input_series:
      - {series: 'quorate_feed_consumer_lag_ratio{table="bad",instance="a"}', values: 0.8x1}
      - {series: 'quorate_feed_consumer_lag_ratio{table="bad",instance="b"}', values: 0.8x1}
      - {series: 'quorate_feed_consumer_lag_ratio{table="good",instance="a"}', values: 0.5x1}
    promql_expr_test:
      - expr: count by (table) (ALERTS{alertname="QuorateFeedConsumerLagging",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{table="bad"}', value: 1}]
