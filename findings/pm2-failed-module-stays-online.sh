#!/usr/bin/env bash
# Expected: A program that throws at startup exits under pm2 as it does under `node`, and pm2 reports the failure.
# Actual: If the program is an ES module, pm2 logs the error and keeps the process, with the status `online`. The same
#   line in a CommonJS file ends the process.
# Versions: pm2 7.0.4 on Node 20.20.
# Impact: A server that fails to reach its database at startup is never restarted, and looks healthy.
# Workaround: Call `process.exit(1)` in a listener for `unhandledRejection`.
set -euo pipefail
cd "$(mktemp -d)"
export PM2_HOME=$PWD/.pm2 PATH=$PWD/node_modules/.bin:$PATH
trap 'pm2 kill >/dev/null; rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund pm2@7.0.4
for kind in mjs cjs; do
  echo 'throw new Error("no database")' >app.$kind
  pm2 start app.$kind --name $kind --no-autorestart >/dev/null
done
sleep 10
grep -m 1 'no database' .pm2/logs/mjs-error.log
found=$(pm2 jlist | node -p 'JSON.parse(fs.readFileSync(0)).map((app) => app.name + " " + app.pm2_env.status).join()')
echo "$found"
[ "$found" = 'mjs online,cjs stopped' ]
