import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ResultWriter, Status } from '../../../../src/consensus/execution/results.ts'
import { ANY_REQUESTER, type ReadMode, type Respond } from '../../../../src/consensus/node/base/requests.ts'
import { ChainPool } from '../../../../src/consensus/node/clients/writes/chain-pool.ts'
import type { Principal } from '../../../../src/server/auth/accounts.ts'
import { Successors } from '../../../../src/server/redis/connection/successors.ts'
import { PlanGroup } from '../../../../src/server/redis/planning/group.ts'
import { reading, writing } from '../../../../src/server/redis/planning/plan.ts'
import { getCommand, putCommand } from '../../../../src/store/encoding/commands.ts'
import type { StoreRequests } from '../../../../src/store/requests.ts'

const test = suite('the groups that a Redis connection has in flight')

/** A connection across regions whose first group, a write, is in flight. */
class Connection {
  readonly submitted: { readonly mode: ReadMode; readonly respond: Respond }[] = []
  readonly user = this.newUser()
  readonly first = this.group('write')
  readonly successors: Successors
  grown = 0

  constructor() {
    const pool = new ChainPool(() => 1)
    const replica = { openChain: () => pool.open() } as StoreRequests
    this.successors = new Successors(replica, () => this.grown++)
    this.successors.submit(this.first, ANY_REQUESTER, () => {})
  }

  newUser(): Principal {
    const read = (_: Uint8Array, mode: ReadMode, respond: Respond) => void this.submitted.push({ mode, respond })
    return { read, submit: (group: Uint8Array, respond: Respond) => read(group, 'log', respond) } as Principal
  }

  group(kind: 'read' | 'write', user = this.user): PlanGroup {
    const plan = kind === 'read' ? reading([getCommand('k')], () => {}) : writing([putCommand('k', 'v')], () => {})
    return new PlanGroup([plan], user)
  }

  add(kind: 'read' | 'write', user = this.user): PlanGroup {
    const group = this.group(kind, user)
    assert.ok(this.successors.hasRoom)
    this.successors.add(group, ANY_REQUESTER)
    return group
  }

  respond(index: number, bytes = 1): void {
    const results = new ResultWriter()
    results.beginGroup()
    results.add(Status.applied, new Uint8Array(bytes))
    results.endGroup()
    this.submitted[index]?.respond({ outcome: 'done', results: results.take() })
  }
}

test('a read joins the chain only while a write is in flight', () => {
  const connection = new Connection()
  connection.add('read')
  assert.is(connection.submitted[1]?.mode, 'log')
  connection.respond(0)
  assert.not.ok(connection.successors.hasRoom)
})

test('a read may be repeated until a later write is in flight', () => {
  const connection = new Connection()
  const reads = [connection.add('read'), connection.add('read')]
  assert.not.ok(reads.some(({ hasLaterWrite }) => hasLaterWrite))
  connection.add('write')
  assert.ok(reads.every(({ hasLaterWrite }) => hasLaterWrite))
})

test('responses that wait for their turn count as the memory of the client', () => {
  const connection = new Connection()
  const { successors } = connection
  connection.add('read')
  connection.respond(1, 2 << 20)
  assert.ok(successors.heldBytes > 2 << 20 && !successors.hasRoom)
  assert.is(connection.grown, 1)
  successors.submit(successors.shift() as PlanGroup, ANY_REQUESTER, () => {})
  assert.is(successors.heldBytes, 0)
})

test('the commands of another user are not submitted behind a group, or with its next attempt', () => {
  const connection = new Connection()
  const { successors } = connection
  const own = connection.add('write')
  const other = connection.add('write', connection.newUser())
  assert.is(connection.submitted.length, 2)
  const taken = successors.takeSubmitted()
  assert.ok(taken.length === 1 && taken[0] === own)
  successors.submit(connection.group('write'), ANY_REQUESTER, () => {})
  assert.not.ok(successors.hasRoom)
  assert.is(successors.shift(), other)
})

test.run()
