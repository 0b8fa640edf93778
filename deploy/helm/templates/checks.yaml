{{- /* Refuses values that the schema cannot judge. This file creates no object. */ -}}
{{- $name := .Release.Name -}}
{{- $replicas := int .Values.replicas -}}
{{- $zones := .Values.zones -}}

{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" $name) -}}
  {{- fail "the release name becomes part of DNS names: use at most 40 letters, digits and hyphens, and begin with a letter" -}}
{{- end -}}

{{- if and (not $zones.rack) (not $zones.topologyLabels) (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) -}}
  {{- fail "Kubernetes before 1.35 does not tell a pod its zone: enable the feature gate PodTopologyLabelsAdmission and set zones.topologyLabels=true, or run three nodes with zones.rack=all" -}}
{{- end -}}
{{- if and $zones.spread $zones.rack (gt $replicas 3) -}}
  {{- fail "with more than three nodes in one rack, two replicas of a row could share a zone: leave zones.rack empty, or set zones.spread=false" -}}
{{- end -}}

{{- $reserved := "^(listen_address|advertise_address|seeds|rack|datacenter|cluster_name|data_directory|replace_same_name|repositories|console|initial_superuser.*|.*_port|(client|internode)_tls_(certificate|key|authority))$" -}}
{{- range $setting, $_ := .Values.settings -}}
  {{- if regexMatch $reserved $setting -}}
    {{- fail (printf "settings.%s is managed by the chart; see values.yaml" $setting) -}}
  {{- end -}}
{{- end -}}

{{- if hasKey .Values.podLabels "app.kubernetes.io/name" -}}
  {{- fail "podLabels must not change app.kubernetes.io/name, which selects the pods" -}}
{{- end -}}
{{- if and .Values.join (eq .Values.tls.source "cert-manager") (not .Values.tls.issuerRef) -}}
  {{- fail "the nodes of all datacenters need the same CA: set tls.issuerRef to an issuer of that CA" -}}
{{- end -}}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $installed := dict "QUORATE_CLUSTER_NAME" "quorate" "QUORATE_DATACENTER" "dc1" -}}
  {{- range (first .spec.template.spec.containers).env -}}
    {{- $_ := set $installed .name (.value | default "" | replace "$$" "$") -}}
  {{- end -}}
  {{- range $variable, $value := dict "QUORATE_CLUSTER_NAME" $.Values.clusterName "QUORATE_DATACENTER" $.Values.datacenter "QUORATE_RACK" $zones.rack -}}
    {{- if ne (get $installed $variable) $value -}}
      {{- fail (printf "clusterName, datacenter and zones.rack cannot change, because the nodes would refuse to start: %s is %q, not %q" $variable (get $installed $variable) $value) -}}
    {{- end -}}
  {{- end -}}
  {{- if not (hasSuffix (printf "%s.%s" $.Release.Namespace $.Values.dnsSuffix) (get $installed "QUORATE_ADVERTISE_ADDRESS" | replace "$(POD_NAMESPACE)" $.Release.Namespace)) -}}
    {{- fail "dnsSuffix cannot change, because the running nodes' certificates and addresses depend on it" -}}
  {{- end -}}

  {{- $claim := (first .spec.volumeClaimTemplates).spec -}}
  {{- if ne ($claim.storageClassName | default "") $.Values.storage.className -}}
    {{- fail "storage.className cannot change, because Kubernetes keeps the volume claim template of a StatefulSet fixed" -}}
  {{- end -}}
  {{- $size := $claim.resources.requests.storage -}}
  {{- if ne (include "quorate.bytes" $size) (include "quorate.bytes" $.Values.storage.size) -}}
    {{- fail (printf "storage.size is %s in the StatefulSet, which Kubernetes keeps fixed: see \"Growing the volumes\" in docs/operate/kubernetes-tasks.md" $size) -}}
  {{- end -}}

  {{- /* Otherwise, an unrelated upgrade would decommission the nodes that `kubectl scale` has added. */ -}}
  {{- $running := int .spec.replicas -}}
  {{- if and (lt $replicas $running) (ne (dig "annotations" "quorate/replicas" "" .metadata) (toString $running)) -}}
    {{- fail (printf "the StatefulSet was scaled to %d without Helm: upgrade with replicas=%d first" $running $running) -}}
  {{- end -}}
{{- else -}}
  {{- if lookup "v1" "Pod" .Release.Namespace (printf "%s-%d" $name $replicas) -}}
    {{- fail (printf "the pod %s-%d would be deleted without decommissioning its node: keep replicas until the StatefulSet exists again" $name $replicas) -}}
  {{- end -}}
{{- end -}}
