import { EVERYTHING, FootprintBuilder } from '../consensus/engine/footprint.ts'
import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { readU16 } from '../consensus/execution/bytes.ts'
import { ResultBuffer } from '../consensus/execution/result-buffer.ts'
import { Outcome, tell } from './command-results.ts'
import { ITEM_HEADER_BYTES, isList } from './commands.ts'
import { answerScript } from './key-queries.ts'
import { applyOperation, checkCommand, Seeds, stampCommand } from './operations.ts'
import { Query } from './queries.ts'
import { MAX_SCRIPT_REPLY_BYTES, readScript, type SentScript, TextForm } from './script-command.ts'
import type { ScriptTexts } from './script-texts.ts'
import type { Table } from './table.ts'
import { applyTransaction } from './transaction.ts'

/** How far a script got before it touched the key is not known: the most that one may take. */
const UNDECLARED_WORK = 6_000_000

export interface ScriptEnding {
  /** Valid until the next run. */
  readonly reply: Uint8Array
  /** What it did must be taken back. */
  readonly isCutOff: boolean
  /** It was cut off because one of its commands needs the time, and the script was stamped without it. */
  readonly lacksTime?: boolean
  /** About how long it took, in ns; the same at every replica. */
  readonly work: number
}

/** A script that can run: its text is there, and its SHA-1. */
export interface FoundScript extends SentScript {
  readonly name: Uint8Array
}

/** Runs scripts, with no more than their roles allow; it must do the same at every replica. */
export interface ScriptRunner {
  /**
   * @param apply does a command of the store, or answers a scan or a count of its keys. Throws an `EpaxosError` for
   *   what the store refuses. Pass on whatever else it throws: that ends the script, or the replica
   */
  run(script: FoundScript, apply: (command: Uint8Array) => Applied): ScriptEnding
  /** The SHA-1 of a text. */
  nameOf(text: Uint8Array): Uint8Array
}

/** What a command of a script did. */
export interface Applied {
  /** Valid until the next one. */
  readonly result: Uint8Array
  /** Of values that it read or wrote: a small command may rewrite a large value. The same at every replica. */
  readonly bytes: number
}

/** A script touched a key that is not among its keys. */
class Undeclared extends Error {}

const keys = new FootprintBuilder()
/** Takes the results of the commands of scripts. */
const results = new ResultBuffer()
const KEPT_BYTES = 64 << 10

/** Applies the script `bytes[start, end)`, writes its reply, and returns the outcome. */
export function applyScript(
  table: Table,
  runner: ScriptRunner | null,
  texts: ScriptTexts,
  { bytes, start, end }: { bytes: Uint8Array; start: number; end: number },
  result: ResultBuffer,
): Outcome {
  const sent = readScript(bytes, start + ITEM_HEADER_BYTES + readU16(bytes, start + 2), end)
  if (sent === null || runner === null) {
    result.u8(Outcome.invalid)
    return Outcome.invalid
  }
  const text = sent.form === TextForm.name ? texts.find(sent.text) : sent.text
  if (text === undefined) {
    result.halt(false)
    return tell(Outcome.unknownScript, result)
  }
  const name = sent.form === TextForm.name ? sent.text : runner.nameOf(text)
  if (sent.form === TextForm.kept) texts.keep(name, text)
  const script = { ...sent, text, name }
  const declared = script.isWide ? null : hashesOf(script.keys)
  // The replica counts on in the first word, for its next commands: the script does so in the other one.
  const seeds = new Seeds(script.ownSeed[1], script.ownSeed[0])
  const apply = (command: Uint8Array) => applyTo(table, command, script, declared, seeds)
  let ending: ScriptEnding | null = null
  table.attempt(() => {
    try {
      ending = runner.run(script, apply)
      return !ending.isCutOff && ending.reply.length <= script.room
    } catch (error) {
      if (error instanceof Undeclared) return false
      throw error
    }
  })
  return tellEnding(ending, script.room, result)
}

function tellEnding(ending: ScriptEnding | null, room: number, result: ResultBuffer): Outcome {
  if (ending === null) {
    // Its client sends it again, and what it has sent behind it must not overtake.
    result.halt()
    result.addWork(UNDECLARED_WORK)
    return tell(Outcome.undeclared, result)
  }
  result.addWork(ending.work)
  if (ending.lacksTime === true) return tell(Outcome.noTime, result)
  if (ending.reply.length > room) {
    if (room === MAX_SCRIPT_REPLY_BYTES) return tell(Outcome.tooLarge, result)
    result.halt(false)
    return tell(Outcome.cramped, result)
  }
  result.u8(Outcome.done)
  result.bytes(ending.reply)
  return Outcome.done
}

function applyTo(
  table: Table,
  command: Uint8Array,
  { nowMs, isReadOnly }: SentScript,
  declared: ReadonlySet<string> | null,
  seeds: Seeds,
): Applied {
  const { length } = command
  if ((command[0] as number) >= Query.page) return ask(table, command, declared)
  const isFree = declared === null && !isReadOnly
  keys.clear()
  checkCommand(command, 0, length, isFree ? null : keys)
  if (isReadOnly && keys.writes > 0) throw new EpaxosError(ErrorCode.readOnly, 'the script may only read')
  if (declared !== null && !covers(declared, keys.take())) throw new Undeclared()
  stampCommand(command, 0, length, () => nowMs, seeds)
  results.clear(0, KEPT_BYTES)
  results.begin()
  results.work = 0
  const written = table.attemptBytes
  const walkedBefore = table.annex?.walkedBytes ?? 0
  if (isList(command[0] as number)) applyTransaction(table, command, 0, length, results, applyOperation)
  else applyOperation(table, command, 0, length, results)
  const walked = (table.annex?.walkedBytes ?? 0) - walkedBefore
  const bytes = results.end + results.work + table.attemptBytes - written + Math.max(0, walked - FREE_BYTES)
  return { result: results.all.subarray(0, results.end), bytes }
}

/** A command may walk over so much of a collection; beyond that it counts, however short the answer is. */
const FREE_BYTES = 4096

/** Looking at a key takes as long as so many bytes of values. */
const KEY_BYTES = 256

/** Answers a query of queries.ts, which may meet any key. */
function ask(table: Table, query: Uint8Array, declared: ReadonlySet<string> | null): Applied {
  if (declared !== null) throw new Undeclared()
  results.clear(0, KEPT_BYTES)
  results.begin()
  const bytes = KEY_BYTES * answerScript(table, query, results) + results.end
  return { result: results.all.subarray(0, results.end), bytes }
}

/** The hashes of keys, by which the replicas order commands. */
function hashesOf(declared: readonly Uint8Array[]): Set<string> {
  keys.clear()
  for (const key of declared) keys.write(key)
  return new Set(hashesIn(keys.take()))
}

function covers(declared: ReadonlySet<string>, footprint: Uint32Array): boolean {
  if ((footprint[0] as number) >= EVERYTHING) return false
  return hashesIn(footprint).every((hash) => declared.has(hash))
}

function hashesIn(footprint: Uint32Array): string[] {
  const hashes: string[] = []
  for (let at = 1; at < footprint.length; at += 2) hashes.push(`${footprint[at]} ${footprint[at + 1]}`)
  return hashes
}
