{{/* The pod of `helm test`. */}}
{{- define "hstream.test-pod" -}}
{{- $name := include "hstream.name" . -}}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
metadata:
  name: {{ $name }}-all-nodes-run
  labels: {{- include "hstream.labels" (list . "test") | nindent 4 }}
  {{- include "hstream.pod-annotations" (list . $hook) | nindent 2 }}
spec:
  {{- include "hstream.pod" (list . "test") | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: hstream
      image: {{ include "hstream.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command:
        - hstream
        - --service-url=hstream{{ if include "hstream.tls" . }}s{{ end }}://{{ $name }}.{{ .Release.Namespace }}.svc:6570
        {{- if include "hstream.tls" . }}
        - --tls-ca=/tls/ca.crt
        {{- end }}
        {{- if .Values.tls.clientCertificates }}
        - --tls-cert=/tls/tls.crt
        - --tls-key=/tls/tls.key
        {{- end }}
        - node
        - check-running
        - --minimum-running={{ int .Values.replicaCount }}
      {{- if .Values.tokens.secret }}
      env:
        - name: HSTREAM_TOKEN
          valueFrom:
            secretKeyRef:
              name: {{ .Values.tokens.secret }}
              key: {{ first .Values.tokens.keys }}
      {{- end }}
      resources:
        requests: { cpu: 10m, memory: 32Mi }
        limits: { cpu: 500m, memory: 128Mi }
      {{- include "hstream.container" . | nindent 6 }}
      {{- if include "hstream.tls" . }}
      volumeMounts:
        - name: tls
          mountPath: /tls
      {{- end }}
  {{- if include "hstream.tls" . }}
  volumes:
    - name: tls
      secret:
        secretName: {{ include "hstream.tls" . }}
        defaultMode: 0440
  {{- end }}
{{- end }}
