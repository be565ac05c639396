#!/usr/bin/env bash
# In the machine: `docker.sh COMMAND...` runs a command with Docker. `docker.sh --build` builds the Dockerfile, with a
# stand-in for its base image, and exports the result for the other engines.
set -euo pipefail
flags=()
# A build shares the network of the host, which Docker must not change.
[ "$1" != --build ] || flags=(--bridge=none --iptables=false --ip-forward=false --ip-masq=false)
dockerd --ip6tables=false "${flags[@]}" >/lab/docker.log 2>&1 &
trap 'kill $!; wait' EXIT
for _ in {1..60}; do if docker version >/dev/null 2>&1; then break; else sleep 1; fi; done

if [ "$1" != --build ]; then
  TEST_DOCKER_HOST=unix:///run/docker.sock "$@"
  exit
fi
docker image inspect stand-in >/dev/null 2>&1 ||
  docker import --change 'ENV NODE_EXTRA_CA_CERTS=/etc/trusted.crt' /opt/base.tar stand-in
docker build --quiet --network host --build-context node=docker-image://stand-in --tag epaxos --file deploy/Dockerfile .
images=(registry.example.org/{epaxos:0.8.0,epaxos:next,pause:1,epaxos:previous})
docker build --quiet --network host --build-context node=docker-image://stand-in --tag "${images[3]}" \
  --file deploy/Dockerfile - <build/previous.tar
docker tag epaxos "${images[0]}"
printf 'FROM epaxos\nLABEL release=next\n' | docker build --quiet --tag "${images[1]}" -
printf 'FROM epaxos\nUSER 65535\nENTRYPOINT ["sleep", "infinity"]\n' | docker build --quiet --tag "${images[2]}" -
docker save --output /opt/images.tar "${images[@]}"
rm -rf /opt/epaxos
docker cp --quiet "$(docker create --network none epaxos):/opt/epaxos" /opt/
docker container prune --force >/dev/null
