{{- if and (.Values.networkPolicy).enabled (ne .Values.store.type "volume") }}
# The port between nodes is for nodes; those for clients are for all.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "hstream.name" . }}
  labels: {{- include "hstream.labels" (list . "node") | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "hstream.selector" (list . "node") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 6570
        - port: 6572
        {{- if (.Values.postgres).enabled }}
        - port: 6573
        {{- end }}
        {{- with .Values.outside }}
        {{- if and .domain (eq .type "NodePort") }}
        - port: {{ int .nodePort }}
          endPort: {{ add .nodePort $.Values.replicaCount -1 }}
        {{- else if .domain }}
        - port: {{ int .port }}
        {{- end }}
        {{- end }}
    - from:
        - podSelector:
            matchLabels: {{- include "hstream.selector" (list . "node") | nindent 14 }}
      ports:
        - port: 6571
        - port: 6571
          protocol: UDP
{{- end }}
