# For `promtool test rules`. Each alert has series that must raise it, and similar ones that must not.
rule_files:
  - ../../../deploy/alerts.yml
evaluation_interval: 1m
tests:
  - name: A restart is not an outage, and other jobs are not ours
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="n1"}', values: 1 0x10}
      - {series: 'up{job="conclave", instance="n2"}', values: 1 1 1 0 1x10}
      - {series: 'up{job="etcd", instance="n1"}', values: 0x10}
    alert_rule_test:
      - {alertname: ConclaveServerDown, eval_time: 2m, exp_alerts: []}
      - alertname: ConclaveServerDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, instance: n1}
            exp_annotations:
              summary: "Prometheus cannot reach the server n1."
              runbook_url: docs/operate/monitoring.md#conclaveserverdown

  - name: A member without a target is missed, but not for a restart or one broken link
    interval: 1m
    input_series:
      - {series: 'conclave_peer_connected{job="conclave", instance="n1", peer="e"}', values: 1 0x10}
      - {series: 'conclave_peer_connected{job="conclave", instance="n2", peer="e"}', values: 1 0x10}
      - {series: 'conclave_peer_connected{job="conclave", instance="n1", peer="d"}', values: 0x10}
      - {series: 'conclave_peer_connected{job="conclave", instance="n2", peer="d"}', values: 1x10}
      - {series: 'conclave_peer_connected{job="conclave", instance="n1", peer="c"}', values: 1x4 0 0 1x4}
    alert_rule_test:
      - {alertname: ConclaveServerMissing, eval_time: 5m, exp_alerts: []}
      - alertname: ConclaveServerMissing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, peer: e}
            exp_annotations:
              summary: "No server of conclave reaches the member e."
              runbook_url: docs/operate/monitoring.md#conclaveservermissing

  - name: A server keeps restarting, and another restarts once
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="n1"}', values: 1 0 1 0 1 0 1 0 1}
      - {series: 'up{job="conclave", instance="n2"}', values: 1 0 1x6}
    alert_rule_test:
      - {alertname: ConclaveServerFlapping, eval_time: 6m, exp_alerts: []}
      - alertname: ConclaveServerFlapping
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, instance: n1}
            exp_annotations:
              summary: "The server n1 keeps going down."
              runbook_url: docs/operate/monitoring.md#conclaveserverflapping

  - name: A server keeps restarting between two scrapes
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="n1"}', values: 1x8}
      - {series: 'process_start_time_seconds{job="conclave", instance="n1"}', values: 0+60x8}
      - {series: 'process_start_time_seconds{job="conclave", instance="n2"}', values: 0 60x7}
    alert_rule_test:
      - {alertname: ConclaveServerFlapping, eval_time: 3m, exp_alerts: []}
      - alertname: ConclaveServerFlapping
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, instance: n1}
            exp_annotations:
              summary: "The server n1 keeps going down."
              runbook_url: docs/operate/monitoring.md#conclaveserverflapping

  - name: The leader in another Kubernetes cluster does not count
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", namespace="shop", cluster="eu"}', values: 1x5}
      - {series: 'up{job="conclave", namespace="shop", cluster="us"}', values: 1x5}
      - {series: 'conclave_raft_has_leader{job="conclave", namespace="shop", cluster="eu"}', values: 1x5}
      - {series: 'conclave_raft_has_leader{job="conclave", namespace="shop", cluster="us"}', values: 0x5}
    alert_rule_test:
      - alertname: ConclaveNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: conclave, namespace: shop, cluster: us}
            exp_annotations:
              summary: "The cluster us/shop/conclave has no leader and accepts no writes."
              runbook_url: docs/operate/monitoring.md#conclavenoleader

  - name: A cluster has no leader if no server knows one, or none answers
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="n1"}', values: 1x5}
      - {series: 'conclave_raft_has_leader{job="conclave", instance="n1"}', values: 1 0x5}
      - {series: 'up{job="conclave-down", instance="n1"}', values: 1 0x5}
      - {series: 'conclave_raft_has_leader{job="conclave-down", instance="n1"}', values: 1 stale}
      - {series: 'up{job="conclave-split", instance="n1"}', values: 1x5}
      - {series: 'conclave_raft_has_leader{job="conclave-split", instance="n1"}', values: 0x5}
      - {series: 'conclave_raft_has_leader{job="conclave-split", instance="n2"}', values: 1x5}
    alert_rule_test:
      - {alertname: ConclaveNoLeader, eval_time: 1m, exp_alerts: []}
      - alertname: ConclaveNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: conclave}
            exp_annotations:
              summary: "The cluster conclave has no leader and accepts no writes."
              runbook_url: docs/operate/monitoring.md#conclavenoleader
          - exp_labels: {severity: critical, job: conclave-down}
            exp_annotations:
              summary: "The cluster conclave-down has no leader and accepts no writes."
              runbook_url: docs/operate/monitoring.md#conclavenoleader

  - name: A new leader does not restart the five minutes, and a cluster of one is left out
    interval: 1m
    input_series:
      - {series: 'conclave_failures_tolerated{job="conclave", instance="n1"}', values: 1 0 0 stale}
      - {series: 'conclave_failures_tolerated{job="conclave", instance="n2"}', values: _ _ _ 0x10}
      - {series: 'conclave_peer_connected{job="conclave", instance="n1", peer="3"}', values: 1 0x10}
      - {series: 'conclave_failures_tolerated{job="conclave-single", instance="n1"}', values: 0x10}
    alert_rule_test:
      - {alertname: ConclaveOneFailureLeft, eval_time: 5m, exp_alerts: []}
      - alertname: ConclaveOneFailureLeft
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: conclave}
            exp_annotations:
              summary: "One more failure stops the cluster conclave."
              runbook_url: docs/operate/monitoring.md#conclaveonefailureleft

  - name: Only a lag that lasts counts
    interval: 1m
    input_series:
      - {series: 'conclave_raft_is_lagging{job="conclave", instance="n1"}', values: 1x10}
      - {series: 'conclave_raft_is_lagging{job="conclave", instance="n2"}', values: 1 1 1 0 1x5}
    alert_rule_test:
      - {alertname: ConclaveServerLagging, eval_time: 4m, exp_alerts: []}
      - alertname: ConclaveServerLagging
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, instance: n1}
            exp_annotations:
              summary: "The server n1 lags behind its leader."
              runbook_url: docs/operate/monitoring.md#conclaveserverlagging

  - name: A short spike of memory is not a shortage
    interval: 1m
    input_series:
      - {series: 'conclave_memory_pressure{job="conclave", instance="n1"}', values: 0 1 2}
      - {series: 'conclave_memory_pressure{job="conclave", instance="n2"}', values: 0 0 1}
    alert_rule_test:
      - alertname: ConclaveMemoryShort
        eval_time: 1m
        exp_alerts: []
      - alertname: ConclaveMemoryShort
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: conclave, instance: n1}
            exp_annotations:
              summary: "The server n1 is near its memory limit and refuses new data."
              runbook_url: docs/operate/monitoring.md#conclavememoryshort

  - name: A shortage of disk space is reported with its size, until it has been over for five minutes
    interval: 1m
    input_series:
      - {series: 'conclave_disk_missing_bytes{job="conclave", instance="n1"}', values: 0 104857600 0x10}
    alert_rule_test:
      - {alertname: ConclaveDiskLow, eval_time: 0m, exp_alerts: []}
      - alertname: ConclaveDiskLow
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, instance: n1}
            exp_annotations:
              summary: "The server n1 needs 100MiB more disk space."
              runbook_url: docs/operate/monitoring.md#conclavedisklow
      - {alertname: ConclaveDiskLow, eval_time: 8m, exp_alerts: []}

  - name: A full disk is reported at once
    interval: 1m
    input_series:
      - {series: 'conclave_wal_full{job="conclave", instance="n1"}', values: 0 1 0}
    alert_rule_test:
      - {alertname: ConclaveDiskFull, eval_time: 0m, exp_alerts: []}
      - alertname: ConclaveDiskFull
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: conclave, instance: n1}
            exp_annotations:
              summary: "The server n1 has no disk space for its log."
              runbook_url: docs/operate/monitoring.md#conclavediskfull
      - {alertname: ConclaveDiskFull, eval_time: 2m, exp_alerts: []}

  - name: Lost files are reported at once, and no other state is taken for that
    interval: 1m
    input_series:
      - {series: 'conclave_storage_state{job="conclave", instance="n1", state="ok"}', values: 1 0 1}
      - {series: 'conclave_storage_state{job="conclave", instance="n1", state="files_lost"}', values: 0 1 0}
    alert_rule_test:
      - {alertname: ConclaveFilesLost, eval_time: 0m, exp_alerts: []}
      - alertname: ConclaveFilesLost
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: conclave, instance: n1, state: files_lost}
            exp_annotations:
              summary: "The server n1 has lost files. Do not stop it before you have read the runbook."
              runbook_url: docs/operate/monitoring.md#conclavefileslost
      - {alertname: ConclaveFilesLost, eval_time: 2m, exp_alerts: []}

  - name: Two slow writes in a hundred count, but neither one in a thousand nor those of etcd
    interval: 1m
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="n1", le="0.064"}', values: 0+980x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="n1", le="0.128"}', values: 0+980x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="n1", le="0.256"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="n1", le="+Inf"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="n2", le="0.064"}', values: 0+999x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="n2", le="0.128"}', values: 0+999x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="n2", le="0.256"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="n2", le="+Inf"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="n1", le="0.064"}', values: 0+980x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="n1", le="0.128"}', values: 0+980x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="n1", le="0.256"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="n1", le="+Inf"}', values: 0+1000x20}
    alert_rule_test:
      - {alertname: ConclaveDiskSlow, eval_time: 10m, exp_alerts: []}
      - alertname: ConclaveDiskSlow
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, instance: n1}
            exp_annotations:
              summary: "One log write in a hundred takes 192ms or more on n1."
              runbook_url: docs/operate/monitoring.md#conclavediskslow

  - name: History does not count, and a cluster may have no quota
    interval: 1m
    input_series:
      - {series: 'conclave_store_bytes{job="conclave", instance="n1"}', values: 910x10}
      - {series: 'conclave_history_bytes{job="conclave", instance="n1"}', values: 100x10}
      - {series: 'etcd_server_quota_backend_bytes{job="conclave", instance="n1"}', values: 1000x10}
      - {series: 'conclave_store_bytes{job="conclave-history", instance="n1"}', values: 990x10}
      - {series: 'conclave_history_bytes{job="conclave-history", instance="n1"}', values: 200x10}
      - {series: 'etcd_server_quota_backend_bytes{job="conclave-history", instance="n1"}', values: 1000x10}
      - {series: 'conclave_store_bytes{job="conclave-unlimited", instance="n1"}', values: 990x10}
      - {series: 'conclave_history_bytes{job="conclave-unlimited", instance="n1"}', values: 0x10}
      - {series: 'etcd_server_quota_backend_bytes{job="conclave-unlimited", instance="n1"}', values: 0x10}
    alert_rule_test:
      - {alertname: ConclaveQuotaNearlyUsed, eval_time: 4m, exp_alerts: []}
      - alertname: ConclaveQuotaNearlyUsed
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave}
            exp_annotations:
              summary: "The cluster conclave uses 81% of its quota."
              runbook_url: docs/operate/monitoring.md#conclavequotanearlyused

  - name: Six changes in an hour count, and five do not
    interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="conclave", instance="n1"}', values: 1x60 2+1x4 6x9 7x90}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="n1"}', values: 0+1x170}
    alert_rule_test:
      - {alertname: ConclaveLeaderChangesOften, eval_time: 75m, exp_alerts: []}
      - alertname: ConclaveLeaderChangesOften
        eval_time: 76m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave}
            exp_annotations:
              summary: "The leader of conclave has changed 6 times in an hour."
              runbook_url: docs/operate/monitoring.md#conclaveleaderchangesoften
      - {alertname: ConclaveLeaderChangesOften, eval_time: 140m, exp_alerts: []}

  - name: A certificate that ends 14 days and 2 minutes after the start
    interval: 1m
    input_series:
      - {series: 'conclave_certificate_end_seconds{job="conclave", instance="n1", port="peer", file="peer.pem"}', values: 1209720x5}
    alert_rule_test:
      - {alertname: ConclaveCertificateExpiring, eval_time: 2m, exp_alerts: []}
      - alertname: ConclaveCertificateExpiring
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, instance: n1, port: peer, file: peer.pem}
            exp_annotations:
              summary: "The certificate peer.pem on n1 has less than 14 days left."
              runbook_url: docs/operate/monitoring.md#conclavecertificateexpiring

  - name: A certificate that lasts an hour is not renewed
    interval: 1m
    input_series:
      - {series: 'conclave_certificate_begin_seconds{job="conclave", instance="n1", port="peer", file="peer.pem"}', values: 0x60}
      - {series: 'conclave_certificate_end_seconds{job="conclave", instance="n1", port="peer", file="peer.pem"}', values: 3600x60}
    alert_rule_test:
      - {alertname: ConclaveCertificateExpiring, eval_time: 44m, exp_alerts: []}
      - alertname: ConclaveCertificateExpiring
        eval_time: 46m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, instance: n1, port: peer, file: peer.pem}
            exp_annotations:
              summary: "The certificate peer.pem on n1 has less than 14 days left."
              runbook_url: docs/operate/monitoring.md#conclavecertificateexpiring

  - name: Backups stop on n1, n2 never makes one, and n3 needs five minutes for its first
    interval: 1m
    input_series:
      - {series: 'conclave_backup_age_seconds{job="conclave", instance="n1"}', values: 7200+60x11 stale 7980+60x17}
      - {series: 'conclave_backup_age_seconds{job="conclave", instance="n2"}', values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf}
      - {series: 'conclave_backup_age_seconds{job="conclave", instance="n3"}', values: Inf Inf Inf Inf Inf 300+60x25}
      - {series: 'conclave_backup_interval_seconds{job="conclave", instance="n1"}', values: 3600x30}
      - {series: 'conclave_backup_interval_seconds{job="conclave", instance="n2"}', values: 3600x30}
      - {series: 'conclave_backup_interval_seconds{job="conclave", instance="n3"}', values: 3600x30}
    alert_rule_test:
      - {alertname: ConclaveBackupOverdue, eval_time: 14m, exp_alerts: []}
      - alertname: ConclaveBackupOverdue
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, instance: n1}
            exp_annotations:
              summary: "n1 has made no good backup for more than two intervals."
              runbook_url: docs/operate/monitoring.md#conclavebackupoverdue
          - exp_labels: {severity: warning, job: conclave, instance: n2}
            exp_annotations:
              summary: "n2 has made no good backup for more than two intervals."
              runbook_url: docs/operate/monitoring.md#conclavebackupoverdue

  - name: The reason may change, but items that wait on purpose do not count
    interval: 1m
    input_series:
      - {series: 'conclave_pool_items_unserved{job="conclave", instance="n1", pool="tenants", reason="no_workers"}', values: 3 stale}
      - {series: 'conclave_pool_items_unserved{job="conclave", instance="n1", pool="tenants", reason="no_room"}', values: _ 2x5}
      - {series: 'conclave_pool_items_unserved{job="conclave", instance="n1", pool="shards", reason="delayed"}', values: 1x5}
      - {series: 'conclave_pool_items_unserved{job="conclave", instance="n1", pool="shards", reason="kept"}', values: 1x5}
    alert_rule_test:
      - {alertname: ConclavePoolItemWithoutOwner, eval_time: 0m, exp_alerts: []}
      - alertname: ConclavePoolItemWithoutOwner
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, pool: tenants}
            exp_annotations:
              summary: "The pool tenants has items without an owner: 2."
              runbook_url: docs/operate/monitoring.md#conclavepoolitemwithoutowner

  - name: A worker's trouble outlasts a change of the leader, and a short one raises nothing
    interval: 1m
    input_series:
      - {series: 'conclave_pool_worker_failures{job="conclave", instance="n1", pool="tenants", worker="bad"}', values: 3x2 stale}
      - {series: 'conclave_pool_worker_failures{job="conclave", instance="n2", pool="tenants", worker="bad"}', values: _x3 4x3}
      - {series: 'conclave_pool_worker_failures{job="conclave", instance="n1", pool="tenants", worker="good"}', values: 3x2 stale}
      - {series: 'conclave_pool_worker_late_items{job="conclave", instance="n1", pool="tenants", worker="bad"}', values: 1x2 stale}
      - {series: 'conclave_pool_worker_late_items{job="conclave", instance="n2", pool="tenants", worker="bad"}', values: _x3 2x3}
      - {series: 'conclave_pool_worker_late_items{job="conclave", instance="n1", pool="tenants", worker="good"}', values: 1x2 stale}
      - {series: 'conclave_queue_worker_failures{job="conclave", instance="n1", queue="emails", worker="bad"}', values: 8x2 stale}
      - {series: 'conclave_queue_worker_failures{job="conclave", instance="n2", queue="emails", worker="bad"}', values: _x3 9x23}
      - {series: 'conclave_queue_worker_failures{job="conclave", instance="n1", queue="emails", worker="good"}', values: 8x20 stale}
    alert_rule_test:
      - {alertname: ConclavePoolWorkerSetAside, eval_time: 4m, exp_alerts: []}
      - alertname: ConclavePoolWorkerSetAside
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, pool: tenants, worker: bad}
            exp_annotations:
              summary: "The worker bad of the pool tenants has failed 4 items in a row."
              runbook_url: docs/operate/monitoring.md#conclavepoolworkersetaside
      - {alertname: ConclavePoolWorkerKeepsItems, eval_time: 4m, exp_alerts: []}
      - alertname: ConclavePoolWorkerKeepsItems
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, pool: tenants, worker: bad}
            exp_annotations:
              summary: "The worker bad of the pool tenants does not give items back: 2."
              runbook_url: docs/operate/monitoring.md#conclavepoolworkerkeepsitems
      - {alertname: ConclaveQueueWorkerSetAside, eval_time: 19m, exp_alerts: []}
      - alertname: ConclaveQueueWorkerSetAside
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, queue: emails, worker: bad}
            exp_annotations:
              summary: "The worker bad of the queue emails has failed 9 attempts in a row."
              runbook_url: docs/operate/monitoring.md#conclavequeueworkersetaside

  - name: All servers report the same waiter, which raises one alert
    interval: 1m
    input_series:
      - {series: 'conclave_lock_longest_wait_seconds{job="conclave", instance="n1", name="payments"}', values: 0+60x20}
      - {series: 'conclave_lock_longest_wait_seconds{job="conclave", instance="n2", name="payments"}', values: 0+60x20}
      - {series: 'conclave_lock_longest_wait_seconds{job="conclave", instance="n2", name="search"}', values: 0x20}
    alert_rule_test:
      - {alertname: ConclaveLockWaitedForLong, eval_time: 15m, exp_alerts: []}
      - alertname: ConclaveLockWaitedForLong
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, name: payments}
            exp_annotations:
              summary: "A client of conclave has waited 16m 0s for a lock of the namespace payments."
              runbook_url: docs/operate/monitoring.md#conclavelockwaitedforlong

  - name: Only replicas have an alert for their lag
    interval: 1m
    input_series:
      - {series: 'conclave_raft_lag_seconds{job="conclave", instance="far"}', values: 0 60 0 60 120}
      - {series: 'conclave_raft_is_replica{job="conclave", instance="far"}', values: 1x4}
      - {series: 'conclave_raft_lag_seconds{job="conclave", instance="n1"}', values: 60x4}
      - {series: 'conclave_raft_is_replica{job="conclave", instance="n1"}', values: 0x4}
    alert_rule_test:
      - {alertname: ConclaveReplicaBehind, eval_time: 3m, exp_alerts: []}
      - alertname: ConclaveReplicaBehind
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, instance: far}
            exp_annotations:
              summary: "The replica far is 2m 0s behind the leader."
              runbook_url: docs/operate/monitoring.md#conclavereplicabehind

  - name: The last spare is used up, and a permit is overdue
    interval: 1m
    input_series:
      - {series: 'conclave_spares_used_up{job="conclave", instance="n1"}', values: 0 1x6}
      - {series: 'conclave_stop_permits_overdue{job="conclave", instance="n1"}', values: 0 1x6}
    alert_rule_test:
      - {alertname: ConclaveSparesUsedUp, eval_time: 5m, exp_alerts: []}
      - alertname: ConclaveSparesUsedUp
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave}
            exp_annotations:
              summary: "The cluster conclave has used up its spares."
              runbook_url: docs/operate/monitoring.md#conclavesparesusedup
      - {alertname: ConclavePermitOverdue, eval_time: 0m, exp_alerts: []}
      - alertname: ConclavePermitOverdue
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave}
            exp_annotations:
              summary: "A server of conclave has had a permit to stop for longer than planned."
              runbook_url: docs/operate/monitoring.md#conclavepermitoverdue

  - name: A handover is not an election without a leader
    interval: 1m
    input_series:
      - {series: 'conclave_elections_without_leader{job="conclave", instance="n1"}', values: 1 0 1 1}
      - {series: 'conclave_elections_without_leader{job="conclave", instance="n2"}', values: 0x3}
    alert_rule_test:
      - {alertname: ConclaveElectionWithoutLeader, eval_time: 0m, exp_alerts: []}
      - {alertname: ConclaveElectionWithoutLeader, eval_time: 2m, exp_alerts: []}
      - alertname: ConclaveElectionWithoutLeader
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave}
            exp_annotations:
              summary: "An election in conclave has observers or candidates, but no leader."
              runbook_url: docs/operate/monitoring.md#conclaveelectionwithoutleader

  - name: A queue fails nearly all attempts
    interval: 1m
    input_series:
      - {series: 'conclave_queue_failing_seconds{job="conclave", instance="n1", queue="emails"}', values: 0 75}
    alert_rule_test:
      - {alertname: ConclaveQueueFailing, eval_time: 0m, exp_alerts: []}
      - alertname: ConclaveQueueFailing
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, queue: emails}
            exp_annotations:
              summary: "Nearly all attempts in the queue emails have failed for 1m 15s."
              runbook_url: docs/operate/monitoring.md#conclavequeuefailing

  - name: Results count only against a limit
    interval: 1m
    input_series:
      - {series: 'conclave_queue_result_bytes{job="conclave", instance="n1", queue="emails"}', values: 400 600}
      - {series: 'conclave_queue_result_limit_bytes{job="conclave", instance="n1", queue="emails"}', values: 1000 1000}
      - {series: 'conclave_queue_result_bytes{job="conclave", instance="n1", queue="unlimited"}', values: 400 600}
      - {series: 'conclave_queue_result_limit_bytes{job="conclave", instance="n1", queue="unlimited"}', values: 0 0}
    alert_rule_test:
      - {alertname: ConclaveQueueResultsFilling, eval_time: 0m, exp_alerts: []}
      - alertname: ConclaveQueueResultsFilling
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, queue: emails}
            exp_annotations:
              summary: "The results of the queue emails take 60% of their room. Lower its keep_result, or raise the quota."
              runbook_url: docs/operate/monitoring.md#conclavequeueresultsfilling

  - name: Only dead tasks count
    interval: 1m
    input_series:
      - {series: 'conclave_queue_tasks{job="conclave", instance="n1", queue="emails", state="dead"}', values: 0 2}
      - {series: 'conclave_queue_tasks{job="conclave", instance="n1", queue="emails", state="waiting"}', values: 5 5}
    alert_rule_test:
      - {alertname: ConclaveQueueDeadTasks, eval_time: 0m, exp_alerts: []}
      - alertname: ConclaveQueueDeadTasks
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, queue: emails}
            exp_annotations:
              summary: "The queue emails has dead tasks: 2."
              runbook_url: docs/operate/monitoring.md#conclavequeuedeadtasks

  - name: Dead tasks have their own alert
    interval: 1m
    input_series:
      - {series: 'conclave_queue_oldest_seconds{job="conclave", instance="n1", queue="emails"}', values: 0+60x20}
      - {series: 'conclave_queue_oldest_seconds{job="conclave", instance="n1", queue="emails.dead"}', values: 0+60x20}
    alert_rule_test:
      - {alertname: ConclaveQueueTaskWaitsLong, eval_time: 15m, exp_alerts: []}
      - alertname: ConclaveQueueTaskWaitsLong
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, queue: emails}
            exp_annotations:
              summary: "The oldest task in the queue emails has waited 16m 0s."
              runbook_url: docs/operate/monitoring.md#conclavequeuetaskwaitslong

  - name: Only a namespace with a quota can be near it
    interval: 1m
    input_series:
      - {series: 'conclave_namespace_stored_bytes{job="conclave", instance="n1", name="payments"}', values: 80x9 90x9}
      - {series: 'conclave_namespace_limit{job="conclave", instance="n1", name="payments", limit="stored_bytes"}', values: 100x19}
      - {series: 'conclave_namespace_stored_bytes{job="conclave", instance="n1", name="search"}', values: 900x19}
      - {series: 'conclave_namespace_limit{job="conclave", instance="n1", name="search", limit="sessions"}', values: 10x19}
    alert_rule_test:
      - {alertname: ConclaveNamespaceNearQuota, eval_time: 9m, exp_alerts: []}
      - alertname: ConclaveNamespaceNearQuota
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, name: payments}
            exp_annotations:
              summary: "The namespace payments has used 90% of its quota."
              runbook_url: docs/operate/monitoring.md#conclavenamespacenearquota

  - name: A short burst of refusals and a closed namespace do not count
    interval: 1m
    input_series:
      - {series: 'conclave_namespace_refusals_total{job="conclave", instance="n1", name="payments", limit="sessions"}', values: 0 9x9 10+1x10}
      - {series: 'conclave_namespace_refusals_total{job="conclave", instance="n1", name="search", limit="closed"}', values: 0+9x20}
    alert_rule_test:
      - {alertname: ConclaveNamespaceRefused, eval_time: 6m, exp_alerts: []}
      - alertname: ConclaveNamespaceRefused
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, name: payments, limit: sessions}
            exp_annotations:
              summary: "The namespace payments keeps running into its limit sessions."
              runbook_url: docs/operate/monitoring.md#conclavenamespacerefused

  - name: a schedule keeps failing or skipping
    interval: 1m
    input_series:
      - {series: 'conclave_schedule_failed_in_a_row{job="conclave", instance="a", schedule="nightly"}', values: "1x4 2x20"}
      - {series: 'conclave_schedule_skipped_in_a_row{job="conclave", instance="a", schedule="hourly"}', values: "2x4 3x20"}
    alert_rule_test:
      - {alertname: ConclaveScheduleFailing, eval_time: 4m, exp_alerts: []}
      - alertname: ConclaveScheduleFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, schedule: nightly}
            exp_annotations:
              summary: The last 2 runs of the schedule nightly have died or were dropped.
              runbook_url: docs/operate/monitoring.md#conclaveschedulefailing
      - {alertname: ConclaveScheduleSkipping, eval_time: 19m, exp_alerts: []}
      - alertname: ConclaveScheduleSkipping
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: conclave, schedule: hourly}
            exp_annotations:
              summary: The schedule hourly has skipped 3 runs in a row.
              runbook_url: docs/operate/monitoring.md#conclavescheduleskipping
