{{/* The name begins with "conclave", because it becomes the name of the Prometheus job, and the alerts select by that. */}}
{{- define "conclave.name" -}}
{{- $name := ternary .Release.Name (print "conclave-" .Release.Name) (hasPrefix "conclave" .Release.Name) -}}
{{- if gt (len $name) 52 -}}
{{- fail (printf "the release's name is too long: %s has more than the 52 characters that a StatefulSet's name may have" $name) -}}
{{- end -}}
{{- if contains "." $name -}}
{{- fail (printf "the release's name has a dot, which the name of the Service %s may not have" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* Selectors cannot be changed, so these labels have no version. */}}
{{- define "conclave.serverLabels" -}}
app.kubernetes.io/name: {{ include "conclave.name" . }}
app.kubernetes.io/component: server
{{- end -}}

{{- define "conclave.join" -}}
{{- $name := include "conclave.name" . -}}
{{- range until (int .Values.servers) -}}
{{ if . }},{{ end }}{{ $name }}-{{ . }}={{ $name }}-{{ . }}.{{ $name }}-peer:2380
{{- end -}}
{{- end -}}

{{/*
Empty unless the repository ends in a tag or a digest. A colon before a slash is that of a port, and NAME@sha256 takes the rest of
its digest from image.tag.
*/}}
{{- define "conclave.versionInRepository" -}}
{{- if not (hasSuffix "@sha256" .Values.image.repository) }}{{ regexFind ":[^/]+$" .Values.image.repository }}{{ end -}}
{{- end -}}

{{- define "conclave.image" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion | trimPrefix "@" -}}
{{- if include "conclave.versionInRepository" . -}}
{{ quote .Values.image.repository }}
{{- else -}}
{{ print .Values.image.repository (ternary "@" ":" (regexMatch "^sha[0-9]+:" $tag)) $tag | quote }}
{{- end -}}
{{- end -}}

{{/* Takes a list of a value's name and its duration, in the server's notation (src/text/durations.cc). Gives whole seconds. */}}
{{- define "conclave.seconds" -}}
{{- $text := last . | trim | trimPrefix "+" | lower -}}
{{- $units := dict "w|wks?|weeks?" 604800 "d|days?" 86400 "h|hrs?|hours?" 3600 "m|mins?|minutes?" 60 "s|secs?|seconds?" 1
  "ms|msecs?|milliseconds?" 1e-3 "us|usecs?|microseconds?" 1e-6 "ns|nsecs?|nanoseconds?" 1e-9 -}}
{{- if not (regexMatch (printf `^(([0-9]+\.?[0-9]*|\.[0-9]+) *(%s) *)+$` (keys $units | join "|")) $text) -}}
{{- fail (printf "%s: '%s' is not a duration; write for example 30min, 1h30m or 1d" (first .) (last .)) -}}
{{- end -}}
{{- $seconds := 0.0 -}}
{{- range $part := regexFindAll "[0-9.]+ *[a-z]+" $text -1 -}}
{{- range $words, $length := $units -}}
{{- if regexMatch (printf "[^a-z](%s)$" $words) $part -}}
{{- $seconds = addf $seconds (mulf (regexFind "[0-9.]+" $part) $length) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- int64 $seconds -}}
{{- end -}}

{{/* cert-manager knows no unit above the hour. */}}
{{- define "conclave.certificateDuration" -}}
{{- $seconds := include "conclave.seconds" (list "tls.certManager.duration" .Values.tls.certManager.duration) | int64 -}}
{{- if lt $seconds 3600 }}{{ fail "tls.certManager.duration must be at least 1h" }}{{ end -}}
{{- if mod $seconds 3600 }}{{ $seconds }}s{{ else }}{{ div $seconds 3600 }}h{{ end -}}
{{- end -}}

{{- define "conclave.user" -}}
runAsNonRoot: true
{{- if not .Values.platformAssignsUser }}
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
{{- end }}
{{- end -}}

{{- define "conclave.serverSecret" -}}
{{ .Values.tls.serverSecret | default (print (include "conclave.name" .) "-server-tls") | quote }}
{{- end -}}

{{- define "conclave.clientSecret" -}}
{{ .Values.tls.clientSecret | default (print (include "conclave.name" .) "-client-tls") | quote }}
{{- end -}}

{{- define "conclave.issuerRef" -}}
{{ .Values.tls.certManager.issuerRef | default (dict "name" (include "conclave.name" .)) | toYaml }}
{{- end -}}

{{/* What the pods of the servers and of the Jobs have in common. */}}
{{- define "conclave.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.placement.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.placement.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.placement.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end -}}

{{/*
More pods would not become members, and fewer could lose the quorum. The number is recorded on the claims, which outlive an
uninstallation, and not taken from `replicas`, which `kubectl scale` changes. Claims without the annotation are of three servers.
*/}}
{{- define "conclave.refuseAnotherSize" -}}
{{- $name := include "conclave.name" . -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $claim = first .spec.volumeClaimTemplates -}}
{{- end -}}
{{- with $claim -}}
{{- $servers := dig "metadata" "annotations" "conclave/servers" "3" . -}}
{{- if ne $servers (toString $.Values.servers) -}}
{{- fail (printf "the cluster %s was created with servers=%s, which cannot be changed to %v. Install a second release of that size and move to it (docs/operate/kubernetes.md), or uninstall this one and delete its volumes" $name $servers $.Values.servers) -}}
{{- end -}}
{{- end -}}
{{- end -}}
