{{- /*
A restore is a state of the release in which no server runs, so nobody can leave it switched on unawares. Helm also creates these Jobs
for a rollback, an old values file or an upgrade that then fails. So they are suspended, and no value can start them.
*/ -}}
{{- with $jobs := include "conclave.restoreJobs" . -}}
{{- $name := include "conclave.name" $ -}}
{{- $restore := $.Values.restore -}}
{{- $isPiped := eq $restore.file "-" -}}
{{- $source := ternary "" ($restore.claim | default $.Values.backups.existingClaim) $isPiped -}}
{{- /* A date is a number to Helm, and a float once it has been stored. */ -}}
{{- $word := ternary (int64 $restore.name) ($restore.name | default "") (kindIs "float64" $restore.name) -}}
{{- if not $word -}}
{{- fail "restore.file needs restore.name: a word that no earlier restore had, such as monday" -}}
{{- end -}}
{{- /* The servers log such paths, and a Job would miss the file only after all of them have stopped. */ -}}
{{- with regexFind "^/?var/lib/conclave(-backups)?/" (toString $restore.file) -}}
{{- fail (printf "restore.file is a path within its claim: set restore.file=%s" (trimPrefix . $restore.file)) -}}
{{- end -}}
{{- if not (or $isPiped $source) -}}
{{- fail "restore.file needs restore.claim, the claim that holds the file. For a file on your own machine, set restore.file=-" -}}
{{- end -}}
{{- range $number := until (int $.Values.servers) }}
{{- $data := printf "data-%s-%d" $name $number }}
{{- if lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
{{- range compact (list $data $source) }}
{{- if not (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace .) }}
{{- fail (printf "the restore needs the claim %s, which does not exist" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* A pod that names one claim twice may never start. */}}
{{- $mountsSource := and (not $isPiped) (ne $source $data) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $jobs }}-{{ $number }}
  labels:
    app.kubernetes.io/name: {{ $name }}
    app.kubernetes.io/component: restore
    conclave/restore-jobs: {{ $jobs }}
spec:
  # The operator starts it once the servers have stopped.
  suspend: true
  # A Job that tried again would restore the volume whenever its server stopped next.
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
        app.kubernetes.io/component: restore
    spec:
      # A failed pod stays, with its log.
      restartPolicy: Never
      {{- include "conclave.podSettings" $ | nindent 6 }}
      securityContext:
        {{- include "conclave.user" $ | nindent 8 }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: restore
          image: {{ include "conclave.image" $ }}
          args:
            - snapshot
            - restore
            - {{ ternary "-" (print (ternary "/source/" "/var/lib/conclave/" $mountsSource) $restore.file) $isPiped | quote }}
            - --name={{ $name }}-{{ $number }}
            - --join={{ include "conclave.join" $ }}
            - --data=/var/lib/conclave/data
            - --move-old-to=/var/lib/conclave/before-{{ $word }}
          {{- if $isPiped }}
          stdin: true
          stdinOnce: true
          {{- end }}
          # Like a server, it holds all data in memory.
          resources: {{- toYaml $.Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/conclave
            {{- if $mountsSource }}
            - name: source
              mountPath: /source
              readOnly: true
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: {{ $data }}
        {{- if $mountsSource }}
        - name: source
          persistentVolumeClaim:
            claimName: {{ quote $source }}
        {{- end }}
{{- end }}
{{- end }}
