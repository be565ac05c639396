import type { StateMachine } from '../../execution/machine.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { Membership } from '../../protocol/membership.ts'
import { MAX_MEMORY_LIMIT_BYTES } from '../../system/memory.ts'
import type { Logger } from '../logger.ts'
import type { TurnPart } from '../turn-part.ts'

/** The message for a full cluster, in the log and in the status. */
export const MEMORY_FULL = 'the memory limit is reached: writes that add data are refused'

/**
 * The cluster is reported as full when less than the first fraction of the limit is free, because the last write rarely
 * fits exactly. It stays so until the second fraction is free.
 */
const FULL = 1 / 100
const RECOVERED = 1 / 20

/**
 * The memory limit of the cluster as one replica knows it, across epochs: the smallest limit among the members, which
 * send theirs in every heartbeat. A member that is down counts with its last limit, because it has to load the state
 * when it returns. That limit is forgotten when the member is removed, or when this replica restarts.
 */
export class MemoryLimit implements TurnPart {
  readonly #machine: Pick<StateMachine, 'liveBytes'>
  readonly #logger: Logger
  readonly #configuredBytes: number
  #ownBytes: number
  /** The limits of the other members, by id. */
  readonly #peers = new Map<number, number>()
  #bytes: number
  #wasFull = false

  constructor(machine: Pick<StateMachine, 'liveBytes'>, logger: Logger, bytes = MAX_MEMORY_LIMIT_BYTES) {
    this.#machine = machine
    this.#logger = logger
    this.#configuredBytes = this.#ownBytes = this.#bytes = bytes
  }

  /** The limit of the cluster. */
  get bytes(): number {
    return this.#bytes
  }

  /** The limit of this replica. */
  get ownBytes(): number {
    return this.#ownBytes
  }

  /** The bytes left below the limit: negative above it, and infinite if the machine does not report its size. */
  get freeBytes(): number {
    const { liveBytes } = this.#machine
    return liveBytes === undefined ? Number.POSITIVE_INFINITY : this.#bytes - liveBytes
  }

  /** See `Requests.setMemoryLimit`. */
  setOwn(bytes: number | null): void {
    this.#ownBytes = Math.min(bytes ?? this.#configuredBytes, MAX_MEMORY_LIMIT_BYTES)
    this.#update()
  }

  /** Records the limit in a member's heartbeat; 0 stands for none. */
  heard(id: number, bytes: number): void {
    if (bytes === 0 || this.#peers.get(id) === bytes) return
    this.#peers.set(id, bytes)
    this.#update()
  }

  /** Forgets the limits of replicas that are no longer members. */
  keepOnly({ members }: Membership): void {
    for (const id of this.#peers.keys()) if (!members.some((member) => member.id === id)) this.#peers.delete(id)
    this.#update()
  }

  /** Logs when the cluster becomes full, and when it has room again. */
  poll(): void {
    const isFull = this.#isFull
    if (isFull === this.#wasFull) return
    this.#wasFull = isFull
    this.#logger.warn(this.#logFields, isFull ? MEMORY_FULL : 'the state is below the memory limit again')
  }

  /** Whether the state is at the limit, or has not moved well below it since. */
  get #isFull(): boolean {
    return this.freeBytes < (this.#wasFull ? RECOVERED : FULL) * this.#bytes
  }

  get metrics(): Pick<Metrics, 'liveBytes' | 'memoryLimitBytes' | 'ownMemoryLimitBytes' | 'memoryFull'> {
    const { liveBytes = null } = this.#machine
    return {
      liveBytes,
      memoryLimitBytes: liveBytes === null ? null : this.#bytes,
      ownMemoryLimitBytes: liveBytes === null ? null : this.#ownBytes,
      memoryFull: Number(this.#isFull),
    }
  }

  get #logFields(): object {
    return { liveBytes: this.#machine.liveBytes, limitBytes: this.#bytes }
  }

  #update(): void {
    const bytes = Math.min(this.#ownBytes, ...this.#peers.values())
    if (bytes === this.#bytes) return
    this.#bytes = bytes
    const [member = 'this replica'] = [...this.#peers].find(([, limit]) => limit === bytes) ?? []
    this.#logger.info({ ...this.#logFields, member }, 'memory limit of the cluster changed')
  }
}
