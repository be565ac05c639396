{{- if .Values.survivor }}
{{- if .Values.replicas }}{{ fail "survivor requires replicas=0" }}{{ end }}
# This Job creates a backup from the volume of a stopped pod, after a majority of the volumes is lost.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "epaxos.name" . }}-survivor
  labels: {{- include "epaxos.labels" . | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ toJson .Values.podLabels }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "epaxos.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: backup
          {{- include "epaxos.container" . | nindent 10 }}
          args:
            - restore
            - {{ include "epaxos.backup" . | quote }}
            - --from-survivor=/data/epaxos
            {{- range .Values.survivorSkip }}
            - --skip={{ . }}
            {{- end }}
          volumeMounts:
            - name: data
              mountPath: /data
            - name: restore
              mountPath: /restore
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ .Values.survivor }}
        - name: restore
          persistentVolumeClaim:
            claimName: {{ .Values.restore.claim }}
{{- end }}
