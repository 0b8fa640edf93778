{{- define "quorate.image" -}}
{{- $version := printf ":%s" (.Values.image.tag | default .Chart.AppVersion) -}}
{{- with .Values.image.digest }}{{ $version = printf "@%s" . }}{{ end -}}
image: {{ print .Values.image.repository $version | quote }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- end }}

{{- define "quorate.tlsSecret" -}}
{{ .Values.tls.secretName | default (printf "%s-tls" (include "quorate.name" .)) }}
{{- end }}

{{- define "quorate.superuserSecret" -}}
{{ .Values.superuser.secretName | default (printf "%s-superuser" (include "quorate.name" .)) }}
{{- end }}

{{- define "quorate.backupSecret" -}}
{{ .Values.backup.secretName | default (printf "%s-backup" (include "quorate.name" .)) }}
{{- end }}

{{- define "quorate.encryptionSecret" -}}
{{ .Values.encryption.secretName | default (printf "%s-encryption" (include "quorate.name" .)) }}
{{- end }}

{{/* The setting encryption_key_files. With --reuse-values, the values of an older chart lack the section. */}}
{{- define "quorate.keyFiles" -}}
{{- range $index, $key := (.Values.encryption).keys }}{{ if $index }},{{ end }}/etc/quorate/encryption/{{ $key }}{{ end -}}
{{- end }}

{{/* The DNS name below which the pods have theirs. */}}
{{- define "quorate.domain" -}}
{{ include "quorate.name" . }}.{{ .Release.Namespace }}.{{ .Values.dnsSuffix }}
{{- end }}

{{/* The contact point of drivers. */}}
{{- define "quorate.clientName" -}}
{{ include "quorate.name" . }}-client.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The DNS names of the certificate, separated by commas. */}}
{{- define "quorate.certificateNames" -}}
{{- $own := list (printf "*.%s" (include "quorate.domain" .)) (include "quorate.clientName" .) (printf "%s-client" (include "quorate.name" .)) -}}
{{ concat $own .Values.tls.extraNames | join "," }}
{{- end }}

{{/* The value of a setting as a node reads it. toString would give a large number an exponent. */}}
{{- define "quorate.text" -}}
{{- if kindIs "slice" . }}{{ join "," . }}{{ else if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end -}}
{{- end }}

{{/* The value of an environment variable. Kubernetes would expand $(NAME) in it. */}}
{{- define "quorate.literal" -}}
{{ include "quorate.text" . | replace "$" "$$" | toJson }}
{{- end }}

{{/* The setting "repositories", as an inline TOML table. JSON strings and lists are valid TOML. */}}
{{- define "quorate.repositories" -}}
{{- $tables := list -}}
{{- range $name, $repository := .Values.backup.repositories -}}
  {{- $pairs := list -}}
  {{- range $key, $value := $repository -}}
    {{- $pairs = append $pairs (printf "%s = %s" $key (toJson $value)) -}}
  {{- end -}}
  {{- $tables = append $tables (printf "%s = { %s }" $name (join ", " $pairs)) -}}
{{- end -}}
{ {{ join ", " $tables }} }
{{- end }}

{{/* The fields that the pods of nodes and of jobs share. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false # service link variables would have the same QUORATE_ prefix as settings
securityContext: {{ include "quorate.podSecurityContext" . }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $field := list "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.container" -}}
{{ include "quorate.image" . }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError # `kubectl describe` shows why the container failed
{{- end }}

{{/* The installed StatefulSet as JSON if this upgrade lowers its replica count, and otherwise nothing. */}}
{{- define "quorate.shrinkingSet" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.name" .) -}}
{{- if gt (int .spec.replicas) (int $.Values.replicas) }}{{ toJson . }}{{ end -}}
{{- end -}}
{{- end }}

{{/* The installed pods that remain after this upgrade and are missing or not ready, separated by spaces. */}}
{{- define "quorate.unreadyPods" -}}
{{- $names := list -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.name" .) -}}
  {{- range until (int (min .spec.replicas $.Values.replicas)) -}}
    {{- $name := printf "%s-%d" (include "quorate.name" $) . -}}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace $name -}}
    {{- $isReady := false -}}
    {{- range dig "status" "conditions" list $pod -}}
      {{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = not $pod.metadata.deletionTimestamp }}{{ end -}}
    {{- end -}}
    {{- if not $isReady }}{{ $names = append $names $name }}{{ end -}}
  {{- end -}}
{{- end -}}
{{ join " " $names }}
{{- end }}

{{/* A volume size in bytes. The API server stores 1024Gi as 1Ti. */}}
{{- define "quorate.bytes" -}}
{{- $units := dict "M" 1000000 "G" 1000000000 "T" 1000000000000 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{ mul (regexFind "^[0-9]+" .) (get $units (regexFind "[A-Za-z]*$" .)) }}
{{- end }}
