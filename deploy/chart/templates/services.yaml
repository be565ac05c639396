# The headless service names the pods, also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "epaxos.name" . | quote }}
  labels: {{- include "epaxos.labels" . | nindent 4 }}
spec:
  clusterIP: None
  ipFamilies: [{{ .Values.ipFamily }}]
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
  name: {{ include "epaxos.name" . }}-clients
  labels: {{- include "epaxos.labels" . | nindent 4 }}
spec:
  ipFamilies: [{{ .Values.ipFamily }}]
  selector: {{- include "epaxos.labels" . | nindent 4 }}
  ports:
    - name: clients
      port: 7000
    {{- if .Values.redisPort }}
    - name: redis
      port: {{ .Values.redisPort }}
    {{- end }}
