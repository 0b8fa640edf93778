# Uses cert-manager to create and renew the secret quorate-tls. Without cert-manager, use ../certificate.sh.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: quorate # if you change this, also change dnsNames in certificates.yaml
resources:
  - certificates.yaml
