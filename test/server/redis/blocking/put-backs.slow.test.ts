import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Runtime, systemRuntime } from '../../../../src/consensus/base/runtime.ts'
import { BatchExecution, UNLIMITED } from '../../../../src/consensus/execution/batch-execution.ts'
import { GroupReader } from '../../../../src/consensus/execution/group-reader.ts'
import {
  assignSessionName,
  encodeGroup,
  GROUP_KIND_AT,
  GroupKind,
  MAX_GROUP_BYTES,
} from '../../../../src/consensus/execution/groups.ts'
import { onlyResult, ResultWriter } from '../../../../src/consensus/execution/results.ts'
import { SessionRegistry } from '../../../../src/consensus/execution/sessions.ts'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import type { Respond } from '../../../../src/consensus/node/base/requests.ts'
import { latin1 } from '../../../../src/core/base/bytes.ts'
import { PutBacks } from '../../../../src/server/redis/blocking/put-backs.ts'
import { textsOf } from '../../../../src/server/redis/resp/reply-texts.ts'
import { CommandProfile } from '../../../../src/store/base/profiler.ts'
import { deleteCommand, MAX_VALUE_BYTES, putCommand } from '../../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { storedKey } from '../../../../src/store/encoding/databases.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'

const test = suite('putting back popped elements')

/** What happens to one attempt of a put-back: `applied` and `dropped` are both reported as unknown. */
type Fault = 'refused' | 'applied' | 'dropped' | 'session expires' | 'no time'

const NOW_MS = 1e12
const EXPIRY_MS = NOW_MS + 1000

/** A store with sessions, behind a replica that follows a list of faults, on virtual time. */
class Cluster {
  readonly faults: Fault[] = []
  readonly warnings: unknown[] = []
  readonly putBacks: PutBacks
  readonly #sessions = new SessionRegistry()
  readonly #machine = new KeyValueMachine()
  readonly #run = new BatchExecution(this.#machine, this.#sessions, 1, () => false)
  readonly #due: (() => void)[] = []
  #opened = 0
  #session = ''

