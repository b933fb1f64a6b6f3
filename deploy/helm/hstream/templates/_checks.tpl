{{/* Rejects invalid combinations of values that are valid on their own. */}}
{{- define "hstream.checks" -}}
{{- $store := .Values.store -}}
{{- if and (eq $store.type "volume") (gt (int .Values.replicaCount) 1) -}}
{{- fail (printf "replicaCount: %d nodes cannot share the volume of one. Set replicaCount: 1, or store.type: nats for a cluster" (int .Values.replicaCount)) -}}
{{- end -}}
{{- if and (eq $store.type "volume") .Values.connectors.volume -}}
{{- fail "connectors.volume: the node has its volume, and working files go there, too. Make store.volume.size larger instead" -}}
{{- end -}}
{{- if and (eq $store.type "external") (not $store.external.url) (not $store.external.urlSecret) -}}
{{- fail "store.external.url: store.type is external, so say where NATS is: nats://host:4222, or store.external.urlSecret if it asks for a password" -}}
{{- end -}}
{{- /* The message omits the URL, which may contain a password. */ -}}
{{- if contains "@" $store.external.url -}}
{{- fail "store.external.url: it has a user or a password, and values are kept where many can read them. Put the whole address into a Secret as `url`, and name that in store.external.urlSecret" -}}
{{- end -}}
{{- if and $store.external.url (not (regexMatch "^(nats|tls)://[^/ ]+$" $store.external.url)) -}}
{{- fail "store.external.url: it is not like nats://host:4222,host:4222 or tls://host; what follows the hosts is store.name" -}}
{{- end -}}
{{- if and $store.external.url $store.external.urlSecret -}}
{{- fail "store.external: give url or urlSecret; both name the same thing" -}}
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
{{- include "hstream.upgrade-checks" . -}}
{{- if eq $store.type "nats" -}}
{{- include "hstream.nats-password-check" . -}}
{{- end -}}
{{- if and .Values.tls.clientCertificates (not (include "hstream.tls" .)) -}}
{{- fail "tls.clientCertificates: clients show certificates over TLS only. Name a Secret with tls.crt, tls.key and ca.crt in tls.secret" -}}
{{- end -}}
{{- range $key, $instead := dict
    "id" "the number of the pod" "bind-address" "bindAddress" "port" "6570" "internal-port" "6571" "http-port" "6572" "http-address" "bindAddress"
    "http-hosts" "httpHosts"
    "advertised-address" "the name of the pod" "gossip-address" "the address of the pod" "seed-nodes" "made from replicaCount"
    "gossip-key" "existingSecret" "gossip-key-path" "existingSecret" "tokens" "tokens.secret" "token-path" "tokens.secret"
    "enable-tls" "tls.secret" "tls-key-path" "tls.secret" "tls-cert-path" "tls.secret" "tls-ca-path" "tls.clientCertificates"
    "advertised-listeners" "outside.domain" -}}
{{- if hasKey ($.Values.config.hserver | default dict) $key -}}
{{- fail (printf "config.hserver.%s: the chart sets it; it is %s" $key $instead) -}}
{{- end -}}
{{- end -}}
{{- if hasKey (.Values.config.store | default dict) "url" -}}
{{- fail "config.store.url: the chart sets it; see store.type and store.external" -}}
{{- end -}}
{{- end }}
