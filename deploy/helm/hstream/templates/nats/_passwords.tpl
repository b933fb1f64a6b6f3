{{/* `helm upgrade --reuse-values` brings the values of an earlier chart, which had one password. */}}
{{- define "hstream.nats-keys" -}}{{ .Values.nats.passwordKeys | default (list "nats-password") | toJson }}{{- end }}

{{/* A NATS user has only one password, so each password key of the Secret gets its own user. */}}
{{- define "hstream.nats-user" -}}{{ eq . "nats-password" | ternary "hstream" . }}{{- end }}

{{/* Name of the environment variable that holds a password, by its index in nats.passwordKeys. */}}
{{- define "hstream.nats-variable" -}}NATS_PASSWORD{{ if . }}_{{ . }}{{ end }}{{- end }}

{{/* Old and new peers run together during an upgrade. They accept each other, and the nodes, only if each side knows the password that the
other uses. */}}
{{- define "hstream.nats-password-check" -}}
{{- $old := list -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "hstream.nats" .) | default dict | dig "spec" "template" "spec" "containers" list) -}}
{{- range .env -}}
{{- if regexMatch "^NATS_PASSWORD(_[0-9]+)?$" .name -}}
{{- $old = append $old (dig "valueFrom" "secretKeyRef" "key" "" .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $new := include "hstream.nats-keys" . | fromJsonArray -}}
{{- if and $old (not (and (has (first $old) $new) (has (first $new) $old))) -}}
{{- $from := first $old -}}
{{- $to := first $new -}}
{{- fail (printf "nats.passwordKeys: it is [%s] now, and NATS would refuse nodes. Upgrade step by step: [%s, %s], [%s, %s], [%s]"
    (join ", " $old) $from $to $to $from $to) -}}
{{- end -}}
{{- end }}
