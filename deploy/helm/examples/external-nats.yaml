# Uses an existing NATS JetStream cluster (2.12 or later, max_payload 8MB). The URL contains a password, so it comes from a
# Secret:
#   kubectl create secret generic hstream-store --from-literal=url=nats://hstream:PASSWORD@nats-0.nats,nats-1.nats,nats-2.nats
store:
  type: external
  name: orders
  external:
    urlSecret: hstream-store
