#!/usr/bin/env bash
# `run.sh docker|kubernetes|systemd COMMAND...` builds the image, starts the engine in a throwaway machine, and runs the
# command there, with the variable that gives the engine to the tests.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# The tests of upgrades need the image and the deployment files of release 0.6.0, and the machine has no git.
mkdir -p build
git archive --output build/previous.tar a3e7ee5a
"$here/machine.sh" online "$here/docker.sh" --build
exec "$here/machine.sh" offline "$here/$1.sh" "${@:2}"
