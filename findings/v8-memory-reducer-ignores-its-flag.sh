#!/usr/bin/env bash
# Expected: `v8.setFlagsFromString('--no-memory-reducer')` stops the collections of an idle process.
# Actual: It is accepted, and has no effect.
# Versions: Node 24.16.0.
# Impact: A server that sets the flag to keep its compiled code loses that code when it becomes idle.
# Workaround: Pass the flag on the command line, or set `--memory-reducer-gc-count=0` once, at startup.
# Needs: micromamba; two minutes
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.cjs <<'JS'
require('node:v8').setFlagsFromString(process.argv[2])
globalThis.data = Array.from({ length: 3_000_000 }, (_, id) => ({ id }))
setInterval(() => {}, 100).unref()
setTimeout(() => {}, 120_000)
JS
./node/bin/node --version
flags=(no-memory-reducer memory-reducer-gc-count=0)
for flag in "${flags[@]}"; do ./node/bin/node --trace-gc try.cjs "--$flag" >"$flag.log" & done
wait
for flag in "${flags[@]}"; do echo "--$flag: $(grep -c '(reduce)' "$flag.log") collections by the reducer"; done
grep -q '(reduce)' "${flags[0]}.log" && ! grep -q '(reduce)' "${flags[1]}.log"
