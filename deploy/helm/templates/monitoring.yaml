{{- $name := include "conclave.name" . -}}
{{- $cluster := .Values.monitoring.cluster -}}
{{- $labels := merge (dict "app.kubernetes.io/name" $name) .Values.monitoring.labels -}}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "conclave.serverLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: ops
      {{- with $cluster }}
      relabelings:
        - action: replace
          targetLabel: cluster
          replacement: {{ quote . }}
      {{- end }}
{{- end }}
{{- /* Some collectors define the kind PodMonitor, but take no rules. */}}
{{- $kinds := .Capabilities.APIVersions }}
{{- $takesNoRules := and ($kinds.Has "monitoring.coreos.com/v1/PodMonitor") (not ($kinds.Has "monitoring.coreos.com/v1/PrometheusRule")) }}
{{- if or .Values.monitoring.alerts (and .Values.monitoring.podMonitor (not $takesNoRules)) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  groups:
    {{- if .Values.monitoring.alerts }}
    {{- (.Files.Get "alerts.yml" | fromYaml).groups | toYaml | nindent 4 }}
    {{- end }}
    {{- if .Values.monitoring.podMonitor }}
    # Without pods there are no series, so only a rule that knows the cluster's name can miss them.
    - name: conclave-release
      rules:
        - alert: ConclaveServersGone
          expr: absent(up{job="{{ $name }}", namespace="{{ .Release.Namespace }}"{{ with $cluster }}, cluster="{{ . }}"{{ end }}})
          for: 3m
          labels:
            severity: critical
          annotations:
            summary: "Prometheus finds no server of the cluster {{ with $cluster }}{{ . }}/{{ end }}{{ .Release.Namespace }}/{{ $name }}."
            runbook_url: docs/operate/monitoring.md#conclaveserversgone
    {{- end }}
{{- end }}
