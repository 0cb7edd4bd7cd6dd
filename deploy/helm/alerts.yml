# Prometheus alerts for Conclave. Scrape each cluster as one job whose name starts with "conclave".
# Clusters may share that name if their label `namespace` or `cluster` differs.
# The runbook links are relative to the source tree, or to share/doc/conclave in a package.
groups:
  - name: conclave-servers
    rules:
      - alert: ConclaveServerDown
        expr: up{job=~"conclave.*"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot reach the server {{ $labels.instance }}."
          runbook_url: docs/operate/monitoring.md#conclaveserverdown

      # A pod that is Pending or absent has no series `up`, so only the other servers miss it.
      - alert: ConclaveServerMissing
        expr: max by (cluster, namespace, job, peer) (conclave_peer_connected{job=~"conclave.*"}) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            No server of {{ with $labels.cluster }}{{ . }}/{{ end }}{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}
            reaches the member {{ $labels.peer }}.
          runbook_url: docs/operate/monitoring.md#conclaveservermissing

      # Each return starts the wait of the other alerts anew. A quick restart fails no scrape.
      - alert: ConclaveServerFlapping
        expr: >-
          resets(up{job=~"conclave.*"}[30m]) >= 4
          or changes(process_start_time_seconds{job=~"conclave.*"}[30m]) >= 4
        labels:
          severity: warning
        annotations:
          summary: "The server {{ $labels.instance }} keeps going down."
          runbook_url: docs/operate/monitoring.md#conclaveserverflapping

      # This also fires when no server answers at all.
      - alert: ConclaveNoLeader
        expr: >-
          count by (cluster, namespace, job) (up{job=~"conclave.*"})
          unless on (cluster, namespace, job) (conclave_raft_has_leader{job=~"conclave.*"} == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            The cluster {{ with $labels.cluster }}{{ . }}/{{ end }}{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}
            has no leader and accepts no writes.
          runbook_url: docs/operate/monitoring.md#conclavenoleader

      # A cluster of one has no peers and never tolerates a failure, so it is left out.
      - alert: ConclaveOneFailureLeft
        expr: >-
          max by (cluster, namespace, job) (conclave_failures_tolerated{job=~"conclave.*"}) == 0
          and on (cluster, namespace, job) conclave_peer_connected{job=~"conclave.*"}
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            One more failure stops the cluster {{ with $labels.cluster }}{{ . }}/{{ end }}{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          runbook_url: docs/operate/monitoring.md#conclaveonefailureleft

      - alert: ConclaveSparesUsedUp
        expr: max by (cluster, namespace, job) (conclave_spares_used_up{job=~"conclave.*"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The cluster {{ with $labels.cluster }}{{ . }}/{{ end }}{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}
            has used up its spares.
          runbook_url: docs/operate/monitoring.md#conclavesparesusedup

      - alert: ConclavePermitOverdue
        expr: max by (cluster, namespace, job) (conclave_stop_permits_overdue{job=~"conclave.*"}) > 0
        labels:
          severity: warning
        annotations:
          summary: >-
            A server of {{ with $labels.cluster }}{{ . }}/{{ end }}{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}
            has had a permit to stop for longer than planned.
          runbook_url: docs/operate/monitoring.md#conclavepermitoverdue

      - alert: ConclaveServerLagging
        expr: conclave_raft_is_lagging{job=~"conclave.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The server {{ $labels.instance }} lags behind its leader."
          runbook_url: docs/operate/monitoring.md#conclaveserverlagging

      # Each snapshot frees some space, so the shortage may come and go.
      - alert: ConclaveDiskLow
        expr: max_over_time(conclave_disk_missing_bytes{job=~"conclave.*"}[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "The server {{ $labels.instance }} needs {{ $value | humanize1024 }}B more disk space."
          runbook_url: docs/operate/monitoring.md#conclavedisklow

      - alert: ConclaveDiskFull
        expr: conclave_wal_full{job=~"conclave.*"} == 1
        labels:
          severity: critical
        annotations:
          summary: "The server {{ $labels.instance }} has no disk space for its log."
          runbook_url: docs/operate/monitoring.md#conclavediskfull

      - alert: ConclaveFilesLost
        expr: conclave_storage_state{job=~"conclave.*", state="files_lost"} == 1
        labels:
          severity: critical
        annotations:
          summary: "The server {{ $labels.instance }} has lost files. Do not stop it before you have read the runbook."
          runbook_url: docs/operate/monitoring.md#conclavefileslost

      - alert: ConclaveDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~"conclave.*"}[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One log write in a hundred takes {{ $value | humanizeDuration }} or more on {{ $labels.instance }}."
          runbook_url: docs/operate/monitoring.md#conclavediskslow

      # History does not count toward the quota, and a quota of 0 means that there is none.
      - alert: ConclaveQuotaNearlyUsed
        expr: |
          max by (cluster, namespace, job) (
            (conclave_store_bytes{job=~"conclave.*"} - conclave_history_bytes{job=~"conclave.*"})
            / (etcd_server_quota_backend_bytes{job=~"conclave.*"} > 0)
          ) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The cluster {{ with $labels.cluster }}{{ . }}/{{ end }}{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}
            uses {{ $value | humanizePercentage }} of its quota.
          runbook_url: docs/operate/monitoring.md#conclavequotanearlyused

      - alert: ConclaveMemoryShort
        expr: conclave_memory_pressure{job=~"conclave.*"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The server {{ $labels.instance }} is near its memory limit and refuses new data."
          runbook_url: docs/operate/monitoring.md#conclavememoryshort

      - alert: ConclaveReplicaBehind
        expr: conclave_raft_lag_seconds{job=~"conclave.*"} > 30 and conclave_raft_is_replica{job=~"conclave.*"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The replica {{ $labels.instance }} is {{ $value | humanizeDuration }} behind the leader."
          runbook_url: docs/operate/monitoring.md#conclavereplicabehind

      # increase() extrapolates, and without rounding five changes would count as more than five.
      - alert: ConclaveLeaderChangesOften
        expr: max by (cluster, namespace, job) (round(increase(etcd_server_leader_changes_seen_total{job=~"conclave.*"}[1h]))) > 5
        labels:
          severity: warning
        annotations:
          summary: >-
            The leader of {{ with $labels.cluster }}{{ . }}/{{ end }}{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}
            has changed {{ $value }} times in an hour.
          runbook_url: docs/operate/monitoring.md#conclaveleaderchangesoften

      - alert: ConclaveCertificateExpiring
        # A short-lived certificate is late only in the last quarter of its life.
        expr: |
          conclave_certificate_end_seconds{job=~"conclave.*"} - time() < 14 * 24 * 3600
          unless conclave_certificate_end_seconds{job=~"conclave.*"} - time()
            > (conclave_certificate_end_seconds{job=~"conclave.*"} - conclave_certificate_begin_seconds{job=~"conclave.*"}) / 4
        labels:
          severity: warning
        annotations:
          summary: "The certificate {{ $labels.file }} on {{ $labels.instance }} has less than 14 days left."
          runbook_url: docs/operate/monitoring.md#conclavecertificateexpiring

      # Only servers with --backup-dir have these metrics. The age is +Inf until the first good backup.
      - alert: ConclaveBackupOverdue
        expr: >-
          last_over_time(conclave_backup_age_seconds{job=~"conclave.*"}[5m])
          > 2 * last_over_time(conclave_backup_interval_seconds{job=~"conclave.*"}[5m]) + 300
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has made no good backup for more than two intervals."
          runbook_url: docs/operate/monitoring.md#conclavebackupoverdue

  # These alerts are about the applications that use the cluster, so you may want to route them to other people.
  - name: conclave-workloads
    rules:
      # Items that wait for the pool's --delay, --rejoin or --start-wait are unassigned on purpose.
      - alert: ConclavePoolItemWithoutOwner
        expr: >-
          sum by (cluster, namespace, job, pool) (conclave_pool_items_unserved{job=~"conclave.*", reason!~"delayed|kept|start_wait"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The pool {{ $labels.pool }} has items without an owner: {{ $value }}."
          runbook_url: docs/operate/monitoring.md#conclavepoolitemwithoutowner

      # A few poisonous items can set a healthy worker aside for a minute or two.
      - alert: ConclavePoolWorkerSetAside
        expr: max by (cluster, namespace, job, pool, worker) (conclave_pool_worker_failures{job=~"conclave.*"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The worker {{ $labels.worker }} of the pool {{ $labels.pool }} has failed {{ $value }} items in a row."
          runbook_url: docs/operate/monitoring.md#conclavepoolworkersetaside

      - alert: ConclavePoolWorkerKeepsItems
        expr: max by (cluster, namespace, job, pool, worker) (conclave_pool_worker_late_items{job=~"conclave.*"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The worker {{ $labels.worker }} of the pool {{ $labels.pool }} does not give items back: {{ $value }}."
          runbook_url: docs/operate/monitoring.md#conclavepoolworkerkeepsitems

      - alert: ConclaveLockWaitedForLong
        expr: max by (cluster, namespace, job, name) (conclave_lock_longest_wait_seconds{job=~"conclave.*"}) > 15 * 60
        labels:
          severity: warning
        annotations:
          summary: >-
            A client of {{ with $labels.cluster }}{{ . }}/{{ end }}{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}
            has waited {{ $value | humanizeDuration }} for a lock{{ with $labels.name }} of the namespace {{ . }}{{ end }}.
          runbook_url: docs/operate/monitoring.md#conclavelockwaitedforlong

      - alert: ConclaveElectionWithoutLeader
        expr: max by (cluster, namespace, job) (conclave_elections_without_leader{job=~"conclave.*"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            An election in {{ with $labels.cluster }}{{ . }}/{{ end }}{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}
            has observers or candidates, but no leader.
          runbook_url: docs/operate/monitoring.md#conclaveelectionwithoutleader

      - alert: ConclaveQueueFailing
        expr: max by (cluster, namespace, job, queue) (conclave_queue_failing_seconds{job=~"conclave.*"}) > 0
        labels:
          severity: warning
        annotations:
          summary: "Nearly all attempts in the queue {{ $labels.queue }} have failed for {{ $value | humanizeDuration }}."
          runbook_url: docs/operate/monitoring.md#conclavequeuefailing

      - alert: ConclaveQueueResultsFilling
        expr: max by (cluster, namespace, job, queue) (conclave_queue_result_bytes{job=~"conclave.*"} / (conclave_queue_result_limit_bytes{job=~"conclave.*"} > 0)) >= 0.5
        labels:
          severity: warning
        annotations:
          summary: "The results of the queue {{ $labels.queue }} take {{ $value | humanizePercentage }} of their room. Lower its keep_result, or raise the quota."
          runbook_url: docs/operate/monitoring.md#conclavequeueresultsfilling

      - alert: ConclaveQueueDeadTasks
        expr: max by (cluster, namespace, job, queue) (conclave_queue_tasks{job=~"conclave.*", state="dead"}) > 0
        labels:
          severity: warning
        annotations:
          summary: "The queue {{ $labels.queue }} has dead tasks: {{ $value }}."
          runbook_url: docs/operate/monitoring.md#conclavequeuedeadtasks

      - alert: ConclaveQueueTaskWaitsLong
        expr: max by (cluster, namespace, job, queue) (conclave_queue_oldest_seconds{job=~"conclave.*", queue!~".+[.]dead"}) > 15 * 60
        labels:
          severity: warning
        annotations:
          summary: "The oldest task in the queue {{ $labels.queue }} has waited {{ $value | humanizeDuration }}."
          runbook_url: docs/operate/monitoring.md#conclavequeuetaskwaitslong

      - alert: ConclaveQueueWorkerSetAside
        expr: max by (cluster, namespace, job, queue, worker) (conclave_queue_worker_failures{job=~"conclave.*"}) > 0
        # Without a further failure, a worker stays set aside for up to 20 minutes.
        for: 25m
        labels:
          severity: warning
        annotations:
          summary: "The worker {{ $labels.worker }} of the queue {{ $labels.queue }} has failed {{ $value }} attempts in a row."
          runbook_url: docs/operate/monitoring.md#conclavequeueworkersetaside

      - alert: ConclaveScheduleFailing
        expr: max by (cluster, namespace, job, schedule) (conclave_schedule_failed_in_a_row{job=~"conclave.*"}) >= 2
        labels:
          severity: warning
        annotations:
          summary: "The last {{ $value }} runs of the schedule {{ $labels.schedule }} have died or were dropped."
          runbook_url: docs/operate/monitoring.md#conclaveschedulefailing

      # A frequent schedule skips a few runs whenever one takes longer than usual.
      - alert: ConclaveScheduleSkipping
        expr: max by (cluster, namespace, job, schedule) (conclave_schedule_skipped_in_a_row{job=~"conclave.*"}) >= 3
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The schedule {{ $labels.schedule }} has skipped {{ $value }} runs in a row."
          runbook_url: docs/operate/monitoring.md#conclavescheduleskipping

      - alert: ConclaveNamespaceNearQuota
        expr: >-
          max by (cluster, namespace, job, name) (conclave_namespace_stored_bytes{job=~"conclave.*"})
          / max by (cluster, namespace, job, name) (conclave_namespace_limit{job=~"conclave.*", limit="stored_bytes"}) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The namespace {{ $labels.name }} has used {{ $value | humanizePercentage }} of its quota."
          runbook_url: docs/operate/monitoring.md#conclavenamespacenearquota

      # Closing a namespace is meant to refuse it.
      - alert: ConclaveNamespaceRefused
        expr: sum by (cluster, namespace, job, name, limit) (rate(conclave_namespace_refusals_total{job=~"conclave.*", limit!="closed"}[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The namespace {{ $labels.name }} keeps running into its limit {{ $labels.limit }}."
          runbook_url: docs/operate/monitoring.md#conclavenamespacerefused
