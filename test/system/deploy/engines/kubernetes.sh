#!/usr/bin/env bash
# In the machine: `kubernetes.sh COMMAND...` runs a command with one real dual-stack Kubernetes node. Only DNS is a
# stand-in, and volumes are local directories. The kubelet has no authentication, so the machine must be offline.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd /lab
export KUBECONFIG=/lab/config
start() { "$@" >"$1.log" 2>&1 </dev/null & }
retry() {
  for _ in {1..90}; do if "$@" >/dev/null 2>&1; then return; else sleep 2; fi; done
  "$@"
}

ip link add cni0 address 02:00:00:00:00:01 type bridge
ip address add 10.244.0.1/24 dev cni0
ip address add fd00:244::1/64 dev cni0 nodad
ip link set cni0 up
for family in -4 -6; do ip $family route add default dev cni0; done
openssl genrsa -out accounts.key 2048
token=$(openssl rand -hex 16)
echo "$token,admin,0,system:masters" >tokens
score=$(cat /proc/self/oom_score_adj)

cat >config <<EOF
apiVersion: v1
kind: Config
current-context: lab
contexts: [{name: lab, context: {cluster: lab, user: lab}}]
clusters: [{name: lab, cluster: {server: "https://10.244.0.1:6443", certificate-authority: /lab/certs/apiserver.crt}}]
users: [{name: lab, user: {token: "$token"}}]
EOF
mkdir -p /etc/cni/net.d
cat >/etc/cni/net.d/pods.conflist <<EOF
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
  "ipam": {
    "type": "host-local", "dataDir": "/run/ipam", "routes": [{"dst": "0.0.0.0/0"}, {"dst": "::/0"}],
    "ranges": [[{"subnet": "10.244.0.0/24"}], [{"subnet": "fd00:244::/64"}]]
  }
}]}
EOF
cat >containerd.toml <<EOF
version = 2
root = "/lab/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example.org/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
EOF
cat >kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.244.0.1]
clusterDomain: cluster.local
failCgroupV1: false
failSwapOn: false
oomScoreAdj: $score
maxOpenFiles: $(ulimit -Hn)
protectKernelDefaults: true
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi}
localStorageCapacityIsolation: false
syncFrequency: 10s
EOF

start containerd --config containerd.toml
start etcd --data-dir /run/etcd
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --advertise-address 10.244.0.1 \
  --token-auth-file tokens --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
  --service-account-issuer https://lab --service-cluster-ip-range 10.96.0.0/24,fd00:96::/112 \
  --kubelet-preferred-address-types InternalIP
retry ctr version
ctr --namespace k8s.io images import /opt/images.tar >/dev/null
retry kubectl get --raw /readyz
start kube-controller-manager --kubeconfig config --leader-elect=false --secure-port 0 \
  --root-ca-file certs/apiserver.crt --node-monitor-grace-period 10m
start kube-scheduler --kubeconfig config --leader-elect=false --secure-port 0
start kubelet --kubeconfig config --config kubelet.yaml --node-ip 10.244.0.1,fd00:244::1
start kube-proxy --kubeconfig config --proxy-mode nftables --masquerade-all --oom-score-adj "$score" \
  --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
start python3 "$here/dns.py"

# The class accepts requests for larger volumes, although nothing resizes them.
kubectl create --filename - >/dev/null <<EOF
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
allowVolumeExpansion: true
EOF
for i in {1..160}; do
  mkdir -p "volumes/$i/lost+found"
  cat <<EOF
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$i}
spec:
  storageClassName: local
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /lab/volumes/$i}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
EOF
done | kubectl create --filename - >/dev/null
retry kubectl wait node lab --for condition=Ready
cd "$OLDPWD"
TEST_KUBECONFIG=$KUBECONFIG exec "$@"
