{{- $labels := merge (include "quorate.selector" . | fromYaml) .Values.monitoring.labels (.Values.commonLabels | default dict) }}
{{- if .Values.monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "quorate.name" . | quote }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: { {{- include "quorate.selector" . -}} }
  endpoints:
    - port: monitoring
      scheme: https
      interval: 15s
      tlsConfig:
        serverName: {{ include "quorate.clientName" . }}
        ca:
          secret: {name: {{ include "quorate.tlsSecret" . | quote }}, key: ca.crt}
      {{- with .Values.monitoring.loginSecretName }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: quorate}
        - action: replace
          targetLabel: cluster
          replacement: {{ .Values.monitoring.cluster | default (printf "%s/%s" .Release.Namespace (include "quorate.name" .)) | replace "$" "$$" | quote }}
        # The default, the pod's address, changes at each restart.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name, __meta_kubernetes_namespace]
          separator: "."
          targetLabel: instance
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "quorate.name" . | quote }}
  labels: {{ toJson $labels }}
spec:
  {{- $rules := .Files.Get "files/alerts.yaml" }}
  {{- with .Values.monitoring.repositoryUrl }}
  {{- $rules = replace `runbook_url: "` (printf `runbook_url: "%s/` (trimSuffix "/" .)) $rules }}
  {{- end }}
  {{- $rules | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.name" . }}-dashboard
  labels: {{ set (include "quorate.labels" . | fromJson) "grafana_dashboard" "1" | toJson }}
data:
  quorate.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
