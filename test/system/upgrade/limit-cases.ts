/** Commands at and around the limits that differ between formats. Digests pin each case: add cases, and edit none. */
import { readU16, writeU16 } from '../../../src/core/base/bytes.ts'
import { TABLE } from '../../../src/server/redis/commands/index.ts'
import { LATEST_FORMAT } from '../../../src/store/base/format.ts'
import { Arguments, ReplyError } from '../../../src/store/commands/handler/arguments.ts'
import { takes } from '../../../src/store/commands/handler/definition.ts'
import * as commands from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { type Script, scriptCommand, wideScript } from '../../../src/store/encoding/script-command.ts'
import { setCommand } from '../../../src/store/encoding/string-commands.ts'
import { jsonCall } from '../../../src/store/json/call.ts'

/** A call of a Redis command. */
export type Words = readonly (string | number)[]

const bytesOf = (word: string | number) => Buffer.from(String(word), 'latin1')

export function script(text: string, keys: Words, args: Words, more: Partial<Script> = {}): Uint8Array {
  const options = { database: 0, seed: 1, version: 2, isReadOnly: false } as const
  return scriptCommand({ text: bytesOf(text), keys: keys.map(bytesOf), args: args.map(bytesOf), ...options, ...more })
}

/** A script can store an error, so its text is part of the state. */
const CALL = `local reply = redis.pcall(unpack(ARGV))
if type(reply) == 'table' and reply.err then redis.call('set', 'error', reply.err) end
return reply`

/** Encodes a call as the Redis port does; not at all if it is no data command, or no format accepts it. */
function direct(words: Words): Uint8Array[] {
  const all = words.map(bytesOf)
  const command = TABLE.lookUp(all, LATEST_FORMAT)
  if (command?.data == null || !takes(command, all.length)) return []
  try {
    const { name, isSubcommand, data } = command
    const { keys, args, isWide } = data.bind(new Arguments(name, all.slice(isSubcommand ? 1 : 0)), 0)
    return keys.some(({ length }) => length > commands.MAX_KEY_BYTES) ? [] : [dataCommand(name, keys, args, 3, isWide)]
  } catch (error) {
    if (error instanceof ReplyError) return []
    throw error
  }
}

/** The ways in which a call reaches the store. */
export const WAYS: Readonly<Record<string, (words: Words) => Uint8Array[]>> = {
  directly: direct,
  'in a sequence': (words) => direct(words).map((command) => commands.sequenceCommand([command])),
  'in a script': (words) => [wideScript(script(CALL, [], words))],
}

const KIB = 1024
const MIB = 1 << 20
const KEY_LENGTHS = [KIB, KIB + 1, 8 * KIB, 8 * KIB + 1]

function* comparisons(): Iterable<Words> {
  for (const condition of ['IFEQ', 'IFNE', 'IFDEQ']) {
    for (const key of ['missing', 'short', 'paged', 'list']) {
      for (const operand of ['v', '', 'v'.repeat(MIB)]) {
        yield* [
          ['del', 'missing', 'short', 'paged', 'list'],
          ['set', 'short', 'v'],
          ['setbit', 'paged', 100_000, 1],
          ['rpush', 'list', 'v'],
          ['set', key, 'v', condition, operand, 'get'],
          ['delex', key, condition, operand],
        ]
      }
    }
  }
}

function* longKeys(): Iterable<Words> {
  yield ['set', 'short', 'v', 'px', 100_000]
  for (const length of KEY_LENGTHS) {
    const [key, stream] = ['k'.repeat(length), 'x'.repeat(length)]
    yield* [
      ['set', key, 'v'],
      ['get', key],
      ['mget', 'short', key],
      ['copy', 'short', key, 'replace'],
    ]
    yield* [
      ['xadd', stream, '1-1', 'f', 'v'],
      ['xtrim', stream, 'maxlen', 0],
      ['del', 'none', key],
      ['keys', '*'],
    ]
  }
}

