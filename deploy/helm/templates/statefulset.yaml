{{- $name := include "conclave.name" . -}}
{{- include "conclave.refuseAnotherSize" . -}}
{{- include "conclave.refuseStrayJobs" . -}}
{{- include "conclave.refuseForgottenBackups" . -}}
{{- include "conclave.refuseUnsafeUpgrade" . -}}
{{- $restore := include "conclave.restoreJobs" . -}}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 -}}
{{- $backups := .Values.backups -}}
{{- $every := include "conclave.seconds" (list "backups.every" $backups.every) | int64 -}}
{{- if and $backups.enabled (or (lt $every 1) (gt $every (mul 400 86400))) -}}
{{- fail "backups.every must be at least 1s, and at most 400 days" -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    app.kubernetes.io/name: {{ $name }}
  {{- with $restore }}
  annotations:
    conclave/restore-jobs: {{ . }}
  {{- end }}
spec:
  # Changing this number does not change the cluster's members. See docs/operate/kubernetes.md.
  replicas: {{ if $restore }}0{{ else }}{{ .Values.servers }}{{ end }}
  serviceName: {{ $name }}-peer
  # No server is ready before `conclave init`, which needs all of them.
  podManagementPolicy: Parallel
  {{- if include "conclave.isRepair" . }}
  # A rolling update would begin with the highest pod, although the quorum may depend on it.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null
  {{- end }}
  # During an update, clients get this long to reconnect before the next server stops.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "conclave.serverLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "conclave.serverLabels" . | nindent 8 }}
    spec:
      {{- include "conclave.podSettings" . | nindent 6 }}
      {{- if .Values.placement.onePerNode }}
      # One server for each node, so that losing a node costs only one vote.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "conclave.serverLabels" . | nindent 18 }}
      {{- end }}
      # As evenly over the zones as the nodes allow. DoNotSchedule would leave the pods pending where nodes have no zone.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "conclave.serverLabels" . | nindent 14 }}
      securityContext:
        {{- include "conclave.user" . | nindent 8 }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: conclave
          image: {{ include "conclave.image" . }}
          args:
            - start
            - --join={{ include "conclave.join" . }}
            - --data=/var/lib/conclave/data
            - --client-listen={{ $any }}:2379
            - --client-advertise=https://$(CONCLAVE_NAME).{{ $name }}-peer.$(POD_NAMESPACE).svc:2379
            - --peer-listen={{ $any }}:2380
            - --ops-listen={{ $any }}:2381
            - --client-cert=/etc/conclave/tls/tls.crt
            - --client-key=/etc/conclave/tls/tls.key
            - --client-ca=/etc/conclave/tls/ca.crt
            {{- range $number, $bundle := .Values.tls.workloadBundles }}
            - --workload-ca={{ with $bundle.trustDomain }}{{ . }}={{ end }}/etc/conclave/workload-ca-{{ $number }}/ca.crt
            {{- end }}
            - --peer-cert=/etc/conclave/tls/tls.crt
            - --peer-key=/etc/conclave/tls/tls.key
            - --peer-ca=/etc/conclave/tls/ca.crt
            - --log-format=json
            {{- if $backups.enabled }}
            - --backup-dir={{ if $backups.existingClaim }}/var/lib/conclave-backups{{ else }}/var/lib/conclave/backups{{ end }}
            - --backup-every={{ trim $backups.every }}
            - --backup-keep={{ int $backups.keep }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: CONCLAVE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Kubernetes copies this label from the node since 1.35. Before that, it is empty.
            - name: CONCLAVE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: ops
              containerPort: 2381
          # A server loads its snapshot and log before it listens. This allows ten minutes for that.
          startupProbe:
            httpGet:
              path: /livez
              port: ops
            periodSeconds: 2
            failureThreshold: 300
          # /livez does not depend on a quorum, because a restart would not bring one back.
          livenessProbe:
            httpGet:
              path: /livez
              port: ops
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: ops
            periodSeconds: 2
            timeoutSeconds: 5
          # All data is in memory. Near its limit, a server refuses new data. A CPU limit would delay heartbeats.
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/conclave
            - name: tls
              mountPath: /etc/conclave/tls
              readOnly: true
            {{- /* With subPath, a pod would never see a bundle's next CA. */}}
            {{- range $number, $_ := .Values.tls.workloadBundles }}
            - name: workload-ca-{{ $number }}
              mountPath: /etc/conclave/workload-ca-{{ $number }}
              readOnly: true
            {{- end }}
            {{- if and $backups.enabled $backups.existingClaim }}
            - name: backups
              mountPath: /var/lib/conclave-backups
            {{- end }}
      volumes:
        - name: tls
          secret:
            secretName: {{ include "conclave.serverSecret" . }}
            defaultMode: 0440
        {{- range $number, $bundle := .Values.tls.workloadBundles }}
        - name: workload-ca-{{ $number }}
          {{- if $bundle.configMap }}
          configMap:
            name: {{ quote $bundle.configMap }}
          {{- else }}
          secret:
            secretName: {{ quote $bundle.secret }}
          {{- end }}
            {{- /* A CA's Secret may also hold its private key, which the servers must not get. */}}
            items:
              - key: {{ quote $bundle.key }}
                path: ca.crt
        {{- end }}
        {{- if and $backups.enabled $backups.existingClaim }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ quote $backups.existingClaim }}
        {{- end }}
  volumeClaimTemplates:
    # The API server fills in the kind, which a tool that compares would take for a difference.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- /* This field cannot be changed, so Kubernetes also refuses another size to tools that only render the chart. */}}
        {{- if ne (int .Values.servers) 3 }}
        annotations:
          conclave/servers: {{ quote .Values.servers }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
