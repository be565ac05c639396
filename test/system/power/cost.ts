/** Counts what reaches the device for small writes, one at a time. */
import { Recording, type Setup } from './recording.ts'

const WRITES = 100
const VALUE_BYTES = 100

/** On a disk of this size, segments have their full size. */
const DISK = { mib: 600 }

export async function cost(setup: Setup): Promise<void> {
  const recording = await Recording.begin(setup, DISK)
  await recording.start()
  await measure(recording, async (count) => {
    for (let i = 0; i < count; i++) await recording.put(VALUE_BYTES)
  })
}

/** etcd also commits its database every 100 ms, so its cost per write falls as the rate rises. */
export async function costOfEtcd(setup: Setup): Promise<void> {
  const { guest } = setup.rig
  const recording = await Recording.begin(setup, DISK)
  console.log(`    ${(await guest.run('etcd --version')).split('\n')[0]}`)
  await guest.run('echo 127.0.0.1 localhost >/etc/hosts')
  const pid = await guest.run('etcd --data-dir /d0/etcd >/dev/null 2>&1 & echo $!')
  // Any four digits are valid Base64.
  const body = `'{"key":"'$key'","value":"${Buffer.alloc(VALUE_BYTES, 'x').toString('base64')}"}'`
  const put = `until wget -qO- --post-data ${body} http://127.0.0.1:2379/v3/kv/put; do sleep 1; done`
  await measure(recording, (count) => guest.run(`for key in $(seq 1001 ${1000 + count}); do ${put}; done`))
  await guest.run(`kill -KILL ${pid}; while kill -0 ${pid}; do sleep 0.1; done`)
}

async function measure({ setup, events }: Recording, write: (count: number) => Promise<unknown>): Promise<void> {
  await write(30)
  await setup.rig.guest.run('sleep 3; sync')
  const [from, startMs] = [events.length, performance.now()]
  await write(WRITES)
  const rate = Math.round((1000 * WRITES) / (performance.now() - startMs))
  const flushes = events.slice(from).filter(({ kind }) => kind === 'flush').length
  const bytes = events.slice(from).reduce((sum, event) => sum + (event.kind === 'write' ? event.data.length : 0), 0)
  console.log(
    `    ${flushes / WRITES} flushes and ${(bytes / 1024 / WRITES).toFixed(1)} KiB per write, at ${rate} writes/s`,
  )
}
