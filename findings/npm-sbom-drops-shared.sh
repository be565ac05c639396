#!/usr/bin/env bash
# Expected: `npm sbom --omit dev` lists all production dependencies, as `npm ls --omit dev` does.
# Actual: It silently omits a production dependency if a development dependency also needs it.
# Versions: npm 11.19.1 (npm/cli#7909).
# Impact: Licence and vulnerability audits miss the most common packages.
# Workaround: Run it on a copy of package.json without `devDependencies`.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm() { npx --yes npm@11.19.1 "$@"; }
echo '{"name":"shop","version":"1.0.0","dependencies":{"ms":"2.1.3"},"devDependencies":{"debug":"4.4.3"}}' >package.json
npm install --package-lock-only --silent
listed="$(npm ls --package-lock-only --omit dev | grep -c ms@2.1.3 || true)"
in_sbom="$(npm sbom --package-lock-only --omit dev --sbom-format cyclonedx | grep -c '"pkg:npm/ms@2.1.3"' || true)"
echo "npm $(npm --version), for production: npm ls names ms $listed time, npm sbom $in_sbom times"
[ "$listed $in_sbom" = '1 0' ]
