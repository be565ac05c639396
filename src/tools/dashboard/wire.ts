import type { InstanceEvent } from '../../consensus/trace/events.ts'

const FIELDS = [
  ...['atMs', 'replica', 'row', 'slot', 'phase', 'ballot', 'deps', 'path', 'component', 'commands', 'keys'],
] as readonly (keyof InstanceEvent)[]

/** An event as an array of its fields: thousands of them are sent in a second. */
export type Packed = readonly unknown[]

export function pack(event: InstanceEvent): Packed {
  return FIELDS.map((field) => (field === 'atMs' ? Math.round(event.atMs * 10) / 10 : event[field]))
}

export function unpack(packed: Packed): InstanceEvent {
  return Object.fromEntries(FIELDS.map((field, i) => [field, packed[i]])) as unknown as InstanceEvent
}

/** What `GET /events` sends: one of these as the data of each event. */
export type Told =
  | {
      /** Packed; see {@link pack}. */
      readonly instances: readonly Packed[]
      /** How many others have executed since the last event and are not shown. */
      readonly skipped: number
    }
  | { readonly vitals: Vitals }

/** The state of the cluster, once a second, as one replica learns it. */
export interface Vitals {
  /** By the clock of that replica's machine, in ms since 1970. */
  readonly atMs: number
  /** The id of the replica that says this. */
  readonly by: number | null
  /** What the replicas say of themselves, this replica first. */
  readonly replicas: readonly ReplicaStatus[]
  /** The states of members that are not up and answer their clients nevertheless, by id. */
  readonly silent: Readonly<Record<string, string>>
}

/** The part of the answer to `GET /status` that is shown. */
export interface ReplicaStatus {
  readonly id: number | null
  readonly ready: boolean
  readonly reason: string
  readonly epoch: number
  /** The members, by row. */
  readonly replicas: readonly { readonly id: number; readonly client: string; readonly up: boolean }[]
  readonly counts: {
    readonly fast: number
    readonly slow: number
    readonly recovered: number
    readonly commands: number
  }
  /** By the id of the peer. */
  readonly roundTripMs: Readonly<Record<string, number>>
  readonly journalWriteMs: number
  readonly oldestUncommittedMs: number
  readonly executed: readonly number[]
  /** What an operator should change, and whether nobody may write. Other versions do not say it. */
  readonly warnings?: readonly string[]
  readonly readOnly?: boolean
}

/** Reads the data of events from the pieces of a stream; what is not whole yet waits for the next piece. */
export class ToldReader {
  #rest = ''

  /** Throws a `SyntaxError` for what is no event of this stream. */
  read(piece: string): Told[] {
    const lines = (this.#rest + piece).split('\n')
    this.#rest = lines.pop() as string
    return lines.filter((line) => line.startsWith('data: ')).map((line) => JSON.parse(line.slice(6)) as Told)
  }
}
