# Gives each pod a name that outlives its address: quorate-0.quorate.NAMESPACE.svc.
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must meet before they are ready
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: internode, port: 7000, targetPort: internode}
    - {name: monitoring, port: 9180, targetPort: monitoring}
---
# The contact point of drivers: a name for all pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: quorate-client
  labels: {app.kubernetes.io/name: quorate}
spec:
  clusterIP: None # a driver would take an address of the Service for one node's, and be led to any
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: cql, port: 9042, targetPort: cql}
    - {name: client, port: 9160, targetPort: client}
