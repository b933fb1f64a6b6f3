{{/* Kubernetes allows 52 characters for a CronJob. The alert HStreamBackupFailed matches the suffix of this name. */}}
{{- define "hstream.backup" -}}{{ include "hstream.name" . | trunc 45 | trimSuffix "-" }}-backup{{- end }}

{{- define "hstream.backup-claim" -}}{{ .Values.backup.existingClaim | default (printf "%ss" (include "hstream.backup" .)) }}{{- end }}

{{/* The `backup` values with their defaults, which are missing after `helm upgrade --reuse-values` from an earlier chart. */}}
{{- define "hstream.backup-values" -}}
{{- $defaults := dict "keep" 7 "timeoutSeconds" 21600 "volume" (dict "size" "100Gi") -}}
{{- mergeOverwrite $defaults (deepCopy .Values.backup) | toJson -}}
{{- end }}

{{/* The store connection settings from the nodes' configuration. */}}
{{- define "hstream.backup-config" -}}
{{- pick (include "hstream.config" . | fromJson) "store" | toPrettyJson -}}
{{- end }}
