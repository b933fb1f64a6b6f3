# Access from outside Kubernetes without load balancers. The nodes are at hstream.example.com:31580, :31581 and :31582; that name
# must resolve to machines of the Kubernetes cluster. cert-manager creates the certificate from your issuer `internal-authority`.
outside:
  type: NodePort
  domain: hstream.example.com
  nodePort: 31580
tokens:
  secret: hstream-tokens
tls:
  certManager:
    issuer: internal-authority
    kind: ClusterIssuer
