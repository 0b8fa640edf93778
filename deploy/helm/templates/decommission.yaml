{{- with include "quorate.shrinkingSet" . }}
{{- $name := include "quorate.name" $ }}
{{- $toolsSecret := include "quorate.toolsSecret" $ }}
# Decommissions the nodes whose pods this upgrade deletes. If the job fails, Helm changes nothing else.
# A rollback must not run it: the nodes that it names may have been added again since.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-decommission
  labels: {{ include "quorate.labels" $ }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ set (include "quorate.labels" $ | fromJson) "app.kubernetes.io/name" (printf "%s-decommission" $name) | toJson }}
    spec:
      restartPolicy: Never
      {{- include "quorate.pod" $ | nindent 6 }}
      volumes:
        - name: authority
          secret:
            secretName: {{ include "quorate.tlsSecret" $ | quote }}
            items: [{key: ca.crt, path: ca.crt}]
        {{- with $toolsSecret }}
        - name: client-certificate
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
      {{- $last := int $.Values.replicas }}
      {{- $first := sub (int (fromJson .).spec.replicas) 1 | int }}
      {{- /* The image has no shell, so each node gets a container. Init containers run one at a time. */}}
      {{- /* A node joins again if its pod restarts while the others leave, so all are checked a second time. */}}
      initContainers:
      {{- range $pass := list "leave" "confirm" }}
      {{- range $ordinal := untilStep $first (sub $last 1 | int) -1 }}
      {{- if and (eq $pass "confirm") (eq $ordinal $last) }}
      containers:
      {{- end }}
        - name: {{ $pass }}-{{ $ordinal }}
          {{- include "quorate.container" $ | nindent 10 }}
          args: [admin, apply, leave, {{ $name }}-{{ $ordinal }}.{{ include "quorate.domain" $ }}, --if-member]
          env:
            - {name: QUORATE_HOST, value: {{ $name }}-0.{{ include "quorate.domain" $ }}}
            - {name: QUORATE_TLS_AUTHORITY, value: /etc/quorate/tls/ca.crt}
            - name: QUORATE_USERNAME
              valueFrom:
                secretKeyRef: {name: {{ include "quorate.superuserSecret" $ | quote }}, key: username}
            - name: QUORATE_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ include "quorate.superuserSecret" $ | quote }}, key: password}
            {{- if $toolsSecret }}
            {{- include "quorate.toolsCertificateVariables" $ | nindent 12 }}
            {{- end }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: authority, mountPath: /etc/quorate/tls, readOnly: true}
            {{- if $toolsSecret }}
            - {name: client-certificate, mountPath: /etc/quorate/client-certificate, readOnly: true}
            {{- end }}
      {{- end }}
      {{- end }}
{{- end }}
