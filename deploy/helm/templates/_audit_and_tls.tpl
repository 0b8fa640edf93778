{{/*
The settings for the values of the audit log and of the TLS policy, as JSON. An upgrade with --reuse-values from
an earlier chart lacks these values, so each has its default here too.
*/}}
{{- define "quorate.auditAndTlsSettings" -}}
{{- $settings := dict -}}
{{- $audit := .Values.audit | default dict -}}
{{- $destination := $audit.destination | default "" -}}
{{- if eq $destination "stdout" }}{{ $_ := set $settings "audit_stdout" true }}{{ end -}}
{{- if eq $destination "file" }}{{ $_ := set $settings "audit_log" "audit.jsonl" }}{{ end -}}
{{- if eq $destination "syslog" -}}
  {{- $_ := set $settings "audit_syslog" (printf "/run/syslog/%s" ($audit.syslogSocket | default "log")) -}}
{{- end -}}
{{- with $audit.tables }}{{ $_ := set $settings "audit_tables" . }}{{ end -}}
{{- with $audit.roles }}{{ $_ := set $settings "audit_roles" . }}{{ end -}}
{{- if eq ($audit.onFull | default "refuse") "drop" }}{{ $_ := set $settings "audit_on_full" "drop" }}{{ end -}}
{{- if and $settings (not $destination) -}}
  {{- fail "audit.tables, audit.roles and audit.onFull need audit.destination" -}}
{{- end -}}
{{- if ne (eq $destination "syslog") (not (empty $audit.syslogVolume)) -}}
  {{- fail "audit.destination=syslog and audit.syslogVolume need each other" -}}
{{- end -}}
{{- range $setting := list "audit_log" "audit_stdout" "audit_syslog" -}}
  {{- if and $destination (hasKey $.Values.settings $setting) -}}
    {{- fail (printf "settings.%s conflicts with audit.destination" $setting) -}}
  {{- end -}}
{{- end -}}

{{- $revocation := .Values.tls.revocation | default dict -}}
{{- if ne (empty $revocation.secretName) (empty (or $revocation.clientKey $revocation.internodeKey)) -}}
  {{- fail "tls.revocation needs both secretName and a key" -}}
{{- end -}}
{{- range $port := list "client" "internode" -}}
  {{- if eq (get $.Values.tls (printf "%sVersionMin" $port)) "TLSv1.3" -}}
    {{- $_ := set $settings (printf "%s_tls_version_min" $port) "TLSv1.3" -}}
  {{- end -}}
  {{- with get $revocation (printf "%sKey" $port) -}}
    {{- $_ := set $settings (printf "%s_tls_revocation_list" $port) (printf "/etc/quorate/revocation/%s" .) -}}
  {{- end -}}
{{- end -}}

{{- range $setting, $_ := $settings -}}
  {{- if hasKey $.Values.settings $setting -}}
    {{- fail (printf "settings.%s conflicts with a value below audit or tls" $setting) -}}
  {{- end -}}
{{- end -}}
{{ toJson $settings }}
{{- end }}
