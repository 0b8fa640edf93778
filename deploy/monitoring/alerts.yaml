groups:
  - name: quorate
    rules:
      - alert: QuorateSilent
        expr: "absent(quorate_build_info)"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "No node answers Prometheus."
          description: "Look whether the nodes run, and what their logs end with."
      - alert: QuorateNoQuorum
        expr: "max by (keyspace) (quorate_ranges_without_quorum) > 0"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "Requests at LOCAL_QUORUM fail for a part of keyspace {{ $labels.keyspace }}: too many of its replicas are down."
          description: "Start the nodes that `quorate admin status` shows as down."
      - alert: QuorateDiskFull
        expr: "quorate_disk_writes_refused == 1"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} refuses writes: its disk is nearly full."
          description: "Enlarge the disk, or drop a table. The node goes on by itself."
      - alert: QuorateDiskAlmostFull
        expr: "quorate_disk_free_bytes / quorate_disk_size_bytes < 0.1"
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "The disk of {{ $labels.instance }} has less than a tenth left."
          description: "Add a node, or a larger disk."
      - alert: QuorateDiskStalled
        expr: "quorate_condition{condition=\"disk_stalled\"} == 1"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The disk of {{ $labels.instance }} does not complete writes. The other replicas are serving without it."
          description: "Check the disk and the kernel log. The node resumes when the disk does."
      - alert: QuorateClockAhead
        expr: "quorate_condition{condition=\"clock_ahead\"} == 1"
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The clock of {{ $labels.instance }} is more than 30 seconds ahead of the cluster. Writes that it coordinates hide later ones."
          description: "Stop the node, correct its clock, and start it again."
      - alert: QuorateFenced
        expr: "quorate_condition{condition=\"fenced\"} == 1"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} may have lost acknowledged writes, and counts towards no quorum until it has repaired itself."
          description: "Its log names the cause and any node that it is waiting for."
      - alert: QuorateCorruptFile
        expr: "quorate_condition{condition=\"corrupt_file\"} == 1"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has a corrupt table file and has not been able to rebuild the table."
          description: "Start the replicas that are down. If the table has no other replica, restore it from a copy or truncate it."
      - alert: QuorateDiskFilling
        expr: "quorate_disk_free_bytes / quorate_disk_size_bytes < 0.2 or predict_linear(quorate_disk_free_bytes[6h], 86400) < 0"
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "The disk of {{ $labels.instance }} has less than a fifth left, or will be full within a day."
          description: "Add a node: `quorate admin plan join` says what it would take over."
      - alert: QuorateOneFailureAway
        expr: "max by (keyspace) (quorate_ranges_one_failure_from_it) > 0"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "With one more node down, requests at LOCAL_QUORUM fail for a part of keyspace {{ $labels.keyspace }}."
          description: "Start the node that is down, or replace it."
      - alert: QuorateNodeDown
        expr: "max(quorate_peers{state=\"down\"}) > 0"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "A node is down by another one's account."
          description: "Start it; if it is lost, replace it: `quorate admin status` names it."
      - alert: QuorateUnwatched
        expr: "up{job=\"quorate\"} == 0"
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus: nobody would hear of its disk or its certificates."
          description: "Prometheus' page of targets says why."
      - alert: QuorateMetadataStuck
        expr: "max(quorate_metadata_majority) == 0"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "Most of the nodes that decide about schema and topology are down: neither can change."
          description: "Start them: `quorate admin describecluster` names them. If they are lost: `quorate admin recover`."
      - alert: QuorateRepairOld
        expr: "quorate_repair_age_seconds > on (instance) group_left () (3 * quorate_repair_interval_seconds)"
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "The replicas of {{ $labels.keyspace }}.{{ $labels.table }} were not proved equal for three times as long as they should be."
          description: "`quorate admin repair --why` says what is in the way."
      - alert: QuorateNeverCompared
        expr: "max by (keyspace, table) (quorate_ranges_never_compared) > 0"
        for: 2d
        labels:
          severity: ticket
        annotations:
          summary: "Replicas of {{ $labels.keyspace }}.{{ $labels.table }} were never all compared, for two days."
          description: "`quorate admin repair --why` says what is in the way."
      - alert: QuorateHintsExpiring
        expr: "increase(quorate_hints_total{outcome=~\"expired|refused\"}[10m]) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has given hints up: a peer was down for too long, or its own disk is full."
          description: "Nothing: repair brings them. Watch RepairOld."
      - alert: QuorateRefusing
        expr: "sum by (instance) (rate(quorate_requests_total{result=~\"overloaded|timeout|failed|unavailable\"}[5m])) > 0.01 * sum by (instance) (rate(quorate_requests_total[5m]))"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "More than one in a hundred requests to {{ $labels.instance }} fails by no fault of its client."
          description: "The dashboard says which, and why."
      - alert: QuorateSlow
        expr: "histogram_quantile(0.99, sum by (le, operation) (rate(quorate_request_duration_seconds_bucket[5m]))) > 5 * histogram_quantile(0.99, sum by (le, operation) (rate(quorate_request_duration_seconds_bucket[5m] offset 1w))) > 0.05"
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "The slowest hundredth of requests ({{ $labels.operation }}) takes five times as long as a week ago."
          description: "The dashboard's row \"Why is it slow?\"."
      - alert: QuorateClockSkew
        expr: "quorate_clock_skew_seconds > 0.5"
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The clocks of {{ $labels.instance }} and a peer differ by more than half a second: writes of the one that is ahead win over later ones."
          description: "`chronyc tracking` on both."
      - alert: QuorateMovementStuck
        expr: "max(quorate_movement_step{step=\"copying\"}) == 1 and max(changes(quorate_movement_bytes[1h])) == 0"
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "Ranges are to be copied between the nodes, and for two hours nothing was."
          description: "`quorate admin movement` says whom it waits for, or that it is paused."
      - alert: QuorateCertificateEnds
        expr: "quorate_certificate_expiry_timestamp_seconds - time() < 14 * 86400"
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "A certificate of {{ $labels.instance }} ends within two weeks: connections will be refused then."
          description: "Put a new one in its place; the node takes it without a restart."
      - alert: QuorateNotFinalized
        expr: "max(quorate_level{of=\"build\"}) > max(quorate_level{of=\"cluster\"})"
        for: 7d
        labels:
          severity: ticket
        annotations:
          summary: "An upgrade was begun a week ago, and not ended."
          description: "Upgrade the nodes that are left, then `quorate admin finalize`; there is no way back after it."
      - alert: QuoratePanicked
        expr: "increase(quorate_panics_total[1h]) > 0"
        for: 0m
        labels:
          severity: ticket
        annotations:
          summary: "A part of {{ $labels.instance }} ended by a fault of the program."
          description: "Send its log to the project."
