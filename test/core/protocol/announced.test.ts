import * as assert from 'uvu/assert'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import { Cluster, type Sent } from '../../support/clusters/cluster.ts'
import { engineMakers } from '../../support/clusters/engine-makers.ts'
import { batch } from '../../support/formats/batches.ts'
import { conformingSuite } from '../../verify/proof/conformance/consensus/conforming.ts'

const test = conformingSuite('instances that a replica announces as executed (protocol.md §10)')

const { accept, acceptOk, commit, heartbeat, preAccept, preAcceptOk, recover, recoverOk } = MessageType

/** No timer fires. */
const TIMING = { suspectMs: 1e9, retryMs: 1e9, recoverMs: 1e9, maxRetryMs: 1e9, askMs: 1e9, lazyMs: 50 }

/** A cluster whose messages are delivered one by one. */
class Steps extends Cluster {
  deliverSome(filter: Parameters<Cluster['find']>[0]): void {
    const found: Sent[] = this.find(filter)
    assert.ok(found.length > 0, `there is ${JSON.stringify(filter)}`)
    for (const sent of found) this.deliver(sent)
  }

  lose(): void {
    this.messages = []
  }

  /** Only heartbeats arrive. */
  pass(ms: number): void {
    for (let i = 0; i < ms; i += 10) {
      this.nowMs += 10
      for (const replica of this.replicas) if (replica.up) replica.tick()
      this.deliverAll(({ message }) => message.type === heartbeat)
      this.lose()
    }
  }
}

/**
 * x = 1.1 depends on w = 2.1. Replica 4 executes x as soon as it learns that w is a no-op, while its disk is still
 * writing that. If it announced x now and crashed, the others would truncate x and decide y = 0.1 without it; replica 4
 * would know of no order between the two, and would execute y first.
 */
for (const { kind, make } of engineMakers) {
  test(`are also executed after a restart, in the same order (${kind})`, () => {
    const cluster = new Steps({ replicas: 5, makeEngine: make, timing: TIMING, autoSync: true })
    const at = (id: number) => cluster.replica(id)
    at(0).propose(batch('y', 'a'))
    cluster.deliverSome({ type: preAccept, row: 0, to: 3 })
    cluster.lose()
    at(2).propose(batch('w', 'a'))
    cluster.deliverSome({ type: preAccept, row: 2, to: 1 })
    cluster.lose()
    at(1).propose(batch('x', 'a'))
    cluster.deliverSome({ type: preAccept, row: 1 })
    cluster.deliverSome({ type: preAcceptOk, row: 1, from: 2 })
    cluster.deliverSome({ type: preAcceptOk, row: 1, from: 4 })
    assert.equal(cluster.decisions.get('1.1')?.deps, [0, 0, 1, 0, 0])
    cluster.deliverSome({ type: commit, row: 1 })
    cluster.lose()
    cluster.pass(100)

    at(3).receive(4, { type: MessageType.tryRecover, epoch: 0, row: 2, slot: 1 })
    cluster.deliverSome({ type: recover, row: 2 })
    cluster.deliverSome({ type: recoverOk, row: 2 })
    cluster.deliverSome({ type: accept, row: 2 })
    cluster.deliverSome({ type: acceptOk, row: 2, from: 1 })
    cluster.deliverSome({ type: acceptOk, row: 2, from: 2 })
    cluster.options.autoSync = false
    cluster.deliverSome({ type: commit, row: 2, to: 4 })
    assert.equal(at(4).executed, ['x'])
    cluster.nowMs += 100
    at(4).tick()
    cluster.options.autoSync = true
    cluster.deliverSome({ type: heartbeat, from: 4 })
    cluster.deliverSome({ type: commit, row: 2 })
    cluster.crash(4)
    cluster.pass(1000)

    cluster.crash(0)
    at(3).receive(1, { type: MessageType.tryRecover, epoch: 0, row: 0, slot: 1 })
    cluster.deliverAll()
    cluster.restart(4)
    for (const row of [0, 2]) at(1).receive(4, { type: MessageType.ask, epoch: 0, row, slot: 1, count: 1 })
    cluster.deliverAll()
    assert.equal(at(4).executed.length, at(1).executed.length)
    cluster.checkOrder()
  })
}

test.run()
