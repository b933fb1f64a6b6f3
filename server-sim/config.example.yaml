# Every key of the configuration file, with its default, or with an example if it has no default.
# The server reads --config-path, or /etc/hstream/config.yaml if that exists. Flags take precedence.
hserver:
  id: 1
  bind-address: 127.0.0.1
  port: 6570
  # Port for other nodes, TCP and UDP. Opened only if there are seed-nodes.
  internal-port: 6571
  # Port for probes, metrics, the REST API and the console; none disables it.
  # Without this key, the server also starts if the port is in use.
  http-port: 6572
  http-address: 127.0.0.1
  # Additional host names that browsers use for the HTTP port, such as that of a reverse proxy.
  http-hosts:
    - console.example.com
  # Port for PostgreSQL clients. Default: none.
  postgres-port: 6573
  postgres-address: 127.0.0.1
  # Accept PostgreSQL clients on other machines without TLS although there are TLS files. Needs insecure.
  postgres-allow-plaintext: false
  # Address advertised to clients. Default: the bind address.
  advertised-address: hstream.example.com
  # Additional listeners. Each entry opens its port, and its clients are given the addresses with the same key.
  advertised-listeners:
    public:
      - address: public.example.com
        port: 6580
  # Protocol of each listener key: tls or plaintext. Default: tls if there are TLS files.
  listeners-security-protocol-map: "public:tls"
  # Maximum size of an encoded batch in bytes, at most 8388608.
  max-record-size: 1048576
  # Maximum open connections, across all listeners.
  max-connections: 10000
  # Memory that queries, caches and buffers share. Default: the lowest limit of the cgroup, the rlimits and the machine.
  #  memory-limit: 512MiB
  # Maximum memory of one table, view or continuous query.
  max-state-size: 2GiB
  # Pause the existing queries and views instead of starting them.
  pause-queries: false
  # Pause the existing connectors instead of starting them.
  pause-connectors: false
  # SQL dialect of statements that do not choose one: 2 is standard SQL, and 1 is the SQL of release 0.6 Views.
  sql-dialect: 2
  # Callers must send one of these as `authorization: Basic <token>`. Without tokens there is no authentication.
  # Rights may follow a token, as in "TOKEN name=app read:orders-*". A token without them has all rights.
  tokens:
    - aHN0cmVhbTpoc3RyZWFt
  # A file with more tokens, one per line, or a folder of such files. Reloaded when it changes.
  #  token-path: /etc/hstream/tokens
  # Serve other machines without tokens, TLS or a gossip key. Only for a network that you trust.
  insecure: false
  # TLS on the main listener and the HTTP port. Default: true if there are TLS files. They are reloaded when they change.
  enable-tls: true
  tls-key-path: /etc/hstream/server.key
  tls-cert-path: /etc/hstream/server.pem
  # CA certificates. Clients must then present a certificate signed by one of them.
  tls-ca-path: /etc/hstream/clients.pem
  # Accept signed webhook requests without a client certificate. Default: false.
  webhooks-without-client-cert: false
  # Reload certificates and tokens on SIGHUP, instead of stopping. Default: false.
  reload-on-sighup: true
  # critical, fatal, warning, info, debug, trace
  log-level: info
  # text, or json for one object per line.
  log-format: text
  # Default: only on a terminal.
  log-with-color: true
  # Log to rotating files instead of stderr.
  file-log-path: /var/log/hstream/server.log
  file-log-size: 20971520
  file-log-num: 10
  # Nodes to contact, as host or host:internal-port. Nodes that list the same seeds, including themselves,
  # bootstrap a cluster when `hstream init` is run against one of them. Default: none, a standalone node.
  seed-nodes: "hs-0.example.com,hs-1.example.com:6571"
  # Address advertised to other nodes. Default: the advertised address.
  gossip-address: hs-0.example.com
  # Nodes with a different cluster name are rejected.
  cluster-name: hstream
  # Name for data copied from a server that is still running, so that clients can tell the two apart. Default: none.
  #  copy-name: staging
  # Bootstrap the cluster as soon as all seeds are up, without `hstream init`.
  auto-init: false
  # Key that authenticates gossip, the same on every node: at least 16 bytes in hexadecimal or base64
  # (`openssl rand -hex 32`). Give a file, or the key itself in quotes. Default: gossip is not authenticated.
  #  gossip-key-path: /etc/hstream/gossip.key
  #  gossip-key: "…"
  # TLS between nodes: `prefer` also talks to nodes without it, and `require` refuses them. It needs all three
  # PEM files, which are reloaded when they change. The CA must sign only nodes. Default: plaintext.
  #  internal-tls: require
  #  internal-tls-key-path: /etc/hstream/node.key
  #  internal-tls-cert-path: /etc/hstream/node.pem
  #  internal-tls-ca-path: /etc/hstream/nodes-ca.pem
  # Time for which a node may serve its resources without renewing its lease.
  lease-ms: 3000
  # Failure detection and gossip. Times are in MICROSECONDS, as on upstream servers.
  gossip:
    # A node probes one other node per interval.
    probe-interval: 500000
    # Timeout of a direct probe, after which indirect probes are sent. Must be less than half the probe interval.
    roundtrip-timeout: 150000
    # Number of nodes that probe indirectly.
    indirect-probes: 3
    # Updates are sent at this interval to gossip-fanout nodes, retransmit-mult * ceil(ln(nodes + 1)) times in total.
    gossip-interval: 200000
    gossip-fanout: 3
    retransmit-mult: 4
    # A suspect is declared dead after suspicion-mult * ceil(ln(nodes + 1)) probe intervals.
    suspicion-mult: 3
    # Interval between full state exchanges with another node, over TCP.
    push-pull-interval: 30000000
    # An overloaded node multiplies its probe and suspicion timeouts by up to this number plus 1; 0 disables that.
    max-local-health: 7
  # Connectors: programs that use the Airbyte protocol. Users select them by name. Default: none.
  hstream-io:
    # Directory for the working folders of connectors; each node needs its own. Default: io in hstore.data-dir.
    tasks-path: /var/lib/hstream/io
    # Servers that included connectors may reach. Default: all if the server listens only on loopback, otherwise none.
    allowed-hosts: [db.example.com, "10.0.0.5:5432"]
    # Directory below which included connectors write files. Default: exports in hstore.data-dir; with a store none.
    export-path: /var/lib/hstream-exports
    # Maximum registered programs running at once. Further ones wait. Change capture sources have as many slots of their own.
    max-running: 16
    # The same for included connectors. Default: max-running if that is set, otherwise 256.
    max-running-included: 256
    sources:
      # Short form: the command, with optional arguments. A bare name is searched beside hstream-server and in PATH.
      faker: source-faker
      items:
        # The protocol's command and arguments are appended, or replace {}.
        command: [source-declarative-manifest, "{}", --manifest-path, /etc/hstream/items.yaml]
        protocol: airbyte
        # Variables in addition to PATH, HOME, TMPDIR and LANG. The rest of the server's environment is not passed on.
        environment:
          REGION: eu
        # A program that uses more memory is killed. Default: no limit.
        memory: 1GB
        # A run whose working files exceed this size is stopped. Default: no limit.
        disk: 20GB
        # Timeout for the program to describe itself or to check a configuration.
        answer-within: 120s
        # A run that sends no message for this long is restarted. Default: never.
        stall: 1h
        # Maximum concurrent runs of this program.
        max-running: 4
    sinks:
      lake: [airbyte-destination-ailake]
