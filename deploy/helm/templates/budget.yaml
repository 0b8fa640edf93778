# Allows one eviction at a time. The next pod is evicted only after the previous one is ready again.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "quorate.name" . | quote }}
  labels: {{ include "quorate.labels" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { {{- include "quorate.selector" . -}} }
