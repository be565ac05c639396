import type { Test } from 'uvu'
import * as assert from 'uvu/assert'
import { claimOf as claimed } from '../../../src/consensus/transport/handshake-rules.ts'
import type { Claim } from '../../../src/consensus/transport/transport.ts'
import { type EpaxosError, ErrorCode } from '../../../src/core/base/errors.ts'
import { memberAddress } from '../../support/clusters/members.ts'
import { throws } from '../../support/throws.ts'
import { type Fabric, type Node, numbered, withFabric, withPair } from './fabric.ts'
import { identityOf, learnerAt, membersIn, standingOf } from './observer.ts'

type NewFabric = () => Promise<Fabric>

/** Records what a node receives in handshakes, and admits every peer. */
function recordHandshakes({ seen }: Node): { readonly claim: Claim; readonly dialled: boolean; readonly as: number }[] {
  const heard: { readonly claim: Claim; readonly dialled: boolean; readonly as: number }[] = []
  seen.admit = async (_, claim, dialled, as) => {
    heard.push({ claim, dialled, as })
    return 'yes'
  }
  return heard
}

/** Replicas that belong to no cluster. */
export function learnerTests(test: Test, newFabric: NewFabric): void {
  test('a learner is known under each id under which it is dialled at once, and dials back with it', () =>
    withFabric(newFabric, async (fabric, open) => {
      const members = membersIn(1, 2)
      const learner = await open({ identity: learnerAt(fabric.address(4)), address: 4 })
      learner.seen.announced = standingOf({ clusterId: 'c'.repeat(32), bootstrapped: true })
      const at = (id: number) => ({ ...identityOf(id, 2, { members, address: fabric.address(id) }) })
      const nodes = [await open({ identity: at(0) }), await open({ identity: at(1) })] as const
      await fabric.until(() => nodes.every(({ seen }) => seen.linked.size === 1), 'the links of the members')
      const heard = nodes.map(recordHandshakes)
      const called: number[][] = []
      learner.seen.admit = async (peer, { address }, dialled, as) => {
        called.push([peer, as, Number(dialled)])
        if (!dialled) learner.transport.dial(peer, address, as)
        return 'yes'
      }
      for (const [id, { transport }] of nodes.entries()) transport.dial(7 + id, fabric.address(4))
      await fabric.until(() => learner.seen.linked.size === 2, 'the links of the learner')
      await fabric.until(() => nodes.every(({ seen }, id) => seen.linked.has(7 + id)), 'the links to the learner')
      assert.equal(called.map(String).toSorted(), ['0,7,0', '0,7,1', '1,8,0', '1,8,1'])
      for (const [id, { transport, seen }] of nodes.entries()) {
        const own = { id: 7 + id, epoch: 0, replicas: 0, clusterId: null, bootstrapped: false }
        assert.equal(heard[id]?.map(({ dialled }) => dialled).toSorted(), [false, true])
        for (const { claim, as } of heard[id] ?? []) {
          assert.equal({ ...claim, ...own, as }, { ...claim, as: id })
          assert.equal([claim.address, claim.incarnation], [fabric.address(4), new Uint8Array(16).fill(99)])
        }
        assert.ok(transport.send(7 + id, numbered(id, 0)) && learner.transport.send(id, numbered(10 + id, 0)))
        await fabric.until(() => seen.from(7 + id).length === 1 && learner.seen.from(id).length === 1, 'frames')
        assert.equal([seen.from(7 + id)[0], learner.seen.from(id)[0]], [numbered(10 + id, 0), numbered(id, 0)])
      }
    }))

  test('a learner that becomes a member links under its id', () =>
    withFabric(newFabric, async (fabric, open) => {
      const learner = await open({ identity: learnerAt(fabric.address(1)), address: 1 })
      const a = await open({ identity: identityOf(0, 2, { members: membersIn(1, 2) }), peers: new Map() })
      a.transport.dial(9, fabric.address(1))
      await fabric.until(() => a.seen.linked.has(9), 'the link to the learner')
      a.transport.become(identityOf(0, 2, { members: membersIn(2, 2) }), new Map([[1, fabric.address(1)]]))
      const own = identityOf(1, 2, { members: membersIn(2, 2) })
      learner.transport.become(own, new Map([[0, fabric.address(0)]]))
      await fabric.until(() => a.seen.linked.has(1) && learner.seen.linked.has(0), 'both links')
      assert.equal([a.seen.identities.get(1)?.epoch, a.seen.linked.size], [2, 1])
    }))

  test('a learner that dials under another id makes another link', () =>
    withFabric(newFabric, async (fabric, open) => {
      const a = await open({ identity: identityOf(0, 2), peers: new Map() })
      const learner = await open({ identity: learnerAt(fabric.address(4)), address: 4 })
      learner.transport.dial(0, fabric.address(0), 7)
      await fabric.until(() => learner.seen.linked.has(0), 'the link')
      learner.transport.dial(0, fabric.address(0), 7)
      assert.equal(learner.seen.downs, [])
      learner.transport.dial(0, fabric.address(0), 8)
      assert.equal(learner.seen.downs, [0])
      await fabric.until(() => learner.seen.linked.has(0), 'the other link')
      learner.transport.send(0, numbered(1, 0))
      await fabric.until(() => a.seen.from(8).length === 1, 'a frame')
    }))

  test('a learner without an id to announce, or with that of the peer, does not dial', () =>
    withFabric(newFabric, async (fabric, open) => {
      const { transport } = await open({ identity: learnerAt(fabric.address(4)), address: 4 })
      for (const as of [undefined, -1, 0.5, 0]) {
        throws(() => transport.dial(0, fabric.address(0), as), ErrorCode.configuration)
      }
    }))

  test('a non-member of an epoch is refused by its members, and judged by those of another one', () =>
    withFabric(newFabric, async (fabric, open) => {
      const a = await open({ identity: identityOf(0, 2), peers: new Map() })
      const heard = recordHandshakes(a)
      const removed = identityOf(2, 3)
      const members = { ...membersIn(0, 3), quorums: membersIn(0, 2).quorums }
      const b = await open({ identity: { ...removed, members }, peers: new Map([[0, fabric.address(0)]]) })
      await fabric.until(() => b.seen.refusals.length > 0, 'the refusal')
      assert.equal([b.seen.refusals[0]?.reason, heard.length], ['row', 0])
      // With TLS, only the host of a member may announce a later epoch, so this one uses the address of replica 1.
      const later = identityOf(2, 3, { members: membersIn(1, 3), address: memberAddress(1) })
      b.transport.become(later, new Map([[0, fabric.address(0)]]))
      await fabric.until(() => b.seen.linked.has(0), 'the link')
      assert.equal([heard[0]?.claim.epoch, heard[0]?.claim.replicas], [1, 3])
    }))
}

