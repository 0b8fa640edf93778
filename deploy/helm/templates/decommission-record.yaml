{{- /*
Records for the scale guard that the decommission job has succeeded. A template cannot tell whether hooks
will run, so the record is itself a hook, which follows the job.

It is a Role because an admission policy can query permissions. A ConfigMap would have to be the policy's
parameter, and while it was missing, the policy would allow or deny every update. The Role grants nothing,
because no StatefulSet can have the name in it.

If the upgrade fails after the job, the nodes may join again. The record therefore names this revision, and
revision-guard.yaml accepts it only during this upgrade. That policy cannot see revisions that Helm stores outside
secrets, so a rollback to this revision also empties the record.
*/ -}}
{{- define "quorate.recordMetadata" -}}
name: {{ .name }}-decommission
annotations:
  helm.sh/hook: pre-upgrade
  helm.sh/hook-weight: "1"
ownerReferences: # Helm does not delete hooks when it uninstalls a release
  - {apiVersion: apps/v1, kind: StatefulSet, name: {{ quote .name }}, uid: {{ quote .uid }}}
{{- end }}

{{- with and .Values.scaleGuard (include "quorate.shrinkingSet" .) }}
{{- $set := (fromJson .).metadata }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "quorate.recordMetadata" $set | nindent 2 }}
  {{- include "quorate.commonLabels" $ }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: ["{{ $set.uid }}:job-{{ int $set.generation }}-{{ $.Release.Revision }}:{{ int $.Values.replicas }}"]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "quorate.recordMetadata" $set | replace "hook: pre-upgrade" "hook: pre-rollback" | nindent 2 }}
  {{- include "quorate.commonLabels" $ }}
rules: []
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "quorate.recordMetadata" $set | nindent 2 }}
  {{- include "quorate.commonLabels" $ }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $set.name }}-decommission}
subjects:
  - {kind: ServiceAccount, name: {{ $set.name }}-decommission, namespace: {{ quote $set.namespace }}}
{{- end }}
