import type { Vector } from '../../../src/core/engine/engine.ts'
import type { Membership } from '../../../src/core/protocol/membership.ts'
import { type Batch, type Message, MessageType, Mode } from '../../../src/core/protocol/messages.ts'
import { nameOf } from '../../support/formats/batches.ts'
import { type Checkpoint, checkpointText } from './checkpoint.ts'

/**
 * The response of a replica that has left the epoch of a request, with the closing checkpoint of that epoch: what had
 * executed in it, in order, and the next members.
 */
export interface Closed {
  readonly type: 'closed'
  readonly epoch: number
  readonly executed: readonly string[]
  readonly next: Membership
}

/** The sender holds a checkpoint of this epoch durably, as handshakes of its members show. */
export interface Holds {
  readonly type: 'holds'
  readonly epoch: number
}

/** A checkpoint, which is durable at the sender, for a peer of the same epoch (protocol.md §10). */
export interface CheckpointTransfer {
  readonly type: 'given'
  readonly epoch: number
  readonly checkpoint: Checkpoint
}

export type Wire = Message | Closed | Holds | CheckpointTransfer

/** What a heartbeat announces for truncation (protocol.md §10), per row. */
export interface Announcement {
  readonly committed: Vector
  readonly executed: Vector
  readonly floor: Vector
}

/** What can happen to one replica. Its text names it uniquely within a run; a trace consists of these texts. */
export type Input =
  | { readonly kind: 'deliver'; readonly from: number; readonly message: Wire; readonly text: string }
  | { readonly kind: 'propose'; readonly text: string }
  /** Begins a quorum read, which must see these commands: they have executed somewhere. */
  | { readonly kind: 'read'; readonly mustSee: readonly string[]; readonly text: string }
  /** Begins a recovery here, as a nudge or a due check does. */
  | { readonly kind: 'recover' | 'expire'; readonly row: number; readonly slot: number; readonly text: string }
  /** Receives the last heartbeat of each peer, if there is one, truncates what it may, and sends a heartbeat. */
  | { readonly kind: 'beat'; readonly heard: readonly (Announcement | null)[]; readonly text: string }
  /** The link to a crashed peer goes down here. */
  | { readonly kind: 'unlink'; readonly peer: number; readonly text: string }
  /**
   * `doom`: from now on nothing that the replica journals becomes durable. `restart`: it restarts with what is durable.
   * `settle`: it will never restart, so its journal no longer matters. `crash`: it stops permanently. `close`: its
   * closing checkpoint is durable. `leave`: it was removed, and is switched off.
   */
  | { readonly kind: 'doom' | 'restart' | 'settle' | 'crash' | 'close' | 'leave'; readonly text: string }
  /** `give`: the replica sends a checkpoint to all peers. `keep`: its own checkpoint after an install is durable. */
  | { readonly kind: 'give' | 'keep'; readonly text: string }

const names = new Map(Object.entries(MessageType).map(([name, type]) => [type as number, name]))

const NO_ANNOUNCEMENT = new Set(['type', 'epoch', 'row', 'slot'])

/**
 * The whole content of a message as readable text: messages with equal texts have equal effects. The ballot of a Commit
 * has no meaning, because decisions are final.
 */
export function textOf(message: Wire): string {
  if (message.type === 'closed') return `closed ${message.epoch} with ${message.executed}`
  if (message.type === 'given') return `checkpoint ${checkpointText(message.checkpoint)}`
  if (message.type === 'holds') return `holds a checkpoint of epoch ${message.epoch}`
  let text = names.get(message.type) as string
  if ('row' in message) text += ` ${message.row}.${message.slot}`
  if (message.epoch > 0) text += ` epoch=${message.epoch}`
  for (const [key, value] of Object.entries(message)) {
    if (
      NO_ANNOUNCEMENT.has(key) ||
      (key === 'mode' && value === Mode.all) ||
      (key === 'ballot' && message.type === MessageType.commit)
    )
      continue
    if (key === 'batch') text += value === null ? '' : batchText(message, value as Batch)
    else if (key === 'writers') text += ` writers=${JSON.stringify(value)}`
    else if (key === 'conflicts') text += ` conflicts=${conflictsText(message)}`
    else text += ` ${key}=${Array.isArray(value) ? `[${value}]` : value}`
  }
  return text
}

/** A command has the name of its instance, unless it was void in another one. */
function batchText(message: Message, { commands }: Batch): string {
  const name = nameOf(commands)
  const isUsual = 'row' in message && name === `${message.row}.${message.slot}`
  return isUsual ? ' batch' : ` batch=${name}`
}

function conflictsText(message: Message): string {
  if (message.type !== MessageType.validateOk) return ''
  return `{${message.conflicts.map(({ row, slot, phase }) => `${row}.${slot}:${phase}`).sort()}}`
}

export function deliverText(from: number, to: number, message: string): string {
  return `deliver ${from}→${to} ${message}`
}
