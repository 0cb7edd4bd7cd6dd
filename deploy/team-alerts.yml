# A rule for a team to copy, once for each election that must always have a leader. Replace the name in both places, and add the labels
# that select your cluster if Prometheus scrapes several. The servers cannot ship this rule, because an election without candidates is not
# stored anywhere.
groups:
  - name: conclave-team
    rules:
      # Only the cluster's leader reports elections. Without the second line, each outage of the cluster would wake every team.
      - alert: ElectionWithoutCandidate
        expr: >-
          absent(conclave_election_candidates{job=~"conclave.*", election="payments/scheduler"})
          and on () conclave_raft_is_leader{job=~"conclave.*"} == 1
        # In a large cluster, the metric can be a minute old.
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The election payments/scheduler has no candidate, so its service is not running anywhere."
