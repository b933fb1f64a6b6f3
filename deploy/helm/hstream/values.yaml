# Default values of the chart. docs/reference/server/kubernetes.md explains them and describes how to operate a cluster.

# Number of HStream nodes. With two or more, the others take over when a node fails.
replicaCount: 3

image:
  # Built from deploy/helm/Containerfile.
  repository: hstream-server
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# Names of Secrets with the credentials for a private registry.
imagePullSecrets: []

# The store for records and metadata. It cannot be changed after installation.
store:
  # nats      NATS JetStream, run by this chart (see nats below)
  # external  an existing NATS JetStream cluster
  # volume    one node and its volume, without NATS
  type: nats
  # Prefix of all names in NATS. Clusters with different names can share one NATS cluster. Stop the nodes before you change it.
  name: hstream
  # Default replica count of new streams, 1 to 5. Default: the replica count of the metadata, which is 3 on three NATS peers.
  streamReplicas: null
  # Minimum replica count of new streams. Lower requests are raised to it. Default: 1.
  minStreamReplicas: null
  external:
    # nats://host,host:4222 or tls://…, without credentials. Put a URL with a user and password into the key `url` of urlSecret.
    url: ""
    urlSecret: ""
    # Secret with a NATS credentials file as `nats.creds`, instead of a user and a password.
    credentialsSecret: ""
    # Secret whose ca.crt is the certificate authority of the NATS servers.
    tlsSecret: ""
    # Present tls.crt and tls.key from tlsSecret as a client certificate.
    clientCertificate: false
  volume:
    size: 20Gi
    # Default: the default storage class of the Kubernetes cluster.
    storageClassName: ""

# The NATS cluster that the chart runs when store.type is nats.
nats:
  # Number of peers: 1, 3, or 5 to survive the loss of two. After installation it can only be changed from 3 to 5.
  replicaCount: 3
  image:
    repository: nats
    tag: 2.15-alpine
    pullPolicy: IfNotPresent
  volume:
    # Volume size of each peer.
    size: 20Gi
    storageClassName: ""
  resources:
    requests: { cpu: 250m, memory: 512Mi }
  # GOMEMLIMIT of each peer, such as 3GiB. Default: 85 % of resources.limits.memory, if that is set.
  goMemLimit: ""
  # Disconnects a frozen peer within 10 s. Otherwise it slows reads for up to 90 s (docs/reference/server/jetstream.md).
  fastPings: false
  # Keys of the Secret that hold valid passwords. The nodes use the first. See docs/reference/server/kubernetes.md to rotate the password.
  passwordKeys: [nats-password]
  # A sidecar container that serves each peer's metrics on port 7777 (docs/reference/server/metrics.md).
  exporter:
    enabled: false
    image:
      repository: natsio/prometheus-nats-exporter
      tag: "0.20.2"
      pullPolicy: IfNotPresent
    resources:
      requests: { cpu: 10m, memory: 32Mi }

# A CronJob that backs up a store on NATS. To restore see docs/reference/server/kubernetes.md.
backup:
  # Cron schedule, such as "15 2 * * *". Default: no backups.
  schedule: ""
  # Time zone of the schedule, such as Europe/Berlin. Default: that of the Kubernetes controller manager.
  timeZone: ""
  # Number of backups to keep. The volume needs space for one more. The last complete backup is kept in any case.
  keep: 7
  # A backup that takes longer is stopped and counts as failed.
  timeoutSeconds: 21600
  # The PersistentVolumeClaim that the chart creates. It is kept when the release is uninstalled.
  volume:
    size: 100Gi
    storageClassName: ""
  # Name of an existing claim to use instead.
  existingClaim: ""
  resources:
    requests: { cpu: 250m, memory: 256Mi }

# Secret with the credentials that pods use between each other: `gossip-key` and, for store.type nats, `nats-password`.
# Default: the chart generates one on installation and keeps it.
# Required if the chart is rendered without access to the cluster, as in Argo CD.
existingSecret: ""

# Token authentication for clients. Default: no authentication.
tokens:
  secret: ""
  # Keys of the Secret that hold a token.
  keys: [token]

# TLS for clients. Default: none.
tls:
  # Secret of the type kubernetes.io/tls.
  secret: ""
  # Require a client certificate signed by ca.crt of that Secret.
  clientCertificates: false
  # Exempt signed webhook requests from clientCertificates.
  webhooksWithoutClientCertificate: false
  # Lets cert-manager create and renew that Secret.
  certManager:
    # Name of an issuer that can sign cluster-internal names. Default: none, and you provide the Secret.
    issuer: ""
    # Issuer or ClusterIssuer.
    kind: Issuer
    group: cert-manager.io
    # Additional names for the certificate, besides those of the Service, the nodes and `outside`.
    names: []

