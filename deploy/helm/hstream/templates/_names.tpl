{{/* Names and labels. Suffixes are appended to the release name, and Kubernetes allows 52 characters for a StatefulSet. */}}
{{- define "hstream.name" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains .Chart.Name .Release.Name) -}}
{{- $name | trunc 46 | trimSuffix "-" -}}
{{- end }}

{{- define "hstream.nodes" -}}{{ include "hstream.name" . }}-nodes{{- end }}
{{- define "hstream.nats" -}}{{ include "hstream.name" . }}-nats{{- end }}

{{- define "hstream.secret" -}}{{ .Values.existingSecret | default (include "hstream.name" .) }}{{- end }}

{{/* Name of the Secret with the certificate for the client ports. Empty without TLS. */}}
{{- define "hstream.tls" -}}
{{- with .Values.tls -}}
{{- if (.certManager).issuer }}{{ .secret | default (printf "%s-tls" (include "hstream.name" $)) }}{{ else }}{{ .secret }}{{ end -}}
{{- end -}}
{{- end }}

{{- define "hstream.image" -}}{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{- end }}

{{/* Selector labels of one component: (list $ "node"). */}}
{{- define "hstream.selector" -}}
{{- $ := index . 0 -}}
app.kubernetes.io/name: {{ $.Chart.Name }}
app.kubernetes.io/instance: {{ $.Release.Name }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{- define "hstream.labels" -}}
{{- $ := index . 0 -}}
{{ include "hstream.selector" . }}
app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ $.Release.Service }}
helm.sh/chart: {{ $.Chart.Name }}-{{ $.Chart.Version | replace "+" "_" }}
{{- end }}
