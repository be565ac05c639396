# At most one replica is evicted at a time when nodes are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "epaxos.name" . | quote }}
  labels: {{- include "epaxos.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "epaxos.labels" . | nindent 6 }}
