{{/*
The name of the StatefulSet. It begins the name of every other object, and is the label that selects the pods.
The result is kept in the context, because a dependency needs several requests to find it.
*/}}
{{- define "quorate.name" -}}
{{- if not (hasKey . "quorateName") -}}
  {{- $name := printf "%s-%s" .Release.Name (.Values.nameOverride | default .Chart.Name) -}}
  {{- if .Values.fullnameOverride -}}
    {{- $name = .Values.fullnameOverride -}}
  {{- else if not .Values.nameOverride -}}
    {{- /* Several aliases could claim the same old nodes, so checks.yaml makes them choose. */ -}}
    {{- if or .Chart.IsRoot (and (eq .Chart.Name "quorate") (include "quorate.hasOldNodes" .)) -}}
      {{- $name = .Release.Name -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set . "quorateName" $name -}}
{{- end -}}
{{ .quorateName }}
{{- end }}

{{/* Nothing unless templates can read the cluster. `helm template` gets an empty map instead of a list object. */}}
{{- define "quorate.canLookUp" -}}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}true{{ end -}}
{{- end }}

{{/* Nothing unless this instance of the chart installed the StatefulSet "set". Chart 0.5.0 did not name the instance. */}}
{{- define "quorate.ownsSet" -}}
{{- $annotations := .set.metadata.annotations | default dict -}}
{{- $instance := get $annotations "quorate/dependency" | default .top.Chart.Name -}}
{{- if and (hasKey $annotations "quorate/replicas") (eq (get $annotations "meta.helm.sh/release-name") .top.Release.Name) (eq $instance .top.Chart.Name) }}true{{ end -}}
{{- end }}

{{/* Nothing unless this dependency has nodes under the bare release name, which chart 0.5.0 always used. */}}
{{- define "quorate.hasOldNodes" -}}
{{- $release := .Release.Name -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $release -}}
  {{- include "quorate.ownsSet" (dict "top" $ "set" .) -}}
{{- else -}}
  {{- /* Only the claims remain after an uninstallation, and while the volumes grow. They have the selector's labels. */ -}}
  {{- $labels := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $release) | dig "metadata" "labels" dict -}}
  {{- if and (eq (get $labels "app.kubernetes.io/name") $release) (not (hasKey $labels "app.kubernetes.io/instance")) -}}
    {{- if not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-%s-0" $release .Chart.Name)) }}true{{ end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* The label that selects the nodes' pods. A StatefulSet's selector cannot change, so no label may be added here. */}}
{{- define "quorate.selector" -}}
app.kubernetes.io/name: {{ include "quorate.name" . | quote }}
{{- end }}

{{/* The labels of an object, as JSON. */}}
{{- define "quorate.labels" -}}
{{ merge (include "quorate.selector" . | fromYaml) (.Values.commonLabels | default dict) | toJson }}
{{- end }}

{{/* The end of the metadata of an object that has no label of its own. */}}
{{- define "quorate.commonLabels" -}}
{{- with .Values.commonLabels }}
  labels: {{ toJson . }}
{{- end }}
{{- end }}

{{/* Refuses a name that is invalid, or that would replace the installed nodes with an empty cluster. */}}
{{- define "quorate.checkName" -}}
{{- $name := include "quorate.name" . -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" $name) -}}
  {{- fail (printf "the name %q becomes part of DNS names: use at most 40 lower-case letters, digits and hyphens, and begin with a letter. Change the release name, or set fullnameOverride" $name) -}}
{{- end -}}

{{- if and .Release.IsUpgrade (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) -}}
  {{- $others := list -}}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
    {{- if include "quorate.ownsSet" (dict "top" $ "set" .) -}}
      {{- fail (printf "the name cannot change to %s, because new nodes would replace the installed ones: set fullnameOverride=%s. Add a second cluster in a later upgrade" $name .metadata.name) -}}
    {{- end -}}
    {{- /* A dependency cannot see its siblings, so a changed alias looks like a second cluster. */ -}}
    {{- $annotations := .metadata.annotations | default dict -}}
    {{- $isSibling := and (hasKey $annotations "quorate/dependency") (eq (get $annotations "meta.helm.sh/release-name") $.Release.Name) -}}
    {{- if and $isSibling (not (or $.Values.fullnameOverride $.Values.nameOverride)) (not (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-0" $name))) -}}
      {{- $others = append $others .metadata.name -}}
    {{- end -}}
  {{- end -}}
  {{- with $others -}}
    {{- fail (printf "the dependency %s would start an empty cluster: set its fullnameOverride to %s if its alias has changed, and otherwise to %s" $.Chart.Name (join " or " .) $name) -}}
  {{- end -}}
{{- end -}}

{{- if not (or .Chart.IsRoot .Values.fullnameOverride .Values.nameOverride (eq $name .Release.Name)) -}}
  {{- /* Argo CD passes the kinds that its cluster serves. By itself, `helm template` knows only API groups. */ -}}
  {{- $isForCluster := or .Release.IsUpgrade (.Capabilities.APIVersions.Has "apps/v1/StatefulSet") -}}
  {{- $hasSecrets := or .Values.generateSecretsOffline (not .Values.superuser.generate) (ne .Values.tls.source "helm") -}}
  {{- /* What remains is a preview with default values, whose pods cannot start. */ -}}
  {{- if or (include "quorate.hasOldNodes" .) (and (or $isForCluster $hasSecrets) (not (include "quorate.canLookUp" .))) -}}
    {{- fail (printf "the dependency %s cannot tell whether chart 0.5.0 installed it: set its fullnameOverride to %s if so, and otherwise to %s" .Chart.Name .Release.Name $name) -}}
  {{- end -}}
{{- end -}}
{{- end }}
