{{- define "epaxos.labels" -}}
app.kubernetes.io/name: epaxos
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "epaxos.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- end }}

{{- define "epaxos.container" -}}
image: {{ quote .Values.image }}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- define "epaxos.backup" -}}
{{- $_ := required "restore.claim is missing" .Values.restore.claim -}}
/restore/{{ required "restore.file is missing" .Values.restore.file }}
{{- end }}

{{/* The data is in a subdirectory, because the root of a volume may contain other files. */}}
{{- define "epaxos.env" -}}
EPAXOS_DATA: /data/epaxos
EPAXOS_SECRET_FILE: /secret/secret
EPAXOS_DRAIN_TIMEOUT_MS: {{ mul .Values.drainSeconds 1000 | quote }}
{{- if .Values.redisPort }}
EPAXOS_REDIS: 0.0.0.0:{{ .Values.redisPort }}
{{- end }}
{{- if .Values.prometheus }}
EPAXOS_OPEN_PATHS: livez,readyz,metrics
{{- end }}
{{- if or .Values.restore.claim .Values.restore.file }}
EPAXOS_RESTORE: {{ include "epaxos.backup" . | quote }}
{{- end }}
{{- if .Values.tlsSecretName }}
EPAXOS_TLS_CA: /tls/ca.crt
EPAXOS_TLS_CERT: /tls/tls.crt
EPAXOS_TLS_KEY: /tls/tls.key
EPAXOS_URL: https://localhost:7000
{{- end }}
{{- end }}
