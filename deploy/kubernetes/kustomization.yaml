# Deploys three nodes in three zones. See docs/reference/kubernetes.md.
# A test compares these manifests with the chart in ../helm, so change both together.
#
# Create the namespace and the secrets quorate-superuser and quorate-tls first. The namespace is not listed
# here, because `kubectl delete -k` would then delete the volumes too.
#
# Also apply update-guard.yaml and scale-guard.yaml, which need cluster-wide permissions.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: quorate
resources:
  - services.yaml
  - statefulset.yaml
  - budget.yaml
