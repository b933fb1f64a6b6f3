# Access from outside Kubernetes over TLS, with a load balancer and a host name for each node.
outside:
  domain: hstream.example.com
  port: 6580
tokens:
  secret: hstream-tokens
tls:
  secret: hstream-tls
config:
  hserver:
    max-record-size: 4194304
