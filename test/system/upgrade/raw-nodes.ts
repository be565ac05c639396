import type * as Core from '../../../src/core/index.ts'

/** The records of a `RawNode` by their numbers, in base64. */
export type Log = Record<number, string>

/** Three `RawNode`s of one build, on virtual time. The state of each lists the commands that it has applied. */
export class RawNodes {
  readonly states: string[][] = [[], [], []]
  readonly nodes: readonly Core.RawNode[]
  readonly #logs: readonly Log[]
  #nowMs = 0

  /** @param logs one for each member; the nodes start from them, and change them */
  constructor({ RawNode, ReferenceEngine }: typeof Core, logs: readonly Log[]) {
    this.#logs = logs
    this.nodes = logs.map((log, id) => {
      const records = Object.values(log).map((record) => Buffer.from(record, 'base64'))
      const options = { cluster: 'stored', id, engine: new ReferenceEngine(3), records, clock: () => this.#nowMs }
      return new RawNode(records.length === 0 ? { ...options, bootstrap: true } : options)
    })
  }

  /** Proposes a command that interferes with all others, and runs until its proposer has applied it. */
  commit(id: number, command: string): void {
    const node = this.nodes[id] as Core.RawNode
    this.runUntil(() => node.status.hasQuorum)
    node.propose(Buffer.from(command))
    this.runUntil(() => this.states[id]?.includes(command) === true)
  }

  /** Throws if the condition does not hold within a virtual minute. */
  runUntil(condition: () => boolean): void {
    for (const endMs = this.#nowMs + 60_000; !condition(); this.#nowMs += 10) {
      if (this.#nowMs > endMs) throw new Error(`the members are stuck with ${JSON.stringify(this.states)}`)
      for (const [id, node] of this.nodes.entries()) for (const effect of node.effects()) this.#perform(id, effect)
    }
  }

  #perform(id: number, effect: Core.Effect): void {
    const [node, log] = [this.nodes[id] as Core.RawNode, this.#logs[id] as Log]
    if (effect.type === 'persist') {
      log[effect.number] = Buffer.from(effect.bytes).toString('base64')
      node.durable(effect.number)
    }
    if (effect.type === 'truncate') for (let number = 1; number < effect.before; number++) delete log[number]
    if (effect.type === 'send') this.nodes[effect.to]?.receive(effect.bytes)
    if (effect.type === 'apply') this.states[id]?.push(Buffer.from(effect.command).toString())
    if (effect.type === 'snapshot') node.snapshot(Buffer.from(JSON.stringify(this.states[id])))
    if (effect.type === 'restore') this.states[id] = JSON.parse(Buffer.from(effect.state).toString())
  }
}
