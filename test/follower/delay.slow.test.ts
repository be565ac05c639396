import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Connection } from '../../src/client/connection/connection.ts'
import { ANONYMOUS, ANY_REQUESTER, requestsOf } from '../../src/consensus/node/base/requests.ts'
import { decodeFollowRequest, isFollowRequest } from '../../src/consensus/node/followers/messages.ts'
import { connect, encodeGroup, getCommand, jsonMachine, KeyValueStore, type View } from '../../src/index.ts'
import { Accounts } from '../../src/server/auth/accounts.ts'
import { Role, Roles } from '../../src/store/encoding/roles.ts'
import { credentialsOf } from '../../src/store/users/credentials.ts'
import { putUserCommand } from '../../src/store/users/users.ts'
import { testCluster } from '../../src/testing/index.ts'

const test = suite('a follower whose stream is delayed')

const { send } = Connection.prototype
/** The pieces of the stream that are on their way; null while they arrive at once. */
let delayed: (() => void)[] | null = null

test.before.each(() => {
  delayed = null
  Connection.prototype.send = function (group, respond, asked) {
    if (!isFollowRequest(group) || decodeFollowRequest(group).type !== 'more')
      return send.call(this, group, respond, asked)
    send.call(this, group, (response) => {
      if (delayed === null || response.outcome !== 'done') return respond(response)
      delayed.push(respond.bind(null, { ...response, results: Uint8Array.from(response.results) }))
    })
  }
})

test.after.each(() => {
  Connection.prototype.send = send
})

function deliverAll(): void {
  for (const deliver of delayed ?? []) deliver()
  delayed = null
}

const options = { machine: () => new KeyValueStore(), replicas: 1, followers: 1 }

test('no local read shows a key that has expired, although the time of its source arrives late', async () => {
  await using cluster = await testCluster(options)
  const follower = cluster.replica(1)
  await follower.put('due', 'secret', { ttlMs: 700 })
  await follower.put('later', 'valid', { ttlMs: 60_000 })
  delayed = []
  await cluster.advance(1200)
  delayed.shift()?.()
  const results: string[] = []
  for (const key of ['due', 'later']) {
    const requester = { ...ANY_REQUESTER, login: ANONYMOUS }
    requestsOf(follower).read(
      encodeGroup([getCommand(key)]),
      'local',
      (response) => results.push(response.outcome === 'done' ? Buffer.from(response.results).toString() : 'failed'),
      '',
      requester,
    )
  }
  assert.match(results.join(), 'valid')
  deliverAll()
  await cluster.advance(500)
  assert.is(results.length, 2)
  assert.not.match(results.join(), /secret|failed/)
})

test('no view or listing with a bound shows a key that has expired, although the time arrives late', async () => {
  const other = { keys: () => ['{k}'], view: (tx: View) => tx.get('{k}due') ?? null }
  await using cluster = await testCluster({ ...options, machine: () => jsonMachine({ other }) })
  const [follower, bound] = [cluster.replica(1), { maxAgeMs: 5000 }]
  await using db = await connect(follower)
  await follower.put('{k}due', '1', { ttlMs: 700 })
  delayed = []
  await cluster.advance(1200)
  delayed.shift()?.()
  const results = Promise.all([follower.callLocal('other', [], bound), db.keys(bound)])
  await cluster.advance(50)
  deliverAll()
  assert.equal(await results, [null, { keys: [], next: null }])
})

test('a min read is served although the epoch of its token ends in the same turn', async () => {
  await using cluster = await testCluster({ ...options, replicas: 3 })
  const [member, follower] = [cluster.replica(0), cluster.replica(3)]
  delayed = []
  for (let i = 1; i <= 20; i++) await member.increment('n')
  const { token } = member
  await member.change({ kind: 'remove', id: 2 })
  await cluster.advance(100)
  deliverAll()
  const outcomes: string[] = []
  requestsOf(follower).read(encodeGroup([getCommand('n')]), 'min', ({ outcome }) => outcomes.push(outcome), token)
  assert.is(follower.status().epoch, 0)
  await cluster.advance(100)
  assert.equal([follower.status().epoch, outcomes], [1, ['done']])
})

test('a user that has just been added can log in, and a wrong password is still refused', async () => {
  await using cluster = await testCluster(options)
  const accounts = new Accounts(requestsOf(cluster.replica(1)), null)
  const credentials = await credentialsOf('the password')
  delayed = []
  const roles = new Roles([{ role: Role.admin, prefix: new Uint8Array(0) }])
  await cluster.replica(0).propose(putUserCommand('ann', credentials, roles))
  // Hashing takes real time, in which no virtual time may pass.
  const hashing: Promise<unknown>[] = []
  accounts.computed = (work) => {
    hashing.push(work)
    return work
  }
  const logIn = async (password: string) => {
    let result = 'pending'
    accounts.login('ann', password, '127.0.0.1').then(
      ({ name }) => (result = name),
      ({ code }) => (result = code),
    )
    while (result === 'pending') {
      await Promise.all(hashing)
      await cluster.advance(100)
      deliverAll()
    }
    return result
  }
  assert.equal([await logIn('the password'), await logIn('another')], ['ann', 'unauthorized'])
})

test.run()
