import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Allowance, NO_LIMITS } from '../../../../src/consensus/execution/allowance.ts'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import type { ClusterVersion } from '../../../../src/core/protocol/cluster-version.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { TABLE } from '../../../../src/server/redis/commands/index.ts'
import { formatOf } from '../../../../src/store/base/format.ts'
import { meter } from '../../../../src/store/base/meter.ts'
import type { SlotRange } from '../../../../src/store/encoding/hash-slots.ts'
import { scriptCommand, wideScript } from '../../../../src/store/encoding/script-command.ts'
import { luaWasm } from '../../../../src/store/scripting/lua/generated/lua-wasm.ts'
import { preludeOf } from '../../../../src/store/scripting/lua/prelude.ts'
import { Programs } from '../../../store/scripting/lua/programs.ts'
import { ALLOWANCE } from '../../../store/scripting/lua/runs.ts'
import { assertSameInFormat, type Entry, type Samples } from '../../../support/formats/format-digest.ts'
import { Random } from '../../../support/random.ts'
import { randomCommand } from '../compatibility/random-commands.ts'

const test = suite('the effect of scripts')

const ARGUMENTS = [
  ...['a', 'b', '', '0', '1', '-1', '2', '7', '16', '9223372036854775807', '-9223372036854775808', '1e400', '0.1', 'x'],
  ...['nx', 'xx', 'get', 'ex', 'px', 'exat', 'keepttl', 'persist', 'byte', 'bit', 'db', 'replace', 'gt', 'lt', 'async'],
  ...['1.5e3', '\xff\x01', '\r\n', 'x'.repeat(1025)],
]

type Script = readonly [text: string, args: readonly string[], allowance?: Allowance]

const CALL = 'return redis.call(unpack(ARGV))'

/** Some charges apply only to collections with many elements, or with many bytes. */
const FILL = `for i = 1, ARGV[1] do
  local element = ('m'):rep(ARGV[2]) .. i * 7919 % 100003
  redis.call('sadd', 'set', element)
end`

test('is the same in all binaries with this format version', () =>
  assertSameInFormat('scripts', (version) => {
    const entry = (name: string, draw: (random: Random) => Iterable<Script>, slots: SlotRange | null = null): Entry => [
      name,
      () => samplesOf(draw(new Random(1)), version, slots),
    ]
    const commands = TABLE.commands.flatMap(({ name, subcommands }) => [
      [name],
      ...[...subcommands.keys()].map((sub) => [name, sub]),
    ])
    return [
      ['Lua', () => [luaWasm, preludeOf(formatOf(version.format).redisVersion)]],
      entry('random programs', randomPrograms),
      entry('random commands', (random) => Array.from({ length: 3000 }, () => [CALL, randomCommand(random)])),
      entry('in a shard', callsInShard, { first: 300, last: 8191 }),
      entry('many elements', () => [[FILL, ['17000', '1'], NO_LIMITS]]),
      entry('long elements', () => [[FILL, ['2000', '400'], NO_LIMITS]]),
      ...commands.map((words) => entry(words.join('|'), (random) => callsOf(words, random))),
    ]
  }))

function* randomPrograms(random: Random): Iterable<Script> {
  const programs = new Programs(random)
  for (let i = 0; i < 200; i++) yield [programs.next(), []]
}

function* callsInShard(random: Random): Iterable<Script> {
  const lines = ['publish b m', 'spublish a m', 'spublish b m', 'subscribe b', 'sort b by {b}*', 'sort b get w*']
  for (const line of lines) yield [CALL, line.split(' ')]
  for (let i = 0; i < 1000; i++) yield [CALL, randomCommand(random)]
}

/** Most of these calls fail. Their errors are part of the format, because a script can store them. */
function* callsOf(words: readonly string[], random: Random): Iterable<Script> {
  yield [CALL, ['mset', 'a', 'text', '0', '0', '1', '1', 'x', '1.5']]
  for (let i = 0; i < 40; i++) yield [CALL, [...words, ...Array.from({ length: i % 6 }, () => random.pick(ARGUMENTS))]]
}

function* samplesOf(scripts: Iterable<Script>, clusterVersion: ClusterVersion, slots: SlotRange | null): Samples {
  const store: StateMachine & KeyValueStore = new KeyValueStore({}, () => 0.5)
  store.versioning?.useVersion(clusterVersion)
  const result = new ResultBuffer()
  let nowMs = 1_700_000_000_000
  for (const [text, args, allowance = ALLOWANCE] of scripts) {
    const command = wideScript(
      scriptCommand({
        text: Buffer.from(text),
        keys: [],
        args: args.map((arg) => Buffer.from(arg, 'latin1')),
        database: 0,
        seed: 1,
        version: nowMs % 2 === 0 ? 2 : 3,
        isReadOnly: false,
        slots,
      }),
    )
    store.stamp(command, 0, command.length, () => nowMs++)
    result.clear()
    result.begin()
    result.allowance = allowance
    store.apply(command, 0, command.length, result)
    const reply = Buffer.from(result.copy())
    assert.not.match(reply.toString('latin1'), 'internal:', `${text} ${args}`)
    yield* [command, reply, `${result.work} ${meter.peakMemory} ${store.liveBytes} ${store.stateHash()}`]
  }
}

test.run()
