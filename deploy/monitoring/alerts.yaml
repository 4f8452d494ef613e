# Alert rules for Prometheus. docs/tasks/monitoring.md explains the metrics and what to do.
# A node that is sealed or down fails its scrape. The first two rules recognize it by its job, whose name must contain `coffer`.
groups:
  - name: coffer
    rules:
      - alert: CofferNodeSealed
        expr: vault_core_unsealed == 0 or on (job, instance) up{job=~".*coffer.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} is sealed or down, or rejects the token of the scrape" }
      - alert: CofferNoActiveNode
        expr: sum by (job) (vault_core_active or on (job, instance) up{job=~".*coffer.*"} * 0) == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.job }} has no active node, so requests fail: start and unseal a majority of its nodes" }
      - alert: CofferNoFailureTolerance
        expr: max by (job) (vault_autopilot_failure_tolerance) == 0 and on (job) max by (job) (vault_raft_peers) > 2
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} loses its quorum if another node fails" }
      - alert: CofferDiskFull
        expr: coffer_disk_free_bytes < 1e9
        for: 5m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left, and rejects writes below 128 MiB" }
      - alert: CofferAuditDeviceFailing
        expr: coffer_audit_device_failing == 1
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "Audit device {{ $labels.device }} of {{ $labels.instance }} fails. Without a working device, requests are rejected" }
      - alert: CofferErrors
        expr: sum by (job) (rate(vault_core_response_status_code{type="5xx"}[5m])) / sum by (job) (rate(vault_core_response_status_code[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail with a server error" }
      - alert: CofferSlowDisk
        expr: vault_raft_log_sync{quantile="0.99"} > 500
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "An fsync on {{ $labels.instance }} takes {{ $value }} ms: each write waits for it" }
      - alert: CofferIrrevocableLeases
        expr: vault_expire_num_irrevocable_leases > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $value }} leases can't be revoked, so their credentials may still be valid" }
      - alert: CofferRotationsHeld
        expr: coffer_rotations_held == 1
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} rotates no credentials since a restore or a move: `coffer status` shows how to resume" }
      - alert: CofferRotationFailing
        expr: increase(coffer_root_rotations_total{outcome!="rotated"}[15m]) > 0
        for: 20m
        labels: { severity: warning }
        annotations: { summary: "A root credential of {{ $labels.job }} is not rotated: the log names its configuration" }
      - alert: CofferJobFailing
        expr: coffer_jobs{state=~"retrying|failed"} > 0
        for: 15m
        labels: { severity: warning }
        annotations: { summary: "{{ $value }} jobs keep failing: `coffer jobs` shows their errors" }
      - alert: CofferDrTokenExpires
        expr: coffer_replication_dr_token_seconds_left < 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "The batch token that promotes a DR secondary of {{ $labels.job }} expires in {{ $value | humanizeDuration }}" }
      - alert: CofferCertificateExpires
        expr: min by (job, instance, certificate) (coffer_certificate_seconds_left) < 7 * 86400
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}" }
      - alert: CofferAutoUnsealFailing
        expr: coffer_auto_unseal_failing == 1
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} can't reach its auto-unseal service, and would stay sealed after a restart" }
      - alert: CofferReplicationLag
        expr: vault_replication_lag_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "A {{ $labels.type }} secondary is {{ $value }} s behind: a failover now would lose these writes" }
      - alert: CofferNoSecondaryInSync
        expr: coffer_replication_in_sync == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "No {{ $labels.type }} secondary of {{ $labels.job }} confirms writes: they are refused, or unprotected" }
      - alert: CofferAutoFailoverNotReady
        expr: coffer_replication_auto_failover_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "As seen from {{ $labels.job }}, no site could replace the primary: see coffer replication topology" }
      - alert: CofferSecondaryStale
        expr: coffer_replication_stale == 1
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.job }} refuses requests: its data is older than max_staleness" }
      - alert: CofferDivergedWrites
        expr: coffer_replication_diverged_writes > 0 or coffer_replication_fenced == 1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} has writes that its primary lacks, or follows no primary after a failover" }
      - alert: CofferClockSkew
        expr: coffer_replication_clock_skew_seconds > 10
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "The clocks of {{ $labels.job }} and its secondary {{ $labels.secondary }} differ, so tokens and leases expire at different times" }
