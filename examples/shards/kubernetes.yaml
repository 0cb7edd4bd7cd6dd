# Runs main.go. Put in your image and your cluster's endpoints.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: carts
spec:
  replicas: 4
  # A new replica is ready as soon as it has joined the pool. One of a bad release turns unready only after it has failed
  # three shards, which it loads at the same time. If the loads hang, that takes the pool's prepare timeout of 10 s, and then a probe.
  # This must be longer, or the deploy would go on to stop good replicas.
  minReadySeconds: 30
  strategy:
    rollingUpdate:
      # An old replica stops only once a new one has proved itself, so a bad release stalls the deploy with all four in place.
      maxUnavailable: 0
      maxSurge: 1
  selector:
    matchLabels: {app: carts}
  template:
    metadata:
      labels: {app: carts}
    spec:
      # The service's grace of 25 s, and a margin. A replica serves on for up to half of the grace while others load its shards.
      terminationGracePeriodSeconds: 30
      containers:
        - name: replica
          image: registry.example/shards:1
          # Routers must reach this very pod, also while it is unready or terminating, so no Service stands in between.
          # With IPv6, write [$(POD_IP)]:8080.
          args: ["-address", "$(POD_IP):8080", "replica"]
          env:
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - name: CONCLAVE_ENDPOINTS
              value: conclave:2379
          # This only holds up the deploy. Do not use /ready for liveness: an unready replica must go on running to recover.
          readinessProbe:
            httpGet: {path: /ready, port: 8080}
            periodSeconds: 2
            failureThreshold: 1
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: carts-router
spec:
  replicas: 2
  selector:
    matchLabels: {app: carts-router}
  template:
    metadata:
      labels: {app: carts-router}
    spec:
      containers:
        - name: router
          image: registry.example/shards:1
          args: ["-address", ":8080", "router"]
          env:
            - name: CONCLAVE_ENDPOINTS
              value: conclave:2379
          readinessProbe:
            tcpSocket: {port: 8080}
          # The Service needs a moment to stop sending requests to a pod that terminates.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
---
apiVersion: v1
kind: Service
metadata:
  name: carts
spec:
  selector: {app: carts-router}
  ports:
    - {port: 80, targetPort: 8080}
