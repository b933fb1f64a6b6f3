apiVersion: v2
name: hstream
description: A durable, HStreamDB-compatible streaming cluster, with NATS JetStream under it or on a volume
type: application
version: 2.0.0
# Version of the server.
appVersion: "2.0.0"
# The chart needs gRPC probes and the pod index label.
kubeVersion: ">=1.28.0-0"
keywords: [hstreamdb, streaming, nats, jetstream, airbyte]