# Store logs and metadata in a NATS JetStream cluster shared by all nodes, instead of in hstore.data-dir.
# Uncomment the heading and the keys that you need.
#store:
  # A user and a password go before the @: nats://user:password@host,…
  #  url: "nats://nats-0.example.com,nats-1.example.com,nats-2.example.com/hstream"
  # Metadata replicas, 1 to 5, and the maximum for any stream. Default: 3, or 1 on a single NATS server.
  #  replicas: 3
  # Replicas of a new stream that does not specify a number. Default: same as the metadata.
  #  stream-replicas: 3
  # Minimum replicas of a new stream. Lower requests are raised to it.
  #  min-stream-replicas: 1
  # A NATS credentials file, instead of a user in the address.
  #  credentials-path: /etc/hstream/nats.creds
  # CA certificates for the NATS servers. Default: the system's.
  #  tls-ca-path: /etc/hstream/nats-ca.pem
  # Client certificate and key for the NATS servers.
  #  tls-cert-path: /etc/hstream/nats-client.pem
  #  tls-key-path: /etc/hstream/nats-client.key
  # Timeout of a call to the NATS servers.
  #  timeout-ms: 4000
  # Timeout for reaching the NATS servers at start-up.
  #  start-timeout-ms: 60000
hstore:
  # Data directory, created if missing.
  data-dir: hstream-data
  # Start even if the log is damaged. Readers are told which batches are lost.
  serve-damaged-log: false
  # Verify the checksums of the whole log at start-up, not only of the newest segment.
  verify-log: false
