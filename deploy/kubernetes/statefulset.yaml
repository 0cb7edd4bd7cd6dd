# Generated from deploy/helm by tools/manifests.py.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: conclave
  labels:
    app.kubernetes.io/name: conclave
spec:
  # Changing this number does not change the cluster's members. See docs/operate/kubernetes.md.
  replicas: 3
  serviceName: conclave-peer
  # No server is ready before `conclave init`, which needs all of them.
  podManagementPolicy: Parallel
  # During an update, clients get this long to reconnect before the next server stops.
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: conclave
      app.kubernetes.io/component: server
  template:
    metadata:
      labels:
        app.kubernetes.io/name: conclave
        app.kubernetes.io/component: server
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # One server for each node, so that losing a node costs only one vote.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: conclave
                  app.kubernetes.io/component: server
      # As evenly over the zones as the nodes allow. DoNotSchedule would leave the pods pending where nodes have no zone.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: conclave
              app.kubernetes.io/component: server
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: conclave
          image: conclave
          args:
            - start
            - --join=conclave-0=conclave-0.conclave-peer:2380,conclave-1=conclave-1.conclave-peer:2380,conclave-2=conclave-2.conclave-peer:2380
            - --data=/var/lib/conclave/data
            - --client-listen=0.0.0.0:2379
            - --client-advertise=https://$(CONCLAVE_NAME).conclave-peer.$(POD_NAMESPACE).svc:2379
            - --peer-listen=0.0.0.0:2380
            - --ops-listen=0.0.0.0:2381
            - --client-cert=/etc/conclave/tls/tls.crt
            - --client-key=/etc/conclave/tls/tls.key
            - --client-ca=/etc/conclave/tls/ca.crt
            - --peer-cert=/etc/conclave/tls/tls.crt
            - --peer-key=/etc/conclave/tls/tls.key
            - --peer-ca=/etc/conclave/tls/ca.crt
            - --log-format=json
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
          resources:
            limits:
              memory: 6Gi
            requests:
              cpu: 250m
              memory: 512Mi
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
      volumes:
        - name: tls
          secret:
            secretName: "conclave-server-tls"
            defaultMode: 0440
  volumeClaimTemplates:
    # The API server fills in the kind, which a tool that compares would take for a difference.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
