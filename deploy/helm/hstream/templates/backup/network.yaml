{{- if and (.Values.networkPolicy).enabled (.Values.backup).schedule }}
# Backup pods accept no connections. The policy of NATS lets them in.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "hstream.backup" . }}
  labels: {{- include "hstream.labels" (list . "backup") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "hstream.selector" (list . "backup") | nindent 6 }}
  policyTypes: [Ingress]
{{- end }}
