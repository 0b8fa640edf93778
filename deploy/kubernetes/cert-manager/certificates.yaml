# An authority for this cluster alone, since whoever it vouches for is taken for a node.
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
  privateKey: {rotationPolicy: Never} # with a new key, pods and drivers would refuse one another
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: quorate
spec:
  ca: {secretName: quorate-authority}
---
# One certificate for all pods, which call and are called.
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