  constructor() {
    const timer = { cancel() {}, unref: () => timer }
    const runtime: Runtime = {
      ...systemRuntime,
      soon: (action) => void this.#due.push(action),
      after: (_, action) => {
        this.#due.push(action)
        return timer
      },
    }
    const logger = { ...SILENT, warn: (fields: unknown) => void this.warnings.push(fields) }
    this.putBacks = new PutBacks({ submit: (group, respond) => this.#submit(group, respond) }, runtime, logger)
  }

  apply(command: Uint8Array): Uint8Array {
    return onlyResult(this.#execute(encodeGroup([command])))
  }

  /** Applies a collection command on one key, and returns the texts of its reply. */
  ask(name: string, key: string | Uint8Array, ...args: string[]): string[] {
    return textsOf(this.apply(dataCommand(name, [key], args, 2)).subarray(1)).map(String)
  }

  /** Applies a pop whose reply no client gets. */
  lose(pop: Uint8Array, poppedExpiryMs = 0): void {
    this.putBacks.add(pop, this.apply(pop), Object.assign(new CommandProfile(() => 0), { poppedExpiryMs }))
  }

  settle(): void {
    while (this.#due.length > 0) this.#due.shift()?.()
  }

  #submit(group: Uint8Array, respond: Respond): void {
    if (group[GROUP_KIND_AT] === GroupKind.open) {
      assignSessionName(group, { row: 0, slot: 0, count: this.#opened++, epoch: 0, tail: new Uint8Array(8) })
      const results = this.#execute(group)
      this.#session = latin1(onlyResult(results))
      return respond({ outcome: 'done', results })
    }
    assert.ok(group.length <= MAX_GROUP_BYTES)
    const fault = this.faults.shift()
    const reader = new GroupReader()
    reader.open(group, 0)
    const now = () => (fault === 'no time' ? null : NOW_MS)
    while (reader.next()) this.#machine.stamp(group, reader.commandStart, reader.commandEnd, now)
    if (fault === 'session expires') this.#sessions.expire(this.#session)
    if (fault === 'applied') this.#execute(group)
    if (fault === 'refused') respond({ outcome: 'refused', code: 'not_ready', message: '' })
    else if (fault === 'applied' || fault === 'dropped') respond({ outcome: 'unknown', code: 'timeout', message: '' })
    else respond({ outcome: 'done', results: this.#execute(group) })
  }

  #execute(group: Uint8Array): Uint8Array {
    const results = new ResultWriter()
    this.#run.begin(group, results, 0)
    this.#run.resume(UNLIMITED)
    return results.take()
  }
}

const LPOP = dataCommand('lpop', ['q'])

test('every pop is inverted, in both protocol versions and in any database', () => {
  const [none, list, ranks] = ['none', 'list', 'ranks'].map((key) => storedKey(3, Buffer.from(key))) as Uint8Array[]
  const pops = [
    [[list], ['lpop', 'rpop', 'lpop 2', 'rpop 9', 'lpop 0', 'lpop wrong']],
    [[none], ['lpop', 'rpop 2', 'blpop 0', 'zpopmin']],
    [[ranks], ['zpopmin', 'zpopmax', 'zpopmin 2', 'zpopmax 9', 'lpop']],
    [
      [none, list],
      ['blpop 0', 'brpop 0', 'lmpop 2 left', 'lmpop 2 RIGHT count 2', 'blmpop 0 2 LEFT count 2'],
    ],
    [
      [none, ranks],
      ['bzpopmin 0', 'bzpopmax 0', 'zmpop 2 min count 2', 'bzmpop 0 2 max'],
    ],
  ] as [Uint8Array[], string[]][]
  const cluster = new Cluster()
  cluster.ask('rpush', list as Uint8Array, 'list', '', '$-1\r\n')
  cluster.ask('zadd', ranks as Uint8Array, '-inf', 'a', '0.1', 'ranks', '1e300', 'c')
  const state = () => [
    cluster.ask('lrange', none as Uint8Array, '0', '-1'),
    cluster.ask('lrange', list as Uint8Array, '0', '-1'),
    cluster.ask('zrange', ranks as Uint8Array, '0', '-1', 'withscores'),
  ]
  const before = state()
  let changes = 0
  for (const version of [2, 3] as const) {
    for (const [keys, lines] of pops) {
      for (const [name = '', ...args] of lines.map((line) => line.split(' '))) {
        cluster.lose(dataCommand(name, keys, args, version))
        if (String(state()) !== String(before)) changes++
        cluster.settle()
        assert.equal(state(), before, `${name} ${args}`)
      }
    }
  }
  assert.is(changes, 2 * 17)
  assert.equal(cluster.warnings, [])
})

test('pops that are lost together are put back in their old order, also with the largest replies', () => {
  const cluster = new Cluster()
  const elements = [...'abcdefgh'].map((letter) => letter.repeat(MAX_VALUE_BYTES - 16))
  for (const element of elements) cluster.ask('rpush', 'q', element)
  for (let i = 0; i < 2; i++) cluster.lose(dataCommand('lpop', ['q'], ['4']))
  assert.equal(cluster.ask('lrange', 'q', '0', '-1'), [])
  cluster.settle()
  for (const element of elements) assert.ok(cluster.ask('lpop', 'q')[0] === element)
})

test('so are those of a key with a TTL, whose commands are twice as large', () => {
  const cluster = new Cluster()
  const elements = [...'abcd'].map((letter, at) => letter.repeat(at === 1 ? MAX_VALUE_BYTES : MAX_VALUE_BYTES / 2 - 8))
  for (const element of elements) cluster.ask('rpush', 'q', element)
  cluster.lose(dataCommand('lpop', ['q'], ['3']), EXPIRY_MS)
  cluster.lose(LPOP, EXPIRY_MS)
  cluster.settle()
  for (const element of elements) assert.ok(cluster.ask('lpop', 'q')[0] === element)
})

test('a put-back that restores a TTL waits for the agreed time', () => {
  const cluster = new Cluster()
  cluster.ask('rpush', 'q', 'a', 'b')
  cluster.faults.push('no time', 'no time')
  for (let i = 0; i < 2; i++) cluster.lose(LPOP, EXPIRY_MS)
  cluster.settle()
  assert.equal([cluster.ask('lrange', 'q', '0', '-1'), cluster.faults, cluster.warnings], [['a', 'b'], [], []])
  assert.is(latin1(cluster.apply(dataCommand('pexpiretime', ['q'])).subarray(1)), `:${EXPIRY_MS}\r\n`)
})

test('a put-back is retried until it is applied, and is never applied twice', () => {
  const cluster = new Cluster()
  cluster.ask('rpush', 'q', 'a', 'b')
  const schedules: Fault[][] = [
    ['refused', 'refused'],
    ['dropped'],
    ['applied', 'refused', 'applied'],
    ['refused', 'session expires'],
  ]
  for (const faults of schedules) {
    cluster.faults.push(...faults)
    cluster.lose(LPOP)
    cluster.settle()
    assert.equal([cluster.ask('lrange', 'q', '0', '-1'), cluster.faults], [['a', 'b'], []], String(faults))
  }
  assert.equal(cluster.warnings, [])
})

test('a put-back that may have been applied is not repeated in a new session', () => {
  const cluster = new Cluster()
  cluster.ask('rpush', 'q', 'a', 'b')
  cluster.faults.push('applied', 'session expires')
  cluster.lose(LPOP)
  cluster.settle()
  assert.equal(cluster.ask('lrange', 'q', '0', '-1'), ['a', 'b'])
  assert.is(cluster.warnings.length, 1)
})

test('a put-back that fails is logged and does not hold up later ones', () => {
  const cluster = new Cluster()
  cluster.ask('rpush', 'q', 'a', 'with a TTL')
  cluster.lose(LPOP)
  cluster.lose(LPOP, EXPIRY_MS)
  cluster.apply(putCommand('q', 'text'))
  cluster.settle()
  assert.equal(cluster.warnings, [{ commands: 2, keys: ['q'], reason: 'the key holds another type now' }])
  cluster.apply(deleteCommand('q'))
  cluster.ask('rpush', 'q', 'b')
  cluster.lose(LPOP)
  cluster.settle()
  assert.equal(cluster.ask('lrange', 'q', '0', '-1'), ['b'])
})

test.run()
