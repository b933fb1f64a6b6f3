# Pods that follow the rules of a platform, with a CA from cert-manager for the traffic between them.
internalTls:
  certManager: true
overlays:
  nodes:
    metadata:
      labels: { team: data }
    spec:
      serviceAccountName: hstream-connectors
    container:
      env:
        - { name: AWS_REGION, value: eu-central-1 }
  nats:
    metadata:
      labels: { team: data }
    spec:
      nodeSelector: { disk: ssd }
      tolerations:
        - { key: storage, operator: Exists }
  jobs:
    metadata:
      labels: { team: data }
