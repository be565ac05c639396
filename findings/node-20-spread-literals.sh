#!/usr/bin/env bash
# Expected: `{ ...a, b }` costs a few nanoseconds more than a literal that lists its fields, and its objects share one
#   hidden class.
# Actual: In Node 20, after the first few, each object gets its own hidden class. Creating one takes microseconds (more
#   with each further spread), and every reader misses its inline caches. In Node 22 they share one class.
# Versions: Node 20.20.2 and 22.22.3.
# Impact: Servers that create such an object per request slow down. The profile is flat, because the cost arises
#   wherever the objects are used.
# Workaround: List the fields in hot code.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
for version in 20.20.2 22.22.3; do
  micromamba create --yes --quiet --prefix ./$version --channel conda-forge nodejs=$version >>install.log
done
cat >try.mjs <<'JS'
const rest = { b: 2, c: 3 }
const spread = (a) => ({ ...rest, a })
const named = (a) => ({ b: rest.b, c: rest.c, a })
const COUNT = 100_000

/** Measures how many objects share the hidden class of their predecessor, and the time to create one. */
function tried(make) {
  let before = make(0)
  for (let i = 0; i < COUNT; i++) before = make(i)
  let same = 0
  const startMs = performance.now()
  for (let i = 0; i < COUNT; i++) {
    const next = make(i)
    if (%HaveSameMap(next, before)) same++
    before = next
  }
  return { ns: Math.round(((performance.now() - startMs) / COUNT) * 1e6), same }
}

console.log(JSON.stringify({ spread: tried(spread), named: tried(named) }))
JS
try() { "./$1/bin/node" --allow-natives-syntax try.mjs; }
old=$(try 20.20.2)
new=$(try 22.22.3)
echo "Node 20.20.2: $old"
echo "Node 22.22.3: $new"
node -e '
  const [old, recent] = process.argv.slice(1).map((text) => JSON.parse(text))
  process.exit(old.spread.same === 0 && old.named.same > 99_000 && recent.spread.same > 99_000 ? 0 : 1)
' "$old" "$new"
