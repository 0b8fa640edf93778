# A dedicated CA for this cluster, because any certificate that it signs is trusted as a node's.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: quorate-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: quorate-authority
spec:
  secretName: quorate-authority
  issuerRef: {name: quorate-self-signed}
  isCA: true
  commonName: Quorate authority
  duration: 87600h # ten years
  privateKey: {rotationPolicy: Never} # a new CA key would make pods and drivers reject each other's certificates
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: quorate
spec:
  ca: {secretName: quorate-authority}
---
# One certificate for all pods, which act as both TLS clients and TLS servers.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: quorate
spec:
  secretName: quorate-tls
  issuerRef: {name: quorate}
  commonName: Quorate node
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - "*.quorate.quorate.svc"
    - quorate-client.quorate.svc
    - quorate-client
