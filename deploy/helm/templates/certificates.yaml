{{- $name := include "conclave.name" . -}}
{{- $settings := .Values.tls.certManager -}}
{{- $duration := include "conclave.certificateDuration" . -}}
{{- $addresses := list -}}
{{- if $settings.enabled -}}
{{- if not $settings.issuerRef -}}
# It signs the cluster's own CA.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
spec:
  secretName: {{ $name }}-ca
  isCA: true
  commonName: {{ $name }}-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    # Certificates that were issued before a renewal of the CA must stay valid.
    rotationPolicy: Never
  issuerRef:
    name: {{ $name }}-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}
spec:
  ca:
    secretName: {{ $name }}-ca
---
{{ end -}}
# All servers share this certificate, for clients and for each other.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-server
spec:
  secretName: {{ include "conclave.serverSecret" . }}
  commonName: {{ $name }}-server
  duration: {{ $duration }}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    # A server accepts a peer whose certificate has the member's name.
    {{- range until (int .Values.servers) }}
    - {{ $name }}-{{ . }}
    {{- end }}
    # Clients dial these names. The last five contain the namespace.
    - {{ $name }}
    {{- range until (int .Values.servers) }}
    - {{ $name }}-{{ . }}.{{ $name }}-peer
    {{- end }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - "*.{{ $name }}-peer.{{ .Release.Namespace }}.svc"
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}.{{ .Release.Namespace }}.svc.cluster.local
    - "*.{{ $name }}-peer.{{ .Release.Namespace }}.svc.cluster.local"
    {{- range $settings.extraNames }}
    {{- if regexMatch "^[0-9.]+$|:" . }}
    {{- $addresses = append $addresses . }}
    {{- else }}
    - {{ quote . }}
    {{- end }}
    {{- end }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  privateKey:
    algorithm: ECDSA
  issuerRef: {{- include "conclave.issuerRef" . | nindent 4 }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-client
spec:
  secretName: {{ include "conclave.clientSecret" . }}
  commonName: operator
  duration: {{ $duration }}
  usages: [digital signature, client auth]
  privateKey:
    algorithm: ECDSA
  issuerRef: {{- include "conclave.issuerRef" . | nindent 4 }}
{{- end }}
