# Adds the PostgreSQL port to the nodes of compose.yaml, without TLS.
#
#   docker compose -f deploy/jetstream/compose.yaml -f deploy/jetstream/compose.postgres.yaml up --build -d
#   psql postgresql://127.0.0.1:6573,127.0.0.1:6583,127.0.0.1:6593/hstream
x-postgres: &postgres
  HSTREAM_POSTGRES_PORT: "6573"
  HSTREAM_POSTGRES_ADDRESS: 0.0.0.0

services:
  hstream-1:
    environment: *postgres
    ports: ["127.0.0.1:6573:6573"]
  hstream-2:
    environment: *postgres
    ports: ["127.0.0.1:6583:6573"]
  hstream-3:
    environment: *postgres
    ports: ["127.0.0.1:6593:6573"]
