{{- if eq .Values.store.type "nats" }}
# Gives every peer its name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "hstream.nats" . }}
  labels: {{- include "hstream.labels" (list . "nats") | nindent 4 }}
spec:
  clusterIP: None
  # Peers find each other by name before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "hstream.selector" (list . "nats") | nindent 4 }}
  # NATS speaks first, so a service mesh must not wait for the client's bytes to detect the protocol.
  ports:
    - name: clients
      port: 4222
      targetPort: clients
      appProtocol: tcp
    - name: peers
      port: 6222
      targetPort: peers
      appProtocol: tcp
{{- end }}
