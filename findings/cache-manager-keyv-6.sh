#!/usr/bin/env bash
# Expected: cache-manager accepts any Keyv store, as documented, so the latest keyv either works or causes an error.
# Actual: With keyv 6, `wrap` silently misses every time, although `get` and `set` work. It calls
#   `get(key, { raw: true })`, for which keyv 5 returns the value with its expiry time. keyv 6 ignores the option and
#   returns the bare value.
# Versions: cache-manager 7.2.9, keyv 6.1.0 and 5.6.0.
# Impact: Installing or upgrading to keyv 6 disables the cache, and the database receives the full load.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund cache-manager@7.2.9 keyv-6@npm:keyv@6.1.0 keyv-5@npm:keyv@5.6.0
cat >try.mjs <<'JS'
import { createCache } from 'cache-manager'

async function calls(name) {
  const { Keyv } = await import(name)
  const cache = createCache({ stores: [new Keyv()], ttl: 60_000 })
  let count = 0
  for (let i = 0; i < 5; i++) await cache.wrap('user', async () => ({ id: 1, loaded: ++count }))
  return { calls: count, get: await cache.get('user') }
}

const [five, six] = [await calls('keyv-5'), await calls('keyv-6')]
console.log('wrap, five times with one key: keyv 5.6.0', five, 'keyv 6.1.0', six)
process.exit(five.calls === 1 && six.calls === 5 && six.get.id === 1 ? 0 : 1)
JS
node try.mjs
