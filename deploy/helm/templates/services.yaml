# Gives each pod a stable DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . | quote }}
  labels: {{ include "quorate.labels" . }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must reach each other before they can become ready
  selector: { {{- include "quorate.selector" . -}} }
  ports:
    - {name: internode, port: 7000, targetPort: internode}
    - {name: monitoring, port: 9180, targetPort: monitoring}
---
# The contact point for drivers. Its DNS name resolves to all ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}-client
  labels: {{ include "quorate.labels" . }}
spec:
  clusterIP: None # headless, because a driver would mistake a load-balanced cluster IP for a single node
  selector: { {{- include "quorate.selector" . -}} }
  ports:
    - {name: cql, port: 9042, targetPort: cql}
    - {name: client, port: 9160, targetPort: client}
{{- with .Values.external }}
{{- if .enabled }}
---
# Omits the CQL port, because Cassandra drivers connect to the addresses of pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" $ }}-external
  labels: {{ include "quorate.labels" $ }}
  annotations: {{ toJson .annotations }}
spec:
  type: {{ .type }}
  {{- with .sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: { {{- include "quorate.selector" $ -}} }
  ports:
    - {name: client, port: 9160, targetPort: client}
{{- end }}
{{- end }}
