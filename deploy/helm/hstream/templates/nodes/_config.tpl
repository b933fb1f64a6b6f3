{{/* The server's configuration file. It is written as JSON, which is valid YAML and preserves large numbers. */}}
{{- define "hstream.config" -}}
{{- $io := dict "tasks-path" "/var/lib/hstream/io" "sources" .Values.connectors.sources "sinks" .Values.connectors.sinks -}}
{{- with .Values.connectors.allowedHosts -}}
{{- $_ := set $io "allowed-hosts" . -}}
{{- end -}}
{{- with .Values.connectors.exportPath -}}
{{- $_ := set $io "export-path" . -}}
{{- end -}}
{{- $server := dict "bind-address" .Values.bindAddress "port" 6570 "internal-port" 6571 "auto-init" true "hstream-io" $io -}}
{{- /* A pod of release 1.0 that restarts during an upgrade reads this file. It needs both years to behave like the other pods. */ -}}
{{- $_ := set $server "edition" 2028 -}}
{{- $_ := set $server "http-port" 6572 -}}
{{- $_ := set $server "http-address" .Values.bindAddress -}}
{{- with .Values.httpHosts -}}
{{- $_ := set $server "http-hosts" . -}}
{{- end -}}
{{- if (.Values.postgres).enabled -}}
{{- $_ := set $server "postgres-port" 6573 -}}
{{- $_ := set $server "postgres-address" .Values.bindAddress -}}
{{- if .Values.postgres.allowPlaintext -}}
{{- $_ := set $server "postgres-allow-plaintext" true -}}
{{- end -}}
{{- $_ := set $server "postgres-edition" 2028 -}}
{{- end -}}
{{- if eq (toString .Values.logFormat) "json" -}}
{{- $_ := set $server "log-format" "json" -}}
{{- end -}}
{{- if eq (toString .Values.sqlDialect) "1" -}}
{{- $_ := set $server "sql-dialect" 1 -}}
{{- end -}}
{{- with .Values.memoryLimit -}}
{{- $_ := set $server "memory-limit" . -}}
{{- end -}}
{{- with .Values.maxStateSize -}}
{{- $_ := set $server "max-state-size" . -}}
{{- end -}}
{{- if .Values.pauseQueries -}}
{{- $_ := set $server "pause-queries" true -}}
{{- end -}}
{{- if .Values.pauseConnectors -}}
{{- $_ := set $server "pause-connectors" true -}}
{{- end -}}
{{- if .Values.tokens.secret -}}
{{- $_ := set $server "token-path" "/etc/hstream/tokens" -}}
{{- end -}}
{{- $_ := set $server "cluster-name" (printf "%s.%s" .Release.Namespace (include "hstream.name" .)) -}}
{{- if include "hstream.tls" . -}}
{{- $_ := set $server "enable-tls" true -}}
{{- $_ := set $server "tls-key-path" "/etc/hstream/tls/tls.key" -}}
{{- $_ := set $server "tls-cert-path" "/etc/hstream/tls/tls.crt" -}}
{{- if .Values.outside.domain -}}
{{- $_ := set $server "listeners-security-protocol-map" "outside:tls" -}}
{{- end -}}
{{- if .Values.tls.clientCertificates -}}
{{- $_ := set $server "tls-ca-path" "/etc/hstream/tls/ca.crt" -}}
{{- if .Values.tls.webhooksWithoutClientCertificate -}}
{{- $_ := set $server "webhooks-without-client-cert" true -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- with include "hstream.internal-tls-mode" . -}}
{{- $_ := set $server "internal-tls" . -}}
{{- $_ := set $server "internal-tls-cert-path" "/etc/hstream/internal-tls/tls.crt" -}}
{{- $_ := set $server "internal-tls-key-path" "/etc/hstream/internal-tls/tls.key" -}}
{{- $_ := set $server "internal-tls-ca-path" "/etc/hstream/internal-tls/ca.crt" -}}
{{- end -}}
{{- $config := dict "hserver" $server -}}
{{- if eq .Values.store.type "volume" -}}
{{- $_ := set $config "hstore" (dict "data-dir" "/var/lib/hstream/data") -}}
{{- else -}}
{{- /* NATS may start after the nodes. A long timeout lets them wait instead of restarting repeatedly. */ -}}
{{- $store := dict "start-timeout-ms" 600000 -}}
{{- with .Values.store.streamReplicas -}}
{{- $_ := set $store "stream-replicas" (int .) -}}
{{- end -}}
{{- with .Values.store.minStreamReplicas -}}
{{- $_ := set $store "min-stream-replicas" (int .) -}}
{{- end -}}
{{- with .Values.store.external.tlsSecret -}}
{{- $_ := set $store "tls-ca-path" "/etc/hstream/store-tls/ca.crt" -}}
{{- end -}}
{{- if include "hstream.nats-tls" . -}}
{{- $_ := set $store "tls-ca-path" "/etc/hstream/internal-tls/ca.crt" -}}
{{- end -}}
{{- if .Values.store.external.credentialsSecret -}}
{{- $_ := set $store "credentials-path" "/etc/hstream/store-credentials/nats.creds" -}}
{{- end -}}
{{- if .Values.store.external.clientCertificate -}}
{{- $_ := set $store "tls-cert-path" "/etc/hstream/store-tls/tls.crt" -}}
{{- $_ := set $store "tls-key-path" "/etc/hstream/store-tls/tls.key" -}}
{{- end -}}
{{- $_ := set $config "store" $store -}}
{{- end -}}
{{- mergeOverwrite $config (deepCopy .Values.config) | toPrettyJson -}}
{{- end }}
