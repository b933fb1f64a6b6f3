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
{{- $pod := include "hstream.pod" (list . "backup") }}
---
# Most storage classes bind a claim when its first pod starts. Without this Job, `helm --wait` would wait for the first backup.
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a Job cannot be changed, so another pod needs another name.
  name: {{ $claim }}-{{ list $pod .Values.image .Chart.AppVersion | toJson | sha256sum | trunc 8 }}
  labels: {{- include "hstream.labels" (list . "backup") | nindent 4 }}
spec:
  template:
    metadata:
      labels: {{- include "hstream.selector" (list . "backup") | nindent 8 }}
    spec:
      {{- $pod | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: bind
          image: {{ include "hstream.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [test, -w, /backups]
          resources:
            requests: { cpu: 10m, memory: 16Mi }
            limits: { cpu: 100m, memory: 64Mi }
          {{- include "hstream.container" . | nindent 10 }}
          volumeMounts:
            - name: backups
              mountPath: /backups
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: {{ $claim }}
{{- end }}
{{- end }}
