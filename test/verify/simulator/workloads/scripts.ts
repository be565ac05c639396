import { readResult } from '../../../../src/store/encoding/command-results.ts'
import { scriptCommand } from '../../../../src/store/encoding/script-command.ts'

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** Returns the command for a Lua script, as a Redis client sends it to database 0. */
export function script(text: string, keys: readonly string[], args: readonly string[]): Uint8Array {
  const how = { database: 0, seed: 1, version: 2, isReadOnly: false } as const
  return scriptCommand({ text: utf8(text), keys: keys.map(utf8), args: args.map(utf8), ...how })
}

/** Returns the RESP reply of a script, without the line ending: `:1`. */
export function replyOf(result: Uint8Array): string {
  return decoder.decode(readResult(result).value).trimEnd()
}

function utf8(text: string): Uint8Array {
  return encoder.encode(text)
}
