#!/usr/bin/env bash
# Expected: `1.01 ** 14` has the same value in every Node version, because all use V8 and IEEE 754.
# Actual: Between Node 22 and 24 the last digit changed for one in ten such powers, also with `Math.pow`. Sine,
#   logarithm and similar functions were unchanged, but their precision is implementation-defined too.
# Versions: Node 22.22.3 and 24.16.0 on x64.
# Impact: Replicas, games and hashes that need determinism diverge during a rolling upgrade, and stored test results no
#   longer match.
# Workaround: Multiply in a loop, or use integers.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
for version in 22.22.3 24.16.0; do
  micromamba create --yes --quiet --prefix ./node-$version --channel conda-forge nodejs=$version >>install.log
done
cat >interest.cjs <<'JS'
// These are the compound interest factors for 1 to 20 percent over 1 to 40 years.
for (let percent = 1; percent <= 20; percent++) {
  for (let years = 1; years <= 40; years++) console.log(`${percent} % ${years} years`, (1 + percent / 100) ** years)
}
JS
for version in 22.22.3 24.16.0; do ./node-$version/bin/node interest.cjs >$version; done
different=$(diff 22.22.3 24.16.0 | grep -c '^>' || true)
echo "Node 22.22.3 and 24.16.0: of $(wc -l <22.22.3) powers, $different differ, such as 1.01 ** 14:"
grep -h '^1 % 14 years' 22.22.3 24.16.0
[ "$different" -gt 0 ]
