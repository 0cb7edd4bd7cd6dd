# Generated from deploy/helm by tools/manifests.py.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: conclave-ca
spec:
  secretName: conclave-ca
  isCA: true
  commonName: conclave-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    # Certificates that were issued before a renewal of the CA must stay valid.
    rotationPolicy: Never
  issuerRef:
    name: conclave-self-signed
---
# All servers share this certificate, for clients and for each other.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: conclave-server
spec:
  secretName: "conclave-server-tls"
  commonName: conclave-server
  duration: 8760h
  usages: [digital signature, server auth, client auth]
  dnsNames:
    # A server accepts a peer whose certificate has the member's name.
    - conclave-0
    - conclave-1
    - conclave-2
    # Clients dial these names. The last five contain the namespace.
    - conclave
    - conclave-0.conclave-peer
    - conclave-1.conclave-peer
    - conclave-2.conclave-peer
    - conclave.conclave.svc
    - "*.conclave-peer.conclave.svc"
    - conclave.conclave
    - conclave.conclave.svc.cluster.local
    - "*.conclave-peer.conclave.svc.cluster.local"
  privateKey:
    algorithm: ECDSA
  issuerRef:
    name: conclave
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: conclave-client
spec:
  secretName: "conclave-client-tls"
  commonName: operator
  duration: 8760h
  usages: [digital signature, client auth]
  privateKey:
    algorithm: ECDSA
  issuerRef:
    name: conclave
---
# It signs the cluster's own CA.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: conclave-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: conclave
spec:
  ca:
    secretName: conclave-ca
