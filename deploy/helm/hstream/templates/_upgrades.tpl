{{/* Rejects values that would make the running release lose its store or its quorum. `lookup` returns nothing when the chart is rendered
without an API server. */}}
{{- define "hstream.upgrade-checks" -}}
{{- $name := include "hstream.name" . -}}
{{- $nodes := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | default dict -}}
{{- $nats := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "hstream.nats" .) | default dict -}}
{{- $url := "" -}}
{{- range dig "spec" "template" "spec" "containers" list $nodes -}}
{{- range .env -}}
{{- if eq .name "HSTREAM_STORE" }}{{ $url = .value | default "" }}{{ end -}}
{{- end -}}
{{- end -}}
{{- /* The NATS StatefulSet is deleted by hand while its volumes are enlarged, so also check the nodes' store URL. */ -}}
{{- $hosts := ternary (len (splitList "," $url)) 0 (contains "$(NATS_PASSWORD)@" $url) -}}
{{- $type := "" -}}
{{- if or $nats $hosts }}{{ $type = "nats" }}
{{- else if $url }}{{ $type = "external" }}
{{- else if dig "spec" "volumeClaimTemplates" list $nodes }}{{ $type = "volume" }}
{{- end -}}
{{- if and $type (ne $type .Values.store.type) -}}
{{- fail (printf "store.type: it is %s now, and with %s the nodes would lose their store. Keep store.type: %s, and install a second release for another store"
    $type .Values.store.type $type) -}}
{{- end -}}
{{- $store := regexFind "[^/]*$" $url -}}
{{- if and $store (ne $store .Values.store.name) (dig "spec" "replicas" 0 $nodes) -}}
{{- fail (printf "store.name: it is %s now, and old and new nodes would serve different data. Keep it, or stop the nodes first: kubectl --namespace %s scale statefulset/%s --replicas=0"
    $store .Release.Namespace $name) -}}
{{- end -}}
{{- if eq .Values.store.type "nats" -}}
{{- include "hstream.nats-peers-check" (list . $nats $hosts) -}}
{{- include "hstream.claim-check" (list "nats.volume" .Values.nats.volume $nats) -}}
{{- else if eq .Values.store.type "volume" -}}
{{- include "hstream.claim-check" (list "store.volume" .Values.store.volume $nodes) -}}
{{- end -}}
{{- if and $type (ne $type "volume") -}}
{{- include "hstream.secret-check" (list . $nats) -}}
{{- end -}}
{{- if and $nodes (ne .Values.store.type "volume") -}}
{{- include "hstream.internal-tls-check" (list . $nodes $nats) -}}
{{- end -}}
{{- end }}

{{/* (list $ STATEFULSET HOSTS): the peers may grow from three to five, and their volumes may not shrink. */}}
{{- define "hstream.nats-peers-check" -}}
{{- $ := index . 0 -}}
{{- $nats := index . 1 -}}
{{- $before := max (index . 2) (dig "spec" "replicas" 0 $nats) | int -}}
{{- $hint := "" -}}
{{- if not $nats -}}
{{- /* `helm uninstall` keeps the claims, and a new release with the same name reuses them. */ -}}
{{- $size := include "hstream.bytes" $.Values.nats.volume.size | int64 -}}
{{- range until 5 -}}
{{- $claim := printf "data-%s-%d" (include "hstream.nats" $) . -}}
{{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim -}}
{{- $has := .spec.resources.requests.storage -}}
{{- if and (regexMatch "^[0-9]+[MGT]i$" $has) (lt $size (include "hstream.bytes" $has | int64)) -}}
{{- fail (printf "nats.volume.size: the claim %s has %s, and with %s its data could exceed the storage limit of NATS. Set nats.volume.size: %s"
    $claim $has $.Values.nats.volume.size $has) -}}
{{- end -}}
{{- $before = max $before (add1 (regexFind "[0-9]+$" $claim)) | int -}}
{{- $hint = printf ". To start without the old data, delete the claims data-%s-*" (include "hstream.nats" $) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $after := int $.Values.nats.replicaCount -}}
{{- if lt $after $before -}}
{{- fail (printf "nats.replicaCount: the data are on %d peers, and with %d streams would lose their replicas or their quorum. Keep the peers, or restore a backup into a second release%s"
    $before $after $hint) -}}
{{- else if and (eq $before 1) (gt $after 1) -}}
{{- fail (printf "nats.replicaCount: the data are on a single server, and NATS deletes its streams when it joins a cluster. Keep nats.replicaCount: 1, or restore a backup into a second release%s"
    $hint) -}}
{{- end -}}
{{- end }}

