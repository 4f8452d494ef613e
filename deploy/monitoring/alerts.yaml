# Alert rules for Prometheus. Each `runbook` is a section of the manual, which the packages install in /usr/share/doc/coffer.
groups:
  # These work without any server. A node that is sealed or down fails its scrape, so the name of its job must contain `coffer`,
  # or be that of HashiCorp's chart.
  - name: coffer
    rules:
      - alert: CofferNodeSealed
        expr: vault_core_unsealed == 0 or on (job, instance) up{job=~".*coffer.*|.*vault-internal"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is sealed or down, or rejects the token of the scrape"
          runbook: docs/runbooks/findings.md#node_sealed
      - alert: CofferNoActiveNode
        expr: sum by (job) (vault_core_active or on (job, instance) up{job=~".*coffer.*|.*vault-internal"} * 0) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no active node, so requests fail: start and unseal a majority of its nodes"
          runbook: docs/runbooks/findings.md#site_unreachable

  # Trends, which no single report shows.
  - name: coffer-trends
    rules:
      - alert: CofferErrors
        expr: sum by (job) (rate(vault_core_response_status_code{type="5xx"}[5m])) / sum by (job) (rate(vault_core_response_status_code[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail with a server error"
          runbook: docs/runbooks/findings.md#server-errors
      - alert: CofferSlowDisk
        expr: vault_raft_log_sync{quantile="0.99"} > 500
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "An fsync on {{ $labels.instance }} takes {{ $value }} ms: each write waits for it"
          runbook: docs/runbooks/findings.md#slow-disk
      - alert: CofferRotationMissed
        expr: increase(coffer_root_rotations_total{outcome="missed_window"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A root credential of {{ $labels.job }} was not rotated within its window"
          runbook: docs/runbooks/findings.md#missed-rotation

  # The findings of `coffer health`. The active node of each site exports those of all sites.
  - name: coffer-findings
    rules:
      - alert: CofferFailover
        expr: max by (set, site, node) (coffer_health_finding{finding="failover"}) == 1
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.site }} has taken over, and the former primary does not respond"
          runbook: docs/runbooks/findings.md#failover
      - alert: CofferNoPrimary
        expr: max by (set, site, node) (coffer_health_finding{finding="no_primary"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No site of the set accepts writes"
          runbook: docs/runbooks/findings.md#no_primary
      - alert: CofferTwoPrimaries
        expr: max by (set, site, node) (coffer_health_finding{finding="two_primaries"}) == 1
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.site }} accepts writes, although another site has replaced it"
          runbook: docs/runbooks/findings.md#two_primaries
      - alert: CofferDrill
        expr: max by (set, site, node) (coffer_health_finding{finding="drill"}) == 1
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The drill of {{ $labels.site }} has not ended: check its clocks"
          runbook: docs/runbooks/findings.md#drill
      - alert: CofferSiteUnreachable
        expr: max by (set, site, node) (coffer_health_finding{finding="site_unreachable"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No active node of {{ $labels.site }} responds"
          runbook: docs/runbooks/findings.md#site_unreachable
      - alert: CofferSecondaryStale
        expr: max by (set, site, node) (coffer_health_finding{finding="site_closed"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.site }} refuses requests: its data is older than max_staleness"
          runbook: docs/runbooks/findings.md#site_closed
      - alert: CofferNoSecondaryInSync
        expr: max by (set, site, node) (coffer_health_finding{finding="no_secondary_in_sync"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No secondary confirms the writes of {{ $labels.site }}"
          runbook: docs/runbooks/findings.md#no_secondary_in_sync
      - alert: CofferNodeUnreachable
        expr: max by (set, site, node) (coffer_health_finding{finding="node_unreachable"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} at {{ $labels.site }} does not respond to its cluster"
          runbook: docs/runbooks/findings.md#node_unreachable
      - alert: CofferStandbySealed
        expr: max by (set, site, node) (coffer_health_finding{finding="node_sealed"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} at {{ $labels.site }} is sealed, and can't take over"
          runbook: docs/runbooks/findings.md#node_sealed
      - alert: CofferNodeBehind
        expr: max by (set, site, node) (coffer_health_finding{finding="node_behind"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} at {{ $labels.site }} does not follow the log of its cluster"
          runbook: docs/runbooks/findings.md#node_behind
      - alert: CofferNoFailureTolerance
        expr: max by (set, site, node) (coffer_health_finding{finding="no_failure_tolerance"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.site }} loses its quorum if another node fails"
          runbook: docs/runbooks/findings.md#no_failure_tolerance
      - alert: CofferDiskFull
        expr: max by (set, site, node) (coffer_health_finding{finding="disk_full"}) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.node }} at {{ $labels.site }} has less than 1 GiB of disk space left, and rejects writes below 128 MiB"
          runbook: docs/runbooks/findings.md#disk_full
      - alert: CofferAuditDeviceFailing
        expr: max by (set, site) (coffer_health_finding{finding="audit_device_failing"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "An audit device at {{ $labels.site }} fails. Without a working device, requests are rejected"
          runbook: docs/runbooks/findings.md#audit_device_failing
      - alert: CofferProtectionLowered
        expr: max by (set) (coffer_health_finding{finding="protection_lowered"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The set has less protection than intended"
          runbook: docs/runbooks/findings.md#protection_lowered
      - alert: CofferReloadFailed
        expr: max by (set, site, node) (coffer_health_finding{finding="reload_failed"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} at {{ $labels.site }} could not reload its settings, and may not start again"
          runbook: docs/runbooks/findings.md#reload_failed
      - alert: CofferNoRecoveryKeys
        expr: max by (set, site) (coffer_health_finding{finding="no_recovery_keys"}) == 1
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.site }} has no recovery keys"
          runbook: docs/runbooks/findings.md#no_recovery_keys
      - alert: CofferAuditIncomplete
        expr: max by (set, site) (coffer_health_finding{finding="audit_incomplete"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Some requests at {{ $labels.site }} reach no audit device"
          runbook: docs/runbooks/findings.md#audit_incomplete
      - alert: CofferUnknownSetting
        expr: max by (set, site, node) (coffer_health_finding{finding="unknown_setting"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} at {{ $labels.site }} ignores a key of its configuration"
          runbook: docs/runbooks/findings.md#unknown_setting
      - alert: CofferCertificateExpires
        expr: max by (set, site, node) (coffer_health_finding{finding="certificate_expires"}) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.node }} at {{ $labels.site }} expires within seven days"
          runbook: docs/runbooks/findings.md#certificate_expires
      - alert: CofferSecondaryDisconnected
        expr: max by (set, site, node) (coffer_health_finding{finding="secondary_disconnected"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.site }} does not stream from the primary"
          runbook: docs/runbooks/findings.md#secondary_disconnected
      - alert: CofferReplicationLag
        expr: max by (set, site, node) (coffer_health_finding{finding="replication_lag"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.site }} is more than a minute behind the primary"
          runbook: docs/runbooks/findings.md#replication_lag
      - alert: CofferDivergedWrites
        expr: max by (set, site, node) (coffer_health_finding{finding="diverged_writes"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.site }} has writes that the primary lacks"
          runbook: docs/runbooks/findings.md#diverged_writes
      - alert: CofferRootKeyExposed
        expr: max by (set, site, node) (coffer_health_finding{finding="root_key_exposed"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A compromised site has the root key of {{ $labels.site }}"
          runbook: docs/runbooks/findings.md#root_key_exposed
      - alert: CofferUnfencedPrimary
        expr: max by (set, site, node) (coffer_health_finding{finding="unfenced_primary"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The primary that {{ $labels.site }} has replaced has not acknowledged that"
          runbook: docs/runbooks/findings.md#unfenced_primary
      - alert: CofferAutoFailoverNotReady
        expr: max by (set, site, node) (coffer_health_finding{finding="failover_not_ready"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No site could replace the primary"
          runbook: docs/runbooks/findings.md#failover_not_ready
      - alert: CofferAutoUnsealFailing
        expr: max by (set, site, node) (coffer_health_finding{finding="auto_unseal_failing"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} at {{ $labels.site }} can't reach its auto-unseal service, and would stay sealed after a restart"
          runbook: docs/runbooks/findings.md#auto_unseal_failing
      - alert: CofferClockSkew
        expr: max by (set, site, node) (coffer_health_finding{finding="clock_skew"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A clock at {{ $labels.site }} differs by more than ten seconds"
          runbook: docs/runbooks/findings.md#clock_skew
      - alert: CofferBackupFailing
        expr: max by (set, site, node) (coffer_health_finding{finding="backup_failing"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "An automated snapshot of {{ $labels.site }} was not saved, or not verified"
          runbook: docs/runbooks/findings.md#backup_failing
      - alert: CofferBackupOld
        expr: max by (set, site, node) (coffer_health_finding{finding="backup_old"}) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The newest verified snapshot of {{ $labels.site }} is older than two intervals"
          runbook: docs/runbooks/findings.md#backup_old
      - alert: CofferBackupNotReady
        expr: max by (set, site, node) (coffer_health_finding{finding="backup_not_ready"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "As the primary, {{ $labels.site }} could not save the snapshots of the set"
          runbook: docs/runbooks/findings.md#backup_not_ready
      - alert: CofferJobFailing
        expr: max by (set, site, node) (coffer_health_finding{finding="job_failing"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Jobs keep failing at {{ $labels.site }}"
          runbook: docs/runbooks/findings.md#job_failing
      - alert: CofferRotationFailing
        expr: max by (set, site, node) (coffer_health_finding{finding="rotation_failing"}) == 1
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.site }} fails to rotate a credential"
          runbook: docs/runbooks/findings.md#rotation_failing
      - alert: CofferSecretsSyncRefused
        expr: max by (set, site, node) (coffer_health_finding{finding="secrets_sync_refused"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A destination of {{ $labels.site }} refuses a login or a secret"
          runbook: docs/runbooks/findings.md#secrets_sync_refused
      - alert: CofferSecretsSyncBehind
        expr: max by (set, site, node) (coffer_health_finding{finding="secrets_sync_behind"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A destination of {{ $labels.site }} has outdated copies"
          runbook: docs/runbooks/findings.md#secrets_sync_behind
      - alert: CofferIrrevocableLeases
        expr: max by (set, site, node) (coffer_health_finding{finding="irrevocable_leases"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Leases at {{ $labels.site }} can't be revoked, so their credentials may still be valid"
          runbook: docs/runbooks/findings.md#irrevocable_leases
      - alert: CofferRotationsHeld
        expr: max by (set, site, node) (coffer_health_finding{finding="rotations_held"}) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.site }} rotates no credentials since a restore or a move"
          runbook: docs/runbooks/findings.md#rotations_held
      - alert: CofferDrTokenExpires
        expr: max by (set, site, node) (coffer_health_finding{finding="dr_token_expires"}) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The token that promotes the DR secondary of {{ $labels.site }} expires within 14 days"
          runbook: docs/runbooks/findings.md#dr_token_expires
      - alert: CofferIssuerExpires
        expr: max by (set, site, node) (coffer_health_finding{finding="issuer_expires"}) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The default issuer of a PKI mount at {{ $labels.site }} expires within 30 days"
          runbook: docs/runbooks/findings.md#issuer_expires
      - alert: CofferUpgradeUnfinished
        expr: max by (set, site, node) (coffer_health_finding{finding="upgrade_unfinished"}) == 1
        for: 24h
        labels: { severity: warning }
        annotations:
          summary: "All nodes are upgraded, and the previous release can still start and join"
          runbook: docs/runbooks/findings.md#upgrade_unfinished
