# Cases for `promtool test rules`: one Prometheus watches a faulty cluster "bad" and a healthy cluster "good".
#
# Both use the same instance names, and their targets have the label "pod", as under the Prometheus Operator.
rule_files: [../../deploy/monitoring/alerts.yaml]
evaluation_interval: 30m
tests:
  - name: Silent, when no target answers
    interval: 30m
    input_series:
      - {series: 'up{job="quorate",cluster="bad",instance="a",pod="a"}', values: 0x1}
      - {series: 'up{job="quorate",cluster="bad",instance="b",pod="b"}', values: 0x1}
      - {series: 'up{job="quorate",cluster="good",instance="a",pod="a"}', values: 0x1}
      - {series: 'up{job="quorate",cluster="good",instance="b",pod="b"}', values: 1x1}
      - {series: 'quorate_build_info{job="quorate",cluster="good",instance="b",pod="b",version="1"}', values: 1x1}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateSilent",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: Silent, when the targets are gone
    interval: 10m
    input_series:
      - {series: 'quorate_build_info{job="quorate",cluster="bad",instance="a",pod="a",version="1"}', values: 1x2 stale}
      - {series: 'quorate_build_info{job="quorate",cluster="good",instance="b",pod="b",version="1"}', values: 1x2 stale}
      - {series: 'quorate_build_info{job="quorate",cluster="good",instance="c",pod="c",version="2"}', values: 1x6}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateSilent",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: Silent, when clusters differ only by job
    interval: 30m
    input_series:
      - {series: 'up{job="quorate-bad",instance="a"}', values: 0x1}
      - {series: 'up{job="quorate",instance="b"}', values: 1x1}
      - {series: 'quorate_build_info{job="quorate",instance="b"}', values: 1x1}
      - {series: 'up{job="other",instance="c"}', values: 0x1}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="QuorateSilent",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="quorate-bad"}', value: 1}]
  - name: not Silent, when the targets get a new label
    interval: 10m
    input_series:
      - {series: 'quorate_build_info{job="quorate",instance="a"}', values: 1x2 stale}
      - {series: 'quorate_build_info{job="quorate",cluster="good",instance="a",pod="a"}', values: _x3 1x3}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateSilent",alertstate="firing"})
        eval_time: 1h
        exp_samples: []
  - name: not Silent, when the only node of a rack is down
    interval: 30m
    input_series:
      - {series: 'up{job="quorate",instance="a",rack="a"}', values: 0x1}
      - {series: 'up{job="quorate",instance="b",rack="b"}', values: 1x1}
      - {series: 'quorate_build_info{job="quorate",instance="b",rack="b"}', values: 1x1}
    promql_expr_test:
      - expr: count(ALERTS{alertname="QuorateSilent",alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: MetadataStuck
    interval: 30m
    input_series:
      - {series: 'quorate_metadata_majority{job="quorate",cluster="bad",instance="a",pod="a"}', values: 0x1}
      - {series: 'quorate_metadata_majority{job="quorate",cluster="bad",instance="b",pod="b"}', values: 0x1}
      - {series: 'quorate_metadata_majority{job="quorate",cluster="good",instance="a",pod="a"}', values: 0x1}
      - {series: 'quorate_metadata_majority{job="quorate",cluster="good",instance="b",pod="b"}', values: 1x1}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateMetadataStuck",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: NoQuorum
    interval: 30m
    input_series:
      - {series: 'quorate_ranges_without_quorum{job="quorate",cluster="bad",instance="a",pod="a",keyspace="k"}', values: 1x1}
      - {series: 'quorate_ranges_without_quorum{job="quorate",cluster="bad",instance="b",pod="b",keyspace="k"}', values: 1x1}
      - {series: 'quorate_ranges_without_quorum{job="quorate",cluster="good",instance="a",pod="a",keyspace="k"}', values: 0x1}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateNoQuorum",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: OneFailureAway
    interval: 30m
    input_series:
      - {series: 'quorate_ranges_one_failure_from_it{job="quorate",cluster="bad",instance="a",pod="a",keyspace="k"}', values: 1x1}
      - {series: 'quorate_ranges_one_failure_from_it{job="quorate",cluster="bad",instance="b",pod="b",keyspace="k"}', values: 1x1}
      - {series: 'quorate_ranges_one_failure_from_it{job="quorate",cluster="good",instance="a",pod="a",keyspace="k"}', values: 0x1}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateOneFailureAway",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: NodeDown
    interval: 30m
    input_series:
      - {series: 'quorate_peers{job="quorate",cluster="bad",instance="a",pod="a",state="down"}', values: 1x1}
      - {series: 'quorate_peers{job="quorate",cluster="bad",instance="b",pod="b",state="down"}', values: 1x1}
      - {series: 'quorate_peers{job="quorate",cluster="good",instance="a",pod="a",state="down"}', values: 0x1}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateNodeDown",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: NeverCompared
    interval: 30m
    input_series:
      - {series: 'quorate_ranges_never_compared{job="quorate",cluster="bad",instance="a",pod="a",keyspace="k",table="t"}', values: 1x96}
      - {series: 'quorate_ranges_never_compared{job="quorate",cluster="bad",instance="b",pod="b",keyspace="k",table="t"}', values: 1x96}
      - {series: 'quorate_ranges_never_compared{job="quorate",cluster="good",instance="a",pod="a",keyspace="k",table="t"}', values: 0x96}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateNeverCompared",alertstate="firing"})
        eval_time: 2d
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: RepairOld
    interval: 30m
    input_series:
      - {series: 'quorate_repair_age_seconds{job="quorate",cluster="bad",instance="a",pod="a",keyspace="k",table="t"}', values: 301x2}
      - {series: 'quorate_repair_interval_seconds{job="quorate",cluster="bad",instance="a",pod="a"}', values: 100x2}
      - {series: 'quorate_repair_age_seconds{job="quorate",cluster="good",instance="a",pod="a",keyspace="k",table="t"}', values: 301x2}
      - {series: 'quorate_repair_interval_seconds{job="quorate",cluster="good",instance="a",pod="a"}', values: 200x2}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateRepairOld",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: WritesLost
    interval: 30m
    input_series:
      - {series: 'quorate_tables_with_losses{job="quorate",cluster="bad",instance="a",pod="a"}', values: 1x2}
      - {series: 'quorate_tables_with_losses{job="quorate",cluster="bad",instance="b",pod="b"}', values: 1x2}
      - {series: 'quorate_tables_with_losses{job="quorate",cluster="good",instance="a",pod="a"}', values: 0x2}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateWritesLost",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: Refusing
    interval: 1m
    input_series:
      - {series: 'quorate_requests_total{job="quorate",cluster="bad",instance="a",pod="a",operation="read",level="ONE",result="timeout"}', values: 0+11x60}
      - {series: 'quorate_requests_total{job="quorate",cluster="bad",instance="a",pod="a",operation="write",level="ALL",result="ok"}', values: 0+1000x60}
      - {series: 'quorate_requests_total{job="quorate",cluster="good",instance="a",pod="a",result="ok"}', values: 0+9000x60}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateRefusing",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: Slow
    interval: 1m
    input_series:
      - {series: 'quorate_request_duration_seconds_bucket{job="quorate",cluster="bad",instance="a",pod="a",le="0.016"}', values: 0+9x60 _x10019 540x60}
      - {series: 'quorate_request_duration_seconds_bucket{job="quorate",cluster="bad",instance="a",pod="a",le="0.128"}', values: 0+9x60 _x10019 540+9x60}
      - {series: 'quorate_request_duration_seconds_bucket{job="quorate",cluster="bad",instance="a",pod="a",le="+Inf"}', values: 0+9x60 _x10019 540+9x60}
      - {series: 'quorate_request_duration_seconds_bucket{job="quorate",cluster="good",instance="a",pod="a",le="0.016"}', values: 0+9000x60 _x10019 540000+9000x60}
      - {series: 'quorate_request_duration_seconds_bucket{job="quorate",cluster="good",instance="a",pod="a",le="0.128"}', values: 0+9000x60 _x10019 540000+9000x60}
      - {series: 'quorate_request_duration_seconds_bucket{job="quorate",cluster="good",instance="a",pod="a",le="+Inf"}', values: 0+9000x60 _x10019 540000+9000x60}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateSlow",alertstate="firing"})
        eval_time: 7d1h
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: MovementStuck
    interval: 30m
    input_series:
      - {series: 'quorate_movement_step{job="quorate",cluster="bad",instance="a",pod="a",step="copying"}', values: 1x4}
      - {series: 'quorate_movement_bytes{job="quorate",cluster="bad",instance="a",pod="a",state="done"}', values: 3x4}
      - {series: 'quorate_movement_step{job="quorate",cluster="good",instance="a",pod="a",step="copying"}', values: 1x4}
      - {series: 'quorate_movement_bytes{job="quorate",cluster="good",instance="a",pod="a",state="done"}', values: 0x4}
      - {series: 'quorate_movement_bytes{job="quorate",cluster="good",instance="b",pod="b",state="done"}', values: 0+1x4}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateMovementStuck",alertstate="firing"})
        eval_time: 2h
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
  - name: NotFinalized
    interval: 30m
    input_series:
      - {series: 'quorate_level{job="quorate",cluster="bad",instance="a",pod="a",of="build"}', values: 5x336}
      - {series: 'quorate_level{job="quorate",cluster="bad",instance="a",pod="a",of="cluster"}', values: 4x336}
      - {series: 'quorate_level{job="quorate",cluster="good",instance="a",pod="a",of="build"}', values: 5x336}
      - {series: 'quorate_level{job="quorate",cluster="good",instance="a",pod="a",of="cluster"}', values: 5x336}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorateNotFinalized",alertstate="firing"})
        eval_time: 7d
        exp_samples: [{labels: '{cluster="bad"}', value: 1}]
