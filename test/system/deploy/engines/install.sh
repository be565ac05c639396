#!/usr/bin/env bash
# `install.sh DIRECTORY` creates the files of the machine that machine.sh boots: a Debian 13 root with Docker,
# Kubernetes and systemd, and a stand-in for the base image of the Dockerfile. It needs root, mmdebstrap and micromamba.
set -euo pipefail
mkdir -p "$1"
cd "$1"
rm -rf root base

# A machine whose mirror is a snapshot has this setting, which mmdebstrap does not inherit.
validity=$(apt-config dump Acquire::Check-Valid-Until)
debian() {
  unshare --mount mmdebstrap --quiet --mode=root --variant=essential --dpkgopt=force-unsafe-io \
    --dpkgopt='path-exclude=/usr/share/doc/*' --aptopt="${validity:-Acquire::Check-Valid-Until true}" \
    --include="${*:2}" trixie "$1" http://deb.debian.org/debian
}
conda() { micromamba create -y -q -p "$PWD/$1" -c conda-forge "${@:2}"; }

debian root docker.io docker-cli docker-buildx docker-compose containerd runc containernetworking-plugins \
  iptables nftables conntrack iproute2 procps curl openssl python3 tini mount systemd systemd-container dbus
conda root/opt/kubernetes kubernetes-{server,node,client}=1.34 kubernetes-helm etcd
conda root/opt/node nodejs=26

debian base passwd
cp -a root/opt/node/{bin,lib,include,share} base/usr/local/
mkdir base/opt/yarn-v1
chroot base /usr/sbin/useradd --uid 1000 --create-home node
cp /etc/ssl/certs/ca-certificates.crt base/etc/trusted.crt
tar -C base -cf root/opt/base.tar .
rm -r base
touch installed
