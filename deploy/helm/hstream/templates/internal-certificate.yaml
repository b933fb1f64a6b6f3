{{- if (.Values.internalTls).certManager }}
{{- $name := include "hstream.name" . }}
{{- $labels := include "hstream.labels" (list . "node") }}
# Every certificate of the CA admits a node, so the release gets a CA of its own, which signs itself.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  labels: {{- $labels | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-internal-ca
  labels: {{- $labels | nindent 4 }}
spec:
  secretName: {{ $name }}-internal-ca
  issuerRef: { name: {{ $name }}-self-signed, kind: Issuer }
  isCA: true
  commonName: {{ $name }}-internal-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    size: 256
    # Pods get a renewed CA at different times. With the same key, the old and the new one accept the same certificates.
    rotationPolicy: Never
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-internal-ca
  labels: {{- $labels | nindent 4 }}
spec:
  ca:
    secretName: {{ $name }}-internal-ca
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "hstream.internal-tls" . }}
  labels: {{- $labels | nindent 4 }}
spec:
  secretName: {{ include "hstream.internal-tls" . }}
  issuerRef: { name: {{ $name }}-internal-ca, kind: Issuer }
  commonName: {{ $name }}
  # Only the names of the peers are checked.
  dnsNames: ["*.{{ include "hstream.nats" . }}.{{ .Release.Namespace }}.svc"]
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
    rotationPolicy: Always
{{- end }}
