{{- if eq .Values.store.type "nats" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "hstream.nats" . }}
  labels: {{- include "hstream.labels" (list . "nats") | nindent 4 }}
data:
  nats.conf: | {{- include "hstream.nats-config" . | nindent 4 }}
  {{- if include "hstream.nats-tls" . }}
  reloading.sh: | {{- .Files.Get "reloading.sh" | nindent 4 }}
  {{- end }}
{{- end }}
