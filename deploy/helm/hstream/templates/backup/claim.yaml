{{- if and (.Values.backup).schedule (not .Values.backup.existingClaim) }}
{{- $claim := include "hstream.backup-claim" . }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  labels: {{- include "hstream.labels" (list . "backup") | nindent 4 }}
  annotations:
    # Backups outlive the schedule and the release.
    helm.sh/resource-policy: keep
spec: {{- include "hstream.claim" (include "hstream.backup-values" . | fromJson).volume | nindent 2 }}
{{- if ne (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim | default dict | dig "status" "phase" "") "Bound" }}
{{- $pod := include "hstream.overlaid" (list . "jobs" "hstream.binding-pod") }}
---
# Most storage classes bind a claim when its first pod starts. Without this Job, `helm --wait` would wait for the first backup.
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a Job cannot be changed, so another pod needs another name.
  name: {{ $claim }}-{{ sha256sum $pod | trunc 8 }}
  labels: {{- include "hstream.labels" (list . "backup") | nindent 4 }}
spec:
  template: {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
