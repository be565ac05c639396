/// <reference lib="esnext.disposable" preserve="true" />

import { abortedBy, firstAborted, type Signals } from '../../consensus/base/abort.ts'
import { microtask, type Runtime } from '../../consensus/base/runtime.ts'
import { equalBytes } from '../../core/base/bytes.ts'
import { type CommandError, ErrorCode } from '../../core/base/errors.ts'
import { utf8 } from '../../store/encoding/calls.ts'
import { failureOf, ResultOutcome, readTransactionResult } from '../../store/encoding/command-results.ts'
import { type Condition, type Operation, putCommand, sequenceCommand } from '../../store/encoding/commands.ts'
import { expireCommand } from '../../store/encoding/string-commands.ts'
import { clientClosed, isTransient, retrying } from '../connection/retries.ts'
import { Elapsed, free, type LeaseKeys, type LeaseStore, MAX_TTL_MS, taking } from './lease.ts'
import { Ownership } from './ownership.ts'
import { keepRenewing } from './renewals.ts'

export interface EphemeralOptions {
  /**
   * The longest that the key outlives this process, in ms. From 1,000 to 86,400,000; default 10,000. It is renewed
   * every fifth of its TTL.
   */
  readonly ttlMs?: number
  /** Called each time that the key was missing, as after an outage, and has been put back. */
  readonly onRestored?: () => void
  /**
   * Called when renewals begin to fail for a reason that will not pass by itself, such as `unauthorized`, `forbidden`
   * or `foreign_cluster`. The key then expires. The client keeps trying, and puts it back once the cause is removed.
   */
  readonly onError?: (error: CommandError) => void
}

export interface Registration extends Required<EphemeralOptions> {
  readonly store: LeaseStore
  readonly runtime: Runtime
  readonly key: string
  readonly value: Uint8Array
  /**
   * The keys that record the owner. `holder` has its id, and expires. `token` counts the owners and does not expire, so
   * that after an outage only the latest owner puts the ephemeral key back. Replicas may delete `token` while `holder`
   * is absent. So if there was an earlier owner, `holder` gets a TTL of a day, which protects `token` through an
   * outage.
   */
  readonly keys: LeaseKeys
  readonly id: string
}

/** A key that exists while this client renews it. Unlike a lock, it excludes no other client: the newer owner wins. */
export class Ephemeral {
  readonly key: string
  /**
   * Aborts when the key is no longer this client's, which an outage does not cause. The reason is an `EpaxosError`:
   * with code `released` as soon as {@link release} is called, or `lost` when this client notices that the key has a
   * newer owner or another value, or when the client is closed.
   */
  readonly signal: AbortSignal
  readonly #registration: Registration
  readonly #ownership: Ownership
  #token = 0
  /** The value of the holder key: the id, followed by the token if a replica has deleted the token key. */
  #holder: string
  #holderTtlMs = MAX_TTL_MS
  #isMissing = false
  /** The code that was last passed to `onError`; null once a renewal has succeeded. */
  #reported: ErrorCode | null = null
  #stopRenewals = () => {}

  constructor(registration: Registration, ended: (cleanup: Promise<void>) => void) {
    this.key = registration.key
    this.#ownership = new Ownership(registration.runtime, registration.key, () => this.#end(), ended)
    this.signal = this.#ownership.signal
    this.#registration = registration
    this.#holder = registration.id
  }

