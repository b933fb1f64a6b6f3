# Connector programs. Python connectors are added to the server image by connectors.Containerfile. A self-contained connector can
# have its own image; its folder is copied into the node pods when they start.
image:
  repository: registry.example.com/hstream-server
  tag: 2.0.0-faker
connectors:
  # For the included connectors.
  allowedHosts: ["db.example.com:5432"]
  images:
    - name: orders
      image: registry.example.com/source-orders:1.4
      path: /opt/orders
  sources:
    faker: /opt/faker/bin/source-faker
    orders: /opt/orders/source-orders
  sinks:
    warehouse:
      command: hstream-destination --hosts warehouse.example.com
      memory: 512MiB
  # For working files that do not fit on the machines' own disks.
  volume:
    ephemeral:
      volumeClaimTemplate:
        spec:
          accessModes: [ReadWriteOnce]
          resources:
            requests:
              storage: 50Gi
