import {
  ResultOutcome,
  readResult,
  readStat,
  readTransactionResult,
} from '../../../../src/store/encoding/command-results.ts'
import { getCommand, sequenceCommand, statCommand } from '../../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { missingScope, withScope } from '../../../../src/store/encoding/script-command.ts'
import { expireCommand } from '../../../../src/store/encoding/string-commands.ts'
import { PAGE_BYTES } from '../../../../src/store/keyspace/paged-string.ts'
import type { Random } from '../../../support/random.ts'
import { copyCommand, setBitCommand, setRangeCommand } from '../../../support/store/data-commands.ts'
import { Violation } from '../checks/violation.ts'
import type { World } from '../cluster/world.ts'
import { drawTtl } from './locks.ts'
import { replyOf, script } from './scripts.ts'
import type { KeyWorkload, Step } from './string-clients.ts'

/** The format that introduced long keys, and strings above 1 MiB. */
const SINCE = 14
const TOO_LONG = /^-ERR (a key has at most 1024 bytes|string exceeds maximum allowed size \(1048576 bytes\))/

const SHORT_KEY = '~bitmap'

/** The pages at whose start marks are written: below 4 KiB, above it, above 1 MiB, and near the maximum length. */
const PAGES = [1, 5, 5, 2000, 2001, 500_000]
const MAX_SHORT_BYTES = 1 << 20

/** This script also touches an undeclared key, so it is rolled back after its write. */
const MARK = `local old = redis.call('bitfield', KEYS[1], 'set', 'u32', ARGV[1], ARGV[2])
redis.call('incr', '~marks') return old`

const MAX_READ_MARKS = 8

/** Four bytes of a string that only one command writes. Until then they are 0. */
interface Mark {
  readonly key: string
  /** The offset in bytes. */
  readonly at: number
  /** The bytes as a big-endian number. */
  readonly value: number
  state: 'open' | 'written' | 'absent'
}

/**
 * Two sparse strings, of which one has a key above 1,024 bytes. Each must contain the marks that were acknowledged, and
 * none that was refused, rolled back, or written into a copy of it.
 */
export class LongStrings implements KeyWorkload {
  readonly #world: World
  readonly #keys: readonly string[]
  readonly #copy: string
  readonly #marks: Mark[] = []

  constructor(world: World, keyBytes: number) {
    this.#world = world
    this.#keys = [SHORT_KEY, SHORT_KEY.padEnd(keyBytes, '.')]
    this.#copy = '~copy'.padEnd(keyBytes, '.')
  }

  draw(random: Random): Step {
    const key = random.pick(this.#keys)
    const choice = random.next()
    if (choice < 0.2) return this.#read(key, random)
    if (choice < 0.3) return this.#writeCopy(this.#newMark(key, random), random)
    if (choice < 0.4) return this.#watch(key, random)
    if (choice < 0.55) return this.#rollBack(this.#newMark(key, random), random.chance(0.5))
    return this.#writeAny(key, random, () => null)
  }

  /** The first mark at a page starts in the page before it, and the others follow it. */
  #newMark(key: string, random: Random, value = 0x41414141 + random.below(26)): Mark {
    const taken = new Set(this.#marksOf(key).map(({ at }) => at))
    let at = PAGE_BYTES * random.pick(PAGES) - 2
    while (taken.has(at)) at += 4
    const mark: Mark = { key, at, value, state: 'open' }
    this.#marks.push(mark)
    return mark
  }

  #marksOf(key: string): Mark[] {
    return this.#marks.filter((mark) => mark.key === key)
  }

