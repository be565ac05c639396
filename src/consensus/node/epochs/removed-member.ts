import { decodeRecords, encodeRecords } from '../../../core/codec/core.ts'
import type { Epochs } from '../../../core/protocol/membership.ts'
import type { MemberRecord } from '../../../core/protocol/records.ts'
import type { CheckpointStore } from '../../storage/checkpoints.ts'
import type { Journal } from '../../storage/journal.ts'
import type { Claim, HandshakeState, Identity, Refusal, Verdict } from '../../transport/transport.ts'
import type { Logger } from '../base/logger.ts'
import type { EpochStart } from '../checkpoints/epoch-start.ts'
import { Incarnations } from '../identity/incarnations.ts'

export interface RemovedMemberOptions {
  readonly identity: Identity
  readonly start: EpochStart
  /** Tracks which members of the new epoch have a checkpoint of it. */
  readonly epochs: Epochs
  readonly nonce: Uint8Array
  readonly journal: Journal
  readonly store: CheckpointStore
  readonly logger: Logger
  readonly failed: (error: Error) => void
  /** Called when enough members hold a checkpoint of their epoch that this replica is no longer needed. */
  readonly mayLeave: () => void
}

/**
 * A removed replica. It serves the checkpoint that ended its last epoch until a quorum of the new members has shown
 * that they durably hold that checkpoint or a later one (protocol.md §11). Shutting it down earlier could lose
 * acknowledged writes.
 */
export class RemovedMember {
  readonly #options: RemovedMemberOptions
  readonly #incarnations: Incarnations
  #left = false
  /** The journal writes that are not durable yet, by their sequence number in the journal. */
  readonly #writing = new Map<number, { readonly resolve: () => void; readonly reject: (error: Error) => void }>()

  constructor(options: RemovedMemberOptions) {
    const { identity, start, nonce } = options
    this.#options = options
    this.#incarnations = new Incarnations({
      options: { identity: { ...identity, members: start.members }, epochStart: start, startNonce: nonce },
      journal: { write: (records) => this.#write(records) },
    })
  }

  /** Durably records that this process has started. No link may be opened before that. */
  async begin(): Promise<void> {
    const { store, journal, start, logger, failed } = this.#options
    journal.onDurable(
      (upTo) => this.#onDurable(upTo),
      (error) => {
        for (const { reject } of this.#writing.values()) reject(error)
        failed(error)
      },
    )
    const take = (value: Uint8Array) =>
      decodeRecords(value, start.members, (record) => {
        if (!('epoch' in record)) this.#incarnations.restore(record)
      })
    const reader = store.latest()
    if (reader !== null) take(Buffer.concat([...reader.chunks('members')]))
    for (const { value } of journal.scan((reader?.header.journal ?? 0) + 1)) take(value)
    reader?.close()
    this.#incarnations.restored()
    await this.#incarnations.start()
    const { epoch } = start.members
    logger.warn({ epoch }, 'this replica was removed; it keeps running until a quorum of the new members has its state')
  }

  get handshakeState(): HandshakeState {
    return this.#incarnations.handshakeState
  }

  async admit(peer: number, claim: Claim, dialled: boolean): Promise<Verdict | Refusal> {
    const verdict = await this.#incarnations.admit(peer, claim, dialled)
    if (verdict === 'yes') this.#heard(peer, claim)
    return verdict
  }

  #heard(peer: number, { epoch, replicas }: Claim): void {
    const { epochs, start, logger, mayLeave } = this.#options
    // A peer that reports 0 replicas is still joining. It does not count, because it has no durable checkpoint yet.
    if (replicas > 0) epochs.notePeerEpoch(peer, epoch)
    if (this.#left || !epochs.mayLeave) return
    this.#left = true
    logger.info(
      { epoch: start.members.epoch },
      'this replica was removed and can stop: a quorum of the remaining members has its data',
    )
    mayLeave()
  }

  #onDurable(upTo: number): void {
    for (const [number, { resolve }] of this.#writing) {
      if (number > upTo) continue
      this.#writing.delete(number)
      resolve()
    }
  }

  #write(records: readonly MemberRecord[]): Promise<number> {
    const { journal, start } = this.#options
    const number = journal.append(encodeRecords(records, start.members.clusterVersion))
    return new Promise((resolve, reject) => this.#writing.set(number, { resolve: () => resolve(number), reject }))
  }
}
