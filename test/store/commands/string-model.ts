import { LATEST_FORMAT } from '../../../src/store/base/format.ts'
import { type CommandResult, ResultOutcome, readStat } from '../../../src/store/encoding/command-results.ts'
import { getCommand, incrementCommand, putCommand, statCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import {
  deleteExpiredCommand,
  expireCommand,
  setCommand,
  type Ttl,
} from '../../../src/store/encoding/string-commands.ts'
import type { Random } from '../../support/random.ts'
import {
  appendCommand,
  copyCommand,
  existsCommand,
  getAndDeleteCommand,
  getAndExpireCommand,
  renameCommand,
  setBitCommand,
  setRangeCommand,
} from '../../support/store/data-commands.ts'

/** A value of the model: one character per byte. */
interface Entry {
  readonly value: string
  /** 0 for none. */
  readonly expiresAt: number
  /** The latest time of the commands that set the TTL; 0 without one. */
  readonly stampMs: number
}

export type Entries = Map<string, Entry>

/** A command, and what it means: `act` changes the entries, and returns the outcome with the value of the result. */
export interface Action {
  readonly command: Uint8Array
  act(entries: Entries, nowMs: number): readonly [ResultOutcome, string]
  /** The result as `act` returns it; the bytes of its value if left out. */
  readonly read?: (result: CommandResult) => string
}

const KEYS = ['a', 'b', 'abc', 'x'.repeat(300)]
const { done, absent, unmet, notCounter, overflow } = ResultOutcome

const latin1 = (value: string) => Buffer.from(value, 'latin1')
export const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')

/** The expiry time that a TTL gives to an entry, or to a new one; -1 if it has passed. */
function expiryOf(ttl: Ttl | 'persist', nowMs: number, entry: Entry | undefined): number {
  if (ttl === 'persist') return 0
  if ('atMs' in ttl) return ttl.atMs > nowMs ? ttl.atMs : -1
  return ttl.inMs > 0 ? Math.max(nowMs, entry?.stampMs ?? 0) + ttl.inMs : -1
}

/** @param nowMs 0 for what has no time of its own */
function put(entries: Entries, key: string, value: string, expiresAt: number, nowMs = 0): void {
  const stampMs = expiresAt > 0 ? Math.max(nowMs, entries.get(key)?.stampMs ?? 0) : 0
  if (expiresAt < 0) entries.delete(key)
  else entries.set(key, { value, expiresAt, stampMs })
}

/** The result of a Redis command. */
const reply = (resp: string): readonly [ResultOutcome, string] => [done, `${resp}\r\n`]

function anyValue(random: Random): string {
  if (random.chance(0.4)) return random.pick(['0', '-5', '9223372036854775800', '9007199254740991', '17'])
  return 'v\xff'.repeat(random.below(random.chance(0.1) ? 4000 : 12))
}

/** A random operation, with expiry times around `nowMs`. */
export function randomAction(random: Random, nowMs: number): Action {
  const key = random.pick(KEYS)
  const other = random.pick(KEYS)
  const value = anyValue(random)
  const atMs = nowMs + random.below(40) - 10
  const ttl: Ttl | 'persist' = random.pick([{ inMs: random.below(30) }, { atMs }, 'persist'] as const)
  const get = (entries: Entries): readonly [ResultOutcome, string] => {
    const entry = entries.get(key)
    return entry === undefined ? [absent, ''] : [done, entry.value]
  }
  const bulk = ([outcome, value]: readonly [ResultOutcome, string]) =>
    reply(outcome === done ? `$${value.length}\r\n${value}` : '_')
  const kinds: (() => Action)[] = [
    () => ({ command: getCommand(key), act: get }),
    () => ({ command: existsCommand(key), act: (entries) => reply(entries.has(key) ? ':1' : ':0') }),
    () => ({
      command: putCommand(key, latin1(value)),
      act: (entries) => {
        put(entries, key, value, 0)
        return [done, '']
      },
    }),
    () => {
      const onlyIf = random.pick([undefined, 'absent', 'present'] as const)
      const randomTtl = random.pick([undefined, 'keep', ttl === 'persist' ? { inMs: 5 } : ttl] as const)
      const returnOld = random.chance(0.5)
      const options = { ...(onlyIf && { onlyIf }), ...(randomTtl && { ttl: randomTtl }), returnOld }
      return {
        command: setCommand(key, latin1(value), options),
        act: (entries, now) => {
          const old = entries.get(key)
          const isMet = onlyIf === undefined || (old === undefined) === (onlyIf === 'absent')
          const kept = old?.expiresAt ?? 0
          const expiresAt = randomTtl === 'keep' ? kept : expiryOf(randomTtl ?? 'persist', now, old)
          if (isMet) put(entries, key, value, expiresAt, randomTtl === 'keep' ? 0 : now)
          return [isMet ? done : unmet, returnOld && old !== undefined ? `\x01${old.value}` : '']
        },
      }
    },
    () => {
      const onlyIf =
        ttl === 'persist'
          ? 'always'
          : random.pick(['always', 'none', 'some', 'later', 'earlier', 'someEarlier'] as const)
      return {
        command: expireCommand(key, ttl, onlyIf),
        act: (entries, now) => {
          const entry = entries.get(key)
          if (entry === undefined) return [absent, '']
          const [before, after] = [entry.expiresAt, expiryOf(ttl, now, entry)]
          const isMet = {
            always: ttl !== 'persist' || before > 0,
            none: before === 0,
            some: before > 0,
            later: before > 0 && after > before,
            earlier: before === 0 || after < before,
            someEarlier: before > 0 && after < before,
          }[onlyIf]
          if (isMet) put(entries, key, entry.value, after, now)
          return [isMet ? done : unmet, '']
        },
      }
    },
    () => ({
      command: getAndExpireCommand(key, ttl),
      act: (entries, now) => {
        if (ttl !== 'persist' && 'inMs' in ttl && ttl.inMs === 0)
          return reply("-ERR invalid expire time in 'getex' command")
        const result = get(entries)
        if (result[0] === done) put(entries, key, result[1], expiryOf(ttl, now, entries.get(key)), now)
        return bulk(result)
      },
    }),
    () => ({
      command: getAndDeleteCommand(key),
      act: (entries) => {
        const result = get(entries)
        entries.delete(key)
        return bulk(result)
      },
    }),
    () => ({
      command: deleteExpiredCommand(key, atMs),
      act: (entries) => {
        const entry = entries.get(key)
        if (entry === undefined) return [absent, '']
        if (entry.expiresAt === 0 || entry.expiresAt > atMs) return [unmet, '']
        entries.delete(key)
        return [done, '']
      },
    }),
    () => {
      const by = random.pick([1n, -1n, 8n, 2n ** 63n - 1n, -(2n ** 60n)])
      return {
        command: incrementCommand(key, by),
        act: (entries) => {
          const entry = entries.get(key)
          const old = entry?.value ?? '0'
          const isNumber = /^(0|-?[1-9]\d*)$/.test(old) && BigInt.asIntN(64, BigInt(old)) === BigInt(old)
          if (!isNumber) return [notCounter, '']
          const sum = BigInt(old) + by
          if (sum !== BigInt.asIntN(64, sum)) return [overflow, '']
          put(entries, key, String(sum), entry?.expiresAt ?? 0)
          return [done, String(sum)]
        },
      }
    },
    () => {
      const offset = random.chance(0.05) ? LATEST_FORMAT.maxStringBytes : random.below(20)
      const isAppend = random.chance(0.5)
      return {
        command: isAppend ? appendCommand(key, latin1(value)) : setRangeCommand(key, offset, latin1(value)),
        act: (entries) => {
          const entry = entries.get(key)
          const old = entry?.value ?? ''
          if (!isAppend && value === '') return reply(`:${old.length}`)
          const at = isAppend ? old.length : offset
          if (at + value.length > LATEST_FORMAT.maxStringBytes)
            return reply(`-ERR string exceeds maximum allowed size (${LATEST_FORMAT.maxStringBytes} bytes)`)
          const changed = old.slice(0, at).padEnd(at, '\0') + value + old.slice(at + value.length)
          put(entries, key, changed, entry?.expiresAt ?? 0)
          return reply(`:${changed.length}`)
        },
      }
    },
    () => {
      const [offset, bit] = [random.below(100), random.pick([0, 1] as const)]
      return {
        command: setBitCommand(key, offset, bit),
        act: (entries) => {
          const entry = entries.get(key)
          const at = offset >> 3
          const bytes = latin1((entry?.value ?? '').padEnd(at + 1, '\0'))
          const mask = 0x80 >> (offset & 7)
          const old = (bytes[at] as number) & mask
          bytes[at] = bit === 1 ? (bytes[at] as number) | mask : (bytes[at] as number) & ~mask
          put(entries, key, bytes.toString('latin1'), entry?.expiresAt ?? 0)
          return reply(old === 0 ? ':0' : ':1')
        },
      }
    },
    () => {
      const [isCopy, onlyIfAbsent] = [random.chance(0.5), random.chance(0.5)]
      return {
        command: isCopy ? copyCommand(key, other, !onlyIfAbsent) : renameCommand(key, other, onlyIfAbsent),
        act: (entries) => {
          const entry = entries.get(key)
          if (isCopy && key === other) return reply('-ERR source and destination objects are the same')
          if (entry === undefined) return reply(isCopy ? ':0' : '-ERR no such key')
          if (onlyIfAbsent && entries.has(other)) return reply(':0')
          put(entries, other, entry.value, entry.expiresAt, entry.stampMs)
          if (!isCopy && key !== other) entries.delete(key)
          return reply(isCopy || onlyIfAbsent ? ':1' : '+OK')
        },
      }
    },
    () => ({
      command: dataCommand('del', [key, other]),
      act: (entries) => reply(`:${[key, other].filter((one) => entries.delete(one)).length}`),
    }),
    () => ({
      command: statCommand(key, { value: true }),
      read: (result) => {
        const stat = readStat(result)
        return stat === null ? '' : `${stat.expiresAt} ${stat.remainingMs} ${stat.length} ${text(stat.value)}`
      },
      act: (entries, now) => {
        const entry = entries.get(key)
        if (entry === undefined) return [absent, '']
        const { value: present, expiresAt, stampMs } = entry
        const leftMs = Math.max(expiresAt - Math.max(now, stampMs), 0)
        const times = expiresAt === 0 ? 'null null' : `${expiresAt} ${leftMs}`
        return [done, `${times} ${present.length} ${present}`]
      },
    }),
  ]
  return random.pick(kinds)()
}
