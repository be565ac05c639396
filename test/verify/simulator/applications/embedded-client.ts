import { NO_SIGNALS } from '../../../../src/consensus/base/abort.ts'
import { LocalCalls } from '../../../../src/consensus/node/local-calls.ts'
import { CommandError, ErrorCode } from '../../../../src/core/base/errors.ts'
import type { Call } from '../../../../src/store/encoding/calls.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { Host } from './host.ts'
import type { Servers } from './servers.ts'

/** An application in the process of a replica with the option `ordered`. It calls the shipped `LocalCalls`. */
export class EmbeddedClient {
  readonly host: Host
  readonly #run: ReplicaRun
  readonly #calls: LocalCalls
  /** Rejects when the process ends, after which the queue settles nothing. */
  readonly #ended: Promise<never>

  constructor(host: Host, run: ReplicaRun, { replica }: Servers) {
    this.host = host
    this.#run = run
    this.#calls = new LocalCalls({
      replica,
      clock: run.process,
      requestTimeoutMs: host.world.options.requestTimeoutMs,
      isOrdered: true,
      hasEnded: () => run.runner.isLeaving,
    })
    this.#ended = new Promise((_, reject) => {
      run.onEnd(() => reject(new CommandError(ErrorCode.closed, 'unknown', 'the process has ended')))
    })
    this.#ended.catch(() => {})
  }

  get isOpen(): boolean {
    return !this.#run.process.ended
  }

  call<Result>(call: Call<Result>): Promise<Result> {
    return this.#send(call, () => this.#calls.propose(call.command, {}, NO_SIGNALS))
  }

  /** Reads as a read-only transaction does. */
  read<Result>(call: Call<Result>): Promise<Result> {
    return this.#send(call, () => this.#calls.queryInOrder(call.command, NO_SIGNALS))
  }

  async #send<Result>({ parse }: Call<Result>, send: () => Promise<Uint8Array>): Promise<Result> {
    const result = new Promise<Uint8Array>((resolve) => {
      this.#run.process.run(() => resolve(send()))
    })
    return parse(await Promise.race([result, this.#ended]))
  }
}
