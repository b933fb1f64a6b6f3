# TLS and tokens for clients, restricted internal ports, one machine per pod, and Secrets that you create yourself:
#   kubectl create secret generic hstream-tokens --from-literal=token="$(openssl rand -hex 32)"
#   kubectl create secret generic hstream-internal --from-literal=gossip-key="$(openssl rand -hex 32)" \
#       --from-literal=nats-password="n$(openssl rand -hex 32)"
#   kubectl create secret generic hstream-tls --from-file=tls.crt=server.pem --from-file=tls.key=server.key --from-file=ca.crt=authority.pem
existingSecret: hstream-internal
tokens:
  secret: hstream-tokens
tls:
  secret: hstream-tls
networkPolicy:
  enabled: true
  # Lets Prometheus reach NATS, too.
  natsFrom:
    - namespaceSelector:
        matchLabels: { kubernetes.io/metadata.name: monitoring }
antiAffinity:
  type: required
