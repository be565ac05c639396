import * as assert from 'uvu/assert'
import type { Client } from '../../../src/client/client.ts'
import { type ConnectOptions, connectOn } from '../../../src/client/connect.ts'
import type { Platform } from '../../../src/client/connection/platform.ts'
import type { Socket } from '../../../src/client/connection/socket.ts'
import type { EpochRunner } from '../../../src/consensus/node/epochs/epoch-runner.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { prepareLua } from '../../../src/server/redis/scripting/lua.ts'
import type { RedisOptions, RedisPort } from '../../../src/server/redis/server.ts'
import {
  type PausableCluster,
  type PausableOptions,
  withPausableCluster,
} from '../../consensus/node/pausable-cluster.ts'
import { runtimeOf } from '../../verify/simulator/applications/runtime.ts'
import { Servers } from '../../verify/simulator/applications/servers.ts'
import { Wire } from '../../verify/simulator/applications/wire.ts'
import { SimulatedProcess } from '../../verify/simulator/cluster/process.ts'
import { Counters } from '../../verify/simulator/counters.ts'
import { memberAddress, urlOf } from '../clusters/members.ts'
import { Random } from '../random.ts'
import { SiteConnection } from './site-connection.ts'

/** Virginia, Ireland and Tokyo. */
export const ROUND_TRIP_MS = [
  [0, 70, 152],
  [70, 0, 200],
  [152, 200, 0],
]

/** The same, then Oregon and Frankfurt. */
export const FIVE_SITES_MS = [
  [0, 70, 152, 64, 92],
  [70, 0, 200, 118, 26],
  [152, 200, 0, 98, 226],
  [64, 118, 98, 0, 142],
  [92, 26, 226, 142, 0],
]

/** What the cluster has spent on an action. */
export interface Cost<Result> {
  readonly result: Result
  /** The virtual time, in round trips from the site to its nearest majority. Turns and disks add a small fraction. */
  readonly roundTrips: number
  /** The instances that the site has executed, and the bytes that it has added to its journal. */
  readonly instances: number
  readonly journalBytes: number
}

/** One replica of the key-value store with the shipped servers, and clients next to it. */
export class Site {
  readonly runner: EpochRunner
  readonly process: SimulatedProcess
  readonly machine: KeyValueStore
  /** The round trip to the nearest majority. */
  readonly floorMs: number
  readonly servers: Servers
  readonly #cluster: PausableCluster
  readonly #random: Random

  constructor(
    cluster: PausableCluster,
    id: number,
    machine: KeyValueStore,
    floorMs: number,
    redis?: Partial<RedisOptions>,
  ) {
    this.runner = cluster.members[id] as EpochRunner
    this.process = cluster.processes[id] as SimulatedProcess
    this.machine = machine
    this.floorMs = floorMs
    this.#cluster = cluster
    this.#random = new Random(id + 1)
    const fail = (error: unknown) => cluster.time.after(0, () => assert.unreachable(String(error)))
    const boot = { id, number: 1, address: memberAddress(id) }
    const run = { runner: this.runner, process: this.process, machine, boot, onEnd: () => {} }
    this.servers = new Servers({ fail, counters: new Counters(), options: { seed: 1 } }, run, redis)
  }

  get port(): RedisPort {
    return this.servers.redis as RedisPort
  }

  /** Opens a connection to the Redis port. */
  redis(): SiteConnection {
    return new SiteConnection(this.port, this.process)
  }

  /** Connects the client library to this site only. */
  library<Machine = unknown>(options: ConnectOptions = {}): Promise<Client<Machine>> {
    return connectOn(this.platform(), urlOf(memberAddress(this.runner.id)), { learn: false, ...options })
  }

