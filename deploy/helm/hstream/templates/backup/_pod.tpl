{{/* The pod that writes or restores a backup. */}}
{{- define "hstream.backup-pod" -}}
{{- $backup := include "hstream.backup-values" . | fromJson -}}
metadata: {{- include "hstream.pod-metadata" (list . "backup" dict) | nindent 2 }}
spec:
  {{- include "hstream.pod" (list . "backup") | nindent 2 }}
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
        {{- include "hstream.store" . | nindent 8 }}
      {{- with $backup.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "hstream.container" . | nindent 6 }}
      volumeMounts:
        - name: config
          mountPath: /etc/hstream/config.yaml
          subPath: config.yaml
        - name: config
          mountPath: /etc/hstream/backup.sh
          subPath: backup.sh
        - name: backups
          mountPath: /backups
        {{- if include "hstream.nats-tls" . }}
        - name: internal-tls
          mountPath: /etc/hstream/internal-tls
        {{- end }}
        {{- include "hstream.store-mounts" . | nindent 8 }}
  volumes:
    - name: config
      configMap:
        name: {{ include "hstream.backup" . }}
    - name: backups
      persistentVolumeClaim:
        claimName: {{ include "hstream.backup-claim" . }}
    {{- with include "hstream.nats-tls" . }}
    {{- include "hstream.internal-tls-volume" (list . "ca.crt") | nindent 4 }}
    {{- end }}
    {{- include "hstream.store-volumes" . | nindent 4 }}
{{- end }}

{{/* The pod that only mounts the claim, so that it gets a volume. */}}
{{- define "hstream.binding-pod" -}}
metadata: {{- include "hstream.pod-metadata" (list . "backup" dict) | nindent 2 }}
spec:
  {{- include "hstream.pod" (list . "backup") | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: bind
      image: {{ include "hstream.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [test, -w, /backups]
      resources:
        requests: { cpu: 10m, memory: 16Mi }
        limits: { cpu: 100m, memory: 64Mi }
      {{- include "hstream.container" . | nindent 6 }}
      volumeMounts:
        - name: backups
          mountPath: /backups
  volumes:
    - name: backups
      persistentVolumeClaim:
        claimName: {{ include "hstream.backup-claim" . }}
{{- end }}
