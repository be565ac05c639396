{{- if (.Values.followers).replicas }}
{{- $name := include "epaxos.name" . }}
{{- $scheme := empty .Values.tlsSecretName | ternary "http" "https" }}
{{- $urls := list }}
{{- range until (max 1 .Values.replicas | int) }}
{{- $host := printf "%s-%d.%s.%s.svc.%s" $name . $name $.Release.Namespace $.Values.clusterDomain }}
{{- $urls = printf "%s://%s:7000" $scheme $host | append $urls }}
{{- end }}
{{- /* No selector of the members matches these labels. */}}
{{- $labels := dict "app.kubernetes.io/name" "epaxos-follower" "app.kubernetes.io/instance" $name }}
{{- $env := mergeOverwrite (include "epaxos.env" . | fromYaml) .Values.env }}
{{- $env = omit $env "EPAXOS_DATA" "EPAXOS_LISTEN" "EPAXOS_SECRET" "EPAXOS_SECRET_FILE" }}
{{- $env = omit $env "EPAXOS_RESTORE" "EPAXOS_TOKEN_FLOOR" }}
{{- $_ := set $env "EPAXOS_FOLLOW" (join "," $urls) }}
{{- if not .Values.tlsSecretName }}{{ $_ := set $env "EPAXOS_TLS" "false" }}{{ end }}
{{- $pod := include "epaxos.pod" . | fromYaml }}
{{- with .Values.followers.nodeSelector }}{{ $_ := set $pod "nodeSelector" . }}{{ end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-followers
  labels: {{ toJson $labels }}
spec:
  replicas: {{ .Values.followers.replicas }}
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ merge (dict) $labels .Values.podLabels | toJson }}
      annotations: {{ merge (dict) .Values.podAnnotations (include "epaxos.annotations" . | fromYaml) | toJson }}
    spec:
      {{- toYaml $pod | nindent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 20 }}
      containers:
        - name: follower
          {{- include "epaxos.container" . | nindent 10 }}
          command: [epaxos, replica]
          env:
            {{- range $variable, $value := $env }}
            - name: {{ $variable }}
              value: {{ quote $value }}
            {{- end }}
          ports:
            - name: clients
              containerPort: 7000
          readinessProbe:
            httpGet:
              scheme: {{ upper $scheme }}
              path: /readyz
              port: clients
            periodSeconds: 3
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command: [sleep, "5"]
          volumeMounts:
            - name: follower
              mountPath: /follower
            {{- if .Values.tlsSecretName }}
            - name: tls
              mountPath: /tls
            {{- end }}
      volumes:
        - name: follower
          secret:
            secretName: {{ required "followers.secretName is missing" .Values.followers.secretName }}
        {{- if .Values.tlsSecretName }}
        - name: tls
          secret:
            secretName: {{ required "followers.tlsSecretName is missing" .Values.followers.tlsSecretName }}
        {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-followers
  labels: {{ toJson $labels }}
spec:
  ipFamilies: [{{ .Values.ipFamily }}]
  selector: {{ toJson $labels }}
  ports:
    - name: clients
      port: 7000
    {{- if .Values.redisPort }}
    - name: redis
      port: {{ .Values.redisPort }}
    {{- end }}
{{- end }}
