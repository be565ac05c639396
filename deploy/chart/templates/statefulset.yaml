{{- include "epaxos.checkTls" . }}
{{- $env := mergeOverwrite (include "epaxos.env" . | fromYaml) .Values.env }}
{{- if and $env.EPAXOS_TOKEN_FLOOR (not $env.EPAXOS_RESTORE) }}
{{- fail "env.EPAXOS_TOKEN_FLOOR requires the restore values: unset it with them, or the pods would not start" }}
{{- end }}
{{- $name := include "epaxos.name" . }}
{{- $domain := printf "%s.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain }}
{{- $scheme := empty .Values.tlsSecretName | ternary "http" "https" }}
{{- $peers := list }}
{{- range until (int .Values.initialMembers) }}
{{- $peers = printf "%s-%d.%s:7100" $name . $domain | append $peers }}
{{- end }}
{{- $labels := include "epaxos.labels" . | fromYaml }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: {{- include "epaxos.labels" . | nindent 4 }}
spec:
  serviceName: {{ quote $name }}
  replicas: {{ .Values.replicas }}
  # An ordered start would deadlock: a replica becomes ready only after it has connected to a peer.
  podManagementPolicy: Parallel
  # Two pods that have both moved find each other only when DNS knows one of them. The third must not stop earlier.
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "epaxos.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (dict) $labels .Values.podLabels | toJson }}
      annotations: {{ merge (dict) .Values.podAnnotations (include "epaxos.annotations" . | fromYaml) | toJson }}
    spec:
      {{- include "epaxos.pod" . | nindent 6 }}
      # This covers the preStop hook, the drain, and the 12 s that a replica may take to close.
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 20 }}
      affinity: {{ mergeOverwrite (include "epaxos.affinity" . | fromYaml) .Values.affinity | toJson }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        - {{ merge (deepCopy .) (dict "labelSelector" (dict "matchLabels" $labels)) | toJson }}
        {{- end }}
      {{- end }}
      containers:
        - name: replica
          {{- include "epaxos.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - |
              ordinal=${HOSTNAME##*-}
              host=$HOSTNAME.{{ $domain }}
              if [ "$ordinal" -lt {{ len $peers }} ]; then
                set -- --id "$ordinal" --peers {{ join "," $peers }}
              else
                set -- --join "$host:7100"
              fi
              [ "$(date +%s)" -lt {{ int64 .Values.bootstrapUntil }} ] || set -- "$@" --no-bootstrap
              exec epaxos replica "$@" --advertise "{{ $scheme }}://$host:7000"
          env:
            {{- range $variable, $value := $env }}
            - name: {{ $variable }}
              value: {{ quote $value }}
            {{- end }}
          ports:
            - name: clients
              containerPort: 7000
            - name: peers
              containerPort: 7100
          # There is no liveness probe: it would kill a replica that is restoring or overloaded. One that fails exits.
          readinessProbe:
            httpGet:
              scheme: {{ upper $scheme }}
              path: /readyz
              port: clients
            periodSeconds: 3
            timeoutSeconds: 5
          # Endpoint removal runs concurrently with pod shutdown, so new clients keep arriving for a moment.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "5"]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: secret
              mountPath: /secret
            {{- if (.Values.followers).secretName }}
            - name: follower
              mountPath: /follower
            {{- end }}
            {{- if .Values.tlsSecretName }}
            - name: tls
              mountPath: /tls
            {{- end }}
            {{- if .Values.restore.claim }}
            - name: restore
              mountPath: /restore
              readOnly: true
            {{- end }}
      volumes:
        - name: secret
          secret:
            secretName: {{ .Values.secretName }}
        {{- with (.Values.followers).secretName }}
        - name: follower
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with .Values.tlsSecretName }}
        - name: tls
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with .Values.restore.claim }}
        - name: restore
          persistentVolumeClaim:
            claimName: {{ . }}
            readOnly: true
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
