{{- if .Values.scaleGuard }}
{{- $policy := printf "%s.%s.scale-guard" (include "quorate.name" .) .Release.Namespace }}
# Refuses to lower the replica count unless the same request declares the nodes decommissioned. The declaration
# is the StatefulSet's generation, so it is valid only once, and a rollback cannot reuse it. The chart declares
# "job-GENERATION-REVISION", which counts only with the Role that Helm creates after the decommission job.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  {{- include "quorate.commonLabels" . }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ include "quorate.name" . | quote }}]
  variables:
    - name: declared
      expression: object.metadata.?annotations[?'quorate/decommissioned'].orValue('')
    - name: generation
      expression: string(oldObject.metadata.generation)
    - name: jobSucceeded
      expression: >-
        authorizer.serviceAccount(request.namespace, request.name + '-decommission')
        .group('apps').resource('statefulsets').namespace(request.namespace)
        .name([string(oldObject.metadata.uid), variables.declared, string(object.spec.replicas)].join(':'))
        .check('get').allowed()
  validations:
    - expression: >-
        object.?spec.?replicas.orValue(0) >= oldObject.?spec.?replicas.orValue(0) ||
        request.?subResource.orValue('') == '' &&
        (variables.declared == variables.generation ||
        variables.declared.startsWith('job-' + variables.generation + '-') && variables.jobSucceeded)
      message: >-
        deleting these pods would leave their nodes in the cluster as failed replicas. Lower "replicas" with
        helm upgrade, whose hooks decommission them first, or see "Removing nodes" in docs/reference/kubernetes.md
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  {{- include "quorate.commonLabels" . }}
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
{{- end }}
