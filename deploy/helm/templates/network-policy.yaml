{{- with .Values.networkPolicy }}
{{- if .enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "quorate.name" $ | quote }}
  labels: {{ include "quorate.labels" $ }}
spec:
  podSelector:
    matchLabels: { {{- include "quorate.selector" $ -}} }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: { {{- include "quorate.selector" $ -}} }
      ports: [{port: 7000}, {port: 9160}]
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: {{ include "quorate.name" $ }}-decommission}
      ports: [{port: 9160}]
    {{- /* A rule with an empty list of peers would admit everyone. */}}
    {{- with .nodes }}
    - from: {{ toJson . }}
      ports: [{port: 7000}, {port: 9160}]
    {{- end }}
    {{- with .clients }}
    - from: {{ toJson . }}
      ports: [{port: 9042}, {port: 9160}]
    {{- end }}
    {{- with .monitoring }}
    - from: {{ toJson . }}
      ports: [{port: 9180}]
    {{- end }}
{{- end }}
{{- end }}