  /** Creates a host for the client library, on which every URL leads to this site. */
  platform(): Platform {
    const host = new SimulatedProcess(this.#cluster.time, { rate: 1, turnMs: 0.01 })
    return {
      ...runtimeOf(host, this.#random),
      randomBytes: (count) => Uint8Array.from({ length: count }, () => this.#random.below(256)),
      openSocket: async () => this.#openSocket(host),
    }
  }

  /** Runs an action, and counts all that this site does until it has ended. */
  async cost<Result>(action: () => Promise<Result>): Promise<Cost<Result>> {
    const before = this.#totals()
    const result = await action()
    const after = this.#totals()
    return {
      result,
      roundTrips: (after.ms - before.ms) / this.floorMs,
      instances: after.instances - before.instances,
      journalBytes: after.journalBytes - before.journalBytes,
    }
  }

  /** The replicas take no checkpoints, so their journals only grow. */
  #totals(): { ms: number; instances: number; journalBytes: number } {
    const { time, disks } = this.#cluster
    const instances = [...this.runner.member.core.executed.vector].reduce((sum, slot) => sum + slot, 0)
    return { ms: time.now, instances, journalBytes: disks[this.runner.id]?.bytes as number }
  }

  #openSocket(host: SimulatedProcess): Socket {
    const wire = new Wire({ time: this.#cluster.time, healed: true, options: {} }, this.#random, host, this.process)
    const closed = () => socket.onclose?.()
    const end = wire.client({ data: (data) => socket.onmessage?.({ data }), end: closed, reset: closed })
    const socket: Socket = {
      binaryType: 'nodebuffer',
      bufferedAmount: 0,
      send: (bytes) => end.send(bytes),
      close: () => end.close(),
      onmessage: null,
      onopen: null,
      onclose: null,
      onerror: null,
    }
    this.servers.acceptLibrary(wire)
    return socket
  }
}

export interface Sites extends Pick<PausableCluster, 'network' | 'addedSyncMs'> {
  readonly sites: readonly [Site, Site, Site]
  /** Resolves after this much virtual time. */
  sleep(ms: number): Promise<void>
}

export interface SitesOptions extends PausableOptions {
  readonly requestTimeoutMs?: number
  readonly memoryLimitBytes?: number
  readonly redis?: Partial<RedisOptions>
  readonly storeOf?: (id: number, process: SimulatedProcess) => KeyValueStore
  /** The test fails if it takes this much virtual time. */
  readonly maxMs?: number
}

/** Runs `body` with ready sites, by default three, and no faults. Virtual time advances whenever `body` waits. */
export async function withSites(
  body: (sites: Sites) => Promise<void>,
  {
    roundTripMs = ROUND_TRIP_MS,
    requestTimeoutMs = 5000,
    memoryLimitBytes = 1 << 30,
    storeOf = () => new KeyValueStore(),
    maxMs = 600_000,
    redis = {},
    ...others
  }: SitesOptions = {},
): Promise<void> {
  await prepareLua()
  const machines: KeyValueStore[] = []
  const machineOf = (id: number, process: SimulatedProcess) => {
    machines[id] = storeOf(id, process)
    return machines[id]
  }
  const run = async (cluster: PausableCluster) => {
    const { time, members, network, addedSyncMs } = cluster
    const siteOf = (id: number) =>
      new Site(
        cluster,
        id,
        machines[id] as KeyValueStore,
        Math.min(...(roundTripMs[id] as number[]).toSpliced(id, 1)),
        redis,
      )
    const sites = roundTripMs.map((_, id) => siteOf(id)) as [Site, Site, Site]
    const sleep = (ms: number) => new Promise<void>((resolve) => time.after(ms, resolve))
    for (const { shared } of members) shared.memoryLimit.setOwn(memoryLimitBytes)
    let hasEnded = false
    const ended = sleep(500)
      .then(() => body({ sites, sleep, network, addedSyncMs }))
      .finally(() => {
        hasEnded = true
      })
    time.unsettled++
    const ran = time.run(time.now + maxMs, () => hasEnded)
    await Promise.all([ended, ran.then((isInTime) => assert.ok(isInTime, 'the test does not end'))])
    time.unsettled--
  }
  await withPausableCluster(machineOf, requestTimeoutMs, run, { roundTripMs, ...others })
}
