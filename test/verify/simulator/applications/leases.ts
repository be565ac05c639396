import type { Lease } from '../../../../src/client/index.ts'
import { CommandError } from '../../../../src/core/base/errors.ts'
import { Violation } from '../checks/violation.ts'
import type { LibraryClient } from './library-client.ts'
import { APP, type Scenario } from './scenario.ts'

const NAME = `${APP}lock`
const TTL_MS = 1000

/** Clients take a lock with `lock` of the library. It never has two holders, and each holder has a higher token. */
export class Leases implements Scenario {
  #last: Lease | null = null

  async library(client: LibraryClient): Promise<void> {
    const { host, db } = client
    const { random, world, process } = host
    if (random.chance(0.6)) return
    const waitMs = random.pick([0, 300, 2 * TTL_MS])
    const lease = await client.host.attempt('lock', db.lock(NAME, { ttlMs: TTL_MS, waitMs }))
    // A response may come so late that the lock is lost already.
    if (lease instanceof CommandError || !lease.held) return
    assertFollows(lease, this.#last)
    this.#last = lease
    world.counters.add('library locks taken')
    if (random.chance(0.15)) {
      process.pause()
      world.time.after(2 * TTL_MS * random.next(), () => process.resume())
    }
    await host.sleep(random.pick([1, 50, TTL_MS / 2]))
    if (!lease.held) world.counters.add('library locks lost')
    await lease.release()
  }
}

/** Checks a lease that was just acquired against the previous one of its lock. */
export function assertFollows(lease: Lease, last: Lease | null): void {
  if (last === null) return
  const tokens = `tokens ${last.token} and ${lease.token}`
  if (last.held) throw new Violation('Locks', `${lease.name} has two holders, with ${tokens}`)
  if (lease.token <= last.token) throw new Violation('Locks', `successive holders of ${lease.name} have ${tokens}`)
}
