{{- /* Refuses values that the schema cannot judge. This file creates no object. */ -}}
{{- $name := include "quorate.name" . -}}
{{- $replicas := int .Values.replicas -}}
{{- $zones := .Values.zones -}}

{{- include "quorate.checkName" . -}}

{{- if and (not $zones.rack) (not $zones.topologyLabels) (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) -}}
  {{- fail "Kubernetes before 1.35 does not tell a pod its zone: enable the feature gate PodTopologyLabelsAdmission and set zones.topologyLabels=true, or run three nodes with zones.rack=all" -}}
{{- end -}}
{{- if and $zones.spread $zones.rack (gt $replicas 3) -}}
  {{- fail "with more than three nodes in one rack, two replicas of a row could share a zone: leave zones.rack empty, or set zones.spread=false" -}}
{{- end -}}

{{- $reserved := "^(listen_address|advertise_address|seeds|rack|datacenter|cluster_name|data_directory|replace_same_name|repositories|encryption_key_files|console|initial_superuser.*|certificate_logins|client_certificate_required|jwt_.*|.*_port|(client|internode)_tls_(certificate|key|authority))$" -}}
{{- range $setting, $_ := .Values.settings -}}
  {{- if regexMatch $reserved $setting -}}
    {{- fail (printf "settings.%s is managed by the chart; see values.yaml" $setting) -}}
  {{- end -}}
{{- end -}}
{{- include "quorate.checkExtensions" (dict "top" . "reserved" $reserved) -}}

{{- $certificates := dig "certificates" dict (.Values.logins | default dict) -}}
{{- if and (or $certificates.required $certificates.toolsSecretName) (not $certificates.authoritySecretName) -}}
  {{- fail "logins.certificates.required and toolsSecretName need authoritySecretName" -}}
{{- end -}}
{{- if and $certificates.required (not $certificates.toolsSecretName) -}}
  {{- fail "logins.certificates.required needs toolsSecretName, or the commands in a pod and the decommission job could not connect" -}}
{{- end -}}
{{- if has $certificates.authoritySecretName (list (include "quorate.tlsSecret" .) (printf "%s-authority" $name)) -}}
  {{- fail "logins.certificates.authoritySecretName must not name the nodes' CA, because a client with its certificate could join the cluster" -}}
{{- end -}}
{{- $tokens := dig "tokens" dict (.Values.logins | default dict) -}}
{{- if and (or $tokens.keysConfigMapName $tokens.issuer $tokens.audience) (not (and $tokens.keysConfigMapName $tokens.issuer $tokens.audience)) -}}
  {{- fail "logins.tokens needs keysConfigMapName, issuer and audience together" -}}
{{- end -}}

{{- $clientAuthority := dig "certificates" "authoritySecretName" "" (.Values.logins | default dict) -}}
{{- if and (.Values.tls.revocation | default dict).clientKey (not $clientAuthority) -}}
  {{- fail "tls.revocation.clientKey needs logins.certificates.authoritySecretName, or the nodes would refuse to start" -}}
{{- end -}}

