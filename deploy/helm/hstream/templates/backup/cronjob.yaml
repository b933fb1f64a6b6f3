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
      template:
        metadata:
          labels: {{- include "hstream.selector" (list . "backup") | nindent 12 }}
          {{- with .Values.podAnnotations }}
          annotations: {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          {{- include "hstream.pod" (list . "backup") | nindent 10 }}
          restartPolicy: Never
          # After SIGTERM a restore deletes the streams that it has created.
          terminationGracePeriodSeconds: 120
          containers:
            - name: backup
              image: {{ include "hstream.image" . }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              command: [sh, /etc/hstream/backup.sh]
              env:
                - name: BACKUP_PREFIX
                  value: {{ include "hstream.name" . | quote }}
                - name: BACKUP_KEEP
                  value: {{ int $backup.keep | quote }}
                {{- include "hstream.store" . | nindent 16 }}
              {{- with $backup.resources }}
              resources: {{- toYaml . | nindent 16 }}
              {{- end }}
              {{- include "hstream.container" . | nindent 14 }}
              volumeMounts:
                - name: config
                  mountPath: /etc/hstream/config.yaml
                  subPath: config.yaml
                - name: config
                  mountPath: /etc/hstream/backup.sh
                  subPath: backup.sh
                - name: backups
                  mountPath: /backups
                {{- include "hstream.store-mounts" . | nindent 16 }}
          volumes:
            - name: config
              configMap:
                name: {{ include "hstream.backup" . }}
            - name: backups
              persistentVolumeClaim:
                claimName: {{ include "hstream.backup-claim" . }}
            {{- include "hstream.store-volumes" . | nindent 12 }}
{{- end }}
