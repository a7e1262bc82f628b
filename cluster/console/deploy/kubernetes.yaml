# Three nodes of `umbel node`. docs/operations/kubernetes.md says how to make the image and the secret.
apiVersion: v1
kind: Service
metadata:
  name: shop-nodes
spec:
  clusterIP: None
  # A node becomes ready by finding the others, so they must be in DNS before they are ready.
  publishNotReadyAddresses: true
  selector: { app: shop }
  ports:
    - { name: links, port: 7401 }
    - { name: metrics, port: 7402 }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-node
data:
  node.toml: |
    listen = "0.0.0.0:7401"
    join = ["shop-0.shop-nodes:7401", "shop-1.shop-nodes:7401"]
    log_format = "json"

    [certs]
    certificate = "/certs/own/node.pem"
    key = "/certs/own/node-key.pem"
    authorities = "/certs/shared/ca.pem"
    revoked = "/certs/shared/revoked.pem"

    [observe]
    listen = "0.0.0.0:7402"
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: shop }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop
spec:
  serviceName: shop-nodes
  replicas: 3
  # The first pod is not ready before a second one runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: shop }
  template:
    metadata:
      labels: { app: shop }
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: node
          image: umbel:0.2.0
          args: [node, --json, --config, /etc/umbel/node.toml]
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: UMBEL_ADVERTISE
              value: $(POD_NAME).shop-nodes:7401
          ports:
            - { name: links, containerPort: 7401 }
            - { name: metrics, containerPort: 7402 }
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
          lifecycle:
            preStop: { sleep: { seconds: 5 } }
          resources:
            requests: { cpu: 100m, memory: 64Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: own, mountPath: /certs/own, subPathExpr: $(POD_NAME), readOnly: true }
            - { name: shared, mountPath: /certs/shared, readOnly: true }
            - { name: config, mountPath: /etc/umbel, readOnly: true }
            - { name: run, mountPath: /run/umbel }
      volumes:
        - name: own
          secret:
            secretName: shop-nodes
            defaultMode: 0440
            items:
              - { key: shop-0.pem, path: shop-0/node.pem }
              - { key: shop-0-key.pem, path: shop-0/node-key.pem }
              - { key: shop-1.pem, path: shop-1/node.pem }
              - { key: shop-1-key.pem, path: shop-1/node-key.pem }
              - { key: shop-2.pem, path: shop-2/node.pem }
              - { key: shop-2-key.pem, path: shop-2/node-key.pem }
        # Without a sub-path, so that a new revocation list reaches running pods.
        - name: shared
          secret:
            secretName: shop-nodes
            items:
              - { key: ca.pem, path: ca.pem }
              - { key: revoked.pem, path: revoked.pem }
        - name: config
          configMap: { name: shop-node }
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
