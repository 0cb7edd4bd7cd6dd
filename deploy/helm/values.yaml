image:
  # Where you have pushed the image of `make package`. It may end in a tag or a digest, which then overrides `tag`.
  repository: conclave
  # A tag or a digest. The default is the chart's version.
  tag: ""
  pullSecrets: []

# 1, 3, 5 or 7. It cannot be changed after the installation.
servers: 3

# Each server's volume. Kubernetes refuses a change of these after the installation.
storage:
  size: 10Gi
  # The default is the cluster's default class.
  className: ""

# All data is in memory, so raise the request as it grows. The limit has room for the default quota of 2 GiB, and a server
# that comes near it refuses new data. There is no CPU limit, because throttling delays heartbeats.
resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 6Gi

tls:
  # Two Secrets with tls.crt, tls.key and ca.crt. The defaults are NAME-server-tls and NAME-client-tls.
  # The second is for the init Job and administrators. Give applications certificates of their own.
  serverSecret: ""
  clientSecret: ""
  certManager:
    # Lets cert-manager create and renew the two Secrets. Otherwise you provide them.
    enabled: false
    # The default is a CA of the cluster's own. Another issuer must fill in ca.crt, and should serve only this cluster.
    issuerRef: {}
    duration: 8760h
    # More host names or IP addresses that clients dial, such as a load balancer's.
    extraNames: []
  # The CAs whose SPIFFE certificates name users, once access control is enabled. Each entry has a `configMap` or a `secret` in the
  # release's namespace, and the `key` of its PEM file. With a `trustDomain`, these CAs vouch only for that one. For example:
  #   - {configMap: istio-ca-root-cert, key: root-cert.pem, trustDomain: cluster.local}
  workloadBundles: []

# Leaves out the pods' user, group and fsGroup, for a platform that assigns them, as OpenShift does.
platformAssignsUser: false

placement:
  # Turn this off only for a trial, because one node can then take the quorum with it.
  onePerNode: true
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

backups:
  # true or false. Unset, it makes no backups, and refuses an upgrade that would switch them off.
  enabled: null
  # A duration as the server takes it, such as 30min or 1d.
  every: 1h
  keep: 24
  # A ReadWriteMany claim that all servers share. Without it, each server keeps its backups on its own volume.
  existingClaim: ""

# While `file` is set, THE SERVERS ARE STOPPED, and you can start Jobs that restore their volumes. See docs/operate/kubernetes.md.
restore:
  # The file's path within `claim`, or "-" to send it with `kubectl attach`.
  file: ""
  # The default is backups.existingClaim.
  claim: ""
  # A word that no earlier restore had. Each volume keeps its old data in before-NAME.
  name: ""

# An upgrade is refused while a pod is not ready. If it is the repair, set this to the revision that the refusal names.
repairRevision: 0

# These need the Prometheus Operator.
monitoring:
  # Scrapes this release, and alerts if its pods are gone.
  podMonitor: false
  # The other alerts. They cover all clusters, so one release is enough.
  alerts: false
  # The series' label `cluster`. Set it if several Kubernetes clusters feed one Prometheus.
  cluster: ""
  # The labels by which your Prometheus selects the two objects.
  labels: {}

# Listens on IPv6 instead of IPv4.
ipv6: false

# More flags for `conclave start`, such as --history-age=1h.
extraArgs: []
