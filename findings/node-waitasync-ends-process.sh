#!/usr/bin/env bash
# Expected: A program that awaits `Atomics.waitAsync(…, 300).value` continues after 300 ms, as with `setTimeout`.
# Actual: The wait does not keep the event loop alive. If nothing else does, the process exits immediately with code 0,
#   and no code after the `await` runs, not even `finally`.
# Versions: Node 24.16.0; 20, 22 and 26 behave the same.
# Impact: This affects shared-memory locks and queues in scripts and during shutdown.
# Workaround: Keep a timer active during the wait.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.cjs <<'JS'
async function main() {
  const memory = new Int32Array(new SharedArrayBuffer(4))
  const timer = process.argv[2] === 'timer' ? setInterval(() => {}, 1000) : undefined
  try {
    await Atomics.waitAsync(memory, 0, 0, 300).value
    process.stdout.write('went on')
  } finally {
    clearInterval(timer)
  }
}
main()
JS
node=./node/bin/node
alone=$($node try.cjs)
held=$($node try.cjs timer)
echo "Node $($node --version): after the wait it printed '$alone'; with a timer '$held'"
[ "$alone" = '' ] && [ "$held" = 'went on' ]
