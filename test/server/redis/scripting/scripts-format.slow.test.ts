import { createHash } from 'node:crypto'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import type { ClusterVersion } from '../../../../src/core/protocol/cluster-version.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { TABLE } from '../../../../src/server/redis/commands/index.ts'
import { scriptCommand, wideScript } from '../../../../src/store/encoding/script-command.ts'
import { luaWasm } from '../../../../src/store/scripting/lua/generated/lua-wasm.ts'
import { PRELUDE } from '../../../../src/store/scripting/lua/prelude.ts'
import { Programs } from '../../../store/scripting/lua/programs.ts'
import { ALLOWANCE } from '../../../store/scripting/lua/runs.ts'
import { assertSameInFormat } from '../../../support/formats/format-digest.ts'
import { Random } from '../../../support/random.ts'
import { randomCommand } from '../compatibility/random-commands.ts'

const test = suite('the effect of scripts')

/** By the format version: a digest of Lua, and of all that some thousand scripts did. */
const KNOWN: Readonly<Record<number, string>> = {
  12: '6d78196607878a095379695e236802a2',
}

const CHANGED =
  'Scripts do something else than before: another reply or error of a command, another number of steps, or another Lua'

const ARGUMENTS = [
  ...['a', 'b', '', '0', '1', '-1', '2', '7', '16', '9223372036854775807', '-9223372036854775808', '1e400', '0.1', 'x'],
  ...['nx', 'xx', 'get', 'ex', 'px', 'exat', 'keepttl', 'persist', 'byte', 'bit', 'db', 'replace', 'gt', 'lt', 'async'],
  ...['1.5e3', '\xff\x01', '\r\n', 'x'.repeat(1025)],
]

/** Scripts in Lua, each command with many arguments, and the commands of collections with arguments that they take. */
function* scripts(random: Random): Iterable<readonly [text: string, args: readonly string[]]> {
  const programs = new Programs(random)
  for (let i = 0; i < 200; i++) yield [programs.next(), []]
  const names = TABLE.commands.flatMap(({ name, subcommands }) =>
    [name, ...subcommands.keys()].map((sub) => [name, sub]),
  )
  for (const [name = '', sub = ''] of names) {
    for (let i = 0; i < 40; i++) {
      const args = Array.from({ length: i % 6 }, () => random.pick(ARGUMENTS))
      yield ['return redis.call(unpack(ARGV))', [name, ...(sub === name ? [] : [sub]), ...args]]
    }
  }
  for (let i = 0; i < 3000; i++) yield ['return redis.call(unpack(ARGV))', randomCommand(random)]
}

test('is the same in all binaries with this format version', () => assertSameInFormat(digestAt, KNOWN, CHANGED))

function digestAt(clusterVersion: ClusterVersion): string {
  const store: StateMachine & KeyValueStore = new KeyValueStore()
  store.versioning?.useVersion(clusterVersion)
  const digest = createHash('sha256').update(luaWasm).update(PRELUDE)
  const result = new ResultBuffer()
  let nowMs = 1_700_000_000_000
  for (const [text, args] of scripts(new Random(1))) {
    const command = wideScript(
      scriptCommand({
        text: Buffer.from(text),
        keys: [],
        args: args.map((arg) => Buffer.from(arg, 'latin1')),
        database: 0,
        seed: 1,
        version: nowMs % 2 === 0 ? 2 : 3,
        isReadOnly: false,
      }),
    )
    store.stamp(command, 0, command.length, () => nowMs++)
    result.clear()
    result.begin()
    result.allowance = ALLOWANCE
    store.apply(command, 0, command.length, result)
    const reply = Buffer.from(result.copy())
    assert.not.match(reply.toString('latin1'), 'internal:', `${text} ${args}`)
    digest.update(reply)
  }
  return digest.update(`${result.work} ${store.stateHash()}`).digest('hex').slice(0, 32)
}

test.run()
