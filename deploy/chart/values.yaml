# The image and the number of pods are required. They have no defaults, so an upgrade that omits the earlier values
# fails instead of scaling the cluster down.
image: null
replicas: null
imagePullSecrets: []
# The name of the StatefulSet, which starts the other names. The default is the name of the release, followed in a
# dependency by the chart's name or alias. A name of more than 52 characters is shortened. Never change it.
fullnameOverride: ""

# The number of pods that bootstrap the cluster. Later pods wait for `epaxos members add`. Never change it.
initialMembers: 3
# A pod with an empty volume may bootstrap only if it starts before this Unix time, in seconds. 0 means never.
bootstrapUntil: 0

# An existing Secret, whose key `secret` holds the cluster secrets, one per line.
secretName: epaxos
# An existing Secret with ca.crt, tls.crt and tls.key, as issued by cert-manager. An install requires it. It has no
# default, so that an upgrade of a cluster without TLS never enables it.
tlsSecretName: ""
# False installs a cluster without TLS, for a trusted network.
tls: true

# Pods that serve reads and do not vote (docs/followers.md), behind the Service NAME-followers.
followers:
  replicas: 0
  # An existing Secret, whose key `secret` holds the follower secret. Setting it restarts the members, which accept it.
  secretName: ""
  # Like tlsSecretName, with a key of their own. The certificate must also name localhost.
  tlsSecretName: ""
  # Replaces the nodeSelector of the members.
  nodeSelector: {}

# The backup to bootstrap from: an existing PersistentVolumeClaim, and the path of the file in it.
restore:
  claim: ""
  file: ""
# After a majority is lost: the pod from whose volume a Job creates that file. It requires 0 replicas.
survivor: ""
# The instances that this Job leaves out, as strings, such as "1.17".
survivorSkip: []

# IPv4 or IPv6: the family of both Services. On a dual-stack cluster, IPv4 works only if it is the primary family.
ipFamily: IPv4
# The port for Redis clients. 0 disables it.
redisPort: 6379
# Whether the pods have the prometheus.io annotations, and serve /metrics without authentication.
prometheus: false

# The default of --memory-limit-bytes follows from the memory limit: here 265 MiB of data.
resources:
  requests:
    cpu: "1"
    memory: 1Gi
  limits:
    memory: 1Gi
storage:
  size: 10Gi
  # Empty selects the default storage class.
  className: ""

# Any UID works. Set the three IDs to null where the platform assigns them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
podLabels: {}
podAnnotations: {}
# This is merged into the default, which prefers a different zone and node for each pod. A list replaces the default's.
affinity: {}
# Each constraint selects the pods of this cluster. Any constraint replaces the default ones of the scheduler.
topologySpreadConstraints: []

# The time limit for moving clients away from a pod that stops. Its grace period is 20 s longer.
drainSeconds: 15
# The pause after each pod of a rollout. Keep it at a third or more of the time for which DNS records are cached.
minReadySeconds: 10
clusterDomain: cluster.local
# Other settings of `epaxos replica`, as strings, such as EPAXOS_LOG_LEVEL: debug.
env: {}
