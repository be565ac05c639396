import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { union } from '../../../src/consensus/codec/token.ts'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { onlyResult } from '../../../src/consensus/execution/results.ts'
import type { Backup, GroupResponse } from '../../../src/consensus/node/base/requests.ts'
import type { EpochRunner } from '../../../src/consensus/node/epochs/epoch-runner.ts'
import { readBackup } from '../../support/formats/backup-bytes.ts'
import type { World } from '../simulator/cluster/world.ts'
import { ListMachine } from '../simulator/workloads/list-machine.ts'
import { ask, bootstrapped, type Replica, settled } from './steps.ts'

/**
 * Replicas 0 and 1 are far apart, and replica 2 is close to both: a write that 0 acknowledges reaches 1 long after 1
 * could respond to the client's next request.
 */
const test = suite('replicas far apart')

const FAR_MS = 150

const encoder = new TextEncoder()
const decoder = new TextDecoder()

async function farApart(): Promise<World> {
  const delayMs = (from: number, to: number) => (from + to === 1 ? FAR_MS : 1)
  return await bootstrapped(3, { network: { delayMs, fate: (from, to) => [delayMs(from, to)] } })
}

/** The length of the list of a key in the state of a backup. */
function lengthIn(machine: ListMachine, key: string): number {
  const result = { text: '' }
  const command = encoder.encode(`r ${key}`)
  machine.apply(command, 0, command.length, { text: (text: string) => Object.assign(result, { text }) } as never)
  return result.text === '' ? 0 : result.text.split(',').length
}

test('a backup never contains the credit of a transfer without the preceding debit', async () => {
  const world = await farApart()
  const [zero, one] = world.replicas as [Replica, Replica]
  // So a checkpoint takes as long as many transfers, and is often being written when a backup is asked for.
  assert.is(await settled(world, ask(zero, `a other ${'x'.repeat(100_000)}`)), '1')
  const backups: { readonly transfers: number; readonly taken: Promise<Backup> }[] = []
  for (let transfer = 1; transfer <= 100; transfer++) {
    assert.is(await settled(world, ask(zero, `a taken ${transfer}`)), `${transfer}`)
    if (transfer % 10 === 0) backups.push({ transfers: transfer, taken: (one.runner as EpochRunner).backup('') })
    assert.is(await settled(world, ask(one, `a given ${transfer}`)), `${transfer}`)
  }
  for (const { transfers, taken } of backups) {
    const machine = new ListMachine()
    machine.restore(readBackup(await settled(world, taken)).machine)
    const [from, to] = [lengthIn(machine, 'taken'), lengthIn(machine, 'given')]
    assert.ok(from >= transfers, `writes acknowledged before the call are missing: ${from} of ${transfers}`)
    assert.ok(to === from || to === from - 1, `${from} taken, ${to} given`)
  }
})

/** Reads the list at a key from a replica, once that is as new as the token. */
function readFrom(replica: Replica, key: string, token: string): Promise<string> {
  const group = encodeGroup([encoder.encode(`r ${key}`)])
  return new Promise((resolve) => {
    const acknowledged = (response: GroupResponse) => {
      resolve(response.outcome === 'done' ? decoder.decode(onlyResult(response.results)) : response.code)
    }
    ;(replica.runner as EpochRunner).requests.route(group, 'min', acknowledged, token)
  })
}

test('a client that sends its last token reads its own writes, including earlier ones on another replica', async () => {
  const world = await farApart()
  const [zero, one] = world.replicas as [Replica, Replica]
  assert.is(await settled(world, ask(zero, 'a first x')), '1')
  const first = (zero.runner as EpochRunner).requests.token
  assert.is(await settled(world, ask(one, 'a second y')), '1')
  const second = (one.runner as EpochRunner).requests.token
  assert.is(await settled(world, readFrom(one, 'first', second)), '', 'replica 1 alone does not know the first write')
  // This is how the servers respond to a request that carried the first token.
  assert.is(await settled(world, readFrom(one, 'first', union(second, first))), 'x')
})

test.run()
