# Three nodes in three zones; docs/operate/kubernetes.md leads through it.
#
# The namespace and the secrets quorate-superuser and quorate-tls are made beforehand. The namespace is not listed
# here, since `kubectl delete -k` would then take the volumes with it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: quorate
resources:
  - services.yaml
  - statefulset.yaml
  - budget.yaml
