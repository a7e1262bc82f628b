# Identical replicas of main.rs on PostgreSQL. They need the Secret `visits`, with the keys DATABASE_URL and
# UMBEL_RUNTIME_CLUSTER__SECRET. docs/operations/kubernetes.md says how to make it and the image.
apiVersion: v1
kind: Service
metadata:
  name: visits
spec:
  selector: { app: visits }
  ports:
    - { name: http, port: 80, targetPort: http }
---
# The pods find each other in the database. Through this Service, a pod with a wrong database meets them too, and is refused.
apiVersion: v1
kind: Service
metadata:
  name: visits-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: visits }
  ports:
    - { name: links, port: 7401 }
    - { name: probes, port: 7402 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: visits
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: visits }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: visits
spec:
  replicas: 2
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app: visits }
  template:
    metadata:
      labels: { app: visits }
    spec:
      # The default of `app.shutdown_within`, and 5 s to spare.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: visits }
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: node
          image: visits:0.1.0
          envFrom:
            - secretRef: { name: visits }
          env:
            # With IPv6, write "[::]" for "0.0.0.0".
            - { name: UMBEL_RUNTIME_HTTP__LISTEN, value: "0.0.0.0:8080" }
            - { name: UMBEL_RUNTIME_APP__PROBES, value: "0.0.0.0:7402" }
            # DNS has no ports, so the pods need a fixed one. Each still finds its own address.
            - { name: UMBEL_RUNTIME_CLUSTER__LISTEN, value: "0.0.0.0:7401" }
            - { name: UMBEL_RUNTIME_CLUSTER__DNS, value: "visits-nodes:7401" }
          ports:
            - { name: links, containerPort: 7401 }
            - { name: probes, containerPort: 7402 }
            - { name: http, containerPort: 8080 }
          livenessProbe:
            httpGet: { path: /healthz, port: probes }
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            failureThreshold: 2
          resources:
            requests: { cpu: 250m, memory: 128Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: run, mountPath: /run/umbel }
      volumes:
        # Only for the socket of `umbel status`.
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
