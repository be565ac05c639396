/**
 * Joins the lives of each member into one history. The model must know at each step what will survive a later crash,
 * which only the restart shows.
 */
import type { Event, EventOf, Life, Trace } from './trace.ts'

/** A state from which a life may start. */
interface Checkpoint {
  readonly signature: string
  /** The last journal value that it covers, as the model counts. */
  readonly number: number
  /** The index of its event in the trace. */
  readonly at: number
}

/** How a life continues its predecessor. */
export interface Restart {
  /** Undefined if the life has restored a state of which its member never took a checkpoint. */
  readonly checkpoint: Checkpoint | undefined
  /** The last journal value that has survived, as the model counts. */
  readonly lastValue: number
}

export class History {
  /** The events of the lives that count. */
  readonly events: readonly Event[]
  readonly #renumbers: boolean
  /** For each life that counts, the model's number of a journal value minus that of the core. */
  readonly #offsets = new Map<Life, number>()
  readonly #restarts = new Map<Life, Restart>()
  readonly #successors = new Map<Life, Life>()
  /** The indexes of the snapshots that a restart or a `settle` proves to be on the disk. */
  readonly #saved = new Set<number>()

  /** @param renumbers see `Driver.renumbers` */
  constructor({ events }: Trace, renumbers: boolean) {
    this.#renumbers = renumbers
    // A replay that a crash interrupts has no effect, and the next one repeats it.
    const started = events.filter(({ life }) => life.lastReplayed !== undefined)
    for (const onDisk of groupsOf(started, ({ life }) => `${life.row} ${life.disk}`)) {
      // A member that has lost its disk may start with an empty one, on which it must take no part.
      if (onDisk.some(takesPart)) this.#join(onDisk)
    }
    this.events = events.filter(({ life }) => this.#offsets.has(life))
  }

  /** Returns the model's number for the journal value of an event. */
  numberOf({ life, number }: { readonly life: Life; readonly number: number }): number {
    return number + (this.#offsets.get(life) as number)
  }

  /** Returns undefined for the life with which a member enters the epoch. */
  restartOf(life: Life): Restart | undefined {
    return this.#restarts.get(life)
  }

  isSaved({ at }: EventOf<'snapshot'>): boolean {
    return this.#saved.has(at)
  }

  /** Returns whether the next life has the record; undefined if there is no such life. */
  survives(event: EventOf<'record'>): boolean | undefined {
    const successor = this.#successors.get(event.life)
    if (successor === undefined) return undefined
    const { lastValue, checkpoint } = this.#restarts.get(successor) as Restart
    return this.numberOf(event) <= lastValue || event.at < (checkpoint?.at ?? 0)
  }

  #join(onDisk: readonly Event[]): void {
    let disk = new Disk()
    for (const events of groupsOf(onDisk, ({ life }) => life)) {
      const { life, at } = events[0] as Event
      const replayed = events.find((event) => event.kind === 'replay')
      if (replayed === undefined && !disk.hasSynced && disk.withSignatureOf(life).length === 0) {
        // A member is silent until the checkpoint with which it enters is durable. After a crash it may use another.
        for (const earlier of disk.lives) this.#offsets.delete(earlier)
        disk = new Disk()
        disk.checkpoints.push({ signature: life.restored.signature, number: 0, at })
        this.#offsets.set(life, -(life.lastReplayed as number))
      } else this.#restart(disk, life, replayed)
      disk.lives.push(life)
      for (const event of events) this.#follow(disk, event, events)
    }
  }

  /**
   * Finds the newest checkpoint that has the restored contents, and is followed by the replayed journal.
   *
   * The match is by executed and open instances; batches, states and restored dependencies are not compared. The model
   * does not see the checkpoint store, so a restart may use an older checkpoint unnoticed, unless it falls behind an
   * install.
   */
  #restart(disk: Disk, life: Life, replayed: EventOf<'replay'> | undefined): void {
    const previous = disk.lives.at(-1) ?? life
    const offsetWith = (checkpoint?: Checkpoint) =>
      (this.#renumbers ? checkpoint?.number : this.#offsets.get(previous)) ?? 0
    const checkpoint = disk.withSignatureOf(life).findLast((candidate) => {
      const number = (replayed?.number ?? (life.lastReplayed as number) + 1) + offsetWith(candidate)
      return number > candidate.number && (replayed === undefined || disk.values[number] === replayed.first)
    })
    const offset = offsetWith(checkpoint)
    this.#offsets.set(life, offset)
    this.#successors.set(previous, life)
    this.#restarts.set(life, { checkpoint, lastValue: (life.lastReplayed as number) + offset })
    if (checkpoint === undefined) return
    this.#saved.add(checkpoint.at)
    disk.checkpoints.length = disk.checkpoints.indexOf(checkpoint) + 1
  }

  #follow(disk: Disk, event: Event, ofLife: readonly Event[]): void {
    if (event.kind === 'sync') disk.hasSynced = true
    if (event.kind === 'write') disk.values[this.numberOf(event)] = event.first
    if (event.kind === 'snapshot') {
      disk.checkpoints.push({ signature: event.contents.signature, number: this.numberOf(event), at: event.at })
    }
    if (event.kind === 'settle') this.#saved.add(snapshotFor(event, ofLife)?.at ?? -1)
  }
}

/** What the lives so far may have left on a disk. */
class Disk {
  readonly lives: Life[] = []
  readonly checkpoints: Checkpoint[] = []
  /** By the model's number, the name of the first record in each journal value. */
  readonly values: (string | undefined)[] = []
  hasSynced = false

  withSignatureOf({ restored }: Life): Checkpoint[] {
    return this.checkpoints.filter(({ signature }) => signature === restored.signature)
  }
}

function takesPart({ kind, life }: Event): boolean {
  const { executed, beyond } = life.restored
  if (kind === 'begin') return [...executed, ...beyond.flat()].some((slot) => slot > 0)
  return kind === 'record' || kind === 'install' || kind === 'read' || kind === 'respond'
}

function snapshotFor({ at, checkpoint }: EventOf<'settle'>, events: readonly Event[]): Event | undefined {
  const textOf = (executed: object) => JSON.stringify(executed, ['executed', 'beyond'])
  return events.findLast(
    (event) => event.kind === 'snapshot' && event.at < at && textOf(event.contents) === textOf(checkpoint),
  )
}

function groupsOf(events: readonly Event[], keyOf: (event: Event) => unknown): Event[][] {
  const groups = new Map<unknown, Event[]>()
  for (const event of events) {
    const group = groups.get(keyOf(event))
    if (group === undefined) groups.set(keyOf(event), [event])
    else group.push(event)
  }
  return [...groups.values()]
}
