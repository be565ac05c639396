import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import type { ReplicaOptions } from '../../../src/consensus/node/options.ts'
import { TestCa } from '../../support/clusters/certificates.ts'
import { ProcessCluster } from '../../support/clusters/process-cluster.ts'
import { freePorts } from '../../support/ports.ts'
import { programLine } from '../../support/program.ts'
import { TcpProxy } from '../../support/tcp-proxy.ts'
import { HANG_MS } from '../../support/until.ts'
import { type PortNumbers, Ports, SECRET } from './ports.ts'
import type { Actions, Setup } from './subject.ts'

export const IDS = [0, 1, 2] as const

export interface ClusterOptions {
  readonly tls?: boolean
  /** Whether the replicas reach each other through proxies; see {@link Cluster.proxies}. */
  readonly proxies?: boolean
  readonly replica?: Pick<ReplicaOptions, 'checkpointIntervalBytes' | 'sessionTtlMs' | 'followerSecret'>
}

/**
 * Keeps V8 from changing what is measured. It would compile functions again over thousands of repetitions, discard
 * unused bytecode, resize the young generation, and free memory in the background after a collection.
 */
const V8_FLAGS = [
  '--expose-gc',
  '--no-opt',
  '--no-maglev',
  '--always-sparkplug',
  '--no-lazy-feedback-allocation',
  '--no-flush-bytecode',
  '--min-semi-space-size=2',
  '--max-semi-space-size=2',
  '--single-threaded',
]

/**
 * By default, glibc keeps freed memory in an arena for each thread, and learns to keep large blocks too. The gate's
 * startup snapshot and its cache of compiled code have other flags.
 */
const ENVIRONMENT = {
  MALLOC_ARENA_MAX: '1',
  MALLOC_MMAP_THRESHOLD_: '131072',
  NODE_OPTIONS: '',
  NODE_COMPILE_CACHE: '',
}

/** The process of `subject.ts`, and the ways to reach it. Replica 1 has the LMDB journal, and the others have files. */
export class Cluster extends Ports {
  /** By replica: the proxy through which the others reach it. Empty without the option. */
  readonly proxies: readonly TcpProxy[]
  readonly #process: ChildProcess
  readonly #processes: ProcessCluster
  readonly #calls = new Map<number, (response: { result?: unknown; error?: string }) => void>()
  #nextCall = 0

  /** Resolves when all replicas are ready. */
  static async open(options: ClusterOptions): Promise<Cluster> {
    const processes = new ProcessCluster()
    const ports = { peer: await freePorts(3), client: await freePorts(3), redis: await freePorts(3) }
    const tls = options.tls ? await (await TestCa.make()).sign(['127.0.0.1']) : null
    const proxies = options.proxies ? await Promise.all(ports.peer.map((port) => TcpProxy.open(port))) : []
    const replicas = IDS.map((id) => {
      return {
        clientPort: ports.client[id] as number,
        redisPort: ports.redis[id] as number,
        options: {
          id,
          peers: IDS.map((to) => `127.0.0.1:${proxies[to]?.port ?? ports.peer[to]}`),
          listen: `127.0.0.1:${ports.peer[id]}`,
          data: processes.path(id),
          journal: id === 1 ? 'lmdb' : 'file',
          secret: SECRET,
          requestTimeoutMs: HANG_MS,
          // Replica 2 uses uWebSockets.js where it loads.
          ...(id < 2 && { server: 'node' as const }),
          ...(tls && { tls }),
          ...options.replica,
        },
      } as const
    })
    const setup: Setup = { folder: processes.folder, replicas }
    // The first stack trace would load the source map into the heap.
    const program = await programLine(join(import.meta.dirname, 'subject.ts'))
    const line = [...V8_FLAGS, ...program.filter((word) => word !== '--enable-source-maps'), JSON.stringify(setup)]
    const child = processes.spawn(line, { env: ENVIRONMENT, ipc: true }, [process.execPath]).process
    await Promise.race([once(child, 'message'), once(child, 'exit')])
    const cluster = new Cluster(child, processes, ports, tls?.ca ?? null, proxies)
    await cluster.call('ready')
    return cluster
  }

  private constructor(
    child: ChildProcess,
    processes: ProcessCluster,
    ports: PortNumbers,
    ca: string | null,
    proxies: readonly TcpProxy[],
  ) {
    super(ports, ca)
    this.#process = child
    this.#processes = processes
    this.proxies = proxies
    child.on('message', (response: { id: number }) => this.#calls.get(response.id)?.(response as object))
    child.on('exit', () => {
      for (const respond of this.#calls.values()) respond({ error: 'the process of the replicas has ended' })
    })
  }

  /** Calls an action of `subject.ts`. */
  call<Name extends keyof Actions>(name: Name, ...[argument]: Parameters<Actions[Name]>): ReturnType<Actions[Name]> {
    const id = this.#nextCall++
    return new Promise<unknown>((resolve, reject) => {
      this.#calls.set(id, ({ result, error }) => {
        this.#calls.delete(id)
        if (error === undefined) resolve(result)
        else reject(new Error(error))
      })
      this.#process.send({ id, name, argument }, (error) => error && reject(error))
    }) as ReturnType<Actions[Name]>
  }

  async close(): Promise<void> {
    await this.#processes.close()
    await Promise.all(this.proxies.map((proxy) => proxy.close()))
  }
}
