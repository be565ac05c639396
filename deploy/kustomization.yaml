# kubernetes.yaml with TLS: kubectl apply --kustomize deploy
resources:
  - kubernetes.yaml
patches:
  - path: kubernetes-tls.yaml
