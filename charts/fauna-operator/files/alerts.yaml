# Prometheus alerts. The chart replaces RUNBOOKS with the value monitoring.runbooks. Each alert has
# a page in docs/runbooks, and a test checks that its metrics exist.
groups:
  - name: fauna
    rules:
      - alert: FaunaClusterUnavailable
        expr: 'fauna_cluster_condition{condition="Available", status="True"} == 0 unless on (namespace, name) fauna_cluster_condition{condition="Hibernated", status="True"} == 1'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'FaunaCluster {{ $labels.namespace }}/{{ $labels.name }} is not accepting writes'
          runbook_url: RUNBOOKS/FaunaClusterUnavailable.md
      - alert: FaunaClusterAtRisk
        expr: 'fauna_cluster_condition{condition="QuorumAtRisk", status="True"} == 1 and on (namespace, name) fauna_cluster_replicas_desired > 1'
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: 'FaunaCluster {{ $labels.namespace }}/{{ $labels.name }} will lose quorum if one more voter fails'
          runbook_url: RUNBOOKS/FaunaClusterAtRisk.md
      - alert: FaunaClusterAutoRestored
        expr: 'time() - max by (namespace, name) (fauna_auto_restore_start_timestamp_seconds{phase=~"Starting|ScalingUp|Completed"}) < 86400'
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: 'FaunaCluster {{ $labels.namespace }}/{{ $labels.name }} lost every volume and was restored from a backup, so acknowledged writes may be lost'
          runbook_url: RUNBOOKS/FaunaClusterAutoRestored.md
      - alert: FaunaClusterDegraded
        expr: 'fauna_cluster_condition{condition="Degraded", status="True"} == 1'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'FaunaCluster {{ $labels.namespace }}/{{ $labels.name }} has less redundancy than its spec requires, or is short of disk space'
          runbook_url: RUNBOOKS/FaunaClusterDegraded.md
      - alert: FaunaClusterBlocked
        expr: 'fauna_operator_blocked{reason!~"Paused|Hibernated|Deleting|CatchingUp|Bootstrapping|ChangePending|WaitingForMember|Recovering|Restoring|Retiring|Waiting"} == 1'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Reconciliation of {{ $labels.namespace }}/{{ $labels.name }} is blocked: {{ $labels.reason }}'
          runbook_url: RUNBOOKS/FaunaClusterBlocked.md
      - alert: FaunaTLSNotReady
        expr: 'fauna_cluster_condition{condition="TLSReady", status="True"} == 0 unless on (namespace, name) fauna_cluster_condition{condition="Hibernated", status="True"} == 1'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The TLS certificates of {{ $labels.namespace }}/{{ $labels.name }} are not ready'
          runbook_url: RUNBOOKS/FaunaTLSNotReady.md
      - alert: FaunaCAExpiring
        expr: 'fauna_cluster_ca_expiry_timestamp_seconds - time() < 30 * 86400'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The CA of {{ $labels.namespace }}/{{ $labels.name }} expires in less than 30 days'
          runbook_url: RUNBOOKS/FaunaCAExpiring.md
      - alert: FaunaCASwitchApproaching
        expr: 'fauna_cluster_ca_switch_timestamp_seconds - time() < 14 * 86400 and fauna_cluster_ca_switch_timestamp_seconds > time()'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Clients of {{ $labels.namespace }}/{{ $labels.name }} must load its new CA within 14 days'
          runbook_url: RUNBOOKS/FaunaCASwitchApproaching.md
      - alert: FaunaCARotationStalled
        expr: 'fauna_cluster_ca_rotation_waiting > 0 unless on (namespace, name) fauna_cluster_condition{condition="Hibernated", status="True"} == 1'
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'The CA rotation of {{ $labels.namespace }}/{{ $labels.name }} is stalled in phase {{ $labels.phase }}'
          runbook_url: RUNBOOKS/FaunaCARotationStalled.md
      - alert: FaunaMemberCertificateExpiring
        expr: 'faunadb_certificate_expiry_timestamp_seconds{use="member"} - time() < 21 * 86400'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The certificate that {{ $labels.namespace }}/{{ $labels.pod }} has loaded expires in less than 21 days'
          runbook_url: RUNBOOKS/FaunaMemberCertificateExpiring.md
      - alert: FaunaBackupNotVerified
        expr: 'time() - fauna_backup_last_verified_timestamp_seconds > 172800 unless on (namespace, name) fauna_cluster_condition{condition="Hibernated", status="True"} == 1'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'No backup of {{ $labels.namespace }}/{{ $labels.name }} has been verified for two days'
          runbook_url: RUNBOOKS/FaunaBackupNotVerified.md
      - alert: FaunaScheduleBlocked
        expr: 'fauna_schedule_blocked{reason!~"Suspended|Waiting|Deleting"} == 1'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'FaunaScheduledBackup {{ $labels.namespace }}/{{ $labels.name }} cannot create backups: {{ $labels.reason }}'
          runbook_url: RUNBOOKS/FaunaScheduleBlocked.md
      - alert: FaunaOperatorNoLeader
        expr: 'absent(fauna_operator_leader == 1)'
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'No operator replica is the leader, so no cluster is being reconciled'
          runbook_url: RUNBOOKS/FaunaOperatorNoLeader.md
      - alert: FaunaOperatorFailing
        expr: 'sum by (namespace, name, error) (rate(fauna_operator_reconcile_errors_total{error!="Stale"}[5m])) > 0.05'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Reconciles of {{ $labels.namespace }}/{{ $labels.name }} are failing: {{ $labels.error }}'
          runbook_url: RUNBOOKS/FaunaOperatorFailing.md
      - alert: FaunaOperatorWatchStalled
        expr: 'time() - fauna_operator_relist_timestamp_seconds > 600 and fauna_operator_leader == 1'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The operator has been unable to list its resources for ten minutes'
          runbook_url: RUNBOOKS/FaunaOperatorWatchStalled.md
      - alert: FaunaMemberNoLeader
        expr: 'faunadb_has_leader == 0'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} has no Raft leader'
          runbook_url: RUNBOOKS/FaunaMemberNoLeader.md
      - alert: FaunaMemberBehind
        expr: 'faunadb_behind == 1 or faunadb_replication_lag_seconds > 5'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} is too far behind the leader to serve reads'
          runbook_url: RUNBOOKS/FaunaMemberBehind.md
      - alert: FaunaMemberDiverged
        expr: 'faunadb_members_diverged > 0'
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: 'The state hash of a member differs from that of {{ $labels.namespace }}/{{ $labels.pod }}'
          runbook_url: RUNBOOKS/FaunaMemberDiverged.md
      - alert: FaunaMemberInternalErrors
        expr: 'increase(faunadb_internal_errors_total[15m]) > 0'
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} had an internal error while running a query'
          runbook_url: RUNBOOKS/FaunaMemberInternalErrors.md
      - alert: FaunaClusterTimeOffset
        expr: 'abs(faunadb_cluster_time_offset_seconds) > 10 and faunadb_is_leader == 1'
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: 'Cluster time on {{ $labels.namespace }}/{{ $labels.pod }} differs from the wall clocks by {{ $value | humanizeDuration }}'
          runbook_url: RUNBOOKS/FaunaClusterTimeOffset.md
      - alert: FaunaMemberCollationMismatch
        expr: 'faunadb_collation_mismatch_indexes > 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} cannot use {{ $value }} indexes until they are rebuilt'
          runbook_url: RUNBOOKS/FaunaMemberCollationMismatch.md
      - alert: FaunaMemberBackgroundPaused
        expr: 'faunadb_background_work_paused == 1 and faunadb_is_leader == 1'
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'The leader {{ $labels.namespace }}/{{ $labels.pod }} builds no indexes and removes no history'
          runbook_url: RUNBOOKS/FaunaMemberBackgroundPaused.md
      - alert: FaunaMemberClockSkew
        expr: 'faunadb_clock_skewed_members > 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The leader {{ $labels.namespace }}/{{ $labels.pod }} reports clock skew on a member'
          runbook_url: RUNBOOKS/FaunaMemberClockSkew.md
      - alert: FaunaMemberDiskFull
        expr: 'faunadb_disk_available_bytes < 0.15 * faunadb_disk_total_bytes'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The volume of {{ $labels.namespace }}/{{ $labels.pod }} is nearly full'
          runbook_url: RUNBOOKS/FaunaMemberDiskFull.md
