#!/usr/bin/env bash
# A key-value bucket of NATS serves stale reads. It loses acknowledged writes when a member restarts with an empty disk
# while another one is behind, and in a power cut. Needs Debian's nats-server, and root. It installs the NATS client.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
begin nats-server npm mkfs.ext4

npm install --silent --prefix . nats@2.29.3 || exit
cat > kv.mjs <<'END'
import { connect } from 'nats'

const [what, port, first, last] = process.argv.slice(2)
const open = async (at) => {
  const stream = (await connect({ servers: `127.0.0.1:${at}` })).jetstream({ timeout: 15000 })
  const bucket = () => stream.views.kv('b', { replicas: 3 })
  return await bucket().catch(() => new Promise((resolve) => setTimeout(resolve, 15000)).then(bucket))
}
const a = await open(port)
const b = what === 'both' ? await open(26403) : a
let good = 0
for (let i = Number(first); i <= Number(last); i++) {
  if (what !== 'get') await a.put(`key${i}`, 'value')
  if (what === 'put' || (await b.get(`key${i}`)) !== null) good++
}
console.log(`${what}: ${good} of ${last - first + 1}`)
process.exit()
END
configure() {
  cat > "$1.conf" <<END
server_name: s$1
listen: 127.0.0.1:2640$1
jetstream { store_dir: "$PWD/$1" }
cluster {
  name: c, listen: 127.0.0.1:2650$1
  routes: [nats://127.0.0.1:26501, nats://127.0.0.1:26502, nats://127.0.0.1:26503]
}
END
}
start() {
  nats-server -c "$1.conf" 2>> "$1.log" &
  pid[$1]=$!
}

echo 'No fault: "both" counts the reads at another server that see the latest write.'
each configure
each start
sleep 5
node kv.mjs both 26401 1 1000

echo 'One disk is lost while another member lags.'
crash 3
sleep 10
node kv.mjs put 26401 1001 1020
crash 1 2
rm -r 2
start 2
sleep 4
start 3
sleep 15
node kv.mjs get 26403 1001 1020
crash 2 3
rm -r 1 2 3

echo 'All lose power after the second put; the first is synced.'
each disk
each start
sleep 5
node kv.mjs put 26401 1 50
each sync -f
node kv.mjs put 26401 51 250
power_cut
sleep 15
node kv.mjs get 26401 51 250
