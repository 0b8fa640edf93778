{{- /*
The secrets are hooks, and are rendered only if they are missing or outdated. Helm therefore leaves them
alone in a rollback or an uninstallation, as it does the volumes that need them.

Without access to the cluster, as under Argo CD, they always seem to be missing, and each rendering would replace
the CA and the password. They are therefore left out, and the pods wait until they exist.
*/ -}}
{{- define "quorate.secret" }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote .name }}
  labels: {{ include "quorate.labels" .top }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
    {{- with .names }}
    quorate/names: {{ quote . }}
    {{- end }}
type: {{ .type }}
data:
  {{- range $key, $value := .data }}
  {{ $key }}: {{ b64enc $value | quote }}
  {{- end }}
{{- end }}

{{- $namespace := .Release.Namespace }}
{{- $superuser := include "quorate.superuserSecret" . }}
{{- $mayGenerate := or .Values.generateSecretsOffline (include "quorate.canLookUp" .) }}
{{- $needed := list }}
{{- if .Values.superuser.generate }}{{ $needed = append $needed $superuser }}{{ end }}
{{- if eq .Values.tls.source "helm" }}{{ $needed = append $needed (include "quorate.tlsSecret" .) }}{{ end }}
{{- if and $needed (not $mayGenerate) }}
# Create these secrets, which the pods wait for: {{ join ", " $needed }}.
# The chart cannot see whether they exist. See "Argo CD and helm template" in docs/reference/kubernetes.md.
{{- end }}

{{- if and $mayGenerate .Values.superuser.generate (not (lookup "v1" "Secret" $namespace $superuser)) }}
  {{- /* A new password would not be that of the existing role. */}}
  {{- if or (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" (include "quorate.name" .))) .Values.join }}
    {{- fail (printf "the cluster has its roles already: create the secret %s with the username and password of a superuser" $superuser) }}
  {{- end }}
  {{- $data := dict "username" .Values.superuser.name "password" (randAlphaNum 32) }}
  {{- include "quorate.secret" (dict "top" . "name" $superuser "type" "Opaque" "data" $data) }}
{{- end }}

{{- if and $mayGenerate (eq .Values.tls.source "helm") }}
  {{- $name := include "quorate.tlsSecret" . }}
  {{- $names := include "quorate.certificateNames" . }}
  {{- $existing := lookup "v1" "Secret" $namespace $name }}
  {{- $issuedFor := dig "metadata" "annotations" "quorate/names" "" $existing }}
  {{- if and $existing (not $issuedFor) }}
    {{- fail (printf "the chart did not create the secret %s: set tls.source to secret or cert-manager" $name) }}
  {{- end }}
  {{- if ne $issuedFor $names }}
    {{- $authorityName := printf "%s-authority" (include "quorate.name" .) }}
    {{- $authority := dict }}
    {{- with lookup "v1" "Secret" $namespace $authorityName }}
      {{- $authority = buildCustomCert (get .data "tls.crt") (get .data "tls.key") }}
    {{- else }}
      {{- if $existing }}
        {{- fail (printf "the certificate needs new names, but its CA is missing: restore the secret %s" $authorityName) }}
      {{- end }}
      {{- if .Values.join }}
        {{- fail (printf "the nodes of all datacenters need the same CA: copy it into the secret %s first" $authorityName) }}
      {{- end }}
      {{- $authority = genCA "Quorate authority" 3650 }}
      {{- $data := dict "tls.crt" $authority.Cert "tls.key" $authority.Key }}
      {{- include "quorate.secret" (dict "top" . "name" $authorityName "type" "kubernetes.io/tls" "data" $data) }}
    {{- end }}
    {{- /* While the CA is being changed, the pods trust both the old and the new one. */}}
    {{- $trusted := dig "data" "ca.crt" "" $existing | b64dec | default $authority.Cert }}
    {{- if not (contains (nospace $authority.Cert) (nospace $trusted)) }}
      {{- fail (printf "the pods do not trust the CA in the secret %s: add its certificate to ca.crt in the secret %s first" $authorityName $name) }}
    {{- end }}
    {{- $dnsNames := list }}
    {{- range splitList "," $names }}{{ $dnsNames = append $dnsNames . }}{{ end }}
    {{- $node := genSignedCert "Quorate node" nil $dnsNames 825 $authority }}
    {{- $data := dict "tls.crt" $node.Cert "tls.key" $node.Key "ca.crt" $trusted }}
    {{- include "quorate.secret" (dict "top" . "name" $name "type" "kubernetes.io/tls" "data" $data "names" $names) }}
  {{- end }}
{{- end }}
