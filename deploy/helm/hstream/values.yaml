# What each value is for, and how a cluster is run: docs/kubernetes.md

# Nodes of HStream. With two or more, others take over when one is lost.
replicaCount: 3

image:
  # Built from deploy/helm/Containerfile.
  repository: hstream-server
  # Default: the release that the chart is for.
  tag: ""
  pullPolicy: IfNotPresent
# Names of Secrets for a registry that asks who pulls.
imagePullSecrets: []

# Where records and metadata are kept. It cannot be changed later.
store:
  # nats      NATS JetStream, run by this chart (see nats below)
  # external  a NATS JetStream cluster that is there already
  # volume    one node and its volume, without NATS
  type: nats
  # What everything in NATS is called after. Clusters with different names can share one NATS. Stop the nodes before you change it.
  name: hstream
  # Copies of new streams whose creator has not chosen, 1 to 5. Default: as many as the metadata have, three on three NATS peers.
  streamReplicas: null
  # Fewest copies of new streams: requests for fewer get as many. Default: 1.
  minStreamReplicas: null
  external:
    # nats://host,host:4222 or tls://…, without a user. With a user and a password it goes into a Secret instead, as `url`.
    url: ""
    urlSecret: ""
    # Secret with a NATS credentials file as `nats.creds`, instead of a user and a password.
    credentialsSecret: ""
    # Secret with ca.crt, the authority of the NATS servers.
    tlsSecret: ""
    # Show tls.crt and tls.key of that Secret to them.
    clientCertificate: false
  volume:
    size: 20Gi
    # Default: the one of the Kubernetes cluster.
    storageClassName: ""

# For store.type nats.
nats:
  # One or three, or five to survive the loss of two. The only later change is from three to five.
  replicaCount: 3
  image:
    repository: nats
    tag: 2.15-alpine
    pullPolicy: IfNotPresent
  volume:
    # Of each peer.
    size: 20Gi
    storageClassName: ""
  resources:
    requests: { cpu: 250m, memory: 512Mi }
  # GOMEMLIMIT of each peer, as 3GiB. Default: 85 % of resources.limits.memory, if that is set.
  goMemLimit: ""
  # Keys of the Secret whose passwords are valid; the nodes use the first. To change the password see docs/kubernetes.md.
  passwordKeys: [nats-password]
  # Metrics of each peer at port 7777, from a second container (docs/metrics.md).
  exporter:
    enabled: false
    image:
      repository: natsio/prometheus-nats-exporter
      tag: "0.20.2"
      pullPolicy: IfNotPresent
    resources:
      requests: { cpu: 10m, memory: 32Mi }

# A CronJob that backs up a store on NATS. To restore see docs/kubernetes.md.
backup:
  # As "15 2 * * *". Default: no backups.
  schedule: ""
  # As Europe/Berlin. Default: that of the Kubernetes controller manager.
  timeZone: ""
  # Backups that stay on the volume. It needs space for one more.
  keep: 7
  # A backup that takes longer is stopped and counts as failed.
  timeoutSeconds: 21600
  # The claim that the chart creates. It stays when the release is removed.
  volume:
    size: 100Gi
    storageClassName: ""
  # A claim of your own instead.
  existingClaim: ""
  resources:
    requests: { cpu: 250m, memory: 256Mi }

# Secret with what pods prove themselves with to each other: `gossip-key` and, for store.type nats, `nats-password`.
# Default: the chart makes one at the first install and keeps it. Needed where charts are rendered away from the cluster (Argo CD).
existingSecret: ""

# Callers must present one of these tokens. Default: everybody may call.
tokens:
  secret: ""
  # Those keys of the Secret that hold a token.
  keys: [token]

# TLS for clients. Default: none.
tls:
  # Secret of the type kubernetes.io/tls.
  secret: ""
  # Clients must show a certificate that ca.crt of that Secret has signed.
  clientCertificates: false
  # cert-manager makes that Secret and renews it.
  certManager:
    # Name of an issuer that signs names inside of the cluster. Default: the Secret is yours.
    issuer: ""
    # Or ClusterIssuer.
    kind: Issuer
    group: cert-manager.io
    # More names for the certificate, beside those of the Service, the nodes and `outside`.
    names: []

# Clients outside of Kubernetes. Default: none.
outside:
  # LoadBalancer  one for each node; clients are told POD-0.DOMAIN:port, POD-1.DOMAIN:port and so on
  # NodePort      a port of all machines for each node; clients are told DOMAIN:nodePort, DOMAIN:(nodePort + 1) and so on
  type: LoadBalancer
  domain: ""
  port: 6580
  nodePort: 31580
  # Of the Services.
  annotations: {}

# Public host names under which browsers reach port 6572, such as those of an Ingress. With tokens or TLS any name works.
httpHosts: []

# Closes the ports between pods to all others: 6571 of the nodes, 4222, 6222 and 8222 of NATS. Needs a network plugin that follows
# a NetworkPolicy; others ignore it.
networkPolicy:
  enabled: false
  # Who else may call NATS at 4222 and see its state at 8222, as under `from` of a NetworkPolicy: monitoring, a second release.
  natsFrom: []

# Connectors: the programs that users may choose among, see docs/connectors.md.
connectors:
  # name: command
  sources: {}
  sinks: {}
  # Images with programs that the server's image lacks: {name: faker, image: registry.example.com/faker:7.2.1, path: /opt/faker}
  # The folder is found at the same path in the nodes.
  images: []
  # Volume for working files. Default: space of the machine (emptyDir); `disk` of a program limits what each run takes of it.
  # {emptyDir: {sizeLimit: 20Gi}} has a pod replaced that takes more.
  volume: {}

# For the Prometheus operator. Without it, scrape /metrics at port 6572 of every pod (docs/metrics.md).
monitoring:
  # A ServiceMonitor, by which Prometheus finds the nodes, and a PodMonitor for nats.exporter.
  serviceMonitor: false
  # A PrometheusRule with the alerts of deploy/prometheus.
  alerts: false
  interval: 30s
  # Labels by which your Prometheus chooses them.
  labels: {}
  # The dashboard as a ConfigMap with the label grafana_dashboard, which the sidecar of Grafana looks for.
  dashboard: false

# More of the server's configuration file (server-sim/config.example.yaml); it is laid over what the chart writes.
config: {}

resources:
  requests: { cpu: 250m, memory: 512Mi }

# Of nodes and NATS peers alike.
antiAffinity:
  # preferred  pods of a kind go to different machines if they can
  # required   a pod without a machine of its own waits for one
  type: preferred
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}

# Where all processes listen; "::" where pods have addresses of IPv6.
bindAddress: 0.0.0.0

# User and group of all processes; null lets the platform choose (OpenShift).
user: 10001

# More volumes and where nodes find them, as Kubernetes writes them.
extraVolumes: []
extraVolumeMounts: []
