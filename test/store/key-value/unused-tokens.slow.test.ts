import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { latin1 } from '../../../src/core/base/bytes.ts'
import { readResult } from '../../../src/store/encoding/command-results.ts'
import { getCommand, incrementCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { apply, footprint } from '../../support/machines/apply.ts'

const test = suite('a round that deletes unused tokens')

const NAMES = Array.from({ length: 10_001 }, (_, name) => `locks/${name}`)

/** A store in which each of these locks has had one holder. */
function storeWith(names: readonly string[], format = 17): KeyValueMachine {
  const store = new KeyValueMachine()
  store.versioning.useVersion({ format, machine: 0 })
  for (const name of names) apply(store, incrementCommand(`${name}/token`))
  return store
}

function roundOf(store: KeyValueMachine, nowMs = 0): Uint8Array[] {
  const round = store.bookkeeping.upkeep(
    nowMs,
    () => null,
    () => false,
  )
  return (round ?? []) as Uint8Array[]
}

test('needs format 17, more than 10,000 keys, free locks and a valid floor', () => {
  assert.equal(roundOf(storeWith(NAMES, 16)), [])
  assert.equal(roundOf(storeWith(NAMES.slice(1))), [])
  const store = storeWith(NAMES)
  assert.ok(roundOf(store).length > 0)
  apply(store, putCommand('locks/', 'no number'))
  assert.equal(roundOf(store, 1000), [])
  apply(store, putCommand('locks/', '0'))
  for (const name of NAMES) apply(store, putCommand(`${name}/holder`, ''))
  assert.equal(roundOf(store, 2000), [])
})

test('deletes nothing if it executes late: after another holder, during one, or after a change of the floor', () => {
  const changes = [
    NAMES.map((name) => incrementCommand(`${name}/token`)),
    NAMES.map((name) => putCommand(`${name}/holder`, '')),
    [putCommand('locks/', '500')],
  ]
  for (const commands of changes) {
    const store = storeWith(NAMES)
    const round = roundOf(store)
    for (const command of [...commands, ...round]) apply(store, command)
    assert.ok(round.length > 0 && NAMES.every((name) => store.has(Buffer.from(`${name}/token`))))
    assert.is(latin1(readResult(apply(store, getCommand('locks/'))).value), commands.length === 1 ? '500' : '1')
  }
})

test('never raises the floor beyond 15 digits, which raise-tokens would overwrite, or to where no lock works', () => {
  for (const token of [10 ** 15 - 1, 10 ** 15, 2 ** 53 - 1]) {
    const store = storeWith([])
    for (const name of NAMES) apply(store, putCommand(`${name}/token`, `${token}`))
    for (const command of roundOf(store)) apply(store, command)
    const { value } = readResult(apply(store, incrementCommand('locks/other/token')))
    assert.is(Number(latin1(value)), token < 10 ** 15 ? token + 1 : 1)
  }
})

test('is small and valid with the longest names', () => {
  const longest = (name: string, at: number) => (at % 20 > 1 ? name : name.padEnd(8185 + (at % 20), 'x'))
  const store = storeWith(NAMES.map(longest))
  const round = roundOf(store)
  for (const command of round) footprint(store, command)
  assert.ok(round.length > 1 && Buffer.concat(round).length < 256 << 10)
})

test.run()
