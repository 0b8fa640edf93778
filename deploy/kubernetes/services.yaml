# Gives each pod a stable DNS name: quorate-0.quorate.NAMESPACE.svc.
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must reach each other before they can become ready
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: internode, port: 7000, targetPort: internode}
    - {name: monitoring, port: 9180, targetPort: monitoring}
---
# The contact point for drivers. Its DNS name resolves to all ready pods.
apiVersion: v1
kind: Service
metadata:
  name: quorate-client
  labels: {app.kubernetes.io/name: quorate}
spec:
  clusterIP: None # headless, because a driver would mistake a load-balanced cluster IP for a single node
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: cql, port: 9042, targetPort: cql}
    - {name: client, port: 9160, targetPort: client}
