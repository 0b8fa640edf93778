{{- $name := include "quorate.name" . -}}
{{- $domain := printf "%s.$(POD_NAMESPACE).%s" $name .Values.dnsSuffix -}}
{{- /* After an upgrade with --reuse-values from an earlier chart, there is no value "logins". */ -}}
{{- $clientAuthority := dig "certificates" "authoritySecretName" "" (.Values.logins | default dict) -}}
{{- $requiresCertificate := dig "certificates" "required" false (.Values.logins | default dict) -}}
{{- $toolsSecret := include "quorate.toolsSecret" . -}}
{{- $tokens := dig "tokens" dict (.Values.logins | default dict) -}}
{{- $seeds := list -}}
{{- range until (int (min 3 .Values.replicas)) -}}
  {{- $seeds = append $seeds (printf "%s-%d.%s" $name . $domain) -}}
{{- end -}}
# One StatefulSet spans all zones. With one per zone, an update would restart three replicas at once.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: {{ include "quorate.labels" . }}
  annotations:
    quorate/replicas: {{ .Values.replicas | int | quote }}
    {{- if not .Chart.IsRoot }}
    quorate/dependency: {{ quote .Chart.Name }} # tells the aliases of one release apart
    {{- end }}
    {{- with include "quorate.shrinkingSet" . }}
    # Without scaleGuard, the job leaves no record, but a guard that was installed earlier may still be in effect.
    {{- $generation := (fromJson .).metadata.generation | int }}
    quorate/decommissioned: "{{ if $.Values.scaleGuard }}job-{{ $generation }}-{{ $.Release.Revision }}{{ else }}{{ $generation }}{{ end }}"
    {{- end }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ quote $name }}
  podManagementPolicy: Parallel # creating the cluster requires all seeds; updates are still rolling
  minReadySeconds: 0 # readiness already gates the rollout, and pods within this period would be replaced together
  selector:
    matchLabels: { {{- include "quorate.selector" . -}} }
  template:
    metadata:
      labels: {{ mergeOverwrite (include "quorate.labels" . | fromJson) .Values.podLabels | toJson }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: 120 # on SIGTERM, the node drains its clients and flushes its memtables
      {{- include "quorate.pod" . | nindent 6 }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- if .Values.zones.spread }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          minDomains: 3 # wait for a third zone instead of permanently placing two replicas in one
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor # ignore zones whose machines are all tainted
          labelSelector:
            matchLabels: { {{- include "quorate.selector" . -}} }
        {{- end }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway # a full machine must not block scheduling on the others
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { {{- include "quorate.selector" . -}} }
      {{- with .Values.initContainers }}
      initContainers: {{ toJson . }}
      {{- end }}
      containers:
        - name: quorate
          {{- include "quorate.container" . | nindent 10 }}
          ports:
            - {name: internode, containerPort: 7000}
            - {name: cql, containerPort: 9042}
            - {name: client, containerPort: 9160}
            - {name: monitoring, containerPort: 9180}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: QUORATE_LISTEN_ADDRESS, value: 0.0.0.0}
            - name: QUORATE_ADVERTISE_ADDRESS
              value: $(POD_NAME).{{ $domain }}
            - name: QUORATE_SEEDS
              value: {{ .Values.join | default $seeds | join ", " | quote }}
            - name: QUORATE_RACK
              {{- with .Values.zones.rack }}
              value: {{ include "quorate.literal" . }}
              {{- else }}
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
              {{- end }}
            - {name: QUORATE_DATA_DIRECTORY, value: /var/lib/quorate/node} # a subdirectory, because root owns the mount point
            - {name: QUORATE_REPLACE_SAME_NAME, value: "true"}
            - {name: QUORATE_INTERNODE_TLS_CERTIFICATE, value: /etc/quorate/tls/tls.crt}
            - {name: QUORATE_INTERNODE_TLS_KEY, value: /etc/quorate/tls/tls.key}
            - {name: QUORATE_INTERNODE_TLS_AUTHORITY, value: /etc/quorate/tls/ca.crt}
            - {name: QUORATE_CLIENT_TLS_CERTIFICATE, value: /etc/quorate/tls/tls.crt}
            - {name: QUORATE_CLIENT_TLS_KEY, value: /etc/quorate/tls/tls.key}
            - name: QUORATE_INITIAL_SUPERUSER
              valueFrom:
                secretKeyRef: {name: {{ include "quorate.superuserSecret" . | quote }}, key: username}
            - name: QUORATE_INITIAL_SUPERUSER_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ include "quorate.superuserSecret" . | quote }}, key: password}
            - name: QUORATE_REPOSITORIES
              {{- if .Values.backup.repositories }}
              value: {{ include "quorate.literal" (include "quorate.repositories" .) }}
              {{- else }}
              valueFrom:
                secretKeyRef: {name: {{ include "quorate.backupSecret" . | quote }}, key: repositories, optional: true}
              {{- end }}
            {{- $settings := deepCopy .Values.settings }}
            {{- $settings = merge $settings (include "quorate.auditAndTlsSettings" . | fromJson) }}
            {{- if ne .Values.clusterName "quorate" }}{{ $_ := set $settings "cluster_name" .Values.clusterName }}{{ end }}
            {{- if ne .Values.datacenter "dc1" }}{{ $_ := set $settings "datacenter" .Values.datacenter }}{{ end }}
            {{- if not .Values.console.enabled }}{{ $_ := set $settings "console" false }}{{ end }}
            {{- with include "quorate.keyFiles" . }}{{ $_ := set $settings "encryption_key_files" . }}{{ end }}
            {{- if $clientAuthority }}
            {{- $_ := set $settings "certificate_logins" true }}
            {{- $_ := set $settings "client_certificate_required" $requiresCertificate }}
            {{- $_ := set $settings "client_tls_authority" "/etc/quorate/client-authority/ca.crt" }}
            {{- end }}
            {{- if $tokens.keysConfigMapName }}
            {{- $_ := set $settings "jwt_keys" "/etc/quorate/token-keys/keys.json" }}
            {{- $_ := set $settings "jwt_issuer" $tokens.issuer }}
            {{- $_ := set $settings "jwt_audience" $tokens.audience }}
            {{- $_ := set $settings "jwt_claim" ($tokens.claim | default "sub") }}
            {{- end }}
            {{- range $setting, $value := $settings }}
            - {name: QUORATE_{{ upper $setting }}, value: {{ include "quorate.literal" $value }}}
            {{- end }}
            # These let `kubectl exec POD -- quorate admin status` work without options.
            - {name: QUORATE_HOST, value: $(QUORATE_ADVERTISE_ADDRESS)}
            - {name: QUORATE_TLS_AUTHORITY, value: /etc/quorate/tls/ca.crt}
            - {name: QUORATE_USERNAME, value: $(QUORATE_INITIAL_SUPERUSER)}
            - {name: QUORATE_PASSWORD, value: $(QUORATE_INITIAL_SUPERUSER_PASSWORD)}
            {{- if $toolsSecret }}
            {{- include "quorate.toolsCertificateVariables" . | nindent 12 }}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          startupProbe: # /live also responds during commit log replay and bootstrap
            httpGet: {scheme: HTTPS, port: monitoring, path: /live}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {scheme: HTTPS, port: monitoring, path: /live}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {scheme: HTTPS, port: monitoring, path: /ready}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: tls, mountPath: /etc/quorate/tls, readOnly: true} # a subPath would not receive renewed certificates
            {{- if ((.Values.tls).revocation).secretName }}
            - {name: revocation, mountPath: /etc/quorate/revocation, readOnly: true}
            {{- end }}
            {{- if (.Values.audit).syslogVolume }}
            - {name: syslog, mountPath: /run/syslog, readOnly: true}
            {{- end }}
            - {name: backup, mountPath: /etc/quorate/backup, readOnly: true}
            {{- if include "quorate.keyFiles" . }}
            - {name: encryption, mountPath: /etc/quorate/encryption, readOnly: true}
            {{- end }}
            {{- if $clientAuthority }}
            - {name: client-authority, mountPath: /etc/quorate/client-authority, readOnly: true}
            {{- end }}
            {{- if $tokens.keysConfigMapName }}
            - {name: token-keys, mountPath: /etc/quorate/token-keys, readOnly: true}
            {{- end }}
            {{- if .Values.backup.claimName }}
            - {name: repository, mountPath: /var/backups/quorate}
            {{- end }}
            {{- if $toolsSecret }}
            - {name: client-certificate, mountPath: /etc/quorate/client-certificate, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- /* The node comes first: `kubectl exec` and checks.yaml take the first container. */}}
        {{- range .Values.sidecars }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        - name: backup
          secret: {secretName: {{ include "quorate.backupSecret" . | quote }}, defaultMode: 288, optional: true} # mode 0440
        - name: tls
          secret: {secretName: {{ include "quorate.tlsSecret" . | quote }}, defaultMode: 288}
        {{- if include "quorate.keyFiles" . }}
        - name: encryption
          secret: {secretName: {{ include "quorate.encryptionSecret" . | quote }}, defaultMode: 288}
        {{- end }}
        {{- with ((.Values.tls).revocation).secretName }}
        - name: revocation
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- with (.Values.audit).syslogVolume }}
        - {{ merge (dict "name" "syslog") . | toJson }}
        {{- end }}
        {{- with $clientAuthority }}
        - name: client-authority # the secret may also hold the CA's key, which a node must not see
          secret: {secretName: {{ quote . }}, defaultMode: 288, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- with $tokens.keysConfigMapName }}
        - name: token-keys
          configMap: {name: {{ quote . }}}
        {{- end }}
        {{- with .Values.backup.claimName }}
        - name: repository
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- with $toolsSecret }}
        - name: client-certificate
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
