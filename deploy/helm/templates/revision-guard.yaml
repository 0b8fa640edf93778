{{- if .Values.scaleGuard }}
{{- $policy := printf "%s.%s.revision-guard" (include "quorate.name" .) .Release.Namespace }}
# Limits the record of a decommission job to the upgrade that ran the job. If that upgrade fails, the nodes may
# join again, and `helm rollback --no-hooks` would repeat its request while the record still exists.
# The parameters are the secrets in which Helm stores the revisions. Each of them must pass.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  {{- include "quorate.commonLabels" . }}
spec:
  paramKind: {apiVersion: v1, kind: Secret}
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets]
        resourceNames: [{{ include "quorate.name" . | quote }}]
  variables:
    - name: declared # "job", the generation and the revision
      expression: object.metadata.?annotations[?'quorate/decommissioned'].orValue('').split('-')
    - name: revision
      expression: int(params.metadata.labels.version)
  validations:
    - expression: >-
        object.spec.replicas >= oldObject.spec.replicas || size(variables.declared) != 3 ||
        variables.revision < int(variables.declared[2]) ||
        variables.revision == int(variables.declared[2]) && params.metadata.labels.status == 'pending-upgrade'
      message: >-
        deleting these pods would leave their nodes in the cluster if they have joined again since the
        decommission job. Lower "replicas" with helm upgrade, which repeats the job
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  {{- include "quorate.commonLabels" . }}
spec:
  policyName: {{ $policy }}
  paramRef:
    selector:
      matchLabels: {owner: helm, name: {{ quote .Release.Name }}}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
