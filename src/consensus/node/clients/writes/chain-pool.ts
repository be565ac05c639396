import { onlyStatus, Status } from '../../../execution/results.ts'
import type { Chain } from '../../base/requests.ts'

/** Each chain occupies a session on every replica, so few are open at a time. */
const MAX_OPEN_CHAINS = 4096

/** The id of a chain, and the number of its last step. */
interface ChainState {
  readonly id: number
  last: number
}

/** Lends chains (execution/chains.ts) to clients while they have groups in flight, and then reuses them. */
export class ChainPool {
  readonly #newChain: () => number
  readonly #idle: ChainState[] = []
  #open = 0

  constructor(newChain: () => number) {
    this.#newChain = newChain
  }

  /** Returns null if too many chains are open. */
  open(): Chain | null {
    if (this.#open >= MAX_OPEN_CHAINS) return null
    this.#open++
    const state = this.#idle.pop() ?? { id: this.#newChain(), last: 0 }
    // The steps of the previous client are abandoned. Some may still be in flight, with an unknown outcome.
    const after = state.last
    let [inFlight, isReusable] = [0, true]
    return {
      add: (requester, respond) => {
        const step = { chain: state.id, number: ++state.last, after }
        inFlight++
        return {
          requester: { ...requester, step },
          respond: (response) => {
            // The first step has no predecessor to wait for, so a sweep may have closed the chain.
            const isFirst = step.number === after + 1
            if (isFirst && response.outcome === 'done') isReusable = onlyStatus(response.results) !== Status.deferred
            if (--inFlight === 0) this.#open--
            if (inFlight === 0 && isReusable) this.#idle.push(state)
            respond(response)
          },
        }
      },
    }
  }
}