function* timersOfLongKeys(): Iterable<Words> {
  for (const length of KEY_LENGTHS) {
    const key = 'h'.repeat(length)
    yield ['hset', key, 'f', 'v']
    for (const ttlMs of [100_000, 200_000]) yield ['hpexpire', key, ttlMs, 'fields', 1, 'f']
    yield ['hpersist', key, 'fields', 1, 'f']
  }
}

/** Returns an item whose key is a byte longer, which no builder makes of the longest key. */
function lengthened(item: Uint8Array): Uint8Array {
  const longer = Buffer.concat([
    item.subarray(0, commands.ITEM_HEADER_BYTES),
    bytesOf('k'),
    item.subarray(commands.ITEM_HEADER_BYTES),
  ])
  writeU16(longer, 2, readU16(item, 2) + 1)
  return longer
}

function* longKeysOfOpcodes(): Iterable<Uint8Array> {
  yield commands.putCommand('short', 'v', 100_000)
  for (const key of ['k'.repeat(KIB), 'k'.repeat(8 * KIB)]) {
    const items = [
      commands.putCommand(key, '1'),
      commands.incrementCommand(key),
      commands.getCommand(key),
      dataCommand('strlen', [key]),
      commands.deleteCommand(key),
    ]
    for (const item of items.flatMap((one) => [one, lengthened(one)])) {
      yield* [item, commands.sequenceCommand([commands.getCommand('short'), item])]
    }
  }
  for (const length of KEY_LENGTHS) yield jsonCall('replace', ['j'.repeat(length), 1]).command
  yield commands.transactionCommand({ if: [{ key: 'k'.repeat(KIB + 1), absent: true }], then: [{ delete: 'short' }] })
}

/** A script may use the hash tag of a key that it declares, unless that key is too long to be one. */
function* longKeysOfScripts(): Iterable<Uint8Array> {
  for (const length of KEY_LENGTHS) {
    const key = '{tag}'.padEnd(length, 'k')
    yield script("return redis.pcall('incr', KEYS[1])", [key], [])
    yield script("return redis.call('incr', '{tag}other')", [key], [])
  }
}

function* reads(length: number): Iterable<Words> {
  yield* [
    ['strlen', 's'],
    ['getrange', 's', -3, -1],
    ['getbit', 's', 8 * length - 1],
    ['bitcount', 's'],
    ['bitpos', 's', 1, -2],
  ]
  yield* [
    ['bitop', 'or', 'copy', 's', 's'],
    ['memory', 'usage', 's'],
    ['type', 's'],
    ['get', 's'],
    ['incr', 's'],
    ['del', 's'],
  ]
}

/** Each kind of partial write makes a string of each length. */
function* longStrings(): Iterable<Words> {
  for (const length of [4 * KIB, MIB, 512 * MIB].flatMap((limit) => [limit, limit + 1])) {
    const writes: Words[][] = [
      [
        ['setbit', 's', 8 * length - 1, 1],
        ['setbit', 's', 3, 1],
      ],
      [['bitfield', 's', 'set', 'u8', 8 * length - 8, 7, 'incrby', 'i5', 7998, 9]],
      [['setrange', 's', length - 3, 'end']],
      [
        ['setrange', 's', length - 2, 'x'],
        ['append', 's', 'y'],
      ],
    ]
    for (const calls of writes) yield* [...calls, ...reads(length)]
  }
}

/** The opcodes and JSON commands meet a string after a write of bits. */
function* longStringsOfOpcodes(): Iterable<Uint8Array> {
  const text = JSON.stringify('a'.repeat(5000))
  const changed = text.replace('a', 'c')
  const others = [
    commands.getCommand('s'),
    commands.statCommand('s', { value: true }),
    commands.incrementCommand('s'),
    commands.compareAndSetCommand('s', changed, 'new'),
    commands.transactionCommand({ if: [{ key: 's', equals: changed }], then: [{ get: 's' }] }),
    setCommand('s', 'new', { returnOld: true }),
    jsonCall('replace', ['s', 1]).command,
  ]
  for (const offset of [14, 8 * MIB]) {
    for (const other of others) yield* [commands.putCommand('s', text), ...direct(['setbit', 's', offset, 1]), other]
  }
}

