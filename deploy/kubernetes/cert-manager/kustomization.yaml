# Has cert-manager make and renew the secret quorate-tls. Without cert-manager, ../certificate.sh makes its files.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: quorate # also in the dnsNames of certificates.yaml
resources:
  - certificates.yaml
