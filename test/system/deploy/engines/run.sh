#!/usr/bin/env bash
# `run.sh docker|kubernetes|systemd COMMAND...` builds the image, starts the engine in a throwaway machine, and runs the
# command there, with the variable that gives the engine to the tests.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# The tests of upgrades need the image and the deployment files of an earlier release, and the machine has no git.
# A rollout needs the previous release, 0.8.0. Compose restarts all members, and is tested from 0.6.0, which had no TLS.
if [ "$1" = docker ]; then previous=a3e7ee5a; else previous=5b54dbd5; fi
mkdir -p build
git archive --output build/previous.tar $previous
"$here/machine.sh" online "$here/docker.sh" --build
exec "$here/machine.sh" offline "$here/$1.sh" "${@:2}"
