{{- $name := include "conclave.name" . -}}
{{- $endpoints := list -}}
{{- range until (int .Values.servers) -}}
{{- $endpoints = append $endpoints (printf "https://%s-%d.%s-peer:2379" $name . $name) -}}
{{- end -}}
{{- /*
This is no hook of Helm: with --wait, Helm runs hooks once the servers are ready, which they are only after this Job. Each upgrade has a
Job of its own, because a Job cannot be changed, and the first one may have failed for a wrong value.
*/ -}}
{{- if not (include "conclave.restoreJobs" .) -}}
# Creates the cluster once all servers are running. If the cluster exists, `conclave init` changes nothing and succeeds.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-init{{ if .Release.IsUpgrade }}-{{ .Release.Revision }}{{ end }}
  labels:
    app.kubernetes.io/name: {{ $name }}
  # Argo CD would otherwise miss the finished Job, and create it again and again. It runs a Sync hook beside the servers.
  annotations:
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
spec:
  # It fails until the last server has its node and its volume. This allows more than an hour for that.
  backoffLimit: 20
  {{- if not .Release.IsUpgrade }}
  # A Job cannot be changed, so a finished one must be gone before a new image is applied.
  ttlSecondsAfterFinished: 60
  {{- end }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
        app.kubernetes.io/component: init
    spec:
      restartPolicy: OnFailure
      {{- include "conclave.podSettings" . | nindent 6 }}
      securityContext:
        {{- include "conclave.user" . | nindent 8 }}
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: init
          image: {{ include "conclave.image" . }}
          args:
            - init
            - --endpoints={{ join "," $endpoints }}
            - --cacert=/etc/conclave/tls/ca.crt
            - --cert=/etc/conclave/tls/tls.crt
            - --key=/etc/conclave/tls/tls.key
          resources:
            requests:
              cpu: 10m
              memory: 32Mi
            limits:
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: tls
              mountPath: /etc/conclave/tls
              readOnly: true
      volumes:
        - name: tls
          secret:
            secretName: {{ include "conclave.clientSecret" . }}
            defaultMode: 0440
{{- end }}