  /** @internal Puts the key, and retries through an outage. The signals abort only this call. */
  async start(signals: Signals): Promise<void> {
    const { store, runtime } = this.#registration
    const view = signals.reduce((view, signal) => view.withSignal(signal), store)
    try {
      await retrying(runtime, [...signals, this.signal], () => this.#take(view))
    } catch (error) {
      const aborted = firstAborted(signals)
      const why = aborted === undefined ? (this.signal.aborted ? clientClosed() : error) : abortedBy(aborted, 'unknown')
      // The key may have been put.
      void this.release()
      throw why
    }
  }

  async #take(view: LeaseStore): Promise<void> {
    const { runtime, keys, id, ttlMs } = this.#registration
    const since = new Elapsed(runtime)
    const { succeeded: isFirstOwner, results } = await view.transaction({
      if: [{ key: keys.token, absent: true }],
      then: [...taking(keys, id, ttlMs), this.#put],
      else: [...taking(keys, id, this.#holderTtlMs), this.#put],
    })
    if (isFirstOwner) this.#holderTtlMs = ttlMs
    this.#token = (results[0] as { number: number }).number
    if (!this.#ownership.isMine) return
    this.#stopRenewals = keepRenewing(
      runtime,
      ttlMs,
      since.ms,
      () => this.#renew(),
      (error) => this.#report(error),
    )
  }

  #report(error: CommandError | null): void {
    if (error === null) this.#reported = null
    else if (error.code !== this.#reported && !isTransient(error)) {
      this.#reported = error.code
      this.#registration.onError(error)
    }
  }

  /** Deletes the key, unless it has a newer owner. If no replica responds, the key expires after its TTL. */
  release(): Promise<void> {
    return this.#ownership.release(this.#registration.ttlMs)
  }

  /** For `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release()
  }

  /** @internal Releases the key as lost, because the application may still rely on it. */
  lose(why: string): void {
    this.#ownership.lose(why, this.#registration.ttlMs)
  }

  get #put(): Operation {
    const { key, value, ttlMs } = this.#registration
    return { put: key, value, ttlMs }
  }

  get #isMine(): Condition[] {
    const { keys, key, value } = this.#registration
    return [conditionOf(keys.holder, this.#holder), conditionOf(key, value)]
  }

  async #renew(): Promise<void> {
    const { store, keys, key, ttlMs, onRestored } = this.#registration
    const holding = putCommand(keys.holder, this.#holder, this.#holderTtlMs)
    // Watches would report a transaction as a change of the key, but ignore a TTL that a `sequenceCommand` extends.
    const renewal = [holding, expireCommand(key, { inMs: ttlMs }, 'some')]
    const { outcome, results } = readTransactionResult(await store.execute(sequenceCommand(renewal, this.#isMine)))
    const failure = failureOf(outcome)
    if (failure !== null) throw failure
    const isRenewed = results[1]?.outcome === ResultOutcome.done
    if (!(isRenewed || (await this.#restore())) || !this.#isMissing || !this.#ownership.isMine) return
    this.#isMissing = false
    // An exception of the application must not count as a failed renewal.
    microtask(onRestored)
  }

  /** Puts the key back, unless another client has taken it. Resolves with whether it did. */
  async #restore(): Promise<boolean> {
    const { store, keys, id, key, value } = this.#registration
    const names = [keys.holder, keys.token, key]
    const read = await store
      .transaction({ then: names.map((get) => ({ get })) })
      .catch((error: CommandError) => (error.code === ErrorCode.wrongType ? null : Promise.reject(error)))
    const seen = (read?.results ?? []).map((result) => (result as { value: Uint8Array | null }).value)
    const [holder, token, present] = seen
    const [owner, ownersToken] = holder ? utf8(holder).split(' ') : []
    // If the token key was deleted, an older owner may have put the key back. This newer owner then overrules it.
    const isOverruled = !token && Number(ownersToken) < this.#token
    const isLatest = holder ? owner === id || isOverruled : !token || Number(utf8(token)) === this.#token
    const isReplaced = present && !isOverruled && !equalBytes(present, 0, present.length, value, 0, value.length)
    if (read === null || !isLatest || isReplaced) this.lose('was taken over')
    if (!this.#ownership.isMine) return false
    this.#isMissing ||= present === null || isOverruled
    if (!token) this.#holder = `${id} ${this.#token}`
    const { succeeded } = await store.transaction({
      if: names.map((name, at) => conditionOf(name, seen[at] ?? null)),
      then: [{ put: keys.holder, value: this.#holder, ttlMs: this.#holderTtlMs }, this.#put],
    })
    return succeeded
  }

  async #end(): Promise<void> {
    const { store, keys, key } = this.#registration
    this.#stopRenewals()
    const deleting = store.transaction({ if: this.#isMine, then: [{ delete: key }] }).catch(() => {})
    await Promise.all([deleting, free(store, keys.holder, this.#holder)])
  }
}

function conditionOf(key: string, value: string | Uint8Array | null): Condition {
  return value === null ? { key, absent: true } : { key, equals: value }
}
