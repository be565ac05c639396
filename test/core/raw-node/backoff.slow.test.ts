import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { reduced } from '../../support/volumes.ts'
import { type Cluster, type Host, replaceDisk, startHosts } from './hosts.ts'

const test = suite('RawNode: a member that rejoins repeatedly')

/** Member 2 loses its disk again and again, while member 0 writes. Returns the rollovers, and the median latency. */
function crashLoop(cluster: Cluster, upMs: number, forMs: number) {
  const [a, , c] = cluster.hosts as [Host, Host, Host]
  const [{ time }, { epoch }] = [cluster, a.node!.status]
  const latenciesMs: number[] = []
  for (let ms = 0; ms < forMs; ms += 1000) {
    const startMs = time.nowMs
    if (ms % upMs === 0) replaceDisk(c)
    a.propose({ key: 'k', value: startMs }, () => latenciesMs.push(time.nowMs - startMs))
    cluster.run(1000)
  }
  return { rollovers: a.node!.status.epoch - epoch, medianMs: latenciesMs.sort((x, y) => x - y)[forMs / 2000]! }
}

const CRASH_LOOPS = [
  ['before it has its snapshot', 3000, 3],
  ['after it has rejoined', 10_000, 5],
] as const

for (const [when, upMs, members] of CRASH_LOOPS.slice(0, reduced(2, 1)))
  test(`the peers back off from a member that keeps dying ${when}, and admit it once it lives`, () => {
    const { cluster, a, c } = startHosts({}, members)
    cluster.snapshotMs = () => 2000
    const [first, second] = [crashLoop(cluster, upMs, 90_000), crashLoop(cluster, upMs, 60_000)]
    assert.ok(first.rollovers <= 7 && second.rollovers <= 1 && first.medianMs < 10, JSON.stringify([first, second]))
    replaceDisk(c)
    cluster.run(70_000)
    assert.equal([c.node?.status.isRejoining, c.state], [false, a.state])
  })

function rejoinsSoon(cluster: Cluster, host: Host): boolean {
  replaceDisk(host)
  cluster.run(2000)
  return host.node?.status.isRejoining === false
}

test('the backoff delays no other member', () => {
  const { cluster, b, c } = startHosts({}, 5)
  crashLoop(cluster, 1000, 12_000)
  assert.equal([rejoinsSoon(cluster, c), rejoinsSoon(cluster, b)], [false, true])
})

test('a quiet minute resets the backoff', () => {
  const { cluster, c } = startHosts()
  crashLoop(cluster, 1000, 6000)
  cluster.run(80_000)
  assert.equal([rejoinsSoon(cluster, c), rejoinsSoon(cluster, c)], [true, true])
})

test('the rollovers of a peer that does not hear the member do not starve it', () => {
  const { cluster, a, c, write } = startHosts()
  Object.assign(cluster.limits, { backlogBytes: 10_000 })
  a.crash()
  a.start()
  crashLoop(cluster, 2000, 4000)
  cluster.delaysMs = (from, to) => (from === c.id && to === a.id ? [] : [1])
  replaceDisk(c)
  write(a, 400)
  assert.is(c.node?.status.isRejoining, false)
})

test.run()
