# Generated from deploy/helm by tools/manifests.py.
# Creates the cluster once all servers are running. If the cluster exists, `conclave init` changes nothing and succeeds.
apiVersion: batch/v1
kind: Job
metadata:
  name: conclave-init
  labels:
    app.kubernetes.io/name: conclave
  # Argo CD would otherwise miss the finished Job, and create it again and again. It runs a Sync hook beside the servers.
  annotations:
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
spec:
  # It fails until the last server has its node and its volume. This allows more than an hour for that.
  backoffLimit: 20
  # A Job cannot be changed, so a finished one must be gone before a new image is applied.
  ttlSecondsAfterFinished: 60
  template:
    metadata:
      labels:
        app.kubernetes.io/name: conclave
        app.kubernetes.io/component: init
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: init
          image: conclave
          args:
            - init
            - --endpoints=https://conclave-0.conclave-peer:2379,https://conclave-1.conclave-peer:2379,https://conclave-2.conclave-peer:2379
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
            secretName: "conclave-client-tls"
            defaultMode: 0440
