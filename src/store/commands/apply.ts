import type { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { meter } from '../base/meter.ts'
import { type CommandProfile, executing } from '../base/profiler.ts'
import { scratch } from '../base/spans.ts'
import { type ItemRange, ResultOutcome, writeOutcome } from '../encoding/command-results.ts'
import { isReserved } from '../encoding/reserved-keys.ts'
import { RespWriter } from '../encoding/resp-writer.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { readDataCommand } from './decoding.ts'
import { ReplyError } from './handler/arguments.ts'
import { CommandContext } from './handler/command-context.ts'
import type { DataCommand } from './handler/definition.ts'
import { moves } from './moves.ts'

/** The cost of a data command that does nothing, in ns. */
const CALL_WORK = 1000
/** The cost of throwing and catching a {@link ReplyError}, in ns. */
const ERROR_WORK = 3000
/** The memory of the view of one key or argument. */
const ARGUMENT_BYTES = 128

const reply = new RespWriter({ isMetered: true, encoding: 'latin1' })

const isReservedKey = (key: Uint8Array) => isReserved(key)

/** Applies an encoded data command. Its result is the reply that Redis would send. */
export function applyDataCommand(keyspace: Keyspace, item: ItemRange, result: ResultBuffer): ResultOutcome {
  const command = readDataCommand(item.bytes, item.keyStart, item.keyEnd, item.end, keyspace.format)
  // Only a faulty replica proposes a reserved key. In this keyspace, it would make every snapshot unreadable.
  if (command === null || command.keys.some(isReservedKey)) return writeOutcome(ResultOutcome.invalid, result)
  if (!call(keyspace, command)) return writeOutcome(ResultOutcome.noTime, result)
  result.u8(ResultOutcome.done)
  reply.copyTo(result)
  return ResultOutcome.done
}

/**
 * Calls the handler of a data command. Returns its RESP reply, which is valid until the next command; or null if it
 * needs the agreed time and has none. After null or an error reply, nothing has changed.
 */
export function runCommand(keyspace: Keyspace, command: DataCommand): Uint8Array | null {
  return call(keyspace, command) ? reply.written : null
}

/** Writes the reply. Returns false if the command lacks the time. */
function call(keyspace: Keyspace, command: DataCommand): boolean {
  scratch.clear()
  charge(command)
  keyspace.events?.declare(command.definition.event ?? null)
  const context = new CommandContext(keyspace, command, reply)
  if (executing.profile !== null) {
    if (command.definition.pops === null) countLookups(executing.profile, command, context)
    else executing.profile.poppedExpiryMs = meter.unmetered(() => firstExpiry(keyspace, command))
  }
  // A write may find an error, or read the time, after its first change. A deletion does not, and its undo log would
  // have no limit.
  if (command.definition.isWrite && !command.definition.onlyDeletes) runAtomically(keyspace, command, context)
  else run(command, context)
  if (command.definition.isWrite) moves.observe(command, reply)
  meter.releaseScratch()
  return !context.lacksTime
}

/** Charges for the call itself, and for decoding and hashing each argument once. */
function charge({ keys, args }: DataCommand): void {
  let bytes = 0
  for (const key of keys) bytes += key.length
  for (const arg of args) bytes += arg.length
  meter.spend(CALL_WORK)
  meter.reserveScratch(ARGUMENT_BYTES * (keys.length + args.length) + bytes)
}

/** Counts keyspace hits and misses. Only one replica does so, and therefore it must not charge the meter. */
function countLookups(profile: CommandProfile, { definition, keys }: DataCommand, context: CommandContext): void {
  for (let at = 0; at < keys.length; at++) {
    const isRead = !definition.keys.isWritten(at, keys.length)
    if (!isRead && definition.countsHitsIf === undefined) continue
    const key = keys[at] as Uint8Array
    meter.unmetered(() => {
      if (isRead || definition.countsHitsIf?.(context))
        profile.addLookup(context.keyspace.find(key, 0, key.length) >= 0)
    })
  }
}

/** The expiry time of the first key that exists, which is the one that a pop takes from; 0 for none. */
function firstExpiry(keyspace: Keyspace, { keys }: DataCommand): number {
  for (const key of keys) {
    const record = keyspace.find(key, 0, key.length)
    if (record >= 0) return keyspace.records.expiresAt(record)
  }
  return 0
}

function runAtomically({ undo }: Keyspace, command: DataCommand, context: CommandContext): void {
  let isDone = false
  undo.begin()
  try {
    isDone = run(command, context)
  } finally {
    undo.end(isDone)
  }
}

/** Returns whether the command succeeded; otherwise the reply is its error. */
function run({ definition, version }: DataCommand, context: CommandContext): boolean {
  reply.begin(version)
  try {
    definition.run(context)
    return true
  } catch (error) {
    if (!(error instanceof ReplyError)) throw error
    meter.spend(ERROR_WORK)
    reply.begin(version)
    reply.error(error.message)
    return false
  }
}
