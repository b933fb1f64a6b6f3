# A single node that stores everything on its own volume, without NATS.
replicaCount: 1
store:
  type: volume
  volume:
    size: 50Gi
