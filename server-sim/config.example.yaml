# Every key of the configuration file with its default, or an example where there is none.
# Read from --config-path, or from /etc/hstream/config.yaml if that exists. Flags win.
hserver:
  id: 1
  bind-address: 127.0.0.1
  port: 6570
  # For other nodes, TCP and UDP; only opened if there are seed-nodes.
  internal-port: 6571
  # For probes, metrics, REST calls and the console page; none opens no such port. Without this key a taken port is no error.
  http-port: 6572
  http-address: 127.0.0.1
  # Host names under which browsers reach it besides, such as that of a reverse proxy.
  http-hosts:
    - console.example.com
  # What clients are told; default: the bind address.
  advertised-address: hstream.example.com
  # Each address opens its port, too. Clients that come in there are told the addresses of the same key.
  advertised-listeners:
    public:
      - address: public.example.com
        port: 6580
  # What the listeners of a key speak: plaintext (the default) or tls.
  listeners-security-protocol-map: "public:tls"
  # Largest encoded batch in bytes, at most 8388608.
  max-record-size: 1048576
  # Connections at a time, over all listeners.
  max-connections: 10000
  # Callers must send one of them as `authorization: Basic <token>`. Without tokens everybody may call. What a token allows may stand
  # behind it, as in "TOKEN name=app read:orders-*"; alone it allows everything.
  tokens:
    - aHN0cmVhbTpoc3RyZWFt
  # Further ones, one a line, in a file or in all files of a folder; read again when they change.
  #  token-path: /etc/hstream/tokens
  # TLS on the main listener and the HTTP port. Key and certificates are read again when their files change.
  enable-tls: true
  tls-key-path: /etc/hstream/server.key
  tls-cert-path: /etc/hstream/server.pem
  # Clients must then show a certificate that one of these authorities signed.
  tls-ca-path: /etc/hstream/clients.pem
  # critical, fatal, warning, info, debug, trace
  log-level: info
  # Default: if a terminal reads it.
  log-with-color: true
  # Log into files instead of to stderr.
  file-log-path: /var/log/hstream/server.log
  file-log-size: 20971520
  file-log-num: 10
  # Where to look for other nodes, as host or host:internal-port. Nodes that list the same seeds, themselves among them,
  # found a cluster together, once `hstream init` is said to one of them. Default: none, a node alone.
  seed-nodes: "hs-0.example.com,hs-1.example.com:6571"
  # What other nodes are told; default: the advertised address.
  gossip-address: hs-0.example.com
  # Nodes of another name are strangers.
  cluster-name: hstream
  # For data that were copied from a server that still runs: clients then tell the two apart. Default: none.
  #  copy-name: staging
  # Found the cluster as soon as all seeds are up, without `hstream init`.
  auto-init: false
  # What authenticates gossip, the same on every node: a file with 16 bytes or more in hexadecimal or base64
  # (`openssl rand -hex 32`), or the key itself, in quotes. Default: nodes do not prove who they are.
  #  gossip-key-path: /etc/hstream/gossip.key
  #  gossip-key: "…"
  # How long a node may serve what it owns without having renewed its lease.
  lease-ms: 3000
  # How fast nodes notice what happens to others; times in MICROSECONDS, as published servers have them.
  gossip:
    # One other node is probed per interval.
    probe-interval: 500000
    # A probed node is asked through others after this time; less than half of the probe interval.
    roundtrip-timeout: 150000
    # Through so many others.
    indirect-probes: 3
    # News are sent this often, to so many nodes, and retransmit-mult * ceil(ln(nodes + 1)) times in all.
    gossip-interval: 200000
    gossip-fanout: 3
    retransmit-mult: 4
    # A suspect is dead after suspicion-mult * ceil(ln(nodes + 1)) probe intervals.
    suspicion-mult: 3
    # Everything is compared with another node this often, through TCP.
    push-pull-interval: 30000000
    # A node that is slow itself probes up to so many times slower; 0 switches that off.
    max-local-health: 7
  # Connectors: programs that speak the Airbyte protocol. Users choose among these by name; none is there by default.
  hstream-io:
    # Where they have their working folders; each node needs its own. Default: io in hstore.data-dir.
    tasks-path: /var/lib/hstream/io
    # Programs at a time; further ones wait for their turn.
    max-running: 16
    sources:
      # The command alone, with fixed arguments if need be. Without a path it is looked for beside hstream-server and in PATH.
      faker: source-faker
      items:
        # The protocol's own command and its arguments stand at the end, or where {} is.
        command: [source-declarative-manifest, "{}", --manifest-path, /etc/hstream/items.yaml]
        protocol: airbyte
        # Variables besides PATH, HOME, TMPDIR and LANG; nothing of the server's own environment is handed on.
        environment:
          REGION: eu
        # A program that takes more is ended. Default: no limit.
        memory: 1GB
        # A run whose working files take more is ended. Default: no limit.
        disk: 20GB
        # How long it may take to describe itself and to check a configuration.
        answer-within: 120s
        # A run without any message for so long is ended and begun anew. Default: never.
        stall: 1h
        # Runs of this program at a time.
        max-running: 4
    sinks:
      lake: [airbyte-destination-ailake]
# Logs and metadata on a NATS JetStream cluster that all nodes share, instead of in hstore.data-dir. Uncomment the heading with
# what is needed of it.
#store:
  # A user and a password go before the @: nats://user:password@host,…
  #  url: "nats://nats-0.example.com,nats-1.example.com,nats-2.example.com/hstream"
  # Copies of the metadata, 1 to 5, and the most that a stream can have. Default: 3, or 1 on a lone server.
  #  replicas: 3
  # Copies of the records of new streams whose creator has not chosen. Default: as many as the metadata have.
  #  stream-replicas: 3
  # Fewest copies of the records of new streams: requests for fewer get as many.
  #  min-stream-replicas: 1
  # A NATS credentials file, instead of a user in the address.
  #  credentials-path: /etc/hstream/nats.creds
  # Who signs the servers' certificates; default: the authorities of the system.
  #  tls-ca-path: /etc/hstream/nats-ca.pem
  # What this node shows to them.
  #  tls-cert-path: /etc/hstream/nats-client.pem
  #  tls-key-path: /etc/hstream/nats-client.key
  # How long a call waits for an answer of the servers.
  #  timeout-ms: 4000
  # How long a start waits for them.
  #  start-timeout-ms: 60000
hstore:
  # Directory of the data, created if missing.
  data-dir: hstream-data
  # Start although the log is damaged; readers are told what is lost.
  serve-damaged-log: false
  # Read the whole log at the start and compare every checksum, not the newest segment only.
  verify-log: false
