# The authority of the cluster `visits`, kept by cert-manager. Use it for no other workload.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: visits-root
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: visits-authority
spec:
  isCA: true
  commonName: visits
  duration: 87600h
  secretName: visits-authority
  # With the same key, pods of before and after a renewal of this certificate accept each other.
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Never }
  issuerRef: { name: visits-root }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: visits
spec:
  ca: { secretName: visits-authority }