{{- range $labels := list "podLabels" "commonLabels" -}}
  {{- if hasKey (get $.Values $labels | default dict) "app.kubernetes.io/name" -}}
    {{- fail (printf "%s must not change app.kubernetes.io/name, which selects the pods" $labels) -}}
  {{- end -}}
{{- end -}}
{{- if and .Values.join (eq .Values.tls.source "cert-manager") (not .Values.tls.issuerRef) -}}
  {{- fail "the nodes of all datacenters need the same CA: set tls.issuerRef to an issuer of that CA" -}}
{{- end -}}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $installed := dict "QUORATE_CLUSTER_NAME" "quorate" "QUORATE_DATACENTER" "dc1" -}}
  {{- $references := list -}}
  {{- range (first .spec.template.spec.containers).env -}}
    {{- if .valueFrom }}{{ $references = append $references .name }}{{ end -}}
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

  {{- /* Without the update guard, Kubernetes would stop each ready pod whose ordinal is above those of the unready ones. */ -}}
  {{- $isGuarded := false -}}
  {{- if $.Values.scaleGuard -}}
    {{- $isGuarded = lookup "admissionregistration.k8s.io/v1" "ValidatingAdmissionPolicyBinding" "" (printf "%s.%s.update-guard" $name $.Release.Namespace) -}}
  {{- end -}}
  {{- if and (not $isGuarded) (ne .spec.updateStrategy.type "OnDelete") -}}
    {{- $unready := include "quorate.unreadyPods" $ | splitList " " | compact -}}
    {{- range $ordinal := until (int (min .spec.replicas $replicas)) -}}
      {{- if and (has (printf "%s-%d" $name (sub $ordinal 1)) $unready) (not (has (printf "%s-%d" $name $ordinal) $unready)) -}}
        {{- fail (printf "an update would stop more replicas while these pods are not ready: %s. To update them first, see \"Without the update guard\" in docs/reference/kubernetes.md" (join ", " $unready)) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}

  {{- /* During the update, old and new pods must accept each other's secret. */ -}}
  {{- $secret := dig "internode_secret" "" $.Values.settings | include "quorate.text" -}}
  {{- $alternate := dig "internode_secret_alternate" "" $.Values.settings | include "quorate.text" -}}
  {{- $oldSecret := get $installed "QUORATE_INTERNODE_SECRET" -}}
  {{- $isSwap := and (eq $alternate $oldSecret) (eq $secret (get $installed "QUORATE_INTERNODE_SECRET_ALTERNATE")) $secret $oldSecret -}}
  {{- $isCompatible := or (eq $secret $oldSecret) $isSwap -}}
  {{- /* The value of a reference is unknown, so only its presence can be compared. */ -}}
  {{- $wasReference := has "QUORATE_INTERNODE_SECRET" $references -}}
  {{- $isReference := false -}}
  {{- range $.Values.extraEnv }}{{ if eq .name "QUORATE_INTERNODE_SECRET" }}{{ $isReference = true }}{{ end }}{{ end -}}
  {{- if or $wasReference $isReference }}{{ $isCompatible = and (or $wasReference $oldSecret) (or $isReference $secret) }}{{ end -}}
  {{- if and .spec.replicas (not $isCompatible) -}}
    {{- fail "with this settings.internode_secret, old and new pods would reject each other: see \"Changing secrets and the CA\" in docs/reference/kubernetes.md" -}}
  {{- end -}}

  {{- /* A pod opens its volume only with a key that it had before. The keys of a command cannot be compared. */ -}}
  {{- $oldKeyFiles := get $installed "QUORATE_ENCRYPTION_KEY_FILES" | splitList "," | compact -}}
  {{- $keepsKey := or (not $oldKeyFiles) (and (get $installed "QUORATE_ENCRYPTION_KEY_COMMAND") (dig "encryption_key_command" "" $.Values.settings)) -}}
  {{- range include "quorate.keyFiles" $ | splitList "," -}}
    {{- if has . $oldKeyFiles }}{{ $keepsKey = true }}{{ end -}}
  {{- end -}}
  {{- if not $keepsKey -}}
    {{- fail "encryption.keys must keep one of the installed keys, or the pods could not open their volumes: see \"Changing the key\" in docs/operate/encryption.md" -}}
  {{- end -}}

  {{- /* Pods that never became ready, as under a policy that forbids the user, have no files to lose. */ -}}
  {{- $oldUser := dig "securityContext" "runAsUser" -1 .spec.template.spec | int -}}
  {{- $user := include "quorate.podSecurityContext" $ | fromJson | dig "runAsUser" -1 | int -}}
  {{- if and (dig "status" "readyReplicas" 0 .) (ne $user $oldUser) -}}
    {{- fail "the user cannot change while nodes run, because only the old user can read their files: keep podSecurityContext.runAsUser and platformAssignsUser, or stop the cluster and change the owner of its files" -}}
  {{- end -}}

  {{- $claim := (first .spec.volumeClaimTemplates).spec -}}
  {{- if ne ($claim.storageClassName | default "") $.Values.storage.className -}}
    {{- fail "storage.className cannot change, because Kubernetes keeps the volume claim template of a StatefulSet fixed" -}}
  {{- end -}}
  {{- $size := $claim.resources.requests.storage -}}
  {{- if ne (include "quorate.bytes" $size) (include "quorate.bytes" $.Values.storage.size) -}}
    {{- fail (printf "storage.size is %s in the StatefulSet, which Kubernetes keeps fixed: see \"Growing the volumes\" in docs/reference/kubernetes.md" $size) -}}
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

{{- /* Without running pods, only the claims show how many nodes the cluster has. */ -}}
{{- if not (dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) -}}
  {{- $unused := list -}}
  {{- $needed := $replicas -}}
  {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
    {{- $ordinal := trimPrefix (printf "data-%s-" $name) .metadata.name -}}
    {{- if and (ne $ordinal .metadata.name) (regexMatch "^[0-9]+$" $ordinal) (ge (int $ordinal) $replicas) (not .metadata.deletionTimestamp) -}}
      {{- $unused = append $unused .metadata.name -}}
      {{- $needed = max $needed (add1 $ordinal) -}}
    {{- end -}}
  {{- end -}}
  {{- if $unused -}}
    {{- fail (printf "the nodes of the claims %s would stay in the cluster as failed replicas: set replicas=%d, or delete these claims if their nodes were decommissioned" (join ", " $unused) $needed) -}}
  {{- end -}}
{{- end -}}
