{{/* Labels and annotations of a pod template: (list $ "node" ANNOTATIONS). */}}
{{- define "hstream.pod-metadata" -}}
labels: {{- include "hstream.selector" . | nindent 2 }}
{{ include "hstream.pod-annotations" (list (index . 0) (index . 2)) }}
{{- end }}

{{/* A pod's own annotations and those for all pods: (list $ ANNOTATIONS). */}}
{{- define "hstream.pod-annotations" -}}
{{- $ := index . 0 -}}
{{- with mergeOverwrite dict (index . 1) ($.Values.podAnnotations | default dict) -}}
annotations: {{- toYaml . | nindent 2 }}
{{- end -}}
{{- end }}

{{/* Settings shared by all pods: (list $ "node"). */}}
{{- define "hstream.pod" -}}
{{- $ := index . 0 -}}
# Variables such as HSTREAM_PORT=tcp://… are about Services, and read like settings.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  {{- with $.Values.user }}
  runAsUser: {{ int . }}
  runAsGroup: {{ int . }}
  fsGroup: {{ int . }}
  fsGroupChangePolicy: OnRootMismatch
  {{- end }}
  seccompProfile:
    type: RuntimeDefault
affinity:
  podAntiAffinity:
    {{- if eq $.Values.antiAffinity.type "required" }}
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- include "hstream.selector" . | nindent 12 }}
    {{- else }}
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "hstream.selector" . | nindent 14 }}
    {{- end }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "hstream.selector" . | nindent 8 }}
{{- with $.Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $.Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $.Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- with $.Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Removes the privileges that no container needs. */}}
{{- define "hstream.container" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- define "hstream.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClassName }}
storageClassName: {{ . }}
{{- end }}
resources:
  requests:
    storage: {{ .size }}
{{- end }}
