import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import type { Random } from '../../../support/random.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import type { Outage } from './failover.ts'

/**
 * - A `silent cut` keeps the messages in its links.
 * - A `suspension` stops a whole machine: the process and its links. A `sleep` also stops its monotonic clock.
 * - A `busy` process computes between two turns, and a `long command` does so in the state machine.
 * - A `slow` member executes a sustained load of its peers at a fraction of their speed.
 */
export const FAULTS = [
  'freeze',
  'suspension',
  'sleep',
  'busy',
  'long command',
  'slow',
  'cut',
  'silent cut',
  'crash',
  'silent cut, then a crash',
] as const
export type Fault = (typeof FAULTS)[number]

/** The shortest duration of a `slow` fault, which leaves the member enough time to notice it. */
export const MIN_SLOW_MS = 6000

const LOAD_KEY = 'sustained load'
const LOAD_INTERVAL_MS = 25

/** The load takes a slow member this many times as long as it lasts. */
const SLOWDOWNS = [5, 8]

/** Starts the fault of a replica, and returns what ends it once the network has healed. */
export function inject(world: World, victim: SimulatedReplica, outage: Outage, random: Random): () => void {
  const run = victim.run as ReplicaRun
  const { process } = run
  const fault = outage.faults[victim.id] as Fault
  switch (fault) {
    case 'crash':
      victim.crash()
      return () => victim.start()
    case 'freeze':
    case 'suspension':
    case 'sleep':
      if (fault !== 'freeze') isolate(world, victim, 'silent')
      if (fault === 'sleep') process.sleep()
      else process.pause()
      return () => process.resume()
    case 'busy':
      process.run(() => process.blocks(outage.durationMs))
      return () => {}
    case 'long command': {
      const end = beforeEachCommand(run, () => {
        end()
        process.blocks(outage.durationMs)
      })
      return end
    }
    case 'slow':
      return slowDown(world, run, outage, random.pick(SLOWDOWNS))
    case 'cut':
    case 'silent cut':
      isolate(world, victim, fault === 'cut' ? 'closed' : 'silent')
      return () => {}
    case 'silent cut, then a crash':
      isolate(world, victim, 'silent')
      return () => {
        victim.crash()
        world.time.after(1500, () => victim.start())
      }
  }
}

function isolate({ network, replicas }: World, victim: SimulatedReplica, how: 'closed' | 'silent'): void {
  for (const { id } of replicas) {
    network.cut(victim.id, id, how)
    network.cut(id, victim.id, how)
  }
}

/** Calls `listener` with each command that the replica applies, until the returned function is called. */
function beforeEachCommand({ machine }: ReplicaRun, listener: (command: Buffer) => void): () => void {
  const { apply } = machine
  machine.apply = (bytes, start, end, result) => {
    listener(Buffer.from(bytes.subarray(start, end)))
    apply(bytes, start, end, result)
  }
  return () => {
    machine.apply = apply
  }
}

function slowDown({ replicas, time }: World, victim: ReplicaRun, { faults }: Outage, slowdown: number): () => void {
  const survivor = replicas.find(({ id }) => !(id in faults)) as SimulatedReplica
  const { process, runner } = survivor.run as ReplicaRun
  const key = `${LOAD_KEY} ${victim.boot.id}`
  let hasEnded = false
  const write = (): void => {
    if (hasEnded) return
    process.run(() => runner.requests.submit(encodeGroup([putCommand(key, 'v')]), () => {}))
    time.after(LOAD_INTERVAL_MS, write)
  }
  write()
  const end = beforeEachCommand(victim, (command) => {
    if (command.includes(key)) victim.process.blocks(slowdown * LOAD_INTERVAL_MS)
  })
  return () => {
    hasEnded = true
    end()
  }
}
