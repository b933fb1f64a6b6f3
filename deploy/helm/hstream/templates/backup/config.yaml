{{- if (.Values.backup).schedule }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "hstream.backup" . }}
  labels: {{- include "hstream.labels" (list . "backup") | nindent 4 }}
data:
  config.yaml: | {{- include "hstream.backup-config" . | nindent 4 }}
  backup.sh: | {{- .Files.Get "backup.sh" | nindent 4 }}
{{- end }}
