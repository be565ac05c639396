{{/* The pods of a StatefulSet have a label with its name and 11 more characters, and a label has at most 63. */}}
{{- define "epaxos.name" -}}
{{- $name := .Release.Name }}
{{- if not .Chart.IsRoot }}{{ $name = printf "%s-%s" $name (lower .Chart.Name | replace "_" "-") }}{{ end }}
{{- $name = default $name .Values.fullnameOverride }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" $name) }}
{{- fail (printf "invalid name: must be a DNS label that starts with a letter, got %s; set fullnameOverride" $name) }}
{{- end }}
{{- if gt (len $name) 52 }}{{ $name = printf "%s-%s" (trunc 43 $name) (sha256sum $name | trunc 8) }}{{ end }}
{{- $name }}
{{- end }}

{{- define "epaxos.labels" -}}
app.kubernetes.io/name: epaxos
app.kubernetes.io/instance: {{ include "epaxos.name" . | quote }}
{{- end }}

{{/*
The pods prefer different zones and nodes. A spread constraint would replace the defaults of the scheduler, and one for
zones would also disable that for nodes where the nodes have no zone label.
*/}}
{{- define "epaxos.affinity" -}}
podAntiAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
    - weight: 100
      podAffinityTerm:
        topologyKey: {{ . }}
        labelSelector:
          matchLabels: {{- include "epaxos.labels" $ | nindent 12 }}
    {{- end }}
{{- end }}

{{- define "epaxos.annotations" -}}
{{- if .Values.prometheus }}
prometheus.io/scrape: "true"
prometheus.io/scheme: {{ empty .Values.tlsSecretName | ternary "http" "https" }}
prometheus.io/port: "7000"
{{- end }}
{{- end }}

{{- define "epaxos.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $key := list "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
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
{{- $any := eq .Values.ipFamily "IPv6" | ternary "[::]" "0.0.0.0" -}}
EPAXOS_DATA: /data/epaxos
EPAXOS_LISTEN: "{{ $any }}:7100"
EPAXOS_CLIENT: "{{ $any }}:7000"
EPAXOS_SECRET_FILE: /secret/secret
{{- if (.Values.followers).secretName }}
EPAXOS_FOLLOWER_SECRET_FILE: /follower/secret
{{- end }}
EPAXOS_DRAIN_TIMEOUT_MS: {{ mul .Values.drainSeconds 1000 | quote }}
{{- if .Values.redisPort }}
EPAXOS_REDIS: "{{ $any }}:{{ .Values.redisPort }}"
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
{{- else if not .Values.tls }}
EPAXOS_TLS: "false"
{{- end }}
{{- end }}

{{/* An install must choose TLS or waive it. A rollout must keep that choice: pods with and without TLS cannot link. */}}
{{- define "epaxos.checkTls" -}}
{{- $hasTls := not (empty .Values.tlsSecretName) }}
{{- if and $hasTls (not .Values.tls) }}{{ fail "tlsSecretName and tls=false are mutually exclusive" }}{{ end }}
{{- if and .Release.IsInstall .Values.tls (not $hasTls) }}
{{- fail "tlsSecretName is missing: see docs/kubernetes.md; for a cluster without TLS, new or existing, set tls=false" }}
{{- end }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "epaxos.name" .) }}
{{- if dig "status" "replicas" 0 $running }}
{{- $hadTls := eq (first $running.spec.template.spec.containers).readinessProbe.httpGet.scheme "HTTPS" }}
{{- if ne $hasTls $hadTls }}
{{- fail "a rollout cannot switch TLS: keep the earlier tlsSecretName, or first stop all pods with replicas=0" }}
{{- end }}
{{- end }}
{{- end }}
