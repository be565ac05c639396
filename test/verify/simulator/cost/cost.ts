/**
 * Bounds the round trips and journal bytes of random pipelines, on three distant replicas without faults. It does not
 * cover a LAN, conflicts between clients, the memory limit, large replies or the first call of a script.
 */
import { latin1 } from '../../../../src/core/base/bytes.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import { encode } from '../applications/redis-client.ts'
import { Violation } from '../checks/violation.ts'
import { stream } from '../options.ts'
import { SETUP, type Words } from './calls.ts'
import { boundCall, CLIENT_KINDS, type ClientKind, connect, type Send } from './clients.ts'
import { drawPipelines, type Pipeline } from './pipelines.ts'

/** One round trip to the nearest majority, and a margin for turns, disks and pacing. */
export const MAX_ROUND_TRIPS = 1.15

/**
 * Each command may be a group of its own. That has a header, an allowance with its place in a stream, an expiry check,
 * and in the footprint a hash each for the stream and for the check.
 */
const GROUP_BYTES = 28 + 44 + 13 + 2 * 8

/** The length, header, time, seed, flags and counts of a data command, less the shortest RESP around its name. */
const COMMAND_BYTES = 4 + 4 + 8 + 8 + 2 + 4 - 10

/** The length of a key, and in the footprint a hash each for the key and for its namespace. */
const KEY_BYTES = 2 + 2 * 8

/** The records of an instance, without its batch. */
const INSTANCE_BYTES = 400

/** The additional margin for the record of change sums that may follow an instance. */
const SUM_BYTES = 64

/** The record that reserves the next slots of the replica's row. Even a single instance may have to write one. */
const RESERVATION_BYTES = 60

interface PipelineCost {
  /** The round trips of the call that was issued last, and of the slowest one. */
  readonly last: number
  readonly slowest: number
  readonly journalBytes: number
}

/**
 * Runs pipelines of all commands on one client, and throws a {@link Violation} at the first that costs too much.
 *
 * @param kind by default drawn from the seed
 * @param count runs only this many of the pipelines
 */
export async function checkCost(seed: number, kind?: ClientKind, count?: number): Promise<void> {
  const random = stream(seed, 'cost')
  // Redis connections have the most paths.
  const client = kind ?? (random.chance(0.4) ? 'Redis' : random.pick(CLIENT_KINDS))
  await withSites(async ({ sites, sleep }) => {
    const site = random.pick(sites)
    await checkPipelines(site, sleep, client, drawPipelines(random, client === 'Redis').slice(0, count))
  })
}

/** Like {@link checkCost}, for the given pipelines. */
export async function checkPipelines(
  site: Site,
  sleep: Sites['sleep'],
  client: ClientKind,
  pipelines: readonly Pipeline[],
): Promise<void> {
  const [setUp, send] = [await connect(site, 'Redis'), await connect(site, client)]
  for (const pipeline of pipelines) {
    await setUp(SETUP)
    // An earlier `READONLY` would hide the cost of linearizable reads.
    if (client === 'Redis') await send([['readwrite']])
    const [cost, bound] = [await measure(site, sleep, send, pipeline), boundOf(pipeline, client)]
    const excess = (['last', 'slowest', 'journalBytes'] as const).find((field) => cost[field] > bound[field])
    if (excess === undefined) continue
    const what = excess === 'journalBytes' ? 'journal bytes' : `round trips for the ${excess} call`
    const amounts = `${Number(cost[excess].toFixed(2))} ${what}, but at most ${bound[excess]} are allowed`
    throw new Violation('Cost', `${amounts}: ${client} client at site ${site.runner.id}, ${describe(pipeline)}`)
  }
}

async function measure(site: Site, sleep: Sites['sleep'], send: Send, { calls, gap }: Pipeline): Promise<PipelineCost> {
  const parts = calls.map(({ commands }) => commands)
  const { result, journalBytes } = await site.cost(() =>
    Promise.all(
      (gap === 0 ? [parts.flat()] : parts).map(async (commands, at) => {
        await sleep(at * gap * site.floorMs)
        return (await site.cost(() => send(commands))).roundTrips
      }),
    ),
  )
  return { last: result.at(-1) as number, slowest: Math.max(...result), journalBytes }
}

function boundOf({ calls, gap }: Pipeline, client: ClientKind): PipelineCost {
  const extra = client === 'Redis' ? calls.reduce((sum, { extra }) => sum + extra, 0) : 0
  const commands = calls.flatMap(({ commands }) => commands)
  const bytes = commands.reduce((sum, words) => sum + journalBytesOf(words), 0)
  const instances = (gap === 0 ? 1 : calls.length) + extra
  const resends = commands.some(addsMuch) ? 1 : 0
  return {
    last: MAX_ROUND_TRIPS + extra + resends,
    // A quorum read that is open when its connection writes starts again, in the stream.
    slowest: MAX_ROUND_TRIPS + extra + resends + (client === 'Redis' ? 1 : 0),
    journalBytes: (1 + resends) * (bytes + instances * (INSTANCE_BYTES + SUM_BYTES)) + RESERVATION_BYTES,
  }
}

/** The log holds keys apart from the other arguments, and a call need not spell them all: `MOVE` names two by one. */
function journalBytesOf(words: Words): number {
  const call = boundCall(words)
  const others = call === null ? words : [call.data.name, ...call.bound.args.map((arg) => latin1(arg))]
  const keyBytes = call?.bound.keys.reduce((sum, { length }) => sum + length + KEY_BYTES, 0) ?? 0
  return GROUP_BYTES + COMMAND_BYTES + encode(others).length + keyBytes
}

/** Whether a small command adds a megabyte. That may be more than was reserved for it, and then it halts by design. */
function addsMuch([name, , offset]: readonly string[]): boolean {
  return name === 'setrange' && Number(offset) >= 1e6
}

function describe({ calls, gap }: Pipeline): string {
  const names = [...new Set(calls.map(({ name }) => name))].join(', ')
  const texts = calls.flatMap(({ commands }) => commands).map((words) => words.join(' ').slice(0, 80))
  return `${calls.length} calls of ${names}, ${gap.toFixed(3)} round trips apart\n${texts.join('; ')}`
}
