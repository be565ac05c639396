import { EVERYTHING, FootprintBuilder } from '../consensus/engine/footprint.ts'
import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { readU16 } from '../consensus/execution/bytes.ts'
import { ResultBuffer } from '../consensus/execution/result-buffer.ts'
import { ResultOutcome, writeOutcome } from './command-results.ts'
import { ITEM_HEADER_BYTES, isList } from './commands.ts'
import { evaluateForScript } from './key-queries.ts'
import { applyOperation, checkCommand, Seeds, stampCommand } from './operations.ts'
import { Query } from './queries.ts'
import { MAX_SCRIPT_REPLY_BYTES, readScript, type SentScript, TextForm } from './script-command.ts'
import type { ScriptTexts } from './script-texts.ts'
import type { Table } from './table.ts'
import { applyTransaction } from './transaction.ts'

export interface ScriptResult {
  /** The reply is valid until the next run. */
  readonly reply: Uint8Array
  /** The script was aborted, and its changes must be rolled back. */
  readonly isAborted: boolean
  /** The script was aborted because one of its commands needs the agreed time, and it was stamped without it. */
  readonly lacksTime?: boolean
}

/** A script whose source and SHA-1 are both known. */
export interface FoundScript extends SentScript {
  readonly name: Uint8Array
}

/** Runs scripts within the limits of their roles. An implementation must behave identically on every replica. */
export interface ScriptRunner {
  /**
   * @param apply applies a store command, a scan or a sizes query, and throws an `EpaxosError` if the store refuses it.
   * The runner must propagate any other error, which aborts the script or stops the replica.
   */
  run(script: FoundScript, apply: (command: Uint8Array) => AppliedCommand): ScriptResult
  /** The SHA-1 of a text. */
  nameOf(text: Uint8Array): Uint8Array
}

/** The result and the cost of a command that a script called. */
export interface AppliedCommand {
  /** The result is valid until the next command. */
  readonly result: Uint8Array
  /** The value bytes read or written, the same on every replica. A small command may rewrite a large value. */
  readonly bytes: number
}

/** Thrown when a script accesses a key that it did not declare. */
class UndeclaredKeyError extends Error {}

const keys = new FootprintBuilder()
/** The buffer for the results of the commands that scripts call. */
const results = new ResultBuffer()
const KEPT_BYTES = 64 << 10

/** Applies the script `bytes[start, end)`, writes its reply, and returns the outcome. */
export function applyScript(
  table: Table,
  runner: ScriptRunner | null,
  texts: ScriptTexts,
  { bytes, start, end }: { bytes: Uint8Array; start: number; end: number },
  result: ResultBuffer,
): ResultOutcome {
  const sent = readScript(bytes, start + ITEM_HEADER_BYTES + readU16(bytes, start + 2), end)
  if (sent === null || runner === null) {
    result.u8(ResultOutcome.invalid)
    return ResultOutcome.invalid
  }
  const text = sent.form === TextForm.name ? texts.find(sent.text) : sent.text
  if (text === undefined) {
    result.halt(false)
    return writeOutcome(ResultOutcome.unknownScript, result)
  }
  const name = sent.form === TextForm.name ? sent.text : runner.nameOf(text)
  if (sent.form === TextForm.kept) texts.keep(name, text)
  const script = { ...sent, text, name }
  const declared = script.isWide ? null : hashesOf(script.keys)
  // The replica increments the first word for its next commands, so the script increments the other one.
  const seeds = new Seeds(script.ownSeed[1], script.ownSeed[0])
  const apply = (command: Uint8Array) => applyTo(table, command, script, declared, seeds)
  let ran: ScriptResult | null = null
  table.attempt(() => {
    try {
      ran = runner.run(script, apply)
      return !ran.isAborted && ran.reply.length <= script.replyBudget
    } catch (error) {
      if (error instanceof UndeclaredKeyError) return false
      throw error
    }
  })
  return writeScriptResult(ran, script.replyBudget, result)
}

function writeScriptResult(ran: ScriptResult | null, replyBudget: number, result: ResultBuffer): ResultOutcome {
  if (ran === null) {
    // The client resends the script, and the commands pipelined after it must not overtake it.
    result.halt()
    return writeOutcome(ResultOutcome.undeclared, result)
  }
  if (ran.lacksTime === true) return writeOutcome(ResultOutcome.noTime, result)
  if (ran.reply.length > replyBudget) {
    if (replyBudget === MAX_SCRIPT_REPLY_BYTES) return writeOutcome(ResultOutcome.tooLarge, result)
    result.halt(false)
    return writeOutcome(ResultOutcome.replyTooLarge, result)
  }
  result.u8(ResultOutcome.done)
  result.bytes(ran.reply)
  return ResultOutcome.done
}

function applyTo(
  table: Table,
  command: Uint8Array,
  { nowMs, isReadOnly }: SentScript,
  declared: ReadonlySet<string> | null,
  seeds: Seeds,
): AppliedCommand {
  const { length } = command
  if ((command[0] as number) >= Query.page) return applyQuery(table, command, declared)
  const isFree = declared === null && !isReadOnly
  keys.clear()
  checkCommand(command, 0, length, isFree ? null : keys)
  if (isReadOnly && keys.writes > 0) throw new EpaxosError(ErrorCode.readOnly, 'a read-only script cannot write')
  if (declared !== null && !covers(declared, keys.take())) throw new UndeclaredKeyError()
  stampCommand(command, 0, length, () => nowMs, seeds)
  results.clear(0, KEPT_BYTES)
  results.begin()
  results.work = 0
  const written = table.attemptBytes
  const walkedBefore = table.collections?.walkedBytes ?? 0
  if (isList(command[0] as number)) applyTransaction(table, command, 0, length, results, applyOperation)
  else applyOperation(table, command, 0, length, results)
  const walked = (table.collections?.walkedBytes ?? 0) - walkedBefore
  const bytes = results.end + results.work + table.attemptBytes - written + Math.max(0, walked - FREE_BYTES)
  return { result: results.all.subarray(0, results.end), bytes }
}

/** A command may traverse this many bytes of a collection for free. The rest is charged, however short the reply is. */
const FREE_BYTES = 4096

/** Visiting a key costs as much as this many value bytes. */
const KEY_BYTES = 256

/** Executes a query of queries.ts, which may read any key. */
function applyQuery(table: Table, query: Uint8Array, declared: ReadonlySet<string> | null): AppliedCommand {
  if (declared !== null) throw new UndeclaredKeyError()
  results.clear(0, KEPT_BYTES)
  results.begin()
  const bytes = KEY_BYTES * evaluateForScript(table, query, results) + results.end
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