  #writeAny(key: string, random: Random, next: () => Step | null): Step {
    if (random.chance(0.4)) {
      const bit = random.below(32)
      const mark = this.#newMark(key, random, 2 ** (31 - bit))
      return this.#write(mark, setBitCommand(key, 8 * mark.at + bit, 1), /^:0$/, next)
    }
    const mark = this.#newMark(key, random)
    if (random.chance(0.5)) return this.#write(mark, setFieldCommand(key, mark), /^\*1\r\n:0$/, next)
    const bytes = Buffer.alloc(4)
    bytes.writeUInt32BE(mark.value)
    return this.#write(mark, setRangeCommand(key, mark.at, bytes), /^:\d+$/, next)
  }

  /** @param next returns the step that follows once the mark is written */
  #write(mark: Mark, command: Uint8Array, expected: RegExp, next: () => Step | null): Step {
    const { counters, epochs } = this.#world
    const [isLong, isFar] = [mark.key !== SHORT_KEY, mark.at >= MAX_SHORT_BYTES]
    return {
      command,
      mayBeTooLarge: isLong && this.#mayBeOld,
      refused: () => {
        mark.state = 'absent'
      },
      onResult: (result) => {
        const reply = replyOf(result)
        if ((isLong || isFar) && this.#mayBeOld && TOO_LONG.test(reply)) {
          counters.add('errors of an older format')
          mark.state = 'absent'
          return null
        }
        if (!expected.test(reply)) throw new Violation('Strings', `the write of ${shown(mark)} returns ${reply}`)
        const format = epochs.membersOf(epochs.latest)?.clusterVersion.format ?? 0
        if ((isLong || isFar) && format < SINCE) throw new Violation('Strings', `format ${format} has ${shown(mark)}`)
        if (isLong) counters.add('writes of long keys')
        if (isFar) counters.add('writes beyond 1 MiB')
        mark.state = 'written'
        return next()
      },
    }
  }

  /**
   * Whether a replica may still be in an epoch of an older format. The errors of that format are then accepted until
   * the last reads.
   */
  get #mayBeOld(): boolean {
    return this.#world.initialMembers.clusterVersion.format < SINCE
  }

  #rollBack(mark: Mark, isRetried: boolean): Step {
    const command = script(MARK, [mark.key], [`${8 * mark.at}`, `${mark.value}`])
    const write = (command: Uint8Array) => this.#write(mark, command, /^\*1\r\n:0$/, () => null)
    const step = write(command)
    return {
      ...step,
      onResult: (result) => {
        if (readResult(result).outcome !== ResultOutcome.undeclared) return step.onResult(result)
        this.#world.counters.add('writes of strings rolled back')
        if (isRetried) return write(withScope(command, missingScope(result)))
        mark.state = 'absent'
        return null
      },
    }
  }

  /** A copy shares its pages with the original at first, and expires. */
  #writeCopy(mark: Mark, random: Random): Step {
    mark.state = 'absent'
    const commands = [
      copyCommand(mark.key, this.#copy, true),
      setFieldCommand(this.#copy, mark),
      expireCommand(this.#copy, { inMs: drawTtl(random) }),
    ]
    return { command: sequenceCommand(commands), mayBeTooLarge: this.#mayBeOld, onResult: () => null }
  }

  /** The condition of `WATCH` must notice a write of a single page. */
  #watch(key: string, random: Random): Step {
    const check = (unchanged: Uint8Array): Step => ({
      command: sequenceCommand([getCommand('~marks')], [{ key, unchanged }]),
      mayBeTooLarge: this.#mayBeOld,
      onResult: (result) => {
        if (readTransactionResult(result).outcome === ResultOutcome.done)
          throw new Violation('Strings', `a write to the key of ${key.length} bytes has left it unchanged`)
        this.#world.counters.add('watched strings changed')
        return null
      },
    })
    return {
      command: statCommand(key),
      isRead: true,
      mayBeTooLarge: this.#mayBeOld,
      onResult: (result) => {
        const stat = readStat(readResult(result))
        const tag = stat?.tag.slice()
        return tag === undefined ? null : this.#writeAny(key, random, () => check(tag))
      },
    }
  }

  #read(key: string, random: Random): Step {
    const all = this.#marksOf(key)
    // The states are copied, because a write that is acknowledged during the read need not be visible to it.
    const marks = Array.from({ length: Math.min(all.length, MAX_READ_MARKS) }, () => ({ ...random.pick(all) }))
    return {
      command: readCommand(key, marks),
      isRead: true,
      mayBeTooLarge: this.#mayBeOld,
      onResult: (result) => {
        checkMarks(marks, replyOf(result))
        return null
      },
    }
  }

  last(): Step {
    const marks = this.#keys.map((key) => this.#marksOf(key))
    const reads = this.#keys.flatMap((key, i) => [readCommand(key, marks[i] as Mark[]), dataCommand('bitcount', [key])])
    return {
      command: sequenceCommand([statCommand(this.#copy), ...reads]),
      onResult: (result) => {
        const [copy, ...replies] = readTransactionResult(result).results
        if (copy === undefined || typeof readStat(copy)?.expiresAt === 'number')
          throw new Violation('TTLs', 'the copy of a string should have expired long ago')
        const texts = replies.map(({ value }) => Buffer.from(value).toString().trimEnd())
        for (const [i, own] of marks.entries()) {
          const binary = checkMarks(own, texts[2 * i] as string).map((value) => value.toString(2))
          const [expected, count] = [binary.join('').replaceAll('0', '').length, texts[2 * i + 1]]
          if (count !== `:${expected}`) throw new Violation('Strings', `BITCOUNT is ${count}, not ${expected}`)
        }
        return null
      },
    }
  }
}

function setFieldCommand(key: string, { at, value }: Mark): Uint8Array {
  return dataCommand('bitfield', [key], ['SET', 'u32', `${8 * at}`, `${value}`])
}

function readCommand(key: string, marks: readonly Mark[]): Uint8Array {
  const fields = marks.flatMap(({ at }) => ['GET', 'u32', `${8 * at}`])
  return dataCommand('bitfield_ro', [key], fields)
}

/** Checks the reply to {@link readCommand}, and returns its values. */
function checkMarks(marks: readonly Mark[], reply: string): number[] {
  const values = Array.from(reply.matchAll(/:(\d+)/g), ([, digits]) => Number(digits))
  for (const [i, mark] of marks.entries()) {
    if ((values[i] === mark.value && mark.state !== 'absent') || (values[i] === 0 && mark.state !== 'written')) continue
    throw new Violation('Strings', `${shown(mark)} is ${mark.state}, but a read finds ${values[i] ?? reply}`)
  }
  return values
}

function shown({ key, at, value }: Mark): string {
  return `the mark ${value} at byte ${at} under the key of ${key.length} bytes`
}
