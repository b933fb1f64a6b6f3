{{- if and (.Values.networkPolicy).enabled (eq .Values.store.type "nats") }}
# Probes come from the machine of a pod, which may always call it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "hstream.nats" . }}
  labels: {{- include "hstream.labels" (list . "nats") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "hstream.selector" (list . "nats") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "hstream.selector" (list . "node") | nindent 14 }}
        {{- if (.Values.backup).schedule }}
        - podSelector:
            matchLabels: {{- include "hstream.selector" (list . "backup") | nindent 14 }}
        {{- end }}
      ports:
        - port: 4222
    - from:
        - podSelector:
            matchLabels: {{- include "hstream.selector" (list . "nats") | nindent 14 }}
      ports:
        - port: 6222
    {{- if (.Values.nats.exporter).enabled }}
    # Metrics, as at port 6572 of the nodes.
    - ports:
        - port: 7777
    {{- end }}
    {{- /* An empty `from` would allow all sources. */}}
    {{- with .Values.networkPolicy.natsFrom }}
    - from: {{- toYaml . | nindent 8 }}
      ports:
        - port: 4222
        - port: 8222
    {{- end }}
{{- end }}
