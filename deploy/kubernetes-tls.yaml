# Patch that enables TLS. All pods share the secret epaxos-tls: ca.crt, tls.crt and tls.key, as issued by cert-manager.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: epaxos
spec:
  template:
    spec:
      containers:
        - name: replica
          env:
            - name: EPAXOS_TLS_CA
              value: /tls/ca.crt
            - name: EPAXOS_TLS_CERT
              value: /tls/tls.crt
            - name: EPAXOS_TLS_KEY
              value: /tls/tls.key
            - name: EPAXOS_URL
              value: https://localhost:7000
          livenessProbe:
            httpGet:
              scheme: HTTPS
          readinessProbe:
            httpGet:
              scheme: HTTPS
          volumeMounts:
            - name: tls
              mountPath: /tls
              readOnly: true
      volumes:
        - name: tls
          secret:
            secretName: epaxos-tls
