import { GroupReader } from '../consensus/execution/group-reader.ts'
import { GroupKind } from '../consensus/execution/groups.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import { isCall } from '../store/encoding/commands.ts'
import { TEXT_AT } from '../store/json/call.ts'
import { readTimerCall } from '../store/json/timer-commands.ts'

const QUOTE = 0x22
const BACKSLASH = 0x5c
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d
const OPEN_LIST = 0x5b
const CLOSE_LIST = 0x5d
const COLON = 0x3a
const COMMA = 0x2c

/**
 * The limit on the arrays and objects in the JSON of a client. Parsing takes up to 100 bytes of memory for each, and
 * one byte opens one. Only the ports apply it, so that whatever is in the log executes.
 */
export const MAX_CONTAINERS = 1 << 18

/**
 * Checks a text before it is parsed. Throws an `EpaxosError` with code `too_large`.
 * @param own the number of arrays that wrap the client's JSON, and do not count
 */
export function checkContainers(json: Uint8Array, own = 0): void {
  if (json.length <= MAX_CONTAINERS) return
  for (let at = 0, count = -own, isInString = false; at < json.length; at++) {
    const code = json[at]
    if (code === QUOTE) isInString = !isInString
    else if (isInString) at += Number(code === BACKSLASH)
    else if ((code === OPEN_LIST || code === OPEN_OBJECT) && ++count > MAX_CONTAINERS)
      throw new EpaxosError(ErrorCode.tooLarge, `too many arrays and objects in the JSON (limit ${MAX_CONTAINERS})`)
  }
}

const reader = new GroupReader()

/** Applies {@link checkContainers} to each call of a JSON command in a group. Also throws if that is malformed. */
export function checkCalls(group: Uint8Array): void {
  reader.open(group, 0)
  while (reader.kind === GroupKind.commands && reader.next()) {
    const { commandStart: start, commandEnd: end } = reader
    if (!isCall(group, start, end)) continue
    checkContainers(group.subarray(start + TEXT_AT, end), 1)
    // The command on a timer has another call in a string.
    checkContainers(Buffer.from(readTimerCall(group, start, end)?.text ?? ''), 1)
  }
}

/**
 * Returns a name that occurs twice in one object, or null. `JSON.parse` would silently keep the last value.
 * @param json a text that `JSON.parse` accepts
 */
export function repeatedName(json: string): string | null {
  /** The names of the open objects, innermost last; null for lists. */
  const open: (Set<string> | null)[] = []
  let isName = false
  for (let at = 0; at < json.length; at++) {
    switch (json.charCodeAt(at)) {
      case OPEN_OBJECT:
        open.push(new Set())
        isName = true
        break
      case OPEN_LIST:
        open.push(null)
        break
      case CLOSE_OBJECT:
      case CLOSE_LIST:
        open.pop()
        break
      case COMMA:
        isName = open.at(-1) !== null
        break
      case COLON:
        isName = false
        break
      case QUOTE: {
        const end = endOfString(json, at + 1)
        const names = open.at(-1)
        if (isName && names) {
          const name = JSON.parse(json.slice(at, end)) as string
          if (names.has(name)) return name
          names.add(name)
        }
        at = end - 1
      }
    }
  }
  return null
}

/** The position after the closing quote of the string whose text begins at `at`. */
function endOfString(json: string, at: number): number {
  for (let end = at; ; end++) {
    const code = json.charCodeAt(end)
    if (code === BACKSLASH) end++
    else if (code === QUOTE) return end + 1
  }
}
