# For clients: any node that serves. From there on they go to nodes by name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "hstream.name" . }}
  labels: {{- include "hstream.labels" (list . "node") | nindent 4 }}
spec:
  selector: {{- include "hstream.selector" (list . "node") | nindent 4 }}
  ports:
    - name: clients
      port: 6570
      targetPort: clients
    - name: http
      port: 6572
      targetPort: http
    {{- if (.Values.postgres).enabled }}
    - name: postgres
      port: 6573
      targetPort: postgres
    {{- end }}
---
# Gives every node its name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "hstream.nodes" . }}
  labels: {{- include "hstream.labels" (list . "node") | nindent 4 }}
spec:
  clusterIP: None
  # Nodes find each other by name before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "hstream.selector" (list . "node") | nindent 4 }}
  ports:
    - name: clients
      port: 6570
      targetPort: clients
    # By this name Prometheus finds every node once.
    - name: metrics
      port: 6572
      targetPort: http
    {{- if ne .Values.store.type "volume" }}
    # A service mesh learns the port and its protocol from here.
    - name: nodes
      port: 6571
      targetPort: nodes
      appProtocol: tcp
    {{- end }}
{{- if .Values.outside.domain }}
{{- $byPort := eq .Values.outside.type "NodePort" }}
{{- range until (int .Values.replicaCount) }}
{{- $pod := printf "%s-%d" (include "hstream.name" $) . }}
{{- $port := $byPort | ternary (add $.Values.outside.nodePort .) $.Values.outside.port | int }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-outside
  labels: {{- include "hstream.labels" (list $ "node") | nindent 4 }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ if not $byPort }}{{ $pod }}.{{ end }}{{ $.Values.outside.domain }}
    {{- with $.Values.outside.annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  type: {{ $byPort | ternary "NodePort" "LoadBalancer" }}
  selector:
    {{- include "hstream.selector" (list $ "node") | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: outside
      port: {{ $port }}
      {{- if $byPort }}
      # A node listens at the port that it tells clients.
      targetPort: {{ $port }}
      nodePort: {{ $port }}
      {{- else }}
      targetPort: outside
      {{- end }}
{{- end }}
{{- end }}
