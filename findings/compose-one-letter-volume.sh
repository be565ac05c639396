#!/usr/bin/env bash
# Expected: On Linux, `a:/data` mounts the declared volume `a` at /data, as `ab:/data` mounts `ab`.
# Actual: Compose reads one letter as a Windows drive. It accepts the file, with an anonymous volume at `a:/data`.
# Versions: Docker Compose 5.5.1.
# Impact: `config` reports no error, but `up` fails. Use longer names.
# Needs: docker-compose, without a Docker engine.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
cat >compose.yaml <<'YAML'
name: example
services:
  app:
    image: example
    volumes: ["a:/data", "ab:/other"]
volumes:
  a:
  ab:
YAML
docker-compose config | tee resolved.yaml
grep -q 'target: a:/data' resolved.yaml && grep -q 'source: ab' resolved.yaml
