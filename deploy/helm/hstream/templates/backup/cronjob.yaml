{{- if (.Values.backup).schedule }}
{{- $backup := include "hstream.backup-values" . | fromJson }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "hstream.backup" . }}
  labels: {{- include "hstream.labels" (list . "backup") | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  {{- with $backup.timeZone }}
  timeZone: {{ . | quote }}
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels: {{- include "hstream.selector" (list . "backup") | nindent 8 }}
    spec:
      backoffLimit: 1
      # A Job that hangs, or never gets a pod, would otherwise block all later ones.
      activeDeadlineSeconds: {{ int $backup.timeoutSeconds }}
      template: {{- include "hstream.overlaid" (list . "jobs" "hstream.backup-pod") | nindent 8 }}
{{- end }}
