{{/* A line for each value that is set but does nothing. A template cannot read values.yaml, so this repeats three defaults. */}}
{{- define "conclave.idleValues" -}}
{{- $backups := .Values.backups -}}
{{- $manager := .Values.tls.certManager -}}
{{- $monitoring := .Values.monitoring -}}
{{- $restore := .Values.restore | default dict -}}
{{- $idle := dict -}}
{{- if not $backups.enabled -}}
{{- $_ := set $idle "without backups.enabled=true, and no backups are made" (dict "backups.existingClaim" (and (not $restore.file) $backups.existingClaim)
  "backups.every" (ne $backups.every "1h") "backups.keep" (ne (int $backups.keep) 24)) -}}
{{- end -}}
{{- if not $manager.enabled -}}
{{- $_ := set $idle "without tls.certManager.enabled=true" (dict "tls.certManager.issuerRef" $manager.issuerRef
  "tls.certManager.duration" (ne $manager.duration "8760h") "tls.certManager.extraNames" $manager.extraNames) -}}
{{- end -}}
{{- if not (or $monitoring.podMonitor $monitoring.alerts) -}}
{{- $_ := set $idle "without monitoring.podMonitor or monitoring.alerts" (dict "monitoring.labels" $monitoring.labels) -}}
{{- end -}}
{{- if not $monitoring.podMonitor -}}
{{- $_ := set $idle "without monitoring.podMonitor" (dict "monitoring.cluster" $monitoring.cluster) -}}
{{- $_ := set $idle "for this release without monitoring.podMonitor, unless you scrape it yourself" (dict "monitoring.alerts" $monitoring.alerts) -}}
{{- end -}}
{{- if include "conclave.versionInRepository" . -}}
{{- $_ := set $idle "because image.repository has a tag or a digest" (dict "image.tag" .Values.image.tag) -}}
{{- end -}}
{{- if not $restore.file -}}
{{- $_ := set $idle "without restore.file" (dict "restore.name" $restore.name "restore.claim" $restore.claim) -}}
{{- else if eq $restore.file "-" -}}
{{- $_ := set $idle "with restore.file=-" (dict "restore.claim" $restore.claim) -}}
{{- end -}}
{{- if not (include "conclave.isRepair" .) -}}
{{- $_ := set $idle (printf "in revision %d" .Release.Revision) (dict "repairRevision" .Values.repairRevision) -}}
{{- end -}}
{{- range $why, $values := $idle -}}
{{- range $value, $isSet := $values -}}
{{- if $isSet }}
WARNING: {{ $value }} does nothing {{ $why }}.
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
