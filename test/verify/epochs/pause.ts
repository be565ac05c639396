import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import type { ReadMode } from '../../../src/consensus/node/base/requests.ts'
import { rolloverOf } from '../../../src/consensus/node/epochs/changes.ts'
import { wasmEngine } from '../../support/clusters/engine-makers.ts'
import { SiteConnection } from '../../support/sites/site-connection.ts'
import { Failure, type RedisCommand } from '../simulator/applications/redis-client.ts'
import { Servers } from '../simulator/applications/servers.ts'
import { type QuietOverrides, quietOptions } from '../simulator/cluster/quiet.ts'
import type { ReplicaRun } from '../simulator/cluster/replica-run.ts'
import { World } from '../simulator/cluster/world.ts'
import { type Replica, reached, settled } from './steps.ts'

/** The costs that a pause is measured in. A handshake takes one round trip here, and three over TCP. */
export interface Costs {
  readonly roundTripMs: number
  readonly syncMs: number
}

/** Returns a bootstrapped cluster of key-value stores, in which every round trip and every sync takes the same time. */
export async function uniformCluster(
  members: number,
  { roundTripMs, syncMs }: Costs,
  quiet: QuietOverrides = {},
): Promise<World> {
  const base = quietOptions(members, { bytesPerMs: 1e6, ...quiet })
  const checkpoints = { ...base.checkpoints, minBytes: 1 << 30, minInstances: 1 << 30, sliceBytes: 1 << 20 }
  const disk = { ...base.disk, minMs: syncMs, maxMs: syncMs }
  const network = { delayMs: () => roundTripMs / 2, fate: () => [roundTripMs / 2] }
  const world = new World({ ...base, machine: 'kv', checkpoints, disk }, wasmEngine, {}, network)
  // Handshakes and clients continue in promises.
  world.time.unsettled++
  for (const replica of world.replicas) replica.start()
  await reached(world, () => world.isAtRest(), 'bootstrapped')
  return world
}

/** Starts the next epoch with the same members, as a full backlog does. */
export function rollOver({ run }: Replica): void {
  const { process, runner } = run as ReplicaRun
  process.run(() => void runner.member.epochEnd.propose(rolloverOf(runner.node.members, runner.cluster)))
}

/** Sends one request on a key. Resolves with null, or with the error. */
export type Request = (key: string) => Promise<string | null>

/** Connects a client to the servers of a replica. */
export type Connect = (servers: Servers, run: ReplicaRun) => Request

export function redisClient(commandOf: (key: string) => RedisCommand): Connect {
  return ({ redis }, { process }) => {
    const connection = new SiteConnection(redis as NonNullable<Servers['redis']>, process)
    return async (key) => {
      const reply = await connection.call(...commandOf(key))
      return reply instanceof Failure ? reply.text : null
    }
  }
}

/** A client that enters the replica as the HTTP port and the WebSocket of the library do, and never retries. */
export function plainClient(commandOf: (key: string) => Uint8Array, mode: ReadMode): Connect {
  return ({ replica }) =>
    (key) =>
      new Promise((resolve) =>
        replica.read(encodeGroup([commandOf(key)]), mode, (response) =>
          resolve(response.outcome === 'done' ? null : `${response.code}: ${response.message}`),
        ),
      )
}

/** What the clients of one kind have noticed. */
export interface Noticed {
  longestMs: number
  readonly errors: Set<string>
}

/**
 * Runs `change` while each of `replicas` has clients of every kind, which send one request after the other. Their
 * pauses differ, so that some requests are in flight when the epoch ends, and others arrive after that.
 */
export async function noticedDuring(
  world: World,
  replicas: readonly Replica[],
  clients: Readonly<Record<string, Connect>>,
  change: () => Promise<void>,
): Promise<Map<string, Noticed>> {
  const { time } = world
  const noticed = new Map(Object.keys(clients).map((kind) => [kind, { longestMs: 0, errors: new Set<string>() }]))
  let hasEnded = false
  const repeat = async (request: Request, key: string, thinkMs: number, own: Noticed) => {
    while (!hasEnded) {
      const startMs = time.now
      const error = await request(key)
      own.longestMs = Math.max(own.longestMs, time.now - startMs)
      if (error !== null) own.errors.add(error)
      await new Promise<void>((resolve) => time.after(thinkMs, resolve))
    }
  }
  const loops = replicas.flatMap(({ id, run }) => {
    const servers = new Servers(world, run as ReplicaRun)
    return Object.entries(clients).flatMap(([kind, connect]) =>
      [3, 17].map((thinkMs) =>
        repeat(connect(servers, run as ReplicaRun), `${kind} ${id} ${thinkMs}`, thinkMs, noticed.get(kind) as Noticed),
      ),
    )
  })
  await world.run(50)
  const epoch = world.epochs.latest
  await change()
  await reached(world, () => replicas.every((replica) => replica.epoch > epoch && replica.ready), 'the next epoch')
  await world.run(100)
  hasEnded = true
  await settled(world, Promise.all(loops))
  assert.is(world.epochs.latest, epoch + 1)
  return noticed
}
