# For `promtool test rules`.
rule_files:
  - ../../../deploy/team-alerts.yml
evaluation_interval: 1m
tests:
  - name: The last candidate dies, while another election lives
    interval: 1m
    input_series:
      - {series: 'conclave_raft_is_leader{job="conclave", instance="n1"}', values: 1x10}
      - {series: 'conclave_election_candidates{job="conclave", instance="n1", election="payments/scheduler"}', values: 2 1 stale}
      - {series: 'conclave_election_candidates{job="conclave", instance="n1", election="search/indexer"}', values: 1x10}
    alert_rule_test:
      - {alertname: ElectionWithoutCandidate, eval_time: 3m, exp_alerts: []}
      - alertname: ElectionWithoutCandidate
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, election: payments/scheduler}
            exp_annotations:
              summary: "The election payments/scheduler has no candidate, so its service is not running anywhere."

  - name: The cluster has no leader for a while, and then another one
    interval: 1m
    input_series:
      - {series: 'conclave_raft_is_leader{job="conclave", instance="n1"}', values: 1 0x10}
      - {series: 'conclave_raft_is_leader{job="conclave", instance="n2"}', values: 0x5 1x5}
      - {series: 'conclave_election_candidates{job="conclave", instance="n1", election="payments/scheduler"}', values: 1 stale}
      - {series: 'conclave_election_candidates{job="conclave", instance="n2", election="payments/scheduler"}', values: _x6 1x5}
    alert_rule_test:
      - {alertname: ElectionWithoutCandidate, eval_time: 5m, exp_alerts: []}
      - {alertname: ElectionWithoutCandidate, eval_time: 10m, exp_alerts: []}
