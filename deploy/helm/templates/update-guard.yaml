{{- if .Values.scaleGuard }}
{{- $policy := printf "%s.%s.update-guard" (include "quorate.name" .) .Release.Namespace }}
# Keeps a rolling update from deleting a ready pod while another pod is not ready. With podManagementPolicy:
# Parallel, the controller waits only for pods with higher ordinals, and ignores the disruption budget.
#
# Do not delete these objects. The API server stops its cache of StatefulSets together with the last policy that
# uses it, so a guard that is created again sees outdated objects until the API server restarts.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  {{- include "quorate.commonLabels" . }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    objectSelector:
      matchLabels: { {{- include "quorate.selector" . -}} }
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [pods]
  variables:
    - name: conditions
      expression: oldObject.status.?conditions.orValue([]).filter(c, c.status == 'True').map(c, c.type)
    # The controller's user name depends on the cluster. Unlike kubectl and the garbage collector, it sends no
    # propagation policy. Kubernetes marks a pod that it preempts or evicts as a DisruptionTarget.
    - name: isUpdate
      expression: >-
        (request.userInfo.username.endsWith(':statefulset-controller') || !has(request.options.propagationPolicy)) &&
        !('DisruptionTarget' in variables.conditions) &&
        oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.uid == params.metadata.uid) &&
        int(oldObject.metadata.name.substring(size(params.metadata.name) + 1)) < params.spec.replicas
    - name: isServing
      expression: "'Ready' in variables.conditions && !has(oldObject.metadata.deletionTimestamp)"
    - name: ready
      expression: params.status.?readyReplicas.orValue(0)
  validations:
    - expression: >-
        !variables.isServing || !variables.isUpdate ||
        variables.ready >= params.spec.replicas && variables.ready >= params.status.?replicas.orValue(0)
      message: >-
        the update waits because another pod is not ready. Delete that pod to give it the new template first; see
        "Rolling updates" in docs/reference/kubernetes.md
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  {{- include "quorate.commonLabels" . }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: {{ $policy }}
  paramRef: {name: {{ include "quorate.name" . | quote }}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
{{- end }}
