# Deploys three nodes in three zones. See docs/operate/kubernetes.md.
#
# Create the namespace and the secrets quorate-superuser and quorate-tls first. The namespace is not listed
# here, because `kubectl delete -k` would then delete the volumes too.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: quorate
resources:
  - services.yaml
  - statefulset.yaml
  - budget.yaml