/** The code of the error of a probe, and its text. */
async function failure(probe: Promise<Claim>): Promise<{ code: string; message: string }> {
  try {
    await probe
  } catch (error) {
    const { code, message } = error as EpaxosError
    return { code, message }
  }
  throw new Error('the probe got a response')
}

/** Tests probes: handshakes that establish no link. */
export function probeTests(test: Test, newFabric: NewFabric): void {
  test('a probe returns the claims of a member and a learner, and makes no link', () =>
    withFabric(newFabric, async (fabric, open) => {
      const secret = Uint8Array.of(1, 2, 3)
      const a = await open({ identity: identityOf(0, 2), peers: new Map(), secret })
      const heard = recordHandshakes(a)
      const b = await open({ identity: identityOf(1, 2), peers: new Map(), secret })
      const learner = await open({ identity: learnerAt(fabric.address(4)), address: 4, secret })
      const probed = await settled(fabric, [
        a.transport.probe(fabric.address(1), 1),
        a.transport.probe(fabric.address(4), 7),
      ])
      assert.equal(probed, [
        claimed(identityOf(1, 2), b.seen.announced, 1),
        claimed(learnerAt(fabric.address(4)), learner.seen.announced, 7),
      ])
      assert.equal([heard, a.seen.ups, a.transport.send(1, numbered(1, 0))], [[], [], false])
      assert.equal([[...b.seen.known.keys()], b.seen.ups, a.seen.drops, b.seen.drops], [[0], [], [], []])
    }))

  test('a probe reports why there is no response, or no compatible one', () =>
    withFabric(newFabric, async (fabric, open) => {
      const secret = Uint8Array.of(1, 2)
      const a = await open({ identity: identityOf(0, 2), secret, peers: new Map() })
      const open1 = (changes: object, more = {}) =>
        open({ identity: identityOf(1, 2, changes), secret, peers: new Map(), ...more })
      await open1({})
      await open1({ cluster: 'other' }, { address: 2 })
      await open1({}, { address: 3, secret: Uint8Array.of(9) })
      const judge = await open1({}, { address: 4 })
      judge.seen.admit = async () => 'foreign'
      const cases: readonly (readonly [number, number, string, RegExp])[] = [
        [1, 7, 'bad_change', /is already a member/],
        [2, 1, 'foreign_cluster', /refused this replica: cluster name mismatch/],
        [3, 1, 'unauthorized', /refused this replica: secret mismatch/],
        [4, 1, 'foreign_cluster', /refused this replica: cluster id mismatch/],
      ]
      for (const [index, id, code, why] of cases) {
        const [error] = await settled(fabric, [failure(a.transport.probe(fabric.address(index), id))])
        assert.is(error?.code, code)
        assert.match(error?.message as string, why)
        assert.ok(error?.message.includes(fabric.address(index)))
      }
      assert.equal([a.seen.ups, a.seen.refusals], [[], []])
    }))

  test('a probe of an address that does not respond times out', () =>
    withFabric(newFabric, async (fabric, open) => {
      const a = await open({ identity: identityOf(0, 2), peers: new Map() })
      const [absent] = await settled(fabric, [failure(a.transport.probe(fabric.address(4), 1))])
      assert.is(absent?.code, 'unreachable')
      const silent = await open({ identity: identityOf(1, 2), peers: new Map() })
      silent.seen.admit = () => new Promise(() => {})
      let ended: { code: string; message: string } | null = null
      void failure(a.transport.probe(fabric.address(1), 1)).then((error) => {
        ended = error
      })
      await fabric.pass(3100)
      assert.is((ended as { code: string } | null)?.code, 'unreachable')
    }))

  test('a probe ends when its replica changes identity or closes, and needs a running replica', () =>
    withFabric(newFabric, async (fabric, open) => {
      const early: Promise<{ code: string }>[] = []
      const identity = identityOf(0, 2)
      const a = await open({ identity, peers: new Map() }, ({ transport }) =>
        early.push(failure(transport.probe(fabric.address(1), 1))),
      )
      const silent = await open({ identity: identityOf(1, 2), peers: new Map() })
      let asked = 0
      silent.seen.admit = () => {
        asked++
        return new Promise(() => {})
      }
      const codes: string[] = []
      const whys: string[] = []
      const probe = () =>
        void failure(a.transport.probe(fabric.address(1), 1)).then(({ code, message }) => {
          codes.push(code)
          whys.push(message)
        })
      probe()
      await fabric.until(() => asked === 1, 'the question')
      a.transport.become(identityOf(0, 2, { members: membersIn(1, 2) }), new Map())
      await fabric.until(() => codes.length === 1, 'its end')
      // The probe must not have failed by timeout.
      assert.match(whys[0] as string, 'changed during the probe')
      probe()
      await fabric.until(() => asked === 2, 'the question')
      await a.transport.close()
      await fabric.until(() => codes.length === 2, 'its end')
      const late = await failure(a.transport.probe(fabric.address(1), 1))
      assert.equal([...codes, late.code, (await early[0])?.code], ['unreachable', 'closed', 'closed', 'closed'])
    }))

  test('a learner, and a replica that asks for itself, have no id to announce in a probe', () =>
    withPair(newFabric, async (fabric, [a], open) => {
      const learner = await open({ identity: learnerAt(fabric.address(4)), address: 4 })
      const codes = [failure(learner.transport.probe(fabric.address(0), 0)), failure(a.transport.probe('x:1', 0))]
      assert.equal(
        (await Promise.all(codes)).map(({ code }) => code),
        ['configuration', 'configuration'],
      )
    }))
}

/** The values of promises that settle as the fabric's time goes by. */
async function settled<T>(fabric: Fabric, promises: readonly Promise<T>[]): Promise<T[]> {
  let values: T[] | null = null
  let failed: unknown = null
  Promise.all(promises).then(
    (all) => {
      values = all
    },
    (error) => {
      failed = error
    },
  )
  await fabric.until(() => values !== null || failed !== null, 'the promises')
  if (failed !== null) throw failed
  return values as unknown as T[]
}
