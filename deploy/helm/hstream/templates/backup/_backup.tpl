{{/* Kubernetes takes 52 characters for a CronJob. The alert HStreamBackupFailed finds it by the end of this name. */}}
{{- define "hstream.backup" -}}{{ include "hstream.name" . | trunc 45 | trimSuffix "-" }}-backup{{- end }}

{{- define "hstream.backup-claim" -}}{{ .Values.backup.existingClaim | default (printf "%ss" (include "hstream.backup" .)) }}{{- end }}

{{/* The values of `backup` with their defaults, which `helm upgrade --reuse-values` from an earlier chart does not bring. */}}
{{- define "hstream.backup-values" -}}
{{- $defaults := dict "keep" 7 "timeoutSeconds" 21600 "volume" (dict "size" "100Gi") -}}
{{- mergeOverwrite $defaults (deepCopy .Values.backup) | toJson -}}
{{- end }}

{{/* The part of the nodes' configuration that says how the store is reached. */}}
{{- define "hstream.backup-config" -}}
{{- pick (include "hstream.config" . | fromJson) "store" | toPrettyJson -}}
{{- end }}
