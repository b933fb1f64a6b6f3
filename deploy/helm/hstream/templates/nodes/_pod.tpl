{{/* The pod of a node. */}}
{{- define "hstream.node-pod" -}}
{{- $volume := eq .Values.store.type "volume" -}}
{{- $checksum := dict "checksum/config" (include "hstream.config" . | sha256sum) -}}
metadata: {{- include "hstream.pod-metadata" (list . "node" $checksum) | nindent 2 }}
spec:
  {{- include "hstream.pod" (list . "node") | nindent 2 }}
  # The pod then has a first process that reaps what programs of connectors leave behind.
  shareProcessNamespace: true
  # It includes the preStop pause. After SIGTERM a node hands over what it serves and finishes calls, in 15 seconds at most.
  terminationGracePeriodSeconds: 60
  {{- with .Values.connectors.images }}
  initContainers:
    {{- range . }}
    - name: program-{{ .name }}
      image: {{ .image }}
      # It runs again after a restart of the machine, over the files of before.
      command: [cp, -Rf, {{ .path }}/., /program]
      # A resource quota needs them. They add nothing to the pod's total, because the node starts later.
      resources: {{- toYaml $.Values.resources | nindent 8 }}
      {{- include "hstream.container" $ | nindent 6 }}
      volumeMounts:
        - name: program-{{ .name }}
          mountPath: /program
    {{- end }}
  {{- end }}
  containers:
    - name: hstream
      image: {{ include "hstream.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      {{- $outside := .Values.outside }}
      {{- if and $outside.domain (eq $outside.type "NodePort") }}
      # Kubernetes cannot count, and each node has a port of its own.
      command:
        - sh
        - -c
        - exec hstream-server --advertised-listeners="outside:hstream://{{ $outside.domain }}:$(({{ int $outside.nodePort }} + HSTREAM_SERVER_ID))"
      {{- else }}
      command: [hstream-server]
      {{- if $outside.domain }}
      args: ["--advertised-listeners=outside:hstream://$(POD_NAME).{{ $outside.domain }}:{{ int $outside.port }}"]
      {{- end }}
      {{- end }}
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef: { fieldPath: metadata.name }
        - name: HSTREAM_SERVER_ID
          valueFrom:
            fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
        - name: HSTREAM_ADVERTISED_ADDRESS
          value: $(POD_NAME).{{ include "hstream.nodes" . }}.{{ .Release.Namespace }}.svc
        {{- $identifiesClients := or .Values.tokens.secret .Values.tls.clientCertificates }}
        {{- $hasPlaintextPostgres := and (.Values.postgres).enabled (.Values.postgres).allowPlaintext }}
        {{- if or (not $identifiesClients) (not (include "hstream.tls" .)) $hasPlaintextPostgres }}
        {{- /* A variable, because a pod of release 1.0 would refuse the key in the configuration file. */}}
        - name: HSTREAM_INSECURE
          value: "true"
        {{- end }}
        {{- if not $volume }}
        - name: POD_IP
          valueFrom:
            fieldRef: { fieldPath: status.podIP }
        - name: HSTREAM_GOSSIP_ADDRESS
          value: $(POD_IP)
        - name: HSTREAM_SEED_NODES
          value: {{ include "hstream.seeds" . }}
        - name: HSTREAM_GOSSIP_KEY_PATH
          value: /etc/hstream/secret/gossip-key
        {{- include "hstream.store" . | nindent 8 }}
        {{- end }}
      ports:
        - name: clients
          containerPort: 6570
        - name: http
          containerPort: 6572
        {{- if (.Values.postgres).enabled }}
        - name: postgres
          containerPort: 6573
        {{- end }}
        {{- if not $volume }}
        - name: nodes
          containerPort: 6571
        - name: gossip
          containerPort: 6571
          protocol: UDP
        {{- end }}
        {{- if and $outside.domain (ne $outside.type "NodePort") }}
        - name: outside
          containerPort: {{ int .Values.outside.port }}
        {{- end }}
      {{- if not $volume }}
      # Kubernetes removes the pod from the Service while it stops the pod. The node serves on until that has taken effect,
      # because PostgreSQL and HTTP clients do not retry a refused connection. The action `sleep` would need Kubernetes 1.30.
      lifecycle:
        preStop:
          exec: { command: [sleep, "5"] }
      {{- end }}
      # Probes need neither a token nor TLS.
      startupProbe:
        httpGet: { path: /livez, port: http }
        periodSeconds: 2
        timeoutSeconds: 3
        failureThreshold: 60
      readinessProbe:
        httpGet: { path: /readyz, port: http }
        periodSeconds: 5
        timeoutSeconds: 3
      # Checks only that the process responds: a node that loses its store recovers by itself, and a restart would not help.
      livenessProbe:
        httpGet: { path: /livez, port: http }
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      resources: {{- toYaml .Values.resources | nindent 8 }}
      {{- include "hstream.container" . | nindent 6 }}
      volumeMounts:
        - name: config
          mountPath: /etc/hstream/config.yaml
          subPath: config.yaml
        - name: data
          mountPath: /var/lib/hstream
        # Programs of connectors may want it.
        - name: tmp
          mountPath: /tmp
        {{- if not $volume }}
        - name: secret
          mountPath: /etc/hstream/secret
        {{- end }}
        {{- if .Values.tokens.secret }}
        - name: tokens
          mountPath: /etc/hstream/tokens
        {{- end }}
        {{- if include "hstream.tls" . }}
        - name: tls
          mountPath: /etc/hstream/tls
        {{- end }}
        {{- if include "hstream.internal-tls" . }}
        - name: internal-tls
          mountPath: /etc/hstream/internal-tls
        {{- end }}
        {{- include "hstream.store-mounts" . | nindent 8 }}
        {{- range .Values.connectors.images }}
        - name: program-{{ .name }}
          mountPath: {{ .path }}
          readOnly: true
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: config
      configMap:
        name: {{ include "hstream.name" . }}
    - name: tmp
      emptyDir: {}
    {{- if not $volume }}
    - name: data
      {{- toYaml (.Values.connectors.volume | default (dict "emptyDir" dict)) | nindent 6 }}
    - name: secret
      secret:
        secretName: {{ include "hstream.secret" . }}
        defaultMode: 0440
        items: [{ key: gossip-key, path: gossip-key }]
    {{- end }}
    {{- with .Values.tokens }}
    {{- if .secret }}
    - name: tokens
      secret:
        secretName: {{ .secret }}
        defaultMode: 0440
        items:
          {{- range .keys }}
          - { key: {{ . }}, path: {{ . }} }
          {{- end }}
    {{- end }}
    {{- end }}
    {{- with include "hstream.tls" . }}
    - name: tls
      secret:
        secretName: {{ . }}
        defaultMode: 0440
    {{- end }}
    {{- with include "hstream.internal-tls" . }}
    {{- include "hstream.internal-tls-volume" (list . "ca.crt" "tls.crt" "tls.key") | nindent 4 }}
    {{- end }}
    {{- include "hstream.store-volumes" . | nindent 4 }}
    {{- range .Values.connectors.images }}
    - name: program-{{ .name }}
      emptyDir: {}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
