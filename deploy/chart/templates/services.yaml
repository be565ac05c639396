# The headless service names the pods, also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "epaxos.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "epaxos.labels" . | nindent 4 }}
  ports:
    - name: clients
      port: 7000
    - name: peers
      port: 7100
---
# The service for clients routes to any ready replica.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-clients
  labels: {{- include "epaxos.labels" . | nindent 4 }}
spec:
  selector: {{- include "epaxos.labels" . | nindent 4 }}
  ports:
    - name: clients
      port: 7000
    {{- if .Values.redisPort }}
    - name: redis
      port: {{ .Values.redisPort }}
    {{- end }}
