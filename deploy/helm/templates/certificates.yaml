{{- if eq .Values.tls.source "cert-manager" }}
{{- $name := include "quorate.name" . }}
{{- if not .Values.tls.issuerRef }}
# A dedicated CA for this cluster, because any certificate that it signs is trusted as a node's.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  {{- include "quorate.commonLabels" . }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-authority
  {{- include "quorate.commonLabels" . }}
spec:
  secretName: {{ $name }}-authority
  issuerRef: {name: {{ $name }}-self-signed}
  isCA: true
  commonName: Quorate authority
  duration: 87600h # ten years
  privateKey: {rotationPolicy: Never} # a new CA key would make pods and drivers reject each other's certificates
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ quote $name }}
  {{- include "quorate.commonLabels" . }}
spec:
  ca: {secretName: {{ $name }}-authority}
{{- end }}
---
# One certificate for all pods, which act as both TLS clients and TLS servers.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ quote $name }}
  {{- include "quorate.commonLabels" . }}
spec:
  secretName: {{ include "quorate.tlsSecret" . | quote }}
  issuerRef: {{ .Values.tls.issuerRef | default (dict "name" $name) | toJson }}
  commonName: Quorate node
  usages: [digital signature, server auth, client auth]
  dnsNames: {{ include "quorate.certificateNames" . | splitList "," | toJson }}
{{- end }}