# TLS inside the release: between nodes, from nodes and backups to the chart's NATS peers, and between those peers. Default: none.
# Set secret or certManager. In a running release this needs the steps of docs/guides/operations/kubernetes.md.
internalTls:
  # Secret with tls.crt, tls.key and ca.crt. Every certificate of that CA admits a node, so use the CA for nothing else.
  secret: ""
  # Lets cert-manager create a CA for this release, and issue and renew the certificate.
  certManager: false
  # require  nodes refuse plaintext from each other
  # prefer   nodes also accept it, so that those on an external store can turn TLS on or off one at a time
  mode: require

# Access for clients outside Kubernetes. Default: none.
outside:
  # LoadBalancer  one per node; nodes advertise POD-0.DOMAIN:port, POD-1.DOMAIN:port and so on
  # NodePort      one port per node; nodes advertise DOMAIN:nodePort, DOMAIN:(nodePort + 1) and so on
  type: LoadBalancer
  domain: ""
  port: 6580
  nodePort: 31580
  # Annotations of the Services.
  annotations: {}

# Public host names under which browsers reach port 6572, such as those of an Ingress. With tokens or TLS any name works.
httpHosts: []

# Port 6573 for PostgreSQL clients, such as psql and Grafana.
postgres:
  enabled: false
  # Accept clients without TLS, whose tokens are then sent unencrypted. Required if `tls` is not set.
  allowPlaintext: false

# The log format of the nodes: text, or json for one object per line.
logFormat: text

# The SQL dialect of statements that do not choose one: 2 is standard SQL, and 1 is the SQL of release 0.6 Views.
sqlDialect: 2

# Restricts the internal ports to the release's pods: 6571 on the nodes, and 4222, 6222 and 8222 on NATS. It has no effect unless
# the network plugin enforces NetworkPolicy.
networkPolicy:
  enabled: false
  # Other pods that may reach NATS on ports 4222 and 8222, such as monitoring or a second release. Same format as `from` in a
  # NetworkPolicy.
  natsFrom: []

# The limits of the included connectors, and further connector programs. See docs/reference/connectors/running.md.
connectors:
  # Servers that the included connectors may reach, as HOST or HOST:PORT, or "*" for all. Default: none.
  allowedHosts: []
  # Directory below which they write files. Mount a volume there with extraVolumes and extraVolumeMounts.
  # Default: none, or a directory on the store's volume if store.type is volume.
  exportPath: ""
  # Further programs, as name: command.
  sources: {}
  sinks: {}
  # Images with programs that the server's image lacks: {name: faker, image: registry.example.com/faker:7.2.1, path: /opt/faker}
  # The folder is copied to the same path in the node pods.
  images: []
  # Volume for working files. Default: an emptyDir. A program's `disk` setting limits the space that each run uses.
  # With {emptyDir: {sizeLimit: 20Gi}}, Kubernetes evicts a pod that uses more.
  volume: {}

# Objects for the Prometheus operator. Without the operator, scrape /metrics on port 6572 of every pod (docs/reference/server/metrics.md).
monitoring:
  # Creates a ServiceMonitor for the nodes and a PodMonitor for nats.exporter.
  serviceMonitor: false
  # Creates a PrometheusRule with the alerts from deploy/prometheus.
  alerts: false
  interval: 30s
  # Labels that your Prometheus uses to select these objects.
  labels: {}
  # Creates a ConfigMap with the dashboard. It has the label grafana_dashboard, which Grafana's sidecar watches.
  dashboard: false

# Additional server configuration (see server-sim/config.example.yaml). It overrides what the chart generates.
config: {}

# A node keeps its queries, caches and buffers within limits.memory, if that is set.
resources:
  requests: { cpu: 250m, memory: 512Mi }

# A lower memory limit for each node, such as 512Mi: to keep it within its request, or to leave room for connector programs.
# Default: resources.limits.memory, or else the machine's memory.
memoryLimit: ""

# The maximum memory of one table, view or continuous query, up to 32Gi. Default: 2Gi.
maxStateSize: ""

# The nodes pause all queries when they start. RESUME QUERY continues each.
pauseQueries: false

# Each node that starts pauses all connectors. RESUME CONNECTOR continues each.
pauseConnectors: false

# Pod anti-affinity, for both the nodes and the NATS peers.
antiAffinity:
  # preferred  pods of the same component run on different machines if possible
  # required   a pod stays pending until it has a machine of its own
  type: preferred
# These four apply to all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}

# Changes to the pods of one component, in Kubernetes syntax. Each overlay can have the `metadata` and `spec` of the pod, and its main
# `container`. docs/reference/server/kubernetes.md says how they are merged.
overlays:
  nodes: {}
  nats: {}
  # The backup Jobs, the Job that binds their claim, and the pod of `helm test`.
  jobs: {}

# The address that all processes listen on. Use "::" if pods have IPv6 addresses.
bindAddress: 0.0.0.0

# User and group of all processes; null lets the platform choose (OpenShift).
user: 10001

# Additional volumes and volume mounts for the nodes, in Kubernetes syntax.
extraVolumes: []
extraVolumeMounts: []
