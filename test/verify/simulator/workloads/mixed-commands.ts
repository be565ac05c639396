import { readStat, readTransactionResult } from '../../../../src/store/encoding/command-results.ts'
import { incrementCommand, putCommand, sequenceCommand, statCommand } from '../../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { expireCommand, setCommand } from '../../../../src/store/encoding/string-commands.ts'
import type { Random } from '../../../support/random.ts'
import {
  appendCommand,
  copyCommand,
  getAndDeleteCommand,
  getAndExpireCommand,
  incrementFloatCommand,
  renameCommand,
  setBitCommand,
  setRangeCommand,
  wideDeleteCommand,
} from '../../../support/store/data-commands.ts'
import { Violation } from '../checks/violation.ts'
import { drawTtl } from './locks.ts'
import type { KeyWorkload, Step } from './string-clients.ts'

const PREFIX = '~scrap'
const KEYS = [0, 1, 2, 3].map((i) => `${PREFIX}${i}`)

/**
 * Random commands on few keys. In the end the replicas must have equal states, in which no key has a TTL. No model
 * checks their results.
 */
export class MixedCommands implements KeyWorkload {
  draw(random: Random, unique: string): Step {
    const count = random.chance(0.7) ? 1 : 2 + random.below(3)
    const commands = Array.from({ length: count }, () => drawMixedCommand(random, unique))
    return { command: count === 1 ? (commands[0] as Uint8Array) : sequenceCommand(commands), onResult: () => null }
  }

  last(): Step {
    return {
      command: sequenceCommand(KEYS.map((key) => statCommand(key))),
      onResult: (result) => {
        const stats = readTransactionResult(result).results.map(readStat)
        const late = KEYS.filter((_, i) => typeof stats[i]?.expiresAt === 'number')
        if (late.length > 0) throw new Violation('TTLs', `${late} should have expired long ago`)
        return null
      },
    }
  }
}

/** Draws commands on large collections, so that their pages are split and merged. */
function drawCollection(random: Random, key: string, other: string, unique: string): Uint8Array {
  const some = (max: number) => Array.from({ length: 1 + random.below(max) }, (_, i) => `${unique}/${i}`)
  const members = () => Array.from({ length: 1 + random.below(60) }, () => `member ${random.below(300)}`)
  const scored = () => members().flatMap((member) => [String(random.below(100)), member])
  const place = () => String(random.below(90) - 20)
  const [name, args, keys = [key]] = random.pick<() => readonly [string, readonly string[], string[]?]>([
    () => [random.pick(['lpush', 'rpush']), some(80)],
    () => [random.pick(['lpop', 'rpop']), [String(random.below(40))]],
    () => ['ltrim', [place(), place()]],
    () => ['lrange', [place(), place()]],
    () => [random.pick(['smembers', 'hgetall']), []],
    () => ['lmove', ['LEFT', 'RIGHT'], [key, other]],
    () => [random.pick(['sadd', 'srem']), members()],
    () => ['spop', [String(random.below(40))]],
    () => [random.pick(['sunionstore', 'sdiffstore']), [], [key, other, random.pick(KEYS)]],
    () => ['zunionstore', ['2'], [key, other, random.pick(KEYS)]],
    () => ['zadd', scored()],
    () => [random.pick(['zpopmin', 'zpopmax']), [String(random.below(40))]],
    () => ['hset', members().flatMap((member) => [member, unique])],
    () => ['hpexpire', [String(drawTtl(random)), 'FIELDS', '2', 'member 1', 'member 2']],
    () => ['hdel', members()],
    () => ['xadd', ['MAXLEN', '50', '*', 'field', unique]],
    () => ['xgroup|create', ['group', '0', 'MKSTREAM']],
    () => ['xreadgroup', ['GROUP', 'group', `consumer ${random.below(3)}`, 'COUNT', '5', 'STREAMS', '>']],
  ])()
  return dataCommand(name, keys, args)
}

/** Draws a command on the keys of {@link MixedCommands}. Its result has no invariant. */
export function drawMixedCommand(random: Random, unique: string): Uint8Array {
  const key = random.pick(KEYS)
  const other = random.pick(KEYS)
  const ttl = random.chance(0.8) ? { inMs: drawTtl(random) } : 'persist'
  const onlyIf = random.pick(['always', 'none', 'some', 'later', 'earlier', 'someEarlier'] as const)
  const make = random.pick([
    ...Array.from({ length: 12 }, () => () => drawCollection(random, key, other, unique)),
    () => putCommand(key, String(random.below(100))),
    () => setCommand(key, unique, ttl === 'persist' ? { ttl: 'keep' } : { ttl, returnOld: true }),
    () => setCommand(key, unique, ttl === 'persist' ? { onlyIf: 'present' } : { ttl, onlyIf: 'present' }),
    () => expireCommand(key, ttl, onlyIf),
    () => getAndExpireCommand(key, ttl),
    () => getAndDeleteCommand(key),
    () => appendCommand(key, unique),
    () => setRangeCommand(key, random.below(20), unique),
    () => setBitCommand(key, random.below(200), random.chance(0.5) ? 1 : 0),
    () => incrementCommand(key, BigInt(random.below(1000))),
    () => incrementFloatCommand(key, `${random.below(100)}.${random.below(100)}`),
    () => renameCommand(key, other, random.chance(0.5)),
    () => copyCommand(key, other, random.chance(0.5)),
    () => wideDeleteCommand(random.chance(0.5) ? KEYS : [other]),
  ])
  return make()
}