{{/* (list PATH VALUES STATEFULSET). Kubernetes refuses this change, too, but only after Helm has changed the limits in the ConfigMap of NATS. */}}
{{- define "hstream.claim-check" -}}
{{- $path := index . 0 -}}
{{- $new := index . 1 -}}
{{- range dig "spec" "volumeClaimTemplates" list (index . 2) -}}
{{- $size := .spec.resources.requests.storage -}}
{{- if ne (include "hstream.bytes" $size) (include "hstream.bytes" $new.size) -}}
{{- fail (printf "%s.size: it is %s now, and a StatefulSet cannot change it. Keep it, or enlarge the volumes as docs/reference/server/kubernetes.md describes" $path $size) -}}
{{- end -}}
{{- $class := .spec.storageClassName | default "" -}}
{{- if ne $class ($new.storageClassName | default "") -}}
{{- fail (printf "%s.storageClassName: it is %q now, and a StatefulSet cannot change it. Keep it, or install a second release" $path $class) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* (list $ STATEFULSET): pods that restart must find the Secret, and in it the NATS password that the running peers know. */}}
{{- define "hstream.secret-check" -}}
{{- $ := index . 0 -}}
{{- $name := include "hstream.secret" $ -}}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace $name | default dict -}}
{{- $isOwn := and (eq $name (include "hstream.name" $)) (eq (dig "metadata" "labels" "app.kubernetes.io/component" "" $secret) "node")
    (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $secret) $.Release.Name) -}}
{{- if and $.Values.existingSecret $isOwn (ne (dig "metadata" "annotations" "helm.sh/resource-policy" "" $secret) "keep") -}}
{{- fail (printf "existingSecret: the chart has made the Secret %s, and Helm would delete it. Keep it first: kubectl --namespace %s annotate secret/%s helm.sh/resource-policy=keep"
    $name $.Release.Namespace $name) -}}
{{- end -}}
{{- range dig "spec" "template" "spec" "containers" list (index . 1) -}}
{{- range .env -}}
{{- $used := dig "valueFrom" "secretKeyRef" dict . -}}
{{- if and (eq .name "NATS_PASSWORD") (ne $used.name $name) -}}
{{- $password := lookup "v1" "Secret" $.Release.Namespace $used.name | default dict | dig "data" $used.key "" -}}
{{- if and $password (ne $password (dig "data" $used.key "" $secret)) -}}
{{- fail (printf "existingSecret: NATS uses %s of the Secret %s, and the Secret %s does not have the same password, so the peers would refuse each other. Copy the keys first"
    $used.key $used.name $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* (list $ NODES PEERS), both StatefulSets. Old and new pods run together during an upgrade, and must accept each other's connections. */}}
{{- define "hstream.internal-tls-check" -}}
{{- $ := index . 0 -}}
{{- $nodes := index . 1 -}}
{{- $nats := index . 2 -}}
{{- $name := include "hstream.name" $ -}}
{{- $hasPeers := eq $.Values.store.type "nats" -}}
{{- /* Without their StatefulSet, the peers still run while their volumes are enlarged. */ -}}
{{- $isRunning := or $nodes.spec.replicas (and $hasPeers (dig "spec" "replicas" 1 $nats)) -}}
{{- $stop := "stop all pods first, as in \"Encrypt a running release\" in docs/guides/operations/kubernetes.md" -}}
{{- $before := dig "metadata" "annotations" "internal-tls-secret" "" $nodes -}}
{{- $after := include "hstream.internal-tls" $ -}}
{{- if and $isRunning (ne $before $after) -}}
{{- if and $before $after -}}
{{- $oldCa := lookup "v1" "Secret" $.Release.Namespace $before | default dict | dig "data" "ca.crt" "" -}}
{{- $newCa := lookup "v1" "Secret" $.Release.Namespace $after | default dict | dig "data" "ca.crt" "" -}}
{{- if ne $oldCa $newCa -}}
{{- fail (printf "internalTls: the pods use the Secret %s, and %s does not have the same ca.crt, so old and new pods could refuse each other. Give both the same ca.crt, or %s"
    $before $after $stop) -}}
{{- end -}}
{{- else if $hasPeers -}}
{{- fail (printf "internalTls: a NATS peer with TLS cannot reach one without, so the pods cannot change one at a time. Keep the value, or %s" $stop) -}}
{{- else -}}
{{- $config := lookup "v1" "ConfigMap" $.Release.Namespace $name | default dict | dig "data" "config.yaml" "{}" | fromJson -}}
{{- if has "require" (list (dig "hserver" "internal-tls" "" $config) (include "hstream.internal-tls-mode" $)) -}}
{{- fail (printf "internalTls: a node that requires TLS cannot reach one without. Upgrade with TLS and internalTls.mode: prefer in between, or %s" $stop) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}
