/**
 * Checks that large values on slow links delay no small write, and that each crosses a link once. Packet loss is
 * modelled only as low bandwidth.
 */
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import type { GroupResponse } from '../../../../src/consensus/node/base/requests.ts'
import { LARGE_BATCH_BYTES } from '../../../../src/core/protocol/messages.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { FIVE_SITES_MS, type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import { Failure, type RedisCommand } from '../applications/redis-client.ts'
import { Violation } from '../checks/violation.ts'
import { stream } from '../options.ts'

/** A small request may take this long: a contended key needs up to four round trips of 226 ms. */
const MAX_SMALL_MS = 1000

const REST_MS = 300
const REQUEST_TIMEOUT_MS = 2000

export interface LargeValues {
  readonly members: number
  /** The site that writes the values, one every second. */
  readonly author: number
  readonly count: number
  readonly valueBytes: number
  /** The time that one value takes to the member after the author. All other links take twice as long. */
  readonly transferMs: number
  /** What happens to the author when only that member has the first value: it crashes, or its links are reset. */
  readonly fault: 'none' | 'crash' | 'reset'
  /** Whether the values bypass the Redis port and its scheduler, as those of an embedding application do. */
  readonly isEmbedded?: boolean
}

export function drawLargeValues(seed: number): LargeValues {
  const random = stream(seed, 'large values')
  const members = random.pick([3, 5])
  return {
    members,
    author: random.below(members),
    count: random.pick([1, 4]),
    valueBytes: random.pick([500_000, 1_000_000]),
    transferMs: random.pick([1000, 3000]),
    fault: random.pick(['none', 'none', 'crash', 'reset'] as const),
  }
}

/** Throws a {@link Violation} if a small request fails or is slow, or if a value is sent needlessly or is lost. */
export function checkLargeValues(load: LargeValues): Promise<void> {
  const { members, author, valueBytes, transferMs, fault } = load
  const roundTripMs = FIVE_SITES_MS.slice(0, members)
  const copies = roundTripMs.map(() => roundTripMs.map(() => 0))
  const links = {
    bytesPerMs: (from: number, to: number) =>
      valueBytes / transferMs / (from === author && to === (author + 1) % members ? 1 : 2),
    fate: (from: number, to: number, { length }: Uint8Array) => {
      if (length > LARGE_BATCH_BYTES) ((copies[from] as number[])[to] as number)++
      return [(roundTripMs[from]?.[to] as number) / 2]
    },
  }
  const run = async (cluster: Sites) => {
    const healthy = cluster.sites.filter((_, id) => fault === 'none' || id !== author)
    const problems: string[] = []
    let hasEnded = false
    const clients = healthy.flatMap((site) =>
      smallRequests(site, load).map(async (command) => {
        const connection = site.redis()
        for (; !hasEnded; await cluster.sleep(REST_MS)) {
          const { result, roundTrips } = await site.cost(() => connection.call(...command))
          const ms = Math.round(roundTrips * site.floorMs)
          if (result instanceof Failure || (fault === 'none' && ms > MAX_SMALL_MS))
            problems.push(`${command.join(' ')} at site ${site.runner.id}: ${JSON.stringify(result)} after ${ms} ms`)
        }
      }),
    )
    const { accepted, acknowledged } = await writeLargeValues(cluster, load)
    hasEnded = true
    await Promise.all(clients)
    const stored = await Promise.all(healthy.map((site) => site.redis().call('EXISTS', ...accepted)))
    // A write that has timed out is not proposed again if a fault makes it a no-op.
    const required = fault === 'none' ? accepted.length : acknowledged
    if (stored.some((keys) => typeof keys !== 'number' || keys < required || keys !== stored[0]))
      problems.push(`the sites have ${JSON.stringify(stored)} of ${accepted.length} values`)
    const maxCopies = (from: number, to: number) => accepted.length * copiesPerValue(load, from, to)
    // A link whose queue has reached its share of memory gets no more values, and its receiver fetches them elsewhere.
    // For a load that exceeds the share, this permits any sender, but still only one copy for each receiver.
    const { shares } = cluster.sites[0].runner.shared
    const mayOverflow = load.count * valueBytes > shares.linkBytes(members)
    const received = (to: number) => copies.reduce((sum, row) => sum + (row[to] as number), 0)
    const hasExtraCopies = mayOverflow
      ? copies.some((_, to) => received(to) > maxCopies(author, to))
      : copies.some((row, from) => row.some((count, to) => count > maxCopies(from, to)))
    if (hasExtraCopies) problems.push(`${accepted.length} values crossed the links ${JSON.stringify(copies)} times`)
    if (problems.length > 0) throw new Violation('Cost', `${problems[0]}: ${JSON.stringify(load)}`)
  }
  return withSites(run, { roundTripMs, requestTimeoutMs: REQUEST_TIMEOUT_MS, links })
}

/** A key of its own, a contended key, and a key that the author writes after each large value. */
function smallRequests({ runner }: Site, { author }: LargeValues): RedisCommand[] {
  return [
    ['INCR', `own${runner.id}`],
    ['INCR', 'hot'],
    ['GET', `own${author}`],
  ]
}

/** After a reset, a value may be sent again, and once more if a recovery has made its instance a no-op. */
function copiesPerValue({ author, fault }: LargeValues, from: number, to: number): number {
  if (to === author) return 0
  if (fault === 'none') return Number(from === author)
  return fault === 'reset' && from === author ? 3 : 1
}

interface Written {
  /** The keys of the values that were not refused. */
  readonly accepted: string[]
  /** The number of writes that succeeded. */
  readonly acknowledged: number
}

async function write(site: Site, key: string, load: LargeValues): Promise<GroupResponse['outcome']> {
  const value = 'x'.repeat(load.valueBytes)
  if (load.isEmbedded === true) {
    const group = encodeGroup([putCommand(key, value)])
    return await new Promise((resolve) => site.servers.replica.submit(group, ({ outcome }) => resolve(outcome)))
  }
  const reply = await site.redis().call('SET', key, value)
  if (!(reply instanceof Failure)) return 'done'
  return reply.text.startsWith('UNKNOWN') ? 'unknown' : 'refused'
}

/** Resolves once the values must have arrived. */
async function writeLargeValues({ sites, sleep, network }: Sites, load: LargeValues): Promise<Written> {
  const { author, count, transferMs, fault } = load
  await sleep(2000)
  let acknowledged = 0
  const writes = Array.from({ length: count }, async (_, i) => {
    await sleep(1000 * i)
    const outcome = await write(sites[author] as Site, `large${i}`, load)
    if (outcome === 'done') acknowledged++
    return outcome === 'refused' ? [] : [`large${i}`]
  })
  await sleep(1.5 * transferMs)
  for (const id of fault === 'none' ? [] : sites.keys()) {
    network.cut(author, id)
    network.cut(id, author)
  }
  if (fault === 'reset') network.healAll()
  const accepted = (await Promise.all(writes)).flat()
  await sleep((fault === 'none' ? 1 : 2) * 2 * transferMs * accepted.length + 2000)
  return { accepted, acknowledged }
}
