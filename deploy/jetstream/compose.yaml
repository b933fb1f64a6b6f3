# Three NATS peers with JetStream, and three hstream-server nodes that use them as their store.
#
#   docker compose -f deploy/jetstream/compose.yaml up --build -d
#   hstream --service-url hstream://127.0.0.1:6570,127.0.0.1:6580,127.0.0.1:6590 …
#
# On one machine, this survives the loss of any peer, any node, or one of each. To survive the loss of a machine, run one peer and
# one node on each of three machines. The nodes have no tokens and no TLS, and their ports are published only on 127.0.0.1.
name: hstream-jetstream

x-nats: &nats
  image: nats:2.15-alpine
  command: ["sh", "/etc/nats/peer.sh"]
  restart: unless-stopped
  # Time for the peer to hand over its consumers and streams.
  stop_grace_period: 60s
  networks: [hstream]
  healthcheck:
    test: ["CMD", "wget", "-q", "-O", "-", "http://127.0.0.1:8222/healthz"]
    interval: 5s
    timeout: 3s
    retries: 12

x-nats-environment: &nats-environment
  NATS_HOST: 0.0.0.0
  NATS_PORT: "4222"
  NATS_MONITOR_PORT: "8222"
  NATS_ROUTE_PORT: "6222"
  NATS_ROUTES: "[nats://nats-1:6222, nats://nats-2:6222, nats://nats-3:6222]"
  NATS_DATA: /data
  NATS_SHARED: /shared
  # Disk space for each peer, in MiB. Default: a third of the free space at the first start.
  NATS_VOLUME_MB: ${NATS_VOLUME_MB:-}

x-node: &node
  build:
    context: ../..
    dockerfile: deploy/jetstream/Containerfile
  image: hstream-server:local
  restart: unless-stopped
  # A node hands over its resources and finishes open calls within ten seconds.
  stop_grace_period: 20s
  networks: [hstream]
  depends_on:
    nats-1: { condition: service_healthy }
    nats-2: { condition: service_healthy }
    nats-3: { condition: service_healthy }

services:
  nats-1:
    <<: *nats
    hostname: nats-1
    environment: { <<: *nats-environment, NATS_NAME: nats-1 }
    volumes: [".:/etc/nats:ro", "nats-shared:/shared", "nats-1:/data"]
  nats-2:
    <<: *nats
    hostname: nats-2
    environment: { <<: *nats-environment, NATS_NAME: nats-2 }
    volumes: [".:/etc/nats:ro", "nats-shared:/shared", "nats-2:/data"]
  nats-3:
    <<: *nats
    hostname: nats-3
    environment: { <<: *nats-environment, NATS_NAME: nats-3 }
    volumes: [".:/etc/nats:ro", "nats-shared:/shared", "nats-3:/data"]

  # A node advertises the address of the listener that the client connected to. `public` is for the ports published on this
  # machine, and the main listener is for clients in the `hstream` network.
  hstream-1:
    <<: *node
    hostname: hstream-1
    command:
      - --server-id=1
      - --bind-address=0.0.0.0
      - --http-address=0.0.0.0
      - --insecure
      - --port=16570
      - --internal-port=6571
      - --advertised-address=hstream-1
      - --advertised-listeners=public:hstream://127.0.0.1:6570
      - --seed-nodes=hstream-1:6571,hstream-2:6571,hstream-3:6571
      - --auto-init
      - --store=nats://nats-1:4222,nats-2:4222,nats-3:4222/hstream
    ports: ["127.0.0.1:6570:6570", "127.0.0.1:6572:6572"]
  hstream-2:
    <<: *node
    hostname: hstream-2
    command:
      - --server-id=2
      - --bind-address=0.0.0.0
      - --http-address=0.0.0.0
      - --insecure
      - --port=16570
      - --internal-port=6571
      - --advertised-address=hstream-2
      - --advertised-listeners=public:hstream://127.0.0.1:6580
      - --seed-nodes=hstream-1:6571,hstream-2:6571,hstream-3:6571
      - --auto-init
      - --store=nats://nats-1:4222,nats-2:4222,nats-3:4222/hstream
    ports: ["127.0.0.1:6580:6580", "127.0.0.1:6582:6572"]
  hstream-3:
    <<: *node
    hostname: hstream-3
    command:
      - --server-id=3
      - --bind-address=0.0.0.0
      - --http-address=0.0.0.0
      - --insecure
      - --port=16570
      - --internal-port=6571
      - --advertised-address=hstream-3
      - --advertised-listeners=public:hstream://127.0.0.1:6590
      - --seed-nodes=hstream-1:6571,hstream-2:6571,hstream-3:6571
      - --auto-init
      - --store=nats://nats-1:4222,nats-2:4222,nats-3:4222/hstream
    ports: ["127.0.0.1:6590:6590", "127.0.0.1:6592:6572"]

networks:
  hstream: {}

volumes:
  nats-1: {}
  nats-2: {}
  nats-3: {}
  nats-shared: {}
