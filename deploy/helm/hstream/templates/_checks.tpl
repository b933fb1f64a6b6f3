{{/* Rejects invalid combinations of values that are valid on their own. */}}
{{- define "hstream.checks" -}}
{{- $store := .Values.store -}}
{{- range $path, $year := dict "edition" .Values.edition "postgres.edition" (.Values.postgres).edition
    "config.hserver.edition" (.Values.config.hserver).edition "config.hserver.postgres-edition" (get (.Values.config.hserver | default dict) "postgres-edition") -}}
{{- if and $year (ne (toString $year) "2028") -}}
{{- fail (printf "%s: %v is not supported, because the defaults of 2028 are the only ones. Read the upgrade steps in CHANGELOG.md, and remove the value" $path $year) -}}
{{- end -}}
{{- end -}}
{{- if and (eq $store.type "volume") (gt (int .Values.replicaCount) 1) -}}
{{- fail (printf "replicaCount: %d nodes cannot share one volume. Set replicaCount: 1, or store.type: nats for a cluster" (int .Values.replicaCount)) -}}
{{- end -}}
{{- if and (eq $store.type "volume") .Values.connectors.volume -}}
{{- fail "connectors.volume: connectors keep their working files on the store's volume. Increase store.volume.size instead" -}}
{{- end -}}
{{- if and (eq $store.type "external") (not $store.external.url) (not $store.external.urlSecret) -}}
{{- fail "store.external.url: required with store.type: external. Set it to nats://host:4222, or use store.external.urlSecret if NATS needs a password" -}}
{{- end -}}
{{- /* The message omits the URL, which may contain a password. */ -}}
{{- if contains "@" $store.external.url -}}
{{- fail "store.external.url: it contains credentials, and chart values are not secret. Put the whole URL into a Secret under the key `url`, and name the Secret in store.external.urlSecret" -}}
{{- end -}}
{{- if and $store.external.url (not (regexMatch "^(nats|tls)://[^/ ]+$" $store.external.url)) -}}
{{- fail "store.external.url: expected nats://host:4222,host:4222 or tls://host, without a path. Set the store's name in store.name" -}}
{{- end -}}
{{- if and $store.external.url $store.external.urlSecret -}}
{{- fail "store.external: set either url or urlSecret, not both" -}}
{{- end -}}
{{- if and (ne $store.type "external") (or $store.external.url $store.external.urlSecret $store.external.credentialsSecret) -}}
{{- fail (printf "store.external: it has no effect while store.type is %s. Set store.type: external" $store.type) -}}
{{- end -}}
{{- if and $store.external.clientCertificate (not $store.external.tlsSecret) -}}
{{- fail "store.external.clientCertificate: name the Secret with tls.crt and tls.key in store.external.tlsSecret" -}}
{{- end -}}
{{- if and (eq $store.type "volume") (.Values.backup).schedule -}}
{{- fail "backup.schedule: it backs up a store on NATS, and store.type is volume. Take snapshots of the node's volume instead" -}}
{{- end -}}
{{- if and (.Values.internalTls).secret (.Values.internalTls).certManager -}}
{{- fail "internalTls: set either secret or certManager, not both" -}}
{{- end -}}
{{- if and (include "hstream.internal-tls" .) (eq (include "hstream.internal-tls" .) (include "hstream.tls" .)) -}}
{{- fail "internalTls: it uses the Secret of tls.secret. Every certificate of its CA admits a node, so give it a Secret and a CA of its own" -}}
{{- end -}}
{{- include "hstream.upgrade-checks" . -}}
{{- if eq $store.type "nats" -}}
{{- include "hstream.nats-password-check" . -}}
{{- end -}}
{{- if and .Values.tls.clientCertificates (not (include "hstream.tls" .)) -}}
{{- fail "tls.clientCertificates: client certificates need TLS. Name a Secret with tls.crt, tls.key and ca.crt in tls.secret" -}}
{{- end -}}
{{- if and (.Values.postgres).enabled (not (.Values.postgres).allowPlaintext) (not (include "hstream.tls" .)) -}}
{{- fail "postgres.enabled: the port needs TLS. Name a Secret in tls.secret, or on a trusted network set postgres.allowPlaintext: true" -}}
{{- end -}}
{{- range $key, $instead := dict
    "id" "the number of the pod" "bind-address" "bindAddress" "port" "6570" "internal-port" "6571" "http-port" "6572" "http-address" "bindAddress"
    "http-hosts" "httpHosts" "postgres-port" "postgres.enabled" "postgres-address" "bindAddress" "postgres-allow-plaintext" "postgres.allowPlaintext"
    "advertised-address" "the name of the pod" "gossip-address" "the address of the pod" "seed-nodes" "replicaCount"
    "gossip-key" "existingSecret" "gossip-key-path" "existingSecret" "tokens" "tokens.secret" "token-path" "tokens.secret"
    "enable-tls" "tls.secret" "tls-key-path" "tls.secret" "tls-cert-path" "tls.secret" "tls-ca-path" "tls.clientCertificates"
    "internal-tls" "internalTls.mode" "internal-tls-cert-path" "internalTls" "internal-tls-key-path" "internalTls" "internal-tls-ca-path" "internalTls"
    "advertised-listeners" "outside.domain" -}}
{{- if hasKey ($.Values.config.hserver | default dict) $key -}}
{{- fail (printf "config.hserver.%s: the chart sets it; the source is %s" $key $instead) -}}
{{- end -}}
{{- end -}}
{{- if hasKey (.Values.config.store | default dict) "url" -}}
{{- fail "config.store.url: the chart sets it; see store.type and store.external" -}}
{{- end -}}
{{- end }}
