{{- include "hstream.checks" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "hstream.name" . }}
  labels: {{- include "hstream.labels" (list . "node") | nindent 4 }}
  {{- with include "hstream.internal-tls" . }}
  # For the check of upgrades. The pod's volume does not show the Secret, because an overlay can replace its source.
  annotations:
    internal-tls-secret: {{ quote . }}
  {{- end }}
spec:
  serviceName: {{ include "hstream.nodes" . }}
  replicas: {{ int .Values.replicaCount }}
  # A cluster is founded when all of its first nodes are there.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "hstream.selector" (list . "node") | nindent 6 }}
  template: {{- include "hstream.overlaid" (list . "nodes" "hstream.node-pod") | nindent 4 }}
  {{- if eq .Values.store.type "volume" }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: {{- include "hstream.claim" .Values.store.volume | nindent 8 }}
  {{- end }}
