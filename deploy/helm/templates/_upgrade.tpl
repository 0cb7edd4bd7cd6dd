{{/*
What an upgrade may do to the servers. `helm upgrade --reuse-values` leaves out the defaults of values that the installed chart
lacked, so no template counts on those of restore, repairRevision, platformAssignsUser, extraNames, workloadBundles and monitoring.cluster.
*/}}

{{/* Helm carries values over to later upgrades. A switch would therefore stay on, but a revision passes. */}}
{{- define "conclave.isRepair" -}}
{{- if and .Release.IsUpgrade (eq (int .Values.repairRevision) .Release.Revision) }}true{{ end -}}
{{- end -}}

{{/* Empty unless this is a restore. A Job cannot be changed, so each attempt has other names, which begin with this. */}}
{{- define "conclave.restoreJobs" -}}
{{- if (.Values.restore).file -}}
{{- $attempt := list .Release.Name .Release.Revision .Chart.Version .Values | toJson | sha256sum | trunc 8 -}}
{{ include "conclave.name" . | trunc 40 }}-restore-{{ $attempt }}
{{- end -}}
{{- end -}}

{{/* Helm loses track of Jobs when an upgrade fails, and then never deletes them. The StatefulSet names those that count. */}}
{{- define "conclave.refuseStrayJobs" -}}
{{- $name := include "conclave.name" . -}}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "metadata" "annotations" "conclave/restore-jobs" "" -}}
{{- $strays := list -}}
{{- range (lookup "batch/v1" "Job" .Release.Namespace "").items -}}
  {{- $attempt := dig "labels" "conclave/restore-jobs" $current .metadata -}}
  {{- if and (ne $attempt $current) (eq (dig "labels" "app.kubernetes.io/name" "" .metadata) $name) -}}
    {{- $strays = append $strays .metadata.name -}}
  {{- end -}}
{{- end -}}
{{- with $strays -}}
  {{- fail (printf "a failed upgrade has left Jobs of a restore behind. Delete them first: kubectl -n %s delete job %s" $.Release.Namespace (join " " .)) -}}
{{- end -}}
{{- end -}}

{{/* `helm upgrade --set image.tag=NEW` returns all other values to their defaults, and nobody misses a backup until it is needed. */}}
{{- define "conclave.refuseForgottenBackups" -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "conclave.name" .) | dig "spec" "template" "spec" "containers" list -}}
{{- $isDecided := or (kindIs "bool" .Values.backups.enabled) (contains "--backup-dir" (toJson .Values.extraArgs)) -}}
{{- if and (contains "--backup-dir" (toJson $running)) (not $isDecided) -}}
  {{- fail "the servers make backups, and this upgrade would switch them off. Pass your values again, or add --reuse-values. If you mean it, set backups.enabled=false" -}}
{{- end -}}
{{- end -}}

{{/*
Under the policy Parallel, Kubernetes replaces the highest pod without a look at the lower ones, or at the disruption budget.
Where the chart is only rendered, `lookup` finds nothing, and nothing is refused.
*/}}
{{- define "conclave.refuseUnsafeUpgrade" -}}
{{- $name := include "conclave.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if and $set .Release.IsUpgrade (not (include "conclave.isRepair" .)) (not (include "conclave.restoreJobs" .)) -}}
  {{- $restore := dig "metadata" "annotations" "conclave/restore-jobs" "" $set -}}
  {{- $override := printf "--set repairRevision=%d" .Release.Revision -}}
  {{- /* Helm 4's server-side apply cannot remove the default `rollingUpdate`, which a repair's strategy forbids. */ -}}
  {{- if not (hasPrefix "v3" .Capabilities.HelmVersion.Version) }}{{ $override = print $override " --server-side=false" }}{{ end -}}
  {{- $unready := list -}}
  {{- range $number := until (int .Values.servers) -}}
    {{- if $restore -}}
      {{- $job := printf "%s-%d" $restore $number -}}
      {{- if not (lookup "batch/v1" "Job" $.Release.Namespace $job | dig "status" "succeeded" 0) -}}
        {{- fail (printf "the restore is not finished: the Job %s has not succeeded. Start it and wait for it, or read its log and restore again. To start the servers on what their volumes hold now, add %s" $job $override) -}}
      {{- end -}}
    {{- end -}}
    {{- $podName := printf "%s-%d" $name $number -}}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace $podName -}}
    {{- $ready := false -}}
    {{- range dig "status" "conditions" list $pod -}}
      {{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = true }}{{ end -}}
    {{- end -}}
    {{- if or (not $ready) (dig "metadata" "deletionTimestamp" "" $pod) }}{{ $unready = append $unready $podName }}{{ end -}}
  {{- end -}}
  {{- /* A set that was scaled to 0 has no server to lose. */ -}}
  {{- if and $unready $set.spec.replicas -}}
    {{- fail (printf "not ready: %s. An upgrade would stop another server, which can cost the quorum. If this upgrade is the repair, add %s, and then delete the pods that are not ready (docs/operate/kubernetes.md)" (join ", " $unready) $override) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
