import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { contentsOf } from '../../../../src/cli/diagnostics/inspect.ts'
import { requestsOf } from '../../../../src/consensus/node/base/requests.ts'
import { InspectedDirectory } from '../../../../src/consensus/storage/inspected.ts'
import { commandText } from '../../../../src/consensus/trace/batch-text.ts'
import {
  backUpSurvivor,
  encodeGroup,
  KeyValueStore,
  putCommand,
  Replica,
  restoreBackup,
  type StateMachine,
} from '../../../../src/index.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { scriptCommand, TextForm } from '../../../../src/store/encoding/script-command.ts'
import { jsonCall } from '../../../../src/store/json/call.ts'
import { withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { sideBySide } from '../../../support/side-by-side.ts'
import { rejects } from '../../../support/throws.ts'
import { overflow, poisonMachine } from './poison-machine.ts'

const test = sideBySide('poison commands')

const MARKER = 'attempts'
const OVERFLOW = [RangeError, /call stack/] as const
const HARMLESS = poisonMachine()
const FATAL = poisonMachine(overflow)
const fatalAt = (poisoned: string) => poisonMachine((key) => key === poisoned && overflow())

/** Starts a single member, runs `action` when it is ready, and closes it. Its warnings are added to `warnings`. */
async function run(
  data: string,
  machine: typeof HARMLESS,
  action: (replica: Replica) => Promise<unknown> = async () => {},
  warnings: string[] = [],
): Promise<void> {
  const peers = (await freePorts(1)).map((port) => `127.0.0.1:${port}`)
  const logger = { info() {}, error() {}, warn: (_: object, message: string) => void warnings.push(message) }
  const replica = await Replica.open({ id: 0, peers, data, machine, logger, onFailure() {} })
  try {
    await replica.ready()
    await action(replica)
  } finally {
    await replica.close()
  }
}

/** Writes instances 0.2 to 0.5, after the trial write. 0.3 has three commands; 0.3 and 0.4 call `poison`. */
async function fill(replica: Replica): Promise<void> {
  await replica.call('set', 'before', 1)
  const calls = [jsonCall('set', ['neighbour', 1]), jsonCall('poison', ['first']), jsonCall('set', ['other', 1])]
  await new Promise((done) => requestsOf(replica).submit(encodeGroup(calls.map(({ command }) => command)), done))
  await replica.call('poison', 'second')
  await replica.call('set', 'after', 1)
}

function withJournal(body: (data: string, folder: string) => Promise<void>): () => Promise<void> {
  return () =>
    withFolder(async (folder) => {
      await run(join(folder, 'data'), HARMLESS, fill)
      await body(join(folder, 'data'), folder)
    })
}

async function failTwice(data: string, machine = FATAL): Promise<void> {
  for (let i = 0; i < 2; i++) await rejects(run(data, machine), OVERFLOW)
}

async function poisonIn(data: string) {
  const directory = await InspectedDirectory.open(data)
  try {
    return contentsOf(directory).poison
  } finally {
    directory.close()
  }
}

const instancesIn = async (data: string) => (await poisonIn(data)).map(({ instance }) => instance)

test(
  'the instance, the command within its batch and the key are named after two failed replays, not after one',
  withJournal(async (data) => {
    const warnings: string[] = []
    await rejects(run(data, FATAL, undefined, warnings), OVERFLOW)
    assert.equal(await poisonIn(data), [])
    await rejects(run(data, FATAL, undefined, warnings), OVERFLOW)
    const command = 'command 2 of 3, poison, key first'
    assert.equal(await poisonIn(data), [{ epoch: 0, instance: '0.3', attempts: 2, command }])
    assert.not.match(warnings.join(), 'poison')
    await rejects(run(data, FATAL, undefined, warnings), OVERFLOW)
    assert.match(warnings.join(), `instance 0.3 of epoch 0 did not finish in 2 attempts: ${command}`)
  }),
)

test(
  'kills at different instances blame none, and a kill at an earlier instance does not hide a named one',
  withJournal(async (data, folder) => {
    // A kill leaves the marker as it is at that moment.
    const killAt = async (killed: string) => {
      const save = () => cpSync(join(data, MARKER), join(folder, 'saved'))
      const machine = poisonMachine((key) => key === killed && save())
      await run(data, machine)
      cpSync(join(folder, 'saved'), join(data, MARKER))
    }
    for (const key of ['first', 'second', 'first']) {
      await killAt(key)
      assert.equal(await poisonIn(data), [], key)
    }
    await run(data, HARMLESS)
    await failTwice(data, fatalAt('second'))
    await killAt('first')
    assert.equal(await instancesIn(data), ['0.4'])
  }),
)

test(
  'the marker is cleared once execution gets past the instance, and a ready replica does not write it',
  withJournal(async (data) => {
    await failTwice(data)
    await rejects(run(data, fatalAt('second')), OVERFLOW)
    assert.equal(await poisonIn(data), [])
    let isMarked = true
    const machine = poisonMachine(() => {
      isMarked = existsSync(join(data, MARKER))
    })
    await run(data, machine, (replica) => replica.call('poison', 'third'))
    assert.equal([isMarked, existsSync(join(data, MARKER))], [false, false])
  }),
)

test(
  'a marker that is corrupt or cannot be written does not stop a replica',
  withJournal(async (data) => {
    const path = join(data, MARKER)
    for (const text of ['[{"epo', 'null\n', '[null,{"epoch":0,"attempts":2}]\n']) {
      writeFileSync(path, text)
      assert.equal(await poisonIn(data), [])
      await run(data, HARMLESS)
    }
    for (const block of [() => symlinkSync(join(data, 'no/such'), path), () => mkdirSync(path)]) {
      const warnings: string[] = []
      block()
      await run(data, HARMLESS, (replica) => replica.call('set', 'key', 1), warnings)
      assert.is(warnings.filter((warning) => warning.startsWith('failed to write')).length, 1)
    }
  }),
)

test(
  'the marker of another epoch blames no instance of this one',
  withJournal(async (data) => {
    await failTwice(data)
    writeFileSync(join(data, MARKER), readFileSync(join(data, MARKER), 'utf8').replace('"epoch":0', '"epoch":1'))
    assert.equal(await poisonIn(data), [])
    await rejects(run(data, FATAL), OVERFLOW)
    assert.equal(await poisonIn(data), [])
  }),
)

test('in a later epoch, an instance is named and skipped by its slot in that epoch', () =>
  withFolder(async (folder) => {
    const [data, file] = [join(folder, 'data'), join(folder, 'backup')]
    await run(data, HARMLESS, async (replica) => {
      for (let i = 0; i < 8; i++) await replica.call('set', 'old', i)
      for (const isReadOnly of [true, false]) {
        await replica.change({ kind: 'writes', isReadOnly }, false)
        await replica.ready()
      }
      await (await replica.backup()).close()
      await replica.call('poison', 'bad')
    })
    await failTwice(data)
    const [found] = await poisonIn(data)
    assert.equal([found?.epoch, found?.instance], [2, '0.3'])
    await rejects(backUpSurvivor({ data, file, machine: FATAL, skip: ['0.8'] }), ['configuration', /in epoch 2/])
    await backUpSurvivor({ data, file, machine: FATAL, skip: ['0.3'] })
  }))

test(
  'an instance that takes several slices is not blamed for a kill between them',
  withJournal(async (data) => {
    const calls = Array.from({ length: 2000 }, (_, i) => jsonCall('poison', [`key ${i}`]).command)
    await run(data, HARMLESS, (replica) => new Promise((done) => requestsOf(replica).submit(encodeGroup(calls), done)))
    const between: string[] = []
    const look = () => between.push(readFileSync(join(data, MARKER), 'utf8').split('\n')[0] as string)
    await run(
      data,
      poisonMachine((key) => key === 'key 0' && queueMicrotask(look)),
    )
    assert.equal(between, ['[]'])
  }),
)

test(
  'a backup names the next poison command too, and omits exactly the skipped batches',
  withJournal(async (data, folder) => {
    const file = join(folder, 'backup')
    await failTwice(data)
    for (let i = 0; i < 2; i++) await rejects(backUpSurvivor({ data, file, machine: FATAL, skip: ['0.3'] }), OVERFLOW)
    const skip = await instancesIn(data)
    assert.equal(skip, ['0.3', '0.4'])
    const { mayBeLost } = await backUpSurvivor({ data, file, machine: FATAL, skip })
    assert.equal(mayBeLost, { committed: [], undecided: [], skipped: skip })
    await restoreBackup({ file, data: join(folder, 'new'), id: 0, replicas: 1, machine: FATAL })
    await run(join(folder, 'new'), FATAL, async (replica) => {
      const values = ['before', 'neighbour', 'first', 'other', 'second', 'after'].map((key) => replica.call('get', key))
      assert.equal(await Promise.all(values), [1, null, null, null, null, 1])
    })
    // The old directory has skipped nothing.
    await rejects(run(data, FATAL), OVERFLOW)
  }),
)

test(
  'an instance that is invalid, unknown or in the checkpoint is refused before anything executes',
  withJournal(async (data, folder) => {
    const file = join(folder, 'backup')
    const refuses = (skip: unknown, why: RegExp) =>
      rejects(backUpSurvivor({ data, file, machine: FATAL, skip: skip as string[] }), ['configuration', why])
    for (const skip of ['0.3', [0.3], ['3'], ['0.0'], ['0.03'], ['-1.3']]) await refuses(skip, /^invalid skip/)
    for (const name of ['0.99', '7.3']) await refuses([name], /no record of it in epoch 0/)
    await run(data, HARMLESS, async (replica) => (await replica.backup()).close())
    await refuses(['0.3'], /0\.3.*checkpoint/)
    assert.not(existsSync(file))
  }),
)

test('a command of the store has its name, and one of another machine its first bytes', () => {
  const textOf = (machine: StateMachine, command: Uint8Array) => commandText(machine, command, 0, command.length)
  assert.is(textOf(new KeyValueStore(), putCommand('a\nb', 'secret')), 'put, key a%0Ab')
  assert.is(textOf(new KeyValueStore(), dataCommand('smove', ['a', 'b'], ['x'])), 'smove, keys a, b')
  const plain = { footprint() {}, apply() {}, snapshot: () => [], restore() {} }
  assert.is(textOf(plain, Uint8Array.of(1, 2, 3, 255, 5)), '5 bytes starting with 0x010203ff')
})

test('a script is described by its SHA-1 and the keys that it declares, not by the rest of its footprint', () => {
  const textOf = (...names: string[]) => {
    const [text, keys] = [Buffer.from('return 1'), names.map((name) => Buffer.from(name))]
    const settings = { database: 0, seed: 7, version: 2, isReadOnly: false, form: TextForm.kept } as const
    const command = scriptCommand({ text, keys, args: [Buffer.from('secret')], ...settings })
    return commandText(new KeyValueStore(), command, 0, command.length)
  }
  const name = 'script e0e1f9fabfc9d4800c877a703b823ac0578ff8db'
  assert.equal([textOf('a'), textOf()], [`${name}, key a`, name])
})

test.run()