/** `SORT` looks up a paged string at and above the limit for an element. */
function* sortedStrings(): Iterable<Words> {
  yield ['rpush', 'list', 's']
  for (const length of [MIB, MIB + 1]) {
    yield* [
      ['setbit', 's', 8 * length - 1, 1],
      ['sort', 'list', 'by', 'nosort', 'get', '*', 'store', 'copy'],
      ['sort', 'list', 'by', '*'],
    ]
  }
}

function* bitRanges(): Iterable<Words> {
  const offsets = [-100, -9, -2, -1, 0, 1]
  for (const value of ['a', '\xff\x00\x0f']) {
    yield ['set', 's', value]
    for (const range of offsets.flatMap((start) =>
      offsets.flatMap((end) => [
        [start, end],
        [start, end, 'bit'],
      ]),
    )) {
      yield* [
        ['bitpos', 's', 0, ...range],
        ['bitpos', 's', 1, ...range],
        ['bitcount', 's', ...range],
      ]
    }
  }
}

function* sortedScans(): Iterable<Words> {
  for (const [count, length] of [
    [5, 1],
    [128, 3],
    [129, 3],
    [5, 64],
    [5, 65],
  ] as const) {
    const members = Array.from({ length: count }, (_, at) => [-at / 2, String(at).padStart(length, 'm')])
    yield* [
      ['del', 'z'],
      ['zadd', 'z', ...members.flat()],
    ]
    for (const options of [[0], [7], [0, 'count', 2], [0, 'match', '*1'], [0, 'novalues'], [0, 'count', 0], [-1]]) {
      yield ['zscan', 'z', ...options]
    }
  }
}

/** The scripts of this case carry counts of receivers, which format 13 does not know. */
export const WITH_RECEIVERS = 'receivers'

function* receivers(): Iterable<Uint8Array> {
  const keys = ['a', 'bb']
  // For each key, the receivers of the channel and of the shard channel.
  const counts = new Uint8Array(Uint32Array.of(1, 0, 2, 0).buffer)
  const text =
    "return {#ARGV, redis.call('publish', KEYS[2], ARGV[1]), " +
    "redis.call('spublish', 'a', ''), redis.call('publish', 'c', '')}"
  const command = script(text, keys, ['message'], { receivers: counts })
  yield* [command, commands.sequenceCommand([command])]
}

function* taggedCursors(): Iterable<Words> {
  yield ['mset', 'a', 1, 'b', 2, 'c', 3]
  for (const cursor of ['4294967295', '4294967296', '6442450944', '9007199254740991', '9007199254740992', '-1']) {
    yield ['scan', cursor]
  }
}

function* storedTimes(): Iterable<Uint8Array> {
  const text = "local time = redis.call('time') redis.call('rpush', KEYS[1], unpack(time)) return time"
  const command = script(text, ['times'], [])
  yield* [command, command, commands.sequenceCommand([command, command])]
}

/** A lock is taken twice above each floor. */
function* tokensAboveFloors(): Iterable<Uint8Array> {
  for (const floor of [10 ** 12 - 1, 10 ** 12, 9 * 10 ** 14]) {
    const [token, holder] = [`locks/${floor}/token`, `locks/${floor}/holder`]
    const take = () =>
      commands.transactionCommand({ then: [{ increment: token }, { put: holder, value: '', ttlMs: 9 }] })
    yield* [commands.putCommand('locks/', `${floor}`), take(), take()]
  }
}

/** A JSON command stores what a number that it has read was rounded to. */
function* roundedNumbers(): Iterable<Uint8Array> {
  for (const number of [
    '9007199254740992',
    '9007199254740993',
    '0.10000000000000001',
    '0.100000000000000001',
    '1e-999',
  ]) {
    yield* [commands.putCommand('n', `[${number}]`), jsonCall('replace', ['n', [Number(number), 1]]).command]
  }
}

