#!/usr/bin/env bash
# Expected: `AbortSignal.any([signal, AbortSignal.timeout(ms)])` aborts after that time at the latest.
# Actual: In Node 20 the timeout signal has no strong reference, so garbage collection can remove it, and it never
#   fires. Node 22 and 24 retain it.
# Versions: Node 20.20.2, 22.22.3 and 24.16.0 on x64.
# Impact: Requests can wait forever, but only in busy processes, so tests pass.
# Workaround: Keep the timeout signal in a variable that outlives the wait, or use setTimeout with an AbortController.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
for version in 20.20.2 22.22.3 24.16.0; do
  micromamba create --yes --quiet --prefix ./node-$version --channel conda-forge nodejs=$version >>install.log
done
cat >wait.mjs <<'JS'
const never = new AbortController()
const signal = AbortSignal.any([never.signal, AbortSignal.timeout(300)])
signal.addEventListener('abort', () => {})
// A busy process triggers garbage collection by itself.
for (const ms of [50, 100]) setTimeout(() => globalThis.gc(), ms)
setTimeout(() => console.log(signal.aborted), 1000)
JS
found=
for version in 20.20.2 22.22.3 24.16.0; do
  aborted=$(./node-$version/bin/node --expose-gc wait.mjs)
  echo "Node $version: aborted after 300 ms: $aborted"
  found="$found $aborted"
done
[ "$found" = ' false true true' ]
