import { latin1 } from '../../execution/bytes.ts'
import type { Collection } from './collection.ts'
import { entryOf } from './entries.ts'
import { memberKey } from './members.ts'
import { nextLifetime, TIME_BYTES, timeAt, timeBytes } from './root.ts'
import { type Operations, Refused, reads, type Work, writes } from './work.ts'

const NOTHING = new Uint8Array(0)

/** What the commands answer for each field. */
const Code = { noField: -2, noLifetime: -1, unmet: 0, done: 1, deleted: 2 } as const

/** So many fields end by one command, which takes some tens of ms; the others stay due. */
const MOST_ENDED = 2000

/** `HEXPIRE` and its family: fields of hashes that end by themselves. */
export const FIELD_LIFETIMES: Operations = {
  hexpire: writes((work) => expire(work, 1000, false)),
  hpexpire: writes((work) => expire(work, 1, false)),
  hexpireat: writes((work) => expire(work, 1000, true)),
  hpexpireat: writes((work) => expire(work, 1, true)),
  httl: reads((work) => tell(work, (deadlineMs) => Math.max(0, Math.ceil((deadlineMs - work.nowMs) / 1000)))),
  hpttl: reads((work) => tell(work, (deadlineMs) => Math.max(0, deadlineMs - work.nowMs))),
  hexpiretime: reads((work) => tell(work, (deadlineMs) => Math.ceil(deadlineMs / 1000))),
  hpexpiretime: reads((work) => tell(work, (deadlineMs) => deadlineMs)),
  hpersist: writes((work) => {
    // A wrong type is said first.
    work.find(work.keys[0], 'hash')
    each(work, fieldsOf(work, 0), (hash, key) => {
      if (lifetimeOf(hash, key) === 0) return Code.noLifetime
      setLifetime(hash, key, 0)
      return Code.done
    })
  }),
  /** Removes the fields whose time is over: how they end at all replicas. */
  hlapse: writes((work) => {
    const hash = work.find(work.keys[0], 'hash')
    const atMs = work.number(0)
    let count = 0
    while (hash !== null && count < MOST_ENDED && nextLifetime(hash) > 0 && nextLifetime(hash) <= atMs) {
      const key = hash.tree(2).at(0).key.slice(TIME_BYTES)
      setLifetime(hash, key, 0)
      hash.elements.delete(key)
      count++
    }
    if (count > 0) hash?.save()
    work.out.integer(count)
  }),
}

/** When a field ends, by its key in the first tree; 0 for never. */
export function lifetimeOf(hash: Collection, key: Uint8Array): number {
  const value = hash.tree(1).get(key)
  return value === null ? 0 : timeAt(value)
}

/** @param deadlineMs 0 for none */
export function setLifetime(hash: Collection, key: Uint8Array, deadlineMs: number): void {
  const [ofFields, inOrder] = [hash.tree(1), hash.tree(2)]
  const presentMs = lifetimeOf(hash, key)
  if (presentMs === deadlineMs) return
  const placed = (timeMs: number) => {
    const bytes = new Uint8Array(TIME_BYTES + key.length)
    bytes.set(timeBytes(timeMs))
    bytes.set(key, TIME_BYTES)
    return bytes
  }
  if (presentMs > 0) inOrder.delete(placed(presentMs))
  if (deadlineMs === 0) ofFields.delete(key)
  else {
    ofFields.put(key, entryOf(key, timeBytes(deadlineMs)))
    inOrder.put(placed(deadlineMs), entryOf(placed(deadlineMs), NOTHING))
  }
  const next = inOrder.count === 0 ? 0 : timeAt(inOrder.at(0).key)
  hash.extra = next === 0 ? NOTHING : timeBytes(next)
}

/** The fields behind `FIELDS numfields`, which stand at an argument. */
export function fieldsOf(work: Work, at: number): readonly Uint8Array[] {
  const { args } = work
  if (work.word(at) !== 'FIELDS') {
    throw new Refused('ERR Mandatory argument FIELDS is missing or not at the right position')
  }
  const count = work.count(at + 1, 1, 'ERR Parameter `numFields` should be greater than 0')
  if (count !== args.length - at - 2) {
    throw new Refused('ERR The `numfields` parameter must match the number of arguments')
  }
  return args.slice(at + 2)
}

interface FieldOptions {
  /** Each with its value, if the command sets them. */
  readonly fields: readonly Uint8Array[]
  /** Empty if there is none. */
  readonly condition: string
  /** When the fields end: 0 for never, null if the command does not say. */
  readonly deadlineMs: number | null
  readonly keeps: boolean
}

