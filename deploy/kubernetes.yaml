# Headless service for peer discovery. The names resolve before the pods are ready.
apiVersion: v1
kind: Service
metadata:
  name: epaxos
  labels:
    app: epaxos
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: epaxos
  ports:
    - name: clients
      port: 7000
    - name: replicas
      port: 7100
---
# Service for clients: routes to any ready replica.
apiVersion: v1
kind: Service
metadata:
  name: epaxos-clients
  labels:
    app: epaxos
spec:
  selector:
    app: epaxos
  ports:
    - name: clients
      port: 7000
---
# Evict at most one replica at a time when nodes are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: epaxos
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: epaxos
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: epaxos
  labels:
    app: epaxos
spec:
  serviceName: epaxos
  replicas: 3
  # An ordered start would deadlock: a replica becomes ready only after it has connected to a peer.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: epaxos
  template:
    metadata:
      labels:
        app: epaxos
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: epaxos
      containers:
        - name: replica
          image: registry.example.org/epaxos:0.2.0
          # The first three pods bootstrap the cluster. Further pods wait until `epaxos members add` adds them.
          command:
            - sh
            - -c
            - >-
              domain=epaxos.$NAMESPACE.svc.cluster.local;
              case $HOSTNAME in
              epaxos-[012]) set -- --id "${HOSTNAME#epaxos-}"
              --peers "epaxos-0.$domain:7100,epaxos-1.$domain:7100,epaxos-2.$domain:7100" ;;
              *) set -- --join "$HOSTNAME.$domain:7100" ;;
              esac;
              exec epaxos replica "$@" --advertise "http${EPAXOS_TLS_CERT:+s}://$HOSTNAME.$domain:7000"
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Set this to false after the first start, so that losing all disks does not bootstrap an empty cluster.
            - name: EPAXOS_BOOTSTRAP
              value: "true"
            - name: EPAXOS_SECRET_FILE
              value: /secret/secret
            # Use a subdirectory: the root of the volume may contain lost+found.
            - name: EPAXOS_DATA
              value: /data/epaxos
          ports:
            - name: clients
              containerPort: 7000
            - name: replicas
              containerPort: 7100
          livenessProbe:
            httpGet:
              path: /livez
              port: clients
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: clients
            periodSeconds: 5
            timeoutSeconds: 5
          # Endpoint removal runs concurrently with pod shutdown, so new clients keep arriving for a moment.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "5"]
          # The default of --memory-limit-bytes follows from the memory limit of the container: here 265 MiB of data.
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: secret
              mountPath: /secret
              readOnly: true
      volumes:
        - name: secret
          secret:
            secretName: epaxos
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
