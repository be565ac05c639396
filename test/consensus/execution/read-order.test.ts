import { setImmediate as turn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ReadOrder } from '../../../src/consensus/execution/read-order.ts'
import { CommandError, ErrorCode } from '../../../src/core/base/errors.ts'

const test = suite('ReadOrder')

/** Records what is sent, and lets the test settle it. */
function open() {
  const order = new ReadOrder()
  const sent: (PromiseWithResolvers<string> & { name: string })[] = []
  const send = (name: string) => {
    sent.push({ name, ...Promise.withResolvers<string>() })
    return sent.at(-1)!.promise
  }
  return {
    sent,
    names: () => sent.map(({ name }) => name),
    read: () => order.read((isLogged) => send(isLogged ? 'log' : 'probe')),
    write: () => order.write(() => send('write')).catch(() => {}),
  }
}

for (const ending of ['resolve', 'reject'] as const) {
  test(`a write moves an open read ahead of itself, and the first attempt may then ${ending}`, async () => {
    const { sent, names, read, write } = open()
    const result = read()
    void write()
    void write()
    assert.equal(names(), ['probe', 'log', 'write', 'write'])
    sent[0]![ending]('too late')
    await turn()
    sent[1]!.resolve('in order')
    assert.is(await result, 'in order')
  })
}

test('a read that has ended is not moved', async () => {
  const { sent, names, read, write } = open()
  const result = read()
  sent[0]!.resolve('')
  await result
  void write()
  assert.equal(names(), ['probe', 'write'])
})

for (const [outcome, route] of [
  ['unknown', 'log'],
  ['refused', 'probe'],
] as const) {
  test(`after a write that ends as ${outcome}, a read uses the ${route}`, async () => {
    const { sent, names, read, write } = open()
    const written = write()
    sent[0]!.reject(new CommandError(ErrorCode.timeout, outcome, ''))
    await written
    void read()
    assert.equal(names(), ['write', route])
  })
}

test('after a write that ends as unknown, reads use the log until one that began later has succeeded', async () => {
  const { sent, names, read, write } = open()
  const failure = new CommandError(ErrorCode.timeout, 'unknown', '')
  const [earlier, written] = [write().then(read), write()]
  sent[0]!.reject(failure)
  await turn()
  sent[1]!.reject(failure)
  await written
  sent[2]!.resolve('')
  await earlier
  for (let left = 40; left > 0; left--) {
    const result = read().catch(() => {})
    if (left > 1) sent.at(-1)!.reject(failure)
    else sent.at(-1)!.resolve('')
    await result
  }
  void read()
  assert.equal(names().slice(2), [...new Array(41).fill('log'), 'probe'])
})

test.run()
