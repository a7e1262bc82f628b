# Three voters that run main.rs. They need authority.yaml, and cert-manager with its CSI driver.
# docs/operations/kubernetes.md says how to make the image, and explains these settings.
apiVersion: v1
kind: Service
metadata:
  name: visits-nodes
spec:
  clusterIP: None
  # A pod becomes ready by finding the other voters, so they must be in DNS before they are ready.
  publishNotReadyAddresses: true
  selector: { app: visits }
  ports:
    - { name: links, port: 7401 }
    - { name: probes, port: 7402 }
---
apiVersion: v1
kind: Service
metadata:
  name: visits
spec:
  selector: { app: visits }
  ports:
    - { name: http, port: 80, targetPort: http }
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
kind: StatefulSet
metadata:
  name: visits
spec:
  serviceName: visits-nodes
  replicas: 3
  # No pod is ready before a majority runs, so the pods must start together.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: visits }
  template:
    metadata:
      labels: { app: visits }
    spec:
      # `shutdown_within`, and 5 s to spare.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app: visits }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: visits }
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise each mount opens the voter's private files to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: node
          image: visits:0.1.0
          env:
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            # With IPv6, write "[$(POD_IP)]:7401" and so on.
            - { name: UMBEL_RUNTIME_CLUSTER__LISTEN, value: "$(POD_IP):7401" }
            - { name: UMBEL_RUNTIME_APP__PROBES, value: "$(POD_IP):7402" }
            - { name: UMBEL_RUNTIME_HTTP__LISTEN, value: "$(POD_IP):8080" }
            - { name: UMBEL_RUNTIME_CLUSTER__CERTIFICATES, value: /certs }
            - { name: UMBEL_RUNTIME_CLUSTER__DNS, value: "visits-nodes:7401" }
            - { name: UMBEL_RUNTIME_CLUSTER__VOTERS, value: "[visits-0, visits-1, visits-2]" }
            - { name: UMBEL_RUNTIME_APP__FOLDER, value: /data }
            # A pod that gives up restarts ever more rarely, and would then miss the other voters.
            - { name: UMBEL_RUNTIME_APP__START_WITHIN, value: 1h }
            - { name: UMBEL_RUNTIME_APP__SHUTDOWN_WITHIN, value: 55s }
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
            - { name: certs, mountPath: /certs, readOnly: true }
            - { name: data, mountPath: /data }
            - { name: run, mountPath: /run/umbel }
      volumes:
        - name: certs
          csi:
            driver: csi.cert-manager.io
            readOnly: true
            volumeAttributes:
              csi.cert-manager.io/issuer-name: visits
              csi.cert-manager.io/uri-sans: umbel://visits/${POD_NAME}
              csi.cert-manager.io/key-usages: digital signature,server auth,client auth
              csi.cert-manager.io/duration: 24h
              csi.cert-manager.io/fs-group: "65532"
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
