{{/* Environment variables with the address of the shared store. The password comes from a Secret. */}}
{{- define "hstream.store" -}}
{{- if eq .Values.store.type "nats" -}}
{{- $nats := include "hstream.nats" . -}}
{{- $peers := list -}}
{{- range until (int .Values.nats.replicaCount) -}}
{{- $peers = append $peers (printf "%s-%d.%s.%s.svc:4222" $nats . $nats $.Release.Namespace) -}}
{{- end -}}
{{- $key := include "hstream.nats-keys" . | fromJsonArray | first -}}
- name: NATS_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ include "hstream.secret" . }}
      key: {{ $key }}
- name: HSTREAM_STORE
  value: {{ if include "hstream.nats-tls" . }}tls{{ else }}nats{{ end }}://{{ include "hstream.nats-user" $key }}:$(NATS_PASSWORD)@{{ join "," $peers }}/{{ .Values.store.name }}
{{- else if .Values.store.external.urlSecret -}}
- name: STORE_URL
  valueFrom:
    secretKeyRef:
      name: {{ .Values.store.external.urlSecret }}
      key: url
- name: HSTREAM_STORE
  value: $(STORE_URL)/{{ .Values.store.name }}
{{- else -}}
- name: HSTREAM_STORE
  value: {{ .Values.store.external.url }}/{{ .Values.store.name }}
{{- end -}}
{{- end }}

{{/* The seed nodes. A node's own address comes first, because DNS may still return its old address right after a restart. Three seeds are
enough, and with a fixed list no pod restarts when nodes are added. */}}
{{- define "hstream.seeds" -}}
{{- $seeds := list "$(POD_IP)" -}}
{{- range until (min 3 (int .Values.replicaCount) | int) -}}
{{- $seeds = append $seeds (printf "%s-%d.%s.%s.svc" (include "hstream.name" $) . (include "hstream.nodes" $) $.Release.Namespace) -}}
{{- end -}}
{{- join "," $seeds -}}
{{- end }}

{{/* Volumes with the files that an external store needs, for nodes and backups. */}}
{{- define "hstream.store-volumes" -}}
{{- with .Values.store.external.tlsSecret }}
- name: store-tls
  secret:
    secretName: {{ . }}
    defaultMode: 0440
{{- end }}
{{- with .Values.store.external.credentialsSecret }}
- name: store-credentials
  secret:
    secretName: {{ . }}
    defaultMode: 0440
    items: [{ key: nats.creds, path: nats.creds }]
{{- end }}
{{- end }}

{{- define "hstream.store-mounts" -}}
{{- if .Values.store.external.tlsSecret }}
- name: store-tls
  mountPath: /etc/hstream/store-tls
{{- end }}
{{- if .Values.store.external.credentialsSecret }}
- name: store-credentials
  mountPath: /etc/hstream/store-credentials
{{- end }}
{{- end }}
