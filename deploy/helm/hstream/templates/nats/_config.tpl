{{/* Converts a size such as 20Gi to bytes. */}}
{{- define "hstream.bytes" -}}
{{- $number := regexFind "^[0-9]+" . | int64 -}}
{{- $units := dict "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- mul $number (get $units (regexFind "[A-Z]i$" .)) -}}
{{- end }}

{{/* Clients log in with a password. On routes, NATS also checks the certificate of the peer that connects. */}}
{{- define "hstream.nats-tls-config" -}}
tls {
  cert_file: /etc/nats-tls/tls.crt
  key_file: /etc/nats-tls/tls.key
  ca_file: /etc/nats-tls/ca.crt
}
{{- end }}

{{- define "hstream.nats-config" -}}
{{- $peers := int .Values.nats.replicaCount -}}
{{- $bytes := include "hstream.bytes" .Values.nats.volume.size | int64 -}}
server_name: $POD_NAME
host: {{ .Values.bindAddress | quote }}
port: 4222
# State over HTTP, for probes: /healthz, /jsz, /varz.
http_port: 8222
{{- if include "hstream.nats-tls" . }}
{{ include "hstream.nats-tls-config" . }}
{{- end }}

jetstream {
  store_dir: /data
  # What was acknowledged is on disk on most of the peers; see docs/reference/server/jetstream.md before changing it.
  sync_interval: always
  # Nine tenths of the volume. NATS would otherwise take a part of what is free at each start, which becomes less.
  max_file_store: {{ div (mul $bytes 9) 10 }}
  max_memory_store: 256MB
}

# The largest batch (max-record-size) and 4 KiB must fit.
max_payload: 8MB
max_pending: 64MB

accounts {
  HSTREAM {
    # All copies count. It ends before the volumes do: then appends are refused, and everything else goes on.
    jetstream { max_file: {{ div (mul $bytes $peers 8) 10 }} }
    users: [
      {{- range $number, $key := include "hstream.nats-keys" . | fromJsonArray }}
      { user: {{ include "hstream.nats-user" $key | quote }}, password: ${{ include "hstream.nats-variable" $number }} }
      {{- end }}
    ]
  }
}
{{- if gt $peers 1 }}

cluster {
  name: {{ include "hstream.nats" . }}
  host: {{ .Values.bindAddress | quote }}
  port: 6222
  authorization { user: hstream, password: $NATS_PASSWORD }
  routes: $NATS_ROUTES
  no_advertise: true
  {{- if include "hstream.nats-tls" . }}
  {{- include "hstream.nats-tls-config" . | nindent 2 }}
  {{- end }}
  {{- if .Values.nats.fastPings }}
  ping_interval: 2s
  ping_max: 4
  {{- end }}
}
{{- end }}
{{- end }}
