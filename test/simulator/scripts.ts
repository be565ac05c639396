import { readResult } from '../../src/store/command-results.ts'
import { scriptCommand } from '../../src/store/script-command.ts'

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** A script in Lua, as a client of Redis sends it to database 0. */
export function script(text: string, keys: readonly string[], args: readonly string[]): Uint8Array {
  const how = { database: 0, seed: 1, version: 2, isReadOnly: false } as const
  return scriptCommand({ text: utf8(text), keys: keys.map(utf8), args: args.map(utf8), ...how })
}

/** Its reply in the protocol of Redis, without the end of the line: `:1`. */
export function replyOf(result: Uint8Array): string {
  return decoder.decode(readResult(result).value).trimEnd()
}

function utf8(text: string): Uint8Array {
  return encoder.encode(text)
}
