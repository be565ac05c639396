import type { Requests } from '../../consensus/node/base/requests.ts'
import { localKeys } from '../../store/requests.ts'
import { type Fields, jsonStart } from './json.ts'

const MAX_KEYS = 6
const MAX_KEY_BYTES = 128

/** After this many changes, nothing listens until the next sample, so the cost does not grow with the write rate. */
const MAX_CHANGES = 64

/** The keys that writes have changed most recently at this replica. A custom state machine has none. */
export class WrittenKeys {
  readonly #replica: Requests
  /** By their JSON, the oldest first. */
  readonly #keys = new Map<string, Fields>()
  #stop: (() => void) | undefined

  constructor(replica: Requests) {
    this.#replica = replica
    this.#listen()
  }

  /** Returns the keys as `key` or `key64`, and listens for further changes. */
  sample(): Fields[] {
    this.#listen()
    return [...this.#keys.values()]
  }

  stop(): void {
    this.#stop?.()
  }

  #listen(): void {
    this.stop()
    let left = MAX_CHANGES
    this.#stop = localKeys(this.#replica)?.onKeyEvent((event, key) => {
      if (event !== 'expired') this.#add(jsonStart('key', key, MAX_KEY_BYTES))
      if (--left === 0) this.stop()
    })
  }

  #add(key: Fields): void {
    const name = JSON.stringify(key)
    this.#keys.delete(name)
    this.#keys.set(name, key)
    if (this.#keys.size > MAX_KEYS) this.#keys.delete(this.#keys.keys().next().value as string)
  }
}
