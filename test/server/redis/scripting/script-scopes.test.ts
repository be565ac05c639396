import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import { KEYLESS } from '../../../../src/core/engine/footprint.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { itemsOf } from '../../../../src/store/commands/operations.ts'
import { Code } from '../../../../src/store/encoding/commands.ts'
import { storedKey } from '../../../../src/store/encoding/databases.ts'
import { namespaceOf } from '../../../../src/store/encoding/namespaces.ts'
import { readScript, type Scope, type SentScript } from '../../../../src/store/encoding/script-command.ts'
import { RELEARN_CALLS, ScriptScopes } from '../../../../src/store/scripting/script-scopes.ts'
import { LocalClient } from '../local-client.ts'

const test = suite('the scopes that the Redis port gives to scripts')

const of = (key: string, database = 0) => namespaceOf(storedKey(database, Buffer.from(key)))

/** Records the scope of the last script in each command that it applies. */
class RecordingStore extends KeyValueStore {
  attempts: Scope[] = []

  override apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    const item = [...itemsOf(bytes, start, end)].findLast(({ code }) => code === Code.script)
    if (item !== undefined) {
      const { isWide, namespaces } = readScript(bytes, item.keyEnd, item.end) as SentScript
      this.attempts.push(isWide ? 'everything' : namespaces.filter(({ hi }) => hi !== KEYLESS))
    }
    super.apply(bytes, start, end, result)
  }
}

/** Returns a function that runs commands, and returns the scopes of all their attempts. */
function connect(): (...commands: string[][]) => Scope[] {
  const store = new RecordingStore()
  const client = new LocalClient(store)
  return (...commands) => {
    store.attempts = []
    for (const command of commands) assert.not.match(String(client.ask(command)), /^-/m)
    return store.attempts
  }
}

const ADD_JOB = "redis.call('incr', KEYS[1] .. ':id')"

test('a script that serves many queues is retried once, and each call writes only its own namespace', () => {
  const run = connect()
  assert.equal(run(['eval', ADD_JOB, '1', 'a:queue']), [[], [of('a:')]])
  assert.equal(run(['eval', ADD_JOB, '1', 'b']), [[of('b:')]])
  assert.equal(run(['select', '3'], ['eval', ADD_JOB, '1', 'c:queue']), [[of('c:', 3)]])
  const byArgument = "redis.call('incr', ARGV[2])"
  assert.equal(run(['eval', byArgument, '0', 'x:1', 'a:1']), [[], [of('a:', 3)]])
  assert.equal(run(['eval', byArgument, '0', 'x:1', 'b:1']), [[of('b:', 3)]])
})

test('a key or an argument is learned as the source of a hash tag, in any database', () => {
  for (const [source, keys] of [
    ['KEYS', '1'],
    ['ARGV', '0'],
  ] as const) {
    const run = connect()
    const call = (user: string) => ['eval', `redis.call('incr', 'user:{' .. ${source}[1] .. '}:visits')`, keys, user]
    assert.equal(run(['select', '2'], call('a'), call('b')), [[], [of('{a}', 2)], [of('{b}', 2)]])
    assert.equal(run(['select', '3'], call('c')), [[of('{c}', 3)]])
  }
})

test('a fixed namespace is remembered for its database', () => {
  const run = connect()
  const call = ['eval', "redis.call('incr', 'total')", '0', 'x']
  assert.equal(run(call, call), [[], [of('total')], [of('total')]])
  assert.equal(run(['select', '1'], call), [[], [of('total', 1)]])
  assert.equal(run(['select', '0'], call), [[of('total')]])
})

test('the third retry may access all keys, and the next call continues to learn', () => {
  const run = connect()
  const call = ['eval', "for i = 1, 4 do redis.call('incr', i .. ':n') end", '0']
  const sizes = () => run(call).map((scope) => (scope === 'everything' ? scope : scope.length))
  assert.equal([sizes(), sizes(), sizes()], [[0, 1, 2, 'everything'], [3, 4], [4]])
})

test('a script that lists keys, or needs more namespaces than are remembered, starts with all keys', () => {
  const run = connect()
  const list = ['eval', "redis.call('keys', '*')", '0']
  assert.equal(run(list, list), [[], 'everything', 'everything'])
  const many = ['eval', "for i = 1, 20 do redis.call('incr', i .. ':n') end", '0']
  run(many, many, many)
  assert.equal(run(many), ['everything'])
})

test('one retry serves all calls in a transaction', () => {
  const calls = ['a', 'b', 'c', 'd', 'e'].map((queue) => ['eval', ADD_JOB, '1', queue])
  assert.equal(connect()(['multi'], ['incr', 'n'], ['ping'], ...calls, ['exec']), [[], [of('a:'), of('e:')]])
})

test('what is remembered is bounded, and is learned again after many calls', () => {
  const [scopes, input] = [new ScriptScopes(), { keys: [], args: [], database: 0 }]
  for (let i = 0; i < 100; i++) scopes.learn(input, [of(`${i}:`)], false)
  assert.is(scopes.predict(input).length, 8)
  scopes.learn(input, 'everything', false)
  for (let i = 0; i < RELEARN_CALLS; i++) scopes.called()
  assert.is(scopes.predict(input), 'everything')
  scopes.called()
  assert.equal(scopes.predict(input), [])
})

test.run()
