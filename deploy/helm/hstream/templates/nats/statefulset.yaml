{{- if eq .Values.store.type "nats" }}
{{- $name := include "hstream.nats" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "hstream.labels" (list . "nats") | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ int .Values.nats.replicaCount }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "hstream.selector" (list . "nats") | nindent 6 }}
  template: {{- include "hstream.overlaid" (list . "nats" "hstream.nats-pod") | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: {{- include "hstream.claim" .Values.nats.volume | nindent 8 }}
{{- end }}
