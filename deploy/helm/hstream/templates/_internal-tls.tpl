{{/* Name of the Secret with the certificate for traffic inside the release. Empty without TLS. */}}
{{- define "hstream.internal-tls" -}}
{{- with .Values.internalTls -}}
{{- if .certManager }}{{ include "hstream.name" $ }}-internal-tls{{ else }}{{ .secret | default "" }}{{ end -}}
{{- end -}}
{{- end }}

{{/* The same, but empty if the chart runs no NATS peers. */}}
{{- define "hstream.nats-tls" -}}
{{- if eq .Values.store.type "nats" }}{{ include "hstream.internal-tls" . }}{{ end -}}
{{- end }}

{{/* The nodes' setting `internal-tls`. Empty without TLS. */}}
{{- define "hstream.internal-tls-mode" -}}
{{- if include "hstream.internal-tls" . }}{{ .Values.internalTls.mode | default "require" }}{{ end -}}
{{- end }}

{{/* A volume with some keys of that Secret: (list SECRET KEY…). */}}
{{- define "hstream.internal-tls-volume" -}}
- name: internal-tls
  secret:
    secretName: {{ first . }}
    defaultMode: 0440
    items:
      {{- range rest . }}
      - { key: {{ . }}, path: {{ . }} }
      {{- end }}
{{- end }}
