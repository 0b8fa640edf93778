{{/*
Refuses values that would replace a part of the pod that the chart manages. Kubernetes silently takes the last of
two variables with one name, and prefers a claim template to a volume. "reserved" matches the managed settings.
*/}}
{{- define "quorate.checkExtensions" -}}
{{- $values := .top.Values -}}
{{- $settings := merge (include "quorate.auditAndTlsSettings" .top | fromJson) $values.settings -}}
{{- range $values.extraEnv -}}
  {{- $setting := trimPrefix "QUORATE_" .name | lower -}}
  {{- $isSetting := hasPrefix "QUORATE_" .name -}}
  {{- $isForTools := regexMatch "^(host|username|password|tls_(authority|certificate|key))$" $setting -}}
  {{- if or (has .name (list "POD_NAME" "POD_NAMESPACE")) (and $isSetting (or $isForTools (regexMatch $.reserved $setting))) -}}
    {{- fail (printf "extraEnv: %s is managed by the chart" .name) -}}
  {{- end -}}
  {{- if and $isSetting (hasKey $settings $setting) -}}
    {{- fail (printf "extraEnv: %s conflicts with a value below settings, audit or tls" .name) -}}
  {{- end -}}
  {{- /* The checks of an upgrade compare the installed variables with the value "settings". */ -}}
  {{- if and $isSetting (not .valueFrom) -}}
    {{- fail (printf "extraEnv: %s needs valueFrom; put a plain value into settings.%s" .name $setting) -}}
  {{- end -}}
{{- end -}}

{{- range $values.extraVolumes -}}
  {{- if has .name (splitList " " "data tls backup encryption revocation syslog client-authority client-certificate token-keys repository") -}}
    {{- fail (printf "extraVolumes: the chart uses the name %s" .name) -}}
  {{- end -}}
{{- end -}}
{{- range $values.extraVolumeMounts -}}
  {{- if regexMatch "^/var/lib/quorate($|/node($|/))" (printf "/%s" (toString .mountPath) | clean) -}}
    {{- fail (printf "extraVolumeMounts: %s would hide the node's files on the data volume" .mountPath) -}}
  {{- end -}}
{{- end -}}
{{- range concat ($values.sidecars | default list) ($values.initContainers | default list) -}}
  {{- if eq .name "quorate" }}{{ fail "sidecars and initContainers: the node's container has the name quorate" }}{{ end -}}
{{- end -}}
{{- end }}

{{/* The security context of all pods, as JSON. */}}
{{- define "quorate.podSecurityContext" -}}
{{- /* OnRootMismatch avoids changing the ownership of every file at each start. */ -}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- if not .Values.platformAssignsUser -}}
  {{- range list "runAsUser" "runAsGroup" "fsGroup" }}{{ $_ := set $context . 7000 }}{{ end -}}
{{- end -}}
{{- range $field, $value := .Values.podSecurityContext }}{{ $_ := set $context $field $value }}{{ end -}}
{{ toJson $context }}
{{- end }}

{{/* The secret with the certificate that the commands in a pod and the decommission job present, if any. */}}
{{- define "quorate.toolsSecret" -}}
{{ ((.Values.logins).certificates).toolsSecretName | default "" }}
{{- end }}

{{- define "quorate.toolsCertificateVariables" -}}
- {name: QUORATE_TLS_CERTIFICATE, value: /etc/quorate/client-certificate/tls.crt}
- {name: QUORATE_TLS_KEY, value: /etc/quorate/client-certificate/tls.key}
{{- end }}