/** The options of `HGETEX` and `HSETEX`, in any order, with `FIELDS` among them. */
export function fieldOptions(work: Work, conditions: readonly string[], stay: 'PERSIST' | 'KEEPTTL'): FieldOptions {
  let deadlineMs: number | null = null
  let keeps = false
  const lifetime = (word: string, at: number): number => {
    if (word !== stay && !/^(EX|PX)(AT)?$/.test(word)) return 0
    if (deadlineMs !== null || keeps) {
      throw new Refused(`ERR Only one of EX, PX, EXAT, PXAT or ${stay} arguments can be specified`)
    }
    if (word === stay) {
      if (stay === 'PERSIST') deadlineMs = 0
      else keeps = true
      return 1
    }
    if (at + 1 >= work.args.length) throw new Refused('ERR missing expire time')
    // 0 stands for never.
    deadlineMs = Math.max(1, deadlineAt(work, at + 1, word.startsWith('EX') ? 1000 : 1, word.endsWith('AT')))
    return 2
  }
  const found = optionsOf(work, 0, {
    parts: stay === 'KEEPTTL' ? 2 : 1,
    conditions,
    several: () => 'ERR Only one of FXX or FNX arguments can be specified',
    noFields: 'ERR wrong number of arguments',
    badCount: 'ERR invalid number of fields',
    other: lifetime,
  })
  return { ...found, deadlineMs, keeps }
}

interface Grammar {
  /** Arguments for each field. */
  readonly parts: number
  readonly conditions: readonly string[]
  /** What is wrong with a second condition, if anything is. */
  several(first: string, second: string): string | null
  readonly noFields: string
  readonly badCount: string
  /** Reads another option; returns how many arguments it has, or 0 if it is none. */
  other(word: string, at: number): number
}

function optionsOf(work: Work, from: number, grammar: Grammar): Pick<FieldOptions, 'fields' | 'condition'> {
  const { args } = work
  let fields: readonly Uint8Array[] | null = null
  let condition = ''
  for (let at = from; at < args.length; ) {
    const word = work.word(at)
    if (word === 'FIELDS') {
      if (fields !== null) throw new Refused('ERR FIELDS keyword specified multiple times')
      if (at + 2 >= args.length) throw new Refused(grammar.noFields)
      const end = at + 2 + grammar.parts * work.count(at + 1, 1, grammar.badCount)
      if (end > args.length) throw new Refused('ERR wrong number of arguments')
      fields = args.slice(at + 2, end)
      at = end
    } else if (grammar.conditions.includes(word)) {
      const problem = condition === '' ? null : grammar.several(condition, word)
      if (problem !== null) throw new Refused(problem)
      condition = word
      at++
    } else {
      const count = grammar.other(word, at)
      if (count === 0) throw new Refused(`ERR unknown argument: ${latin1(args[at] as Uint8Array)}`)
      at += count
    }
  }
  if (fields === null) throw new Refused('ERR missing FIELDS argument')
  return { fields, condition }
}

/** Answers a code for each field; the hash is saved if one of them may have changed it. */
function each(work: Work, fields: readonly Uint8Array[], act: (hash: Collection, key: Uint8Array) => number): void {
  const hash = work.find(work.keys[0], 'hash')
  work.out.array(fields.length)
  let hasChanged = false
  for (const field of fields) {
    const key = memberKey(field)
    const code = hash === null || hash.elements.find(key) < 0 ? Code.noField : act(hash, key)
    hasChanged ||= code > 0
    work.out.integer(code)
  }
  if (hasChanged) hash?.save()
}

function tell(work: Work, shown: (deadlineMs: number) => number): void {
  const hash = work.find(work.keys[0], 'hash')
  const fields = fieldsOf(work, 0)
  work.out.array(fields.length)
  for (const field of fields) {
    const key = memberKey(field)
    const deadlineMs = hash === null ? 0 : lifetimeOf(hash, key)
    if (hash === null || hash.elements.find(key) < 0) work.out.integer(Code.noField)
    else work.out.integer(deadlineMs === 0 ? Code.noLifetime : shown(deadlineMs))
  }
}

/** The deadline that a number in an argument means, in ms since 1970. */
export function deadlineAt(work: Work, at: number, unitMs: number, isTime: boolean): number {
  const given = work.number(at)
  if (given < 0) throw new Refused('ERR invalid expire time, must be >= 0')
  if (given * unitMs > 2 ** 46) throw new Refused(`ERR invalid expire time in '${work.name}' command`)
  return isTime ? given * unitMs : work.nowMs + given * unitMs
}

function expire(work: Work, unitMs: number, isTime: boolean): void {
  // A wrong type is said first.
  work.find(work.keys[0], 'hash')
  const deadlineMs = deadlineAt(work, 0, unitMs, isTime)
  const { fields, condition } = optionsOf(work, 1, {
    parts: 1,
    conditions: ['NX', 'XX', 'GT', 'LT'],
    several: (first, second) => (first === second ? null : 'ERR Multiple condition flags specified'),
    noFields: 'ERR FIELDS requires at least numfields and one field argument',
    badCount: 'ERR Parameter `numFields` should be greater than 0',
    other: () => 0,
  })
  each(work, fields, (hash, key) => {
    const presentMs = lifetimeOf(hash, key)
    const isMet =
      condition === '' ||
      (condition === 'NX' && presentMs === 0) ||
      (condition === 'XX' && presentMs > 0) ||
      // None is later than any.
      (condition === 'GT' && presentMs > 0 && deadlineMs > presentMs) ||
      (condition === 'LT' && (presentMs === 0 || deadlineMs < presentMs))
    if (!isMet) return Code.unmet
    if (deadlineMs > work.nowMs) {
      setLifetime(hash, key, deadlineMs)
      return Code.done
    }
    setLifetime(hash, key, 0)
    hash.elements.delete(key)
    return Code.deleted
  })
}
