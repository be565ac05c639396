/**
 * A Redis client that resends a command whenever its connection closes, as ioredis does, must get a reply to a long
 * command. Otherwise it causes one outage after another.
 *
 * The command is sent only while all replicas are ready. Its work is only counted, and precedes its real effects.
 */
import { COMMAND_LIMITS } from '../../../../src/consensus/execution/allowance.ts'
import { CLOSED } from '../../../support/sites/site-connection.ts'
import { ROUND_TRIP_MS, type Sites, withSites } from '../../../support/sites/sites.ts'
import { LaboriousStore, working } from '../../../support/store/laborious-store.ts'
import { Failure, type RedisCommand, type Reply } from '../applications/redis-client.ts'
import { Violation } from '../checks/violation.ts'
import { stream } from '../options.ts'

const COUNT = "redis.call('incr', KEYS[1])"
const UNDECLARED = "for i = 1, 20 do redis.call('get', '{job' .. i .. '}') end"
const COUNTER = '{counter}'

const grow = (name: string) => `for i = 1, 6 do redis.call('setrange', KEYS[1] .. '${name}' .. i, 1e6, 'x') end`
const script = (text: string, work: string): RedisCommand => ['eval', text, '1', COUNTER, work]

/** Requests by what their long attempt finds out. The last command is the long one, and a write counts its runs. */
const REQUESTS = {
  'a write': (work) => [script(COUNT, work)],
  'a write that grows': (work) => [script(`${COUNT} ${grow('a')}`, work)],
  'a write that grows, behind another': (work) => [
    // The read fails, but caches the script.
    ['eval_ro', `${COUNT} ${grow('b')}`, '1', COUNTER],
    script(grow('a'), working(70)),
    script(`${COUNT} ${grow('b')}`, work),
  ],
  'a write with an undeclared key': (work) => [script(`${COUNT} ${UNDECLARED}`, work)],
  'a transaction with an undeclared key': (work) => [['multi'], script(COUNT, work), script(UNDECLARED, ''), ['exec']],
  'a read with an undeclared key': (work) => [['eval_ro', UNDECLARED, '0', work]],
  'a pop': (work) => [['lmpop', '2', 'jobs', work, 'left']],
} satisfies Record<string, (work: string) => RedisCommand[]>

export interface LongRequest {
  readonly kind: keyof typeof REQUESTS
  readonly workMs: number
  readonly limitMs: number
  /** The time that each replica takes per ms of work. The client uses the first. */
  readonly slowdowns: readonly number[]
  readonly isAcrossRegions: boolean
  /** Whether other clients write the same hash tag at all replicas meanwhile. */
  readonly isContended: boolean
}

const LAN_MS = ROUND_TRIP_MS.map((row) => row.map(Math.sign))

export function drawLongRequest(seed: number): LongRequest {
  const random = stream(seed, 'long request')
  const slowdown = random.pick([1, 2, 4, 6])
  return {
    kind: random.pick(Object.keys(REQUESTS) as LongRequest['kind'][]),
    workMs: random.pick([300, 700, 1500, 3000, 1e6]),
    limitMs: random.pick([COMMAND_LIMITS.maxCommandWorkMs, 1000, 7000]),
    slowdowns: LAN_MS.map(() => slowdown * (0.6 + 0.8 * random.next())),
    isAcrossRegions: random.chance(0.3),
    isContended: random.chance(0.5),
  }
}

/** Makes the request twice. Resolves with the last reply of each; `OK` stands for any that is no error. */
export async function checkLongRequest(request: LongRequest): Promise<string[]> {
  const { kind, workMs, limitMs, slowdowns, isAcrossRegions } = request
  const commands = REQUESTS[kind](working(workMs))
  const outcomes: string[] = []
  const violation = (what: string) => new Violation('Long commands', `${what}: ${JSON.stringify(request)}`)
  const run = async (cluster: Sites) => {
    const [site] = cluster.sites
    await site.redis().call('config', 'set', 'max-command-work-ms', `${limitMs}`)
    await site.redis().call('rpush', 'jobs', 'a', 'b')
    const others = cluster.sites.map(async (other) => {
      for (let client = other.redis(); request.isContended && outcomes.length < 2; await cluster.sleep(50)) {
        if ((await client.call('incr', `${COUNTER}other`)) === CLOSED) client = other.redis()
      }
    })
    while (outcomes.length < 2) {
      const reply = await send(cluster, commands)
      if (reply === CLOSED) throw violation('the connection closed without a reply')
      outcomes.push(reply instanceof Failure ? reply.text : 'OK')
    }
    await Promise.all(others)
    if (kind === 'a read with an undeclared key') return
    const ask = async (...command: RedisCommand) => Number(await send(cluster, [command]))
    const runs = kind === 'a pop' ? 2 - (await ask('llen', 'jobs')) : await ask('get', COUNTER)
    if (runs !== outcomes.filter((outcome) => outcome === 'OK').length) throw violation(`${runs} runs for ${outcomes}`)
  }
  await withSites(run, {
    roundTripMs: isAcrossRegions ? ROUND_TRIP_MS : LAN_MS,
    requestTimeoutMs: 2000,
    storeOf: (id, process) => new LaboriousStore(slowdowns[id], (ms) => process.blocks(ms)),
  })
  return outcomes
}

/** Sends the commands on a new connection once all replicas are ready, and resolves with the last reply. */
async function send({ sites, sleep }: Sites, commands: readonly RedisCommand[]): Promise<Reply> {
  do await sleep(1000)
  while (sites.some(({ runner, process }) => process.paused || runner.notReady !== null))
  return (await sites[0].redis().pipeline(commands)).at(-1) as Reply
}