/** TTLs are renewed around the two commands that lower their stamps, also where the eras wrap around. */
function* loweredStamps(): Iterable<Uint8Array> {
  const fold = (era: number, isFirst: number) => {
    const mark = BigUint64Array.from([0, 1000, era, isFirst], BigInt)
    return commands.item(commands.Code.foldTimes, commands.TIMES_KEY, new Uint8Array(mark.buffer))
  }
  const renewals = [
    ...direct(['set', 'k', 'v', 'px', 100_000]),
    ...direct(['hsetex', 'h', 'px', 100_000, 'fields', 1, 'f', 'v']),
    commands.putCommand('locks/a/holder', 'v', 100_000),
  ]
  for (let era = 0; era <= 511; era++) {
    yield fold(era, 1)
    if (era < 2 || era > 509) yield* [...renewals, fold((era % 511) + 1, 0), ...renewals]
  }
}

/** Fields expire an hour ahead of the stamps. Then come TTLs that end around a second before them, and purges. */
function* purgesAhead(): Iterable<Uint8Array> {
  const atMs = 1_700_003_600_000
  const fields = Array.from({ length: 4100 }, (_, at) => [`f${at}`, 'v']).flat()
  const ttls = [1000, 999].flatMap((ms) => direct(['hsetex', 'h', 'pxat', atMs - ms, 'fields', 1, `early${ms}`, 'v']))
  yield* direct(['hsetex', 'h', 'pxat', atMs, 'fields', 4100, ...fields])
  yield* direct(['hset', 'h', 'lasting', 'v'])
  yield* [dataCommand('hlapse', ['h'], [`${atMs}`]), dataCommand('hlapse', ['h'], ['0']), ...ttls]
  for (let step = 0; step < 4; step++) yield dataCommand('hlapse', ['h'], ['0', 'PURGE'])
  yield* ttls
}

/** A stream is cut at its first entry, at one that it lacks, and around the most entries that one command removes. */
function* cutStreams(): Iterable<Uint8Array> {
  const fill = "for seq = ARGV[1], ARGV[1] + 99 do redis.call('xadd', KEYS[1], seq .. '-1', 'f', 'v') end"
  for (let first = 1; first < 8300; first += 100) yield script(fill, ['s'], [first])
  for (const id of ['1-1', '1-1', '2-2', 'x', '4097-1', '8194-1', '8194-1']) yield dataCommand('xcut', ['s'], [id])
  yield* [commands.putCommand('k', 'v'), ...['k', 'missing'].map((key) => dataCommand('xcut', [key], ['1-1']))]
}

/** Their keys count as read only if they are no part of a transaction. */
function* readOnlyScripts(): Iterable<Uint8Array> {
  yield commands.putCommand('k', 'v', 100_000)
  for (const keys of [[], ['k'], ['k', 'other'], ['{tag}k']]) {
    const command = script("return KEYS[1] and redis.call('get', KEYS[1])", keys, [], { isReadOnly: true })
    yield* [command, command, commands.sequenceCommand([command])]
  }
}

function inEachWay(name: string, calls: () => Iterable<Words>) {
  return Object.fromEntries(
    Object.entries(WAYS).map(([way, encode]) => [`${name}, ${way}`, () => [...calls()].flatMap(encode)]),
  )
}

/** Each case starts with an empty store. */
export const LIMIT_CASES: Readonly<Record<string, () => Iterable<Uint8Array>>> = {
  ...inEachWay('long keys', longKeys),
  ...inEachWay('field TTLs of long keys', timersOfLongKeys),
  'long keys, in opcodes and JSON commands': longKeysOfOpcodes,
  'long keys, in KEYS': longKeysOfScripts,
  [WITH_RECEIVERS]: receivers,
  'TIME in scripts': storedTimes,
  ...inEachWay('BITPOS', bitRanges),
  ...inEachWay('ZSCAN', sortedScans),
  ...inEachWay('cursors of SCAN', taggedCursors),
  ...inEachWay('comparisons of strings', comparisons),
  ...inEachWay('long strings', longStrings),
  ...inEachWay('SORT', sortedStrings),
  'long strings, in opcodes and JSON commands': longStringsOfOpcodes,
  'rounded numbers in JSON commands': roundedNumbers,
  'tokens above a high floor': tokensAboveFloors,
  'lowered stamps': loweredStamps,
  'cut streams': cutStreams,
  'read-only scripts': readOnlyScripts,
  'purges without a time': purgesAhead,
}
