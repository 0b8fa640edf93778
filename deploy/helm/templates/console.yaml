{{- with .Values.console }}
{{- if and .enabled (or .service.enabled .ingress.enabled) }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" $ }}-console
  labels: {{ include "quorate.labels" $ }}
  annotations: {{ toJson .service.annotations }}
spec:
  type: {{ .service.type }}
  sessionAffinity: ClientIP # a session exists only on the node that created it
  selector: { {{- include "quorate.selector" $ -}} }
  ports:
    - {name: https, appProtocol: https, port: 443, targetPort: monitoring}
{{- end }}
{{- if and .enabled .ingress.enabled }}
{{- $host := required "console.ingress.host must name the console's host" .ingress.host }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "quorate.name" $ }}-console
  labels: {{ include "quorate.labels" $ }}
  annotations: {{ toJson .ingress.annotations }}
spec:
  {{- with .ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls: # always, because the login sends a password
    - hosts: [{{ quote $host }}]
      {{- with .ingress.tlsSecretName }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths: # not /metrics, which needs no login
          {{- range list "/console" "/api" }}
          - path: {{ . }}
            pathType: Prefix
            backend:
              service: {name: {{ include "quorate.name" $ }}-console, port: {name: https}}
          {{- end }}
{{- end }}
{{- end }}
