{{/* The pod of a NATS peer. */}}
{{- define "hstream.nats-pod" -}}
{{- $name := include "hstream.nats" . -}}
{{- $checksum := dict "checksum/config" (include "hstream.nats-config" . | sha256sum) -}}
metadata: {{- include "hstream.pod-metadata" (list . "nats" $checksum) | nindent 2 }}
spec:
  {{- include "hstream.pod" (list . "nats") | nindent 2 }}
  terminationGracePeriodSeconds: 60
  containers:
    - name: nats
      image: {{ .Values.nats.image.repository }}:{{ .Values.nats.image.tag }}
      imagePullPolicy: {{ .Values.nats.image.pullPolicy }}
      {{- if include "hstream.nats-tls" . }}
      command: [sh, /etc/nats/reloading.sh, /etc/nats-tls, nats-server, --config, /etc/nats/nats.conf]
      {{- else }}
      command: [nats-server, --config, /etc/nats/nats.conf]
      {{- end }}
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef: { fieldPath: metadata.name }
        {{- range $number, $key := include "hstream.nats-keys" . | fromJsonArray }}
        - name: {{ include "hstream.nats-variable" $number }}
          valueFrom:
            secretKeyRef:
              name: {{ include "hstream.secret" $ }}
              key: {{ $key }}
        {{- end }}
        {{- if gt (int .Values.nats.replicaCount) 1 }}
        {{- /* A peer accepts one route password but tries all of them, because some peers still expect the old one during a rotation. */}}
        {{- $routes := list }}
        {{- range $password, $_ := include "hstream.nats-keys" . | fromJsonArray }}
        {{- range until (int $.Values.nats.replicaCount) }}
        {{- $address := printf "%s-%d.%s.%s.svc:6222" $name . $name $.Release.Namespace }}
        {{- $routes = append $routes (printf "nats://hstream:$(%s)@%s" (include "hstream.nats-variable" $password) $address) }}
        {{- end }}
        {{- end }}
        - name: NATS_ROUTES
          value: "[{{ join ", " $routes }}]"
        {{- end }}
        {{- with include "hstream.nats-memory" . }}
        - name: GOMEMLIMIT
          value: {{ . | quote }}
        {{- end }}
      ports:
        - name: clients
          containerPort: 4222
        - name: peers
          containerPort: 6222
        - name: state
          containerPort: 8222
      # Until everything that this peer has a copy of is up to date: the next one is stopped only then.
      startupProbe:
        httpGet: { path: /healthz, port: state }
        {{- if gt (int .Values.nats.replicaCount) 1 }}
        # Cluster DNS keeps the address of a replaced pod for 30 s. After a faster rollout, the nodes would know no peer's address.
        initialDelaySeconds: 30
        {{- end }}
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 720
      readinessProbe:
        httpGet: { path: "/healthz?js-server-only=true", port: state }
        periodSeconds: 10
        timeoutSeconds: 5
      livenessProbe:
        httpGet: { path: "/healthz?js-enabled-only=true", port: state }
        periodSeconds: 30
        timeoutSeconds: 5
      resources: {{- toYaml .Values.nats.resources | nindent 8 }}
      {{- include "hstream.container" . | nindent 6 }}
      volumeMounts:
        - name: config
          mountPath: /etc/nats
        - name: data
          mountPath: /data
        {{- if include "hstream.nats-tls" . }}
        - name: internal-tls
          mountPath: /etc/nats-tls
        {{- end }}
    {{- with .Values.nats.exporter }}
    {{- if .enabled }}
    # Turns what port 8222 shows into metrics, under the names that the chart of NATS gives them.
    - name: exporter
      image: {{ .image.repository }}:{{ .image.tag }}
      imagePullPolicy: {{ .image.pullPolicy }}
      args:
        - -addr={{ $.Values.bindAddress }}
        - -port=7777
        - -prefix=nats
        - -use_internal_server_name
        - -varz
        - -healthz
        - -jsz=streams
        - http://{{ contains ":" $.Values.bindAddress | ternary "[::1]" "127.0.0.1" }}:8222
      ports:
        - name: metrics
          containerPort: 7777
      resources: {{- toYaml .resources | nindent 8 }}
      {{- include "hstream.container" $ | nindent 6 }}
    {{- end }}
    {{- end }}
  volumes:
    - name: config
      configMap:
        name: {{ $name }}
    {{- with include "hstream.nats-tls" . }}
    {{- include "hstream.internal-tls-volume" (list . "ca.crt" "tls.crt" "tls.key") | nindent 4 }}
    {{- end }}
{{- end }}
