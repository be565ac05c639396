/** Leaves instances out of an offline backup, so that a cluster can be restored without a command that crashes it. */

import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { decodeRecords } from '../../../core/codec/core.ts'
import type { CoreStatus } from '../../../core/protocol/handle.ts'
import type { Membership } from '../../../core/protocol/membership.ts'
import type { Batch } from '../../../core/protocol/messages.ts'
import { GroupReader } from '../../execution/group-reader.ts'
import { encodeGroup, GroupKind } from '../../execution/groups.ts'
import type { StateMachine } from '../../execution/machine.ts'
import { AttemptsFile } from '../../storage/attempts-file.ts'
import type { Journal } from '../../storage/journal.ts'

/** Returns the distinct instances. Throws an `EpaxosError` with code `configuration` unless each is `ROW.SLOT`. */
export function parseSkip(skip: unknown): ReadonlySet<string> {
  const isName = (name: unknown) => typeof name === 'string' && /^(0|[1-9]\d*)\.[1-9]\d*$/.test(name)
  if (Array.isArray(skip) && skip.every(isName)) return new Set(skip)
  const rule = 'must be a list of instances, each as a string ROW.SLOT such as "0.17"'
  throw new EpaxosError(ErrorCode.configuration, `invalid skip: ${rule}, got ${JSON.stringify(skip)}`)
}

interface BeforeReplay {
  readonly directory: string
  readonly members: Membership
  /** The core, restored from the checkpoint. */
  readonly core: CoreStatus
  readonly journal: Journal
  /** The checkpoint covers the journal up to the entry with this number. */
  readonly after: number
}

/**
 * Throws an `EpaxosError` with code `configuration` if an instance is unknown or already in the checkpoint. Call it
 * before the replay: with a mistyped instance, the replay would run the command that crashes or hangs the process.
 */
export function assertSkippable(skip: ReadonlySet<string>, state: BeforeReplay): void {
  if (skip.size === 0) return
  const { directory, members, core, journal, after } = state
  const missing = new Set(skip)
  for (const { value } of journal.scan(after + 1)) {
    decodeRecords(value, members, (record) => {
      if ('slot' in record) missing.delete(`${record.row}.${record.slot}`)
    })
  }
  // An instance that arrives from a peer can end the process before its record reaches the journal.
  for (const { instance } of new AttemptsFile(directory).read(members.epoch)) missing.delete(instance)
  for (const name of skip) {
    const [row, slot] = name.split('.').map(Number) as [number, number]
    const isRow = row < members.quorums.replicas
    if (isRow && core.executed.has(row, slot)) {
      throw cannotSkip(name, `it has executed in epoch ${members.epoch}, and its effects are in the checkpoint`)
    }
    if (missing.has(name) && !(isRow && core.instance(row, slot) !== undefined)) {
      throw cannotSkip(name, `${directory} has no record of it in epoch ${members.epoch}`)
    }
  }
}

/**
 * Returns what executes in place of a skipped batch: commands that mark the timers (scheduled calls) which the batch
 * fires as failed, so that they do not fire again. Null if the batch fires no timer.
 */
export function inPlaceOf({ footprint, commands }: Batch, { keyspace }: StateMachine): Batch | null {
  const marks: Uint8Array[] = []
  const group = new GroupReader()
  for (let at = 0; at < commands.length; at = group.end) {
    try {
      group.open(commands, at)
    } catch {
      // No replica executes a malformed batch.
      return null
    }
    while (group.kind === GroupKind.commands && group.next()) {
      const mark = keyspace?.timers?.skipped(commands, group.commandStart, group.commandEnd)
      if (mark) marks.push(encodeGroup([mark]))
    }
  }
  return marks.length === 0 ? null : { footprint, commands: new Uint8Array(Buffer.concat(marks)) }
}

function cannotSkip(name: string, why: string): EpaxosError {
  return new EpaxosError(ErrorCode.configuration, `cannot skip instance ${name}: ${why}`)
}
